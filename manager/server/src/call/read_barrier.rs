//! [`ReadBarriers`]: calls that begin together share one read barrier.
//!
//! A barrier is a round of messages to all managers. An answer of Docker's API consists of up to four calls, which would
//! each have a round of their own.

use std::sync::Mutex;

use futures::future::{BoxFuture, FutureExt, Shared};
use swarm_sys::lock;
use tonic::Status;

/// A request that each of its callers drives. Calls of Docker's API run in the tasks of their connections, where a slow
/// client may suspend one.
type Barrier = Shared<BoxFuture<'static, Result<(), Status>>>;

/// The barrier that further calls may share, because it has not been requested yet.
#[derive(Default)]
pub(crate) struct ReadBarriers(Mutex<Option<Barrier>>);

impl ReadBarriers {
    /// Returns the result of a barrier that begins after this call: `request`, or that of another caller.
    /// `request` must do nothing before it is polled.
    pub(crate) async fn wait(
        &self,
        request: impl Future<Output = Result<(), Status>> + Send + 'static,
    ) -> Result<(), Status> {
        let barrier = lock(&self.0).get_or_insert_with(|| request.boxed().shared()).clone();
        // The other calls of the same task arrive meanwhile.
        tokio::task::yield_now().await;
        self.close(&barrier);
        barrier.await
    }

    /// Makes later calls wait for another barrier: this one may miss what is committed before them.
    fn close(&self, barrier: &Barrier) {
        let mut open = lock(&self.0);
        if open.as_ref().is_some_and(|open| open.ptr_eq(barrier)) {
            *open = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::oneshot;
    use tokio::time::timeout;

    use super::*;

    /// Returns a request that fails with this text.
    fn refused(text: &str) -> std::future::Ready<Result<(), Status>> {
        std::future::ready(Err(Status::unavailable(text)))
    }

    #[tokio::test]
    async fn calls_that_begin_together_share_a_barrier_and_its_error() {
        let barriers = ReadBarriers::default();
        let (one, other) = tokio::join!(barriers.wait(refused("first")), barriers.wait(refused("second")));
        assert_eq!([one.unwrap_err().message(), other.unwrap_err().message()], ["first"; 2]);
        barriers.wait(async { Ok(()) }).await.unwrap();
    }

    #[tokio::test]
    async fn a_call_after_the_request_has_a_barrier_of_its_own() {
        let barriers = ReadBarriers::default();
        let ((request, requested), (answer, answered)) = (oneshot::channel(), oneshot::channel());
        let early = barriers.wait(async move {
            request.send(()).unwrap();
            answered.await.unwrap();
            Ok(())
        });
        let late = async {
            requested.await.unwrap();
            answer.send(()).unwrap();
            barriers.wait(refused("later")).await
        };
        let (early, late) = tokio::join!(early, late);
        assert!(early.is_ok());
        assert_eq!(late.unwrap_err().message(), "later");
    }

    #[tokio::test]
    async fn a_suspended_or_cancelled_call_delays_no_other() {
        for is_cancelled in [false, true] {
            let barriers = ReadBarriers::default();
            let mut first = Box::pin(barriers.wait(refused("first")));
            assert!(futures::poll!(&mut first).is_pending());
            let _suspended = (!is_cancelled).then_some(first);
            let other = timeout(Duration::from_secs(20), barriers.wait(refused("second"))).await;
            assert_eq!(other.unwrap().unwrap_err().message(), "first");
        }
    }
}
