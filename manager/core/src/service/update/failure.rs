//! Failure: the failure action of an update.
//!
//! Reads:   a service, the progress of its update.
//! Writes:  Service.update_status, Release.trial; on rollback Service.spec; the cause that withdraws new tasks.
//! Never:   decides whether an update has failed.
//! Start:   [`fail`].

use swarm_types::meta::REVISION_LABEL;
use swarm_types::service::release::{Release, Trial};
use swarm_types::service::{Service, ServiceSpec, UpdateState, UpdateStatus};
use swarm_types::task::policy::FailureAction;
use swarm_types::time::Timestamp;

use super::status::{is_rollback, put_status};
use super::{Next, Progress};
use crate::context::Context;
use crate::control::Denied;
use crate::control::service::{begin_rollback, get};
use crate::domain::access;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::service::change::Rollback;
use crate::slot::state::key_of;
use crate::slot::{self, Budget, Cause};
use crate::store::Draft;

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
    if let (true, Some(previous)) = (back, service.rollback_spec()) {
        let mut spec = previous.clone();
        // The number of replicas is not what failed, but that in the file of a stack belongs to its deploy.
        if spec.annotations.labels.get(REVISION_LABEL) == service.spec.annotations.labels.get(REVISION_LABEL)
        {
            spec.mode = service.spec.mode;
        }
        match plan.command(Reason::RollbackStarted, |draft| roll_back(draft, service, spec, &why)) {
            Ok(()) => return Next::More,
            // A network was removed, or a port belongs to another service now: new tasks would wait for it forever, and
            // the running ones would be stopped.
            Err(denied) => why = format!("{why}; the previous spec can no longer be restored: {denied}"),
        }
    }
    // If an update has created a task beside another, the old one stays, because it is known to work.
    for old in &progress.beside {
        if plan.is_full() {
            return Next::More;
        }
        let slot = (service.id, key_of(old));
        slot::change(plan, ctx, &mut Budget::default(), slot, Cause::Withdrawn(Reason::UpdatePaused));
    }
    let (state, word) = match is_rollback(service) {
        true => (UpdateState::RollbackPaused, "rollback"),
        false => (UpdateState::Paused, "update"),
    };
    let message = format!("{word} paused due to {why}");
    // This also applies to a template that worked before, such as that of a rollback.
    let release = service.release.map(|release| Release { trial: Trial::Due, ..release });
    let service = &Service { is_unproven: true, release, ..service.clone() };
    put_status(plan, service, UpdateStatus { state, started_at, completed_at: Timestamp::ZERO, message });
    Next::Nothing
}

fn roll_back(draft: &mut Draft, service: &Service, spec: ServiceSpec, why: &str) -> Result<(), Denied> {
    begin_rollback(draft, service.clone(), spec, Rollback::Automatic(why))?;
    // No caller gets these warnings as a response.
    let opened_by_rollback = access::warnings(draft.base(), draft);
    draft.put_service(Service { opened_by_rollback, ..get(draft, &service.id)? });
    Ok(())
}
