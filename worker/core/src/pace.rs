//! Pace: in a large cluster, a node spreads its reconnects and batches its reports, because the leader serves all nodes.
//!
//! Reads:   the spread that the leader has sent; a seed.
//! Writes:  nothing but the time of the next report.
//! Never:   delays anything in a cluster that is not large.
//! Start:   [`Pace::may_report`].

use std::time::Duration;

use swarm_types::id::{IdSource, Seed};
use swarm_types::time::Timestamp;

/// A report waits for the spread divided by this.
const REPORTS_PER_SPREAD: u32 = 10;

/// Delays of one node.
#[derive(Debug, Clone)]
pub(crate) struct Pace {
    pub(crate) spread: Duration,
    dice: IdSource,
    report_at: Option<Timestamp>,
}

impl Pace {
    pub(crate) fn new(seed: Seed) -> Pace {
        Pace { spread: Duration::ZERO, dice: IdSource::new(seed), report_at: None }
    }

    /// Returns the additional delay before a connection attempt.
    pub(crate) fn reconnect_delay(&mut self) -> Duration {
        let millis = u64::try_from(self.spread.as_millis()).unwrap_or(u64::MAX);
        Duration::from_millis(self.dice.below(millis.max(1)))
    }

    /// True if the pending reports are due. `has_any` is only called in a large cluster.
    pub(crate) fn may_report(&mut self, has_any: impl FnOnce() -> bool, now: Timestamp) -> bool {
        let waits = !self.spread.is_zero() && has_any();
        let at = self.report_at.unwrap_or(now.plus(self.spread / REPORTS_PER_SPREAD));
        // A clock that was set back must not delay a report.
        self.report_at = Some(at).filter(|at| waits && *at > now && at.since(now) <= self.spread);
        self.report_at.is_none()
    }

    /// Returns the time at which delayed reports are due.
    pub(crate) fn wake_at(&self) -> Option<Timestamp> {
        self.report_at
    }
}
