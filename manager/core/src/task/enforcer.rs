//! Enforcer: stops tasks on nodes that may not run them any more.
//!
//! Reads:   nodes, the tasks on them, services, moves and standby copies of volumes.
//! Writes:  Task.desired_state SHUTDOWN and Task.status.err of tasks that must leave, and replacements in their slots,
//!          started first where the old task can wait for them ([`handover`]); Task.status ORPHANED of tasks whose node
//!          will not report on them again.
//! Never:   chooses another node; handles tasks that ended by themselves.
//! Start:   [`Enforcer::plan`].

mod budget;
pub(crate) mod handover;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::defaults;
use swarm_types::id::{NodeId, ServiceId, TaskId};
use swarm_types::node::{Node, NodeState};
use swarm_types::task::Task;
use swarm_types::task::policy::RestartCondition;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::resources::Resources;
use swarm_types::task::state::TaskState;
use swarm_types::task::volume::{Owner, volumes};
use swarm_types::time::Timestamp;
use swarm_types::volume::{MoveStep, VolumeMove};

use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake};
use crate::node::absence::{NODE_DOWN, is_lost};
use crate::orchestrator::new_task::{Start, put_beside, replace, set_desired, stop_last};
use crate::orchestrator::slot::{Slot, key_of};
use crate::plan::Plan;
use crate::reason::Reason;
use crate::service::update::policy;
use crate::store::View;
use crate::store::{Event, Object};
use crate::task::rules::{Unfit, has_closed_port, unfit};
use crate::task::succession::takes_place;
use crate::volume::standby::switchover::held_on;
use budget::Budgets;
use handover::Step;

/// The control loop. Keeps only the nodes and tasks to check next, and timers for nodes whose tasks are given up after
/// a long downtime, or that have just returned and are still reporting on their tasks.
#[derive(Debug, Clone, Default)]
pub struct Enforcer {
    dirty_nodes: BTreeSet<NodeId>,
    /// Tasks to check on each node, such as new ones: the node may have changed before they were assigned.
    dirty_tasks: BTreeMap<NodeId, BTreeSet<TaskId>>,
    timers: BTreeSet<(Timestamp, NodeId)>,
    /// Tasks that have or had a reliever: a task that names them in `Task.relieves`.
    relieved: BTreeSet<TaskId>,
    /// Tasks whose reliever has changed.
    dirty_relieved: BTreeSet<TaskId>,
    /// Services with a new update order: it decides whether a task that must leave waits until its reliever runs.
    reordered: BTreeSet<ServiceId>,
    /// Tasks that wait for their turn to leave, until their service or one of its tasks changes.
    held: BTreeMap<ServiceId, BTreeSet<TaskId>>,
    budgets: Budgets,
}

impl ControlLoop for Enforcer {
    fn restore(view: &View) -> Self {
        let mut this = Self::default();
        this.dirty_nodes.extend(view.nodes().map(|n| n.id));
        // Includes removed nodes that still have tasks.
        let assigned = view.tasks().filter(|t| !t.node.is_empty());
        this.dirty_nodes.extend(assigned.filter(|t| t.is_wanted() || t.is_live()).map(|t| t.node));
        view.tasks().for_each(|t| this.notice_reliever(t));
        this
    }

