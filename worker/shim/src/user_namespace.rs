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
use nix::sys::prctl::set_dumpable;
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

/// Calls `work` in a child process, which may change its credentials.
fn in_child(work: &mut dyn FnMut()) -> io::Result<Zombie> {
    // That change disables core dumps for the shared memory, and so for this process.
    let was_dumpable = sys::is_dumpable();
    let child = Zombie(sys::vfork(work)?);
    if was_dumpable {
        set_dumpable(true)?;
    }
    Ok(child)
}

/// Creates a user namespace with these ids for users and for groups.
///
/// Its owner is its own root. The kernel charges inotify instances and similar resources to the owner as well, so with the
/// host's root, one container could use up those of the host and of all others.
///
/// # Errors
/// The kernel has no user namespaces, or has reached `user.max_user_namespaces`.
pub fn create(ids: &IdMap) -> io::Result<File> {
    let mut made = Err(Errno::ECHILD.into());
    let child = in_child(&mut || {
        // Some hosts allow user namespaces only to a process with capabilities, which the change of the user disables.
        made = sys::set_effective_user(ids.range.root())
            .and_then(|()| sys::set_capabilities(u64::MAX))
            .and_then(|()| Ok(unshare(CloneFlags::CLONE_NEWUSER)?));
    })?;
    made?;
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
    drop(in_child(&mut make)?);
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

    #[test]
    #[ignore = "needs root"]
    fn a_container_cannot_use_up_the_inotify_instances_of_others() {
        use nix::sys::inotify::{InitFlags, Inotify};
        // Ranges that no other test has.
        let [greedy, other] = [4000, 4001].map(|n| create(&IdRange::nth(n).unwrap().into()).unwrap());
        let (_, files) = nix::sys::resource::getrlimit(nix::sys::resource::Resource::RLIMIT_NOFILE).unwrap();
        nix::sys::resource::setrlimit(nix::sys::resource::Resource::RLIMIT_NOFILE, files, files).unwrap();
        let limit = fs::read_to_string("/proc/sys/fs/inotify/max_user_instances").unwrap();
        let limit: usize = limit.trim().parse().unwrap();
        let take = |namespace: &File, count: usize| {
            let mut taken = Vec::with_capacity(count);
            let child = in_child(&mut || {
                if setns(namespace, CloneFlags::CLONE_NEWUSER).is_ok() {
                    taken.extend((0..count).map_while(|_| Inotify::init(InitFlags::IN_CLOEXEC).ok()));
                }
            });
            drop(child.unwrap());
            taken
        };
        let all = take(&greedy, limit + 1);
        assert_eq!((all.len(), take(&other, 1).len()), (limit, 1));
        Inotify::init(InitFlags::IN_CLOEXEC).expect("the host has its own");
    }
}
