//! Step `wait`: waits for the end of a container, and checks its health meanwhile.

use std::sync::Arc;

use swarm_types::id::TaskId;
use swarm_types::task::{Task, TaskSpec};
use swarm_worker_executor::{ExecError, Exit};

use super::{RuntimeExecutor, fatal, temporary};
use crate::container::WaitError;

impl RuntimeExecutor {
    pub(super) async fn wait(&self, task: TaskId) -> Result<Exit, ExecError> {
        // Only a standalone container is still starting here, and no route of a service leads to it.
        let is_reachable = || {
            let spec = TaskSpec { host_ports: self.networks.links(task).ports, ..TaskSpec::default() };
            self.is_reachable(&Task { id: task, spec: Arc::new(spec), ..Task::default() })
        };
        let waited = tokio::select! {
            // A container that has ended, for example one that `start` found unhealthy, is not checked or stopped again.
            biased;
            ended = self.containers.with(task.as_str()).wait(task.as_str()) => ended,
            never = self.health.watch(task, &is_reachable) => match never {},
        };
        let ended = match waited {
            Ok(exit) => {
                Box::pin(self.carry_over(task.as_str())).await?;
                self.volumes.note_end(task.as_str(), exit.finished_at_ms);
                self.images.note_exit(task.as_str(), exit.code);
                Ok(self.exit_with_health(task, &exit))
            }
            Err(e @ (WaitError::NotFound(_) | WaitError::NotStarted(_))) => Err(fatal(e)),
            Err(e @ WaitError::Watch { .. }) => return Err(temporary(e)),
        };
        self.release(task).await;
        ended
    }

    /// Removes the secrets and the network links of an ended task, as its addresses may soon belong to another one.
    /// After a failure, they are removed with the container or at the next start of the daemon.
    pub(super) async fn release(&self, task: TaskId) {
        self.leases.forget(task);
        if let Err(e) = self.data.remove(task.as_str()) {
            tracing::warn!(task.id = %task, error = %e, "secrets of a stopped task cannot be removed yet");
        }
        self.networks.release(task).await;
    }
}
