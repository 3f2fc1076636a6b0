//! Slot: how far the last change of a service has come in each of its slots.
//!
//! Reads:   the tasks of a service, their nodes.
//! Writes:  nothing.
//! Never:   compares one slot with another.
//! Start:   [`states`].

use std::sync::Arc;

use swarm_types::service::Service;
use swarm_types::service::rollout::{Cause, RolloutFailure};
use swarm_types::task::state::TaskState;
use swarm_types::task::{Task, origin};
use swarm_types::time::Timestamp;

use super::{PATIENCE, Since};
use crate::node::absence::{is_away, is_lost};
use crate::service::update::is_held;
use crate::slot::condition::{self, Obstacle, Standing, classify, serves};
use crate::slot::state::{Slot, ended_by_itself, of_service};
use crate::store::View;
use crate::task::dirty::is_current;

/// Number of tasks that may end in a slot before the change has failed. The cluster continues to replace them.
const MOST_ATTEMPTS: u64 = 3;

/// What the state of a slot means for the change.
pub(super) enum State {
    /// Its task runs since this time; zero: it has done its work.
    Done { since: Timestamp },
    /// Its old task is still to be replaced.
    Outdated,
    /// Its task starts. `has_failed`: an earlier one with the same template has ended.
    Starting { has_failed: bool },
    /// No node takes its task since this time. `is_beside`: the old one runs meanwhile.
    Waits { failure: RolloutFailure, since: Timestamp, is_beside: bool },
    /// Its tasks do not keep running.
    Failed(RolloutFailure),
}

impl State {
    pub(super) fn done_since(&self) -> Option<Timestamp> {
        match self {
            State::Done { since } => Some(*since),
            State::Outdated | State::Starting { .. } | State::Waits { .. } | State::Failed(_) => None,
        }
    }
}

/// Returns the states of all slots that have a task, or will get none any more.
pub(super) fn states(view: &View, service: &Service, since: Since, is_updating: bool) -> Vec<State> {
    let one = |slot: Slot| {
        let is_current = |task: &Arc<Task>| is_current(view, task, service);
        // The update is about to replace such a task. The earlier ones, which it has stopped, are no result of a rollback.
        let last = slot.spent().filter(|_| slot.wanted().next().is_none() && !service.spec.mode.is_job());
        if last.is_some_and(|last| last.slot != 0 && !is_current(last)) {
            return Some(State::Outdated);
        }
        let kept = slot.tasks.into_iter().filter(|task| task.desired_state < TaskState::Remove);
        let (tasks, old): (Vec<_>, Vec<_>) = kept.partition(is_current);
        let (current, old) = (Slot { tasks }, old.into_iter().find(|task| is_active(task)));
        let is_kept = |old: &&Arc<Task>| {
            let is_paused =
                view.node(&old.node).is_some_and(|node| !node.takes(&service.spec.task.container));
            old.slot == 0 && is_paused && !is_updating && !current.tasks.iter().any(|task| is_active(task))
        };
        if let Some(old) = old.as_ref().filter(is_kept) {
            let failure = failure(Cause::NoNode, old, 0, " keeps its old task: its node is paused");
            return Some(State::Waits { failure, since: Timestamp::ZERO, is_beside: false });
        }
        state(view, &current, old.as_deref(), since)
    };
    of_service(view, &service.id).filter_map(one).collect()
}

fn is_active(task: &Task) -> bool {
    task.is_wanted() && task.is_live()
}

