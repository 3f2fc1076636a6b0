//! [`Sent`]: the files of a volume as another node has them, so that a later pass sends only what has changed.
//!
//! A file with the same inode, size and times is not read again. Of the others, only the blocks with other digests are sent.

use std::collections::BTreeMap;
use std::fs::{File, Metadata};
use std::io;
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::panic::resume_unwind;
use std::thread;

use ring::digest::SHA256;

use super::entry::Segment;
use super::pack::{PIECE, read_at};
use crate::sys::write_back;

/// Size in bytes of the parts in which a file is compared. Databases change single pages of 8 or 16 KiB.
const BLOCK: usize = 8 << 10;
/// The same for further files of a large volume, whose digests would take much memory.
const LARGE_BLOCK: usize = PIECE;
/// Number of digests from which blocks are large: 128 MiB of them, for 64 GiB of data.
const MANY_BLOCKS: usize = 8 << 20;
/// Size in bytes of the least part of a file for which a thread is started.
const SHARE: u64 = 16 << 20;
/// Age in milliseconds from which a change cannot have the same time as one that follows. Clocks of file systems have
/// steps of some milliseconds, and a write changes the time shortly before the data.
const SETTLED_MS: i64 = 3000;

/// First half of a block's SHA-256 digest.
type BlockDigest = [u8; 16];

/// Files that were sent, by path.
#[derive(Default)]
pub struct Sent {
    /// Files of the pass before that were not found yet in this one.
    former: BTreeMap<Vec<u8>, SentFile>,
    files: BTreeMap<Vec<u8>, SentFile>,
    began_ms: i64,
    /// Most threads that compare a file.
    threads: usize,
    /// Number of digests of this pass.
    blocks: usize,
}

/// A file as it was sent.
pub(super) struct SentFile {
    /// None: the file can change without other properties, so its content must be compared.
    state: Option<State>,
    /// Size in bytes of the blocks.
    block: usize,
    /// Empty for a file with holes.
    blocks: Vec<BlockDigest>,
}

/// Properties that change with each write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct State {
    device: u64,
    inode: u64,
    size: u64,
    modified: (i64, i64),
    changed: (i64, i64),
}

impl State {
    fn of(meta: &Metadata) -> State {
        State {
            device: meta.dev(),
            inode: meta.ino(),
            size: meta.len(),
            modified: (meta.mtime(), meta.mtime_nsec()),
            changed: (meta.ctime(), meta.ctime_nsec()),
        }
    }
}

impl Sent {
    /// Begins a pass. `now_ms`: wall time in milliseconds since 1970. `threads`: most threads that compare a file.
    pub(crate) fn begin(&mut self, now_ms: u64, threads: usize) {
        self.former = std::mem::take(&mut self.files);
        self.began_ms = i64::try_from(now_ms).unwrap_or(i64::MAX);
        (self.threads, self.blocks) = (threads, 0);
    }

    pub(super) fn threads(&self) -> usize {
        self.threads
    }

    /// True if the receiver has the file as it is.
    pub(super) fn has(&mut self, path: &[u8], meta: &Metadata) -> bool {
        let is_same = self.former.get(path).is_some_and(|file| file.state == Some(State::of(meta)));
        if is_same && let Some((path, file)) = self.former.remove_entry(path) {
            self.close(path, file);
        }
        is_same
    }

    /// Returns the record of a file that is about to be read; none if its content is not known. `meta` was read before.
    pub(super) fn open(&mut self, path: &[u8], file: &File, meta: &Metadata) -> SentFile {
        let changed_ms = meta.ctime().saturating_mul(1000);
        let is_settled = changed_ms < self.began_ms.saturating_sub(SETTLED_MS);
        // Must come before the file is read: a page that is already marked as changed can change again unnoticed.
        let is_settled = is_settled && write_back(file.as_fd()).is_ok();
        let state = is_settled.then(|| State::of(meta));
        match self.former.remove(path) {
            Some(known) => SentFile { state, ..known },
            None => SentFile { state, ..SentFile::new(self.blocks >= MANY_BLOCKS) },
        }
    }

