//! Pre-deploy: runs the step before a release, lets the release take effect, and runs `on_rollback`.
//!
//! Reads:   services with a pending release or a due `on_rollback`, their tasks, the services that they wait for.
//! Writes:  tasks of steps; the next release and the migration of a service; Service.spec when a release takes effect.
//! Never:   creates a second task for a run: the task and the run's state are one entry of the log.
//! Start:   [`Steps::plan`].
//!
//! Files in reading order: `control.rs`, `task.rs`, `report.rs`. In other crates: `types/src/service/pre_deploy.rs`.

pub(crate) mod control;
pub(crate) mod report;
mod task;

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::id::ServiceId;
use swarm_types::service::phase::Outcome;
use swarm_types::service::pre_deploy::{Migration, PendingRelease, Run, RunState, Step};
use swarm_types::service::{Service, UpdateState};
use swarm_types::task::Task;
use swarm_types::time::Timestamp;

pub(crate) use task::{is_alive, with_step};

use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake};
use crate::plan::Plan;
use crate::reason::Reason;
use crate::service::dependency;
use crate::service::pre_deploy::control::{abandon, release};
use crate::service::template;
use crate::stack::staging;
use crate::store::{Event, Object, View};

/// The control loop. Services have a run only for a short time, so it checks all of them in each pass.
#[derive(Debug, Clone, Default)]
pub struct Steps {
    /// Services with a run that has not ended.
    open: BTreeSet<ServiceId>,
    /// Values of [`Step::service_id`] whose tasks may have to stop.
    dirty: BTreeSet<ServiceId>,
}

impl ControlLoop for Steps {
    fn restore(view: &View) -> Self {
        Steps {
            open: view.services().filter(|service| is_open(service)).map(|service| service.id).collect(),
            dirty: view.tasks().map(|task| task.service).filter(|id| Step::of(id).is_some()).collect(),
        }
    }

    fn observe(&mut self, event: &Event) {
        match event.latest() {
            Object::Service(service) => {
                if is_open(service) {
                    self.open.insert(service.id);
                }
                self.dirty.extend(Step::ALL.map(|step| step.service_id(&service.id)));
            }
            Object::Cluster(_)
            | Object::Node(_)
            | Object::Task(_)
            | Object::Network(_)
            | Object::Data(_)
            | Object::Volume(_)
            | Object::Stack(_) => {}
        }
    }

    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        loop {
            self.open.retain(|id| plan.service(id).is_some_and(|service| is_open(service)));
            let mut services: Vec<ServiceId> = self.open.iter().copied().collect();
            // A release with a step may take a port from one without.
            services.sort_by_key(|id| plan.service(id).and_then(|s| s.pending()).map(|p| p.has_step));
            let before = plan.fresh().len();
            for id in services {
                if plan.is_full() {
                    return Wake::Now;
                }
                advance(plan, ctx, &id);
                self.dirty.extend(Step::ALL.map(|step| step.service_id(&id)));
            }
            if plan.fresh().len() == before {
                break;
            }
        }
        while let Some(id) = self.dirty.first().copied() {
            if !task::stop_obsolete(plan, &id) {
                return Wake::Now;
            }
            self.dirty.remove(&id);
        }
        let services = self.open.iter().filter_map(|id| plan.service(id));
        services.filter_map(|service| next_deadline(service)).min().map_or(Wake::Never, Wake::At)
    }
}

fn is_open(service: &Service) -> bool {
    let is_unfinished = |run: &Run| matches!(run.state, RunState::Waiting | RunState::Running);
    service.has_open_release() || service.undo_run().is_some_and(is_unfinished)
}

fn next_deadline(service: &Service) -> Option<Timestamp> {
    let step = service.pending().map(|pending| (&pending.spec, &pending.run));
    let undo = service.releases.migration.as_deref().and_then(|m| Some((&m.spec, m.undo.as_ref()?)));
    let running = step.into_iter().chain(undo).filter(|(_, run)| run.state == RunState::Running);
    running.map(|(spec, run)| run.since.plus(task::timeout(spec))).min()
}

/// Takes one step for a service. `on_rollback` goes first: the next release's step waits for it.
fn advance(plan: &mut Plan, ctx: &mut Context<'_>, id: &ServiceId) {
    let Some(stored) = plan.service(id).cloned() else { return };
    let mut service = Service::clone(&stored);
    if let Some(migration) = &stored.releases.migration
        && let Some(run) = next_undo(plan, ctx, &stored, migration)
    {
        service.releases.migration =
            Some(Box::new(Migration { undo: Some(run), ..Migration::clone(migration) }));
        plan.put_service(service, Reason::OnRollback);
        return;
    }
    let Some(pending) = stored.pending().filter(|pending| pending.is_open()) else { return };
    match next(plan, ctx, &stored, pending) {
        Next::Stay => return,
        Next::Run(run) => service.releases.next = Some(Box::new(PendingRelease { run, ..pending.clone() })),
        Next::FailLater(awaited_failure) => {
            service.releases.next = Some(Box::new(PendingRelease { awaited_failure, ..pending.clone() }));
        }
        Next::Fail(why) => abandon(&mut service, RunState::Failed, why, ctx.now),
        Next::Release => match plan.command(Reason::Released, |draft| release(draft, &stored)) {
            Ok(()) => return,
            Err(denied) => {
                let why = format!("the release cannot take effect anymore: {denied}");
                abandon(&mut service, RunState::Failed, why, ctx.now);
            }
        },
    }
    plan.put_service(service, Reason::PreDeploy);
}

