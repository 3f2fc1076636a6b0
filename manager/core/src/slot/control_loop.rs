//! Control loop: finds the slots that may need an action, and asks the sources of causes in a fixed order.
//!
//! Reads:   events; the tasks of nodes and services.
//! Writes:  what [`super::action`] and the sources of causes write.
//! Never:   decides an action.
//! Start:   [`Slots::plan`].

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::id::{NodeId, ServiceId};
use swarm_types::node::{Node, NodeState};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use super::scaling::Scaling;
use super::state::{Slot, SlotId, slot_of};
use super::{Budget, Pause, action, departure};
use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake, take_due};
use crate::node::absence::is_lost;
use crate::plan::Plan;
use crate::service::rebalance::Rebalancer;
use crate::service::update::Update;
use crate::store::{Event, Object, View};
use crate::task::rules::{Unfit, has_closed_port, policy};
use crate::volume::standby::switchover::held_on;

/// The control loop.
#[derive(Debug, Clone)]
pub struct Slots {
    scaling: Scaling,
    agenda: Agenda,
    update: Update,
    pub(crate) rebalancer: Rebalancer,
}

impl ControlLoop for Slots {
    fn restore(view: &View) -> Self {
        Slots {
            scaling: Scaling::restore(view),
            agenda: Agenda::restore(view),
            update: Update::restore(view),
            rebalancer: Rebalancer::restore(view),
        }
    }

    fn observe(&mut self, event: &Event) {
        self.scaling.observe(event);
        self.agenda.observe(event);
        self.update.observe(event);
        self.rebalancer.observe(event);
    }

    /// The optional changes come last, so that they find each slot at rest.
    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        let start = plan.len();
        let scaled = self.scaling.plan(plan, ctx);
        let settled = run(&mut self.agenda, plan, ctx, start);
        let optional = plan.len();
        let updated = run(&mut self.update, plan, ctx, start);
        let rebalanced = run(&mut self.rebalancer, plan, ctx, start);
        // A successor that is created and dismissed in one plan causes no event.
        plan.fresh()[optional..].iter().for_each(|event| self.agenda.observe(event));
        scaled.min(settled).min(updated).min(rebalanced)
    }
}

/// Lets a part plan after it has seen the changes from position `start` on.
fn run(part: &mut impl ControlLoop, plan: &mut Plan, ctx: &mut Context<'_>, start: usize) -> Wake {
    plan.fresh()[start..].iter().for_each(|event| part.observe(event));
    part.plan(plan, ctx)
}

/// The slots in which a node, a restart or a start may demand an action, and what the others wait for.
#[derive(Debug, Clone, Default)]
struct Agenda {
    due: BTreeSet<SlotId>,
    /// Nodes whose slots are all due.
    changed_nodes: BTreeSet<NodeId>,
    /// Nodes that may have less than their tasks reserve.
    unchecked_nodes: BTreeSet<NodeId>,
    /// Services with another update order, which decides how their handovers go on.
    reordered: BTreeSet<ServiceId>,
    timers: BTreeSet<(Timestamp, SlotId)>,
    node_timers: BTreeSet<(Timestamp, NodeId)>,
    awaiting_room: BTreeMap<NodeId, BTreeSet<SlotId>>,
    awaiting_budget: BTreeMap<ServiceId, BTreeSet<SlotId>>,
    budget: Budget,
}

impl ControlLoop for Agenda {
    fn restore(view: &View) -> Self {
        let is_due = |task: &Task| {
            (task.is_wanted() && !is_plain(task)) || departure::must_leave(view, task).is_some()
        };
        let due = view.tasks().filter(|task| is_due(task)).map(|task| slot_of(task)).collect();
        Agenda { due, unchecked_nodes: view.nodes().map(|node| node.id).collect(), ..Agenda::default() }
    }

    fn observe(&mut self, event: &Event) {
        match event {
            Event::Created(Object::Task(task)) if is_plain(task) && task.node.is_empty() => {}
            Event::Created(Object::Task(task)) | Event::Deleted(Object::Task(task)) => self.notice(task),
            Event::Updated { old: Object::Task(old), new: Object::Task(new) } => {
                if !is_plain(old) || !is_plain(new) || old.node != new.node {
                    self.notice(new);
                }
                // A start, and the stop of a serving task, return nothing to the budget.
                let may_return = if new.is_wanted() { old.status != new.status } else { !old.is_up() };
                if may_return {
                    self.wake_budget(&new.service);
                }
            }
            Event::Updated { old: Object::Service(old), new: Object::Service(new) } => {
                self.wake_budget(&new.id);
                self.reordered.extend((policy(old).order != policy(new).order).then_some(new.id));
            }
            Event::Deleted(Object::Service(service)) => self.wake_budget(&service.id),
            Event::Updated { old: Object::Node(old), new: Object::Node(new) } if is_as_fit(old, new) => {}
            Event::Updated { old: Object::Volume(old), new: Object::Volume(new) }
                if old.moving != new.moving || held_on(old) != held_on(new) =>
            {
                self.changed_nodes.extend(held_on(old).into_iter().chain(held_on(new)));
                self.changed_nodes.extend(old.moving.iter().chain(&new.moving).map(|moving| moving.from));
            }
            _ => {
                if let Object::Node(node) = event.latest() {
                    self.changed_nodes.insert(node.id);
                }
            }
        }
    }

