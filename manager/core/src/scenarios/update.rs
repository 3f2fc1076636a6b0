//! Rolling updates: batches, failures, rollbacks.

use super::*;

fn rolling(replicas: u64, image: &str) -> testing::SpecBuilder {
    service("web").replicas(replicas).image(image).with(|s, _| {
        s.update.parallelism = 2;
        s.update.delay = 4 * SECOND;
        s.update.max_failure_permille = 250;
    })
}

#[test]
fn rolling_update_and_rollback_go_in_batches() {
    let mut world = Testbed::new(&["w1", "w2", "w3"]);
    let id = world.service(rolling(5, "a").build());
    world.settle(SECOND);
    assert_eq!(world.update_of(&id), "none");
    world.service(rolling(5, "b").build());
    let counts = |w: &Testbed| (w.running(&id, "a"), w.running(&id, "b"));
    let mut seen = Vec::new();
    for _ in 0..5 {
        world.settle_now();
        seen.push(counts(&world));
        world.settle(4 * SECOND);
    }
    // The trial of the first batch takes a second longer than the delay.
    assert_eq!(seen, [(3, 2), (3, 2), (1, 4), (0, 5), (0, 5)]);
    assert_eq!(world.update_of(&id), "completed: update completed");
    world.service(rolling(5, "a").build());
    world.settle(Duration::from_secs(60));
    assert_eq!(counts(&world), (5, 0));
    assert!(!world.pass());
}

#[test]
fn start_first_update_never_has_fewer_tasks() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let spec = |image: &str| rolling(5, image).with(|s, _| s.update.order = UpdateOrder::StartFirst).build();
    let id = world.service(spec("a"));
    world.settle(SECOND);
    world.service(spec("b"));
    for _ in 0..100 {
        world.pass();
        assert!(world.running(&id, "a") + world.running(&id, "b") >= 5);
        world.agents();
        assert!(world.running(&id, "a") + world.running(&id, "b") >= 5);
        world.now = world.now.plus(SECOND);
    }
    assert_eq!(world.running(&id, "b"), 5);
    assert_eq!(world.update_of(&id), "completed: update completed");
}

#[test]
fn failed_update_pauses_and_keeps_other_tasks() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let id = world.service(rolling(5, "a").build());
    world.settle(SECOND);
    world.broken.push("bad".into());
    world.service(rolling(5, "bad").build());
    world.settle(Duration::from_secs(300));
    assert_eq!(world.running(&id, "a"), 5);
    assert!(
        world.update_of(&id).starts_with("paused: update paused due to failure or early termination of task")
    );
    world.service(rolling(5, "b").build());
    world.settle(Duration::from_secs(300));
    assert_eq!(world.running(&id, "b"), 5);
    assert_eq!(world.update_of(&id), "completed: update completed");
}

#[test]
fn failed_update_rolls_back() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let spec = |image: &str| {
        rolling(5, image).with(|s, _| s.update.failure_action = FailureAction::Rollback).build()
    };
    let id = world.service(spec("a"));
    world.settle(SECOND);
    world.broken.push("bad".into());
    world.service(spec("bad"));
    world.settle(Duration::from_secs(300));
    assert_eq!(world.running(&id, "a"), 5);
    assert_eq!(world.update_of(&id), "rollback_completed: rollback completed");
    assert!(!world.pass());
}

#[test]
fn label_update_replaces_no_task() {
    let mut world = Testbed::new(&["w1"]);
    let id = image(&mut world, 2, "a");
    world.settle(SECOND);
    let before = world.view().tasks().map(|t| t.id).collect::<Vec<_>>();
    let labelled = service("web").replicas(2).image("a").with(|s, _| {
        s.annotations.labels.insert("x".into(), "y".into());
    });
    world.service(labelled.build());
    world.settle(SECOND);
    assert_eq!(world.view().tasks().map(|t| t.id).collect::<Vec<_>>(), before);
    assert_eq!(world.update_of(&id), "none");
}

#[test]
fn newer_spec_replaces_a_running_update() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let id = world.service(rolling(5, "a").build());
    world.settle(SECOND);
    world.service(rolling(5, "b").build());
    world.settle_now();
    world.service(rolling(5, "c").build());
    world.settle(Duration::from_secs(60));
    assert_eq!(world.running(&id, "c"), 5);
    assert_eq!(world.update_of(&id), "completed: update completed");
}

