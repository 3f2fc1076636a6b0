//! The life of a certificate, with orders that are refused, slow, or taken over by another leader.

use swarm_types::cluster::Cluster;
use swarm_types::domain::HTTPS;
use swarm_types::id::{IdSource, Seed, ServiceId};
use swarm_types::network::endpoint::Port;
use swarm_types::service::Service;
use swarm_types::testing;

use super::*;

const START: Timestamp = Timestamp(1_790_000_000_000);
const DAY: Duration = Duration::from_secs(86_400);
const NAME: &str = "a.example";
const PRINT: &str = "print";

/// The managers' state, and a clock.
struct World {
    view: View,
    now: Timestamp,
}

impl World {
    /// A cluster with an account, and a service with these domains.
    fn new(domains: &[&str]) -> World {
        let mut draft = Draft::new(View::default(), START);
        draft.put_cluster(Cluster { id: "c".into(), ..Cluster::default() });
        draft.put_node(testing::manager("m1"));
        let mut spec = testing::service("web").build();
        spec.domains = domains.iter().map(|text| text.parse().unwrap()).collect();
        draft.put_service(Service { id: "web".into(), spec, ..Service::default() });
        let mut world = World { view: View::clone(&draft), now: START };
        assert_eq!(world.due(), [], "there is no account");
        let account = AcmeAccount { thumbprint: PRINT.into(), ..AcmeAccount::default() };
        world.write(|draft, _| set_account(draft, Some(account)).unwrap());
        world
    }

