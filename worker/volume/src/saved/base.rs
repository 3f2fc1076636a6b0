//! [`Bases`]: the snapshots that a backup reads. They stay after it, and the next one reads what differs from them.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use swarm_sys::error::chain;
use swarm_sys::walk::Walk;
use swarm_types::volume::snapshot::SnapshotKind;
use swarm_worker_repository::BLOB_MIN;

use super::super::extent::changed_ranges;
use super::super::pack::{look, open};
use super::super::snapshot::Pinned;
use super::super::unpack::parent_of;
use super::super::{Reason, VolumeError, Volumes};
use super::snapshot::Origin;

/// Size in bytes from which only the changed parts of a file are read. A smaller one has few blobs.
const LARGE: u64 = 4 << 20;

/// Differences of a snapshot to the one that the last backup has read.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Changes {
    /// ID of the earlier snapshot.
    pub(super) since: String,
    /// Large files that both have.
    pub(super) files: Vec<Difference>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Difference {
    /// Relative path in hexadecimal digits.
    pub(super) path: String,
    pub(super) old_size: u64,
    /// Sorted byte ranges that may differ.
    pub(super) ranges: Vec<Range<u64>>,
}

/// Snapshots of the volumes of one backup. Dropping this removes them.
pub struct Bases {
    volumes: Volumes,
    pins: Vec<Pinned>,
}

impl Bases {
    pub fn new(volumes: Volumes, pins: Vec<Pinned>) -> Bases {
        Bases { volumes, pins }
    }

    /// Returns the names of the volumes, with the directories of their snapshots.
    pub fn sources(&self) -> Vec<(String, PathBuf)> {
        self.pins.iter().map(|pinned| (pinned.about().volume.clone(), pinned.data().to_owned())).collect()
    }

    /// Reads the properties of the snapshots, and compares them with the earlier ones, which a full disk may remove from then on. Blocks.
    pub fn origins(&self) -> io::Result<Vec<Origin>> {
        let origin = |pinned: &Pinned| {
            // The oldest, because a later one is of a backup whose daemon was killed.
            let earlier = self.others(pinned).ok().and_then(|mut others| others.pop());
            Origin::of(pinned, earlier.and_then(|earlier| compare(&earlier, pinned)))
        };
        self.pins.iter().map(origin).collect()
    }

    /// Replaces the snapshots of the last backup by these, whose copies count. One without large files is of no use. Blocks.
    pub fn keep(mut self) {
        for pinned in &self.pins {
            // They expire if they cannot be listed.
            self.others(pinned).iter().flatten().for_each(|other| self.remove(other));
        }
        self.pins.retain(|pinned| large_files(pinned.data()).next().is_none());
    }

    /// Returns the snapshots that other backups of a volume have taken, the newest first.
    fn others(&self, own: &Pinned) -> Result<Vec<Pinned>, VolumeError> {
        let (name, mut others) = (&own.about().volume, Vec::new());
        for about in self.volumes.snapshots(name)? {
            if about.kind == SnapshotKind::Base && about.id != own.about().id {
                others.extend(self.volumes.pin_snapshot(name, &about.id)?);
            }
        }
        Ok(others)
    }

    /// Removes the record of a snapshot. Its files go with the pin, in a thread.
    fn remove(&self, pinned: &Pinned) {
        let name = pinned.about().volume.as_str();
        if let Err(e) = self.volumes.delete_snapshot(name, &pinned.about().id, Reason::Temporary) {
            tracing::warn!(
                volume.name = name,
                error = chain(&e),
                "the snapshot of a backup cannot be removed yet"
            );
        }
    }
}

impl Drop for Bases {
    fn drop(&mut self) {
        self.pins.iter().for_each(|pinned| self.remove(pinned));
    }
}

/// Returns the relative paths of large files.
fn large_files(data: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = Walk::new(data).into_iter().flatten().flatten();
    entries.filter(|entry| entry.about.is_file() && entry.about.len() >= LARGE).map(|entry| entry.path)
}

/// Compares the large files of two snapshots. One that is left out after an error is read whole, which is always right.
fn compare(old: &Pinned, new: &Pinned) -> Option<Changes> {
    let (old_root, new_root) = (File::open(old.data()).ok()?, File::open(new.data()).ok()?);
    let difference = |path: PathBuf| {
        let path = path.as_os_str().as_bytes();
        let (old, new) = (regular_file(&old_root, path)?, regular_file(&new_root, path)?);
        let (old_size, mut ranges) = (old.metadata().ok()?.len(), changed_ranges(&old, &new).ok()?);
        // A gap without room for a blob is read anyway. A database may have millions.
        ranges.dedup_by(|next, last| {
            let is_near = next.start - last.end < BLOB_MIN;
            if is_near {
                last.end = next.end;
            }
            is_near
        });
        ranges.shrink_to_fit();
        Some(Difference { path: hex::encode(path), old_size, ranges })
    };
    let files = large_files(new.data()).filter_map(difference).collect();
    Some(Changes { since: old.about().id.to_string(), files })
}

/// Opens a file below `root`, without following links.
fn regular_file(root: &File, path: &[u8]) -> Option<File> {
    let (parent, name) = parent_of(root, path).ok()?;
    let found = look(&File::from(parent), name).ok()?;
    if found.metadata().ok()?.is_file() { open(&found).ok() } else { None }
}
