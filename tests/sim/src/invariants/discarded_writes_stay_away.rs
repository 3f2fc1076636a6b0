//! Writes that a restore or a failover has discarded come back only on a user's command.

use crate::reach;
use crate::sim::Sim;
use crate::sim::contents::Writes;

/// Checks the contents of a copy that takes over.
///
/// # Errors
/// Names the first such write.
pub fn check(sim: &Sim, data: &Writes) -> Result<(), String> {
    reach::met_if(!sim.contents.lost.is_empty() && !sim.contents.is_chosen);
    match data.intersection(&sim.contents.lost).next().filter(|_| !sim.contents.is_chosen) {
        Some(number) => Err(format!("write {number} is back without a user's command")),
        None => Ok(()),
    }
}
