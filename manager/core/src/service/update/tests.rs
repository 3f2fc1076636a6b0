//! Updates that supersede one another, are rolled back early, or lose two tasks of a slot at once.

use std::time::Duration;

use swarm_types::network::endpoint::Port;
use swarm_types::node::Availability;
use swarm_types::service::{Mode, ServiceSpec};
use swarm_types::task::policy::{FailureAction, UpdatePolicy};
use swarm_types::task::policy::{RestartCondition, UpdateOrder};
use swarm_types::testing::service;

use super::*;
use crate::slot::state::{Slot, numbered};
use crate::testbed::Testbed;

const MINUTE: Duration = Duration::from_secs(60);

fn spec(image: &str, change: impl FnOnce(&mut ServiceSpec)) -> ServiceSpec {
    let start_first = |s: &mut ServiceSpec| {
        s.update.order = UpdateOrder::StartFirst;
        s.update.monitor = Duration::from_secs(1);
        change(s);
    };
    service("web").replicas(2).image(image).with(|s, _| start_first(s)).build()
}

/// Returns the images of each slot's wanted tasks: `1: a b`.
fn slots(world: &Testbed, id: &ServiceId) -> Vec<String> {
    let images = |n: u64| {
        let slot = Slot::read(&world.view(), id, numbered(n));
        slot.wanted().map(|t| t.spec.container.image.clone()).collect::<Vec<_>>().join(" ")
    };
    (1..=2).map(|n| format!("{n}: {}", images(n))).collect()
}

/// Regression: each update found a starting task of the one before, and left it behind.
#[test]
fn start_first_updates_that_overtake_one_another_leave_nothing_behind() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let id = world.service(spec("a", |s| s.update.parallelism = 0));
    world.settle(MINUTE);
    for image in ["b", "c", "d"] {
        world.service(spec(image, |s| s.update.parallelism = 0));
        world.passes();
        // The running task stays until the newest one runs.
        assert_eq!(slots(&world, &id), [format!("1: a {image}"), format!("2: a {image}")]);
    }
    world.settle(MINUTE);
    assert_eq!(slots(&world, &id), ["1: d", "2: d"]);
    assert_eq!(world.update_of(&id), "completed: update completed");
}

/// Regression: the old task was stopped for a successor that the reaper deleted in the same plan.
#[test]
fn a_successor_that_completes_after_it_was_withdrawn_stops_no_task() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let once = |image: &str| {
        let mut spec = spec(image, |_| ());
        Arc::make_mut(&mut spec.task).restart.condition = RestartCondition::OnFailure;
        spec
    };
    let id = world.service(once("a"));
    world.settle(MINUTE);
    world.service(once("b"));
    world.passes();
    let view = world.view();
    let mut new = Task::clone(view.tasks_of_service(&id).find(|t| t.spec.container.image == "b").unwrap());
    (new.desired_state, new.status.state) = (TaskState::Remove, TaskState::Complete);
    world.change(|draft| assert!(draft.put_task(new)));
    world.passes();
    assert_eq!(slots(&world, &id), ["1: a b", "2: a"]);
}

/// Regression: the stopped task of the update counted as the last one of a slot that is not refilled, although the
/// original task still fills it.
#[test]
fn an_update_that_is_taken_back_in_time_ends_even_if_nothing_is_restarted() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let never = |image: &str| {
        let mut spec = spec(image, |_| ());
        Arc::make_mut(&mut spec.task).restart.condition = RestartCondition::None;
        spec
    };
    let id = world.service(never("a"));
    world.settle(MINUTE);
    let before: Vec<_> = world.view().tasks_of_service(&id).map(|t| t.id).collect();
    world.service(never("b"));
    world.passes();
    assert_eq!(slots(&world, &id), ["1: a b", "2: a"]);
    world.service(never("a"));
    world.settle(MINUTE);
    assert_eq!(slots(&world, &id), ["1: a", "2: a"]);
    assert_eq!(world.update_of(&id), "completed: update completed");
    let view = world.view();
    assert!(before.iter().all(|id| view.task(id).is_some_and(|t| t.is_wanted())), "they were never stopped");
}

