//! Snapshots of volumes: reflinks of their files, on the same file system. All functions block.
//!
//! ```text
//! ROOT/.snapshots/NAME/ID/_data          the files
//! ROOT/.snapshots/NAME/ID/links          hard links to the large ones, while the snapshot is being taken
//! ROOT/.snapshots/NAME/ID/states         inode number and ctime that each had in the volume
//! ROOT/.snapshots/NAME/ID/snapshot.json  written last and removed first: without it, there is no snapshot
//! ```

mod index;
mod inode;
mod large;
mod pin;
mod restore;
mod reuse;
mod take;
#[cfg(test)]
mod tests;
mod tree;

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::unistd::syncfs;
use serde::{Deserialize, Serialize};
use swarm_sys::file::{if_exists, remove_if_exists, sync_dir};
use swarm_types::container::volume::DATA_DIR;
use swarm_types::id::{IdSource, Seed, SnapshotId};
use swarm_types::time::Timestamp;
use swarm_types::valid::volume_name;
use swarm_types::volume::snapshot::{SnapshotKind, VolumeSnapshot, check_id};
use swarm_worker_shim::record::{Durability, read, write};

use super::generation::is_outdated;
use super::{VolumeError, Volumes, disk};
use pin::Pin;
pub(super) use pin::Pins;
pub(super) use reuse::{Mirror, Reusable};
pub use take::Taking;

const DIR: &str = ".snapshots";
const RECORD: &str = "snapshot.json";
const STATES: &str = "states";

/// Content of [`RECORD`].
#[derive(Serialize, Deserialize)]
struct Stored {
    kind: String,
    taken_at_ms: u64,
    kept_until_ms: u64,
    size_bytes: u64,
    /// Generation of the volume; 0: unknown.
    generation: u64,
}

/// Inode number and ctime (seconds, nanoseconds) of files, by relative path.
type States = BTreeMap<Vec<u8>, (u64, i64, i64)>;

/// A snapshot, whose files stay until this is dropped.
#[derive(Debug)]
pub struct Pinned {
    pin: Pin,
    data: PathBuf,
    about: VolumeSnapshot,
    generation: u64,
}

impl Pinned {
    /// Returns the directory with the files.
    pub(crate) fn data(&self) -> &Path {
        &self.data
    }

    pub fn about(&self) -> &VolumeSnapshot {
        &self.about
    }

    /// Returns the inode number and ctime that each regular file had in the volume. Files that could change without another ctime
    /// are left out. Empty for standby copies and for snapshots from another node.
    pub(crate) fn states(&self) -> io::Result<States> {
        let text = if_exists(fs::read(self.pin.dir.join(STATES)))?.unwrap_or_default();
        Ok(text.split(|byte| *byte == 0).filter_map(parse_state).collect())
    }
}

/// Parses `INODE SECONDS NANOSECONDS PATH`.
fn parse_state(line: &[u8]) -> Option<(Vec<u8>, (u64, i64, i64))> {
    let mut parts = line.splitn(4, |byte| *byte == b' ');
    let mut word = || std::str::from_utf8(parts.next()?).ok();
    let state = (word()?.parse().ok()?, word()?.parse().ok()?, word()?.parse().ok()?);
    Some((parts.next()?.to_vec(), state))
}

/// Fills the empty directory `to` with reflinks of all files of `from`, and gives it the attributes of that. Nothing is synced.
pub(crate) fn clone_tree(from: &Path, to: &Path) -> io::Result<()> {
    tree::Tree::new(to.to_owned()).pass(from, Timestamp::ZERO, None)
}

/// Fails for an invalid name of a volume, which could lead elsewhere.
fn check_name(name: &str) -> io::Result<()> {
    volume_name(name).map_err(|e| io::Error::new(io::ErrorKind::InvalidInput, e))
}

fn snapshot_dir(root: &Path, name: &str, id: &SnapshotId) -> io::Result<PathBuf> {
    check_name(name)?;
    check_id(id).map_err(|e| io::Error::new(io::ErrorKind::InvalidInput, e))?;
    Ok(root.join(DIR).join(name).join(id.as_str()))
}

