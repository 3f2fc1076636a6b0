//! Scenarios: the behaviour of all control loops together, as users see it.

mod assignment;
mod update;
mod volume;

use std::time::Duration;

use expect_test::expect;
use swarm_types::id::ServiceId;
use swarm_types::node::{Availability, NodeState};
use swarm_types::task::policy::{FailureAction, RestartCondition, RestartPolicy, UpdateOrder};
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use swarm_types::testing::{self, service};

use crate::scheduler::explain;
use crate::testbed::Testbed;

const SECOND: Duration = Duration::from_secs(1);

fn image(world: &mut Testbed, replicas: u64, image: &str) -> ServiceId {
    let id = world.service(service("web").replicas(replicas).image(image).build());
    world.passes();
    id
}

fn kill(world: &mut Testbed, service: &ServiceId, slot: u64, state: TaskState) {
    let view = world.view();
    let task = view.tasks_of_service(service).find(|t| t.slot == slot && t.is_wanted()).unwrap();
    world.set_task(task, state);
}

#[test]
fn from_spec_to_assigned_in_one_plan() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let id = world.service(service("web").replicas(3).build());
    assert!(world.pass());
    expect![[r#"
        1 w1 image:1 running/assigned
        2 w2 image:1 running/assigned
        3 w1 image:1 running/assigned
    "#]]
    .assert_eq(&world.tasks(&id));
    assert!(!world.pass(), "{}", world.last_plan);
}

#[test]
fn each_task_of_a_large_service_is_written_once() {
    let mut world = Testbed::new(&["w1"]);
    let id = world.service(service("web").replicas(6000).constraint("node.labels.disk==ssd").build());
    let mut counts = Vec::new();
    while world.pass() {
        let view = world.view();
        counts.push(view.task_count_of_service(&id));
        let is_final = |status: &swarm_types::task::TaskStatus| status.err.contains("no suitable node");
        assert!(view.tasks_of_service(&id).all(|task| is_final(&task.status)), "after {counts:?}");
    }
    assert_eq!(counts, [1666, 3332, 4998, 6000]);
}

#[test]
fn spread_scale_up_scale_down_remove() {
    let mut world = Testbed::new(&["w1", "w2", "w3"]);
    let id = image(&mut world, 5, "image:1");
    world.settle(SECOND);
    assert_eq!(world.spread(&id), "w1:2 w2:2 w3:1");
    image(&mut world, 6, "image:1");
    world.settle(SECOND);
    assert_eq!(world.spread(&id), "w1:2 w2:2 w3:2");
    let before = world.tasks(&id);
    image(&mut world, 2, "image:1");
    world.settle(SECOND);
    assert!(world.tasks(&id).lines().all(|line| before.contains(line)));
    assert_eq!(world.running(&id, "image:1"), 2);
    assert_eq!(world.view().task_count(), 2, "nothing is left of slots that were scaled away");
    world.change(|d| {
        d.delete_service(&id);
    });
    world.settle(SECOND);
    assert_eq!(world.view().task_count(), 0);
}

#[test]
fn global_service_follows_the_nodes() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let id = world.service(service("agent").global().build());
    world.settle(SECOND);
    world.node(testing::node("w3"));
    world.settle(SECOND);
    assert_eq!(world.spread(&id), "w1:1 w2:1 w3:1");
    world.edit_node("w2", |n| n.spec.availability = Availability::Drain);
    world.edit_node("w3", |n| n.spec.availability = Availability::Pause);
    world.settle(SECOND);
    assert_eq!(world.spread(&id), "w1:1 w2:0 w3:1");
    world.edit_node("w2", |n| n.spec.availability = Availability::Active);
    world.settle(SECOND);
    world.change(|d| {
        d.delete_node(&"w1".into());
    });
    world.settle(SECOND);
    assert_eq!(world.spread(&id), "w2:1 w3:1");
    assert_eq!(world.view().tasks_on_node(&"w1".into()).count(), 0);
}

