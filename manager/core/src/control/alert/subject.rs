//! Subject: which alerts are about a service.
//!
//! Reads:   the key of an alert, services.
//! Writes:  nothing.
//! Never:   judges the condition of an alert.
//! Start:   [`is_of_removed_service`].

use swarm_types::alert::{AlertKey, AlertKind};
use swarm_types::id::ServiceId;

use crate::store::View;

/// True for the kinds of alerts that notify of what the verdict of a service shows.
pub(crate) fn is_of_verdict(kind: AlertKind) -> bool {
    matches!(
        kind,
        AlertKind::TasksMissing
            | AlertKind::TasksRestart
            | AlertKind::OutOfMemory
            | AlertKind::Unhealthy
            | AlertKind::UpdateFailed
            | AlertKind::WaitsForData
            | AlertKind::RunFailed
            | AlertKind::RunLate
            | AlertKind::RunsSkipped
    )
}

/// True if the alert is about a service that no longer exists.
pub(super) fn is_of_removed_service(key: &AlertKey, view: &View) -> bool {
    (is_of_verdict(key.kind) || key.kind == AlertKind::ServerErrors)
        && view.service(&ServiceId::new(&key.subject)).is_none()
}
