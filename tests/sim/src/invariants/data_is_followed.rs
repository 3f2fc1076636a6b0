//! A task of a replicated service never starts without the newest data of its volumes, whatever happened to the
//! node that has it. A cache may, unless that node is idle and takes tasks. No node of the simulator has other
//! files than those of tasks, so a slot with a directory continues only where its service has written.

use std::time::Duration;

use swarm_manager_core::store::{SlotKey, View};
use swarm_types::id::NodeId;
use swarm_types::node::{Availability, NodeState};
use swarm_types::task::Task;
use swarm_types::task::volume::{Owner, volumes};
use swarm_types::volume::directory::sources;

use crate::reach;

/// Time after which every plan was made with the present state of a node.
const SETTLED: Duration = Duration::from_secs(10);

/// Checks a task that was just assigned to a node.
///
/// # Errors
/// Fails if the data of one of its volumes or directories is on another node.
pub fn check(view: &View, task: &Task) -> Result<(), String> {
    for volume in volumes(&task.spec, Owner::of(task)).filter(|_| task.slot != 0) {
        let known = view.volume_by_name(&volume.name);
        reach::met_if(known.is_some_and(|volume| volume.newest().is_some()));
        if let Some((node, _)) = known.and_then(|volume| volume.newest())
            && node != task.node
            && (volume.mount.follow.waits() || is_idle(view, &node, task))
        {
            let (name, volume) = (task.name(), &volume.name);
            return Err(format!(
                "{name} starts on {}, and volume {volume} has its data on {node}",
                task.node
            ));
        }
    }
    check_directories(view, task)
}

fn check_directories(view: &View, task: &Task) -> Result<(), String> {
    for source in sources(task).filter(|_| task.slot != 0) {
        let slot = view.tasks_of_slot(&task.service, SlotKey::of(task));
        let mut earlier = slot.filter(|old| !old.status.running_since.is_zero());
        let has_written = earlier.any(|old| sources(old).any(|its| its == source));
        let directory = view.cluster().and_then(|cluster| cluster.directories.get(&source.path));
        let mut writers = directory.into_iter().flat_map(|directory| directory.writers_on(task.node));
        reach::met_if(has_written);
        if has_written && !writers.any(|writer| writer.service == task.service_annotations.name) {
            return Err(format!(
                "{} starts on {} without its directory {}",
                task.name(),
                task.node,
                source.path
            ));
        }
    }
    Ok(())
}

/// True if a node could take the task, and has none on record, not even a failed one.
fn is_idle(view: &View, id: &NodeId, task: &Task) -> bool {
    let takes_tasks = view.node(id).is_some_and(|node| {
        node.status.state == NodeState::Ready
            && node.spec.availability == Availability::Active
            && task.spec.placement.allows(node, 0)
            && node.description.resources.covers(task.spec.resources.reservations)
            && view.newest_time().since(node.status.since.max(node.meta.updated_at)) > SETTLED
    });
    takes_tasks && view.tasks_on_node(id).next().is_none()
}
