//! Tests of standby copies that may be the last copy of a volume, and of the remedies that users are given.
//!
//! Reads:   everything.
//! Writes:  everything, through the testbed.
//! Never:   is part of a build.
//! Start:   [`World`].

use swarm_types::node::Availability;
use swarm_types::volume::standby::FailoverRequest;

use super::takeover::snapshot;
use super::*;
use crate::volume::standby::removal::to_set_aside;
use crate::volume::standby::unrecorded;

#[test]
fn the_newest_copy_is_kept_unless_the_chosen_data_is_as_new() {
    let copies = [(NodeId::from("w2"), snapshot("b", 8)), (NodeId::from("w3"), snapshot("a", 4))];
    let kept =
        |at: Option<u64>| unrecorded::last_copy(&copies, at.map(Timestamp)).map(|(node, _)| node.to_string());
    assert_eq!([kept(None), kept(Some(4)), kept(Some(8))], [Some("w2".into()), Some("w2".into()), None]);
}

#[test]
fn the_copy_of_a_volume_that_is_missing_from_the_backup_is_offered_and_kept() {
    let mut world = World::new(&[("data", 1)]);
    let mut spec = VolumeSpec { standby: 1, ..VolumeSpec::default() };
    spec.annotations.name = "newer".into();
    world.bed.change(|draft| {
        assert!(volume::control::create(draft, spec).is_ok());
        draft.put_cluster(Cluster { restored_at: draft.now(), ..Cluster::default() });
    });
    let view = world.bed.view();
    assert_eq!(unrecorded::candidates(&view, view.volume_by_name("newer").unwrap()), ["newer"]);
    let copies = [snapshot("c", world.bed.now.0 + 1), snapshot("b", 2), snapshot("a", 1)];
    let kept = |name: &str| to_set_aside(&view, name, &"w2".into(), &copies).map(|one| one.id.to_string());
    assert_eq!([kept("newer"), kept("data")], [Some("b".into()), None]);
}

#[test]
fn a_move_keeps_the_data_from_before_the_volume_was_emptied() {
    use crate::volume::moving::{begin, replaces_other_data};

    let mut world = World::new(&[("data", 0)]);
    let id = world.volume().id;
    world.bed.set_state("w1", NodeState::Down);
    world.bed.settle(SECOND);
    world.bed.change(|draft| volume::control::use_copy(draft, &id, Choice::Empty).unwrap());
    world.bed.settle(10 * SECOND);
    world.bed.set_state("w1", NodeState::Ready);
    world.bed.settle(10 * SECOND);
    for (to, is_kept) in [("w1", true), ("w3", false)] {
        let moving = begin(&mut Draft::new(world.bed.view(), world.bed.now), &id, to.into()).unwrap();
        assert_eq!(replaces_other_data(&world.bed.view(), &world.volume(), &moving.to), is_kept, "{to}");
    }
}

#[test]
fn a_standby_node_that_was_away_keeps_the_copy_of_a_holder_that_a_user_gave_up() {
    for is_failover in [true, false] {
        let mut world = World::new(&[("data", 1)]);
        world.copy();
        let (id, copies) = (world.volume().id, [snapshot("s1", world.bed.now.0)]);
        world.bed.set_state("w1", NodeState::Down);
        if is_failover {
            world.bed.settle(10 * SECOND);
            assert!(world.drive());
        } else {
            world.bed.set_state("w2", NodeState::Down);
            world.bed.settle(10 * SECOND);
            world.bed.change(|draft| {
                volume::control::found_data(draft, &id, "w3".into());
                volume::control::use_copy(draft, &id, Choice::Of("w3".into())).unwrap();
            });
        }
        let other = if is_failover { "w3" } else { "w2" };
        assert_eq!(to_set_aside(&world.bed.view(), "data", &other.into(), &copies).is_none(), is_failover);
    }
}

