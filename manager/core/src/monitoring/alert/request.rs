//! Requests to the domains of services in the last minutes, and the share of them that failed.
//!
//! Reads:   the counters of the nodes.
//! Writes:  nothing.
//! Never:   compares the counters of two processes: they begin at zero.
//! Start:   [`Requests::follow`].

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_types::id::NodeId;
use swarm_types::time::Timestamp;

use super::Measured;

/// Time in which requests count, and number of them from which their share of errors means something.
const WITHIN: Duration = Duration::from_secs(120);
const FEWEST: u64 = 100;
/// One error in so many requests is too much.
const ONE_IN: u64 = 20;

/// Requests to the domains of a service.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Answers {
    /// Requests that were answered.
    pub all: u64,
    /// Answers with a status 5xx.
    pub errors: u64,
}

/// Requests in the last minutes.
#[derive(Debug, Clone, Default)]
pub(super) struct Requests {
    /// Newest counters of each node, by the name of the service.
    counters: BTreeMap<NodeId, BTreeMap<String, Answers>>,
    /// New requests to each service, the oldest first.
    recent: BTreeMap<String, Vec<(Timestamp, Answers)>>,
}

impl Requests {
    pub(super) fn follow(&mut self, measured: &Measured, now: Timestamp) {
        for (node, counters) in &measured.requests {
            // Without earlier counters it is not known when these requests were.
            let Some(before) = self.counters.insert(*node, counters.clone()) else { continue };
            for (service, answers) in counters {
                let last = before.get(service).filter(|last| last.all <= answers.all);
                let last = last.copied().unwrap_or_default();
                let (all, errors) = (answers.all - last.all, answers.errors.saturating_sub(last.errors));
                if all > 0 {
                    self.recent.entry(service.clone()).or_default().push((now, Answers { all, errors }));
                }
            }
        }
        self.counters.retain(|node, _| measured.requests.contains_key(node));
        self.recent.retain(|_, answers| {
            answers.retain(|(at, _)| now.since(*at) < WITHIN);
            !answers.is_empty()
        });
    }

    /// Returns a description if too many requests to the service fail.
    pub(super) fn fault(&self, service: &str) -> Option<String> {
        let recent = self.recent.get(service)?.iter();
        let (all, errors) =
            recent.fold((0, 0), |(all, errors), (_, one)| (all + one.all, errors + one.errors));
        let is_fault = all >= FEWEST && errors.saturating_mul(ONE_IN) > all;
        is_fault.then(|| format!("{errors} of {all} requests within 2 min got a 5xx response"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_secs(15);

    /// Follows the counters of one node, given as all requests and errors.
    fn fault(counters: &[(u64, u64)]) -> Option<String> {
        let (mut requests, mut now) = (Requests::default(), Timestamp(1_790_000_000_000));
        for (all, errors) in counters {
            let answers = [("web".to_owned(), Answers { all: *all, errors: *errors })].into();
            let measured = Measured { requests: [("w1".into(), answers)].into(), ..Measured::default() };
            requests.follow(&measured, now);
            now = now.plus(PERIOD);
        }
        requests.fault("web")
    }

    #[test]
    fn more_than_one_in_twenty_of_a_hundred() {
        let text = "6 of 100 requests within 2 min got a 5xx response";
        assert_eq!(fault(&[(500, 300), (550, 303), (600, 306)]).as_deref(), Some(text));
        assert_eq!(fault(&[(500, 300), (600, 305)]), None, "one in twenty");
        assert_eq!(fault(&[(500, 300), (599, 399)]), None, "too few requests");
        assert_eq!(fault(&[(5000, 5000)]), None, "they may be of yesterday");
    }

    #[test]
    fn a_new_process_counts_from_zero() {
        assert!(fault(&[(500, 0), (100, 90)]).unwrap().starts_with("90 of 100 "));
    }

    #[test]
    fn errors_of_earlier_minutes_do_not_count() {
        let mut counters = vec![(0, 0), (1000, 1000)];
        counters.extend([(1000, 1000); 7]);
        assert!(fault(&counters).is_some());
        counters.push((1000, 1000));
        assert_eq!(fault(&counters), None);
    }
}
