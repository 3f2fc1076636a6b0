//! The state and the desired state of a task never decrease (task model).

use swarm_types::task::Task;

use crate::reach;

/// Compares a task with its previous version.
///
/// # Errors
/// Fails if a state decreased, or the result of an ended task changed.
pub fn check(old: &Task, new: &Task) -> Result<(), String> {
    let (a, b) = (old.status.state, new.status.state);
    reach::met_if(a != b);
    if b < a || (a.is_terminal() && a != b) {
        return Err(format!("task {} went from {a} to {b}", new.id));
    }
    if new.desired_state < old.desired_state {
        return Err(format!("desired state of task {} went back to {}", new.id, new.desired_state));
    }
    Ok(())
}
