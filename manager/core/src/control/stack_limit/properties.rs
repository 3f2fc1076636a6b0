//! Commands of an operator of the stack `shop`, mixed at random with an admin's deploys and removals of the stack `office`.

mod user_namespace;

use std::collections::BTreeMap;

use proptest::prelude::*;
use swarm_types::cluster::Cluster;
use swarm_types::container::user_namespace::Userns;
use swarm_types::data::DataSpec;
use swarm_types::domain::acme::AcmeAccount;
use swarm_types::id::{IdSource, Seed};
use swarm_types::network::endpoint::{Port, PublishMode};
use swarm_types::network::{AttachmentSpec, NetworkSpec, SubnetSpec};
use swarm_types::task::TaskSpec;
use swarm_types::testing;
use swarm_types::time::Timestamp;

use super::*;
use crate::context::Context;
use crate::control::apply::{self, NamedNetworks, Safeguards};
use crate::control::{data, registry_login, service};
use crate::domain::certificate;
use crate::domain::label_domain::middleware;
use crate::store::Store;

const LOGIN: &str = "traefik.http.middlewares.login.forwardauth.address";

/// A domain, with the name of its certificate's secret.
type Site = (Domain, Option<String>);
type Setting = fn(&mut ServiceSpec, &mut TaskSpec);

/// Without a network, a domain or a port, a service cannot authenticate requests.
const UNREACHABLE: Setting = |_, task| task.networks.clear();

fn label(spec: &mut ServiceSpec, key: &str, value: &str) {
    spec.annotations.labels.insert(key.into(), value.into());
}

fn router(spec: &mut ServiceSpec, host: &str, middlewares: &str) {
    let name = host.replace('.', "-");
    label(spec, &format!("traefik.http.routers.{name}.rule"), &format!("Host(`{host}`)"));
    label(spec, &format!("traefik.http.routers.{name}.middlewares"), middlewares);
}

fn domain(spec: &mut ServiceSpec, text: &str) {
    spec.domains.push(text.parse().unwrap());
}

fn host_port(spec: &mut ServiceSpec, published: u16) {
    spec.endpoint.ports.push(Port { published, target: 81, mode: PublishMode::Host, ..Port::default() });
}

/// Settings of the user's service that concern no other stack, although some have the names that `office` uses.
const OWN: [Setting; 7] = [
    |spec, _| domain(spec, "shop.test"),
    |spec, _| spec.endpoint.ports.push(Port { published: 8080, target: 80, ..Port::default() }),
    |_, task| task.networks[0].aliases.push("authelia".into()),
    |spec, _| label(spec, "traefik.http.middlewares.login.compress", "true"),
    |spec, _| router(spec, "www.shop.test", ""),
    |_, task| task.container.groups.push("70000".into()),
    |_, task| task.container.image = "image:2".into(),
];
/// Settings that would take something from `office`.
const FOREIGN: [Setting; 8] = [
    |spec, _| router(spec, "blog.test", ""),
    |spec, _| router(spec, "wiki.test", "missing"),
    |spec, _| domain(spec, "blog.test/admin"),
    |spec, _| domain(spec, "auth.test"),
    |spec, _| domain(spec, "*.test"),
    |spec, _| {
        router(spec, "blog.test", "missing");
        spec.certificates.insert("blog.test".into(), "shop_cert".into());
    },
    |spec, _| host_port(spec, 7000),
    |spec, _| label(spec, LOGIN, "https://blog.test/verify"),
];
/// Services of `office`. The first one stays, so that its names are never free.
const OFFICE: [(&str, Setting); 3] = [
    ("sites", |spec, _| {
        router(spec, "wiki.test", "login");
        domain(spec, "blog.test");
        domain(spec, "mail.test,forward-auth=https://auth.test/verify");
        domain(spec, "chat.test,middleware=sso");
        host_port(spec, 7000);
    }),
    ("labels", |spec, _| label(spec, LOGIN, "http://authelia:9091/")),
    ("authelia", |spec, task| {
        task.networks[0].aliases.push("authelia".into());
        domain(spec, "auth.test");
    }),
];

