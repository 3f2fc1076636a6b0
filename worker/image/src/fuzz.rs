//! Fuzz targets for tar archives. Both unpack an archive beside files that must not change.

pub mod archive;
pub mod layer;

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::SystemTime;

use tar::{EntryType, Header};

use super::digest::Digest;
use super::unpack::{Limits, unpack_files, unpack_layer};

const LIMITS: Limits = Limits { layer_bytes: 1 << 20, entries: 100, archive_bytes: 1 << 20 };
/// Paths below the scratch directory that no archive may change. The archive is unpacked to `target`.
const OUTSIDE: [&str; 3] = ["outside/file", "outside", ""];

/// Unpacks an archive as a layer and as a build context. `scratch`: an empty directory. Returns true if it is a valid layer.
fn check_unpacking(tar: &[u8], scratch: &Path) -> bool {
    let is_valid = confined(&scratch.join("layer"), |target| {
        let Ok(unpacked) = unpack_layer(tar, target, &Digest::of(tar), &LIMITS) else { return false };
        for implied in &unpacked.implied {
            let is_directory = |error: std::io::Error| error.raw_os_error() == Some(libc::ENAMETOOLONG);
            let found = fs::symlink_metadata(target.join(implied));
            assert!(
                found.map_or_else(is_directory, |found| found.is_dir()),
                "{implied:?} is not a directory"
            );
        }
        true
    });
    confined(&scratch.join("files"), |target| drop(unpack_files(tar, target, &LIMITS)));
    is_valid
}

/// Calls `unpack` with an empty directory in the new directory `dir`, and checks that it changes nothing around it.
fn confined<T>(dir: &Path, unpack: impl FnOnce(&Path) -> T) -> T {
    let prepare = || {
        ["target", "outside"].iter().try_for_each(|name| fs::create_dir_all(dir.join(name)))?;
        fs::write(dir.join("outside/file"), "kept")?;
        // An entry that is added to a directory, or removed from it, changes this time.
        let time = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(12_345);
        OUTSIDE.iter().try_for_each(|name| File::open(dir.join(name))?.set_modified(time))
    };
    prepare().expect("the scratch directory is writable");
    let state = |name| {
        let found = fs::symlink_metadata(dir.join(name)).ok()?;
        let xattrs = xattr::list(dir.join(name)).ok()?.count();
        Some((
            name,
            found.ino(),
            found.mode(),
            found.uid(),
            found.gid(),
            found.nlink(),
            found.mtime(),
            xattrs,
        ))
    };
    let before = OUTSIDE.map(state);
    let result = unpack(&dir.join("target"));
    assert_eq!(OUTSIDE.map(state), before, "an archive has changed something outside of its directory");
    result
}

/// Appends an entry whose name and link are not checked, and truncated to the size of their fields.
fn append(tar: &mut Vec<u8>, kind: u8, name: &[u8], link: &[u8], content: &[u8]) {
    let mut header = Header::new_ustar();
    let old = header.as_old_mut();
    for (field, text) in [(&mut old.name, name), (&mut old.linkname, link)] {
        field.iter_mut().zip(text).for_each(|(to, byte)| *to = *byte);
    }
    header.set_entry_type(EntryType::new(kind));
    header.set_mode(0o751);
    header.set_size(content.len() as u64);
    header.set_cksum();
    tar.extend(header.as_bytes().iter().chain(content));
    tar.resize(tar.len().next_multiple_of(512), 0);
}

/// Returns a pax record for `KEY=VALUE`.
fn pax(pair: &[u8]) -> Vec<u8> {
    [format!("{:04} ", pair.len() + 6).as_bytes(), pair, b"\n"].concat()
}
