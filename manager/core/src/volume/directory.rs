//! Directories: keeps each slot with the files that it has written through a bind mount.
//!
//! Reads:   Cluster.directories, services.
//! Writes:  see the files.
//! Never:   copies files.
//! Start:   [`homes`], [`survey`].
//!
//! Files in reading order: `homes.rs`, `survey.rs`, `needs.rs`, `choice.rs`. In other crates:
//! `types/src/volume/directory.rs`, `manager/server/src/volume/directory.rs`, `worker/shim/src/survey.rs`.

pub mod choice;
pub mod homes;
pub(crate) mod needs;
pub mod survey;

use swarm_types::service::{Mode, Service};
use swarm_types::task::Task;
use swarm_types::volume::directory::{Directory, Home, Replica, has_changed};

use crate::store::View;

/// Relation between the tasks of a service and their directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Replicas {
    /// The service is stopped or removed.
    Zero,
    One,
    /// Several may run on one node, so they can share a directory.
    Sharing,
    /// Each of this number has a node of its own.
    Separate(u64),
}

impl Replicas {
    fn of(view: &View, task: &Task) -> Replicas {
        let count =
            match view.service_by_name(&task.service_annotations.name).map(|service| service.spec.mode) {
                Some(Mode::Replicated { replicas }) => replicas,
                Some(Mode::ReplicatedJob { completions, concurrent }) => completions.min(concurrent),
                Some(Mode::Global | Mode::GlobalJob) | None => 0,
            };
        let has_fixed_port = task.spec.host_ports.iter().any(|port| port.published != 0);
        match count {
            0 => Replicas::Zero,
            1 => Replicas::One,
            _ if has_fixed_port || task.spec.placement.max_replicas_per_node == 1 => {
                Replicas::Separate(count)
            }
            _ => Replicas::Sharing,
        }
    }
}

pub(super) fn stored<'a>(view: &'a View, path: &str) -> Option<&'a Directory> {
    view.cluster()?.directories.get(path)
}

fn replica(task: &Task, slot: u64) -> Replica {
    Replica { service: task.service_annotations.name.clone(), slot }
}

/// Returns the place at which the slot of a task has used a path last.
fn home<'a>(view: &'a View, task: &Task, path: &str) -> Option<&'a Home> {
    let homes = &stored(view, path)?.homes;
    let of_only = homes.get(&replica(task, Replica::ONLY));
    let is_alone = matches!(Replicas::of(view, task), Replicas::Zero | Replicas::One);
    of_only.filter(|_| is_alone).or_else(|| homes.get(&replica(task, task.slot)))
}

/// False if it is known that no task of a service has written to a path.
pub(crate) fn may_have_changed(view: &View, service: &Service, path: &str) -> bool {
    let mut homes = stored(view, path).into_iter().flat_map(|directory| &directory.homes);
    !service.follows_changes
        || homes.any(|(replica, home)| replica.service == service.spec.annotations.name && home.has_changed)
        || view.tasks_of_service(&service.id).any(|task| has_changed(task, path))
}

#[cfg(test)]
pub(crate) mod tests;
