//! State of a node that survives restarts, besides its keys: one small file, replaced as a whole.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarm_sys::file::{self, Durability};
use swarm_types::cluster::version::Version;
use swarm_types::id::{ClusterId, NodeId};

/// Time for which a starting daemon waits for the end of the previous one.
pub(crate) const PATIENCE: Duration = Duration::from_secs(10);
pub(crate) const LOOK_AGAIN: Duration = Duration::from_millis(20);
/// Folder of the backups that this node makes as a manager. It stays when the node leaves its cluster.
pub(crate) const BACKUPS: &str = "backups";

/// The state folder of the node.
#[derive(Debug, Clone)]
pub(crate) struct StateDir(PathBuf);

/// Data that a node needs to resume its membership after a restart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NodeRecord {
    node_id: String,
    cluster_id: String,
    /// `host:port` that is reported to other nodes.
    pub(crate) advertise_addr: String,
    /// `host:port` on which the node listens as a manager.
    pub(crate) listen_addr: String,
    /// `host:port` of the known managers.
    pub(crate) managers: Vec<String>,
    /// Address for the traffic of networks; `None`: the one at which other nodes see this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) data_path_addr: Option<IpAddr>,
    /// True if the node was a manager once: nodes that were away since then may know no other.
    #[serde(default)]
    pub(crate) was_manager: bool,
    /// Time of the restore, in milliseconds since 1970, if a restored cluster has called this node. Stored records
    /// can have 0, which has no effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) restored_at_ms: Option<u64>,
    /// Cluster version, which a daemon needs to open the log of this manager.
    #[serde(default, rename = "requires_newer_swarmd", skip_serializing_if = "Option::is_none")]
    pub(crate) cluster_version: Option<u32>,
    /// True while the node is leaving: a restarted daemon finishes that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) leaving: bool,
}

impl NodeRecord {
    pub(crate) fn new(node: NodeId, cluster: ClusterId, advertise_addr: String, listen_addr: String) -> Self {
        NodeRecord {
            node_id: node.to_string(),
            cluster_id: cluster.to_string(),
            advertise_addr,
            listen_addr,
            managers: Vec::new(),
            data_path_addr: None,
            was_manager: false,
            restored_at_ms: None,
            cluster_version: None,
            leaving: false,
        }
    }
    pub(crate) fn node(&self) -> NodeId {
        NodeId::new(&self.node_id)
    }
    pub(crate) fn cluster(&self) -> ClusterId {
        ClusterId::new(&self.cluster_id)
    }
}

