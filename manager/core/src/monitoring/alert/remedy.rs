//! Remedy: adds the figures and the first remedy of its verdict to an alert about a service. One that has recovered has none.
//!
//! Reads:   the alerts that begin or are listed; their services.
//! Writes:  the texts of these alerts.
//! Never:   runs for a mere condition, or for many alerts at once: a trial reads all tasks.
//! Start:   [`add`].

use std::collections::BTreeMap;

use swarm_types::alert::{AlertKey, AlertKind};
use swarm_types::id::ServiceId;

use crate::control::alert::MOST_TEXT;
use crate::monitoring::why::{Finding, Query, Topic};

/// Most alerts of one look or list that get a remedy.
const MOST_ALERTS: usize = 20;
const OF_SERVICES: [AlertKind; 4] =
    [AlertKind::TasksMissing, AlertKind::TasksRestart, AlertKind::OutOfMemory, AlertKind::UpdateFailed];

/// `alerts`: each with the name of its object and its text.
pub(super) fn add(query: &Query<'_>, alerts: &mut BTreeMap<AlertKey, (String, String)>) {
    let of_services = alerts.iter_mut().filter(|(key, _)| OF_SERVICES.contains(&key.kind));
    for (key, (_, text)) in of_services.take(MOST_ALERTS) {
        let Some(service) = query.view.service(&ServiceId::new(&key.subject)) else { continue };
        let is_useful = |finding: &Finding| {
            (key.kind == AlertKind::TasksMissing || finding.topic == Topic::Failed)
                && !(finding.details.is_empty() && finding.remedies.is_empty())
        };
        let Some(finding) = query.diagnose(service).1.into_iter().find(is_useful) else { continue };
        let details = finding.details.iter().take(3).map(|detail| format!(". {detail}"));
        let more: String =
            details.chain(finding.remedies.first().map(|remedy| format!(". Remedy: {remedy}"))).collect();
        // A command that is cut off could do something else.
        if text.len() + more.len() <= MOST_TEXT {
            text.push_str(&more);
        }
    }
}
