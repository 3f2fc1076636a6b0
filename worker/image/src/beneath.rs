//! Resolves names below a directory without ever leaving it.
//!
//! A name from an archive is resolved one component at a time, relative to a directory that was opened in the same way,
//! and `..` is refused. The kernel resolves symbolic links as if the directory were the root (`RESOLVE_IN_ROOT`):
//! layers may write through their own links (`lib -> usr/lib`, then `lib/x`), as in Docker, and a link to `/etc` leads
//! to `/etc` of the layer. No step depends on a check that a concurrent change could invalidate.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, open, openat, openat2, readlink};
use nix::sys::stat::{FchmodatFlags, Mode, fchmodat, mkdirat};

/// Components of a name below a root, none of them empty, `.` or `..`.
pub(crate) type Components = Vec<OsString>;

/// Reason why a name is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outside {
    /// The name contains `..`.
    DotDot,
    /// The name contains a NUL, or it or one of its components is longer than Linux allows.
    Malformed,
}

/// `PATH_MAX` of linux/limits.h, with the NUL at the end.
const PATH_MAX: usize = 4096;

/// Splits a name from an archive; a leading `/` stands for the root of the archive.
pub(crate) fn components(name: &[u8]) -> Result<Components, Outside> {
    if name.len() >= PATH_MAX {
        return Err(Outside::Malformed);
    }
    let mut out = Vec::new();
    for part in name.split(|b| *b == b'/') {
        match part {
            b"" | b"." => {}
            b".." => return Err(Outside::DotDot),
            _ if part.contains(&0) || part.len() > 255 => return Err(Outside::Malformed),
            _ => out.push(OsStr::from_bytes(part).to_os_string()),
        }
    }
    Ok(out)
}

/// A directory below which names are resolved. Keeps the last directory open.
pub(crate) struct Root {
    fd: OwnedFd,
    last: Option<(Components, OwnedFd)>,
    /// Directories that were created as parents of other entries, with all links resolved.
    implied: BTreeSet<PathBuf>,
    /// Total bytes of all names ever added to `implied`.
    implied_bytes: usize,
}

const FOLLOWED: OFlag = OFlag::O_PATH.union(OFlag::O_DIRECTORY).union(OFlag::O_CLOEXEC);
const DIRECTORY: OFlag = FOLLOWED.union(OFlag::O_NOFOLLOW);

impl Root {
    pub(crate) fn open(path: &Path) -> Result<Root, Errno> {
        let fd = open(path, DIRECTORY, Mode::empty())?;
        Ok(Root { fd, last: None, implied: BTreeSet::new(), implied_bytes: 0 })
    }

    /// Returns the directories that were created as parents, and are not in the archive themselves.
    pub(crate) fn into_implied(self) -> BTreeSet<PathBuf> {
        self.implied
    }

    /// Returns the total bytes of the names of all directories that were created as parents.
    pub(crate) fn implied_bytes(&self) -> usize {
        self.implied_bytes
    }

    /// Removes `file` from `implied`: the archive contains this directory, or it was removed with all below it.
    pub(crate) fn no_more_implied(
        &mut self,
        parent: &[OsString],
        file: &OsStr,
        removed: bool,
    ) -> Result<(), Errno> {
        if self.implied.is_empty() {
            return Ok(());
        }
        let root = place_of(&self.fd)?;
        let path = below(&root, &place_of(self.directory(parent, false)?)?)?.join(file);
        self.implied.remove(&path);
        if removed {
            let below = self.implied.range(path.clone()..).take_while(|made| made.starts_with(&path));
            for made in below.cloned().collect::<Vec<_>>() {
                self.implied.remove(&made);
            }
        }
        Ok(())
    }

    /// Returns the directory at `parts`. `ENOTDIR` if a component is neither a directory nor a link to an existing one.
    pub(crate) fn directory(&mut self, parts: &[OsString], create: bool) -> Result<&OwnedFd, Errno> {
        if parts.is_empty() {
            return Ok(&self.fd);
        }
        let known = self.last.as_ref().is_some_and(|(at, _)| at == parts);
        if !known {
            let fd = self.walk(parts, create)?;
            self.last = Some((parts.to_vec(), fd));
        }
        Ok(&self.last.as_ref().expect("set just above").1)
    }

