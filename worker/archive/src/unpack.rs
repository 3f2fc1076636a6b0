//! Unpacks an archive into one directory, and never writes outside of it.

use std::fs::{File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Component, Path, PathBuf};

use nix::fcntl::{AtFlags, OFlag, OpenHow, ResolveFlag, openat2};
use nix::unistd::{Gid, Uid, fchownat};
use tar::Archive;

/// Unpacks an archive into the directory `into`, and replaces files that exist. Owners are kept if the process runs as
/// root.
///
/// # Errors
/// If the archive is damaged or truncated, a name in it leads out of the directory (`..`, or through a symbolic link),
/// or a file cannot be written. Files unpacked by then stay.
pub fn unpack(from: impl Read, into: &Path) -> io::Result<()> {
    unpack_as(from, into, None, |_| true)
}

/// Does the same as [`unpack`], and gives all files to one user and group. `is_mapped` accepts the ids that this process's user
/// namespace has: root takes the place of the others.
///
/// # Errors
/// As [`unpack`], or if the process may not change owners.
pub fn unpack_as(
    from: impl Read,
    into: &Path,
    owner: Option<(u32, u32)>,
    is_mapped: impl Fn(u32) -> bool,
) -> io::Result<()> {
    let mut archive = Archive::new(from);
    archive.set_preserve_permissions(true);
    archive.set_preserve_mtime(true);
    // Only root may change the owner of a file.
    archive.set_preserve_ownerships(nix::unistd::geteuid().is_root());
    archive.set_overwrite(true);
    let into = into.canonicalize()?;
    let put = |entry: &mut tar::Entry<'_, _>| {
        let path = entry.path()?.into_owned();
        if let Err(error) = place(entry, &path, &into) {
            // `EINVAL` from chown(2), which comes after the content and before the mode.
            let header = entry.header();
            let mapped = |id: io::Result<u64>| u32::try_from(id.ok()?).ok().filter(|id| is_mapped(*id));
            let (user, group) = (mapped(header.uid()), mapped(header.gid()));
            if error.kind() != io::ErrorKind::InvalidInput || user.and(group).is_some() {
                return Err(error);
            }
            if !header.entry_type().is_symlink() {
                complete(&into.join(relative(&path)), (user, group), header.mode()?).map_err(|_| error)?;
            }
        }
        owner.map_or(Ok(()), |owner| give(&into, &path, owner))
    };
    // Directories get their times and permissions last: one may be read-only, and its time changes with each file.
    let mut folders = Vec::new();
    for entry in archive.entries()? {
        let mut entry = entry?;
        if entry.header().entry_type().is_dir() {
            folders.push(entry);
            continue;
        }
        put(&mut entry)?;
    }
    // Deepest first: creating a directory changes the time of its parent.
    folders.sort_by(|a, b| b.path_bytes().cmp(&a.path_bytes()));
    folders.iter_mut().try_for_each(put)
}

fn relative(path: &Path) -> PathBuf {
    Path::new(".")
        .join(path.components().filter(|part| matches!(part, Component::Normal(_))).collect::<PathBuf>())
}

