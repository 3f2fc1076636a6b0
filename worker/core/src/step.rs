//! Step: selects the next operation for a task, and derives the task's status from the outcome.
//!
//! Reads:   one task (its desired state, its status) and the [`Facts`] about its container.
//! Writes:  `Task.status` from ACCEPTED, as a value.
//! Never:   keeps state; lets a task's state go back; starts a task that has to stop.
//! Start:   [`next`].

use std::time::Duration;

use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use swarm_types::task::{ContainerStatus, Task, TaskStatus};
use swarm_types::text::duration;
use swarm_types::time::Timestamp;

use crate::observed::{Exit, Found, FoundState, KILLED};

/// Operation on a task's container. At most one runs for each task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Op {
    /// Pull the image and create the container.
    Prepare,
    /// Start the container.
    Start,
    /// Wait until the container ends.
    Wait,
    /// Stop the container: stop signal, grace period, SIGKILL. Removes its network interfaces even if it does
    /// not run.
    Shutdown,
    /// Remove the container and its logs.
    Remove,
}

impl Op {
    /// Returns the name for log lines: `prepare`, `start`, …
    pub fn as_str(self) -> &'static str {
        match self {
            Op::Prepare => "prepare",
            Op::Start => "start",
            Op::Wait => "wait",
            Op::Shutdown => "shutdown",
            Op::Remove => "remove",
        }
    }
    /// True if the operation may take long and is cancelled when the task has to stop. (A cancelled start may
    /// still continue: the shutdown that follows waits for it.)
    pub fn is_interruptible(self) -> bool {
        matches!(self, Op::Prepare | Op::Start | Op::Wait)
    }
}

/// Outcome of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The container is prepared, or removed.
    Done,
    /// The container has started.
    Started(ContainerStatus),
    /// The container started and ended before it was usable. The task is not reported as running: during an
    /// update, the task that it replaces would be stopped.
    EndedAtOnce(ContainerStatus, Exit),
    /// The container has ended: by itself (`Wait`) or because it was stopped (`Shutdown`).
    Ended(Exit),
    /// The operation failed.
    Failed(Failure),
    /// The operation was cancelled by the agent.
    Cancelled,
}

/// Reason of a failed operation.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Failure {
    /// True if another attempt may succeed.
    pub temporary: bool,
    /// Error message for the user.
    pub err: String,
    /// Reason for managers, which decide on where the next task goes.
    pub reason: TaskReason,
}

/// The agent's own information about a task, in addition to the task object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Facts {
    /// True if a manager has sent the task since the daemon started. Until then, a task that did not run
    /// before the restart is not started.
    pub confirmed: bool,
    /// True if the task is no longer assigned: stop it, remove its container, drop its entry.
    pub removing: bool,
    /// True if there may be a process or its network interfaces, which are created before it starts. Their
    /// addresses must be free when the task has ended.
    pub may_hold: bool,
    /// Earliest time of the start.
    pub hold_until: Timestamp,
    /// True if the task is unhealthy, and other nodes no longer send it connections or have had their time to stop that.
    pub is_withdrawn: bool,
}

impl Facts {
    /// True if no process of this task may remain.
    pub fn must_stop(&self, task: &Task) -> bool {
        self.removing
            || (self.is_withdrawn && task.is_live())
            || task.desired_state >= TaskState::Shutdown
            || (task.status.state.is_terminal() && self.may_hold)
    }
}

/// Next action for a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// Run this operation.
    Do(Op),
    /// Set this state; no operation is needed.
    Become(TaskState),
    /// Wait until this time.
    Until(Timestamp),
    /// Wait for a change.
    Rest,
}

/// Returns the next action for a task without a running operation.
pub fn next(task: &Task, facts: &Facts, now: Timestamp) -> Next {
    let state = task.status.state;
    if state.is_terminal() {
        return match (facts.may_hold, facts.removing) {
            (true, _) => Next::Do(Op::Shutdown),
            (false, true) => Next::Do(Op::Remove),
            (false, false) => Next::Rest,
        };
    }
    if facts.must_stop(task) {
        return if facts.may_hold { Next::Do(Op::Shutdown) } else { Next::Become(TaskState::Shutdown) };
    }
    if state < TaskState::Accepted {
        return Next::Become(TaskState::Accepted);
    }
    if state == TaskState::Running {
        return Next::Do(Op::Wait);
    }
    if !facts.confirmed {
        return Next::Rest;
    }
    match state {
        TaskState::Accepted | TaskState::Preparing => Next::Do(Op::Prepare),
        TaskState::Ready if task.desired_state < TaskState::Running => Next::Rest,
        TaskState::Ready if now < facts.hold_until => Next::Until(facts.hold_until),
        _ => Next::Do(Op::Start),
    }
}

