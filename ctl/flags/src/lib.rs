//! Converts the text of flags to values and specs, for the commands of services, containers and Compose.
//!
//! It has no connection and no clock, and the caller reads the files. A file is either a group of flags that commands
//! flatten into their arguments (`create`, `update`, `standalone`), or the parser of one kind of value (`mount`, `publish`).
//! Values that stack files have too are parsed in `swarm_types::text`.
#![allow(rustdoc::broken_intra_doc_links)] // help texts are documentation too, with brackets that are no links

mod capability;
mod container;
pub mod create;
mod data;
pub mod decimal;
mod device;
pub mod device_request;
mod domain;
pub mod duration;
mod endpoint;
pub mod env;
mod fields;
mod health;
pub mod host;
pub mod ipam;
pub mod label;
mod lists;
mod mount;
mod network;
mod pre_deploy;
pub mod publish;
pub mod publish_source;
mod rollback;
mod schedule;
mod setting;
pub mod size;
mod spec;
pub mod standalone;
pub mod time_of_day;
pub mod trust;
pub mod ulimit;
pub mod update;
#[cfg(test)]
mod values;
pub mod volume_backup;
mod words;

pub use swarm_gateway_model::moment as since;
