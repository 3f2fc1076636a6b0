//! Log delivery: when a log driver sends its next batch, reports its collector, and gives up.
//!
//! Reads:   the results of the attempts to send a container's lines.
//! Writes:  nothing but its own counter.
//! Never:   sleeps; gives up a batch while its container exists.
//! Start:   [`Delivery::pause_after`].

use std::time::Duration;

use crate::backoff::doubled;

/// Time after the removal of a container from which its remaining lines are dropped.
pub const AFTER_REMOVAL: Duration = Duration::from_secs(30);
/// Time after which a collector that does not accept a batch is reported.
pub const STALLED: Duration = Duration::from_secs(10);

/// Pause after the first failure.
const RETRY_MIN: Duration = Duration::from_millis(250);
/// Longest pause after a failure.
const RETRY_MAX: Duration = Duration::from_secs(5);
/// Pause after a batch that is not full, so that a busy container causes few large batches.
const GATHER: Duration = Duration::from_millis(5);

/// Result of an attempt to send a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Attempt {
    /// The collector has accepted a full batch, so more lines may be waiting.
    SentFull,
    /// The collector has accepted all lines so far.
    SentAll,
    /// The log cannot be read, or the collector cannot be reached. The batch is repeated on a new connection.
    Failed,
}

/// Delivery of one container's lines.
#[derive(Debug, Clone, Default)]
pub struct Delivery {
    /// Number of failures since the last accepted batch. A connection alone does not reset it: a proxy accepts one even if
    /// its collector is down.
    failures: u32,
}

impl Delivery {
    /// Records an attempt, and returns the pause before the next one.
    pub fn pause_after(&mut self, attempt: Attempt) -> Duration {
        self.failures = if attempt == Attempt::Failed { self.failures.saturating_add(1) } else { 0 };
        match attempt {
            Attempt::SentFull => Duration::ZERO,
            Attempt::SentAll => GATHER,
            Attempt::Failed => doubled(RETRY_MIN, RETRY_MAX, self.failures),
        }
    }
}

#[cfg(test)]
mod tests {
    use Attempt::{Failed, SentAll, SentFull};

    use super::*;

    #[test]
    fn the_pause_doubles_with_each_failure_until_a_batch_is_accepted() {
        let table: [(&[Attempt], &[u128]); 4] = [
            (&[SentFull, SentAll], &[0, 5]),
            (&[Failed; 7], &[250, 500, 1000, 2000, 4000, 5000, 5000]),
            (&[Failed, Failed, SentAll, Failed], &[250, 500, 5, 250]),
            (&[Failed, Failed, SentFull, Failed], &[250, 500, 0, 250]),
        ];
        for (attempts, expected) in table {
            let mut delivery = Delivery::default();
            let pauses: Vec<u128> =
                attempts.iter().map(|one| delivery.pause_after(*one).as_millis()).collect();
            assert_eq!(pauses, expected, "{attempts:?}");
        }
    }
}