    fn observe(&mut self, event: &Event) {
        let service = match event.latest() {
            Object::Task(task) => {
                self.notice_reliever(task);
                Some(task.service)
            }
            Object::Service(service) => Some(service.id),
            _ => None,
        };
        self.dirty_relieved.extend(service.and_then(|id| self.held.remove(&id)).into_iter().flatten());
        match event {
            // The task was lost with its node, or its agent has reported on it again, or a closed port.
            Event::Updated { old: Object::Task(old), new: Object::Task(new) }
                if is_lost(old) != is_lost(new) || has_closed_port(old) != has_closed_port(new) =>
            {
                self.dirty_tasks.entry(new.node).or_default().insert(new.id);
            }
            Event::Created(Object::Node(node)) | Event::Deleted(Object::Node(node)) => {
                self.dirty_nodes.insert(node.id);
            }
            Event::Updated { old: Object::Node(old), new: Object::Node(new) } if !same_for_us(old, new) => {
                self.dirty_nodes.insert(new.id);
            }
            Event::Updated { old: Object::Volume(old), new: Object::Volume(new) }
                if old.moving != new.moving || held_on(old) != held_on(new) =>
            {
                self.dirty_nodes.extend(held_on(old).into_iter().chain(held_on(new)));
                self.dirty_nodes.extend(old.moving.iter().chain(&new.moving).map(|moving| moving.from));
            }
            Event::Created(Object::Task(task)) if !task.node.is_empty() => {
                self.dirty_tasks.entry(task.node).or_default().insert(task.id);
            }
            Event::Updated { old: Object::Task(old), new: Object::Task(new) } if old.node != new.node => {
                self.dirty_tasks.entry(new.node).or_default().insert(new.id);
            }
            Event::Updated { old: Object::Service(old), new: Object::Service(new) }
                if policy(old).order != policy(new).order =>
            {
                self.reordered.insert(new.id);
            }
            _ => {}
        }
    }

    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        self.budgets = Budgets::default();
        while let Some((at, node)) = self.timers.first().copied() {
            if at > ctx.now {
                break;
            }
            self.timers.pop_first();
            self.dirty_nodes.insert(node);
        }
        let relieved = std::mem::take(&mut self.dirty_relieved);
        self.look_again(plan, relieved);
        for service in std::mem::take(&mut self.reordered) {
            let tasks = plan.tasks_of_service(&service).map(|task| task.id);
            let relieved: Vec<TaskId> = tasks.filter(|id| self.relieved.contains(id)).collect();
            self.look_again(plan, relieved);
        }
        while let Some(node) = self.next() {
            let before = plan.fresh().len();
            if plan.is_full() || !self.look_at(plan, ctx, &node) {
                self.dirty_nodes.insert(node);
                return Wake::Now;
            }
            let left_alone: Vec<TaskId> = plan.fresh()[before..].iter().filter_map(left_alone).collect();
            self.look_again(plan, left_alone);
            let next = gives_up_at(plan, &node).or_else(|| handover::settles_at(plan, &node));
            let times = next.into_iter().chain(handover::ends_at(plan, &node));
            self.timers.extend(times.filter(|at| *at > ctx.now).map(|at| (at, node)));
        }
        self.timers.first().map_or(Wake::Never, |(at, _)| Wake::At(*at))
    }
}

impl Enforcer {
    /// Returns the node with the lowest id that has to be checked: a fixed order.
    fn next(&self) -> Option<NodeId> {
        let node = self.dirty_nodes.first().copied();
        let tasks = self.dirty_tasks.keys().next().copied();
        node.into_iter().chain(tasks).min()
    }

    /// Checks a node, or only its marked tasks; returns false if the plan was full before the end.
    fn look_at(&mut self, plan: &mut Plan, ctx: &mut Context<'_>, node: &NodeId) -> bool {
        let tasks = self.dirty_tasks.remove(node).unwrap_or_default();
        if self.dirty_nodes.remove(node) {
            return self.look_at_node(plan, ctx, node);
        }
        let mut tasks = Vec::from_iter(tasks);
        tasks.sort_by_key(|id| plan.task(id).map(|task| (task.service, key_of(task))));
        for id in tasks {
            if plan.is_full() {
                return false;
            }
            if let Some(task) = plan.task(&id).cloned() {
                self.look_at_task(plan, ctx, &task);
            }
        }
        true
    }

    /// Marks the tasks for a check in this pass.
    fn look_again(&mut self, view: &View, tasks: impl IntoIterator<Item = TaskId>) {
        for id in tasks {
            if let Some(task) = view.task(&id) {
                self.dirty_tasks.entry(task.node).or_default().insert(id);
            } else {
                self.relieved.remove(&id);
            }
        }
    }

    fn notice_reliever(&mut self, task: &Task) {
        if !task.relieves.is_empty() {
            self.relieved.insert(task.relieves);
            self.dirty_relieved.insert(task.relieves);
        }
    }

