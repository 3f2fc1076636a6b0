//! Standby copies: keeps them up to date, grants leases, and performs failovers. The module in the core draws the states.
//!
//! Files in reading order: `copy.rs`, `lease.rs`, `failover.rs`, `choice.rs`. In other crates:
//! `types/src/volume/standby.rs`, `manager/core/src/volume/standby.rs`.

pub(crate) mod choice;
pub(crate) mod copy;
pub(crate) mod failover;
pub(crate) mod lease;
