//! Resolves paths in a container's root, for a process with more rights than the container's programs.
//!
//! An image or a volume may contain a link, a pipe or a device in the place of a folder, and another
//! container may change a volume at any time. Each path is therefore resolved only once, and later operations
//! use the file that was found (`O_PATH`). Links of `/proc` to open files of processes are not followed,
//! because they could lead to files of the host.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::path::{Component, Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, OFlag, OpenHow, ResolveFlag, openat, openat2};
use nix::sys::stat::{Mode, SFlag, fstat, mkdirat};
use nix::sys::statfs::{PROC_SUPER_MAGIC, fstatfs};

/// Most links that are followed for one path, as in the kernel.
const LINKS_MAX: u32 = 40;

fn open(path: &Path, flags: OFlag) -> io::Result<OwnedFd> {
    let how = OpenHow::new().flags(flags | OFlag::O_CLOEXEC).resolve(ResolveFlag::RESOLVE_NO_MAGICLINKS);
    openat2(AT_FDCWD, path, how).map_err(Into::into)
}

/// Opens the target of a path with `O_PATH`, as a mount point or working directory.
pub(crate) fn find(path: &Path) -> io::Result<OwnedFd> {
    open(path, OFlag::O_PATH)
}

/// Changes the working directory of this process.
pub(crate) fn change_directory(path: &str) -> io::Result<()> {
    nix::unistd::fchdir(find(Path::new(path))?).map_err(Into::into)
}

/// Returns the type of an open file, and the device number if it is a device.
pub(crate) fn kind(file: &OwnedFd) -> io::Result<(SFlag, u64)> {
    let about = fstat(file)?;
    Ok((SFlag::from_bits_truncate(about.st_mode) & SFlag::S_IFMT, about.st_rdev))
}

/// True if the file is a folder.
pub(crate) fn is_dir(file: &OwnedFd) -> io::Result<bool> {
    Ok(kind(file)?.0 == SFlag::S_IFDIR)
}

/// Reads a regular file of the image, up to 16 MiB. Other files are refused: a pipe or a device might never
/// end, and reading a file of `/proc` may change the kernel's state.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    read_plain(open(path, READ)?)
}

/// Same as [`read`], with links resolved in the root of another process.
pub(crate) fn read_below(root: &File, path: &Path) -> io::Result<Vec<u8>> {
    let within = ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_MAGICLINKS;
    read_plain(openat2(root, path, OpenHow::new().flags(READ | OFlag::O_CLOEXEC).resolve(within))?)
}

const READ: OFlag = OFlag::O_RDONLY.union(OFlag::O_NONBLOCK).union(OFlag::O_NOCTTY);

fn read_plain(file: OwnedFd) -> io::Result<Vec<u8>> {
    const MOST: u64 = 16 << 20;
    if kind(&file)?.0 != SFlag::S_IFREG || fstatfs(&file)?.filesystem_type() == PROC_SUPER_MAGIC {
        return Err(io::Error::other("not a regular file"));
    }
    let mut content = Vec::new();
    File::from(file).take(MOST).read_to_end(&mut content)?;
    Ok(content)
}

/// Opens the folder or file at a path, and creates it with all parent folders if it is missing. The missing
/// target of a link is created too: images contain links to files that a complete system creates when it
/// starts (mostly `/etc/resolv.conf`).
pub(crate) fn make(path: &Path, wants_dir: bool) -> io::Result<OwnedFd> {
    let path = without_links(path)?;
    let mut at = open(Path::new("/"), OFlag::O_PATH)?;
    let mut parts = path.iter().skip(1).peekable();
    if parts.peek().is_none() {
        return Err(io::Error::other("it leads to the root"));
    }
    while let Some(part) = parts.next() {
        at = step(&at, part, wants_dir || parts.peek().is_some())?;
    }
    let kind = kind(&at)?.0;
    match (kind == SFlag::S_IFDIR, wants_dir) {
        // Replaced by a link after the links were resolved.
        _ if kind == SFlag::S_IFLNK => Err(Errno::ELOOP.into()),
        (true, false) => Err(Errno::EISDIR.into()),
        (false, true) => Err(Errno::ENOTDIR.into()),
        (true, true) | (false, false) => Ok(at),
    }
}