    fn walk(&mut self, parts: &[OsString], create: bool) -> Result<OwnedFd, Errno> {
        let mut at = self.fd.try_clone().map_err(|_| Errno::EMFILE)?;
        for (n, part) in parts.iter().enumerate() {
            at = match openat(&at, part.as_os_str(), DIRECTORY, Mode::empty()) {
                Err(Errno::ENOTDIR) => self.follow(&parts[..=n])?,
                Err(Errno::ENOENT) if create => {
                    let made = make_directory(&at, part)?;
                    let path = below(&place_of(&self.fd)?, &place_of(&made)?)?;
                    self.implied_bytes += path.as_os_str().len();
                    self.implied.insert(path);
                    made
                }
                other => other?,
            };
        }
        Ok(at)
    }

    fn follow(&self, parts: &[OsString]) -> Result<OwnedFd, Errno> {
        let path: PathBuf = parts.iter().collect();
        let within = ResolveFlag::RESOLVE_IN_ROOT.union(ResolveFlag::RESOLVE_NO_MAGICLINKS);
        let how = OpenHow::new().flags(FOLLOWED).resolve(within);
        loop {
            match openat2(&self.fd, &path, how) {
                // A rename or mount elsewhere on this machine has interrupted the resolution of a `..`.
                Err(Errno::EAGAIN) => {}
                found => return found.map_err(|_| Errno::ENOTDIR),
            }
        }
    }

    /// Closes the last directory. Must be called when a directory or a link may have been removed or replaced.
    pub(crate) fn forget(&mut self) {
        self.last = None;
    }
}

/// Creates a directory with Docker's default permissions for one that is not in the archive, whatever the umask is.
fn make_directory(parent: &OwnedFd, name: &OsStr) -> Result<OwnedFd, Errno> {
    let mode = Mode::from_bits_truncate(0o755);
    mkdirat(parent, name, mode)?;
    fchmodat(parent, name, mode, FchmodatFlags::FollowSymlink)?;
    openat(parent, name, DIRECTORY, Mode::empty())
}

/// The path of an open directory on this machine.
fn place_of(dir: &OwnedFd) -> Result<PathBuf, Errno> {
    readlink(&Path::new("/proc/self/fd").join(dir.as_raw_fd().to_string())).map(PathBuf::from)
}

fn below(root: &Path, dir: &Path) -> Result<PathBuf, Errno> {
    dir.strip_prefix(root).map(Path::to_path_buf).map_err(|_| Errno::EXDEV)
}

/// Returns a path to `name` in an open directory, for calls that accept only paths. The link in `/proc` leads to
/// exactly this directory; callers use only calls that do not follow `name` itself.
pub(crate) fn through(dir: impl AsFd, name: &OsStr) -> PathBuf {
    Path::new("/proc/self/fd").join(dir.as_fd().as_raw_fd().to_string()).join(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_taken_apart_safely() {
        assert_eq!(components(b"/etc//./passwd").unwrap(), ["etc", "passwd"]);
        assert!(components(b"./").unwrap().is_empty());
        assert_eq!(components(b"a/../../b"), Err(Outside::DotDot));
        assert_eq!(components(b"a\0b"), Err(Outside::Malformed));
        assert_eq!(components(&[b'a'; 256]), Err(Outside::Malformed));
        assert_eq!(components(&b"a/".repeat(2047)).unwrap().len(), 2047);
        assert_eq!(components(&b"a/".repeat(2048)), Err(Outside::Malformed));
    }

    #[test]
    fn links_lead_nowhere_outside() {
        let dir = tempfile::tempdir().unwrap();
        for (name, to) in [("link", "/etc"), ("up", "../../../../../etc"), ("magic", "/proc/self/root")] {
            std::os::unix::fs::symlink(to, dir.path().join(name)).unwrap();
        }
        let mut root = Root::open(dir.path()).unwrap();
        for name in ["link", "up", "magic"] {
            assert_eq!(root.directory(&[name.into()], true).unwrap_err(), Errno::ENOTDIR);
        }
        std::fs::create_dir(dir.path().join("etc")).unwrap();
        for name in ["link", "up"] {
            let parts = [name.into(), "below".into()];
            root.directory(&parts, true).unwrap();
            root.forget();
            std::fs::remove_dir(dir.path().join("etc/below")).unwrap();
        }
        assert_eq!(root.directory(&["new".into()], false).unwrap_err(), Errno::ENOENT);
        assert!(root.directory(&["new".into(), "deep".into()], true).is_ok());
        assert!(dir.path().join("new/deep").is_dir());
    }
}
