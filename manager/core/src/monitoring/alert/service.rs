//! Rules about the updates and the tasks of a service.
//!
//! Reads:   services, tasks, nodes; which tasks are starting.
//! Writes:  nothing.
//! Never:   warns of what a user has requested, such as a rollback.
//! Start:   [`conditions`], [`unhealthy`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarm_types::alert::AlertKind;
use swarm_types::node::NodeState;
use swarm_types::service::{Service, UpdateState, UpdateStatus};
use swarm_types::task::Task;
use swarm_types::time::Timestamp;

use super::rule::Add;
use super::{Measured, Watcher};
use crate::slot::condition::has_failed;
use crate::store::View;

/// Time in which ended tasks count, and number of them that is too many.
const RESTARTS_WITHIN: Duration = Duration::from_secs(600);
const MOST_RESTARTS: usize = 3;
/// Time in which a task must become healthy.
const STARTS_WITHIN: Duration = Duration::from_secs(300);
/// Time for which a rollback by the managers stays a condition after its end: it may have taken less than the time between two looks.
const ROLLED_BACK: Duration = Duration::from_secs(60);

/// True if the task ended within the last minutes.
pub(super) fn is_recent(task: &Task, now: Timestamp) -> bool {
    now.since(task.status.applied_at) < RESTARTS_WITHIN
}

/// True if the task failed, or could not start, in a slot that still exists.
pub(super) fn is_failure(task: &Task) -> bool {
    has_failed(task) && !task.is_only_history()
}

/// Returns how the update of a service has failed; none if it has not, or if a user has rolled it back.
fn failed_update(service: &Service, status: &UpdateStatus, now: Timestamp) -> Option<&'static str> {
    match status.state {
        UpdateState::Paused | UpdateState::RollbackPaused => Some("is paused"),
        // After a rollback by a user, the spec that was replaced is the previous one; after one by the managers there is none.
        UpdateState::RollbackStarted | UpdateState::RollbackCompleted
            if service.previous_spec().is_some() =>
        {
            None
        }
        UpdateState::RollbackStarted => Some("was rolled back"),
        UpdateState::RollbackCompleted => {
            (now.since(status.completed_at) < ROLLED_BACK).then_some("was rolled back")
        }
        UpdateState::Updating | UpdateState::Completed => None,
    }
}

/// Adds the conditions about the last update of a service, and about tasks that ended.
pub(super) fn conditions(view: &View, service: &Arc<Service>, now: Timestamp, add: Add<'_>) {
    if let Some(status) = &service.update_status()
        && let Some(what) = failed_update(service, status, now)
    {
        // The message of a completed rollback has its warnings.
        let is_complete = status.state == UpdateState::RollbackCompleted;
        let warnings = if is_complete { &[] } else { service.rollback_warnings() };
        let text = [&[format!("its update {what}: {}", status.message)], warnings].concat().join("; ");
        add(AlertKind::UpdateFailed, Duration::ZERO, text);
    }
    if let Some(text) = crate::service::pre_deploy::report::failure(service) {
        add(AlertKind::UpdateFailed, Duration::ZERO, text);
    }
    let tasks: Vec<&Arc<Task>> =
        view.tasks_of_service(&service.id).filter(|task| !task.is_only_history()).collect();
    // The failures of a spec that has been replaced say nothing about its successor.
    let in_use: BTreeSet<u64> =
        tasks.iter().filter(|task| task.is_wanted()).map(|task| task.spec_version).collect();
    let is_in_use =
        |task: &Task| task.spec_version == service.spec_version || in_use.contains(&task.spec_version);
    let failed: Vec<_> =
        tasks.iter().filter(|task| is_failure(task) && is_recent(task, now) && is_in_use(task)).collect();
    if let Some(last) = failed.iter().max_by_key(|task| task.status.applied_at)
        && failed.len() >= MOST_RESTARTS
    {
        let text =
            format!("{} of its tasks failed within 10 min; the last one: {}", failed.len(), last.status.err);
        add(AlertKind::TasksRestart, Duration::ZERO, text);
    }
    let out_of_memory = |task: &&&Arc<Task>| task.status.container.as_ref().is_some_and(|one| one.oom_killed);
    if let Some(task) = tasks.iter().filter(out_of_memory).find(|task| is_recent(task, now)) {
        add(
            AlertKind::OutOfMemory,
            Duration::ZERO,
            format!("{} was killed because it ran out of memory", task.name()),
        );
    }
}

/// Adds the alert about a task that starts for too long. Each one is followed by itself: during an update of many tasks,
/// there is always one that starts.
pub(super) fn unhealthy(
    view: &View,
    service: &Service,
    measured: &Measured,
    watcher: &Watcher,
    now: Timestamp,
    add: Add<'_>,
) {
    let is_late = |task: &&Arc<Task>| {
        let since = watcher.starting.get(&task.id).filter(|_| task.is_wanted());
        let node = view.node(&task.node);
        since.is_some_and(|since| now.since(*since) >= STARTS_WITHIN)
            && node.is_some_and(|node| node.status.state == NodeState::Ready)
    };
    if let Some(task) = view.tasks_of_service(&service.id).find(is_late) {
        let why = measured.starting.get(&task.id).filter(|why| !why.is_empty());
        let why = why.map(|why| format!(": {why}")).unwrap_or_default();
        add(AlertKind::Unhealthy, Duration::ZERO, format!("{} is not becoming healthy{why}", task.name()));
    }
}
