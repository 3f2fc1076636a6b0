//! Update: the next step of an update or rollback of a service's template.
//!
//! Reads:   a service, its tasks, nodes, and the services that it depends on.
//! Writes:  replacements of tasks with another template; Service.update_status; Release.trial; on rollback Service.spec.
//! Never:   stores its progress: that follows from the tasks' templates, states and times.
//! Start:   [`Update::plan`], [`Progress::read`].
//!
//! An update belongs to one spec: a new spec clears `update_status`, and the next pass begins again. A running task
//! continues until its successor has a node, its image and its container there; with start-first until that one runs,
//! if there is room for both. A successor that cannot start stops nothing: the update pauses with the reason. While the
//! [release] is held, no task is replaced.
//!
//! The parallelism is one budget across updates: a slot that is [broken](health::is_broken) is updated first, and uses
//! the budget until it has a result. The first batch of an unproven template is a [trial].

mod failure;
pub(crate) mod health;
mod outdated;
mod progress;
mod status;
pub mod trial;
mod turns;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::id::{NodeId, ServiceId};
use swarm_types::node::Node;
use swarm_types::service::release::Trial;
use swarm_types::service::{Service, UpdateState, UpdateStatus};
use swarm_types::task::policy::{FailureAction, UpdatePolicy};
use swarm_types::task::state::TaskState;
use swarm_types::task::{Attempt, Task};
use swarm_types::time::Timestamp;

use failure::fail;
use outdated::Outdated;
pub use progress::Progress;
pub(crate) use progress::is_held;
use status::{ended, is_rollback, put_status, running};
use turns::Turns;

use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake};
use crate::node::absence::{is_away, is_lost};
use crate::orchestrator::dirty::is_dirty;
use crate::orchestrator::new_task::{Start, put_beside, replace, set_desired};
use crate::plan::Plan;
use crate::reason::Reason;
use crate::scheduler::feasibility::no_room_for;
use crate::scheduler::filter;
use crate::service::dependency::{self, Waiting};
use crate::service::release;
use crate::store::{Event, Object, View};
use crate::task::rules::{Decision, decide};

/// The control loop. Keeps the services that are being updated, so that events of others cost nothing.
#[derive(Debug, Clone, Default)]
pub struct Update {
    /// Services whose spec must be compared with all tasks: any of those may have become outdated.
    changed: BTreeSet<ServiceId>,
    /// Services in the middle of an update; true if something has happened to them.
    rolling: BTreeMap<ServiceId, bool>,
    /// Updates that wait for other services.
    dependent: Waiting<ServiceId>,
    timers: BTreeSet<(Timestamp, ServiceId)>,
    turns: Turns,
    /// Nodes that may satisfy different constraints now.
    nodes: BTreeSet<NodeId>,
}

impl ControlLoop for Update {
    fn restore(view: &View) -> Self {
        Self { changed: view.services().map(|s| s.id).collect(), ..Self::default() }
    }

    fn observe(&mut self, event: &Event) {
        self.changed.extend(self.dependent.woken(event));
        match event {
            Event::Created(Object::Service(s)) | Event::Updated { new: Object::Service(s), .. } => {
                self.changed.insert(s.id);
            }
            Event::Deleted(Object::Service(s)) => {
                self.rolling.remove(&s.id);
            }
            Event::Created(Object::Task(t))
            | Event::Updated { new: Object::Task(t), .. }
            | Event::Deleted(Object::Task(t)) => {
                self.changed.extend(self.turns.woken(&t.node));
                if let Some(touched) = self.rolling.get_mut(&t.service) {
                    *touched = true;
                }
            }
            Event::Updated { old: Object::Node(old), new: Object::Node(new) }
                if (&old.spec, &old.description, &old.status.addr)
                    != (&new.spec, &new.description, &new.status.addr) =>
            {
                self.nodes.insert(new.id);
                self.rolling.values_mut().for_each(|touched| *touched = true);
            }
            Event::Deleted(Object::Node(old)) => {
                self.nodes.insert(old.id);
                self.rolling.values_mut().for_each(|touched| *touched = true);
            }
            // Global tasks on a node that was paused may be updated now.
            Event::Created(Object::Node(_)) | Event::Updated { new: Object::Node(_), .. } => {
                self.rolling.values_mut().for_each(|touched| *touched = true);
            }
            _ => {}
        }
    }

    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        self.turns.begin();
        let mut due = std::mem::take(&mut self.changed);
        for node in std::mem::take(&mut self.nodes) {
            // Tasks with an older spec version, which were kept because their node satisfied the new constraints.
            let older = |task: &&Arc<Task>| {
                plan.service(&task.service).is_some_and(|service| service.spec_version != task.spec_version)
            };
            due.extend(plan.tasks_on_node(&node).filter(older).map(|task| task.service));
        }
        due.extend(self.rolling.iter().filter(|(_, touched)| **touched).map(|(id, _)| *id));
        while let Some((at, service)) = self.timers.first().copied().filter(|(at, _)| *at <= ctx.now) {
            self.timers.remove(&(at, service));
            due.insert(service);
        }
        while let Some(id) = due.pop_first() {
            if plan.is_full() {
                due.insert(id);
                self.changed = due;
                return Wake::Now;
            }
            self.rolling.remove(&id);
            let before = plan.fresh().len();
            if let Some(wake) = release::settle(plan, &id, ctx.now) {
                self.await_events(plan, id);
                self.timers.extend(if let Wake::At(at) = wake { Some((at, id)) } else { None });
            }
            let next = step(plan, ctx, &id, &mut self.turns);
            // Other services may wait for these changes.
            let woken = plan.fresh()[before..].iter().flat_map(|event| self.dependent.woken(event));
            due.extend(woken.filter(|other| *other != id && dependency::depends_on(plan, other, &id)));
            match next {
                Next::Nothing => {}
                Next::Event => self.await_events(plan, id),
                Next::Wake(at) => {
                    self.await_events(plan, id);
                    self.timers.insert((at, id));
                }
                Next::More => {
                    due.insert(id);
                    self.changed = due;
                    return Wake::Now;
                }
            }
        }
        self.timers.first().map_or(Wake::Never, |(at, _)| Wake::At(*at))
    }
}