fn spec(stack: &str, name: &str, settings: impl IntoIterator<Item = Setting>) -> ServiceSpec {
    let build = |spec: &mut ServiceSpec, task: &mut TaskSpec| {
        label(spec, STACK_LABEL, stack);
        task.networks.push(AttachmentSpec { network: stack.into(), ..AttachmentSpec::default() });
        settings.into_iter().for_each(|setting| setting(spec, task));
    };
    testing::service(&format!("{stack}_{name}")).with(build).build()
}

struct World {
    store: Store,
    ids: IdSource,
}

impl World {
    fn new() -> World {
        let mut world = World::without_office();
        world.deploy(false, spec("office", OFFICE[0].0, [OFFICE[0].1])).unwrap();
        world
    }

    fn without_office() -> World {
        let mut world = World { store: Store::default(), ids: IdSource::new(Seed(1)) };
        let mut cluster =
            Cluster { id: "c".into(), acme: Some(AcmeAccount::default()), ..Cluster::default() };
        cluster.spec.user_namespaces = Some(true);
        cluster.spec.address_pools = vec!["10.0.0.0/8".parse().unwrap()];
        cluster.middlewares.0.insert(LOGIN.replace("login", "sso"), "http://authelia:9091/".into());
        let set_up = |draft: &mut Draft, _: &mut Context<'_>| {
            draft.put_cluster(cluster);
            for name in ["ingress", "shop", "office"] {
                let mut network = Network { id: name.into(), ..Network::default() };
                network.spec.annotations =
                    Annotations { name: name.into(), labels: [(STACK_LABEL.into(), name.into())].into() };
                network.spec.ingress = name == "ingress";
                draft.put_network(network);
            }
            Ok(())
        };
        world.run(false, set_up).unwrap();
        world.secret(true, "shop_cert", None).unwrap();
        world
    }

    /// Runs a command as a manager does.
    fn run(
        &mut self,
        is_limited: bool,
        command: impl FnOnce(&mut Draft, &mut Context<'_>) -> Result<(), Denied>,
    ) -> Result<(), String> {
        let now = Timestamp(self.store.view().version() + 1);
        let mut draft = Draft::new(self.store.view(), now);
        if is_limited {
            draft.set_by_stack_user();
        }
        command(&mut draft, &mut Context { now, ids: &mut self.ids }).map_err(|e| e.to_string())?;
        mark(&mut draft);
        if is_limited {
            check(&draft, &rights())?;
        }
        self.store.apply(now.0, &draft.into_transaction()).unwrap();
        Ok(())
    }

    fn deploy(&mut self, is_limited: bool, spec: ServiceSpec) -> Result<(), String> {
        self.run(is_limited, |draft, ctx| match draft.service_by_name(&spec.annotations.name).cloned() {
            Some(old) => service::update(draft, &old.id, old.meta.version, spec),
            None => service::create(draft, spec, ctx).map(drop),
        })
    }

    fn remove(&mut self, is_limited: bool, name: &str) -> Result<(), String> {
        let Some(id) = self.store.view().service_by_name(name).map(|service| service.id) else {
            return Ok(());
        };
        // With a live task, the removal also writes the ingress network.
        let task = swarm_types::task::Task { id: id.as_str().into(), service: id, ..Default::default() };
        self.run(false, |draft, _| {
            draft.put_task(task);
            Ok(())
        })?;
        self.run(is_limited, |draft, _| service::remove(draft, &id))
    }

    /// Rolls `shop_web` back as the leader does after a failed update; none if it has no previous spec.
    fn fail_update(&mut self) -> Option<Result<(), String>> {
        let web = Service::clone(self.store.view().service_by_name("shop_web")?);
        let spec = web.previous_spec()?.clone();
        let target = crate::service::change::Target { spec, standing: Default::default() };
        Some(self.run(false, |draft, _| {
            crate::control::service::begin_rollback(
                draft,
                web,
                target,
                crate::service::change::Rollback::Automatic(""),
            )
        }))
    }

    fn secret(&mut self, is_limited: bool, name: &str, label: Option<&str>) -> Result<(), String> {
        let more = label.map(|key| (key.to_owned(), "blog.test".to_owned()));
        let labels = [(STACK_LABEL.to_owned(), "shop".to_owned())].into_iter().chain(more).collect();
        let annotations = Annotations { name: name.into(), labels };
        let spec = DataSpec { annotations, content: b"key".to_vec().into(), is_template: false };
        self.run(is_limited, |draft, ctx| data::create(draft, DataKind::Secret, spec, ctx).map(drop))
    }

    /// Returns the specs of `office`, its domains as nodes get them, and their certificates.
    fn office(&self) -> BTreeMap<String, (ServiceSpec, Vec<Site>)> {
        let view = self.store.view();
        let (mut served, certificates) = (middleware::served(&view), certificate::stored(&view));
        let others = view.services().filter(|service| !rights().owns(&service.spec.annotations.labels));
        let one = |service: &Arc<Service>| {
            let domains = served.remove(&service.id).unwrap_or_else(|| service.spec.domains.clone());
            let with_certificate = |domain: Domain| {
                let secret =
                    certificates.get(domain.name.as_str()).map(|one| one.spec.annotations.name.clone());
                (domain, secret)
            };
            let domains = domains.into_iter().map(with_certificate).collect();
            (service.spec.annotations.name.clone(), (service.spec.clone(), domains))
        };
        others.map(one).collect()
    }

    fn userns(&self, name: &str) -> Option<Userns> {
        Some(self.store.view().service_by_name(name)?.spec.task.container.privileges.userns)
    }
}

