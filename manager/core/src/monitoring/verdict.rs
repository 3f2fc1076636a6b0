//! Verdict: the health of a service now, and the cause of its problem. `check`, `why`, the alerts and the web interface all
//! show this result.
//!
//! Reads:   a service, its tasks, their nodes; what nodes report.
//! Writes:  nothing.
//! Never:   counts a failure from which the service has recovered; tries nodes, which [`Query::diagnose`] does for the remedies.
//! Start:   [`judge`].

pub(super) mod slot;
#[cfg(test)]
mod tests;

use swarm_types::id::TaskId;
use swarm_types::service::pre_deploy::RunState;
use swarm_types::service::rollout::{Cause, Rollout};
use swarm_types::service::{Mode, Service, UpdateState};
use swarm_types::time::Timestamp;

use super::alert::{job_run, wanted};
use super::why::Query;
use crate::service::pre_deploy;
use crate::service::rollout::{self, Since};
use crate::slot::condition::{has_failed, runs};
use slot::Judged;

/// State of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Health {
    /// All tasks run or have done their work.
    Healthy,
    /// Tasks are starting or being replaced, and nothing has failed.
    Changing,
    /// Some tasks run, and others are missing or failing, or a change has failed.
    Degraded,
    /// No task keeps running.
    Failed,
}

impl Health {
    /// Returns the word for users.
    pub fn as_str(self) -> &'static str {
        match self {
            Health::Healthy => "healthy",
            Health::Changing => "changing",
            Health::Degraded => "degraded",
            Health::Failed => "failed",
        }
    }
}

/// What is wrong with a service.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Problem {
    /// The reason for users.
    pub cause: String,
    /// Its beginning, as far as the task history reaches; zero: not known.
    pub since: Timestamp,
    /// The task whose failure is the cause; empty: none.
    pub failed_task: TaskId,
}

/// Result of [`judge`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    /// State of the service.
    pub health: Health,
    /// Number of tasks that run.
    pub running: u64,
    /// Number of tasks that should run, without those that have done their work.
    pub wanted: u64,
    /// The main problem of a service that is degraded or has failed.
    pub problem: Option<Problem>,
}

/// Returns the health of a service.
pub fn judge(query: &Query<'_>, service: &Service) -> Verdict {
    let view = query.view;
    let slots = slot::judge(query, service);
    let running = view.tasks_of_service(&service.id).filter(|task| runs(task)).count() as u64;
    let wanted = wanted(view, service);
    let of_slots =
        slots.iter().filter_map(|slot| slot.problem.as_ref()).min_by_key(|problem| problem.since).cloned();
    let problem = match (of_change(query, service), of_runs(query, service).or(of_slots)) {
        (Some(change), Some(slot)) if change.failed_task.is_empty() => {
            Some(Problem { failed_task: slot.failed_task, ..change })
        }
        (change, slot) => change.or(slot),
    };
    let problem = problem.or_else(|| of_ports(query, service));
    let problem = problem.or_else(|| of_empty_slots(query, service, slots.len()));
    let is_needed = wanted > 0 || service.spec.mode.is_job() || slots.iter().any(|one| one.problem.is_some());
    let health = match problem {
        Some(_) if is_needed && !slots.iter().any(|slot| slot.is_served) => Health::Failed,
        Some(_) => Health::Degraded,
        None if is_changing(service, &slots) || running < wanted && !service.spec.mode.is_job() => {
            Health::Changing
        }
        None => Health::Healthy,
    };
    Verdict { health, running, wanted, problem }
}

fn is_changing(service: &Service, slots: &[Judged]) -> bool {
    let state = service.update_state();
    matches!(state, Some(UpdateState::Updating | UpdateState::RollbackStarted))
        || service.has_open_release()
        || slots.iter().any(|slot| slot.is_starting)
}

/// Returns the failure of the last change while it needs a user. After an automatic rollback, it does not.
fn of_change(query: &Query<'_>, service: &Service) -> Option<Problem> {
    let since = service.meta.updated_at;
    let step = service.pending().map(|pending| &pending.run).filter(|run| run.state == RunState::Failed);
    if let Some(cause) = pre_deploy::report::failure(service).or_else(|| step.map(|run| run.message.clone()))
    {
        return Some(Problem { cause, since, failed_task: step.map(|run| run.task).unwrap_or_default() });
    }
    let has_no_history = || query.view.tasks_of_service(&service.id).all(|task| task.is_live());
    let paused = service.update_status().filter(|_| service.is_paused() && !service.has_open_release());
    let (cause, failed_task) =
        match rollout::read(query.view, service, Since::change_of(service), query.now).0 {
            Rollout::Failed(failure) if failure.cause == Cause::Paused => (failure.message, failure.task),
            // Without a task history, only the rollout notices tasks that end again and again.
            Rollout::Failed(failure)
                if failure.cause == Cause::Dependency
                    || (failure.cause == Cause::TasksEnd && has_no_history()) =>
            {
                (failure.message, TaskId::default())
            }
            // The result of a later release that was cancelled hides the pause.
            Rollout::Failed(_) | Rollout::InProgress | Rollout::Succeeded => {
                (paused?.message.clone(), TaskId::default())
            }
        };
    Some(Problem { cause, since, failed_task })
}

/// Returns the first problem with the runs of a job that has a schedule.
fn of_runs(query: &Query<'_>, service: &Service) -> Option<Problem> {
    let mut cause = None;
    job_run::conditions(query.view, service, query.now, &mut |_, _, text| {
        cause.get_or_insert(text);
    });
    let cause = cause?;
    let last_run = service.runs.as_ref().and_then(|runs| runs.all.last()).map(|run| run.due);
    let tasks = query.view.tasks_of_service(&service.id);
    let failed = tasks.filter(|task| Some(task.run) == last_run && has_failed(task));
    let failed = failed.max_by_key(|task| task.status.applied_at);
    let (since, failed_task) = failed.map(|task| (task.status.applied_at, task.id)).unwrap_or_default();
    Some(Problem { cause, since, failed_task })
}

/// Returns the first published port or domain that leads to a port on which a task does not listen.
fn of_ports(query: &Query<'_>, service: &Service) -> Option<Problem> {
    let found =
        query.problems.iter().find(|problem| problem.is_of_service(&service.spec.annotations.name))?;
    let cause = format!("clients cannot reach its tasks: {} {}", found.subject, found.text);
    Some(Problem { cause, ..Problem::default() })
}

/// Returns a problem if the managers have not created all tasks, as after the failure of a control loop.
fn of_empty_slots(query: &Query<'_>, service: &Service, filled: usize) -> Option<Problem> {
    let Mode::Replicated { replicas } = service.spec.mode else { return None };
    let since = service.meta.updated_at;
    ((filled as u64) < replicas && !service.is_unreleased() && query.now.since(since) >= slot::STARTS_WITHIN)
        .then(|| Problem {
            cause: "not all of its tasks were created".to_owned(),
            since,
            ..Problem::default()
        })
}
