//! Status: how an update runs, ends, pauses or rolls back, as `service inspect` shows it.
//!
//! Reads:   a service, the progress of its update.
//! Writes:  the update and the phase of the current release; on rollback Service.spec; the cause that withdraws new tasks.
//! Never:   decides whether an update has failed.
//! Start:   [`running`], [`ended`], [`fail`].

use swarm_types::meta::REVISION_LABEL;
use swarm_types::service::releases::Standing;
use swarm_types::service::{Service, ServiceSpec, UpdateState, UpdateStatus};
use swarm_types::task::policy::FailureAction;
use swarm_types::time::Timestamp;

use super::{Next, Progress};
use crate::context::Context;
use crate::control::Denied;
use crate::control::service::{begin_rollback, get};
use crate::control_loop::Wake;
use crate::domain::access;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::service::change::{Rollback, Target};
use crate::slot;
use crate::slot::Cause;
use crate::slot::state::slot_of;
use crate::store::Draft;

pub(super) fn is_rollback(service: &Service) -> bool {
    service.update_state() == Some(UpdateState::RollbackStarted)
}

pub(super) fn running(service: &Service, started_at: Timestamp, waits: Option<String>) -> UpdateStatus {
    match service.update_status() {
        Some(status) if is_rollback(service) => status,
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
    let message = match service.releases.migration.as_deref().filter(|migration| migration.is_rolled_back) {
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
    if service.update_status().as_ref() == Some(&status) {
        return;
    }
    let why = reason(status.state);
    let mut service = service.clone();
    service.releases.current.set_status(Some(status));
    plan.put_service(service, why);
}

/// Pauses the update, or begins a rollback if that is requested and possible.
pub(super) fn fail(
    plan: &mut Plan,
    ctx: &mut Context<'_>,
    service: &Service,
    progress: &Progress,
    started_at: Timestamp,
    why: &str,
) -> Next {
    let mut why = why.to_owned();
    let back = service.spec.update.failure_action == FailureAction::Rollback && !is_rollback(service);
    if let Some(good) =
        service.releases.previous.as_ref().filter(|one| back && one.standing == Standing::Good)
    {
        let mut spec = good.spec.clone();
        // The number of replicas is not what failed, but that in the file of a stack belongs to its deploy.
        if spec.annotations.labels.get(REVISION_LABEL) == service.spec.annotations.labels.get(REVISION_LABEL)
        {
            spec.mode = service.spec.mode;
        }
        match plan.command(Reason::RollbackStarted, |draft| roll_back(draft, service, spec, &why)) {
            Ok(()) => return Some(Wake::Now),
            // A network was removed, or a port belongs to another service now: new tasks would wait for it forever, and
            // the running ones would be stopped.
            Err(denied) => why = format!("{why}; the previous spec can no longer be restored: {denied}"),
        }
    }
    // If an update has created a task beside another, the old one stays, because it is known to work.
    for old in &progress.beside {
        if plan.is_full() {
            return Some(Wake::Now);
        }
        let slot = slot_of(old);
        slot::change(plan, ctx, slot, Cause::Withdrawn(Reason::UpdatePaused));
    }
    let (state, word) = match is_rollback(service) {
        true => (UpdateState::RollbackPaused, "rollback"),
        false => (UpdateState::Paused, "update"),
    };
    let message = format!("{word} paused due to {why}");
    put_status(plan, service, UpdateStatus { state, started_at, completed_at: Timestamp::ZERO, message });
    None
}

fn roll_back(draft: &mut Draft, service: &Service, spec: ServiceSpec, why: &str) -> Result<(), Denied> {
    begin_rollback(
        draft,
        service.clone(),
        Target { spec, standing: Standing::Good },
        Rollback::Automatic(why),
    )?;
    // No caller gets these warnings as a response.
    let mut rolled = get(draft, &service.id)?;
    rolled.releases.current.opened = access::warnings(draft.base(), draft);
    draft.put_service(rolled);
    Ok(())
}
