//! Masked and read-only paths of a container.
//!
//! They are applied after the user's mounts, which may contain such files too, for example `/sys` of the
//! host. A volume or a link may cover `/dev` by then, so files are masked with a null device that was opened
//! before.

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use nix::mount::MsFlags;

use crate::kernel_files::{PLAIN, mount_tmpfs};
use crate::record::StartFailure;
use crate::{root, sys};

type Done = Result<(), StartFailure>;

fn fail(what: impl std::fmt::Display, e: &io::Error) -> StartFailure {
    StartFailure::of(what, e)
}

/// Masks `paths`: directories become empty, files are covered by the null device. Missing paths are skipped.
/// `*` matches any text within one part of a path.
pub(crate) fn hide(paths: &[String], null: &File) -> Done {
    paths.iter().flat_map(|path| matching(path)).try_for_each(|path| {
        let cover = |place: OwnedFd| match root::is_dir(&place)? {
            true => mount_tmpfs(&place, PLAIN | MsFlags::MS_RDONLY, "size=0k"),
            false => sys::move_mount(sys::open_tree_of(null.as_fd(), false)?.as_fd(), place.as_fd()),
        };
        find(&path)
            .and_then(|place| place.map_or(Ok(()), cover))
            .map_err(|e| fail(format!("mask {path}"), &e))
    })
}

/// Opens a path; `None` if it does not exist, so that programs cannot reach it either.
fn find(path: &str) -> io::Result<Option<OwnedFd>> {
    match root::find(Path::new(path)) {
        Err(e) if matches!(e.raw_os_error(), Some(libc::ENOENT | libc::ENOTDIR | libc::ELOOP)) => Ok(None),
        found => found.map(Some),
    }
}

/// Expands a pattern with at most one `*`. Not every resulting path exists.
fn matching(pattern: &str) -> Vec<String> {
    let Some((before, after)) = pattern.split_once('*') else { return vec![pattern.to_owned()] };
    let (dir, begin) = before.rsplit_once('/').unwrap_or(("", before));
    let (end, below) = after.find('/').map_or((after, ""), |at| after.split_at(at));
    let Ok(entries) = fs::read_dir(dir) else { return Vec::new() };
    let names = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    let fits = |name: &String| name.strip_prefix(begin).is_some_and(|rest| rest.ends_with(end));
    names.filter(fits).map(|name| format!("{dir}/{name}{below}")).collect()
}

/// Makes `paths` read-only. Missing paths are skipped.
pub(crate) fn protect(paths: &[String]) -> Done {
    paths.iter().try_for_each(|path| {
        let cover = |place: OwnedFd| {
            let tree = sys::open_tree_of(place.as_fd(), true)?;
            sys::make_tree_read_only(tree.as_fd(), true)?;
            sys::move_mount(tree.as_fd(), place.as_fd())
        };
        let protected = find(path).and_then(|place| place.map_or(Ok(()), cover));
        protected.map_err(|e| fail(format!("make {path} read-only"), &e))
    })
}

/// Makes the root read-only, but not the mounts below it.
pub(crate) fn protect_root() -> Done {
    make_read_only(Path::new("/")).map_err(|e| fail("make the root read-only", &e))
}

/// Makes the mount at `path` read-only, but not the mounts below it.
pub(crate) fn make_read_only(path: &Path) -> io::Result<()> {
    sys::make_tree_read_only(File::open(path)?.as_fd(), false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_stands_for_what_is_there() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["cpu0", "cpu1", "cpufreq", "other"] {
            fs::create_dir(dir.path().join(name)).unwrap();
        }
        let at = |name: &str| format!("{}/{name}", dir.path().display());
        let mut found = matching(&at("cpu*/throttle"));
        found.sort_unstable();
        assert_eq!(found, [at("cpu0/throttle"), at("cpu1/throttle"), at("cpufreq/throttle")]);
        assert_eq!(matching(&at("c*1")), [at("cpu1")]);
        assert_eq!(matching("/plain"), ["/plain"]);
        assert!(matching("/no/such/*").is_empty());
    }
}