/// Error: the node's folder cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StateDirError {
    #[error("create the directory {0}")]
    Folder(PathBuf, #[source] io::Error),
    #[error("another swarmd is using the directory {0}")]
    Taken(PathBuf),
    #[error(
        "open {0}: written by a newer swarmd: its cluster needs a release after {own}. Reinstall that release; the only \
         way back is to restore a backup from before the upgrade",
        own = Version::CURRENT
    )]
    TooNew(PathBuf),
    #[error("read {0}")]
    Read(PathBuf, #[source] io::Error),
    #[error("read {0}: it is damaged; restore it, or leave the swarm with --force and join again")]
    Damaged(PathBuf, #[source] serde_json::Error),
    #[error("write {0}")]
    Write(PathBuf, #[source] io::Error),
}

impl StateDir {
    /// Fails if the directory needs a newer version. Changes nothing in it.
    pub(crate) fn check_version(dir: &Path) -> Result<(), StateDirError> {
        // Read loosely, because a newer record may have other keys. `load` reports one that is damaged.
        let record = fs::read(dir.join("node.json")).unwrap_or_default();
        let record: serde_json::Value = serde_json::from_slice(&record).unwrap_or_default();
        if record["requires_newer_swarmd"].as_u64().is_some_and(|version| version > Version::CURRENT.0.into())
        {
            return Err(StateDirError::TooNew(dir.to_owned()));
        }
        Ok(())
    }

    /// Opens the folder and locks it for this process; the returned file holds the lock.
    pub(crate) fn open(dir: &Path) -> Result<(StateDir, File), StateDirError> {
        Self::check_version(dir)?;
        let make = |d: &Path| fs::DirBuilder::new().recursive(true).mode(0o700).create(d);
        make(dir).map_err(|e| StateDirError::Folder(dir.to_owned(), e))?;
        let path = dir.join("lock");
        let lock = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(&path);
        let lock = lock.map_err(|e| StateDirError::Write(path, e))?;
        lock.try_lock().map_err(|_| StateDirError::Taken(dir.to_owned()))?;
        Ok((StateDir(dir.to_owned()), lock))
    }

    /// Like [`StateDir::open`], but waits for a daemon that is ending: one that was killed holds the lock until the
    /// kernel has cleaned up the process.
    pub(crate) async fn open_patiently(dir: &Path) -> Result<(StateDir, File), StateDirError> {
        let end = tokio::time::Instant::now() + PATIENCE;
        loop {
            match StateDir::open(dir) {
                Err(StateDirError::Taken(_)) if tokio::time::Instant::now() < end => {
                    tokio::time::sleep(LOOK_AGAIN).await;
                }
                other => return other,
            }
        }
    }

    /// Returns the path of a folder or file in it.
    pub(crate) fn join(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// Reads the record; `None` if this node belongs to no cluster.
    pub(crate) fn load(&self) -> Result<Option<NodeRecord>, StateDirError> {
        let path = self.join("node.json");
        match file::if_exists(fs::read(&path)) {
            Ok(Some(bytes)) => {
                serde_json::from_slice(&bytes).map(Some).map_err(|e| StateDirError::Damaged(path, e))
            }
            Ok(None) => Ok(None),
            Err(e) => Err(StateDirError::Read(path, e)),
        }
    }

    /// Saves `record` atomically: after a crash the file has the old content or the new one.
    pub(crate) fn save(&self, record: &NodeRecord) -> Result<(), StateDirError> {
        let path = self.join("node.json");
        let text = serde_json::to_vec_pretty(record).map_err(io::Error::other);
        let written = text.and_then(|text| file::replace_reserved(&path, &text, Durability::Committed));
        written.map_err(|e| StateDirError::Write(path, e))
    }

    /// Deletes all state of a cluster. The record is deleted first: without it, files that a crash leaves behind are
    /// never used.
    pub(crate) fn clear(&self) -> Result<(), StateDirError> {
        for name in ["node.json", crate::address_change::FILE, "certs", "manager", "worker"] {
            let path = self.join(name);
            let removed = if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
            file::if_exists(removed).map_err(|e| StateDirError::Write(path, e))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record() -> NodeRecord {
        NodeRecord::new("n".into(), "c".into(), "a:1".into(), "b:2".into())
    }

    #[test]
    fn keeps_and_forgets() {
        let dir = tempfile::tempdir().unwrap();
        let (state, _lock) = StateDir::open(dir.path()).unwrap();
        assert_eq!(state.load().unwrap(), None);
        state.save(&record()).unwrap();
        assert_eq!(state.load().unwrap(), Some(record()));
        // Without a separate address the record has no such field, like the records of older releases.
        assert!(!fs::read_to_string(state.join("node.json")).unwrap().contains("data_path_addr"));
        let apart = NodeRecord { data_path_addr: Some([10, 1, 0, 1].into()), ..record() };
        state.save(&apart).unwrap();
        assert_eq!(state.load().unwrap(), Some(apart));
        state.clear().unwrap();
        assert_eq!(state.load().unwrap(), None);
    }

    #[test]
    fn damage_is_named_and_a_second_daemon_refused() {
        let dir = tempfile::tempdir().unwrap();
        let (state, _lock) = StateDir::open(dir.path()).unwrap();
        fs::write(state.join("node.json"), "{").unwrap();
        assert!(state.load().unwrap_err().to_string().contains("damaged"));
        assert!(matches!(StateDir::open(dir.path()), Err(StateDirError::Taken(_))));
    }

    #[test]
    fn a_directory_of_a_newer_version_is_refused_and_left_as_it_is() {
        let dir = tempfile::tempdir().unwrap();
        let mut record = record();
        for (version, opens) in [(Version::CURRENT.0 + 1, false), (Version::CURRENT.0, true)] {
            record.cluster_version = Some(version);
            fs::write(dir.path().join("node.json"), serde_json::to_vec(&record).unwrap()).unwrap();
            let opened = StateDir::open(dir.path());
            assert_eq!(matches!(opened, Err(StateDirError::TooNew(..))), !opens);
            assert_eq!(fs::read_dir(dir.path()).unwrap().count() > 1, opens);
        }
    }
}
