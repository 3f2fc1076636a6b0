//! Sets the SELinux label of files on the host that a container mounts.

use std::fs::File;
use std::io;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};

use swarm_sys::walk::Walk;

const ATTRIBUTE: &str = "security.selinux";
/// Folders that the host's own programs could not use any more with the label of containers.
const SYSTEM: &[&str] = &[
    "/",
    "/bin",
    "/boot",
    "/dev",
    "/etc",
    "/etc/pki",
    "/home",
    "/lib",
    "/lib64",
    "/media",
    "/mnt",
    "/opt",
    "/proc",
    "/root",
    "/run",
    "/sbin",
    "/srv",
    "/sys",
    "/tmp",
    "/usr",
    "/usr/bin",
    "/usr/lib",
    "/usr/lib64",
    "/usr/sbin",
    "/var",
    "/var/lib",
    "/var/log",
];

/// Labels one file, without following a link. File systems without labels are skipped, as in Docker.
pub(crate) fn label_file(path: &Path, label: &str) -> io::Result<()> {
    set(path, ATTRIBUTE, label)
}

/// Labels the source of a bind mount with all files below it. Refuses the folders of the system.
pub(crate) fn label_source(source: &Path, label: &str) -> io::Result<()> {
    let source = source.canonicalize()?;
    if SYSTEM.iter().any(|folder| source == Path::new(folder)) {
        return Err(io::Error::other(
            "the host needs the labels of this directory: remove `z` or `Z` from the mount",
        ));
    }
    set_all(&source, ATTRIBUTE, label)
}

/// Labels the data of a volume, unless its folder has the label, which new files inherit. A volume that is mounted from
/// elsewhere is skipped: it may be any folder of the host.
pub(crate) fn label_volume(data: &Path, label: &str) -> io::Result<()> {
    if is_mount_point(data)? || has(data, ATTRIBUTE, label) {
        return Ok(());
    }
    set_all(data, ATTRIBUTE, label)
}

fn is_mount_point(path: &Path) -> io::Result<bool> {
    let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else { return Ok(true) };
    let how = OpenHow::new().flags(OFlag::O_PATH | OFlag::O_CLOEXEC).resolve(ResolveFlag::RESOLVE_NO_XDEV);
    match openat2(File::open(parent)?, name, how) {
        Ok(_) => Ok(false),
        Err(Errno::EXDEV) => Ok(true),
        Err(e) => Err(e.into()),
    }
}

fn has(path: &Path, attribute: &str, label: &str) -> bool {
    // The kernel returns labels with a terminating zero.
    let value = xattr::get(path, attribute).ok().flatten();
    value.is_some_and(|value| value.strip_suffix(b"\0").unwrap_or(value.as_slice()) == label.as_bytes())
}

fn set(path: &Path, attribute: &str, label: &str) -> io::Result<()> {
    match xattr::set(path, attribute, label.as_bytes()) {
        // A running container may have removed the file.
        Err(e) if matches!(e.raw_os_error(), Some(libc::EOPNOTSUPP | libc::ENOENT)) => Ok(()),
        done => done,
    }
}

/// Labels the root last, so that its label shows that all files have it.
fn set_all(root: &Path, attribute: &str, label: &str) -> io::Result<()> {
    if root.is_dir() {
        for entry in Walk::new(root)? {
            set(&entry?.real, attribute, label)?;
        }
    }
    set(root, attribute, label)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    #[ignore = "needs root"]
    fn all_files_are_labelled_and_no_link_is_followed() {
        // Root can set these on any kind of file, with and without SELinux.
        let attribute = "trusted.label";
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::create_dir_all(at("data/sub")).unwrap();
        fs::create_dir(at("outside")).unwrap();
        fs::write(at("data/sub/file"), "").unwrap();
        fs::write(at("outside/file"), "").unwrap();
        symlink(at("outside"), at("data/link")).unwrap();
        set_all(&at("data"), attribute, "a").unwrap();
        let labelled = ["data", "data/sub", "data/sub/file", "data/link", "outside", "outside/file"];
        assert_eq!(
            labelled.map(|name| has(&at(name), attribute, "a")),
            [true, true, true, true, false, false]
        );
        assert!(!is_mount_point(&at("data")).unwrap() && is_mount_point(Path::new("/proc")).unwrap());
    }
}
