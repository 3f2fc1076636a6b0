//! Moves the data of an anonymous volume into a directory of another volume, or of the host.

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::thread;

use nix::unistd::syncfs;
use swarm_sys::file::if_exists;
use swarm_worker_shim::fill::is_empty;

use super::Reason;
use crate::pack::{itself, look, pack};
use crate::unpack::{parent_of, unpack};
use crate::{VolumeError, Volumes, disk};

/// Name of the unfinished copy, beside its destination.
const STAGING: &str = ".swarmd-carry";

impl Volumes {
    /// Replaces the empty directory `path` of `root` with the data of a volume, and deletes the volume. False if the directory
    /// has files: nothing is changed then. No link below `root` is followed.
    ///
    /// # Errors
    /// If the data cannot be copied. The volume is unchanged then.
    pub fn carry_over(&self, name: &str, root: &Path, path: &Path) -> Result<bool, VolumeError> {
        let data = self.data(name);
        if if_exists(is_empty(&data)).map_err(|e| disk("read", name, e))?.unwrap_or(true) {
            return Ok(true);
        }
        let is_copied = copy_into(&data, root, path).map_err(|e| disk("carry over", name, e))?;
        if is_copied {
            self.delete(name, Reason::Duplicate)?;
        }
        Ok(is_copied)
    }
}

fn copy_into(data: &Path, root: &Path, path: &Path) -> io::Result<bool> {
    let (parent, name) = parent_of(&File::open(root)?, path.as_os_str().as_bytes())?;
    let parent = File::from(parent);
    if let Some(found) = if_exists(look(&parent, name))?
        && !(found.metadata()?.is_dir() && is_empty(&itself(&found))?)
    {
        return Ok(false);
    }
    let staging = itself(&parent).join(STAGING);
    if_exists(fs::remove_dir_all(&staging))?;
    fs::create_dir(&staging)?;
    let opened = look(&parent, STAGING.as_bytes())?;
    opened.metadata()?.is_dir().ok_or(io::ErrorKind::NotADirectory)?;
    let copy = itself(&opened).join(".");
    copy_tree(data, &copy)?;
    syncfs(File::open(&copy)?)?;
    fs::rename(&staging, itself(&parent).join(std::ffi::OsStr::from_bytes(name)))?;
    syncfs(File::open(&copy)?)?;
    Ok(true)
}

fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    let (reader, mut writer) = io::pipe()?;
    thread::scope(|scope| {
        let packing = scope.spawn(move || pack(from, &mut writer, None));
        let written = unpack(&mut BufReader::new(reader), to, None)?;
        let read = packing.join().map_err(|_| io::Error::other("reading the volume has panicked"))??;
        (read == written).ok_or_else(|| io::Error::other("the copy differs from what was read"))
    })
}
