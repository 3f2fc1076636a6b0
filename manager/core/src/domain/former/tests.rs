//! Tests of the rules that former names get. The stack model in `tests/sim` checks that nodes serve them.

use swarm_types::meta::REVISION_LABEL;
use swarm_types::testing;

use super::*;
use crate::allocator::subnet;
use crate::domain::certificate;
use crate::service::release::tests::{deploy, update};
use crate::testbed::Testbed;

const OFFICE: &str = "from=10.0.0.0/8";

/// `domains`: separated by spaces; `!` stands for [`OFFICE`].
fn parse(domains: &str) -> Vec<Domain> {
    domains.split_whitespace().map(|text| text.replace('!', &format!(",{OFFICE}")).parse().unwrap()).collect()
}

fn site(name: &str, image: &str, domains: &str) -> ServiceSpec {
    let spec = testing::service(name).image(image).replicas(2).with(|spec, task| {
        spec.domains = parse(domains);
        spec.annotations.labels =
            [(STACK_LABEL, "shop"), (REVISION_LABEL, "2")].map(|(k, v)| (k.into(), v.into())).into();
        task.container.network = swarm_types::container::ContainerNetwork::Bridge;
    });
    spec.build()
}

fn world(first: ServiceSpec) -> Testbed {
    let mut world = Testbed::new(&["w1"]);
    world.crashing.push("bad".into());
    world.change(|draft| {
        draft.put_network(subnet::ingress(draft, "cluster".into()).unwrap());
    });
    deploy(&mut world, &[first]);
    world
}

fn kept(world: &Testbed) -> Vec<Domain> {
    let view = world.view();
    let kept = served(&view).remove(&view.service_by_name("web").unwrap().id).unwrap_or_default();
    assert!(kept.iter().all(|domain| certificate::names(&view).contains(domain.name.as_str())));
    kept
}

#[test]
fn a_former_name_is_never_more_open_than_the_new_ones() {
    for (before, after, expected) in [
        ("a.test", "b.test", "a.test"),
        ("a.test", "", "a.test"),
        ("a.test!", "b.test", "a.test!"),
        ("a.test", "b.test!", "a.test!"),
        ("a.test b.test", "b.test!", "a.test!"),
        ("a.test", "b.test b.test/admin!", ""),
        ("a.test a.test/admin!", "b.test b.test/admin!", "a.test a.test/admin!"),
        ("a.test a.test/admin!", "b.test! b.test/admin!", ""),
    ] {
        let mut world = world(site("web", "v1", before));
        deploy(&mut world, &[site("web", "bad", after)]);
        assert_eq!(kept(&world), parse(expected), "from {before} to {after}");
        deploy(&mut world, &[site("web", "v2", after)]);
        assert_eq!(kept(&world), []);
    }
}

#[test]
fn a_later_restriction_or_removal_applies_at_once() {
    let mut world = world(site("web", "v1", "a.test c.test"));
    deploy(&mut world, &[site("web", "bad", "b.test c.test")]);
    update(&mut world, "web", |spec| spec.domains = parse("b.test!"));
    assert_eq!(kept(&world), parse("a.test!"));
}

#[test]
fn a_name_moves_when_its_new_service_runs() {
    let mut world = world(site("web", "v1", "a.test"));
    deploy(&mut world, &[site("web", "v1", ""), site("next", "bad", "a.test!")]);
    assert_eq!(kept(&world), parse("a.test!"));
    update(&mut world, "next", |spec| Arc::make_mut(&mut spec.task).force_update += 1);
    update(&mut world, "next", |spec| spec.mode = Mode::Replicated { replicas: 0 });
    assert_eq!(kept(&world), parse("a.test!"));
    deploy(&mut world, &[site("next", "v2", "a.test!")]);
    assert_eq!(kept(&world), []);
}

#[test]
fn a_router_is_kept_if_it_is_renamed_but_not_if_it_is_closed() {
    let labelled = |image, host: &str, more: &[(&str, &str)]| {
        let (mut spec, rule) = (site("web", image, ""), format!("Host(`{host}`)"));
        let labels = [
            ("traefik.enable", "true"),
            ("traefik.http.routers.web.rule", &rule),
            ("traefik.http.services.web.loadbalancer.server.port", "80"),
        ];
        spec.annotations.labels.extend(labels.iter().chain(more).map(|(k, v)| ((*k).into(), (*v).into())));
        spec
    };
    let unknown = [("traefik.http.routers.web.middlewares", "login")];
    for (host, more, count) in
        [("b.test", &[][..], 1), ("b.test", &unknown, 0), ("a.test", &[("traefik.enable", "false")], 0)]
    {
        let mut world = world(labelled("v1", "a.test", &[]));
        deploy(&mut world, &[labelled("bad", host, more)]);
        assert_eq!(kept(&world).len(), count, "{host} {more:?}");
    }
}
