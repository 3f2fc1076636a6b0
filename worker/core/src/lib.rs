//! Decision logic of a worker as one value: the next operation for each task of this node.
//!
//! Reads:   assignments, outcomes of operations, containers found on the node.
//! Writes:  effects; `Task.status` from ACCEPTED.
//! Never:   reaches a clock, a file, a socket or a log.
//! Start:   [`agent::Agent::handle`].
//!
//! Modules in reading order:

pub mod agent;
pub mod step;

pub mod assignments;
pub mod backoff;
pub mod entry;
pub mod heartbeat;
pub mod observed;
pub mod reporter;
pub mod writer;

pub mod floating;
pub mod networks;

pub mod container;
pub mod disk_pressure;
pub mod health;
pub mod image_collection;
pub mod image_config;
pub mod layer_offer;
pub mod log_delivery;
pub mod named_resource;
mod pace;
pub mod pool;
pub mod serving;
pub mod standalone;
pub mod template;

#[cfg(test)]
mod properties;
