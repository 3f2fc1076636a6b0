use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;
use swarm_types::network::Network;
use swarm_types::node::{NodeReason, NodeState};
use swarm_types::service::{ServiceSpec, UpdateState};
use swarm_types::task::policy::FailureAction;
use swarm_types::testing;

use super::*;
use crate::context::Context;
use crate::control::{cluster, service};
use crate::testbed::Testbed;

const NONE: [&str; 0] = [];

fn world() -> Testbed {
    let mut world = Testbed::new(&["w1"]);
    let mut ingress = Network { id: "in".into(), ..Network::default() };
    ingress.spec.ingress = true;
    world.change(|draft| assert!(draft.put_network(ingress)));
    world
}

/// Returns a service with these domains, and with port 5432 for these sources: none for no port, empty for all.
fn spec(name: &str, domains: &[&str], sources: Option<&str>) -> ServiceSpec {
    let mut spec = testing::service(name).build();
    spec.domains = domains.iter().map(|text| text.parse().unwrap()).collect();
    spec.endpoint.ports.extend(sources.map(|_| Port { published: 5432, target: 80, ..Port::default() }));
    let label = sources.filter(|sources| !sources.is_empty());
    spec.annotations
        .labels
        .extend(label.map(|sources| ("swarm.from.5432:80".to_owned(), sources.to_owned())));
    spec
}

/// Runs a command, and returns its warnings.
fn run(world: &mut Testbed, command: impl FnOnce(&mut Draft, &mut Context<'_>)) -> Vec<String> {
    let mut draft = Draft::new(world.view(), world.now);
    command(&mut draft, &mut Context { now: world.now, ids: &mut world.ids });
    let warnings = all_warnings(&draft);
    world.commit(&draft.into_transaction());
    warnings
}

fn deploy(world: &mut Testbed, spec: ServiceSpec) -> Vec<String> {
    run(world, |draft, ctx| match draft.service_by_name(&spec.annotations.name).cloned() {
        Some(old) => service::update(draft, &old.id, old.meta.version, spec).unwrap(),
        None => drop(service::create(draft, spec, ctx).unwrap()),
    })
}

fn stored(world: &Testbed, name: &str) -> Arc<Service> {
    world.view().service_by_name(name).unwrap().clone()
}

fn roll_back(world: &mut Testbed, name: &str) -> Vec<String> {
    let old = stored(world, name);
    run(world, |draft, _| service::rollback(draft, &old.id, old.meta.version).unwrap())
}

fn remove(world: &mut Testbed, name: &str) -> Vec<String> {
    let id = stored(world, name).id;
    run(world, |draft, _| service::remove(draft, &id).unwrap())
}

/// Returns the fields about access in the audit records of the last transaction.
fn audited(world: &Testbed) -> Vec<String> {
    let records = crate::monitoring::audit::describe(&world.last_events, &world.view(), true);
    records
        .into_iter()
        .flat_map(|record| record.new.into_keys())
        .filter(|key| key.starts_with("access."))
        .collect()
}

const SOURCES: [&str; 4] = ["", "10.0.0.0/8", "10.1.0.0/16", "10.1.0.0/16,192.0.2.0/24"];
const USERS: [&[&str]; 3] = [&[], &["ann"], &["ann", "bob"]];
const LOGINS: [&str; 3] = ["", "sso", "other"];

/// Indexes of the sources, users and login service of a domain.
type Checks = (usize, usize, usize);
/// The sources of the port, and the checks of `db.test` and perhaps of `db.test/admin`.
type State = (usize, Checks, Option<Checks>);

fn state() -> impl Strategy<Value = State> {
    let checks = || (0..SOURCES.len(), 0..USERS.len(), 0..LOGINS.len());
    (0..SOURCES.len(), checks(), prop::option::of(checks()))
}

fn spec_of((port, root, admin): State) -> ServiceSpec {
    let text = |place: &str, (sources, users, login): Checks| {
        let sources =
            SOURCES[sources].split(',').filter(|net| !net.is_empty()).map(|net| format!(",from={net}"));
        let users = USERS[users].iter().map(|name| format!(",user={name}:{{SHA}}x"));
        let login = (login > 0).then(|| format!(",forward-auth=http://{}/", LOGINS[login]));
        [place.to_owned()].into_iter().chain(sources).chain(users).chain(login).collect::<String>()
    };
    let domains: Vec<String> =
        [text("db.test", root)].into_iter().chain(admin.map(|one| text("db.test/admin", one))).collect();
    spec("db", &domains.iter().map(String::as_str).collect::<Vec<_>>(), Some(SOURCES[port]))
}

/// Tries each client: an address, a user whose password it has, and a login service that knows it.
fn admitted((sources, users, login): Checks) -> BTreeSet<(IpAddr, &'static str, &'static str)> {
    let mut clients = BTreeSet::new();
    for addr in
        ["10.1.0.1", "10.2.0.1", "192.0.2.1", "198.51.100.1"].map(|text| text.parse::<IpAddr>().unwrap())
    {
        let nets = swarm_types::network::port_source::parse(SOURCES[sources]).ok();
        for (user, session) in
            ["", "ann", "bob"].into_iter().flat_map(|user| LOGINS.map(|session| (user, session)))
        {
            if nets.as_ref().is_none_or(|nets| nets.iter().any(|net| net.contains(&addr)))
                && (users == 0 || USERS[users].contains(&user))
                && (login == 0 || LOGINS[login] == session)
            {
                clients.insert((addr, user, session));
            }
        }
    }
    clients
}

/// Returns the places at which a client is admitted in `new` and not in `old`.
fn opened(old: State, new: State) -> Vec<&'static str> {
    let has_admin = old.2.or(new.2).is_some();
    let places = [
        ("domain db.test", true, old.1, new.1),
        ("domain db.test/admin", has_admin, old.2.unwrap_or(old.1), new.2.unwrap_or(new.1)),
        ("port 5432/tcp", true, (old.0, 0, 0), (new.0, 0, 0)),
    ];
    let more = places
        .into_iter()
        .filter(|(_, is_there, old, new)| *is_there && !admitted(*new).is_subset(&admitted(*old)));
    more.map(|(place, ..)| place).collect()
}

