//! Tests of the conditions under which a standby copy takes over, and under which it is deleted.
//!
//! Reads:   everything.
//! Writes:  everything, through the testbed.
//! Never:   is part of a build.
//! Start:   [`World`].

use swarm_types::node::Availability;
use swarm_types::volume::snapshot::{SnapshotKind, VolumeSnapshot};
use swarm_types::volume::standby::{FailoverRequest, MAX_LAG_LABEL};

use super::*;
use crate::volume::left::{Change, effects};
use crate::volume::standby::removal::removable;
use crate::volume::standby::unrecorded::{self, Holdings};

impl World {
    /// Returns the reason why a task of `db` has no node.
    pub(super) fn wait_reason(&self) -> String {
        let view = self.bed.view();
        let waiting = view.tasks_of_service(&self.db).find(|task| task.is_wanted() && task.node.is_empty());
        waiting.unwrap().status.err.clone()
    }
    pub(super) fn request(&mut self, request: FailoverRequest) {
        let id = self.volume().id;
        self.bed
            .change(|draft| assert!(absence::request(draft, &id, &"w2".into(), request).unwrap().is_some()));
    }
    pub(super) fn lose(&mut self, node: &str) {
        self.bed.set_state(node, NodeState::Down);
        self.bed.settle(SECOND);
    }
    pub(super) fn set_availability(&mut self, node: &str, availability: Availability) {
        if availability == Availability::Drain {
            self.bed.change(|draft| crate::volume::left::leave_behind(draft, &node.into()));
        }
        self.bed.edit_node(node, |node| node.spec.availability = availability);
        self.bed.settle(SECOND);
    }
    fn is_pending(&self) -> bool {
        switchover::is_pending(&self.bed.view(), &"w1".into())
    }
    /// Returns the ids that a node may delete.
    fn removable(&self, node: &str, ids: &[&str]) -> String {
        let snapshots: Vec<_> = ids.iter().map(|id| snapshot(id, 1)).collect();
        removable(&self.bed.view(), "data", &node.into(), &snapshots).iter().map(|id| id.as_str()).collect()
    }
}

pub(super) fn snapshot(id: &str, at: u64) -> VolumeSnapshot {
    let kind = if id == "users" { SnapshotKind::Requested } else { SnapshotKind::Standby };
    VolumeSnapshot { id: id.into(), kind, taken_at: Timestamp(at), ..VolumeSnapshot::default() }
}

#[test]
fn a_node_keeps_its_copy_until_newer_data_is_on_two_ready_nodes() {
    let mut world = World::new(&[("data", 1)]);
    assert_eq!(world.removable("w3", &["b", "a"]), "", "there is no other copy yet");
    world.copy();
    for (node, expected) in [("w1", "ba"), ("w2", "ba"), ("w3", "cbs1a")] {
        assert_eq!(world.removable(node, &["users", "c", "b", "s1", "a"]), expected, "{node}");
    }
    for lost in ["w1", "w2"] {
        world.bed.set_state(lost, NodeState::Down);
        assert_eq!(world.removable("w3", &["b", "a"]), "", "{lost}");
        world.bed.set_state(lost, NodeState::Ready);
    }
    let id = world.volume().id;
    let off = Settings { standby: Some(0), snapshots: None };
    world.bed.change(|draft| assert!(standby::update(draft, &id, off).is_ok()));
    assert_eq!(world.removable("w2", &["b", "a"]), "ba");
}

#[test]
fn the_standby_copy_of_a_lost_node_cannot_be_turned_off() {
    let mut world = World::new(&[("data", 1)]);
    world.copy();
    world.bed.set_state("w1", NodeState::Down);
    let (id, off) = (world.volume().id, Settings { standby: Some(0), snapshots: None });
    let mut draft = crate::store::Draft::new(world.bed.view(), world.bed.now);
    let refused = standby::update(&mut draft, &id, off).unwrap_err().to_string();
    assert!(refused.contains("`swarmctl volume use --node w2 data`"), "{refused}");
}

