//! [`FakeLeases`]: records the leases that the agent stores.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_types::id::TaskId;
use swarm_types::volume::standby::Lease;
use tokio::sync::watch;

use swarm_worker_executor::LeaseService;

/// Leases of a simulated node. Tests set its tasks and its clock; no container depends on them.
#[derive(Default)]
pub struct FakeLeases {
    /// Tasks that need a lease.
    pub tasks: watch::Sender<BTreeSet<TaskId>>,
    /// Time of the clock.
    pub clock: watch::Sender<Duration>,
    /// If set, the next renewal panics.
    pub panics: AtomicBool,
    stored: Mutex<Vec<(Duration, TaskId, Lease)>>,
}

impl FakeLeases {
    /// Returns the stored leases with the times of their requests, oldest first.
    pub fn stored(&self) -> Vec<(Duration, TaskId, Lease)> {
        self.stored.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl LeaseService for FakeLeases {
    fn tasks(&self) -> watch::Receiver<BTreeSet<TaskId>> {
        self.tasks.subscribe()
    }

    fn now(&self) -> Duration {
        assert!(!self.panics.swap(false, Ordering::Relaxed), "the test has requested a panic");
        *self.clock.borrow()
    }

    fn store(&self, requested_at: Duration, leases: Vec<(TaskId, Lease)>) -> BoxFuture<'_, ()> {
        let mut stored = self.stored.lock().unwrap_or_else(PoisonError::into_inner);
        stored.extend(leases.into_iter().map(|(task, lease)| (requested_at, task, lease)));
        Box::pin(std::future::ready(()))
    }
}
