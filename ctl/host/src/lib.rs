//! The commands that must run on a Linux host, usually as root. No other part of `swarmctl` depends on them.
//!
//! `dev` runs a cluster in network namespaces of this machine. `adopt` moves stacks from a Docker swarm on the same hosts.
#![allow(rustdoc::broken_intra_doc_links)] // help texts are documentation too, with brackets that are no links

pub mod adopt;
pub mod dev;
