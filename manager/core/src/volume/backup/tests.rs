use std::time::Duration;

use swarm_types::container::{Follow, Mount, MountKind, VolumeMount};
use swarm_types::id::ServiceId;
use swarm_types::testing::service;
use swarm_types::volume::backup::BackupTarget;

use super::*;
use crate::testbed::{Testbed, runs};

const HOUR: Duration = Duration::from_secs(3600);

/// A database on one of two nodes, whose volume is `data`.
fn world() -> (Testbed, ServiceId, VolumeId, NodeId) {
    let mut world = Testbed::new(&["a", "b"]);
    let spec = service("db").with(|_, task| {
        let kind = MountKind::Volume(VolumeMount { follow: Follow::Require, ..VolumeMount::default() });
        task.container.mounts =
            vec![Mount { kind, source: "data".into(), target: "/data".into(), read_only: false }];
    });
    let db = world.service(spec.build());
    world.settle(HOUR);
    let volume = world.view().volume_by_name("data").unwrap().clone();
    let (node, _) = volume.newest().unwrap();
    (world, db, volume.id, node)
}

fn places(world: &Testbed, db: &ServiceId) -> Vec<NodeId> {
    let view = world.view();
    view.tasks_of_service(db).filter(|task| runs(task) && task.is_wanted()).map(|task| task.node).collect()
}

fn begin(world: &mut Testbed, name: &str, node: Option<NodeId>) -> Restore {
    let mut begun = None;
    world.change(|draft| begun = Some(begin_restore(draft, name, node, false).unwrap()));
    begun.unwrap()
}

#[test]
fn tasks_stop_while_their_volume_is_held() {
    let (mut world, db, id, node) = world();
    let mut held = Vec::new();
    world.change(|draft| held = hold(draft, &[id], node).unwrap());
    world.settle(HOUR);
    assert!(places(&world, &db).is_empty() && running_users(&world.view(), "data").is_empty());
    assert!(world.tasks(&db).contains("volume data is being saved"), "{}", world.tasks(&db));
    let refused = source(&Draft::new(world.view(), world.now), &id).unwrap_err().to_string();
    assert_eq!(refused, "volume data is being saved: wait until that is done");
    world.change(|draft| release(draft, &held));
    world.settle(HOUR);
    assert_eq!(places(&world, &db), [node]);
}

#[test]
fn a_restored_copy_is_the_newest_also_when_the_node_is_lost() {
    let (mut world, db, id, node) = world();
    world.set_state(node.as_str(), NodeState::Down);
    world.settle(HOUR);
    let restore = begin(&mut world, "data", None);
    assert_ne!(restore.moving.to, node);
    world.settle(HOUR);
    assert!(running_users(&world.view(), "data").is_empty());
    world.change(|draft| restored(draft, &restore).unwrap());
    world.settle(HOUR);
    assert_eq!(places(&world, &db), [restore.moving.to]);
    assert_eq!(world.view().volume(&id).unwrap().newest().unwrap().0, restore.moving.to);
    // The lost node returns with older data, and no task uses that.
    world.set_state(node.as_str(), NodeState::Ready);
    world.settle(HOUR);
    assert_eq!(places(&world, &db), [restore.moving.to]);
}

#[test]
fn a_restore_that_fails_changes_nothing() {
    let (mut world, db, id, node) = world();
    let restore = begin(&mut world, "data", None);
    assert_eq!((restore.moving.to, restore.is_new), (node, false));
    world.settle(HOUR);
    world.change(|draft| not_restored(draft, &restore));
    world.settle(HOUR);
    assert_eq!(places(&world, &db), [node]);
    let restore = begin(&mut world, "copy", Some(node));
    assert!(restore.is_new);
    world.change(|draft| not_restored(draft, &restore));
    assert!(world.view().volume_by_name("copy").is_none() && world.view().volume(&id).is_some());
}

#[test]
fn a_new_leader_ends_the_stop_of_the_tasks() {
    let (mut world, db, _, node) = world();
    let restore = begin(&mut world, "data", None);
    begin(&mut world, "copy", Some(node));
    world.settle(HOUR);
    let before = world.now;
    world.change(|draft| assert!(crate::volume::moving::resume(draft, before).is_empty()));
    assert!(world.view().volume_by_name("copy").is_none(), "it was defined for the restore");
    world.settle(HOUR);
    assert_eq!(places(&world, &db), [node]);
    world.change(|draft| assert!(restored(draft, &restore).is_err()));
}

