use swarm_types::service::phase::{self, Outcome, Proof, Successor};
use swarm_types::service::releases::{Ended, ReleaseId};
use swarm_types::service::{ServiceSpec, UpdateStatus};
use swarm_types::task::policy::{FailureAction, RestartPolicy};
use swarm_types::task::reason::TaskReason;
use swarm_types::task::{ContainerStatus, Task};
use swarm_types::testing;
use swarm_types::time::Timestamp;

use super::*;

fn service(spec: &ServiceSpec) -> Service {
    Service { id: "s".into(), spec: spec.clone(), spec_version: 1, ..Service::default() }
}

fn task(service: &Service, id: &str, slot: u64, state: TaskState, err: &str) -> v1::Task {
    let mut task = Task { id: id.into(), slot, spec: service.spec.task.clone(), ..Task::default() };
    task.spec_version = service.spec_version;
    task.status.state = state;
    task.status.err = err.into();
    if let Some(code) = err.strip_prefix("task: non-zero exit (").and_then(|code| code.strip_suffix(')')) {
        task.status.reason = TaskReason::ExitCode;
        let exit_code = code.parse().unwrap();
        task.status.container = Some(ContainerStatus { exit_code, ..ContainerStatus::default() });
    }
    task.desired_state = if state.is_terminal() { TaskState::Shutdown } else { TaskState::Running };
    (&task).into()
}

fn event(kind: v1::watch_event::Kind, object: Object) -> v1::WatchMessage {
    let object = Some(v1::Object { object: Some(object) });
    v1::WatchMessage { message: Some(Message::Event(v1::WatchEvent { kind: kind.into(), object })) }
}

fn updated(object: Object) -> v1::WatchMessage {
    event(v1::watch_event::Kind::Updated, object)
}

fn started(service: &Service, wait: Wait) -> Progress {
    let mut progress = Progress::new(wait, vec![testing::node("n1"), testing::node("n2")]);
    progress.take(updated(Object::Service(service.into()))).unwrap();
    progress.take(v1::WatchMessage { message: Some(Message::Synced(true)) }).unwrap();
    progress
}

/// Returns the error message of a failed change.
fn failure(verdict: Verdict) -> String {
    match verdict {
        Verdict::Failed(trouble) => trouble.text(&trouble::Details::default()),
        other => format!("{other:?}"),
    }
}

#[test]
fn converges_when_all_run() {
    let s = service(&testing::service("web").replicas(2).build());
    let mut p = started(&s, Wait::default());
    assert_eq!(p.verdict(), Verdict::Waiting);
    p.take(updated(Object::Task(task(&s, "a", 1, TaskState::Running, "")))).unwrap();
    p.take(updated(Object::Task(task(&s, "b", 2, TaskState::Preparing, "")))).unwrap();
    assert_eq!(p.verdict(), Verdict::Waiting);
    let (overall, lines) = p.lines();
    assert_eq!((overall.as_str(), lines.len()), ("overall progress: 1 out of 2 tasks", 2));
    // A report about an earlier state may arrive late. The state of a task never decreases.
    p.take(updated(Object::Task(task(&s, "b", 2, TaskState::Running, "")))).unwrap();
    let late = Object::Task(task(&s, "b", 2, TaskState::Starting, ""));
    p.take(event(v1::watch_event::Kind::Passing, late)).unwrap();
    assert_eq!(p.verdict(), Verdict::Converged);
}

#[test]
fn old_tasks_of_an_update_are_not_done() {
    let mut s = service(&testing::service("web").build());
    let old = task(&s, "a", 1, TaskState::Running, "");
    s.spec_version = 2;
    s.spec.task = testing::service("web").image("image:2").build().task;
    let mut p = started(&s, Wait::default());
    p.take(updated(Object::Task(old))).unwrap();
    assert_eq!(p.verdict(), Verdict::Waiting);
    let mut stopped = task(&s, "a", 1, TaskState::Shutdown, "");
    stopped.spec_version = 1;
    p.take(updated(Object::Task(stopped))).unwrap();
    p.take(updated(Object::Task(task(&s, "b", 1, TaskState::Running, "")))).unwrap();
    assert_eq!(p.verdict(), Verdict::Converged);
}

#[test]
fn no_node_is_stuck_with_the_reason() {
    let s = service(&testing::service("web").build());
    let mut p = started(&s, Wait::default());
    p.take(updated(Object::Task(task(&s, "a", 1, TaskState::Pending, "no suitable node (…)")))).unwrap();
    assert_eq!(p.verdict(), Verdict::Stuck("web.1: no suitable node (…)".into()));
}

