//! Copies single files into a snapshot. Nothing else changes the directories of the copies.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io;
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;

use nix::fcntl::{AtFlags, OFlag, OpenHow, ResolveFlag, openat, openat2, readlinkat};
use nix::sys::stat::{FchmodatFlags, Mode, SFlag, UtimensatFlags, fchmodat, fstatat, mknodat, utimensat};
use nix::sys::time::TimeSpec;
use nix::unistd::{Gid, Uid, fchownat, linkat, symlinkat};

use super::super::attributes::Attributes;
use super::super::extent::ExtentMap;
use crate::sys::{copy_nocow_flag, reflink, reflink_range};

/// Most bytes that are cloned in one call, during which programs cannot write to the file.
const PIECE: u64 = 16 << 20;

/// Work of a pass on regular files.
#[derive(Debug, Clone, Copy, Default)]
pub struct Work {
    /// Extents that were read to find the changes.
    pub extents: usize,
    /// Changed ranges and whole files that were cloned.
    pub ranges: usize,
    pub cloned_bytes: u64,
}

impl Work {
    /// True if so little was cloned that the pass has spent its time on the search, which the next one repeats.
    pub fn is_small(self) -> bool {
        self.ranges <= 200 && self.cloned_bytes <= PIECE
    }

    fn read_map(&mut self, file: &File) -> io::Result<ExtentMap> {
        let map = ExtentMap::of(file)?;
        self.extents += map.count();
        Ok(map)
    }

    fn add_clone(&mut self, bytes: u64) {
        self.ranges += 1;
        self.cloned_bytes = self.cloned_bytes.saturating_add(bytes);
    }
}

/// Gives the regular file `name` in `folder`, which is created if needed, the content and attributes of `file`. Returns its
/// inode number. `maps`: those of copies that were read in advance, by inode number; that of this one is taken out.
pub(super) fn clone_file(
    file: &File,
    meta: &Metadata,
    folder: &File,
    name: &OsStr,
    maps: &mut BTreeMap<u64, ExtentMap>,
    work: &mut Work,
) -> io::Result<u64> {
    let flags = OFlag::O_CREAT | OFlag::O_RDWR | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    let copy = File::from(openat(folder, name, flags, Mode::S_IRUSR | Mode::S_IWUSR)?);
    let before = copy.metadata()?;
    let known = maps.remove(&before.ino());
    if before.len() == 0 && meta.len() <= PIECE {
        work.add_clone(meta.len());
        clone_whole(file, &copy)?;
    } else {
        let old = known.map_or_else(|| work.read_map(&copy), Ok)?;
        if before.len() != meta.len() {
            copy.set_len(meta.len())?;
        }
        match clone_changes(file, meta, &copy, &old, work) {
            // The file has become shorter meanwhile, a range does not consist of whole blocks, or see `clone_whole`.
            Err(e) if e.raw_os_error() == Some(libc::EINVAL) => {
                copy.set_len(0)?;
                work.add_clone(meta.len());
                clone_whole(file, &copy)?;
            }
            other => other?,
        }
    }
    Attributes::of(meta).with_extended(file)?.replace(&copy)?;
    Ok(before.ino())
}

/// Clones the ranges in which `file` differs from `copy`, whose extents were `old`.
fn clone_changes(
    file: &File,
    meta: &Metadata,
    copy: &File,
    old: &ExtentMap,
    work: &mut Work,
) -> io::Result<()> {
    // A write sets the ctime when it begins. Any clone waits for the writes in progress, and reading the extents does not.
    let first_block = if meta.len() > meta.blksize() { meta.blksize() } else { 0 };
    reflink_range(file.as_fd(), copy.as_fd(), 0, first_block)?;
    let ranges = work.read_map(file)?.changed_since(old);
    for range in &ranges {
        work.add_clone(range.end - range.start);
    }
    clone_ranges(file, copy, &ranges, meta.len())
}

/// Clones all of `file` into the empty `copy`.
fn clone_whole(file: &File, copy: &File) -> io::Result<()> {
    match reflink(file.as_fd(), copy.as_fd()) {
        // Btrfs shares no blocks between a file with `chattr +C` and one without.
        Err(e) if e.raw_os_error() == Some(libc::EINVAL) => {
            copy_nocow_flag(file.as_fd(), copy.as_fd())?;
            reflink(file.as_fd(), copy.as_fd())
        }
        other => other,
    }
}

/// Clones sorted ranges of `file` into `copy`. Both have `size` bytes, unless a program changes that meanwhile.
fn clone_ranges(file: &File, copy: &File, ranges: &[Range<u64>], size: u64) -> io::Result<()> {
    for range in ranges {
        let mut at = range.start;
        while at < range.end {
            let end = range.end.min(at + PIECE);
            if end >= size {
                // The last block need not be full.
                return reflink_range(file.as_fd(), copy.as_fd(), at, 0);
            }
            reflink_range(file.as_fd(), copy.as_fd(), at, end - at)?;
            at = end;
        }
    }
    Ok(())
}

/// Creates the copy of a symbolic link, FIFO or device. Returns its inode number.
pub(super) fn make_special(found: &File, meta: &Metadata, folder: &File, name: &OsStr) -> io::Result<u64> {
    let attributes = Attributes::of(meta);
    if meta.is_symlink() {
        symlinkat(readlinkat(found, "")?.as_os_str(), folder, name)?;
    } else {
        mknodat(
            folder,
            name,
            SFlag::from_bits_truncate(meta.mode() & libc::S_IFMT),
            Mode::empty(),
            meta.rdev(),
        )?;
    }
    let (uid, gid) = (Uid::from_raw(attributes.uid), Gid::from_raw(attributes.gid));
    fchownat(folder, name, Some(uid), Some(gid), AtFlags::AT_SYMLINK_NOFOLLOW)?;
    if !meta.is_symlink() {
        fchmodat(folder, name, Mode::from_bits_truncate(attributes.mode), FchmodatFlags::FollowSymlink)?;
    }
    utimensat(folder, name, &TimeSpec::UTIME_OMIT, &attributes.modified(), UtimensatFlags::NoFollowSymlink)?;
    Ok(fstatat(folder, name, AtFlags::AT_SYMLINK_NOFOLLOW)?.st_ino)
}

/// Creates a hard link to the file at the path `first` below `root`.
pub(super) fn link(root: &File, first: &[u8], folder: &File, name: &OsStr) -> io::Result<()> {
    let (parent, target) = parent_of(root, first)?;
    Ok(linkat(&parent, target, folder, name, AtFlags::empty())?)
}

/// Opens the directory of a path below `root`, without following links, and returns it with the last name.
pub(super) fn parent_of<'a>(root: &File, path: &'a [u8]) -> io::Result<(File, &'a [u8])> {
    let (parent, name) = match path.iter().rposition(|byte| *byte == b'/') {
        Some(slash) => (&path[..slash], &path[slash + 1..]),
        None => (&b"."[..], path),
    };
    let how = OpenHow::new()
        .flags(OFlag::O_PATH | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_BENEATH | ResolveFlag::RESOLVE_NO_SYMLINKS);
    Ok((openat2(root, parent, how)?.into(), name))
}