/// Regression: both tasks were replaced, and two tasks filled the slot forever.
#[test]
fn an_old_and_a_new_task_that_end_at_once_get_one_successor() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let goes_on = |s: &mut ServiceSpec| s.update.failure_action = FailureAction::Continue;
    let id = world.service(spec("a", goes_on));
    world.settle(MINUTE);
    world.service(spec("b", goes_on));
    world.passes();
    assert_eq!(slots(&world, &id), ["1: a b", "2: a"]);
    let both: Vec<_> = Slot::read(&world.view(), &id, numbered(1)).wanted().cloned().collect();
    world.change(|draft| {
        for task in &both {
            let mut task = Task::clone(task);
            task.status.state = TaskState::Failed;
            draft.put_task(task);
        }
    });
    world.settle(MINUTE);
    assert_eq!(slots(&world, &id), ["1: b", "2: b"]);
}

/// Regression: the service was scaled down in the store, but the orchestrator had not removed the slots yet, and the
/// update created a new task in one of them.
#[test]
fn slots_that_are_about_to_be_given_up_are_not_filled_anew() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let once = |image: &str, replicas| {
        let mut spec = spec(image, |s| s.mode = Mode::Replicated { replicas });
        Arc::make_mut(&mut spec.task).restart.condition = RestartCondition::None;
        spec
    };
    let id = world.service(once("a", 5));
    world.settle(MINUTE);
    world.change(|draft| {
        let tasks: Vec<_> = draft.tasks_of_service(&id).cloned().collect();
        for task in tasks {
            let mut task = Task::clone(&task);
            task.status.state = TaskState::Failed;
            draft.put_task(task);
        }
    });
    world.settle(MINUTE);
    let spec = once("b", 2);
    let stored = world.view().service(&id).unwrap().clone();
    let next = stored.spec_version + 1;
    let mut service = Service { spec, spec_version: next, ..Service::clone(&stored) };
    service.releases.current.number = next;
    let progress = Progress::read(&world.view(), &service, Timestamp(1), Timestamp(1));
    assert_eq!((progress.outdated.len(), progress.is_done()), (0, false));
    world.service(once("b", 2));
    world.settle(MINUTE);
    assert_eq!(slots(&world, &id), ["1: b", "2: b"]);
}

#[test]
fn an_update_is_not_done_while_slots_are_missing() {
    let mut world = Testbed::new(&["w1"]);
    let id = world.service(service("web").replicas(1).build());
    world.settle(MINUTE);
    let mut service = Service::clone(world.view().service(&id).unwrap());
    let is_done =
        |service: &Service| Progress::read(&world.view(), service, Timestamp(1), world.now).is_done();
    assert!(is_done(&service));
    service.spec.mode = Mode::Replicated { replicas: 2 };
    assert!(!is_done(&service));
}

fn stop_first(image: &str, change: impl FnOnce(&mut ServiceSpec)) -> ServiceSpec {
    spec(image, |s| {
        s.update.order = UpdateOrder::StopFirst;
        change(s);
    })
}

/// Regression: the store contains ASSIGNED until a task runs, although its program may already be running: two tasks
/// wrote to one disk.
#[test]
fn a_task_that_may_run_already_is_waited_for() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let id = world.service(stop_first("a", |_| ()));
    world.passes();
    world.service(stop_first("b", |_| ()));
    world.passes();
    assert_eq!(slots(&world, &id), ["1: b", "2: b"], "no pace for what does not run");
    let view = world.view();
    let desired: Vec<_> =
        view.tasks_of_service(&id).filter(|t| t.is_wanted()).map(|t| t.desired_state).collect();
    assert_eq!(desired, [TaskState::Ready; 2]);
    world.settle(MINUTE);
    assert_eq!(world.running(&id, "b"), 2);
}

