//! Atomic replacement of files: after a crash a file has either its old content or the new one.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Effect of a power loss on a file that was replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// Nothing is synced: the content may be lost. For files that are useless after a reboot or are rebuilt then.
    ThisBoot,
    /// The content is synced, the folder is not: the complete old content may come back.
    Synced,
    /// Content and folder are synced: a power loss has no effect once [`replace`] has returned.
    Committed,
}

/// Replaces the file `path` atomically; only its owner may read it. Only one process at a time may do this to a file.
///
/// # Errors
/// If the new file cannot be written. The old file is unchanged then, unless only the sync of the folder failed.
pub fn replace(path: &Path, content: &[u8], durability: Durability) -> io::Result<()> {
    let new = beside(path);
    let written = write(&new, content, durability).and_then(|()| fs::rename(&new, path));
    if let Err(e) = written {
        // The disk may be full: do not let the incomplete file take space.
        fs::remove_file(&new).ok();
        return Err(e);
    }
    match durability {
        Durability::Committed => sync_dir(path.parent().unwrap_or(Path::new("/"))),
        Durability::ThisBoot | Durability::Synced => Ok(()),
    }
}

/// Name of the reserve file of a folder, see [`replace_reserved`].
pub const RESERVE: &str = ".reserve.tmp";
/// Smallest size of a reserve, in bytes.
const LEAST_RESERVE: usize = 16 << 10;

/// Like [`replace`], for a file that must be written even if the disk is full: its folder contains a reserve file,
/// whose space the new file takes then.
///
/// # Errors
/// If the new file cannot be written. The old file is unchanged then, unless only the sync of the folder failed.
pub fn replace_reserved(path: &Path, content: &[u8], durability: Durability) -> io::Result<()> {
    let reserve = path.with_file_name(RESERVE);
    replace_with(path, content, durability, &reserve)?;
    let wanted = (content.len() * 2).max(LEAST_RESERVE);
    if fs::metadata(&reserve).map_or(0, |found| found.len()) < wanted as u64 {
        // On a full disk the reserve is missing until a later call finds enough space.
        let _full = self::reserve(&reserve, wanted);
    }
    Ok(())
}

/// Creates the file `path` to reserve disk space for [`replace_with`].
///
/// # Errors
/// If there is not enough space. The file does not exist then.
pub fn reserve(path: &Path, bytes: usize) -> io::Result<()> {
    let made = write(path, &vec![b' '; bytes], Durability::ThisBoot);
    if made.is_err() {
        fs::remove_file(path).ok();
    }
    made
}

/// Like [`replace`], but on a full disk the file `reserve` becomes the new file, so that no other program can take its
/// space.
///
/// # Errors
/// See [`replace`].
pub fn replace_with(path: &Path, content: &[u8], durability: Durability, reserve: &Path) -> io::Result<()> {
    let full = match replace(path, content, durability) {
        Err(e) if matches!(e.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => e,
        other => return other,
    };
    let rewritten = OpenOptions::new().write(true).open(reserve).and_then(|mut file| {
        file.write_all(content)?;
        file.set_len(content.len() as u64)?;
        file.sync_all()?;
        fs::rename(reserve, path)
    });
    match rewritten {
        Ok(()) if durability == Durability::Committed => sync_dir(path.parent().unwrap_or(Path::new("/"))),
        Ok(()) => Ok(()),
        Err(_) => Err(full),
    }
}

/// Removes a file, if it exists.
///
/// # Errors
/// If the file exists and cannot be removed.
pub fn remove_if_exists(path: &Path) -> io::Result<()> {
    if_exists(fs::remove_file(path))?;
    Ok(())
}

/// Returns the result of an operation on a file or folder; `None` if there is no such file or folder.
///
/// # Errors
/// All other errors of the operation.
pub fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Syncs a folder, so that created, renamed and removed entries survive a power loss.
///
/// # Errors
/// If the sync fails.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Returns the files of a folder that [`replace`] has completed, and removes the temporary ones that a killed process
/// has left. No file of the folder may be in the middle of its replacement.
///
/// # Errors
/// If the folder cannot be listed, or a temporary file cannot be removed.
pub fn complete_files(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.as_encoded_bytes();
        if !(name.starts_with(b".") && name.ends_with(b".tmp")) {
            files.push(entry.path());
        } else if name != RESERVE.as_bytes() {
            remove_if_exists(&entry.path())?;
        }
    }
    Ok(files)
}

