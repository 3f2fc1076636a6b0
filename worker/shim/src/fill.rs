//! Copies the image's content at the mount point into a new volume, as Docker does.
//!
//! A marker file indicates that the volume is new. It is locked during the copy and removed afterwards: if
//! two containers start together, only one of them copies, and an interrupted copy starts again.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use nix::fcntl::AtFlags;
use nix::sys::stat::{FchmodatFlags, Mode, SFlag, UtimensatFlags, fchmodat, mknod, utimensat};
use nix::sys::time::TimeSpec;
use nix::unistd::{Gid, Uid, UnlinkatFlags, fchownat, unlinkat};

/// Marker file of a new volume, opened so that it can be removed after the root has changed.
pub(crate) struct Marker {
    folder: OwnedFd,
    name: PathBuf,
    file: File,
}

impl Marker {
    /// Opens a marker; `None` if the volume is no longer new.
    pub(crate) fn open(path: &Path) -> io::Result<Option<Marker>> {
        let file = match File::options().read(true).write(true).open(path) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
            other => other?,
        };
        let (Some(folder), Some(name)) = (path.parent(), path.file_name()) else {
            return Err(io::ErrorKind::InvalidInput.into());
        };
        Ok(Some(Marker { folder: File::open(folder)?.into(), name: name.into(), file }))
    }

    /// Copies `from`, a directory of the image, into the volume with the root directory `volume`, unless
    /// another process has done so meanwhile. Changes the working directory of this process to `/`.
    pub(crate) fn fill(self, from: &Path, volume: &OwnedFd) -> io::Result<()> {
        self.file.lock()?;
        if self.file.metadata()?.nlink() == 0 {
            return Ok(());
        }
        // The image may contain anything at `/proc`, so the volume is only reachable through its descriptor.
        nix::unistd::fchdir(volume)?;
        let to = Path::new(".");
        empty(to)?;
        if fs::metadata(from).is_ok_and(|found| found.is_dir()) {
            copy_dir(from, to, &mut BTreeMap::new())?;
        }
        nix::unistd::syncfs(File::open(to)?)?;
        nix::unistd::chdir("/")?;
        unlinkat(&self.folder, &self.name, UnlinkatFlags::NoRemoveDir)?;
        // A marker that a power loss brings back would have the volume emptied, with what programs have synced since.
        Ok(nix::unistd::fsync(&self.folder)?)
    }
}

/// Removes the files of an interrupted copy.
fn empty(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            true => fs::remove_dir_all(entry.path())?,
            false => fs::remove_file(entry.path())?,
        }
    }
    Ok(())
}

/// Copied files with several hard links: device and inode number, and the path of the first copy.
type Links = BTreeMap<(u64, u64), PathBuf>;

fn copy_dir(from: &Path, to: &Path, links: &mut Links) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        let meta = fs::symlink_metadata(&from)?;
        if meta.is_dir() {
            fs::create_dir(&to)?;
            copy_dir(&from, &to, links)?;
            continue;
        }
        let number = (meta.dev(), meta.ino());
        if let Some(first) = links.get(&number) {
            fs::hard_link(first, &to)?;
            continue;
        }
        if meta.nlink() > 1 {
            links.insert(number, to.clone());
        }
        copy_file(&from, &to, &meta)?;
    }
    // Last, because the mode may forbid writing.
    copy_attributes(from, to, &fs::metadata(from)?)
}

fn copy_file(from: &Path, to: &Path, meta: &Metadata) -> io::Result<()> {
    let kind = meta.file_type();
    if kind.is_symlink() {
        std::os::unix::fs::symlink(fs::read_link(from)?, to)?;
    } else if kind.is_file() {
        fs::copy(from, to)?;
    } else {
        let what = match () {
            () if kind.is_fifo() => SFlag::S_IFIFO,
            () if kind.is_char_device() => SFlag::S_IFCHR,
            () if kind.is_block_device() => SFlag::S_IFBLK,
            // A socket is useless without its program.
            () => return Ok(()),
        };
        mknod(to, what, Mode::from_bits_truncate(meta.mode()), meta.rdev())?;
    }
    copy_attributes(from, to, meta)
}

