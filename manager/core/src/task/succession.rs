//! Succession: whether a task that is prepared beside the one that it relieves uses the place of that one.
//!
//! Reads:   the two tasks, the other tasks of their node.
//! Writes:  nothing.
//! Never:   chooses a node.
//! Start:   [`takes_place`], [`has_room_beside`].

use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

use crate::scheduler::feasibility::has_room_for;
use crate::store::View;

/// True if the task is only prepared until the task that it relieves has ended on the same node, or was removed before: it needs
/// no resources or ports besides those of that one.
pub fn takes_place(view: &View, task: &Task) -> bool {
    let is_here = |old: &Task| old.is_live() && old.node == task.node;
    task.desired_state != TaskState::Running
        && task.status.state <= TaskState::Ready
        && !task.node.is_empty()
        && view.task(&task.relieves).is_some_and(|old| is_here(old))
}

/// True if the task has a node on which it can run together with `old`, the task that it relieves. The task of a global
/// service has a node from the start, but another task may take its resources until it is assigned.
pub(crate) fn has_room_beside(view: &View, old: &Task, task: &Task) -> bool {
    let is_assigned = !task.node.is_empty() && task.status.state >= TaskState::Assigned;
    // It keeps the GPUs that it has taken over, even if others have become free since.
    let has_own = !task.named_resources.iter().any(|one| old.named_resources.contains(one));
    is_assigned && (task.node != old.node || (has_own && has_room(view, task)))
}

/// True if the other tasks of its node leave enough resources and ports to the task, or it has no node yet.
pub(crate) fn has_room(view: &View, task: &Task) -> bool {
    view.node(&task.node).is_none_or(|node| has_room_for(view, task, node))
}
