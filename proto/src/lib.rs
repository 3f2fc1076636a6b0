//! gRPC messages of nodes and clients, and their conversion to and from [`swarm_types`].
//!
//! The conversion makes no decisions and does not validate specs. [`convert`] rejects malformed messages with the name
//! of the field.

/// Code generated from `proto/*.proto` by `cargo xtask gen`. The comments are in those files.
#[allow(unreachable_pub, clippy::all, clippy::pedantic, clippy::large_futures, clippy::disallowed_methods)]
#[rustfmt::skip]
pub mod v1 {
    include!("gen/swarm.v1.rs");
    pub use crate::networks::Networks;
}

pub mod byte_stream;
pub mod callers;
pub mod client;
pub mod convert;
pub mod docker_route;
mod image_name;
mod networks;
pub mod refusal;
pub mod rights;
mod save_method;
pub mod snapshot;
pub mod stamps;

/// Kind of traffic of a connection. Images, logs, snapshots and Raft log entries have separate connections. On a shared
/// one, urgent messages would wait behind them, and on a slow line their sender would be considered dead.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Traffic {
    /// Calls and messages with an immediate response.
    Calls,
    /// The session of a node in a large cluster, whose heartbeats detect a lost connection.
    LargeSession,
    /// Raft's heartbeats and votes.
    Raft,
    /// Entries of the Raft log: mostly short, but many for a manager that was away.
    Entries,
    /// Bulk data, which may use the whole bandwidth for a long time.
    Bulk,
}

/// Metadata key for the leader's `host:port`, in responses of managers that are not the leader.
pub const LEADER_METADATA: &str = "swarm-leader";
/// Metadata key of read-only calls that any manager may answer from its own, possibly outdated, state.
pub const STALE_METADATA: &str = "swarm-stale";
/// Metadata key of the error for a node that was removed from the cluster. The removal is final.
pub const REMOVED_METADATA: &str = "swarm-removed";
/// Metadata key for the id of the node to which managers forward a call.
pub const NODE_METADATA: &str = "swarm-node";
/// Metadata key for the id of the `OpenCalls` command that a node answers with a connection.
pub const COMMAND_METADATA: &str = "swarm-command";
/// Metadata key for the number of the cluster version, in every response of a manager.
pub const VERSION_METADATA: &str = "swarm-cluster-version";
/// Error for the images of a node that is down.
pub const NODE_DOWN: &str = "the node is down";
/// Maximum size of a message in bytes. Larger data is sent as a stream of chunks.
pub const MAX_MESSAGE_BYTES: usize = 16 << 20;
/// Size of a chunk of bulk data, in bytes.
pub const CHUNK_BYTES: usize = 256 << 10;
