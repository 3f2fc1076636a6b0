//! Node: the sessions, assignments and roles of nodes.
//!
//! Reads:   nodes, tasks, the reports of agents.
//! Writes:  the status of nodes and tasks.
//! Never:   sends a message.
//! Start:   [`dispatcher`].
//!
//! Files in reading order: `dispatcher.rs`, `absence.rs`, `promotion.rs`, `own_address.rs`, `version.rs`.
//! In other crates: `types/src/node.rs`, `manager/server/src/node.rs`.

pub mod absence;
pub mod dispatcher;
pub mod own_address;
pub mod promotion;
pub mod version;
