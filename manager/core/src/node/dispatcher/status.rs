//! Statuses: decides which task states reported by agents enter the store.
//!
//! Reads:   tasks.
//! Writes:  Task.status from ACCEPTED on.
//! Never:   moves a state backwards; accepts a report of a node on another node's task.
//! Start:   [`Statuses::take`].
//!
//! Transient states (ACCEPTED to STARTING) stay in the leader's memory: agents report them again when they register
//! with another leader. An exception is READY of a task that another one waits for. RUNNING and final states are
//! committed; each transaction contains those that arrived while the one before was in flight.

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::id::{NodeId, TaskId};
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use swarm_types::task::{Task, TaskStatus};
use swarm_types::time::Timestamp;

use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake};
use crate::node::absence::is_lost;
use crate::node::dispatcher::limits;
use crate::node::dispatcher::pace::Pace;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::store::{Event, Object, View};

/// Result of processing a reported status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The status is new, and will be committed.
    Commit,
    /// The status is new, and only kept in memory.
    Passing,
    /// The status is old, repeated, or from a node that does not have the task.
    Ignored,
    /// The task does not exist: the node must delete it.
    NoSuchTask,
}

/// Reported statuses that are newer than the store.
#[derive(Debug, Clone, Default)]
pub struct Statuses {
    newer: BTreeMap<TaskId, TaskStatus>,
    /// Tasks in `newer` whose status must be committed.
    to_commit: BTreeSet<TaskId>,
    /// Tasks in `to_commit` that the next plan includes.
    dirty: BTreeSet<TaskId>,
    /// Limit for repeated reports of a state that is stored already, of which there may be any number.
    pace: Pace,
}

impl Statuses {
    /// Processes a status that `node` reports for a task, at the leader's time `now`.
    pub fn take(
        &mut self,
        view: &View,
        node: &NodeId,
        id: TaskId,
        mut reported: TaskStatus,
        now: Timestamp,
    ) -> Verdict {
        let Some(task) = view.task(&id) else { return Verdict::NoSuchTask };
        let known = self.newer.get(&id).unwrap_or(&task.status);
        explain_userns(task, known, &mut reported);
        keep_confirmed(known, &mut reported);
        if task.node != *node || !may_follow(known, &reported) {
            return Verdict::Ignored;
        }
        // The task that this one relieves runs until this one is ready, so the leader needs its READY in the store.
        let is_awaited = !task.relieves.is_empty() && task.desired_state == TaskState::Ready;
        let is_awaited = is_awaited && reported.state == TaskState::Ready;
        let commit = is_awaited || is_committed(known, &reported) || self.to_commit.contains(&id);
        let reported = with_times(known, reported, now);
        let state = verdict(task, reported.state);
        let err = name_node(view, node, reported.reason, reported.err);
        self.newer.insert(id, TaskStatus { state, err, ..reported });
        if !commit {
            return Verdict::Passing;
        }
        self.to_commit.insert(id);
        self.dirty.insert(id);
        Verdict::Commit
    }

    /// Returns the reported status of a task if it is newer than the stored one.
    pub fn newer(&self, task: &TaskId) -> Option<&TaskStatus> {
        self.newer.get(task)
    }
    /// True if a status must be written.
    pub fn is_dirty(&self) -> bool {
        !self.dirty.is_empty()
    }
    /// Includes all uncommitted statuses in the next plan, because the last plan may be lost.
    pub fn replan(&mut self) {
        self.dirty.clone_from(&self.to_commit);
    }

    fn drop_task(&mut self, id: &TaskId) {
        self.newer.remove(id);
        self.to_commit.remove(id);
        self.dirty.remove(id);
    }
}

/// Returns a reported status with the times that the leader records. `known` is the status that it follows.
pub fn with_times(known: &TaskStatus, reported: TaskStatus, now: Timestamp) -> TaskStatus {
    let first_time = |stored: Timestamp, holds: bool| if stored.is_zero() && holds { now } else { stored };
    let is_confirmation = known.is_provisional() && !reported.is_provisional();
    let is_unhealthy = reported.is_unhealthy();
    TaskStatus {
        applied_at: now,
        running_since: first_time(known.running_since, reported.state == TaskState::Running),
        confirmed_at: first_time(known.confirmed_at, is_confirmation),
        unhealthy_since: if is_unhealthy { first_time(known.unhealthy_since, true) } else { Timestamp::ZERO },
        ..reported
    }
}

