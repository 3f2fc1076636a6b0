//! Slot: how far the last change of a service has come in each of its slots.
//!
//! Reads:   the tasks of a service, their nodes.
//! Writes:  nothing.
//! Never:   compares one slot with another.
//! Start:   [`states`].

use std::sync::Arc;

use swarm_types::service::Service;
use swarm_types::service::rollout::{Cause, RolloutFailure};
use swarm_types::task::Task;
use swarm_types::task::origin;
use swarm_types::task::policy::RestartCondition;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use super::{PATIENCE, Since};
use crate::node::absence::{is_away, is_lost};
use crate::orchestrator::dirty::is_dirty;
use crate::orchestrator::slot::{Slot, key_of};
use crate::store::View;
use crate::task::rules::{Decision, decide, has_succeeded, waits_for_period};

/// Number of tasks that may end in a slot before the change has failed. The cluster continues to replace them.
const MOST_ATTEMPTS: u64 = 3;

/// State of one slot.
pub(super) enum State {
    /// Its task runs since this time; zero: it has done its work.
    Done { since: Timestamp },
    /// Its old task is still to be replaced.
    Outdated,
    /// Its task starts. `has_failed`: an earlier one with the same template has ended.
    Starting { has_failed: bool },
    /// No node takes its task since this time. `is_beside`: the old one runs meanwhile.
    Waits { failure: RolloutFailure, since: Timestamp, is_beside: bool },
    /// Its tasks do not keep running.
    Failed(RolloutFailure),
}

impl State {
    pub(super) fn done_since(&self) -> Option<Timestamp> {
        match self {
            State::Done { since } => Some(*since),
            State::Outdated | State::Starting { .. } | State::Waits { .. } | State::Failed(_) => None,
        }
    }
}

/// True if the task ended without a request to stop.
pub(super) fn has_ended(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Complete | TaskState::Failed | TaskState::Rejected)
}

/// Returns the states of all slots that have a task, or will get none any more.
pub(super) fn states(view: &View, service: &Service, since: Since, is_updating: bool) -> Vec<State> {
    let is_current = |task: &Task| match service.spec.mode.is_job() {
        true => task.spec_version == service.spec_version,
        false => !is_dirty(view, task, service),
    };
    let kept = view.tasks_of_service(&service.id).filter(|task| task.desired_state < TaskState::Remove);
    let tasks: Vec<&Task> = kept.map(Arc::as_ref).collect();
    // The update is about to replace such a task. The earlier ones, which it has stopped, are no result of a rollback.
    let ends_outdated = |tasks: &[&Task]| {
        tasks[0].slot != 0
            && !service.spec.mode.is_job()
            && !tasks.iter().any(|task| task.is_wanted())
            && Slot::read(view, &service.id, key_of(tasks[0])).spent().is_some_and(|last| !is_current(last))
    };
    let state = |tasks: &[&Task]| {
        if ends_outdated(tasks) {
            return Some(State::Outdated);
        }
        let (current, old): (Vec<&Task>, Vec<&Task>) =
            tasks.iter().copied().partition(|task| is_current(task));
        let old = old.into_iter().find(|task| is_active(task));
        match old.filter(|old| old.slot == 0 && !is_updating && !current.iter().any(|task| is_active(task))) {
            Some(old)
                if view.node(&old.node).is_some_and(|node| !node.takes(&service.spec.task.container)) =>
            {
                Some(State::Waits {
                    failure: failure(Cause::NoNode, old, 0, " keeps its old task: its node is paused"),
                    since: Timestamp::ZERO,
                    is_beside: false,
                })
            }
            // The update does not pause for the successor of a task whose node is down.
            Some(_) | None => match state(&current, old.is_some(), since) {
                Some(State::Waits { failure, since, .. }) if old.is_some_and(|old| is_away(view, old)) => {
                    Some(State::Waits { failure, since, is_beside: false })
                }
                other => other,
            },
        }
    };
    tasks.chunk_by(|a, b| key_of(a) == key_of(b)).filter_map(state).collect()
}

fn is_active(task: &Task) -> bool {
    task.is_wanted() && task.is_live()
}

