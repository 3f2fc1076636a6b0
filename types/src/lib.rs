//! Objects, specs, ids and states of the cluster, and the checks which values of them are valid.
//!
//! Depends on no other crate of swarmd, does no I/O and contains no serialization. Modules in reading order:

pub mod id;
pub mod time;

pub mod meta;

pub mod container;
pub mod data;
pub mod image;
pub mod job;
pub mod service;
pub mod stack;
pub mod volume;

pub mod task;

pub mod domain;
pub mod network;
pub mod standalone;

pub mod alert;
pub mod cluster;
pub mod node;
pub mod rights;
pub mod web;

pub mod template;
pub mod text;

pub mod defaults;
pub mod hash;
pub mod valid;

#[cfg(any(test, feature = "testing"))]
pub mod testing;
