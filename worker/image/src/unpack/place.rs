//! [`Place`]: path and attributes of an entry of a layer: owner, mode, times, extended attributes.

use std::ffi::OsString;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, AtFlags, OFlag, openat};
use nix::sys::stat::{
    FchmodatFlags, FileStat, Mode, SFlag, UtimensatFlags, fchmod, fchmodat, fstatat, utimensat,
};
use nix::sys::time::TimeSpec;
use nix::unistd::{Gid, Uid, fchownat};

use super::{UnpackError, create_error, is_kind, shown};
use crate::beneath::{Components, through};
use crate::tar_reader::Entry;

/// Path and attributes of an entry.
pub(super) struct Place {
    pub(super) name: String,
    pub(super) parent: Components,
    pub(super) file: OsString,
    pub(super) mode: u32,
    pub(super) owner: (Uid, Gid),
    pub(super) time: TimeSpec,
    pub(super) xattrs: Vec<(OsString, Vec<u8>)>,
}

impl Place {
    /// Returns the path `parent` and `file` with the attributes of an entry.
    pub(super) fn new(entry: &Entry, parent: Components, file: OsString) -> Place {
        Place {
            name: shown(&entry.name),
            parent,
            file,
            mode: entry.mode,
            owner: (Uid::from_raw(entry.uid), Gid::from_raw(entry.gid)),
            time: entry.time,
            xattrs: entry
                .xattrs
                .iter()
                .map(|(name, value)| (OsString::from_vec(name.clone()), value.clone()))
                .collect(),
        }
    }
}

/// Sets the attributes. The owner first: changing it clears set-user-ID bits and capabilities.
pub(super) fn dress_path(dir: &OwnedFd, place: &Place) -> Result<(), UnpackError> {
    let fail = |e: Errno| create_error(&place.name, e);
    let (uid, gid) = place.owner;
    fchownat(dir, place.file.as_os_str(), Some(uid), Some(gid), AtFlags::AT_SYMLINK_NOFOLLOW)
        .map_err(fail)?;
    let stat = fstatat(dir, place.file.as_os_str(), AtFlags::AT_SYMLINK_NOFOLLOW).map_err(fail)?;
    if !is_kind(&stat, SFlag::S_IFLNK) {
        set_mode(dir, place, &stat)?;
    }
    let path = through(dir, &place.file);
    for (key, value) in &place.xattrs {
        // an image must not set the internal attributes of overlayfs
        let key_bytes = key.as_bytes();
        if key_bytes.starts_with(b"trusted.overlay.") || key_bytes.starts_with(b"user.overlay.") {
            continue;
        }
        match xattr::set(&path, key, value) {
            Err(e) if matches!(e.raw_os_error(), Some(libc::ENOTSUP | libc::EPERM)) => {}
            other => other.map_err(|source| UnpackError::Create { entry: place.name.clone(), source })?,
        }
    }
    Ok(())
}

/// Sets the mode. `chmod` follows links, but this file was just created in a private directory, and is not a link.
fn set_mode(dir: &OwnedFd, place: &Place, stat: &FileStat) -> Result<(), UnpackError> {
    let mode = Mode::from_bits_truncate(place.mode);
    let fail = |e: Errno| create_error(&place.name, e);
    if is_kind(stat, SFlag::S_IFREG) {
        let flags = OFlag::O_RDONLY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let fd = openat(dir, place.file.as_os_str(), flags, Mode::empty()).map_err(fail)?;
        return fchmod(&fd, mode).map_err(fail);
    }
    let path = through(dir, &place.file);
    fchmodat(AT_FDCWD, &path, mode, FchmodatFlags::FollowSymlink).map_err(fail)
}

pub(super) fn set_time(dir: &OwnedFd, place: &Place) -> Result<(), UnpackError> {
    utimensat(dir, place.file.as_os_str(), &place.time, &place.time, UtimensatFlags::NoFollowSymlink)
        .map_err(|e| create_error(&place.name, e))
}
