//! The driver: one thread that connects the core to a clock, a disk and a transport.
//!
//! Everything that depends on order happens on that thread, in the order that [`crate::core`] demands: data is durable
//! before a message confirms it. The state machine is applied there too: it is in memory, and an entry takes
//! microseconds. Slow work runs on other threads: one writes the log, and one writes the snapshots, of which
//! [`StateMachine::snapshot`] only captures the state. So heartbeats are sent and answered in time while the disk is
//! busy.

mod disk;
mod driver;
mod handle;
mod log_writer;
mod metrics;
mod snapshotter;
mod status;
mod waiters;

use std::any::Any;
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use swarm_types::id::{NodeId, Seed};

use crate::core::{CoreSettings, LogPosition};
use crate::log::LogOptions;
use crate::members::Member;
use crate::seal::DataKey;
use crate::transport::Transport;

pub use disk::StartError;
pub use handle::{
    Applied, IncomingSnapshot, ProposeError, RaftHandle, ReadError, ReceiveError, WeakRaftHandle,
};
pub use metrics::{LATENCY_BUCKETS, Metrics};
pub use status::{MemberStatus, Quorum, Status};

/// Result of applying an entry, returned to the caller that proposed it, on the same manager.
pub type Response = Box<dyn Any + Send>;

/// The replicated state. Deterministic: all managers apply the same entries in the same order.
pub trait StateMachine: Send + 'static {
    /// Applies a committed entry. Must neither fail nor wait.
    fn apply(&mut self, index: u64, term: u64, data: &[u8]) -> Response;

    /// Called after one or more entries were applied, up to this index: publish their effects here, once for all of
    /// them.
    fn applied(&mut self, _index: u64) {}

    /// Captures the present state without delay; another thread writes it later.
    fn snapshot(&mut self) -> Box<dyn SnapshotSource>;

    /// Replaces the state by the content of a snapshot. Called at start, and when this manager was away for so long
    /// that the leader sends a snapshot.
    fn restore(&mut self, from: &mut dyn Read) -> Result<(), RestoreError>;
}

/// A captured state that is to be written to disk.
pub trait SnapshotSource: Send {
    /// Writes the whole state, piece by piece.
    fn write_to(self: Box<Self>, out: &mut dyn Write) -> io::Result<()>;
}

/// The content of a snapshot could not be loaded.
#[derive(Debug, thiserror::Error)]
#[error("the state cannot be restored from the snapshot: {0}")]
pub struct RestoreError(pub String);

impl From<io::Error> for RestoreError {
    fn from(e: io::Error) -> Self {
        Self(e.to_string())
    }
}

/// Rules for making and keeping snapshots. They may be changed at run time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotPolicy {
    /// Number of entries after which a snapshot is made.
    pub every_entries: u64,
    /// Bytes of entries after which a snapshot is made.
    pub every_bytes: u64,
    /// Entries kept before a snapshot, for followers that are a little slow.
    pub keep_entries: u64,
    /// Number of snapshots kept besides the newest.
    pub keep_old: usize,
}

impl Default for SnapshotPolicy {
    fn default() -> Self {
        Self { every_entries: 10_000, every_bytes: 64 << 20, keep_entries: 500, keep_old: 0 }
    }
}

/// The first manager of a new cluster.
#[derive(Debug, Clone)]
pub struct Founder {
    /// Id of its node.
    pub node_id: NodeId,
    /// Address for the other managers, `host:port`.
    pub address: String,
    /// First position in the log.
    pub begins_at: LogPosition,
}

/// Settings of a manager.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Identity and timing. The seed must be a new one for each start.
    pub core: CoreSettings,
    /// Length of a tick.
    pub tick: Duration,
    /// Set to found a cluster; ignored if the directory belongs to one already.
    pub founder: Option<Founder>,
    /// True if the other managers are lost for good: they are removed before this one starts.
    pub alone: bool,
    /// Managers known from joining: their addresses are used until the member table arrives.
    pub known: Vec<Member>,
    /// Time after which a proposal or a read without a result fails. A proposal may still be committed then.
    pub timeout: Duration,
    /// Rules for making and keeping snapshots.
    pub snapshots: SnapshotPolicy,
    /// Sizes of the log's files.
    pub log: LogOptions,
}

impl Settings {
    /// Returns the usual settings: ticks of 100 ms, answers within 10 s.
    pub fn new(id: u64, seed: Seed) -> Self {
        Self {
            core: CoreSettings::new(id, seed),
            tick: Duration::from_millis(100),
            founder: None,
            alone: false,
            known: Vec::new(),
            timeout: Duration::from_secs(10),
            snapshots: SnapshotPolicy::default(),
            log: LogOptions::default(),
        }
    }

    /// Returns the settings of the first manager of a new cluster; its raft id is 1.
    pub fn found(node_id: NodeId, address: String, seed: Seed) -> Self {
        let founder = Founder { node_id, address, begins_at: LogPosition::default() };
        Self { founder: Some(founder), ..Self::new(1, seed) }
    }
}

/// Starts managers.
pub struct RaftNode;

impl RaftNode {
    /// Opens the directory, restores the state machine and starts the driver's thread. Blocks while it reads the disk.
    pub fn start(
        settings: Settings,
        dir: &Path,
        key: DataKey,
        machine: Box<dyn StateMachine>,
        transport: Arc<dyn Transport>,
    ) -> Result<RaftHandle, StartError> {
        driver::start(settings, dir, &key, machine, transport)
    }

    /// Returns the raft id to which this directory belongs; `None` if it is new.
    pub fn stored_id(dir: &Path) -> Result<Option<u64>, StartError> {
        disk::stored_id(dir)
    }
}
