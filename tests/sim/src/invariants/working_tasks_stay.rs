//! A running task is not stopped before its successor is prepared: an update whose new template cannot start stops
//! nothing that works.
//!
//! Intended exceptions:
//! - A task that must leave its node, or whose volume is moved, saved or restored: its error contains the reason.
//! - A task of a global service whose new template does not fit its node, and one of an earlier run of a job.
//! - A network without a free address: the successor needs that of the old task.

use std::sync::Arc;

use swarm_manager_core::slot::state::{Slot, key_of};
use swarm_manager_core::store::View;
use swarm_manager_core::task::rules::fits_forever;
use swarm_manager_core::task::rules::{has_succeeded, unfit};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

use crate::reach;

/// Checks a change of a task. `view` is the store after it.
///
/// # Errors
/// Fails if a running task is to stop, although no other one of its slot runs or can start.
pub fn check(view: &View, old: &Task, new: &Task) -> Result<(), String> {
    let runs = |task: &Task| task.status.state == TaskState::Running;
    if !old.is_wanted() || new.desired_state != TaskState::Shutdown || !runs(old) || !runs(new) {
        return Ok(());
    }
    let Some((service, node)) = view.service(&new.service).zip(view.node(&new.node)) else { return Ok(()) };
    let must_leave = unfit(new, Some(&**node)).is_some() || new.status.err != old.status.err;
    let is_over = new.slot == 0 && !fits_forever(&service.spec.task, node);
    if must_leave || is_over || service.spec.mode.is_job() {
        return Ok(());
    }
    reach::met();
    let can_start = |other: &Arc<Task>| {
        let lacks_address = other.status.state == TaskState::New && !other.status.err.is_empty();
        let is_prepared = matches!(other.status.state, TaskState::Ready | TaskState::Running);
        other.id != new.id && (has_succeeded(other) || other.is_wanted() && (is_prepared || lacks_address))
    };
    if Slot::read(view, &new.service, key_of(new)).tasks.iter().any(can_start) {
        return Ok(());
    }
    Err(format!("{} ({}) is to stop, and no successor is prepared", new.name(), new.id))
}
