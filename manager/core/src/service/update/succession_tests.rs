//! An update stops no task before its successor can start, and a task that has done its work has succeeded.

use std::time::Duration;

use swarm_types::network::endpoint::{Port, PublishMode};
use swarm_types::node::{Availability, NodeState};
use swarm_types::service::ServiceSpec;
use swarm_types::service::rollout::Rollout;
use swarm_types::task::TaskSpec;
use swarm_types::task::policy::{FailureAction, RestartCondition, UpdateOrder};
use swarm_types::task::reason::TaskReason;
use swarm_types::testing::{SpecBuilder, service};

use super::*;
use crate::service::rollout;
use crate::slot::state::{Slot, numbered};
use crate::testbed::Testbed;

const MINUTE: Duration = Duration::from_secs(60);

fn web(image: &str) -> SpecBuilder {
    service("web").replicas(3).image(image)
}

/// Returns the ids of the running tasks.
fn running(world: &Testbed, id: &ServiceId) -> Vec<swarm_types::id::TaskId> {
    world.view().tasks_of_service(id).filter(|t| crate::testbed::runs(t)).map(|t| t.id).collect()
}

#[test]
fn a_typo_in_the_image_stops_nothing() {
    for action in [FailureAction::Pause, FailureAction::Rollback, FailureAction::Continue] {
        for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
            for parallelism in [0, 1] {
                for global in [false, true] {
                    let spec = |image: &str| {
                        let spec = web(image).with(|s, _| {
                            (s.update.failure_action, s.update.order) = (action, order);
                            s.update.parallelism = parallelism;
                        });
                        if global { spec.global().build() } else { spec.build() }
                    };
                    let mut world = Testbed::new(&["w1", "w2", "w3"]);
                    let id = world.service(spec("a"));
                    world.settle(MINUTE);
                    let before = running(&world, &id);
                    assert_eq!(before.len(), 3);
                    world.broken.push("typo".into());
                    world.service(spec("typo"));
                    world.settle(MINUTE);
                    assert_eq!(running(&world, &id), before, "{action:?} {order:?}: {}", world.tasks(&id));
                    let state = world.view().service(&id).unwrap().update_status().unwrap().state;
                    let expected = match action {
                        FailureAction::Pause => UpdateState::Paused,
                        FailureAction::Rollback => UpdateState::RollbackCompleted,
                        FailureAction::Continue => UpdateState::Updating,
                    };
                    assert_eq!(state, expected);
                    world.service(spec("b"));
                    world.settle(MINUTE);
                    assert_eq!(world.running(&id, "b"), 3, "{}", world.tasks(&id));
                    assert_eq!(world.update_of(&id), "completed: update completed");
                }
            }
        }
    }
}

/// With the action `continue`, each slot gets its turn, and a new try waits for the restart delay.
#[test]
fn a_template_that_cannot_start_is_tried_in_all_slots_without_haste() {
    let mut world = Testbed::new(&["w1"]);
    let spec =
        |image: &str| web(image).with(|s, _| s.update.failure_action = FailureAction::Continue).build();
    let id = world.service(spec("a"));
    world.settle(MINUTE);
    world.broken.push("typo".into());
    world.service(spec("typo"));
    world.settle(Duration::from_secs(16));
    let tried = |slot| {
        let slot = Slot::read(&world.view(), &id, numbered(slot));
        slot.tasks.iter().filter(|t| t.spec.container.image == "typo").count()
    };
    assert_eq!((1..=3).map(tried).collect::<Vec<_>>(), [2, 1, 1]);
}

type Change = Box<dyn Fn(&mut ServiceSpec, &mut TaskSpec)>;

