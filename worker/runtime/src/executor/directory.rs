//! The directories of tasks: a check that they still have their files, and the writes to them.

use std::time::Duration;

use swarm_types::task::Task;
use swarm_types::volume::directory::{is_watched, loss_advice};
use swarm_worker_executor::{ExecError, Missing};
use swarm_worker_shim::record;
use swarm_worker_volume::path_check::PathState;

use super::{RuntimeExecutor, temporary};

/// Time limit for the report on a path that has just responded.
const PATIENCE: Duration = Duration::from_secs(10);

/// Returns the targets of the mounts whose first write the supervisor records.
pub(super) fn watched(task: &Task) -> Vec<String> {
    let mounts = task.spec.container.mounts.iter().filter(|mount| is_watched(mount));
    mounts.map(|mount| mount.target.clone()).collect()
}

impl RuntimeExecutor {
    /// Fails if a directory has lost the files that the managers know of, as when its disk is not mounted.
    pub(super) async fn check_filled(&self, task: &Task) -> Result<(), ExecError> {
        for (path, file_system) in &task.filled_directories {
            // `check_sources` explains these.
            if let PathState::Stale | PathState::Hung =
                self.paths.state(path.as_ref()).await.map_err(temporary)?
            {
                continue;
            }
            let report =
                tokio::time::timeout(PATIENCE, self.paths.survey(path.as_ref())).await.ok().flatten();
            let report = report
                .ok_or_else(|| ExecError::Temporary(format!("bind source path cannot be read: {path}")))?;
            if report.has_lost(*file_system) {
                return Err(ExecError::Missing(Missing::BindSource, loss_advice(path)));
            }
        }
        Ok(())
    }

    /// Returns the targets of the watched mounts through which a container has written.
    pub(super) fn changed_mounts(&self, id: &str) -> Vec<String> {
        record::read(&self.containers.tasks.bundle(id).changed()).ok().flatten().unwrap_or_default()
    }
}
