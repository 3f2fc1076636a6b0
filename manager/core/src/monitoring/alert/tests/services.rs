//! Alerts about the tasks and updates of services: what users lack is one, what they have requested is none.

use swarm_types::container::{Follow, Mount, MountKind, VolumeMount};
use swarm_types::service::{Mode, ServiceSpec};
use swarm_types::task::policy::{RestartCondition, RestartPolicy};
use swarm_types::testing::SpecBuilder;

use super::*;

/// Ends all running tasks of a service with this state.
fn end(trial: &mut Trial, id: &ServiceId, state: TaskState) {
    let view = trial.world.view();
    let runs = |task: &&Arc<Task>| task.status.state == TaskState::Running;
    for task in view.tasks_of_service(id).filter(runs) {
        trial.world.set_task(task, state);
    }
}

fn once(name: &str, condition: RestartCondition) -> SpecBuilder {
    testing::service(name).restart(RestartPolicy { condition, ..RestartPolicy::default() })
}

#[test]
fn a_global_service_that_lacks_tasks_is_an_alert() {
    let mut trial = Trial::new();
    trial.world.service(testing::service("big").global().reserve(0, 500 << 10).build());
    trial.pass(Duration::from_secs(90));
    assert_eq!(trial.sent(), [""; 0], "too early");
    trial.pass(Duration::from_secs(90));
    let sent = trial.sent();
    assert!(sent.len() == 1 && sent[0].starts_with("tasks-missing big: 0 of 5 tasks running: "), "{sent:?}");
    // To leave out all nodes is the usual way to stop a global service.
    trial.world.service(testing::service("big").global().constraint("node.labels.on==yes").build());
    trial.pass(HOUR);
    assert!(trial.sent().iter().all(|one| one.starts_with("over: ")));
}

#[test]
fn the_alert_of_a_removed_service_is_not_listed() {
    let mut trial = Trial::new();
    let big = trial.world.service(testing::service("big").global().reserve(0, 500 << 10).build());
    trial.pass(Duration::from_secs(180));
    assert_eq!(control::listed(&trial.world.view()).unwrap().all.len(), 1);
    trial.world.change(|draft| assert!(draft.delete_service(&big)));
    assert!(control::listed(&trial.world.view()).unwrap().all.is_empty());
}

#[test]
fn a_node_without_its_global_task_is_an_alert_unless_it_is_drained_or_away() {
    let mut trial = Trial::new();
    trial.world.service(testing::service("agent").global().reserve(3, 1).build());
    trial.pass(HOUR);
    trial.world.edit_node("w1", |node| node.spec.availability = Availability::Drain);
    trial.pass(HOUR);
    assert_eq!(trial.sent(), [""; 0]);
    // Others take the place of its task meanwhile.
    trial.world.edit_node("w1", |node| node.description.resources.nano_cpus = 1);
    trial.world.edit_node("w1", |node| node.spec.availability = Availability::Active);
    trial.pass(HOUR);
    let sent = trial.sent();
    assert!(sent.len() == 1 && sent[0].starts_with("tasks-missing agent: 4 of 5 tasks run"), "{sent:?}");
}

#[test]
fn a_dead_node_hides_no_service() {
    let mut trial = Trial::new();
    let spec = |replicas| testing::service("web").replicas(replicas).reserve(2, 1).build();
    trial.world.service(spec(5));
    trial.pass(HOUR);
    trial.world.set_state("w1", NodeState::Down);
    trial.pass(HOUR);
    assert_eq!(trial.sent().len(), 1, "the node; its task is on another one");
    // Four nodes have room for eight.
    trial.world.service(spec(12));
    trial.pass(HOUR);
    let sent = trial.sent();
    assert!(sent.len() == 1 && sent[0].starts_with("tasks-missing web: 8 of 12 tasks run"), "{sent:?}");
    for part in ["insufficient CPU: needs 2, 0 free", "w1: not ready", ". Remedy: on w1: start"] {
        assert!(sent[0].contains(part), "the reasons of `swarmctl why`: {sent:?}");
    }
}

