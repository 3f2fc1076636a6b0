//! Tests of logins, and of the service's name and placement.

use std::sync::Arc;
use std::time::Duration;

use swarm_types::cluster::Cluster;
use swarm_types::id::ServiceId;
use swarm_types::network::Network;
use swarm_types::node::Availability;
use swarm_types::rights::Rights;
use swarm_types::service::{Mode, Service, ServiceSpec};
use swarm_types::task::placement::Constraint;
use swarm_types::task::policy::UpdateOrder;
use swarm_types::testing;
use swarm_types::time::Timestamp;
use swarm_types::web::{IMAGE, INVITATION_LIFETIME, INVITED_LIFETIME, Proof, SERVICE, certificate_name};

use super::login::{self, MOST, MOST_OF_USER};
use crate::control::{Denied, cluster};
use crate::store::Draft;
use crate::testbed::Testbed;

fn interface() -> ServiceSpec {
    let spec = testing::service(SERVICE).with(|spec, task| {
        (spec.mode, spec.domains) = (Mode::Global, vec!["ops.example".parse().unwrap()]);
        task.container.image = format!("{IMAGE}@sha256:{}", "0".repeat(64));
        task.placement.constraints = vec![Constraint::parse("node.role==manager").unwrap()];
    });
    spec.build()
}

pub(super) fn enabled() -> Draft {
    let mut world = Testbed::new(&[]);
    world.change(|draft| {
        draft.put_cluster(Cluster { id: "c".into(), ..Cluster::default() });
    });
    world.service(interface());
    Draft::new(world.view(), world.now)
}

pub(super) fn later(draft: &Draft, by: Duration) -> Draft {
    Draft::new(crate::store::View::clone(draft), draft.now().plus(by))
}

pub(super) fn proof(id: usize, digest: &str) -> Proof {
    Proof { id: format!("{id:016x}"), digest: digest.into() }
}

fn invite(draft: &mut Draft, id: usize, user: &str) -> Result<(Timestamp, Vec<String>), Denied> {
    login::invite(draft, &proof(id, "link"), user, &Rights::viewer(), INVITATION_LIFETIME)
}

fn accept(draft: &mut Draft, id: usize) -> Result<(), Denied> {
    login::accept(draft, &proof(id, "link"), "cookie", "192.0.2.9")
}

fn disable(draft: &mut Draft) {
    let id = super::service(draft).unwrap().id;
    draft.delete_service(&id);
}

/// True if the cookie of a login counts. Its certificates must count then too.
pub(super) fn is_logged_in(draft: &Draft, id: usize) -> bool {
    let is_logged_in = login::authenticate(draft, &proof(id, "cookie"), draft.now()).is_some();
    assert!(!is_logged_in || runs_commands(draft, id));
    is_logged_in
}

/// True if the certificates of a login count.
pub(super) fn runs_commands(draft: &Draft, id: usize) -> bool {
    login::of_certificate(draft, &certificate_name(&proof(id, "").id), draft.now()).is_some()
}

