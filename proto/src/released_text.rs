//! Reasons in the texts of released versions, which send them in no other form.
//!
//! The only place that reads a reason from the text of a message. It is for programs and stored data of releases up to 0.5.0:
//! newer messages have the reason as a value. A text may change, but these releases then miss its reason.

use swarm_types::network::set::ClosedTarget;
use swarm_types::node::NodeReason;
use swarm_types::task::reason::TaskReason;
use tonic::Code;

use crate::refusal::Refusal;
use crate::v1::ImageFailure;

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

/// Returns the reason in the message of a refused call.
pub(crate) fn refusal(code: Code, message: &str) -> Option<Refusal> {
    match code {
        Code::Unavailable if message.starts_with("the cluster has no leader") => Some(Refusal::NoLeader),
        Code::FailedPrecondition if message.starts_with("This node is not a swarm manager") => {
            Some(Refusal::NotAManager)
        }
        Code::FailedPrecondition if message.contains(" is in use by ") => Some(Refusal::InUse),
        // Managers refuse a call that they do not have as they do one that is only for nodes.
        Code::PermissionDenied
            if message.starts_with("role manager is not allowed to call")
                || message.ends_with(" is not for users") =>
        {
            Some(Refusal::UnknownCall)
        }
        _ => (image(message) == ImageFailure::NoSuchImage).then_some(Refusal::NoSuchImage),
    }
}

/// Returns the reason in the error of a node's work on an image.
pub(crate) fn image(error: &str) -> ImageFailure {
    match error {
        "" => ImageFailure::Unspecified,
        "the node is down" => ImageFailure::NodeDown,
        _ if error.starts_with("No such image") => ImageFailure::NoSuchImage,
        _ => ImageFailure::Other,
    }
}

/// True for the error in the `Info` response of a node that was removed.
pub(crate) fn is_removed(error: &str) -> bool {
    error.starts_with("this node was removed from the swarm:")
}

/// Returns the task in the text of a network problem, if it does not listen on a target port.
pub(crate) fn closed_target(text: &str) -> Option<ClosedTarget> {
    let (_, rest) = text.strip_prefix("leads to ")?.split_once(" of ")?;
    let (task, why) = rest.split_once(", ")?;
    let open_port = || why.split_once("; it listens on ")?.1.split_once(':')?.0.parse().ok();
    Some(ClosedTarget { task: task.to_owned(), open_port: open_port() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_closed_target_is_read_from_the_text_only_without_the_field() {
        use swarm_types::network::set::NetworkProblem;

        let closed = |open_port| ClosedTarget { task: "web.1".into(), open_port };
        for (text, target) in [
            (
                "leads to 80 of web.1, where nothing listens; it listens on 81: publish that port",
                Some(closed(Some(81))),
            ),
            (
                "leads to 80 of web.1, where nothing listens; it listens on 81, 82: publish that port",
                Some(closed(None)),
            ),
            ("is held by nginx", None),
        ] {
            let released = crate::v1::NetworkProblem { text: text.into(), ..Default::default() };
            assert_eq!(NetworkProblem::from(released).target, target, "{text}");
            let current = NetworkProblem { subject: String::new(), text: "any words".into(), target };
            assert_eq!(NetworkProblem::from(crate::v1::NetworkProblem::from(&current)), current);
        }
    }

    /// The texts as the released versions write them.
    #[test]
    fn released_texts_have_their_reasons() {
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
        for text in [
            "role manager is not allowed to call /swarm.v1.Control/A",
            "/swarm.v1.Control/A is not for users",
        ] {
            assert_eq!(refusal(Code::PermissionDenied, text), Some(Refusal::UnknownCall));
        }
        assert_eq!(node("node said good-bye"), NodeReason::Left);
        assert_eq!(node("heartbeat failure"), NodeReason::Other);
    }
}