#[test]
fn a_drain_that_leaves_too_little_room_is_no_alert() {
    let mut trial = Trial::new();
    let spec = testing::service("web").replicas(5).with(|_, task| task.placement.max_replicas_per_node = 1);
    let id = trial.world.service(spec.build());
    trial.pass(HOUR);
    trial.world.edit_node("w1", |node| node.spec.availability = Availability::Drain);
    trial.pass(HOUR);
    assert_eq!((trial.sent(), trial.world.running(&id, "image:1")), (Vec::new(), 4));
}

#[test]
fn a_service_that_a_dead_node_has_taken_along_completely_is_an_alert() {
    let mut trial = Trial::new();
    trial.world.service(testing::service("db").constraint("node.hostname==w1").build());
    trial.pass(HOUR);
    trial.world.set_state("w1", NodeState::Down);
    trial.pass(HOUR);
    let sent = trial.sent();
    assert!(sent.len() == 2 && sent[1].starts_with("tasks-missing db: 0 of 1 tasks run"), "{sent:?}");
}

#[test]
fn a_task_that_has_done_its_work_is_not_missing() {
    for condition in [RestartCondition::None, RestartCondition::OnFailure] {
        let mut trial = Trial::new();
        let id = trial.world.service(once("migrate", condition).replicas(2).build());
        trial.pass(PERIOD);
        end(&mut trial, &id, TaskState::Complete);
        trial.pass(HOUR);
        assert_eq!(trial.sent(), [""; 0], "{condition:?}");
        assert_eq!(wanted(&trial.world.view(), trial.world.view().service(&id).unwrap()), 0);
    }
    let mut trial = Trial::new();
    let id = trial.world.service(once("migrate", RestartCondition::None).replicas(2).build());
    trial.pass(PERIOD);
    end(&mut trial, &id, TaskState::Failed);
    trial.pass(HOUR);
    let sent = trial.sent();
    assert!(sent.len() == 1 && sent[0].starts_with("tasks-missing migrate: 0 of 2"), "it failed: {sent:?}");
}

#[test]
fn a_job_is_an_alert_only_if_it_cannot_end() {
    let mut trial = Trial::new();
    let job = |name: &str| {
        let mode = Mode::ReplicatedJob { completions: 1, concurrent: 1 };
        once(name, RestartCondition::None).with(|spec, _| spec.mode = mode)
    };
    let done = trial.world.service(job("done").build());
    let failed = trial.world.service(job("failed").build());
    trial.world.service(job("stuck").constraint("node.labels.no==where").build());
    trial.pass(PERIOD);
    end(&mut trial, &done, TaskState::Complete);
    end(&mut trial, &failed, TaskState::Failed);
    trial.pass(HOUR);
    let mut sent = trial.sent();
    sent.sort();
    assert_eq!(sent.len(), 2, "{sent:?}");
    assert!(sent[0].starts_with("tasks-missing failed: 1 tasks of this job failed and will not"), "{sent:?}");
    assert!(
        sent[1].starts_with("tasks-missing stuck: 1 tasks of this job cannot be scheduled: "),
        "{sent:?}"
    );
}

fn with_data(image: &str) -> ServiceSpec {
    let spec = testing::service("db").image(image).with(|_, task| {
        let kind = MountKind::Volume(VolumeMount { follow: Follow::Require, ..VolumeMount::default() });
        task.container.mounts =
            vec![Mount { source: "data".into(), target: "/data".into(), read_only: false, kind }];
    });
    spec.build()
}

#[test]
fn a_service_that_waits_for_its_data_is_named_with_the_choices() {
    let mut trial = Trial::new();
    let id = trial.world.service(with_data("a"));
    trial.pass(HOUR);
    let home = trial.world.view().tasks_of_service(&id).next().unwrap().node;
    // A user has read that the service waits.
    trial.world.edit_node(home.as_str(), |node| node.spec.availability = Availability::Drain);
    trial.pass(HOUR);
    assert_eq!(trial.sent(), [""; 0]);
    trial.world.edit_node(home.as_str(), |node| node.spec.availability = Availability::Active);
    trial.pass(HOUR);
    let lost_at = trial.world.now;
    trial.world.set_state(home.as_str(), NodeState::Down);
    trial.pass(HOUR);
    let sent = trial.sent();
    assert_eq!(sent.len(), 2, "{sent:?}");
    let minute = &lost_at.to_string()[..16].replace('T', " ");
    for part in [
        "waits-for-data db: it has been waiting since ",
        &format!("the data of volume data, which is on {home}, last written {minute} UTC"),
        &format!("start {home} again"),
        "start empty: `swarmctl volume use --empty data`",
    ] {
        assert!(sent[1].contains(part), "{part}: {sent:?}");
    }
    trial.world.set_state(home.as_str(), NodeState::Ready);
    trial.pass(Duration::from_secs(120));
    assert!(trial.sent().iter().any(|one| one.starts_with("over: waits-for-data db")));
}

