use std::sync::Arc;

use swarm_manager_core::node::promotion::{RoleStep, next_step, to_demote};
use swarm_manager_raft::StateMachine;
use swarm_types::cluster::Cluster;
use swarm_types::service::Service;
use swarm_types::testing;

use super::*;
use crate::codec;
use crate::raft::state::{ClusterState, Machine};

fn at_level(mut node: Node, level: u32) -> Node {
    (node.description.container_level, node.description.engine_version) = (level, "0.1.0".into());
    node
}

/// Returns a cluster with the current manager `m1` and the manager `m2`.
fn with_manager(level: u32) -> View {
    let mut draft = Draft::new(View::default(), Timestamp(1));
    draft.put_node(at_level(testing::manager("m1"), CURRENT));
    draft.put_node(at_level(testing::manager("m2"), level));
    View::clone(&draft)
}

/// Returns a service that needs level 3.
fn with_cpu_shares() -> Service {
    let mut service = Service { id: "s".into(), spec: testing::service("web").build(), ..Service::default() };
    Arc::make_mut(&mut service.spec.task).container.cpu_shares = 512;
    service
}

#[test]
fn a_new_setting_needs_all_managers() {
    let create = |level| {
        let mut draft = Draft::new(with_manager(level), Timestamp(2));
        draft.put_service(with_cpu_shares());
        (check_changes(&draft, 0).map_err(|e| e.to_string()), View::clone(&draft))
    };
    assert_eq!(create(3).0, Ok(()));
    let (refused, stored) = create(2);
    assert_eq!(
        refused.unwrap_err(),
        "the setting ContainerSpec.cpu_shares needs swarmd 0.2.0 (feature level 3), but manager m2 runs ff0f340 \
         (feature level 2): upgrade all managers first"
    );
    let mut downgraded = Draft::new(with_manager(2), Timestamp(2));
    downgraded.put_service(with_cpu_shares());
    assert_eq!(check_changes(&downgraded, 3), Ok(()), "a manager below the level blocks nothing");
    let mut draft = Draft::new(stored, Timestamp(3));
    draft.put_service(Service { spec_version: 9, ..with_cpu_shares() });
    assert_eq!(check_changes(&draft, 0), Ok(()), "a service that has it already can be changed");
}

#[test]
fn a_manager_below_the_stored_settings_is_to_be_demoted_before_its_upgrade() {
    let mut admitted = Draft::new(with_manager(2), Timestamp(2));
    admitted.put_service(with_cpu_shares());
    let mut other = Service { id: "t".into(), ..with_cpu_shares() };
    other.spec.annotations.name = "other".into();
    let mut draft = Draft::new(View::clone(&admitted), Timestamp(3));
    draft.put_service(other);
    let refused = check_changes(&draft, 2).unwrap_err().to_string();
    assert!(refused.ends_with("swarmctl node demote m2"), "{refused}");
}

#[test]
fn a_refusal_names_every_manager_below_the_stored_settings() {
    let refusal =
        |view: &View| with_demotions(view, 2, Denied::Precondition("upgrade it".into())).to_string();
    let mut draft = Draft::new(with_manager(2), Timestamp(2));
    draft.put_node(at_level(testing::manager("m3"), 2));
    assert_eq!(refusal(&draft), "upgrade it");
    let mut volume = swarm_types::volume::Volume { id: "v".into(), ..Default::default() };
    volume.spec.snapshots = true;
    draft.put_volume(volume);
    let refused = refusal(&draft);
    let named = ["m1", "m2", "m3"].map(|name| refused.contains(&format!("swarmctl node demote {name}")));
    assert_eq!(named, [false, true, true], "{refused}");
}

#[test]
fn a_site_with_a_login_route_needs_managers_that_keep_it() {
    let route = swarm_types::service::LoginRoute { service: "auth".into(), path: "/auth".into() };
    let site = Service { login_routes: [("home.test/auth".to_owned(), route)].into(), ..with_cpu_shares() };
    let mut draft = Draft::new(with_manager(3), Timestamp(2));
    draft.put_service(site);
    let refused = check_changes(&draft, 3).unwrap_err().to_string();
    assert!(refused.contains("Service.login_routes needs swarmd 0.3.0"), "{refused}");
}