/// Resolves all links in a path. Parts that do not exist are kept.
pub(crate) fn without_links(path: &Path) -> io::Result<PathBuf> {
    let mut open: Vec<OsString> = parts(path).rev().collect();
    let (mut at, mut links) = (PathBuf::from("/"), 0);
    while let Some(part) = open.pop() {
        if part == ".." {
            at.pop();
            continue;
        }
        at.push(&part);
        match fs::read_link(&at) {
            Ok(to) => {
                links += 1;
                if links > LINKS_MAX {
                    return Err(Errno::ELOOP.into());
                }
                at.pop();
                if to.is_absolute() {
                    at = PathBuf::from("/");
                }
                open.extend(parts(&to).rev());
            }
            Err(e) if e.raw_os_error() == Some(libc::EINVAL) || e.kind() == io::ErrorKind::NotFound => {}
            Err(e) => return Err(e),
        }
    }
    Ok(at)
}

/// Splits `/a/./b/..` into `a`, `b`, `..`.
fn parts(path: &Path) -> impl DoubleEndedIterator<Item = OsString> {
    path.components().filter_map(|part| match part {
        Component::Normal(name) => Some(name.to_owned()),
        Component::ParentDir => Some("..".into()),
        Component::Prefix(_) | Component::RootDir | Component::CurDir => None,
    })
}

/// Opens an entry of a folder, and creates it if it is missing.
fn step(folder: &OwnedFd, name: &OsStr, wants_dir: bool) -> io::Result<OwnedFd> {
    let look = || openat(folder, name, OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC, Mode::empty());
    match look() {
        Err(Errno::ENOENT) => {}
        found => return Ok(found?),
    }
    let made = if wants_dir {
        mkdirat(folder, name, Mode::from_bits_truncate(0o777))
    } else {
        let new = OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC;
        openat(folder, name, new, Mode::from_bits_truncate(0o666)).map(drop)
    };
    match made {
        // Another container with the same volume has created it meanwhile.
        Ok(()) | Err(Errno::EEXIST) => Ok(look()?),
        Err(e) => Err(e.into()),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_link_to_nothing_is_followed_to_where_the_file_is_to_be() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::create_dir(at("etc")).unwrap();
        symlink("../run/resolve/stub.conf", at("etc/resolv.conf")).unwrap();
        make(&at("etc/resolv.conf"), false).unwrap();
        assert!(at("run/resolve/stub.conf").is_file());
        assert!(fs::symlink_metadata(at("etc/resolv.conf")).unwrap().is_symlink(), "the link stays");
        symlink(at("new"), at("link")).unwrap();
        make(&at("link/folder"), true).unwrap();
        assert!(at("new/folder").is_dir());
    }

    #[test]
    fn what_is_in_the_way_is_an_error_and_stays() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::write(at("file"), "content").unwrap();
        symlink("round", at("round")).unwrap();
        let error = |name: &str, wants_dir| make(&at(name), wants_dir).unwrap_err().raw_os_error();
        assert_eq!(error("file", true), Some(libc::ENOTDIR));
        assert_eq!(error("file/below", false), Some(libc::ENOTDIR));
        assert_eq!(error("", false), Some(libc::EISDIR));
        symlink("/", at("root")).unwrap();
        assert!(make(&at("root"), true).is_err(), "nothing is mounted over the root");
        assert_eq!(error("round", false), Some(libc::ELOOP));
        make(&at("file"), false).unwrap();
        assert_eq!(fs::read_to_string(at("file")).unwrap(), "content");
    }

    #[test]
    fn only_plain_files_are_read() {
        let dir = tempfile::tempdir().unwrap();
        let pipe = dir.path().join("pipe");
        nix::unistd::mkfifo(&pipe, Mode::S_IRWXU).unwrap();
        let file = File::open(dir.path()).unwrap();
        let magic = format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&file));
        for odd in [pipe.as_path(), Path::new("/proc/self/status"), Path::new("/dev/zero"), dir.path()] {
            assert!(read(odd).is_err(), "{}", odd.display());
        }
        assert_eq!(find(Path::new(&magic)).unwrap_err().raw_os_error(), Some(libc::ELOOP));
    }

    #[test]
    fn a_large_file_is_read_up_to_the_limit() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(64 << 20).unwrap();
        assert_eq!(read(file.path()).unwrap().len(), 16 << 20);
    }
}