/// Next step of a pending release.
enum Next {
    Stay,
    /// Its run changes to this one.
    Run(Run),
    /// It ends without effect, for this reason.
    Fail(String),
    /// It ends in that way once its step has ended.
    FailLater(String),
    /// It takes effect.
    Release,
}

fn next(plan: &mut Plan, ctx: &mut Context<'_>, service: &Service, pending: &PendingRelease) -> Next {
    let run = &pending.run;
    // A migration that has begun is not interrupted for the failure of another one.
    if run.state == RunState::Running {
        // Stored, because the other service may try its release again meanwhile.
        if pending.awaited_failure.is_empty()
            && let Err(why) = awaited(plan, pending)
        {
            return Next::FailLater(why);
        }
        return task::result(plan, Step::PreDeploy, &pending.spec, run, ctx.now)
            .map_or(Next::Stay, Next::Run);
    }
    let awaited = match awaited(plan, pending) {
        Ok(awaited) => awaited,
        Err(why) => return Next::Fail(why),
    };
    let is_due = pending.has_step && run.state == RunState::Waiting;
    let holder = || {
        let name = &staging::awaited_holder(plan, &pending.spec)?.spec.annotations.name;
        Some(format!("waiting for service {name} to give up a port or domain"))
    };
    let obstacle = if is_due { obstacle(plan, service, pending) } else { awaited.or_else(holder) };
    match obstacle {
        Some(message) if message == run.message => Next::Stay,
        Some(message) => Next::Run(Run { message, ..run.clone() }),
        None if is_due => Next::Run(task::start(plan, ctx, Step::PreDeploy, service, &pending.spec)),
        None => Next::Release,
    }
}

/// Returns the step of another service that a release still waits for, as text.
///
/// # Errors
/// Fails if the release of such a service has ended without effect.
fn awaited(view: &View, pending: &PendingRelease) -> Result<Option<String>, String> {
    if !pending.awaited_failure.is_empty() {
        return Err(pending.awaited_failure.clone());
    }
    let mut waits = None;
    for step in &pending.awaits {
        let other = view.service(&step.service).ok_or("a service of the same deploy was removed")?;
        let name = &other.spec.annotations.name;
        let has_taken_effect = step.is_of(other.releases.current.id)
            || step.release.is_some_and(|id| other.result_of(id) == Some(Outcome::Good));
        match other.pending().filter(|next| step.is_of(next.id)).map(|next| next.run.state) {
            None if !has_taken_effect => {
                return Err(format!("the release of {name} in the same deploy was replaced"));
            }
            None | Some(RunState::Succeeded) => {}
            Some(RunState::Waiting | RunState::Running) => {
                waits.get_or_insert_with(|| format!("waiting for the pre-deploy step of {name}"));
            }
            Some(RunState::Failed | RunState::Cancelled) => {
                return Err(format!("the release of {name} in the same deploy has not taken effect"));
            }
        }
    }
    Ok(waits)
}

/// Returns the reason why the step of a release may not start yet.
fn obstacle(view: &View, service: &Service, pending: &PendingRelease) -> Option<String> {
    let is_undoing = service.undo_run().is_some_and(|run| run.state == RunState::Running);
    if is_undoing || task::is_any_alive(view, &service.id) {
        return Some("the pre-deploy step is waiting for an earlier step to finish".into());
    }
    if let Some(earlier) = service.releases.current.writers.first() {
        return Some(format!("the pre-deploy step {}", template::waits_for(earlier)));
    }
    let open = dependency::open(view, &pending.spec, pending.dependencies.as_ref()).next()?;
    Some(format!("the pre-deploy step {}", open.words()))
}

/// Returns the new state of the run of `on_rollback`; none if it stays.
fn next_undo(
    plan: &mut Plan,
    ctx: &mut Context<'_>,
    service: &Service,
    migration: &Migration,
) -> Option<Run> {
    let run = migration.undo.as_ref()?;
    if run.state == RunState::Running {
        return task::result(plan, Step::OnRollback, &migration.spec, run, ctx.now);
    }
    is_undo_due(plan, service).then(|| task::start(plan, ctx, Step::OnRollback, service, &migration.spec))
}

/// True if `on_rollback` may start: no task needs the migrated data any more, and no other step runs. It would also undo
/// data that the step of a pending release has migrated.
fn is_undo_due(view: &View, service: &Service) -> bool {
    let has_later_step = service.pending().is_some_and(|pending| pending.has_step && pending.is_open());
    !has_later_step
        && is_undo_next(view, service, |task| task::is_alive(view, task))
        && !task::is_any_alive(view, &service.id)
}

/// True if `on_rollback` waits, the rollback is over, and no task of the release remains for which `counts` holds.
fn is_undo_next(view: &View, service: &Service, counts: impl Fn(&Task) -> bool) -> bool {
    let is_waiting = service.undo_run().is_some_and(|run| run.state == RunState::Waiting);
    let Some(migration) = service.releases.migration.as_deref().filter(|_| is_waiting) else { return false };
    let state = service.update_state();
    let remains = |task: &Arc<Task>| {
        task.spec_version == migration.spec_version && !task.is_of(service) && counts(task)
    };
    !matches!(state, Some(UpdateState::RollbackStarted | UpdateState::RollbackPaused))
        && !view.tasks_of_service(&service.id).any(remains)
}

#[cfg(test)]
mod tests;
