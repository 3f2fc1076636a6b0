//! Service: the steps by which a change of a service takes effect.
//!
//! Reads:   services, their tasks.
//! Writes:  the status of updates and pre-deploy steps, the tasks of steps; causes for [slots](crate::slot).
//! Never:   chooses a node.
//! Start:   [`update`].
//!
//! Files in reading order: `versions.rs`, `change.rs`, `way_back.rs`, `consequence.rs`, `release.rs`, `template.rs`, `update.rs`,
//! `rollout.rs`, `rotation.rs`, `gate.rs`, `dependency.rs`, `pre_deploy.rs`, `rebalance.rs`. In other crates: `types/src/service.rs`.

pub(crate) mod change;
pub(crate) mod consequence;
pub mod dependency;
pub(crate) mod gate;
pub mod pre_deploy;
pub mod rebalance;
pub(crate) mod release;
pub mod rollout;
pub(crate) mod rotation;
pub(crate) mod template;
pub mod update;
pub mod versions;
pub(crate) mod way_back;
