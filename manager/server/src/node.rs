//! Nodes: the sessions of their agents, calls to them, and changes of their roles.
//!
//! Files in reading order: `dispatcher.rs`, `sessions.rs`, `session_body.rs`, `transient_status.rs`, `network_problems.rs`,
//! `host_probe.rs`, `commands.rs`, `calls.rs`, `client.rs`, `logs.rs`, `promotion.rs`, `own_address.rs`.
//! In other crates: `types/src/node.rs`, `manager/core/src/node.rs`, `worker/agent/src/session.rs`.

pub(crate) mod calls;
pub(crate) mod client;
pub mod commands;
pub mod dispatcher;
pub(crate) mod host_probe;
pub mod logs;
pub(crate) mod network_problems;
pub mod own_address;
pub(crate) mod promotion;
pub(crate) mod session_body;
pub(crate) mod sessions;
pub(crate) mod transient_status;
