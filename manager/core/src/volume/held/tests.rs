use std::collections::BTreeSet;
use std::time::Duration;

use swarm_types::container::{Follow, Mount, MountKind, VolumeMount};
use swarm_types::id::{ServiceId, TaskId};
use swarm_types::node::{NodeReason, NodeState};
use swarm_types::testing::{node, service};

use super::*;
use crate::control;
use crate::node::absence::is_lost;
use crate::testbed::{Testbed, runs};
use crate::volume::control::{Choice, id_of, remove, use_copy};

const MINUTE: Duration = Duration::from_secs(60);

fn database(world: &mut Testbed) -> ServiceId {
    let kind = MountKind::Volume(VolumeMount { follow: Follow::Require, ..VolumeMount::default() });
    let mount = Mount { kind, source: "data".into(), target: "/data".into(), read_only: false };
    let id = world.service(service("db").with(|_, task| task.container.mounts.push(mount)).build());
    world.settle(MINUTE);
    id
}

fn place(world: &Testbed, db: &ServiceId) -> String {
    world
        .view()
        .tasks_of_service(db)
        .filter(|task| runs(task) && !is_lost(task))
        .map(|task| task.node.to_string())
        .collect()
}

fn data(task: TaskId) -> HeldVolume {
    let mut held = HeldVolume { task, written_at: Timestamp(500), ..HeldVolume::default() };
    held.annotations.name = "data".into();
    held
}

fn join(world: &mut Testbed, id: &str, hostname: &str, held: HeldVolume) {
    let mut new = node(id);
    new.description.hostname = hostname.into();
    world.change(|draft| {
        draft.put_node(new);
        record(draft, id.into(), &[held]);
    });
    world.settle(MINUTE);
}

/// Returns a cluster whose database ran on `old`, which is down now, and the data that this machine has.
fn after_absence(reason: NodeReason) -> (Testbed, ServiceId, HeldVolume) {
    let mut world = Testbed::new(&["old"]);
    let db = database(&mut world);
    let held = data(world.view().tasks().next().unwrap().id);
    world.node(node("other"));
    world.edit_node("old", |node| node.status.reason = reason);
    world.set_state("old", NodeState::Down);
    world.settle(MINUTE);
    assert_eq!(place(&world, &db), "");
    (world, db, held)
}

#[test]
fn a_service_continues_when_its_machine_joins_again() {
    for is_removed in [false, true] {
        let (mut world, db, held) = after_absence(NodeReason::Left);
        if is_removed {
            world.change(|draft| control::node::remove(draft, &"old".into(), false).unwrap());
            world.settle(MINUTE);
        }
        let tasks = world.tasks(&db);
        assert!(tasks.contains("join it to the cluster again") && !tasks.contains("wait for"), "{tasks}");
        join(&mut world, "new", "old", held);
        assert_eq!(place(&world, &db), "new");
        world.loops = crate::testbed::Loops::restore(&world.view());
        world.settle(MINUTE);
        let copies: Vec<NodeId> =
            world.view().volume(&id_of("data")).unwrap().copies.keys().copied().collect();
        assert_eq!(copies, ["new".into()]);
    }
}

#[test]
fn data_that_may_differ_from_the_newest_copy_needs_a_choice() {
    for (reason, other_task) in [(NodeReason::default(), None), (NodeReason::Left, Some("foreign".into()))] {
        let (mut world, db, held) = after_absence(reason);
        join(&mut world, "new", "old", other_task.map_or(held, data));
        assert_eq!(place(&world, &db), "");
        let tasks = world.tasks(&db);
        assert!(
            tasks.contains("`swarmctl volume use --node new data`") && !tasks.contains("--empty"),
            "{tasks}"
        );
        world.change(|draft| use_copy(draft, &id_of("data"), Choice::Of("new".into())).unwrap());
        world.settle(MINUTE);
        assert_eq!(place(&world, &db), "new");
    }
}

