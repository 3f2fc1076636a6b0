//! [`SnapshotSource`]: the files of a volume's snapshot for a repository, with the times that they had in the volume.
//!
//! The library reads a file again if its ctime or inode number differs from that in the last copy, and each snapshot has new inodes.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarm_worker_repository::jiff::Timestamp;
use swarm_worker_repository::{ChangedFile, NodeType, ReadSource, ReadSourceEntry, RusticResult};

use super::super::snapshot::Pinned;
use super::base::{Changes, Difference};
use super::message::tag;
use super::node::time;
use super::source::{Contents, Entries, VolumeSource};

/// Properties of a volume at the time of its snapshot.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Origin {
    /// ID of the snapshot.
    pub(super) id: String,
    /// Time of the snapshot, in milliseconds since 1970.
    pub(super) taken_at_ms: u64,
    /// Inode and ctime (s, ns) of regular files, by their relative path in hexadecimal digits. Files that were changing have none.
    pub(super) states: BTreeMap<String, (u64, i64, i64)>,
    /// None: the node has no earlier snapshot.
    pub(super) changes: Option<Changes>,
}

/// Returns the tag of the copy that has exactly the files of this snapshot.
pub(super) fn snapshot_tag(id: &str) -> String {
    tag("snapshot", id)
}

impl Origin {
    /// Reads the properties from the disk. Blocks.
    pub(super) fn of(snapshot: &Pinned, changes: Option<Changes>) -> io::Result<Origin> {
        let states = snapshot.states()?.into_iter().map(|(path, state)| (hex::encode(path), state)).collect();
        let about = snapshot.about();
        Ok(Origin { id: about.id.to_string(), taken_at_ms: about.taken_at.0, states, changes })
    }

    /// Returns the files of [`Origin::changes`], with the times that [`SnapshotSource`] gives them. `data`: directory of the snapshot;
    /// `path`: that of the volume in the copy.
    pub(super) fn changed_files(&self, data: &Path, path: &str, began: Timestamp) -> Vec<ChangedFile> {
        let file = |difference: &Difference| {
            let relative = hex::decode(&difference.path).ok()?;
            let relative = OsStr::from_bytes(&relative);
            let about = fs::symlink_metadata(data.join(relative)).ok()?;
            Some(ChangedFile {
                path: Path::new(path).join(relative),
                data: data.join(relative),
                size: about.len(),
                mtime: time(about.mtime(), about.mtime_nsec()),
                ctime: Some(ctime(self.states.get(&difference.path), began)),
                old_size: difference.old_size,
                ranges: difference.ranges.clone(),
            })
        };
        self.changes.iter().flat_map(|changes| &changes.files).filter_map(file).collect()
    }

    pub(super) fn taken_at(&self) -> Option<Timestamp> {
        Timestamp::from_millisecond(i64::try_from(self.taken_at_ms).ok()?).ok()
    }
}

/// Returns the ctime of a regular file in the copy.
fn ctime(state: Option<&(u64, i64, i64)>, began: Timestamp) -> Timestamp {
    state.and_then(|&(_, seconds, ns)| time(seconds, ns)).unwrap_or(began)
}

pub(super) struct SnapshotSource {
    pub(super) files: VolumeSource,
    /// Path of the volume in the copy.
    pub(super) path: PathBuf,
    pub(super) origin: Arc<Origin>,
    /// Ctime for files without a state: no other copy has it, so they are read now and the next time.
    pub(super) began: Timestamp,
}

impl ReadSource for SnapshotSource {
    type Open = Contents;
    type Iter = SnapshotEntries;

    fn size(&self) -> RusticResult<Option<u64>> {
        Ok(None)
    }

    fn entries(&self) -> SnapshotEntries {
        let (path, origin) = (self.path.clone(), Arc::clone(&self.origin));
        SnapshotEntries { entries: self.files.entries(), path, origin, began: self.began }
    }
}

/// Iterator over the entries of a [`SnapshotSource`].
pub(super) struct SnapshotEntries {
    entries: Entries,
    path: PathBuf,
    origin: Arc<Origin>,
    began: Timestamp,
}

impl SnapshotEntries {
    fn as_in_volume(&self, mut entry: ReadSourceEntry<Contents>) -> ReadSourceEntry<Contents> {
        let path = entry.path.strip_prefix(&self.path).ok();
        let state = path.and_then(|path| self.origin.states.get(&hex::encode(path.as_os_str().as_bytes())));
        let meta = &mut entry.node.meta;
        meta.ctime = match entry.node.node_type {
            NodeType::File => Some(ctime(state, self.began)),
            // The same as in the last copy, so that an unchanged directory is not stored again.
            _ => meta.mtime,
        };
        // Hard links are found by both numbers. Only the inode number in the snapshot is unique: a volume may have subvolumes.
        if meta.device_id != 0 {
            meta.device_id = meta.inode;
        }
        meta.inode = state.map_or(meta.device_id, |&(inode, _, _)| inode);
        entry
    }
}

impl Iterator for SnapshotEntries {
    type Item = RusticResult<ReadSourceEntry<Contents>>;

    fn next(&mut self) -> Option<Self::Item> {
        let entry = self.entries.next()?;
        Some(entry.map(|entry| self.as_in_volume(entry)))
    }
}
