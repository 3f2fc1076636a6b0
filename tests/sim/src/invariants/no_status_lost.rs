//! At rest, managers and agents have the same status of each task.
//!
//! States before RUNNING are not compared, because they are never in the log (docs/contributing/adr/0005).
//! ORPHANED is not compared either, because only the leader sets it. The end of a task with the desired state
//! SHUTDOWN counts as SHUTDOWN, whatever its exit code. A removed node has no managers to report to; a node
//! that cannot find the managers does not report.

use swarm_types::task::state::TaskState;

use crate::invariants::settles::restless;
use crate::reach;
use crate::sim::Sim;

/// Compares the agents with the store.
///
/// # Errors
/// Names a status that the managers lack.
pub fn check(sim: &Sim) -> Result<(), String> {
    let restless = restless(sim.view());
    let has_somebody = |n: &usize| sim.view().node(&sim.hosts[*n].node).is_some() && sim.can_ask(*n);
    for host in (0..sim.hosts.len()).filter(has_somebody).map(|n| &sim.hosts[n]) {
        let Some(running) = &host.worker.running else { continue };
        for (id, entry) in running.agent.tasks() {
            let Some(stored) = sim.view().task(id).filter(|t| !restless.contains(&t.service)) else {
                continue;
            };
            let mine = &entry.task().status;
            let matters = mine.state >= TaskState::Running && stored.status.state != TaskState::Orphaned;
            let was_told = stored.desired_state >= TaskState::Shutdown && mine.state.is_terminal();
            let expected = if was_told { TaskState::Shutdown } else { mine.state };
            reach::met_if(matters);
            if matters && stored.status.state != expected && stored.status.state != mine.state {
                return Err(format!(
                    "task {id} is {} on {}, {} in the store",
                    mine.state, host.name, stored.status.state
                ));
            }
            if stored.status.state == TaskState::Running
                && stored.status.is_provisional()
                && !mine.is_provisional()
            {
                return Err(format!(
                    "the health of task {id} is confirmed on {}, and not in the store",
                    host.name
                ));
            }
        }
        if running.agent.owed() > 0 && restless.is_empty() {
            return Err(format!("{} owes {} statuses", host.name, running.agent.owed()));
        }
    }
    Ok(())
}
