//! Backoff: the delay before the next connection attempt.
//!
//! Reads:   the number of failed attempts; a seed.
//! Writes:  nothing but its own counters.
//! Never:   sleeps.
//! Start:   [`Backoff::failed`].

use std::time::Duration;

use swarm_types::id::{IdSource, Seed};

/// Shortest delay before a manager is dialled again.
pub const RECONNECT_MIN: Duration = Duration::from_millis(50);
/// Longest delay before a manager is dialled again: a new leader is found within this time.
pub const RECONNECT_MAX: Duration = Duration::from_secs(2);
/// Number of redirects in a row that are followed without delay. If managers disagree about the leader for
/// longer, each further redirect counts as a failure.
pub const FREE_REDIRECTS: u32 = 3;

/// Duration after which a session counts as successful and resets the backoff. (Two daemons with the same
/// identity end each other's sessions immediately; without this they would do so at full speed.)
pub const CALM: Duration = Duration::from_secs(5);

/// Factor for the time limits of calls to a leader that is known to be slow. It holds only for [`PATIENT_FOR`], because the
/// failure of such a leader is noticed later.
pub const PATIENCE: u32 = 4;
/// Time for which a leader counts as slow after a timeout.
pub const PATIENT_FOR: Duration = Duration::from_secs(30);

/// Returns `min` doubled with each failure after the first, at most `max`.
pub fn doubled(min: Duration, max: Duration, failures: u32) -> Duration {
    min.saturating_mul(1_u32.checked_shl(failures.saturating_sub(1)).unwrap_or(u32::MAX)).min(max)
}

/// State of the backoff between connection attempts.
#[derive(Debug, Clone)]
pub struct Backoff {
    dice: IdSource,
    failures: u32,
    redirects: u32,
}

impl Backoff {
    /// Starts without failures.
    pub fn new(seed: Seed) -> Self {
        Self { dice: IdSource::new(seed), failures: 0, redirects: 0 }
    }

    /// Resets the backoff after a session that lasted for [`CALM`].
    pub fn worked(&mut self) {
        self.failures = 0;
        self.redirects = 0;
    }

    /// Counts a failure and returns the delay before the next attempt. Half of the delay is random, so that
    /// the nodes of a failed manager do not all reconnect at once.
    pub fn failed(&mut self) -> Duration {
        self.failures = self.failures.saturating_add(1);
        let whole = doubled(RECONNECT_MIN, RECONNECT_MAX, self.failures);
        let half = u64::try_from(whole.as_millis()).unwrap_or(u64::MAX) / 2;
        Duration::from_millis(half + self.dice.below(half + 1))
    }

    /// Counts a redirect to another manager: no delay for the first [`FREE_REDIRECTS`], then as after a failure.
    pub fn redirected(&mut self) -> Duration {
        self.redirects = self.redirects.saturating_add(1);
        if self.redirects <= FREE_REDIRECTS { Duration::ZERO } else { self.failed() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grows_to_its_bound_and_starts_again() {
        let mut backoff = Backoff::new(Seed(1));
        for n in 1..40 {
            let whole = doubled(RECONNECT_MIN, RECONNECT_MAX, n);
            let wait = backoff.failed();
            assert!(wait >= whole / 2 && wait <= whole, "{n}: {wait:?} of {whole:?}");
        }
        assert_eq!(doubled(RECONNECT_MIN, RECONNECT_MAX, 40), RECONNECT_MAX);
        backoff.worked();
        assert!(backoff.failed() <= RECONNECT_MIN);
    }

    #[test]
    fn redirects_are_followed_at_once_but_not_for_ever() {
        let mut backoff = Backoff::new(Seed(1));
        for _ in 0..FREE_REDIRECTS {
            assert_eq!(backoff.redirected(), Duration::ZERO);
        }
        assert!(backoff.redirected() > Duration::ZERO);
    }
}
