//! An update does not begin to replace a running task while as many slots as its parallelism are down because their
//! tasks fail, whichever release has broken them.
//!
//! Intended exceptions:
//! - The parallelism 0, the failure action `continue` and a failure ratio allow more.
//! - A slot that no node can take blocks no update.
//! - A plan cannot know the changes after the version that it was made from.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarm_manager_core::slot::state::{Slot, key_of};
use swarm_manager_core::store::{SlotKey, View};
use swarm_types::service::UpdateState;
use swarm_types::task::Task;
use swarm_types::task::origin::Cause;
use swarm_types::task::policy::FailureAction;
use swarm_types::task::state::TaskState;

use crate::reach;

/// Checks a new task. `before` is the store without it, `base` the version of the store that the plan was made from.
///
/// # Errors
/// Fails if an update has created the task to replace a running one, although its budget is used up.
pub fn check(before: &View, view: &View, made: &Task, base: Option<u64>) -> Result<(), String> {
    let (Some(service), Some(base)) = (view.service(&made.service), base) else { return Ok(()) };
    let policy = match service.update_state() {
        Some(UpdateState::RollbackStarted) => service.spec.rollback_policy(),
        _ => &service.spec.update,
    };
    let is_known = before.service(&service.id).is_some_and(|service| service.meta.version <= base);
    let has_budget = policy.parallelism > 0
        && policy.failure_action != FailureAction::Continue
        && policy.max_failure_permille == 0;
    let own = Slot::read(before, &service.id, key_of(made));
    let replaces_running = matches!(own.wanted().collect::<Vec<_>>()[..], [old] if old.id == made.relieves && old.status.state == TaskState::Running);
    if made.origin.cause != Cause::SpecChanged || !is_known || !has_budget || !replaces_running {
        return Ok(());
    }
    let is_placed = |task: &&Arc<Task>| task.is_wanted() && task.status.state >= TaskState::Assigned;
    let slots: BTreeSet<SlotKey> =
        view.tasks_of_service(&service.id).filter(is_placed).map(|task| key_of(task)).collect();
    let broken = slots
        .into_iter()
        .filter(|key| is_down(before, &Slot::read(before, &service.id, *key), policy.watch(), base))
        .count();
    reach::met();
    if (broken as u64) < policy.parallelism {
        return Ok(());
    }
    Err(format!("{} is updated while {broken} slots are broken", made.name()))
}

/// True if no task of the slot runs although one has a node, and the last one failed within the monitoring period.
fn is_down(view: &View, slot: &Slot, monitor: Duration, base: u64) -> bool {
    let has_node = |task: &Arc<Task>| {
        view.node(&task.node).is_some_and(|node| node.takes_tasks() && node.meta.version <= base)
    };
    let has_failed = |task: &Arc<Task>| {
        let status = &task.status;
        let is_early =
            status.running_since.is_zero() || status.applied_at.since(status.running_since) <= monitor;
        matches!(status.state, TaskState::Failed | TaskState::Rejected)
            && is_early
            && task.desired_state < TaskState::Remove
    };
    slot.tasks.iter().all(|task| task.meta.version <= base && task.status.state != TaskState::Running)
        && slot.wanted().any(has_node)
        && slot
            .tasks
            .iter()
            .filter(|task| !task.is_live())
            .max_by_key(|task| task.status.applied_at)
            .is_some_and(has_failed)
}
