//! [`Delta`]: the entries in which two snapshots differ, so that a transfer does no work for the others.
//!
//! ```text
//! LENGTH PATH …   entries that the receiver moves out of its tree; each length has 4 bytes, big endian
//! 0
//! ARCHIVE         new and changed entries with their directories; it takes unchanged data from those that were moved out
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{OFlag, openat, renameat};
use nix::sys::stat::{Mode, mkdirat};
use swarm_worker_executor::volume::VolumeContent;

use super::base::Base;
use super::entry::invalid;
use super::extent::changed_ranges;
use super::pack::{pack_selection, shown};
use super::unpack::merge;

/// Size limit of a path in bytes.
const PATH_MAX: u32 = 16 << 20;

/// Names to put into an archive, by the path of their directory.
pub(super) type Selection = BTreeMap<Vec<u8>, BTreeSet<OsString>>;

/// Differences between a base and a later snapshot.
#[derive(Default)]
pub(super) struct Delta {
    /// Entries of the base that are gone or may have changed. A directory that stays is not among them, nor the content of one that is.
    pub(super) vacated: Vec<Vec<u8>>,
    /// Regular files that are vacated, or in a vacated directory.
    pub(super) former_files: Vec<Vec<u8>>,
    selection: Selection,
}

impl Delta {
    /// Adds an entry of the later snapshot to the archive, with all directories above it.
    pub(super) fn select(&mut self, mut path: &[u8]) {
        while !path.is_empty() {
            let (dir, name) = match path.iter().rposition(|byte| *byte == b'/') {
                Some(slash) => (&path[..slash], &path[slash + 1..]),
                None => (&path[..0], path),
            };
            if !self.selection.entry(dir.to_vec()).or_default().insert(OsStr::from_bytes(name).to_owned()) {
                return;
            }
            path = dir;
        }
    }

    /// Writes the differences between the files of the two snapshots.
    pub(super) fn write(self, base: &Path, later: &Path, out: &mut impl Write) -> io::Result<VolumeContent> {
        for path in &self.vacated {
            out.write_all(&u32::try_from(path.len()).map_err(io::Error::other)?.to_be_bytes())?;
            out.write_all(path)?;
        }
        out.write_all(&[0; 4])?;
        let base = Base::open(base, changed_ranges, true)?.with_renames_from(self.former_files);
        pack_selection(later, out, base, self.selection)
    }
}

/// Changes `root`, which is equal to the base, in place. `scratch`: unused path on its file system. After an error, the tree is useless.
pub(super) fn apply(from: &mut impl Read, root: &Path, scratch: &Path) -> io::Result<VolumeContent> {
    fs::create_dir(scratch)?;
    let (tree, former) = (File::open(root)?, File::open(scratch)?);
    while let Some(path) = read_path(from)? {
        vacate(&tree, &former, &path)
            .map_err(|e| io::Error::new(e.kind(), format!("{}: {e}", shown(&path))))?;
    }
    let content = merge(from, root, scratch)?;
    swarm_sys::tree::remove(scratch)?;
    Ok(content)
}

fn read_path(from: &mut impl Read) -> io::Result<Option<Vec<u8>>> {
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    match u32::from_be_bytes(length) {
        0 => Ok(None),
        PATH_MAX.. => Err(invalid("a path is too long")),
        length => {
            let mut path = vec![0; length as usize];
            from.read_exact(&mut path).map(|()| Some(path))
        }
    }
}

/// Moves an entry of `tree` to the same path below `former`. Follows no links.
fn vacate(tree: &File, former: &File, path: &[u8]) -> io::Result<()> {
    let mut names: Vec<&[u8]> = path.split(|byte| *byte == b'/').collect();
    if names.iter().any(|name| matches!(*name, b"" | b"." | b"..")) {
        return Err(invalid("invalid path"));
    }
    let last = names.pop().unwrap_or_default();
    let flags = OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    let (mut from, mut to) = (tree.try_clone()?, former.try_clone()?);
    for name in names {
        from = openat(&from, name, flags, Mode::empty())?.into();
        match mkdirat(&to, name, Mode::S_IRWXU) {
            Ok(()) | Err(Errno::EEXIST) => to = openat(&to, name, flags, Mode::empty())?.into(),
            Err(e) => return Err(e.into()),
        }
    }
    Ok(renameat(&from, last, &to, last)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_path_leads_out_of_the_tree() {
        let dir = tempfile::tempdir().unwrap();
        let (root, outside) = (dir.path().join("root"), dir.path().join("outside"));
        fs::create_dir(&root).unwrap();
        fs::write(&outside, "").unwrap();
        std::os::unix::fs::symlink("..", root.join("up")).unwrap();
        for (number, path) in ["../outside", "up/outside", outside.to_str().unwrap()].into_iter().enumerate()
        {
            let stream = [&u32::try_from(path.len()).unwrap().to_be_bytes(), path.as_bytes()].concat();
            let refused = apply(&mut &stream[..], &root, &dir.path().join(number.to_string())).unwrap_err();
            assert!(refused.to_string().starts_with(path) && outside.exists(), "{path}: {refused}");
        }
    }
}