/// Returns the temporary name of a new file until it is complete. A crash may leave the file behind: see
/// [`complete_files`].
fn beside(path: &Path) -> PathBuf {
    let mut name = OsString::from(".");
    name.push(path.file_name().unwrap_or_default());
    name.push(".tmp");
    path.with_file_name(name)
}

fn write(path: &Path, content: &[u8], durability: Durability) -> io::Result<()> {
    remove_if_exists(path)?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(content)?;
    if durability == Durability::ThisBoot { Ok(()) } else { file.sync_all() }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;
    use std::process::Command;

    use super::*;

    #[test]
    fn the_old_file_stays_until_the_new_one_is_whole() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("record");
        for (content, durability) in [
            (&b"first"[..], Durability::ThisBoot),
            (b"second", Durability::Synced),
            (b"third", Durability::Committed),
        ] {
            // Left by a process that was killed, and readable by all users.
            fs::write(beside(&path), "half").unwrap();
            replace(&path, content, durability).unwrap();
            assert_eq!(fs::read(&path).unwrap(), content);
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        }
        fs::create_dir(beside(&path)).unwrap();
        assert!(replace(&path, b"fourth", Durability::Synced).is_err());
        assert_eq!(fs::read(&path).unwrap(), b"third");
    }

    /// A file system of 1 MiB; unmounted when dropped.
    struct Small(tempfile::TempDir);

    impl Small {
        fn mount() -> Small {
            let dir = tempfile::tempdir().unwrap();
            let mut mount = Command::new("mount");
            mount.args(["-t", "tmpfs", "-o", "size=1m", "tmpfs"]).arg(dir.path());
            assert!(mount.status().unwrap().success(), "these tests run as root");
            Small(dir)
        }
    }

    impl Drop for Small {
        fn drop(&mut self) {
            let _status = Command::new("umount").arg("-l").arg(self.0.path()).status();
        }
    }

    #[test]
    #[ignore = "needs root"]
    fn a_full_disk_takes_what_there_is_a_reserve_for() {
        let small = Small::mount();
        let disk = small.0.path();
        let path = disk.join("record");
        replace_reserved(&path, b"old", Durability::Committed).unwrap();
        let fill = || {
            let mut big = OpenOptions::new().append(true).create(true).open(disk.join("big")).unwrap();
            while big.write_all(&[1; 4096]).is_ok() {}
        };
        fill();
        assert_eq!(replace(&path, b"x", Durability::Synced).unwrap_err().kind(), io::ErrorKind::StorageFull);
        replace_reserved(&path, b"new", Durability::Committed).unwrap();
        let mode = fs::metadata(&path).unwrap().permissions().mode() & 0o777;
        assert_eq!((fs::read(&path).unwrap(), mode), (b"new".to_vec(), 0o600));
        // The space of the old file becomes the next reserve.
        fill();
        replace_reserved(&path, b"newer", Durability::Committed).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"newer");
        // Once there is space again, the reserve is created again.
        fs::remove_file(disk.join("big")).unwrap();
        replace_reserved(&path, b"newer", Durability::Committed).unwrap();
        fill();
        replace_reserved(&path, b"newest", Durability::Committed).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"newest");
    }

    #[test]
    fn nothing_is_left_of_what_cannot_be_put_in_its_place() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("taken");
        fs::create_dir_all(path.join("by a folder")).unwrap();
        assert!(replace(&path, b"x", Durability::ThisBoot).is_err());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_missing_file_is_no_error_and_others_are() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("record");
        assert_eq!(if_exists(fs::read(&path)).unwrap(), None);
        remove_if_exists(&path).unwrap();
        fs::write(&path, "x").unwrap();
        assert_eq!(if_exists(fs::read(&path)).unwrap(), Some(b"x".to_vec()));
        remove_if_exists(&path).unwrap();
        assert!(!path.exists());
        assert!(remove_if_exists(dir.path()).is_err() && if_exists(fs::read(dir.path())).is_err());
    }

    #[test]
    fn a_file_of_an_interrupted_replacement_is_removed_and_not_listed() {
        let dir = tempfile::tempdir().unwrap();
        let (done, interrupted) = (dir.path().join("a.tmp"), beside(&dir.path().join("b")));
        replace_reserved(&done, b"whole", Durability::ThisBoot).unwrap();
        fs::write(&interrupted, b"whole, too").unwrap();
        assert_eq!(complete_files(dir.path()).unwrap(), [done]);
        assert!(!interrupted.exists());
        assert!(dir.path().join(RESERVE).exists());
    }
}
