//! Switchover: a holder that is drained or shutting down passes its volumes to the standby node, and loses no write.
//!
//! Reads:   volumes, the services and tasks that use them, nodes.
//! Writes:  Volume.standby: `error`. [`failover`] carries it out.
//! Never:   stops tasks: their slots do, as on every such node.
//! Start:   [`held_on`], [`is_pending`].
//!
//! ```text
//! the tasks stop ──▶ final copy (`is_current`) ──▶ the standby node restores it ──▶ the nodes change roles
//! ```
//!
//! While that cannot succeed, or after a step has failed, the tasks run on a drained holder ([`held_on`]).

use std::sync::Arc;
use std::time::Duration;

use swarm_types::id::NodeId;
use swarm_types::node::{Availability, NodeState};
use swarm_types::task::Task;
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;

use super::group::{self, Group};
use super::{can_be_copied, failover, name_of, set_error};
use crate::store::{Draft, View};
use crate::volume::control::users;

/// Shortest and longest time for which tasks run again after a failed switchover.
const RETRY_MIN: Duration = Duration::from_secs(15);
const RETRY_MAX: Duration = Duration::from_secs(300);

/// True if the node is ready, and its tasks have to leave it.
pub fn is_leaving(view: &View, node: &NodeId) -> bool {
    view.node(node).is_some_and(|node| {
        node.status.state == NodeState::Ready
            && (node.description.is_shutting_down || node.spec.availability == Availability::Drain)
    })
}

pub(crate) fn is_drained(view: &View, node: &NodeId) -> bool {
    view.node(node).is_some_and(|node| node.spec.availability == Availability::Drain)
}

/// Returns the holder, if there is no standby copy, the last attempt has failed, or the standby node cannot take the tasks. They
/// run and start on the holder then, even if it is drained: they could run nowhere else.
pub(crate) fn held_on(volume: &Volume) -> Option<NodeId> {
    let standby = volume.standby.as_deref().filter(|one| !one.holder.is_empty())?;
    (standby.copy.is_none() || !standby.error.is_empty() || !standby.obstacle.is_empty())
        .then_some(standby.holder)
}

/// Returns why a volume is [held](held_on), for users.
pub(crate) fn hold_reason(volume: &Volume) -> String {
    let reasons = volume.standby.iter().flat_map(|standby| [standby.obstacle.as_str(), &standby.error]);
    let why = reasons.into_iter().find(|why| !why.is_empty()).unwrap_or("its standby copy is not complete");
    format!("volume {} cannot switch over: {why}", name_of(volume))
}

/// Returns why tasks still run on a drained node: a sentence for each volume that keeps some there.
pub(crate) fn holds(view: &View, node: &NodeId) -> Vec<String> {
    let is_used = |volume: &Volume| users(view, name_of(volume)).iter().any(|task| task.is_wanted());
    let held =
        view.volumes().filter(|one| held_on(one) == Some(*node) && is_drained(view, node) && is_used(one));
    held.map(|volume| format!("tasks stay here, because {}", hold_reason(volume))).collect()
}

/// Keeps the tasks of a volume on its holder, for a reason that the next standby copy checks again.
pub fn hold(draft: &mut Draft, name: &str, why: &str) {
    if let Some(node) = draft.volume_by_name(name).and_then(|volume| Some(volume.standby.as_ref()?.node)) {
        set_error(draft, &[name.to_owned()], node, why);
    }
}

/// True if tasks have started on the drained holder too recently for another attempt. They run for as long as the drain had lasted
/// before, so the pause doubles with each failure.
pub(super) fn is_backing_off(view: &View, volume: &Volume, now: Timestamp) -> bool {
    let Some(holder) = held_on(volume).filter(|holder| is_drained(view, holder)) else { return false };
    let is_recent = |task: &Arc<Task>| {
        let at = task.meta.updated_at;
        at > volume.left_at && now < at.plus(at.since(volume.left_at).clamp(RETRY_MIN, RETRY_MAX))
    };
    users(view, name_of(volume)).iter().filter(|task| task.node == holder && task.is_wanted()).any(is_recent)
}

/// True if the tasks of a volume have been told to stop for a switchover, and their successors wait for it.
pub(super) fn has_begun(view: &View, name: &str) -> bool {
    let group = view.volume_by_name(name).and_then(|volume| group::of(view, volume));
    group.is_some_and(|group| is_drained(view, &group.holder) && is_wanted(view, &group))
        && users(view, name).iter().all(|task| !task.is_wanted())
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
