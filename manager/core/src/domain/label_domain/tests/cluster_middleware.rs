use swarm_types::cluster::Cluster;
use swarm_types::domain::Domain;
use swarm_types::domain::middleware::{LARGEST_BYTES, MIDDLEWARES, Middlewares, TRANSPORTS};
use swarm_types::network::endpoint::Port;
use swarm_types::service::ServiceSpec;
use swarm_types::testing;

use super::{BOB, EVE, Testbed, USERS, site};
use crate::control::{Denied, service};
use crate::domain;
use crate::domain::label_domain::middleware::{self, Change, Sites};

fn founded() -> Testbed {
    let mut world = Testbed::new();
    world.run(|draft, _| Ok(draft.put_cluster(Cluster { id: "c".into(), ..Cluster::default() }))).unwrap();
    world
}

fn add(world: &mut Testbed, labels: &[(&str, &str)]) -> Result<Sites, Denied> {
    let labels = labels.iter().map(|(key, value)| (format!("{MIDDLEWARES}{key}"), (*value).to_owned()));
    let change = Change { add: Middlewares(labels.collect()), ..Change::default() };
    world.run(|draft, _| middleware::change(draft, &change))
}

fn remove(world: &mut Testbed, name: &str, force: bool) -> Result<Sites, Denied> {
    let change = Change { remove: vec![name.to_owned()], force, ..Change::default() };
    world.run(|draft, _| middleware::change(draft, &change))
}

#[test]
fn sites_follow_the_middlewares_of_the_cluster() {
    let mut world = founded();
    // The middleware of the same name in its labels is another one.
    world.create(site("web", "Safe@file", &[(USERS, EVE)]));
    assert_eq!(world.domains("web"), "");
    assert!(world.unserved().contains("the cluster has no middleware Safe@file"));
    let sites =
        add(&mut world, &[("safe.chain.middlewares", "auth"), ("auth.basicauth.users", BOB)]).unwrap();
    assert_eq!(sites.opened, ["web.example of service web"]);
    assert_eq!(world.domains("web"), format!("web.example,user={BOB}"));

    let sites = add(&mut world, &[("auth.compress", "true")]).unwrap();
    assert_eq!(sites.changed, ["web.example of service web"]);
    assert_eq!(world.domains("web"), "web.example,compress", "the whole middleware is replaced");

    for refused in [
        remove(&mut world, "auth@file", false),
        add(&mut world, &[("auth.plugin", "true")]),
        add(&mut world, &[("safe.chain.middlewares", "absent")]),
    ] {
        assert!(refused.unwrap_err().to_string().contains("no longer be served: web.example of service web"));
    }
    assert_eq!(remove(&mut world, "auth", true).unwrap().closed, ["web.example of service web"]);
    assert_eq!(world.domains("web"), "");
    assert_eq!(remove(&mut world, "auth", true).unwrap_err().to_string(), "middleware auth not found");
}

#[test]
fn a_domain_without_its_middleware_closes_with_those_around_it() {
    let mut world = founded();
    let domains = ["a.example/admin,middleware=auth,compress", "a.example", "b.example"];
    let mut spec = testing::service("web").build();
    spec.domains = domains.iter().map(|text| text.parse().unwrap()).collect();
    let refused = world.run(|draft, ctx| service::create(draft, spec.clone(), ctx)).unwrap_err().to_string();
    assert!(
        refused.starts_with("domain a.example/admin: the cluster has no middleware auth@file"),
        "{refused}"
    );
    add(&mut world, &[("auth.basicauth.users", BOB)]).unwrap();
    world.create(spec.clone());
    let served = |world: &Testbed| -> Vec<String> {
        middleware::served(&world.store.view()).values().flatten().map(Domain::with_rules).collect()
    };
    assert_eq!(served(&world)[0], format!("a.example/admin,compress,user={BOB}"));
    assert_eq!(remove(&mut world, "auth", true).unwrap().closed.len(), 2);
    assert_eq!(served(&world), ["b.example"]);
    assert_eq!(middleware::closed(&world.store.view()).len(), 2);
    // Other changes of the service stay possible.
    world.update(spec.clone());
    assert_eq!(middleware::warnings(&world.store.view(), &spec).len(), 2);
}

#[test]
fn the_list_has_effects_and_no_secrets() {
    let mut world = founded();
    let labels = [
        ("auth.basicauth.users", BOB),
        ("both.chain.middlewares", "auth,token"),
        ("disk.basicauth.usersfile", "/users"),
        ("slow.ratelimit.average", "5"),
        ("token.headers.customrequestheaders.authorization", "s3cr3t"),
    ];
    add(&mut world, &labels).unwrap();
    let view = world.store.view();
    let all = middleware::list(&view);
    assert_eq!(all[1].rules, "user=bob,request-header=authorization: (hidden)");
    assert!(all[2].problem.contains("use basicauth.users"), "{all:?}");
    assert!(all[3].remarks[0].starts_with("slow.ratelimit.average has no effect"), "{all:?}");
    let text = format!("{all:?} {:?}", view.cluster());
    assert!(!text.contains("{SHA}") && !text.contains("s3cr3t"), "{text}");
}

