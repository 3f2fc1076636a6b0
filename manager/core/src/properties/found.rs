//! Inputs that once violated an invariant, each as a separate test.

use swarm_types::data::{DataObject, DataReference};
use swarm_types::service::Service;

use super::*;

/// A new leader had checked all tasks when the plan was full, and the current leader had not.
#[test]
fn a_new_leader_takes_no_address_from_a_task_in_a_full_plan() {
    obey(
        &[
            Op::Service { name: 2, replicas: 0, image: 0, shape: 2, reach: 0 },
            Op::Service { name: 1, replicas: 4, image: 0, shape: 0, reach: 19 },
            Op::Availability(0, 1),
            Op::Node { name: 3, label: true },
            Op::Pass,
            Op::RemoveService(2),
            Op::Pass,
            Op::Pass,
            Op::End { nth: 0, state: 0 },
            Op::Service { name: 2, replicas: 0, image: 0, shape: 0, reach: 12 },
            Op::Agents,
            Op::Pass,
            Op::NodeState(1, 1),
            Op::Wait(5000),
            Op::Service { name: 2, replicas: 0, image: 0, shape: 0, reach: 0 },
            Op::Service { name: 0, replicas: 2, image: 0, shape: 0, reach: 48 },
            Op::End { nth: 3, state: 0 },
            Op::Pass,
            Op::Pass,
            Op::Node { name: 2, label: false },
        ],
        7,
    );
}

/// `s0` waits for `s1`, whose update ends when it has been watched for long enough.
#[test]
fn an_update_goes_on_in_the_plan_that_ends_the_one_it_waits_for() {
    obey(
        &[
            Op::Service { name: 2, replicas: 0, image: 0, shape: 4, reach: 0 },
            Op::Service { name: 0, replicas: 1, image: 0, shape: 2, reach: 0 },
            Op::Pass,
            Op::Service { name: 1, replicas: 1, image: 0, shape: 0, reach: 32 },
            Op::Pass,
            Op::Service { name: 1, replicas: 1, image: 0, shape: 0, reach: 1 },
            Op::Service { name: 0, replicas: 0, image: 0, shape: 0, reach: 0 },
            Op::Node { name: 0, label: false },
            Op::Service { name: 0, replicas: 1, image: 0, shape: 0, reach: 32 },
            Op::Node { name: 0, label: false },
            Op::RemoveService(2),
            Op::Pass,
            Op::Agents,
            Op::Pass,
            Op::Wait(5000),
        ],
        20_000,
    );
}

/// `n2` is down. The replacement of its task must leave `n1` before it runs.
#[test]
fn a_task_of_a_dead_node_is_replaced_again_when_its_replacement_has_to_leave() {
    obey(
        &[
            Op::Node { name: 2, label: false },
            Op::Service { name: 0, replicas: 3, image: 0, shape: 4, reach: 16 },
            Op::RemoveNode(0),
            Op::Pass,
            Op::Agents,
            Op::End { nth: 21, state: 0 },
            Op::NodeState(2, 1),
            Op::Pass,
            Op::Pass,
            Op::Availability(1, 2),
        ],
        20_000,
    );
}

/// The current leader had checked all tasks when the plan was full, and a new leader had not.
#[test]
fn a_leader_takes_no_address_from_a_task_in_a_full_plan() {
    obey(
        &[
            Op::Service { name: 2, replicas: 0, image: 0, shape: 0, reach: 16 },
            Op::Pass,
            Op::Pass,
            Op::Service { name: 0, replicas: 5, image: 0, shape: 0, reach: 21 },
            Op::Service { name: 1, replicas: 0, image: 0, shape: 0, reach: 0 },
            Op::Agents,
            Op::Pass,
            Op::Pass,
            Op::Pass,
            Op::Pass,
            Op::End { nth: 39, state: 0 },
            Op::Agents,
            Op::Availability(0, 2),
            Op::Pass,
            Op::Service { name: 0, replicas: 0, image: 0, shape: 0, reach: 59 },
        ],
        4,
    );
}

/// The service depends on another one, and its own step woke it again in the same plan.
#[test]
fn an_update_takes_one_step_in_a_plan() {
    obey(
        &[
            Op::Service { name: 2, replicas: 0, image: 0, shape: 4, reach: 0 },
            Op::Pass,
            Op::NodeState(0, 2),
            Op::Availability(1, 1),
            Op::Service { name: 2, replicas: 0, image: 0, shape: 0, reach: 32 },
            Op::Pass,
            Op::Pass,
            Op::RemoveNode(0),
        ],
        20_000,
    );
}

/// The second of three services is placed and takes the last CPUs, which is why the others wait from then on. The plan
/// has room to write this reason to the task of only one.
#[test]
fn tasks_get_their_wait_reasons_in_one_order() {
    let mut world = Testbed::new(&["w1"]);
    world.change(|d| {
        for id in ["a", "b", "c"] {
            let spec = match id {
                "b" => service(id).reserve(4, 1).constraint("node.labels.x==y"),
                _ => service(id).reserve(1, 1 << 20),
            };
            let made = Service { id: id.into(), spec: spec.build(), spec_version: 1, ..Service::default() };
            d.put_service(made);
        }
    });
    world.settle(Duration::from_secs(1));
    world.room = 2;
    world.edit_node("w1", |node| {
        node.spec.annotations.labels.insert("x".into(), "y".into());
    });
    check_loops(&world);
    world.pass();
    assert_eq!(world.tasks(&"b".into()), "1 w1 image:1 running/assigned\n");
    assert!(world.tasks(&"a".into()).contains("1 insufficient CPU"), "{}", world.tasks(&"a".into()));
    assert!(world.tasks(&"c".into()).contains("1 insufficient memory"), "{}", world.tasks(&"c".into()));
}

