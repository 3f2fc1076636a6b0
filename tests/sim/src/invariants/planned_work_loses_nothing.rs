//! Drains, moves and graceful shutdowns lose no confirmed write, also if the standby copy cannot be brought up to date.

use crate::reach;
use crate::sim::Sim;
use crate::sim::contents::Writes;

/// Checks the writes that a copy lacks when it takes over.
///
/// # Errors
/// Names their number.
pub fn check(sim: &Sim, missing: &Writes) -> Result<(), String> {
    reach::met_if(sim.contents.is_planned && !sim.contents.written_ms.is_empty());
    match sim.contents.is_planned && !missing.is_empty() {
        true => Err(format!("{} confirmed writes are lost", missing.len())),
        false => Ok(()),
    }
}
