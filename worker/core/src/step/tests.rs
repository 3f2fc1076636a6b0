use super::*;
use TaskState::*;

fn task(desired: TaskState, state: TaskState) -> Task {
    let mut task = Task { id: "t".into(), desired_state: desired, ..Task::default() };
    task.status.state = state;
    task
}

fn exit(code: i32) -> Exit {
    Exit { code, ..Exit::default() }
}

fn fatal(err: &str) -> Outcome {
    Outcome::Failed(Failure { temporary: false, err: err.into(), ..Failure::default() })
}

const NOW: Timestamp = Timestamp(1000);

#[test]
fn what_is_next() {
    let here = Facts { confirmed: true, ..Facts::default() };
    let runs = Facts { may_hold: true, ..here };
    let gone = Facts { removing: true, ..here };
    let held = Facts { hold_until: Timestamp(2000), ..here };
    let unsure = Facts::default();
    for (desired, state, facts, want) in [
        (Running, Assigned, here, Next::Become(Accepted)),
        (Running, Accepted, here, Next::Do(Op::Prepare)),
        (Running, Preparing, here, Next::Do(Op::Prepare)),
        (Running, Ready, here, Next::Do(Op::Start)),
        (Running, Ready, held, Next::Until(Timestamp(2000))),
        (Running, Accepted, held, Next::Do(Op::Prepare)),
        (Ready, Accepted, here, Next::Do(Op::Prepare)),
        (Ready, Ready, here, Next::Rest),
        (Running, Starting, runs, Next::Do(Op::Start)),
        (Running, Running, runs, Next::Do(Op::Wait)),
        (Complete, Running, runs, Next::Do(Op::Wait)),
        // Tasks that have to stop.
        (Shutdown, Assigned, here, Next::Become(Shutdown)),
        (Shutdown, Ready, here, Next::Become(Shutdown)),
        (Remove, Preparing, here, Next::Become(Shutdown)),
        (Shutdown, Starting, runs, Next::Do(Op::Shutdown)),
        (Remove, Running, runs, Next::Do(Op::Shutdown)),
        (Running, Running, Facts { removing: true, ..runs }, Next::Do(Op::Shutdown)),
        // Ended tasks: the container stays until the task is no longer assigned.
        (Running, Failed, here, Next::Rest),
        (Shutdown, Shutdown, here, Next::Rest),
        (Shutdown, Shutdown, gone, Next::Do(Op::Remove)),
        (Running, Complete, gone, Next::Do(Op::Remove)),
        (Shutdown, Orphaned, runs, Next::Do(Op::Shutdown)),
        // After a restart, before the first message of a manager: running tasks are watched, none is started.
        (Running, Accepted, unsure, Next::Rest),
        (Running, Ready, unsure, Next::Rest),
        (Running, Running, Facts { may_hold: true, ..unsure }, Next::Do(Op::Wait)),
        (Shutdown, Running, Facts { may_hold: true, ..unsure }, Next::Do(Op::Shutdown)),
    ] {
        assert_eq!(next(&task(desired, state), &facts, NOW), want, "{desired} {state} {facts:?}");
    }
}

