//! [`SnapshotService`]: the snapshots of a node's volumes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use swarm_types::id::SnapshotId;
use swarm_types::meta::Labels;
use swarm_types::time::Timestamp;
use swarm_types::volume::snapshot::{SnapshotKind, VolumeSnapshot};

use super::ExecError;

/// Snapshots of this node. Only volumes on a file system with reflinks can have some.
pub trait SnapshotService: Send + Sync {
    /// Takes snapshots of volumes at one time. The first item of `steps` freezes their containers, which continue when the
    /// snapshots are taken and `steps` has ended. Dropping the result thaws them.
    fn take_together(
        &self,
        take: TakeSnapshots,
        steps: BoxStream<'static, ()>,
    ) -> BoxStream<'static, Result<TakeEvent, ExecError>>;
    /// Lists the snapshots of a volume, the newest first. With an empty name: the standby copies of all volumes, in any order.
    fn list_of(&self, volume: String) -> BoxFuture<'_, Result<Vec<VolumeSnapshot>, ExecError>>;
    /// Returns the number of bytes that a volume does not share with a snapshot; `None` if there is no such snapshot.
    fn changed_bytes(&self, volume: String, id: SnapshotId) -> BoxFuture<'_, Result<Option<u64>, ExecError>>;
    /// True if all volumes were certainly equal to their standby snapshot `id` when this was called. Freezes nothing.
    fn are_unchanged(&self, volumes: Vec<String>, id: SnapshotId) -> BoxFuture<'_, Result<bool, ExecError>>;
    /// Gives a volume the files of a snapshot, in one step; `None` if there is no such snapshot. Fails while a container
    /// runs with the volume.
    fn restore_from(&self, restore: RestoreSnapshot) -> BoxFuture<'_, Result<Option<Replaced>, ExecError>>;
    /// Removes snapshots of a volume. Succeeds if they do not exist.
    fn remove_by_id(&self, volume: String, ids: Vec<SnapshotId>) -> BoxFuture<'_, Result<(), ExecError>>;
    /// Renames a volume to one that only this node has, and returns the new name, which has the time `at`; `None` if there is
    /// no such volume. Fails while a container runs with it.
    fn set_aside(&self, name: String, at: Timestamp) -> BoxFuture<'_, Result<Option<String>, ExecError>>;
}

/// Request for snapshots of volumes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TakeSnapshots {
    /// Names of the volumes.
    pub volumes: Vec<String>,
    /// Id of each snapshot.
    pub id: SnapshotId,
    /// Reason for them.
    pub kind: SnapshotKind,
    /// Time shortly before, by the leader's clock.
    pub taken_at: Timestamp,
    /// Time for which they stay; zero: the default of the kind.
    pub keep: Duration,
}

/// Step of [`SnapshotService::take_together`], in this order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TakeEvent {
    /// The files are cloned, while the containers run.
    Prepared,
    /// The containers are frozen.
    Frozen,
    /// The containers run again, and the snapshots are on the disk.
    Taken(TakenSnapshots),
}

/// Result of [`TakeSnapshots`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TakenSnapshots {
    /// The snapshots, in the order of the request.
    pub snapshots: Vec<VolumeSnapshot>,
    /// Volumes that have got none, each with the reason.
    pub refused: BTreeMap<String, String>,
    /// Length of the freeze; zero: no container ran.
    pub frozen: Duration,
}

/// Request to give a volume the files of a snapshot.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RestoreSnapshot {
    /// Volume of the snapshot.
    pub volume: String,
    /// Id of the snapshot.
    pub id: SnapshotId,
    /// Volume that gets the files; it is created if needed.
    pub name: String,
    /// Labels of that volume.
    pub labels: Labels,
    /// Generation of that volume, see [`Volume::generation`](swarm_types::volume::Volume::generation); 0: unknown.
    pub generation: u64,
    /// Id of the snapshot that gets the replaced data. If it is empty, or that snapshot exists, the node chooses another.
    pub replaced_id: SnapshotId,
    /// Time of that snapshot; zero: now.
    pub replaced_at: Timestamp,
}

/// Place of the data that a restore has replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Replaced {
    /// There was none.
    Nothing,
    /// A snapshot of the volume.
    Snapshot(VolumeSnapshot),
    /// Another volume of this node, as the data was on a file system without reflinks, or of an earlier generation.
    Volume(String),
}