#[test]
fn a_volume_returns_to_its_former_node_if_its_task_is_rejected_on_the_new_one() {
    for is_drain in [true, false] {
        let mut world = World::new(&[("data", 1), ("logs", 1)]);
        let image = world.task("w1").spec.container.image.clone();
        world.copy();
        if is_drain {
            world.set_availability("w1", Availability::Drain);
            world.bed.settle(SECOND);
            world.copy();
        } else {
            world.bed.set_state("w1", NodeState::Down);
            world.bed.settle(10 * SECOND);
        }
        world.bed.broken.push(image);
        assert!(world.drive());
        world.bed.settle(SECOND);
        assert_eq!(world.volume().newest().unwrap().0, "w2".into());

        world.bed.edit_node("w1", |node| node.spec.availability = Availability::Drain);
        world.bed.set_state("w1", NodeState::Ready);
        world.bed.settle_now();
        assert!(failover::returned(&world.bed.view()).is_empty(), "it may become active again");
        world.set_availability("w1", Availability::Active);
        assert!(failover::returned(&world.bed.view()).is_empty(), "its data is not set aside");
        world.bed.broken.clear();
        world.bed.settle(120 * SECOND);
        assert_eq!(world.bed.spread(&world.db), "w1:1 w2:0 w3:0");
        assert!(world.volume().failovers.is_empty());
        assert_eq!(world.state().holder, "w1".into());
    }
}

#[test]
fn an_empty_volume_does_not_start_where_a_failover_has_restored_the_copy() {
    let mut world = World::new(&[("data", 1)]);
    let id = world.volume().id;
    world.copy();
    world.bed.set_state("w1", NodeState::Down);
    world.bed.settle(SECOND);
    world.bed.change(|draft| volume::control::use_copy(draft, &id, Choice::Empty).unwrap());
    world.bed.settle(SECOND);
    assert_eq!(world.bed.spread(&world.db), "w1:0 w2:0 w3:1");
}

#[test]
fn a_user_can_end_the_wait_for_the_leases_of_a_node_whose_data_was_given_up() {
    let mut world = World::new(&[("data", 1)]);
    let (old, id) = (world.task("w1"), world.volume().id);
    assert_eq!(world.renew(&old), GRANTED);
    world.bed.set_state("w1", NodeState::Down);
    world.bed.settle(SECOND);
    world.bed.change(|draft| volume::control::use_copy(draft, &id, Choice::Empty).unwrap());
    world.bed.passes();
    let new = world.task("w2");
    world.drive();
    assert_eq!(world.renew(&new), None);
    assert!(world.state().error.contains("--node w2 --force data"), "{}", world.state().error);
    world.bed.change(|draft| {
        assert!(absence::request(draft, &id, &new.node, FailoverRequest::Immediately).unwrap().is_some());
    });
    world.drive();
    assert_eq!((world.renew(&old), world.renew(&new)), (Some(Lease::Refused), GRANTED));
}

#[test]
fn a_move_in_a_restored_cluster_keeps_the_data_on_its_destination() {
    let mut world = World::new(&[("data", 0)]);
    let is_kept = |world: &World, to: &str| {
        crate::volume::moving::replaces_other_data(&world.bed.view(), &world.volume(), &to.into())
    };
    assert!(!is_kept(&world, "w3"));
    world.bed.change(|draft| {
        draft.put_cluster(Cluster { restored_at: draft.now(), ..Cluster::default() });
    });
    assert_eq!([is_kept(&world, "w3"), is_kept(&world, "w1")], [true, false]);
}

#[test]
fn a_drain_advises_the_same_node_for_all_volumes_of_a_service() {
    use crate::volume::left::{Change, effects};

    let mut world = World::new(&[("data", 1), ("logs", 0)]);
    world.copy();
    world.bed.service(service("other").build());
    world.bed.settle(SECOND);
    let text = effects(&world.bed.view(), &"w1".into(), Change::Drain, world.bed.now).concat();
    assert!(text.contains("move data w2`") && text.contains("move logs w2`"), "{text}");
}

