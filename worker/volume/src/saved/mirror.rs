//! [`Mirror`]: a copy of a large file that is in use, on the same disk, for file systems without reflinks. It is made while the
//! containers run. While they are frozen, the file is read once, and only blocks with other hashes are written.

use std::fs::{File, Metadata};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::panic::resume_unwind;
use std::path::Path;
use std::thread;

use nix::errno::Errno;
use nix::sys::resource::{Resource, getrlimit};
use nix::sys::statvfs::fstatvfs;
use swarm_types::hash::sip;

use super::super::pack::read_at;
use super::process::reserve;
use super::source::SETTLED_MS;
use crate::sys::write_back;

/// Size in bytes of the parts in which a file is compared.
const BLOCK: usize = 64 << 10;

/// Receives the number of bytes that were read since the last call.
pub(super) type Report = dyn Fn(u64) + Send + Sync;

/// Inode, size and times of a file, one of which changes with each write.
pub(super) type State = (u64, u64, [i64; 4]);

pub(super) fn state(about: &Metadata) -> State {
    (about.ino(), about.len(), [about.mtime(), about.mtime_nsec(), about.ctime(), about.ctime_nsec()])
}

/// Creates a file without a name, which goes when the process ends, however it ends.
pub(super) fn create(dir: &Path) -> io::Result<File> {
    let file = tempfile::tempfile_in(dir)?;
    // The other half is for the files of the volume, and for the repository.
    let (limit, _) = getrlimit(Resource::RLIMIT_NOFILE)?;
    if u64::from(file.as_raw_fd().cast_unsigned()) > limit / 2 {
        return Err(Errno::EMFILE.into());
    }
    check_room(&file, 0)?;
    Ok(file)
}

/// Fails if so many more bytes in a file would leave too little of its disk to the containers.
pub(super) fn check_room(file: &File, bytes: u64) -> io::Result<()> {
    let disk = fstatvfs(file)?;
    let block = disk.fragment_size();
    let (free, needed) = (disk.blocks_available() * block, reserve(disk.blocks() * block) + bytes);
    if free >= needed {
        return Ok(());
    }
    let text = format!("{} MiB are free, and {} MiB are needed", free >> 20, needed >> 20);
    Err(io::Error::new(io::ErrorKind::StorageFull, text))
}

pub(super) struct Mirror {
    copy: File,
    /// Hashes of the blocks of the copy; none: the block was never written.
    hashes: Vec<Option<u64>>,
    /// Random, so that no content can be chosen to have the hash of another.
    key: RandomState,
    /// State of the file when it was copied; none: it can change without getting another.
    state: Option<State>,
}

impl Mirror {
    /// Returns an empty mirror, if the disk of `dir` has room for a file.
    pub(super) fn new(dir: &Path, about: &Metadata) -> io::Result<Mirror> {
        let copy = create(dir)?;
        check_room(&copy, about.blocks().saturating_mul(512))?;
        Ok(Mirror { copy, hashes: Vec::new(), key: RandomState::new(), state: None })
    }

    /// Copies a file that may change meanwhile. `now_ms`: wall time, not later than this call.
    pub(super) fn fill(&mut self, file: &File, now_ms: i64, report: &Report) -> io::Result<()> {
        let about = file.metadata()?;
        let is_old = about.ctime().saturating_mul(1000) < now_ms - SETTLED_MS;
        // Must come before the file is read, as in `sent.rs`.
        let is_settled = is_old && write_back(file.as_fd()).is_ok();
        self.update(file, 1, report)?;
        self.state = is_settled.then(|| state(&about));
        // The disk is to be idle when the containers are frozen.
        write_back(self.copy.as_fd())
    }

