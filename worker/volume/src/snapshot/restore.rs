//! Compares a volume with a snapshot, gives it the files of one, and keeps the data that is replaced. Callers hold the volume's
//! turn for a change, and no container runs with it.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use nix::unistd::syncfs;
use swarm_sys::walk::{Walk, is_gone, open_plain};
use swarm_types::volume::snapshot::SnapshotKind;
use swarm_worker_executor::snapshot::{Replaced, RestoreSnapshot};

use super::super::extent::changed_ranges;
use super::super::generation::is_outdated;
use super::super::pack::{look, open};
use super::super::retire::Temporary;
use super::super::{Record, VolumeError, Volumes, disk};
use super::inode::parent_of;
use super::{Pinned, check_name, clone_tree};

impl Volumes {
    /// Returns the bytes of a volume's files that it does not share with one of its snapshots.
    pub fn changed_bytes(&self, snapshot: &Pinned) -> Result<u64, VolumeError> {
        let name = &snapshot.about().volume;
        let count = || match self.exists(name)? && self.record(name)?.options.is_empty() {
            true => count_changes(snapshot, &self.data(name)),
            false => Ok(0),
        };
        count().map_err(|source| disk("read", name, source))
    }

    /// Gives a volume the files of a snapshot; none if that does not exist. After an error, the volume has its former data or all of
    /// the snapshot's.
    pub fn restore_snapshot(&self, restore: &RestoreSnapshot) -> Result<Option<Replaced>, VolumeError> {
        let name = &restore.name;
        let failed = |source| disk("restore", name, source);
        check_name(name).map_err(failed)?;
        let Some(snapshot) = self.pin_snapshot(&restore.volume, &restore.id)? else { return Ok(None) };
        if *name == restore.volume && is_outdated(snapshot.generation, restore.generation) {
            return Ok(None);
        }
        let known = self.record(name).map_err(failed)?;
        if !known.options.is_empty() {
            return Err(failed(io::Error::other(
                "its data is on a file system that is mounted from elsewhere",
            )));
        }
        let now_ms = self.clock.wall().0;
        let record = Record {
            labels: restore.labels.clone(),
            created_at_ms: if known.created_at_ms > 0 { known.created_at_ms } else { now_ms },
            written_at_ms: now_ms,
            generation: Some(restore.generation.max(if *name == restore.volume {
                snapshot.generation
            } else {
                0
            })),
            needs_reflinks: true,
            ..Record::default()
        };
        let making = self.prepare(name, &record).map_err(failed)?;
        let data = making.data();
        let fill = || -> io::Result<()> {
            clone_tree(snapshot.data(), &data)?;
            Ok(syncfs(File::open(&data)?)?)
        };
        fill().map_err(failed)?;
        self.put_restored(restore, &making).map(Some)
    }

    /// Puts the directory `making` in the place of the volume, whose data is kept.
    fn put_restored(&self, restore: &RestoreSnapshot, making: &Temporary) -> Result<Replaced, VolumeError> {
        let name = &restore.name;
        let failed = |source| disk("restore", name, source);
        // Snapshots of a removed volume would not be listed.
        let record = self.record(name).map_err(failed)?;
        let generation = record.generation.unwrap_or(0);
        if !self.has_reflinks(name) || is_outdated(generation, restore.generation) {
            return Ok(self.install(name, making)?.map_or(Replaced::Nothing, Replaced::Volume));
        }
        let earlier = match restore.replaced_id.is_empty() {
            true => None,
            false => self.pin_snapshot(name, &restore.replaced_id)?,
        };
        // The data may have changed since an earlier call, so it is saved again.
        let is_free = !restore.replaced_id.is_empty() && earlier.is_none();
        let id = if is_free { restore.replaced_id } else { self.new_snapshot_id() };
        let at = if restore.replaced_at.is_zero() { self.clock.wall() } else { restore.replaced_at };
        let replaced = self.take_snapshot(name, id, SnapshotKind::Replaced, at)?;
        self.install_after(&replaced, making)?;
        // Without a container since the earlier call, its snapshot is the one with the data that users look for.
        let replaced = earlier.filter(|_| record.last_use.is_none()).unwrap_or(replaced);
        Ok(Replaced::Snapshot(replaced.about().clone()))
    }
}

fn count_changes(snapshot: &Pinned, data: &Path) -> io::Result<u64> {
    let (root, states) = (File::open(snapshot.data())?, snapshot.states()?);
    let (mut seen, mut bytes) = (BTreeSet::new(), 0);
    for entry in Walk::new(data)? {
        let entry = entry?;
        let (path, meta) = (entry.path.as_os_str().as_bytes(), &entry.about);
        let is_same = states.get(path) == Some(&(meta.ino(), meta.ctime(), meta.ctime_nsec()));
        if !meta.is_file() || is_same || !seen.insert(meta.ino()) {
            continue;
        }
        bytes += match (unless_gone(open_in(&root, path))?, unless_gone(open_plain(&entry.real))?) {
            (Some(old), Some(new)) => {
                changed_ranges(&old, &new)?.iter().map(|range| range.end - range.start).sum::<u64>()
            }
            (None, Some(_)) => meta.len().min(meta.blocks().saturating_mul(512)),
            (_, None) => 0,
        };
    }
    Ok(bytes)
}

/// Opens a regular file below `root`, without following links.
fn open_in(root: &File, path: &[u8]) -> io::Result<File> {
    let (parent, name) = parent_of(root, path)?;
    let found = look(&parent, name)?;
    if found.metadata()?.is_file() { open(&found) } else { Err(io::Error::from_raw_os_error(libc::ENOENT)) }
}

fn unless_gone(opened: io::Result<File>) -> io::Result<Option<File>> {
    match opened {
        Err(e) if is_gone(&e) => Ok(None),
        other => other.map(Some),
    }
}
