//! A task of a replicated service never starts without the newest data of its volumes, whatever happened to the
//! node that has it. A cache may, unless that node is idle and takes tasks.

use std::time::Duration;

use swarm_manager_core::store::View;
use swarm_types::id::NodeId;
use swarm_types::node::{Availability, NodeState};
use swarm_types::task::Task;
use swarm_types::task::volume::{Owner, volumes};

/// Time after which every plan was made with the present state of a node.
const SETTLED: Duration = Duration::from_secs(10);

/// Checks a task that was just assigned to a node.
///
/// # Errors
/// Fails if the data of one of its volumes is on another node.
pub fn check(view: &View, task: &Task) -> Result<(), String> {
    for volume in volumes(&task.spec, Owner::of(task)).filter(|_| task.slot != 0) {
        let known = view.volume_by_name(&volume.name);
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
