//! [`Base`]: a snapshot that the receiver of an archive has, so that only the differences to it are read and sent.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, Metadata};
use std::io;
use std::ops::Range;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use swarm_sys::walk::Walk;

use super::attributes::Attributes;
use super::entry::{Kind, Segment};
use super::pack::{look, open};
use super::unpack::parent_of;

/// Size in bytes from which a file is looked for under other paths. Postgres renames its logs of 16 MiB to reuse them.
const RENAMED_MIN: u64 = 1 << 20;

/// Returns the sorted byte ranges in which the second file may differ from the first.
type Compare = fn(&File, &File) -> io::Result<Vec<Range<u64>>>;
/// Size and time of modification, which a rename keeps.
type Stamp = (u64, i64, i64);

pub(super) struct Base {
    data: PathBuf,
    root: File,
    compare: Compare,
    /// False if the receiver takes files only from the same path.
    finds_renamed: bool,
    /// Paths of large files; none until one is looked for.
    large: Option<BTreeMap<Stamp, Vec<u8>>>,
    /// Inodes that the archive refers to. The receiver moves and changes them, so each serves one file.
    taken: BTreeSet<u64>,
}

/// A regular file that is added to an archive.
pub(super) struct NewFile<'a> {
    pub(super) path: &'a [u8],
    pub(super) file: &'a File,
    pub(super) meta: &'a Metadata,
    pub(super) attributes: &'a Attributes,
    /// Parts that are no holes.
    pub(super) data: &'a [Segment],
}

impl Base {
    pub(super) fn open(data: &Path, compare: Compare, finds_renamed: bool) -> io::Result<Base> {
        let root = File::open(data)?;
        Ok(Base { data: data.into(), root, compare, finds_renamed, large: None, taken: BTreeSet::new() })
    }

    /// Looks for renamed files only among these paths.
    pub(super) fn with_renames_from(self, paths: Vec<Vec<u8>>) -> Base {
        let large = paths.into_iter().filter_map(|path| {
            let (_, about) = self.file(&path).filter(|(_, about)| about.len() >= RENAMED_MIN)?;
            Some((stamp(&about), path))
        });
        let large = Some(large.collect());
        Base { large, ..self }
    }

    /// Returns the entry that makes a file from one of this snapshot; none if the whole file is no longer.
    pub(super) fn difference(&mut self, new: &NewFile<'_>) -> io::Result<Option<Kind>> {
        if let Some(kind) = self.difference_to(new.path, new)? {
            return Ok(Some(kind));
        }
        match self.former_path(new.meta).filter(|former| former.as_slice() != new.path) {
            Some(former) => self.difference_to(&former, new),
            None => Ok(None),
        }
    }

    fn difference_to(&mut self, path: &[u8], new: &NewFile<'_>) -> io::Result<Option<Kind>> {
        let Some((old, about)) = self.file(path) else { return Ok(None) };
        let size = new.meta.len();
        let data = parts_to_send(&(self.compare)(&old, new.file)?, new.data, about.len().min(size));
        let bytes = |parts: &[Segment]| parts.iter().map(|part| part.length).sum::<u64>();
        if bytes(&data) >= bytes(new.data) {
            return Ok(None);
        }
        self.taken.insert(about.ino());
        if path != new.path {
            return Ok(Some(Kind::Changed { size, data, former: path.to_vec() }));
        }
        let is_same = data.is_empty()
            && about.len() == size
            && Attributes::of(&about).with_extended(&old)? == *new.attributes;
        Ok(Some(if is_same {
            Kind::Unchanged { size }
        } else {
            Kind::Changed { size, data, former: Vec::new() }
        }))
    }

    /// Opens a regular file that is not taken yet. After an error the new file is sent whole, which is always right.
    fn file(&self, path: &[u8]) -> Option<(File, Metadata)> {
        let (parent, name) = parent_of(&self.root, path).ok()?;
        let found = look(&File::from(parent), name).ok()?;
        let about = found.metadata().ok()?;
        if !about.is_file() || self.taken.contains(&about.ino()) {
            return None;
        }
        Some((open(&found).ok()?, about))
    }

    /// Returns the path that a file probably had. A wrong guess is harmless: its blocks are compared afterwards.
    fn former_path(&mut self, meta: &Metadata) -> Option<Vec<u8>> {
        if !self.finds_renamed || meta.len() < RENAMED_MIN {
            return None;
        }
        self.large.get_or_insert_with(|| large_files(&self.data)).get(&stamp(meta)).cloned()
    }
}

fn stamp(meta: &Metadata) -> Stamp {
    (meta.len(), meta.mtime(), meta.mtime_nsec())
}

fn large_files(data: &Path) -> BTreeMap<Stamp, Vec<u8>> {
    let entries = Walk::new(data).into_iter().flatten().flatten();
    let large = entries.filter(|entry| entry.about.is_file() && entry.about.len() >= RENAMED_MIN);
    large.map(|entry| (stamp(&entry.about), entry.path.into_os_string().into_vec())).collect()
}

