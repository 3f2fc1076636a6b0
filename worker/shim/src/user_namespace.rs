//! Creates user namespaces, and network namespaces that belong to them.
//!
//! The kernel does neither for a process with several threads, such as the daemon. A child process does it, which shares
//! the memory of its parent, so that no page table is copied.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{OFlag, open};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::stat::Mode;
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::Pid;

use crate::config::{IdMap, IdRange};
use crate::record::Process;
use crate::{namespace, sys};

/// Child process that has ended. It keeps its user namespace until it is reaped, which dropping does.
struct Zombie(i32);

impl Drop for Zombie {
    fn drop(&mut self) {
        while waitpid(Pid::from_raw(self.0), Some(WaitPidFlag::__WALL)) == Err(Errno::EINTR) {}
    }
}

/// Creates a user namespace with these ids for users and for groups.
///
/// # Errors
/// The kernel has no user namespaces, or has reached `user.max_user_namespaces`.
pub fn create(ids: &IdMap) -> io::Result<File> {
    let child = Zombie(sys::vfork(libc::CLONE_NEWUSER, &mut || {})?);
    let map = ids.text();
    for name in ["uid_map", "gid_map"] {
        fs::write(format!("/proc/{}/{name}", child.0), &map)?;
    }
    File::open(format!("/proc/{}/ns/user", child.0))
}

/// Opens the user namespace of a container's first process.
///
/// # Errors
/// The process has ended.
pub fn of_process(first: Process) -> io::Result<File> {
    namespace::open(first, "user")
}

/// Creates a network namespace that belongs to a user namespace.
///
/// # Errors
/// The kernel has reached `user.max_net_namespaces`, or the file is the caller's own user namespace.
pub fn create_network(user_namespace: &File) -> io::Result<File> {
    let mut made = Err(Errno::ECHILD);
    let mut make = || {
        made = setns(user_namespace, CloneFlags::CLONE_NEWUSER)
            .and_then(|()| unshare(CloneFlags::CLONE_NEWNET))
            .and_then(|()| open(c"/proc/self/ns/net", OFlag::O_RDONLY | OFlag::O_CLOEXEC, Mode::empty()));
    };
    drop(Zombie(sys::vfork(0, &mut make)?));
    Ok(File::from(made?))
}

/// True if the file is the user namespace of this process.
pub(crate) fn is_own(user_namespace: &File) -> io::Result<bool> {
    Ok(user_namespace.metadata()?.ino() == fs::metadata("/proc/self/ns/user")?.ino())
}

/// True if the network namespace at this path exists, and belongs to the user namespace of a container.
pub fn owns_network(path: &Path) -> bool {
    let owner = File::open(path).and_then(|network| sys::owner_of_namespace(network.as_fd())).map(File::from);
    owner.and_then(|owner| is_own(&owner)).is_ok_and(|is_own| !is_own)
}

/// Opens the user namespace of a process if that has one of the ranges for containers.
pub(crate) fn with_range(pid: &str) -> io::Result<Option<File>> {
    let Ok(map) = fs::read_to_string(format!("/proc/{pid}/uid_map")) else { return Ok(None) };
    let root = map.split_whitespace().nth(1).and_then(|id| id.parse().ok());
    root.and_then(IdRange::containing).map(|_| File::open(format!("/proc/{pid}/ns/user"))).transpose()
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsFd;

    use super::*;

    #[test]
    #[ignore = "needs root"]
    fn a_network_namespace_belongs_to_the_user_namespace_in_which_it_was_made() {
        let users = create(&IdRange::nth(0).unwrap().into()).unwrap();
        let network = create_network(&users).unwrap();
        let owner = File::from(sys::owner_of_namespace(network.as_fd()).unwrap());
        assert_eq!(owner.metadata().unwrap().ino(), users.metadata().unwrap().ino());
        assert!(!is_own(&owner).unwrap());
    }
}