fn rights() -> Rights {
    "operator,stack=shop".parse().unwrap()
}

#[derive(Debug, Clone)]
enum Command {
    /// With those of [`OWN`], and perhaps one of [`FOREIGN`].
    Deploy([bool; OWN.len()], Option<usize>),
    RollBack,
    FailUpdate,
    Restart,
    Remove,
    Secret(&'static str),
    /// The admin deploys or removes one of [`OFFICE`].
    Office(usize, bool),
}

fn command() -> impl Strategy<Value = Command> {
    let labels =
        vec![certificate::LABEL, label_domain::LABEL, registry_login::REPOSITORY_LABEL, "swarmd.new"];
    prop_oneof![
        4 => (any::<[bool; OWN.len()]>(), prop::option::weighted(0.4, 0..FOREIGN.len()))
            .prop_map(|(own, foreign)| Command::Deploy(own, foreign)),
        1 => Just(Command::RollBack),
        1 => Just(Command::FailUpdate),
        1 => Just(Command::Restart),
        1 => Just(Command::Remove),
        1 => prop::sample::select(labels).prop_map(Command::Secret),
        4 => (1..OFFICE.len(), prop::bool::weighted(0.7)).prop_map(|(n, is_there)| Command::Office(n, is_there)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 100,
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    /// `alone` gets only the admin's commands.
    #[test]
    fn another_stack_is_as_it_would_be_without_the_user(commands in prop::collection::vec(command(), 1..12)) {
        let (mut world, mut alone) = (World::new(), World::new());
        for command in commands {
            match command {
                Command::Deploy(own, foreign) => {
                    let own = OWN.into_iter().zip(own).filter(|(_, is_set)| *is_set).map(|(setting, _)| setting);
                    let result = world.deploy(true, spec("shop", "web", own.chain(foreign.map(|n| FOREIGN[n]))));
                    prop_assert_eq!(result.is_ok(), foreign.is_none(), "{:?}", result);
                }
                Command::RollBack => {
                    let web = world.store.view().service_by_name("shop_web").cloned();
                    let Some(web) = web.filter(|web| web.previous_spec().is_some()) else { continue };
                    let result = world.run(true, |draft, _| service::rollback(draft, &web.id, web.meta.version));
                    prop_assert_eq!(result, Ok(()));
                }
                Command::FailUpdate => {
                    let Some(result) = world.fail_update() else { continue };
                    prop_assert_eq!(result, Ok(()));
                }
                Command::Restart => {
                    let Some(mut web) = world.store.view().service_by_name("shop_web").map(|web| web.spec.clone()) else { continue };
                    web.domains.retain(|domain| !domain.is_from_label);
                    Arc::make_mut(&mut web.task).force_update += 1;
                    prop_assert_eq!(world.deploy(true, web), Ok(()));
                }
                Command::Remove => prop_assert_eq!(world.remove(true, "shop_web"), Ok(())),
                Command::Secret(label) => prop_assert!(world.secret(true, "shop_other", Some(label)).is_err()),
                Command::Office(n, is_there) => {
                    let spec = spec("office", OFFICE[n].0, [OFFICE[n].1]);
                    for one in [&mut world, &mut alone] {
                        match is_there {
                            true => one.deploy(false, spec.clone()).unwrap(),
                            false => one.remove(false, &spec.annotations.name).unwrap(),
                        }
                    }
                }
            }
            prop_assert_eq!(world.office(), alone.office());
            prop_assert!(matches!(world.userns("shop_web"), None | Some(Userns::Required)));
        }
    }

    /// Each step is a change of the image or a restart, by the user or an admin, of a service that an admin has created.
    #[test]
    fn a_template_of_the_user_requires_a_user_namespace(steps in prop::collection::vec(any::<(bool, bool)>(), 1..8)) {
        let mut world = World::new();
        let (mut web, mut was_changed) = (spec("shop", "web", []), false);
        world.deploy(false, web.clone()).unwrap();
        for (is_limited, is_restart) in steps {
            let task = Arc::make_mut(&mut web.task);
            if is_restart { task.force_update += 1 } else { task.container.image.push('0') }
            was_changed |= is_limited && !is_restart;
            world.deploy(is_limited, web.clone()).unwrap();
            prop_assert_eq!(world.userns("shop_web"), Some(if was_changed { Userns::Required } else { Userns::Private }));
        }
    }
}

#[test]
fn an_alias_on_another_network_is_no_login_service() {
    let mut world = World::new();
    let login = |world: &World| {
        let sites = world.store.view().service_by_name("office_sites").unwrap().spec.clone();
        sites.domains.iter().find(|domain| domain.name == "wiki.test").map(|domain| domain.rules.access())
    };
    // As if an earlier release had stored it.
    world.deploy(false, spec("shop", "authelia", [OWN[0], OWN[2]])).unwrap();
    world.deploy(false, spec("office", "labels", [OFFICE[1].1])).unwrap();
    assert_eq!(login(&world), None);
    world.deploy(false, spec("office", "authelia", [OFFICE[2].1])).unwrap();
    assert_eq!(login(&world).unwrap(), "login at office_authelia:9091");
}

#[test]
fn certificates_that_earlier_releases_have_accepted_have_no_effect() {
    let mut world = World::new();
    let before = world.office();
    world.secret(false, "shop_issued", Some(certificate::LABEL)).unwrap();
    world.deploy(false, spec("shop", "web", [FOREIGN[5]])).unwrap();
    assert_eq!(world.office(), before);
}

#[test]
fn the_user_cannot_change_or_remove_the_certificate_of_a_shared_name() {
    let mut world = World::new();
    let certificate: Setting =
        |spec, _| drop(spec.certificates.insert("blog.test".into(), "shop_cert".into()));
    world.deploy(false, spec("shop", "web", [FOREIGN[2], certificate])).unwrap();
    let secret = world.store.view().data_by_name(DataKind::Secret, "shop_cert").unwrap().clone();
    let (content, labels) = (Some(b"new".to_vec().into()), secret.spec.annotations.labels.clone());
    let refused =
        world.run(true, |draft, ctx| data::update(draft, &secret.id, content, labels, ctx).map(drop));
    let without = world.deploy(true, spec("shop", "web", [FOREIGN[2]]));
    for refused in [refused, without, world.remove(true, "shop_web")] {
        assert!(refused.unwrap_err().contains("the certificate of blog.test"));
    }
}

#[test]
fn the_user_may_give_up_a_name_that_another_stack_waits_for() {
    let mut world = World::new();
    let certificate: Setting =
        |spec, _| drop(spec.certificates.insert("shop.test".into(), "shop_cert".into()));
    world.deploy(true, spec("shop", "web", [OWN[0], certificate])).unwrap();
    let waiting: Setting = |spec, _| router(spec, "shop.test", "");
    world.deploy(false, spec("office", "next", [waiting])).unwrap();
    assert_eq!(world.remove(true, "shop_web"), Ok(()));
    assert_eq!(world.office()["office_next"].1.len(), 1);
}

#[test]
fn a_tag_that_another_stack_runs_is_not_pulled() {
    let view = World::new().store.view();
    let digest = format!("image:1@sha256:{}", "0".repeat(64));
    let is_refused = |image: &str| pull_refusal(&view, &rights(), image).is_some();
    assert_eq!(
        ["image:1", "docker.io/library/image:1", "image:2", &digest].map(is_refused),
        [true, true, false, false]
    );
}

#[test]
fn the_user_may_take_back_the_name_of_their_login_service() {
    let mut world = World::new();
    world.deploy(true, spec("shop", "web", [OWN[0]])).unwrap();
    let site: Setting = |spec, _| domain(spec, "next.test,forward-auth=https://shop.test/verify");
    world.deploy(false, spec("office", "next", [site])).unwrap();
    world.deploy(false, spec("shop", "web", [])).unwrap();
    assert!(world.deploy(true, spec("shop", "other", [OWN[0]])).is_err());
    assert_eq!(world.deploy(true, spec("shop", "web", [OWN[0]])), Ok(()));
}

#[test]
fn the_port_of_an_authentication_service_is_not_free() {
    let mut world = World::new();
    let site: Setting = |spec, _| domain(spec, "next.test,forward-auth=http://192.0.2.1:9091/verify");
    world.deploy(false, spec("office", "next", [site])).unwrap();
    for (published, is_allowed) in [(9091, false), (9092, true)] {
        let mut web = spec("shop", "web", []);
        web.endpoint.ports.push(swarm_types::network::endpoint::Port {
            published,
            target: 80,
            ..Default::default()
        });
        assert_eq!(world.deploy(true, web).is_ok(), is_allowed, "{published}");
    }
}

#[test]
fn a_restored_service_keeps_its_safeguards() {
    let mut world = World::new();
    let (home, auth): (Setting, Setting) =
        (|spec, _| domain(spec, "shop.test"), |spec, _| domain(spec, "shop.test/auth"));
    let site: Setting = |spec, _| domain(spec, "cart.test,forward-auth=https://shop.test/auth/verify");
    for (name, setting) in [("home", home), ("auth", auth), ("web", site)] {
        world.deploy(false, spec("shop", name, [setting])).unwrap();
    }
    world.deploy(true, spec("shop", "web", [site, OWN[3], OWN[5]])).unwrap();
    let saved = world.store.view().service_by_name("shop_web").unwrap().clone();
    for name in ["shop_auth", "shop_web"] {
        world.remove(false, name).unwrap();
    }
    let safeguards =
        Safeguards { is_stack_scoped: saved.is_stack_scoped, login_routes: saved.login_routes.clone() };
    let named = NamedNetworks { spec: saved.spec.clone(), networks: Vec::new(), safeguards };
    for is_recreated in [false, true] {
        let mut command = apply::Command::CreateService(named.clone());
        if is_recreated {
            world.deploy(false, spec("shop", "web", [site])).unwrap();
            let web = world.store.view().service_by_name("shop_web").unwrap().clone();
            command =
                apply::Command::UpdateService { id: web.id, version: web.meta.version, spec: named.clone() };
        }
        world.run(false, |draft, ctx| apply::apply(draft, &[command], ctx).map(drop)).unwrap();
        let view = world.store.view();
        let web = view.service_by_name("shop_web").unwrap();
        assert!(web.is_stack_scoped);
        assert_eq!(world.userns("shop_web"), Some(Userns::Required));
        assert!(middleware::served(&view)[&web.id].is_empty(), "shop_home must not decide on logins");
        world.remove(false, "shop_web").unwrap();
    }
}

#[test]
fn the_remedy_for_a_missing_certificate_works_for_the_user() {
    let mut world = World::new();
    let create = "`swarmctl secret create --label com.docker.stack.namespace=shop shop_tls FILE`";
    for (secret, remedy) in [("cert", "did you mean shop_cert?"), ("tls", create), ("shop_tls", create)] {
        let mut web = spec("shop", "web", [OWN[0]]);
        web.certificates.insert("shop.test".into(), secret.into());
        let error = world.deploy(true, web).unwrap_err();
        assert!(error.contains(remedy), "{error}");
    }
}

#[test]
fn an_error_shows_no_password_of_a_volume_and_no_options_to_the_user() {
    let mut world = World::new();
    let mut create = |is_limited: bool, options: &[(&str, &str)]| {
        let spec = swarm_types::volume::VolumeSpec {
            annotations: Annotations { name: "office_files".into(), ..Annotations::default() },
            options: options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
            ..Default::default()
        };
        world.run(is_limited, |draft, _| crate::volume::control::create(draft, spec).map(drop))
    };
    create(false, &[("type", "cifs"), ("device", "//192.0.2.1/files"), ("o", "user=ann,pass=MARK")]).unwrap();
    for (is_limited, expected) in [(true, [true, false, false]), (false, [true, true, false])] {
        let error = create(is_limited, &[]).unwrap_err();
        assert_eq!(
            ["already exists", "192.0.2.1", "MARK"].map(|word| error.contains(word)),
            expected,
            "{error}"
        );
    }
}

#[test]
fn the_user_cannot_remove_the_authentication_service_of_another_stack() {
    let sites: [Setting; 2] = [
        |spec, _| domain(spec, "next.test,forward-auth=http://shop_web/verify"),
        |spec, _| domain(spec, "next.test,forward-auth=https://shop.test/verify"),
    ];
    for site in sites {
        let mut world = World::new();
        world.deploy(true, spec("shop", "web", [OWN[0]])).unwrap();
        world.deploy(false, spec("office", "next", [site])).unwrap();
        assert_eq!(world.deploy(true, spec("shop", "web", [OWN[0], OWN[6]])), Ok(()));
        for refused in
            [world.deploy(true, spec("shop", "web", [UNREACHABLE])), world.remove(true, "shop_web")]
        {
            assert!(refused.unwrap_err().contains("next.test, which another stack serves"));
        }
        world.remove(false, "office_next").unwrap();
        world.deploy(false, spec("shop", "next", [site])).unwrap();
        assert_eq!(world.remove(true, "shop_web"), Ok(()), "only the user's own site depends on it");
    }
}

#[test]
fn only_an_admin_lets_two_stacks_share_a_host_mode_port() {
    let mut world = World::new();
    let free: Setting = |spec, _| host_port(spec, 7001);
    assert_eq!(world.deploy(true, spec("shop", "web", [free])), Ok(()));
    let refused = world.deploy(true, spec("shop", "web", [FOREIGN[6]])).unwrap_err();
    assert!(refused.contains("port 7000, which another stack publishes"), "{refused}");
    world.deploy(false, spec("shop", "web", [FOREIGN[6]])).unwrap();
    assert_eq!(world.deploy(true, spec("shop", "web", [FOREIGN[6], OWN[6]])), Ok(()));
}

#[test]
fn the_subnets_of_the_user_take_at_most_a_quarter_of_the_pool() {
    let mut world = World::new();
    let cases = [
        (true, "10.128.0.0/9", false),
        (true, "10.64.0.0/11", true),
        (true, "10.96.0.0/11", true),
        (true, "10.5.0.0/16", false),
        (true, "172.28.0.0/16", true),
        (false, "10.5.0.0/16", true),
    ];
    for (number, (is_limited, net, is_allowed)) in cases.into_iter().enumerate() {
        let labels = [(STACK_LABEL.to_owned(), "shop".to_owned())].into();
        let subnet = SubnetSpec {
            subnet: net.parse().unwrap(),
            gateway: None,
            range: None,
            reserved: BTreeMap::new(),
        };
        let spec = NetworkSpec {
            annotations: Annotations { name: format!("shop_{number}"), labels },
            subnets: vec![subnet],
            ..NetworkSpec::default()
        };
        let result =
            world.run(is_limited, |draft, ctx| crate::control::network::create(draft, spec, ctx).map(drop));
        let refusal =
            result.as_ref().err().map(|why| why.contains("a quarter of the address pool 10.0.0.0/8"));
        assert_eq!(refusal, (!is_allowed).then_some(true), "{net}: {result:?}");
    }
}

/// The user had each setting before `office` came, and has dropped it in the update that fails.
#[test]
fn an_automatic_rollback_restores_only_what_concerns_no_other_stack() {
    let foreign = [0, 1, 2, 3, 5, 6].map(|n| (FOREIGN[n], false));
    for (number, (setting, is_allowed)) in foreign.into_iter().chain(OWN.map(|own| (own, true))).enumerate() {
        let mut world = World::without_office();
        world.deploy(true, spec("shop", "web", [setting])).unwrap();
        world.deploy(true, spec("shop", "web", [])).unwrap();
        world.deploy(false, spec("office", OFFICE[0].0, [OFFICE[0].1])).unwrap();
        let web = world.store.view().service_by_name("shop_web").unwrap().clone();
        let previous = web.previous_spec().unwrap();
        let result = world.run(false, |draft, _| check_rollback(draft, &web, previous));
        let refusal = result.as_ref().err().map(|why| why.contains("another stack"));
        assert_eq!(refusal, (!is_allowed).then_some(true), "{number}: {result:?}");
    }
}

#[test]
fn only_an_admin_can_make_another_stack_depend_on_a_middleware_of_the_user() {
    const LIST: &str = "traefik.http.middlewares.guard.ipallowlist.sourcerange";
    let (wide, narrow): (Setting, Setting) =
        (|spec, _| label(spec, LIST, "10.0.0.0/8"), |spec, _| label(spec, LIST, "10.1.0.0/16"));
    let site: Setting = |spec, _| router(spec, "next.test", "guard");
    for (by_admin, is_removed) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut world = World::new();
        world.deploy(false, spec("shop", "guard", [wide])).unwrap();
        world.deploy(false, spec("office", "next", [])).unwrap();
        let next = world.store.view().service_by_name("office_next").unwrap().clone();
        let refer = |draft: &mut Draft, _: &mut Context<'_>| {
            if !by_admin {
                draft.set_by_stack_user();
            }
            service::update(draft, &next.id, next.meta.version, spec("office", "next", [site]))
        };
        world.run(false, refer).unwrap();
        assert_eq!(world.office()["office_next"].1.len(), 1);
        let result = match is_removed {
            true => world.remove(true, "shop_guard"),
            false => world.deploy(true, spec("shop", "guard", [narrow])),
        };
        assert_eq!(result.is_err(), by_admin, "{is_removed}: {result:?}");
        assert_eq!(world.office()["office_next"].1.len(), usize::from(by_admin));
    }
}

#[test]
fn a_site_of_the_user_gets_no_credentials_of_another_stack_in_any_order() {
    let site: Setting = |spec, _| router(spec, "shop.test", "key");
    for (option, value, is_shared) in [
        ("headers.customrequestheaders.K", "MARK", false),
        ("headers.customresponseheaders.Set-Cookie", "s=MARK", false),
        ("basicauth.users", "ann:$apr1$salt$MARK", false),
        ("compress", "true", true),
    ] {
        let mut labels = spec("office", "labels", []);
        label(&mut labels, &format!("traefik.http.middlewares.key.{option}"), value);
        for is_user_first in [true, false] {
            let mut world = World::new();
            if is_user_first {
                world.deploy(true, spec("shop", "web", [site])).unwrap();
            }
            world.deploy(false, labels.clone()).unwrap();
            let result = world.deploy(true, spec("shop", "web", [site, OWN[6]]));
            assert!(result.is_ok() || !is_shared, "{result:?}");
            let web = world.store.view().service_by_name("shop_web").cloned();
            assert!(!format!("{web:?}").contains("MARK"), "{option}, {is_user_first}");
            let is_served = web.is_some_and(|web| !web.spec.domains.is_empty());
            assert_eq!(is_served, is_shared, "{option}, {is_user_first}");
        }
    }
}

#[test]
fn a_router_without_effect_does_not_open_on_a_name_that_another_stack_has_got() {
    let site: Setting = |spec, _| {
        router(spec, "blog.test", "login");
        label(spec, "traefik.http.routers.blog-test.rule", "Host(`blog.test`) && PathPrefix(`/x`)");
    };
    for has_office in [false, true] {
        let mut world = World::without_office();
        world.deploy(true, spec("shop", "web", [site])).unwrap();
        if has_office {
            world.deploy(false, spec("office", OFFICE[0].0, [OFFICE[0].1])).unwrap();
        }
        let result = world.deploy(true, spec("shop", "labels", [OWN[3]]));
        let refusal =
            result.as_ref().err().map(|why| why.contains("blog.test, which belongs to another stack"));
        assert_eq!(refusal, has_office.then_some(true), "{result:?}");
    }
}

#[test]
fn the_address_of_an_authentication_service_is_checked_before_a_site_uses_it() {
    for (url, is_allowed) in [
        ("http://shop_later:9091/", true),
        ("http://tasks.authelia:9091/", true),
        ("http://office_later:9091/", false),
        ("https://blog.test/", false),
        ("http://192.0.2.1:9091/", false),
    ] {
        let mut world = World::new();
        let mut web = spec("shop", "web", [OWN[2]]);
        label(&mut web, LOGIN, url);
        let result = world.deploy(true, web.clone());
        let refusal = result.as_ref().err().map(|why| why.contains("a service in its stack"));
        assert_eq!(refusal, (!is_allowed).then_some(true), "{url}: {result:?}");

        world.deploy(false, web.clone()).unwrap();
        Arc::make_mut(&mut web.task).container.image = "image:2".into();
        assert_eq!(world.deploy(true, web), Ok(()), "an admin has set {url}");
    }
}

#[test]
fn an_automatic_rollback_keeps_what_the_sites_of_another_stack_need() {
    let cases: [(bool, Setting, Setting); 2] = [
        (true, OWN[0], |spec, _| domain(spec, "next.test,forward-auth=http://shop_web/verify")),
        (false, OWN[3], |spec, _| router(spec, "next.test", "login")),
    ];
    for (by_user, needed, site) in cases {
        let mut world = World::new();
        world.deploy(by_user, spec("shop", "web", [UNREACHABLE])).unwrap();
        world.deploy(by_user, spec("shop", "web", [needed])).unwrap();
        world.deploy(false, spec("office", "next", [site])).unwrap();
        let user = swarm_types::cluster::admin_certificate::AdminCertificate {
            rights: "operator,stack=shop".into(),
            ..Default::default()
        };
        let issue = |draft: &mut Draft, _: &mut Context<'_>| {
            let mut cluster = Cluster::clone(draft.cluster().unwrap());
            cluster.admin_certificates.insert("1".into(), user);
            draft.put_cluster(cluster);
            Ok(())
        };
        world.run(false, issue).unwrap();
        let refusal = world.fail_update().unwrap().unwrap_err();
        assert!(refusal.contains("another stack"), "{by_user}: {refusal}");
    }
}

