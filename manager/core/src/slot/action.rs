//! Action: carries out the next action of a slot.
//!
//! Reads:   a slot, its service.
//! Writes:  new tasks; the desired state of tasks.
//! Never:   decides whether an action is due; chooses a node or a template.
//! Start:   [`change`].

use std::sync::Arc;

use swarm_types::id::{NodeId, TaskId};
use swarm_types::service::Service;
use swarm_types::task::origin::{self, Origin};
use swarm_types::task::state::TaskState;
use swarm_types::task::{Task, TaskStatus};
use swarm_types::time::Timestamp;

use super::next::{Action, Pause, Situation, Succession, next};
use super::state::{Slot, SlotId, key_of, slot_of};
use super::{Budget, Cause, awaited};
use crate::context::Context;
use crate::job;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::service::template::{self, Purpose};
use crate::store::{Draft, SlotKey, View};
use crate::task::dirty::is_dirty;
use crate::task::rules::Unfit;
use crate::volume::pinned;

/// Largest number of ids that are generated to find one that sorts after another.
const LATER_IDS: usize = 1000;

/// Earliest start of a new task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    /// Once it has a node.
    Now,
    /// After this time, and after the replaced task has stopped. Until then the new task gets its node and its image
    /// (desired READY).
    After(Timestamp),
}

/// Takes the next action of a slot for a cause.
pub(crate) fn change(plan: &mut Plan, ctx: &mut Context<'_>, id: SlotId, cause: Cause) {
    let slot = Slot::read(plan, &id.0, id.1);
    plan.for_service(id.0, |plan| apply(plan, ctx, &mut Budget::default(), id, &slot, cause));
}

/// Does the same with counts that serve many slots. Returns what the slot waits for, or none if it has changed.
pub(crate) fn apply(
    plan: &mut Plan,
    ctx: &mut Context<'_>,
    budget: &mut Budget,
    (service, key): SlotId,
    slot: &Slot,
    cause: Cause,
) -> Option<Pause> {
    let service = plan.service(&service).cloned();
    let here = Situation { view: plan, service: service.as_deref(), key, slot, now: ctx.now };
    let before = plan.len();
    match (next(&here, cause), service.as_deref()) {
        (Action::Wait(pause), _) => return Some(pause),
        (Action::Start(task), _) => set_desired(plan, &task, TaskState::Running, Reason::DelayOver),
        (Action::Finish(task, reason), Some(service)) => finish(plan, service, &task, reason),
        (Action::Stop(task, reason) | Action::Finish(task, reason), _) => {
            set_desired(plan, &task, TaskState::Shutdown, reason);
        }
        (Action::Dismiss(task, reason), _) => set_desired(plan, &task, TaskState::Remove, reason),
        (Action::Clear(reason), _) => {
            slot.tasks.iter().for_each(|task| set_desired(plan, task, TaskState::Remove, reason));
        }
        (Action::MakeWay { old, new, reason, claim }, _) => {
            match budget.take(plan, claim, &old, &new, ctx.now) {
                Ok(()) => set_desired(plan, &old, TaskState::Shutdown, reason),
                Err(pause) => return Some(pause),
            }
        }
        (Action::FreeAddress { old, new }, _) => {
            set_desired(plan, &old, TaskState::Shutdown, Reason::AddressNeeded);
            // The update waits for this task, as for any task for which another was stopped first.
            plan.put_task(Task { start_after: ctx.now, ..Task::clone(&new) }, Reason::AddressNeeded);
        }
        (Action::Fill(start, reason), Some(service)) => {
            plan.put_task(new_task(plan, service, key, Purpose::Fill, start, reason, ctx), reason);
        }
        (Action::Replace(succession), Some(service)) => replace(plan, ctx, service, &succession),
        (Action::Relieve(succession), Some(service)) => {
            let task = successor(plan, ctx, service, &succession);
            plan.put_task(Task { relieves: succession.old.id, ..task }, succession.reason);
        }
        (action @ (Action::Fill(..) | Action::Replace(_) | Action::Relieve(_)), None) => {
            unreachable!("{action:?} without a service")
        }
    }
    (plan.len() == before).then_some(Pause::Rest)
}

/// Stops a task that must leave its node now, and replaces it if its slot allows that.
pub(crate) fn evict(plan: &mut Plan, ctx: &mut Context<'_>, task: &Task, why: Unfit) {
    change(plan, ctx, slot_of(task), Cause::Evicted(task.id, why));
}

/// Stops a task in the transaction of a command that replaces its data. The loop fills its slot again.
pub(crate) fn stop_for_data(draft: &mut Draft, task: &Task) {
    draft.put_task(Task { desired_state: task.desired_state.max(TaskState::Shutdown), ..task.clone() });
}