/// Returns the new status of a task when `op` begins; `None` if it does not change.
pub fn begin(task: &Task, op: Op, now: Timestamp) -> Option<TaskStatus> {
    match op {
        Op::Prepare => advance(task, TaskState::Preparing, now),
        Op::Start => advance(task, TaskState::Starting, now),
        Op::Wait | Op::Shutdown | Op::Remove => None,
    }
}

/// Returns the new status of a task when `op` has ended; `None` if it does not change. A temporary failure
/// changes no state: the caller retries or makes it final. For a preparation, which may retry an image pull
/// for minutes, the status contains the error.
pub fn after(task: &Task, op: Op, outcome: &Outcome, now: Timestamp) -> Option<TaskStatus> {
    match (op, outcome) {
        (Op::Prepare, Outcome::Done) => advance(task, TaskState::Ready, now),
        (Op::Start, Outcome::Started(container)) => {
            let mut status = advance(task, TaskState::Running, now)?;
            status.container = Some(container.clone());
            Some(status)
        }
        (Op::Start, Outcome::EndedAtOnce(container, exit)) => {
            let mut status = ended(task, verdict(task, exit), exit, now)?;
            let (exit_code, oom_killed) = (exit.code, is_oom_kill(exit));
            status.container = Some(ContainerStatus { pid: 0, exit_code, oom_killed, ..container.clone() });
            Some(status)
        }
        // The program never ran, so there is no exit code to report.
        (Op::Shutdown, Outcome::Ended(_)) if task.status.state < TaskState::Starting => {
            advance(task, TaskState::Shutdown, now)
        }
        (Op::Shutdown, Outcome::Ended(exit)) if !task.status.is_unhealthy() => {
            ended(task, TaskState::Shutdown, exit, now)
        }
        (Op::Start | Op::Wait | Op::Shutdown, Outcome::Ended(exit)) => {
            ended(task, verdict(task, exit), exit, now)
        }
        (Op::Prepare, Outcome::Failed(f)) if f.temporary => {
            let is_changed = task.status.state == TaskState::Preparing && task.status.err != f.err;
            is_changed.then(|| TaskStatus { err: f.err.clone(), reason: f.reason, ..task.status.clone() })
        }
        (Op::Prepare, Outcome::Failed(f)) => failed(task, TaskState::Rejected, f, now),
        (Op::Start | Op::Wait, Outcome::Failed(f)) if !f.temporary => failed(task, TaskState::Failed, f, now),
        (
            Op::Prepare | Op::Start | Op::Wait | Op::Shutdown | Op::Remove,
            Outcome::Done
            | Outcome::Started(_)
            | Outcome::EndedAtOnce(..)
            | Outcome::Ended(_)
            | Outcome::Failed(_)
            | Outcome::Cancelled,
        ) => None,
    }
}

/// Returns the status that follows from a container's state after a restart of the daemon; `None` if it does
/// not change.
pub fn found(task: &Task, found: &Found, now: Timestamp) -> Option<TaskStatus> {
    match &found.state {
        FoundState::Created => None,
        // It is started again, which waits for its ports.
        FoundState::Running if task.awaited.is_some() && found.container.health.is_none() => None,
        FoundState::Running => {
            let mut status = advance(task, TaskState::Running, now)?;
            status.container = Some(found.container.clone());
            Some(status)
        }
        FoundState::Exited(exit) => {
            let mut status = ended(task, verdict(task, exit), exit, now)?;
            if let Some(container) = &mut status.container
                && container.container_id.is_empty()
            {
                container.container_id.clone_from(&found.container.container_id);
            }
            Some(status)
        }
    }
}

/// Returns the status for `state`; `None` if the task has reached that state already or has ended: the final
/// status does not change any more.
pub fn advance(task: &Task, state: TaskState, now: Timestamp) -> Option<TaskStatus> {
    if state <= task.status.state || task.status.state.is_terminal() {
        return None;
    }
    Some(TaskStatus {
        state,
        at: now,
        applied_at: Timestamp::ZERO,
        // Managers keep their own time. This one is for lists of the node itself.
        running_since: if state == TaskState::Running { now } else { task.status.running_since },
        confirmed_at: Timestamp::ZERO,
        unhealthy_since: Timestamp::ZERO,
        message: message(state).into(),
        err: String::new(),
        reason: TaskReason::Other,
        container: task.status.container.clone(),
    })
}

