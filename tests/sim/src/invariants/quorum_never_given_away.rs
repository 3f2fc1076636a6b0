//! Removing a member from the group leaves a majority of working members (Members::check).

use crate::reach;
use crate::sim::Sim;

/// A host that stopped less than this ago counts as working, because its failure cannot be known yet. Time in which the
/// leader was suspended does not count: it detects a failure only by messages that it sends.
const UNKNOWABLE_MS: u64 = 2500;

/// Checks the group without a member that the leader on `host` removes.
///
/// # Errors
/// Fails if the remaining members have no majority.
pub fn check(sim: &Sim, host: usize, raft_id: u64) -> Result<(), String> {
    let manager = sim.hosts[host].manager.as_ref().and_then(|m| m.running.as_ref());
    let Some(manager) = manager else { return Ok(()) };
    let mut voters = manager.core.members().voters();
    voters.remove(&raft_id);
    let works = |id: &&u64| {
        let Some(state) = sim.host_of(**id).map(|h| &sim.hosts[h]) else { return false };
        let pauses = sim.hosts[host].pauses.iter();
        let suspended_ms: u64 = pauses.map(|(from, to)| to.saturating_sub(state.good_ms.max(*from))).sum();
        (state.up && !state.paused) || sim.now_ms < state.good_ms + suspended_ms + UNKNOWABLE_MS
    };
    reach::met();
    let working = voters.iter().filter(works).count();
    if working > voters.len() / 2 {
        return Ok(());
    }
    Err(format!("without {raft_id}, {working} of {} voters work", voters.len()))
}
