//! [`LargeFiles`]: does between two passes what would make the second one long.
//!
//! The copy of each large file gets a hard link outside the snapshot, by which it is found again after a rename. Of files in use,
//! the extents of the copy are read, and the cached changes are written.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, AtFlags};
use nix::unistd::linkat;

use super::super::extent::{ExtentMap, write_back};
use super::super::pack::{look, open};
use super::index::FileId;
use super::inode::{self, Work, parent_of};

/// Size from which a file is large. A smaller one has so few extents that its clone takes 5 ms at most.
pub(super) const LARGE: u64 = 1 << 20;

/// The large files of a tree that is being copied.
#[derive(Default)]
pub(super) struct LargeFiles {
    /// Hard links to the copies, by their source.
    links: BTreeMap<FileId, PathBuf>,
    /// Extents of copies, by their inode number, which the link keeps from being used again.
    maps: BTreeMap<u64, ExtentMap>,
    updated: Vec<Updated>,
    /// Work of the last pass, on files of all sizes.
    pub(super) work: Work,
}

/// A large file whose copy the last pass has created or updated.
pub(super) struct Updated {
    pub(super) path: Vec<u8>,
    pub(super) id: FileId,
    /// Inode number of the copy.
    pub(super) copy: u64,
    /// True if the next pass compares it again in any case.
    pub(super) is_in_use: bool,
}

impl LargeFiles {
    pub(super) fn begin_pass(&mut self) {
        self.updated.clear();
        self.work = Work::default();
    }

    /// Does the same as [`inode::clone_file`], but begins with the copy that the file had under another name.
    pub(super) fn clone_file(
        &mut self,
        file: &File,
        meta: &Metadata,
        folder: &File,
        name: &OsStr,
    ) -> io::Result<u64> {
        // If the inode number is that of another file by now, all ranges differ.
        if let Some(link) = self.links.get(&(meta.dev(), meta.ino())).filter(|_| meta.len() >= LARGE) {
            unless_exists(linkat(AT_FDCWD, link.as_path(), folder, name, AtFlags::empty()))?;
        }
        inode::clone_file(file, meta, folder, name, &mut self.maps, &mut self.work)
    }

    pub(super) fn add(&mut self, updated: Updated) {
        self.updated.push(updated);
    }

    /// Prepares the next pass from `from` to `to`. `links`: directory for the hard links, which is created.
    pub(super) fn prepare(&mut self, from: &Path, to: &Path, links: &Path) -> io::Result<()> {
        let (from, to) = (File::open(from)?, File::open(to)?);
        fs::create_dir_all(links)?;
        for file in &self.updated {
            let ((parent, name), link) = (parent_of(&to, &file.path)?, links.join(file.copy.to_string()));
            unless_exists(linkat(&parent, name, AT_FDCWD, link.as_path(), AtFlags::empty()))?;
            if file.is_in_use {
                self.maps.insert(file.copy, ExtentMap::of(&File::open(&link)?)?);
            }
            self.links.insert(file.id, link);
        }
        // Last, so that little is written between this and the next pass.
        for file in self.updated.iter().filter(|file| file.is_in_use) {
            // It may be gone. The next pass syncs it again, and reports other errors.
            let _written = write_back_at(&from, &file.path);
        }
        Ok(())
    }
}

fn unless_exists(linked: nix::Result<()>) -> io::Result<()> {
    match linked {
        Ok(()) | Err(Errno::EEXIST) => Ok(()),
        Err(e) => Err(e.into()),
    }
}

fn write_back_at(root: &File, path: &[u8]) -> io::Result<()> {
    let (parent, name) = parent_of(root, path)?;
    let found = look(&parent, name)?;
    if found.metadata()?.is_file() { write_back(&open(&found)?) } else { Ok(()) }
}
