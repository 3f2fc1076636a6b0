use swarm_types::container::health::HealthState;
use swarm_types::container::{Mount, MountKind, VolumeMount};
use swarm_types::network::Attachment;
use swarm_types::task::ContainerStatus;
use swarm_types::task::assignment::{AssignmentChange, AssignmentsKind};
use swarm_types::task::reason::TaskReason;

use super::*;
use crate::observed::{Exit, FoundState};
use crate::step::Failure;

const NOW: Timestamp = Timestamp(1_000_000);

fn task(id: &str, desired: TaskState) -> Task {
    let mut task = Task { id: id.into(), desired_state: desired, ..Task::default() };
    task.status.state = TaskState::Assigned;
    task
}

fn set(results_in: u64, tasks: &[Task]) -> AssignmentsMessage {
    let changes = tasks.iter().map(|t| AssignmentChange::Update(Arc::new(t.clone()))).collect();
    AssignmentsMessage {
        kind: AssignmentsKind::Complete,
        results_in,
        changes,
        put_data: Vec::new(),
        remove_data: Vec::new(),
    }
}

fn diff(applies_to: u64, changes: Vec<AssignmentChange>) -> AssignmentsMessage {
    let kind = AssignmentsKind::Incremental { applies_to };
    AssignmentsMessage {
        kind,
        results_in: applies_to + 1,
        changes,
        put_data: Vec::new(),
        remove_data: Vec::new(),
    }
}

/// Formats effects as short words, for readable assertions.
fn words(effects: &[Effect]) -> String {
    let word = |e: &Effect| match e {
        Effect::Connect { .. } => "connect".into(),
        Effect::Run(task, op) => format!("{} {}", op.as_str(), task.id),
        Effect::Cancel(id) => format!("cancel {id}"),
        Effect::Persist(task) => format!("persist {}={}", task.id, task.status.state),
        Effect::Forget(id) => format!("forget {id}"),
        Effect::PutData(data) => format!("have {} secrets", data.len()),
        Effect::DropData(ids) => format!("drop {} secrets", ids.len()),
        Effect::Report(all) => {
            let all: Vec<_> = all.iter().map(|(id, s)| format!("{id}={}", s.state)).collect();
            format!("report {}", all.join(","))
        }
        Effect::ApplyNetworks(turn, set) => format!("apply networks {} in turn {turn}", set.networks.len()),
        Effect::ReportNetworks(report) => {
            format!("report networks {} problems {}", report.applied, report.problems.len())
        }
        Effect::Resync => "resync".into(),
        Effect::BePatient(time) => format!("be patient for {time:?}"),
        Effect::HangUp => "hang up".into(),
        Effect::WakeAt(at) => format!("wake +{}", at.since(NOW).as_millis()),
    };
    effects.iter().map(word).collect::<Vec<_>>().join("; ")
}

struct Bench {
    agent: Agent,
    now: Timestamp,
}

impl Bench {
    fn new() -> Self {
        Self::restored(vec![], [])
    }
    fn restored<const N: usize>(tasks: Vec<Task>, found: [(&str, FoundState); N]) -> Self {
        let mut bench = Self { agent: Agent::new(Seed(1)), now: NOW };
        let found = found
            .into_iter()
            .map(|(id, state)| {
                let container = ContainerStatus { container_id: id.into(), ..ContainerStatus::default() };
                (TaskId::new(id), Found { container, state })
            })
            .collect();
        bench.does(Input::Restored { tasks: tasks.into_iter().map(Arc::new).collect(), found });
        bench
    }
    fn connected(mut self) -> Self {
        self.does(Input::Connected("s".into(), 1));
        self
    }
    fn does(&mut self, input: Input) -> String {
        words(&self.agent.handle(input, self.now))
    }
    fn assigned(&mut self, message: AssignmentsMessage) -> String {
        self.does(Input::Assigned("s".into(), message))
    }
    fn finished(&mut self, id: &str, op: Op, outcome: Outcome) -> String {
        self.does(Input::OpFinished(id.into(), op, outcome))
    }
    fn running(mut self, id: &str) -> Self {
        self.assigned(set(1, &[task(id, TaskState::Running)]));
        self.finished(id, Op::Prepare, Outcome::Done);
        self.finished(id, Op::Start, Outcome::Started(ContainerStatus::default()));
        // the first call was made before the task ran
        self.taken(id, TaskState::Preparing);
        self.taken(id, TaskState::Running);
        self
    }
    fn taken(&mut self, id: &str, state: TaskState) -> String {
        self.does(Input::Reported(vec![(id.into(), state)]))
    }
    fn state(&self, id: &str) -> TaskState {
        self.agent.task(id.into()).expect("task").task().status.state
    }
}

