//! Service: the steps by which a change of a service takes effect.
//!
//! Reads:   services, their tasks.
//! Writes:  the status of updates and pre-deploy steps, and their tasks; tasks that move to emptier nodes.
//! Never:   chooses a node.
//! Start:   [`update`].
//!
//! Files in reading order: `change.rs`, `consequence.rs`, `release.rs`, `update.rs`, `rotation.rs`, `dependency.rs`, `pre_deploy.rs`,
//! `rebalance.rs`. In other crates: `types/src/service.rs`.

pub(crate) mod change;
pub(crate) mod consequence;
pub mod dependency;
pub mod pre_deploy;
pub mod rebalance;
pub(crate) mod release;
pub(crate) mod rotation;
pub mod update;