#[test]
fn an_older_secret_is_forgotten_with_the_last_task_that_has_it() {
    let mut world = Testbed::new(&["w1"]);
    let mut task = Task { id: "t".into(), service: "gone".into(), node: "w1".into(), ..Task::default() };
    (task.slot, task.status.state, task.desired_state) = (1, TaskState::Running, TaskState::Remove);
    let mut spec = TaskSpec::default();
    spec.container.data.push(DataReference { id: "old".into(), ..DataReference::default() });
    task.spec = Arc::new(spec);
    world.change(|d| {
        d.put_data(DataObject { id: "old".into(), is_superseded: true, ..DataObject::default() });
        d.put_task(task.clone());
    });
    world.passes();
    assert!(world.view().data().next().is_some(), "the task may still read it");
    world.set_task(&Arc::new(task), TaskState::Shutdown);
    check_loops(&world);
    world.pass();
    assert_eq!((world.view().task_count(), world.view().data().count()), (0, 0));
}

/// `n0` is drained, and keeps a task until its reliever runs. With the new update order the reliever waits for the task.
#[test]
fn a_task_leaves_a_drained_node_after_a_change_of_the_update_order() {
    obey(
        &[
            Op::Service { name: 0, replicas: 5, image: 0, shape: 4, reach: 37 },
            Op::Pass,
            Op::Availability(0, 2),
            Op::Agents,
            Op::End { nth: 20, state: 0 },
            Op::Pass,
            Op::End { nth: 182, state: 1 },
            Op::Agents,
            Op::Pass,
            Op::Agents,
            Op::Pass,
            Op::Service { name: 0, replicas: 0, image: 0, shape: 0, reach: 0 },
        ],
        20_000,
    );
}

/// The reliever with the new spec has ended, and the next one, with the old spec, is created in the same millisecond.
#[test]
fn a_reliever_that_waits_is_not_created_again() {
    obey(
        &[
            Op::Service { name: 0, replicas: 2, image: 1, shape: 7, reach: 6 },
            Op::Node { name: 3, label: true },
            Op::Pass,
            Op::End { nth: 0, state: 0 },
            Op::Service { name: 2, replicas: 1, image: 1, shape: 2, reach: 29 },
            Op::Pass,
            Op::Service { name: 2, replicas: 4, image: 1, shape: 6, reach: 27 },
            Op::Agents,
            Op::Pass,
            Op::Service { name: 0, replicas: 3, image: 1, shape: 5, reach: 39 },
            Op::NodeState(3, 1),
            Op::Service { name: 1, replicas: 3, image: 0, shape: 7, reach: 56 },
            Op::Wait(17225),
            Op::Pass,
            Op::End { nth: 108, state: 0 },
            Op::Pass,
        ],
        20_000,
    );
}

/// `s2` depended on `s0`, and does not any more.
#[test]
fn an_update_is_not_continued_for_a_service_that_it_no_longer_waits_for() {
    let global = |reach| Op::Service { name: 2, replicas: 0, image: 0, shape: 0, reach };
    obey(
        &[
            global(0),
            Op::Service { name: 0, replicas: 1, image: 0, shape: 0, reach: 0 },
            Op::NodeState(1, 1),
            Op::Pass,
            Op::Service { name: 0, replicas: 1, image: 0, shape: 1, reach: 32 },
            Op::Service { name: 1, replicas: 1, image: 0, shape: 0, reach: 0 },
            Op::Node { name: 3, label: false },
            Op::Node { name: 0, label: false },
            Op::Pass,
            global(33),
            Op::Node { name: 0, label: false },
            Op::Pass,
            Op::RemoveService(1),
            global(2),
            Op::Availability(0, 1),
            Op::RemoveNode(3),
        ],
        20_000,
    );
}

#[test]
fn a_reliever_without_a_delay_is_younger_than_a_task_of_the_same_millisecond() {
    let service = |name, replicas, shape, reach| Op::Service { name, replicas, image: 0, shape, reach };
    let update =
        [service(0, 3, 4, 8), Op::Pass, service(0, 3, 4, 1), Op::Pass, Op::Agents, Op::Pass, Op::Agents];
    let drain = [service(1, 0, 0, 37), Op::Availability(0, 2), Op::Pass, Op::Pass];
    let ends =
        [Op::End { nth: 113, state: 0 }, Op::Agents, Op::Pass, Op::End { nth: 127, state: 0 }, Op::Pass];
    let ops = [&update[..], &drain, &ends].concat();
    obey(&ops, 20_000);
}

#[test]
fn a_successor_starts_first_when_another_task_makes_room() {
    let service = |replicas, shape| Op::Service { name: 0, replicas, image: 0, shape, reach: 0 };
    let update =
        [service(2, 4), Op::Pass, Op::Agents, Op::NodeState(1, 1), service(3, 5), Op::Pass, Op::Pass];
    obey(&[&update[..], &[Op::End { nth: 143, state: 0 }]].concat(), 20_000);
}