fn ended(code: i32) -> Outcome {
    Outcome::Ended(Exit { code, ..Exit::default() })
}

#[test]
fn a_task_from_assignment_to_its_end() {
    let mut b = Bench::new().connected();
    assert_eq!(
        b.assigned(set(1, &[task("a", TaskState::Running)])),
        "persist a=assigned; persist a=accepted; prepare a; report a=preparing"
    );
    assert_eq!(b.finished("a", Op::Prepare, Outcome::Done), "start a");
    assert_eq!(b.taken("a", TaskState::Preparing), "report a=starting");
    let started = Outcome::Started(ContainerStatus::default());
    assert_eq!(b.finished("a", Op::Start, started), "persist a=running; wait a");
    assert_eq!(b.taken("a", TaskState::Starting), "report a=running");
    assert_eq!(b.taken("a", TaskState::Running), "");
    assert_eq!(b.finished("a", Op::Wait, ended(1)), "persist a=failed; report a=failed");
    // The container and its logs stay until the managers have removed the task.
    assert_eq!(b.taken("a", TaskState::Failed), "");
    assert_eq!(b.assigned(diff(1, vec![AssignmentChange::Remove("a".into())])), "persist a=failed; remove a");
    assert_eq!(b.finished("a", Op::Remove, Outcome::Done), "forget a");
    assert!(b.agent.is_idle() && b.agent.owed() == 0);
}

#[test]
fn a_running_task_is_stopped_when_that_is_desired() {
    let mut b = Bench::new().connected().running("a");
    let stop = AssignmentChange::Update(Arc::new(task("a", TaskState::Shutdown)));
    assert_eq!(b.assigned(diff(1, vec![stop])), "persist a=running; cancel a; report a=running");
    assert_eq!(b.finished("a", Op::Wait, Outcome::Cancelled), "shutdown a");
    assert_eq!(b.finished("a", Op::Shutdown, ended(143)), "persist a=shutdown");
    assert_eq!(b.state("a"), TaskState::Shutdown);
}

#[test]
fn a_task_that_is_to_stop_before_it_started_never_starts() {
    let mut b = Bench::new().connected();
    b.assigned(set(1, &[task("a", TaskState::Running)]));
    let stop = AssignmentChange::Update(Arc::new(task("a", TaskState::Remove)));
    assert_eq!(b.assigned(diff(1, vec![stop])), "persist a=preparing; cancel a");
    // The interrupted preparation may have created interfaces; their addresses are free once the task has ended.
    assert_eq!(b.finished("a", Op::Prepare, Outcome::Cancelled), "shutdown a");
    assert_eq!(b.finished("a", Op::Shutdown, ended(0)), "persist a=shutdown");
    assert_eq!(b.agent.task("a".into()).expect("is here").task.status.container, None, "there was none");

    let mut b = Bench::new().connected();
    assert_eq!(
        b.assigned(set(1, &[task("a", TaskState::Shutdown)])),
        "persist a=assigned; persist a=shutdown; report a=shutdown"
    );
}

#[test]
fn ready_is_held_and_start_after_is_waited_for() {
    let mut b = Bench::new().connected();
    b.assigned(set(1, &[task("a", TaskState::Ready)]));
    b.taken("a", TaskState::Preparing);
    assert_eq!(b.finished("a", Op::Prepare, Outcome::Done), "report a=ready");
    let mut go = task("a", TaskState::Running);
    go.start_after = NOW.plus(Duration::from_secs(5));
    let go = AssignmentChange::Update(Arc::new(go));
    b.taken("a", TaskState::Ready);
    assert_eq!(b.assigned(diff(1, vec![go])), "persist a=ready; report a=ready; wake +5000");
    b.now = NOW.plus(Duration::from_secs(4));
    assert_eq!(b.does(Input::Tick), "wake +5000");
    b.now = NOW.plus(Duration::from_secs(5));
    assert_eq!(b.does(Input::Tick), "start a");
}

