//! Report: what users see of the steps of a service, in the result of a change, in events and in alerts.
//!
//! Reads:   a service, its tasks.
//! Writes:  nothing.
//! Never:   decides the next step.
//! Start:   [`rollout`], [`changes`], [`failure`].

use swarm_types::service::pre_deploy::{Run, RunState};
use swarm_types::service::rollout::{Cause, Rollout, RolloutFailure};
use swarm_types::service::{Service, UpdateState};

use crate::store::View;

fn pending_run(service: &Service) -> Option<&Run> {
    service.pending().map(|pending| &pending.run)
}

fn failed_undo(service: &Service) -> Option<&Run> {
    service.undo_run().filter(|run| run.state == RunState::Failed)
}

/// Returns the result of the last change if a step determines it.
pub(crate) fn rollout(view: &View, service: &Service) -> Option<Rollout> {
    let is_undoing = service.undo_run().is_some_and(|run| run.state == RunState::Running);
    let is_undo_next = super::is_undo_next(view, service, |task| task.is_wanted() && task.is_live());
    if is_undoing || is_undo_next || service.has_open_release() {
        return Some(Rollout::InProgress);
    }
    let state = service.update_state();
    let (task, message) = match (pending_run(service), failed_undo(service)) {
        (Some(run), Some(undo)) => (undo.task, format!("{}; {}", run.message, undo.message)),
        (Some(run), None) => (run.task, run.message.clone()),
        (None, Some(undo)) if state == Some(UpdateState::RollbackCompleted) => {
            (undo.task, format!("rolled back, but {}", service.migration_note()?))
        }
        (None, Some(_) | None) => return None,
    };
    Some(Rollout::Failed(RolloutFailure { cause: Cause::PreDeploy, task, attempts: 1, message }))
}

/// Returns the attributes of the event about a change of a service's runs: the new state, and its reason.
pub(crate) fn changes(old: &Service, new: &Service) -> Vec<(String, String)> {
    let of = |name: &str, state: RunState, reason: &str| {
        vec![(name.to_owned(), state.as_str().to_owned()), ("reason".to_owned(), reason.to_owned())]
    };
    let before = pending_run(old);
    let undo = new.undo_run().filter(|run| old.undo_run() != Some(*run));
    let mut attributes = undo.map(|run| of("onrollback", run.state, &run.message)).unwrap_or_default();
    match pending_run(new) {
        Some(run) if before != Some(run) => attributes.extend(of("predeploy", run.state, &run.message)),
        None if old.has_open_release() => {
            attributes.extend(of("predeploy", RunState::Succeeded, "the release takes effect"));
        }
        Some(_) | None => {}
    }
    attributes
}

/// Returns the text of the alert about a failed step. Services that only waited for it have none.
pub(crate) fn failure(service: &Service) -> Option<String> {
    let step = service.pending().filter(|pending| pending.run.state == RunState::Failed);
    let step = step.filter(|pending| pending.has_step);
    let step = step.map(|pending| format!("its release has not taken effect: {}", pending.run.message));
    failed_undo(service).and_then(|_| service.migration_note()).or(step)
}
