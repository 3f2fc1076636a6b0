//! Entry: the agent's state for one task of its node.
//!
//! Reads:   the task as managers sent it; the state of its container.
//! Writes:  the task's own status; the running operation; the time of the next attempt.
//! Never:   lets a state or a desired state go back.
//! Start:   [`Entry::learn`].

use std::sync::Arc;
use std::time::Duration;

use swarm_types::container::health::HealthStatus;
use swarm_types::defaults::WITHDRAW_TIMEOUT;
use swarm_types::id::TaskId;
use swarm_types::task::listening::Listening;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use swarm_types::task::{ContainerStatus, Task, TaskStatus};
use swarm_types::time::Timestamp;

use crate::backoff::doubled;
use crate::observed::{Found, FoundState};
use crate::step::{self, Facts, Failure, Next, Op, Outcome};

/// Number of failed attempts in a row after which a preparation or a start fails for good.
pub const MAX_TRIES: u32 = 4;
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(10);

/// One task of this node.
#[derive(Debug, Clone)]
pub struct Entry {
    /// The task; its `status` is this node's own observation, not the managers'.
    pub(crate) task: Arc<Task>,
    pub(crate) facts: Facts,
    /// The running operation, if any.
    pub(crate) running: Option<Running>,
    retry: Option<Retry>,
    /// End of the wait for the withdrawal of an unhealthy task.
    withdrawn_by: Option<Timestamp>,
    /// True if only the task id is known: such a task is neither kept in the journal nor reported.
    pub(crate) leftover: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Running {
    pub(crate) op: Op,
    pub(crate) cancelled: bool,
}

#[derive(Debug, Clone, Copy)]
struct Retry {
    op: Op,
    failures: u32,
    at: Timestamp,
}

impl Entry {
    /// Creates the entry of a new task from a manager.
    pub(crate) fn assigned(task: Arc<Task>, now: Timestamp) -> Self {
        let facts = Facts {
            confirmed: true,
            may_hold: task.status.state >= TaskState::Preparing && !task.status.state.is_terminal(),
            hold_until: hold_until(&task, now),
            removing: false,
            is_withdrawn: false,
        };
        Self { task, facts, running: None, retry: None, withdrawn_by: None, leftover: false }
    }

    /// Creates the entry of a task from the journal.
    pub(crate) fn restored(task: Arc<Task>, now: Timestamp) -> Self {
        let mut entry = Self::assigned(task, now);
        entry.facts.confirmed = false;
        entry
    }

    /// Creates the entry of a container whose task neither the journal nor the managers have.
    pub(crate) fn leftover(id: TaskId, now: Timestamp) -> Self {
        let task = Task { id, desired_state: TaskState::Remove, ..Task::default() };
        let mut entry = Self::restored(Arc::new(task), now);
        entry.facts.removing = true;
        entry.leftover = true;
        entry
    }

    /// Returns the task with this node's own status.
    pub fn task(&self) -> &Arc<Task> {
        &self.task
    }

    /// Returns the running operation, if any.
    pub fn running(&self) -> Option<Op> {
        self.running.map(|r| r.op)
    }

    /// True if the container does not run and has no network interfaces left.
    pub fn is_stopped(&self) -> bool {
        !self.facts.may_hold
    }

    /// True if the container has ended but [`MAX_TRIES`] removals failed: a process of it hangs in the kernel.
    pub fn is_stuck(&self) -> bool {
        let tries = self.retry.filter(|retry| retry.op == Op::Remove).map_or(0, |retry| retry.failures);
        self.is_stopped() && tries >= MAX_TRIES
    }

    /// Merges a manager's version of the task. True if the journal has to store the result.
    pub(crate) fn learn(&mut self, theirs: &Arc<Task>, now: Timestamp) -> bool {
        let mut task = Task::clone(theirs);
        task.desired_state = task.desired_state.max(self.task.desired_state);
        // A terminal state at the managers wins over this node's status: after a power cut the journal may
        // lack the end, and the container's exit code alone may look like a failure.
        let ended = task.status.state.is_terminal() && task.status.state != self.task.status.state;
        let ahead = ended || task.status.state > self.task.status.state;
        if !ahead {
            task.status = self.task.status.clone();
        }
        let worth = ahead
            || task.desired_state != self.task.desired_state
            || task.start_after != self.task.start_after;
        if task.start_after != self.task.start_after {
            self.facts.hold_until = hold_until(&task, now);
        } else {
            self.facts.hold_until = self.facts.hold_until.min(hold_until(&task, now));
        }
        self.facts.is_withdrawn |= task.status.is_unhealthy() && !theirs.status.unhealthy_since.is_zero();
        self.facts.confirmed = true;
        self.facts.removing = false;
        self.task = Arc::new(task);
        std::mem::take(&mut self.leftover) || worth
    }

