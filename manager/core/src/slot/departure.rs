//! Departure: which tasks must leave their nodes, and what is known of those on absent nodes.
//!
//! Reads:   a slot, the nodes of its tasks, moves and standby copies of volumes.
//! Writes:  the mark of a lost task; Task.status ORPHANED of tasks whose node will not report on them again.
//! Never:   creates or stops a task.
//! Start:   [`cause`].

use std::sync::Arc;
use std::time::Duration;

use swarm_types::defaults::{ORPHAN_AFTER, SHUTDOWN_HANDOVER};
use swarm_types::node::{Node, NodeState};
use swarm_types::task::Task;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::resources::Resources;
use swarm_types::task::state::TaskState;
use swarm_types::task::volume::{Owner, volumes};
use swarm_types::time::Timestamp;
use swarm_types::volume::{MoveStep, VolumeMove};

use super::Cause;
use super::next::may_change_node;
use super::state::{Handover, Slot, State};
use super::succession::takes_place;
use crate::node::absence::{NODE_DOWN, is_lost};
use crate::plan::Plan;
use crate::reason::Reason;
use crate::store::View;
use crate::task::rules::{Unfit, unfit};
use crate::volume::standby::switchover::held_on;

/// Time after which a returned node has reported which of its tasks ended in the meantime.
const SETTLED: Duration = Duration::from_secs(2);

/// Returns what the nodes of its tasks demand of a slot.
pub(super) fn cause(view: &View, slot: &Slot, now: Timestamp) -> Cause {
    let task = match slot.state() {
        State::Starting(task) | State::Serving(task) => task,
        State::Handover(Handover { old, new, .. }) => match must_leave(view, new).filter(|_| old.is_live()) {
            Some(Unfit::Down) if is_lost(new) && !may_change_node(new) => old,
            // A successor that must leave is of no use to the old task.
            Some(why) => return Cause::Evicted(new.id, why),
            None => old,
        },
        State::Empty | State::Ended(_) | State::Finished(_) => return Cause::None,
    };
    let has_time = || view.node(&task.node).and_then(|node| stops_tasks_at(node)).is_some_and(|at| at > now);
    match must_leave(view, task) {
        None => Cause::None,
        Some(Unfit::Down) if task.status.state == TaskState::Running => Cause::Lost,
        Some(why @ (Unfit::Drained | Unfit::Constraints)) => Cause::Drained(why),
        Some(why @ Unfit::ShuttingDown) if has_time() => Cause::Drained(why),
        Some(why) => Cause::Evicted(task.id, why),
    }
}

/// Returns why a task may not stay on its node. A drain waits while the data of the task is copied to another node.
pub(super) fn must_leave(view: &View, task: &Task) -> Option<Unfit> {
    if task.node.is_empty() || !task.is_live() {
        return None;
    }
    let why = unfit(task, view.node(&task.node).map(Arc::as_ref))?;
    (why != Unfit::Drained || !is_copied(view, task)).then_some(why)
}

/// True if the data of a task is being moved, or has yet to switch over to its standby node.
fn is_copied(view: &View, task: &Task) -> bool {
    let is_leaving = |moving: VolumeMove| moving.step == MoveStep::Copying && moving.from == task.node;
    let mut volumes = volumes(&task.spec, Owner::of(task));
    volumes.any(|volume| {
        view.volume_by_name(&volume.name)
            .is_some_and(|known| known.moving.is_some_and(is_leaving) || held_on(known) == Some(task.node))
    })
}

/// Marks a running task as lost while its node is down, and until that has had time to report on it. True if a mark changed.
pub(super) fn mark(plan: &mut Plan, slot: &Slot, now: Timestamp) -> bool {
    slot.wanted().filter(|task| task.status.state == TaskState::Running).any(|task| {
        let has_reported =
            || plan.node(&task.node).is_some_and(|node| node.status.since.plus(SETTLED) <= now);
        let (mark, err, reason) = match (is_lost(task), must_leave(plan, task)) {
            (true, Some(Unfit::Down)) => return false,
            (false, Some(Unfit::Down)) => (TaskReason::NodeDown, NODE_DOWN, Reason::NodeDown),
            (true, why) if why.is_some() || has_reported() => (TaskReason::Other, "", Reason::NodeFits),
            _ => return false,
        };
        let mut task = Task::clone(task);
        task.status.set_err(mark, err);
        plan.put_task(task, reason)
    })
}

/// Ends a task whose node will not report on it again, so that it holds no resources. True if there was one.
pub(super) fn orphan(plan: &mut Plan, slot: &Slot, now: Timestamp) -> bool {
    slot.tasks.iter().any(|task| {
        let is_given_up =
            || plan.node(&task.node).is_none_or(|node| gives_up_at(node).is_some_and(|at| at <= now));
        let Some(why) = must_leave(plan, task).filter(|_| is_given_up()) else { return false };
        let mut task = Task::clone(task);
        (task.status.state, task.status.at, task.status.applied_at) = (TaskState::Orphaned, now, now);
        task.status.message = "orphaned".into();
        task.status.set_err(TaskReason::Other, why.to_string());
        plan.put_task(task, why.reason())
    })
}

/// Returns the times at which the answers of this module change for the tasks of a node, without an event.
pub(super) fn deadlines(view: &View, node: &Node) -> impl Iterator<Item = Timestamp> + use<> {
    let has_lost_task = view.tasks_on_node(&node.id).any(|task| is_lost(task));
    let settles_at = has_lost_task.then(|| node.status.since.plus(SETTLED));
    [gives_up_at(node).or(settles_at), stops_tasks_at(node)].into_iter().flatten()
}

fn gives_up_at(node: &Node) -> Option<Timestamp> {
    (node.status.state == NodeState::Down).then(|| node.status.since.plus(ORPHAN_AFTER))
}

/// Returns the time at which the tasks of a node that shuts down stop, even if their successors are not ready.
fn stops_tasks_at(node: &Node) -> Option<Timestamp> {
    node.description.is_shutting_down.then(|| node.status.since.plus(SHUTDOWN_HANDOVER))
}

/// Returns the youngest tasks of a node whose reservations exceed its resources.
pub(super) fn overbooked(view: &View, node: &Node) -> Vec<Arc<Task>> {
    let holds =
        |t: &&Arc<Task>| t.is_wanted() && t.status.state.consumes_resources() && !takes_place(view, t);
    let mut tasks: Vec<Arc<Task>> = view.tasks_on_node(&node.id).filter(holds).cloned().collect();
    tasks.sort_by_key(|t| (t.meta.created_at, t.id));
    let mut free = node.description.resources;
    let mut over = Vec::new();
    for task in tasks {
        let wanted = task.spec.resources.reservations;
        if wanted == Resources::default() || free.covers(wanted) {
            free = free.minus(wanted);
        } else {
            over.push(task);
        }
    }
    over
}