#[test]
fn a_clock_that_is_behind_does_not_delay_a_start_for_longer() {
    let mut b = Bench::new().connected();
    let mut late = task("a", TaskState::Running);
    late.meta.updated_at = NOW.plus(Duration::from_secs(3600));
    late.start_after = NOW.plus(Duration::from_secs(3605));
    b.assigned(set(1, &[late]));
    assert_eq!(b.finished("a", Op::Prepare, Outcome::Done), "wake +5000");
}

#[test]
fn failures_that_may_pass_are_tried_again() {
    let mut b = Bench::new().connected();
    b.assigned(set(1, &[task("a", TaskState::Running)]));
    b.taken("a", TaskState::Preparing);
    let busy =
        || Outcome::Failed(Failure { temporary: true, err: "registry busy".into(), ..Failure::default() });
    let expected = "report a=preparing; wake +1000";
    assert_eq!(b.finished("a", Op::Prepare, busy()), expected, "why it takes so long");
    b.taken("a", TaskState::Preparing);
    b.now = NOW.plus(Duration::from_secs(1));
    assert_eq!(b.does(Input::Tick), "prepare a");
    for n in [2, 3] {
        assert!(
            b.finished("a", Op::Prepare, busy()).starts_with("report a=preparing"),
            "another try is reported"
        );
        assert_eq!(
            b.agent.task("a".into()).expect("task").task().status.err,
            format!("registry busy (try {n} of 4)")
        );
        b.taken("a", TaskState::Preparing);
        b.now = b.now.plus(Duration::from_secs(10));
        assert_eq!(b.does(Input::Tick), "prepare a");
    }
    assert_eq!(b.finished("a", Op::Prepare, busy()), "persist a=rejected; shutdown a; report a=rejected");
    assert_eq!(b.finished("a", Op::Shutdown, ended(0)), "");
    assert_eq!(b.state("a"), TaskState::Rejected);

    // The shutdown of a container that cannot be stopped is retried without limit.
    let mut b = Bench::new().connected().running("a");
    b.assigned(diff(1, vec![AssignmentChange::Remove("a".into())]));
    b.finished("a", Op::Wait, Outcome::Cancelled);
    for _ in 0..20 {
        b.finished(
            "a",
            Op::Shutdown,
            Outcome::Failed(Failure { temporary: false, err: "stuck".into(), ..Failure::default() }),
        );
        b.now = b.now.plus(Duration::from_secs(10));
        assert_eq!(b.does(Input::Tick), "shutdown a");
    }
}

#[test]
fn a_task_waits_for_its_gpu_without_a_limit_and_then_has_all_attempts() {
    let mut b = Bench::new().connected();
    b.assigned(set(1, &[task("a", TaskState::Running)]));
    let mut fail = |reason| {
        b.finished("a", Op::Prepare, Outcome::Failed(Failure { temporary: true, err: "why".into(), reason }));
        b.now = b.now.plus(Duration::from_secs(10));
        assert!(b.does(Input::Tick).contains("prepare a"));
        b.agent.task("a".into()).expect("task").task().status.err.clone()
    };
    for _ in 0..10 {
        assert_eq!(fail(TaskReason::WaitsForGpu), "why");
    }
    assert_eq!(fail(TaskReason::Other), "why (try 1 of 4)");
}

#[test]
fn cut_off_tasks_go_on_and_their_statuses_are_owed() {
    let mut b = Bench::new().connected().running("a");
    assert_eq!(b.does(Input::Lost(LostReason::Broken)), "connect");
    assert_eq!(b.finished("a", Op::Wait, ended(0)), "persist a=complete");
    assert_eq!(b.does(Input::Lost(LostReason::Broken)), "connect");
    assert_eq!(b.does(Input::Connected("s2".into(), 1)), "report a=complete");
    assert_eq!(b.does(Input::Lost(LostReason::Redirected)), "connect");
    assert_eq!(b.does(Input::Connected("s3".into(), 1)), "report a=complete");
}

#[test]
fn a_leader_that_was_only_slow_gets_more_time() {
    let mut b = Bench::new();
    b.does(Input::Connected("a".into(), 7));
    let mut again = |reasons: &[LostReason], term| {
        reasons.iter().for_each(|reason| drop(b.does(Input::Lost(*reason))));
        b.does(Input::Connected("b".into(), term))
    };
    assert_eq!(again(&[LostReason::TimedOut, LostReason::Broken], 7), "be patient for 30s");
    assert_eq!(again(&[LostReason::Broken, LostReason::TimedOut], 7), "");
    assert_eq!(again(&[LostReason::TimedOut], 8), "", "that leader had failed");
}

