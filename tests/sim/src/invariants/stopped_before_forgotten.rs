//! A task is deleted only after it ended on its node, or was given up (task model).
//!
//! Checked against the agent and the disk of the node, not the store: the leader may receive the end and delete
//! the task in one plan, which the store does not show. A node that was removed by force is not checked,
//! because its tasks are given up with it. A power failure may remove the end of a task from the node's
//! journal, which is not synced (worker/agent/src/journal.rs): the state before the failure counts.

use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

use crate::reach;
use crate::sim::Sim;
use crate::sim::net::Host;

/// Checks a task that was just deleted. `host` is its node, if that is still known.
///
/// # Errors
/// Fails if the task had not ended.
pub fn check(sim: &Sim, task: &Task, host: Option<Host>) -> Result<(), String> {
    let state = task.status.state;
    let Some(host) = host.filter(|_| state != TaskState::Orphaned) else { return Ok(()) };
    reach::met();
    if sim.is_running(host, &task.id) {
        return Err(format!("task {} was forgotten as {state}, and its container runs", task.id));
    }
    match sim.unended_on(host, &task.id) {
        Some(there) => Err(format!("task {} was forgotten as {state}, its node has it as {there}", task.id)),
        None => Ok(()),
    }
}
