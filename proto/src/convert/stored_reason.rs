//! Reasons of stored statuses that have only a text. The only place that reads a reason from a message.

use swarm_types::node::NodeReason;
use swarm_types::task::reason::TaskReason;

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

/// Returns the reason in the message of a node's status.
pub(crate) fn node(message: &str) -> NodeReason {
    match message {
        "node said good-bye" => NodeReason::Left,
        "the daemon does not answer, its host does: tasks stay there for now" => NodeReason::DaemonSilent,
        _ => NodeReason::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert_eq!(node("heartbeat failure"), NodeReason::Other);
    }
}
