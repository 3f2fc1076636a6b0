//! Handover: keeps a task that must leave its node, where possible, until another can take its place.
//!
//! Reads:   a task, its node, its service, the other tasks of its slot.
//! Writes:  nothing: the enforcer creates the *reliever*, a task beside the old one (`Task.relieves`) in the same slot.
//! Never:   stops a task that may still serve before its reliever can, unless no node has room for the reliever.
//! Start:   [`next_step`].
//!
//! A node that is down may only be disconnected, or suspended: its tasks get relievers, and if it returns before those
//! run, the old tasks stay. A node that is drained, or no longer fits, keeps a task until the reliever is ready to
//! start, with its image; with the update order start-first until the reliever runs, because that order lets two tasks
//! run in one slot for a moment. (Swarm stops the old task first, and pulls the image afterwards.) Otherwise the task also
//! waits for its turn ([`super::budget`]). A node that shuts down does the same, but only for [`SHUTDOWN_HANDOVER`].

use std::sync::Arc;
use std::time::Duration;

use swarm_types::defaults::SHUTDOWN_HANDOVER;
use swarm_types::id::NodeId;
use swarm_types::node::NodeState;
use swarm_types::task::Task;
use swarm_types::task::origin::Cause;
use swarm_types::task::policy::{RestartCondition, UpdateOrder};
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use crate::node::absence::is_lost;
use crate::orchestrator::new_task::Start;
use crate::orchestrator::slot::{Slot, key_of};
use crate::reason::Reason;
use crate::service::rebalance::is_move;
use crate::service::update::policy;
use crate::store::View;
use crate::task::rules::{Decision, Unfit, decide, unfit};
use crate::task::succession::has_room_beside;

/// Time after which a returned node has reported which of its tasks ended in the meantime.
const SETTLED: Duration = Duration::from_secs(2);

/// Longest time that a task whose reliever is ready waits for the replacements of other replicas.
const TURN_PATIENCE: Duration = Duration::from_secs(300);

/// Next step for a task that must leave its node, or that has a reliever.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    /// Wait until the node has reported the state of the task.
    Wait,
    /// Keep the task.
    Stay,
    /// Stop the task now, for this reason.
    Leave(Unfit),
    /// Stop the task when its service can spare it.
    LeaveInTurn {
        /// Reason why the task must leave.
        why: Unfit,
        /// Time at which it stops in any case.
        limit: Timestamp,
    },
    /// Stop the task because its reliever runs, although it could stay on its node.
    LeaveToReliever(Reason),
    /// Create a reliever, and keep the task until that one takes over.
    Relieve {
        /// Reason why the task must leave.
        why: Unfit,
        /// Earliest start of the reliever.
        start: Start,
    },
    /// Keep the task, and remove this reliever.
    Dismiss(Arc<Task>),
}

/// State of a task's reliever.
enum Relief {
    Runs,
    /// Ready to start, but not yet allowed to.
    Ready(Arc<Task>),
    Comes(Arc<Task>),
    /// Waits for a node or an address, perhaps forever.
    Waits(Arc<Task>),
    /// Ended by itself.
    Failed(Arc<Task>),
}

