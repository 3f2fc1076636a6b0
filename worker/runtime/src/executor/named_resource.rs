//! Devices of a task's named resources, such as its GPUs.

use swarm_types::task::Task;
use swarm_worker_core::named_resource::{Devices, devices};
use swarm_worker_executor::{ExecError, Missing};

use super::{RuntimeExecutor, blocking, fatal};
use crate::cdi::{self, NoDevice};

impl RuntimeExecutor {
    /// Returns the devices that CDI describes for the task's resources, by the names that `run --device` has for them.
    pub(super) async fn devices_of_resources(&self, task: &Task) -> Result<Vec<String>, ExecError> {
        let needs_gpus = match devices(task, &self.description.named_resources).map_err(fatal)? {
            Devices::None => return Ok(Vec::new()),
            Devices::IfDescribed => false,
            Devices::WithGpus => true,
        };
        let resources = task.named_resources.clone();
        let error = |why| match why {
            NoDevice::NotYet(why) => ExecError::Missing(Missing::Gpu, format!("waiting for its GPU: {why}")),
            NoDevice::Wrong(why) => ExecError::Fatal(why),
        };
        blocking(move || cdi::devices_of(&cdi::FOLDERS, &resources, needs_gpus).map_err(error)).await
    }
}
