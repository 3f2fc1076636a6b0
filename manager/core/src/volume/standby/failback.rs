//! Failback: a group returns to its former holder if its tasks are rejected on the new one, and none has run there.
//!
//! Reads:   volumes, the services and tasks that use them, nodes.
//! Writes:  nothing: the control loop stores what [`returned_to`] returns.
//! Never:   gives up data that a task may have written, or that a user has chosen.
//! Start:   [`due`].
//!
//! The scheduler's filters do not know of a missing bind source, or of a port that another program has.

use std::sync::Arc;

use swarm_types::id::{NodeId, TaskId};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::task::volume::writes;
use swarm_types::time::Timestamp;
use swarm_types::volume::{Volume, VolumeCopy};

use super::fit::misfit;
use super::group::{self, Group};
use super::{active_users, data_replaced, failover, is_ready, name_of, restored};
use crate::store::View;

/// Returns the last writer for the record of a standby copy that takes over from `from`. While both records name the same
/// task, none has run with the new copy. Empty if no task is going to write, as it would never be replaced.
pub(super) fn last_writer(view: &View, volume: &Volume, from: &NodeId) -> TaskId {
    let name = name_of(volume);
    let writes = |task: &Arc<Task>| task.is_wanted() && task.is_live() && writes(task, name);
    volume.copies.get(from).filter(|_| view.tasks().any(writes)).map(|copy| copy.task).unwrap_or_default()
}

/// Returns the node from which the standby copy has taken over, if no task has run with it since.
fn former(volume: &Volume) -> Option<NodeId> {
    let (holder, newest) = volume.newest().filter(|(_, copy)| !copy.task.is_empty())?;
    let is_origin = |(node, copy): &(NodeId, &VolumeCopy)| {
        let is_failover = volume.failovers.get(node).is_some_and(|failover| {
            failover.kept_as.is_none() && (failover.to, failover.at) == (holder, newest.started_at)
        });
        // The final copy of a switchover is taken after the task has ended. A move records the same time for both nodes.
        let is_switchover = !copy.ended_at.is_zero() && copy.ended_at < newest.ended_at;
        copy.task == newest.task && (is_failover || is_switchover)
    };
    volume.older().into_iter().find(is_origin).map(|(node, _)| node)
}

/// Returns the node to which a group returns now.
pub(crate) fn due(view: &View, group: &Group) -> Option<NodeId> {
    let (to, since) = wanted(view, group)?;
    let after = group.volumes.iter().map(|volume| Arc::new(returned_to(volume, to, since))).collect();
    misfit(view, &Group { holder: to, volumes: after }, view.node(&to)?).is_none().then_some(to)
}

/// Returns the node to which a group returns as soon as that can take its tasks, and the time at which the group left it.
fn wanted(view: &View, group: &Group) -> Option<(NodeId, Timestamp)> {
    let first = group.volumes.first()?;
    let (to, since) = (former(first)?, first.newest()?.1.started_at);
    let is_idle = |volume: &Arc<Volume>| {
        let is_early =
            |task: &Arc<Task>| task.node == group.holder && task.status.state < TaskState::Starting;
        former(volume) == Some(to)
            && volume.moving.is_none()
            && !restored::waits(view, volume)
            && active_users(view, name_of(volume), &group.holder).iter().all(is_early)
    };
    if !is_ready(view, &group.holder) || !group.volumes.iter().all(is_idle) {
        return None;
    }
    // A task that has ended in another way may have written, although its start was never reported.
    let tasks = view.tasks_on_node(&group.holder).filter(|task| group.is_used_by(task));
    let ended: Vec<_> = tasks.filter(|task| !task.is_live() && task.status.applied_at >= since).collect();
    if ended.is_empty() || ended.iter().any(|task| task.status.state != TaskState::Rejected) {
        return None;
    }
    // A rejected task stays wanted until its restart delay has ended.
    let mut tasks = group.services(view).flat_map(|service| view.tasks_of_service(&service.id));
    tasks.any(|task| task.is_wanted() && group.is_used_by(task)).then_some((to, since))
}

/// True if the volume may still return to `node`, which must therefore not rename its data yet.
pub(super) fn is_possible(view: &View, volume: &Volume, node: &NodeId) -> bool {
    if former(volume) != Some(*node) {
        return false;
    }
    let Some(group) = group::of(view, volume).filter(|group| is_ready(view, &group.holder)) else {
        return false;
    };
    let is_starting = |task: &Arc<Task>| task.is_wanted() && task.status.state < TaskState::Running;
    let users = active_users(view, name_of(volume), &group.holder);
    (!users.is_empty() && users.iter().all(is_starting)) || wanted(view, &group).is_some()
}

/// Returns the volume with the data on `node` as its newest. The leases follow when the tasks of the holder have ended.
pub(crate) fn returned_to(volume: &Volume, node: NodeId, now: Timestamp) -> Volume {
    let mut volume = volume.clone();
    let newest = volume.copies.values().map(|copy| copy.started_at).max().unwrap_or_default();
    if let Some(copy) = volume.copies.get_mut(&node) {
        copy.started_at = now.max(Timestamp(newest.0 + 1));
    }
    // The other node has the older data, and is no place to return to.
    for (_, copy) in volume.copies.iter_mut().filter(|(other, _)| **other != node) {
        copy.task = TaskId::default();
    }
    if failover::awaits_return(&volume, &node) {
        volume.failovers.remove(&node);
    }
    data_replaced(&mut volume, now);
    volume
}
