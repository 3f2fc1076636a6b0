//! [`Walk`]: lists the files below a directory, which a container may change at the same time.
//!
//! A program can replace a directory or file by a link at any moment, and nest directories deeper than any path. So no
//! link is followed, and neither the stack nor the number of open files grows with the tree.

use std::collections::BTreeSet;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};

/// Iterator over all entries: a directory comes before its content, ordered by name. Deleted entries are left out.
pub struct Walk {
    root: File,
    /// Remaining paths, the next one last.
    ahead: Vec<PathBuf>,
    /// Parent directory of the last entry.
    folder: Option<(PathBuf, OwnedFd)>,
}

/// Returns the disk usage in bytes below a directory. Each file counts once, and unreadable ones do not count.
pub fn size(dir: &Path) -> u64 {
    usage(dir).0
}

/// Returns the [`size`] of a directory, and the number of inodes below it.
pub fn usage(dir: &Path) -> (u64, u64) {
    let mut seen = BTreeSet::new();
    let files = Walk::new(dir).into_iter().flatten().flatten().map(|entry| entry.about);
    files
        .filter(|about| seen.insert((about.dev(), about.ino())))
        .fold((0, 0), |(bytes, count), about| (bytes + about.blocks().saturating_mul(512), count + 1))
}

/// A file, directory or link.
pub struct Entry {
    /// Path relative to the root.
    pub path: PathBuf,
    /// Path for system calls that do not follow links in its last part. Valid until the next entry is read.
    pub real: PathBuf,
    pub about: Metadata,
}

impl Walk {
    pub fn new(root: &Path) -> io::Result<Walk> {
        let root = File::open(root)?;
        let mut walk = Walk { root, ahead: Vec::new(), folder: None };
        walk.look_into(Path::new(""))?;
        Ok(walk)
    }

    /// Opens a directory below the root.
    fn open(&self, path: &Path) -> io::Result<OwnedFd> {
        let how = OpenHow::new().flags(OFlag::O_DIRECTORY | OFlag::O_CLOEXEC);
        let how = how.resolve(ResolveFlag::RESOLVE_NO_SYMLINKS);
        openat2(&self.root, &Path::new(".").join(path), how).map_err(Into::into)
    }

    fn look_into(&mut self, path: &Path) -> io::Result<()> {
        let folder = self.open(path)?;
        let names = fs::read_dir(here(&folder))?.map(|entry| Ok(entry?.file_name()));
        let mut names = names.collect::<io::Result<Vec<_>>>()?;
        names.sort_unstable();
        self.ahead.extend(names.iter().rev().map(|name| path.join(name)));
        Ok(())
    }

    fn look(&mut self, path: PathBuf) -> io::Result<Entry> {
        let (parent, name) = (path.parent().unwrap_or(Path::new("")), path.file_name().unwrap_or_default());
        let folder = match self.folder.take().filter(|(at, _)| at == parent) {
            Some(known) => known,
            None => (parent.to_owned(), self.open(parent)?),
        };
        let real = here(&self.folder.insert(folder).1).join(name);
        let about = fs::symlink_metadata(&real)?;
        if about.is_dir() {
            self.look_into(&path)?;
        }
        Ok(Entry { path, real, about })
    }
}

impl Iterator for Walk {
    type Item = io::Result<Entry>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let path = self.ahead.pop()?;
            match self.look(path) {
                Err(e) if is_gone(&e) => {}
                found => return Some(found),
            }
        }
    }
}

fn here(folder: &OwnedFd) -> PathBuf {
    format!("/proc/self/fd/{}", folder.as_raw_fd()).into()
}

/// True if the file was deleted, or replaced by one of another type.
pub fn is_gone(e: &io::Error) -> bool {
    matches!(e.raw_os_error(), Some(libc::ENOENT | libc::ENOTDIR | libc::ELOOP | libc::EINVAL))
}

/// Opens a regular file only, as some devices act when they are opened.
pub fn open_plain(path: &Path) -> io::Result<File> {
    let found =
        File::options().read(true).custom_flags((OFlag::O_PATH | OFlag::O_NOFOLLOW).bits()).open(path)?;
    match found.metadata()?.is_file() {
        true => File::open(here(&found.into())),
        false => Err(io::Error::from_raw_os_error(libc::ENOENT)),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn folders_come_before_what_is_in_them_and_links_are_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        fs::create_dir_all(at("b/below")).unwrap();
        fs::create_dir(at("gone")).unwrap();
        fs::write(at("gone/file"), "").unwrap();
        for name in ["a", "b/below/file", "c"] {
            fs::write(at(name), name).unwrap();
        }
        symlink("/", at("b/link")).unwrap();
        let walk = Walk::new(dir.path()).unwrap();
        let mut paths = Vec::new();
        for entry in walk {
            let entry = entry.unwrap();
            assert_eq!(open_plain(&entry.real).is_ok(), entry.about.is_file());
            paths.push(entry.path.display().to_string());
            if paths.last().unwrap() == "gone" {
                fs::remove_dir_all(at("gone")).unwrap();
                symlink("b", at("gone")).unwrap();
            }
        }
        assert_eq!(paths, ["a", "b", "b/below", "b/below/file", "b/link", "c", "gone"]);
    }
}
