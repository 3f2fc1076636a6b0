//! Scaling: which slots a service should have, in all modes.
//!
//! Reads:   services, tasks, nodes.
//! Writes:  the causes [`Cause::Added`] and [`Cause::Removed`].
//! Never:   handles the end of a task, carries out updates, or chooses nodes (except for global tasks).
//! Start:   [`Scaling::plan`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::id::{NodeId, ServiceId};
use swarm_types::service::pre_deploy::Step;
use swarm_types::service::{Mode, Service};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

use super::state::{Slot, key_of, numbered, on_node};
use super::{Budget, Cause, mode};
use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake};
use crate::job;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::store::{Event, Object};
use crate::store::{SlotKey, View};

/// Keeps the active slots, so that a service of a million tasks is not walked for each event, and the
/// objects to check next.
#[derive(Debug, Clone, Default)]
pub struct Scaling {
    /// Active numbered slots of every replicated service; no entry means none.
    active: BTreeMap<ServiceId, BTreeSet<u64>>,
    globals: BTreeSet<ServiceId>,
    dirty_slots: BTreeSet<(ServiceId, SlotKey)>,
    dirty_services: BTreeSet<ServiceId>,
    dirty_nodes: BTreeSet<NodeId>,
}

/// New slots of one plan.
struct Growth {
    /// Number of slots that may still be created.
    allowed: usize,
    /// Services that get more slots in the next plan.
    unfinished: BTreeSet<ServiceId>,
}

impl ControlLoop for Scaling {
    fn restore(view: &View) -> Self {
        let mut this = Self::default();
        for service in view.services() {
            this.notice_service(service);
        }
        for task in view.tasks() {
            this.dirty_slots.insert((task.service, key_of(task)));
            this.dirty_services.insert(task.service);
        }
        this
    }

    fn observe(&mut self, event: &Event) {
        match event {
            Event::Created(object) | Event::Deleted(object) => self.notice(object),
            Event::Updated { old, new } => match (old, new) {
                (Object::Task(old), Object::Task(new)) if same_for_us(old, new) => {}
                (_, new) => self.notice(new),
            },
        }
    }

    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        // The allocator and the scheduler each change a new task once more. If the plan has room for that, the task is
        // written to the log once instead of three times, and starts before the last one is created.
        let mut growth = Growth { allowed: (plan.room() / 3).max(1), unfinished: BTreeSet::new() };
        let wake = self.plan_dirty(plan, ctx, &mut growth);
        if growth.unfinished.is_empty() {
            return wake;
        }
        self.dirty_services.append(&mut growth.unfinished);
        Wake::Now
    }
}

impl Scaling {
    fn plan_dirty(&mut self, plan: &mut Plan, ctx: &mut Context<'_>, growth: &mut Growth) -> Wake {
        while let Some((service, key)) = self.dirty_slots.pop_first() {
            self.read_slot(plan, &service, key);
        }
        for node in std::mem::take(&mut self.dirty_nodes) {
            for service in &self.globals {
                self.dirty_slots.insert((*service, on_node(node)));
            }
        }
        while let Some(id) = self.dirty_services.pop_first() {
            let done = plan.for_service(id, |plan| self.scale(plan, ctx, id, growth)).unwrap_or(true);
            if !done {
                self.dirty_services.insert(id);
                return Wake::Now;
            }
        }
        while let Some((id, key)) = self.dirty_slots.pop_first() {
            if plan.is_full() {
                self.dirty_slots.insert((id, key));
                return Wake::Now;
            }
            let is_filled = |service: &Arc<Service>| !service.is_scheduled() && !service.is_unreleased();
            if let Some(service) = plan.service(&id).cloned().filter(is_filled) {
                plan.for_service(id, |plan| fill_node(plan, ctx, &service, key));
            }
        }
        Wake::Never
    }

    /// Adds and removes the slots of a service. Returns false if the plan was full before the last.
    fn scale(&mut self, plan: &mut Plan, ctx: &mut Context<'_>, id: ServiceId, growth: &mut Growth) -> bool {
        match plan.service(&id).cloned() {
            None if Step::of(&id).is_some() => true,
            Some(service) if service.is_unreleased() => true,
            None => self.remove_all(plan, ctx, id),
            // Its runs create its tasks.
            Some(service) if service.is_scheduled() => true,
            Some(service) => match service.spec.mode {
                Mode::Replicated { replicas } => self.replicate(plan, ctx, &service, replicas, growth),
                Mode::ReplicatedJob { completions, concurrent } => {
                    job::task::replicate(plan, ctx, &service, completions, concurrent)
                }
                Mode::Global | Mode::GlobalJob => self.sweep(plan, &service),
            },
        }
    }

