//! Update: which slots an update or rollback takes next, and when it has ended.
//!
//! Reads:   a service, its tasks, nodes, and the services that it depends on.
//! Writes:  causes for slots; the update and the phase of the current release; on rollback Service.spec.
//! Never:   creates or stops a task itself; stores its progress: that follows from the tasks' templates, states and times.
//! Start:   [`step`], [`Progress::read`].
//!
//! An update belongs to one spec: a new spec clears its status, and the next pass begins again. A successor that cannot
//! start stops nothing: the update pauses with the reason. While the [release] is held, no task is replaced.
//!
//! The parallelism holds across updates: a slot that is [broken](proof::is_broken) is updated first, and counts until it has a
//! result. The first batch of an unproven template is a [trial](proof::is_on_trial). Files in reading order: `standing.rs`, `progress.rs`,
//! `status.rs`.

mod progress;
mod standing;
mod status;

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::id::{NodeId, ServiceId};
use swarm_types::service::phase;
use swarm_types::service::{Service, UpdateState, UpdateStatus};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

pub use progress::{Progress, trial_phase};
use standing::Outdated;
pub(crate) use standing::is_held;
use status::{ended, fail, is_rollback, put_status, running};

use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake, take_due};
use crate::node::absence::is_lost;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::scheduler::feasibility::no_room_for;
use crate::service::dependency::{self, Waiting};
use crate::service::release;
use crate::service::template;
use crate::slot::state::{Slot, slot_of};
use crate::slot::{self, Budget, Cause, Pause, Urgency, proof};
use crate::store::{Event, Object, View};
use crate::task::dirty::is_dirty;
use crate::task::rules::{Decision, decide, policy};

/// Keeps the services that are being updated, so that events of others cost nothing.
#[derive(Debug, Clone, Default)]
pub struct Update {
    /// Services whose spec must be compared with all tasks: any of those may have become outdated.
    changed: BTreeSet<ServiceId>,
    /// Services in the middle of an update.
    rolling: BTreeSet<ServiceId>,
    /// Updates that wait for other services.
    dependent: Waiting<ServiceId>,
    timers: BTreeSet<(Timestamp, ServiceId)>,
    budget: Budget,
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
                self.changed.extend(self.budget.turns.woken(&t.node));
                self.changed.extend(self.rolling.get(&t.service));
            }
            // Global tasks on a node that was paused may be updated now.
            Event::Updated { old: Object::Node(old), new: Object::Node(new) }
                if (&old.spec, &old.description, &old.status.addr)
                    == (&new.spec, &new.description, &new.status.addr) =>
            {
                self.changed.append(&mut self.rolling);
            }
            Event::Created(Object::Node(node))
            | Event::Updated { new: Object::Node(node), .. }
            | Event::Deleted(Object::Node(node)) => {
                self.nodes.insert(node.id);
                self.changed.append(&mut self.rolling);
            }
            _ => {}
        }
    }

    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        self.budget.begin();
        let mut due = std::mem::take(&mut self.changed);
        for node in std::mem::take(&mut self.nodes) {
            // Tasks with an older spec version, which were kept because their node satisfied the new constraints.
            let older = |task: &&Arc<Task>| {
                plan.service(&task.service).is_some_and(|service| service.spec_version != task.spec_version)
            };
            due.extend(plan.tasks_on_node(&node).filter(older).map(|task| task.service));
        }
        due.extend(take_due(&mut self.timers, ctx.now));
        while let Some(id) = due.pop_first() {
            let before = plan.len();
            let next = match plan.is_full() {
                true => Some(Wake::Now),
                false => plan.for_service(id, |plan| self.decide(plan, ctx, id)).flatten(),
            };
            // Other services may wait for these changes.
            let woken = plan.fresh()[before..].iter().flat_map(|event| self.dependent.woken(event));
            due.extend(woken.filter(|other| *other != id && dependency::depends_on(plan, other, &id)));
            if next == Some(Wake::Now) {
                due.insert(id);
                self.changed = due;
                return Wake::Now;
            }
            self.rolling.remove(&id);
            if let (Some(wake), Some(service)) = (next, plan.service(&id)) {
                self.rolling.insert(id);
                self.dependent.add(service, id);
                self.timers.extend(if let Wake::At(at) = wake { Some((at, id)) } else { None });
            }
        }
        self.timers.first().map_or(Wake::Never, |(at, _)| Wake::At(*at))
    }
}

impl Update {
    fn decide(&mut self, plan: &mut Plan, ctx: &mut Context<'_>, id: ServiceId) -> Next {
        let settled = release::settle(plan, &id, ctx.now);
        let stepped = step(plan, ctx, &id, &mut self.budget);
        settled.into_iter().chain(stepped).reduce(Wake::min)
    }
}

/// When the next step of an update is due, besides after an event of its tasks. None: there is no update, or it is over.
type Next = Option<Wake>;

/// Returns the condition when nothing is left to do: an event, if outdated tasks were kept.
fn rest(progress: &Progress) -> Next {
    (progress.held > 0).then_some(Wake::Never)
}