#[test]
fn an_invitation_works_once_and_only_while_it_is_valid() {
    type Case = (&'static str, fn(&mut Draft), bool);
    let cases: [Case; 8] = [
        ("new", |_| {}, true),
        ("last moment", |d| *d = later(d, INVITATION_LIFETIME - Duration::from_millis(1)), true),
        ("expired", |d| *d = later(d, INVITATION_LIFETIME), false),
        ("used", |d| accept(d, 1).unwrap(), false),
        ("revoked by name", |d| drop(login::revoke(d, "Alice").unwrap()), false),
        ("revoked by ID", |d| drop(login::revoke(d, "0000000000000001").unwrap()), false),
        ("revoked with the certificates", |d| cluster::revoke_admin(d, "alice".into()).unwrap(), false),
        ("disabled", disable, false),
    ];
    for (case, before, is_accepted) in cases {
        let mut draft = enabled();
        invite(&mut draft, 1, "alice").unwrap();
        before(&mut draft);
        assert!(login::accept(&mut draft, &proof(1, "guess"), "cookie", "").is_err(), "{case}");
        assert_eq!(accept(&mut draft, 1).is_ok(), is_accepted, "{case}");
    }
}

#[test]
fn a_link_is_no_cookie_and_a_cookie_is_no_link() {
    let mut draft = enabled();
    invite(&mut draft, 1, "alice").unwrap();
    assert!(!runs_commands(&draft, 1));
    assert_eq!(login::authenticate(&draft, &proof(1, "link"), draft.now()), None);
    accept(&mut draft, 1).unwrap();
    assert_eq!(login::authenticate(&draft, &proof(1, "link"), draft.now()), None);
    assert!(login::accept(&mut draft, &proof(1, "cookie"), "longer", "").is_err());
    assert_eq!(
        login::authenticate(&draft, &proof(1, "cookie"), draft.now()).unwrap().rights,
        Rights::viewer()
    );
}

#[test]
fn a_login_ends_with_its_time_its_logout_or_the_interface() {
    let mut draft = enabled();
    for id in [1, 2] {
        invite(&mut draft, id, "alice").and_then(|_| accept(&mut draft, id)).unwrap();
    }
    assert!(is_logged_in(&later(&draft, INVITED_LIFETIME - Duration::from_millis(1)), 1));
    assert!(!is_logged_in(&later(&draft, INVITED_LIFETIME), 1));
    login::log_out(&mut draft, &proof(1, "cookie")).unwrap();
    login::log_out(&mut draft, &proof(2, "guess")).unwrap();
    assert_eq!([1, 2].map(|id| is_logged_in(&draft, id)), [false, true]);
    disable(&mut draft);
    assert!(!runs_commands(&draft, 2));
    assert!(invite(&mut draft, 3, "bob").unwrap_err().to_string().contains("ui enable"));
}

#[test]
fn only_a_revocation_ends_the_commands_of_a_login() {
    let mut draft = enabled();
    for id in [1, 2] {
        invite(&mut draft, id, "alice@example.com").and_then(|_| accept(&mut draft, id)).unwrap();
    }
    assert!(runs_commands(&later(&draft, INVITED_LIFETIME), 1));
    login::log_out(&mut draft, &proof(1, "cookie")).unwrap();
    invite(&mut draft, 3, "anna.meier").unwrap();
    assert!(runs_commands(&draft, 1) && login::all(&draft, draft.now()).count() == 2);
    assert_eq!(login::authenticate(&draft, &proof(1, "cookie"), Timestamp::ZERO), None, "with a slow clock");
    assert!(!runs_commands(&later(&draft, swarm_types::web::CERTIFICATE_LIFETIME), 1));
    assert_eq!(login::revoke(&mut draft, "Alice@example.com").unwrap().1, [""; 0]);
    assert!(!runs_commands(&draft, 1) && !runs_commands(&draft, 2));
    assert!(invite(&mut draft, 4, "sso:bob").is_err());
}

#[test]
fn a_rollback_of_the_service_keeps_the_logins_unless_another_could_get_them() {
    type Case = (fn(&mut ServiceSpec), &'static str, bool);
    let cases: [Case; 6] = [
        (|spec| Arc::make_mut(&mut spec.task).container.image = "nginx".into(), "shop.example", true),
        (|spec| spec.domains.clear(), "shop.example", true),
        (|spec| spec.domains.clear(), "ops.example/x", false),
        (|spec| spec.domains.clear(), "*.ops.example", true),
        (|spec| spec.domains.push("second.example".parse().unwrap()), "shop.example", true),
        (|spec| spec.domains[0].name = "new.example".into(), "shop.example", false),
    ];
    for (number, (change, other, expected)) in cases.into_iter().enumerate() {
        let mut world = Testbed::new(&[]);
        world.change(|draft| {
            draft.put_cluster(Cluster { id: "c".into(), ..Cluster::default() });
        });
        world.service(interface());
        world.change(|draft| invite(draft, 1, "alice").and_then(|_| accept(draft, 1)).unwrap());
        let deploy = |world: &mut Testbed, spec| {
            let service = Service { spec, ..Service::clone(world.view().service_by_name(SERVICE).unwrap()) };
            world.change(|draft| assert!(draft.put_service(service)));
            world.settle_now();
        };
        let mut changed = interface();
        change(&mut changed);
        deploy(&mut world, changed);
        let other = other.parse().unwrap();
        world.service(testing::service("site").with(|spec, _| spec.domains = vec![other]).build());
        world.settle_now();
        let id = world.view().service_by_name("site").unwrap().id;
        world.change(|draft| assert!(draft.delete_service(&id)));
        deploy(&mut world, interface());
        assert_eq!(is_logged_in(&Draft::new(world.view(), world.now), 1), expected, "{number}");
    }
}

#[test]
fn an_invitation_warns_of_other_rights_and_unknown_stacks() {
    let mut draft = enabled();
    login::invite(&mut draft, &proof(1, "link"), "alice", &Rights::default(), INVITATION_LIFETIME).unwrap();
    assert_eq!(
        invite(&mut draft, 2, "alice").unwrap().1,
        ["alice also keeps the permissions `admin`: end them with `swarmctl ui revoke 0000000000000001`"]
    );
    assert!(invite(&mut draft, 3, "root").is_err());
    let typo = "viewer,stack=shpo".parse().unwrap();
    let (_, warnings) =
        login::invite(&mut draft, &proof(4, "link"), "bob", &typo, INVITATION_LIFETIME).unwrap();
    assert_eq!(warnings, ["stack shpo has no services yet"]);
}

#[test]
fn logins_are_limited_for_a_user_and_for_the_cluster() {
    let mut draft = enabled();
    for id in 0..=MOST_OF_USER {
        draft = later(&draft, Duration::from_secs(1));
        invite(&mut draft, id, "alice").and_then(|_| accept(&mut draft, id)).unwrap();
    }
    assert_eq!([0, 1, MOST_OF_USER].map(|id| is_logged_in(&draft, id)), [false, true, true]);
    for id in MOST_OF_USER..MOST {
        invite(&mut draft, 100 + id, "bob").unwrap();
    }
    assert!(invite(&mut draft, 50, "carol").unwrap_err().to_string().contains("already has 1000"));
    invite(&mut later(&draft, INVITATION_LIFETIME), 50, "carol").unwrap();
}

#[test]
fn no_other_service_gets_a_path_of_the_name() {
    let site = |domain: &str| {
        testing::service("site").with(|spec, _| spec.domains = vec![domain.parse().unwrap()]).build()
    };
    let admit = |draft: &Draft, spec: &ServiceSpec| {
        crate::domain::control::admit(draft, &ServiceId::new("new"), spec)
    };
    let draft = enabled();
    assert!(
        admit(&draft, &site("ops.example/x")).unwrap_err().to_string().contains("shares its name with no")
    );
    admit(&draft, &site("shop.ops.example")).unwrap();

    let mut world = Testbed::new(&[]);
    world.service(site("ops.example/x"));
    assert!(admit(&Draft::new(world.view(), world.now), &interface()).is_err(), "the other one was first");

    let mut world = Testbed::new(&[]);
    let mut ingress = Network { id: "ingress".into(), ..Network::default() };
    ingress.spec.ingress = true;
    world.change(|draft| {
        draft.put_network(ingress);
    });
    world.service(interface());
    for (rule, count) in [("Host(`ops.example`) && PathPrefix(`/x`)", 0), ("Host(`shop.example`)", 1)] {
        let labelled = testing::service("site").with(|spec, _| {
            let labels = [
                ("traefik.enable", "true"),
                ("traefik.http.routers.a.rule", rule),
                ("traefik.http.services.a.loadbalancer.server.port", "80"),
            ];
            spec.annotations.labels.extend(labels.map(|(key, value)| (key.into(), value.into())));
        });
        let mut spec = labelled.build();
        crate::domain::label_domain::read(
            &Draft::new(world.view(), world.now),
            &ServiceId::new("new"),
            &mut spec,
        );
        assert_eq!(spec.domains.len(), count, "{rule}");
    }
}

#[test]
fn the_interface_runs_on_drained_and_paused_managers() {
    let mut world = Testbed::new(&["w1"]);
    for (name, availability) in
        [("m1", Availability::Active), ("m2", Availability::Pause), ("m3", Availability::Drain)]
    {
        world.node(testing::manager(name));
        world.edit_node(name, |node| node.spec.availability = availability);
    }
    world.service(interface());
    world.settle_now();
    world.edit_node("m1", |node| node.spec.availability = Availability::Drain);
    world.settle_now();
    let view = world.view();
    let mut nodes = Vec::from_iter(view.tasks().map(|task| (task.node.as_str(), task.is_wanted())));
    nodes.sort_unstable();
    assert_eq!(nodes, [("m1", true), ("m2", true), ("m3", true)]);
}

#[test]
fn no_login_survives_the_release_of_its_name() {
    for (id, domain, expected) in [
        ("", "ops.example,from=192.0.2.0/24", true),
        ("", "new.example", false),
        ("again", "ops.example", false),
    ] {
        let mut draft = enabled();
        invite(&mut draft, 1, "alice").and_then(|_| accept(&mut draft, 1)).unwrap();
        let mut service = super::service(&draft).unwrap().as_ref().clone();
        if !id.is_empty() {
            disable(&mut draft);
            service.id = id.into();
        }
        service.spec.domains = vec![domain.parse().unwrap()];
        draft.put_service(service);
        assert_eq!([is_logged_in(&draft, 1), runs_commands(&draft, 1)], [expected; 2], "{id} {domain}");
        invite(&mut draft, 2, "bob").unwrap();
        assert_eq!(
            [is_logged_in(&draft, 1), runs_commands(&draft, 1)],
            [expected; 2],
            "{id} {domain}, after the next change"
        );
    }
}

#[test]
fn no_login_returns_with_an_earlier_name() {
    let mut world = Testbed::new(&[]);
    world.change(|draft| {
        draft.put_cluster(Cluster { id: "c".into(), ..Cluster::default() });
    });
    world.service(interface());
    world.change(|draft| invite(draft, 1, "alice").and_then(|_| accept(draft, 1)).unwrap());
    for (domain, expected) in [("ops.example", true), ("new.example", false), ("ops.example", false)] {
        world.change(|draft| {
            let mut service = super::service(draft).unwrap().as_ref().clone();
            service.spec.domains = vec![domain.parse().unwrap()];
            draft.put_service(service);
        });
        world.settle_now();
        assert_eq!(is_logged_in(&Draft::new(world.view(), world.now), 1), expected, "{domain}");
    }
}

/// An earlier or later template without the exemption must not be started on a drained manager.
#[test]
fn a_change_of_the_image_comes_to_rest_on_a_drained_manager() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        let mut world = Testbed::new(&[]);
        ["m1", "m2"].iter().for_each(|name| world.node(testing::manager(name)));
        let deploy = |world: &mut Testbed, image: &str| {
            let mut spec = interface();
            (spec.update.order, Arc::make_mut(&mut spec.task).container.image) = (order, image.into());
            world.service(spec);
            world.settle(Duration::from_secs(60));
        };
        deploy(&mut world, "other:1");
        world.edit_node("m2", |node| node.spec.availability = Availability::Drain);
        world.settle_now();
        for image in [IMAGE, "other:2", IMAGE] {
            deploy(&mut world, image);
            let view = world.view();
            let wanted = view.tasks().filter(|task| task.is_wanted() && task.node.as_str() == "m2");
            assert_eq!(
                Vec::from_iter(wanted.map(|task| &task.spec.container.image)),
                [IMAGE],
                "{order:?} {image}"
            );
        }
    }
}
