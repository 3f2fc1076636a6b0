//! A task never moves: its service, its slot and, once chosen, its node stay the same (task model).

use swarm_types::task::Task;

use crate::reach;

/// Compares a task with its previous version.
///
/// # Errors
/// Fails if the task moved.
pub fn check(old: &Task, new: &Task) -> Result<(), String> {
    reach::met_if(!old.node.is_empty());
    let moved = !old.node.is_empty() && old.node != new.node;
    if moved || old.service != new.service || old.slot != new.slot {
        return Err(format!("task {} moved from {} to {}", new.id, old.name(), new.name()));
    }
    Ok(())
}