impl Update {
    fn await_events(&mut self, view: &View, id: ServiceId) {
        self.rolling.insert(id, false);
        if let Some(service) = view.service(&id) {
            self.dependent.add(service, id);
        }
    }
}

/// Condition for the next step of an update.
enum Next {
    /// There is no update, or it is over.
    Nothing,
    /// An event of the service's tasks.
    Event,
    /// An event, or this time.
    Wake(Timestamp),
    /// Room in the plan, or a pass that begins with the changed service.
    More,
}

/// Returns the condition when nothing is left to do: an event, if outdated tasks were kept.
fn rest(progress: &Progress) -> Next {
    if progress.held > 0 { Next::Event } else { Next::Nothing }
}

fn step(plan: &mut Plan, ctx: &mut Context<'_>, id: &ServiceId, turns: &mut Turns) -> Next {
    let Some(service) = plan.service(id).cloned() else { return Next::Nothing };
    if service.spec.mode.is_job() || service.is_scheduled() {
        // A job has no tasks to replace: it runs again with the spec that it has returned to.
        if let Some(status) = service.update_status.as_ref().filter(|_| is_rollback(&service)) {
            let progress = Progress::read(plan, &service, status.started_at, ctx.now);
            put_status(plan, &service, ended(&service, &progress, status.started_at, ctx.now));
        }
        return Next::Nothing;
    }
    let status = service.update_status.clone();
    match status.as_ref().map(|s| s.state) {
        Some(UpdateState::Paused | UpdateState::RollbackPaused) => return Next::Nothing,
        Some(UpdateState::Completed | UpdateState::RollbackCompleted) | None => {
            if !plan.tasks_of_service(id).any(|t| is_outdated(plan, t, &service)) {
                return Next::Nothing;
            }
            // Slots in which the last update has given up stay as they are.
            let since = status.as_ref().map_or(ctx.now, |status| status.started_at);
            let progress = Progress::read(plan, &service, since, ctx.now);
            // A node that was down for a moment has left a running task with a successor that no update watches.
            let has_begun = status.is_none() && progress.beside.iter().any(|(old, _)| !is_lost(old));
            if !progress.has_outdated() && progress.relieved.is_empty() && !has_begun {
                return rest(&progress);
            }
        }
        Some(UpdateState::Updating | UpdateState::RollbackStarted) => {}
    }
    let open = |s: &UpdateStatus| matches!(s.state, UpdateState::Updating | UpdateState::RollbackStarted);
    let started = status.filter(open).map_or(ctx.now, |s| s.started_at);
    let progress = Progress::read(plan, &service, started, ctx.now);
    let policy = policy(&service);
    if service.held_since().is_some() && !progress.done {
        return advance(plan, ctx, &service, &progress, started, turns);
    }
    if progress.has_failed(policy) && policy.failure_action != FailureAction::Continue {
        let why = match progress.failure {
            Some(task) => format!("failure or early termination of task {task}"),
            None => "failure of a task".to_owned(),
        };
        return fail(plan, &service, &progress, started, &why);
    }
    if let Some(why) = progress.no_room.as_ref().filter(|_| policy.failure_action != FailureAction::Continue)
    {
        return fail(plan, &service, &progress, started, why);
    }
    if progress.batch.has_passed() {
        let mut service = Service::clone(&service);
        service.release.get_or_insert_default().trial = Trial::Passed;
        plan.put_service(service, Reason::TrialPassed);
        return Next::More;
    }
    if progress.done {
        let status = ended(&service, &progress, started, ctx.now);
        // Failures within the allowed ratio do not count. Without any task, nothing is known.
        let has_run = release::has_started(plan, &service, service.template())
            && !health::is_unfinished(plan, &service);
        let is_unproven =
            service.is_unproven && (progress.has_failed(policy) || progress.total == 0 || !has_run);
        put_status(plan, &Service { is_unproven, ..Service::clone(&service) }, status);
        return rest(&progress);
    }
    advance(plan, ctx, &service, &progress, started, turns)
}