    fn write<T>(&mut self, act: impl FnOnce(&mut Draft, &mut Context<'_>) -> T) -> T {
        let mut draft = Draft::new(self.view.clone(), self.now);
        let mut ids = IdSource::new(Seed(self.now.0));
        let done = act(&mut draft, &mut Context { now: self.now, ids: &mut ids });
        self.view = View::clone(&draft);
        done
    }

    fn due(&self) -> Vec<(String, Step)> {
        due(&self.view, self.now).into_iter().collect()
    }

    fn order(&self) -> CertificateOrder {
        self.view.cluster().unwrap().certificates[NAME].clone()
    }

    fn fail(&mut self, setback: Setback, retry_after: Duration) -> Duration {
        let failure = Failure { setback, text: "why".into(), retry_after };
        self.write(|draft, _| failed(draft, PRINT, NAME, &failure).unwrap());
        self.order().retry_at.since(self.now)
    }

    fn issue(&mut self, life: Duration) {
        let issued =
            Issued { pem: format!("{}", self.now.0), begins: self.now, expires: self.now.plus(life) };
        self.write(|draft, ctx| store(draft, PRINT, NAME, &issued, ctx).unwrap());
    }

    fn pass(&mut self, time: Duration) {
        self.now = self.now.plus(time);
    }
}

fn placed(key: &Content) -> CertificateOrder {
    CertificateOrder { url: "https://ca/1".into(), key: key.clone(), ..CertificateOrder::default() }
}

fn obtain() -> Vec<(String, Step)> {
    vec![(NAME.to_owned(), Step::Obtain)]
}

#[test]
fn names_from_labels_wait_until_nodes_serve_them() {
    let mut world = World::new(&[NAME]);
    let mut spec = world.view.services().next().unwrap().spec.clone();
    spec.domains[0].is_from_label = true;
    let port = Port { published: HTTPS, target: 443, ..Port::default() };
    let proxy = testing::service("traefik").with(|spec, _| spec.endpoint.ports = vec![port]).build();
    let put = |world: &mut World, id: &str, spec: &ServiceSpec| {
        let service = Service { id: id.into(), spec: spec.clone(), ..Service::default() };
        world.write(|draft, _| draft.put_service(service));
    };
    put(&mut world, "web", &spec);
    put(&mut world, "traefik", &proxy);
    assert_eq!(world.due(), []);
    put(&mut world, "traefik", &testing::service("traefik").build());
    assert_eq!(world.due(), obtain());
    put(&mut world, "traefik", &proxy);
    let by_dns = AcmeAccount { dns_hook: "/txt".into(), thumbprint: PRINT.into(), ..AcmeAccount::default() };
    world.write(|draft, _| set_account(draft, Some(by_dns)).unwrap());
    assert_eq!(world.due(), obtain(), "a proof by DNS needs no port");
    world.issue(DAY * 90);
    assert_eq!(for_nodes(&world.view).stored.len(), 1);
}

/// `docs/domains.md` copies the certificates of Traefik in this way.
#[test]
fn a_copied_certificate_is_served_until_the_authority_has_issued_one() {
    let mut world = World::new(&[NAME]);
    let labels = [(LABEL.to_owned(), NAME.to_owned())].into();
    let annotations = Annotations { name: "copy".into(), labels };
    let spec = DataSpec { annotations, content: Content::from(vec![1]), is_template: false };
    let copy = world.write(|draft, ctx| data::create(draft, DataKind::Secret, spec, ctx).unwrap());
    assert_eq!(for_nodes(&world.view).stored[NAME], copy.to_string());
    assert_eq!(world.due(), obtain());
    world.pass(DAY);
    world.issue(DAY * 90);
    assert_ne!(for_nodes(&world.view).stored[NAME], copy.to_string());
    assert_eq!(stored(&world.view)[NAME].spec.annotations.name, "copy");
}

#[test]
fn names_below_localhost_are_not_ordered() {
    assert_eq!(World::new(&["localhost", "shop.localhost", "a.example"]).due(), obtain());
    assert_eq!(World::new(&["notlocalhost"]).due().len(), 1);
}

#[test]
fn a_certificate_is_ordered_renewed_and_forgotten() {
    let mut world = World::new(&["a.example/api", "a.example", "*.a.example"]);
    assert_eq!(world.due(), obtain(), "authorities do not certify wildcards by HTTP");
    let key = Content::from(vec![7]);
    world.write(|draft, _| ordered(draft, PRINT, NAME, &placed(&key)).unwrap());
    assert_eq!(world.due(), obtain(), "the next leader goes on");
    assert_eq!((world.order().url.as_str(), world.order().key), ("https://ca/1", key));
    world.issue(DAY * 90);
    assert_eq!(for_nodes(&world.view).stored.len(), 1);
    assert_eq!(world.due(), [(NAME.to_owned(), Step::ReadWindow)]);
    world.write(|draft, _| set_window(draft, PRINT, NAME, None, DAY).unwrap());
    assert_eq!(world.due(), []);
    world.pass(DAY * 60);
    assert_eq!(world.due(), obtain(), "two thirds of its life are over");

    let first = for_nodes(&world.view);
    world.issue(DAY * 6);
    assert_ne!(for_nodes(&world.view), first, "nodes learn of the new one");
    let early = world.now.plus(DAY);
    world.write(|draft, _| set_window(draft, PRINT, NAME, Some(early), DAY).unwrap());
    world.pass(DAY);
    assert_eq!(world.due(), obtain(), "the authority wants it earlier");

    world.write(|draft, _| draft.delete_service(&ServiceId::new("web")));
    assert_eq!(world.due(), [], "the name may come back");
    world.pass(DAY * 6);
    assert_eq!(world.due(), [(NAME.to_owned(), Step::Forget)]);
    world.write(|draft, _| forget(draft, NAME).unwrap());
    assert_eq!((world.due(), world.view.data().filter(|data| !data.is_superseded).count()), (vec![], 0));
}

#[test]
fn names_that_are_verified_by_tls_or_by_dns() {
    let mut world = World::new(&[NAME, "*.a.example"]);
    let order = CertificateOrder { tls_challenge: "07".into(), ..placed(&Content::default()) };
    world.write(|draft, _| ordered(draft, PRINT, NAME, &order).unwrap());
    let challenges = |world: &World| for_nodes(&world.view).tls_challenges;
    assert_eq!(challenges(&world), [(NAME.to_owned(), "07".to_owned())].into());
    world.fail(Setback::Unavailable, Duration::ZERO);
    assert_eq!(challenges(&world).len(), 1, "the order stays open");
    world.issue(DAY * 90);
    assert!(challenges(&world).is_empty());

    let by_dns = AcmeAccount { dns_hook: "/txt".into(), thumbprint: PRINT.into(), ..AcmeAccount::default() };
    world.write(|draft, _| set_account(draft, Some(by_dns)).unwrap());
    let due = [("*.a.example".to_owned(), Step::Obtain), (NAME.to_owned(), Step::ReadWindow)];
    assert_eq!(world.due(), due, "the same account keeps its certificates");
}

#[test]
fn pauses_grow_and_respect_the_authority() {
    let mut world = World::new(&[NAME]);
    let second = Duration::from_secs(1);
    world.write(|draft, _| ordered(draft, PRINT, NAME, &placed(&Content::default())).unwrap());
    assert_eq!(world.fail(Setback::Unavailable, Duration::ZERO), second * 10);
    assert_eq!(world.due(), []);
    assert_eq!(world.fail(Setback::Unavailable, Duration::ZERO), second * 20);
    assert_eq!(world.fail(Setback::Unavailable, DAY), DAY);
    assert_eq!(world.order().url, "https://ca/1", "the order stays open");
    for _ in 0..40 {
        world.fail(Setback::Refused, Duration::ZERO);
    }
    assert_eq!(world.fail(Setback::Refused, DAY * 999), LONGEST_PAUSE);
    assert_eq!(world.fail(Setback::Refused, Duration::ZERO), DAY);
    assert_eq!((world.order().url.as_str(), world.order().failing_since), ("", START));
    world.pass(DAY);
    assert_eq!(world.due(), obtain());
}

#[test]
fn waiting_for_dns_does_not_delay_the_attempts_after_a_refusal() {
    let mut world = World::new(&[NAME]);
    let mut pauses = Vec::new();
    for _ in 0..20 {
        let pause = world.fail(Setback::NotReady, Duration::ZERO);
        pauses.push(pause.as_secs());
        world.pass(pause);
    }
    assert_eq!(pauses[..8], [5, 5, 10, 20, 40, 80, 160, 300]);
    assert_eq!(pauses[19], 300);
    assert!(world.fail(Setback::Refused, Duration::ZERO) <= Duration::from_secs(1440));
}

#[test]
fn a_name_is_ordered_when_it_leads_here_or_seems_not_to_for_long() {
    let mut world = World::new(&[NAME]);
    let may = |world: &World, reach| may_order(&world.order(), &reach, world.now);
    assert!(!may_order(&CertificateOrder::default(), &Reach::Elsewhere, world.now));
    world.fail(Setback::NotReady, Duration::ZERO);
    assert!(may(&world, Reach::Here) && !may(&world, Reach::Elsewhere));
    world.pass(PATIENCE);
    assert!(may(&world, Reach::Elsewhere), "a router may hide it from this cluster alone");
    assert!(!may(&world, Reach::Nowhere));
}

#[test]
fn a_wildcard_keeps_its_certificate_when_the_next_authority_cannot_verify_it() {
    const WILDCARD: &str = "*.a.example";
    let mut world = World::new(&[WILDCARD]);
    let issued = Issued { pem: "1".into(), begins: world.now, expires: world.now.plus(DAY * 90) };
    world.write(|draft, ctx| store(draft, PRINT, WILDCARD, &issued, ctx).unwrap());
    let other = AcmeAccount { thumbprint: "other".into(), ..AcmeAccount::default() };
    world.write(|draft, _| set_account(draft, Some(other.clone())).unwrap());
    assert_eq!((world.due(), for_nodes(&world.view).stored.len()), (vec![], 1));
    let by_dns = AcmeAccount { dns_hook: "/txt".into(), ..other };
    world.write(|draft, _| set_account(draft, Some(by_dns.clone())).unwrap());
    assert_eq!(world.due(), [(WILDCARD.to_owned(), Step::Obtain)], "it gets one of the new authority");
    world.write(|draft, _| {
        set_account(draft, Some(AcmeAccount { dns_hook: String::new(), ..by_dns })).unwrap()
    });
    world.pass(DAY * 90);
    assert_eq!(world.due(), [(WILDCARD.to_owned(), Step::Forget)]);
}

#[test]
fn another_mail_address_keeps_the_certificates() {
    let mut world = World::new(&[NAME]);
    world.issue(DAY * 90);
    let mail = "new@a.example".to_owned();
    let other = AcmeAccount { thumbprint: "other".into(), mail, ..AcmeAccount::default() };
    world.write(|draft, _| set_account(draft, Some(other)).unwrap());
    assert_eq!(world.due(), [(NAME.to_owned(), Step::ReadWindow)]);
    world.pass(DAY * 60);
    assert_eq!(world.due(), obtain());
}

#[test]
fn another_account_begins_anew_and_own_certificates_go_first() {
    let mut world = World::new(&[NAME]);
    world.issue(DAY * 90);
    let issued = for_nodes(&world.view);
    assert_eq!(issued.challenge_key, PRINT);
    let other = AcmeAccount { thumbprint: "other".into(), ..AcmeAccount::default() };
    world.write(|draft, _| set_account(draft, Some(other)).unwrap());
    assert_eq!(world.due(), obtain());
    assert_eq!(for_nodes(&world.view).stored, issued.stored, "used until there is another");
    let late = world.write(|draft, _| ordered(draft, PRINT, NAME, &placed(&Content::default())));
    assert!(late.unwrap_err().to_string().contains("was changed in the meantime"));

    let spec = DataSpec {
        annotations: Annotations { name: "tls".into(), ..Annotations::default() },
        content: Content::from(vec![1]),
        is_template: false,
    };
    let own = world.write(|draft, ctx| data::create(draft, DataKind::Secret, spec, ctx).unwrap());
    let mut service = Service::clone(world.view.service(&"web".into()).unwrap());
    service.spec.certificates = [(NAME.to_owned(), "missing".to_owned())].into();
    let refused = world.write(|draft, _| admit(draft, &service.spec).unwrap_err().to_string());
    assert!(refused.contains("swarmctl secret create missing"), "{refused}");
    service.spec.certificates = [(NAME.to_owned(), "TLS".to_owned())].into();
    world.write(|draft, _| {
        admit(draft, &service.spec).unwrap();
        draft.put_service(service);
    });
    assert_eq!(for_nodes(&world.view).stored, [(NAME.to_owned(), own.to_string())].into());
    assert_eq!(world.due(), [(NAME.to_owned(), Step::Forget)], "that of the first authority is not needed");
    let refused = world.write(|draft, _| data::remove(draft, &own).unwrap_err().to_string());
    assert!(refused.contains("--domain-cert-rm a.example web"), "{refused}");
    world.write(|draft, _| set_account(draft, None).unwrap());
    assert_eq!(for_nodes(&world.view).challenge_key, "c", "the cluster's id");
}

/// Adds a service with these domains, a second after the last change.
fn add_service(world: &mut World, id: &str, names: &[String]) {
    world.pass(Duration::from_secs(1));
    let mut service = Service { id: id.into(), spec: testing::service(id).build(), ..Service::default() };
    service.spec.domains = names.iter().map(|name| name.parse().unwrap()).collect();
    service.meta.updated_at = world.now;
    world.write(|draft, _| draft.put_service(service));
}

#[test]
fn renewals_and_new_names_do_not_wait_for_dead_ones() {
    let next = |world: &World, busy: &[String]| -> Vec<String> {
        let busy = busy.iter().map(String::as_str).collect();
        queue::next(&world.view, world.now, &busy).into_iter().map(|(name, _)| name).collect()
    };
    let fail = |world: &mut World, name: &str| {
        let failure = Failure { setback: Setback::NotReady, text: "why".into(), retry_after: Duration::ZERO };
        world.write(|draft, _| failed(draft, PRINT, name, &failure).unwrap());
    };
    let mut world = World::new(&[NAME]);
    world.issue(DAY * 90);
    world.pass(DAY * 60);
    let dead: Vec<String> = (10..70).map(|number| format!("{number}.dead.example")).collect();
    add_service(&mut world, "dead", &dead);
    add_service(&mut world, "new", &["z.example".to_owned()]);
    let first = next(&world, &[]);
    assert_eq!((first.len(), &*first[0], &*first[1]), (16, NAME, "z.example"));
    assert!(next(&world, &first).is_empty(), "all places are taken");

    for name in &dead {
        fail(&mut world, name);
    }
    world.pass(PATIENCE);
    assert_eq!(next(&world, &[]).len(), 8, "half of the places stay free");
    assert_eq!(next(&world, &dead[..8]), [NAME, "z.example"]);
    fail(&mut world, "z.example");
    world.pass(Duration::from_secs(5));
    assert_eq!(next(&world, &[])[..3], [NAME, "z.example", &dead[0]], "its entry in DNS may be new");
}

#[test]
fn dead_names_use_half_of_the_orders_that_an_authority_allows() {
    let mut budget = queue::Budget::default();
    let seconds = (0..3 * 3600).map(|second| START.plus(Duration::from_secs(second)));
    assert_eq!(seconds.filter(|now| budget.take(*now)).count(), 150);
}
