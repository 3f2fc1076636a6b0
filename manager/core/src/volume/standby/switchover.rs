//! Switchover: a holder that is drained or shutting down passes its volumes to the standby node, and loses no write.
//!
//! Reads:   volumes, the services and tasks that use them, nodes.
//! Writes:  nothing: [`failover`] carries it out.
//! Never:   stops tasks: the enforcer does, as on every such node.
//! Start:   [`is_pending`].
//!
//! ```text
//! the tasks stop ──▶ final copy (`is_current`) ──▶ the standby node restores it ──▶ the nodes change roles
//! ```

use swarm_types::id::NodeId;
use swarm_types::node::{Availability, NodeState};
use swarm_types::volume::Volume;

use super::group::{self, Group};
use super::{can_be_copied, failover};
use crate::store::View;

/// True if the node is ready, and its tasks have to leave it.
pub fn is_leaving(view: &View, node: &NodeId) -> bool {
    view.node(node).is_some_and(|node| {
        node.status.state == NodeState::Ready
            && (node.description.is_shutting_down || node.spec.availability == Availability::Drain)
    })
}

/// Returns the holder, if the standby node could take the tasks but has no copy yet, or the last one failed. A drain leaves
/// the tasks running then: they would be down for as long as the copy takes.
pub(crate) fn awaits_copy(volume: &Volume) -> Option<NodeId> {
    let standby = volume.standby.as_deref().filter(|one| !one.node.is_empty() && one.obstacle.is_empty())?;
    (standby.copy.is_none() || !standby.error.is_empty()).then_some(standby.holder)
}

/// True if tasks wait to start on the standby node, and only need a final copy for that.
pub(super) fn is_wanted(view: &View, group: &Group) -> bool {
    if !is_leaving(view, &group.holder) || group.volumes.iter().any(|volume| volume.moving.is_some()) {
        return false;
    }
    let tasks = failover::waiting_tasks(view, group);
    !tasks.is_empty() && group.node().is_some_and(|to| failover::blocker(view, group, &to, &tasks).is_none())
}

/// True if a copy that is made while no task uses the group is its last one from this holder. On a drained node without
/// waiting tasks it is not: standalone containers can still write there.
pub(crate) fn needs_final_copy(view: &View, group: &Group) -> bool {
    view.node(&group.holder).is_some_and(|node| node.description.is_shutting_down) || is_wanted(view, group)
}

/// True if a node that is shutting down should stay up, because a final copy or a switchover is still to come.
pub fn is_pending(view: &View, id: &NodeId) -> bool {
    let Some(node) = view.node(id).filter(|node| node.description.is_shutting_down) else { return false };
    let is_open = |group: &Group| match group.copy() {
        Some(copy) if copy.is_current => is_wanted(view, group),
        // A standalone container has the volume, so no copy becomes the final one.
        Some(copy) if copy.taken_at > node.status.since && group.has_task_writes(view, &copy) => false,
        Some(_) | None => true,
    };
    group::all(view).iter().any(|group| group.holder == *id && can_be_copied(view, group) && is_open(group))
}