#[test]
fn a_backup_has_the_time_of_its_copy_unless_the_clock_of_the_node_is_wrong() {
    let recorded = |taken_at| recorded_time(Timestamp(taken_at), Timestamp(10), Timestamp(20)).0;
    assert_eq!([9, 15, 20, 21].map(recorded), [10, 15, 20, 10]);
}

#[test]
fn copies_of_this_cluster_that_it_does_not_know_are_recorded() {
    let (mut world, _, id, _) = world();
    let restored_at = world.now;
    let copy = |volume: &str, snapshot: &str, taken_at| (volume.to_owned(), snapshot.to_owned(), taken_at);
    let [early, late] = [Timestamp(5), restored_at.plus(HOUR)];
    let found = [copy("data", "s1", early), copy("data", "s2", Timestamp(7)), copy("gone", "s3", early)];
    world.change(|draft| {
        saved(draft, &[(id, "s1".into())], Timestamp(5));
        assert!(!has_unknown(draft, &found), "the cluster was not restored");
        draft.put_cluster(swarm_types::cluster::Cluster {
            id: "c".into(),
            restored_at,
            ..Default::default()
        });
    });
    let damaged = copy("data", "s4", late);
    assert!(has_unknown(&world.view(), &found) && !has_unknown(&world.view(), &[damaged]));
    world.change(|draft| know(draft, &found));
    let view = world.view();
    let backups = &view.volume(&id).unwrap().backups;
    assert_eq!(backups.copies.keys().collect::<Vec<_>>(), ["s1", "s2"]);
    assert_eq!(backups.newest, Timestamp(7));
    assert!(!has_unknown(&view, &found));
}

#[test]
fn an_existing_volume_is_not_replaced_by_a_new_name() {
    let (mut world, ..) = world();
    world.change(|draft| {
        let refused = begin_restore(draft, "data", None, true).unwrap_err().to_string();
        assert_eq!(refused, "volume data already exists");
        assert!(begin_restore(draft, "../x", None, true).is_err());
    });
}

#[test]
fn a_volume_is_not_restored_where_its_service_may_not_run() {
    let (mut world, _, _, node) = world();
    let web = service("web").constraint(&format!("node.id=={node}")).with(|_, task| {
        let kind = MountKind::Volume(VolumeMount::default());
        task.container.mounts =
            vec![Mount { kind, source: "data".into(), target: "/data".into(), read_only: false }];
    });
    world.service(web.build());
    world.settle(HOUR);
    let other = if node.as_str() == "a" { "b" } else { "a" };
    world.change(|draft| {
        let refused = begin_restore(draft, "data", Some(other.into()), false).unwrap_err().to_string();
        assert!(refused.contains("its constraints exclude node"), "{refused}");
    });
}

#[test]
fn another_place_has_no_copies_yet_and_the_same_password() {
    let (mut world, _, id, _) = world();
    let at = |url: &str, password: &str| BackupTarget {
        url: url.into(),
        password: password.into(),
        ..BackupTarget::default()
    };
    world.change(|draft| {
        draft.put_cluster(swarm_types::cluster::Cluster { id: "c".into(), ..Default::default() });
        set_target(draft, &at("/a", "secret")).unwrap();
        saved(draft, &[(id, "s1".into())], Timestamp(9));
    });
    let newest = |world: &Testbed| world.view().volume(&id).unwrap().backups.newest;
    world.change(|draft| set_target(draft, &at("/a", "")).unwrap());
    assert_eq!(newest(&world), Timestamp(9));
    world.change(|draft| set_target(draft, &at("/b", "")).unwrap());
    assert_eq!(newest(&world), Timestamp::ZERO);
    assert_eq!(world.view().cluster().unwrap().backup_target.password, "secret");
}

#[test]
fn a_restore_leaves_the_data_from_before_a_failover_alone() {
    let (world, _, id, node) = world();
    let other = NodeId::new(if node.as_str() == "a" { "b" } else { "a" });
    let mut draft = Draft::new(world.view(), world.now);
    let mut volume = Volume::clone(draft.volume(&id).unwrap());
    volume.failovers.insert(other, swarm_types::volume::standby::Failover::default());
    draft.put_volume(volume);
    assert!(place(&draft, "data", Some(other)).unwrap_err().to_string().contains("has not set aside"));
    assert_eq!(place(&draft, "data", None), Ok(node));
}