#[test]
fn impossible_update_keeps_the_old_tasks_and_explains() {
    let mut world = Testbed::new(&["w1", "w2"]);
    let id = world.service(rolling(2, "a").build());
    world.settle(SECOND);
    let before = world.tasks(&id);
    world.service(rolling(2, "a").constraint("node.labels.x==y").build());
    world.settle(Duration::from_secs(60));
    assert_eq!(world.tasks(&id), before);
    assert_eq!(
        world.update_of(&id),
        "paused: update paused due to no suitable node (scheduling constraints not satisfied on 2 nodes)"
    );
}

#[test]
fn constraints_that_a_node_satisfies_replace_none_of_its_tasks() {
    let mut world = Testbed::new(&["w1", "w2", "w3"]);
    for node in ["w1", "w2", "w3"] {
        world.edit_node(node, |n| drop(n.spec.annotations.labels.insert("disk".into(), "ssd".into())));
    }
    let web = || service("web").replicas(6);
    let id = world.service(web().build());
    world.settle(SECOND);
    let before = world.tasks(&id);
    world.service(
        web().constraint("node.labels.disk==ssd").with(|_, t| t.placement.max_replicas_per_node = 3).build(),
    );
    world.settle(Duration::from_secs(60));
    assert_eq!((world.tasks(&id), world.update_of(&id)), (before.clone(), "none".into()));
    // The tasks of one node must leave, and the others stay.
    world.service(web().constraint("node.labels.disk==ssd").constraint("node.hostname!=w3").build());
    world.settle(Duration::from_secs(60));
    assert_eq!(world.spread(&id), "w1:3 w2:3 w3:0");
    let stayed =
        |now: &str| before.lines().filter(|line| !line.contains("w3")).all(|line| now.contains(line));
    assert!(stayed(&world.tasks(&id)), "{}", world.tasks(&id));
    // The node no longer satisfies the constraints because of which its old tasks were kept.
    world.edit_node("w1", |n| n.spec.annotations.labels.clear());
    world.settle(Duration::from_secs(60));
    assert_eq!(world.spread(&id), "w1:0 w2:6 w3:0");
}

#[test]
fn an_update_may_reuse_what_the_old_task_holds() {
    let mut world = Testbed::new(&["w1"]);
    let id = world.service(service("web").image("a").reserve(4, 8000).build());
    world.settle(SECOND);
    world.service(service("web").image("b").reserve(4, 8000).build());
    world.settle(Duration::from_secs(30));
    assert_eq!(world.running(&id, "b"), 1);
}

#[test]
fn tasks_that_never_ran_are_replaced_at_once() {
    let mut world = Testbed::new(&["w1"]);
    let id = world.service(rolling(9, "a").constraint("node.labels.x==y").build());
    world.settle(SECOND);
    world.service(rolling(9, "a").build());
    world.settle_now();
    assert_eq!(world.running(&id, "a"), 9);
    assert_eq!(world.view().task_count(), 9, "what never had a node leaves no history");
}

#[test]
fn history_is_kept_up_to_the_limit() {
    let mut world = Testbed::new(&["w1"]);
    let id = image(&mut world, 1, "image:1");
    for _ in 0..12 {
        world.settle(Duration::from_secs(10));
        kill(&mut world, &id, 1, TaskState::Complete);
    }
    world.settle(Duration::from_secs(10));
    assert_eq!(world.view().task_count(), 5);
}

#[test]
fn a_node_where_a_template_keeps_failing_is_avoided() {
    let mut world = Testbed::new(&["w1", "w2"]);
    // The scheduler would otherwise always prefer w1: w2 has more tasks.
    let busy = world.service(service("busy").replicas(2).constraint("node.id==w2").build());
    world.settle(SECOND);
    let id = image(&mut world, 1, "image:1");
    for _ in 0..5 {
        world.settle(Duration::from_secs(6));
        assert_eq!(world.spread(&id), "w1:1 w2:0");
        kill(&mut world, &id, 1, TaskState::Failed);
    }
    world.settle(Duration::from_secs(6));
    assert_eq!(world.spread(&id), "w1:0 w2:1");
    assert_eq!(world.spread(&busy), "w1:0 w2:2");
}

#[test]
fn a_small_plan_gets_there_too() {
    let mut world = Testbed::new(&["w1", "w2", "w3"]);
    world.room = 7;
    let id = image(&mut world, 50, "image:1");
    world.settle(SECOND);
    assert_eq!(world.spread(&id), "w1:17 w2:17 w3:16");
    image(&mut world, 3, "image:1");
    world.settle(SECOND);
    assert_eq!(world.spread(&id), "w1:1 w2:1 w3:1");
    world.change(|d| {
        d.delete_service(&id);
    });
    world.settle(SECOND);
    assert_eq!(world.view().task_count(), 0);
}