#[test]
fn what_an_outcome_makes_of_a_task() {
    let started = Outcome::Started(ContainerStatus { pid: 7, ..ContainerStatus::default() });
    let at_once = |code| Outcome::EndedAtOnce(ContainerStatus::default(), exit(code));
    for (desired, state, op, outcome, want) in [
        (Running, Preparing, Op::Prepare, Outcome::Done, Some((Ready, ""))),
        (Running, Preparing, Op::Prepare, fatal("no such image"), Some((Rejected, "no such image"))),
        (Running, Starting, Op::Start, started, Some((Running, ""))),
        (Running, Starting, Op::Start, at_once(3), Some((Failed, "task: non-zero exit (3)"))),
        (Running, Starting, Op::Start, at_once(0), Some((Complete, ""))),
        (Running, Starting, Op::Start, fatal("no such file"), Some((Failed, "no such file"))),
        (Running, Running, Op::Wait, Outcome::Ended(exit(0)), Some((Complete, ""))),
        (Running, Running, Op::Wait, Outcome::Ended(exit(3)), Some((Failed, "task: non-zero exit (3)"))),
        (Running, Running, Op::Wait, fatal("container is gone"), Some((Failed, "container is gone"))),
        (Shutdown, Running, Op::Wait, Outcome::Ended(exit(3)), Some((Shutdown, ""))),
        (Shutdown, Running, Op::Shutdown, Outcome::Ended(exit(137)), Some((Shutdown, ""))),
        (Shutdown, Failed, Op::Shutdown, Outcome::Ended(exit(0)), None),
        (Shutdown, Complete, Op::Shutdown, Outcome::Ended(exit(0)), None),
        (Shutdown, Shutdown, Op::Remove, Outcome::Done, None),
        (Running, Preparing, Op::Prepare, Outcome::Cancelled, None),
        (Running, Running, Op::Start, Outcome::Done, None),
        (Shutdown, Running, Op::Shutdown, fatal("busy"), None),
    ] {
        let got = after(&task(desired, state), op, &outcome, NOW);
        let got = got.as_ref().map(|s| (s.state, s.err.as_str()));
        assert_eq!(got, want, "{desired} {state} {op:?} {outcome:?}");
    }
    let later =
        Outcome::Failed(Failure { temporary: true, err: "registry busy".into(), ..Failure::default() });
    let mut waits = task(Running, Preparing);
    waits.status = after(&waits, Op::Prepare, &later, NOW).unwrap();
    assert_eq!((waits.status.state, waits.status.err.as_str()), (Preparing, "registry busy"));
    assert_eq!(after(&waits, Op::Prepare, &later, NOW), None, "said once");
}

#[test]
fn a_status_has_its_reason() {
    let no_folder = Failure { err: "no /srv".into(), reason: TaskReason::NoBindSource, ..Failure::default() };
    let node_stopped =
        Exit { code: 137, interrupted: Some("the node was stopped".into()), ..Exit::default() };
    for (state, op, outcome, reason) in [
        (Preparing, Op::Prepare, Outcome::Failed(no_folder), TaskReason::NoBindSource),
        (Preparing, Op::Prepare, fatal("no such image"), TaskReason::Other),
        (Running, Op::Wait, Outcome::Ended(exit(3)), TaskReason::ExitCode),
        (Running, Op::Wait, Outcome::Ended(exit(0)), TaskReason::Other),
        (Running, Op::Wait, Outcome::Ended(node_stopped), TaskReason::Other),
    ] {
        let status = after(&task(Running, state), op, &outcome, NOW).unwrap();
        assert_eq!(status.reason, reason, "{outcome:?}");
    }
}

#[test]
fn an_end_is_reported_whole() {
    let mut task = task(Running, Running);
    task.status.container =
        Some(ContainerStatus { container_id: "c".into(), pid: 9, ..ContainerStatus::default() });
    let end = Exit { code: 137, oom_killed: true, at: Timestamp(900), ..Exit::default() };
    let status = after(&task, Op::Wait, &Outcome::Ended(end), NOW).unwrap();
    assert_eq!(status.err, "task: non-zero exit (137): OOM killed");
    assert_eq!(status.at, Timestamp(900));
    let want = ContainerStatus {
        container_id: "c".into(),
        pid: 0,
        exit_code: 137,
        oom_killed: true,
        ..ContainerStatus::default()
    };
    assert_eq!(status.container, Some(want));
}

