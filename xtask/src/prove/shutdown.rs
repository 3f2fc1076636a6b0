//! The clean shutdown of a worker, in the order in which systemd stops units.

use anyhow::Result;

use super::testbed::{Testbed, on_each, under_requests};
use crate::machine::system::System;

/// The worker's task must leave the manager's load balancer before it stops.
pub fn run(bed: &Testbed) -> Result<()> {
    let [manager, worker] = bed.boot([System::DEBIAN_12; 2])?;
    on_each([&manager, &worker], |machine| bed.install(machine))?;
    bed.serve_on_both(&manager, &worker)?;
    bed.step("shut m2 down under requests to m1");
    under_requests(&manager, || worker.power_off("systemctl poweroff"))
}
