//! Restart: replaces ended tasks by the restart policy, and starts tasks whose delay is over.
//!
//! Reads:   tasks, their services and nodes.
//! Writes:  replacements (through `orchestrator::new_task`); Task.desired_state: SHUTDOWN of ended tasks, READY ->
//!          RUNNING of waiting ones, REMOVE of relievers that the last task of a slot has outlived.
//! Never:   moves tasks that did not end (the enforcer does that); counts slots.
//! Start:   [`Restart::plan`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarm_types::defaults;
use swarm_types::id::{NodeId, ServiceId};
use swarm_types::node::{Node, NodeState};
use swarm_types::service::Service;
use swarm_types::task::state::TaskState;
use swarm_types::task::{Attempt, Task};
use swarm_types::time::Timestamp;

use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake};
use crate::orchestrator::dirty::is_dirty;
use crate::orchestrator::new_task::{Start, replace, set_desired, stop_last};
use crate::orchestrator::slot::{Slot, key_of};
use crate::plan::Plan;
use crate::reason::Reason;
use crate::scheduler::filter;
use crate::service::release::{self, Purpose};
use crate::service::update::policy;
use crate::store::{Event, Object};
use crate::store::{SlotKey, View};
use crate::task::backoff;
use crate::task::enforcer::handover;
use crate::task::rules::{Decision, decide, unfit};
use crate::task::succession::has_room;
use crate::volume::standby::failover::has_failed_over;

/// Most nodes that are tried without a delay when the bind-mounted folder of a task is missing.
const MOST_TRIED: usize = 10;
/// Time beyond the grace period for withdrawing a task from the networks, killing it, and reporting its end.
const STOP_MARGIN: Duration = Duration::from_secs(30);

/// The control loop. Keeps the slots to check and the times at which delays end; both are rebuilt from the tasks.
#[derive(Debug, Clone, Default)]
pub struct Restart {
    dirty: BTreeSet<(ServiceId, SlotKey)>,
    timers: BTreeSet<(Timestamp, ServiceId, SlotKey)>,
    /// Nodes that went down or were removed: replacements need not wait for tasks there to stop.
    gone: BTreeSet<NodeId>,
    /// Nodes on which a task has given up its place: a successor may fit beside its predecessor now.
    freed: BTreeSet<NodeId>,
    /// Services with a new update order: it decides whether a waiting task may run beside the one that it relieves.
    reordered: BTreeSet<ServiceId>,
}

impl ControlLoop for Restart {
    fn restore(view: &View) -> Self {
        let mut this = Self::default();
        view.tasks().for_each(|t| this.notice(t));
        this
    }

    fn observe(&mut self, event: &Event) {
        match event {
            Event::Created(Object::Task(task)) | Event::Updated { new: Object::Task(task), .. } => {
                self.notice(task);
                // Another task may wait for this one to stop.
                if task.status.state.is_terminal() || !task.is_wanted() {
                    self.freed.extend(Some(task.node).filter(|node| !node.is_empty()));
                    self.dirty.insert((task.service, key_of(task)));
                }
            }
            Event::Deleted(Object::Task(task)) => {
                self.dirty.insert((task.service, key_of(task)));
            }
            Event::Updated { new: Object::Node(node), .. } if node.status.state == NodeState::Down => {
                self.gone.insert(node.id);
            }
            Event::Updated { old: Object::Service(old), new: Object::Service(new) }
                if policy(old).order != policy(new).order =>
            {
                self.reordered.insert(new.id);
            }
            Event::Deleted(Object::Node(node)) => {
                self.gone.insert(node.id);
            }
            _ => {}
        }
    }

    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        while let Some((at, service, key)) = self.timers.first().copied() {
            if at > ctx.now {
                break;
            }
            self.timers.pop_first();
            self.dirty.insert((service, key));
        }
        for node in std::mem::take(&mut self.gone) {
            self.dirty
                .extend(plan.tasks_on_node(&node).filter(|t| t.is_live()).map(|t| (t.service, key_of(t))));
        }
        let waits = |t: &&Arc<Task>| t.is_wanted() && t.desired_state == TaskState::Ready;
        for node in std::mem::take(&mut self.freed) {
            self.dirty.extend(plan.tasks_on_node(&node).filter(waits).map(|t| (t.service, key_of(t))));
        }
        for service in std::mem::take(&mut self.reordered) {
            self.dirty.extend(plan.tasks_of_service(&service).filter(waits).map(|t| (t.service, key_of(t))));
        }
        while let Some((service, key)) = self.dirty.pop_first() {
            if plan.is_full() {
                self.dirty.insert((service, key));
                return Wake::Now;
            }
            if let Some(at) = look(plan, ctx, &service, key) {
                self.timers.insert((at, service, key));
            }
        }
        self.timers.first().map_or(Wake::Never, |(at, ..)| Wake::At(*at))
    }
}

