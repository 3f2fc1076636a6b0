//! [`WorkCounter`]: number and duration of the daemon's operations, for metrics.

use std::sync::Mutex;

use swarm_sys::lock;
use swarm_worker_executor::task_access::{OperationCount, Work};
use tokio::time::Instant;

/// Operation that is counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    /// A container is created.
    Create,
    /// The program of a container is started.
    Start,
    /// A container is removed.
    Delete,
    /// A container is connected to its networks.
    Attach,
    /// The connections of a container are removed.
    Detach,
}

/// Docker's names of the operations on containers.
const CONTAINERS: [(Operation, &str); 3] =
    [(Operation::Create, "create"), (Operation::Start, "start"), (Operation::Delete, "delete")];
/// Docker's names of the operations on networks.
const NETWORKS: [(Operation, &str); 2] = [(Operation::Attach, "allocate"), (Operation::Detach, "release")];

/// Counts operations. All counters exist from the start, because a rate needs a first value.
pub(super) struct WorkCounter(Mutex<Work>);

impl Default for WorkCounter {
    fn default() -> Self {
        let names = |all: &[(Operation, &'static str)]| {
            all.iter().map(|(_, name)| OperationCount { name, ..OperationCount::default() }).collect()
        };
        let (containers, networks) = (names(&CONTAINERS), names(&NETWORKS));
        WorkCounter(Mutex::new(Work { containers, networks, ..Work::default() }))
    }
}

impl WorkCounter {
    /// Runs an operation, and counts it if it succeeds.
    pub(super) async fn time<T, E>(
        &self,
        operation: Operation,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let began = Instant::now();
        let done = work.await?;
        let mut counts = lock(&self.0);
        let place = |all: &[(Operation, &str)]| all.iter().position(|(one, _)| *one == operation);
        let count = match (place(&CONTAINERS), place(&NETWORKS)) {
            (Some(place), _) => counts.containers.get_mut(place),
            (None, Some(place)) => counts.networks.get_mut(place),
            (None, None) => None,
        };
        if let Some(count) = count {
            count.count += 1;
            count.total += began.elapsed();
        }
        Ok(done)
    }

    /// Counts a health check.
    pub(super) fn checked(&self, is_healthy: bool) {
        let mut counts = lock(&self.0);
        counts.health_checks += 1;
        counts.failed_health_checks += u64::from(!is_healthy);
    }

    /// Returns all counters.
    pub(super) fn get(&self) -> Work {
        lock(&self.0).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_successful_operations_count() {
        let counter = WorkCounter::default();
        for result in [Ok(()), Err("no"), Ok(())] {
            assert_eq!(counter.time(Operation::Start, async { result }).await, result);
            assert_eq!(counter.time(Operation::Detach, async { result }).await, result);
        }
        counter.checked(true);
        counter.checked(false);
        let work = counter.get();
        let counts = |all: &[OperationCount]| all.iter().map(|one| (one.name, one.count)).collect::<Vec<_>>();
        assert_eq!(counts(&work.containers), [("create", 0), ("start", 2), ("delete", 0)]);
        assert_eq!(counts(&work.networks), [("allocate", 0), ("release", 2)]);
        assert_eq!((work.health_checks, work.failed_health_checks), (2, 1));
    }
}