#[test]
fn a_replica_without_room_holds_no_other_up() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        let mut world = Testbed::new(&["w1", "w2", "w3"]);
        let three_fit = |image: &str| {
            let mut spec = spec(image, |s| {
                s.mode = Mode::Replicated { replicas: 4 };
                s.update.order = order;
            });
            Arc::make_mut(&mut spec.task).placement.max_replicas_per_node = 1;
            spec
        };
        let id = world.service(three_fit("a"));
        world.settle(MINUTE);
        assert_eq!(world.running(&id, "a"), 3);
        world.service(three_fit("b"));
        world.settle(MINUTE);
        if order == UpdateOrder::StopFirst {
            assert_eq!(world.running(&id, "b"), 3, "{}", world.tasks(&id));
        }
        assert_eq!(world.running(&id, "a") + world.running(&id, "b"), 3);
    }
}

#[test]
fn who_ends_after_it_was_watched_is_no_failure_of_the_update() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let slow = |image: &str| stop_first(image, |s| s.update.delay = MINUTE);
    let id = world.service(slow("a"));
    world.settle(MINUTE);
    for (after, state) in [(30, "updating: update in progress"), (0, "paused: update paused due to failure")]
    {
        let image = format!("b{after}");
        world.service(slow(&image));
        world.settle(Duration::from_secs(after));
        let first = Slot::read(&world.view(), &id, numbered(1)).wanted().next().cloned().unwrap();
        assert_eq!((first.spec.container.image.as_str(), first.status.state), (&*image, TaskState::Running));
        world.set_task(&first, TaskState::Complete);
        world.settle(Duration::from_secs(1));
        assert!(world.update_of(&id).starts_with(state), "{after}: {}", world.update_of(&id));
    }
}

#[test]
fn a_pause_leaves_what_is_known_to_be_good() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let id = world.service(spec("a", |_| ()));
    world.settle(MINUTE);
    world.service(spec("b", |s| s.update.parallelism = 2));
    world.passes();
    assert_eq!(slots(&world, &id), ["1: a b", "2: a b"]);
    let failing = Slot::read(&world.view(), &id, numbered(1)).wanted().last().cloned().unwrap();
    world.set_task(&failing, TaskState::Failed);
    world.settle(MINUTE);
    assert!(world.update_of(&id).starts_with("paused"), "{}", world.update_of(&id));
    assert_eq!(slots(&world, &id), ["1: a", "2: a"]);
}

/// Regression: the service was rolled back all the same, and lost its port.
#[test]
fn there_is_no_way_back_to_a_port_that_was_given_away() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let on = |name: &str, image: &str, published: u16| {
        let port = Port { published, target: 80, ..Port::default() };
        service(name).replicas(1).image(image).with(|s, _| {
            s.update.failure_action = FailureAction::Rollback;
            s.endpoint.ports = vec![port];
        })
    };
    let ingress = crate::allocator::subnet::ingress(&world.view(), "c".into()).unwrap();
    world.change(|draft| assert!(draft.put_network(ingress)));
    let id = world.service(on("api", "a", 80).build());
    world.settle(MINUTE);
    world.broken.push("b".into());
    world.service(on("api", "b", 8080).build());
    // The port is released at once.
    world.pass();
    world.service(on("gateway", "g", 80).build());
    world.settle(MINUTE);
    let status = world.update_of(&id);
    assert!(status.starts_with("paused") && status.contains("can no longer be restored: port"), "{status}");
    assert_eq!(world.view().service(&id).unwrap().endpoint.ports[0].published, 8080);
}

#[test]
fn what_is_stopping_makes_room() {
    let mut world = Testbed::new(&["w1"]);
    let all = world.view().node(&"w1".into()).unwrap().description.resources;
    let with = |name: &str, image: &str, resources| {
        service(name).replicas(1).image(image).with(|_, t| t.resources.reservations = resources).build()
    };
    let large = world.service(with("large", "l", all));
    let id = world.service(with("web", "a", swarm_types::task::resources::Resources::default()));
    world.settle(MINUTE);
    world.change(|draft| crate::control::service::remove(draft, &large).unwrap());
    world.passes();
    world.service(with("web", "b", all));
    world.settle(MINUTE);
    assert_eq!(world.running(&id, "b"), 1, "{}", world.update_of(&id));
}

fn pause(world: &mut Testbed, nodes: &[&str]) {
    nodes.iter().for_each(|node| world.edit_node(node, |n| n.spec.availability = Availability::Pause));
}