impl Restart {
    fn notice(&mut self, task: &Task) {
        let ended = task.status.state.is_terminal();
        if task.is_wanted() && (ended || task.desired_state == TaskState::Ready) {
            self.dirty.insert((task.service, key_of(task)));
        }
    }
}

/// Handles the ended tasks of a slot and starts the due ones; returns the time of the next check.
fn look(plan: &mut Plan, ctx: &mut Context<'_>, service: &ServiceId, key: SlotKey) -> Option<Timestamp> {
    let service = plan.service(service).cloned()?;
    let slot = Slot::read(plan, &service.id, key);
    let ended: Vec<_> = slot.wanted().filter(|t| t.status.state.is_terminal()).cloned().collect();
    // An update may have put two tasks into the slot, and both may end at once (power failure of their node): only one
    // is replaced. While the update is paused or held that is the older one, which the update has left in place.
    let to_replace =
        if service.is_paused() || service.held_since().is_some() { ended.first() } else { ended.last() }
            .map(|t| t.id);
    let mut later = None;
    for task in &ended {
        let fills = |t: &&Arc<Task>| t.is_live() && !handover::makes_way_for(plan, t, task);
        let other = Some(task.id) != to_replace || slot.wanted().any(|t| fills(&t));
        // The task was rejected during its delay. Without this check, a spec that no node can prepare would be retried
        // without any pause.
        if task.start_after > ctx.now && !other {
            later = Some(task.start_after);
            continue;
        }
        answer(plan, ctx, &service, &slot, task, other);
    }
    let slot = if ended.is_empty() { slot } else { Slot::read(plan, &service.id, key) };
    let waiting: Vec<_> =
        slot.wanted().filter(|t| t.desired_state == TaskState::Ready && t.is_live()).cloned().collect();
    waiting.iter().filter_map(|task| start(plan, ctx, &slot, task)).chain(later).min()
}

fn answer(
    plan: &mut Plan,
    ctx: &mut Context<'_>,
    service: &Service,
    slot: &Slot,
    task: &Task,
    replaced: bool,
) {
    let rejections = if task.lacks_folder() { task.attempt.rejections.saturating_add(1) } else { 0 };
    match decide(task) {
        // Another task of the slot takes its place already, for example that of an update.
        _ if replaced => set_desired(plan, task, TaskState::Shutdown, Reason::SpecChanged),
        Decision::Never if task.spec.restart.max_attempts > 0 => {
            stop_last(plan, service, task, Reason::AttemptsUsedUp);
        }
        Decision::Never => stop_last(plan, service, task, Reason::TaskEnded),
        // A global task cannot move: the orchestrator creates a new one, without a delay, once the node takes tasks.
        _ if task.slot == 0
            && (task.status.state == TaskState::Shutdown
                || unfit(task, plan.node(&task.node).map(|n| &**n)).is_some()) =>
        {
            set_desired(plan, task, TaskState::Shutdown, Reason::TaskEnded);
        }
        Decision::At(..) if may_fit_elsewhere(plan, slot, task) => {
            replace(
                plan,
                ctx,
                service,
                task,
                Start::Now,
                Attempt { rejections, ..task.attempt },
                Reason::TaskEnded,
            );
        }
        Decision::At(at, attempt) => {
            // The attempts of one release do not count against another.
            let next = release::template(plan, service, key_of(task), Purpose::Replace(task));
            let is_corrected = next.version != task.spec_version && is_dirty(plan, task, service);
            let has_failed = matches!(task.status.state, TaskState::Failed | TaskState::Rejected);
            let failing_since = if has_failed { task.failing_since() } else { Default::default() };
            let attempt =
                if is_corrected { Attempt::default() } else { Attempt { failing_since, ..attempt } };
            let (at, attempt) = backoff::extend(plan, task, at, attempt);
            let start = if at <= ctx.now { Start::Now } else { Start::After(at) };
            replace(plan, ctx, service, task, start, Attempt { rejections, ..attempt }, Reason::TaskEnded);
        }
    }
}