/// Returns the policy that applies now: a rollback has its own.
pub(crate) fn policy(service: &Service) -> &UpdatePolicy {
    match service.update_status.as_ref().map(|status| status.state) {
        Some(UpdateState::RollbackStarted | UpdateState::RollbackPaused) => service.spec.rollback_policy(),
        _ => &service.spec.update,
    }
}

/// True if the task has an outdated template, and is wanted or may be the last one of its slot.
fn is_outdated(view: &View, task: &Task, service: &Service) -> bool {
    task.desired_state < TaskState::Remove && is_dirty(view, task, service)
}

/// Updates as many slots as the parallelism allows.
fn advance(
    plan: &mut Plan,
    ctx: &mut Context<'_>,
    service: &Service,
    progress: &Progress,
    started: Timestamp,
    turns: &mut Turns,
) -> Next {
    let (policy, mut next) = (policy(service), progress.next);
    let prepared = progress.beside.iter().filter(|(_, new)| new.status.state == TaskState::Ready);
    let prepared: BTreeMap<_, _> = prepared.map(|(old, new)| (old.id, new)).collect();
    for old in &progress.relieved {
        if plan.is_full() {
            return Next::More;
        }
        match prepared.get(&old.id).map_or(Ok(()), |new| turns.take(plan, new, ctx.now)) {
            Ok(()) => set_desired(plan, old, TaskState::Shutdown, Reason::SpecChanged),
            Err(at) => next = next.into_iter().chain([at]).min(),
        }
    }
    let width = if policy.parallelism == 0 { u64::MAX } else { policy.parallelism };
    let waits = dependency::not_ready(plan, service);
    let (mut free, mut gate) = (width.saturating_sub(progress.busy), None);
    for slot in progress.outdated.iter().filter(|_| waits.is_none()) {
        if (!slot.is_idle || slot.recovers) && free == 0 {
            continue;
        }
        if plan.is_full() {
            return Next::More;
        }
        if !slot.is_idle {
            // Checked once a step, because all slots have the same template.
            let closed = gate.get_or_insert_with(|| no_room_for(plan, service));
            if let Some(why) = closed.clone() {
                // Idle slots may have got successors in this step, which must be withdrawn too.
                let progress = Progress::read(plan, service, started, ctx.now);
                return fail(plan, service, &progress, started, &why);
            }
        }
        let before = plan.fresh().len();
        take(plan, ctx, service, slot);
        // The next step knows whether an idle slot has found a node, and so uses the budget.
        if !slot.is_idle || plan.fresh().len() > before {
            free = free.saturating_sub(1);
        }
    }
    put_status(plan, service, running(service, started, waits));
    next.map_or(Next::Event, Next::Wake)
}

fn take(plan: &mut Plan, ctx: &mut Context<'_>, service: &Service, slot: &Outdated) {
    let old = &slot.old;
    for other in &slot.relievers {
        set_desired(plan, other, TaskState::Remove, Reason::SpecChanged);
    }
    // The new template may not fit the node of a global task, or the node is down: then the node gets the new task when
    // it returns.
    let stays = |node: &Arc<Node>| filter::fits_forever(&service.spec.task, node);
    if old.slot == 0 && (is_away(plan, old) || !plan.node(&old.node).is_some_and(stays)) {
        set_desired(plan, old, TaskState::Shutdown, Reason::SpecChanged);
        return;
    }
    let stopped = !old.status.state.consumes_resources();
    // A lost task may still serve, and continues if its node returns before another can take the slot.
    if stopped || slot.is_idle && !(slot.recovers && is_lost(old)) {
        // A task with a node may already run, and a waiting one may wait for its predecessor to stop.
        let is_first = stopped && old.desired_state != TaskState::Ready;
        let start = if is_first { Start::Now } else { Start::After(ctx.now) };
        replace(plan, ctx, service, old, start, Attempt::default(), Reason::SpecChanged);
        return;
    }
    // The new task is prepared while the old one runs. Whether both may run at once is decided when it has a node.
    let (at, attempt) = match slot.failed.as_deref().map(decide) {
        Some(Decision::At(at, attempt)) => (at.max(ctx.now), attempt),
        Some(Decision::Never) | None => (ctx.now, Attempt::default()),
    };
    put_beside(plan, ctx, service, old, Start::After(at), attempt, Reason::SpecChanged);
}

#[cfg(test)]
mod sequence_tests;
#[cfg(test)]
mod succession_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod trial_tests;
