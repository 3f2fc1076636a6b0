//! Two containers of a node never write at once to a volume that a service with a single task has for itself, whether the
//! service is scaled, updated or created again, or its node is cut off, suspended or restarted.

use swarm_types::id::TaskId;

use crate::reach;
use crate::sim::containers::Containers;

/// Checks a container that was just started.
///
/// # Errors
/// Names the container that still writes to its volume.
pub fn check(containers: &Containers, task: TaskId) -> Result<(), String> {
    let writes = |id: &TaskId| containers.writers.contains(id);
    reach::met_if(writes(&task));
    match containers.running().find(|other| **other != task && writes(other) && writes(&task)) {
        Some(other) => Err(format!("task {task} starts while {other} still writes to the same volume")),
        None => Ok(()),
    }
}
