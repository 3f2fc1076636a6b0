use swarm_types::id::ServiceId;
use swarm_types::node::Availability;
use swarm_types::service::ServiceSpec;
use swarm_types::task::placement::Constraint;
use swarm_types::task::policy::RestartCondition;
use swarm_types::task::state::TaskState;
use swarm_types::testing;

use super::*;
use crate::control;
use crate::testbed::Testbed;

const SECOND: Duration = Duration::from_secs(1);

fn rollout(world: &Testbed, id: &ServiceId) -> Rollout {
    let view = world.view();
    let service = view.service(id).unwrap();
    read(&view, service, Since::change_of(service), world.now).0
}

/// Reads the result after every commit, as a client that waits does, and returns the first final one with its time in seconds.
fn wait(world: &mut Testbed, id: &ServiceId) -> (&'static str, u64) {
    let began = world.now;
    for _ in 0..1000 {
        let seconds = world.now.since(began).as_secs();
        match rollout(world, id) {
            Rollout::InProgress => {}
            Rollout::Succeeded => return ("succeeded", seconds),
            Rollout::Failed(failure) => return (failure.cause.as_str(), seconds),
        }
        if !world.pass() && !world.agents() {
            world.now = world.now.plus(SECOND);
        }
    }
    panic!("no result:\n{}", world.tasks(id));
}

fn web(image: &str, action: FailureAction) -> ServiceSpec {
    let mut spec = testing::service("web").replicas(3).image(image).build();
    spec.update.failure_action = action;
    spec
}

fn running() -> (Testbed, ServiceId) {
    let mut world = Testbed::new(&["w1", "w2"]);
    world.broken.push("typo".into());
    let id = world.service(web("image:1", FailureAction::Pause));
    assert_eq!(wait(&mut world, &id), ("succeeded", 5));
    (world, id)
}

#[test]
fn an_update_succeeds_when_its_status_is_completed() {
    let (mut world, id) = running();
    world.service(web("image:2", FailureAction::Pause));
    assert_eq!(wait(&mut world, &id).0, "succeeded");
    assert_eq!(
        (world.running(&id, "image:2"), world.update_of(&id)),
        (3, "completed: update completed".into())
    );
}

#[test]
fn a_failed_update_has_the_result_of_its_failure_action() {
    let cases = [
        (FailureAction::Pause, 0, "paused"),
        (FailureAction::Rollback, 0, "rolled_back"),
        // The first slot fails three times before the last one has its turn.
        (FailureAction::Rollback, 700, "rolled_back"),
        (FailureAction::Continue, 0, "tasks_fail"),
    ];
    for (action, permille, expected) in cases {
        let (mut world, id) = running();
        let mut spec = web("typo", action);
        spec.update.max_failure_permille = permille;
        world.service(spec);
        assert_eq!(wait(&mut world, &id).0, expected, "{action:?} {permille}");
        assert_eq!(world.running(&id, "image:1"), 3);
        let Rollout::Failed(failure) = rollout(&world, &id) else { panic!("the result has changed") };
        assert_eq!(world.view().task(&failure.task).unwrap().spec.container.image, "typo");
    }
}

#[test]
fn a_change_after_an_automatic_rollback_has_its_own_result() {
    let (mut world, id) = running();
    world.service(web("typo", FailureAction::Rollback));
    assert_eq!(wait(&mut world, &id).0, "rolled_back");
    let service = world.view().service(&id).unwrap().clone();
    let version = service.meta.version;
    world.change(|draft| control::service::update(draft, &id, version, service.spec.clone()).unwrap());
    assert_eq!((wait(&mut world, &id).0, world.update_of(&id)), ("succeeded", "none".into()));
}

#[test]
fn a_rollback_by_a_user_succeeds() {
    let (mut world, id) = running();
    world.service(web("typo", FailureAction::Pause));
    assert_eq!(wait(&mut world, &id).0, "paused");
    let version = world.view().service(&id).unwrap().meta.version;
    world.change(|draft| control::service::rollback(draft, &id, version).unwrap());
    assert_eq!(wait(&mut world, &id).0, "succeeded");
}

#[test]
fn a_new_service_fails_when_its_tasks_do_or_find_no_node() {
    let mut world = Testbed::new(&["w1"]);
    world.broken.push("typo".into());
    let id = world.service(testing::service("again").image("typo").build());
    assert_eq!(wait(&mut world, &id).0, "tasks_fail");
    let once = testing::service("once")
        .image("typo")
        .with(|_, task| task.restart.condition = RestartCondition::None);
    let id = world.service(once.build());
    assert_eq!(wait(&mut world, &id), ("not_restarted", 0));
    let nowhere = vec![Constraint::parse("node.hostname==w9").unwrap()];
    let id =
        world.service(testing::service("lost").with(|_, task| task.placement.constraints = nowhere).build());
    assert_eq!(wait(&mut world, &id), ("no_node", 10));
}

