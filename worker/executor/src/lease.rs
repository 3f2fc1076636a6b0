//! [`LeaseService`]: the leases of containers whose volumes have standby copies.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_types::id::TaskId;
use swarm_types::volume::standby::Lease;
use tokio::sync::watch;

/// Leases of the containers on this node. The runtime enforces them, and the agent renews them.
pub trait LeaseService: Send + Sync {
    /// Returns the tasks that wait for a lease or run with a limited one, and the changes.
    fn tasks(&self) -> watch::Receiver<BTreeSet<TaskId>>;

    /// Returns the time of the clock by which leases end. It goes on while the machine is suspended.
    fn now(&self) -> Duration;

    /// Stores the answers to a request that was sent after `requested_at`, a time of [`LeaseService::now`]. No answer
    /// shortens a lease, but a refusal ends it.
    fn store(&self, requested_at: Duration, leases: Vec<(TaskId, Lease)>) -> BoxFuture<'_, ()>;
}