#[test]
fn constraints_hold_and_explain() {
    let mut world = Testbed::new(&["w1", "w2"]);
    world.edit_node("w2", |n| n.spec.availability = Availability::Drain);
    let id =
        world.service(service("db").replicas(1).constraint("node.labels.disk==ssd").reserve(1, 1).build());
    world.settle(SECOND);
    expect![[r#"
        1 - image:1 running/pending (no suitable node (1 drained; scheduling constraints not satisfied on 1 node))
    "#]]
    .assert_eq(&world.tasks(&id));
    let view = world.view();
    let task = view.tasks_of_service(&id).next().unwrap();
    let reasons: Vec<_> = explain(&view, task).iter().map(|(n, r)| format!("{n}: {r}")).collect();
    assert_eq!(reasons, ["w1: constraint not satisfied: node.labels.disk==ssd", "w2: drained"]);
    let label = |n: &mut swarm_types::node::Node, v: &str| {
        n.spec.annotations.labels.insert("disk".into(), v.into());
    };
    world.edit_node("w1", |n| label(n, "SSD"));
    world.settle(SECOND);
    assert_eq!(world.spread(&id), "w1:1 w2:0");
    world.edit_node("w1", |n| label(n, "hdd"));
    world.settle(SECOND);
    assert_eq!(world.spread(&id), "w1:0 w2:0");
    let left = |t: &&std::sync::Arc<swarm_types::task::Task>| t.desired_state == TaskState::Shutdown;
    let view = world.view();
    let old = view.tasks_of_service(&id).find(left).unwrap();
    assert_eq!(old.status.err, "assigned node no longer meets constraints");
}

#[test]
fn tasks_wait_for_max_replicas_and_memory() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let spec = service("web").replicas(3).with(|_, t| t.placement.max_replicas_per_node = 1).build();
    let id = world.service(spec);
    world.settle(SECOND);
    expect![[r#"
        1 w1 image:1 running/running
        2 w2 image:1 running/running
        3 - image:1 running/pending (no suitable node (max replicas per node reached on 2 nodes))
    "#]]
    .assert_eq(&world.tasks(&id));
    let fat = world.service(service("fat").replicas(3).reserve(1, 6000).build());
    world.settle(SECOND);
    assert!(world.tasks(&fat).contains("no suitable node (2 insufficient memory)"));
    world.service(service("fat").replicas(2).reserve(1, 6000).build());
    world.node(testing::node("w3"));
    world.settle(SECOND);
    assert_eq!(world.spread(&id), "w1:1 w2:1 w3:1");
    assert_eq!(world.running(&fat, "image:1"), 2);
}

#[test]
fn node_goes_down_and_comes_back() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let id = image(&mut world, 4, "image:1");
    world.settle(SECOND);
    world.set_state("w2", NodeState::Unknown);
    world.settle(SECOND);
    assert_eq!(world.spread(&id), "w1:2 w2:2", "silence alone moves nothing");
    world.set_state("w2", NodeState::Down);
    assert!(world.pass());
    // Task ids are random: only the actions and their reasons are kept.
    let words = |line: &str| line.split_whitespace().filter(|w| w.len() < 20).collect::<Vec<_>>().join(" ");
    let plan: Vec<_> = world.last_plan.lines().map(words).collect();
    expect![[r#"
        update task node down
        create task node down
        update task node down
        create task node down
        update task allocated
        update task allocated
        update task placed
        update task placed"#]]
    .assert_eq(&plan.join("\n"));
    world.settle(SECOND);
    assert_eq!(world.spread(&id), "w1:4 w2:0");
    world.set_state("w2", NodeState::Ready);
    world.settle(SECOND);
    assert_eq!(world.spread(&id), "w1:4 w2:0", "nothing is rebalanced unasked");
    assert_eq!(world.view().tasks().filter(|t| t.is_live()).count(), 4, "its leftovers are stopped");
}

/// A global task cannot move. If it ended in the meantime, it is started again at once.
#[test]
fn a_global_task_stays_on_a_node_that_comes_back() {
    for ended in [false, true] {
        let mut world = Testbed::new(&["w1"]);
        let id = world.service(service("web").global().image("image:1").build());
        world.settle(SECOND);
        world.set_state("w1", NodeState::Down);
        world.settle(SECOND);
        assert_eq!(world.tasks(&id), "* w1 image:1 running/running (node is down)\n");
        let before = world.view().tasks().next().unwrap().clone();
        world.set_state("w1", NodeState::Ready);
        if ended {
            world.set_task(&before, TaskState::Shutdown);
        }
        world.settle(3 * SECOND);
        assert_eq!(world.tasks(&id), "* w1 image:1 running/running\n");
        assert_eq!(world.view().task(&before.id).is_some_and(|task| task.is_wanted()), !ended);
    }
}

/// Regression: the leader created another task for that node in each pass, without end.
#[test]
fn a_global_task_stays_on_a_node_that_dies_after_a_failed_update() {
    let mut world = Testbed::new(&["w1"]);
    let of = |image: &str| {
        let spec = service("agent").global().image(image);
        spec.with(|s, _| s.update.order = UpdateOrder::StartFirst).build()
    };
    let id = world.service(of("image:1"));
    world.settle(SECOND);
    world.broken.push("image:2".into());
    world.service(of("image:2"));
    world.settle(SECOND);
    assert!(world.update_of(&id).starts_with("paused"), "{}", world.update_of(&id));
    world.set_state("w1", NodeState::Down);
    world.passes();
    assert_eq!(world.tasks(&id), "* w1 image:1 running/running (node is down)\n");
}

/// No node has room for the replacement, or it is not ready yet: the task that has run all the time stays.
#[test]
fn a_node_that_comes_back_in_time_keeps_its_tasks() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let id = image(&mut world, 2, "image:1");
    world.settle(SECOND);
    let before = world.tasks(&id);
    world.set_state("w2", NodeState::Down);
    world.passes();
    expect![[r#"
        1 w1 image:1 running/running
        2 w2 image:1 running/running (node is down)
        2 w1 image:1 running/assigned
    "#]]
    .assert_eq(&in_order(&world.tasks(&id)));
    world.set_state("w2", NodeState::Ready);
    world.passes();
    assert_eq!(world.tasks(&id).lines().count(), 3, "its node has not said yet how it is");
    world.now = world.now.plus(3 * SECOND);
    world.settle(SECOND);
    assert_eq!(world.tasks(&id), before);
}

/// Sorts the tasks of a slot by desired state and node, because their ids are random.
fn in_order(tasks: &str) -> String {
    let mut lines: Vec<&str> = tasks.lines().collect();
    lines.sort_by_key(|line| (line.chars().next(), std::cmp::Reverse(line.contains("down"))));
    lines.iter().map(|line| format!("{line}\n")).collect()
}

/// The registry has deleted the image, which only the drained node has.
#[test]
fn a_drain_stops_nothing_that_cannot_run_elsewhere() {
    let mut world = Testbed::new(&["w1"]);
    let id = image(&mut world, 1, "image:1");
    world.settle(SECOND);
    world.node(testing::node("w2"));
    world.edit_node("w1", |n| n.spec.availability = Availability::Drain);
    for _ in 0..3 {
        world.passes();
        let view = world.view();
        let new = view.tasks_of_service(&id).find(|t| t.is_wanted() && !t.relieves.is_empty()).unwrap();
        assert_eq!(new.desired_state, TaskState::Ready, "it must not run beside the other");
        world.set_task(new, TaskState::Rejected);
        world.passes();
        assert_eq!(world.spread(&id), "w1:1 w2:0");
        world.now = world.now.plus(6 * SECOND);
    }
    world.settle(10 * SECOND);
    assert_eq!(world.spread(&id), "w1:0 w2:1");
}

/// Only one node has the folder: each of the others is tried once, without delays.
#[test]
fn a_missing_folder_sends_tasks_elsewhere_at_once() {
    let mut world = Testbed::new(&["w1", "w2", "w3", "w4"]);
    let id = world.service(service("db").replicas(3).build());
    let began = world.now;
    for _ in 0..10 {
        world.passes();
        let view = world.view();
        let refused = |t: &&std::sync::Arc<swarm_types::task::Task>| t.is_live() && t.node != "w4".into();
        for task in view.tasks_of_service(&id).filter(refused) {
            let mut task = swarm_types::task::Task::clone(task);
            (task.status.state, task.status.applied_at) = (TaskState::Rejected, world.now);
            task.status.set_err(TaskReason::NoBindSource, "there is no /srv");
            world.change(|d| assert!(d.put_task(task)));
        }
    }
    world.settle_now();
    assert_eq!((world.spread(&id).as_str(), world.now), ("w1:0 w2:0 w3:0 w4:3", began));
    assert!(world.view().task_count() <= 3 + 3 * 3, "{}", world.view().task_count());
}

#[test]
fn a_removed_nodes_tasks_are_orphaned_and_replaced() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let id = image(&mut world, 2, "image:1");
    world.settle(SECOND);
    world.change(|d| {
        d.delete_node(&"w2".into());
    });
    world.settle(SECOND);
    assert_eq!(world.spread(&id), "w1:2");
    let view = world.view();
    let lost = view.tasks_on_node(&"w2".into()).next().unwrap();
    assert_eq!(
        (lost.status.state, lost.status.err.as_str()),
        (TaskState::Orphaned, "node was removed from the cluster")
    );
}

/// A node fails, and the node of the replacement is drained at once.
#[test]
fn a_dead_nodes_task_has_a_new_place_in_the_plan_that_takes_the_first_away() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let id = image(&mut world, 2, "image:1");
    world.settle(SECOND);
    world.node(testing::node("w3"));
    world.set_state("w2", NodeState::Down);
    world.passes();
    assert!(world.tasks(&id).contains("2 w3 image:1 running/assigned"), "{}", world.tasks(&id));
    world.edit_node("w3", |n| n.spec.availability = Availability::Drain);
    world.pass();
    assert!(world.tasks(&id).contains("2 w1 image:1 running/assigned"), "{}", world.tasks(&id));
}

#[test]
fn tasks_of_a_node_that_stays_down_are_given_up() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let id = image(&mut world, 2, "image:1");
    world.settle(SECOND);
    world.set_state("w2", NodeState::Down);
    world.settle(Duration::from_secs(23 * 3600));
    let live = |w: &Testbed| w.view().tasks_of_service(&id).filter(|t| t.is_live()).count();
    assert_eq!(live(&world), 3);
    world.settle(Duration::from_secs(2 * 3600));
    assert_eq!(live(&world), 2);
}

#[test]
fn restart_after_the_delay_in_the_same_slot() {
    let mut world = Testbed::new(&["w1"]);
    let id = image(&mut world, 2, "image:1");
    world.settle(SECOND);
    kill(&mut world, &id, 2, TaskState::Failed);
    world.settle_now();
    expect![[r#"
        1 w1 image:1 running/running
        2 w1 image:1 ready/ready
    "#]]
    .assert_eq(&world.tasks(&id));
    world.settle(Duration::from_secs(4));
    assert_eq!(world.running(&id, "image:1"), 1);
    world.settle(SECOND);
    assert_eq!(world.running(&id, "image:1"), 2);
}

#[test]
fn without_delay_the_replacement_is_assigned_in_the_pass_that_sees_the_end() {
    let mut world = Testbed::new(&["w1"]);
    let restart = RestartPolicy { delay: Duration::ZERO, ..RestartPolicy::default() };
    let id = world.service(service("web").restart(restart).build());
    world.settle(SECOND);
    kill(&mut world, &id, 1, TaskState::Complete);
    world.pass();
    assert_eq!(world.tasks(&id), "1 w1 image:1 running/assigned\n");
}

#[test]
fn attempts_run_out_and_the_window_may_be_shorter_than_the_delay() {
    for window in [0, 1, 100] {
        let mut world = Testbed::new(&["w1"]);
        let restart = RestartPolicy { max_attempts: 2, window: window * SECOND, ..RestartPolicy::default() };
        let id = world.service(service("web").image("bad").restart(restart).build());
        world.broken.push("bad".into());
        world.settle(Duration::from_secs(100));
        assert_eq!(world.view().tasks_of_service(&id).count(), 3, "window {window}");
        assert_eq!(world.tasks(&id), "", "window {window}");
    }
}

#[test]
fn conditions_decide_what_is_restarted() {
    use RestartCondition::{Any, None as Never, OnFailure};
    for (condition, state, runs) in [
        (Never, TaskState::Failed, 0),
        (Never, TaskState::Complete, 0),
        (OnFailure, TaskState::Complete, 0),
        (OnFailure, TaskState::Failed, 1),
        (Any, TaskState::Complete, 1),
    ] {
        let mut world = Testbed::new(&["w1", "w2"]);
        let restart = RestartPolicy { condition, ..RestartPolicy::default() };
        let id = world.service(service("job").restart(restart).build());
        world.settle(SECOND);
        kill(&mut world, &id, 1, state);
        world.settle(Duration::from_secs(600));
        assert_eq!(world.running(&id, "image:1"), runs, "{condition:?} {state}");
    }
}

#[test]
fn pause_and_drain() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let id = image(&mut world, 2, "image:1");
    world.settle(SECOND);
    world.edit_node("w2", |n| n.spec.availability = Availability::Pause);
    image(&mut world, 4, "image:1");
    world.settle(SECOND);
    assert_eq!(world.spread(&id), "w1:3 w2:1");
    world.edit_node("w2", |n| n.spec.availability = Availability::Drain);
    world.settle(SECOND);
    assert_eq!(world.spread(&id), "w1:4 w2:0");
    world.edit_node("w2", |n| n.spec.availability = Availability::Active);
    image(&mut world, 6, "image:1");
    world.settle(SECOND);
    assert_eq!(world.spread(&id), "w1:4 w2:2");
}

/// Creates a service with one replica on w1, updated start-first, and an empty node w2; then drains w1.
fn start_first(world: &mut Testbed) -> ServiceId {
    let spec = service("web").replicas(1).with(|s, _| s.update.order = UpdateOrder::StartFirst);
    let id = world.service(spec.build());
    world.settle(SECOND);
    world.node(testing::node("w2"));
    world.edit_node("w1", |n| n.spec.availability = Availability::Drain);
    assert!(world.pass());
    expect![[r#"
        1 w1 image:1 running/running
        1 w2 image:1 running/assigned
    "#]]
    .assert_eq(&world.tasks(&id));
    id
}

#[test]
fn a_drained_task_waits_for_the_one_that_takes_its_place() {
    let mut world = Testbed::new(&["w1"]);
    let id = start_first(&mut world);
    assert!(!world.pass(), "{}", world.last_plan);
    world.agents();
    world.pass();
    expect![[r#"
        1 w1 image:1 shutdown/running (node is drained)
        1 w2 image:1 running/running
    "#]]
    .assert_eq(&world.tasks(&id));
    world.settle(SECOND);
    assert_eq!(world.spread(&id), "w1:0 w2:1");
}

#[test]
fn a_node_that_is_active_again_keeps_its_task() {
    let mut world = Testbed::new(&["w1"]);
    let id = start_first(&mut world);
    world.edit_node("w1", |n| n.spec.availability = Availability::Active);
    world.settle(SECOND);
    assert_eq!(world.spread(&id), "w1:1 w2:0");
}

/// Found in review: a reliever that was not needed counted as the last task of the slot.
#[test]
fn a_job_that_is_done_is_not_run_again_for_one_that_came_in_vain() {
    let mut world = Testbed::new(&["w1"]);
    let spec = service("web").replicas(1).with(|s, task| {
        s.update.order = UpdateOrder::StartFirst;
        task.restart.condition = RestartCondition::OnFailure;
    });
    let id = world.service(spec.build());
    world.settle(SECOND);
    world.node(testing::node("w2"));
    world.edit_node("w1", |n| n.spec.availability = Availability::Drain);
    world.passes();
    world.edit_node("w1", |n| n.spec.availability = Availability::Active);
    world.passes();
    kill(&mut world, &id, 1, TaskState::Complete);
    world.settle(SECOND);
    assert_eq!(world.tasks(&id), "");
}

/// A node is drained while an update fails there: the old template, which is known to work, continues elsewhere.
#[test]
fn a_drain_during_a_bad_update_keeps_what_was_good() {
    let mut world = Testbed::new(&["w1"]);
    let of = |image: &str| {
        let spec = service("web").replicas(1).image(image);
        spec.with(|s, _| s.update.order = UpdateOrder::StartFirst).build()
    };
    let id = world.service(of("image:1"));
    // Makes `w2` the better node for the new task.
    world.service(service("other").build());
    world.settle(SECOND);
    world.node(testing::node("w2"));
    world.broken = vec!["image:2".into()];
    world.service(of("image:2"));
    world.passes();
    world.edit_node("w1", |n| n.spec.availability = Availability::Drain);
    world.passes();
    expect![[r#"
        1 w2 image:2 running/assigned
        1 w1 image:1 running/running
    "#]]
    .assert_eq(&world.tasks(&id));
    world.settle(60 * SECOND);
    expect![[r#"
        1 w2 image:1 running/running
    "#]]
    .assert_eq(&world.tasks(&id));
}

#[test]
fn a_drained_task_waits_while_others_fail_and_not_for_one_that_has_no_place() {
    let mut world = Testbed::new(&["w1"]);
    let id = start_first(&mut world);
    let view = world.view();
    let new = view.tasks_of_service(&id).find(|t| !t.relieves.is_empty()).unwrap().clone();
    world.set_task(&new, TaskState::Rejected);
    world.settle(SECOND);
    assert_eq!(world.spread(&id), "w1:1 w2:0", "the next one waits for its delay");
    world.settle(5 * SECOND);
    assert_eq!(world.spread(&id), "w1:0 w2:1");
    world.edit_node("w2", |n| n.spec.availability = Availability::Drain);
    world.settle(SECOND);
    expect![[r#"
        1 - image:1 running/pending (no suitable node (2 drained))
    "#]]
    .assert_eq(&world.tasks(&id));
}