#[test]
fn a_user_removes_a_standby_copy_only_while_the_holder_is_ready() {
    let mut world = World::new(&[("data", 1)]);
    world.copy();
    let id = world.volume().id;
    world.bed.set_state("w1", NodeState::Down);
    let mut draft = crate::store::Draft::new(world.bed.view(), world.bed.now);
    let refused = volume::control::forget_copy(&mut draft, &id, &"w2".into()).unwrap_err().to_string();
    assert!(refused.contains("may be its last copy"), "{refused}");

    world.bed.set_state("w1", NodeState::Ready);
    world.bed.change(|draft| volume::control::forget_copy(draft, &id, &"w2".into()).unwrap());
    assert_eq!(world.state().copy, None, "no failover relies on the deleted copy");
    assert_eq!(standby::due(&world.bed.view())[0].base, None);
}

#[test]
fn a_restored_cluster_deletes_no_copy_and_offers_them() {
    let mut world = World::new(&[("data", 1), ("logs", 1)]);
    world.copy();
    let logs = world.bed.view().volume_by_name("logs").unwrap().clone();
    assert!(unrecorded::candidates(&world.bed.view(), &logs).is_empty());
    world.bed.settle(SECOND);
    world.bed.change(|draft| {
        draft.put_cluster(Cluster { restored_at: draft.now(), ..Cluster::default() });
        restored::mark(draft);
    });
    world.bed.settle(SECOND);
    for node in ["w1", "w2", "w3"] {
        assert_eq!(world.removable(node, &["b", "a"]), "", "{node}");
    }
    assert_eq!(
        world.bed.spread(&world.db),
        "w1:0 w2:0 w3:0",
        "a task without a lease is not shown as running"
    );
    let view = world.bed.view();
    assert_eq!(unrecorded::candidates(&view, view.volume_by_name("logs").unwrap()), ["logs", "data"]);
    assert!(removable(&view, "newer", &"w2".into(), &[snapshot("a", 1)]).is_empty());
    let mut draft = Draft::new(view, world.bed.now);
    let off = standby::update(&mut draft, &logs.id, Settings { standby: Some(0), snapshots: None });
    for refused in [off.map(drop), volume::control::forget_copy(&mut draft, &logs.id, &"w2".into())] {
        assert!(refused.unwrap_err().to_string().contains("any copy may be the newest one"));
    }
}

#[test]
fn an_unrecorded_copy_is_the_same_for_a_group_and_newer_than_the_data() {
    let has = |written_at: Option<u64>, snapshots: &[(&str, u64)]| Holdings {
        written_at: written_at.map(Timestamp),
        snapshots: snapshots.iter().map(|(id, at)| snapshot(id, *at)).collect(),
    };
    let chosen =
        |all: &[Holdings]| unrecorded::choose(all).iter().map(|one| one.id.to_string()).collect::<String>();
    let both = [("users", 9), ("b", 8), ("a", 4)];
    assert_eq!(chosen(&[has(None, &both), has(None, &[("a", 4)])]), "aa");
    assert_eq!(chosen(&[has(Some(5), &both), has(None, &[])]), "b");
    assert_eq!(chosen(&[has(Some(8), &both)]), "");
}

#[test]
fn the_standby_node_has_room_for_the_task() {
    let mut world = World::new(&[("data", 1)]);
    let most = world.bed.view().node(&"w2".into()).unwrap().description.resources.memory_bytes / 10 * 6;
    let big = |spec: SpecBuilder| spec.with(|_, task| task.resources.reservations.memory_bytes = most);
    world.bed.service(big(with_volumes("db", &["data"])).build());
    world.bed.settle(10 * SECOND);
    assert_eq!(world.state().node, "w2".into());
    let other = world.bed.service(big(service("other")).build());
    world.bed.settle(SECOND);
    assert_eq!((world.bed.spread(&other).as_str(), world.state().node), ("w1:0 w2:1 w3:0", "w3".into()));
    world.copy();
    world.bed.service(big(service("other")).replicas(2).build());
    world.bed.settle(SECOND);
    let obstacle = world.state().obstacle;
    assert!(obstacle.contains("w3 with the standby copy") && obstacle.contains("memory"), "{obstacle}");
    world.lose("w1");
    world.bed.settle(60 * SECOND);
    assert!(!world.drive());
    world.bed.set_state("w1", NodeState::Ready);
    world.bed.settle(10 * SECOND);
    assert_eq!(world.bed.spread(&world.db), "w1:1 w2:0 w3:0");
}