#[test]
fn a_rollback_is_an_alert_if_the_managers_began_it() {
    let spec = |image: &str| {
        let spec = testing::service("web").replicas(2).image(image);
        spec.with(|spec, _| spec.update.failure_action = FailureAction::Rollback).build()
    };
    let mut trial = Trial::new();
    let id = trial.world.service(spec("a"));
    trial.pass(HOUR);
    trial.world.service(spec("b"));
    trial.pass(HOUR);
    let version = trial.world.view().service(&id).unwrap().meta.version;
    trial.world.change(|draft| crate::control::service::rollback(draft, &id, version).unwrap());
    trial.pass(HOUR);
    assert_eq!(trial.sent(), [""; 0], "a user has typed it");
    assert!(trial.world.update_of(&id).starts_with("rollback_completed"));

    trial.world.broken.push("bad".into());
    trial.world.service(spec("bad"));
    trial.pass(HOUR);
    let sent = trial.sent();
    let begun = sent.iter().filter(|one| one.starts_with("update-failed web: its update was rolled back"));
    assert_eq!((begun.count(), sent.len()), (1, 2), "it is over when the old version runs: {sent:?}");
    assert!(trial.world.update_of(&id).starts_with("rollback_completed"));
}

#[test]
fn an_update_that_never_gets_a_task_to_run_is_an_alert() {
    let mut trial = Trial::new();
    let id = trial.world.service(testing::service("web").build());
    trial.pass(HOUR);
    // While the old task runs, the update is paused instead.
    let old = trial.world.view().tasks().next().cloned().unwrap();
    trial.world.set_task(&old, TaskState::Failed);
    trial.world.passes();
    let stuck = testing::service("web").image("b").constraint("node.labels.no==where").build();
    trial.world.service(stuck);
    trial.pass(Duration::from_secs(300));
    assert_eq!(trial.world.running(&id, "image:1"), 0, "{}", trial.world.tasks(&id));
    assert_eq!(trial.sent(), [""; 0], "updates take time");
    trial.pass(HOUR);
    let sent = trial.sent();
    assert!(sent.len() == 1 && sent[0].starts_with("tasks-missing web: 0 of 1 tasks run"), "{sent:?}");
}

#[test]
fn a_list_has_no_alert_whose_cause_is_fixed_although_its_end_is_sent_later() {
    let list = |trial: &Trial, without_verdicts| {
        let view = trial.world.view();
        let query = Query { view: &view, now: trial.world.now, reported: &|_| None, problems: &[] };
        current(&query, trial.measured.clone(), &trial.watcher.calming(), without_verdicts)
    };
    let spec = |image: &str| testing::service("web").replicas(2).image(image).build();
    let mut trial = Trial::new();
    trial.world.broken.push("bad".into());
    trial.world.service(spec("one"));
    trial.pass(HOUR);
    trial.world.service(spec("bad"));
    trial.world.set_state("m3", NodeState::Down);
    trial.machine("w1").free_memory_bytes = 1;
    trial.pass(HOUR);
    let firing = list(&trial, false).alerts.all;
    assert_eq!(
        (firing.len(), trial.sent().len(), list(&trial, true).alerts.all.len()),
        (3, 3, 2),
        "{firing:?}"
    );
    assert!(firing.values().any(|alert| alert.text.contains("Remedy: swarmctl service rollback web")));
    trial.world.service(spec("two"));
    trial.machine("w1").free_memory_bytes = 4 << 30;
    trial.pass(PERIOD);
    trial.world.set_state("m3", NodeState::Ready);
    let Current { alerts, recovered } = list(&trial, false);
    assert_eq!((alerts.all, recovered.len(), trial.sent()), (BTreeMap::new(), 3, Vec::new()));
    trial.pass(Duration::from_secs(120));
    assert_eq!(trial.sent().iter().filter(|one| one.starts_with("over: ")).count(), 3);
}
