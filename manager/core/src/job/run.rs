//! Job runs: starts the runs of jobs with a schedule when they are due, and follows them to their end.
//!
//! Reads:   services with a schedule, their tasks, nodes.
//! Writes:  `Service.runs`; the first task of each slot of a run; desired SHUTDOWN of the tasks of a run that is stopped or
//!          lost, and REMOVE of those that have left the history.
//! Never:   retries a task: the restart policy does.
//! Start:   [`JobRuns::plan`].
//!
//! A run, its first tasks and the time up to which the schedule is decided are in one entry of the log. A new leader
//! therefore finds a due time decided or not, and nothing in between.

mod due;
mod event;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::id::ServiceId;
use swarm_types::job::run::SCHEDULED_AT;
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use super::task;
use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake};
use crate::plan::Plan;
use crate::reason::Reason;
use crate::slot::state::Slot;
use crate::store::{Event, Object, View};
pub(crate) use due::{begin, is_busy};
pub(crate) use event::describe;

/// The control loop. Keeps the services to check, and the times of their next runs and timeouts.
#[derive(Debug, Clone, Default)]
pub struct JobRuns {
    /// Services with a schedule or with runs.
    jobs: BTreeSet<ServiceId>,
    dirty: BTreeSet<ServiceId>,
    timers: BTreeSet<(Timestamp, ServiceId)>,
}

impl ControlLoop for JobRuns {
    fn restore(view: &View) -> Self {
        let mut this = Self::default();
        view.services().for_each(|service| this.notice(service));
        this
    }

    fn observe(&mut self, event: &Event) {
        match event.latest() {
            Object::Service(service) => self.notice(service),
            Object::Task(task) => self.dirty.extend(self.jobs.get(&task.service).copied()),
            // A run does not wait for a task to stop on a node that is down.
            Object::Node(_) => self.dirty.extend(self.jobs.iter().copied()),
            Object::Cluster(_)
            | Object::Network(_)
            | Object::Data(_)
            | Object::Volume(_)
            | Object::Stack(_) => {}
        }
    }

    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        while let Some((_, id)) = self.timers.first().copied().filter(|(at, _)| *at <= ctx.now) {
            self.timers.pop_first();
            self.dirty.insert(id);
        }
        while let Some(id) = self.dirty.pop_first() {
            match plan.service(&id).cloned().filter(|service| has_runs(service)) {
                None => {
                    self.jobs.remove(&id);
                }
                Some(service) if !plan.is_full() => {
                    let next = plan.for_service(id, |plan| step(plan, ctx, &service)).flatten();
                    self.timers.extend(next.map(|at| (at, id)));
                }
                Some(_) => {
                    self.dirty.insert(id);
                    return Wake::Now;
                }
            }
        }
        self.timers.first().map_or(Wake::Never, |(at, _)| Wake::At(*at))
    }
}

impl JobRuns {
    fn notice(&mut self, service: &Service) {
        if has_runs(service) {
            self.jobs.insert(service.id);
            self.dirty.insert(service.id);
        }
    }
}

fn has_runs(service: &Service) -> bool {
    service.spec.schedule.is_some() || service.runs.is_some()
}

/// Decides for one service, and returns the time of its next check. Its own changes cause another one.
fn step(plan: &mut Plan, ctx: &mut Context<'_>, service: &Service) -> Option<Timestamp> {
    if !service.is_scheduled() {
        plan.put_service(Service { runs: None, ..service.clone() }, Reason::SpecChanged);
        return None;
    }
    let mut runs = service.runs.as_deref().cloned().unwrap_or_default();
    let is_due = due::is_due(service, &runs, ctx.now);
    let next_lost = task::stop_lost(plan, service, is_due, ctx.now);
    if is_due {
        task::stop_outdated(plan, service, &mut runs);
    }
    // A run that has just ended does not make the next one skip.
    task::end_runs(plan, service, &mut runs, ctx.now);
    let next_due = due::decide(plan, service, &mut runs, ctx.now);
    let next_timeout = task::stop_runs(plan, service, &mut runs, ctx.now);
    task::create_tasks(plan, ctx, service, &mut runs);
    task::forget(plan, service, &mut runs);
    // No update follows a rollback, so its status would stay open.
    if service.runs.as_deref() != Some(&runs) || service.update_state().is_some() {
        let mut changed = Service { runs: Some(Box::new(runs)), ..service.clone() };
        changed.releases.current.set_status(None);
        plan.put_service(changed, Reason::RunsChanged);
    }
    next_due.into_iter().chain(next_timeout).chain(next_lost).min()
}

/// Makes a new task one of the run for `due`. The variable is in its spec, so nodes of all versions set it.
pub(crate) fn assign(task: &mut Task, due: Timestamp) {
    let prefix = format!("{SCHEDULED_AT}=");
    let spec = Arc::make_mut(&mut task.spec);
    spec.container.env.retain(|variable| !variable.starts_with(&prefix));
    spec.container
        .env
        .push(format!("{prefix}{}", Timestamp(due.0 / 1000 * 1000).to_string().replace(".000Z", "Z")));
    // A service with the labels of swarm-cronjob need not be a job.
    spec.job = true;
    task.run = due;
}

/// True if the task shows the result of its slot in a run of the history, so that the cluster's limit does not apply to it.
pub(crate) fn is_in_history(view: &View, slot: &Slot, task: &Task) -> bool {
    if task.run.is_zero() {
        return false;
    }
    let runs = view.service(&task.service).and_then(|service| service.runs.as_deref());
    let last =
        slot.tasks.iter().rfind(|other| other.run == task.run && other.desired_state < TaskState::Remove);
    runs.is_some_and(|runs| runs.get(task.run).is_some())
        && (task.status.state == TaskState::Complete || last.is_some_and(|last| last.id == task.id))
}