/// A second deploy of the same files: what counts is whether the tasks run.
#[test]
fn a_service_that_is_left_as_it_is_fails_while_its_tasks_do() {
    let mut s = service(&testing::service("web").build());
    let paused = UpdateStatus { state: UpdateState::Paused, ..UpdateStatus::default() };
    let now = Timestamp(1_000_000);
    for (status, ended) in [(Some(paused), 0), (None, 3)] {
        s.releases.current.set_status(status);
        let mut p = started(&s, Wait::unchanged(&s, now));
        for id in ["a", "b", "c"].into_iter().take(ended) {
            assert_eq!(p.verdict(), Verdict::Waiting);
            p.take(updated(Object::Task(task(&s, id, 1, TaskState::Failed, "exit 1")))).unwrap();
        }
        assert!(matches!(p.verdict(), Verdict::Failed(_)), "{:?}", p.verdict());
        let mut running = task(&s, "d", 1, TaskState::Running, "");
        running.status.get_or_insert_default().running_since_ms = 1;
        p.take(updated(Object::Task(running))).unwrap();
        assert_eq!((p.verdict(), p.stable_after()), (Verdict::Converged, Duration::ZERO));
    }
}

#[test]
fn failures_end_the_wait() {
    let s = service(&testing::service("web").build());
    let mut p = started(&s, Wait::default());
    for (n, id) in ["a", "b", "c"].into_iter().enumerate() {
        assert_eq!(p.verdict(), Verdict::Waiting, "{n}");
        p.take(updated(Object::Task(task(&s, id, 1, TaskState::Rejected, "No such image")))).unwrap();
    }
    let why = failure(p.verdict());
    assert!(why.starts_with("web.1 failed 3 times and will be retried: No such image. More: "), "{why}");
}

/// Regression: the command gave up and advised a rollback, which the managers did by themselves ten seconds later.
#[test]
fn an_update_ends_as_the_managers_decide() {
    for action in [FailureAction::Pause, FailureAction::Rollback, FailureAction::Continue] {
        let spec = testing::service("web").with(|s, _| s.update.failure_action = action).build();
        let mut s = service(&spec);
        s.releases
            .current
            .set_status(Some(UpdateStatus { state: UpdateState::Updating, ..UpdateStatus::default() }));
        let mut p = started(&s, Wait::default());
        for err in ["", "not reached (try 1 of 4)", "not reached (try 2 of 4)", "not reached (try 3 of 4)"] {
            p.take(updated(Object::Task(task(&s, "a", 1, TaskState::Preparing, err)))).unwrap();
        }
        let is_failed = matches!(p.verdict(), Verdict::Failed(_));
        assert_eq!(is_failed, action == FailureAction::Continue, "{action:?}");
    }
}

#[test]
fn a_registry_that_is_not_reached_ends_the_wait() {
    let s = service(&testing::service("web").build());
    let mut p = started(&s, Wait::default());
    for err in ["", "not reached (try 1 of 4)", "not reached (try 2 of 4)", "not reached (try 2 of 4)"] {
        p.take(updated(Object::Task(task(&s, "a", 1, TaskState::Preparing, err)))).unwrap();
        assert_eq!(p.verdict(), Verdict::Waiting, "{err}");
    }
    p.take(updated(Object::Task(task(&s, "a", 1, TaskState::Preparing, "not reached (try 3 of 4)"))))
        .unwrap();
    let why = "web.1 could not be prepared 3 times and will be retried: not reached (try 3 of 4)";
    assert!(failure(p.verdict()).starts_with(why), "{}", failure(p.verdict()));
}

#[test]
fn spent_restarts_end_the_wait() {
    let policy = RestartPolicy { max_attempts: 1, ..RestartPolicy::default() };
    let s = service(&testing::service("web").restart(policy).build());
    let mut p = started(&s, Wait::default());
    p.take(updated(Object::Task(task(&s, "a", 1, TaskState::Failed, "exit 1")))).unwrap();
    assert_eq!(p.verdict(), Verdict::Waiting);
    let mut last = task(&s, "b", 1, TaskState::Failed, "exit 1");
    last.attempt_count = 1;
    last.meta.get_or_insert_default().created_at_ms = 1;
    p.take(updated(Object::Task(last))).unwrap();
    let why = failure(p.verdict());
    assert!(why.starts_with("web.1 failed and will not be retried: exit 1. "), "{why}");
}

