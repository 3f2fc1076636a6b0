//! [`Metrics`]: latencies and counts of one manager's Raft node.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use prometheus::core::Collector;
use prometheus::proto::MetricFamily;
use prometheus::{Histogram, HistogramOpts, IntCounter};

/// Upper bounds in seconds of the buckets of all latencies of a manager.
pub const LATENCY_BUCKETS: [f64; 14] =
    [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

/// [`Metrics::recent_sync`] is the median of the last writes: at least and at most this many, none older than [`RECENT`].
const WRITES: [usize; 2] = [5, 9];
const RECENT: Duration = Duration::from_secs(300);

/// Metrics since the start of the node.
pub struct Metrics {
    pub(super) commit: Histogram,
    pub(super) leader_changes: IntCounter,
    sync: Histogram,
    /// End and duration of the last writes.
    last_syncs: Mutex<VecDeque<(Instant, Duration)>>,
}

impl Default for Metrics {
    fn default() -> Self {
        let latency = |name, help| {
            Histogram::with_opts(HistogramOpts::new(name, help).buckets(LATENCY_BUCKETS.into()))
                .expect("a valid name")
        };
        let leader_changes =
            IntCounter::new("swarm_raft_leader_changes_total", "New leaders seen by this manager.");
        Metrics {
            commit: latency(
                "swarm_raft_commit_duration_seconds",
                "Time from a proposal until the leader has applied it.",
            ),
            leader_changes: leader_changes.expect("a valid name"),
            sync: latency(
                "swarm_raft_fsync_duration_seconds",
                "Time of a write to the Raft log, with its fsync.",
            ),
            last_syncs: Mutex::default(),
        }
    }
}

impl Metrics {
    pub(super) fn record_sync(&self, duration: Duration, now: Instant) {
        self.sync.observe(duration.as_secs_f64());
        let mut last = swarm_sys::lock(&self.last_syncs);
        last.truncate(WRITES[1] - 1);
        last.push_front((now, duration));
    }

    /// Returns the usual duration of a write to the log at present; zero if there were too few to tell.
    pub fn recent_sync(&self, now: Instant) -> Duration {
        let last = swarm_sys::lock(&self.last_syncs);
        let recent = last.iter().filter(|(at, _)| now.duration_since(*at) <= RECENT);
        let mut durations: Vec<Duration> = recent.map(|(_, duration)| *duration).collect();
        durations.sort();
        if durations.len() < WRITES[0] { Duration::ZERO } else { durations[durations.len() / 2] }
    }

    /// Returns the current values.
    pub fn collect(&self) -> Vec<MetricFamily> {
        [self.commit.collect(), self.sync.collect(), self.leader_changes.collect()].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_recent_sync_ignores_outliers_and_old_writes() {
        let (metrics, now) = (Metrics::default(), Instant::now());
        let write = |count, ms| (0..count).for_each(|_| metrics.record_sync(Duration::from_millis(ms), now));
        write(4, 900);
        assert_eq!(metrics.recent_sync(now), Duration::ZERO, "too few");
        write(5, 2);
        assert_eq!(metrics.recent_sync(now).as_millis(), 2);
        write(5, 700);
        assert_eq!(metrics.recent_sync(now + RECENT).as_millis(), 700);
        assert_eq!(metrics.recent_sync(now + RECENT * 2), Duration::ZERO);
    }
}
