//! Interface to find the leading manager.

use std::time::Duration;

use futures::future::BoxFuture;
use swarm_proto::{LEADER_METADATA, Traffic};
use tonic::Status;
use tonic::transport::Channel;

/// Manager to which calls must be sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// This manager leads.
    Here,
    /// `host:port` of the leader.
    There(String),
    /// There is no leader; contains the reason.
    Nowhere(String),
}

/// Source of information about the leader.
pub trait Leadership: Send + Sync + 'static {
    /// Returns the manager for calls; waits for at most `patience` while there is no leader.
    fn target(&self, patience: Duration) -> BoxFuture<'_, Target>;
    /// Returns when another manager than the one at `addr` leads.
    fn moved_from<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, ()>;
    /// A channel to another manager.
    fn channel(&self, addr: &str, traffic: Traffic) -> Channel;
}

/// Returns the error of a manager that does not lead, for a call that it does not forward.
pub fn not_leader(leader: &str) -> Status {
    let mut status = Status::failed_precondition("this manager is not the leader");
    if let Ok(value) = leader.parse() {
        status.metadata_mut().insert(LEADER_METADATA, value);
    }
    status
}