#[test]
fn a_restored_cluster_stops_a_task_only_if_another_node_has_later_data() {
    use crate::volume::stack_data::failed;
    use crate::volume::survey::{LastUse, Survey, record};

    for has_moved_back in [false, true] {
        let mut world = World::new(&[("data", 0)]);
        let (id, backup_at) = (world.volume().id, world.bed.now);
        world.bed.settle(10 * SECOND);
        let restored_at = world.bed.now;
        let report = |task: &str, second: u32, is_running: bool| {
            let at = backup_at.plus(second * SECOND);
            let used = LastUse { task: task.into(), started_at: at, written_at: at, is_running };
            [("data".to_owned(), used)].into()
        };
        let mut survey = Survey::default();
        survey.add("w3".into(), report("moved", 2, false));
        assert!(survey.findings(&world.bed.view(), restored_at).is_empty(), "w1 has not reported");
        survey.add("w1".into(), report("first", 1, has_moved_back));
        let finding = survey.findings(&world.bed.view(), restored_at).remove(0);
        world.bed.change(|draft| record(draft, &finding));
        world.bed.settle(10 * SECOND);
        assert_eq!(world.volume().older()[0].0, "w3".into());
        if has_moved_back {
            assert_eq!(world.bed.spread(&world.db), "w1:1 w2:0 w3:0");
            continue;
        }
        assert_eq!(world.bed.spread(&world.db), "w1:0 w2:0 w3:0");
        let advice = failed::advice(&world.bed.view(), &world.volume()).unwrap();
        assert!(advice.contains("node w3 has data that was written after"), "{advice}");
        world.bed.change(|draft| volume::control::use_copy(draft, &id, Choice::Of("w1".into())).unwrap());
        world.bed.settle(10 * SECOND);
        assert_eq!(world.bed.spread(&world.db), "w1:1 w2:0 w3:0");
        assert!(survey.findings(&world.bed.view(), restored_at).is_empty(), "the choice is final");
    }
}

#[test]
fn a_choice_that_separates_the_volumes_of_a_service_has_a_warning() {
    use crate::volume::left::split;

    let mut world = World::new(&[("data", 0), ("logs", 0)]);
    world.bed.set_state("w1", NodeState::Down);
    world.bed.settle(SECOND);
    let mut choose = |name: &str| {
        let id = world.bed.view().volume_by_name(name).unwrap().id;
        world.bed.change(|draft| {
            volume::control::found_data(draft, &id, "w2".into());
            volume::control::use_copy(draft, &id, Choice::Of("w2".into())).unwrap();
        });
        split(&world.bed.view(), name)
    };
    assert!(choose("data").unwrap().contains("`swarmctl volume use --node w2 logs`"));
    assert_eq!(choose("logs"), None);
}

#[test]
fn why_offers_no_move_before_a_user_has_chosen_the_data_of_a_restored_cluster() {
    use crate::monitoring::why::{Kind, Query};

    let mut world = World::new(&[("data", 1)]);
    world.copy();
    world.bed.settle(SECOND);
    world.bed.change(|draft| {
        draft.put_cluster(Cluster { restored_at: draft.now(), ..Cluster::default() });
        restored::mark(draft);
    });
    world.bed.settle(10 * SECOND);
    let query = Query { view: &world.bed.view(), now: world.bed.now, reported: &|_| None, problems: &[] };
    let text = format!("{:?}", query.about(Kind::Any, "db").unwrap());
    assert!(text.contains("volume data") && !text.contains("volume move"), "{text}");
}

#[test]
fn the_removal_of_a_standby_node_warns_of_the_last_copy() {
    use crate::volume::left::{Change, effects};

    let mut world = World::new(&[("data", 1)]);
    world.copy();
    world.lose("w1");
    let effect = effects(&world.bed.view(), &"w2".into(), Change::Removal, world.bed.now).concat();
    assert!(effect.contains("may be its last copy"), "{effect}");
}

#[test]
fn the_warning_about_separated_volumes_names_the_node_of_a_requested_failover() {
    use crate::volume::left::split;

    let mut world = World::new(&[("data", 1), ("logs", 0)]);
    world.copy();
    world.lose("w1");
    world.request(FailoverRequest::AfterLeases);
    let warning = split(&world.bed.view(), "data").unwrap();
    assert!(warning.contains("`swarmctl volume use --node w2 logs`"), "{warning}");
}

