//! Slot: whether the task of a slot runs, is on its way, or is a problem.
//!
//! Reads:   the tasks of a service, their nodes and volumes.
//! Writes:  nothing.
//! Never:   blames a task for the failures of another template.
//! Start:   [`states`], [`is_failing`].

use std::sync::Arc;
use std::time::Duration;

use swarm_types::defaults::UPDATE_MONITOR;
use swarm_types::node::NodeState;
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::task::origin::Cause;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use super::Problem;
use crate::monitoring::alert::data;
use crate::monitoring::why::{Query, task_name};
use crate::node::absence::{is_away, is_lost};
use crate::orchestrator::mode::belongs_on;
use crate::orchestrator::slot::{self, Slot};
use crate::store::View;
use crate::task::rules::waits_for_period;

/// Time for which a task may have no node. It is the same as for a rollout.
const PLACED_WITHIN: Duration = Duration::from_secs(10);
/// Time in which the container of a task must start, and in which it must become healthy. They are the same as for alerts.
pub(super) const STARTS_WITHIN: Duration = Duration::from_secs(120);
const HEALTHY_WITHIN: Duration = Duration::from_secs(300);
/// Time for which a failure counts towards a crash loop.
const RECENT: Duration = Duration::from_secs(600);
/// A server that exits with 0 sooner than this has failed to start.
const SHORTEST_WORK: Duration = Duration::from_secs(10);

/// State of a slot that is filled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum State {
    Runs,
    /// Its task has done its work, or waits for its next period.
    Done,
    /// Its task is on its way.
    Starts,
    /// `serves`: another task runs in the slot, as during a `start-first` update.
    Troubled {
        problem: Problem,
        serves: bool,
    },
}

impl State {
    pub(super) fn problem(&self) -> Option<&Problem> {
        if let State::Troubled { problem, .. } = self { Some(problem) } else { None }
    }

    pub(super) fn serves(&self) -> bool {
        matches!(self, State::Runs | State::Troubled { serves: true, .. })
    }
}

/// True if the task runs, as far as the managers can know.
pub(in crate::monitoring) fn runs(task: &Task) -> bool {
    task.is_wanted() && task.status.state == TaskState::Running && !is_lost(task)
}

/// True if the task failed or could not start.
pub(in crate::monitoring) fn has_failed(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
}

/// Returns the states of the slots of a service. A job with a schedule has none: its runs are judged instead.
pub(super) fn states(query: &Query<'_>, service: &Service) -> Vec<State> {
    let view = query.view;
    // A task that stops frees its ports and its reservation.
    let stops = |task: &Arc<Task>| {
        let is_reported = view.node(&task.node).is_some_and(|node| node.status.state == NodeState::Ready);
        !task.is_wanted() && task.status.state == TaskState::Running && is_reported
    };
    let is_any_stopping = view.tasks_of_service(&service.id).any(stops);
    let slots = slot::of_service(view, &service.id).filter(|_| !service.is_scheduled());
    slots.filter_map(|slot| state(query, service, &slot, is_any_stopping)).collect()
}

fn state(query: &Query<'_>, service: &Service, slot: &Slot, is_any_stopping: bool) -> Option<State> {
    let view = query.view;
    let Some(task) = slot.wanted().last() else { return of_ended(view, service, slot.spent()?) };
    if task.slot == 0 && is_lost(task) {
        return None;
    }
    let serves = slot.wanted().any(|other| other.id != task.id && runs(other));
    let waiting = || of_waiting(query, task, is_any_stopping).filter(|_| !serves);
    let problem = match task.status.state < TaskState::Assigned {
        true => waiting().or_else(|| of_failures(view, slot, task, query.now)),
        false => of_failures(view, slot, task, query.now).or_else(waiting),
    };
    Some(match problem {
        Some(problem) => State::Troubled { problem, serves },
        None if serves || runs(task) => State::Runs,
        None if waits_for_period(task) || task.status.state == TaskState::Complete => State::Done,
        None => State::Starts,
    })
}

/// Returns the state of a slot whose last task is not restarted; none if the service does not need the slot any more.
fn of_ended(view: &View, service: &Service, last: &Task) -> Option<State> {
    let is_of_earlier_run = service.spec.mode.is_job() && last.spec_version != service.spec_version;
    let is_elsewhere = last.slot == 0 && view.node(&last.node).is_none_or(|node| !belongs_on(service, node));
    if is_of_earlier_run || is_elsewhere {
        return None;
    }
    if !has_failed(last) {
        return Some(State::Done);
    }
    let cause = format!("{} failed and will not be restarted: {}", task_name(view, last), last.status.err);
    let problem = Problem { cause, since: last.status.applied_at, failed_task: last.id };
    Some(State::Troubled { problem, serves: false })
}

fn lifetime(task: &Task) -> Duration {
    let status = &task.status;
    if status.running_since.is_zero() {
        Duration::ZERO
    } else {
        status.applied_at.since(status.running_since)
    }
}

