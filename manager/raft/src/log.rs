//! Entries and hard state on disk: a segmented, encrypted write-ahead log.
//!
//! Each [`Log::append`] writes one record with one `fdatasync`; the record is acknowledged when that has returned.
//! Entries replace all that have the same or a higher index, so a conflict needs no rewriting. Only data that was never
//! acknowledged may get lost: [`Log::open`] drops an incomplete last record. Any other record that does not verify is
//! damage: opening fails and returns its position.
//!
//! Only the process that created a file appends to it: [`Log::open`] rewrites the last file and then starts a new
//! segment.

#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod record;
mod recover;
mod segment;
#[cfg(test)]
mod tests;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use swarm_sys::file::sync_dir;

use crate::core::{Entry, HardState};
use crate::seal::DataKey;
use record::Record;
use segment::{Active, Closed};

/// Sizes of the log's files.
#[derive(Debug, Clone)]
pub struct LogOptions {
    /// Largest size of a segment in bytes; before it would be exceeded, a new one begins.
    pub segment_bytes: u64,
    /// Step in which the file is filled with zeros and synced ahead of use, in bytes.
    pub ahead_bytes: u64,
    /// Space that is always prepared ahead of use, in bytes: records still fit into it when the disk is full.
    pub reserve_bytes: u64,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self { segment_bytes: 16 << 20, ahead_bytes: 1 << 20, reserve_bytes: 2 << 20 }
    }
}

/// Reason why a log cannot be opened. Nothing was changed on disk.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Acknowledged data does not verify: the disk changed it, or the key is wrong.
    #[error("the raft log is damaged: {file} at offset {offset}: {what}")]
    Damaged {
        /// The damaged file.
        file: PathBuf,
        /// Position in the file, in bytes.
        offset: u64,
        /// Description of the damage.
        what: String,
    },
    /// The file system returned an error.
    #[error("the raft log cannot be opened: {path}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error.
        #[source]
        source: io::Error,
    },
}

/// Reason why data was not made durable. After any of these errors the log accepts no more data.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// The write failed, most likely for lack of space. Nothing of the record is acknowledged.
    #[error("the raft log cannot be written: {path}")]
    Write {
        /// The file.
        path: PathBuf,
        /// The error.
        #[source]
        source: io::Error,
    },
    /// The sync failed. The content on disk is unknown until the log is opened again, which rewrites it.
    #[error("the raft log cannot be synced: {path}")]
    Sync {
        /// The file.
        path: PathBuf,
        /// The error.
        #[source]
        source: io::Error,
    },
    /// An earlier append failed.
    #[error("the raft log failed earlier and accepts no more writes")]
    Failed,
}

/// Content of a log when it was opened.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Recovered {
    /// Newest hard state.
    pub hard_state: HardState,
    /// Entries, without gaps.
    pub entries: Vec<Entry>,
    /// Incomplete last record that was dropped, if there was one.
    pub dropped: Option<DroppedTail>,
}

/// An incomplete write that was never acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DroppedTail {
    /// The file.
    pub file: PathBuf,
    /// Position of its begin, in bytes.
    pub offset: u64,
}

/// The log of one manager. Blocking; owned by the driver's thread.
pub struct Log {
    dir: PathBuf,
    key: DataKey,
    options: LogOptions,
    closed: Vec<Closed>,
    active: Active,
    hard_state: HardState,
    /// Hard state of the last record.
    durable: HardState,
    /// True if the newest hard state is not on disk yet; only its commit index may differ.
    lazy: bool,
    failed: bool,
}

