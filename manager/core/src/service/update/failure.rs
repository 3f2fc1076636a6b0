//! Failure: the failure action of an update.
//!
//! Reads:   a service, the progress of its update.
//! Writes:  Service.update_status, Release.trial; on rollback Service.spec; the desired state of tasks that were created beside others.
//! Never:   decides whether an update has failed.
//! Start:   [`fail`].

use swarm_types::meta::REVISION_LABEL;
use swarm_types::service::release::{Release, Trial};
use swarm_types::service::{Service, ServiceSpec, UpdateState, UpdateStatus};
use swarm_types::task::policy::FailureAction;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use super::status::{is_rollback, put_status};
use super::{Next, Progress};
use crate::context::Context;
use crate::control::{admission, stack_limit};
use crate::domain::former;
use crate::orchestrator::new_task::set_desired;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::service::pre_deploy;
use crate::store::{Draft, View};

/// Pauses the update, or begins a rollback if that is requested and possible.
pub(super) fn fail(
    plan: &mut Plan,
    ctx: &Context<'_>,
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
        let admitted = admission::admit(plan.draft_mut(), &service.id, &mut spec);
        match admitted.and_then(|()| stack_limit::check_rollback(plan.draft_mut(), service, &spec)) {
            Ok(()) => {
                roll_back(plan, ctx, service, spec, &why);
                return Next::More;
            }
            // A network was removed, or a port belongs to another service now: new tasks would wait for it forever, and
            // the running ones would be stopped.
            Err(denied) => why = format!("{why}; the previous spec can no longer be restored: {denied}"),
        }
    }
    // If an update has created a task beside another, the old one stays, because it is known to work.
    for (old, new) in &progress.beside {
        if plan.is_full() {
            return Next::More;
        }
        if plan.task(&old.id).is_some_and(|old| old.is_wanted()) {
            set_desired(plan, new, TaskState::Shutdown, Reason::UpdatePaused);
        }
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

fn roll_back(plan: &mut Plan, ctx: &Context<'_>, service: &Service, spec: ServiceSpec, why: &str) {
    let status = UpdateStatus {
        state: UpdateState::RollbackStarted,
        started_at: ctx.now,
        completed_at: Timestamp::ZERO,
        message: format!("update rolled back due to {why}"),
    };
    let mut rolled = Service {
        spec,
        previous_spec: None,
        is_unproven: false,
        release: Some(Release::default()),
        spec_version: service.spec_version + 1,
        update_status: Some(status),
        ..service.clone()
    };
    pre_deploy::control::note_rollback(&mut rolled, service.spec_version, ctx.now);
    let mut after = Draft::new(View::clone(plan), ctx.now);
    after.put_service(rolled.clone());
    former::give_back(&mut after, service);
    // The sites of other services may use the middlewares in its labels.
    pre_deploy::control::follow_labels(&mut after);
    rolled.opened_by_rollback = crate::domain::access::warnings(after.base(), &after);
    plan.put_service(rolled, Reason::RollbackStarted);
    former::give_back(plan.draft_mut(), service);
    pre_deploy::control::follow_labels(plan.draft_mut());
}