/// `current`: tasks with the service's template. `has_old`: one with another template is still wanted.
fn state(current: &[&Task], has_old: bool, since: Since) -> Option<State> {
    let age = |task: &&Task| (task.meta.created_at, task.attempt.count, task.id);
    let active = || current.iter().copied().filter(|task| is_active(task));
    // The node of an unhealthy task is stopping it.
    let is_well = |task: &Task| task.status.unhealthy_since.is_zero() || is_lost(task);
    let runs = |task: &Task| task.status.state == TaskState::Running && !task.spec.job && is_well(task);
    if !has_old && active().next().is_some() && active().all(runs) {
        return active().map(|task| task.status.running_since).max().map(|since| State::Done { since });
    }
    let newest = active().max_by_key(age).or_else(|| current.iter().copied().max_by_key(age));
    let Some(newest) = newest else { return has_old.then_some(State::Outdated) };
    if has_succeeded(newest) {
        return Some(if has_old {
            State::Starting { has_failed: false }
        } else {
            State::Done { since: Timestamp::ZERO }
        });
    }
    if !has_old && waits_for_period(newest) {
        return Some(between_runs(current));
    }
    if has_ended(newest) && decide(newest) == Decision::Never {
        let what = format!(" failed and will not be retried: {}", newest.status.err);
        return Some(State::Failed(failure(Cause::NotRestarted, newest, 1, &what)));
    }
    if !newest.is_wanted() && !has_old {
        // In a numbered slot the condition `none` also forbids a second start after a stop, as by a drain.
        if (newest.slot != 0 || newest.spec.job) && newest.spec.restart.condition == RestartCondition::None {
            let what = " was stopped and will not be restarted";
            return Some(State::Failed(failure(Cause::NotRestarted, newest, 1, what)));
        }
        // A global service is complete without this node, a global job is not.
        return (newest.slot == 0 && newest.spec.job).then(|| State::Waits {
            failure: failure(
                Cause::NoNode,
                newest,
                0,
                " was stopped before it completed, and waits for its node",
            ),
            since: newest.status.applied_at,
            is_beside: false,
        });
    }
    let ended: Vec<&Task> =
        current.iter().copied().filter(|task| has_ended(task) && task.meta.version > since.version).collect();
    let status = &newest.status;
    // A task that waits for another service starts later without any action.
    let waits = status.state <= TaskState::Pending
        && !status.err.is_empty()
        && status.reason != TaskReason::WaitsForService;
    // A task history limit of 0 or 1 leaves no completed task, but the replacement still counts them.
    let without_history = || {
        let is_restart = newest.origin.cause == origin::Cause::TaskEnded && newest.meta.created_at > since.at;
        (is_restart && newest.attempt.count >= MOST_ATTEMPTS && current.iter().all(|task| task.is_live()))
            .then(|| failure(Cause::TasksEnd, newest, newest.attempt.count, " exits with 0 and is restarted"))
    };
    Some(match repeated_failure(&ended).or_else(without_history).filter(|_| !runs(newest)) {
        Some(failure) => State::Failed(failure),
        None if waits && is_active(newest) => State::Waits {
            failure: failure(Cause::NoNode, newest, 0, &format!(": {}", status.err)),
            since: status.applied_at.max(newest.meta.created_at),
            is_beside: has_old,
        },
        None => State::Starting { has_failed: !ended.is_empty() },
    })
}

/// Returns the state of a slot whose next task starts much later: the last one decides.
fn between_runs(current: &[&Task]) -> State {
    let last = current.iter().filter(|task| has_ended(task)).max_by_key(|task| task.status.applied_at);
    match last.filter(|task| task.status.state != TaskState::Complete) {
        Some(task) => {
            let what = format!(" failed and will be retried after its restart delay: {}", task.status.err);
            State::Failed(failure(Cause::TasksFail, task, 1, &what))
        }
        None => State::Done { since: Timestamp::ZERO },
    }
}

/// Returns the failure of a slot in which these tasks have ended since the change.
fn repeated_failure(ended: &[&Task]) -> Option<RolloutFailure> {
    let last = ended.iter().max_by_key(|task| (task.status.applied_at, task.attempt.count))?;
    // The history of a slot may be shorter than the number of its attempts.
    let attempts = (ended.len() as u64).max(last.attempt.count + 1);
    // The node has tried several times by itself, for example to pull the image.
    let lasted = last.status.applied_at.since(last.meta.created_at.max(last.start_after));
    let was_repeated = last.status.state == TaskState::Rejected && lasted >= PATIENCE;
    let (cause, what) = match last.status.state == TaskState::Complete {
        true => (Cause::TasksEnd, " exits with 0 and is restarted".to_owned()),
        false => (Cause::TasksFail, format!(" is failing and will be retried: {}", last.status.err)),
    };
    (attempts >= MOST_ATTEMPTS || was_repeated).then(|| failure(cause, last, attempts, &what))
}

fn failure(cause: Cause, task: &Task, attempts: u64, what: &str) -> RolloutFailure {
    RolloutFailure { cause, task: task.id, attempts, message: format!("{}{what}", task.name()) }
}