/// Copies owner, extended attributes, mode and times, in an order in which no step reverts another.
fn copy_attributes(from: &Path, to: &Path, meta: &Metadata) -> io::Result<()> {
    let here = nix::fcntl::AT_FDCWD;
    let (uid, gid) = (Uid::from_raw(meta.uid()), Gid::from_raw(meta.gid()));
    let is_link = meta.file_type().is_symlink();
    fchownat(here, to, Some(uid), Some(gid), AtFlags::AT_SYMLINK_NOFOLLOW)?;
    if is_link {
        return Ok(());
    }
    for name in xattr::list(from).into_iter().flatten() {
        // Skip the attributes of the overlay. The volume's file system may not support others.
        // Its SELinux label is that of one container, and the volume has its own.
        if !name.to_string_lossy().starts_with("trusted.")
            && name != "security.selinux"
            && let Ok(Some(value)) = xattr::get(from, &name)
        {
            let _as_far_as_it_can = xattr::set_deref(to, &name, &value);
        }
    }
    fchmodat(here, to, Mode::from_bits_truncate(meta.mode()), FchmodatFlags::FollowSymlink)?;
    let time = |seconds, nanoseconds| TimeSpec::new(seconds, nanoseconds);
    let (read, written) = (time(meta.atime(), meta.atime_nsec()), time(meta.mtime(), meta.mtime_nsec()));
    utimensat(here, to, &read, &written, UtimensatFlags::FollowSymlink).map_err(Into::into)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    fn world() -> (tempfile::TempDir, PathBuf, PathBuf) {
        // Gives this test a working directory of its own, so that the others keep theirs.
        nix::sched::unshare(nix::sched::CloneFlags::CLONE_FS).unwrap();
        let dir = tempfile::tempdir().unwrap();
        let (image, volume) = (dir.path().join("image"), dir.path().join("volume"));
        fs::create_dir_all(image.join("sub")).unwrap();
        fs::write(image.join("sub/file"), "content").unwrap();
        fs::hard_link(image.join("sub/file"), image.join("twin")).unwrap();
        std::os::unix::fs::symlink("sub/file", image.join("link")).unwrap();
        fs::set_permissions(&image, fs::Permissions::from_mode(0o750)).unwrap();
        fs::create_dir(&volume).unwrap();
        fs::write(dir.path().join("new"), "").unwrap();
        (dir, image, volume)
    }

    fn fill(dir: &Path, image: &Path, volume: &Path) -> bool {
        let Some(marker) = Marker::open(&dir.join("new")).unwrap() else { return false };
        marker.fill(image, &File::open(volume).unwrap().into()).unwrap();
        true
    }

    #[test]
    fn a_new_volume_gets_all_that_the_image_has_there() {
        let (dir, image, volume) = world();
        fs::write(volume.join("half"), "of a copy that was killed").unwrap();
        assert!(fill(dir.path(), &image, &volume));
        assert_eq!(fs::read_to_string(volume.join("link")).unwrap(), "content");
        let ino = |name: &str| fs::metadata(volume.join(name)).unwrap().ino();
        assert_eq!(ino("twin"), ino("sub/file"));
        assert_eq!(fs::metadata(&volume).unwrap().mode() & 0o777, 0o750);
        assert!(!volume.join("half").exists());
        fs::write(volume.join("mine"), "x").unwrap();
        assert!(!fill(dir.path(), &image, &volume), "it is not new any more");
        assert!(volume.join("mine").exists());
    }

    #[test]
    fn of_two_that_fill_it_one_does() {
        let (dir, image, volume) = world();
        let [first, second] = [0, 1].map(|_| Marker::open(&dir.path().join("new")).unwrap().unwrap());
        first.fill(&image, &File::open(&volume).unwrap().into()).unwrap();
        fs::write(volume.join("mine"), "x").unwrap();
        second.fill(&image, &File::open(&volume).unwrap().into()).unwrap();
        assert!(volume.join("mine").exists());
    }
}