/// Returns the next step for a task that is wanted and has not ended.
pub(super) fn next_step(view: &View, task: &Task, why: Option<Unfit>, now: Timestamp) -> Step {
    let slot = Slot::read(view, &task.service, key_of(task));
    // The task of an update replaces this one, or not, as the update decides, unless this one must leave its node.
    let is_ours = |other: &&Arc<Task>| why.is_some() || continues(other, task) || is_move(other);
    let mut reliefs: Vec<Relief> = relievers(&slot, task).filter(is_ours).filter_map(relief).collect();
    // One that continues counts more than one that has failed, also if both were created in one millisecond.
    let last = reliefs.iter().rposition(|relief| !matches!(relief, Relief::Failed(_)));
    let relief = last.map(|at| reliefs.swap_remove(at)).or_else(|| reliefs.pop());
    match (why, relief) {
        (None, Some(Relief::Runs)) => {
            let is_moved = relievers(&slot, task).any(|other| other.is_wanted() && is_move(other));
            Step::LeaveToReliever(if is_moved { Reason::Rebalancing } else { Reason::Relieved })
        }
        (None, _) if is_lost(task) && settles_at(view, &task.node).is_some_and(|at| at > now) => Step::Wait,
        (None, Some(Relief::Ready(other) | Relief::Comes(other) | Relief::Waits(other))) => {
            // The rebalancer decides whether its move continues.
            if is_move(&other) { Step::Stay } else { Step::Dismiss(other) }
        }
        (None, Some(Relief::Failed(_)) | None) => Step::Stay,
        (Some(why), Some(Relief::Runs)) => Step::Leave(why),
        (Some(why), relief) => match why {
            Unfit::Down if task.status.state == TaskState::Running => lose(view, task, relief),
            Unfit::Drained | Unfit::Constraints => make_way(view, task, why, relief, now),
            Unfit::ShuttingDown if ends_at(view, &task.node).is_some_and(|at| at > now) => {
                make_way(view, task, why, relief, now)
            }
            Unfit::Down
            | Unfit::ShuttingDown
            | Unfit::Left
            | Unfit::Removed
            | Unfit::ClosedPort
            | Unfit::Resources
            | Unfit::VolumeMoves
            | Unfit::NoLease
            | Unfit::Restored
            | Unfit::FailedOver => Step::Leave(why),
        },
    }
}

/// Returns the step for a task whose node is down: it may still run there, and cannot be stopped.
fn lose(view: &View, task: &Task, relief: Option<Relief>) -> Step {
    let has_no_other_place = task.slot == 0 || task.spec.restart.condition == RestartCondition::None;
    match relief {
        Some(Relief::Runs | Relief::Ready(_) | Relief::Comes(_) | Relief::Waits(_)) => Step::Stay,
        // Also applies if the task of an update has failed beside it.
        _ if has_no_other_place => Step::Stay,
        Some(Relief::Failed(other)) => again(task, &other, Unfit::Down, Start::Now),
        None if super::is_alone(view, task) => Step::Relieve { why: Unfit::Down, start: Start::Now },
        None => Step::Leave(Unfit::Down),
    }
}

/// Returns the step for a task that must leave a reachable node.
fn make_way(view: &View, task: &Task, why: Unfit, relief: Option<Relief>, now: Timestamp) -> Step {
    let starts_first = starts_first(view, task);
    let start = if starts_first { Start::Now } else { Start::After(now) };
    match relief {
        Some(Relief::Comes(_)) => Step::Stay,
        Some(Relief::Ready(_)) if starts_first => Step::Stay,
        Some(Relief::Ready(other)) => {
            Step::LeaveInTurn { why, limit: other.status.applied_at.plus(TURN_PATIENCE) }
        }
        Some(Relief::Failed(other)) if may_wait(view, task) => again(task, &other, why, start),
        None if may_wait(view, task) => Step::Relieve { why, start },
        Some(Relief::Runs | Relief::Waits(_) | Relief::Failed(_)) | None => Step::Leave(why),
    }
}

/// Returns the step after a reliever has failed.
fn again(task: &Task, failed: &Task, why: Unfit, start: Start) -> Step {
    match decide(failed) {
        // The failed one had the new spec of an update: the next one gets the old spec, which is known to work.
        _ if !continues(failed, task) => Step::Relieve { why, start },
        // The restart policy creates the next one.
        _ if failed.is_wanted() => Step::Stay,
        // The failure belongs to an earlier handover of this task.
        Decision::At(..) => Step::Relieve { why, start },
        // The slot's work is complete.
        Decision::Never if failed.status.state == TaskState::Complete => Step::Leave(why),
        Decision::Never => Step::Stay,
    }
}

/// True if a reliever has the release of the task, and not that of an update. Their constraints may differ, and so may
/// the directories that their nodes create.
pub(crate) fn continues(reliever: &Task, task: &Task) -> bool {
    reliever.template().matches(task.template())
        || reliever.origin.cause != Cause::SpecChanged && reliever.spec.runs_as(&task.spec)
}

