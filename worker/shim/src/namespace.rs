//! Namespaces of a container: its own ones, and those that it shares with the host or another container.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

use nix::sched::{CloneFlags, setns, unshare};

use crate::config::{ContainerConfig, Network};
use crate::record::{Process, StartFailure};
use crate::{root, sys};

/// Place of the shared memory of an IPC namespace.
const SHARED_MEMORY: &str = "/dev/shm";

fn step<T>(what: &str, done: io::Result<T>) -> Result<T, StartFailure> {
    done.map_err(|e| StartFailure::of(what, &e))
}

/// Returns the namespaces in which the first process is created.
fn own(config: &ContainerConfig) -> libc::c_int {
    let isolation = &config.isolation;
    let own = [
        (libc::CLONE_NEWPID, !config.host_pid && isolation.pid_of.is_none()),
        (libc::CLONE_NEWIPC, !config.host_ipc && isolation.ipc_of.is_none()),
        (libc::CLONE_NEWUTS, !isolation.host_uts),
        (libc::CLONE_NEWNET, config.network == Network::None && config.user_namespace.range().is_none()),
    ];
    let own = own.into_iter().filter(|(_, is_own)| *is_own);
    own.fold(libc::CLONE_NEWNS, |all, (flag, _)| all | flag)
}

/// Opens a namespace of another container's first process.
pub(crate) fn open(process: Process, name: &str) -> io::Result<File> {
    let file = File::open(format!("/proc/{}/ns/{name}", process.pid));
    // Checked after the file was opened: the process id may belong to another process by now.
    match process.is_present() {
        true => file,
        false => Err(io::Error::other("the other container is no longer running")),
    }
}

/// Creates the container's first process. Returns `None` in it.
pub(crate) fn clone(
    config: &ContainerConfig,
    cgroup: Option<BorrowedFd<'_>>,
) -> io::Result<Option<sys::Child>> {
    let Some(other) = config.isolation.pid_of else { return sys::clone(own(config), cgroup) };
    // A process cannot change its own PID namespace, only that of its children.
    let before = File::open("/proc/self/ns/pid")?;
    setns(open(other, "pid")?, CloneFlags::CLONE_NEWPID)?;
    let child = sys::clone(own(config), cgroup);
    if !matches!(child, Ok(None)) {
        // Otherwise the kernel refuses threads of this process. It accepts a process's own namespace at any time.
        let _back = setns(before, CloneFlags::CLONE_NEWPID);
    }
    child
}

/// Joins the network and IPC namespaces that are not the container's own. Returns the shared memory of another
/// container, to be mounted in this one.
pub(crate) fn join(config: &ContainerConfig) -> Result<Option<OwnedFd>, StartFailure> {
    if let Network::Namespace(path) = &config.network {
        // The kernel refuses any other file.
        let joined = File::open(path).and_then(|file| Ok(setns(file, CloneFlags::CLONE_NEWNET)?));
        step("join the network namespace", joined)?;
    }
    let Some(other) = config.isolation.ipc_of else { return Ok(None) };
    let joined = open(other, "ipc").and_then(|file| Ok(setns(file, CloneFlags::CLONE_NEWIPC)?));
    step("join the IPC namespace", joined)?;
    step("open the shared memory of the other container", shared_memory(other)).map(Some)
}

/// Copies the mount of another container's shared memory. The kernel copies only mounts of the process's own mount
/// namespace.
fn shared_memory(other: Process) -> io::Result<OwnedFd> {
    let before = File::open("/proc/self/ns/mnt")?;
    setns(open(other, "mnt")?, CloneFlags::CLONE_NEWNS)?;
    let tree = root::find(Path::new(SHARED_MEMORY)).and_then(|place| sys::open_tree_of(place.as_fd(), false));
    setns(before, CloneFlags::CLONE_NEWNS)?;
    tree
}

/// Mounts the shared memory of another container over the own one.
pub(crate) fn mount_shared_memory(tree: &OwnedFd) -> Result<(), StartFailure> {
    let mounted =
        root::find(Path::new(SHARED_MEMORY)).and_then(|at| sys::move_mount(tree.as_fd(), at.as_fd()));
    step("mount the shared memory of the other container", mounted)
}

/// Creates a cgroup namespace, whose root are the container's cgroups.
pub(crate) fn separate_cgroups(config: &ContainerConfig) -> Result<(), StartFailure> {
    if config.isolation.host_cgroups {
        return Ok(());
    }
    step("create a cgroup namespace", unshare(CloneFlags::CLONE_NEWCGROUP).map_err(Into::into))
}

/// Sets the host name and the domain name, unless they are the host's.
pub(crate) fn set_names(config: &ContainerConfig, hostname: &str) -> Result<(), StartFailure> {
    if config.isolation.host_uts {
        return Ok(());
    }
    step("set the host name", nix::unistd::sethostname(hostname).map_err(Into::into))?;
    if config.domain_name.is_empty() {
        return Ok(());
    }
    step("set the domain name", sys::set_domain_name(&config.domain_name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Isolation;

    #[test]
    fn shared_namespaces_are_not_created() {
        let has = |config: &ContainerConfig, flag| own(config) & flag != 0;
        let all = [libc::CLONE_NEWPID, libc::CLONE_NEWIPC, libc::CLONE_NEWUTS];
        let plain = ContainerConfig::default();
        assert!(all.iter().all(|flag| has(&plain, *flag)));
        let other = Process::find(1).unwrap();
        let isolation =
            Isolation { pid_of: Some(other), ipc_of: Some(other), host_uts: true, ..Isolation::default() };
        let shared = ContainerConfig { isolation, ..plain };
        assert!(!all.iter().any(|flag| has(&shared, *flag)) && has(&shared, libc::CLONE_NEWNS));
    }

    #[test]
    fn a_process_that_has_ended_is_not_joined() {
        let gone = Process { start_time: 1, ..Process::find(1).unwrap() };
        assert!(open(gone, "ipc").unwrap_err().to_string().contains("is no longer running"));
    }
}