/// A daemon that has restarted takes each health for provisional again. That must not make a late failure an early one.
fn keep_confirmed(known: &TaskStatus, reported: &mut TaskStatus) {
    let is_confirmed = !known.running_since.is_zero() && !known.is_provisional();
    if let Some(health) = reported.container.as_mut().and_then(|container| container.health.as_mut()) {
        health.is_provisional &= !is_confirmed;
    }
}

/// Keeps the stored reason why a container has no user namespace: its node knows none for one that predates them.
fn explain_userns(task: &Task, known: &TaskStatus, reported: &mut TaskStatus) {
    if let (Some(container), Some(before)) = (&mut reported.container, &known.container)
        && task.spec.container.privileges.userns.is_own()
        && container.without_userns.is_empty()
    {
        container.without_userns.clone_from(&before.without_userns);
    }
}

/// Adds the node's name to an error about a missing folder, which other nodes may have.
fn name_node(view: &View, node: &NodeId, reason: TaskReason, err: String) -> String {
    match view.node(node).filter(|_| reason == TaskReason::NoBindSource) {
        Some(node) => format!("node {}: {err}", node.display_name()),
        None => err,
    }
}

/// Returns the state to store. A task that was requested to stop, or whose node was down, did not end by itself, even
/// if its node reports so: after a power failure, the node has not received the request.
fn verdict(task: &Task, reported: TaskState) -> TaskState {
    let by_itself = matches!(reported, TaskState::Complete | TaskState::Failed | TaskState::Rejected);
    let was_stopped = task.desired_state >= TaskState::Shutdown || is_lost(task);
    if by_itself && was_stopped { TaskState::Shutdown } else { reported }
}

/// True if `reported` may follow `known`: states only advance, the first final state stays, and a repeated state must
/// differ in content.
fn may_follow(known: &TaskStatus, reported: &TaskStatus) -> bool {
    let is_reportable = reported.state >= TaskState::Accepted && reported.state < TaskState::Remove;
    if !is_reportable || known.state.is_terminal() || known.state < TaskState::Assigned {
        return false;
    }
    let same = reported.message == known.message
        && reported.err == known.err
        && reported.container == known.container;
    reported.state > known.state || (reported.state == known.state && !same)
}

/// True if `reported`, which may follow `known`, must be committed: the task runs or has ended, and not only the message
/// has changed.
fn is_committed(known: &TaskStatus, reported: &TaskStatus) -> bool {
    let runs = reported.state >= TaskState::Running;
    runs && (reported.state > known.state
        || reported.err != known.err
        || reported.container != known.container)
}

/// True if the stored status is at least as new as `reported`.
fn is_stored(task: &Task, reported: &TaskStatus) -> bool {
    let (stored, same) = (&task.status, task.status.container == reported.container);
    stored.state > reported.state || (stored.state == reported.state && same && stored.err == reported.err)
}

impl ControlLoop for Statuses {
    fn restore(_: &View) -> Statuses {
        Statuses::default()
    }

    fn observe(&mut self, event: &Event) {
        if let Event::Deleted(Object::Node(node)) = event {
            self.pace.forget(&node.id);
        }
        let Object::Task(task) = event.latest() else { return };
        let gone = event.now().is_none();
        if gone || self.newer.get(&task.id).is_some_and(|newer| is_stored(task, newer)) {
            self.drop_task(&task.id);
        }
    }

    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        let (mut wake, mut later) = (Wake::Never, BTreeSet::new());
        while let Some(id) = self.dirty.pop_first() {
            if plan.is_full() {
                later.insert(id);
                wake = Wake::Now;
                break;
            }
            let Some(reported) = self.newer.get(&id) else { continue };
            match plan.task(&id) {
                Some(task) if !is_stored(task, reported) => {
                    let is_further = reported.state > task.status.state;
                    if !is_further && let Err(at) = self.pace.take(task.node, limits::size(reported), ctx.now)
                    {
                        later.insert(id);
                        wake = wake.min(Wake::At(at));
                        continue;
                    }
                    let mut task = Task::clone(task);
                    task.status = reported.clone();
                    plan.put_task(task, Reason::Reported);
                }
                Some(_) | None => self.drop_task(&id),
            }
        }
        self.dirty.append(&mut later);
        wake
    }
}

#[cfg(test)]
mod tests;
