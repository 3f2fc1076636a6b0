//! Catches panics of the leader's loops outside the core, so that they too raise an alert and cause a handover.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt;

use super::LeaderLine;

/// Runs a loop. If it panics, records it as failed and returns false.
pub(super) async fn survives(line: &LeaderLine, name: &'static str, work: impl Future<Output = ()>) -> bool {
    let has_survived = AssertUnwindSafe(work).catch_unwind().await.is_ok();
    if !has_survived {
        // The panic hook has printed the message.
        tracing::error!(room = name, "control loop failed");
        line.set_panicked(name, true);
    }
    has_survived
}

/// Runs a loop until it returns. After a panic it counts as failed for `pause`, and is then started again.
pub(super) async fn retry<F: Future<Output = ()>>(
    line: &LeaderLine,
    name: &'static str,
    pause: Duration,
    start: impl Fn() -> F,
) {
    while !survives(line, name, Box::pin(start())).await {
        tokio::time::sleep(pause).await;
        line.set_panicked(name, false);
    }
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
