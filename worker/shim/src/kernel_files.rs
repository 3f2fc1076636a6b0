//! Kernel file systems of a container: `/proc`, `/sys`, `/dev`, and its own cgroups.
//!
//! They are mounted over the image's files before any mount of the user, so that no other container can
//! change a path in the meantime.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use nix::mount::{MsFlags, mount};
use nix::sys::stat::{Mode, SFlag, makedev, mknod};

use crate::cgroup::View;
use crate::config::SecurityLabels;
use crate::mask::make_read_only;
use crate::record::StartFailure;

type Done = Result<(), StartFailure>;

fn fail(what: impl Into<String>, e: &io::Error) -> StartFailure {
    StartFailure::of(what.into(), e)
}

fn put(source: &str, at: &str, fstype: &str, flags: MsFlags, options: &str) -> Done {
    mount(Some(source), at, Some(fstype), flags, Some(options))
        .map_err(|e| fail(format!("mount {fstype} at {at}"), &e.into()))
}

/// Checks that a mount point in the image is a directory and not a link; creates it if it is missing.
fn own_dir(path: &str) -> Done {
    match fs::symlink_metadata(path) {
        Ok(meta) if meta.is_dir() => Ok(()),
        Ok(_) => Err(StartFailure::setup(format!("{path} of the image is not a directory"))),
        Err(_) => fs::create_dir(path).map_err(|e| fail(format!("create {path}"), &e)),
    }
}

/// Mount flags that forbid executing programs, set-user-id bits and devices.
pub(crate) const PLAIN: MsFlags = MsFlags::MS_NOSUID.union(MsFlags::MS_NOEXEC).union(MsFlags::MS_NODEV);

/// Mounts `/proc`, `/sys` and `/dev`. `shm_bytes`: size of the shared memory; `None`: there is neither that nor message
/// queues. Returns the null device, opened for reading and writing.
pub(crate) fn mount_all(
    shm_bytes: Option<u64>,
    is_privileged: bool,
    security: &SecurityLabels,
) -> Result<File, StartFailure> {
    for path in ["/proc", "/sys", "/dev"] {
        own_dir(path)?;
    }
    put("proc", "/proc", "proc", PLAIN, "")?;
    let read_only = if is_privileged { MsFlags::empty() } else { MsFlags::MS_RDONLY };
    put("sysfs", "/sys", "sysfs", PLAIN | read_only, "")?;
    let options = security.with_context("mode=755,size=65536k");
    put("tmpfs", "/dev", "tmpfs", MsFlags::MS_NOSUID | MsFlags::MS_STRICTATIME, &options)?;
    devices()?;
    let no_run = MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC;
    let new = |source, dir: &str, fstype, flags, options: &str| {
        fs::create_dir(dir).map_err(|e| fail(format!("create {dir}"), &e))?;
        put(source, dir, fstype, flags, options)
    };
    let options = security.with_context("newinstance,ptmxmode=0666,mode=0620,gid=5");
    new("devpts", "/dev/pts", "devpts", no_run, &options)?;
    if let Some(bytes) = shm_bytes {
        new("shm", "/dev/shm", "tmpfs", PLAIN, &security.with_context(&format!("mode=1777,size={bytes}")))?;
        new("mqueue", "/dev/mqueue", "mqueue", PLAIN, "")?;
    }
    open_null().map_err(|e| fail("open the null device", &e))
}

/// Opens `/dev/null`; fails if it is not the null device.
pub(crate) fn open_null() -> io::Result<File> {
    let null = File::options().read(true).write(true).open("/dev/null")?;
    let about = null.metadata()?;
    match about.file_type().is_char_device() && about.rdev() == makedev(1, 3) {
        true => Ok(null),
        false => Err(io::Error::other("/dev/null is another file")),
    }
}

