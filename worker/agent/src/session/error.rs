//! [`SessionError`]: why a session ended, and what that means for the next one.

use swarm_proto::REMOVED_METADATA;
use tonic::{Code, Status};

use crate::dial::DialError;

/// Reason for the end of a session.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SessionError {
    #[error("dial manager {addr}: {source}")]
    Dial { addr: String, source: DialError },
    #[error("dial manager {0}: timed out")]
    DialTimeout(String),
    #[error("{call} at manager {addr}: {} ({:?})", .status.message(), .status.code())]
    Call { call: &'static str, addr: String, status: Box<Status> },
    #[error("{call} at manager {addr}: timed out")]
    CallTimeout { call: &'static str, addr: String },
    #[error("manager {addr} is not the leader, {leader} is")]
    Redirected { addr: String, leader: String },
    #[error("manager {addr} ended the session: {reason}")]
    Closed { addr: String, reason: String, leader: Option<String> },
    #[error("message from manager {addr}: {problem}")]
    Malformed { addr: String, problem: String },
    #[error("the agent ended the session")]
    Ended,
}

impl SessionError {
    /// Returns the address of the leader, if the manager named another one.
    pub(crate) fn leader(&self) -> Option<&str> {
        match self {
            SessionError::Redirected { leader, .. } => Some(leader),
            SessionError::Closed { leader, .. } => leader.as_deref(),
            SessionError::Dial { source: DialError::Elsewhere(leader), .. } => Some(leader),
            SessionError::Dial { source: DialError::Failed(_), .. }
            | SessionError::DialTimeout(_)
            | SessionError::Call { .. }
            | SessionError::CallTimeout { .. }
            | SessionError::Malformed { .. }
            | SessionError::Ended => None,
        }
    }

    /// True if the manager rejected the content of a message: another attempt would fail as well.
    pub(crate) fn is_refusal(&self) -> bool {
        let is_about_content =
            |status: &Status| matches!(status.code(), Code::ResourceExhausted | Code::InvalidArgument);
        matches!(self, SessionError::Call { status, .. } if is_about_content(status))
    }

    /// True if another machine with this node's identity is connected.
    pub(crate) fn is_duplicate(&self) -> bool {
        matches!(self, SessionError::Call { status, .. } if status.code() == Code::AlreadyExists)
    }

    /// True if the node was removed from the cluster. This is final.
    pub(crate) fn is_removal(&self) -> bool {
        let refusal = |status: &Status| status.metadata().contains_key(REMOVED_METADATA);
        matches!(self, SessionError::Call { status, .. } if refusal(status))
    }
}
