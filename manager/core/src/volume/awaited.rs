//! Awaited: the volume or directory for whose data a task waits.
//!
//! Reads:   a task, its volumes and directories, their nodes.
//! Writes:  nothing.
//! Never:   chooses a copy.
//! Start:   [`waits`].

use crate::store::View;
use crate::volume::directory::needs::Directories;
use crate::volume::stack_data::failed;
use std::sync::Arc;
use swarm_types::container::Follow;
use swarm_types::id::NodeId;
use swarm_types::task::Task;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::volume::{Owner, volumes};
use swarm_types::volume::Volume;

/// Returns the volume for whose data a task waits: its node takes no tasks, or the data is being moved, saved or restored.
pub(crate) fn awaited(view: &View, task: &Task) -> Option<Arc<Volume>> {
    if !task.is_wanted() || task.slot == 0 || task.status.wait().is_none() {
        return None;
    }
    // Tasks with caches start anywhere.
    let followed =
        volumes(&task.spec, Owner::of(task)).filter(|volume| volume.mount.follow != Follow::Prefer);
    let mut followed = followed.filter_map(|volume| view.volume_by_name(&volume.name).cloned());
    followed.find(|volume| {
        let home = volume.newest().filter(|_| !volume.spec.is_shared());
        let takes_tasks = |node: &NodeId| view.node(node).is_some_and(|node| node.takes_tasks());
        // After a failed rollback the wait has no end, so the service is reported as any other that lacks tasks.
        !failed::keeps_stopped(volume)
            && home.is_some_and(|(node, _)| volume.moving.is_some() || !takes_tasks(&node))
    })
}

/// True if a task waits for its data. A user has requested that, or it has an alert of its own.
pub(crate) fn waits(view: &View, task: &Task) -> bool {
    awaited(view, task).is_some() || awaited_directory(view, task).is_some()
}

/// Returns the node for whose directory a task waits.
pub(crate) fn awaited_directory(view: &View, task: &Task) -> Option<NodeId> {
    let waits = task.is_wanted() && task.status.reason == TaskReason::WaitsForData;
    waits.then(|| Directories::of(view, task))?.awaited_node(view)
}
