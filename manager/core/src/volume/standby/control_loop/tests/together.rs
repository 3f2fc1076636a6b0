//! Tests of volumes that one task uses together: their moves before a drain, and their restore.
//!
//! Reads:   everything.
//! Writes:  everything, through the testbed.
//! Never:   is part of a build.
//! Start:   [`World`].

use swarm_types::node::Availability;

use super::*;
use crate::volume::left::suggested_moves;
use crate::volume::stack_data::failed;

#[test]
fn volumes_belong_together_also_while_their_service_is_stopped() {
    let mut world = World::new(&[("data", 0), ("logs", 0)]);
    let beside =
        |world: &World| Vec::from_iter(crate::volume::snapshot::written_with(&world.bed.view(), "data"));
    assert_eq!(beside(&world), ["logs"]);
    world.bed.service(with_volumes("db", &["data", "logs"]).replicas(0).build());
    world.bed.settle(SECOND);
    assert_eq!(beside(&world), ["logs"]);
}

#[test]
fn a_drain_suggests_moves_for_the_volumes_that_do_not_switch_over() {
    let moves = |volumes: &[(&str, u32)], is_alone: bool| {
        let mut world = World::new(volumes);
        for node in ["w2", "w3"].into_iter().filter(|_| is_alone) {
            world.set_availability(node, Availability::Pause);
        }
        let moves = suggested_moves(&world.bed.view(), &"w1".into(), world.bed.now)?;
        Ok::<_, String>(moves.iter().map(|(name, to)| format!("{name}>{to} ")).collect::<String>())
    };
    assert_eq!(moves(&[("data", 1)], false).as_deref(), Ok(""));
    assert_eq!(moves(&[("app", 0), ("data", 1)], false).as_deref(), Ok("data>w2 app>w2 "));
    assert_eq!(moves(&[("data", 0)], true), Err("data".to_owned()));
}

#[test]
fn tasks_stay_stopped_after_a_restore_of_several_volumes_was_interrupted() {
    let mut world = World::new(&[("data", 0), ("logs", 0)]);
    let begin = |world: &mut World, names: &[&str]| {
        let mut restores = Vec::new();
        world.bed.change(|draft| {
            restores.extend(
                names.iter().map(|name| volume::backup::begin_restore(draft, name, None, false).unwrap()),
            );
        });
        world.bed.settle(SECOND);
        restores
    };
    begin(&mut world, &["data", "logs"]);
    for _leader in 0..2 {
        let now = world.bed.now;
        world.bed.change(|draft| assert!(crate::volume::moving::resume(draft, now).is_empty()));
        world.bed.settle(SECOND);
        assert!(world.wait_reason().contains("Repeat `swarmctl volume restore`"), "{}", world.wait_reason());
    }
    let restore = begin(&mut world, &["data"]).remove(0);
    world.bed.change(|draft| volume::backup::restored(draft, &restore).unwrap());
    world.bed.settle(SECOND);
    assert_eq!(world.bed.spread(&world.db), "w1:0 w2:0 w3:0");
    let view = world.bed.view();
    let logs = view.volume_by_name("logs").unwrap();
    assert!(failed::advice(&view, logs).unwrap().ends_with("`swarmctl volume use --node w1 logs`"));
    let logs = logs.id;
    world.bed.change(|draft| volume::control::use_copy(draft, &logs, Choice::Of("w1".into())).unwrap());
    world.bed.settle(SECOND);
    assert_eq!(world.bed.spread(&world.db), "w1:1 w2:0 w3:0");
}

/// Makes the data of a volume on `node` the newest, as the end of a move does.
fn place_on(world: &mut World, name: &str, node: &str) {
    use crate::volume::moving::{arrive, begin, end, stop};

    let id = world.bed.view().volume_by_name(name).unwrap().id;
    let mut stopped = None;
    world.bed.change(|draft| {
        let moving = begin(draft, &id, node.into()).unwrap();
        stopped = Some(stop(draft, &id, &moving).unwrap());
    });
    world.bed.settle(SECOND);
    world.bed.change(|draft| {
        let moving = arrive(draft, &id, &stopped.unwrap()).unwrap();
        end(draft, &id, &moving);
    });
    world.bed.settle(SECOND);
}

#[test]
fn volumes_that_move_one_after_the_other_keep_their_common_copy() {
    let mut world = World::new(&[("data", 1), ("logs", 1)]);
    world.copy();
    place_on(&mut world, "data", "w3");
    assert!(standby::due(&world.bed.view()).is_empty());
    place_on(&mut world, "logs", "w3");
    assert_eq!(standby::due(&world.bed.view())[0].base, Some("s1".into()));
    assert_eq!(world.state().obstacle, "");

    let volume = edited(&world.volume(), |standby| standby.copy.as_mut().unwrap().snapshot = "s2".into());
    world.bed.change(|draft| {
        draft.put_volume(volume);
    });
    world.bed.settle(SECOND);
    assert!(world.state().obstacle.contains("not been copied together"), "{}", world.state().obstacle);
}

#[test]
fn one_volume_of_a_task_does_not_fail_over_to_the_newer_data_of_another() {
    for standby in [0, 1] {
        let mut world = World::new(&[("data", 1), ("logs", standby)]);
        world.copy();
        world.bed.settle(SECOND);
        place_on(&mut world, "logs", "w2");
        world.bed.set_state("w1", NodeState::Down);
        world.bed.settle(10 * SECOND);
        assert!(!world.drive());
        assert!(world.state().error.contains("another time than volume logs"), "{}", world.state().error);
    }
}

#[test]
fn volumes_are_still_copied_together_after_their_service_was_removed() {
    let mut world = World::new(&[("data", 1), ("logs", 1)]);
    let jobs = |world: &World| -> Vec<String> {
        standby::due(&world.bed.view()).iter().map(|job| job.volumes.join("+")).collect()
    };
    world.copy();
    let db = world.db;
    world.bed.change(|draft| crate::control::service::remove(draft, &db).unwrap());
    world.bed.settle(SECOND);
    assert_eq!(jobs(&world), ["data+logs"]);
    world.bed.service(with_volumes("other", &["logs"]).build());
    world.bed.settle(SECOND);
    assert_eq!(jobs(&world), ["data", "logs"]);
}

#[test]
fn a_switchover_does_not_wait_for_the_node_that_was_lost_in_an_earlier_failover() {
    let mut world = World::new(&[("data", 1), ("logs", 1)]);
    let old = world.task("w1");
    world.copy();
    world.bed.set_state("w1", NodeState::Down);
    world.bed.settle(10 * SECOND);
    assert!(world.drive());
    world.bed.settle(SECOND);
    world.copy();
    world.set_availability("w2", Availability::Drain);
    assert!(world.bed.view().task(&old.id).unwrap().is_live(), "w1 has not reported its end");
    assert!(standby::due(&world.bed.view())[0].is_final);
    world.copy();
    world.bed.settle(SECOND);
    assert!(world.drive());
    assert_eq!(world.bed.spread(&world.db), "w1:0 w2:0 w3:1");
}
