//! Jobs as users see them.

use std::time::Duration;

use swarm_types::service::rollout::Rollout;
use swarm_types::service::{Mode, ServiceSpec};
use swarm_types::task::policy::{RestartCondition, RestartPolicy};
use swarm_types::task::state::TaskState;
use swarm_types::testing::service;

use crate::service::rollout::{self, Since};
use crate::testbed::Testbed;

fn job(completions: u64, concurrent: u64) -> ServiceSpec {
    service("job").with(|spec, _| spec.mode = Mode::ReplicatedJob { completions, concurrent }).build()
}

/// Returns the number of running tasks, and of those that have completed.
fn counts(world: &Testbed) -> (usize, usize) {
    let view = world.view();
    let of = |state| view.tasks().filter(|task| task.status.state == state).count();
    (of(TaskState::Running), of(TaskState::Complete))
}

/// Completes all running tasks.
fn end(world: &mut Testbed, state: TaskState) {
    let running: Vec<_> =
        world.view().tasks().filter(|t| t.status.state == TaskState::Running).cloned().collect();
    running.iter().for_each(|task| world.set_task(task, state));
    world.settle_now();
}

#[test]
fn so_many_run_at_a_time_until_all_have_ended_well() {
    let mut world = Testbed::new(&["a", "b"]);
    world.service(job(5, 2));
    world.settle_now();
    let mut seen = vec![counts(&world)];
    for _ in 0..4 {
        end(&mut world, TaskState::Complete);
        seen.push(counts(&world));
    }
    assert_eq!(seen, [(2, 0), (2, 2), (1, 4), (0, 5), (0, 5)]);
}

#[test]
fn one_that_fails_is_tried_again() {
    let mut world = Testbed::new(&["a"]);
    world.service(job(1, 1));
    world.settle_now();
    end(&mut world, TaskState::Failed);
    world.settle(Duration::from_secs(10));
    assert_eq!(counts(&world), (1, 0));
    end(&mut world, TaskState::Complete);
    world.settle(Duration::from_secs(10));
    assert_eq!(counts(&world), (0, 1));
}

#[test]
fn one_that_may_not_be_tried_again_ends_the_job_without_it() {
    let mut world = Testbed::new(&["a"]);
    let mut spec = job(2, 1);
    let policy = RestartPolicy { condition: RestartCondition::None, ..RestartPolicy::default() };
    std::sync::Arc::make_mut(&mut spec.task).restart = policy;
    world.service(spec);
    world.settle_now();
    end(&mut world, TaskState::Failed);
    end(&mut world, TaskState::Complete);
    world.settle(Duration::from_secs(10));
    assert_eq!(counts(&world), (0, 1));
}

#[test]
fn an_update_begins_the_next_run() {
    let mut world = Testbed::new(&["a"]);
    world.service(job(2, 2));
    world.settle_now();
    end(&mut world, TaskState::Complete);
    assert_eq!(counts(&world), (0, 2));
    let again = job(2, 2);
    let mut again = again.clone();
    std::sync::Arc::make_mut(&mut again.task).force_update = 1;
    world.service(again);
    world.settle_now();
    assert_eq!(counts(&world), (2, 2), "what ended before stays in the history");
}

#[test]
fn a_global_job_that_a_shutdown_interrupts_is_repeated_on_that_node_unless_restarts_are_off() {
    for (condition, repeated) in [(RestartCondition::OnFailure, 1), (RestartCondition::None, 0)] {
        let mut world = Testbed::new(&["a", "b"]);
        let mut spec = service("job").with(|spec, _| spec.mode = Mode::GlobalJob).build();
        std::sync::Arc::make_mut(&mut spec.task).restart.condition = condition;
        let id = world.service(spec);
        let has_succeeded = |world: &Testbed| {
            let view = world.view();
            let job = view.service(&id).unwrap();
            let later = world.now.plus(Duration::from_secs(60));
            rollout::read(&view, job, Since::change_of(job), later).0 == Rollout::Succeeded
        };
        world.settle_now();
        world.edit_node("b", |node| node.description.is_shutting_down = true);
        world.settle_now();
        end(&mut world, TaskState::Complete);
        assert_eq!((counts(&world), has_succeeded(&world)), ((0, 1), false));
        world.edit_node("b", |node| node.description.is_shutting_down = false);
        world.settle_now();
        assert_eq!(counts(&world), (repeated, 1));
        end(&mut world, TaskState::Complete);
        assert_eq!((counts(&world), has_succeeded(&world)), ((0, 1 + repeated), repeated == 1));
    }
}

#[test]
fn a_global_job_runs_once_on_each_node_also_on_new_ones() {
    let mut world = Testbed::new(&["a", "b"]);
    world.service(service("job").with(|spec, _| spec.mode = Mode::GlobalJob).build());
    world.settle_now();
    end(&mut world, TaskState::Complete);
    assert_eq!(counts(&world), (0, 2));
    world.node(swarm_types::testing::node("c"));
    world.settle_now();
    assert_eq!(counts(&world), (1, 2));
}
