//! [`Taking`]: a snapshot that is being taken, in passes. Dropping it removes its files.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use swarm_types::container::volume::DATA_DIR;
use swarm_types::id::SnapshotId;
use swarm_types::time::Timestamp;
use swarm_types::volume::snapshot::{SnapshotKind, VolumeSnapshot};
use swarm_worker_core::pool::standby_bases_to_remove;

use super::super::{Reason, VolumeError, Volumes, disk, pool};
use super::inode::Work;
use super::pin::Pin;
use super::tree::Tree;
use super::{Pinned, STATES, check_name};

/// Directory for [`Tree::prepare`], beside the files of the snapshot.
const LINKS: &str = "links";

/// A snapshot that is not complete.
pub struct Taking {
    volumes: Volumes,
    /// Directory that is copied.
    from: PathBuf,
    pin: Pin,
    tree: Tree,
    about: VolumeSnapshot,
    generation: u64,
}

fn failed(name: &str, source: io::Error) -> VolumeError {
    disk("take a snapshot of", name, source)
}

impl Volumes {
    /// Takes a snapshot without a freeze: for stopped volumes, and for passes of moves. Returns the one with this id, if it exists.
    pub(crate) fn take_snapshot(
        &self,
        name: &str,
        id: SnapshotId,
        kind: SnapshotKind,
        taken_at: Timestamp,
    ) -> Result<Pinned, VolumeError> {
        if let Some(known) = self.pin_snapshot(name, &id)? {
            return Ok(known);
        }
        let mut taking = self.begin_snapshot(name, id, kind, taken_at)?;
        taking.pass(None)?;
        taking.finish(Duration::ZERO)
    }

    /// Begins a snapshot, which needs at least one pass.
    pub fn begin_snapshot(
        &self,
        name: &str,
        id: SnapshotId,
        kind: SnapshotKind,
        taken_at: Timestamp,
    ) -> Result<Taking, VolumeError> {
        let begin = || -> io::Result<Taking> {
            let generation = self.check_for_snapshot(name)?;
            if kind == SnapshotKind::Standby {
                self.remove_standby_bases(name, taken_at)?;
            }
            let about =
                VolumeSnapshot { id, volume: name.to_owned(), kind, taken_at, ..VolumeSnapshot::default() };
            let exists = || io::Error::other(format!("it already has a snapshot {}", id.short()));
            self.begin_taking(self.data(name), about, generation)?.ok_or_else(exists)
        };
        begin().map_err(|source| failed(name, source))
    }

    /// Begins a snapshot of the directory `from`; none if the snapshot exists.
    pub(super) fn begin_taking(
        &self,
        from: PathBuf,
        about: VolumeSnapshot,
        generation: u64,
    ) -> io::Result<Option<Taking>> {
        let Some(pin) = self.create_snapshot_dir(&about.volume, &about.id)? else { return Ok(None) };
        let data = pin.dir.join(DATA_DIR);
        let tree = match about.kind == SnapshotKind::Standby {
            true => self.reusable.tree_at(&about.volume, data)?,
            false => fs::create_dir(&data).map(|()| Tree::new(data))?,
        };
        Ok(Some(Taking { volumes: self.clone(), from, pin, tree, about, generation }))
    }

    /// Frees the blocks that earlier snapshots for the standby copy keep on a full file system.
    fn remove_standby_bases(&self, name: &str, now: Timestamp) -> io::Result<()> {
        let space = pool::space(&self.data(name))?;
        if !space.is_full() {
            return Ok(());
        }
        let mut snapshots = self.unpinned_snapshots()?;
        snapshots.retain(|snapshot| snapshot.volume == name);
        standby_bases_to_remove(&snapshots, now).try_for_each(|base| {
            self.delete_snapshot(name, &base.id, Reason::Temporary).map_err(io::Error::other)
        })?;
        self.remove_spares().map(drop)
    }

    /// Fails if a volume can have no snapshot. Returns its generation.
    fn check_for_snapshot(&self, name: &str) -> io::Result<u64> {
        check_name(name)?;
        if !self.exists(name)? {
            return Err(io::Error::other("its node has no volume of that name"));
        }
        let record = self.record(name)?;
        if !record.options.is_empty() {
            return Err(io::Error::other("its data is on a file system that is mounted from elsewhere"));
        }
        if !self.has_reflinks(name) {
            return Err(io::Error::other(format!(
                "its file system has no reflinks: `swarmctl volume update --snapshots {name}` moves it into the pool"
            )));
        }
        Ok(record.generation.unwrap_or(0))
    }
}

impl Taking {
    /// Returns the name of the volume.
    pub fn name(&self) -> &str {
        &self.about.volume
    }

    /// Clones what has changed since the pass before. Fails if that is not done at `until`. After an error, this is useless.
    pub fn pass(&mut self, until: Option<Instant>) -> Result<(), VolumeError> {
        let name = &self.about.volume;
        let passed = self.tree.pass(&self.from, self.volumes.clock.wall(), until);
        passed.map_err(|source| failed(name, source))
    }

    /// Does the part of the next pass that needs no freeze.
    pub fn prepare(&mut self) -> Result<(), VolumeError> {
        let name = &self.about.volume;
        let prepared = self.tree.prepare(&self.from, &self.pin.dir.join(LINKS));
        prepared.map_err(|source| failed(name, source))
    }

    /// Returns the work of the last pass.
    pub fn work(&self) -> Work {
        self.tree.work()
    }

    /// Writes the snapshot to the disk, with the files of the last pass. `keep` zero: it stays for the time of its kind.
    pub fn finish(self, keep: Duration) -> Result<Pinned, VolumeError> {
        let Taking { volumes, pin, tree, mut about, generation, .. } = self;
        let (name, is_standby) = (about.volume.clone(), about.kind == SnapshotKind::Standby);
        about.size_bytes = tree.size_bytes;
        let commit = || -> io::Result<Pinned> {
            swarm_sys::tree::remove_if_exists(&pin.dir.join(LINKS))?;
            if !is_standby {
                fs::write(pin.dir.join(STATES), states(&tree))?;
            }
            volumes.commit_snapshot(pin, about, generation, keep)
        };
        let pinned = commit().map_err(|source| failed(&name, source))?;
        if is_standby {
            volumes.reusable.add(pinned.about(), tree.into_index());
        }
        Ok(pinned)
    }
}

/// Returns the content of the file [`STATES`].
fn states(tree: &Tree) -> Vec<u8> {
    let mut states = Vec::new();
    for (path, inode, (seconds, nanoseconds)) in tree.states() {
        states.extend_from_slice(format!("{inode} {seconds} {nanoseconds} ").as_bytes());
        states.extend_from_slice(&path);
        states.push(0);
    }
    states
}