#[test]
fn a_paused_update_fails_unless_it_is_an_older_one() {
    let mut s = service(&testing::service("web").build());
    let status = UpdateStatus {
        state: UpdateState::Paused,
        started_at: Timestamp(1),
        message: "update paused due to failure or early termination of task x".into(),
        ..UpdateStatus::default()
    };
    s.releases.current.set_status(Some(status.clone()));
    s.releases.previous = testing::releases_after(s.spec.clone()).previous;
    let mut p = started(&s, Wait::default());
    let undo = "Undo: swarmctl service rollback web";
    let unknown = "update paused: failure or early termination of task x";
    assert_eq!(failure(p.verdict()), format!("{unknown}. {undo}"));
    p.take(updated(Object::Task(task(&s, "x", 1, TaskState::Failed, "task: non-zero exit (1)")))).unwrap();
    assert_eq!(failure(p.verdict()), format!("update paused: web.1 exited with code 1. {undo}"));
    assert_eq!(started(&s, Wait { before: Some(status), ..Wait::default() }).verdict(), Verdict::Waiting);
}

#[test]
fn zero_replicas_and_removal() {
    let s = service(&testing::service("web").replicas(0).build());
    let mut p = started(&s, Wait::default());
    assert_eq!(p.verdict(), Verdict::Converged);
    p.take(event(v1::watch_event::Kind::Deleted, Object::Service((&s).into()))).unwrap();
    assert!(matches!(p.verdict(), Verdict::Failed(_)));
}

#[test]
fn a_rollback_under_way_is_no_success() {
    let mut s = service(&testing::service("web").build());
    let status = |state| {
        Some(UpdateStatus {
            state,
            message: "rolled back due to failure of task x".into(),
            ..UpdateStatus::default()
        })
    };
    s.releases.current.set_status(status(UpdateState::RollbackStarted));
    let running = |s: &Service, wait| {
        let mut p = started(s, wait);
        p.take(updated(Object::Task(task(s, "x", 1, TaskState::Failed, "task: non-zero exit (3)")))).unwrap();
        p.take(updated(Object::Task(task(s, "a", 1, TaskState::Running, "")))).unwrap();
        p.verdict()
    };
    assert_eq!(running(&s, Wait::default()), Verdict::Waiting, "all run as before, which nobody asked for");
    assert_eq!(running(&s, Wait { rollback: true, ..Wait::default() }), Verdict::Converged);
    let mut p = started(&s, Wait::default());
    p.take(updated(Object::Task(task(&s, "x", 1, TaskState::Failed, "task: non-zero exit (3)")))).unwrap();
    s.releases.current.set_status(
        status(UpdateState::RollbackCompleted).map(|s| UpdateStatus { message: "completed".into(), ..s }),
    );
    p.take(updated(Object::Service((&s).into()))).unwrap();
    let why = "the update of web failed (web.1, code 3); rolled back";
    assert_eq!(failure(p.verdict()), why);
}

#[test]
fn the_old_task_of_a_paused_node_is_not_waited_for() {
    let mut s = service(&testing::service("agent").build());
    s.spec.mode = Mode::Global;
    let old = task(&s, "a", 0, TaskState::Running, "");
    s.spec_version = 2;
    s.spec.task = testing::service("agent").image("image:2").build().task;
    let verdict = |s: &Service| {
        let mut p = started(s, Wait::default());
        p.take(updated(Object::Task(old.clone()))).unwrap();
        p.verdict()
    };
    assert!(matches!(verdict(&s), Verdict::Stuck(why) if why.ends_with("its node is paused")));
    s.releases
        .current
        .set_status(Some(UpdateStatus { state: UpdateState::Updating, ..UpdateStatus::default() }));
    assert_eq!(verdict(&s), Verdict::Waiting);
}