#[test]
fn a_second_volume_is_an_obstacle_before_the_node_is_lost() {
    let mut world = World::new(&[("data", 1), ("logs", 0)]);
    world.copy();
    let expected = "task db.1 also waits for volume logs, which has no copy on w2";
    assert_eq!([world.state().obstacle, world.state().error], [expected; 2]);
    world.bed.service(with_volumes("db", &["data"]).build());
    world.bed.settle(10 * SECOND);
    assert_eq!([world.state().obstacle, world.state().error], [""; 2]);
}

#[test]
fn a_copy_beyond_the_lag_limit_waits_for_a_user() {
    for limit in [None, Some("5m")] {
        let mut world = World::new(&[("data", 1)]);
        let label = limit.map(|limit| (MAX_LAG_LABEL.to_owned(), limit.to_owned()));
        world
            .bed
            .service(with_volumes("db", &["data"]).with(|s, _| s.annotations.labels.extend(label)).build());
        world.copy();
        world.bed.settle(120 * SECOND);
        world.lose("w1");
        assert_eq!(world.drive(), limit.is_some());
        if limit.is_none() {
            let reason = world.wait_reason();
            assert!(reason.contains("s behind at the last contact"), "{reason}");
            assert!(reason.ends_with("`swarmctl volume use --node w2 data`"), "{reason}");
            world.request(FailoverRequest::AfterLeases);
            assert!(world.drive());
        }
        assert_eq!(world.bed.spread(&world.db), "w1:0 w2:1 w3:0");
    }
}

#[test]
fn the_wait_for_extended_leases_is_no_lag_and_a_user_can_end_it() {
    let mut world = World::new(&[("data", 1)]);
    let (task, id) = (world.task("w1"), world.volume().id);
    world.copy();
    world.bed.change(|draft| standby::extend(draft, &id, MANAGER_EXTENSION));
    world.renew(&task);
    world.bed.set_state("w1", NodeState::Unknown);
    world.bed.settle(200 * SECOND);
    world.lose("w1");
    assert!(!world.drive());
    let reason = world.wait_reason();
    assert!(reason.contains("data fails over to w2 at 1970-01-01 00:21 UTC"), "{reason}");
    assert!(reason.contains("--node w2 --force data") && !reason.contains("--empty"), "{reason}");
    world.request(FailoverRequest::AfterLeases);
    assert!(!world.drive());
    world.request(FailoverRequest::Immediately);
    assert!(world.drive());
    assert_eq!(world.volume().failovers[&NodeId::from("w1")].missing, 201 * SECOND);
}

#[test]
fn a_request_ends_when_the_holder_returns() {
    let mut world = World::new(&[("data", 1)]);
    world.copy();
    world.lose("w1");
    world.request(FailoverRequest::Immediately);
    world.bed.set_state("w1", NodeState::Ready);
    assert!(failover::due(&world.bed.view()).is_empty());
    world.bed.settle(SECOND);
    assert_eq!(world.state().absence, None);
}

#[test]
fn a_volume_without_tasks_is_still_copied() {
    let mut world = World::new(&[("data", 1)]);
    world.bed.service(with_volumes("db", &["data"]).replicas(0).build());
    world.bed.settle(SECOND);
    world.copy();
    world.bed.settle(3 * SECOND);
    assert_eq!(standby::due(&world.bed.view())[0].base, Some("s1".into()));
    world.lose("w1");
    world.bed.service(with_volumes("db", &["data"]).build());
    world.bed.settle(60 * SECOND);
    assert!(world.drive());
    assert_eq!(world.volume().failovers[&NodeId::from("w1")].missing, 3 * SECOND);
}