#[test]
fn a_task_takes_over_the_place_of_its_predecessor_when_it_is_prepared() {
    use TaskState::{Assigned, Ready, Running, Shutdown};
    let port = Port { published: 80, target: 80, mode: PublishMode::Host, ..Port::default() };
    let all = Testbed::new(&["w1"]).view().node(&"w1".into()).unwrap().description.resources;
    let needs: [(&str, Change); 3] = [
        ("a host port", Box::new(move |s, _| s.endpoint.ports = vec![port])),
        ("all memory", Box::new(move |_, t| t.resources.reservations = all)),
        ("the only replica of a node", Box::new(|_, t| t.placement.max_replicas_per_node = 1)),
    ];
    for (what, needs) in &needs {
        for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
            let spec = |image: &str| {
                let spec = service("web").replicas(2).image(image);
                spec.with(|s, t| {
                    s.update.order = order;
                    needs(s, t);
                })
                .build()
            };
            let mut world = Testbed::new(&["w1", "w2"]);
            let ingress = crate::allocator::subnet::ingress(&world.view(), "c".into()).unwrap();
            world.change(|draft| assert!(draft.put_network(ingress)));
            let id = world.service(spec("a"));
            world.settle(MINUTE);
            world.service(spec("b"));
            world.passes();
            let first = |world: &Testbed| -> Vec<(String, TaskState, TaskState)> {
                let slot = Slot::read(&world.view(), &id, numbered(1));
                let facts = |t: &Arc<Task>| (t.spec.container.image.clone(), t.desired_state, t.status.state);
                slot.tasks.iter().map(facts).collect()
            };
            let (a, b) = ("a".to_owned(), "b".to_owned());
            let prepared = [(a.clone(), Running, Running), (b.clone(), Ready, Assigned)];
            assert_eq!(first(&world), prepared, "{what} {order:?}");
            world.agents();
            world.passes();
            let leaving = [(a, Shutdown, Running), (b, Ready, Ready)];
            assert_eq!(first(&world), leaving, "{what} {order:?}");
            world.settle(MINUTE);
            assert_eq!(world.running(&id, "b"), 2, "{what} {order:?}: {}", world.tasks(&id));
            assert_eq!(world.spread(&id), "w1:1 w2:1");
            assert_eq!(world.update_of(&id), "completed: update completed");
        }
    }
}

#[test]
fn without_room_for_the_new_template_the_old_tasks_stay() {
    let all = Testbed::new(&["w1"]).view().node(&"w1".into()).unwrap().description.resources;
    let spec = |image: &str, part: u64| {
        web(image).with(|_, t| t.resources.reservations.memory_bytes = all.memory_bytes / part).build()
    };
    let mut world = Testbed::new(&["w1"]);
    let id = world.service(spec("a", 3));
    world.settle(MINUTE);
    assert_eq!(world.running(&id, "a"), 3);
    world.service(spec("b", 1));
    world.settle(MINUTE);
    assert_eq!(world.running(&id, "a"), 3, "{}", world.tasks(&id));
    assert_eq!(world.update_of(&id), "paused: update paused due to no suitable node (1 insufficient memory)");
}

#[test]
fn updates_keep_the_tasks_spread() {
    for parallelism in [0, 1, 2] {
        let spec = |image: &str| {
            service("web").replicas(8).image(image).with(|s, _| s.update.parallelism = parallelism).build()
        };
        let mut world = Testbed::new(&["w1", "w2"]);
        let id = world.service(spec("a"));
        world.settle(MINUTE);
        world.node(swarm_types::testing::node("w3"));
        world.node(swarm_types::testing::node("w4"));
        world.service(spec("b"));
        world.settle(10 * MINUTE);
        assert_eq!(world.spread(&id), "w1:2 w2:2 w3:2 w4:2", "{parallelism}");
    }
}

/// Regression: the update of a migration was paused or rolled back, because its task had ended, and a global service got
/// its new version on one node only.
#[test]
fn a_task_that_has_done_its_work_has_succeeded() {
    for global in [false, true] {
        for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
            let spec = |image: &str| {
                let spec = web(image).with(|s, t| {
                    (s.update.failure_action, s.update.order) = (FailureAction::Rollback, order);
                    t.restart.condition = RestartCondition::OnFailure;
                });
                if global { spec.global().build() } else { spec.build() }
            };
            let mut world = Testbed::new(&["w1", "w2", "w3"]);
            let id = world.service(spec("a"));
            let finish = |world: &mut Testbed| {
                for _ in 0..10 {
                    world.settle(Duration::from_secs(1));
                    let view = world.view();
                    let ended: Vec<_> =
                        view.tasks_of_service(&id).filter(|t| crate::testbed::runs(t)).collect();
                    ended.into_iter().for_each(|task| world.set_task(task, TaskState::Complete));
                }
            };
            finish(&mut world);
            world.service(spec("b"));
            finish(&mut world);
            let done = |image: &str| {
                let view = world.view();
                let complete =
                    |t: &&Arc<Task>| t.status.state == TaskState::Complete && t.spec.container.image == image;
                view.tasks_of_service(&id).filter(complete).count()
            };
            assert_eq!((done("a"), done("b")), (3, 3), "global: {global}, {order:?}");
            assert_eq!(world.update_of(&id), "completed: update completed");
        }
    }
}

