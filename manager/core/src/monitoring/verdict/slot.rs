//! Slot: whether the state of a slot is a problem, by its duration and by the failures before it.
//!
//! Reads:   the tasks of a service, their nodes and volumes.
//! Writes:  nothing.
//! Never:   blames a task for the failures of another template.
//! Start:   [`judge`], [`is_failing`].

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
use crate::monitoring::why::{Query, task_name};
use crate::slot::condition::{
    Obstacle, Standing, State, classify, has_failed, is_any_stopping, runs, serves,
};
use crate::slot::state::{self as slot, Slot};
use crate::store::View;
use crate::task::rules::belongs_on;
use crate::volume::awaited;

/// Time for which a task may have no node. It is the same as for a rollout.
const PLACED_WITHIN: Duration = Duration::from_secs(10);
/// Time in which the container of a task must start, and in which it must become healthy. They are the same as for alerts.
pub(super) const STARTS_WITHIN: Duration = Duration::from_secs(120);
const HEALTHY_WITHIN: Duration = Duration::from_secs(300);
/// Time for which a failure counts towards a crash loop.
const RECENT: Duration = Duration::from_secs(600);
/// A server that exits with 0 sooner than this has failed to start.
const SHORTEST_WORK: Duration = Duration::from_secs(10);

/// A slot that is filled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Judged {
    /// True if a task runs that the problem is not about.
    pub(super) is_served: bool,
    /// True if no task serves yet, and one is on its way.
    pub(super) is_starting: bool,
    pub(super) problem: Option<Problem>,
}

/// Judges the slots of a service.
pub(super) fn judge(query: &Query<'_>, service: &Service) -> Vec<Judged> {
    let (view, may_get_room) = (query.view, is_any_stopping(query.view, service));
    let one = |slot: Slot| {
        let standing = classify(view, &slot).filter(|standing| is_needed(view, service, standing))?;
        let Standing { task, state, is_served } = standing;
        let waiting = || of_waiting(query, standing, may_get_room).filter(|_| !is_served);
        let failing = || of_failures(view, &slot, task, query.now);
        let problem = match state {
            State::Failed => Some(of_last_failure(view, task)),
            _ if service.is_scheduled() || !task.is_wanted() => waiting(),
            State::Waits(_) => waiting().or_else(failing),
            _ => failing().or_else(waiting),
        };
        let is_starting = !is_served && matches!(state, State::Starts | State::Waits(_) | State::Lost);
        let is_served = is_served
            && (problem.is_none() || slot.wanted().any(|other| other.id != task.id && serves(other)));
        Some(Judged { is_served, is_starting: is_starting && !service.is_scheduled(), problem })
    };
    slot::of_service(view, &service.id).filter_map(one).collect()
}

/// True if the slot counts for the service as it is now.
fn is_needed(view: &View, service: &Service, Standing { task, state, .. }: &Standing<'_>) -> bool {
    // Once a scheduled run has begun, its result is judged instead.
    if service.is_scheduled() {
        return matches!(state, State::Waits(_));
    }
    if task.is_wanted() {
        return task.slot != 0 || *state != State::Lost;
    }
    let is_of_earlier_run = service.spec.mode.is_job() && task.spec_version != service.spec_version;
    let is_elsewhere = task.slot == 0 && view.node(&task.node).is_none_or(|node| !belongs_on(service, node));
    *state != State::Vacant && !is_of_earlier_run && !is_elsewhere
}

fn of_last_failure(view: &View, last: &Task) -> Problem {
    let cause = format!("{} failed and will not be restarted: {}", task_name(view, last), last.status.err);
    Problem { cause, since: last.status.applied_at, failed_task: last.id }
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

/// True if a task was stopped, as in a reboot, before the end of the monitoring period. That is no sign of a recovery.
fn was_cut_short(task: &Task, now: Timestamp) -> bool {
    match task.status.state {
        TaskState::Shutdown => lifetime(task) < UPDATE_MONITOR,
        TaskState::Running => !task.is_wanted() && now.since(task.status.running_since) < UPDATE_MONITOR,
        state => state < TaskState::Running && !task.is_wanted(),
    }
}

/// Returns the failures in a row that `task` follows, the last one first; none once the slot has recovered. After one failure
/// it has as soon as a task runs. In a crash loop, the task must also outlive the earlier ones.
fn failures<'a>(slot: &'a Slot, task: &'a Task, now: Timestamp) -> Vec<&'a Arc<Task>> {
    let kept = slot.tasks.iter().rev().filter(|other| other.desired_state < TaskState::Remove);
    let earlier = kept.skip_while(|other| other.id != task.id).skip(usize::from(!has_failed(task)));
    let all: Vec<_> = earlier
        .take_while(|old| old.template().matches(task.template()))
        .filter(|old| !was_cut_short(old, now))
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
    Some(Problem { cause, since: first.failing_since(), failed_task: last.id })
}

/// Returns why a task does not run, if it should by now.
fn of_waiting(query: &Query<'_>, standing: Standing<'_>, may_get_room: bool) -> Option<Problem> {
    let (view, task) = (query.view, standing.task);
    let problem = |since, limit, reason: String| {
        let cause = format!("{}{reason}", task_name(view, task));
        (query.now.since(since) >= limit).then(|| Problem { cause, since, ..Problem::default() })
    };
    match standing.state {
        State::Lost if view.node(&task.node).is_none_or(|node| node.status.state == NodeState::Down) => {
            let reason = format!(": its node {} is down", view.node_name(&task.node));
            problem(task.status.applied_at, Duration::ZERO, reason)
        }
        State::Waits(obstacle) if !may_get_room => {
            let is_moved = awaited::awaited(view, task).is_some_and(|volume| volume.moving.is_some());
            let limit = match task.origin.cause {
                _ if obstacle == Obstacle::Service || is_moved => STARTS_WITHIN,
                Cause::NodeDown | Cause::NodeShutDown | Cause::NodeRemoved => Duration::ZERO,
                _ => PLACED_WITHIN,
            };
            problem(task.meta.created_at, limit, format!(": {}", task.status.err))
        }
        State::Starts if !may_get_room && task.status.state < TaskState::Running => {
            let status = (query.reported)(task).map_or_else(|| task.status.clone(), |newer| newer.status);
            let limit = match status.state {
                _ if status.reason == TaskReason::WaitsForGpu => PLACED_WITHIN,
                TaskState::Starting => HEALTHY_WITHIN,
                _ => STARTS_WITHIN,
            };
            let error = if status.err.is_empty() { String::new() } else { format!(": {}", status.err) };
            problem(
                task.meta.updated_at.max(task.start_after),
                limit,
                format!(" is still {}{error}", status.state),
            )
        }
        _ => None,
    }
}
