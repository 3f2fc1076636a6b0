//! A copy that lags by more than the limit takes over only on a user's command.

use swarm_types::volume::standby::{FAILOVER_AFTER, MAX_LAG};

use crate::reach;
use crate::sim::Sim;
use crate::sim::contents::Writes;

/// Checks the writes that a copy lacks when it takes over.
///
/// # Errors
/// Names the loss.
pub fn check(sim: &Sim, missing: &Writes) -> Result<(), String> {
    reach::met_if(!missing.is_empty() && !sim.contents.is_chosen);
    let lost_ms = sim.contents.span_ms(missing);
    // The limit applies at the last contact, and a task writes until its lease ends.
    match u128::from(lost_ms) > (MAX_LAG + FAILOVER_AFTER).as_millis() && !sim.contents.is_chosen {
        true => Err(format!("the writes of {lost_ms} ms are lost without a user's command")),
        false => Ok(()),
    }
}
