//! Decisions of a manager: pure functions of a store view, a time and a random seed.
//!
//! This crate uses no sockets, files, clocks, system random numbers or logs. Modules in reading order:

pub mod store;

pub mod context;
pub mod control_loop;
pub mod plan;
pub mod reason;
mod shell;

pub mod control;

pub mod job;
pub mod service;
pub mod slot;
pub mod stack;
pub mod task;
pub mod volume;

pub mod allocator;
pub mod scheduler;

pub mod address;
pub mod backup;
pub mod domain;
pub mod web;

pub mod cluster_clock;

pub mod image;
pub mod node;

pub mod pass;

pub mod dry_run;
pub mod monitoring;

pub mod leader;

#[cfg(test)]
mod properties;
#[cfg(test)]
mod scenarios;
#[cfg(test)]
mod testbed;