    /// Updates the status from the state of the container. True if the status changed.
    pub(crate) fn find(&mut self, found: &Found, now: Timestamp) -> bool {
        self.facts.may_hold = !matches!(found.state, FoundState::Exited(_));
        match step::found(&self.task, found, now) {
            Some(status) => {
                self.set(status);
                true
            }
            None => false,
        }
    }

    /// Marks the task as no longer assigned. False if it was marked already.
    pub(crate) fn remove(&mut self) -> bool {
        if self.facts.removing {
            return false;
        }
        self.facts.removing = true;
        Arc::make_mut(&mut self.task).desired_state = TaskState::Remove;
        true
    }

    /// Lets an unhealthy task run until the leader confirms its withdrawal, which may be unreachable or too old for that.
    /// Returns the end of that wait, unless it is over.
    pub(crate) fn await_withdrawal(&mut self, now: Timestamp) -> Option<Timestamp> {
        if self.task.status.state != TaskState::Running || !self.task.status.is_unhealthy() {
            return None;
        }
        let limit = *self.withdrawn_by.get_or_insert(now.plus(WITHDRAW_TIMEOUT));
        self.facts.is_withdrawn |= limit <= now || self.task.attachments.is_empty();
        (!self.facts.must_stop(&self.task)).then_some(limit)
    }

    /// Returns the next action; [`Next::Rest`] while an operation runs.
    pub(crate) fn next(&self, now: Timestamp) -> Next {
        if self.running.is_some() {
            return Next::Rest;
        }
        match step::next(&self.task, &self.facts, now) {
            Next::Do(op) => match self.retry {
                Some(retry) if retry.op == op && now < retry.at => Next::Until(retry.at),
                _ => Next::Do(op),
            },
            other => other,
        }
    }

    /// Marks the running operation as cancelled if the task must stop. True if the caller has to cancel it now.
    pub(crate) fn cancel(&mut self) -> bool {
        let must_stop = self.facts.must_stop(&self.task);
        match &mut self.running {
            Some(running) if must_stop && running.op.is_interruptible() && !running.cancelled => {
                running.cancelled = true;
                true
            }
            _ => false,
        }
    }

    /// Records that `op` begins. True if the status changed.
    pub(crate) fn begin(&mut self, op: Op, now: Timestamp) -> bool {
        self.running = Some(Running { op, cancelled: false });
        if matches!(op, Op::Prepare | Op::Start) {
            self.facts.may_hold = true;
        }
        match step::begin(&self.task, op, now) {
            Some(status) => {
                self.set(status);
                true
            }
            None => false,
        }
    }

    /// Records the outcome of `op`. True if the status changed.
    pub(crate) fn finished(&mut self, op: Op, outcome: Outcome, now: Timestamp) -> bool {
        self.running = None;
        let outcome = self.count(op, outcome, now);
        if matches!(outcome, Outcome::Ended(_) | Outcome::EndedAtOnce(..))
            || (op == Op::Remove && outcome == Outcome::Done)
        {
            self.facts.may_hold = false;
        }
        match step::after(&self.task, op, &outcome, now) {
            Some(status) => {
                self.set(status);
                true
            }
            None => false,
        }
    }

    /// Stores why the started program does not count as running yet, and its container. True if either is new.
    pub(crate) fn waits(&mut self, why: String, container: Option<ContainerStatus>) -> bool {
        let status = &self.task.status;
        let container = container.or_else(|| status.container.clone());
        let is_changed = self.running() == Some(Op::Start)
            && status.state == TaskState::Starting
            && (status.err != why || status.container != container);
        if is_changed {
            self.set(TaskStatus { err: why, reason: TaskReason::Other, container, ..status.clone() });
        }
        is_changed
    }

    /// Stores the result of a running task's health check if managers act on it. True if the status changed.
    pub(crate) fn checked(&mut self, health: HealthStatus) -> bool {
        let mut status = self.task.status.clone();
        let is_open = status.state == TaskState::Running && !status.is_unhealthy();
        let must_report = is_open && must_report(status.health(), &health);
        let is_provisional = health.is_provisional && status.is_provisional();
        let Some(container) = status.container.as_mut().filter(|_| must_report) else { return false };
        container.health = Some(HealthStatus { is_provisional, ..health });
        self.set(status);
        true
    }

    /// Adds the ports on which a running task listens. True if the status changed.
    pub(crate) fn listens(&mut self, seen: Listening) -> bool {
        let mut status = self.task.status.clone();
        let runs = status.state == TaskState::Running;
        let Some(container) = status.container.as_mut().filter(|_| runs) else { return false };
        container.listening.get_or_insert_default().merge(seen);
        let is_changed = status != self.task.status;
        if is_changed {
            self.set(status);
        }
        is_changed
    }

