//! Rule about services with fewer tasks than wanted.
//!
//! Reads:   services, their tasks, nodes; which tasks are starting.
//! Writes:  nothing.
//! Never:   counts a task that has done its work, or that a user has stopped, as missing.
//! Start:   [`condition()`], [`wanted`].

use std::sync::Arc;
use std::time::Duration;

use swarm_types::node::NodeState;
use swarm_types::service::{Mode, Service, UpdateState};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use super::Measured;
use super::rule::Condition;
use super::service::{is_failure, is_recent};
use crate::node::absence::{has_left, is_lost};
use crate::slot::condition::{self, Obstacle, Standing, classify};
use crate::slot::state::{Slot, of_service, on_node};
use crate::store::View;
use crate::task::rules::belongs_on;

/// Time for which tasks are missing before that is an alert, and the same during an update without any running task.
const PATIENCE: Duration = Duration::from_secs(120);
const UPDATE_PATIENCE: Duration = Duration::from_secs(600);

/// How a slot counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Runs,
    /// A task is starting, and may not be healthy yet.
    Starts,
    /// The task has ended well, or was stopped on request, and is not to be started again.
    Finished,
    /// The task was on a node that is lost, drained or paused, and no other one runs yet.
    Left,
    /// A task waits for the data of a volume, which has an alert of its own unless a user has requested that.
    Waits,
    Missing,
}

fn is_finished(standing: Standing<'_>) -> bool {
    matches!(standing.state, condition::State::Done | condition::State::Stopped)
}

/// Returns the number of tasks of a service that should run now, without those that have done their work.
pub fn wanted(view: &View, service: &Service) -> u64 {
    match service.spec.mode {
        Mode::Replicated { replicas } => {
            let finished =
                of_service(view, &service.id).filter(|slot| classify(view, slot).is_some_and(is_finished));
            replicas.saturating_sub(finished.count() as u64)
        }
        Mode::Global | Mode::ReplicatedJob { .. } | Mode::GlobalJob => {
            // The successor of a task that still runs is no additional one.
            let is_beside =
                |task: &Task| view.task(&task.relieves).is_some_and(|old| old.is_wanted() && old.is_live());
            let tasks = view.tasks_of_service(&service.id);
            tasks
                .filter(|task| task.is_wanted() && !is_lost(task) && !is_beside(task))
                .fold(0, |count, _| count + 1)
        }
    }
}

fn state(view: &View, slot: &Slot, measured: &Measured) -> State {
    let Some(standing) = classify(view, slot) else { return State::Missing };
    match () {
        () if standing.is_served => State::Runs,
        () if slot.wanted().any(|task| measured.starting.contains_key(&task.id)) => State::Starts,
        () if is_finished(standing) => State::Finished,
        () if standing.state == condition::State::Waits(Obstacle::Data) => State::Waits,
        () if has_left_node(view, slot) => State::Left,
        () => State::Missing,
    }
}

/// True if the last task that ran in a slot was on a node that is lost, or that a user has drained or paused.
fn has_left_node(view: &View, slot: &Slot) -> bool {
    let ran =
        |task: &&Arc<Task>| task.desired_state < TaskState::Remove && !task.status.running_since.is_zero();
    let Some(last) = slot.tasks.iter().rfind(ran) else { return false };
    let Some(node) = view.node(&last.node) else { return false };
    match (node.status.state, last.status.state) {
        (NodeState::Down, TaskState::Running | TaskState::Orphaned) => !has_left(node),
        (NodeState::Ready, TaskState::Shutdown) => !node.takes(&last.spec.container),
        _ => false,
    }
}