#[test]
fn a_chain_of_the_user_gets_no_credentials_of_another_stack() {
    let site: Setting = |spec, _| router(spec, "shop.test", "outer");
    let chain: Setting = |spec, _| label(spec, "traefik.http.middlewares.outer.chain.middlewares", "key");
    for by_user in [true, false] {
        let mut world = World::new();
        world.deploy(false, spec("shop", "web", [site])).unwrap();
        world.deploy(by_user, spec("shop", "chain", [chain])).unwrap();
        let mut labels = spec("office", "labels", []);
        label(&mut labels, "traefik.http.middlewares.key.headers.customrequestheaders.K", "MARK");
        world.deploy(false, labels).unwrap();
        let web = world.store.view().service_by_name("shop_web").unwrap().clone();
        assert_eq!(format!("{:?}", web.spec.domains).contains("MARK"), !by_user);
    }
}

#[test]
fn a_port_that_a_task_of_another_stack_serves_is_not_free() {
    use swarm_types::task::state::TaskState;
    use swarm_types::task::{ContainerStatus, Task};
    let publishing: Setting = |spec, _| host_port(spec, 7001);
    for (desired_state, is_free) in [(TaskState::Running, false), (TaskState::Shutdown, true)] {
        let mut world = World::new();
        let service = world.store.view().service_by_name("office_sites").unwrap().id;
        let mut task = Task { id: "old".into(), service, desired_state, ..Task::default() };
        let ports = vec![Port { published: 7001, target: 81, mode: PublishMode::Host, ..Port::default() }];
        task.status.state = TaskState::Running;
        task.status.container = Some(ContainerStatus { ports, ..ContainerStatus::default() });
        let put = |draft: &mut Draft, _: &mut Context<'_>| {
            draft.put_task(task);
            Ok(())
        };
        world.run(false, put).unwrap();
        let result = world.deploy(true, spec("shop", "web", [publishing]));
        assert_eq!(result.is_ok(), is_free, "{result:?}");
    }
}