/// The agents report one task at a time, so that the slots of a batch are in different steps.
#[test]
fn updates_keep_the_spread_in_either_order() {
    let all = ["w1", "w2", "w3"];
    for (nodes, each) in [(2, 1), (2, 2), (3, 1), (3, 3)] {
        for order in [UpdateOrder::StartFirst, UpdateOrder::StopFirst] {
            for parallelism in [0, 1, 2, 3] {
                let spec = |image: &str| {
                    let spec = web(image).replicas(nodes as u64 * each);
                    let policy = (order, parallelism, Duration::ZERO);
                    spec.with(|s, _| (s.update.order, s.update.parallelism, s.update.monitor) = policy)
                        .build()
                };
                let mut world = Testbed::new(&all[..nodes]);
                let id = world.service(spec("a"));
                world.settle(MINUTE);
                let even = world.spread(&id);
                for image in ["b", "c", "d"] {
                    world.service(spec(image));
                    while report_one(&mut world) {}
                    world.settle(10 * MINUTE);
                    assert_eq!(world.running(&id, image) as u64, nodes as u64 * each);
                    assert_eq!(world.spread(&id), even, "{order:?}, {parallelism} at a time, image {image}");
                }
            }
        }
    }
}

/// Lets one task reach its desired state. False if all have.
fn report_one(world: &mut Testbed) -> bool {
    world.passes();
    let view = world.view();
    let is_behind = |task: &&Arc<Task>| task.is_live() && task.status.state < task.desired_state;
    let Some(task) =
        view.tasks().filter(is_behind).min_by_key(|task| (task.desired_state == TaskState::Running, task.id))
    else {
        return false;
    };
    world.set_task(task, task.desired_state.min(TaskState::Shutdown));
    true
}

#[test]
fn a_node_that_returns_during_a_stop_first_update_runs_one_task_of_the_slot() {
    for is_global in [false, true] {
        let spec =
            |image| if is_global { web(image).global().build() } else { web(image).replicas(1).build() };
        let mut world = Testbed::new(&["w1"]);
        let id = world.service(spec("a"));
        world.settle(MINUTE);
        if !is_global {
            world.service(spec("b"));
            world.passes();
        }
        world.set_state("w1", NodeState::Down);
        world.passes();
        world.set_state("w1", NodeState::Ready);
        if is_global {
            world.service(spec("b"));
        }
        for _ in 0..20 {
            world.passes();
            let may_run =
                |task: &&Arc<Task>| task.desired_state == TaskState::Running && !task.node.is_empty();
            assert!(world.view().tasks().filter(may_run).count() <= 1, "{}", world.tasks(&id));
            world.agents();
            world.now = world.now.plus(Duration::from_millis(500));
        }
        assert_eq!(world.running(&id, "b"), 1, "{}", world.tasks(&id));
    }
}

#[test]
fn a_repair_that_has_waited_for_its_host_port_uses_the_parallelism() {
    let port = Port { published: 80, target: 80, mode: PublishMode::Host, ..Port::default() };
    let proxy = |image| web(image).global().with(|spec, _| spec.endpoint.ports = vec![port]).build();
    let mut world = Testbed::new(&["w1", "w2", "w3"]);
    let ingress = crate::allocator::subnet::ingress(&world.view(), "c".into()).unwrap();
    world.change(|draft| assert!(draft.put_network(ingress)));
    world.crashing.extend(["b".into(), "c".into()]);
    let id = world.service(proxy("a"));
    world.settle(MINUTE);
    for image in ["b", "c"] {
        world.service(proxy(image));
        world.settle(MINUTE);
        assert_eq!(world.running(&id, "a"), 2, "after {image}: {}", world.tasks(&id));
        // These tasks fail at once. One that took a second would let the update stop the task in a second slot.
        let view = world.view();
        let tried = view.tasks().filter(|task| task.spec.container.image == image).map(|task| task.node);
        assert_eq!(tried.collect::<BTreeSet<_>>().len(), 1, "nodes with tasks of {image}");
    }
}

