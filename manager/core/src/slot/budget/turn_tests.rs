//! The turns of a node among the updates of several services.

use swarm_types::testing::service;

use super::*;
use crate::testbed::{Testbed, runs};

/// Updates services on one node, which has not prepared any new task yet.
fn updated(services: usize, replicas: u64) -> Testbed {
    let mut world = Testbed::new(&["w1"]);
    for image in ["a", "b"] {
        world.settle(Duration::from_secs(60));
        for n in 0..services {
            let spec = service(&format!("s{n}")).replicas(replicas).image(image);
            world.service(spec.with(|spec, _| spec.update.parallelism = 0).build());
        }
    }
    world.passes();
    world
}

/// Lets the node prepare one more task, after some milliseconds.
fn prepare_one(world: &mut Testbed, ms: u64) {
    world.now = world.now.plus(Duration::from_millis(ms));
    let view = world.view();
    let new = view.tasks().find(|task| task.status.state < TaskState::Ready).unwrap();
    world.set_task(new, TaskState::Ready);
    world.passes();
}

fn prepared(services: usize, replicas: u64) -> Testbed {
    let mut world = updated(services, replicas);
    world.agents();
    world.passes();
    world
}

fn running(world: &Testbed) -> usize {
    world.view().tasks().filter(|task| task.is_wanted() && runs(task)).count()
}

#[test]
fn a_node_stops_the_next_task_when_a_successor_runs() {
    let mut world = prepared(20, 1);
    while world.agents() {
        world.passes();
        assert!(running(&world) >= 20 - AT_ONCE, "{}", running(&world));
    }
    let is_new = |task: &&std::sync::Arc<Task>| runs(task) && task.spec.container.image == "b";
    assert_eq!(world.view().tasks().filter(is_new).count(), 20, "without any timer");
}

#[test]
fn programs_that_are_slow_to_stop_do_not_hold_up_the_others() {
    let mut world = prepared(20, 1);
    assert_eq!(running(&world), 20 - AT_ONCE);
    world.now = world.now.plus(LONGEST);
    world.passes();
    assert_eq!(running(&world), 20 - 2 * AT_ONCE);
}

#[test]
fn a_node_prepares_the_new_tasks_before_it_stops_old_ones() {
    let mut world = updated(20, 1);
    (0..20 - AT_ONCE).for_each(|_| prepare_one(&mut world, 100));
    assert_eq!(running(&world), 20);
    prepare_one(&mut world, 100);
    assert_eq!(running(&world), 20 - AT_ONCE);
}

#[test]
fn slow_pulls_do_not_hold_up_a_prepared_task() {
    let mut world = updated(20, 1);
    prepare_one(&mut world, 0);
    assert_eq!(running(&world), 20);
    world.now = world.now.plus(LONGEST);
    world.passes();
    assert_eq!(running(&world), 19);
}

#[test]
fn a_task_waits_for_the_preparation_of_others_for_a_limited_time() {
    let mut world = updated(80, 1);
    (0..60).for_each(|_| prepare_one(&mut world, 500));
    assert_eq!(running(&world), 80);
    prepare_one(&mut world, 500);
    assert_eq!(running(&world), 79);
}

#[test]
fn one_service_keeps_its_parallelism() {
    assert_eq!(running(&prepared(1, 20)), 0);
}
