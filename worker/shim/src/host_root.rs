//! Files of the host as the root of a container's mount namespace, while hooks run.
//!
//! Hooks expect the state in which other runtimes call them: the host's files are at their own paths, the container's
//! root with all its mounts is at the path that the bundle names, and what they mount there stays.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use nix::mount::MsFlags;

use crate::bundle::Bundle;
use crate::record::StartFailure;
use crate::{root, rootfs, sys};

/// Copy of all mounts of the host, which does not pass later mounts on to the host.
pub(crate) struct HostRoot(OwnedFd);

impl HostRoot {
    /// Copies the mounts, before this process leaves the host's root.
    pub(crate) fn open() -> io::Result<HostRoot> {
        let tree = sys::open_tree(Path::new("/"), true)?;
        sys::set_propagation(tree.as_fd(), MsFlags::MS_PRIVATE | MsFlags::MS_REC)?;
        Ok(HostRoot(tree))
    }

    /// Calls `work` with the host's files as the root and the container's at [`Bundle::rootfs`].
    pub(crate) fn show(
        self,
        bundle: &Bundle,
        work: impl FnOnce() -> Result<(), StartFailure>,
    ) -> Result<(), StartFailure> {
        let fail = |e: io::Error| StartFailure::of("change the root for hooks", &e);
        self.enter(&bundle.rootfs()).map_err(fail)?;
        work()?;
        rootfs::change_into(&bundle.rootfs()).map_err(fail)
    }

    /// Exchanges the two roots: the container's moves to `place` below the host's.
    fn enter(self, place: &Path) -> io::Result<()> {
        // The new root of a mount namespace has to be a mount below the current one.
        sys::move_mount(self.0.as_fd(), root::find(Path::new("/"))?.as_fd())?;
        nix::unistd::fchdir(&self.0)?;
        let place = place.strip_prefix("/").map_err(io::Error::other)?;
        nix::unistd::pivot_root(".", place)?;
        Ok(nix::unistd::chdir("/")?)
    }
}