#[test]
fn the_settings_of_the_cluster_count_only_when_they_are_on() {
    type Setting = fn(&mut Cluster);
    let settings: [(u32, Setting); 5] = [
        (0, |cluster| cluster.spec.user_namespaces = Some(false)),
        (2, |cluster| cluster.spec.autolock = true),
        (3, |cluster| cluster.spec.user_namespaces = Some(true)),
        (3, |cluster| cluster.spec.volume_pool = Some(true)),
        (3, |cluster| cluster.middlewares.0 = [("a.compress".into(), "true".into())].into()),
    ];
    for (needed, set) in settings {
        for level in 0..CURRENT {
            let mut cluster = Cluster::default();
            cluster.spec.published_ports = swarm_types::network::published_ports::PublishedPorts::Open;
            cluster.spec.user_namespaces = None;
            set(&mut cluster);
            let mut draft = Draft::new(with_manager(level), Timestamp(2));
            draft.put_cluster(cluster);
            assert_eq!(check_changes(&draft, 0).is_ok(), level >= needed, "{needed} at {level}");
        }
    }
}

#[test]
fn messages_of_a_manager_below_the_level_are_rejected() {
    let accepts = |described, reported, needed| {
        check_peer(&with_manager(described), needed, &"m2".into(), reported).is_ok()
    };
    assert!(accepts(3, 0, 3) && !accepts(2, 0, 3));
    assert!(accepts(2, 4, 4), "upgraded, and not registered yet");
    assert!(!accepts(4, 0, 4), "downgraded, and not registered yet");
}

#[test]
fn a_release_joins_as_a_manager_only_if_it_cannot_be_too_old() {
    let (mixed, upgraded) = (with_manager(3), with_manager(CURRENT));
    assert_eq!(first_role(&upgraded, 0, 0).unwrap(), Role::Manager);
    assert_eq!(first_role(&upgraded, 3, CURRENT).unwrap(), Role::Manager);
    assert_eq!(first_role(&mixed, 3, 0).unwrap(), Role::Worker);
    let refused = first_role(&upgraded, 3, 0).unwrap_err();
    assert!(refused.message().contains("0.2.0 or earlier"), "{refused}");
}

#[test]
fn a_promotion_waits_for_the_level_of_the_node() {
    for (level, is_promoted) in [(None, false), (Some(2), false), (Some(3), true)] {
        let mut node = testing::node("w1");
        node.description.engine_version.clear();
        let mut node = level.into_iter().fold(node, at_level);
        assert_eq!(check_promotion(&node, 3).is_err(), level == Some(2));
        node.spec.role = Role::Manager;
        let mut draft = Draft::new(with_manager(3), Timestamp(2));
        draft.put_node(node);
        assert_eq!(
            to_demote(&draft, 3, &"m1".into(), swarm_proto::level::of_node).is_some(),
            level == Some(2)
        );
        let step = next_step(&without_early_promotions(&draft, 3), &[], true);
        assert_eq!(step, is_promoted.then_some(RoleStep::SetRole("w1".into(), Role::Manager)));
    }
}