fn places(warnings: &[String]) -> Vec<&str> {
    warnings.iter().map(|warning| warning.split(" of service").next().unwrap()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_change_is_named_if_and_only_if_it_admits_another_client(old in state(), new in state()) {
        prop_assume!(old != new);
        let mut world = world();
        prop_assert_eq!(deploy(&mut world, spec_of(old)), NONE);
        let warnings = deploy(&mut world, spec_of(new));
        prop_assert_eq!(places(&warnings), opened(old, new));
        let keys: Vec<String> = opened(old, new).iter().map(|place| format!("access.{place}")).collect();
        prop_assert_eq!(audited(&world), keys);
        let warnings = roll_back(&mut world, "db");
        prop_assert_eq!(places(&warnings), opened(new, old));
    }
}

#[test]
fn a_path_that_an_open_service_takes_over_is_named() {
    let mut world = world();
    deploy(&mut world, spec("web", &["app.test"], None));
    assert_eq!(deploy(&mut world, spec("admin", &["app.test/admin,from=10.0.0.0/8"], None)), NONE);
    let below = deploy(&mut world, spec("web", &["app.test", "app.test/admin/public"], None));
    assert_eq!(places(&below), ["domain app.test/admin/public"]);
    assert_eq!(places(&remove(&mut world, "admin")), ["domain app.test/admin"]);
}

#[test]
fn a_port_beside_a_restricted_domain_is_named_and_the_reverse() {
    let mut world = world();
    deploy(&mut world, spec("db", &["db.test,user=ann:{SHA}x"], None));
    let with_port = deploy(&mut world, spec("db", &["db.test,user=ann:{SHA}x"], Some("")));
    assert_eq!(with_port, ["port 5432/tcp of service db no longer requires a password"]);
    deploy(&mut world, spec("db", &[], Some("10.0.0.0/8")));
    assert_eq!(deploy(&mut world, spec("db", &["db.test:81"], Some("10.0.0.0/8"))), NONE);
    deploy(&mut world, spec("db", &[], Some("10.0.0.0/8")));
    assert_eq!(places(&deploy(&mut world, spec("db", &["db.test"], Some("10.0.0.0/8")))), ["domain db.test"]);
}

#[test]
fn another_name_or_number_for_restricted_tasks_is_named() {
    let mut world = world();
    deploy(&mut world, spec("db", &["db.test,from=10.0.0.0/8"], Some("10.0.0.0/8")));
    let mut moved = spec("db", &["data.test"], Some(""));
    moved.endpoint.ports[0].published = 5433;
    assert_eq!(
        deploy(&mut world, moved),
        ["domain data.test", "port 5433/tcp"]
            .map(|place| format!("{place} of service db now admits all addresses instead of 10.0.0.0/8"))
    );
}

fn with_image(mut spec: ServiceSpec, image: &str) -> ServiceSpec {
    Arc::make_mut(&mut spec.task).container.image = image.into();
    spec
}

#[test]
fn a_rollback_keeps_the_restrictions_of_later_commands() {
    let mut world = world();
    let open = spec("db", &["db.test", "old.test"], Some(""));
    deploy(&mut world, open.clone());
    deploy(&mut world, with_image(open, "bad"));
    let paused =
        swarm_types::testing::with_update(Service::clone(&stored(&world, "db")), UpdateState::Paused);
    world.change(|draft| assert!(draft.put_service(paused)));
    let closed =
        spec("db", &["db.test,from=10.0.0.0/8", "db.test/admin,user=ann:{SHA}x"], Some("10.0.0.0/8"));
    deploy(&mut world, with_image(closed.clone(), "bad"));
    assert_eq!(roll_back(&mut world, "db"), NONE);
    let now = &stored(&world, "db").spec;
    assert_eq!((now.task.container.image.as_str(), &now.domains), ("image:1", &closed.domains));
    assert!(now.endpoint.ports[0].is_restricted);
}

#[test]
fn a_rollback_keeps_later_restrictions_of_ports_that_replace_the_tasks() {
    let host_port = |sources: Option<&str>, image: &str| {
        let mut spec = with_image(spec("db", &[], sources), image);
        for port in &mut spec.endpoint.ports {
            port.mode = swarm_types::network::endpoint::PublishMode::Host;
        }
        spec
    };
    for (sources, restricted) in [(Some("10.0.0.0/8"), &[true][..]), (None, &[][..])] {
        let mut world = world();
        deploy(&mut world, host_port(Some(""), "good"));
        deploy(&mut world, host_port(Some(""), "bad"));
        let paused =
            swarm_types::testing::with_update(Service::clone(&stored(&world, "db")), UpdateState::Paused);
        world.change(|draft| assert!(draft.put_service(paused)));
        deploy(&mut world, host_port(sources, "bad"));
        assert_eq!(roll_back(&mut world, "db"), NONE);
        let task = stored(&world, "db").spec.task.clone();
        assert_eq!(task.container.image, "good");
        assert_eq!(task.host_ports.iter().map(|port| port.is_restricted).collect::<Vec<_>>(), restricted);
    }
}

#[test]
fn a_rollback_keeps_a_later_move_to_the_loopback_address() {
    let (mut world, open) = (world(), spec("db", &[], Some("")));
    deploy(&mut world, open.clone());
    let mut bad = with_image(open, "bad");
    deploy(&mut world, bad.clone());
    let paused =
        swarm_types::testing::with_update(Service::clone(&stored(&world, "db")), UpdateState::Paused);
    world.change(|draft| assert!(draft.put_service(paused)));
    bad.endpoint.ports[0].host_ip = Some([127, 0, 0, 1].into());
    deploy(&mut world, bad.clone());
    assert_eq!(roll_back(&mut world, "db"), NONE);
    let now = &stored(&world, "db").spec;
    assert_eq!((now.task.container.image.as_str(), &now.endpoint.ports), ("image:1", &bad.endpoint.ports));
}

/// Returns a cluster in which tasks with ports run: they wait for an ingress network that has addresses.
fn founded() -> Testbed {
    let mut world = Testbed::new(&[]);
    world.change(|draft| {
        let founding = cluster::Founding { cluster: "c".into(), node: "m".into(), ..Default::default() };
        cluster::found(draft, founding).unwrap();
        draft.delete_node(&"m".into());
    });
    world.node(testing::node("w1"));
    world
}

#[test]
fn an_automatic_rollback_names_what_it_opens() {
    let mut world = founded();
    let host_port = |sources: &str, image: &str| {
        let mut spec = with_image(spec("db", &[], Some(sources)), image);
        spec.endpoint.ports[0].mode = swarm_types::network::endpoint::PublishMode::Host;
        spec.update.failure_action = FailureAction::Rollback;
        spec
    };
    deploy(&mut world, host_port("", "good"));
    world.settle(Duration::from_secs(10));
    world.broken.push("bad".into());
    deploy(&mut world, host_port("10.0.0.0/8", "bad"));
    world.settle(Duration::from_secs(60));
    let db = stored(&world, "db");
    let warning = "port 5432/tcp of service db now admits all addresses instead of 10.0.0.0/8";
    assert_eq!(db.rollback_warnings(), [warning], "{:?}\n{}", db.update_status(), world.tasks(&db.id));
    // The alert about the failed update has this message.
    assert_eq!(db.update_status().unwrap().message, format!("rollback completed; {warning}"));
}

#[test]
fn an_automatic_rollback_gives_a_limited_user_no_path_of_another_stack() {
    let of = |stack: &str, domain: &str, image: &str| {
        let mut spec = with_image(spec(&format!("{stack}_web"), &[domain], None), image);
        spec.annotations.labels.insert(swarm_types::meta::STACK_LABEL.into(), stack.into());
        spec.update.failure_action = FailureAction::Rollback;
        spec
    };
    for (rights, is_paused) in [("operator,stack=shop", true), ("operator,stack=bank", false)] {
        let mut world = founded();
        let user = swarm_types::cluster::admin_certificate::AdminCertificate {
            rights: rights.into(),
            ..Default::default()
        };
        world.change(|draft| crate::control::admin_certificate::issue(draft, "1", user).unwrap());
        deploy(&mut world, of("shop", "new.test/x", "good"));
        world.settle(Duration::from_secs(10));
        world.broken.push("bad".into());
        deploy(&mut world, of("shop", "keep.test", "bad"));
        deploy(&mut world, of("bank", "new.test", "good"));
        world.settle(Duration::from_secs(60));
        let web = stored(&world, "shop_web");
        let message = &web.update_status().unwrap().message;
        assert_eq!(message.contains("new.test, which belongs to another stack"), is_paused, "{message}");
        assert_eq!(web.spec.domains[0].name, if is_paused { "keep.test" } else { "new.test" });
    }
}

#[test]
fn a_site_closes_when_its_login_service_loses_its_domain() {
    let mut world = world();
    let is_served = |world: &Testbed| {
        middleware::served(&world.view()).values().flatten().any(|one| one.name == "wiki.test")
    };
    deploy(&mut world, spec("home", &["home.test"], None));
    deploy(&mut world, spec("wiki", &["wiki.test,forward-auth=https://home.test/auth/verify"], None));
    deploy(&mut world, spec("auth", &["home.test/auth"], None));
    assert!(is_served(&world));
    let warnings = remove(&mut world, "auth");
    assert!(
        warnings[0]
            .starts_with("wiki.test of service wiki is no longer served: its authentication service auth"),
        "{warnings:?}"
    );
    assert!(!is_served(&world));
    for other in ["home.test/auth", "home.test/auth,redirect=www.test"] {
        deploy(&mut world, spec("other", &[other], None));
        assert!(!is_served(&world), "{other}");
    }
    remove(&mut world, "other");
    assert_eq!(
        deploy(&mut world, spec("auth", &["home.test/auth"], None)),
        [
            "domain wiki.test of service wiki was not served, and now admits all addresses after a login at auth"
        ]
    );
    assert!(is_served(&world));

    // An earlier release has stored the site.
    let stored = Service { login_routes: BTreeMap::new(), ..Service::clone(&stored(&world, "wiki")) };
    world.change(|draft| assert!(draft.put_service(stored)));
    remove(&mut world, "auth");
    assert!(!is_served(&world));
}

#[test]
fn a_port_that_leaves_the_loopback_address_is_named() {
    let (mut world, mut local) = (world(), spec("db", &[], Some("")));
    local.endpoint.ports[0].host_ip = Some([127, 0, 0, 1].into());
    deploy(&mut world, local);
    let warnings = deploy(&mut world, spec("db", &[], Some("")));
    assert_eq!(warnings, ["port 5432/tcp of service db now admits all addresses instead of 127.0.0.1/32"]);
}

#[test]
fn a_way_around_a_restricted_path_is_named() {
    let site = ["a.test", "a.test/admin,from=10.0.0.0/8"];
    let cases: [(&[&str], _, &[&str]); 8] = [
        (&["b.test/admin/users"], None, &["domain b.test/admin/users"]),
        (&["b.test,add-path=/admin"], None, &["domain b.test"]),
        (&["b.test,add-path=/pub"], None, &[]),
        (&["b.test"], None, &["domain b.test/admin"]),
        (&["a.test/x,strip-path"], None, &["domain a.test/x/admin"]),
        (&[], Some(""), &["path /admin at port 5432/tcp"]),
        (&["b.test", "b.test/admin,from=10.0.0.0/8"], None, &[]),
        (&["b.test/shop"], None, &[]),
    ];
    for (added, port, places) in cases {
        let mut world = world();
        deploy(&mut world, spec("web", &site, None));
        let warnings = deploy(&mut world, spec("web", &[&site, added].concat(), port));
        let expected = places
            .iter()
            .map(|place| format!("{place} of service web now admits all addresses instead of 10.0.0.0/8"));
        assert_eq!(warnings, expected.collect::<Vec<_>>(), "{added:?}");
    }
}

#[test]
fn a_site_that_loses_the_service_in_its_login_url_is_named() {
    let mut world = world();
    deploy(&mut world, spec("sso", &["sso.test"], None));
    deploy(&mut world, spec("wiki", &["wiki.test,forward-auth=http://sso/"], None));
    assert_eq!(deploy(&mut world, spec("sso", &[], Some(""))), NONE);
    assert_eq!(places(&deploy(&mut world, spec("sso", &[], None))), ["domain wiki.test"]);
    deploy(&mut world, spec("sso", &["sso.test"], None));
    assert_eq!(places(&remove(&mut world, "sso")), ["domain wiki.test"]);
}

/// Returns a service whose labels define the middleware `office`.
fn with_allow_list(sources: &str, image: &str) -> ServiceSpec {
    let mut spec = with_image(spec("guard", &[], None), image);
    let key = "traefik.http.middlewares.office.ipallowlist.sourcerange";
    spec.annotations.labels.insert(key.into(), sources.into());
    spec.update.failure_action = FailureAction::Rollback;
    spec
}

/// Returns a service whose site has the middleware `office`.
fn guarded_site() -> ServiceSpec {
    let mut spec = spec("web", &[], None);
    for (option, value) in [("rule", "Host(`app.test`)"), ("middlewares", "office")] {
        spec.annotations.labels.insert(format!("traefik.http.routers.web.{option}"), value.into());
    }
    spec
}

#[test]
fn an_automatic_rollback_of_a_middleware_applies_to_the_sites_of_other_services() {
    let (wide, narrow) = ("10.0.0.0/8", "10.1.0.0/16");
    for (good, bad, warned) in [(narrow, wide, &[][..]), (wide, narrow, &["domain app.test"][..])] {
        let mut world = founded();
        let sources = |world: &Testbed| stored(world, "web").spec.domains[0].rules.sources[0].to_string();
        deploy(&mut world, with_allow_list(good, "good"));
        deploy(&mut world, guarded_site());
        world.settle(Duration::from_secs(10));
        world.broken.push("bad".into());
        deploy(&mut world, with_allow_list(bad, "bad"));
        assert_eq!(sources(&world), bad);
        world.settle(Duration::from_secs(60));
        assert_eq!(sources(&world), good);
        assert_eq!(places(stored(&world, "guard").rollback_warnings()), warned);
    }
}

#[test]
fn a_closed_site_that_gets_its_middleware_back_is_named() {
    let mut world = world();
    deploy(&mut world, with_allow_list("10.1.0.0/16", "one"));
    assert_eq!(deploy(&mut world, guarded_site()), NONE);
    remove(&mut world, "guard");
    let warnings = deploy(&mut world, with_allow_list("10.0.0.0/8", "one"));
    assert_eq!(warnings, ["domain app.test of service web was not served, and now admits 10.0.0.0/8"]);
    assert_eq!(audited(&world), ["access.domain app.test"]);
}

#[test]
fn a_restriction_that_a_pending_release_will_bypass_is_named_once() {
    let mut world = world();
    deploy(&mut world, spec("shop", &["shop.test"], None));
    let mut next = with_image(spec("shop", &["shop.test", "bank.test/login"], None), "two");
    next.pre_deploy =
        Some(Box::new(swarm_types::service::pre_deploy::PreDeploy::new(vec!["migrate".into()])));
    assert_eq!(deploy(&mut world, next), NONE);
    assert_eq!(
        deploy(&mut world, spec("bank", &["bank.test,user=ann:{SHA}x"], None)),
        [
            "domain bank.test/login of service shop no longer requires a password, once a pending release takes effect"
        ]
    );
    assert_eq!(audited(&world), ["access.domain bank.test/login"]);
    assert_eq!(deploy(&mut world, spec("blog", &["blog.test"], None)), NONE);
}

#[test]
fn a_pending_release_names_the_sites_that_its_middleware_opens() {
    let mut world = world();
    deploy(&mut world, with_allow_list("10.1.0.0/16", "one"));
    deploy(&mut world, guarded_site());
    let mut next = with_allow_list("10.0.0.0/8", "two");
    next.pre_deploy =
        Some(Box::new(swarm_types::service::pre_deploy::PreDeploy::new(vec!["migrate".into()])));
    assert_eq!(deploy(&mut world, next), ["domain app.test of service web now also admits 10.0.0.0/8"]);
    assert!(stored(&world, "guard").has_open_release());
}

#[test]
fn domains_are_compared_by_their_container_port_and_their_path_rules() {
    let (private, path) = ("adm.test:80,from=10.0.0.0/8", "a.test/admin:80,from=10.0.0.0/8");
    let cases: [(&[&str], &[&str], &[&str]); 8] = [
        (&["a.test:81", private], &["a.test:81", private, "b.test:80"], &["domain b.test"]),
        (&["a.test:81", private], &["a.test:81", private, "b.test"], &["domain b.test"]),
        (&["a.test", private], &["a.test", "b.test:80"], &["domain b.test"]),
        (&["a.test:81", private], &["a.test:80", private], &["domain a.test"]),
        (&["a.test:81", private], &["a.test:81", private, "b.test:81"], &[]),
        (&["a.test:80", path], &["a.test:80", path, "b.test:81"], &[]),
        (
            &["a.test:80", path, "b.test,redirect=a.test"],
            &["a.test:80", path, "b.test"],
            &["domain b.test/admin"],
        ),
        (
            &["a.test:80", path, "b.test,add-path=/pub"],
            &["a.test:80", path, "b.test"],
            &["domain b.test/admin"],
        ),
    ];
    for (old, new, expected) in cases {
        let mut world = world();
        deploy(&mut world, spec("web", old, None));
        assert_eq!(places(&deploy(&mut world, spec("web", new, None))), expected, "{old:?} to {new:?}");
    }
    let mut world = world();
    deploy(&mut world, spec("web", &["a.test:81"], Some("10.0.0.0/8")));
    let warnings = deploy(&mut world, spec("web", &["a.test:81", "b.test:80"], Some("10.0.0.0/8")));
    assert_eq!(places(&warnings), ["domain b.test"]);
}

/// Domains of one service at container port 80, no two of which clash.
const DOMAINS: [&str; 8] = [
    "a.test:80",
    "a.test/x:80",
    "a.test/x/y:80",
    "a.test/y:80,strip-path",
    "b.test:80,add-path=/x",
    "b.test/x:80,strip-path,add-path=/y",
    "c.test/y:80",
    "c.test/y/x:80,redirect=a.test",
];

/// Each of [`DOMAINS`] is absent, open (false) or restricted (true).
fn spec_with(states: &[Option<bool>]) -> ServiceSpec {
    let mut spec = spec("web", &[], None);
    for (text, state) in DOMAINS.into_iter().zip(states) {
        let sources =
            if *state == Some(true) && !text.contains("redirect") { ",from=10.0.0.0/8" } else { "" };
        spec.domains.extend(state.map(|_| format!("{text}{sources}").parse::<Domain>().unwrap()));
    }
    spec
}

/// Sends all requests with up to four segments. Returns for each URL the path that the tasks get, and true if all clients are admitted.
fn responses(spec: &ServiceSpec) -> BTreeMap<String, (String, bool)> {
    let mut paths = vec![String::new()];
    for at in 0..15 {
        let parent = paths[at].clone();
        paths.extend(["x", "y"].map(|segment| format!("{parent}/{segment}")));
    }
    let mut all = BTreeMap::new();
    for host in ["a.test", "b.test", "c.test"] {
        for path in &paths {
            let covering = spec.domains.iter().filter(|one| one.name == host && one.covers(path));
            let route = covering.max_by_key(|one| one.path.len());
            if let Some(Domain { rules, .. }) = route.filter(|one| one.rules.redirect.is_empty()) {
                let rest = &path[rules.strip_paths.first().map_or(0, String::len)..];
                all.insert(
                    format!("{host}{path}"),
                    (format!("{}{rest}", rules.add_path), rules.sources.is_empty()),
                );
            }
        }
    }
    all
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_change_is_named_if_and_only_if_it_opens_a_restricted_url_or_backend_path(
        states in prop::collection::vec(prop::option::of(any::<bool>()), DOMAINS.len()),
        at in 0..DOMAINS.len(),
        state in prop::option::of(any::<bool>()),
    ) {
        let mut changed = states.clone();
        changed[at] = state;
        let (old, new) = (spec_with(&states), spec_with(&changed));
        let (before, after) = (responses(&old), responses(&new));
        let was_reached = |path: &str, is_open: bool| before.values().any(|one| one.0 == path && one.1 == is_open);
        let is_opened = after.iter().filter(|(_, (_, is_open))| *is_open).any(|(url, (path, _))| {
            // Longer paths may need requests that were not sent.
            let is_known = path.matches('/').count() <= 3;
            before.get(url).is_some_and(|one| !one.1) || is_known && was_reached(path, false) && !was_reached(path, true)
        });
        let mut world = world();
        deploy(&mut world, old);
        let warnings = deploy(&mut world, new);
        prop_assert_eq!(!warnings.is_empty(), is_opened, "{:?}", warnings);
    }
}

#[test]
fn an_open_path_does_not_excuse_a_new_route_to_the_restricted_ones() {
    let cases: [(&[&str], _, _, &str); 5] = [
        (&["a.test,from=10.0.0.0/8", "a.test/pub"], Some("b.test"), None, "domain b.test"),
        (&["a.test,from=10.0.0.0/8", "a.test/pub"], None, Some(""), "port 5432/tcp"),
        (&["a.test/pub", "a.test/admin,from=10.0.0.0/8"], Some("b.test"), None, "domain b.test/admin"),
        (
            &["a.test,add-path=/pub", "adm.test,add-path=/admin,from=10.0.0.0/8"],
            Some("b.test"),
            None,
            "domain b.test/admin",
        ),
        (
            &["a.test,from=10.0.0.0/8", "a.test/admin,from=10.1.0.0/16"],
            Some("b.test,from=10.0.0.0/8"),
            None,
            "domain b.test/admin",
        ),
    ];
    for (site, added, port, place) in cases {
        let mut world = world();
        deploy(&mut world, spec("web", site, None));
        let warnings = deploy(&mut world, spec("web", &[site, added.as_slice()].concat(), port));
        assert_eq!(places(&warnings), [place], "{site:?}");
    }
}

#[test]
fn a_restricted_port_that_gets_a_more_restricted_target_is_named() {
    let with_ports = |ports: &[(u16, u16, &str)]| {
        let mut spec = spec("db", &[], None);
        for &(published, target, sources) in ports {
            spec.endpoint.ports.push(Port { published, target, ..Port::default() });
            spec.annotations.labels.insert(format!("swarm.from.{published}:{target}"), sources.to_owned());
        }
        spec
    };
    let (mut world, private) = (world(), (9001, 81, "10.1.0.0/16"));
    deploy(&mut world, with_ports(&[(9000, 80, "10.0.0.0/8"), private]));
    let warnings = deploy(&mut world, with_ports(&[(9000, 81, "10.0.0.0/8"), private]));
    assert_eq!(warnings, ["port 9000/tcp of service db now also admits 10.0.0.0/8"]);
}

#[test]
fn a_restricted_service_that_moves_to_the_host_network_is_named() {
    let (mut world, mut on_host) = (world(), spec("db", &[], None));
    deploy(&mut world, spec("db", &[], Some("10.0.0.0/8")));
    Arc::make_mut(&mut on_host.task).container.network = swarm_types::container::ContainerNetwork::Host;
    let warnings = deploy(&mut world, on_host);
    assert_eq!(warnings, ["host network of service db now admits all addresses instead of 10.0.0.0/8"]);
}

#[test]
fn a_domain_with_a_redirect_that_loses_its_checks_is_named() {
    let (closed, closed_redirect) = ("a.test,from=10.0.0.0/8", "a.test,from=10.0.0.0/8,redirect=b.test");
    let open_redirect = "a.test,redirect=b.test";
    for (old, new) in [(closed_redirect, "a.test"), (closed_redirect, open_redirect), (closed, open_redirect)]
    {
        let mut world = world();
        deploy(&mut world, spec("web", &[old], None));
        assert_eq!(
            places(&deploy(&mut world, spec("web", &[new], None))),
            ["domain a.test"],
            "{old} to {new}"
        );
        assert_eq!(audited(&world), ["access.domain a.test"], "{old} to {new}");
    }
}

#[test]
fn a_restriction_names_the_nodes_that_may_not_have_applied_it() {
    let mut world = world();
    for name in ["down", "left", "silent", "stopping"] {
        world.node(testing::node(name));
    }
    world.set_state("down", NodeState::Down);
    world.set_state("left", NodeState::Down);
    world.edit_node("left", |node| node.status.reason = NodeReason::Left);
    world.set_state("silent", NodeState::Unknown);
    world.edit_node("stopping", |node| node.description.is_shutting_down = true);
    assert_eq!(deploy(&mut world, spec("db", &["db.test"], Some(""))), NONE);
    let closed = spec("db", &["db.test,from=10.0.0.0/8"], Some("10.0.0.0/8"));
    let warning = "the restriction of domain db.test, port 5432/tcp may not be in force on nodes that are not \
                   ready (down, silent, stopping): they can admit the same clients as before until they reconnect";
    assert_eq!(deploy(&mut world, closed.clone()), [warning]);
    assert_eq!(deploy(&mut world, with_image(closed, "next")), NONE);
}
