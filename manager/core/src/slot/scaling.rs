//! Scaling: which slots a service should have, in all modes.
//!
//! Reads:   services, tasks, nodes.
//! Writes:  the causes [`Cause::Added`] and [`Cause::Removed`].
//! Never:   handles the end of a task, carries out updates, or chooses nodes (except for global tasks).
//! Start:   [`Scaling::plan`].

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::id::{NodeId, ServiceId};
use swarm_types::node::NodeState;
use swarm_types::service::pre_deploy::Step;
use swarm_types::service::{Mode, Service};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use super::state::{Slot, SlotId, numbered, on_node, slot_of};
use super::{Cause, change};
use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake};
use crate::job;
use crate::node::absence::is_lost;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::slot::proof::{Monitor, is_broken};
use crate::store::{Event, Object, View};
use crate::task::rules::belongs_on;

/// Keeps the active slots, so that a service of a million tasks is not walked for each event, and the objects to check next.
#[derive(Debug, Clone, Default)]
pub struct Scaling {
    /// Active numbered slots of every service; no entry means none.
    active: BTreeMap<ServiceId, BTreeSet<u64>>,
    dirty_slots: BTreeSet<SlotId>,
    dirty_services: BTreeSet<ServiceId>,
    dirty_nodes: BTreeSet<NodeId>,
}

impl ControlLoop for Scaling {
    fn restore(view: &View) -> Self {
        let dirty_slots = view.tasks().map(|task| slot_of(task)).collect();
        let dirty_services = view.services().map(|service| service.id).collect();
        Scaling { dirty_slots, dirty_services, ..Scaling::default() }
    }

    fn observe(&mut self, event: &Event) {
        let outline = |task: &Task| (task.desired_state, task.is_live(), task.node);
        match (event, event.latest()) {
            (Event::Updated { old: Object::Task(old), .. }, Object::Task(new))
                if outline(old) == outline(new) => {}
            (_, Object::Task(task)) => drop(self.dirty_slots.insert(slot_of(task))),
            (_, Object::Service(service)) => drop(self.dirty_services.insert(service.id)),
            (_, Object::Node(node)) => drop(self.dirty_nodes.insert(node.id)),
            _ => {}
        }
    }

    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        self.collect(plan);
        // The allocator and the scheduler each change a new task once more. If the plan has room for that, the task is
        // written to the log once instead of three times, and starts before the last one is created.
        let mut growth = (plan.room() / 3).max(1);
        for id in std::mem::take(&mut self.dirty_services) {
            if plan.is_full()
                || plan.for_service(id, |plan| self.scale(plan, ctx, id, &mut growth)) == Some(false)
            {
                self.dirty_services.insert(id);
            }
        }
        while !plan.is_full()
            && let Some(slot) = self.dirty_slots.pop_first()
        {
            plan.for_service(slot.0, |plan| fill_node(plan, ctx, slot));
        }
        if self.dirty_services.is_empty() && self.dirty_slots.is_empty() { Wake::Never } else { Wake::Now }
    }
}

impl Scaling {
    /// Reads the numbered slots that have changed. Only slots on nodes stay dirty.
    fn collect(&mut self, view: &View) {
        for (service, key) in
            self.dirty_slots.extract_if(.., |(id, key)| key.slot != 0 || view.service(id).is_none())
        {
            self.dirty_services.insert(service);
            let active = self.active.entry(service).or_default();
            if key.slot != 0 && Slot::read(view, &service, key).is_active() {
                active.insert(key.slot);
            } else {
                active.remove(&key.slot);
            }
        }
        let nodes = std::mem::take(&mut self.dirty_nodes);
        if !nodes.is_empty() {
            for service in view.services().filter(|service| service.spec.mode.is_per_node()) {
                self.dirty_slots.extend(nodes.iter().map(|node| (service.id, on_node(*node))));
            }
        }
    }

    /// Adds and removes the slots of a service. `growth`: the number that the plan may still add. False if some are left.
    fn scale(&mut self, plan: &mut Plan, ctx: &mut Context<'_>, id: ServiceId, growth: &mut usize) -> bool {
        let Some(service) = plan.service(&id).cloned() else {
            self.active.remove(&id);
            return Step::of(&id).is_some() || remove_all(plan, ctx, id);
        };
        match service.spec.mode {
            _ if !has_own_slots(&service) => true,
            Mode::Replicated { replicas } => {
                replicate(plan, ctx, &service, self.active.entry(id).or_default(), replicas, growth)
            }
            Mode::ReplicatedJob { completions, concurrent } => {
                job::task::replicate(plan, ctx, &service, completions, concurrent)
            }
            Mode::Global | Mode::GlobalJob => {
                self.dirty_slots.extend(plan.nodes().map(|node| (id, on_node(node.id))));
                self.dirty_slots.extend(plan.tasks_of_service(&id).map(|task| slot_of(task)));
                true
            }
        }
    }
}

/// False while the service waits for its first release, and if the runs of a schedule create its tasks.
fn has_own_slots(service: &Service) -> bool {
    !service.is_unreleased() && !service.is_scheduled()
}