fn has_ended_early(task: &Task) -> bool {
    let is_server = !task.spec.job && !task.spec.restart.is_periodic();
    has_failed(task)
        || (task.status.state == TaskState::Complete && is_server && lifetime(task) < SHORTEST_WORK)
}

/// Returns the failures in a row that `task` follows, the last one first; none once the slot has recovered. After one failure
/// it has as soon as a task runs. In a crash loop, the task must also outlive the earlier ones.
fn failures<'a>(slot: &'a Slot, task: &'a Task, now: Timestamp) -> Vec<&'a Arc<Task>> {
    let kept = slot.tasks.iter().rev().filter(|other| other.desired_state < TaskState::Remove);
    let earlier = kept.skip_while(|other| other.id != task.id).skip(usize::from(!has_failed(task)));
    // A task that was stopped before it ran, as in a reboot, is no sign of a recovery.
    let was_tried =
        |old: &&Arc<Task>| !old.status.running_since.is_zero() || old.status.state != TaskState::Shutdown;
    let all: Vec<_> = earlier
        .take_while(|old| old.spec == task.spec)
        .filter(was_tried)
        .take_while(|old| has_ended_early(old))
        .collect();
    if !runs(task) {
        return if task.status.state == TaskState::Complete && task.spec.job { Vec::new() } else { all };
    }
    let recent = all.iter().filter(|old| now.since(old.status.applied_at) < RECENT).count();
    // The first one may have run well for weeks.
    let longest = all.iter().take(recent.saturating_sub(1)).map(|old| lifetime(old)).max();
    let proof = match longest {
        // A deploy ends after the monitor period, and a `check` after it must agree.
        Some(longest) if longest < UPDATE_MONITOR => UPDATE_MONITOR,
        Some(longest) if recent > 2 => 2 * longest,
        Some(_) | None => Duration::ZERO,
    };
    if now.since(task.status.running_since) < proof { all } else { Vec::new() }
}

/// True if the slot has not recovered from the failure of its last task.
pub(in crate::monitoring) fn is_failing(slot: &Slot, now: Timestamp) -> bool {
    match slot.wanted().last() {
        Some(task) => !failures(slot, task, now).is_empty(),
        None => slot.spent().is_some_and(|last| has_failed(last)),
    }
}

fn of_failures(view: &View, slot: &Slot, task: &Task, now: Timestamp) -> Option<Problem> {
    let all = failures(slot, task, now);
    let (last, first) = (all.first()?, all.last()?);
    let name = task_name(view, task);
    let cause = match (has_failed(last), all.len()) {
        (false, _) => format!("{name} exits with 0 and is restarted"),
        (true, 1) => format!("{name} failed and is restarted: {}", last.status.err),
        (true, _) => format!("{name} keeps failing: {}", last.status.err),
    };
    Some(Problem { cause, since: first.status.applied_at, failed_task: last.id })
}

/// Returns why a task does not run, if it should by now.
fn of_waiting(query: &Query<'_>, task: &Task, is_any_stopping: bool) -> Option<Problem> {
    let view = query.view;
    let problem = |since, reason: String| {
        Some(Problem { cause: format!("{}{reason}", task_name(view, task)), since, ..Problem::default() })
    };
    if is_away(view, task) {
        return problem(task.status.applied_at, format!(": its node {} is down", view.node_name(&task.node)));
    }
    if task.status.state >= TaskState::Running || is_any_stopping || waits_for_period(task) {
        return None;
    }
    let status = (query.reported)(task).map_or_else(|| task.status.clone(), |newer| newer.status);
    let has_no_node = status.state < TaskState::Assigned && !status.err.is_empty();
    let has_lost_node =
        matches!(task.origin.cause, Cause::NodeDown | Cause::NodeShutDown | Cause::NodeRemoved);
    let ends_by_itself = || {
        status.reason == TaskReason::WaitsForService
            || data::awaited(view, task).is_some_and(|volume| volume.moving.is_some())
    };
    let (since, limit) = match () {
        () if has_no_node && ends_by_itself() => (task.meta.created_at, STARTS_WITHIN),
        () if has_no_node && has_lost_node => (task.meta.created_at, Duration::ZERO),
        () if has_no_node => (task.meta.created_at, PLACED_WITHIN),
        () if status.state == TaskState::Starting => {
            (task.meta.updated_at.max(task.start_after), HEALTHY_WITHIN)
        }
        () => (task.meta.updated_at.max(task.start_after), STARTS_WITHIN),
    };
    let reason = match (has_no_node, status.err.as_str()) {
        (true, error) => format!(": {error}"),
        (false, "") => format!(" is still {}", status.state),
        (false, error) => format!(" is still {}: {error}", status.state),
    };
    problem(since, reason).filter(|_| query.now.since(since) >= limit)
}
