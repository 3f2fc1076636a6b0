//! No two containers of a node run with the same named resource, such as a GPU, and each task has as many as it reserves.
//! A task that is placed on a node whose removal the scheduler has not seen yet has none, and never starts.

use swarm_manager_core::store::View;
use swarm_types::id::TaskId;
use swarm_types::task::Task;

use crate::reach;
use crate::sim::containers::Containers;

/// Checks a task that just got its node. All generic resources of the simulated nodes have names.
///
/// # Errors
/// Fails if it has another number of names than it reserves.
pub fn check_placed(view: &View, task: &Task) -> Result<(), String> {
    if view.node(&task.node).is_none() {
        return Ok(());
    }
    reach::met_if(!task.spec.generic.is_empty());
    match task.spec.generic.iter().find(|(kind, number)| task.names_of(kind).count() as u64 != **number) {
        Some((kind, number)) => {
            Err(format!("task {} reserves {number} {kind} and has {:?}", task.id, task.named_resources))
        }
        None => Ok(()),
    }
}

/// Checks a container that was just started.
///
/// # Errors
/// Names the container that still has one of its resources.
pub fn check_started(containers: &Containers, task: TaskId) -> Result<(), String> {
    let of = |id: &TaskId| containers.named_resources.get(id).map_or(&[][..], Vec::as_slice);
    let shares = |other: &&TaskId| **other != task && of(other).iter().any(|one| of(&task).contains(one));
    reach::met_if(
        !of(&task).is_empty() && containers.running().any(|other| *other != task && !of(other).is_empty()),
    );
    match containers.running().find(shares) {
        Some(other) => {
            Err(format!("task {task} starts with {:?} while {other} has {:?}", of(&task), of(other)))
        }
        None => Ok(()),
    }
}
