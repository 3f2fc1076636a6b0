//! [`ReadBarriers`]: calls that begin together share one read barrier.
//!
//! A barrier is a round of messages to all managers. An answer of Docker's API consists of up to four calls, which would
//! each have a round of their own.

use std::sync::{Arc, Mutex};

use swarm_sys::lock;
use tokio::sync::OnceCell;
use tonic::Status;

type Barrier = Arc<OnceCell<Result<(), Status>>>;

/// The barrier that further calls may share, because it has not been requested yet.
#[derive(Default)]
pub(crate) struct ReadBarriers(Mutex<Option<Barrier>>);

impl ReadBarriers {
    /// Returns the result of a barrier that begins after this call: `request`, or that of another caller.
    pub(crate) async fn wait(&self, request: impl Future<Output = Result<(), Status>>) -> Result<(), Status> {
        let barrier = Arc::clone(lock(&self.0).get_or_insert_default());
        let requested = async {
            // The other calls of the same task arrive meanwhile.
            tokio::task::yield_now().await;
            self.close(&barrier);
            request.await
        };
        let result = barrier.get_or_init(|| requested).await;
        result.clone()
    }

    /// Makes later calls wait for another barrier: this one may miss what is committed before them.
    fn close(&self, barrier: &Barrier) {
        let mut open = lock(&self.0);
        if open.as_ref().is_some_and(|open| Arc::ptr_eq(open, barrier)) {
            *open = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::sync::Notify;

    use super::*;

    #[tokio::test]
    async fn calls_that_begin_together_share_a_barrier_and_its_error() {
        let (barriers, rounds) = (ReadBarriers::default(), AtomicUsize::new(0));
        let refused = || async {
            rounds.fetch_add(1, Ordering::Relaxed);
            Err::<(), Status>(Status::unavailable("no leader"))
        };
        let (one, other) = tokio::join!(barriers.wait(refused()), barriers.wait(refused()));
        assert_eq!([one.unwrap_err().message(), other.unwrap_err().message()], ["no leader"; 2]);
        assert_eq!(rounds.load(Ordering::Relaxed), 1);
        barriers.wait(async { Ok(()) }).await.unwrap();
    }

    #[tokio::test]
    async fn a_call_after_the_request_has_a_barrier_of_its_own() {
        let (barriers, requested, answered) = (ReadBarriers::default(), Notify::new(), Notify::new());
        let early = barriers.wait(async {
            requested.notify_one();
            answered.notified().await;
            Ok(())
        });
        let late = async {
            requested.notified().await;
            answered.notify_one();
            barriers.wait(async { Err(Status::unavailable("later")) }).await
        };
        let (early, late) = tokio::join!(early, late);
        assert!(early.is_ok());
        assert_eq!(late.unwrap_err().message(), "later");
    }

    #[tokio::test]
    async fn a_cancelled_call_leaves_the_barrier_to_the_others() {
        let barriers = ReadBarriers::default();
        let mut cancelled = Box::pin(barriers.wait(pending()));
        let mut other = Box::pin(barriers.wait(async { Ok(()) }));
        assert!(futures::poll!(&mut cancelled).is_pending() && futures::poll!(&mut other).is_pending());
        drop(cancelled);
        other.await.unwrap();
    }
}