    /// Makes the copy equal to a file, and returns the number of bytes that were written.
    pub(super) fn update(&mut self, file: &File, threads: usize, report: &Report) -> io::Result<u64> {
        let about = file.metadata()?;
        if self.state.take() == Some(state(&about)) {
            return Ok(0);
        }
        let blocks = usize::try_from(about.len().div_ceil(BLOCK as u64)).map_err(io::Error::other)?;
        self.hashes.resize(blocks, None);
        self.copy.set_len(about.len())?;
        let share = blocks.div_ceil(threads).max(1);
        let pair = &Pair { file, copy: &self.copy, size: about.len(), key: &self.key, report };
        let parts = self.hashes.chunks_mut(share).enumerate();
        thread::scope(|scope| {
            let running: Vec<_> =
                parts.map(|(at, hashes)| scope.spawn(move || pair.update(at * share, hashes))).collect();
            running.into_iter().map(|part| part.join().unwrap_or_else(|panic| resume_unwind(panic))).sum()
        })
    }

    pub(super) fn into_file(self) -> File {
        self.copy
    }
}

/// A file and its copy.
struct Pair<'a> {
    file: &'a File,
    copy: &'a File,
    size: u64,
    key: &'a RandomState,
    report: &'a Report,
}

impl Pair<'_> {
    /// Updates the blocks from number `first` on, and returns the number of bytes that were written.
    fn update(&self, first: usize, hashes: &mut [Option<u64>]) -> io::Result<u64> {
        let (mut buffer, zeros) = (vec![0_u8; BLOCK], vec![0_u8; BLOCK]);
        let (mut offset, mut written) = (first as u64 * BLOCK as u64, 0);
        for known in hashes {
            let length = usize::try_from(self.size - offset).unwrap_or(BLOCK).min(BLOCK);
            let block = &mut buffer[..length];
            let read = read_at(self.file, block, offset)?;
            block[read..].fill(0);
            let stays_hole = known.is_none() && block[..] == zeros[..length];
            let hash = (!stays_hole).then(|| sip(self.key.build_hasher(), block));
            if hash != *known {
                check_room(self.copy, length as u64)?;
                self.copy.write_all_at(block, offset)?;
                *known = hash;
                written += length as u64;
            }
            (self.report)(length as u64);
            offset += length as u64;
        }
        Ok(written)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: u64 = BLOCK as u64;

    fn content(file: &File) -> Vec<u8> {
        let mut data = vec![0; usize::try_from(file.metadata().unwrap().len()).unwrap()];
        file.read_exact_at(&mut data, 0).unwrap();
        data
    }

    #[test]
    fn only_changed_blocks_are_written() {
        let dir = tempfile::tempdir().unwrap();
        let file = create(dir.path()).unwrap();
        file.write_all_at(&vec![7; 10 * BLOCK + 5], 0).unwrap();
        let mut mirror = Mirror::new(dir.path(), &file.metadata().unwrap()).unwrap();
        mirror.fill(&file, 0, &|_| {}).unwrap();
        let mut written = || {
            let written = mirror.update(&file, 3, &|_| {}).unwrap();
            assert!(content(&mirror.copy) == content(&file));
            written
        };
        assert_eq!(written(), 0);
        file.write_all_at(b"row", 9 * SIZE + 1).unwrap();
        assert_eq!(written(), SIZE);
        file.write_all_at(&vec![0; BLOCK], SIZE).unwrap();
        assert_eq!(written(), SIZE, "zeros replace data");
        file.set_len(2 * SIZE + 9).unwrap();
        assert_eq!(written(), 9);
        file.write_all_at(b"end", 20 * SIZE).unwrap();
        assert_eq!(written(), SIZE + 3, "the former last block and the new one, not the hole");
        file.set_len(0).unwrap();
        assert_eq!(written(), 0);
    }

    #[test]
    fn a_part_of_the_disk_stays_free() {
        let dir = tempfile::tempdir().unwrap();
        let full = check_room(&create(dir.path()).unwrap(), u64::MAX / 2).unwrap_err();
        assert_eq!(full.kind(), io::ErrorKind::StorageFull);
    }
}
