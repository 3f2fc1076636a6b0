//! This manager as a member of the Raft group: its state, and its messages to other managers.
//!
//! Files in reading order: `start.rs`, `state.rs`, `transport.rs`, `api.rs`, `force_new_cluster.rs`. In other crates:
//! `manager/raft/src/node.rs`.

pub mod api;
pub(crate) mod force_new_cluster;
pub(crate) mod start;
pub mod state;
pub mod transport;