#[test]
fn a_program_that_is_restarted_once_a_day_is_not_waited_for() {
    let mut world = Testbed::new(&["w1"]);
    for (image, end, expected) in [
        ("image:1", TaskState::Complete, "succeeded"),
        ("image:2", TaskState::Complete, "succeeded"),
        ("image:3", TaskState::Failed, "paused"),
    ] {
        let daily =
            testing::service("dump").image(image).with(|_, task| task.restart.delay = 86_400 * SECOND);
        let id = world.service(daily.build());
        world.settle(SECOND);
        let task =
            world.view().tasks().find(|task| task.status.state == TaskState::Running).cloned().unwrap();
        assert_eq!(task.spec.container.image, image);
        world.set_task(&task, end);
        world.settle(SECOND);
        assert_eq!(wait(&mut world, &id), (expected, 0), "{image}");
    }
}

#[test]
fn an_automatic_rollback_is_reported_even_if_tasks_are_not_restarted() {
    let once = |image: &str| {
        let mut spec = web(image, FailureAction::Rollback);
        Arc::make_mut(&mut spec.task).restart.condition = RestartCondition::None;
        spec
    };
    let mut world = Testbed::new(&["w1", "w2"]);
    world.crashing.push("crash".into());
    let id = world.service(once("image:1"));
    assert_eq!(wait(&mut world, &id).0, "succeeded");
    world.service(once("crash"));
    assert_eq!((wait(&mut world, &id).0, world.running(&id, "image:1")), ("rolled_back", 3));
}

/// The successors from the failed update are the youngest tasks of their slots: one was rejected, the others were stopped.
#[test]
fn tasks_that_outlive_a_reverted_update_decide_the_result_and_do_not_run_again() {
    let once = |image: &str| {
        let mut spec = web(image, FailureAction::Pause);
        spec.update.parallelism = 0;
        Arc::make_mut(&mut spec.task).restart.condition = RestartCondition::None;
        spec
    };
    let ends = [
        (Some(TaskState::Failed), "not_restarted"),
        (Some(TaskState::Complete), "succeeded"),
        (None, "not_restarted"),
    ];
    for (end, expected) in ends {
        let mut world = Testbed::new(&["w1"]);
        let id = world.service(once("image:1"));
        assert_eq!(wait(&mut world, &id).0, "succeeded");
        let originals: Vec<_> = world.view().tasks().cloned().collect();
        world.service(once("typo"));
        world.passes();
        let successor = world.view().tasks().find(|task| !task.relieves.is_empty()).cloned().unwrap();
        world.set_task(&successor, TaskState::Rejected);
        assert_eq!(wait(&mut world, &id).0, "paused");
        world.service(once("image:1"));
        world.settle(SECOND);
        assert_eq!((wait(&mut world, &id).0, world.view().tasks().count()), ("succeeded", 6));

        match end {
            Some(state) => originals.iter().for_each(|task| world.set_task(task, state)),
            None => world.edit_node("w1", |node| node.spec.availability = Availability::Drain),
        }
        world.settle(SECOND);
        assert_eq!(wait(&mut world, &id).0, expected, "{end:?}");
        world.loops = crate::testbed::Loops::restore(&world.view());
        assert!(!world.pass(), "a new leader plans after {end:?}:\n{}", world.last_plan);
    }
}

#[test]
fn a_global_service_does_not_succeed_before_it_has_its_tasks() {
    let mut world = Testbed::new(&["w1"]);
    let spec = testing::service("agent").global().with(|spec, _| spec.update.monitor = SECOND / 10);
    let id = world.service(spec.build());
    world.now = world.now.plus(SECOND);
    assert_eq!(rollout(&world, &id), Rollout::InProgress);
    assert_eq!(wait(&mut world, &id).0, "succeeded");
}

#[test]
fn a_global_update_with_a_paused_node_and_a_pending_task_has_a_result() {
    let mut world = Testbed::new(&["w1", "w2", "w3"]);
    let agent = |image| {
        testing::service("agent").global().image(image).with(|spec, _| spec.update.parallelism = 0).build()
    };
    let id = world.service(agent("image:1"));
    assert_eq!(wait(&mut world, &id).0, "succeeded");
    world.edit_node("w1", |node| node.spec.availability = Availability::Pause);
    let task = world.view().tasks_on_node(&"w2".into()).next().cloned().unwrap();
    world.set_task(&task, TaskState::Failed);
    world.edit_node("w2", |node| node.description.resources.memory_bytes = 1);
    let mut spec = agent("image:2");
    Arc::make_mut(&mut spec.task).resources.reservations.memory_bytes = 1 << 20;
    world.service(spec);
    assert_eq!(wait(&mut world, &id).0, "no_node", "{}", world.tasks(&id));
    assert_eq!(world.update_of(&id), "updating: update in progress");
    assert_eq!((world.running(&id, "image:1"), world.running(&id, "image:2")), (1, 1));
}

#[test]
fn tasks_that_keep_completing_are_a_result_without_a_task_history() {
    let mut world = Testbed::new(&["w1"]);
    let mut cluster = swarm_types::cluster::Cluster::default();
    cluster.spec.task_history_limit = 0;
    world.change(|draft| assert!(draft.put_cluster(cluster)));
    let id = world.service(web("once", FailureAction::Pause));
    for _ in 0..4 {
        world.settle(6 * SECOND);
        for task in world.view().tasks().filter(|task| task.status.state == TaskState::Running) {
            world.set_task(task, TaskState::Complete);
        }
    }
    world.settle(SECOND);
    assert!(matches!(rollout(&world, &id), Rollout::Failed(failure) if failure.cause == Cause::TasksEnd));
}