    pub(super) fn close(&mut self, path: Vec<u8>, file: SentFile) {
        self.blocks += file.blocks.len();
        self.files.insert(path, file);
    }
}

impl SentFile {
    /// Returns the record of a file that was not sent yet.
    fn new(is_large: bool) -> SentFile {
        SentFile { state: None, block: if is_large { LARGE_BLOCK } else { BLOCK }, blocks: Vec::new() }
    }

    /// Returns the parts of a file without holes that the receiver lacks; none if it has no earlier version.
    pub(super) fn changes(&self, file: &File, size: u64, threads: usize) -> io::Result<Option<Vec<Segment>>> {
        if self.blocks.is_empty() {
            return Ok(None);
        }
        let most = usize::try_from(size / SHARE).unwrap_or(usize::MAX);
        let share = size.div_ceil(threads.min(most).max(1) as u64).next_multiple_of(PIECE as u64).max(1);
        let starts = (0..size).step_by(usize::try_from(share).unwrap_or(usize::MAX));
        let mut parts: Vec<_> = starts.map(|start| start..(start + share).min(size)).collect();
        // This thread compares the last one.
        let last = parts.pop().unwrap_or_default();
        let found = thread::scope(|scope| {
            let compare = |part| scope.spawn(move || self.changes_in(file, part));
            let others = parts.into_iter().map(compare).collect::<Vec<_>>();
            let last = self.changes_in(file, last);
            let found =
                others.into_iter().map(|thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic)));
            found.chain([last]).collect::<io::Result<Vec<_>>>()
        })?;
        let mut changes = Vec::new();
        found.into_iter().flatten().for_each(|change| add(&mut changes, change));
        Ok(Some(changes))
    }

    /// Compares a part of a file that begins with a block.
    fn changes_in(&self, file: &File, part: Range<u64>) -> io::Result<Vec<Segment>> {
        let first = usize::try_from(part.start / self.block as u64).unwrap_or(usize::MAX);
        let mut known = self.blocks.iter().skip(first);
        let (mut changes, mut buffer, mut offset) = (Vec::new(), vec![0; PIECE], part.start);
        while offset < part.end {
            let length = usize::try_from(part.end - offset).unwrap_or(PIECE).min(PIECE);
            let piece = &mut buffer[..length];
            let read = read_at(file, piece, offset)?;
            piece[read..].fill(0);
            for block in piece.chunks(self.block) {
                let length = block.len() as u64;
                if known.next() != Some(&digest(block)) {
                    add(&mut changes, Segment { offset, length });
                }
                offset += length;
            }
        }
        Ok(changes)
    }

    /// Prepares the record for a file of this size. `has_holes`: its content will not be compared.
    pub(super) fn resize(&mut self, size: u64, has_holes: bool) {
        let blocks = if has_holes { 0 } else { size.div_ceil(self.block as u64) };
        self.blocks.resize(usize::try_from(blocks).unwrap_or(0), BlockDigest::default());
    }

    /// Records data that is sent. `offset` is a multiple of the size of a block.
    pub(super) fn add(&mut self, offset: u64, data: &[u8]) {
        let first = usize::try_from(offset / self.block as u64).unwrap_or(usize::MAX);
        for (known, block) in self.blocks.iter_mut().skip(first).zip(data.chunks(self.block)) {
            *known = digest(block);
        }
    }
}

/// Adds a part after the others, or to the last one if it continues it.
fn add(parts: &mut Vec<Segment>, next: Segment) {
    match parts.last_mut() {
        Some(last) if last.offset + last.length == next.offset => last.length += next.length,
        _ => parts.push(next),
    }
}

/// Tasks are stopped while this runs. Without the SHA instructions, `ring` is much faster than `sha2`.
fn digest(block: &[u8]) -> BlockDigest {
    let mut half = BlockDigest::default();
    half.copy_from_slice(&ring::digest::digest(&SHA256, block).as_ref()[..16]);
    half
}
