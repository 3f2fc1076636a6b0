//! The commands that set up and operate the cluster itself: `swarm` (`init`, `join` and others), nodes, upgrades, backups,
//! checks, alerts, certificates, contexts and the web interface.
//!
//! A noun has a directory, and a verb has a file with its `Args` and `run`. `remote` installs programs on other machines
//! over ssh. `dockerd` calls a Docker daemon beside a node, for `check` and `adopt`.
#![allow(rustdoc::broken_intra_doc_links)] // help texts are documentation too, with brackets that are no links

pub mod admin_cert;
pub mod alert;
pub mod backup;
pub mod check;
pub mod context;
pub mod dockerd;
pub mod info;
pub mod node;
mod remote;
pub mod swarm;
pub mod ui;
pub mod upgrade;
pub mod version;
