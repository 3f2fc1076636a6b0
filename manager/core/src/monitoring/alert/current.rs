//! Current alerts: those that are true now. An alert outlasts its condition so that receivers get no flood, but a list must not
//! report what has been fixed, or advise a remedy for it.
//!
//! Reads:   the stored alerts; nodes, services, tasks; measurements.
//! Writes:  nothing.
//! Never:   begins or ends an alert.
//! Start:   [`current`].

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::alert::{Alert, AlertKey, AlertKind, Alerts};
use swarm_types::id::ServiceId;

use super::{Measured, Watcher, remedy, rule};
use crate::control::alert::listed;
use crate::control::alert::subject::is_of_verdict;
use crate::monitoring::verdict::judge;
use crate::monitoring::why::Query;

/// Kinds, other than those of verdicts, whose condition needs no call to a node and no earlier measurement.
const INSTANT: [AlertKind; 8] = [
    AlertKind::FloatingAddress,
    AlertKind::NodeDown,
    AlertKind::DaemonSilent,
    AlertKind::ManagerAway,
    AlertKind::QuorumAtRisk,
    AlertKind::NetworkProblem,
    AlertKind::DiskErrors,
    AlertKind::DiskPressure,
];

/// Result of [`current`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Current {
    /// The receivers and silences, and the alerts whose condition is met.
    pub alerts: Alerts,
    /// The other alerts, without their texts: those have remedies.
    pub recovered: BTreeMap<AlertKey, Alert>,
}

/// Returns the alerts for a list. `measured`: what the leader knows without calling a node. `calming`: the result of
/// [`Watcher::calming`]. `without_verdicts`: leaves out those that repeat the verdict of a service.
pub fn current(
    query: &Query<'_>,
    mut measured: Measured,
    calming: &BTreeSet<AlertKey>,
    without_verdicts: bool,
) -> Current {
    let mut alerts = listed(query.view).unwrap_or_default();
    if without_verdicts {
        alerts.all.retain(|key, _| !is_of_verdict(key.kind));
        for problems in measured.network_problems.values_mut() {
            problems.retain(|problem| !query.problems.contains(problem));
        }
    }
    if alerts.all.is_empty() {
        return Current { alerts, recovered: BTreeMap::new() };
    }
    let found = rule::all(query.view, &measured, &Watcher::default(), query.now);
    let text_now = |key: &AlertKey, alert: &Alert| {
        let text = found.get(key).map(|condition| condition.text.clone());
        if !is_of_verdict(key.kind) {
            return match INSTANT.contains(&key.kind) && rule::is_judged(key, query.view, &measured) {
                true => text,
                false => (!calming.contains(key)).then(|| alert.text.clone()),
            };
        }
        let problem = judge(query, query.view.service(&ServiceId::new(&key.subject))?).problem?;
        // In a crash loop, these conditions come and go.
        let is_of_tasks =
            matches!(key.kind, AlertKind::TasksMissing | AlertKind::TasksRestart | AlertKind::Unhealthy);
        text.or(is_of_tasks.then_some(problem.cause))
    };
    let lasting = alerts.all.iter().filter(|(_, alert)| alert.ended.is_zero());
    let mut texts: BTreeMap<AlertKey, (String, String)> = lasting
        .filter_map(|(key, alert)| Some((key.clone(), (alert.name.clone(), text_now(key, alert)?))))
        .collect();
    remedy::add(query, &mut texts);
    let mut recovered = BTreeMap::new();
    for (key, alert) in std::mem::take(&mut alerts.all) {
        match texts.remove(&key) {
            Some((_, text)) => alerts.all.insert(key, Alert { text, ..alert }),
            None => recovered.insert(key, Alert { text: String::new(), ..alert }),
        };
    }
    Current { alerts, recovered }
}
