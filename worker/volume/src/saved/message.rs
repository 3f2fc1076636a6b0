//! Messages between the daemon and the process that works on a repository, as lines of JSON.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use swarm_worker_executor::saved_volume::{SaveMethod, SavedVolume};
use swarm_worker_repository::{Access, RepositoryError, SnapshotFile};

use super::snapshot::Origin;

/// First line of standard input.
#[derive(Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) access: Access,
    /// Hostname of the node.
    pub(crate) hostname: String,
    /// ID of the node.
    pub(crate) node: String,
    /// Folder for encrypted copies of the index.
    pub(crate) cache: PathBuf,
    pub(crate) work: Work,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Work {
    /// Names of volumes, with the directories of their data, or with the file that a command has written.
    Save {
        volumes: Vec<(String, PathBuf)>,
        #[serde(with = "by_name")]
        method: SaveMethod,
        cluster: String,
        cluster_id: String,
        marks: Marks,
        /// One for each volume if the directories are snapshots, for which no container is frozen any more; else empty.
        origins: Vec<Origin>,
    },
    /// Standard output is the archive.
    Restore {
        snapshot: String,
    },
    Check {
        snapshot: String,
    },
    List {
        creates: bool,
    },
    /// `backups`: names of backups of clusters.
    Remove {
        snapshots: Vec<String>,
        backups: Vec<String>,
    },
    /// Removes all locks.
    Unlock,
    /// Puts the backup of a cluster beside the repository. `data`: its content in Base64.
    PutBackup {
        name: String,
        data: String,
    },
    /// Standard output is the backup of a cluster. `name`: none for the newest.
    FetchBackup {
        name: Option<String>,
    },
}

/// Properties of a copy that are tags of its snapshot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marks {
    /// True if commands of containers have prepared the data.
    pub is_prepared: bool,
    /// True if a user has requested the copy.
    pub is_requested: bool,
    /// True if another copy of the same backup follows, for which the containers are stopped.
    pub is_unfinished: bool,
}

/// Line of standard error. All other lines there are errors of the program.
#[derive(Debug, Serialize, Deserialize)]
pub enum Message {
    Progress {
        volume: String,
        done_bytes: u64,
        total_bytes: u64,
    },
    /// Nearly all data of the volumes was read. The process waits for a line with the [`SaveMethod`] for the rest.
    Prepared,
    /// Reason for which the freeze may be long, with the remedy.
    Advice(String),
    /// The volumes may change from now on.
    Read,
    /// The copy that is restored, one that was saved, or one of a list.
    Copy(#[serde(with = "protobuf")] SavedVolume),
    /// Backup of a cluster: the one that is read, or one of a list.
    Backup {
        name: String,
        size_bytes: u64,
    },
    /// Keys of the SFTP server of a new repository.
    HostKeys(String),
    /// Reason for which a list has no backups of clusters.
    Unlisted(String),
    /// Number of entries in the archive, and of bytes in its files.
    Archived {
        files: u64,
        bytes: u64,
    },
    Freed(u64),
    /// Owner of a removed lock.
    Unlocked(String),
    /// The last message.
    Done(Result<(), RepositoryError>),
}

/// Writes a [`SaveMethod`] as its name.
mod by_name {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    use super::SaveMethod;

    pub(super) fn serialize<S: Serializer>(method: &SaveMethod, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(method.name())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<SaveMethod, D::Error> {
        let name = String::deserialize(from)?;
        SaveMethod::parse(&name).ok_or_else(|| D::Error::custom(format!("unknown method {name}")))
    }
}

/// Writes a message of the API as its bytes, so that none of its fields is listed here.
mod protobuf {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<M: prost::Message, S: Serializer>(message: &M, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&hex::encode(message.encode_to_vec()))
    }

    pub(super) fn deserialize<'de, M, D>(from: D) -> Result<M, D::Error>
    where
        M: prost::Message + Default,
        D: Deserializer<'de>,
    {
        let bytes = hex::decode(String::deserialize(from)?).map_err(D::Error::custom)?;
        M::decode(bytes.as_slice()).map_err(D::Error::custom)
    }
}

/// Names of the tags for [`Marks`].
const PREPARED: &str = "prepared";
const REQUESTED: &str = "requested";
const UNFINISHED: &str = "unfinished";
/// Name of the tag with the ID of the cluster.
pub(super) const CLUSTER_ID: &str = "cluster-id";

/// Tags of a snapshot: a name, `=` and a value.
pub(super) fn tag(name: &str, value: &str) -> String {
    // Restic separates tags by commas.
    format!("{name}={}", value.replace(',', "_"))
}

impl Marks {
    pub(super) fn tags(self) -> impl Iterator<Item = String> {
        let all =
            [(self.is_prepared, PREPARED), (self.is_requested, REQUESTED), (self.is_unfinished, UNFINISHED)];
        all.into_iter().filter(|(is_set, _)| *is_set).map(|(_, name)| tag(name, "yes"))
    }
}

/// Describes a snapshot. One that another program has made is the volume that its last folder names.
pub(super) fn describe(snapshot: &SnapshotFile) -> SavedVolume {
    let tagged = |name: &str| snapshot.tags.iter().find_map(|tag| tag.strip_prefix(name)?.strip_prefix('='));
    let path = snapshot.paths.iter().next().map_or("", String::as_str);
    let volume = tagged("volume").unwrap_or_else(|| path.rsplit('/').next().unwrap_or_default());
    let summary = snapshot.summary.clone().unwrap_or_default();
    SavedVolume {
        snapshot_id: snapshot.id.to_hex().to_string(),
        volume: volume.to_owned(),
        taken_at_ms: u64::try_from(snapshot.time.timestamp().as_millisecond()).unwrap_or(0),
        size_bytes: summary.total_bytes_processed,
        added_bytes: summary.data_added_packed,
        files: summary.total_files_processed,
        method: tagged("method").and_then(SaveMethod::parse).unwrap_or(SaveMethod::Running).into(),
        hostname: snapshot.hostname.clone(),
        prepared: tagged(PREPARED).is_some(),
        requested: tagged(REQUESTED).is_some(),
        unfinished: tagged(UNFINISHED).is_some(),
        cluster_id: tagged(CLUSTER_ID).unwrap_or_default().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_passes_from_the_process_to_the_daemon() {
        let sent = SavedVolume {
            volume: "db".into(),
            size_bytes: u64::MAX,
            method: SaveMethod::Dumped.into(),
            prepared: true,
            ..SavedVolume::default()
        };
        let line = serde_json::to_string(&Message::Copy(sent.clone())).unwrap();
        let received: Message = serde_json::from_str(&line).unwrap();
        assert!(matches!(&received, Message::Copy(copy) if *copy == sent), "{received:?}");
    }

    #[test]
    fn the_method_passes_from_the_daemon_to_the_process() {
        let work = Work::Save {
            volumes: Vec::new(),
            method: SaveMethod::Frozen,
            cluster: String::new(),
            cluster_id: String::new(),
            marks: Marks::default(),
            origins: Vec::new(),
        };
        let line = serde_json::to_string(&work).unwrap();
        let received: Work = serde_json::from_str(&line).unwrap();
        assert!(matches!(received, Work::Save { method: SaveMethod::Frozen, .. }), "{line}");
        assert!(serde_json::from_str::<Work>(&line.replace("frozen", "other")).is_err());
    }
}
