//! [`Index`]: inode number and ctime that each entry of a tree had in its source, by which changes are found.
//!
//! Every change of content, attributes or links sets the ctime, whoever makes it. A write to a mapped page sets it only if the page is
//! clean, and a clone leaves all pages clean. A ctime that was recent at the clone proves nothing: the next change may get the same.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use nix::fcntl::AtFlags;
use nix::sys::stat::{FileStat, fstatat};

use super::super::delta::Delta;
use super::super::pack::below;
use super::inode::parent_of;

/// Device and inode number.
pub(super) type FileId = (u64, u64);
/// Entries of a directory, sorted by name.
pub(super) type Listing = Vec<(OsString, Entry)>;

/// All entries of a tree.
#[derive(Clone, Default)]
pub(super) struct Index {
    /// None: the tree is empty, and has had no pass.
    pub(super) root: Option<Entry>,
    /// Content of each directory, by relative path.
    pub(super) listings: BTreeMap<Vec<u8>, Listing>,
}

/// A file of the source, as it was copied.
#[derive(Clone, Copy)]
pub(super) struct Entry {
    pub(super) id: FileId,
    /// File type, as in `st_mode`.
    pub(super) kind: u32,
    /// Its ctime; none: it can change without getting another one.
    pub(super) changed: Option<(i64, i64)>,
    /// Inode number of the copy; 0 for directories.
    pub(super) copy: u64,
}

pub(super) fn id(meta: &Metadata) -> FileId {
    (meta.dev(), meta.ino())
}

pub(super) fn ctime(meta: &Metadata) -> (i64, i64) {
    (meta.ctime(), meta.ctime_nsec())
}

impl Entry {
    pub(super) fn is_dir(&self) -> bool {
        self.kind == libc::S_IFDIR
    }

    fn has_state(&self, id: FileId, ctime: (i64, i64)) -> bool {
        self.id == id && self.changed == Some(ctime)
    }

    pub(super) fn is_current(&self, meta: &Metadata) -> bool {
        self.has_state(id(meta), ctime(meta))
    }

    /// Returns the status of `name` in a directory of the source, if that is still this entry. Needs one system call.
    pub(super) fn status_if_current(&self, folder: &File, name: &OsStr) -> Option<FileStat> {
        let status = fstatat(folder, name, AtFlags::AT_SYMLINK_NOFOLLOW).ok()?;
        let state = ((status.st_dev, status.st_ino), (status.st_ctime, status.st_ctime_nsec));
        self.has_state(state.0, state.1).then_some(status)
    }
}

/// An entry with the path of its directory and its name.
type Placed<'a> = (&'a [u8], &'a OsStr, &'a Entry);

impl Index {
    /// Returns all entries but the root.
    pub(super) fn entries(&self) -> impl Iterator<Item = Placed<'_>> {
        self.listings.iter().flat_map(|(dir, listing)| {
            listing.iter().map(move |(name, entry)| (dir.as_slice(), name.as_os_str(), entry))
        })
    }

    /// True if nothing below `source` has changed between the last pass and this call. Programs may keep running meanwhile.
    pub(super) fn is_current(&self, source: &Path) -> io::Result<bool> {
        let root = File::open(source)?;
        let meta = root.metadata()?;
        if !self.root.is_some_and(|root| root.is_current(&meta))
            || self.entries().any(|(_, _, entry)| entry.changed.is_none())
        {
            return Ok(false);
        }
        // A new name changes the ctime of its directory, so no directory is listed.
        for (dir, listing) in &self.listings {
            let (folder, _) = parent_of(&root, &below(dir, b"."))?;
            if listing.iter().any(|(name, entry)| entry.status_if_current(&folder, name).is_none()) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the entries that `other` may not have in the same state, or whose file is one of `files`. Each comes with true if both
    /// trees have a directory there.
    fn differing<'a>(&'a self, other: &Index, files: &BTreeSet<FileId>) -> Vec<(Placed<'a>, bool)> {
        let mut found = Vec::new();
        for (dir, listing) in &self.listings {
            let mut others = other.listings.get(dir).into_iter().flatten().peekable();
            for (name, entry) in listing {
                while others.next_if(|(known, _)| known < name).is_some() {}
                let twin = others.next_if(|(known, _)| known == name).map(|(_, twin)| twin);
                let is_same = twin.zip(entry.changed).is_some_and(|(twin, at)| twin.has_state(entry.id, at));
                if !is_same || files.contains(&entry.id) {
                    let is_kept = entry.is_dir() && twin.is_some_and(Entry::is_dir);
                    found.push(((dir.as_slice(), name.as_os_str(), entry), is_kept));
                }
            }
        }
        found
    }

    /// Returns what turns the tree of `base` into this one.
    pub(super) fn delta_from(&self, base: &Index) -> Delta {
        // The rename of a directory moves one hard link without a new ctime. All links to a file are sent together, or none.
        let none = BTreeSet::new();
        let changed = [base.differing(self, &none), self.differing(base, &none)].concat();
        let files = changed.iter().filter(|((_, _, entry), _)| !entry.is_dir());
        let files: BTreeSet<FileId> = files.map(|((_, _, entry), _)| entry.id).collect();
        let mut delta = Delta::default();
        for ((dir, name, entry), is_kept) in base.differing(self, &files) {
            let path = below(dir, name.as_bytes());
            if entry.kind == libc::S_IFREG {
                delta.former_files.push(path.clone());
            }
            // Otherwise it goes with its directory.
            if !is_kept && self.listings.contains_key(dir) {
                delta.select(dir);
                delta.vacated.push(path);
            }
        }
        for ((dir, name, _), _) in self.differing(base, &files) {
            delta.select(&below(dir, name.as_bytes()));
        }
        delta
    }
}
