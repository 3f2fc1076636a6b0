//! Tests that need several crates: clusters in one process, and clusters of real hosts. The simulator is in `tests/sim`.
//!
//! [`harness`] runs real daemons without containers, and [`hosts`] runs complete clusters.

pub mod acme;
pub mod harness;
pub mod hosts;
