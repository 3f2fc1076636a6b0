//! Warnings that are true during a fault, and fail the soak test at any other time.

use std::ops::RangeInclusive;
use std::time::Duration;

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Parts of warnings about a node that cannot be reached.
const OF_FAULTS: [&str; 2] = ["/udp is not responding", "the connection to the node was lost"];
/// A tunnel repeats its handshake after 5 s, and reports the peer as silent until then.
const AFTERMATH: Duration = Duration::from_secs(10);

/// The times of the faults, each with its aftermath.
#[derive(Default)]
pub(super) struct FaultTimes(Vec<RangeInclusive<OffsetDateTime>>);

impl FaultTimes {
    /// Runs a fault, including its repair.
    pub(super) fn record(&mut self, fault: impl FnOnce()) {
        let began = OffsetDateTime::now_utc();
        fault();
        self.add(began, OffsetDateTime::now_utc());
    }

    fn add(&mut self, began: OffsetDateTime, ended: OffsetDateTime) {
        self.0.push(began..=ended + AFTERMATH);
    }

    /// True if a fault explains this line of a daemon's log.
    pub(super) fn explain(&self, line: &str) -> bool {
        let logged = line.split_whitespace().find_map(|word| OffsetDateTime::parse(word, &Rfc3339).ok());
        let is_in_fault = logged.is_some_and(|at| self.0.iter().any(|fault| fault.contains(&at)));
        is_in_fault && OF_FAULTS.iter().any(|part| line.contains(part))
    }
}

#[test]
fn a_fault_explains_only_its_own_warnings_at_its_own_time() {
    use time::macros::datetime;

    let mut faults = FaultTimes::default();
    faults.add(datetime!(2027-01-08 21:14:05 UTC), datetime!(2027-01-08 21:14:17 UTC));
    let explain = |at: &str, text: &str| faults.explain(&format!("m3: 2027-01-08T{at}.026614Z  WARN {text}"));
    let silent = "172.28.1.12:4790/udp is not responding";
    assert!(explain("21:14:10", silent) && explain("21:14:21", silent));
    assert!(!explain("21:14:04", silent) && !explain("21:14:28", silent));
    assert!(!explain("21:14:10", "backup of a volume is damaged"));
    assert!(!faults.explain(silent));
}
