//! Named resources: which devices a task needs for them, such as its GPUs.
//!
//! Reads:   the resources that the task reserves, the names that the managers have assigned, and those that the node has.
//! Writes:  nothing.
//! Never:   lets a task start without a name for a resource that has names, as two tasks could then use the same device.
//! Start:   [`devices`].

use std::collections::BTreeSet;
use std::path::Path;

use swarm_types::container::{ContainerSpec, MountKind};
use swarm_types::task::Task;
use swarm_types::task::generic::NamedResource;

/// Devices that a task gets for its named resources.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Devices {
    /// It has no such resource.
    None,
    /// Those that the node describes. The task also starts without them.
    IfDescribed,
    /// The same, but the task waits until its GPUs are described.
    WithGpus,
}

/// The task has fewer names of a kind of resource than it reserves.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the managers assigned no {kind} by name to the task: upgrade them if they are older than this node")]
pub struct Unassigned {
    /// Kind of the resource.
    pub kind: String,
}

/// Returns the devices of a task on a node with the named resources `of_node`.
///
/// # Errors
/// The managers have only counted a resource that has names on this node.
pub fn devices(task: &Task, of_node: &BTreeSet<NamedResource>) -> Result<Devices, Unassigned> {
    for (kind, number) in &task.spec.generic {
        let has_names = of_node.iter().any(|one| one.kind == *kind);
        if has_names && (task.names_of(kind).count() as u64) < *number {
            return Err(Unassigned { kind: kind.clone() });
        }
    }
    if task.named_resources.is_empty() {
        return Ok(Devices::None);
    }
    Ok(if has_own_devices(&task.spec.container) { Devices::IfDescribed } else { Devices::WithGpus })
}

/// True if a container can reach a GPU without CDI. It may use the name of its resource only to choose one.
fn has_own_devices(container: &ContainerSpec) -> bool {
    let mut binds = container.mounts.iter().filter(|mount| matches!(mount.kind, MountKind::Bind { .. }));
    container.privileges.privileged
        || !container.privileges.devices.is_empty()
        || binds.any(|mount| Path::new(&mount.source).starts_with("/dev") && mount.source != "/dev/shm")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarm_types::container::Mount;
    use swarm_types::task::TaskSpec;

    use super::*;

    fn gpus(count: u64) -> impl Iterator<Item = NamedResource> {
        (0..count).map(|number| NamedResource { kind: "gpu".into(), name: number.to_string() })
    }

    fn task(reserved: u64, assigned: u64, container: ContainerSpec) -> Task {
        let spec =
            TaskSpec { generic: [("gpu".to_owned(), reserved)].into(), container, ..TaskSpec::default() };
        Task { spec: Arc::new(spec), named_resources: gpus(assigned).collect(), ..Task::default() }
    }

    #[test]
    fn a_resource_with_names_is_assigned_by_name() {
        let unassigned = Err(Unassigned { kind: "gpu".into() });
        for (reserved, assigned, on_node, expected) in [
            (0, 0, 2, Ok(Devices::None)),
            (1, 0, 0, Ok(Devices::None)),
            (1, 0, 2, unassigned.clone()),
            (2, 1, 2, unassigned),
            (2, 2, 2, Ok(Devices::WithGpus)),
        ] {
            let task = task(reserved, assigned, ContainerSpec::default());
            assert_eq!(devices(&task, &gpus(on_node).collect()), expected, "{reserved} {assigned} {on_node}");
        }
    }

    #[test]
    fn a_container_with_its_own_devices_does_not_wait_for_a_gpu() {
        let binds = |source: &str| {
            let mount = Mount {
                source: source.into(),
                target: "/x".into(),
                read_only: false,
                kind: MountKind::Bind {
                    propagation: Default::default(),
                    recursive: true,
                    writable_below: false,
                    make_source: false,
                    follow: Default::default(),
                },
            };
            ContainerSpec { mounts: vec![mount], ..ContainerSpec::default() }
        };
        let (mut privileged, mut with_device) = (ContainerSpec::default(), ContainerSpec::default());
        privileged.privileges.privileged = true;
        with_device.privileges.devices.push(Default::default());
        for (container, expected) in [
            (privileged, Devices::IfDescribed),
            (with_device, Devices::IfDescribed),
            (binds("/dev"), Devices::IfDescribed),
            (binds("/dev/dri"), Devices::IfDescribed),
            (binds("/dev/shm"), Devices::WithGpus),
            (binds("/develop"), Devices::WithGpus),
        ] {
            let task = task(1, 1, container);
            assert_eq!(devices(&task, &gpus(1).collect()), Ok(expected), "{:?}", task.spec.container);
        }
    }
}
