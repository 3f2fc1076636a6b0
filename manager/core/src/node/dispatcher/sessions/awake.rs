//! Awake: the time during which this leader could receive messages from its nodes.
//!
//! Reads:   the times of the leader's checks.
//! Writes:  nothing.
//! Never:   counts a time in which the leader was suspended or busy as a silence of the nodes.
//! Start:   [`Awake::look`].

use std::time::Duration;

use swarm_types::time::Timestamp;

/// Delay of a check up to which the leader still counts as awake.
const SLACK: Duration = Duration::from_millis(250);

/// A clock that stops while the leader makes no checks.
#[derive(Debug, Clone, Default)]
pub(super) struct Awake {
    /// Time of the last check; zero if there was none.
    looked: Timestamp,
    missed: Duration,
}

impl Awake {
    pub(super) fn since(now: Timestamp) -> Awake {
        Awake { looked: now, missed: Duration::ZERO }
    }

    /// Records a check, which must happen at least once a `period`. If the last check was earlier, returns true and
    /// leaves out the time since then, because heartbeats of that time may still be unread.
    pub(super) fn look(&mut self, now: Timestamp, period: Duration) -> bool {
        let gap = now.since(self.looked);
        let has_stalled = !self.looked.is_zero() && gap > period.saturating_add(SLACK);
        if has_stalled {
            self.missed = self.missed.saturating_add(gap);
        }
        self.looked = self.looked.max(now);
        has_stalled
    }

    /// Converts a time of the cluster to this clock.
    pub(super) fn counted(&self, at: Timestamp) -> Timestamp {
        at.minus(self.missed)
    }

    /// Converts a time of this clock to the cluster's time, provided that the leader stays awake.
    pub(super) fn at(&self, counted: Timestamp) -> Timestamp {
        counted.plus(self.missed)
    }
}