#[test]
fn a_holder_gets_time_to_reconnect_after_the_standby_node_has() {
    let mut world = World::new(&[("data", 1)]);
    world.copy();
    world.lose("w1");
    let job = failover::due(&world.bed.view()).remove(0);
    assert!(failover::expects_holder(&job, 4 * SECOND), "although the standby node has stayed ready");
    assert!(!failover::expects_holder(&job, 5 * SECOND));
    let forced = failover::FailoverJob { is_holder_stopped: true, ..job };
    assert!(!failover::expects_holder(&forced, Duration::ZERO));
}

#[test]
fn a_recent_time_of_an_older_copy_is_no_reason_to_give_up_the_standby_copy() {
    let mut world = World::new(&[("data", 1)]);
    let time = |world: &World, at: Timestamp| {
        let holdings = unrecorded::Holdings { written_at: Some(at), snapshots: Vec::new() };
        unrecorded::data_time(&world.bed.view(), &world.volume(), &"w3".into(), &holdings)
    };
    let now = world.bed.now;
    assert_eq!(time(&world, now), None);
    world.bed.change(|draft| {
        draft.put_cluster(Cluster { restored_at: draft.now(), ..Cluster::default() });
    });
    assert_eq!([time(&world, now), time(&world, unrecorded::UNKNOWN_END)], [Some(now), None]);
}

#[test]
fn a_manager_that_continues_alone_may_have_missed_a_failover() {
    use crate::backup::restore::continue_alone;
    use crate::volume::moving::begin;

    for had_others in [false, true] {
        let mut world = World::new(&[("data", 1)]);
        world.copy();
        world.bed.settle(SECOND);
        if had_others {
            world.bed.edit_node("w3", |node| node.spec.role = swarm_types::node::Role::Manager);
        }
        world.bed.change(|draft| {
            draft.put_cluster(Cluster::default());
            assert_eq!(continue_alone(draft, &"w1".into()), had_others);
        });
        let (view, now) = (world.bed.view(), world.bed.now);
        assert_eq!(restored::waits(&view, &world.volume()), had_others);
        assert_eq!(volume::survey::restored_at(&view, now).is_some(), had_others);
        assert_eq!(begin(&mut Draft::new(view, now), &world.volume().id, "w2".into()).is_err(), had_others);
    }
}

#[test]
fn a_drain_does_not_wait_for_a_standby_node_that_hangs() {
    let mut world = World::new(&[("data", 1)]);
    world.copy();
    world.bed.set_state("w2", NodeState::Unknown);
    world.bed.settle(SECOND);
    assert_eq!(world.state().node, "w2".into());
    world.bed.edit_node("w1", |node| node.spec.availability = Availability::Drain);
    world.bed.settle(SECOND);
    let state = world.state();
    assert_eq!((state.node, state.previous.map(|(node, _)| node)), ("w3".into(), Some("w2".into())));
}

#[test]
fn a_move_keeps_the_data_that_a_restore_on_another_node_left_behind() {
    use crate::volume::moving::replaces_other_data;

    let mut world = World::new(&[("data", 0)]);
    let mut begun = None;
    world.bed.change(|draft| {
        begun = Some(volume::backup::begin_restore(draft, "data", Some("w2".into()), false).unwrap());
    });
    world.bed.settle(10 * SECOND);
    world.bed.change(|draft| volume::backup::restored(draft, begun.as_ref().unwrap()).unwrap());
    world.bed.settle(10 * SECOND);
    let (view, volume) = (world.bed.view(), world.volume());
    assert_eq!(volume.newest().unwrap().0, "w2".into());
    assert_eq!(["w1", "w3"].map(|to| replaces_other_data(&view, &volume, &to.into())), [true, false]);
}

#[test]
fn the_recorded_standby_copy_is_preferred_to_data_from_before_a_power_loss() {
    use crate::volume::standby::unrecorded::{Holdings, UNKNOWN_END, choose, without_outdated};

    let mut world = World::new(&[("data", 1)]);
    world.copy();
    let (view, now) = (world.bed.view(), world.bed.now);
    let chosen = |node: &str| {
        let holdings = Holdings { written_at: Some(UNKNOWN_END), snapshots: vec![snapshot("s1", now.0)] };
        choose(&[without_outdated(&view, "data", &node.into(), holdings)]).len()
    };
    assert_eq!([chosen("w2"), chosen("w3")], [1, 0]);
}