fn replace(plan: &mut Plan, ctx: &mut Context<'_>, service: &Service, succession: &Succession) {
    let Succession { old, reason, .. } = succession;
    let mut task = successor(plan, ctx, service, succession);
    // The replacement of a successor continues its handover, which decides whether it may run beside the old task.
    if plan.task(&old.relieves).is_some_and(|other| other.is_wanted() && other.is_live()) {
        task.relieves = old.relieves;
        (task.desired_state, task.start_after) = (TaskState::Ready, task.start_after.max(ctx.now));
    }
    set_desired(plan, old, TaskState::Shutdown, *reason);
    plan.put_task(task, *reason);
}

/// Returns the stored form of the reason for which a task is created.
fn cause(why: Reason) -> origin::Cause {
    use origin::Cause;
    match why {
        Reason::ScaledUp | Reason::NodeFits | Reason::RunBegun => Cause::EmptySlot,
        Reason::TaskEnded => Cause::TaskEnded,
        Reason::SpecChanged => Cause::SpecChanged,
        Reason::NodeDown => Cause::NodeDown,
        Reason::NodeDrained => Cause::NodeDrained,
        Reason::NodeShutDown => Cause::NodeShutDown,
        Reason::NodeGone => Cause::NodeRemoved,
        Reason::NodeUnfit => Cause::NodeUnfit,
        Reason::VolumeMoves => Cause::VolumeMoved,
        Reason::Rebalancing => Cause::Rebalanced,
        _ => Cause::Unknown,
    }
}

/// Returns the new task of a succession.
fn successor(view: &View, ctx: &mut Context<'_>, service: &Service, succession: &Succession) -> Task {
    let &Succession { ref old, start, attempt, reason: why } = succession;
    let purpose = if why == Reason::SpecChanged { Purpose::Rollout } else { Purpose::Replace(old) };
    let mut task = new_task(view, service, key_of(old), purpose, start, why, ctx);
    task.attempt = attempt;
    task.awaited = awaited::by_successor(view, service, old, why);
    if task.spec_version != service.spec_version {
        task.service_annotations = old.service_annotations.clone();
    }
    if !old.run.is_zero() && service.is_scheduled() {
        job::run::assign(&mut task, old.run);
    }
    task
}

/// Raises the desired state of a task; never lowers it.
pub(crate) fn set_desired(plan: &mut Plan, task: &Task, desired: TaskState, why: Reason) {
    if task.desired_state >= desired {
        return;
    }
    let mut task = task.clone();
    task.desired_state = desired;
    plan.put_task(task, why);
}

/// Stops a task whose restart policy allows no replacement.
///
/// Removes the relievers from a reverted update that it has outlived, if they would count as the last task of the slot: the
/// slot would seem outdated, and an update would run its template a second time.
fn finish(plan: &mut Plan, service: &Service, task: &Task, why: Reason) {
    set_desired(plan, task, TaskState::Shutdown, why);
    while let Some(last) = Slot::read(plan, &service.id, key_of(task)).newest()
        && last.relieves == task.id
        && !last.is_wanted()
        && is_dirty(plan, last, service)
        && !is_dirty(plan, task, service)
    {
        set_desired(plan, last, TaskState::Remove, why);
    }
}

/// Returns a task for a slot, which is not in the plan yet.
pub(crate) fn new_task(
    view: &View,
    service: &Service,
    key: SlotKey,
    purpose: Purpose<'_>,
    start: Start,
    why: Reason,
    ctx: &mut Context<'_>,
) -> Task {
    let template = template::choose(view, service, key, purpose);
    let (desired_state, start_after) = match start {
        Start::Now => (TaskState::Running, Timestamp::ZERO),
        Start::After(at) => (TaskState::Ready, at),
    };
    // Shared by all tasks of the service, so that a million of them fit into memory.
    let annotations = view.service_annotations(&service.id).cloned();
    Task {
        id: later_id(view, service, key, ctx),
        service: service.id,
        service_annotations: annotations.unwrap_or_else(|| Arc::new(service.spec.annotations.clone())),
        slot: key.slot,
        node: if key.slot == 0 { key.node } else { NodeId::default() },
        spec: pinned::loosen(view, service, key.slot, template.spec),
        spec_version: template.version,
        release_number: template.release_number,
        origin: Origin { cause: cause(why), ..Origin::default() },
        desired_state,
        start_after,
        status: TaskStatus {
            state: TaskState::New,
            at: ctx.now,
            applied_at: ctx.now,
            message: "created".into(),
            ..TaskStatus::default()
        },
        ..Task::default()
    }
}

/// Returns an id that sorts after all tasks of the slot that were created in the same millisecond, such as a task that
/// the next plan replaces: only their ids show the order ([`Slot::of`]). Few slots have such tasks.
fn later_id(view: &View, service: &Service, key: SlotKey, ctx: &mut Context<'_>) -> TaskId {
    let as_old = view.tasks_of_slot(&service.id, key).filter(|task| task.meta.created_at >= ctx.now);
    let last = as_old.map(|task| task.id).max();
    let mut draw = || TaskId::new(ctx.ids.next_id());
    let first = draw();
    let Some(last) = last.filter(|last| first < *last) else { return first };
    (0..LATER_IDS).map(|_| draw()).find(|id| *id > last).unwrap_or(first)
}