    /// Checks all tasks of a node; returns false if the plan was full before the last.
    fn look_at_node(&mut self, plan: &mut Plan, ctx: &mut Context<'_>, id: &NodeId) -> bool {
        let mut tasks: Vec<TaskId> =
            plan.tasks_on_node(id).filter(|t| t.is_wanted() || t.is_live()).map(|t| t.id).collect();
        tasks.sort_by_key(|id| plan.task(id).map(|task| (task.service, key_of(task))));
        for id in tasks {
            if plan.is_full() {
                return false;
            }
            // Read again, because the checks before may have changed it.
            if let Some(task) = plan.task(&id).cloned() {
                self.look_at_task(plan, ctx, &task);
            }
        }
        let Some(node) = plan.node(id).cloned() else { return true };
        for task in overbooked(plan, &node) {
            if plan.is_full() {
                return false;
            }
            leave(plan, ctx, &task, Unfit::Resources);
        }
        true
    }

    fn look_at_task(&mut self, plan: &mut Plan, ctx: &mut Context<'_>, task: &Arc<Task>) {
        if task.node.is_empty() {
            return;
        }
        let slot = Slot::read(plan, &task.service, key_of(task));
        if let Some(new) = slot.wanted().find(|new| new.relieves == task.id && new.is_live()) {
            self.look_at_task(plan, ctx, new);
        }
        let node = plan.node(&task.node).cloned();
        let why = unfit(task, node.as_deref()).filter(|why| !stays_for_data(plan, task, *why));
        let concerns_us = why.is_some() || self.relieved.contains(&task.id) || is_lost(task);
        if concerns_us && task.is_wanted() && task.is_live() {
            self.make_room(plan, ctx, task, why);
        }
        let lost = node.is_none() || gives_up_at(plan, &task.node).is_some_and(|at| at <= ctx.now);
        if lost && task.is_live() {
            orphan(plan, ctx, &task.id, why.unwrap_or(Unfit::Down));
        }
    }

    /// Takes the next step for a task that must leave its node, or that has a reliever.
    fn make_room(&mut self, plan: &mut Plan, ctx: &mut Context<'_>, task: &Arc<Task>, why: Option<Unfit>) {
        match handover::next_step(plan, task, why, ctx.now) {
            Step::Wait => {}
            Step::Stay => note(plan, task, why),
            Step::LeaveInTurn { limit, .. } if limit > ctx.now && !self.budgets.allows(plan, task) => {
                self.held.entry(task.service).or_default().insert(task.id);
                self.timers.insert((limit, task.node));
            }
            Step::Leave(why) | Step::LeaveInTurn { why, .. } => leave(plan, ctx, task, why),
            Step::LeaveToReliever(reason) => set_desired(plan, task, TaskState::Shutdown, reason),
            Step::Relieve { why, start } => {
                note(plan, task, Some(why));
                if let Some(service) = plan.service(&task.service).cloned() {
                    put_beside(plan, ctx, &service, task, start, task.attempt, why.reason());
                }
                // A later loop may delete the new reliever in the same plan, and then no event reports it.
                self.dirty_relieved.insert(task.id);
            }
            Step::Dismiss(other) => {
                set_desired(plan, &other, TaskState::Remove, Reason::NodeFits);
                note(plan, task, None);
            }
        }
    }
}

/// True if the task stays on a drained node while its volume is being moved, or cannot switch over to its standby node.
fn stays_for_data(view: &View, task: &Task, why: Unfit) -> bool {
    why == Unfit::Drained && is_copied(view, task)
}

/// True if the data of a task is being copied to another node: the task goes on until the rest can follow.
fn is_copied(view: &View, task: &Task) -> bool {
    let is_leaving = |moving: VolumeMove| moving.step == MoveStep::Copying && moving.from == task.node;
    let mut volumes = volumes(&task.spec, Owner::of(task));
    volumes.any(|volume| {
        view.volume_by_name(&volume.name)
            .is_some_and(|known| known.moving.is_some_and(is_leaving) || held_on(known) == Some(task.node))
    })
}

/// Returns the task whose reliever is to stop.
fn left_alone(event: &Event) -> Option<TaskId> {
    let Object::Task(reliever) = event.latest() else { return None };
    (!reliever.relieves.is_empty() && !reliever.is_wanted()).then_some(reliever.relieves)
}

