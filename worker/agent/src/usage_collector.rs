//! [`Collector`]: turns readings of counters into what was used in each minute.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_types::id::TaskId;
use swarm_types::time::Timestamp;

use swarm_worker_executor::usage::{Counters, Minute, Series, Used};

/// Length of a minute. Readings come a little early or late.
const MINUTE: Duration = Duration::from_secs(55);

/// The counters of a series at one time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reading {
    /// The series.
    pub series: Series,
    /// Time at which its counters began.
    pub started: Timestamp,
    /// Counters of the series.
    pub counters: Counters,
}

/// Collects readings until a minute is complete.
#[derive(Debug, Default)]
pub struct Collector {
    last: BTreeMap<TaskId, Counters>,
    last_at: Timestamp,
    began: Timestamp,
    used: BTreeMap<Series, Used>,
}

impl Collector {
    /// Adds the readings of one time. Returns the minute if it is complete.
    pub fn add(&mut self, now: Timestamp, readings: Vec<Reading>) -> Option<Minute> {
        let is_first = self.last_at.is_zero();
        let before = std::mem::take(&mut self.last);
        for Reading { series, started, counters } in readings {
            let earlier = match before.get(&series.task) {
                Some(earlier) => *earlier,
                None if !is_first && started >= self.last_at => Counters::default(),
                // It ran before, and it is not known when it used what it has counted.
                None => counters,
            };
            self.last.insert(series.task, counters);
            self.used.entry(series).or_default().add(&counters.since(&earlier));
        }
        if is_first {
            self.began = now;
        }
        self.last_at = now;
        if now.since(self.began) < MINUTE && now >= self.began {
            return None;
        }
        // The length is not known if the clock was set back.
        let length = if now > self.began { now.since(self.began) } else { MINUTE };
        self.began = now;
        let length_ms = u64::try_from(length.as_millis()).unwrap_or(u64::MAX);
        Some(Minute { at: now, length_ms, used: std::mem::take(&mut self.used).into_iter().collect() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reading(id: &str, started_s: u64, cpu_ms: u64, memory_bytes: u64) -> Reading {
        let series = Series { task: id.into(), ..Series::default() };
        let counters = Counters { cpu_ns: cpu_ms * 1_000_000, memory_bytes, ..Counters::default() };
        Reading { series, started: Timestamp(started_s * 1000), counters }
    }

    fn add(collector: &mut Collector, at_s: u64, readings: Vec<Reading>) -> Option<Vec<(String, u64, u64)>> {
        let minute = collector.add(Timestamp(at_s * 1000), readings)?;
        Some(
            minute
                .used
                .iter()
                .map(|(s, used)| (s.task.to_string(), used.cpu_ms, used.memory_bytes))
                .collect(),
        )
    }

    #[test]
    fn a_minute_has_what_was_used_in_it() {
        let mut all = Collector::default();
        // An earlier daemon saw most of what `old` has used.
        assert_eq!(add(&mut all, 100, vec![reading("old", 1, 5000, 10)]), None);
        assert_eq!(add(&mut all, 115, vec![reading("old", 1, 5100, 90), reading("new", 110, 30, 1)]), None);
        assert_eq!(add(&mut all, 130, vec![reading("old", 1, 5200, 20)]), None, "`new` has ended");
        assert_eq!(add(&mut all, 145, vec![reading("old", 140, 50, 20)]), None, "`old` has restarted");
        let minute = add(&mut all, 160, vec![reading("old", 140, 60, 20)]);
        assert_eq!(minute, Some(vec![("new".into(), 30, 1), ("old".into(), 260, 90)]));
        assert_eq!(add(&mut all, 175, vec![]), None);
    }

    #[test]
    fn a_clock_that_jumps_ends_the_minute() {
        let mut all = Collector::default();
        assert_eq!(add(&mut all, 1000, vec![reading("a", 1, 1, 1)]), None);
        assert!(add(&mut all, 10, vec![reading("a", 1, 5, 1)]).is_some());
        assert_eq!(add(&mut all, 25, vec![reading("a", 1, 6, 1)]), None);
        assert_eq!(add(&mut all, 90_000, vec![reading("a", 1, 9, 1)]), Some(vec![("a".into(), 4, 1)]));
    }
}
