//! The drivers of a manager: they serve calls, write the log, and perform what `core` decides. They make no decisions
//! of their own.
//!
//! Reading order: [`manager`] (starts and stops all parts), [`state`] (turns log entries into views and events),
//! [`leader`] (runs core while this manager leads), [`control_api`], [`dispatcher`], [`ca`], [`raft_api`] (the gRPC
//! services), [`authorize`] and [`forward`] (applied to each call before it reaches a service).

pub mod access;
mod admin_certificate;
mod alarm;
mod alerts;
mod audit;
pub mod author;
mod authority;
pub mod authorize;
pub mod backup;
mod backup_trouble;
mod build_step;
pub mod ca;
pub mod commands;
pub mod control_api;
pub mod counts;
pub mod dispatcher;
mod domain_certificates;
mod domain_check;
mod events;
mod failover;
mod force_new_cluster;
pub mod forward;
mod gate;
mod host_probe;
mod image_relay;
mod image_transfer;
pub mod images;
pub mod leader;
pub mod leadership;
mod lease;
mod level;
pub mod logs;
pub mod manager;
mod network_problems;
mod node_calls;
mod node_client;
pub mod own_address;
pub mod own_backups;
pub mod peer;
pub mod raft_api;
mod read_barrier;
mod released_nodes;
mod removed_volumes;
mod roles;
mod rollout;
pub mod serve;
mod sessions;
mod shared;
mod stack_data;
mod standby_choice;
mod standby_copy;
mod start;
pub mod state;
mod status;
mod streamed;
mod task_access;
mod transient_status;
pub mod transport;
pub mod user_rights;
mod volume_backup;
mod volume_move;
mod volume_snapshot;
mod volume_survey;
pub mod watch;

use swarm_manager_codec as codec;

pub use manager::{Manager, ManagerError, Settings};
pub use peer::Peer;
pub use serve::{Calls, serve_connection};
pub use start::Start;
pub use swarm_manager_core::control::cluster::Founding;
pub use swarm_manager_core::control::restore::{self, Restoring};
pub use transport::Peers;