/// Regression: the old task of slot 1 was stopped because its new one ran, and the new one because the update was
/// paused.
#[test]
fn a_pause_never_empties_a_slot() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let id = world.service(spec("a", |_| ()));
    world.settle(MINUTE);
    world.service(spec("b", |_| ()));
    world.passes();
    assert_eq!(slots(&world, &id), ["1: a b", "2: a"]);
    pause(&mut world, &["w1", "w2"]);
    world.settle(MINUTE);
    assert!(world.update_of(&id).starts_with("paused"), "{}", world.update_of(&id));
    assert_eq!(slots(&world, &id), ["1: b", "2: a"]);
}

/// Regression: each restart began the delay again, and the second slot was never updated.
#[test]
fn who_starts_again_and_again_has_had_its_turn() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let slow = |image: &str| stop_first(image, |s| s.update.delay = MINUTE);
    let id = world.service(slow("a"));
    world.settle(MINUTE);
    world.service(slow("b"));
    for _ in 0..3 {
        world.settle(MINUTE / 2);
        let first = Slot::read(&world.view(), &id, numbered(1)).wanted().next().cloned().unwrap();
        world.set_task(&first, TaskState::Complete);
    }
    world.settle(MINUTE / 2);
    assert_eq!(slots(&world, &id), ["1: b", "2: b"], "{}", world.update_of(&id));
}

/// Regression: older tasks with the template of the rollback counted as tasks of this update.
#[test]
fn the_way_back_keeps_the_pace_where_there_is_no_room() {
    let nodes = ["w1", "w2", "w3", "w4"];
    let mut world = Testbed::new(&nodes);
    let one_each = |image: &str| {
        let mut spec = stop_first(image, |s| s.mode = Mode::Replicated { replicas: 4 });
        Arc::make_mut(&mut spec.task).placement.max_replicas_per_node = 1;
        spec
    };
    let id = world.service(one_each("a"));
    world.settle(MINUTE);
    world.service(one_each("b"));
    world.settle(MINUTE);
    assert_eq!(world.running(&id, "b"), 4);
    pause(&mut world, &nodes[1..]);
    world.service(one_each("a"));
    world.settle(MINUTE);
    assert!(world.running(&id, "a") + world.running(&id, "b") >= 3, "{}", world.tasks(&id));
}

/// Regression: the task started while its predecessor was still stopping.
#[test]
fn what_replaces_a_waiting_task_waits_too() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let id = world.service(stop_first("a", |_| ()));
    world.settle(MINUTE);
    world.service(stop_first("b", |_| ()));
    world.passes();
    world.agents();
    world.passes();
    world.service(stop_first("c", |_| ()));
    world.passes();
    let slot = Slot::read(&world.view(), &id, numbered(1));
    assert!(slot.tasks.iter().any(|t| t.spec.container.image == "a" && t.is_live()), "it is stopping");
    let new = slot.wanted().next().unwrap();
    assert_eq!((&*new.spec.container.image, new.desired_state), ("c", TaskState::Ready));
}

/// Returns three replicas, of which a release has broken the first.
fn broken_by_a_release(spec: impl Fn(&str) -> ServiceSpec) -> (Testbed, ServiceId) {
    let mut world = Testbed::new(&["w1", "w2", "w3"]);
    let id = world.service(spec("a"));
    world.settle(MINUTE);
    world.crashing.push("crash".into());
    world.service(spec("crash"));
    world.settle(MINUTE);
    assert_eq!(world.running(&id, "a"), 2, "{}", world.tasks(&id));
    (world, id)
}

fn three(image: &str) -> ServiceSpec {
    stop_first(image, |s| s.mode = Mode::Replicated { replicas: 3 })
}