/// Mounts a tmpfs at an open directory.
pub(crate) fn mount_tmpfs(at: &OwnedFd, flags: MsFlags, options: &str) -> io::Result<()> {
    // mount(2) accepts only paths, and `.` cannot lead to another place.
    nix::unistd::fchdir(at)?;
    let mounted = mount(Some("tmpfs"), ".", Some("tmpfs"), flags, Some(options));
    nix::unistd::chdir("/")?;
    mounted.map_err(Into::into)
}

fn devices() -> Done {
    const NODES: [(&str, u64, u64); 6] = [
        ("/dev/null", 1, 3),
        ("/dev/zero", 1, 5),
        ("/dev/full", 1, 7),
        ("/dev/random", 1, 8),
        ("/dev/urandom", 1, 9),
        ("/dev/tty", 5, 0),
    ];
    const LINKS: [(&str, &str); 5] = [
        ("/dev/fd", "/proc/self/fd"),
        ("/dev/stdin", "/proc/self/fd/0"),
        ("/dev/stdout", "/proc/self/fd/1"),
        ("/dev/stderr", "/proc/self/fd/2"),
        ("/dev/ptmx", "pts/ptmx"),
    ];
    for (path, major, minor) in NODES {
        let all = Mode::from_bits_truncate(0o666);
        mknod(path, SFlag::S_IFCHR, all, makedev(major, minor))
            .map_err(io::Error::from)
            // `mknod` applies the umask, so set the mode again.
            .and_then(|()| fs::set_permissions(path, Permissions::from_mode(all.bits())))
            .map_err(|e| fail(format!("create {path}"), &e))?;
    }
    for (path, to) in LINKS {
        std::os::unix::fs::symlink(to, path).map_err(|e| fail(format!("create {path}"), &e))?;
    }
    Ok(())
}

/// Mounts the container's own cgroups below `/sys/fs/cgroup`. Only a privileged container may change them, which
/// systemd and container engines need.
pub(crate) fn cgroup_views(views: &[View], is_privileged: bool) -> Done {
    const AT: &str = "/sys/fs/cgroup";
    if views.iter().any(|v| !v.name.is_empty()) {
        put("tmpfs", AT, "tmpfs", PLAIN, "mode=755")?;
    }
    for view in views {
        let mut at = PathBuf::from(AT);
        if !view.name.is_empty() {
            at.push(&view.name);
            fs::create_dir(&at).map_err(|e| fail(format!("create {}", at.display()), &e))?;
        }
        let mut flags = PLAIN | MsFlags::MS_RELATIME;
        flags.set(MsFlags::MS_RDONLY, !is_privileged);
        put("cgroup", &at.to_string_lossy(), &view.fstype, flags, &view.options)?;
        link_controllers(Path::new(AT), &view.name)
            .map_err(|e| fail(format!("link the controllers of {}", at.display()), &e))?;
    }
    if is_privileged || views.iter().all(|v| v.name.is_empty()) {
        return Ok(());
    }
    make_read_only(Path::new(AT)).map_err(|e| fail(format!("make {AT} read-only"), &e))
}

/// Creates the links `cpu` and `cpuacct` to a combined hierarchy `cpu,cpuacct`, because programs use the
/// single names.
fn link_controllers(dir: &Path, hierarchy: &str) -> io::Result<()> {
    if !hierarchy.contains(',') {
        return Ok(());
    }
    hierarchy.split(',').try_for_each(|name| std::os::unix::fs::symlink(hierarchy, dir.join(name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controllers_of_one_hierarchy_are_found_by_each_name() {
        let dir = tempfile::tempdir().unwrap();
        for hierarchy in ["cpu,cpuacct", "memory"] {
            fs::create_dir(dir.path().join(hierarchy)).unwrap();
            link_controllers(dir.path(), hierarchy).unwrap();
        }
        for name in ["cpu", "cpuacct"] {
            assert_eq!(fs::read_link(dir.path().join(name)).unwrap(), Path::new("cpu,cpuacct"));
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 4);
    }
}
