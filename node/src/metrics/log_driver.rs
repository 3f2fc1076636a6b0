//! Lines that log drivers have sent to their collectors.

use swarm_worker_executor::CollectorState;

use super::exposition::{Kind, Labels, Page};

pub(super) fn add(page: &mut Page, collectors: &[CollectorState]) {
    let mut add = |name, kind, help, value: fn(&CollectorState) -> u64| {
        let mut family = page.family(name, kind, help);
        for one in collectors {
            family.add(&Labels::of(&[("driver", &one.driver), ("address", &one.address)]), value(one));
        }
    };
    add("swarm_log_sent_lines_total", Kind::Counter, "Log lines sent to a collector.", |one| one.sent_lines);
    let help = "Log lines that were removed from the node before they could be sent.";
    add("swarm_log_dropped_lines_total", Kind::Counter, help, |one| one.dropped_lines);
    let help = "1 if log lines cannot be sent to a collector.";
    add("swarm_log_collector_failing", Kind::Gauge, help, |one| u64::from(!one.error.is_empty()));
}
