//! [`Taking`]: a snapshot that is being taken, in passes. Dropping it removes its files.

use std::fs;
use std::io;
use std::time::{Duration, Instant};

use swarm_types::container_volume::DATA_DIR;
use swarm_types::id::SnapshotId;
use swarm_types::time::Timestamp;
use swarm_types::volume_snapshot::{SnapshotKind, VolumeSnapshot};
use swarm_worker_core::pool::standby_bases_to_remove;

use super::super::{VolumeError, Volumes, disk, pool};
use super::inode::Work;
use super::pin::Pin;
use super::tree::Tree;
use super::{Pinned, STATES, check_name};

/// Directory for [`Tree::prepare`], beside the files of the snapshot.
const LINKS: &str = "links";

/// A snapshot that is not complete.
pub(crate) struct Taking {
    volumes: Volumes,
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

    /// Begins a snapshot, which has no files before its first pass.
    pub(crate) fn begin_snapshot(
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
            let exists = || io::Error::other(format!("it has a snapshot {} already", id.short()));
            let pin = self.create_snapshot_dir(name, &id)?.ok_or_else(exists)?;
            let data = pin.dir.join(DATA_DIR);
            fs::create_dir(&data)?;
            let about =
                VolumeSnapshot { id, volume: name.to_owned(), kind, taken_at, ..VolumeSnapshot::default() };
            Ok(Taking { volumes: self.clone(), pin, tree: Tree::new(data), about, generation })
        };
        begin().map_err(|source| failed(name, source))
    }

    /// Frees the blocks that earlier snapshots for the standby copy keep on a full file system.
    fn remove_standby_bases(&self, name: &str, now: Timestamp) -> io::Result<()> {
        let space = pool::space(&self.data(name))?;
        if !space.is_full() {
            return Ok(());
        }
        let mut snapshots = self.unpinned_snapshots()?;
        snapshots.retain(|snapshot| snapshot.volume == name);
        standby_bases_to_remove(&snapshots, now)
            .try_for_each(|base| self.remove_snapshot(name, &base.id).map_err(io::Error::other))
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
    pub(crate) fn name(&self) -> &str {
        &self.about.volume
    }

    /// Clones what has changed since the pass before. Fails if that is not done at `until`. After an error, this is useless.
    pub(crate) fn pass(&mut self, until: Option<Instant>) -> Result<(), VolumeError> {
        let name = &self.about.volume;
        let passed = self.tree.pass(&self.volumes.data(name), self.volumes.clock.wall(), until);
        passed.map_err(|source| failed(name, source))
    }

    /// Does the part of the next pass that needs no freeze.
    pub(crate) fn prepare(&mut self) -> Result<(), VolumeError> {
        let name = &self.about.volume;
        let prepared = self.tree.prepare(&self.volumes.data(name), &self.pin.dir.join(LINKS));
        prepared.map_err(|source| failed(name, source))
    }

    /// Returns the work of the last pass.
    pub(crate) fn work(&self) -> Work {
        self.tree.work()
    }

    /// Writes the snapshot to the disk, with the files of the last pass. `keep` zero: it stays for the time of its kind.
    pub(crate) fn finish(self, keep: Duration) -> Result<Pinned, VolumeError> {
        let Taking { volumes, pin, tree, mut about, generation } = self;
        let (name, mut states) = (about.volume.clone(), Vec::new());
        for (path, inode, (seconds, nanoseconds)) in tree.states() {
            states.extend_from_slice(format!("{inode} {seconds} {nanoseconds} ").as_bytes());
            states.extend_from_slice(path);
            states.push(0);
        }
        about.size_bytes = tree.size_bytes;
        swarm_sys::tree::remove_if_exists(&pin.dir.join(LINKS)).map_err(|source| failed(&name, source))?;
        fs::write(pin.dir.join(STATES), states).map_err(|source| failed(&name, source))?;
        volumes.commit_snapshot(pin, about, generation, keep).map_err(|source| failed(&name, source))
    }
}