#[test]
fn a_status_that_died_with_a_leader_is_owed_again() {
    let mut b = Bench::new().connected().running("a");
    assert_eq!(b.agent.owed(), 0);
    b.does(Input::Lost(LostReason::Broken));
    b.does(Input::Connected("s".into(), 1));
    // The new leader has an outdated status: the task is only assigned.
    assert_eq!(b.assigned(set(1, &[task("a", TaskState::Running)])), "report a=running");
}

#[test]
fn messages_of_other_sessions_and_gaps_change_nothing() {
    let mut b = Bench::new().connected().running("a");
    let stop = || vec![AssignmentChange::Remove("a".into())];
    assert_eq!(b.does(Input::Assigned("old".into(), set(9, &[]))), "");
    assert_eq!(b.assigned(diff(0, stop())), "", "came twice");
    assert_eq!(b.assigned(diff(5, stop())), "resync");
    assert_eq!(b.assigned(diff(6, stop())), "");
    assert_eq!(b.assigned(set(7, &[task("a", TaskState::Running)])), "report a=running");
    assert_eq!(b.state("a"), TaskState::Running);
}

#[test]
fn a_restarted_daemon_finds_what_runs_and_starts_nothing_by_itself() {
    let at = |id, state| {
        let mut task = task(id, TaskState::Running);
        task.status.state = state;
        task
    };
    let tasks = vec![
        at("runs", TaskState::Running),
        at("died", TaskState::Running),
        at("gone", TaskState::Running),
        at("fresh", TaskState::Accepted),
        at("made", TaskState::Accepted),
    ];
    let mut b = Bench { agent: Agent::new(Seed(1)), now: NOW };
    let found = |state| Found { container: ContainerStatus::default(), state };
    let found = BTreeMap::from([
        ("runs".into(), found(FoundState::Running)),
        ("died".into(), found(FoundState::Exited(Exit { code: 137, ..Exit::default() }))),
        ("made".into(), found(FoundState::Created)),
        ("stray".into(), found(FoundState::Running)),
    ]);
    let input = Input::Restored { tasks: tasks.into_iter().map(Arc::new).collect(), found };
    assert_eq!(b.does(input), "persist died=failed; connect; wait gone; wait runs");
    assert_eq!(
        b.does(Input::Connected("s".into(), 1)),
        "report died=failed,fresh=accepted,gone=running,made=accepted,runs=running"
    );
    let gone =
        Outcome::Failed(Failure { temporary: false, err: "container is gone".into(), ..Failure::default() });
    assert_eq!(b.finished("gone", Op::Wait, gone), "persist gone=failed; shutdown gone");
    // Meanwhile the managers have replaced `fresh`, kept `made`, and do not know the stray container.
    let mut set = set(1, &["runs", "died", "gone", "made"].map(|id| at(id, TaskState::Accepted)));
    set.results_in = 4;
    assert_eq!(
        b.assigned(set),
        "persist fresh=accepted; persist fresh=shutdown; remove fresh; prepare made; shutdown stray"
    );
    assert_eq!(b.finished("stray", Op::Shutdown, ended(0)), "remove stray");
    assert_eq!(b.finished("stray", Op::Remove, Outcome::Done), "forget stray");
}

#[test]
fn a_task_lost_from_the_journal_is_adopted_not_started_again() {
    let mut b = Bench::restored(vec![], [("a", FoundState::Running)]).connected();
    let mut known = task("a", TaskState::Running);
    known.status.state = TaskState::Running;
    assert_eq!(b.assigned(set(1, &[known])), "persist a=running; wait a");
    let mut b = Bench::restored(vec![], [("a", FoundState::Running)]).connected();
    let fresh = task("a", TaskState::Running);
    assert_eq!(b.assigned(set(1, &[fresh])), "persist a=running; wait a; report a=running");
    // Without its container, the task is not started a second time: it has failed.
    let mut b = Bench::new().connected();
    let mut known = task("a", TaskState::Running);
    known.status.state = TaskState::Running;
    assert_eq!(b.assigned(set(1, &[known])), "persist a=running; wait a");
}

