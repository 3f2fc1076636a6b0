//! [`Outgoing`]: reads a volume for another node, in passes.
//!
//! With reflinks each pass reads a snapshot, and finds the changes by the blocks that it shares with the one before. The last
//! one, for which the tasks are stopped, compares the volume itself: a clone takes time for each extent. Without reflinks,
//! changed files are read and compared with digests ([`Sent`]).

use std::io::{self, BufWriter, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use swarm_sys::walk::{Walk, size};
use swarm_types::volume::snapshot::SnapshotKind;
use swarm_worker_executor::volume::{ReadSnapshots, VolumeContent, VolumeStart};

use super::base::Base;
use super::delta::Delta;
use super::extent::changed_ranges;
use super::pack::{PIECE, pack_against};
use super::sent::Sent;
use super::snapshot::Pinned;
use super::{Reason, VolumeError, Volumes, disk};

/// A volume that is being read. Its methods block.
pub struct Outgoing {
    volumes: Volumes,
    name: String,
    is_begun: bool,
    /// True if the leader has named a base that is used: such a receiver accepts renamed files.
    finds_renamed: bool,
    /// True if the blocks of the volume can be compared with those of a snapshot. Btrfs gives each subvolume another device.
    is_comparable: bool,
    /// Snapshot that this pass reads; none: the volume itself.
    current: Option<Pinned>,
    /// Snapshot that the receiver has.
    base: Option<Pinned>,
    /// Entries in which `current` differs from `base`, if this pass sends only those.
    delta: Option<Delta>,
    /// Files that the receiver has, once a pass was read without snapshots.
    sent: Option<Sent>,
}

impl Outgoing {
    pub fn new(volumes: Volumes, name: String) -> Outgoing {
        Outgoing {
            volumes,
            name,
            is_begun: false,
            finds_renamed: false,
            is_comparable: false,
            current: None,
            base: None,
            delta: None,
            sent: None,
        }
    }

    /// Begins a pass, and completes its description. Returns none if the snapshot to read does not exist. `in_use` false:
    /// the caller keeps containers from writing to the volume until the pass is read.
    ///
    /// # Errors
    /// If the snapshots cannot be read.
    pub fn begin(
        &mut self,
        mut start: VolumeStart,
        wanted: ReadSnapshots,
        in_use: bool,
    ) -> Result<Option<VolumeStart>, VolumeError> {
        self.current = match wanted.snapshot {
            None if !in_use && self.is_comparable => None,
            None => self.take_snapshot(),
            Some(id) => {
                let Some(pinned) = self.volumes.pin_snapshot(&self.name, &id)? else { return Ok(None) };
                start.snapshot = Some(pinned.about().clone());
                Some(pinned)
            }
        };
        if std::mem::replace(&mut self.is_begun, true) {
            return Ok(Some(start));
        }
        self.is_comparable = wanted.snapshot.is_none()
            && self.current.is_some()
            && is_on_device_of(&self.volumes.data(&self.name), &self.data());
        if let Some(id) = wanted.base.filter(|_| self.current.is_some()) {
            self.base = self.volumes.pin_snapshot(&self.name, &id)?;
        }
        start.base = self.base.as_ref().map(|base| base.about().id);
        self.finds_renamed = start.base.is_some();
        let snapshots = self.base.as_ref().zip(self.current.as_ref()).filter(|_| wanted.accepts_delta);
        self.delta = snapshots.and_then(|(base, current)| self.volumes.delta(base, current));
        start.is_delta = self.delta.is_some();
        if start.base.is_none() {
            start.size_bytes = size(&self.data());
        }
        Ok(Some(start))
    }

    /// Takes a snapshot that is removed with its pin. A volume that can have none is still copied, only slower.
    fn take_snapshot(&self) -> Option<Pinned> {
        let (volumes, name) = (&self.volumes, self.name.as_str());
        if self.sent.is_some() || !volumes.has_reflinks(name) {
            return None;
        }
        let id = volumes.new_snapshot_id();
        let taken = volumes.take_snapshot(name, id, SnapshotKind::Base, volumes.clock.wall());
        match taken.and_then(|pinned| volumes.delete_snapshot(name, &id, Reason::Temporary).map(|()| pinned))
        {
            Ok(pinned) => Some(pinned),
            Err(e) => {
                let error = swarm_sys::error::chain(&e);
                tracing::warn!(volume.name = name, error, "a volume is copied without a snapshot");
                None
            }
        }
    }

    fn data(&self) -> PathBuf {
        self.current.as_ref().map_or_else(|| self.volumes.data(&self.name), |pinned| pinned.data().to_owned())
    }

    /// Writes the archive of the pass that was begun. `threads`: most threads that compare a file with its digests.
    ///
    /// # Errors
    /// If the data cannot be read, or `out` cannot be written.
    pub fn read(&mut self, out: impl Write, threads: usize) -> Result<VolumeContent, VolumeError> {
        if self.current.is_none() && self.base.is_none() {
            return self.volumes.read_all(&self.name, out, Some(self.sent.get_or_insert_default()), threads);
        }
        let data = self.data();
        // The volume itself is no base, as it changes: after a pass without a snapshot, all is sent again.
        let former = std::mem::replace(&mut self.base, self.current.take());
        let delta = self.delta.take();
        let read = || -> io::Result<VolumeContent> {
            let mut out = BufWriter::with_capacity(PIECE, out);
            if let Some((delta, base)) = delta.zip(former.as_ref()) {
                return delta.write(base.data(), &data, &mut out);
            }
            let base =
                former.as_ref().map(|base| Base::open(base.data(), changed_ranges, self.finds_renamed));
            pack_against(&data, &mut out, base.transpose()?)
        };
        read().map_err(|source| disk("read", &self.name, source))
    }
}

/// True if all files below `dir` have the device number of `other`.
fn is_on_device_of(dir: &Path, other: &Path) -> bool {
    let mut entries = Walk::new(dir).into_iter().flatten().flatten();
    other.metadata().is_ok_and(|other| entries.all(|entry| entry.about.dev() == other.dev()))
}
