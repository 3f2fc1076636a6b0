//! The replicas that drains, updates and rebalancing leave a service, alone and together.

use std::sync::Arc;

use swarm_types::node::{Availability, NodeState};
use swarm_types::service::{Mode, ServiceSpec};
use swarm_types::testing;

use super::*;
use crate::testbed::Testbed;

/// Returns a service whose tasks run on `w1`, and an empty `w2`.
fn web(replicas: u64, edit: impl FnOnce(&mut ServiceSpec)) -> Testbed {
    let mut spec = testing::service("web").replicas(replicas).build();
    edit(&mut spec);
    let mut world = Testbed::new(&["w1"]);
    world.service(spec);
    world.settle(Duration::from_secs(60));
    world.node(testing::node("w2"));
    world
}

/// Lets the agents do all but finish a start. Returns the number of tasks that still run on `w1`.
fn left(world: &mut Testbed) -> usize {
    loop {
        world.passes();
        let view = world.view();
        let next = |task: &Task| match task.status.state {
            state if !state.consumes_resources() => None,
            _ if !task.is_wanted() => Some(TaskState::Shutdown),
            state => (state < TaskState::Ready).then_some(TaskState::Ready),
        };
        match view.tasks().find_map(|task| Some((task, next(task)?))) {
            Some((task, state)) => world.set_task(task, state),
            None => return view.tasks_on_node(&"w1".into()).filter(|task| task.is_up()).count(),
        }
    }
}

fn drained(mut world: Testbed) -> Testbed {
    world.edit_node("w1", |node| node.spec.availability = Availability::Drain);
    world
}

#[test]
fn a_drain_stops_half_of_the_replicas_or_the_parallelism_at_a_time() {
    for (replicas, parallelism, expected) in [
        (1, 1, &[0][..]),
        (2, 1, &[1, 0]),
        (3, 1, &[2, 1, 0]),
        (10, 1, &[5, 0]),
        (4, 3, &[1, 0]),
        (4, 0, &[0]),
    ] {
        let mut world = drained(web(replicas, |spec| spec.update.parallelism = parallelism));
        let round = |_| {
            let left = left(&mut world);
            world.agents();
            left
        };
        assert_eq!(Vec::from_iter(expected.iter().map(round)), expected, "{replicas} by {parallelism}");
    }
}

#[test]
fn a_drain_waits_five_minutes_for_a_replacement_and_a_shutdown_keeps_its_limit() {
    let mut shut_down = web(2, |_| ());
    let now = shut_down.now;
    shut_down.edit_node("w1", |node| (node.description.is_shutting_down, node.status.since) = (true, now));
    for (mut world, seconds) in [(drained(web(2, |_| ())), 300), (shut_down, 15)] {
        assert_eq!(left(&mut world), 1);
        world.now = Timestamp(now.0 + seconds * 1000 - 1);
        assert_eq!(left(&mut world), 1);
        world.now = Timestamp(now.0 + seconds * 1000);
        assert_eq!(left(&mut world), 0);
    }
}

#[test]
fn jobs_and_tasks_that_fit_nowhere_stop_at_once() {
    let job = web(2, |spec| spec.mode = Mode::ReplicatedJob { completions: 2, concurrent: 2 });
    assert_eq!(left(&mut drained(job)), 0);
    let mut full = web(2, |_| ());
    full.edit_node("w2", |node| node.spec.availability = Availability::Pause);
    assert_eq!(left(&mut drained(full)), 0);
}

/// Returns the number of replicas that serve, when the agents have done all but finish a start.
fn serving(world: &mut Testbed) -> usize {
    left(world);
    world.view().tasks().filter(|task| task.is_up()).count()
}

/// Returns the fewest replicas that serve until all changes are over.
fn fewest(mut world: Testbed) -> usize {
    let round = |_| {
        let serving = serving(&mut world);
        world.agents();
        serving
    };
    (0..20).map(round).min().unwrap()
}

/// Returns a service with six replicas, three each on `w1` and `w3`, and an empty `w2`.
fn spread() -> Testbed {
    let mut world = Testbed::new(&["w1", "w3"]);
    world.service(testing::service("web").replicas(6).build());
    world.settle(Duration::from_secs(60));
    world.node(testing::node("w2"));
    world
}

/// Begins an update without a trial. Its first new tasks are not prepared yet.
fn restart(world: &mut Testbed, parallelism: u64) {
    let spec = testing::service("web").replicas(6).with(|spec, task| {
        (task.force_update, spec.update.parallelism) = (1, parallelism);
    });
    world.service(spec.build());
    world.passes();
}

#[test]
fn an_update_and_a_drain_together_stop_no_more_than_one_of_them() {
    for drained_node in ["w1", "w3"] {
        for (parallelism, expected) in [(1, 3), (2, 3), (4, 2)] {
            let mut world = spread();
            restart(&mut world, parallelism);
            world.edit_node(drained_node, |node| node.spec.availability = Availability::Drain);
            world.passes();
            // The drain comes first, because its image is there.
            for task in world.view().tasks().filter(|task| task.origin.cause == Cause::NodeDrained) {
                world.set_task(task, TaskState::Ready);
            }
            assert!(fewest(world.clone()) >= expected, "{drained_node} by {parallelism}");
            world.settle(Duration::from_secs(60));
            assert_eq!(
                world.update_of(&world.view().services().next().unwrap().id),
                "completed: update completed"
            );
        }
    }
}

#[test]
fn an_update_waits_for_the_replacement_of_a_lost_task_but_not_for_a_failing_one() {
    for lost_node in ["w1", "w3"] {
        let mut world = spread();
        restart(&mut world, 1);
        world.set_state(lost_node, NodeState::Down);
        assert_eq!(serving(&mut world), 3, "{lost_node}");
        let starts = |task: &&Arc<Task>| task.desired_state == TaskState::Running && !task.node.is_empty();
        assert!(world.view().tasks().filter(starts).count() >= 9, "no lost task has waited for the budget");
    }
    let mut world = spread();
    restart(&mut world, 1);
    let view = world.view();
    world.set_task(view.tasks().find(|task| task.slot == 6).unwrap(), TaskState::Failed);
    let first = view.tasks().find(|task| task.slot == 1 && task.is_up()).unwrap();
    world.settle_now();
    assert!(world.view().task(&first.id).is_none_or(|task| !task.is_wanted()));
}

#[test]
fn a_replica_without_another_node_stops_after_the_others_serve_again() {
    let limited = || {
        let mut world =
            web(4, |spec| Arc::make_mut(&mut spec.task).resources.reservations.memory_bytes = 100);
        world.edit_node("w2", |node| node.description.resources.memory_bytes = 200);
        drained(world)
    };
    let mut world = limited();
    assert_eq!((left(&mut world), serving(&mut world)), (2, 2));
    world.agents();
    assert_eq!((left(&mut world), serving(&mut world)), (0, 2));

    let mut world = limited();
    assert_eq!(left(&mut world), 2);
    world.now = world.now.plus(DRAIN_PATIENCE);
    assert_eq!(left(&mut world), 0, "the drain keeps its limit");
}