/// Returns what has changed in the first `common` bytes, which both files have, and all data after them.
fn parts_to_send(changed: &[Range<u64>], data: &[Segment], common: u64) -> Vec<Segment> {
    let before = changed.iter().map(|range| range.start..range.end.min(common));
    let after = data.iter().map(|part| part.offset.max(common)..part.offset + part.length);
    let ranges = before.chain(after).filter(|range| range.start < range.end);
    ranges.map(|range| Segment { offset: range.start, length: range.end - range.start }).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{FileExt, PermissionsExt, symlink};

    use nix::fcntl::{FallocateFlags, fallocate};

    use super::super::pack::{pack, pack_against, read_at};
    use super::super::unpack::unpack;
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Compares pages by their content, as the folder of tests may have no reflinks.
    fn by_content(old: &File, new: &File) -> io::Result<Vec<Range<u64>>> {
        let mut changed: Vec<Range<u64>> = Vec::new();
        for at in (0..new.metadata()?.len()).step_by(4096) {
            let (mut before, mut after) = ([0; 4096], [0; 4096]);
            if (read_at(old, &mut before, at)?, before) == (read_at(new, &mut after, at)?, after) {
                continue;
            }
            match changed.last_mut() {
                Some(last) if last.end == at => last.end += 4096,
                _ => changed.push(at..at + 4096),
            }
        }
        Ok(changed)
    }

    fn archive(root: &Path) -> Vec<u8> {
        let mut bytes = Vec::new();
        pack(root, &mut bytes, None).unwrap();
        bytes
    }

    /// A volume with two files of 2 MiB, `a` and `b`.
    struct Source(tempfile::TempDir);

    impl Source {
        fn new() -> Source {
            let source = Source(tempfile::tempdir().unwrap());
            for name in ["volume", "base", "former", "copy"] {
                fs::create_dir(source.0.path().join(name)).unwrap();
            }
            for (name, byte, seconds) in [("a", 1, 10), ("b", 2, 20)] {
                fs::write(source.path(name), vec![byte; 2 << 20]).unwrap();
                source
                    .file(name)
                    .set_modified(std::time::UNIX_EPOCH + std::time::Duration::from_secs(seconds))
                    .unwrap();
            }
            source
        }

        fn path(&self, name: &str) -> PathBuf {
            self.0.path().join("volume").join(name)
        }

        fn file(&self, name: &str) -> File {
            File::options().write(true).open(self.path(name)).unwrap()
        }

        /// Sends what `change` does, and compares the copy with the volume. Returns the number of bytes sent.
        fn send(&self, finds_renamed: bool, change: impl FnOnce()) -> u64 {
            let [volume, base, former, copy] =
                ["volume", "base", "former", "copy"].map(|name| self.0.path().join(name));
            for to in [&base, &former] {
                unpack(&mut &archive(&volume)[..], to, None).unwrap();
            }
            change();
            let (mut bytes, base) = (Vec::new(), Base::open(&base, by_content, finds_renamed).unwrap());
            let content = pack_against(&volume, &mut bytes, Some(base)).unwrap();
            assert_eq!(unpack(&mut &bytes[..], &copy, Some(&former)).unwrap(), content);
            fs::remove_dir_all(former).unwrap();
            let whole = |root: &Path| pack(root, &mut io::sink(), None).unwrap();
            assert_eq!(whole(&copy), whole(&volume));
            bytes.len() as u64
        }

        fn copied(&self, name: &str) -> Metadata {
            fs::metadata(self.0.path().join("copy").join(name)).unwrap()
        }
    }

    #[test]
    fn only_changed_pages_and_attributes_are_sent() {
        let source = Source::new();
        let sent = source.send(true, || {
            source.file("a").write_all_at(b"row", MIB).unwrap();
            source.file("a").write_all_at(b"end", 2 * MIB).unwrap();
            fs::set_permissions(source.path("b"), fs::Permissions::from_mode(0o400)).unwrap();
        });
        assert!(sent < 20_000, "{sent}");
        assert_eq!(source.copied("b").mode() & 0o777, 0o400);
    }

    #[test]
    fn holes_stay_holes_and_files_get_shorter() {
        let source = Source::new();
        let sent = source.send(true, || {
            let punch = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
            fallocate(source.file("a"), punch, 0, 512 << 10).unwrap();
            source.file("a").write_all_at(b"far", 16 * MIB).unwrap();
            source.file("b").set_len(MIB + 5).unwrap();
        });
        assert!(sent < 600_000, "{sent}");
        assert!(source.copied("a").blocks() * 512 < 1_800_000, "{}", source.copied("a").blocks());
    }

    #[test]
    fn a_renamed_file_is_not_sent_again_unless_the_receiver_may_be_old() {
        for (finds_renamed, expected) in [(true, 0..20_000), (false, 4 * MIB..5 * MIB)] {
            let source = Source::new();
            let sent = source.send(finds_renamed, || {
                fs::create_dir(source.path("old")).unwrap();
                fs::rename(source.path("b"), source.path("old/b")).unwrap();
                fs::rename(source.path("a"), source.path("b")).unwrap();
                symlink("b", source.path("a")).unwrap();
            });
            assert!(expected.contains(&sent), "{finds_renamed}: {sent}");
        }
    }

    #[test]
    fn hard_links_are_made_and_separated() {
        let source = Source::new();
        fs::hard_link(source.path("a"), source.path("c")).unwrap();
        let sent = source.send(true, || {
            fs::remove_file(source.path("c")).unwrap();
            fs::copy(source.path("a"), source.path("c")).unwrap();
            source.file("c").write_all_at(b"own", 0).unwrap();
            fs::hard_link(source.path("b"), source.path("d")).unwrap();
        });
        assert!((2 * MIB..3 * MIB).contains(&sent), "only c: {sent}");
        assert_eq!(["a", "b", "c", "d"].map(|name| source.copied(name).nlink()), [1, 2, 1, 2]);
    }
}
