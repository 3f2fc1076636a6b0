//! The commands about what runs in a cluster: services, stacks, tasks, networks, volumes, images and domains. They use
//! the gRPC API.
//!
//! A noun has a directory, and a verb has a file with its `Args` and `run`. `task::short` lists the commands that need no
//! noun, such as `swarmctl exec`. Commands that change services share `dry_run`, and `progress` follows their rollouts.
#![allow(rustdoc::broken_intra_doc_links)] // help texts are documentation too, with brackets that are no links

pub mod address;
pub mod data;
pub mod domain;
pub mod dry_run;
pub mod events;
pub mod image;
mod inspect;
pub mod login;
pub mod network;
pub mod progress;
pub mod schedule;
pub mod service;
pub mod settings;
pub mod stack;
pub mod task;
pub mod volume;
pub mod why;