#[test]
fn a_drain_and_a_shutdown_switch_over_after_a_final_copy() {
    for is_drain in [true, false] {
        let mut world = World::new(&[("data", 1), ("logs", 1)]);
        world.bed.edit_node("w3", |node| node.spec.availability = Availability::Pause);
        let (old, now) = (world.task("w1"), world.bed.now);
        world.copy();
        assert_eq!(world.renew(&old), GRANTED);
        world.bed.edit_node("w1", |node| match is_drain {
            true => node.spec.availability = Availability::Drain,
            false => (node.description.is_shutting_down, node.status.since) = (true, now),
        });
        assert!(!standby::due(&world.bed.view())[0].is_final, "the task still runs");
        world.bed.settle(SECOND);
        assert!(!world.drive());
        assert!(world.wait_reason().ends_with("volume data is switching over from w1 to w2"));
        world.copy();
        assert_eq!(world.is_pending(), !is_drain);
        assert!(world.drive(), "it does not wait for the lease");
        assert_eq!(world.bed.spread(&world.db), "w1:0 w2:1 w3:0");
        let (new, state) = (world.task("w2"), world.state());
        assert_eq!((world.renew(&new), new.notice.as_str()), (GRANTED, ""));
        assert_eq!((state.node, state.copy.unwrap().is_current), ("w1".into(), false));
        assert!(world.volume().failovers.is_empty() && !world.is_pending());
    }
}

#[test]
fn a_node_that_was_shut_down_without_a_final_copy_is_waited_for() {
    let mut world = World::new(&[("data", 1)]);
    world.copy();
    world.bed.settle(SECOND);
    let now = world.bed.now;
    world.bed.edit_node("w1", |node| (node.description.is_shutting_down, node.status.since) = (true, now));
    world.bed.settle(SECOND);
    world.bed.edit_node("w1", |node| node.description.is_shutting_down = false);
    world.lose("w1");
    world.bed.settle(60 * SECOND);
    assert!(!world.drive());
    assert!(world.wait_reason().contains("shut down before its last writes were copied"));
}

#[test]
fn a_drain_and_a_removal_name_their_effect_on_the_standby_copy() {
    let mut world = World::new(&[("data", 1)]);
    world.copy();
    let effect =
        |node: &str, change| effects(&world.bed.view(), &node.into(), change, world.bed.now).concat();
    assert_eq!(
        effect("w1", Change::Drain),
        "service db switches over to w2 with all data of volume data, unless a standalone container can write to that volume"
    );
    assert_eq!(
        effect("w2", Change::Drain),
        "volume data cannot fail over until it has a new standby copy on w3"
    );
    assert!(effect("w1", Change::Removal).starts_with("service db fails over to w2, and loses the writes"));
}

#[test]
fn the_copy_of_a_drained_standby_node_stays_usable_until_the_next_is_complete() {
    let drained = || {
        let mut world = World::new(&[("data", 1)]);
        world.copy();
        world.set_availability("w2", Availability::Drain);
        assert_eq!((world.state().node, world.state().copy), ("w3".into(), None));
        world
    };
    let mut world = drained();
    assert_eq!(world.removable("w1", &["c", "b", "s1"]), "b");
    world.lose("w1");
    assert!(world.wait_reason().ends_with("`swarmctl volume use --node w2 data`"), "{}", world.wait_reason());
    world.set_availability("w2", Availability::Active);
    assert!(world.drive());
    assert_eq!(world.bed.spread(&world.db), "w1:0 w2:1 w3:0");

    let mut world = drained();
    world.set_availability("w2", Availability::Active);
    let job = standby::due(&world.bed.view()).remove(0);
    assert_eq!((job.to, job.base), ("w2".into(), Some("s1".into())));

    let mut world = drained();
    world.copy();
    world.set_availability("w2", Availability::Active);
    assert_eq!((world.state().node, world.state().previous), ("w3".into(), None));
}

#[test]
fn a_drain_stops_no_task_until_a_copy_has_succeeded() {
    let mut world = World::new(&[("data", 1)]);
    let effect = effects(&world.bed.view(), &"w1".into(), Change::Drain, world.bed.now).concat();
    assert!(effect.ends_with("keeps running until then"), "{effect}");
    world.set_availability("w1", Availability::Drain);
    assert_eq!(world.bed.spread(&world.db), "w1:1 w2:0 w3:0");
    world.copy();
    world.bed.settle(SECOND);
    assert_eq!(world.bed.spread(&world.db), "w1:0 w2:0 w3:0");
    world.copy();
    assert!(world.drive());
}

