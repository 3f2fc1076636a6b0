//! [`SavedVolumes`]: copies of volumes in a repository outside of the node.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
pub use swarm_proto::v1::{SaveMethod, SaveProgress, SavedVolume};
use swarm_types::meta::Labels;

use super::ExecError;

/// Saves volumes of this node, and restores them. Dropping a stream ends the operation; the volumes and the repository are
/// whole then.
pub trait SavedVolumes: Send + Sync {
    /// Saves volumes as they are at one moment. Each one's last event is sent after its copy was found in the repository.
    fn save(&self, save: SaveVolumes) -> BoxStream<'static, Result<SaveEvent, ExecError>>;
    /// Makes a volume from a copy. Replaces an existing one at the end; until then, and after an error, that one stays.
    fn restore(&self, restore: RestoreVolume) -> BoxStream<'static, Result<SaveProgress, ExecError>>;
    /// Reads all data of a copy, and compares it with its hashes. [`ExecError::Fatal`]: the copy is missing or damaged.
    fn check(
        &self,
        repository: Repository,
        snapshot: String,
    ) -> BoxStream<'static, Result<SaveProgress, ExecError>>;
    /// Lists what a repository has. `creates`: make the repository if there is none.
    fn list(&self, repository: Repository, creates: bool) -> BoxFuture<'_, Result<Contents, ExecError>>;
    /// Removes copies, and the data that only they have. Returns the freed bytes.
    fn remove(&self, copies: RemoveCopies) -> BoxFuture<'_, Result<u64, ExecError>>;
    /// Removes all locks of a repository, and returns the owner of each.
    fn unlock(&self, repository: Repository) -> BoxFuture<'_, Result<Vec<String>, ExecError>>;
    /// Puts the backup of a cluster beside a repository.
    fn put_backup(&self, repository: Repository, file: BackupFile) -> BoxFuture<'_, Result<(), ExecError>>;
    /// Reads the backup of a cluster beside a repository, which is not opened. `name`: none for the newest.
    fn fetch_backup(
        &self,
        repository: Repository,
        name: Option<String>,
    ) -> BoxFuture<'_, Result<BackupFile, ExecError>>;
}

/// Place of copies in restic's format, and what opens it.
#[derive(Clone, Default)]
pub struct Repository {
    /// `s3://HOST/BUCKET/PREFIX`, `sftp://USER@HOST/PATH`, or the path of a folder.
    pub url: String,
    /// Password of the repository.
    pub password: String,
    /// Login of the server, by the names of restic's variables.
    pub login: BTreeMap<String, String>,
}

/// Contents of a repository.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Contents {
    /// Copies of volumes, oldest first.
    pub volumes: Vec<SavedVolume>,
    /// Names of backups of clusters beside the repository, with their sizes in bytes.
    pub backups: Vec<(String, u64)>,
    /// Keys of a new repository's SFTP server, as lines of a file `known_hosts`; empty: they are known, or there is none.
    pub host_keys: String,
    /// Parts that could not be listed, each with the reason.
    pub warnings: Vec<String>,
}

/// Encrypted backup of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BackupFile {
    /// Name of the file.
    pub name: String,
    /// Content of the file.
    pub data: Bytes,
}

/// Request to remove copies of volumes and backups of clusters.
#[derive(Clone, Default)]
pub struct RemoveCopies {
    /// Place of the copies.
    pub repository: Repository,
    /// IDs of their snapshots.
    pub snapshots: Vec<String>,
    /// Names of backups of clusters.
    pub backups: Vec<String>,
    /// Volumes whose containers run commands, see [`SaveVolumes::commands`].
    pub commands: BTreeMap<String, String>,
}

/// Output of a command; an error if the command has failed.
pub type DumpStream = BoxStream<'static, Result<Bytes, ExecError>>;

/// Request to save volumes.
pub struct SaveVolumes {
    /// Place of the copies.
    pub repository: Repository,
    /// Names of the volumes.
    pub volumes: Vec<String>,
    /// Wanted method.
    pub method: SaveMethod,
    /// Content of the copy, with [`SaveMethod::Dumped`].
    pub dump: Option<DumpStream>,
    /// Name of the cluster.
    pub cluster: String,
    /// ID of the cluster.
    pub cluster_id: String,
    /// Volumes whose containers run the commands in their labels ([`swarm_types::volume::backup_command`]), each with the value of the
    /// label `exec-label` that these containers must have; empty: any.
    pub commands: BTreeMap<String, String>,
    /// True if another call saves the rest, after which the last commands are run.
    pub is_continued: bool,
    /// True if a user has requested the copies.
    pub is_requested: bool,
    /// Longest freeze, if it is to be shorter than the node allows.
    pub freeze_limit: Option<std::time::Duration>,
}

/// Request to make a volume from a copy.
pub struct RestoreVolume {
    /// Place of the copy.
    pub repository: Repository,
    /// ID of its snapshot, or the name of a volume with replaced data ([`swarm_types::volume::replaced`]).
    pub snapshot: String,
    /// Name of the volume to make.
    pub name: String,
    /// Labels of the volume.
    pub labels: Labels,
    /// Generation of the volume, see [`Volume::generation`](swarm_types::volume::Volume::generation).
    pub generation: u64,
    /// True if the volume is to be on a file system with reflinks.
    pub needs_reflinks: bool,
}

/// Event while volumes are saved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SaveEvent {
    /// Some data was read.
    Progress(SaveProgress),
    /// The copy of a volume is complete.
    Saved(SavedVolume),
    /// A command after the backup has failed.
    Warning(String),
}
