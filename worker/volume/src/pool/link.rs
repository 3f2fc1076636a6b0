//! Places volumes that need reflinks: beside the others if the disk has them, else behind a link into the pool.
//!
//! Links and directories are on two file systems, whose journals do not order each other. So a link is on the disk before
//! its directory is created, and until that is removed. A directory is removed only through a link with a temporary
//! name, never because it has no link: a disk that is not mounted yet must not cost the data.

use std::fs;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use nix::sys::statfs::statfs;
use swarm_sys::file;

use super::{DIR, space};
use crate::Volumes;
use crate::sys::reflink;

impl Volumes {
    /// True if the data of a volume can have snapshots.
    pub fn has_reflinks(&self, name: &str) -> bool {
        let place = self.dir.join(name);
        let is_placed = is_pooled(&place) || (place.exists() && self.is_without_pool().unwrap_or(false));
        // The record of a pool that does not mount cannot be read: the caller's next step fails with the reason.
        is_placed && !self.record(name).is_ok_and(|record| !record.options.is_empty())
    }

    /// Returns the directory for data with reflinks. Creates and mounts the pool if that is needed.
    pub(crate) fn reflink_root(&self) -> io::Result<PathBuf> {
        if self.is_without_pool()? {
            return Ok(self.dir.clone());
        }
        if self.dir.is_symlink() {
            return Err(io::Error::other(format!(
                "create the pool: {} is a symbolic link, through which volumes cannot reach it: replace it \
                 with a bind mount",
                self.dir.display()
            )));
        }
        self.pool.created()
    }

    /// Returns the directory for data with reflinks; none if that needs a pool, and there is none. Fails if the pool does
    /// not mount.
    pub(crate) fn existing_reflink_root(&self) -> io::Result<Option<PathBuf>> {
        match self.is_without_pool()? {
            true => Ok(Some(self.dir.clone())),
            false => self.pool.mounted(),
        }
    }

    /// Returns the free bytes where a new volume would be. A pool first grows for `bytes`, if they can fit.
    pub(crate) fn room(&self, needs_reflinks: bool, bytes: u64) -> io::Result<u64> {
        if !needs_reflinks || self.reflink_root()? == self.dir {
            return Ok(space(&self.dir)?.free_bytes);
        }
        let usage = self.pool.grow(bytes)?;
        Ok(if bytes > usage.available() { usage.available() } else { usage.pool.free_bytes })
    }

    /// True if the directory of the volumes has the reflinks. A pool that was copied to such a disk stays in use, because
    /// it has the snapshots.
    fn is_without_pool(&self) -> io::Result<bool> {
        if self.pool.exists() {
            return Ok(false);
        }
        if let Some(known) = self.pool.disk_has_reflinks.get() {
            return Ok(*known);
        }
        let found = try_reflink(&self.dir)?;
        Ok(*self.pool.disk_has_reflinks.get_or_init(|| found))
    }

    /// True if the volume exists. Fails for one in the pool that cannot be reached, which must not be taken for absent.
    pub fn exists(&self, name: &str) -> io::Result<bool> {
        let place = self.dir.join(name);
        if place.exists() {
            return Ok(true);
        }
        if !is_pooled(&place) {
            return Ok(false);
        }
        let root = self.pool.mounted()?;
        // The volume may have been removed meanwhile.
        if place.try_exists()? || !is_pooled(&place) {
            return Ok(place.exists());
        }
        let (image, link) = (self.pool.image.display(), place.display());
        let what = if root.is_some() { "does not have its data" } else { "is missing" };
        Err(io::Error::other(format!(
            "the pool {image} {what}: restore the correct file, or discard the data with `rm {link}`"
        )))
    }

    /// Returns a temporary path for a volume with reflinks: unused, or a link to an empty directory in the pool.
    pub(crate) fn aside_with_reflinks(&self, name: &str) -> io::Result<PathBuf> {
        let root = self.reflink_root()?;
        let link = self.aside(name);
        if root == self.dir {
            return Ok(link);
        }
        // Without the name of the volume, which a restore changes.
        let ids = (self.clock.wall().0..=u64::MAX).map(|time| format!("{time}-{}", self.next_number()));
        let id = ids.take(1000).find(|id| !root.join(id).exists());
        let id = id.ok_or_else(|| io::Error::other("find an unused name in the pool"))?;
        symlink(Path::new("..").join(DIR).join(&id), &link)?;
        if let Err(e) = file::sync_dir(&self.dir).and_then(|()| fs::create_dir(root.join(&id))) {
            fs::remove_file(&link)?;
            return Err(e);
        }
        Ok(link)
    }

    /// Returns the reserve file on the file system of a volume's record.
    pub(crate) fn reserve_of(&self, place: &Path) -> PathBuf {
        if is_pooled(place) { self.pool.dir.join(file::RESERVE) } else { self.dir.join(file::RESERVE) }
    }
}

/// True if a directory is on XFS or Btrfs, with reflinks. Other file systems that have them do not list shared extents.
fn try_reflink(dir: &Path) -> io::Result<bool> {
    if !matches!(statfs(dir)?.filesystem_type().0, 0x5846_5342 | 0x9123_683e) {
        return Ok(false);
    }
    let (file, copy) = (tempfile::tempfile_in(dir)?, tempfile::tempfile_in(dir)?);
    match reflink(file.as_fd(), copy.as_fd()) {
        Ok(()) => Ok(true),
        Err(e) if e.raw_os_error() == Some(libc::EOPNOTSUPP) => Ok(false),
        Err(e) => Err(e),
    }
}

/// True if `place` is a link into the pool, and not one that an administrator has made to another disk.
pub(crate) fn is_pooled(place: &Path) -> bool {
    let pool = Path::new("..").join(DIR);
    fs::read_link(place).is_ok_and(|target| target.file_name().is_some() && target.parent() == Some(&*pool))
}
