//! Disk of a manager: durable data, and data that a crash removes.

use std::collections::BTreeMap;

use swarm_manager_codec::{SnapshotReader, SnapshotWriter};
use swarm_manager_core::store::{Store, View, records};
use swarm_manager_raft::SnapshotMeta;
use swarm_manager_raft::core::{Entry, HardState, Ready, Restored};

/// Snapshot in chunks of bytes.
#[derive(Debug, Clone, Default)]
pub struct Snapshot {
    pub meta: SnapshotMeta,
    /// Content in the encoding of the managers.
    pub chunks: Vec<Vec<u8>>,
}

impl Snapshot {
    /// Creates the snapshot of a view.
    pub fn of(meta: SnapshotMeta, view: &View) -> Snapshot {
        let (mut writer, mut objects) =
            (SnapshotWriter::default(), records(view).map(|r| r.object).peekable());
        let mut chunks = Vec::new();
        while chunks.is_empty() || objects.peek().is_some() {
            chunks.push(writer.chunk(view.version(), view.newest_time(), &mut objects));
        }
        Snapshot { meta, chunks }
    }
    /// Returns the store of the snapshot.
    pub fn store(&self) -> Store {
        let (mut reader, mut version, mut time, mut all) = Default::default();
        for chunk in &self.chunks {
            let read = SnapshotReader::chunk(&mut reader, chunk).expect("what was written can be read");
            (version, time) = (read.0, read.1);
            Vec::extend(&mut all, read.2);
        }
        if self.chunks.is_empty() { Store::default() } else { Store::restore(version, time, all) }
    }
}

/// Write that a [`Ready`] requires.
#[derive(Debug)]
pub struct Write {
    /// Number for [`swarm_manager_raft::Core::persisted`].
    pub number: u64,
    /// The write has entries, so it needs more space.
    pub grows: bool,
    /// The write counts only when it is durable.
    pub must_sync: bool,
    hard_state: Option<HardState>,
    entries: Vec<Entry>,
}

impl Write {
    /// Returns the write of `ready` without its snapshot.
    pub fn of(ready: &Ready) -> Write {
        Write {
            number: ready.number,
            grows: !ready.entries.is_empty(),
            must_sync: ready.must_sync,
            hard_state: ready.hard_state,
            entries: ready.entries.clone(),
        }
    }
}

/// Progress of an interrupted write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Torn {
    /// Nothing is on the disk.
    Nothing,
    /// The first part, the snapshot, is on the disk.
    First,
    /// All of it is on the disk.
    All,
}

/// Data that a manager wrote.
#[derive(Debug, Default)]
pub struct Disk {
    synced: HardState,
    /// Written but not synced: a power failure may remove it.
    written: HardState,
    entries: BTreeMap<u64, Entry>,
    /// Newest snapshot.
    pub snapshot: Snapshot,
    /// Writes fail because the disk is full.
    pub full: bool,
}

impl Disk {
    /// Creates the disk of a manager that starts from a snapshot.
    pub fn new(restored: Restored, snapshot: Snapshot) -> Disk {
        Disk { synced: restored.hard_state, written: restored.hard_state, snapshot, ..Disk::default() }
    }
    /// Makes a write durable, or only passes it to the kernel if that is enough.
    pub fn write(&mut self, write: &Write) {
        if let Some(hard_state) = write.hard_state {
            self.written = hard_state;
        }
        if let Some(first) = write.entries.first() {
            self.entries.split_off(&first.index);
            self.entries.extend(write.entries.iter().map(|e| (e.index, e.clone())));
        }
        if write.must_sync {
            self.synced = self.written;
        }
    }
    /// Replaces all data by a received snapshot and the write that came with it.
    pub fn install(&mut self, snapshot: Snapshot, write: &Write) {
        self.snapshot = snapshot;
        self.entries.clear();
        self.write(write);
        self.synced = self.written;
    }
    /// Stores a snapshot and removes the log up to `compacted`.
    pub fn snapshotted(&mut self, snapshot: Snapshot, compacted: u64) {
        self.snapshot = snapshot;
        self.entries = self.entries.split_off(&(compacted + 1));
    }
    /// The process died: unsynced data is lost.
    pub fn lose_unsynced(&mut self) {
        self.written = self.synced;
    }
    /// The process died while it installed a snapshot, before it confirmed it. The snapshot may be on the disk
    /// without its log.
    pub fn tear(&mut self, ready: &Ready, snapshot: Option<Snapshot>, torn: Torn) {
        match (torn, snapshot) {
            (Torn::Nothing, _) | (_, None) => {}
            (Torn::First, Some(snapshot)) => self.snapshot = snapshot,
            (Torn::All, Some(snapshot)) => self.install(snapshot, &Write::of(ready)),
        }
    }
    /// Removes the log, which is useless beside a newer snapshot.
    pub fn reset_log(&mut self) {
        self.entries.clear();
    }
    /// Returns the data that a starting manager finds.
    pub fn restored(&self) -> Restored {
        Restored {
            hard_state: self.written,
            snapshot: self.snapshot.meta.clone(),
            entries: self.entries.values().cloned().collect(),
        }
    }
}
