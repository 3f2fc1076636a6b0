//! [`VolumeService`]: the volumes of a node.

use std::collections::BTreeMap;
use std::path::PathBuf;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use swarm_types::id::{SnapshotId, TaskId};
use swarm_types::meta::Labels;
use swarm_types::time::Timestamp;
use swarm_types::volume::VolumeSpec;
use swarm_types::volume::snapshot::VolumeSnapshot;

use super::ExecError;
use super::Refusal;
use super::saved_volume::SavedVolumes;
use super::snapshot::SnapshotService;

/// Volumes of this node. Only volumes with data in a folder of the node can be copied, not those on a file server.
pub trait VolumeService: Send + Sync {
    /// Lists all volumes, or only the one with the given name. `measures`: with their disk usage, for which all their
    /// files are looked at; otherwise that is 0.
    fn list(&self, only: Option<String>, measures: bool)
    -> BoxFuture<'_, Result<Vec<VolumeInfo>, ExecError>>;
    /// Creates a volume that no container uses yet. Changes nothing if it exists with the same options.
    fn create(&self, volume: VolumeSpec) -> Result<(), Refusal>;
    /// Removes a volume with its data. Succeeds if it does not exist.
    fn remove(&self, volume: RemoveVolume) -> BoxFuture<'_, Result<(), ExecError>>;
    /// Marks the anonymous volumes of a task's container, so that its removal keeps them.
    ///
    /// # Errors
    /// The mark cannot be written to the disk.
    fn keep(&self, task: TaskId) -> Result<(), ExecError>;
    /// Detaches the volumes from the cluster that this node leaves, so that another one can use their data.
    fn leave_cluster(&self);
    /// Returns the access to snapshots; none if this node can have none.
    fn snapshots(&self) -> Option<&dyn SnapshotService>;
    /// Opens a volume for copying it to another node.
    fn reader(&self, name: String) -> Box<dyn VolumeReader>;
    /// Opens a directory of the host for copying it into the volume that `start` describes.
    fn directory_reader(&self, directory: PathBuf, start: VolumeStart) -> Box<dyn VolumeReader>;
    /// Returns the disk space in bytes that a copy of a directory of the host needs.
    fn directory_size(&self, directory: PathBuf) -> BoxFuture<'_, Result<u64, ExecError>>;
    /// Prepares a copy from another node.
    fn writer(&self) -> Box<dyn VolumeWriter>;
    /// Reads all files of a volume, to compare it with a copy; `None` if there is none with this name.
    fn digest(&self, name: String) -> BoxFuture<'_, Result<Option<VolumeContent>, ExecError>>;
    /// Returns the free space in bytes for volumes; 0: not known.
    fn free_bytes(&self) -> u64;
    /// Returns the state of the pool; `None` if this node has none.
    fn pool(&self) -> Option<PoolState>;
    /// Returns the access to copies in repositories.
    fn saved(&self) -> &dyn SavedVolumes;
}

/// Snapshots that a [`VolumeReader`] uses.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReadSnapshots {
    /// Snapshot that is read instead of the volume.
    pub snapshot: Option<SnapshotId>,
    /// Snapshot that the receiver has. If this node has it too, the first pass has only the differences to it.
    pub base: Option<SnapshotId>,
    /// True if the receiver understands [`VolumeStart::is_delta`].
    pub accepts_delta: bool,
}

/// Reads a volume, in passes.
pub trait VolumeReader: Send {
    /// Sets the snapshots for the next passes.
    fn choose(&mut self, snapshots: ReadSnapshots);
    /// Reads the volume: all data in the first pass, in the others what has changed since the pass before. `None` if there
    /// is no such volume or snapshot. `in_use`: allow it while running tasks can write to the volume. The data must be read to its end
    /// before the next pass.
    fn pass(&mut self, in_use: bool) -> BoxFuture<'_, Result<Option<VolumeReading>, ExecError>>;
}

/// Writes the passes of a [`VolumeReader`] beside the volumes of this node. Dropping it removes them.
pub trait VolumeWriter: Send {
    /// Prepares a pass that has a [`VolumeStart::base`]. Returns false if this node lacks that snapshot.
    fn clone_base(&mut self, start: VolumeStart) -> BoxFuture<'_, Result<bool, ExecError>>;
    /// Writes a pass to the disk. After an error, the copy is useless.
    fn pass(
        &mut self,
        start: VolumeStart,
        data: VolumeStream,
    ) -> BoxFuture<'_, Result<VolumeContent, ExecError>>;
    /// Creates a volume of the copy. Replaces an existing volume with this name atomically. Fails while a running
    /// container uses that one. With [`VolumeStart::snapshot`], creates only that snapshot.
    fn put(&mut self) -> BoxFuture<'_, Result<(), ExecError>>;
}