/// True if the task was rejected for a missing folder and its slot has not tried all nodes: the next one is tried at
/// once. (The scheduler avoids nodes that rejected it.)
pub(crate) fn may_fit_elsewhere(view: &View, slot: &Slot, task: &Task) -> bool {
    if task.slot == 0 || !task.lacks_folder() {
        return false;
    }
    let tried: BTreeSet<NodeId> = slot.tasks.iter().filter(|t| t.lacks_folder()).map(|t| t.node).collect();
    let fits = |node: &&Arc<Node>| node.takes_tasks() && filter::fits_forever(&task.spec, node);
    // The history may be shorter than the list of nodes, and the scheduler may have reasons to leave one out.
    let tries = task.attempt.rejections as usize + 1;
    tried.len() < MOST_TRIED
        && tries < view.nodes().filter(fits).take(MOST_TRIED).count()
        && view.nodes().filter(fits).any(|node| !tried.contains(&node.id))
}

/// Starts a waiting task if its delay is over and the earlier tasks of its slot have stopped; otherwise returns the
/// time of the next check (the end of an old task also triggers one).
fn start(plan: &mut Plan, ctx: &Context<'_>, slot: &Slot, task: &Task) -> Option<Timestamp> {
    if task.start_after > ctx.now {
        return Some(task.start_after);
    }
    // The task is ready, but the one that it relieves must stop first.
    let first = |t: &&Arc<Task>| t.id == task.relieves && t.is_wanted() && t.is_live();
    if slot.tasks.iter().find(first).is_some_and(|old| !handover::may_overlap(plan, old, task)) {
        return None;
    }
    let stopping =
        || slot.tasks.iter().filter(|t| t.id != task.id && !t.is_wanted() && may_still_run(plan, t));
    let earliest = task.meta.created_at.max(task.status.applied_at).plus(defaults::RESTART_WAIT_OLD);
    let give_up = stopping().map(|old| killed_by(old)).fold(earliest, Timestamp::max);
    let stopping = stopping().next().is_some();
    if stopping && ctx.now < give_up {
        return Some(give_up);
    }
    // The task may only use the place of its predecessor, whose end is an event.
    let holds_place = |t: &Arc<Task>| t.id == task.relieves && t.node == task.node && may_still_run(plan, t);
    if stopping && slot.tasks.iter().any(holds_place) && !has_room(plan, task) {
        return None;
    }
    set_desired(plan, task, TaskState::Running, Reason::DelayOver);
    None
}

/// Returns the time by which a reachable node has ended a task that is to stop, and has reported that.
fn killed_by(task: &Task) -> Timestamp {
    let grace = task.spec.container.stop_grace_period.unwrap_or(defaults::STOP_GRACE_PERIOD);
    task.meta.updated_at.plus(grace).plus(STOP_MARGIN)
}

fn may_still_run(view: &View, task: &Task) -> bool {
    let reachable = view.node(&task.node).is_some_and(|n| n.status.state != NodeState::Down);
    task.is_live() && task.status.state >= TaskState::Assigned && reachable && !has_failed_over(view, task)
}
