//! The drivers of a manager: they serve calls, write the log, and perform what `core` decides. They make no decisions
//! of their own.
//!
//! Reading order: [`manager`] (starts and stops all parts), [`raft::state`] (turns log entries into views and events),
//! [`leader`] (runs core while this manager leads), [`control_api`], [`node::dispatcher`], [`certificate::ca`], [`raft::api`] (the gRPC
//! services), [`call::authorize`] and [`call::forward`] (applied to each call before it reaches a service).

mod address;
mod alarm;
pub mod backup;
pub mod call;
pub mod certificate;
pub mod control_api;
mod domain;
pub mod image;
pub mod leader;
pub mod manager;
mod migration;
pub mod monitoring;
pub mod node;
pub mod raft;
mod shared;
mod volume;
mod web;

use swarm_manager_codec as codec;

pub use call::peer::Peer;
pub use call::serve::{Calls, serve_connection};
pub use manager::{Manager, ManagerError, Settings};
pub use raft::start::Start;
pub use raft::transport::Peers;
pub use swarm_manager_core::backup::restore::{self, Restoring};
pub use swarm_manager_core::control::cluster::Founding;