#[test]
fn the_level_rises_with_the_last_manager_and_outlasts_the_setting() {
    let (state, mut machine) = ClusterState::new();
    let mut apply = |change: &dyn Fn(&mut Draft) -> bool| {
        let mut draft = Draft::new(state.view(), Timestamp(1));
        assert!(change(&mut draft));
        let index = state.view().version() + 1;
        machine.apply(index, 1, &codec::encode(&draft.into_transaction()));
        machine.applied(index);
        state.level()
    };
    assert_eq!(apply(&|draft| draft.put_node(at_level(testing::manager("m1"), 2))), 0);
    assert_eq!(apply(&|draft| draft.put_service(with_cpu_shares())), 2, "a member is never locked out");
    assert_eq!(apply(&|draft| draft.put_node(at_level(testing::manager("m1"), CURRENT))), 3);
    assert_eq!(apply(&|draft| draft.delete_service(&"s".into())), 3);
    assert_eq!(apply(&|draft| draft.put_node(at_level(testing::manager("m2"), 2))), 2, "admitted by 0.2.0");
    assert_eq!(apply(&|draft| draft.put_node(at_level(testing::manager("m2"), CURRENT))), 3);
    assert_eq!(apply(&|draft| draft.put_node(at_level(testing::manager("m2"), 2))), 3, "downgraded");
    let restored = |machine: &mut Machine| {
        let mut bytes = Vec::new();
        machine.snapshot().write_to(&mut bytes).unwrap();
        let (state, mut other) = ClusterState::new();
        other.restore(&mut &bytes[..]).map(|()| state.level())
    };
    assert_eq!(restored(&mut machine).unwrap(), 3);
    state.raise_level(CURRENT + 1);
    assert!(restored(&mut machine).unwrap_err().0.contains("upgrade swarmd"));
}

#[test]
fn port_sources_that_are_only_labels_raise_the_level() {
    let mut service = Service { id: "s".into(), spec: testing::service("web").build(), ..Service::default() };
    service.spec.annotations.labels.insert("swarm.from.8080:80".into(), "10.0.0.0/8".into());
    for (manager, expected) in [(2, 2), (CURRENT, 3)] {
        let (state, mut machine) = ClusterState::new();
        let mut draft = Draft::new(state.view(), Timestamp(1));
        draft.put_node(at_level(testing::manager("m1"), manager));
        draft.put_service(service.clone());
        machine.apply(1, 1, &codec::encode(&draft.into_transaction()));
        machine.applied(1);
        assert_eq!(state.level(), expected, "from the log");

        let (view, mut bytes) = (state.view(), Vec::new());
        crate::raft::state::write_view(&view, &state.audit.until(&view), Some(0), &mut bytes).unwrap();
        let (restored, mut other) = ClusterState::new();
        other.restore(&mut &bytes[..]).unwrap();
        assert_eq!(restored.level(), expected, "from a snapshot");
    }
}

#[test]
fn releases_cannot_read_a_backup_with_settings_that_one_of_them_lacks() {
    let plain = Service { id: "s".into(), ..Service::default() };
    let confined = Service { is_stack_scoped: true, ..plain.clone() };
    let route = swarm_types::service::LoginRoute { service: "auth".into(), path: "/auth".into() };
    let site = Service { login_routes: [("home.test/auth".to_owned(), route)].into(), ..plain.clone() };
    for (service, is_readable) in
        [(plain, true), (with_cpu_shares(), false), (confined, false), (site, false)]
    {
        let mut draft = Draft::new(View::default(), Timestamp(1));
        draft.put_service(service);
        let (mut bytes, (state, mut machine)) = (Vec::new(), ClusterState::new());
        crate::raft::state::write_view(&draft, &state.audit.until(&draft), None, &mut bytes).unwrap();
        machine.restore(&mut &bytes[..]).unwrap();
        assert_eq!(state.view().service(&"s".into()).unwrap().spec, draft.service(&"s".into()).unwrap().spec);
        let is_renamed = String::from_utf8_lossy(&bytes).contains(swarm_backup::NEWER_SERVICE_SUFFIX);
        assert_eq!(is_renamed, !is_readable);
        let mut rest = &bytes[..];
        let chunks = std::iter::from_fn(|| swarm_proto::snapshot::read_chunk(&mut rest).unwrap());
        let mut objects = chunks
            .flat_map(|chunk| <v1::SnapshotChunk as prost::Message>::decode(&chunk[..]).unwrap().objects);
        assert_eq!(objects.all(|one| one.object.is_some()), is_readable);
    }
}