/// True if `task` runs only until `other`, its reliever, takes over.
pub(crate) fn makes_way_for(view: &View, task: &Task, other: &Task) -> bool {
    let node = view.node(&task.node).map(|node| &**node);
    other.relieves == task.id && continues(other, task) && unfit(task, node).is_some()
}

/// True if the task and its reliever may run at the same time: the task is lost, and the reliever ready to take over, or
/// the update order allows it, and their node has room for both.
pub(crate) fn may_overlap(view: &View, task: &Task, reliever: &Task) -> bool {
    // Before it is prepared, the node of the lost task may be back.
    let is_prepared = reliever.status.state >= TaskState::Ready;
    // On the same node, it is back.
    let takes_over = is_lost(task) && is_prepared && reliever.node != task.node;
    takes_over || (starts_first(view, task) && has_room_beside(view, task, reliever))
}

/// True if the task is a reliever, and the node of the old task has returned but not reported on it yet. The reliever gets
/// no node until then: it could start beside the old task, which probably still runs.
pub(crate) fn may_be_needless(view: &View, task: &Task) -> bool {
    if task.relieves.is_empty() {
        return false;
    }
    let old = view.task(&task.relieves).filter(|old| is_lost(old));
    old.and_then(|old| view.node(&old.node)).is_some_and(|node| node.status.state != NodeState::Down)
}

/// Returns the time at which a returned node has reported on its lost tasks; none if it is down or has no such tasks.
pub(super) fn settles_at(view: &View, node: &NodeId) -> Option<Timestamp> {
    let node = view.node(node).filter(|node| node.status.state != NodeState::Down)?;
    view.tasks_on_node(&node.id).any(|task| is_lost(task)).then(|| node.status.since.plus(SETTLED))
}

/// Returns the time at which the tasks of a node that shuts down stop, even if their relievers are not ready.
pub(super) fn ends_at(view: &View, node: &NodeId) -> Option<Timestamp> {
    let node = view.node(node).filter(|node| node.description.is_shutting_down)?;
    Some(node.status.since.plus(SHUTDOWN_HANDOVER))
}

/// Returns the relievers of the task, oldest first.
fn relievers<'a>(slot: &'a Slot, task: &'a Task) -> impl DoubleEndedIterator<Item = &'a Arc<Task>> {
    slot.tasks.iter().filter(|other| other.relieves == task.id)
}

fn ended_by_itself(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Failed | TaskState::Rejected | TaskState::Complete)
}

/// True if the task is a reliever whose predecessor still holds the slot: it leaves no history.
pub(super) fn never_took_over(view: &View, task: &Task) -> bool {
    view.task(&task.relieves).is_some_and(|old| old.is_wanted() && old.is_live())
}

fn relief(task: &Arc<Task>) -> Option<Relief> {
    match task.status.state {
        _ if ended_by_itself(task) => Some(Relief::Failed(task.clone())),
        _ if !task.is_wanted() || !task.is_live() => None,
        TaskState::Running => Some(Relief::Runs),
        TaskState::Ready if task.desired_state == TaskState::Ready => Some(Relief::Ready(task.clone())),
        _ if task.status.wait().is_some() => Some(Relief::Waits(task.clone())),
        _ => Some(Relief::Comes(task.clone())),
    }
}

/// True if the task runs alone in a numbered slot and can be replaced.
fn may_wait(view: &View, task: &Task) -> bool {
    task.slot != 0
        && task.status.state == TaskState::Running
        && task.spec.restart.condition != RestartCondition::None
        && view.service(&task.service).is_some()
        && super::is_alone(view, task)
}

/// True if the service lets two tasks run in a slot for a moment during an update.
pub(crate) fn starts_first(view: &View, task: &Task) -> bool {
    view.service(&task.service).is_some_and(|service| policy(service).order == UpdateOrder::StartFirst)
}