/// Returns the paths in a directory, which may not exist.
fn children(dir: &Path) -> io::Result<Vec<PathBuf>> {
    if_exists(fs::read_dir(dir))?.into_iter().flatten().map(|entry| entry.map(|entry| entry.path())).collect()
}

/// Reads the snapshot in a directory, with the generation of its volume.
fn read_record(dir: &Path) -> io::Result<Option<(VolumeSnapshot, u64)>> {
    let Some(stored) = read::<Stored>(&dir.join(RECORD))? else { return Ok(None) };
    let Some(kind) = SnapshotKind::parse(&stored.kind) else { return Ok(None) };
    let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let about = VolumeSnapshot {
        id: SnapshotId::new(name(dir)),
        volume: dir.parent().map(name).unwrap_or_default(),
        kind,
        taken_at: Timestamp(stored.taken_at_ms),
        kept_until: Timestamp(stored.kept_until_ms),
        size_bytes: stored.size_bytes,
    };
    Ok(Some((about, stored.generation)))
}

impl Volumes {
    /// Returns the snapshots of a volume, the newest first.
    pub fn snapshots(&self, name: &str) -> Result<Vec<VolumeSnapshot>, VolumeError> {
        let list = || -> io::Result<Vec<VolumeSnapshot>> {
            let (dirs, mut all) = (self.snapshot_dirs(name)?, Vec::new());
            let current = self.record(name)?.generation.unwrap_or(0);
            for dir in dirs {
                let found = read_record(&dir)?.filter(|(_, generation)| !is_outdated(*generation, current));
                all.extend(found.map(|(about, _)| about));
            }
            all.sort_unstable_by_key(|about| std::cmp::Reverse((about.taken_at.0, about.id)));
            Ok(all)
        };
        list().map_err(|source| disk("list the snapshots of", name, source))
    }

    /// Returns the standby copies of all volumes.
    pub fn standby_snapshots(&self) -> io::Result<Vec<VolumeSnapshot>> {
        let mut all = Vec::new();
        for dir in self.all_snapshot_dirs()? {
            all.extend(read_record(&dir)?.map(|(about, _)| about));
        }
        all.retain(|about| about.kind == SnapshotKind::Standby);
        Ok(all)
    }

    /// Returns the snapshots of all volumes that are not being read.
    pub(crate) fn unpinned_snapshots(&self) -> io::Result<Vec<VolumeSnapshot>> {
        let mut all = Vec::new();
        for dir in self.all_snapshot_dirs()?.into_iter().filter(|dir| !self.turns.pins.has(dir)) {
            all.extend(read_record(&dir)?.map(|(about, _)| about));
        }
        Ok(all)
    }

    /// Returns a snapshot for reading; none if it does not exist.
    pub fn pin_snapshot(&self, name: &str, id: &SnapshotId) -> Result<Option<Pinned>, VolumeError> {
        let pin = || -> io::Result<Option<Pinned>> {
            let Some(root) = self.existing_reflink_root()? else { return Ok(None) };
            let pin = self.turns.pins.pin(snapshot_dir(&root, name, id)?);
            let current = self.record(name)?.generation.unwrap_or(0);
            match read_record(&pin.dir)?.filter(|(_, generation)| !is_outdated(*generation, current)) {
                Some((about, generation)) => {
                    Ok(Some(Pinned { data: pin.dir.join(DATA_DIR), pin, about, generation }))
                }
                None => pin.release().map(|()| None),
            }
        };
        pin().map_err(|source| disk("read a snapshot of", name, source))
    }

    /// Does the work of [`delete_snapshot`](Self::delete_snapshot).
    pub(super) fn remove_snapshot(&self, name: &str, id: &SnapshotId) -> io::Result<()> {
        match self.existing_reflink_root()? {
            Some(root) => self.remove_snapshot_at(snapshot_dir(&root, name, id)?),
            None => Ok(()),
        }
    }

    /// Removes the files of snapshots whose creation or removal was interrupted.
    pub(crate) fn remove_unfinished_snapshots(&self) -> io::Result<()> {
        for dir in self.all_snapshot_dirs()? {
            if !dir.join(RECORD).try_exists()?
                && let Some(pin) = self.turns.pins.pin_first(dir)
            {
                pin.release()?;
            }
        }
        Ok(())
    }