#[test]
fn an_orphaned_task_is_stopped() {
    let mut b = Bench::new().connected().running("a");
    let mut orphan = task("a", TaskState::Running);
    orphan.status.state = TaskState::Orphaned;
    assert_eq!(b.assigned(set(2, &[orphan])), "persist a=orphaned; cancel a");
    assert_eq!(b.finished("a", Op::Wait, Outcome::Cancelled), "shutdown a");
    assert_eq!(b.finished("a", Op::Shutdown, ended(0)), "");
    assert_eq!(b.state("a"), TaskState::Orphaned);
}

#[test]
fn leaving_removes_everything() {
    let mut runs = task("a", TaskState::Running);
    runs.status.state = TaskState::Running;
    let found = [("a", FoundState::Running), ("stray", FoundState::Created)];
    let mut b = Bench::restored(vec![runs], found).connected();
    assert_eq!(b.does(Input::Leave), "persist a=running; cancel a; shutdown stray");
    assert_eq!(b.assigned(set(1, &[task("b", TaskState::Running)])), "", "nothing new is begun");
    assert_eq!(b.finished("a", Op::Wait, Outcome::Cancelled), "shutdown a");
    assert_eq!(b.finished("a", Op::Shutdown, ended(0)), "persist a=shutdown; remove a");
    assert_eq!(b.finished("a", Op::Remove, Outcome::Done), "forget a");
    assert_eq!(b.finished("stray", Op::Shutdown, ended(0)), "remove stray");
    assert!(!b.agent.is_idle());
    let last = b.finished("stray", Op::Remove, Outcome::Done);
    assert_eq!(last, "forget stray; apply networks 0 in turn 1", "tasks had their networks to the end");
    assert!(!b.agent.is_idle());
    assert_eq!(b.does(Input::NetworksApplied(1)), "");
    assert!(b.agent.is_idle());
}

#[test]
fn a_node_leaves_though_the_kernel_keeps_a_process() {
    let mut runs = task("a", TaskState::Running);
    runs.status.state = TaskState::Running;
    let mut b = Bench::restored(vec![runs], [("a", FoundState::Running)]).connected();
    b.does(Input::Leave);
    b.finished("a", Op::Wait, Outcome::Cancelled);
    b.finished("a", Op::Shutdown, ended(0));
    for _ in 0..4 {
        assert!(!b.agent.is_idle());
        let busy = Failure { temporary: true, err: "still in use".into(), ..Failure::default() };
        b.finished("a", Op::Remove, Outcome::Failed(busy));
        b.now = b.now.plus(std::time::Duration::from_secs(20));
        b.does(Input::Tick);
    }
    b.does(Input::NetworksApplied(1));
    assert!(b.agent.is_idle());
}

#[test]
fn networks_have_a_chain_of_their_own() {
    let whole = |results_in| NetworksMessage { kind: AssignmentsKind::Complete, results_in, changes: vec![] };
    let diff = |applies_to| NetworksMessage {
        kind: AssignmentsKind::Incremental { applies_to },
        ..whole(applies_to + 1)
    };
    let mut b = Bench::new();
    assert_eq!(b.does(Input::NetworksRestored(Arc::default())), "apply networks 0 in turn 1");
    b = b.connected();
    assert_eq!(b.does(Input::NetworksApplied(1)), "", "no manager asked for that");
    assert_eq!(b.assigned(set(1, &[])), "");
    assert_eq!(b.does(Input::Networks("s".into(), whole(5))), "apply networks 0 in turn 2");
    assert_eq!(b.does(Input::Networks("s".into(), diff(5))), "apply networks 0 in turn 3");
    assert_eq!(b.does(Input::Networks("other".into(), diff(6))), "");
    assert_eq!(b.does(Input::NetworksApplied(3)), "report networks 6 problems 0");
    assert_eq!(b.does(Input::NetworksReported), "");
    assert_eq!(b.does(Input::Networks("s".into(), diff(7))), "resync");
    let more = AssignmentChange::Remove("nobody".into());
    assert_eq!(b.assigned(self::diff(1, vec![more])), "", "the other chain is whole");
}

#[test]
fn unexpected_results_are_ignored() {
    let mut b = Bench::new().connected().running("a");
    assert_eq!(b.finished("a", Op::Start, Outcome::Done), "");
    assert_eq!(b.finished("nobody", Op::Wait, ended(0)), "");
    assert_eq!(b.taken("nobody", TaskState::Running), "");
}

