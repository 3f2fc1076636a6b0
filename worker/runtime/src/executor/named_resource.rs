//! Devices of a task's named resources, such as its GPUs.

use std::sync::Arc;

use swarm_types::task::Task;
use swarm_worker_agent::executor::ExecError;
use swarm_worker_core::container::ContainerPlan;

use super::{RuntimeExecutor, blocking};
use crate::cdi;

impl RuntimeExecutor {
    /// Adds the devices that CDI describes for the task's resources to its plan, as if `run --device` had named them.
    pub(super) async fn add_named_resources(
        &self,
        task: &Task,
        plan: &mut ContainerPlan,
    ) -> Result<(), ExecError> {
        for (kind, number) in &task.spec.generic {
            let has_names = self.description.named_resources.iter().any(|one| one.kind == *kind);
            if has_names && (task.names_of(kind).count() as u64) < *number {
                return Err(ExecError::Fatal(format!(
                    "the managers assigned no {kind} by name to the task: upgrade them if they are older than this node"
                )));
            }
        }
        if task.named_resources.is_empty() {
            return Ok(());
        }
        let resources = task.named_resources.clone();
        let names =
            blocking(move || cdi::devices_of(&cdi::FOLDERS, &resources).map_err(ExecError::Fatal)).await?;
        Arc::make_mut(&mut plan.spec).standalone.isolation.cdi_devices.extend(names);
        Ok(())
    }
}