    /// Always takes the first slot that is due, so that the plan does not depend on which others are looked at in vain.
    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        self.budget.begin();
        self.collect(plan, ctx.now);
        while !self.due.is_empty() || !self.unchecked_nodes.is_empty() {
            if plan.is_full() {
                return Wake::Now;
            }
            let before = plan.len();
            if let Some(id) = self.due.pop_first() {
                plan.for_service(id.0, |plan| self.step(plan, ctx, id));
            } else if let Some(node) = self.unchecked_nodes.pop_first() {
                self.check_node(plan, ctx, &node);
            }
            plan.fresh()[before..].iter().for_each(|event| self.observe(event));
        }
        let times = [self.timers.first().map(|(at, _)| *at), self.node_timers.first().map(|(at, _)| *at)];
        times.into_iter().flatten().min().map_or(Wake::Never, Wake::At)
    }
}

impl Agenda {
    fn notice(&mut self, task: &Task) {
        self.due.insert(slot_of(task));
        if !task.is_wanted() || !task.is_live() {
            self.due.extend(self.awaiting_room.remove(&task.node).into_iter().flatten());
        }
    }

    fn wake_budget(&mut self, service: &ServiceId) {
        self.due.extend(self.awaiting_budget.remove(service).into_iter().flatten());
    }

    /// Adds the slots whose time has come, and those of changed nodes and services.
    fn collect(&mut self, view: &View, now: Timestamp) {
        self.due.extend(take_due(&mut self.timers, now));
        self.changed_nodes.extend(take_due(&mut self.node_timers, now));
        for node in std::mem::take(&mut self.changed_nodes) {
            self.due
                .extend(view.tasks_on_node(&node).filter(|task| task.is_live()).map(|task| slot_of(task)));
            self.unchecked_nodes.insert(node);
        }
        for service in std::mem::take(&mut self.reordered) {
            let tasks = view.tasks_of_service(&service);
            self.due
                .extend(tasks.filter(|task| task.is_wanted() && !is_plain(task)).map(|task| slot_of(task)));
        }
    }

    /// Takes one action in a slot, which then stays due, or notes what it waits for.
    fn step(&mut self, plan: &mut Plan, ctx: &mut Context<'_>, id @ (service, key): SlotId) {
        let slot = Slot::read(plan, &service, key);
        if departure::mark(plan, &slot, ctx.now) {
            self.due.insert(id);
            return;
        }
        let cause = departure::cause(plan, &slot, ctx.now);
        let pause = action::apply(plan, ctx, &mut self.budget, id, &slot, cause);
        // An orphan counts as a failure, so a task gets the chance to be evicted first.
        match pause.filter(|_| !departure::orphan(plan, &slot, ctx.now)) {
            None => drop(self.due.insert(id)),
            Some(Pause::Rest) => {}
            Some(Pause::Until(at)) => drop(self.timers.insert((at, id))),
            Some(Pause::Room(node)) => drop(self.awaiting_room.entry(node).or_default().insert(id)),
            Some(Pause::Budget(limit)) => {
                self.awaiting_budget.entry(service).or_default().insert(id);
                self.timers.extend(limit.map(|at| (at, id)));
            }
        }
    }

    fn check_node(&mut self, plan: &mut Plan, ctx: &mut Context<'_>, id: &NodeId) {
        let Some(node) = plan.node(id).cloned() else { return };
        let deadlines = departure::deadlines(plan, &node);
        self.node_timers.extend(deadlines.filter(|at| *at > ctx.now).map(|at| (at, node.id)));
        for task in departure::overbooked(plan, &node) {
            if plan.is_full() {
                self.unchecked_nodes.insert(node.id);
                return;
            }
            action::evict(plan, ctx, &task, Unfit::Resources);
        }
    }
}

/// True if the task is on its way or runs, and gives its slot nothing to do, as most do.
fn is_plain(task: &Task) -> bool {
    task.desired_state == TaskState::Running
        && task.is_live()
        && task.relieves.is_empty()
        && !is_lost(task)
        && !has_closed_port(task)
}

/// True if the change of a node does not concern the tasks on it.
fn is_as_fit(old: &Node, new: &Node) -> bool {
    let is_down = |node: &Node| node.status.state == NodeState::Down;
    is_down(old) == is_down(new)
        && old.status.addr == new.status.addr
        && old.spec == new.spec
        && old.description == new.description
}