#[test]
fn sessions_that_do_not_last_are_begun_ever_more_slowly() {
    let mut b = Bench::new();
    let wait = |b: &mut Bench, lasts: u64| {
        b.does(Input::Connected("s".into(), 1));
        b.assigned(set(1, &[]));
        b.now = b.now.plus(Duration::from_secs(lasts));
        match b.agent.handle(Input::Lost(LostReason::Broken), b.now).as_slice() {
            [Effect::Connect { after }] => *after,
            other => panic!("{other:?}"),
        }
    };
    for _ in 0..10 {
        wait(&mut b, 0);
    }
    assert!(wait(&mut b, 0) >= Duration::from_secs(1));
    assert!(wait(&mut b, 5) <= Duration::from_millis(50), "after a session that lasted");
}

/// After a power cut, the journal lacks the shutdown, and the container's exit code looks like a failure.
#[test]
fn what_is_final_for_the_managers_is_final_here() {
    let mut lost = task("a", TaskState::Running);
    lost.status.state = TaskState::Running;
    let exit = Exit { code: 143, ..Exit::default() };
    let mut bench = Bench::restored(vec![lost], [("a", FoundState::Exited(exit))]).connected();
    assert_eq!(bench.agent.task("a".into()).unwrap().task().status.state, TaskState::Failed);
    let mut theirs = task("a", TaskState::Shutdown);
    theirs.status.state = TaskState::Shutdown;
    bench.assigned(set(1, &[theirs]));
    assert_eq!(bench.agent.task("a".into()).unwrap().task().status.state, TaskState::Shutdown);
}

#[test]
fn nothing_is_taken_of_a_leader_of_the_past() {
    let mut b = Bench::new().connected().running("a");
    b.does(Input::Lost(LostReason::Broken));
    b.does(Input::Connected("new".into(), 7));
    b.does(Input::Assigned("new".into(), set(1, &[task("a", TaskState::Running)])));
    b.does(Input::Lost(LostReason::Broken));
    // A leader that was suspended since before term 7 does not know `a`.
    assert_eq!(b.does(Input::Connected("old".into(), 6)), "hang up");
    assert_eq!(b.does(Input::Assigned("old".into(), set(9, &[]))), "");
    let networks = NetworksMessage { kind: AssignmentsKind::Complete, results_in: 1, changes: vec![] };
    assert_eq!(b.does(Input::Networks("old".into(), networks)), "");
    assert_eq!(b.state("a"), TaskState::Running);
    b.does(Input::Lost(LostReason::Broken));
    assert_ne!(b.does(Input::Connected("same".into(), 7)), "hang up");
    assert!(b.agent.session().is_some());
}

#[test]
fn why_a_started_task_does_not_count_as_running_is_reported_until_it_does() {
    let mut b = Bench::new().connected();
    b.assigned(set(1, &[task("a", TaskState::Running)]));
    b.finished("a", Op::Prepare, Outcome::Done);
    b.taken("a", TaskState::Preparing);
    b.taken("a", TaskState::Starting);
    let waits = || Input::Waits("a".into(), "not healthy yet".into(), None);
    let err = |b: &Bench| b.agent.task("a".into()).unwrap().task().status.err.clone();
    assert_eq!(b.does(waits()), "report a=starting");
    assert_eq!(err(&b), "not healthy yet");
    assert_eq!(b.does(waits()), "", "it was said");
    b.taken("a", TaskState::Starting);
    let container = ContainerStatus { container_id: "a".into(), pid: 7, ..ContainerStatus::default() };
    let runs = Input::Waits("a".into(), "not healthy yet".into(), Some(Box::new(container.clone())));
    assert_eq!(b.does(runs), "report a=starting");
    assert_eq!(b.does(waits()), "", "the container stays");
    assert_eq!(b.agent.task("a".into()).unwrap().task().status.container, Some(container));
    b.finished("a", Op::Start, Outcome::Started(ContainerStatus::default()));
    assert_eq!((b.does(waits()).as_str(), err(&b).as_str()), ("", ""), "it runs");
}

