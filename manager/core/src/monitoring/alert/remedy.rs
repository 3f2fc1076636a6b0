//! Remedy: adds the figures and the remedy of `swarmctl why` to alerts about services.
//!
//! Reads:   the alerts that begin; their services.
//! Writes:  the texts of these alerts.
//! Never:   runs for a mere condition, or for many alerts at once: a trial reads all tasks.
//! Start:   [`add`].

use swarm_types::alert::AlertKind;
use swarm_types::id::ServiceId;
use swarm_types::time::Timestamp;

use super::Changes;
use crate::control::alert::MOST_TEXT;
use crate::monitoring::why::{self, Topic};
use crate::store::View;

/// Most alerts of one look that get a remedy.
const MOST_ALERTS: usize = 20;
const OF_SERVICES: [AlertKind; 4] =
    [AlertKind::TasksMissing, AlertKind::TasksRestart, AlertKind::OutOfMemory, AlertKind::UpdateFailed];

pub(super) fn add(view: &View, changes: &mut Changes, now: Timestamp) {
    let begun = changes.begun.iter_mut().filter(|(key, _)| OF_SERVICES.contains(&key.kind));
    for (key, (_, text)) in begun.take(MOST_ALERTS) {
        let Some(service) = view.service(&ServiceId::new(&key.subject)) else { continue };
        let topics: &[Topic] = if key.kind == AlertKind::TasksMissing {
            &[Topic::Waits, Topic::Failed]
        } else {
            &[Topic::Failed]
        };
        let more = why::for_alert(view, service, topics, now);
        // A command that is cut off could do something else.
        if text.len() + more.len() <= MOST_TEXT {
            text.push_str(&more);
        }
    }
}