#[test]
fn a_new_cluster_uses_the_data_of_one_machine_and_waits_for_a_choice_between_two() {
    let mut world = Testbed::new(&["a"]);
    join(&mut world, "b", "b", data("one".into()));
    let db = database(&mut world);
    assert_eq!(place(&world, &db), "b");

    let mut world = Testbed::new(&["a"]);
    join(&mut world, "b", "b", data("one".into()));
    join(&mut world, "c", "c", HeldVolume { written_at: Timestamp(120_000), ..data("two".into()) });
    let db = database(&mut world);
    let advice = "choose b (last used 1970-01-01 00:00 UTC) or c (last used 1970-01-01 00:02 UTC) with";
    assert!(world.tasks(&db).contains(advice), "{}", world.tasks(&db));
    world.change(|draft| use_copy(draft, &id_of("data"), Choice::Of("c".into())).unwrap());
    world.settle(MINUTE);
    assert_eq!(place(&world, &db), "c");
}

#[test]
fn a_report_never_replaces_data_that_the_cluster_has_used() {
    let mut world = Testbed::new(&["a"]);
    let db = database(&mut world);
    let task = world.view().tasks().next().unwrap().id;
    world.change(|draft| control::service::remove(draft, &db).unwrap());
    world.settle(MINUTE);
    join(&mut world, "b", "b", HeldVolume { written_at: Timestamp(u64::MAX), ..data("foreign".into()) });
    join(&mut world, "clone", "clone", data(task));
    let db = database(&mut world);
    assert_eq!(place(&world, &db), "a");
    assert_eq!(world.view().volume(&id_of("data")).unwrap().older().len(), 2);
}

#[test]
fn a_report_defines_no_volume_that_is_invalid_mounted_or_removed() {
    let (mut world, db, held) = after_absence(NodeReason::Left);
    world.change(|draft| control::service::remove(draft, &db).unwrap());
    world.settle(MINUTE);
    world.change(|draft| remove(draft, &id_of("data"), &BTreeSet::new()).unwrap());
    join(&mut world, "new", "new", held.clone());
    for (id, name, has_options) in [("b", "../x", false), ("c", "mounted", true)] {
        let mut held = HeldVolume { has_options, ..held.clone() };
        held.annotations.name = name.into();
        join(&mut world, id, id, held);
    }
    assert_eq!(world.view().volumes().count(), 0);
}

#[test]
fn a_volume_adopts_the_generation_of_selected_data_that_its_node_would_set_aside() {
    let restored = VERSIONS_AHEAD + 50;
    for (defined, reported, is_removed, expected) in [
        (50, Some(20), false, Some(20)),
        (50, Some(20), true, None),
        (50, None, false, Some(0)),
        (50, Some(0), false, Some(50)),
        (50, Some(70), false, Some(50)),
        (restored, Some(20), false, Some(restored)),
    ] {
        let mut draft = Draft::new(View::default(), Timestamp(1));
        let mut node = swarm_types::testing::node("w1");
        node.removed_volumes.extend(is_removed.then(|| ("data".to_owned(), 30)));
        draft.put_node(node);
        let mut volume = Volume { id: "v".into(), generation: defined, ..Volume::default() };
        volume.spec.annotations.name = "data".into();
        draft.put_volume(volume);
        let adopted = adopt(&mut draft, &"v".into(), "w1".into(), reported).ok();
        assert_eq!(
            adopted.map(|()| draft.volume_by_name("data").unwrap().generation),
            expected,
            "{reported:?}"
        );
    }
}

#[test]
fn nodes_of_a_restored_cluster_report_volumes_that_its_backup_lacks() {
    for (holders, expected) in [(&["b"][..], "b"), (&["b", "c"], "")] {
        let mut world = Testbed::new(&["a", "b", "c"]);
        let cluster =
            swarm_types::cluster::Cluster { id: "c".into(), restored_at: world.now, ..Default::default() };
        world.change(|draft| assert!(draft.put_cluster(cluster)));
        world.settle(MINUTE);
        // The next leader gets the same reports.
        for node in holders.iter().chain(holders) {
            let held = HeldVolume { written_at: world.now.minus(MINUTE / 2), ..data(TaskId::new(node)) };
            world.change(|draft| record_after_restore(draft, (*node).into(), &[held]));
        }
        let db = database(&mut world);
        assert_eq!(place(&world, &db), expected);
    }
}