    /// Turns `data`, a directory on the file system with reflinks, into a snapshot. If that exists, `data` stays where it is.
    pub(crate) fn store_snapshot(
        &self,
        about: &VolumeSnapshot,
        generation: u64,
        data: &Path,
    ) -> Result<(), VolumeError> {
        let name = &about.volume;
        let store = || -> io::Result<()> {
            let Some(pin) = self.create_snapshot_dir(name, &about.id)? else { return Ok(()) };
            fs::rename(data, pin.dir.join(DATA_DIR))?;
            self.commit_snapshot(pin, about.clone(), generation, Duration::ZERO).map(drop)
        };
        store().map_err(|source| disk("store a snapshot of", name, source))
    }

    /// Returns an id for a snapshot that this node takes by itself.
    pub fn new_snapshot_id(&self) -> SnapshotId {
        let seed = RandomState::new().hash_one(self.clock.wall().0);
        SnapshotId::new(IdSource::new(Seed(seed)).next_id())
    }

    fn snapshot_dirs(&self, name: &str) -> io::Result<Vec<PathBuf>> {
        check_name(name)?;
        self.existing_reflink_root()?.map_or(Ok(Vec::new()), |root| children(&root.join(DIR).join(name)))
    }

    fn all_snapshot_dirs(&self) -> io::Result<Vec<PathBuf>> {
        let mut all = Vec::new();
        if let Some(root) = self.existing_reflink_root()? {
            for volume in children(&root.join(DIR))? {
                all.extend(children(&volume)?);
            }
        }
        Ok(all)
    }

    /// Removes the snapshots of a volume for whose kind and generation `goes` is true.
    pub(super) fn remove_snapshots_if(
        &self,
        name: &str,
        goes: impl Fn(SnapshotKind, u64) -> bool,
    ) -> io::Result<()> {
        for dir in self.snapshot_dirs(name)? {
            if read_record(&dir)?.is_some_and(|(about, generation)| goes(about.kind, generation)) {
                self.remove_snapshot_at(dir)?;
            }
        }
        Ok(())
    }

    fn remove_snapshot_at(&self, dir: PathBuf) -> io::Result<()> {
        let pin = self.turns.pins.pin(dir);
        remove_if_exists(&pin.dir.join(RECORD))?;
        if_exists(sync_dir(&pin.dir))?;
        self.reusable.retire(pin).into_iter().try_for_each(Pin::release)
    }

    /// Creates the empty directory of a snapshot; none if the snapshot exists.
    fn create_snapshot_dir(&self, name: &str, id: &SnapshotId) -> io::Result<Option<Pin>> {
        let dir = snapshot_dir(&self.reflink_root()?, name, id)?;
        let pin = self.turns.pins.pin_first(dir.clone());
        if dir.join(RECORD).try_exists()? {
            return Ok(None);
        }
        let busy =
            || io::Error::other(format!("snapshot {} is being taken or removed: try again", id.short()));
        let pin = pin.ok_or_else(busy)?;
        swarm_sys::tree::remove_if_exists(&dir)?;
        // Closed to other users, as volumes have set-user-ID programs.
        DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
        Ok(Some(pin))
    }

    /// Syncs the files of a snapshot, and then writes its record. `keep` zero: it stays for the time of its kind.
    fn commit_snapshot(
        &self,
        pin: Pin,
        mut about: VolumeSnapshot,
        generation: u64,
        keep: Duration,
    ) -> io::Result<Pinned> {
        syncfs(File::open(&pin.dir)?)?;
        let keep = if keep.is_zero() { about.kind.kept_for() } else { Some(keep) };
        about.kept_until = keep.map_or(Timestamp::ZERO, |keep| self.clock.wall().plus(keep));
        let stored = Stored {
            kind: about.kind.as_str().to_owned(),
            taken_at_ms: about.taken_at.0,
            kept_until_ms: about.kept_until.0,
            size_bytes: about.size_bytes,
            generation,
        };
        write(&pin.dir.join(RECORD), &stored, Durability::Committed)?;
        Ok(Pinned { data: pin.dir.join(DATA_DIR), pin, about, generation })
    }
}