fn same_for_us(old: &Node, new: &Node) -> bool {
    let state = |n: &Node| n.status.state == NodeState::Down;
    state(old) == state(new)
        && old.status.addr == new.status.addr
        && old.spec == new.spec
        && old.description == new.description
}

/// Returns the time at which the tasks of a down node are given up.
fn gives_up_at(view: &View, node: &NodeId) -> Option<Timestamp> {
    let node = view.node(node)?;
    let down = node.status.state == NodeState::Down;
    down.then(|| node.status.since.plus(defaults::ORPHAN_AFTER))
}

/// Marks a task that stays as lost if its node is down, and removes the mark otherwise.
fn note(plan: &mut Plan, task: &Arc<Task>, why: Option<Unfit>) {
    let (mark, err, reason) = if why == Some(Unfit::Down) {
        (TaskReason::NodeDown, NODE_DOWN, Reason::NodeDown)
    } else if is_lost(task) {
        (TaskReason::Other, "", Reason::NodeFits)
    } else {
        return;
    };
    if task.status.reason != mark {
        let mut task = Task::clone(task);
        task.status.set_err(mark, err);
        plan.put_task(task, reason);
    }
}

/// Returns the youngest tasks of a node whose reservations exceed its resources.
fn overbooked(view: &View, node: &Node) -> Vec<Arc<Task>> {
    let holds =
        |t: &&Arc<Task>| t.is_wanted() && t.status.state.consumes_resources() && !takes_place(view, t);
    let mut tasks: Vec<Arc<Task>> = view.tasks_on_node(&node.id).filter(holds).cloned().collect();
    tasks.sort_by_key(|t| (t.meta.created_at, t.id));
    let mut free = node.description.resources;
    let mut over = Vec::new();
    for task in tasks {
        let wanted = task.spec.resources.reservations;
        if wanted == Resources::default() || free.covers(wanted) {
            free = free.minus(wanted);
        } else {
            over.push(task);
        }
    }
    over
}

/// Stops a task that must leave its node. In a numbered slot it is replaced at once, without a delay and without
/// counting as a restart; a global task has no other node.
pub(crate) fn leave(plan: &mut Plan, ctx: &mut Context<'_>, task: &Arc<Task>, why: Unfit) {
    let mut old = Task::clone(task);
    old.status.set_err(TaskReason::Other, why.to_string());
    let reason = why.reason();
    let service = plan.service(&task.service).cloned();
    let never = task.spec.restart.condition == RestartCondition::None;
    match service {
        Some(service) if task.slot != 0 && !never && is_alone(plan, task) => {
            let start = match why {
                // The task had not started yet: its replacement waits for the same time.
                _ if task.desired_state == TaskState::Ready => Start::After(task.start_after),
                Unfit::Removed | Unfit::Down | Unfit::Left | Unfit::FailedOver => Start::Now,
                Unfit::ShuttingDown
                | Unfit::Drained
                | Unfit::Constraints
                | Unfit::ClosedPort
                | Unfit::Resources
                | Unfit::VolumeMoves
                | Unfit::NoLease
                | Unfit::Restored => Start::After(ctx.now),
            };
            replace(plan, ctx, &service, &old, start, task.attempt, reason);
        }
        _ if handover::never_took_over(plan, task) => set_desired(plan, &old, TaskState::Remove, reason),
        Some(service) if task.slot != 0 && never => stop_last(plan, &service, &old, reason),
        _ => set_desired(plan, &old, TaskState::Shutdown, reason),
    }
}

/// True if no other task of the slot is wanted, such as one that an update has created.
fn is_alone(view: &View, task: &Task) -> bool {
    let slot = Slot::read(view, &task.service, key_of(task));
    !slot.wanted().any(|t| t.id != task.id && t.is_live())
}

/// Marks a task as orphaned: its node will not report on it again, so it counts as ended and holds no resources.
fn orphan(plan: &mut Plan, ctx: &Context<'_>, id: &TaskId, why: Unfit) {
    let Some(task) = plan.task(id) else { return };
    let mut task = Task::clone(task);
    task.status.state = TaskState::Orphaned;
    task.status.at = ctx.now;
    task.status.applied_at = ctx.now;
    task.status.message = "orphaned".into();
    task.status.set_err(TaskReason::Other, why.to_string());
    plan.put_task(task, why.reason());
}
