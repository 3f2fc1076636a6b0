//! [`Workspace`]: the temporary directory and the cgroups of a self-test, which are all that outlives its processes.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use anyhow::Context;

use super::wait_for;

const NAME: &str = ".swarmd-self-test.tmp";

/// The directory of one run, locked while that run lasts.
pub(super) struct Workspace {
    pub(super) dir: PathBuf,
    /// Top-level cgroup. It is named after the directory's inode, so a later run finds it with the directory.
    pub(super) cgroup: String,
    _lock: File,
}

impl Workspace {
    /// Creates the directory in the state directory or, if that does not exist yet, in its nearest ancestor, which is on
    /// the same file system. First removes what a killed run has left.
    pub(super) fn create(state_dir: &Path) -> anyhow::Result<Self> {
        let base = state_dir.ancestors().find(|dir| dir.is_dir()).context("find the state directory")?;
        let base = base.canonicalize().with_context(|| format!("open {}", base.display()))?;
        for dir in base.ancestors().map(|dir| dir.join(NAME)) {
            let is_ours = dir.symlink_metadata().is_ok_and(|about| about.is_dir() && about.uid() == 0);
            if is_ours && let Some(stale) = Self::lock(dir)? {
                stale.remove().context("clean up after an earlier self-test")?;
            }
        }
        let dir = base.join(NAME);
        let busy = format!("{} is in use: wait until the other self-test has ended", dir.display());
        match DirBuilder::new().mode(0o700).create(&dir) {
            Err(e) if e.kind() == ErrorKind::AlreadyExists => anyhow::bail!(busy),
            created => created.with_context(|| format!("create {}", dir.display()))?,
        }
        Self::lock(dir)?.context(busy)
    }

    /// Returns `None` if another run has the directory.
    fn lock(dir: PathBuf) -> anyhow::Result<Option<Self>> {
        let failed = || format!("lock {}", dir.display());
        let lock = File::open(&dir).with_context(failed)?;
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => return Ok(None),
            locked => locked.with_context(failed)?,
        }
        let about = lock.metadata().with_context(failed)?;
        let cgroup = format!("swarmd-self-test-{}-{}", about.dev(), about.ino());
        // Without links, another run has removed it in the meantime.
        Ok((about.nlink() > 0).then_some(Self { dir, cgroup, _lock: lock }))
    }

    /// Removes the cgroups, then the directory by which they are found.
    pub(super) fn remove(self) -> anyhow::Result<()> {
        let mounts = swarm_sys::mount::list().context("read the mount table")?;
        for mount in mounts.iter().filter(|mount| matches!(mount.kind.as_str(), "cgroup" | "cgroup2")) {
            remove_cgroup(&Path::new(&mount.point).join(&self.cgroup))?;
        }
        swarm_sys::tree::remove(&self.dir).with_context(|| format!("remove {}", self.dir.display()))
    }
}

fn remove_cgroup(dir: &Path) -> anyhow::Result<()> {
    let Ok(entries) = fs::read_dir(dir) else { return Ok(()) };
    for child in entries.flatten().map(|entry| entry.path()).filter(|path| path.is_dir()) {
        remove_cgroup(&child)?;
    }
    // A cgroup is busy for a moment after its last process has ended.
    wait_for(&format!("the processes in {} to end", dir.display()), || match fs::remove_dir(dir) {
        Err(e) if e.kind() == ErrorKind::ResourceBusy => Ok(None),
        removed => removed.map(Some).with_context(|| format!("remove {}", dir.display())),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_state_directory_is_not_created_and_a_second_run_is_refused() {
        let base = tempfile::tempdir().unwrap();
        let state_dir = base.path().join("lib/swarm");
        let workspace = Workspace::create(&state_dir).unwrap();
        assert_eq!(workspace.dir, base.path().canonicalize().unwrap().join(NAME));
        let refused = Workspace::create(&state_dir).err().unwrap().to_string();
        assert!(refused.contains("wait until the other self-test has ended"), "{refused}");
        workspace.remove().unwrap();
        assert_eq!(fs::read_dir(base.path()).unwrap().count(), 0);
    }
}
