//! Conversion of errors into gRPC statuses.

use swarm_manager_core::control::{Denied, DeniedKind};
use swarm_manager_raft::node::{ProposeError, ReadError};
use swarm_proto::convert::Malformed;
use swarm_proto::refusal::Refusal;
use tonic::Status;

/// Converts the reason why a user's command was refused.
pub(crate) fn denied(denied: &Denied) -> Status {
    let text = denied.to_string();
    let status = match denied.kind() {
        DeniedKind::NotFound => Status::not_found(text),
        DeniedKind::AlreadyExists => Status::already_exists(text),
        DeniedKind::FailedPrecondition => Status::failed_precondition(text),
        DeniedKind::InvalidArgument => Status::invalid_argument(text),
        DeniedKind::Aborted => Status::aborted(text),
    };
    if matches!(denied, Denied::InUse(_)) { Refusal::InUse.mark(status) } else { status }
}

/// Converts the error for a field that is missing or invalid.
pub(crate) fn malformed(malformed: Malformed) -> Status {
    Status::invalid_argument(malformed.to_string())
}

/// Converts the error of a write that did not reach the log, or whose outcome is unknown.
pub(crate) fn propose(error: &ProposeError) -> Status {
    match error {
        ProposeError::Unknown { .. } => Status::deadline_exceeded(error.to_string()),
        ProposeError::QuorumLost(_) => without_quorum(error),
        _ => Status::unavailable(error.to_string()),
    }
}

/// Converts the error of a read that no leader has confirmed.
pub(crate) fn read(error: &ReadError) -> Status {
    match error {
        ReadError::NoLeader(_) => without_quorum(error),
        ReadError::Stopped => Status::unavailable(error.to_string()),
    }
}

/// Returns the status of a call that fails for lack of a quorum. The gateway removes the advice, which is for `swarmctl`.
///
/// The advice names commands, because one call cannot show whether the others of its command accept `--stale`.
pub(crate) fn without_quorum(cause: impl std::fmt::Display) -> Status {
    Status::unavailable(format!(
        "{cause}; `--stale` lets `node ls`, `service ls`, `ps` and `why` show the last known state"
    ))
}
