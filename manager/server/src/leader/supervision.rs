//! Catches panics of the leader's loops outside the core, so that they too raise an alert and cause a handover.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::LeaderLine;
use crate::shared::Shared;

/// Time for which a task counts as failed after a panic.
const RETRY_PANICKED: Duration = Duration::from_secs(60);

/// Async tasks of the leader, which end when this is dropped. Unlike a `JoinSet`, it cannot lose a panic.
pub(super) struct Supervised {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
}

impl Supervised {
    pub(super) fn new(shared: &Arc<Shared>) -> Supervised {
        Supervised { shared: shared.clone(), tasks: JoinSet::new() }
    }

    /// Starts a loop, and starts it again after each panic.
    pub(super) fn spawn_loop<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        name: &'static str,
        start: impl Fn(Arc<Shared>) -> F + Send + Sync + 'static,
    ) {
        let shared = self.shared.clone();
        self.tasks.spawn(async move {
            retry(&shared.leader, name, RETRY_PANICKED, || start(shared.clone())).await;
        });
    }

    /// Starts work that must not be repeated without a new decision.
    pub(super) fn spawn_once(&mut self, name: &'static str, work: impl Future<Output = ()> + Send + 'static) {
        while self.tasks.try_join_next().is_some() {}
        let (shared, work) = (self.shared.clone(), Box::pin(work));
        self.tasks.spawn(async move {
            let _has_survived = attempt(&shared.leader, name, RETRY_PANICKED, work).await;
        });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    /// Waits until a task has ended; `None` if there is no task.
    pub(super) async fn join_next(&mut self) -> Option<()> {
        self.tasks.join_next().await.map(drop)
    }
}

/// Runs a loop of any manager until `stop`, and starts it again after each panic.
pub(crate) fn supervise<F, S>(
    shared: &Arc<Shared>,
    name: &'static str,
    stop: &CancellationToken,
    start: S,
) -> impl Future<Output = ()> + use<F, S>
where
    F: Future<Output = ()>,
    S: Fn(Arc<Shared>, CancellationToken) -> F,
{
    let (shared, stop) = (shared.clone(), stop.clone());
    async move {
        while !survives(&shared.leader, name, Box::pin(start(shared.clone(), stop.clone()))).await {
            if stop.run_until_cancelled(tokio::time::sleep(RETRY_PANICKED)).await.is_none() {
                return;
            }
            shared.leader.set_panicked(name, false);
        }
    }
}

/// Runs a loop. If it panics, records it as failed and returns false.
pub(super) async fn survives(line: &LeaderLine, name: &'static str, work: impl Future<Output = ()>) -> bool {
    let has_survived = AssertUnwindSafe(work).catch_unwind().await.is_ok();
    if !has_survived {
        // The panic hook has printed the message.
        tracing::error!(control_loop.name = name, "control loop failed");
        line.set_panicked(name, true);
    }
    has_survived
}

/// Runs `work` once. After a panic it counts as failed for `pause`, and false is returned then.
async fn attempt(
    line: &LeaderLine,
    name: &'static str,
    pause: Duration,
    work: impl Future<Output = ()>,
) -> bool {
    let has_survived = survives(line, name, work).await;
    if !has_survived {
        tokio::time::sleep(pause).await;
        line.set_panicked(name, false);
    }
    has_survived
}

/// Repeats [`attempt`] until the loop returns without a panic.
async fn retry<F: Future<Output = ()>>(
    line: &LeaderLine,
    name: &'static str,
    pause: Duration,
    start: impl Fn() -> F,
) {
    while !attempt(line, name, pause, Box::pin(start())).await {}
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn a_loop_that_panics_counts_as_failed_until_it_is_started_again() {
        let (line, starts) = (LeaderLine::default(), &Cell::new(0));
        let start = || async move {
            starts.set(starts.get() + 1);
            assert!(starts.get() > 1, "the first run panics");
        };
        line.set_failed_loops(vec!["scheduler".into()]);
        let mut running = Box::pin(retry(&line, "failover", Duration::from_millis(200), start));
        assert!(running.as_mut().now_or_never().is_none());
        assert_eq!(line.failed_loops().unwrap(), ["scheduler", "failover"]);
        running.await;
        assert_eq!((starts.get(), line.failed_loops().unwrap()), (2, vec!["scheduler".to_owned()]));

        assert!(!survives(&line, "dispatcher", async { panic!("a bug") }).await);
        line.close();
        assert_eq!(line.failed_loops(), None, "the next term starts without failures");
    }
}