#[test]
fn a_failed_switchover_restarts_the_task_and_is_retried_with_growing_pauses() {
    let mut world = World::new(&[("data", 1)]);
    world.copy();
    let ordinary = standby::due(&world.bed.view()).remove(0);
    world.set_availability("w1", Availability::Drain);
    world.bed.change(|draft| standby::copy_failed(draft, &ordinary, "its task has ended"));
    let mut pauses = Vec::new();
    for _ in 0..3 {
        world.bed.settle(SECOND);
        let job = standby::due(&world.bed.view()).remove(0);
        assert!(job.is_final);
        world.bed.change(|draft| standby::copy_failed(draft, &job, "full"));
        world.bed.settle(SECOND);
        let task = world.task("w1");
        assert_eq!(task.notice, "started on a drained node, because volume data cannot switch over: full");
        assert_eq!(world.renew(&task), GRANTED);
        pauses.push((1..100).find(|_| {
            world.copy();
            world.bed.settle(SECOND);
            world.bed.spread(&world.db) == "w1:0 w2:0 w3:0"
        }));
    }
    assert!(matches!(pauses[..], [Some(15..=17), Some(18..=24), Some(36..=50)]), "{pauses:?}");
    world.copy();
    assert!(world.drive());
    assert_eq!(world.bed.spread(&world.db), "w1:0 w2:1 w3:0");
}

#[test]
fn a_drain_without_a_usable_standby_node_stops_no_task() {
    for is_container in [false, true] {
        let mut world = World::new(&[("data", 1)]);
        world.set_availability("w3", Availability::Pause);
        world.copy();
        match is_container {
            true => world.bed.change(|draft| switchover::hold(draft, "data", "a container")),
            false => world.lose("w2"),
        }
        let (task, why) = (world.task("w1").id, if is_container { "a container" } else { "node w2 with" });
        let effect = effects(&world.bed.view(), &"w1".into(), Change::Drain, world.bed.now).concat();
        let expected =
            format!("service db keeps running on w1, because volume data cannot switch over: {why}");
        assert!(effect.starts_with(&expected), "{effect}");
        world.set_availability("w1", Availability::Drain);
        assert!(switchover::holds(&world.bed.view(), &"w1".into()).concat().contains(why));
        world.bed.set_state("w2", NodeState::Ready);
        world.bed.settle(60 * SECOND);
        assert_eq!(world.task("w1").id, task, "until the copy has caught up");
        world.copy();
        world.bed.settle(SECOND);
        world.copy();
        assert!(world.drive());
    }
}

#[test]
fn a_switchover_that_was_held_up_needs_a_new_final_copy() {
    let mut world = World::new(&[("data", 1)]);
    world.copy();
    world.set_availability("w1", Availability::Drain);
    world.copy();
    for state in [NodeState::Unknown, NodeState::Ready] {
        world.bed.set_state("w2", state);
        world.bed.settle(SECOND);
        assert_eq!(world.bed.spread(&world.db), "w1:1 w2:0 w3:0");
    }
    assert!(!world.drive());
    world.bed.settle(20 * SECOND);
    world.copy();
    world.bed.settle(SECOND);
    assert!(!world.drive());
    world.copy();
    assert!(world.drive());
}

#[test]
fn a_switchover_keeps_the_extension_and_the_former_holder_proves_its_copy() {
    let mut world = World::new(&[("data", 1)]);
    world.bed.edit_node("w3", |node| node.spec.availability = Availability::Pause);
    let id = world.volume().id;
    world.bed.change(|draft| standby::extend(draft, &id, MANAGER_EXTENSION));
    world.copy();
    world.set_availability("w1", Availability::Drain);
    world.copy();
    assert!(world.drive());
    assert!(world.state().extended_until > world.bed.now);
    let copy = previous::unverified(&world.bed.view()).remove(0);
    for (id, is_kept) in [("s1", true), ("other", false)] {
        world.bed.change(|draft| previous::verify(draft, &copy, &[snapshot(id, 1)]));
        assert_eq!((world.state().node, world.state().copy.is_some()), ("w1".into(), is_kept));
    }
}