#[test]
fn the_confirmation_and_the_loss_of_health_are_reported_also_to_the_next_leader() {
    let health = |state, is_provisional| HealthStatus { state, is_provisional, ..HealthStatus::default() };
    let checked = |state, is_provisional| Input::Checked("a".into(), health(state, is_provisional));
    let mut b = Bench::new().connected();
    b.assigned(set(1, &[task("a", TaskState::Running)]));
    b.finished("a", Op::Prepare, Outcome::Done);
    assert_eq!(b.does(checked(HealthState::Healthy, true)), "", "the start reports the first result");
    let early =
        ContainerStatus { health: Some(health(HealthState::Healthy, true)), ..ContainerStatus::default() };
    b.finished("a", Op::Start, Outcome::Started(early));
    b.taken("a", TaskState::Preparing);
    b.taken("a", TaskState::Running);
    let stored = Task::clone(b.agent.task("a".into()).unwrap().task());
    assert_eq!(b.does(checked(HealthState::Healthy, true)), "");
    assert_eq!(b.does(checked(HealthState::Healthy, false)), "persist a=running; report a=running");
    b.taken("a", TaskState::Running);
    assert_eq!(b.does(checked(HealthState::Healthy, false)), "");
    assert_eq!(b.does(checked(HealthState::Healthy, true)), "", "after a restart of the daemon");
    assert_eq!(b.assigned(set(2, &[stored])), "report a=running", "the leader has died with it");
    b.taken("a", TaskState::Running);
    let effects = b.does(checked(HealthState::Unhealthy, false));
    assert_eq!(effects, "persist a=running; cancel a; report a=running", "no network needs a withdrawal");
}

#[test]
fn a_port_that_opens_later_is_reported_once_and_also_to_the_next_leader() {
    let listens = |is_open| Input::Listens("a".into(), Listening { is_open, ..Listening::default() });
    let mut b = Bench::new().connected().running("a");
    assert_eq!(b.does(listens(false)), "persist a=running; report a=running");
    b.taken("a", TaskState::Running);
    let stored = Task::clone(b.agent.task("a".into()).unwrap().task());
    assert_eq!(b.does(listens(true)), "persist a=running; report a=running");
    b.taken("a", TaskState::Running);
    assert_eq!([b.does(listens(true)), b.does(listens(false))], ["", ""]);
    assert_eq!(b.assigned(set(2, &[stored])), "report a=running");
}

/// Returns a node whose task on a network has just turned unhealthy, and that task.
fn with_unhealthy_task() -> (Bench, Task) {
    let mut b = Bench::new().connected();
    b.assigned(set(1, &[Task { attachments: vec![Attachment::default()], ..task("a", TaskState::Running) }]));
    b.finished("a", Op::Prepare, Outcome::Done);
    b.finished("a", Op::Start, Outcome::Started(ContainerStatus::default()));
    b.taken("a", TaskState::Preparing);
    b.taken("a", TaskState::Running);
    let health = HealthStatus { state: HealthState::Unhealthy, ..HealthStatus::default() };
    assert_eq!(b.does(Input::Checked("a".into(), health)), "persist a=running; report a=running; wake +5000");
    b.taken("a", TaskState::Running);
    let task = Task::clone(b.agent.task("a".into()).unwrap().task());
    (b, task)
}

#[test]
fn an_unhealthy_task_is_stopped_when_it_is_withdrawn_and_fails() {
    let (mut b, mut stored) = with_unhealthy_task();
    assert_eq!(b.assigned(set(2, &[stored.clone()])), "", "other nodes still use it");
    stored.status.unhealthy_since = NOW;
    assert_eq!(b.assigned(set(3, &[stored])), "cancel a");
    assert_eq!(b.finished("a", Op::Wait, Outcome::Cancelled), "shutdown a");
    assert_eq!(b.finished("a", Op::Shutdown, ended(0)), "persist a=failed; report a=failed");
}

#[test]
fn an_unhealthy_task_waits_five_seconds_for_the_leader_also_under_the_next_daemon() {
    let (first, stored) = with_unhealthy_task();
    for mut b in [first, Bench::restored(vec![stored], [("a", FoundState::Running)])] {
        let healthy = HealthStatus { state: HealthState::Healthy, ..HealthStatus::default() };
        assert_eq!(b.does(Input::Checked("a".into(), healthy)), "", "the result is final");
        b.now = NOW.plus(Duration::from_secs(5));
        assert_eq!(b.does(Input::Tick), "cancel a");
        b.finished("a", Op::Wait, Outcome::Cancelled);
        b.finished("a", Op::Shutdown, ended(0));
        let status = &b.agent.task("a".into()).unwrap().task().status;
        assert!(status.state == TaskState::Failed && status.err.starts_with("unhealthy"), "{status:?}");
    }
}

