//! Rollout: whether the last change of a service has succeeded.
//!
//! Reads:   a service, its tasks, their nodes; the services that it waits for.
//! Writes:  nothing: the result follows from the store, so it costs no entry in the log.
//! Never:   reports a failure of tasks while the update loop may still pause or roll back for it.
//! Start:   [`read`].

mod held;
mod slot;

use std::sync::Arc;
use std::time::Duration;

use swarm_types::service::pre_deploy::RunState;
use swarm_types::service::rollout::{Cause, Rollout, RolloutFailure};
use swarm_types::service::status::Update;
use swarm_types::service::{Mode, Service, UpdateState, UpdateStatus};
use swarm_types::task::Task;
use swarm_types::task::policy::FailureAction;
use swarm_types::time::Timestamp;

use crate::service::update::Progress;
use crate::slot::condition::is_any_stopping;
use crate::slot::proof;
use crate::slot::state::ended_by_itself;
use crate::store::View;
use crate::task::dirty::is_dirty;
use crate::task::rules::{belongs_on, policy};
use slot::State;

/// Time for which tasks may wait for a node, or a node may try to prepare one, before the change has failed.
const PATIENCE: Duration = Duration::from_secs(10);
/// Time within which the tasks of a global service are created if a node is suitable.
const TASKS_CREATED: Duration = Duration::from_secs(1);

/// Moment from which ended and waiting tasks count against a change.
#[derive(Debug, Clone, Copy)]
pub struct Since {
    /// Version of the store.
    pub version: u64,
    /// Time of the cluster.
    pub at: Timestamp,
}

impl Since {
    /// Returns the moment of a service's last change.
    pub fn change_of(service: &Service) -> Since {
        Since { version: service.spec_at, at: service.meta.updated_at }
    }
}

/// Returns the result of the last change, and the time at which it changes without any event.
pub fn read(view: &View, service: &Service, since: Since, now: Timestamp) -> (Rollout, Option<Timestamp>) {
    match held::failure(view, service, since, now).map(Rollout::Failed).or_else(|| stored(view, service)) {
        Some(rollout) => (rollout, None),
        None => of_tasks(view, service, since, now),
    }
}

/// True if a task with the template of the service has failed, and its restart policy allows no other one.
pub(crate) fn has_given_up(view: &View, service: &Service) -> bool {
    let is_final =
        |slot: &State| matches!(slot, State::Failed(failure) if failure.cause == Cause::NotRestarted);
    !service.is_scheduled()
        && slot::states(view, service, Since::change_of(service), false).iter().any(is_final)
}

/// Returns the result if it follows from the service alone.
fn stored(view: &View, service: &Service) -> Option<Rollout> {
    // A change of a job with a schedule starts no task: the next run has it.
    let of_schedule = || service.is_scheduled().then_some(Rollout::Succeeded);
    let of_update = || failed_update(view, service, &service.update_status()?).map(Rollout::Failed);
    crate::service::pre_deploy::report::rollout(view, service).or_else(of_schedule).or_else(of_update)
}

/// Returns the result that follows from the tasks, and the time at which it changes without any event.
fn of_tasks(view: &View, service: &Service, since: Since, now: Timestamp) -> (Rollout, Option<Timestamp>) {
    let open = open_update(service);
    let slots = slot::states(view, service, since, open.is_some());
    let next = match all_run_since(service, &slots) {
        Some(_)
            if open.is_some()
                && (!ends_with_delay(service) || crate::slot::proof::is_on_trial(view, service)) =>
        {
            None
        }
        Some(_) if service.undo_run().is_some_and(|run| run.state == RunState::Waiting) => None,
        // A migration may fail long after the monitoring period.
        Some(started) if !started.is_zero() && proof::is_unfinished(view, service) => None,
        // The next command must find the success recorded.
        Some(_) if service.is_unproven() && proof::works(view, service, now) => None,
        Some(started) => Some((Rollout::Succeeded, monitored_at(view, service, started, slots.is_empty()))),
        None if open.is_some_and(|status| is_decided_later(view, service, status, &slots, now)) => None,
        None => failure(view, service, slots, since).map(|(failure, at)| (Rollout::Failed(failure), at)),
    };
    match next {
        Some((rollout, at)) if at <= now => (rollout, None),
        next => (Rollout::InProgress, next.map(|(_, at)| at)),
    }
}

/// Returns the update or rollback that is replacing tasks.
fn open_update(service: &Service) -> Option<&Update> {
    service
        .releases
        .current
        .update
        .as_ref()
        .filter(|update| update.completed_at.is_none() && !service.is_paused())
}

