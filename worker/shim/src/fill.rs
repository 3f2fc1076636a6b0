//! Copies the image's content at the mount point into an empty volume, as Docker does.
//!
//! ```text
//! VOLUME/.swarmd-fill/BOOT-ID   the copy in progress; nodes that share a file server each have their own
//! VOLUME/.swarmd-fill/ready     the complete copy, whose entries are moved into the volume
//! ```
//!
//! Nothing outside of that directory is deleted or overwritten, so an interrupted copy is never confused with a user's files.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use nix::fcntl::AtFlags;
use nix::sys::stat::{FchmodatFlags, Mode, SFlag, UtimensatFlags, fchmodat, mknod, utimensat};
use nix::sys::time::TimeSpec;
use nix::unistd::{Gid, Uid, fchownat};
use swarm_sys::file::if_exists;

const WORK: &str = ".swarmd-fill";
const READY: &str = ".swarmd-fill/ready";

/// True if a directory has no files, apart from an unfinished copy from an image.
///
/// # Errors
/// If the directory cannot be read.
pub fn is_empty(dir: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(dir)? {
        if entry?.file_name() != WORK {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Fills a volume. Created before the root changes, while the host's `/proc` can be read.
pub(crate) struct Filler {
    staging: PathBuf,
}

impl Filler {
    pub(crate) fn new() -> io::Result<Filler> {
        let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
        Ok(Filler { staging: Path::new(WORK).join(boot_id.trim()) })
    }

    /// Copies `from`, a directory of the image, into the volume with the root directory `volume`, if that is empty.
    /// Changes the working directory of this process to `/`.
    pub(crate) fn fill(&self, from: &Path, volume: &OwnedFd) -> io::Result<()> {
        // The image may contain anything at `/proc`, so the volume is only reachable through its descriptor.
        let filled = nix::unistd::fchdir(volume).map_err(Into::into).and_then(|()| self.fill_here(from));
        nix::unistd::chdir("/")?;
        // A file server may be read-only or deny root, and still serve the container's user.
        let denied = [ErrorKind::PermissionDenied, ErrorKind::ReadOnlyFilesystem, ErrorKind::Unsupported];
        filled.or_else(|e| if denied.contains(&e.kind()) { Ok(()) } else { Err(e) })
    }

    fn fill_here(&self, from: &Path) -> io::Result<()> {
        let here = Path::new(".");
        let is_due = from.is_dir() && is_empty(here)?;
        // Checked second: the files of a container that is filling the volume appear before this directory is removed.
        if !is_directory(WORK) {
            if !is_due {
                return Ok(());
            }
            if is_empty(from)? {
                return copy_attributes(from, here, &fs::metadata(from)?);
            }
            DirBuilder::new().recursive(true).mode(0o700).create(WORK)?;
        }
        // Not the volume's own directory, which databases lock while they run. Only saves work, so it may fail.
        let _lock = File::open(WORK).and_then(|work| work.lock().map(|()| work));
        let staged = if from.is_dir() { self.stage(from) } else { Ok(()) };
        // The copy also fails if another node was faster, and has removed it.
        let is_overtaken = is_directory(READY) || !is_empty(here)?;
        publish()?;
        // The next mount removes what is left.
        let _left = fs::remove_dir_all(WORK);
        if is_overtaken { Ok(()) } else { staged }
    }

    /// Makes the complete copy, unless there is one or the volume has files.
    fn stage(&self, from: &Path) -> io::Result<()> {
        let is_due = || Ok::<_, io::Error>(!is_directory(READY) && is_empty(Path::new("."))?);
        if is_due()? {
            if_exists(fs::remove_dir_all(&self.staging))?;
            DirBuilder::new().recursive(true).mode(0o700).create(&self.staging)?;
            copy_dir(from, &self.staging, &mut BTreeMap::new())?;
            nix::unistd::syncfs(File::open(&self.staging)?)?;
            if is_due()? {
                fs::rename(&self.staging, READY)?;
            }
        }
        Ok(())
    }
}

fn is_directory(path: &str) -> bool {
    fs::symlink_metadata(path).is_ok_and(|found| found.is_dir())
}

/// Moves the entries of a complete copy into the volume, except for names that it has. Another node may do the same meanwhile.
fn publish() -> io::Result<()> {
    let (ready, here) = (Path::new(READY), Path::new("."));
    let Some(about) = if_exists(fs::symlink_metadata(ready))?.filter(Metadata::is_dir) else { return Ok(()) };
    for entry in if_exists(fs::read_dir(ready))?.into_iter().flatten() {
        let name = entry?.file_name();
        if if_exists(fs::symlink_metadata(&name))?.is_none() {
            if_exists(fs::rename(ready.join(&name), &name))?;
        }
    }
    copy_attributes(ready, here, &about)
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
        (dir, image, volume)
    }

    fn fill(image: &Path, volume: &Path) {
        Filler::new().unwrap().fill(image, &File::open(volume).unwrap().into()).unwrap();
    }

    fn names(dir: &Path) -> Vec<String> {
        let entries = fs::read_dir(dir).unwrap();
        let mut names: Vec<_> = entries.map(|one| one.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    fn mode(dir: &Path) -> u32 {
        fs::metadata(dir).unwrap().mode() & 0o777
    }

    fn put(path: &Path, text: &str) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    #[test]
    fn an_empty_volume_gets_all_that_the_image_has_there() {
        let (_dir, image, volume) = world();
        fill(&image.join("absent"), &volume);
        assert!(names(&volume).is_empty());
        put(&volume.join(Filler::new().unwrap().staging).join("half"), "of a copy that was killed");
        fill(&image, &volume);
        assert_eq!(names(&volume), ["link", "sub", "twin"]);
        assert_eq!(fs::read_to_string(volume.join("link")).unwrap(), "content");
        let ino = |name: &str| fs::metadata(volume.join(name)).unwrap().ino();
        assert_eq!(ino("twin"), ino("sub/file"));
        assert_eq!(mode(&volume), 0o750);
    }

    #[test]
    fn an_empty_directory_of_the_image_passes_on_its_mode() {
        let (dir, _, volume) = world();
        let image = dir.path().join("empty");
        DirBuilder::new().mode(0o700).create(&image).unwrap();
        fill(&image, &volume);
        assert_eq!((mode(&volume), names(&volume).len()), (0o700, 0));
    }

    #[test]
    fn a_volume_with_files_is_not_changed() {
        for was_interrupted in [false, true] {
            let (_dir, image, volume) = world();
            if was_interrupted {
                put(&volume.join(WORK).join("earlier-boot/half"), "");
            }
            put(&volume.join("mine"), "x");
            let before = mode(&volume);
            fill(&image, &volume);
            assert_eq!((names(&volume), mode(&volume)), (vec!["mine".to_owned()], before));
        }
    }

    #[test]
    fn a_complete_copy_is_moved_in_after_an_interruption_and_overwrites_nothing() {
        let (_dir, image, volume) = world();
        put(&volume.join(READY).join("rest"), "image");
        put(&volume.join(READY).join("both"), "image");
        put(&volume.join("both"), "mine");
        fill(&image, &volume);
        assert_eq!(names(&volume), ["both", "rest"]);
        assert_eq!(fs::read_to_string(volume.join("both")).unwrap(), "mine");
    }

    #[test]
    fn containers_that_start_together_each_find_all_files() {
        let (_dir, image, volume) = world();
        (0..200).for_each(|number| put(&image.join(number.to_string()), "x"));
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    nix::sched::unshare(nix::sched::CloneFlags::CLONE_FS).unwrap();
                    fill(&image, &volume);
                    assert_eq!(names(&volume).iter().filter(|name| *name != WORK).count(), 203);
                });
            }
        });
        assert_eq!(names(&volume), names(&image));
    }
}
