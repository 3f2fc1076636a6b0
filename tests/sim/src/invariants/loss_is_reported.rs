//! A failover never reports less than it has lost. Exception: a user has chosen the copy, knowing its time.

use crate::reach;
use crate::sim::Sim;
use crate::sim::contents::Writes;

/// Checks the writes that a copy lacks when it takes over.
///
/// # Errors
/// Names the true and the reported loss.
pub fn check(sim: &Sim, missing: &Writes) -> Result<(), String> {
    let failovers = sim.view().volumes().flat_map(|volume| volume.failovers.values());
    let recent = failovers.filter(|failover| failover.at > sim.contents.checked_until);
    let reported_ms = recent.map(|failover| failover.missing.as_millis()).reduce(|a, b| a + b);
    let lost_ms = sim.contents.span_ms(missing);
    reach::met_if(!missing.is_empty());
    match reported_ms {
        _ if missing.is_empty() => Ok(()),
        None if sim.contents.is_chosen => Ok(()),
        Some(ms) if ms > 0 && ms >= u128::from(lost_ms) => Ok(()),
        _ => Err(format!(
            "{} writes of {lost_ms} ms are lost, and {reported_ms:?} ms were reported",
            missing.len()
        )),
    }
}