#[test]
fn a_broken_slot_that_no_node_can_take_blocks_no_update() {
    let one_each = |image: &str| {
        let mut spec = three(image);
        Arc::make_mut(&mut spec.task).placement.max_replicas_per_node = 1;
        spec
    };
    let (mut world, id) = broken_by_a_release(one_each);
    let node = Slot::read(&world.view(), &id, numbered(1)).wanted().next().unwrap().node;
    world.edit_node(node.as_str(), |node| node.spec.availability = Availability::Drain);
    world.settle_now();
    world.service(one_each("b"));
    world.settle(MINUTE);
    assert_eq!(world.running(&id, "b"), 2, "{}", world.tasks(&id));
}

#[test]
fn an_update_that_resumes_pauses_again_if_the_failed_task_is_not_restarted() {
    let once = |image: &str| {
        let mut spec = three(image);
        Arc::make_mut(&mut spec.task).restart.condition = RestartCondition::None;
        spec
    };
    let (mut world, id) = broken_by_a_release(once);
    world.service(once("crash"));
    world.settle(MINUTE);
    assert_eq!(world.running(&id, "a"), 2, "{}", world.tasks(&id));
    assert!(world.update_of(&id).starts_with("paused"), "{}", world.update_of(&id));
}

#[test]
fn an_update_that_resumes_completes_once_the_cause_is_gone() {
    let (mut world, id) = broken_by_a_release(three);
    world.crashing.clear();
    world.service(three("crash"));
    world.settle(MINUTE);
    assert_eq!(
        (world.running(&id, "crash"), world.update_of(&id)),
        (3, "completed: update completed".into())
    );
}

#[test]
fn some_policies_go_past_broken_slots() {
    let policies: [fn(&mut UpdatePolicy); 3] = [
        |policy| policy.parallelism = 0,
        |policy| policy.failure_action = FailureAction::Continue,
        |policy| policy.max_failure_permille = 1000,
    ];
    for change in policies {
        let (mut world, id) = broken_by_a_release(three);
        let mut spec = three("crash");
        change(&mut spec.update);
        world.service(spec);
        world.settle(MINUTE);
        assert_eq!(world.running(&id, "a"), 0, "{}", world.tasks(&id));
    }
}

fn update(world: &mut Testbed, id: &ServiceId, spec: ServiceSpec) {
    let version = world.view().service(id).unwrap().meta.version;
    world.change(|draft| crate::control::service::update(draft, id, version, spec).unwrap());
    world.settle(MINUTE);
}

#[test]
fn scaling_down_during_a_pause_stops_no_healthy_task() {
    let (mut world, id) = broken_by_a_release(three);
    update(&mut world, &id, stop_first("crash", |_| ()));
    assert_eq!(world.running(&id, "a"), 2, "{}", world.tasks(&id));
}

#[test]
fn a_paused_release_that_has_recovered_in_every_slot_has_worked() {
    let one = |image: &str| stop_first(image, |s| s.mode = Mode::Replicated { replicas: 1 });
    for (recovers, previous) in [(true, "b"), (false, "a")] {
        let mut world = Testbed::new(&["w1"]);
        let id = world.service(one("a"));
        world.settle(MINUTE);
        world.crashing.push("b".into());
        update(&mut world, &id, one("b"));
        world.crashing.retain(|_| !recovers);
        // Clears the status, and no update begins.
        update(&mut world, &id, one("b"));
        update(&mut world, &id, one("c"));
        assert_eq!(world.view().service(&id).unwrap().rollback_spec(), Some(&one(previous)));
    }
}

#[test]
fn stop_first_waits_for_the_whole_grace_period() {
    let slow = |image: &str| {
        let mut spec = stop_first(image, |_| ());
        Arc::make_mut(&mut spec.task).container.stop_grace_period = Some(5 * MINUTE);
        spec
    };
    let mut world = Testbed::new(&["w1"]);
    let id = world.service(slow("a"));
    world.settle(MINUTE);
    world.service(slow("b"));
    world.passes();
    world.agents();
    // The old task ignores the request to stop.
    let desired = [Duration::ZERO, 5 * MINUTE, MINUTE].map(|time| {
        world.now = world.now.plus(time);
        world.passes();
        Slot::read(&world.view(), &id, numbered(1)).wanted().last().unwrap().desired_state
    });
    assert_eq!(desired, [TaskState::Ready, TaskState::Ready, TaskState::Running]);
}
