//! A task, as far as the progress of its service depends on it.

use std::sync::Arc;

use swarm_proto::v1;
use swarm_types::task::TaskSpec;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use super::SlotKey;
use super::trouble::BadExit;

/// Last report about a task.
#[derive(Debug, Clone, Default)]
pub(super) struct Seen {
    pub(super) slot: SlotKey,
    pub(super) created: (u64, u64),
    pub(super) wanted: bool,
    pub(super) state: TaskState,
    pub(super) err: String,
    /// End of the task's program, if it has failed.
    pub(super) exit: Option<BadExit>,
    /// True if the task starts once another service is ready.
    pub(super) waits_for_service: bool,
    /// Number of failed attempts of the node to prepare the task.
    pub(super) failed_tries: usize,
    pub(super) spec_version: u64,
    pub(super) release_number: u64,
    pub(super) spec: Option<Arc<TaskSpec>>,
    pub(super) restarts: u64,
    pub(super) node: String,
    /// Time at which the task began to run, by the leader's clock.
    pub(super) running_since: Timestamp,
}

impl From<v1::Task> for Seen {
    fn from(task: v1::Task) -> Self {
        let status = task.status.unwrap_or_default();
        let meta = task.meta.unwrap_or_default();
        let reason = status.task_reason();
        let container = status.container.filter(|_| reason == TaskReason::ExitCode);
        Seen {
            slot: (task.slot, if task.slot == 0 { task.node_id.clone() } else { String::new() }),
            created: (meta.created_at_ms, meta.version),
            wanted: task.desired_state <= TaskState::Running.number(),
            state: TaskState::from_number(status.state).unwrap_or_default(),
            err: status.err,
            exit: container.map(|c| BadExit { code: c.exit_code, oom_killed: c.oom_killed }),
            waits_for_service: reason == TaskReason::WaitsForService,
            failed_tries: 0,
            spec_version: task.spec_version,
            release_number: task.release_number,
            // A spec that cannot be read comes from a newer version, so it differs from the current one.
            spec: task.spec.and_then(|spec| spec.try_into().ok()).map(Arc::new),
            restarts: task.attempt_count,
            node: task.node_id,
            running_since: Timestamp(status.running_since_ms),
        }
    }
}