    /// Stores the bind mounts through which a running task has written. True if the status changed.
    pub(crate) fn has_written(&mut self, targets: Vec<String>) -> bool {
        let mut status = self.task.status.clone();
        let runs = status.state == TaskState::Running;
        let container =
            status.container.as_mut().filter(|container| runs && container.changed_mounts != targets);
        let Some(container) = container else { return false };
        container.changed_mounts = targets;
        self.set(status);
        true
    }

    /// True if this node knows more of the task than a status of the managers says.
    pub(crate) fn is_ahead_of(&self, theirs: &TaskStatus) -> bool {
        let own = &self.task.status;
        let both_run = own.state == TaskState::Running && theirs.state == TaskState::Running;
        let has_other_health = own.health().is_some_and(|health| must_report(theirs.health(), health));
        let has_other_ports = own.listening().is_some() && own.listening() != theirs.listening();
        let changes =
            |status: &TaskStatus| status.container.as_ref().map_or(0, |one| one.changed_mounts.len());
        own.state > theirs.state
            || both_run && (has_other_health || has_other_ports || changes(own) > changes(theirs))
    }

    /// Stores why the task has to wait for an earlier one, or that it does not any more. True if the status changed.
    pub(crate) fn waits_for_writer(&mut self, why: Option<String>) -> bool {
        let status = &self.task.status;
        let is_over = why.is_none() && status.reason == TaskReason::WaitsForVolume;
        let is_changed = why.as_ref().is_some_and(|why| status.err != *why);
        if is_over || is_changed {
            let reason = if is_over { TaskReason::Other } else { TaskReason::WaitsForVolume };
            self.set(TaskStatus { err: why.unwrap_or_default(), reason, ..status.clone() });
        }
        is_over || is_changed
    }

    /// True if the task could start, and waits for a manager, a time or another task.
    pub(crate) fn is_prepared(&self) -> bool {
        self.running.is_none() && self.task.status.state == TaskState::Ready
    }

    /// Schedules the next attempt after a failure, or makes the failure final.
    fn count(&mut self, op: Op, outcome: Outcome, now: Timestamp) -> Outcome {
        let Outcome::Failed(failure) = outcome else {
            self.retry = None;
            return outcome;
        };
        // The time of a wait uses up no attempts of what follows it.
        let has_waited =
            self.task.status.reason == TaskReason::WaitsForGpu && failure.reason != TaskReason::WaitsForGpu;
        let before = self.retry.filter(|r| r.op == op && !has_waited).map_or(0, |r| r.failures);
        let failures = before.saturating_add(1);
        let wait = doubled(RETRY_MIN, RETRY_MAX, failures);
        self.retry = Some(Retry { op, failures, at: now.plus(wait) });
        // A replacement would wait for the same GPU.
        let waits = failure.reason == TaskReason::WaitsForGpu;
        let worth_it = match op {
            _ if waits => true,
            Op::Prepare | Op::Start => failures < MAX_TRIES,
            // A process may be left, so these are retried without limit.
            Op::Wait | Op::Shutdown | Op::Remove => true,
        };
        let temporary = failure.temporary && worth_it;
        // The number in the text changes the status with each attempt, so that users see progress in the
        // service's tasks.
        let err = match op {
            Op::Prepare if temporary && !waits => format!("{} (try {failures} of {MAX_TRIES})", failure.err),
            _ => failure.err,
        };
        Outcome::Failed(Failure { temporary, err, reason: failure.reason })
    }

    /// Sets the state without an operation. True if it changed.
    pub(crate) fn become_state(&mut self, state: TaskState, now: Timestamp) -> bool {
        match step::advance(&self.task, state, now) {
            Some(status) => {
                self.set(status);
                true
            }
            None => false,
        }
    }

    fn set(&mut self, status: TaskStatus) {
        let old = &self.task.status;
        let is_new = status.err != old.err || status.container != old.container;
        assert!(status.state > old.state || (status.state == old.state && is_new), "it only grows");
        Arc::make_mut(&mut self.task).status = status;
    }
}

/// True if the health has another state than the known one, or confirms it. Other results would only fill the managers' log.
fn must_report(known: Option<&HealthStatus>, health: &HealthStatus) -> bool {
    known.is_none_or(|known| known.state != health.state || known.is_provisional && !health.is_provisional)
}

/// Returns the earliest start of a task by this node's clock. `start_after` is by the leader's clock: if this
/// node's clock is behind, the wait is no longer than the delay left when the leader wrote the task.
fn hold_until(task: &Task, now: Timestamp) -> Timestamp {
    let left = task.start_after.since(task.meta.updated_at);
    task.start_after.min(now.plus(left))
}