/// Returns the task's state after its container ended. A program that was interrupted, as by a power loss, counts as
/// failed, whatever its exit code, and so does an unhealthy one; one that was stopped for a shutdown of the host does not.
fn verdict(task: &Task, exit: &Exit) -> TaskState {
    match (task.desired_state >= TaskState::Shutdown || exit.is_host_shutdown, exit.code, &exit.interrupted) {
        (true, _, _) => TaskState::Shutdown,
        (false, 0, None) if !task.status.is_unhealthy() => TaskState::Complete,
        (false, _, _) => TaskState::Failed,
    }
}

fn ended(task: &Task, state: TaskState, exit: &Exit, now: Timestamp) -> Option<TaskStatus> {
    let mut status = advance(task, state, if exit.at.is_zero() { now } else { exit.at })?;
    let container = status.container.get_or_insert_default();
    container.pid = 0;
    container.exit_code = exit.code;
    container.oom_killed = is_oom_kill(exit);
    if !exit.changed_mounts.is_empty() {
        container.changed_mounts.clone_from(&exit.changed_mounts);
    }
    // A daemon that has started since the last check does not know its result.
    if !task.status.is_unhealthy() {
        container.health = exit.health.clone().or(container.health.take());
    }
    if state == TaskState::Failed && task.status.is_unhealthy() && exit.interrupted.is_none() {
        status.set_err(TaskReason::Other, "unhealthy: the health check failed");
    } else if state == TaskState::Failed || exit.is_host_shutdown {
        let reason = if exit.interrupted.is_none() { TaskReason::ExitCode } else { TaskReason::Other };
        status.set_err(reason, exit_words(exit));
    } else if let Some(grace) = exit.killed_after.filter(|grace| !grace.is_zero() && !task.spec.job) {
        // Without a grace period the user has asked for the kill, and the error of a job is read as the cause of its end.
        status.set_err(TaskReason::Killed, kill_words(grace));
    }
    Some(status)
}

fn kill_words(grace: Duration) -> String {
    format!(
        "killed after the grace period of {}: raise --stop-grace-period, or set --stop-signal or --init if the program \
         ignores its stop signal",
        duration::format(grace)
    )
}

/// True if the OOM killer caused the exit: the program got SIGKILL, or reports that of a child as shells do. The kernel's
/// counter also includes children whose end the program has survived.
pub fn is_oom_kill(exit: &Exit) -> bool {
    exit.oom_killed && exit.code == KILLED
}

/// Returns Docker's text for a failed exit, or the reason of an interruption, which Docker does not give.
fn exit_words(exit: &Exit) -> String {
    if let Some(why) = &exit.interrupted {
        return why.clone();
    }
    let oom = match (is_oom_kill(exit), exit.oom_killed) {
        (true, _) => ": OOM killed",
        (false, true) => ": earlier, a child process ran out of memory",
        (false, false) => "",
    };
    format!("task: non-zero exit ({}){oom}", exit.code)
}

fn failed(task: &Task, state: TaskState, failure: &Failure, now: Timestamp) -> Option<TaskStatus> {
    let mut status = advance(task, state, now)?;
    // Keep the message of the last step: it is more precise than "failed", which the state already shows.
    status.message.clone_from(&task.status.message);
    status.set_err(failure.reason, failure.err.as_str());
    if let Some(container) = &mut status.container {
        container.pid = 0;
    }
    Some(status)
}

/// Returns Docker's status message for a state.
fn message(state: TaskState) -> &'static str {
    match state {
        TaskState::New => "created",
        TaskState::Pending => "pending task scheduling",
        TaskState::Assigned => "scheduler assigned task to node",
        TaskState::Accepted => "accepted",
        TaskState::Preparing => "preparing",
        TaskState::Ready => "prepared",
        TaskState::Starting => "starting",
        TaskState::Running | TaskState::Failed => "started",
        TaskState::Complete => "finished",
        TaskState::Shutdown | TaskState::Remove => "shutdown",
        TaskState::Rejected => "preparing",
        TaskState::Orphaned => "orphaned",
    }
}

#[cfg(test)]
mod tests;