fn step(plan: &mut Plan, ctx: &mut Context<'_>, id: &ServiceId, budget: &mut Budget) -> Next {
    let service = plan.service(id).cloned()?;
    if service.spec.mode.is_job() || service.is_scheduled() {
        // A job has no tasks to replace: it runs again with the spec that it has returned to.
        if let Some(status) = service.update_status().filter(|_| is_rollback(&service)) {
            let progress = Progress::read(plan, &service, status.started_at, ctx.now);
            put_status(plan, &service, ended(&service, &progress, status.started_at, ctx.now));
        }
        return None;
    }
    let status = service.update_status();
    match status.as_ref().map(|s| s.state) {
        Some(UpdateState::Paused | UpdateState::RollbackPaused) => return None,
        Some(UpdateState::Completed | UpdateState::RollbackCompleted) | None => {
            if !plan.tasks_of_service(id).any(|t| is_outdated(plan, t, &service)) {
                return None;
            }
            // Slots in which the last update has given up stay as they are.
            let since = status.as_ref().map_or(ctx.now, |status| status.started_at);
            let progress = Progress::read(plan, &service, since, ctx.now);
            // A node that was down for a moment has left a running task with a successor that no update watches.
            let has_begun = status.is_none() && progress.beside.iter().any(|old| !is_lost(old));
            if !progress.has_outdated() && progress.ripe.is_empty() && !has_begun {
                return rest(&progress);
            }
        }
        Some(UpdateState::Updating | UpdateState::RollbackStarted) => {}
    }
    let open = |s: &UpdateStatus| matches!(s.state, UpdateState::Updating | UpdateState::RollbackStarted);
    let started = status.filter(open).map_or(ctx.now, |s| s.started_at);
    let progress = Progress::read(plan, &service, started, ctx.now);
    let policy = policy(&service);
    if service.is_held() && !progress.is_done() {
        return advance(plan, ctx, &service, &progress, started, budget);
    }
    if let Some(why) = progress.failure(policy) {
        return fail(plan, ctx, &service, &progress, started, &why);
    }
    if progress.batch.has_passed() {
        let mut service = Service::clone(&service);
        service.releases.current.note(phase::Event::TrialPassed);
        plan.put_service(service, Reason::TrialPassed);
        return Some(Wake::Now);
    }
    if progress.is_done() {
        let status = ended(&service, &progress, started, ctx.now);
        // Failures within the allowed ratio do not count. Without any task, nothing is known.
        let has_run = template::has_started(plan, &service, service.template())
            && !proof::is_unfinished(plan, &service);
        let mut service = Service::clone(&service);
        if has_run && progress.total > 0 && !progress.has_failed(policy) {
            service.releases.current.note(phase::Event::Proven);
        }
        put_status(plan, &service, status);
        return rest(&progress);
    }
    advance(plan, ctx, &service, &progress, started, budget)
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
    budget: &mut Budget,
) -> Next {
    let (policy, mut next) = (policy(service), progress.next);
    for &(key, cause) in &progress.ripe {
        if plan.is_full() {
            return Some(Wake::Now);
        }
        let slot = Slot::read(plan, &service.id, key);
        if let Some(Pause::Until(at)) = slot::apply(plan, ctx, budget, (service.id, key), &slot, cause) {
            next = next.into_iter().chain([at]).min();
        }
    }
    let width = if policy.parallelism == 0 { u64::MAX } else { policy.parallelism };
    let waits = dependency::not_ready(plan, service);
    let (mut free, mut gate) = (width.saturating_sub(progress.busy), None);
    for slot in progress.outdated.iter().filter(|_| waits.is_none()) {
        if slot.urgency != Urgency::Idle && free == 0 {
            continue;
        }
        if plan.is_full() {
            return Some(Wake::Now);
        }
        if slot.urgency == Urgency::Serving {
            // Checked once a step, because all slots have the same template.
            let closed = gate.get_or_insert_with(|| no_room_for(plan, service));
            if let Some(why) = closed.clone() {
                // Idle slots may have got successors in this step, which must be withdrawn too.
                let progress = Progress::read(plan, service, started, ctx.now);
                return fail(plan, ctx, service, &progress, started, &why);
            }
        }
        begin(plan, ctx, slot);
        // The next step knows whether an idle slot has found a node, and so stays busy.
        free = free.saturating_sub(1);
    }
    put_status(plan, service, running(service, started, waits));
    Some(next.map_or(Wake::Never, Wake::At))
}

fn begin(plan: &mut Plan, ctx: &mut Context<'_>, outdated: &Outdated) {
    let slot = slot_of(&outdated.old);
    let retry = match outdated.failed.as_deref().map(decide) {
        Some(Decision::At(at, attempt)) => Some((at, attempt)),
        Some(Decision::Never) | None => None,
    };
    // A successor with the old template would only be replaced again.
    slot::change(plan, ctx, slot, Cause::Withdrawn(Reason::SpecChanged));
    slot::change(plan, ctx, slot, Cause::Outdated { urgency: outdated.urgency, retry });
}

#[cfg(test)]
mod sequence_tests;
#[cfg(test)]
mod succession_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod trial_tests;
