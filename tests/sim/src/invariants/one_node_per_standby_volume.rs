//! Two nodes never run containers with one volume that has a standby copy at the same time, whatever is cut off, suspended or
//! killed.

use std::collections::BTreeMap;

use crate::reach;
use crate::sim::Sim;

/// Checks all containers that need a lease.
///
/// # Errors
/// Names the volume and the two hosts.
pub fn check(sim: &Sim) -> Result<(), String> {
    let mut hosts = BTreeMap::new();
    for ((host, task), lease) in &sim.leases.tasks {
        if !sim.is_running(*host, task) {
            continue;
        }
        for volume in &lease.volumes {
            reach::met();
            if let Some(other) = hosts.insert(volume, *host).filter(|other| other != host) {
                return Err(format!("hosts {other} and {host} both run a task with volume {volume}"));
            }
        }
    }
    Ok(())
}
