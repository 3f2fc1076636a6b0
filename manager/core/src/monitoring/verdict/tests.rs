use std::time::Duration;

use swarm_types::node::NodeState;
use swarm_types::task::Task;
use swarm_types::task::policy::{RestartCondition, RestartPolicy, UpdateOrder};
use swarm_types::task::state::TaskState;
use swarm_types::testing::{self, SpecBuilder};
use swarm_types::time::schedule::Schedule;

use super::*;
use crate::control;
use crate::testbed::Testbed;

fn web() -> SpecBuilder {
    testing::service("web")
}

fn start(spec: SpecBuilder) -> Testbed {
    let mut world = Testbed::new(&["w1", "w2"]);
    world.broken.push("bad".into());
    world.service(spec.build());
    pass(&mut world, 60);
    world
}

fn pass(world: &mut Testbed, seconds: u64) {
    world.settle(Duration::from_secs(seconds));
}

/// Returns the health with its cause, and the remedies. Checks that `why` has a failure only if there is a problem.
fn judged(world: &Testbed) -> (String, Vec<String>) {
    let view = world.view();
    let query = Query { view: &view, now: world.now, reported: &|_| None, problems: &[] };
    let service = view.service_by_name("web").unwrap();
    let (verdict, findings) = query.diagnose(service);
    let failures =
        query.service(service).into_iter().filter(|one| one.topic == crate::monitoring::why::Topic::Failed);
    assert!(verdict.problem.is_some() || failures.count() == 0, "{verdict:?}");
    let cause = verdict.problem.map(|problem| format!(": {}", problem.cause)).unwrap_or_default();
    let remedies = findings.into_iter().flat_map(|one| one.remedies).map(|one| one.to_string());
    (format!("{}{cause}", verdict.health.as_str()), remedies.collect())
}

#[track_caller]
fn assert_is(world: &Testbed, beginning: &str) {
    let (text, _) = judged(world);
    assert!(text.starts_with(beginning), "{text}");
}

/// Ends the running tasks.
fn end(world: &mut Testbed, state: TaskState) {
    for task in world.view().tasks().filter(|task| runs(task)) {
        let mut task = Task::clone(task);
        (task.status.state, task.status.applied_at, task.status.err) = (state, world.now, "boom".into());
        world.change(|draft| assert!(draft.put_task(task)));
    }
    world.settle_now();
}

fn until_running(world: &mut Testbed) {
    while !world.view().tasks().any(|task| runs(task)) {
        pass(world, 1);
    }
}

#[test]
fn one_failure_is_history_as_soon_as_the_next_task_runs() {
    let mut world = start(web().replicas(3));
    assert_is(&world, "healthy");
    end(&mut world, TaskState::Failed);
    assert_is(&world, "failed: web.1 failed and is restarted: boom");
    until_running(&mut world);
    assert_eq!(judged(&world), ("healthy".to_owned(), Vec::new()));
}

#[test]
fn the_long_life_before_the_first_failure_does_not_delay_the_recovery() {
    let mut world = start(web());
    pass(&mut world, 3600);
    for _ in 0..3 {
        end(&mut world, TaskState::Failed);
        until_running(&mut world);
    }
    assert_is(&world, "failed: web.1 keeps failing");
    pass(&mut world, 6);
    assert_is(&world, "healthy");
}

#[test]
fn a_crash_loop_is_a_problem_until_a_task_outlives_the_earlier_ones() {
    for (lifetime, proof) in [(1, 5), (30, 60)] {
        let mut world = Testbed::new(&["w1"]);
        world.service(web().build());
        for _ in 0..3 {
            until_running(&mut world);
            pass(&mut world, lifetime);
            end(&mut world, TaskState::Failed);
        }
        until_running(&mut world);
        pass(&mut world, proof - 2);
        assert_is(&world, "failed: web.1 keeps failing: boom");
        pass(&mut world, 8);
        assert_is(&world, "healthy");
    }
}

#[test]
fn a_crash_loop_begins_with_its_first_failure_even_after_that_has_left_the_history() {
    let mut world = start(web());
    pass(&mut world, 600);
    let first = world.now;
    for _ in 0..12 {
        until_running(&mut world);
        end(&mut world, TaskState::Failed);
    }
    let view = world.view();
    assert!(view.tasks().all(|task| task.status.applied_at != first));
    let query = Query { view: &view, now: world.now, reported: &|_| None, problems: &[] };
    let (verdict, _) = query.diagnose(view.service_by_name("web").unwrap());
    assert_eq!(verdict.problem.unwrap().since, first);
}

