//! Health: what the tasks of a slot have shown about their templates, across updates.
//!
//! Reads:   a service, its tasks.
//! Writes:  nothing.
//! Never:   decides the next step.
//! Start:   [`is_broken`], [`works`].

use std::sync::Arc;
use std::time::Duration;

use swarm_types::node::NodeState;
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::task::origin::Cause;
use swarm_types::task::policy::RestartCondition;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use super::policy;
use crate::node::absence::is_lost;
use crate::orchestrator::dirty::is_dirty;
use crate::orchestrator::slot::{Slot, of_service};
use crate::service::dependency;
use crate::store::View;
use crate::task::rules::{has_succeeded, waits_for_period};

/// True if the task ended by itself during the monitoring period, and has not done its work. A task that was requested to
/// stop, or whose node was lost, does not count against its template.
pub(super) fn failed(task: &Task, monitor: Duration) -> bool {
    let (since, ended) = (task.status.running_since, task.status.applied_at);
    let by_itself =
        matches!(task.status.state, TaskState::Failed | TaskState::Rejected | TaskState::Complete);
    let has_run = task.status.state == TaskState::Complete && task.spec.restart.is_periodic();
    by_itself && !has_run && !has_succeeded(task) && (since.is_zero() || ended.since(since) <= monitor)
}

/// Returns the last time at which the task was seen, if it has run for the monitoring period or has done its work.
fn passed_at(task: &Task, monitor: Duration, now: Timestamp) -> Option<Timestamp> {
    let since = task.status.running_since;
    let until = if task.is_live() { now } else { task.status.applied_at };
    let has_lasted = !since.is_zero() && until.since(since) >= monitor;
    (!failed(task, monitor) && (has_lasted || task.status.state == TaskState::Complete)).then_some(until)
}

/// True if a task of the slot has failed during the monitoring period, and none has passed that period since.
pub(crate) fn is_broken(service: &Service, slot: &Slot, now: Timestamp) -> bool {
    let monitor = policy(service).watch();
    let tasks = || slot.tasks.iter().filter(|task| task.desired_state < TaskState::Remove);
    // A successor that fails beside the running task leaves the slot as it was.
    let is_covered = |task: &Task| {
        tasks()
            .any(|old| old.id == task.relieves && old.is_wanted() && old.status.state == TaskState::Running)
    };
    let failures = tasks().filter(|task| failed(task, monitor) && !is_covered(task));
    let failed_at = failures.map(|task| task.status.applied_at).max();
    let has_passed_after =
        |task: &Task, at| passed_at(task, monitor, now).is_some_and(|passed| task.is_live() || passed > at);
    failed_at.is_some_and(|at| !tasks().any(|task| has_passed_after(task, at)))
}

/// True if no node can take the task, and no other task of its slot holds a place that it could get.
pub(super) fn has_no_place(view: &View, slot: &Slot, task: &Task) -> bool {
    // The scheduler runs later in a pass. If this plan has changed the slot, the error may be about a task that has ended.
    let is_in_plan = |task: &Arc<Task>| task.meta.version > view.version();
    let holds_place = |other: &Arc<Task>| {
        other.status.state.consumes_resources()
            && view.node(&other.node).is_some_and(|node| node.status.state != NodeState::Down)
    };
    let status = &task.status;
    status.state == TaskState::Pending
        && !status.err.is_empty()
        && status.reason != TaskReason::WaitsForService
        && !slot.tasks.iter().any(holds_place)
        && !slot.tasks.iter().any(is_in_plan)
}

/// True if the slot of an idle task is about to serve again with the last template that worked, as after a crash or a reboot.
pub(super) fn recovers(service: &Service, task: &Task) -> bool {
    // A global task on a lost node has no replacement, and the first task of a numbered slot has never served.
    let returns =
        if task.slot == 0 { !is_lost(task) } else { is_lost(task) || task.origin.cause != Cause::EmptySlot };
    returns
        && task.is_wanted()
        && !waits_for_period(task)
        && service.proven_spec().is_some_and(|proven| proven.task == task.spec)
}

/// True if the template of the service has wanted tasks, and none of them has a node.
pub(super) fn is_untried(view: &View, service: &Service) -> bool {
    let is_new = |task: &&Arc<Task>| task.is_wanted() && task.spec_version == service.spec_version;
    let states = view.tasks_of_service(&service.id).filter(is_new).map(|task| task.status.state);
    states.max().is_some_and(|state| state < TaskState::Assigned)
}

/// True if the template of the service has passed the monitoring period in every slot that a node can take.
pub(crate) fn works(view: &View, service: &Service, now: Timestamp) -> bool {
    let monitor = policy(service).watch();
    let has_passed = |task: &Arc<Task>| passed_at(task, monitor, now).is_some() || waits_for_period(task);
    let passes = |slot: Slot| {
        let mut tasks = slot.wanted().chain(slot.spent());
        !is_broken(service, &slot, now)
            && tasks.all(|task| !is_dirty(view, task, service) && has_passed(task))
    };
    let counts = |slot: &Slot| slot.is_active() && !slot.wanted().any(|task| has_no_place(view, slot, task));
    let mut slots = of_service(view, &service.id).filter(counts).peekable();
    slots.peek().is_some() && slots.all(passes) && !is_unfinished(view, service)
}

/// True if others await the completion of the service, and its template has not completed. A migration may fail long after the
/// monitoring period.
pub(super) fn is_unfinished(view: &View, service: &Service) -> bool {
    let is_complete =
        |task: &Arc<Task>| task.status.state == TaskState::Complete && !is_dirty(view, task, service);
    service.spec.task.restart.condition != RestartCondition::Any
        && !view.tasks_of_service(&service.id).any(is_complete)
        && dependency::runs_once(view, service)
}
