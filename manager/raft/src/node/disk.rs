//! Opens a manager's directory: its lock, its raft id, its newest snapshot, its log.
//!
//! ```text
//! DIR/lock  DIR/id  DIR/log/*.log  DIR/snapshots/*.snap
//! ```

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

use swarm_sys::file::{self, Durability};

use super::{RestoreError, Settings, StateMachine};
use crate::core::{self, Core, Restored};
use crate::log::{AppendError, Log, OpenError, make_dir};
use crate::members::Members;
use crate::seal::DataKey;
use crate::snapshot::{SnapshotError, Snapshots};

/// Reason why a manager does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The file system returned an error.
    #[error("the raft directory cannot be used: {path}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error.
        #[source]
        source: io::Error,
    },
    /// Another process uses the directory.
    #[error("the raft directory {0} is in use by another process")]
    InUse(PathBuf),
    /// The directory belongs to another member.
    #[error("the raft directory belongs to manager {stored}, not {asked}")]
    OtherId {
        /// Raft id to which the directory belongs.
        stored: u64,
        /// Raft id of the manager that is to start.
        asked: u64,
    },
    /// The log cannot be opened.
    #[error(transparent)]
    Log(#[from] OpenError),
    /// The log cannot be written.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// The snapshot cannot be read or written.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The state machine cannot load its snapshot.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// Log and snapshot do not fit together.
    #[error(transparent)]
    Core(#[from] core::StartError),
}

/// The open directory of a manager.
pub(super) struct Disk {
    pub(super) log: Log,
    pub(super) snapshots: Snapshots,
    /// Lock of the directory, held as long as it is used.
    pub(super) lock: File,
}

/// Opens the directory, or creates it, and restores the state machine.
pub(super) fn open(
    settings: &Settings,
    dir: &Path,
    key: &DataKey,
    machine: &mut dyn StateMachine,
) -> Result<(Disk, Core), StartError> {
    make_dir(dir).map_err(io_at(dir))?;
    let lock = lock(&dir.join("lock"))?;
    claim_id(dir, settings.core.id)?;
    let snapshots = Snapshots::open(&dir.join("snapshots"), key)?;
    found_cluster(settings, &snapshots, machine)?;
    let (mut log, recovered) = Log::open(&dir.join("log"), key, settings.log.clone())?;
    if let Some(dropped) = &recovered.dropped {
        tracing::warn!(
            raft.file = %dropped.file.display(),
            raft.offset = dropped.offset,
            "unfinished last write of the raft log was dropped"
        );
    }
    let mut restored =
        Restored { hard_state: recovered.hard_state, entries: recovered.entries, ..Restored::default() };
    if let Some(mut reader) = snapshots.newest()? {
        machine.restore(&mut reader)?;
        // The end of the snapshot must verify too, even if the state machine did not read up to it.
        io::copy(&mut reader, &mut io::sink()).map_err(|e| RestoreError(e.to_string()))?;
        restored.snapshot = reader.meta().clone();
    }
    if restored.log_is_superseded() {
        log.reset(restored.hard_state)?;
        restored.entries.clear();
    }
    if settings.alone {
        let added = restored.force_new_cluster(settings.core.id)?;
        log.append(Some(restored.hard_state), &added, true)?;
    }
    let core = Core::new(settings.core.clone(), restored)?;
    Ok((Disk { log, snapshots, lock }, core))
}

/// Writes the first snapshot of a new cluster, unless there is one already.
fn found_cluster(
    settings: &Settings,
    snapshots: &Snapshots,
    machine: &mut dyn StateMachine,
) -> Result<(), StartError> {
    let Some(founder) = &settings.founder else { return Ok(()) };
    if snapshots.newest()?.is_some() {
        return Ok(());
    }
    let members = Members::founder(founder.node_id, founder.address.clone());
    let first = Core::bootstrap_at(members, founder.begins_at);
    let mut writer = snapshots.create(&first.snapshot)?;
    machine.snapshot().write_to(&mut writer).map_err(RestoreError::from)?;
    snapshots.install(writer.finish()?)?;
    Ok(())
}

fn io_at(path: &Path) -> impl FnOnce(io::Error) -> StartError + use<> {
    let path = path.to_owned();
    move |source| StartError::Io { path, source }
}

fn lock(path: &Path) -> Result<File, StartError> {
    let file = OpenOptions::new().write(true).create(true).truncate(false).open(path).map_err(io_at(path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(fs::TryLockError::WouldBlock) => Err(StartError::InUse(path.to_owned())),
        Err(fs::TryLockError::Error(source)) => Err(io_at(path)(source)),
    }
}

/// Returns the raft id to which a directory belongs.
pub(super) fn stored_id(dir: &Path) -> Result<Option<u64>, StartError> {
    let path = dir.join("id");
    match fs::read_to_string(&path) {
        Ok(text) => text.trim().parse().map(Some).map_err(|_| {
            let source = io::Error::new(io::ErrorKind::InvalidData, "it contains no raft ID");
            StartError::Io { path, source }
        }),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(StartError::Io { path, source }),
    }
}

fn claim_id(dir: &Path, id: u64) -> Result<(), StartError> {
    match stored_id(dir)? {
        Some(stored) if stored == id => return Ok(()),
        Some(stored) => return Err(StartError::OtherId { stored, asked: id }),
        None => {}
    }
    let path = dir.join("id");
    file::replace(&path, format!("{id}\n").as_bytes(), Durability::Committed).map_err(io_at(&path))
}
