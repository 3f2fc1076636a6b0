mod cluster_middleware;

use swarm_types::id::{IdSource, Seed};
use swarm_types::network::Network;
use swarm_types::network::endpoint::Port;
use swarm_types::testing;
use swarm_types::time::Timestamp;

use super::*;
use crate::context::Context;
use crate::control::apply::{Command, NamedNetworks, apply};
use crate::control::{Denied, data, service};
use crate::store::Store;

const BOB: &str = "bob:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=";
const EVE: &str = "eve:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=";

/// A store, and functions that run commands on it as a manager does.
struct Testbed {
    store: Store,
    ids: IdSource,
}

impl Testbed {
    fn new() -> Testbed {
        let mut world = Testbed { store: Store::default(), ids: IdSource::new(Seed(1)) };
        let mut ingress = Network { id: "in".into(), ..Network::default() };
        ingress.spec.ingress = true;
        world.run(|draft, _| Ok(draft.put_network(ingress))).unwrap();
        world
    }

    fn run<T>(
        &mut self,
        command: impl FnOnce(&mut Draft, &mut Context<'_>) -> Result<T, Denied>,
    ) -> Result<T, Denied> {
        let version = self.store.view().version() + 1;
        let mut draft = Draft::new(self.store.view(), Timestamp(version));
        let result = command(&mut draft, &mut Context { now: Timestamp(version), ids: &mut self.ids })?;
        self.store.apply(version, &draft.into_transaction()).unwrap();
        Ok(result)
    }

    fn create(&mut self, spec: ServiceSpec) {
        self.run(|draft, ctx| service::create(draft, spec, ctx)).unwrap();
    }

    fn update(&mut self, spec: ServiceSpec) {
        let old = self.store.view().service_by_name(&spec.annotations.name).unwrap().clone();
        self.run(|draft, _| service::update(draft, &old.id, old.meta.version, spec)).unwrap();
    }

    fn remove(&mut self, name: &str) {
        let id = self.store.view().service_by_name(name).unwrap().id;
        self.run(|draft, _| service::remove(draft, &id)).unwrap();
    }

    fn remove_config(&mut self, name: &str) -> Result<(), Denied> {
        let id = self.store.view().data_by_name(swarm_types::data::DataKind::Config, name).unwrap().id;
        self.run(|draft, _| data::remove(draft, &id))
    }

    /// Returns the domains of a service with their rules.
    fn domains(&self, name: &str) -> String {
        let service = self.store.view().service_by_name(name).unwrap().clone();
        service.spec.domains.iter().map(Domain::with_rules).collect::<Vec<_>>().join(" ")
    }

    fn unserved(&self) -> String {
        let line = |one: Unserved| format!("{} of {}: {}", one.domain, one.service, one.reason);
        unserved(&self.store.view()).into_iter().map(line).collect::<Vec<_>>().join("\n")
    }
}

/// Returns a service with these labels below `traefik.`.
fn spec(name: &str, labels: &[(&str, &str)]) -> ServiceSpec {
    let labels = labels.iter().map(|(key, value)| (format!("traefik.{key}"), (*value).to_owned()));
    testing::service(name).with(|spec, _| spec.annotations.labels = labels.collect()).build()
}

/// Returns a service with the domain `NAME.example` and these middlewares.
fn site(name: &str, middlewares: &str, more: &[(&str, &str)]) -> ServiceSpec {
    let rule = format!("Host(`{name}.example`)");
    let (key, used) = (format!("http.routers.{name}.rule"), format!("http.routers.{name}.middlewares"));
    spec(name, &[&[(key.as_str(), rule.as_str()), (&used, middlewares)][..], more].concat())
}

fn traefik(args: &[&str], labels: &[(&str, &str)]) -> ServiceSpec {
    let mut spec = spec("traefik", labels);
    let container = &mut std::sync::Arc::make_mut(&mut spec.task).container;
    container.image = "traefik:v3".into();
    container.args = args.iter().map(|word| (*word).to_owned()).collect();
    spec.endpoint.ports =
        [80, 443].map(|port| Port { published: port, target: port, ..Port::default() }).into();
    spec
}

const USERS: &str = "http.middlewares.auth.basicauth.users";

#[test]
fn a_site_is_not_served_if_nodes_do_not_reach_its_login_service() {
    let mut world = Testbed::new();
    let middleware = ("http.middlewares.in.forwardauth.address", "http://sso:4181");
    world.create(spec("sso", &[middleware, ("http.services.sso.loadbalancer.server.port", "4181")]));
    world.create(site("web", "in", &[]));
    assert!(world.unserved().contains("nodes can reach no service sso"), "{}", world.unserved());
    // Its own router may use the middleware.
    world.update(site("sso", "in", &[middleware]));
    assert_eq!(world.domains("web"), "web.example,forward-auth=http://sso:4181/");
}

#[test]
fn a_login_service_needs_only_outbound_access_but_an_exposed_one_comes_first() {
    let mut world = Testbed::new();
    let network = world.run(|draft, ctx| {
        let mut spec = swarm_types::network::NetworkSpec::default();
        spec.annotations.name = "app".into();
        crate::control::network::create(draft, spec, ctx)
    });
    let network = network.unwrap();
    let with_alias = |mut spec: ServiceSpec, alias: &str| {
        let place = swarm_types::network::AttachmentSpec {
            network,
            aliases: vec![alias.into()],
            ..Default::default()
        };
        std::sync::Arc::make_mut(&mut spec.task).networks = vec![place];
        spec
    };
    world.create(with_alias(
        site("web", "in", &[("http.middlewares.in.forwardauth.address", "http://sso:4181")]),
        "web",
    ));
    world.create(with_alias(spec("app_sso", &[]), "sso"));
    assert_eq!(world.domains("web"), "web.example,forward-auth=http://app_sso:4181/");
    world.create(with_alias(site("exposed", "", &[]), "sso"));
    assert_eq!(world.domains("web"), "web.example,forward-auth=http://exposed:4181/");
}

#[test]
fn a_site_is_served_while_its_login_service_exists() {
    let mut world = Testbed::new();
    world.create(site("web", "in", &[("http.middlewares.in.forwardauth.address", "http://sso:9091/verify")]));
    assert!(world.unserved().contains("no service sso"), "{}", world.unserved());
    world.create(site("sso", "", &[]));
    assert_eq!(world.domains("web"), "web.example,forward-auth=http://sso:9091/verify");
    let web = world.store.view().service_by_name("web").unwrap().spec.clone();
    assert_eq!(domain::control::access_warnings(&world.store.view(), &web), [""; 0]);
    world.remove("sso");
    assert_eq!(world.domains("web"), "");
    assert!(
        domain::control::access_warnings(&world.store.view(), &web)[0].contains("authentication service sso")
    );
}

#[test]
fn services_may_be_made_in_any_order() {
    let mut world = Testbed::new();
    world.create(site("api", "auth", &[]));
    assert_eq!(world.domains("api"), "");
    assert_eq!(world.unserved(), "api.example of api: no label defines the middleware auth");
    world.create(site("web", "auth", &[(USERS, BOB)]));
    assert_eq!(world.domains("api"), format!("api.example,user={BOB}"));
    assert_eq!(world.unserved(), "");
    let api = world.store.view().service_by_name("api").unwrap().clone();
    assert!(api.spec.task.gateway, "nodes reach its tasks from the beginning");
}

#[test]
fn a_changed_password_ends_on_all_services_of_a_stack() {
    let mut world = Testbed::new();
    let web = |users| site("web", "auth", &[(USERS, users)]);
    let named = |spec| NamedNetworks { safeguards: Default::default(), spec, networks: Vec::new() };
    let all = [named(site("api", "auth", &[])), named(web(BOB))].map(Command::CreateService);
    world.run(|draft, ctx| apply(draft, &all, ctx)).unwrap();
    assert_eq!(world.domains("api"), format!("api.example,user={BOB}"));

    let view = world.store.view();
    let update = |spec: ServiceSpec| {
        let old = view.service_by_name(&spec.annotations.name).unwrap();
        Command::UpdateService { id: old.id, version: old.meta.version, spec: named(spec) }
    };
    let all = [update(site("api", "auth", &[("docker.network", "x")])), update(web(EVE))];
    world.run(|draft, ctx| apply(draft, &all, ctx)).unwrap();
    assert_eq!(world.domains("api"), format!("api.example,user={EVE}"));
    world.update(site("web", "auth", &[(USERS, BOB)]));
    assert_eq!(world.domains("api"), format!("api.example,user={BOB}"));
    world.remove("web");
    assert_eq!(world.domains("api"), "", "its password is not described any more, as in Traefik");
}

#[test]
fn what_held_for_a_removed_traefik_goes_on_to_hold() {
    let mut world = Testbed::new();
    let args =
        ["--entrypoints.websecure.http.middlewares=gate@swarm", "--providers.swarm.exposedbydefault=false"];
    let on = ("enable", "true");
    world.create(traefik(&args, &[("http.middlewares.gate.basicauth.users", BOB), (USERS, BOB)]));
    world.create(site("open", "", &[on]));
    world.create(site("shut", "", &[]));
    world.create(site("own", "auth", &[on]));
    world.remove("traefik");
    for round in 0..2 {
        assert_eq!(world.domains("open"), format!("open.example,user={BOB}"), "round {round}");
        assert_eq!(world.domains("own"), format!("own.example,user={BOB}"), "round {round}");
        assert_eq!(world.domains("shut"), "", "round {round}");
        // Any change reads the labels again.
        for name in ["open", "shut", "own"] {
            let mut spec = world.store.view().service_by_name(name).unwrap().spec.clone();
            spec.mode = swarm_types::service::Mode::Replicated { replicas: 2 };
            world.update(spec);
        }
    }
    let unserved = world.unserved();
    assert!(
        unserved.starts_with("shut.example of shut: ")
            && unserved.contains("--label-add traefik.enable=true shut")
    );
    let kept = summaries(&world.store.view()).join("\n");
    assert!(
        kept.contains("middlewares gate@swarm of entry point websecure")
            && kept.contains("config rm traefik.traefik")
    );

    let denied = world.remove_config("traefik.traefik").unwrap_err().to_string();
    assert!(denied.contains("controls access to the domains of service"), "{denied}");
    world.create(traefik(&[], &[]));
    assert_eq!(summaries(&world.store.view()), [""; 0], "the new one holds");
}

#[test]
fn port_80_is_free_only_beside_a_traefik_that_serves_the_sites() {
    let is_refused_beside = |image: &str, args: &[&str]| {
        let mut world = Testbed::new();
        world.create(site("web", "", &[]));
        let mut other = traefik(args, &[]);
        std::sync::Arc::make_mut(&mut other.task).container.image = image.into();
        other.endpoint.ports = vec![Port { published: 8443, target: 443, ..Port::default() }];
        world.create(other);
        assert_eq!(world.domains("web"), "web.example");
        let mut front = spec("front", &[]);
        front.endpoint.ports = vec![Port { published: 80, target: 80, ..Port::default() }];
        let created = world.run(|draft, ctx| service::create(draft, front, ctx));
        created.is_err_and(|denied| denied.to_string().contains("serves web.example (service web)"))
    };
    assert!(!is_refused_beside("traefik:v3", &[]), "a balancer in front of Traefik");
    assert!(is_refused_beside("traefik-forward-auth:2", &[]));
    let internal = ["--entrypoints.lan.address=:443", "--providers.swarm.constraints=Label(`zone`,`lan`)"];
    assert!(is_refused_beside("traefik:v3", &internal));
}

#[test]
fn the_environment_of_a_traefik_from_another_image_goes_on_to_hold() {
    let with_env = |mut spec: ServiceSpec| {
        let container = &mut std::sync::Arc::make_mut(&mut spec.task).container;
        container.image = "own:1".into();
        container.env = vec![
            "TRAEFIK_PROVIDERS_SWARM=true".into(),
            "TRAEFIK_ENTRYPOINTS_WEBSECURE_HTTP_MIDDLEWARES=auth@swarm".into(),
        ];
        spec
    };
    let mut world = Testbed::new();
    world.create(with_env(traefik(&[], &[(USERS, BOB)])));
    // The same variables make no Traefik of a site.
    world.create(with_env(site("web", "", &[])));
    world.remove("traefik");
    assert_eq!(world.domains("web"), format!("web.example,user={BOB}"));
}

/// The kept settings can be dropped as soon as labels have the same effect.
#[test]
fn what_is_kept_can_be_dropped_when_no_name_depends_on_it() {
    let mut world = Testbed::new();
    world.create(traefik(&[], &[(USERS, BOB)]));
    world.create(site("web", "auth", &[]));
    world.remove("traefik");
    assert!(world.remove_config("traefik.traefik").is_err());
    world.update(site("web", "auth", &[(USERS, BOB)]));
    world.remove_config("traefik.traefik").unwrap();
    assert_eq!(world.domains("web"), format!("web.example,user={BOB}"));
}

/// Stores a service as managers of an earlier release have: their domains were read once, and are not read again.
fn stored(world: &mut Testbed, spec: ServiceSpec, domains: &[&str]) {
    let read = |text: &&str| Domain { is_from_label: true, ..text.parse().unwrap() };
    let id = spec.annotations.name.as_str().into();
    let spec = ServiceSpec { domains: domains.iter().map(read).collect(), ..spec };
    world.run(|draft, _| Ok(draft.put_service(Service { id, spec, ..Service::default() }))).unwrap();
}

#[test]
fn an_upgrade_closes_only_names_that_were_never_public() {
    let mut world = Testbed::new();
    let at =
        |name: &str, point: &str| site(name, "", &[(&format!("http.routers.{name}.entrypoints"), point)]);
    stored(&mut world, at("lan", "websecure-int"), &["lan.example"]);
    stored(&mut world, at("web", "websecure"), &["web.example"]);
    // The middleware was on a Traefik that was removed before the upgrade.
    let with_password = format!("auth.example,user={BOB}");
    stored(&mut world, site("auth", "auth", &[]), &[&with_password]);
    // Labels whose names the earlier release did not serve.
    stored(&mut world, site("new", "", &[]), &[]);
    let pattern = ("http.routers.list.rule", "HostRegexp(`{sub:(app|www)}.list.example`)");
    stored(&mut world, spec("list", &[pattern]), &["*.list.example"]);

    let closed = narrowed(&world.store.view());
    let names: Vec<&str> = closed.iter().map(|service| service.spec.annotations.name.as_str()).collect();
    assert_eq!(names, ["lan", "list"]);
    let put = |draft: &mut Draft| closed.into_iter().all(|service| draft.put_service(service));
    assert!(world.run(|draft, _| Ok(put(draft))).unwrap());
    assert_eq!(narrowed(&world.store.view()), []);
    assert_eq!((world.domains("lan"), world.domains("new")), (String::new(), String::new()));
    assert_eq!(world.domains("list"), "app.list.example www.list.example");
    assert!(
        world.unserved().contains("--label-add traefik.http.routers.lan.entrypoints=websecure lan` opens it")
    );

    let mut auth = site("auth", "auth", &[]);
    auth.mode = swarm_types::service::Mode::Replicated { replicas: 2 };
    world.update(auth);
    assert_eq!(world.domains("auth"), with_password, "a change of anything else leaves the name as it was");
    world.update(site("auth", "auth,gz", &[]));
    assert_eq!(world.domains("auth"), "", "other labels need all that they refer to");
}

#[test]
fn a_stored_path_is_compared_by_letters_from_the_next_change_on() {
    let mut world = Testbed::new();
    let api = spec("api", &[("http.routers.api.rule", "Host(`a.example`) && PathPrefix(`/api`)")]);
    stored(&mut world, api.clone(), &["a.example/api"]);
    assert_eq!(narrowed(&world.store.view()), [], "an upgrade opens nothing");
    world.update(api);
    assert!(world.store.view().service_by_name("api").unwrap().spec.domains[0].ends_within_word);
    assert_eq!(narrowed(&world.store.view()), []);
}

#[test]
fn a_name_from_labels_may_have_its_own_certificate() {
    use swarm_types::data::{Content, DataKind, DataSpec};
    use swarm_types::meta::Annotations;

    let mut world = Testbed::new();
    let annotations = Annotations { name: "tls".into(), ..Annotations::default() };
    let secret = DataSpec { annotations, content: Content::from(vec![1]), is_template: false };
    world.run(|draft, ctx| data::create(draft, DataKind::Secret, secret, ctx)).unwrap();
    let with = |name: &str, spec: ServiceSpec| ServiceSpec {
        certificates: [(name.to_owned(), "tls".to_owned())].into(),
        ..spec
    };
    world.create(with("web.example", site("web", "", &[])));
    // Its middleware is on a service that comes later.
    world.create(with("api.example", site("api", "auth", &[])));
    let view = world.store.view();
    let names: Vec<&str> = crate::domain::certificate::stored(&view).into_keys().collect();
    assert_eq!(names, ["api.example", "web.example"]);
    let typo = with("shpo.example", site("shop", "", &[]));
    let denied = world.run(|draft, ctx| service::create(draft, typo, ctx)).unwrap_err().to_string();
    assert!(denied.contains("the service has no domain shpo.example"), "{denied}");
}