/// A service is scaled to 0 and to 1 while its program stops slowly.
#[test]
fn a_task_starts_when_the_earlier_one_has_ceased_to_write_to_its_volume() {
    let with_volume = |id: &str, desired: TaskState| {
        let mut task = task(id, desired);
        let kind = MountKind::Volume(VolumeMount::default());
        let mount = Mount { kind, source: "data".into(), target: "/data".into(), read_only: false };
        Arc::make_mut(&mut task.spec).container.mounts = vec![mount];
        task
    };
    let mut b = Bench::new().connected();
    b.assigned(set(1, &[with_volume("a", TaskState::Running)]));
    b.finished("a", Op::Prepare, Outcome::Done);
    b.finished("a", Op::Start, Outcome::Started(ContainerStatus::default()));
    let update = |task| AssignmentChange::Update(Arc::new(task));
    let changes =
        vec![update(with_volume("a", TaskState::Remove)), update(with_volume("b", TaskState::Running))];
    assert!(b.assigned(diff(1, changes)).contains("cancel a"));
    assert_eq!(b.finished("a", Op::Wait, Outcome::Cancelled), "shutdown a");
    b.taken("a", TaskState::Running);
    assert_eq!(b.finished("b", Op::Prepare, Outcome::Done), "");
    let waits = b.agent.task("b".into()).expect("task").task().status.clone();
    assert_eq!((waits.state, waits.reason), (TaskState::Ready, TaskReason::WaitsForVolume));
    assert_eq!(b.finished("a", Op::Shutdown, ended(0)), "persist a=shutdown; start b");
    assert_eq!(b.agent.task("b".into()).expect("task").task().status.err, "");

    // The replacement of an update is ready before the managers let it start.
    let mut b = Bench::new().connected();
    let stops = Task {
        status: TaskStatus { state: TaskState::Running, ..TaskStatus::default() },
        ..with_volume("a", TaskState::Shutdown)
    };
    b.assigned(set(1, &[stops, with_volume("b", TaskState::Ready)]));
    b.finished("b", Op::Prepare, Outcome::Done);
    let reason = |b: &Bench| b.agent.task("b".into()).expect("task").task().status.reason;
    assert_eq!(reason(&b), TaskReason::WaitsForVolume);
    b.finished("a", Op::Shutdown, ended(0));
    assert_eq!((reason(&b), b.state("b")), (TaskReason::Other, TaskState::Ready));
}

#[test]
fn a_node_of_a_large_cluster_reports_a_start_in_one_call() {
    let mut bench = Bench::new().connected();
    bench.does(Input::Spread(Duration::from_secs(5)));
    let mut effects = bench.assigned(set(1, &[task("a", TaskState::Running)]));
    effects += &bench.finished("a", Op::Prepare, Outcome::Done);
    effects += &bench.finished("a", Op::Start, Outcome::Started(ContainerStatus::default()));
    assert!(effects.contains("wake +500") && !effects.contains("report"), "{effects}");
    bench.now = NOW.plus(Duration::from_millis(500));
    assert_eq!(bench.does(Input::Tick), "report a=running");
    assert_eq!(bench.taken("a", TaskState::Running), "");
}

#[test]
fn nodes_of_a_large_cluster_do_not_reconnect_at_once() {
    let latest = |spread: u64, reason: LostReason| {
        let delay = |seed| {
            let mut agent = Agent::new(Seed(seed));
            agent.handle(Input::Spread(Duration::from_secs(spread)), NOW);
            match agent.handle(Input::Lost(reason), NOW)[..] {
                [Effect::Connect { after }] => after.as_millis(),
                ref other => panic!("{other:?}"),
            }
        };
        (0..100).map(delay).max().unwrap()
    };
    for reason in [LostReason::HandedOver, LostReason::TimedOut, LostReason::Broken] {
        assert!((4000..=5050).contains(&latest(5, reason)), "{reason:?}");
    }
    assert_eq!([latest(0, LostReason::HandedOver), latest(5, LostReason::Redirected)], [0, 0]);
}