/// Docker waits for the monitor period after the last task began to run, so a task that has run for longer needs no
/// further wait.
#[test]
fn new_tasks_are_watched_and_old_ones_are_not() {
    let mut s = service(&testing::service("web").replicas(2).build());
    s.meta.updated_at = Timestamp(100_000);
    let since = |task: v1::Task, ms| {
        let status = task.status.map(|status| v1::TaskStatus { running_since_ms: ms, ..status });
        updated(Object::Task(v1::Task { status, ..task }))
    };
    let mut p = started(&s, Wait::default());
    p.take(since(task(&s, "a", 1, TaskState::Running, ""), 50_000)).unwrap();
    p.take(since(task(&s, "b", 2, TaskState::Running, ""), 60_000)).unwrap();
    assert_eq!((p.verdict(), p.stable_after()), (Verdict::Converged, Duration::ZERO), "nothing is new");
    p.take(since(task(&s, "b", 2, TaskState::Running, ""), 98_000)).unwrap();
    assert_eq!(p.stable_after(), Duration::from_secs(3));
    s.spec.update.monitor = Duration::from_secs(1);
    p.take(updated(Object::Service((&s).into()))).unwrap();
    assert_eq!(p.stable_after(), Duration::ZERO);
    p.take(since(task(&s, "b", 2, TaskState::Running, ""), 100_500)).unwrap();
    assert_eq!(p.stable_after(), Duration::from_secs(1));
    p.take(updated(Object::Task(task(&s, "b", 2, TaskState::Failed, "exit")))).unwrap();
    assert_eq!(p.verdict(), Verdict::Waiting);
}

#[test]
fn tasks_that_satisfy_other_constraints_are_kept() {
    let mut s = service(&testing::service("web").build());
    let mut old = task(&s, "a", 1, TaskState::Running, "");
    old.node_id = "n1".into();
    s.spec_version = 2;
    for (text, verdict) in
        [("node.hostname==n1", Verdict::Converged), ("node.hostname==n2", Verdict::Waiting)]
    {
        s.spec.task = testing::service("web").constraint(text).build().task;
        let mut p = started(&s, Wait::default());
        p.take(updated(Object::Task(old.clone()))).unwrap();
        assert_eq!(p.verdict(), verdict, "{text}");
    }
}

#[test]
fn a_job_is_done_when_all_have_ended_well() {
    let mut s = service(&testing::service("job").build());
    s.spec.mode = Mode::ReplicatedJob { completions: 2, concurrent: 1 };
    let mut p = started(&s, Wait { is_new: true, ..Wait::default() });
    p.take(updated(Object::Task(task(&s, "a", 1, TaskState::Running, "")))).unwrap();
    assert_eq!(p.verdict(), Verdict::Waiting, "it still runs");
    p.take(updated(Object::Task(task(&s, "a", 1, TaskState::Complete, "")))).unwrap();
    assert_eq!((p.verdict(), p.lines().0), (Verdict::Waiting, "job progress: 1 out of 2 complete".into()));
    p.take(updated(Object::Task(task(&s, "b", 2, TaskState::Complete, "")))).unwrap();
    assert_eq!((p.verdict(), p.stable_after()), (Verdict::Converged, Duration::ZERO));
}

#[test]
fn a_job_that_fails_gives_its_exit_code() {
    let policy = RestartPolicy { condition: RestartCondition::None, ..RestartPolicy::default() };
    let mut s = service(&testing::service("job").restart(policy).build());
    s.spec.mode = Mode::ReplicatedJob { completions: 1, concurrent: 1 };
    let mut p = started(&s, Wait::default());
    p.take(updated(Object::Task(task(&s, "a", 1, TaskState::Failed, "task: non-zero exit (3)")))).unwrap();
    let Verdict::Failed(trouble) = p.verdict() else { panic!("{:?}", p.verdict()) };
    assert_eq!(trouble.exit_code(), Some(3));
    let text = trouble.text(&trouble::Details::default());
    assert!(text.contains("code 3") && text.ends_with("service run job"), "{text}");
}

#[test]
fn the_result_of_the_managers_counts_whatever_the_tasks_show() {
    use swarm_types::service::rollout::{Cause, RolloutFailure};

    let result = |rollout: &Rollout| v1::WatchMessage { message: Some(Message::Rollout(rollout.into())) };
    let s = service(&testing::service("web").build());
    let mut p = started(&s, Wait::default());
    p.take(result(&Rollout::InProgress)).unwrap();
    for id in ["a", "b", "c"] {
        p.take(updated(Object::Task(task(&s, id, 1, TaskState::Rejected, "No such image")))).unwrap();
    }
    assert_eq!(p.verdict(), Verdict::Waiting);
    p.take(updated(Object::Task(task(&s, "d", 1, TaskState::Running, "")))).unwrap();
    assert_eq!(p.verdict(), Verdict::Waiting);

    let rolled_back =
        RolloutFailure { cause: Cause::RolledBack, task: "a".into(), attempts: 1, message: String::new() };
    p.take(result(&Rollout::Failed(rolled_back))).unwrap();
    assert_eq!(failure(p.verdict()), "the update of web failed (web.1, No such image); rolled back");
    p.take(result(&Rollout::Succeeded)).unwrap();
    assert_eq!(p.verdict(), Verdict::Converged);
}