/// Volume on this node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VolumeInfo {
    /// Volume name.
    pub name: String,
    /// Disk usage in bytes.
    pub size_bytes: u64,
    /// Creation time.
    pub created: Timestamp,
    /// Tasks whose containers use it.
    pub tasks: Vec<TaskId>,
    /// Last container that used it, if known.
    pub last_use: Option<VolumeUse>,
    /// Last time that a container with write access used it; zero: never, or before this was recorded.
    pub written: Timestamp,
    /// Volume labels.
    pub labels: Labels,
    /// Mount options `type`, `o` and `device`; empty if the data lies in a folder of the node.
    pub options: BTreeMap<String, String>,
    /// Path of its data.
    pub path: PathBuf,
    /// Host names of standalone containers that use it; by default the first 12 characters of their ids.
    pub containers: Vec<String>,
    /// Those of `containers` that cannot write to it.
    pub read_only_containers: Vec<String>,
    /// Generation of the cluster's volume that the data belongs to; 0: none.
    pub generation: u64,
    /// Time at which the node deletes it, because its data was replaced; zero: it stays.
    pub kept_until: Timestamp,
    /// True if a user of this node created it, and no task has used it since.
    pub is_local: bool,
    /// True if its data can have snapshots.
    pub has_reflinks: bool,
    /// Reason why it cannot be read, so that its size, times, labels and options are not known; empty: none.
    pub error: String,
}

/// State of the file system with reflinks that a node has in a file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PoolState {
    /// Bytes in use.
    pub used_bytes: u64,
    /// Free bytes, with those by which it can still grow.
    pub free_bytes: u64,
    /// Reason why it is not mounted or cannot grow; empty: none.
    pub error: String,
}

/// Request to remove a volume from this node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RemoveVolume {
    /// Volume name.
    pub name: String,
    /// Highest generation to remove; 0: any.
    pub generation: u64,
}

/// Use of a volume by a container.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VolumeUse {
    /// Task of the container.
    pub task: TaskId,
    /// Start time of the container.
    pub started: Timestamp,
    /// End time of the container; zero if it runs, or if its end was not recorded.
    pub ended: Timestamp,
    /// True if the container had write access.
    pub is_writable: bool,
}

/// Content of a volume, in pieces.
pub type VolumeStream = BoxStream<'static, Result<VolumePiece, ExecError>>;

/// Volume that is being read.
pub struct VolumeReading {
    /// Properties of the volume.
    pub start: VolumeStart,
    /// Data of the volume; the last piece is a [`VolumePiece::End`].
    pub data: VolumeStream,
}

/// Part of a volume in transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VolumePiece {
    /// Part of a tar archive.
    Data(Bytes),
    /// End of the data, with a digest of all that was read. The receiver refuses a copy that differs.
    End(VolumeContent),
}

/// Properties of a volume, sent before its data.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VolumeStart {
    /// Volume name.
    pub name: String,
    /// Volume labels.
    pub labels: Labels,
    /// Mount options; empty if the data lies in a folder of the node.
    pub options: BTreeMap<String, String>,
    /// Disk usage of its files in bytes; 0: unknown.
    pub size_bytes: u64,
    /// True if the volume is empty.
    pub is_new: bool,
    /// Last time that a container with write access used it; zero: never.
    pub written: Timestamp,
    /// Generation of the volume, see [`Volume::generation`](swarm_types::volume::Volume::generation); 0: unknown.
    pub generation: u64,
    /// Snapshot whose data follows, and which the copy becomes; none: the data is the volume's.
    pub snapshot: Option<VolumeSnapshot>,
    /// Snapshot to which the archive has the differences; none: it has those to the pass before, or all data.
    pub base: Option<SnapshotId>,
    /// True if the copy is to be on a file system with reflinks.
    pub needs_reflinks: bool,
    /// True if the data names only the entries that differ from `base`.
    pub is_delta: bool,
}

/// Digest and size of a volume's content.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VolumeContent {
    /// Digest of paths, file types, permissions, owners, links and contents, with the prefix `sha256:`.
    pub digest: String,
    /// Number of files, folders and links.
    pub files: u64,
    /// Total length of its files in bytes.
    pub bytes: u64,
}
