//! [`Attributes`]: owner, mode, time and extended attributes of a file, including its ACLs.

use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;

use nix::sys::stat::{Mode, fchmod, futimens};
use nix::sys::time::TimeSpec;
use nix::unistd::{Gid, Uid, fchown};
use xattr::FileExt;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Attributes {
    /// Permissions, with the bits for set-user-id, set-group-id and sticky.
    pub(super) mode: u32,
    pub(super) uid: u32,
    pub(super) gid: u32,
    pub(super) modified: Time,
    /// Extended attributes by name.
    pub(super) extended: Vec<(String, Vec<u8>)>,
}

/// Time since 1970. The nanoseconds are always added to the seconds, even if those are negative.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Time {
    pub(super) seconds: i64,
    pub(super) nanoseconds: u32,
}

impl Attributes {
    pub(super) fn of(meta: &Metadata) -> Attributes {
        let nanoseconds = u32::try_from(meta.mtime_nsec()).unwrap_or(0);
        Attributes {
            mode: meta.mode() & 0o7777,
            uid: meta.uid(),
            gid: meta.gid(),
            modified: Time { seconds: meta.mtime(), nanoseconds },
            extended: Vec::new(),
        }
    }

    /// Adds the extended attributes of an open file or directory.
    pub(super) fn with_extended(mut self, file: &File) -> io::Result<Attributes> {
        let names = match file.list_xattr() {
            Err(e) if is_unsupported(&e) => return Ok(self),
            names => names?,
        };
        for name in names.filter_map(|name| name.into_string().ok()).filter(|name| is_copied(name)) {
            // The attribute may have been removed meanwhile.
            if let Some(value) = file.get_xattr(&name)? {
                self.extended.push((name, value));
            }
        }
        self.extended.sort();
        Ok(self)
    }

    /// Sets the attributes of an open file or directory, in an order in which no step undoes another.
    pub(super) fn apply(&self, file: &File) -> io::Result<()> {
        fchown(file, Some(Uid::from_raw(self.uid)), Some(Gid::from_raw(self.gid)))?;
        for (name, value) in &self.extended {
            file.set_xattr(name, value).map_err(|e| match is_unsupported(&e) {
                true => io::Error::new(
                    e.kind(),
                    format!("the file system of this node does not support the attribute {name}"),
                ),
                false => io::Error::new(e.kind(), format!("set the attribute {name}: {e}")),
            })?;
        }
        fchmod(file, Mode::from_bits_truncate(self.mode))?;
        futimens(file, &TimeSpec::UTIME_OMIT, &self.modified()).map_err(Into::into)
    }

    /// Does the same as [`Attributes::apply`] for a file that may have other extended attributes.
    pub(super) fn replace(&self, file: &File) -> io::Result<()> {
        for (name, _) in Attributes::default().with_extended(file)?.extended {
            if !self.extended.iter().any(|(kept, _)| *kept == name) {
                file.remove_xattr(&name)?;
            }
        }
        self.apply(file)
    }

    /// Returns the modification time in the kernel's format.
    pub(super) fn modified(&self) -> TimeSpec {
        TimeSpec::new(self.modified.seconds, self.modified.nanoseconds.into())
    }
}

/// Removes the ACL that new entries of a directory would inherit.
pub(super) fn remove_default_acl(folder: &File) -> io::Result<()> {
    match folder.remove_xattr("system.posix_acl_default") {
        Err(e) if is_unsupported(&e) || e.raw_os_error() == Some(libc::ENODATA) => Ok(()),
        other => other,
    }
}

fn is_unsupported(e: &io::Error) -> bool {
    e.kind() == io::ErrorKind::Unsupported
}

/// True if an attribute is copied. Labels of security modules and attributes of overlayfs belong to the node.
pub(super) fn is_copied(name: &str) -> bool {
    match name.split_once('.') {
        Some(("user", _)) => true,
        // XFS lists each ACL under a second name, which goes when the ACL is removed.
        Some(("trusted", rest)) => !rest.starts_with("overlay.") && !rest.starts_with("SGI_ACL_"),
        _ => matches!(name, "system.posix_acl_access" | "system.posix_acl_default" | "security.capability"),
    }
}

const SECOND: i128 = 1_000_000_000;

impl Time {
    /// Formats the time as seconds with a fraction.
    pub(super) fn to_text(self) -> String {
        let all = i128::from(self.seconds) * SECOND + i128::from(self.nanoseconds);
        let sign = if all < 0 { "-" } else { "" };
        format!("{sign}{}.{:09}", all.abs() / SECOND, all.abs() % SECOND)
    }

    pub(super) fn parse(text: &[u8]) -> Option<Time> {
        let text = std::str::from_utf8(text).ok()?;
        let (is_before, text) = text.strip_prefix('-').map_or((false, text), |text| (true, text));
        let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
        let fraction: String = fraction.chars().chain("000000000".chars()).take(9).collect();
        let all =
            i128::from(seconds.parse::<u64>().ok()?) * SECOND + i128::from(fraction.parse::<u32>().ok()?);
        let all = if is_before { -all } else { all };
        Some(Time {
            seconds: i64::try_from(all.div_euclid(SECOND)).ok()?,
            nanoseconds: u32::try_from(all.rem_euclid(SECOND)).ok()?,
        })
    }
}