fn replicate(
    plan: &mut Plan,
    ctx: &mut Context<'_>,
    service: &Service,
    active: &mut BTreeSet<u64>,
    replicas: u64,
    growth: &mut usize,
) -> bool {
    let replicas = usize::try_from(replicas).unwrap_or(usize::MAX);
    let added = replicas.saturating_sub(active.len()).min(*growth).min(plan.room());
    for number in Vec::from_iter(lowest_free(active).take(added)) {
        change(plan, ctx, (service.id, numbered(number)), Cause::Added);
        active.insert(number);
    }
    *growth -= added;
    if active.len() > replicas {
        for number in surplus(plan, service, active, active.len() - replicas, ctx.now) {
            if plan.is_full() {
                break;
            }
            change(plan, ctx, (service.id, numbered(number)), Cause::Removed(Reason::ScaledDown));
            active.remove(&number);
        }
    }
    active.len() == replicas
}

fn remove_all(plan: &mut Plan, ctx: &mut Context<'_>, service: ServiceId) -> bool {
    let kept = plan.tasks_of_service(&service).filter(|task| task.desired_state < TaskState::Remove);
    for slot in BTreeSet::from_iter(kept.take(plan.room()).map(|task| slot_of(task))) {
        change(plan, ctx, slot, Cause::Removed(Reason::ServiceRemoved));
    }
    !plan.is_full()
}

/// Adds the slot of a global service on a node that takes tasks and fits, and removes that on a removed node.
fn fill_node(plan: &mut Plan, ctx: &mut Context<'_>, slot @ (id, key): SlotId) {
    let Some(service) = plan.service(&id).filter(|service| has_own_slots(service)).cloned() else { return };
    match (service.spec.mode, plan.node(&key.node)) {
        (Mode::GlobalJob, _) => job::task::fill_node(plan, ctx, &service, key),
        (Mode::Global, None) => change(plan, ctx, slot, Cause::Removed(Reason::NodeGone)),
        (Mode::Global, Some(node)) if belongs_on(&service, node) => change(plan, ctx, slot, Cause::Added),
        _ => {}
    }
}

/// Returns the slot numbers from 1 on that are not active, lowest first.
pub(crate) fn lowest_free(active: &BTreeSet<u64>) -> impl Iterator<Item = u64> {
    // Usually no number is missing, and a service that grows by many plans is not walked for each.
    let is_dense = |last: &&u64| active.first() == Some(&1) && usize::try_from(**last) == Ok(active.len());
    let first = active.last().filter(is_dense).map_or(1, |last| last + 1);
    let mut taken = active.range(first..).copied().peekable();
    (first..).filter(move |n| {
        while taken.peek().is_some_and(|t| t < n) {
            taken.next();
        }
        taken.peek() != Some(n)
    })
}

/// Returns the `count` slots to remove first, in Docker Swarm's order: those that are broken or have no running task,
/// then those on the nodes with the most tasks of the service; the higher number if nodes are equal.
fn surplus(view: &View, service: &Service, active: &BTreeSet<u64>, count: usize, now: Timestamp) -> Vec<u64> {
    let monitor = Monitor::of(view, service);
    let mut idle = BTreeSet::new();
    let mut by_node: BTreeMap<NodeId, BTreeSet<u64>> = BTreeMap::new();
    for &number in active {
        let slot = Slot::read(view, &service.id, numbered(number));
        let is_reachable = |t: &Task| view.node(&t.node).is_some_and(|n| n.status.state != NodeState::Down);
        let running =
            slot.wanted().find(|t| t.status.state == TaskState::Running && !is_lost(t) && is_reachable(t));
        match running.filter(|_| !is_broken(monitor, &slot, now)) {
            Some(task) => by_node.entry(task.node).or_default().insert(number),
            None => idle.insert(number),
        };
    }
    let mut first: Vec<u64> = idle.into_iter().rev().take(count).collect();
    // (tasks on the node, its highest slot, node): the greatest entry loses its highest slot.
    let rank = |slots: &BTreeSet<u64>| slots.last().map(|&top| (slots.len(), top));
    let mut queue: BTreeSet<((usize, u64), NodeId)> =
        by_node.iter().filter_map(|(node, slots)| Some((rank(slots)?, *node))).collect();
    while first.len() < count {
        let Some((_, node)) = queue.pop_last() else { break };
        let Some(slots) = by_node.get_mut(&node) else { continue };
        first.extend(slots.pop_last());
        queue.extend(rank(slots).map(|rank| (rank, node)));
    }
    first
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_are_filled_first() {
        let free = |taken: &[u64]| lowest_free(&taken.iter().copied().collect()).take(3).collect::<Vec<_>>();
        assert_eq!(free(&[]), [1, 2, 3]);
        assert_eq!(free(&[1, 2]), [3, 4, 5]);
        assert_eq!(free(&[1, 3]), [2, 4, 5]);
        assert_eq!(free(&[0, 2]), [1, 3, 4]);
        assert_eq!(free(&[2, 3, 9]), [1, 4, 5]);
    }
}
