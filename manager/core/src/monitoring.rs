//! Monitoring: what users learn about the state of the cluster and its changes.
//!
//! Reads:   the store and its events.
//! Writes:  nothing.
//! Never:   sends a message.
//! Start:   [`verdict`], [`why`], [`alert`].
//!
//! Files in reading order: `event.rs`, `audit.rs`, `verdict.rs`, `why.rs`, `alert.rs`. In other crates:
//! `types/src/alert.rs`, `manager/server/src/monitoring.rs`.

pub mod alert;
pub mod audit;
pub mod event;
pub mod verdict;
pub mod why;
