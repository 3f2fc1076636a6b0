//! Reasons of stored statuses that have only a text. The only place that reads a reason from a message.

use swarm_types::node::NodeReason;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;

/// Returns the reason in the error text of a task's status.
pub(crate) fn task(err: &str) -> TaskReason {
    match err {
        "node is down" => TaskReason::NodeDown,
        _ if err.contains("bind source path does not exist") => TaskReason::NoBindSource,
        _ if err.starts_with("task: non-zero exit (") => TaskReason::ExitCode,
        _ if err.starts_with("waits for service") => TaskReason::WaitsForService,
        _ => TaskReason::Other,
    }
}

/// Adds the two waits that are stored without a code: the state says whether the allocator or the scheduler has left the error.
pub(crate) fn with_wait(reason: TaskReason, state: Option<TaskState>, err: &str) -> TaskReason {
    match (reason, state) {
        _ if err.is_empty() => reason,
        (TaskReason::Other, Some(TaskState::New)) => TaskReason::WaitsForNetwork,
        (TaskReason::Other, Some(TaskState::Pending)) => TaskReason::WaitsForNode,
        _ => reason,
    }
}

/// Returns the reason in the message of a node's status.
pub(crate) fn node(message: &str) -> NodeReason {
    match message {
        "node said good-bye" => NodeReason::Left,
        "the daemon does not answer, its host does: tasks stay there for now" => NodeReason::DaemonSilent,
        "node was shut down" => NodeReason::ShutDown,
        _ => NodeReason::Other,
    }
}

#[cfg(test)]
mod tests {
    use swarm_types::task::TaskStatus;

    use super::*;
    use crate::v1;

    #[test]
    fn stored_texts_have_their_reasons() {
        let folder = "node w1: invalid mount config for type \"bind\": bind source path does not exist: /srv";
        for (err, reason) in [
            (folder, TaskReason::NoBindSource),
            ("node is down", TaskReason::NodeDown),
            ("task: non-zero exit (137): OOM killed", TaskReason::ExitCode),
            ("waits for service db to run", TaskReason::WaitsForService),
            ("node is drained", TaskReason::Other),
            ("", TaskReason::Other),
        ] {
            assert_eq!(task(err), reason, "{err}");
        }
        assert_eq!(node("node said good-bye"), NodeReason::Left);
        assert_eq!(node("node was shut down"), NodeReason::ShutDown);
        assert_eq!(node("heartbeat failure"), NodeReason::Other);
    }

    #[test]
    fn a_wait_keeps_its_reason_without_a_code_of_its_own() {
        for (state, reason, err) in [
            (TaskState::New, TaskReason::WaitsForNetwork, "no available IPv4 addresses"),
            (TaskState::Pending, TaskReason::WaitsForNode, "no suitable node"),
            (TaskState::Pending, TaskReason::WaitsForData, "no suitable node"),
            (TaskState::Pending, TaskReason::Other, ""),
            (TaskState::Failed, TaskReason::Other, "unhealthy"),
        ] {
            let status = TaskStatus { state, reason, err: err.into(), ..TaskStatus::default() };
            assert_eq!(TaskStatus::try_from(v1::TaskStatus::from(&status)).unwrap(), status);
        }
    }
}
