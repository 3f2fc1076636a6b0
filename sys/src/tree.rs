//! Recursive removal of folders, of any depth.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2, renameat};
use nix::unistd::{UnlinkatFlags, unlinkat};

use crate::file::if_exists;

/// Deepest level of nested folders that is opened. A deeper folder is first moved to the top, so that neither the stack
/// nor the number of open files grows with the depth of the tree.
const DEEPEST: u32 = 64;

/// Removes a folder and everything in it. Symbolic links are removed, not followed, and mounted file systems are left
/// alone.
///
/// # Errors
/// If the folder does not exist, or an entry in it cannot be removed, such as a mount point.
pub fn remove(dir: &Path) -> io::Result<()> {
    let mut tree = Tree { top: open(dir)?, moved: 0 };
    loop {
        let before = tree.moved;
        tree.empty(&tree.top.try_clone()?, 0)?;
        if tree.moved == before {
            return fs::remove_dir(dir);
        }
    }
}

/// Like [`remove`], but succeeds if the folder does not exist.
///
/// # Errors
/// If an entry cannot be removed, such as a mount point.
pub fn remove_if_exists(dir: &Path) -> io::Result<()> {
    if_exists(remove(dir))?;
    Ok(())
}

struct Tree {
    top: File,
    /// Number of folders moved to the top so far.
    moved: u64,
}

impl Tree {
    fn empty(&mut self, folder: &File, depth: u32) -> io::Result<()> {
        let here = PathBuf::from(format!("/proc/self/fd/{}", folder.as_raw_fd()));
        for entry in fs::read_dir(&here)? {
            let entry = entry?;
            let name = entry.file_name();
            if !entry.file_type()?.is_dir() {
                unlinkat(folder, name.as_os_str(), UnlinkatFlags::NoRemoveDir)?;
            } else if depth == DEEPEST {
                self.move_up(folder, &name)?;
            } else {
                self.empty(&open_in(folder, &name)?, depth + 1)?;
                unlinkat(folder, name.as_os_str(), UnlinkatFlags::RemoveDir)?;
            }
        }
        Ok(())
    }

    fn move_up(&mut self, folder: &File, name: &OsStr) -> io::Result<()> {
        loop {
            let free = format!(".moved-{}", self.moved);
            self.moved += 1;
            match renameat(folder, name, &self.top, free.as_str()) {
                // The name is taken by an entry of the tree: try the next one.
                Err(Errno::EEXIST | Errno::ENOTEMPTY | Errno::ENOTDIR) => {}
                moved => return moved.map_err(Into::into),
            }
        }
    }
}

fn open(dir: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags(libc::O_DIRECTORY | libc::O_NOFOLLOW).open(dir)
}

/// Opens a folder in another one. Fails at a mount point: the data there may belong to a file server.
fn open_in(folder: &File, name: &OsStr) -> io::Result<File> {
    let flags = OFlag::O_RDONLY | OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    let how = OpenHow::new().flags(flags).resolve(ResolveFlag::RESOLVE_NO_XDEV);
    match openat2(folder, name, how) {
        Err(Errno::EXDEV) => {
            let why = format!("a file system is mounted at {}: unmount it first", Path::new(name).display());
            Err(io::Error::new(io::ErrorKind::ResourceBusy, why))
        }
        opened => Ok(opened?.into()),
    }
}

#[cfg(test)]
mod tests {
    use nix::mount::{MntFlags, MsFlags, mount, umount2};
    use nix::sys::stat::{Mode, mkdirat};

    use super::*;

    #[test]
    #[ignore = "needs root"]
    fn what_is_mounted_in_a_tree_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let (server, tree) = (dir.path().join("server"), dir.path().join("tree"));
        let mounted = tree.join("volume/_data");
        fs::create_dir(&server).unwrap();
        fs::create_dir_all(&mounted).unwrap();
        fs::write(server.join("row"), "42").unwrap();
        mount(Some(&server), &mounted, None::<&str>, MsFlags::MS_BIND, None::<&str>).unwrap();
        let refused = remove(&tree);
        umount2(&mounted, MntFlags::MNT_DETACH).unwrap();
        assert_eq!(refused.unwrap_err().kind(), io::ErrorKind::ResourceBusy);
        assert_eq!(fs::read_to_string(server.join("row")).unwrap(), "42");
        remove(&tree).unwrap();
    }

    #[test]
    fn a_tree_deeper_than_any_path_goes() {
        // Not in /tmp: this takes minutes on a disk mounted with `discard`.
        let dir = tempfile::tempdir_in("/dev/shm").unwrap();
        let (tree, kept) = (dir.path().join("tree"), dir.path().join("kept"));
        fs::create_dir(&tree).unwrap();
        fs::write(&kept, "").unwrap();
        fs::write(tree.join(".moved-0"), "in the way").unwrap();
        std::os::unix::fs::symlink(&kept, tree.join("link")).unwrap();
        let mut at = open(&tree).unwrap();
        for _ in 0..20_000 {
            mkdirat(&at, "d", Mode::S_IRWXU).unwrap();
            at = open(&PathBuf::from(format!("/proc/self/fd/{}/d", at.as_raw_fd()))).unwrap();
        }
        remove(&tree).unwrap();
        assert!(!tree.exists() && kept.exists());
        assert_eq!(remove(&tree).unwrap_err().kind(), io::ErrorKind::NotFound);
        remove_if_exists(&tree).unwrap();
    }
}
