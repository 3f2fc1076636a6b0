//! Lines in the daemon's log about the errors of tasks.

use swarm_types::id::TaskId;
use swarm_types::task::TaskStatus;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use tracing::info;

pub(super) fn write(task: &TaskId, status: &TaskStatus) {
    if let Some(message) = message(status) {
        info!(task.id = %task, state = %status.state, error = status.err, "{message}");
    }
}

/// Returns the message for a status; `None` if it is not worth a line.
fn message(status: &TaskStatus) -> Option<&'static str> {
    let is_routine = status.reason == TaskReason::WaitsForVolume || status.state == TaskState::Shutdown;
    if status.err.is_empty() || is_routine {
        return None;
    }
    // Until a task ends, its error says what it waits for or what is retried, such as "not healthy yet".
    Some(if status.state.is_terminal() { "task failed" } else { "task cannot proceed yet" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_task_that_has_ended_is_logged_as_failed() {
        let status = |state, err: &str| TaskStatus { state, err: err.into(), ..TaskStatus::default() };
        for state in [TaskState::Failed, TaskState::Rejected] {
            assert_eq!(message(&status(state, "unhealthy")), Some("task failed"));
        }
        for state in [TaskState::Preparing, TaskState::Starting] {
            assert_eq!(message(&status(state, "not healthy yet")), Some("task cannot proceed yet"));
        }
        assert_eq!(message(&status(TaskState::Running, "")), None);
        assert_eq!(message(&status(TaskState::Shutdown, "killed")), None);
        let waits = TaskStatus { reason: TaskReason::WaitsForVolume, ..status(TaskState::Ready, "in use") };
        assert_eq!(message(&waits), None);
    }
}