/// Returns the states of the slots that are filled or should be, and the number of tasks that should run.
fn states(view: &View, service: &Service, measured: &Measured) -> (Vec<State>, u64) {
    let state = |slot: Slot| state(view, &slot, measured);
    match service.spec.mode {
        Mode::Replicated { replicas } => {
            let mut states: Vec<State> =
                of_service(view, &service.id).filter(Slot::is_active).map(state).collect();
            // Surplus slots are about to be removed.
            states.sort_by_key(|state| *state == State::Missing);
            states.truncate(usize::try_from(replicas).unwrap_or(usize::MAX));
            (states, replicas)
        }
        Mode::Global => {
            let nodes = view.nodes().filter(|node| belongs_on(service, node));
            let states: Vec<State> =
                nodes.map(|node| state(Slot::read(view, &service.id, on_node(node.id)))).collect();
            let total = u64::try_from(states.len()).unwrap_or(u64::MAX);
            (states, total)
        }
        Mode::ReplicatedJob { .. } | Mode::GlobalJob => Default::default(),
    }
}

/// Returns the condition about missing tasks. Those that a lost node has taken along belong to its own alert, and those of a drained
/// one are missed on request, unless no task is left. Tasks that start count as present, unless others have failed.
pub(super) fn condition(
    view: &View,
    service: &Arc<Service>,
    measured: &Measured,
    now: Timestamp,
) -> Option<Condition> {
    if service.is_scheduled() {
        return None;
    }
    if service.spec.mode.is_job() {
        return of_job(view, service);
    }
    if service.is_unreleased() {
        return None;
    }
    let (states, all) = states(view, service, measured);
    let count = |wanted: State| states.iter().filter(|state| **state == wanted).fold(0, |count, _| count + 1);
    let (running, starting) = (count(State::Runs), count(State::Starts));
    let has_failed =
        || view.tasks_of_service(&service.id).any(|task| is_failure(task) && is_recent(task, now));
    let starting = if starting > 0 && has_failed() { 0 } else { starting };
    let total = all - count(State::Finished);
    let present = running + starting;
    let missing = total - present - count(State::Waits);
    let is_explained = present > 0 && missing <= count(State::Left);
    let is_updating = service.update_state() == Some(UpdateState::Updating);
    // An update always lacks some tasks.
    if missing == 0 || is_explained || (is_updating && present > 0) {
        return None;
    }
    Some(Condition {
        name: service.spec.annotations.name.clone(),
        text: format!("{running} of {total} tasks running{}", reason(view, service)),
        patience: if is_updating { UPDATE_PATIENCE } else { PATIENCE },
        tasks: total - running,
    })
}

/// Returns why a task does not run: one that waits, or one that failed and is not started again.
fn reason(view: &View, service: &Service) -> String {
    let tasks: Vec<&Arc<Task>> = view.tasks_of_service(&service.id).collect();
    let waiting = tasks.iter().filter(|task| task.is_wanted() && !task.status.err.is_empty());
    let failed = tasks.iter().filter(|task| is_failure(task));
    let task = waiting.min_by_key(|task| task.status.state);
    let task = task.or_else(|| failed.max_by_key(|task| task.status.applied_at));
    task.map(|task| format!(": {}", task.status.err)).unwrap_or_default()
}

/// Returns the condition about tasks of a job that get no node, or that failed and are not started again.
fn of_job(view: &View, service: &Arc<Service>) -> Option<Condition> {
    let lacks = |slot: Slot| {
        let Standing { task, state, .. } = classify(view, &slot)?;
        let is_stuck = matches!(
            state,
            condition::State::Waits(Obstacle::Data | Obstacle::Node) | condition::State::Failed
        );
        (is_stuck && task.spec_version == service.spec_version).then(|| Arc::clone(task))
    };
    let lacking: Vec<Arc<Task>> = of_service(view, &service.id).filter_map(lacks).collect();
    let first = lacking.first()?;
    let what = if first.is_live() { "cannot be scheduled" } else { "failed and will not be restarted" };
    Some(Condition {
        name: service.spec.annotations.name.clone(),
        text: format!("{} tasks of this job {what}: {}", lacking.len(), first.status.err),
        patience: PATIENCE,
        tasks: u64::try_from(lacking.len()).unwrap_or(u64::MAX),
    })
}
