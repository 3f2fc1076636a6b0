//! Limit of the files that a container adds to its image (`--storage-opt size=`): a project quota of the file system,
//! which is xfs or ext4, mounted with `prjquota`.

use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::os::fd::AsFd;
use std::path::Path;

use crate::sys;

/// Projects from this number on are those of containers. Administrators number theirs from 1.
const FIRST: u32 = 1 << 31;

/// Checks that the file system of a directory has project quotas.
///
/// # Errors
/// The reason, for the user.
pub(super) fn check(dir: &Path) -> Result<(), String> {
    let known = File::open(dir).and_then(|dir| sys::has_project_quota(dir.as_fd()));
    known.map_err(|e| {
        format!(
            "--storage-opt size: the file system of {} has no project quotas ({e}): it has to be xfs or ext4, mounted with the \
             option prjquota",
            dir.display()
        )
    })
}

/// Limits the content of new, empty directories together. What is created in them counts, too.
pub(super) fn limit(id: &str, dirs: &[&Path], bytes: u64) -> io::Result<()> {
    let mut hasher = DefaultHasher::new();
    id.hash(&mut hasher);
    // Two containers with the same number would share the sum of their files: one case in millions.
    let project = FIRST | u32::try_from(hasher.finish() & u64::from(FIRST - 1)).map_err(io::Error::other)?;
    for dir in dirs {
        let dir = File::open(dir)?;
        sys::limit_project(dir.as_fd(), project, bytes)?;
        sys::set_project(dir.as_fd(), project)?;
    }
    Ok(())
}

/// Returns the project of a container's directory, if it has a limit.
pub(super) fn project(dir: &Path) -> Option<u32> {
    let project = File::open(dir).and_then(|dir| sys::project(dir.as_fd())).ok()?;
    (project >= FIRST).then_some(project)
}

/// Removes the limit of a project whose files are gone, so that the file system forgets the project.
pub(super) fn lift(dir: &Path, project: u32) {
    if let Err(error) = File::open(dir).and_then(|dir| sys::limit_project(dir.as_fd(), project, 0)) {
        tracing::debug!(project, %error, "cannot clear the quota of a removed container");
    }
}
