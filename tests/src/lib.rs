//! Tests that need several crates: clusters in one process, and clusters of real hosts. The simulator is in `tests/sim`.
//!
//! [`harness`] runs real daemons without containers, and [`hosts`] runs complete clusters. [`history`] checks what
//! concurrent clients have observed.

pub mod acme;
pub mod harness;
pub mod history;
pub mod hosts;

// These dependencies only select features: see Cargo.toml.
use {protox as _, swarm_ctl_base as _, tonic_prost_build as _};