#[test]
fn an_update_takes_over_the_replacement_of_a_task_whose_node_has_returned() {
    let mut world = Testbed::new(&["w1"]);
    let id = world.service(web("a").replicas(1).build());
    world.settle(MINUTE);
    let before = running(&world, &id);
    world.edit_node("w1", |node| node.spec.availability = Availability::Pause);
    world.set_state("w1", NodeState::Down);
    world.service(web("b").replicas(1).build());
    world.settle(MINUTE);
    assert_eq!(world.update_of(&id), "updating: update in progress", "{}", world.tasks(&id));
    world.set_state("w1", NodeState::Ready);
    world.settle(MINUTE);
    assert_eq!(world.view().task(&before[0]).unwrap().status.reason, TaskReason::Other);
    assert!(world.update_of(&id).starts_with("paused: update paused due to no suitable node"));
    assert_eq!(running(&world, &id), before);
}

/// Returns a service with a task on each of two nodes, whose update has found the first down and the second paused.
fn paused_while_a_node_is_down() -> (Testbed, ServiceId) {
    let spec = |image| web(image).replicas(2).with(|spec, _| spec.update.parallelism = 0).build();
    let mut world = Testbed::new(&["w1", "w2"]);
    let id = world.service(spec("a"));
    world.settle(MINUTE);
    world.edit_node("w2", |node| node.spec.availability = Availability::Pause);
    world.set_state("w1", NodeState::Down);
    world.settle(MINUTE);
    world.service(spec("b"));
    world.settle(MINUTE);
    assert!(world.update_of(&id).starts_with("paused: update paused due to no suitable node"));
    (world, id)
}

#[test]
fn a_pause_withdraws_a_successor_that_the_same_step_has_created() {
    let (mut world, id) = paused_while_a_node_is_down();
    world.set_state("w1", NodeState::Ready);
    world.settle(MINUTE);
    let wanted = world.view().tasks_of_service(&id).filter(|task| task.is_wanted()).count();
    assert_eq!((wanted, world.running(&id, "a")), (2, 2), "{}", world.tasks(&id));
}

#[test]
fn a_lost_task_is_replaced_after_a_pause_has_withdrawn_its_successor() {
    let (mut world, id) = paused_while_a_node_is_down();
    world.edit_node("w2", |node| node.spec.availability = Availability::Active);
    world.settle(MINUTE);
    let view = world.view();
    let on_w2 = view.tasks_on_node(&"w2".into()).filter(|task| crate::testbed::runs(task));
    let images: Vec<_> = on_w2.map(|task| task.spec.container.image.as_str()).collect();
    assert_eq!(images, ["a", "a"], "{}", world.tasks(&id));
}

#[test]
fn a_global_successor_waits_for_its_paused_node() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let agent = |image| web(image).global().with(|spec, _| spec.update.parallelism = 0).build();
    let id = world.service(agent("a"));
    world.settle(MINUTE);
    // With small plans, the node is paused before the scheduler has seen the successor.
    world.room = 1;
    world.service(agent("b"));
    while world.view().tasks_on_node(&"w1".into()).count() == 1 {
        assert!(world.pass(), "{}", world.tasks(&id));
    }
    world.edit_node("w1", |node| node.spec.availability = Availability::Pause);
    world.settle(MINUTE);
    assert_eq!(world.update_of(&id), "updating: update in progress", "{}", world.tasks(&id));
    assert_eq!((world.running(&id, "a"), world.running(&id, "b")), (1, 1));
    let view = world.view();
    let service = view.service(&id).unwrap();
    let (result, _) = rollout::read(&view, service, rollout::Since::change_of(service), world.now);
    assert!(matches!(result, Rollout::Failed(_)), "a client that waits gets a result: {result:?}");
    world.edit_node("w1", |node| node.spec.availability = Availability::Active);
    world.settle(MINUTE);
    assert_eq!(world.update_of(&id), "completed: update completed", "{}", world.tasks(&id));
    assert_eq!(world.running(&id, "b"), 2);
}
