//! Converts properties of files to those of restic's nodes, and back.

use std::fs::Metadata as About;
use std::io;
use std::os::unix::fs::MetadataExt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use swarm_worker_repository::jiff::Timestamp;
use swarm_worker_repository::{Metadata, Node};

use super::super::attributes::{Attributes, Time, is_copied};

/// Bits of a file's type and of its special permissions, as Linux and as Go, restic's language, have them.
const BITS: [(u32, u32); 9] = [
    (libc::S_IFDIR, 1 << 31),
    (libc::S_IFLNK, 1 << 27),
    (libc::S_IFBLK, 1 << 26),
    (libc::S_IFCHR, 1 << 26 | 1 << 21),
    (libc::S_IFIFO, 1 << 25),
    (libc::S_IFREG, 0),
    (libc::S_ISUID, 1 << 23),
    (libc::S_ISGID, 1 << 22),
    (libc::S_ISVTX, 1 << 20),
];
const PERMISSIONS: u32 = 0o777;

fn mode_out(mode: u32) -> u32 {
    let has = |bit: u32| if bit & libc::S_IFMT == 0 { mode & bit != 0 } else { mode & libc::S_IFMT == bit };
    BITS.iter().filter(|(bit, _)| has(*bit)).fold(mode & PERMISSIONS, |all, (_, go)| all | go)
}

/// Returns the permissions only: the type is known.
fn mode_in(mode: u32) -> u32 {
    let special = BITS.iter().filter(|(bit, go)| bit & libc::S_IFMT == 0 && mode & go != 0);
    special.fold(mode & PERMISSIONS, |all, (bit, _)| all | bit)
}

pub(super) fn time(seconds: i64, nanoseconds: i64) -> Option<Timestamp> {
    Timestamp::new(seconds, i32::try_from(nanoseconds).ok()?).ok()
}

/// Returns the metadata of a file. `changed`: time with which the next copy decides whether the file must be read again.
pub(super) fn metadata(
    about: &About,
    attributes: &Attributes,
    changed: Option<Timestamp>,
) -> io::Result<Metadata> {
    let modified = time(about.mtime(), about.mtime_nsec());
    let extended = attributes
        .extended
        .iter()
        .map(|(name, value)| json!({"name": name, "value": STANDARD.encode(value)}));
    let has_links = about.nlink() > 1 && !about.is_dir();
    Ok(Metadata {
        mode: Some(mode_out(about.mode())),
        mtime: modified,
        atime: modified,
        ctime: changed.or_else(|| time(about.ctime(), about.ctime_nsec())),
        uid: Some(about.uid()),
        gid: Some(about.gid()),
        inode: about.ino(),
        // Only needed to find hard links; it changes when a disk is mounted again.
        device_id: if has_links { about.dev() } else { 0 },
        size: if about.is_file() { about.len() } else { 0 },
        links: about.nlink(),
        extended_attributes: serde_json::from_value(extended.collect())?,
        ..Metadata::default()
    })
}

/// Returns the properties of a saved file.
pub(super) fn attributes(node: &Node) -> Attributes {
    let meta = &node.meta;
    let modified = meta.mtime.unwrap_or_default();
    let nanoseconds = i64::from(modified.subsec_nanosecond());
    // Before 1970 the fraction is negative.
    let (seconds, nanoseconds) = match nanoseconds < 0 {
        true => (modified.as_second() - 1, nanoseconds + 1_000_000_000),
        false => (modified.as_second(), nanoseconds),
    };
    let mut extended: Vec<_> = meta
        .extended_attributes
        .iter()
        .filter(|attribute| is_copied(&attribute.name))
        .map(|attribute| (attribute.name.clone(), attribute.value.clone().unwrap_or_default()))
        .collect();
    extended.sort();
    Attributes {
        mode: mode_in(meta.mode.unwrap_or(0o755)),
        uid: meta.uid.unwrap_or(0),
        gid: meta.gid.unwrap_or(0),
        modified: Time { seconds, nanoseconds: u32::try_from(nanoseconds).unwrap_or(0) },
        extended,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_are_those_of_go() {
        // As Go prints them: drwxr-xr-x, trwxrwxrwx with the directory, urwsr-xr-x, L, D, c, p.
        let cases = [
            (0o040_755, 0x8000_01ed),
            (0o041_777, 0x8010_01ff),
            (0o104_755, 0x0080_01ed),
            (0o102_755, 0x0040_01ed),
            (0o120_777, 0x0800_01ff),
            (0o060_660, 0x0400_01b0),
            (0o020_666, 0x0420_01b6),
            (0o010_600, 0x0200_0180),
            (0o100_644, 0x0000_01a4),
        ];
        for (mode, go) in cases {
            assert_eq!(mode_out(mode), go, "{mode:o}");
            assert_eq!(mode_in(go), mode & 0o7777, "{mode:o}");
        }
    }
}