/// `current`: the tasks with the service's template. `old`: one with another template that is still wanted.
fn state(view: &View, current: &Slot, old: Option<&Task>, since: Since) -> Option<State> {
    let Some(standing) = classify(view, current) else { return old.map(|_| State::Outdated) };
    let task = standing.task;
    let failed = |cause, task: &Task, what: &str| Some(State::Failed(failure(cause, task, 1, what)));
    let active = || current.tasks.iter().filter(|task| is_active(task));
    // The loss of a node is no result of the change.
    let is_up = |task: &Arc<Task>| !task.spec.job && (serves(task) || is_lost(task));
    match standing.state {
        condition::State::Failed => failed(
            Cause::NotRestarted,
            task,
            &format!(" failed and will not be retried: {}", task.status.err),
        ),
        condition::State::Done if old.is_some() => Some(State::Starting { has_failed: false }),
        _ if old.is_some() => Some(unfinished(view, current, standing, old, since)),
        condition::State::Done => Some(State::Done { since: Timestamp::ZERO }),
        condition::State::Delayed(last) => {
            let what = format!(" failed and will be retried after its restart delay: {}", last.status.err);
            failed(Cause::TasksFail, last, &what)
        }
        // A global service is complete without this node, a global job is not.
        condition::State::Vacant => (task.slot == 0 && task.spec.job).then(|| {
            let failure =
                failure(Cause::NoNode, task, 0, " was stopped before it completed, and waits for its node");
            State::Waits { failure, since: task.status.applied_at, is_beside: false }
        }),
        condition::State::Stopped | condition::State::Lost if !task.is_wanted() => {
            failed(Cause::NotRestarted, task, " was stopped and will not be restarted")
        }
        condition::State::Runs | condition::State::Lost if active().all(is_up) => {
            active().map(|task| task.status.running_since).max().map(|since| State::Done { since })
        }
        _ => Some(unfinished(view, current, standing, old, since)),
    }
}

/// Returns the state of a slot whose new task does not run alone yet.
fn unfinished(
    view: &View,
    current: &Slot,
    standing: Standing<'_>,
    old: Option<&Task>,
    since: Since,
) -> State {
    let task = standing.task;
    let tasks = || current.tasks.iter().map(Arc::as_ref);
    let ended: Vec<&Task> =
        tasks().filter(|task| ended_by_itself(task) && task.meta.version > since.version).collect();
    // A task history limit of 0 or 1 leaves no completed task, but the replacement still counts them.
    let without_history = || {
        let is_restart = task.origin.cause == origin::Cause::TaskEnded && task.meta.created_at > since.at;
        (is_restart && task.attempt.count >= MOST_ATTEMPTS && tasks().all(Task::is_live))
            .then(|| failure(Cause::TasksEnd, task, task.attempt.count, " exits with 0 and is restarted"))
    };
    let runs = matches!(standing.state, condition::State::Runs | condition::State::Lost) && !task.spec.job;
    match (repeated_failure(&ended).or_else(without_history).filter(|_| !runs), standing.state) {
        (Some(failure), _) => State::Failed(failure),
        // A task that waits for another service starts later without any action.
        (None, condition::State::Waits(Obstacle::Data | Obstacle::Node)) => State::Waits {
            failure: failure(Cause::NoNode, task, 0, &format!(": {}", task.status.err)),
            since: task.status.applied_at.max(task.meta.created_at),
            // The update does not pause for the successor of a task whose node is down, or of a global one on a paused node.
            is_beside: old.is_some_and(|old| !is_away(view, old) && !is_held(view, &task.spec, task)),
        },
        (None, _) => State::Starting { has_failed: !ended.is_empty() },
    }
}

/// Returns the failure of a slot in which these tasks have ended since the change.
fn repeated_failure(ended: &[&Task]) -> Option<RolloutFailure> {
    let last = ended.iter().max_by_key(|task| (task.status.applied_at, task.attempt.count))?;
    // The history of a slot may be shorter than the number of its attempts.
    let attempts = (ended.len() as u64).max(last.attempt.count + 1);
    // The node has tried several times by itself, for example to pull the image.
    let lasted = last.status.applied_at.since(last.meta.created_at.max(last.start_after));
    let was_repeated = last.status.state == TaskState::Rejected && lasted >= PATIENCE;
    let (cause, what) = match last.status.state == TaskState::Complete {
        true => (Cause::TasksEnd, " exits with 0 and is restarted".to_owned()),
        false => (Cause::TasksFail, format!(" is failing and will be retried: {}", last.status.err)),
    };
    (attempts >= MOST_ATTEMPTS || was_repeated).then(|| failure(cause, last, attempts, &what))
}

fn failure(cause: Cause, task: &Task, attempts: u64, what: &str) -> RolloutFailure {
    RolloutFailure { cause, task: task.id, attempts, message: format!("{}{what}", task.name()) }
}
