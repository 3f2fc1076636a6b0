//! Devices of a task's named resources, such as its GPUs.

use std::path::Path;

use swarm_types::container::{ContainerSpec, MountKind};
use swarm_types::task::Task;
use swarm_worker_executor::{ExecError, Missing};

use super::{RuntimeExecutor, blocking};
use crate::cdi::{self, NoDevice};

impl RuntimeExecutor {
    /// Returns the devices that CDI describes for the task's resources, by the names that `run --device` has for them.
    pub(super) async fn devices_of_resources(&self, task: &Task) -> Result<Vec<String>, ExecError> {
        for (kind, number) in &task.spec.generic {
            let has_names = self.description.named_resources.iter().any(|one| one.kind == *kind);
            if has_names && (task.names_of(kind).count() as u64) < *number {
                return Err(ExecError::Fatal(format!(
                    "the managers assigned no {kind} by name to the task: upgrade them if they are older than this node"
                )));
            }
        }
        if task.named_resources.is_empty() {
            return Ok(Vec::new());
        }
        let (resources, needs_gpus) = (task.named_resources.clone(), !has_own_devices(&task.spec.container));
        let error = |why| match why {
            NoDevice::NotYet(why) => ExecError::Missing(Missing::Gpu, format!("waiting for its GPU: {why}")),
            NoDevice::Wrong(why) => ExecError::Fatal(why),
        };
        blocking(move || cdi::devices_of(&cdi::FOLDERS, &resources, needs_gpus).map_err(error)).await
    }
}

/// True if a container can reach a GPU without CDI. It may use the name of its resource only to choose one.
fn has_own_devices(container: &ContainerSpec) -> bool {
    let mut binds = container.mounts.iter().filter(|mount| matches!(mount.kind, MountKind::Bind { .. }));
    container.privileges.privileged
        || !container.privileges.devices.is_empty()
        || binds.any(|mount| Path::new(&mount.source).starts_with("/dev") && mount.source != "/dev/shm")
}