    fn notice(&mut self, object: &Object) {
        match object {
            Object::Service(service) => self.notice_service(service),
            Object::Node(node) => {
                self.dirty_nodes.insert(node.id);
            }
            Object::Task(task) => {
                self.dirty_slots.insert((task.service, key_of(task)));
                if task.slot != 0 {
                    self.dirty_services.insert(task.service);
                }
            }
            Object::Cluster(_)
            | Object::Network(_)
            | Object::Data(_)
            | Object::Volume(_)
            | Object::Stack(_) => {}
        }
    }

    fn notice_service(&mut self, service: &Service) {
        self.dirty_services.insert(service.id);
        if service.spec.mode.is_per_node() {
            self.globals.insert(service.id);
        }
    }

    /// Updates the active slots with the state of a numbered slot; slots of global services are left to [`fill_node`].
    fn read_slot(&mut self, plan: &Plan, service: &ServiceId, key: SlotKey) {
        if key.slot == 0 {
            // Handled after the services; the slots of a removed service are removed with it.
            if let Some(node) = self.globals.contains(service).then_some(key.node) {
                self.dirty_nodes.insert(node);
            }
            if plan.service(service).is_none() {
                self.dirty_services.insert(*service);
            }
            return;
        }
        let slots = self.active.entry(*service).or_default();
        if Slot::read(plan, service, key).is_active() {
            slots.insert(key.slot);
        } else {
            slots.remove(&key.slot);
        }
        if slots.is_empty() {
            self.active.remove(service);
        }
    }

    fn replicate(
        &mut self,
        plan: &mut Plan,
        ctx: &mut Context<'_>,
        service: &Arc<Service>,
        replicas: u64,
        growth: &mut Growth,
    ) -> bool {
        let active = self.active.entry(service.id).or_default();
        let have = u64::try_from(active.len()).expect("a count fits 64 bits");
        if have < replicas {
            let missing = usize::try_from(replicas - have).unwrap_or(usize::MAX);
            let wanted = missing.min(growth.allowed);
            // No more than the plan can hold: the next pass creates the others.
            let free: Vec<u64> = mode::lowest_free(active).take(wanted.min(plan.room())).collect();
            for &number in &free {
                change(plan, ctx, service.id, numbered(number), Cause::Added);
                active.insert(number);
            }
            growth.allowed -= free.len();
            if wanted < missing {
                growth.unfinished.insert(service.id);
            }
            return free.len() == wanted;
        }
        let surplus = usize::try_from(have - replicas).unwrap_or(usize::MAX);
        let mut left = surplus;
        if surplus > 0 {
            for number in mode::surplus(plan, service, active, surplus, ctx.now) {
                if plan.is_full() {
                    break;
                }
                change(plan, ctx, service.id, numbered(number), Cause::Removed(Reason::ScaledDown));
                active.remove(&number);
                left -= 1;
            }
        }
        left == 0
    }

    /// Marks the slots of a global service: one for each node.
    fn sweep(&mut self, plan: &Plan, service: &Service) -> bool {
        self.dirty_slots.extend(plan.nodes().map(|n| (service.id, on_node(n.id))));
        self.dirty_slots.extend(plan.tasks_of_service(&service.id).map(|t| (service.id, key_of(t))));
        true
    }

    fn remove_all(&mut self, plan: &mut Plan, ctx: &mut Context<'_>, service: ServiceId) -> bool {
        self.globals.remove(&service);
        let kept = plan.tasks_of_service(&service).filter(|task| task.desired_state < TaskState::Remove);
        let keys = BTreeSet::from_iter(kept.take(plan.room() + 1).map(|task| key_of(task)));
        for key in keys {
            if plan.is_full() {
                return false;
            }
            change(plan, ctx, service, key, Cause::Removed(Reason::ServiceRemoved));
        }
        self.active.remove(&service);
        // More tasks than were read may be left.
        !plan.is_full()
    }
}

fn change(plan: &mut Plan, ctx: &mut Context<'_>, service: ServiceId, key: SlotKey, cause: Cause) {
    super::change(plan, ctx, &mut Budget::default(), (service, key), cause);
}

/// True if a change of a task cannot affect its slot or service, as with most events.
fn same_for_us(old: &Task, new: &Task) -> bool {
    old.desired_state == new.desired_state
        && old.status.state.is_terminal() == new.status.state.is_terminal()
        && old.node == new.node
}

/// Adds the slot of a global service on a node that takes tasks and fits, and removes that on a removed node.
fn fill_node(plan: &mut Plan, ctx: &mut Context<'_>, service: &Service, key: SlotKey) {
    match service.spec.mode {
        Mode::Global => {}
        Mode::GlobalJob => return job::task::fill_node(plan, ctx, service, key),
        Mode::Replicated { .. } | Mode::ReplicatedJob { .. } => return,
    }
    match plan.node(&key.node) {
        None => change(plan, ctx, service.id, key, Cause::Removed(Reason::NodeGone)),
        Some(node) if mode::belongs_on(service, node) => change(plan, ctx, service.id, key, Cause::Added),
        Some(_) => {}
    }
}
