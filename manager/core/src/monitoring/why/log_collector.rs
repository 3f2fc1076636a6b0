//! Findings about the log collectors of tasks. They do not change the health of a service, which runs without them.
//!
//! Reads:   tasks, the stored alerts.
//! Writes:  nothing.
//! Never:   names a collector that the tasks do not use.
//! Start:   [`findings`].

use std::collections::BTreeSet;

use swarm_types::alert::{AlertKey, AlertKind};
use swarm_types::task::Task;

use super::{Action, Finding, Remedy, Topic};
use crate::store::View;

/// Returns a finding for each collector of these tasks that has an alert.
pub(super) fn findings<'a>(
    view: &View,
    subject: &str,
    tasks: impl Iterator<Item = &'a Task>,
) -> Vec<Finding> {
    let Some(alerts) = view.cluster().map(|cluster| &cluster.alerts.all) else { return Vec::new() };
    if !alerts.keys().any(|key| key.kind == AlertKind::LogCollector) {
        return Vec::new();
    }
    let address = |task: &Task| Some(task.log_driver().collector().ok()??.to_string());
    let addresses: BTreeSet<String> = tasks.filter(|task| task.is_live()).filter_map(address).collect();
    let finding = |address: String| {
        let key = AlertKey { kind: AlertKind::LogCollector, subject: address };
        let alert = alerts.get(&key).filter(|alert| alert.ended.is_zero())?;
        let text = format!("the log collector {} is missing lines: {}", key.subject, alert.text);
        let step =
            Action::Instruction("start the collector, or correct its address and TLS options".to_owned());
        let remedies = vec![Remedy::new(step, "the lines that wait on the nodes are sent")];
        Some(Finding { remedies, ..Finding::new(Topic::State, subject, text) })
    };
    addresses.into_iter().filter_map(finding).collect()
}
