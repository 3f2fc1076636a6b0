//! Status: what `service inspect` shows of an update or rollback.
//!
//! Reads:   a service, the progress of its update.
//! Writes:  Service.update_status.
//! Never:   decides the next step.
//! Start:   [`running`], [`ended`].

use swarm_types::service::{Service, UpdateState, UpdateStatus};
use swarm_types::time::Timestamp;

use super::Progress;
use crate::plan::Plan;
use crate::reason::Reason;

pub(super) fn is_rollback(service: &Service) -> bool {
    service.update_status.as_ref().is_some_and(|s| s.state == UpdateState::RollbackStarted)
}

pub(super) fn running(service: &Service, started_at: Timestamp, waits: Option<String>) -> UpdateStatus {
    match &service.update_status {
        Some(status) if is_rollback(service) => status.clone(),
        _ => UpdateStatus {
            state: UpdateState::Updating,
            started_at,
            completed_at: Timestamp::ZERO,
            message: waits.unwrap_or_else(|| "update in progress".into()),
        },
    }
}

pub(super) fn ended(
    service: &Service,
    progress: &Progress,
    started_at: Timestamp,
    now: Timestamp,
) -> UpdateStatus {
    let (state, word) = match is_rollback(service) {
        true => (UpdateState::RollbackCompleted, "rollback completed"),
        false => (UpdateState::Completed, "update completed"),
    };
    let message = match progress.kept {
        0 => word.to_owned(),
        kept => {
            format!("{word}, but {kept} old tasks keep running because their replacements could not start")
        }
    };
    let message = match service.migration.as_deref().filter(|migration| migration.is_rolled_back) {
        Some(migration) if is_rollback(service) => {
            format!("{message}; the pre-deploy step has migrated the data at {}", migration.at)
        }
        Some(_) | None => message,
    };
    let message = [&[message], service.rollback_warnings()].concat().join("; ");
    UpdateStatus { state, started_at, completed_at: now, message }
}

fn reason(state: UpdateState) -> Reason {
    match state {
        UpdateState::Updating => Reason::UpdateStarted,
        UpdateState::Paused => Reason::UpdatePaused,
        UpdateState::Completed => Reason::UpdateCompleted,
        UpdateState::RollbackStarted => Reason::RollbackStarted,
        UpdateState::RollbackPaused => Reason::RollbackPaused,
        UpdateState::RollbackCompleted => Reason::RollbackCompleted,
    }
}

pub(super) fn put_status(plan: &mut Plan, service: &Service, status: UpdateStatus) {
    if service.update_status.as_ref() == Some(&status) {
        return;
    }
    let why = reason(status.state);
    plan.put_service(Service { update_status: Some(status), ..service.clone() }, why);
}
