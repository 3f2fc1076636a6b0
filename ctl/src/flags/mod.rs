//! Converts the text of flags to values and specs. No connection, no clock. The caller reads the files.

pub(crate) mod capability;
pub(crate) mod container;
pub(crate) mod create;
pub(crate) mod data;
pub(crate) mod decimal;
pub(crate) mod device;
pub(crate) mod device_request;
pub(crate) mod domain;
pub(crate) mod duration;
pub(crate) mod endpoint;
pub(crate) mod env;
pub(crate) mod fields;
pub(crate) mod health;
pub(crate) mod host;
pub(crate) mod ipam;
pub(crate) mod label;
pub(crate) mod lists;
pub(crate) mod mount;
pub(crate) mod network;
pub(crate) mod pre_deploy;
pub(crate) mod publish;
pub(crate) mod publish_source;
pub(crate) mod rollback;
pub(crate) mod schedule;
pub(crate) mod setting;
pub(crate) mod size;
pub(crate) mod spec;
pub(crate) mod standalone;
pub(crate) mod time_of_day;
pub(crate) mod trust;
pub(crate) mod ulimit;
pub(crate) mod update;
#[cfg(test)]
mod values;
pub(crate) mod volume_backup;
pub(crate) mod words;

pub(crate) use swarm_gateway_model::moment as since;