#[test]
fn tasks_without_addresses_do_not_wait_for_a_node() {
    let s = service(&testing::service("web").build());
    for (state, awaited) in
        [(TaskState::New, "free addresses or ports"), (TaskState::Pending, "a suitable node")]
    {
        let mut p = started(&s, Wait::default());
        p.take(updated(Object::Task(task(&s, "a", 1, state, "reason")))).unwrap();
        assert!(p.awaited().starts_with(awaited), "{}", p.awaited());
    }
}

#[test]
fn only_a_service_that_has_run_completely_for_a_while_needs_no_watch() {
    let mut s = service(&testing::service("web").replicas(2).build());
    let is_settled = |s: &Service, second: TaskState, now| {
        let mut tasks = vec![task(s, "a", 1, TaskState::Running, ""), task(s, "b", 2, second, "")];
        tasks.iter_mut().flat_map(|task| &mut task.status).for_each(|status| status.running_since_ms = 1000);
        settled::is_settled(s, tasks, Timestamp(now))
    };
    assert!(is_settled(&s, TaskState::Running, 6000));
    assert!(!is_settled(&s, TaskState::Running, 5999));
    assert!(!is_settled(&s, TaskState::Starting, 6000) && !is_settled(&s, TaskState::Failed, 6000));
    s.releases
        .current
        .set_status(Some(UpdateStatus { state: UpdateState::Paused, ..UpdateStatus::default() }));
    assert!(!is_settled(&s, TaskState::Running, 6000));
}

#[test]
fn the_trial_and_its_end_are_named() {
    let mut s = service(&testing::service("web").replicas(3).build());
    s.releases
        .current
        .set_status(Some(UpdateStatus { state: UpdateState::Updating, ..UpdateStatus::default() }));
    s.releases.current.note(phase::Event::Began(Proof::Due));
    let mut p = started(&s, Wait::default());
    let mut text_of = |phase| {
        let rollout = v1::Rollout::default().with_trial(phase);
        p.take(v1::WatchMessage { message: Some(Message::Rollout(rollout)) }).unwrap();
        p.trial_text()
    };
    assert_eq!(text_of(None), None);
    assert_eq!(text_of(Some(TrialPhase::Confirming)).unwrap(), "trial ends 5s after the next health check");
    assert_eq!(text_of(Some(TrialPhase::Monitoring)).unwrap(), "trial ends after 5s");
    s.releases.current.note(phase::Event::TrialPassed);
    p.take(updated(Object::Service((&s).into()))).unwrap();
    assert_eq!(p.trial_text().unwrap(), "trial passed");
}

#[test]
fn a_task_on_trial_is_not_shown_as_the_last_to_be_watched() {
    let s = service(&testing::service("web").build());
    for phase in [None, Some(TrialPhase::Starting)] {
        let mut p = started(&s, Wait::default());
        let rollout = v1::Rollout::default().with_trial(phase);
        p.take(v1::WatchMessage { message: Some(Message::Rollout(rollout)) }).unwrap();
        p.take(updated(Object::Task(task(&s, "a", 1, TaskState::Running, "")))).unwrap();
        assert_eq!(p.is_monitored(), phase.is_none());
    }
}

#[test]
fn the_success_of_a_later_change_is_not_that_of_the_command() {
    let verdict = |outcome| {
        let mut s = service(&testing::service("web").build());
        s.releases.ended.push(Ended { id: ReleaseId(2), deploy: 2, outcome });
        s.releases.current.id = ReleaseId(3);
        let mut p = started(&s, Wait { release: Some(ReleaseId(2)), ..Wait::default() });
        p.take_rollout(Some(Rollout::Succeeded));
        failure(p.verdict()).replace(". More: swarmctl service history web", "")
    };
    let by = |version, deploy| verdict(Outcome::Superseded(Successor { version, deploy }));
    assert_eq!(by(5, 3), "web: deploy 3 (version 5) superseded this release before it had succeeded");
    assert_eq!(by(5, 0), "web: an update (version 5) superseded this release before it had succeeded");
    assert_eq!(verdict(Outcome::Undone), "web: a rollback undid this release before it had succeeded");
    assert_eq!(verdict(Outcome::Failed), "web: this release failed, and another change has followed it");
    assert_eq!(verdict(Outcome::Good), "Converged");
}
