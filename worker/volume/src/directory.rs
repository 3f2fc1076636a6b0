//! Creates the directory of a volume: under a temporary name first, so that it is complete or absent.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use swarm_sys::{file, lock};
use swarm_types::container::volume::DATA_DIR;
use swarm_worker_shim::record::{Durability, write};

use super::retire::Temporary;
use super::{MAKING, Record, Volumes, reserve};

impl Volumes {
    /// Creates a complete volume with one rename. If another task has just created it, that one is used.
    pub(super) fn make(&self, name: &str, record: &Record) -> io::Result<()> {
        let making = self.prepare(name, record)?;
        let place = self.dir.join(name);
        let _one_at_a_time = lock(&self.changes);
        // A rename would replace a link.
        if place.is_symlink() {
            return Ok(());
        }
        match fs::rename(making.path(), &place) {
            Err(_) if place.exists() => Ok(()),
            // What containers sync in the pool does not sync the link.
            Ok(()) if record.needs_reflinks => file::sync_dir(&self.dir),
            other => other,
        }
    }

    /// Returns an unused path for a volume that is being created or removed.
    pub(super) fn aside(&self, name: &str) -> PathBuf {
        loop {
            let path = self.dir.join(format!("{MAKING}{}-{name}", self.next_number()));
            // One of an earlier daemon may be left.
            if path.symlink_metadata().is_err() {
                return path;
            }
        }
    }

    pub(super) fn next_number(&self) -> u64 {
        self.made.fetch_add(1, Ordering::Relaxed)
    }

    /// Creates the directory of a volume under a temporary name.
    pub(super) fn prepare(&self, name: &str, record: &Record) -> io::Result<Temporary> {
        let making = self.temporary(name, record.needs_reflinks)?;
        fill(making.path(), record)?;
        reserve(&self.reserve_of(making.path()));
        Ok(making)
    }
}

/// Writes the files of a volume without data.
fn fill(dir: &Path, record: &Record) -> io::Result<()> {
    fs::create_dir_all(dir.join(DATA_DIR))?;
    fs::set_permissions(dir, fs::Permissions::from_mode(0o711))?;
    fs::set_permissions(dir.join(DATA_DIR), fs::Permissions::from_mode(0o755))?;
    write(&dir.join("volume.json"), record, Durability::Synced)?;
    // The rename that follows can reach the disk without these entries: it is outside the pool, or Btrfs logs it alone.
    file::sync_dir(dir)
}
