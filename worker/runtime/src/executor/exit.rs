//! Results of containers, as the agent reports them.

use swarm_types::id::TaskId;
use swarm_types::task::ContainerStatus;
use swarm_types::time::Timestamp;
use swarm_worker_executor::Exit;

use super::RuntimeExecutor;
use crate::container::{self, Cause};

impl RuntimeExecutor {
    pub(super) fn exit(&self, exit: &container::Exit) -> Exit {
        Exit {
            code: exit.code,
            oom_killed: exit.oom_killed,
            interrupted: self.interruption(exit),
            is_host_shutdown: exit.cause == Cause::HostShutDown,
            killed_after: None,
            health: None,
            at: Timestamp(exit.finished_at_ms),
            changed_mounts: Vec::new(),
        }
    }

    /// Returns the exit together with the last health, as a failed health check may be the reason for the stop.
    pub(super) fn exit_with_health(&self, task: TaskId, exit: &container::Exit) -> Exit {
        let (health, failure) = self.health.last(task);
        let exit = self.exit(exit);
        Exit { health, interrupted: failure.or(exit.interrupted), ..exit }
    }

    /// Returns a message for the user if a container's program did not end by itself.
    pub(super) fn interruption(&self, exit: &container::Exit) -> Option<String> {
        let node = &self.settings.hostname;
        match exit.cause {
            Cause::HostShutDown => Some(format!("node {node} was shut down")),
            Cause::NodeStopped => Some(format!("node {node} lost power or rebooted while this task ran")),
            Cause::SupervisorLost => {
                Some(format!("swarmd-shim, the parent of this task's program, was killed on node {node}"))
            }
            Cause::LeaseEnded => exit.error.clone(),
            Cause::Unrecorded | Cause::Other | Cause::NotFound | Cause::NotPermitted => None,
        }
    }
}

/// Returns the status of a container; `pid` 0 if its program does not run.
pub(super) fn status(id: &str, pid: i32) -> ContainerStatus {
    ContainerStatus {
        container_id: id.to_owned(),
        pid: u32::try_from(pid).unwrap_or(0),
        ..ContainerStatus::default()
    }
}