#[test]
fn what_was_found_moves_the_state_only_forward() {
    let container = ContainerStatus { container_id: "c".into(), pid: 5, ..ContainerStatus::default() };
    let find = |desired, state, found_state| {
        let found = Found { container: container.clone(), state: found_state };
        super::found(&task(desired, state), &found, NOW).map(|s| s.state)
    };
    assert_eq!(find(Running, Accepted, FoundState::Created), None);
    assert_eq!(find(Running, Accepted, FoundState::Running), Some(Running));
    assert_eq!(find(Running, Running, FoundState::Running), None);
    assert_eq!(find(Running, Running, FoundState::Exited(exit(0))), Some(Complete));
    assert_eq!(find(Running, Accepted, FoundState::Exited(exit(1))), Some(Failed));
    assert_eq!(find(Shutdown, Running, FoundState::Exited(exit(1))), Some(Shutdown));
    assert_eq!(find(Running, Failed, FoundState::Exited(exit(0))), None);
    assert_eq!(find(Running, Failed, FoundState::Running), None);
}

/// Otherwise a service with the policy `on-failure` would lack a task after each reboot.
#[test]
fn a_program_that_its_node_interrupted_has_failed() {
    let why = "node m1 lost power or rebooted while this task ran";
    for code in [0, 143, 255] {
        let end = Exit { interrupted: Some(why.into()), ..exit(code) };
        let status = after(&task(Running, Running), Op::Wait, &Outcome::Ended(end.clone()), NOW).unwrap();
        assert_eq!((status.state, status.err.as_str()), (Failed, why), "{code}");
        let stopped = after(&task(Shutdown, Running), Op::Shutdown, &Outcome::Ended(end), NOW).unwrap();
        assert_eq!((stopped.state, stopped.err.as_str()), (Shutdown, ""));
    }
}

#[test]
fn a_program_that_was_stopped_for_a_shutdown_of_its_host_has_not_failed() {
    let why = "node m1 was shut down";
    for code in [0, 137, 143] {
        let end = Exit { interrupted: Some(why.into()), is_host_shutdown: true, ..exit(code) };
        let status = after(&task(Running, Running), Op::Wait, &Outcome::Ended(end), NOW).unwrap();
        assert_eq!((status.state, status.err.as_str()), (Shutdown, why), "{code}");
    }
}

#[test]
fn the_node_keeps_the_time_at_which_a_task_began_to_run() {
    let mut task = task(Running, Ready);
    assert_eq!(advance(&task, Starting, NOW).unwrap().running_since, Timestamp::ZERO);
    task.status = advance(&task, Running, NOW).unwrap();
    assert_eq!(advance(&task, Failed, Timestamp(2000)).unwrap().running_since, NOW);
}

#[test]
fn an_earlier_kill_of_a_child_is_not_the_cause_of_an_exit() {
    let end = Exit { code: 3, oom_killed: true, ..Exit::default() };
    let status = after(&task(Running, Running), Op::Wait, &Outcome::Ended(end), NOW).unwrap();
    assert_eq!(status.err, "task: non-zero exit (3): earlier, a child process ran out of memory");
    assert!(!status.container.unwrap().oom_killed);
}

#[test]
fn a_kill_after_the_grace_period_is_shown_with_the_options_that_help() {
    let stopped = |seconds| {
        let exit = Exit { killed_after: Some(Duration::from_secs(seconds)), ..exit(KILLED) };
        let task = task(Shutdown, Running);
        after(&task, Op::Shutdown, &Outcome::Ended(exit), Timestamp(1)).unwrap()
    };
    let status = stopped(10);
    assert_eq!((status.state, status.reason), (TaskState::Shutdown, TaskReason::Killed));
    assert!(status.err.starts_with("killed after the grace period of 10s: raise --stop-grace-period"));
    assert_eq!(stopped(0).err, "");
}

#[test]
fn the_next_daemon_goes_on_waiting_for_the_ports_of_a_task() {
    let runs = Found { container: ContainerStatus::default(), state: FoundState::Running };
    let mut task = task(Running, Accepted);
    assert_eq!(found(&task, &runs, Timestamp(1)).map(|status| status.state), Some(Running));
    task.awaited = Some(Box::default());
    assert_eq!(found(&task, &runs, Timestamp(1)), None);
}