/// Returns the failure that the update loop has stored.
fn failed_update(view: &View, service: &Service, status: &UpdateStatus) -> Option<RolloutFailure> {
    let (cause, message) = match status.state {
        UpdateState::Paused | UpdateState::RollbackPaused => (Cause::Paused, status.message.as_str()),
        UpdateState::RollbackCompleted if service.is_rolled_back_automatically() => {
            (Cause::RolledBack, "update failed and was rolled back")
        }
        UpdateState::RollbackCompleted
        | UpdateState::RollbackStarted
        | UpdateState::Updating
        | UpdateState::Completed => return None,
    };
    let is_culprit = |task: &&Arc<Task>| match cause == Cause::RolledBack {
        true => task.spec_version + 1 == service.spec_version && is_dirty(view, task, service),
        false => task.spec_version == service.spec_version && task.meta.created_at >= status.started_at,
    };
    let ended = view.tasks_of_service(&service.id).filter(|task| ended_by_itself(task));
    let task = ended.filter(is_culprit).min_by_key(|task| task.status.applied_at);
    let message = match task.filter(|task| !task.status.err.is_empty()) {
        Some(task) => format!("{message}: {}", task.status.err),
        None => message.to_owned(),
    };
    let version = service.versions.iter().rfind(|version| version.spec.task == service.spec.task);
    let target = version.map(|version| format!("the service runs version {} again", version.number));
    let notes = target.into_iter().chain(service.migration_note()).filter(|_| cause == Cause::RolledBack);
    let message = notes.fold(message, |message, note| format!("{message}; {note}"));
    Some(RolloutFailure { cause, task: task.map(|task| task.id).unwrap_or_default(), attempts: 1, message })
}

/// Returns the time at which the last task began to run, if all wanted ones run or have done their work.
fn all_run_since(service: &Service, slots: &[State]) -> Option<Timestamp> {
    let is_whole = match service.spec.mode {
        Mode::Replicated { replicas: wanted } | Mode::ReplicatedJob { completions: wanted, .. } => {
            slots.len() as u64 == wanted
        }
        Mode::Global | Mode::GlobalJob => true,
    };
    let later = |last: Timestamp, slot: &State| Some(last.max(slot.done_since()?));
    slots.iter().try_fold(Timestamp::ZERO, later).filter(|_| is_whole)
}

/// True if the update stays open for the delay after its last task, when nothing can make it fail any more.
fn ends_with_delay(service: &Service) -> bool {
    let policy = policy(service);
    policy.delay > policy.watch() && !service.is_rolled_back_automatically()
}

/// Returns the end of the monitoring period of tasks that run since `started`.
fn monitored_at(view: &View, service: &Service, started: Timestamp, has_no_task: bool) -> Timestamp {
    let state = service.update_state();
    let monitor = match state == Some(UpdateState::RollbackCompleted) {
        true => service.spec.rollback_policy().watch(),
        false => policy(service).watch(),
    };
    match has_no_task && service.spec.mode.is_per_node() {
        // Its tasks are about to be created, however short the period is.
        true if view.nodes().any(|node| belongs_on(service, node)) => service.meta.updated_at.plus(PATIENCE),
        true => service.meta.updated_at.plus(monitor.min(TASKS_CREATED)),
        false if started.is_zero() => Timestamp::ZERO,
        false => started.plus(monitor),
    }
}

/// True while an open update has slots without a result, or is about to be paused or rolled back.
fn is_decided_later(
    view: &View,
    service: &Service,
    status: &Update,
    slots: &[State],
    now: Timestamp,
) -> bool {
    let policy = policy(service);
    let acts = policy.failure_action != FailureAction::Continue;
    let progress = Progress::read(view, service, status.started_at, now);
    let has_no_result = |slot: &State| match slot {
        State::Outdated => !progress.is_blocked(policy),
        State::Starting { has_failed } => !has_failed,
        State::Waits { is_beside, .. } => *is_beside && acts,
        State::Done { .. } | State::Failed(_) => false,
    };
    slots.iter().any(has_no_result) || acts && progress.has_failed(policy)
}

/// Returns the reason why tasks are missing, and the time from which it is a failure. `None` if they may still start.
fn failure(
    view: &View,
    service: &Service,
    slots: Vec<State>,
    since: Since,
) -> Option<(RolloutFailure, Timestamp)> {
    let (mut waiting, mut is_any_starting) = (None, false);
    let mut last_change = since.at.max(service.meta.updated_at);
    for slot in slots {
        match slot {
            State::Failed(failure) => return Some((failure, Timestamp::ZERO)),
            State::Waits { failure, since, .. } => {
                last_change = last_change.max(since);
                waiting.get_or_insert(failure);
            }
            State::Starting { .. } => is_any_starting = true,
            // An open update is blocked by now; otherwise one is about to begin.
            State::Outdated => is_any_starting |= open_update(service).is_none(),
            State::Done { .. } => {}
        }
    }
    let may_start = is_any_starting || is_any_stopping(view, service);
    waiting.filter(|_| !may_start).map(|failure| (failure, last_change.plus(PATIENCE)))
}

#[cfg(test)]
mod tests;
