//! Close: a session that the leader ends, with the reason that its agent gets.
//!
//! Reads:   nothing.
//! Writes:  nothing.
//! Never:   decides that a session ends.
//! Start:   [`Close`].

use swarm_types::id::{NodeId, SessionId};

/// A session that the leader closes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Close {
    /// Node of the session.
    pub node: NodeId,
    /// Id of the session.
    pub session: SessionId,
    /// Reason for closing it.
    pub reason: CloseReason,
}

/// Reason why the leader closes a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CloseReason {
    /// The node has registered again: this session belongs to an old agent.
    Replaced,
    /// The node does not belong to the cluster (any more).
    NodeRemoved,
    /// The session does not exist: the agent must register again.
    UnknownSession,
    /// The node was silent for too long: the agent must register again.
    Silent,
    /// The node is below the cluster version.
    TooOld,
}
