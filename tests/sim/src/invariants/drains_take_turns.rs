//! A drain stops at most half of a service's replicas at a time, or as many as an update would.
//!
//! Intended exceptions: jobs, global tasks, tasks that fit nowhere else, and tasks that have waited for five minutes.

use std::sync::Arc;
use std::time::Duration;

use swarm_manager_core::store::View;
use swarm_types::node::Availability;
use swarm_types::service::{Mode, Service};
use swarm_types::task::Task;
use swarm_types::task::origin::Cause;
use swarm_types::task::state::TaskState;

use crate::reach;

const LONGEST_WAIT: Duration = Duration::from_secs(300);

/// Checks a change of a task between two states of the store. Returns true if the rule applies to it.
///
/// # Errors
/// Fails if the task makes way for its replacement, although too many others have and are not replaced yet.
pub fn check(before: &View, view: &View, old: &Task, new: &Task) -> Result<bool, String> {
    let is_drained = view.node(&new.node).is_some_and(|node| node.spec.availability == Availability::Drain);
    let serves = old.is_up() && !old.is_closed();
    let is_stopped =
        serves && new.desired_state == TaskState::Shutdown && new.status.state == TaskState::Running;
    let Some(service) = view.service(&new.service).filter(|_| is_drained && is_stopped) else {
        return Ok(false);
    };
    let Some(limit) =
        [before.service(&new.service), Some(service)].into_iter().flatten().map(|one| limit(one)).max()
    else {
        return Ok(false);
    };
    let has_taken_over = |task: &&Arc<Task>| {
        task.origin.cause == Cause::NodeDrained
            && task.is_wanted()
            && task.status.state == TaskState::Ready
            && view.task(&task.relieves).is_some_and(|old| !old.is_wanted())
    };
    let coming = Vec::from_iter(view.tasks_of_service(&service.id).filter(has_taken_over));
    let is_in_time = |task: &&Arc<Task>| new.meta.updated_at.since(task.status.applied_at) < LONGEST_WAIT;
    if !coming.iter().any(|task| task.relieves == new.id && is_in_time(task)) {
        return Ok(false);
    }
    reach::met_if(limit < u64::MAX);
    if coming.len() as u64 <= limit {
        return Ok(true);
    }
    Err(format!("{} ({}) is drained while {} replicas are down", new.name(), new.id, coming.len() - 1))
}

fn limit(service: &Service) -> u64 {
    let parallelisms = [service.spec.update.parallelism, service.spec.rollback_policy().parallelism];
    match service.spec.mode {
        Mode::Replicated { replicas } if !parallelisms.contains(&0) => {
            parallelisms.into_iter().fold(replicas / 2, u64::max)
        }
        _ => u64::MAX,
    }
}