impl Log {
    /// Opens the log in `dir`, which is created if missing, and returns its content.
    pub fn open(dir: &Path, key: &DataKey, options: LogOptions) -> Result<(Self, Recovered), OpenError> {
        let io_at = |path: &Path| {
            let path = path.to_owned();
            move |source| OpenError::Io { path, source }
        };
        make_dir(dir).map_err(io_at(dir))?;
        let found = recover::read_all(dir, key)?;
        if let Some(path) = &found.empty {
            fs::remove_file(path).map_err(io_at(path))?;
        }
        if let Some((sequence, records)) = &found.last {
            let path = segment::path(dir, *sequence);
            match segment::rewrite(dir, key, *sequence, records) {
                Err(e) if is_full(&e) => {
                    let torn = found.recovered.dropped.as_ref().filter(|dropped| dropped.file == path);
                    segment::rewrite_in_place(&path, torn.map(|dropped| dropped.offset))
                }
                other => other,
            }
            .map_err(io_at(&path))?;
        }
        sync_dir(dir).map_err(io_at(dir))?;
        let sequence = found.next_sequence;
        let previous = found.closed.last().map_or(0, |c| c.records);
        let hard_state = found.recovered.hard_state;
        let path = segment::path(dir, sequence);
        let begin = Record::begin(previous, hard_state);
        let active = Active::create(dir, key, sequence, &options, &begin).map_err(io_at(&path))?;
        let log = Self {
            dir: dir.to_owned(),
            key: key.clone(),
            options,
            closed: found.closed,
            active,
            hard_state,
            durable: hard_state,
            lazy: false,
            failed: false,
        };
        Ok((log, found.recovered))
    }

    /// Makes a new hard state and entries durable before it returns.
    ///
    /// With `must_sync` false and no entries, nothing is written now: the hard state is written with the next record,
    /// or by [`Log::flush`].
    pub fn append(
        &mut self,
        hard_state: Option<HardState>,
        entries: &[Entry],
        must_sync: bool,
    ) -> Result<(), AppendError> {
        if self.failed {
            return Err(AppendError::Failed);
        }
        if let Some(hs) = hard_state {
            self.hard_state = hs;
            self.lazy = true;
        }
        if entries.is_empty() && !must_sync {
            return Ok(());
        }
        self.write(&Record { entries: entries.to_vec(), ..Record::state(self.hard_state) })
    }

    /// Removes all entries, because an installed snapshot replaces them. Durable on return.
    pub fn reset(&mut self, hard_state: HardState) -> Result<(), AppendError> {
        self.hard_state = hard_state;
        self.write(&Record { reset: true, ..Record::state(hard_state) })
    }

    /// Writes a hard state that [`Log::append`] has not written yet.
    pub fn flush(&mut self) -> Result<(), AppendError> {
        if self.lazy { self.write(&Record::state(self.hard_state)) } else { Ok(()) }
    }

    /// Deletes the segments that contain no entry after `index`.
    pub fn compact(&mut self, index: u64) -> io::Result<()> {
        let old = self.closed.iter().take_while(|c| c.max_index <= index).count();
        for closed in self.closed.drain(..old) {
            fs::remove_file(&closed.path)?;
        }
        if old > 0 { sync_dir(&self.dir) } else { Ok(()) }
    }

    /// The newest hard state.
    pub fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// Number of segments.
    pub fn segments(&self) -> usize {
        self.closed.len() + 1
    }

    fn write(&mut self, record: &Record) -> Result<(), AppendError> {
        if self.failed {
            return Err(AppendError::Failed);
        }
        // Stays set if the write fails: no later record may build on one that may be lost.
        self.failed = true;
        let plain = record.encode();
        // On a full disk there may be space left in this file, but not for a new one.
        if !self.active.has_room(plain.len(), self.options.segment_bytes) && !self.active.is_last(plain.len())
        {
            self.rotate()?;
        }
        self.active.append(&plain, record.max_index())?;
        self.durable = record.hard_state;
        self.failed = false;
        self.lazy = false;
        Ok(())
    }

    fn rotate(&mut self) -> Result<(), AppendError> {
        let closed = self.active.close()?;
        let sequence = closed.sequence + 1;
        // The newest commit index may refer to entries of the record that follows, which a crash can still lose.
        let begin = Record::begin(closed.records, self.durable);
        self.active = Active::create(&self.dir, &self.key, sequence, &self.options, &begin)
            .map_err(|source| AppendError::Write { path: segment::path(&self.dir, sequence), source })?;
        self.closed.push(closed);
        Ok(())
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Creates a directory and its missing parents. Their names are durable on return.
pub fn make_dir(dir: &Path) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    let above = dir.parent().filter(|p| !p.as_os_str().is_empty()).unwrap_or(Path::new("."));
    make_dir(above)?;
    match fs::create_dir(dir) {
        Err(e) if e.kind() != io::ErrorKind::AlreadyExists => Err(e),
        _ => sync_dir(above),
    }
}