/// Sets the mapped part of a file's owner, and its mode without the bits that would run it as root.
fn complete(path: &Path, (user, group): (Option<u32>, Option<u32>), mode: u32) -> io::Result<()> {
    let file =
        File::options().read(true).custom_flags((OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits()).open(path)?;
    fchown(&file, user, group)?;
    file.set_permissions(Permissions::from_mode(mode & 0o1777))
}

/// Changes the owner of an unpacked file. Follows no link, which another process may have put there meanwhile.
fn give(into: &Path, path: &Path, (user, group): (u32, u32)) -> io::Result<()> {
    let path = relative(path);
    let flags = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    let inside = ResolveFlag::RESOLVE_BENEATH | ResolveFlag::RESOLVE_NO_SYMLINKS;
    let folder = File::open(into)?;
    let file = openat2(&folder, &path, OpenHow::new().flags(flags).resolve(inside));
    let (user, group) = (Uid::from_raw(user), Gid::from_raw(group));
    file.and_then(|file| fchownat(&file, "", Some(user), Some(group), AtFlags::AT_EMPTY_PATH))
        .map_err(|e| io::Error::other(format!("{}: change the owner: {e}", path.display())))
}

fn place(entry: &mut tar::Entry<'_, impl Read>, path: &Path, into: &Path) -> io::Result<()> {
    let placed = entry.unpack_in(into).map_err(|e| {
        let cause = std::error::Error::source(&e).map(|cause| format!(": {cause}")).unwrap_or_default();
        io::Error::new(e.kind(), format!("{}: {e}{cause}", path.display()))
    })?;
    match placed {
        true => Ok(()),
        false => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("{}: the path escapes the destination directory", path.display()),
        )),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};

    use super::*;
    use crate::{Packed, pack};

    fn packed(path: &Path, name: &str, follow: bool) -> (Vec<u8>, Packed) {
        let mut bytes = Vec::new();
        let packed = pack(path, Path::new(name), follow, &mut bytes).unwrap();
        (bytes, packed)
    }

    #[test]
    fn single_files_have_names_of_their_own() {
        let dir = tempfile::tempdir().unwrap();
        let [a, folder, gone] = ["a", "folder", "gone"].map(|name| dir.path().join(name));
        fs::write(&a, "a").unwrap();
        fs::create_dir(&folder).unwrap();
        fs::write(folder.join("inner"), "").unwrap();
        let files = [(&a, "to/new/b"), (&folder, "to/empty"), (&gone, "to/gone")];
        let mut bytes = Vec::new();
        crate::pack_each(files.map(|(path, name)| (path.as_path(), Path::new(name))), &mut bytes).unwrap();
        unpack(&bytes[..], dir.path()).unwrap();
        let to = dir.path().join("to");
        assert_eq!(fs::read(to.join("new/b")).unwrap(), b"a");
        assert_eq!(fs::read_dir(to.join("empty")).unwrap().count(), 0);
        assert!(!to.join("gone").exists());
    }

    #[test]
    fn a_folder_comes_back_the_same() {
        let dir = tempfile::tempdir().unwrap();
        let from = dir.path().join("from");
        fs::create_dir_all(from.join("closed")).unwrap();
        fs::write(from.join("closed/a"), b"\0\xffbinary").unwrap();
        fs::hard_link(from.join("closed/a"), from.join("second")).unwrap();
        symlink("closed/a", from.join("link")).unwrap();
        symlink("/nowhere", from.join("dangling")).unwrap();
        fs::write(from.join("x".repeat(200)), "long name").unwrap();
        nix::unistd::mkfifo(&from.join("pipe"), nix::sys::stat::Mode::S_IRWXU).unwrap();
        fs::set_permissions(from.join("closed"), fs::Permissions::from_mode(0o500)).unwrap();
        let (bytes, skipped) = packed(&from, "to", false);
        assert_eq!(skipped, Packed { skipped: vec![from.join("pipe")] });
        unpack(&bytes[..], dir.path()).unwrap();
        let to = dir.path().join("to");
        assert_eq!(fs::read(to.join("closed/a")).unwrap(), b"\0\xffbinary");
        let [a, second] = ["closed/a", "second"].map(|name| fs::metadata(to.join(name)).unwrap());
        assert_eq!((a.ino(), a.nlink()), (second.ino(), 2));
        assert_eq!(a.mtime(), fs::metadata(from.join("second")).unwrap().mtime());
        assert_eq!(fs::read_link(to.join("link")).unwrap(), Path::new("closed/a"));
        assert_eq!(fs::read_link(to.join("dangling")).unwrap(), Path::new("/nowhere"));
        assert_eq!(fs::read_to_string(to.join("x".repeat(200))).unwrap(), "long name");
        assert_eq!(fs::metadata(to.join("closed")).unwrap().mode() & 0o777, 0o500);
    }

    #[test]
    fn names_are_as_asked_for() {
        let dir = tempfile::tempdir().unwrap();
        let from = dir.path().join("from");
        fs::create_dir(&from).unwrap();
        fs::write(from.join("a"), "1").unwrap();
        symlink("from/a", dir.path().join("link")).unwrap();
        let into = dir.path().join("into");
        fs::create_dir(&into).unwrap();
        unpack(&packed(&from, ".", false).0[..], &into).unwrap();
        unpack(&packed(&dir.path().join("link"), "b", true).0[..], &into).unwrap();
        assert_eq!(fs::read(into.join("a")).unwrap(), fs::read(into.join("b")).unwrap());
        assert!(pack(&dir.path().join("missing"), Path::new("x"), false, Vec::new()).is_err());
    }

    #[test]
    fn nothing_leads_out_of_the_folder() {
        let dir = tempfile::tempdir().unwrap();
        let (into, outside) = (dir.path().join("into"), dir.path().join("outside"));
        fs::create_dir(&into).unwrap();
        fs::create_dir(&outside).unwrap();
        let archive = |name: &str| {
            let mut archive = tar::Builder::new(Vec::new());
            let mut header = tar::Header::new_gnu();
            header.set_size(0);
            header.set_mode(0o644);
            header.set_mtime(0);
            header.set_uid(0);
            header.set_gid(0);
            // The library refuses to write such a name.
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.set_cksum();
            archive.append(&header, std::io::empty()).unwrap();
            archive.into_inner().unwrap()
        };
        symlink(&outside, into.join("link")).unwrap();
        for name in ["../outside/x", "link/x"] {
            assert!(unpack(&archive(name)[..], &into).is_err(), "{name}");
        }
        assert_eq!(fs::read_dir(&outside).unwrap().count(), 0);
        unpack(&archive("/absolute")[..], &into).unwrap();
        assert!(into.join("absolute").exists());
    }

    #[test]
    fn the_mode_of_a_folder_is_not_set_through_a_link() {
        let dir = tempfile::tempdir().unwrap();
        let [from, into, outside] = ["from", "into", "outside"].map(|name| dir.path().join(name));
        for (path, mode) in [(&from, 0o707), (&into, 0o700), (&outside, 0o700)] {
            fs::create_dir(path).unwrap();
            fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
        }
        symlink(&outside, into.join("link")).unwrap();
        assert!(unpack(&packed(&from, "link", false).0[..], &into).is_err());
        assert_eq!(fs::metadata(&outside).unwrap().mode() & 0o777, 0o700);
    }

    #[test]
    #[ignore = "needs root"]
    fn all_files_may_get_one_owner() {
        let dir = tempfile::tempdir().unwrap();
        let from = dir.path().join("from");
        fs::create_dir(&from).unwrap();
        fs::write(from.join("a"), "1").unwrap();
        symlink("/etc/hostname", from.join("link")).unwrap();
        let before = fs::metadata("/etc/hostname").map(|meta| meta.uid()).ok();
        unpack_as(&packed(&from, "to", false).0[..], dir.path(), Some((12, 34)), |_| true).unwrap();
        for name in ["to", "to/a", "to/link"] {
            let meta = fs::symlink_metadata(dir.path().join(name)).unwrap();
            assert_eq!((meta.uid(), meta.gid()), (12, 34), "{name}");
        }
        assert_eq!(fs::metadata("/etc/hostname").map(|meta| meta.uid()).ok(), before);
    }

    #[test]
    fn an_archive_that_ends_early_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("a"), vec![7; 5000]).unwrap();
        let (bytes, _) = packed(&dir.path().join("a"), "b", false);
        assert!(unpack(&bytes[..2000], dir.path()).is_err());
    }
}
