//! Succession: whether a successor may run beside the old task, and whether it uses the place of that one.
//!
//! Reads:   the two tasks, their service, the other tasks of their node.
//! Writes:  nothing.
//! Never:   chooses a node.
//! Start:   [`may_overlap`], [`takes_place`].

use swarm_types::node::NodeState;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

use crate::node::absence::is_lost;
use crate::scheduler::feasibility::has_room_for;
use crate::store::View;
use crate::task::rules::starts_first;

/// True if the task and its reliever may run at the same time: the task is lost, and the reliever ready to take over, or
/// the update order allows it, and their node has room for both.
pub(super) fn may_overlap(view: &View, task: &Task, reliever: &Task) -> bool {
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
fn has_room_beside(view: &View, old: &Task, task: &Task) -> bool {
    let is_assigned = !task.node.is_empty() && task.status.state >= TaskState::Assigned;
    // It keeps the GPUs that it has taken over, even if others have become free since.
    let has_own = !task.named_resources.iter().any(|one| old.named_resources.contains(one));
    is_assigned && (task.node != old.node || (has_own && has_room(view, task)))
}

/// True if the other tasks of its node leave enough resources and ports to the task, or it has no node yet.
pub(super) fn has_room(view: &View, task: &Task) -> bool {
    view.node(&task.node).is_none_or(|node| has_room_for(view, task, node))
}
