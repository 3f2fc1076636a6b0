//! Decisions of a manager: pure functions of a store view, a time and a random seed.
//!
//! This crate uses no sockets, files, clocks, system random numbers or logs. Modules in reading order:

pub mod store;

pub mod context;
pub mod control_loop;
pub mod plan;
pub mod reason;

pub mod control;

pub mod copies;
pub mod enforcer;
pub mod exposure;
pub mod job_run;
pub mod lease;
pub mod orchestrator;
pub mod pre_deploy;
pub mod restart;
pub mod rollout;
pub mod rules;
pub mod standby;
pub mod update;

pub mod absence;
pub mod allocator;
pub mod dependency;
pub mod scheduler;
pub mod succession;

pub mod reaper;

pub mod alert;
pub mod backup;
pub mod certificate;
pub mod volume_schedule;
pub mod why;

pub mod access;
pub mod audit;
pub mod cluster_clock;
pub mod cluster_event;

pub mod build_source;
pub mod dispatcher;
pub mod image_source;
pub mod image_transfer;
pub mod outdated_tag;
pub mod own_address;
pub mod role;

pub mod leader;

pub mod dry_run;

#[cfg(test)]
mod properties;
#[cfg(test)]
mod scenarios;
#[cfg(test)]
mod testbed;