#[test]
fn exit_code_0_is_a_failure_only_directly_after_the_start_of_a_server() {
    let mut world = start(web());
    for _ in 0..4 {
        pass(&mut world, 60);
        end(&mut world, TaskState::Complete);
        assert_is(&world, "changing");
        until_running(&mut world);
    }
    end(&mut world, TaskState::Complete);
    assert_is(&world, "failed: web.1 exits with 0");
    let once =
        || web().restart(RestartPolicy { condition: RestartCondition::None, ..RestartPolicy::default() });
    for (state, expected) in
        [(TaskState::Complete, "healthy"), (TaskState::Failed, "failed: web.1 failed and will not")]
    {
        let mut world = start(once());
        end(&mut world, state);
        assert_is(&world, expected);
    }
}

#[test]
fn a_paused_update_has_its_remedy_until_it_is_fixed_or_rolled_back() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        for is_fixed in [true, false] {
            let spec = |image: &str| web().replicas(2).image(image).with(|spec, _| spec.update.order = order);
            let mut world = start(spec("one"));
            let id = world.service(spec("bad").build());
            pass(&mut world, 60);
            let (text, remedies) = judged(&world);
            assert!(text.starts_with("degraded: update paused"), "{text}");
            assert!(remedies[0].starts_with("swarmctl service rollback web"), "{remedies:?}");
            if is_fixed {
                world.service(spec("two").build());
            } else {
                let version = world.view().service(&id).unwrap().meta.version;
                world.change(|draft| control::service::rollback(draft, &id, version).unwrap());
            }
            assert!(judged(&world).1.iter().all(|one| !one.contains("rollback")));
            pass(&mut world, 20);
            assert_eq!(judged(&world), ("healthy".to_owned(), Vec::new()));
        }
    }
}

#[test]
fn a_new_task_may_wait_for_a_moment_but_not_one_whose_node_is_lost() {
    let mut world = start(web().constraint("node.hostname==w1"));
    world.set_state("w1", NodeState::Down);
    pass(&mut world, 1);
    assert_is(&world, "failed: web.1: no suitable node");
    let mut world = start(web().with(|_, task| task.placement.max_replicas_per_node = 1));
    world.service(web().replicas(3).with(|_, task| task.placement.max_replicas_per_node = 1).build());
    pass(&mut world, 5);
    assert_eq!(judged(&world), ("changing".to_owned(), Vec::new()));
    pass(&mut world, 6);
    assert_is(&world, "degraded: web.3: no suitable node");
}

#[test]
fn a_stopped_service_and_a_global_one_without_a_lost_node_are_healthy() {
    assert_is(&start(web().replicas(0)), "healthy");
    let mut world = start(web().global());
    world.set_state("w1", NodeState::Down);
    pass(&mut world, 600);
    assert_is(&world, "healthy");
}

#[test]
fn a_scheduled_run_that_gets_no_node_is_a_problem() {
    let schedule = swarm_types::job::schedule::JobSchedule::new(Schedule::parse("hourly").unwrap());
    let mut world = start(web().constraint("node.labels.disk==ssd").with(|spec, _| {
        spec.mode = Mode::ReplicatedJob { completions: 1, concurrent: 1 };
        spec.schedule = Some(Box::new(schedule));
    }));
    assert_is(&world, "healthy");
    pass(&mut world, 3000);
    assert_is(&world, "failed: web.1: no suitable node");
}

#[test]
fn an_unhealthy_task_does_not_make_its_service_healthy() {
    let mut world = start(web());
    let mut task = Task::clone(world.view().tasks().next().unwrap());
    task.status.unhealthy_since = world.now;
    world.change(|draft| assert!(draft.put_task(task)));
    assert_is(&world, "changing");
}

#[test]
fn a_lost_task_that_is_not_restarted_is_a_problem() {
    let mut world = start(web().with(|_, task| task.restart.condition = RestartCondition::None));
    world.set_state("w1", NodeState::Down);
    pass(&mut world, 600);
    assert_is(&world, "failed: web.1");
    // By then the managers have given the task up.
    pass(&mut world, 3 * 24 * 3600);
    assert_is(&world, "failed: web.1");
}
