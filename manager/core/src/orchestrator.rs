//! Orchestrator: creates and removes tasks until each service has the right ones, in all modes.
//!
//! Reads:   services, tasks, nodes.
//! Writes:  new tasks in slots that should be filled and are not; desired REMOVE of tasks in slots that should not
//!          exist.
//! Never:   handles the end of a task, carries out updates, or chooses nodes (except for global tasks).
//! Start:   [`Orchestrator::plan`].

pub mod dirty;
mod job;
pub mod mode;
pub mod new_task;
pub mod slot;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::id::{NodeId, ServiceId};
use swarm_types::service::pre_deploy::Step;
use swarm_types::service::{Mode, Service};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake};
use crate::plan::Plan;
use crate::reason::Reason;
use crate::service::release::Purpose;
use crate::store::{Event, Object};
use crate::store::{SlotKey, View};
use new_task::{Start, create, set_desired};
use slot::{Slot, key_of, numbered, on_node};

/// The control loop. Keeps the active slots, so that a service of a million tasks is not walked for each event, and the
/// objects to check next.
#[derive(Debug, Clone, Default)]
pub struct Orchestrator {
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

impl ControlLoop for Orchestrator {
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

impl Orchestrator {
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
            let done = match plan.service(&id).cloned() {
                None if Step::of(&id).is_some() => true,
                Some(service) if service.is_unreleased() => true,
                None => self.remove_all(plan, &id),
                // `job_run` creates its tasks.
                Some(service) if service.is_scheduled() => true,
                Some(service) => match service.spec.mode {
                    Mode::Replicated { replicas } => self.replicate(plan, ctx, &service, replicas, growth),
                    Mode::ReplicatedJob { completions, concurrent } => {
                        job::replicate(plan, ctx, &service, completions, concurrent)
                    }
                    Mode::Global | Mode::GlobalJob => self.sweep(plan, &service),
                },
            };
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
                fill_node(plan, ctx, &service, key);
            }
        }
        Wake::Never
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
                create(plan, ctx, service, numbered(number), Purpose::Fill, Start::Now, Reason::ScaledUp);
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
                remove_slot(plan, &service.id, numbered(number));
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

    fn remove_all(&mut self, plan: &mut Plan, service: &ServiceId) -> bool {
        self.globals.remove(service);
        let room = plan.room();
        let unwanted = |t: &&Arc<Task>| t.desired_state < TaskState::Remove;
        let tasks: Vec<_> = plan.tasks_of_service(service).filter(unwanted).take(room + 1).cloned().collect();
        for task in tasks.iter().take(room) {
            set_desired(plan, task, TaskState::Remove, Reason::ServiceRemoved);
        }
        if tasks.len() > room {
            return false;
        }
        self.active.remove(service);
        true
    }
}

/// True if a change of a task cannot affect its slot or service, as with most events.
fn same_for_us(old: &Task, new: &Task) -> bool {
    old.desired_state == new.desired_state
        && old.status.state.is_terminal() == new.status.state.is_terminal()
        && old.node == new.node
}

/// Removes a slot: its tasks stop, and do not count for a later slot of the same number.
fn remove_slot(plan: &mut Plan, service: &ServiceId, key: SlotKey) {
    for task in Slot::read(plan, service, key).tasks {
        set_desired(plan, &task, TaskState::Remove, Reason::ScaledDown);
    }
}

/// Fills the slot of a global service on one node if the node exists, takes tasks and fits. The enforcer stops tasks
/// that must leave a node; here only the history of removed nodes is deleted.
fn fill_node(plan: &mut Plan, ctx: &mut Context<'_>, service: &Service, key: SlotKey) {
    match service.spec.mode {
        Mode::Global => {}
        Mode::GlobalJob => return job::fill_node(plan, ctx, service, key),
        Mode::Replicated { .. } | Mode::ReplicatedJob { .. } => return,
    }
    let slot = Slot::read(plan, &service.id, key);
    let Some(node) = plan.node(&key.node).cloned() else {
        for task in slot.tasks {
            set_desired(plan, &task, TaskState::Remove, Reason::NodeGone);
        }
        return;
    };
    if !slot.is_active() && mode::belongs_on(service, &node) {
        // A task that had to leave while the node was absent or drained may still be running.
        let start = if slot.tasks.iter().any(|t| t.is_live()) { Start::After(ctx.now) } else { Start::Now };
        create(plan, ctx, service, key, Purpose::Fill, start, Reason::NodeFits);
    }
}