#[test]
fn a_transport_is_used_only_if_its_check_is_supported() {
    let mut world = founded();
    let labels = [
        ("a.insecureskipverify", "true"),
        ("a.rootcas", "ca.pem"),
        ("a.servername", "A.example"),
        ("b.rootcas", "ca.pem"),
    ];
    let labels = labels.map(|(key, value)| (format!("{TRANSPORTS}{key}"), value.to_owned()));
    let change = Change { add: Middlewares(labels.into()), ..Change::default() };
    world.run(|draft, _| middleware::change(draft, &change)).unwrap();
    let all = middleware::list(&world.store.view());
    assert_eq!(all[0].rules, "task-tls=insecure,task-tls-name=a.example");
    assert_eq!(all[1].problem, "serverstransport b@file: rootcas is not supported");
}

#[test]
fn too_much_is_refused() {
    let mut world = founded();
    let long = "a".repeat(LARGEST_BYTES);
    let refused = add(&mut world, &[("a.addprefix.prefix", &long)]).unwrap_err().to_string();
    assert!(refused.contains("limit is 128000"), "{refused}");
}

#[test]
fn the_removal_of_a_service_names_the_sites_that_used_its_middleware() {
    let mut world = founded();
    world.create(site("web", "auth", &[(USERS, BOB)]));
    world.create(site("api", "auth", &[]));
    let before = world.store.view();
    world.remove("web");
    assert_eq!(
        middleware::closing(&before, &world.store.view()),
        ["api.example of service api is no longer served: no label defines the middleware auth"]
    );
}

/// Returns a service with one domain.
fn with_domain(name: &str, domain: &str) -> ServiceSpec {
    let mut spec = testing::service(name).build();
    spec.domains = vec![domain.parse().unwrap()];
    spec
}

#[test]
fn a_domain_that_changes_its_path_can_name_a_login_service() {
    let mut world = founded();
    add(&mut world, &[("sso.forwardauth.address", "https://sso.example")]).unwrap();
    world.create(with_domain("web", "a.example/app,strip-path,add-path=/v1,middleware=sso"));
    let served: Vec<String> =
        middleware::served(&world.store.view()).values().flatten().map(Domain::with_rules).collect();
    assert_eq!(served, ["a.example/app,strip-path=/app,add-path=/v1,forward-auth=https://sso.example/"]);
}

#[test]
fn a_site_follows_a_login_service_that_has_only_a_published_port() {
    let mut world = founded();
    add(&mut world, &[("in.forwardauth.address", "http://sso:4180")]).unwrap();
    world.create(site("web", "in@file", &[]));
    assert_eq!(world.domains("web"), "");
    let mut sso = testing::service("sso").build();
    sso.endpoint.ports = vec![Port { published: 4180, target: 4180, ..Port::default() }];
    world.create(sso);
    assert_eq!(world.domains("web"), "web.example,forward-auth=http://sso:4180/");
    world.remove("sso");
    assert_eq!(world.domains("web"), "");
}

#[test]
fn a_closed_router_closes_the_domains_that_would_get_its_requests() {
    let mut world = founded();
    add(&mut world, &[("auth.basicauth.users", BOB)]).unwrap();
    let mut spec = site("web", "auth@file", &[]);
    for (_, rule) in spec.annotations.labels.iter_mut().filter(|(_, value)| value.contains("Host(")) {
        *rule = "Host(`a.web.example`) && PathPrefix(`/admin`)".into();
    }
    let domains = ["a.web.example", "*.web.example", "b.example"];
    spec.domains = domains.iter().map(|text| text.parse().unwrap()).collect();
    world.create(spec.clone());
    let served = |world: &Testbed| -> Vec<String> {
        middleware::served(&world.store.view()).values().flatten().map(Domain::with_rules).collect()
    };
    assert_eq!(served(&world).len(), 4);
    assert_eq!(remove(&mut world, "auth", true).unwrap().closed.len(), 3);
    assert_eq!(served(&world), ["b.example"]);
    let warnings = middleware::warnings(&world.store.view(), &spec).join("\n");
    assert!(warnings.contains("bypass the Traefik router of a.web.example/admin"), "{warnings}");

    spec.domains.push("a.web.example/admin,from=10.0.0.0/8".parse().unwrap());
    world.update(spec);
    assert_eq!(served(&world).len(), 4, "a domain replaces the router");
}

#[test]
fn a_domain_that_replaces_a_protected_router_gets_a_warning() {
    for (middlewares, is_warned) in [("auth", true), ("absent@file", true), ("", false)] {
        let mut world = founded();
        let mut spec = site("web", middlewares, &[(USERS, BOB)]);
        spec.domains = vec!["web.example".parse().unwrap()];
        world.create(spec.clone());
        let warnings = domain::label_domain::warnings(&world.store.view(), &spec).join("\n");
        assert_eq!(warnings.contains("labels of web.example have no effect"), is_warned, "{warnings}");
    }
}
