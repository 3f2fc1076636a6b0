//! [`Tree`]: reflinks of all files of a directory, which each pass brings up to date.
//!
//! As in `pack.rs`, names are opened one by one in open directories and links are never followed, since containers may change
//! the source meanwhile. The result is of one time if they do not during the last pass.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Instant;

use nix::fcntl::{OFlag, openat};
use nix::sys::stat::{Mode, mkdirat};
use swarm_sys::file::if_exists;
use swarm_types::time::Timestamp;

use super::super::attributes::Attributes;
use super::super::pack::{below, itself, look, open, shown};
use super::index::{Entry, FileId, Index, Listing, ctime, id};
use super::inode::{self, Work};
use super::large::{LARGE, LargeFiles, Updated};

/// Age in milliseconds from which a change cannot have the same time as one that follows: see `sent.rs`.
const SETTLED_MS: i64 = 3000;

/// Copy of a directory that shares its blocks.
pub(super) struct Tree {
    to: PathBuf,
    index: Index,
    large: LargeFiles,
    /// Disk usage of the source in the last pass.
    pub(super) size_bytes: u64,
}

/// True if the copy with the entry `former` can stay for this file. `first`: entry of an earlier hard link to it.
fn fits(former: &Entry, meta: &Metadata, first: Option<&Entry>) -> bool {
    former.kind == meta.mode() & libc::S_IFMT
        && match first {
            Some(first) => former.copy == first.copy,
            None if meta.is_file() => former.id == id(meta),
            None => meta.is_dir() || former.is_current(meta),
        }
}

impl Tree {
    /// Begins a copy in an empty directory.
    pub(super) fn new(to: PathBuf) -> Tree {
        Tree::with_index(to, Index::default())
    }

    /// Continues with an earlier copy, which nothing has changed since its last pass.
    pub(super) fn with_index(to: PathBuf, index: Index) -> Tree {
        Tree { to, index, large: LargeFiles::default(), size_bytes: 0 }
    }

    pub(super) fn into_index(self) -> Index {
        self.index
    }

    /// Makes the copy equal to `from`, but for sockets. Fails if it is not done at `until`. After an error, the copy is useless.
    pub(super) fn pass(&mut self, from: &Path, now: Timestamp, until: Option<Instant>) -> io::Result<()> {
        self.large.begin_pass();
        let Index { root: known, listings: former } = std::mem::take(&mut self.index);
        let mut pass = Pass {
            root: File::open(&self.to)?,
            former,
            links: BTreeMap::new(),
            large: &mut self.large,
            settled_ms: i64::try_from(now.0).unwrap_or(i64::MAX).saturating_sub(SETTLED_MS),
            size_bytes: 0,
        };
        let root = pass.enter(File::open(from)?, File::open(&self.to)?, Vec::new(), known)?;
        let root_id = id(&root.meta);
        let mut index = Index { root: Some(pass.entry(&root.meta, 0)), listings: BTreeMap::new() };
        let mut folders = vec![root];
        while let Some(folder) = folders.last_mut() {
            if until.is_some_and(|until| Instant::now() > until) {
                return Err(io::Error::new(
                    io::ErrorKind::TimedOut,
                    "its containers were frozen for too long",
                ));
            }
            let Some((name, former)) = pass.next_to_copy(folder) else {
                folder.leave()?;
                index.listings.extend(folders.pop().map(|folder| (folder.path, folder.done)));
                continue;
            };
            let path = below(&folder.path, name.as_bytes());
            let added = pass.add(folder, &name, &path, former);
            folders.extend(added.map_err(|e| io::Error::new(e.kind(), format!("{}: {e}", shown(&path))))?);
        }
        // A volume is renamed before its files are removed.
        if if_exists(fs::metadata(from))?.is_none_or(|meta| id(&meta) != root_id) {
            return Err(io::Error::other("it was replaced or removed in the meantime"));
        }
        (self.index, self.size_bytes) = (index, pass.size_bytes);
        Ok(())
    }

    /// Shortens the next pass. The caller removes the directory `links` after the last one.
    pub(super) fn prepare(&mut self, from: &Path, links: &Path) -> io::Result<()> {
        self.large.prepare(from, &self.to, links)
    }

    /// Returns the work of the last pass.
    pub(super) fn work(&self) -> Work {
        self.large.work
    }

    /// Returns path, inode number and ctime of each regular file that cannot have changed without another ctime.
    pub(super) fn states(&self) -> impl Iterator<Item = (Vec<u8>, u64, (i64, i64))> {
        let files = self.index.entries().filter(|(_, _, entry)| entry.kind == libc::S_IFREG);
        files.filter_map(|(dir, name, entry)| Some((below(dir, name.as_bytes()), entry.id.1, entry.changed?)))
    }
}

/// A directory that is being copied.
struct Folder {
    from: File,
    to: File,
    path: Vec<u8>,
    meta: Metadata,
    /// Remaining names in their order, each with its entry in the pass before.
    ahead: std::vec::IntoIter<(OsString, Option<Entry>)>,
    done: Listing,
    /// True if the attributes of the copy must be set.
    is_changed: bool,
}

impl Folder {
    fn remove(&mut self, name: &OsStr) -> io::Result<()> {
        self.is_changed = true;
        let path = itself(&self.to).join(name);
        if fs::symlink_metadata(&path)?.is_dir() {
            swarm_sys::tree::remove(&path)
        } else {
            fs::remove_file(path)
        }
    }

    fn leave(&self) -> io::Result<()> {
        match self.is_changed {
            true => Attributes::of(&self.meta).with_extended(&self.from)?.replace(&self.to),
            false => Ok(()),
        }
    }
}

fn names(folder: &File) -> io::Result<Vec<OsString>> {
    let names = fs::read_dir(itself(folder))?.map(|entry| entry.map(|entry| entry.file_name()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    names.sort_unstable();
    // A name that is created again meanwhile may be listed twice.
    names.dedup();
    Ok(names)
}

struct Pass<'a> {
    /// Root of the copy.
    root: File,
    /// Directories of the pass before that were not entered yet in this one.
    former: BTreeMap<Vec<u8>, Listing>,
    /// Files with several hard links, with their first path.
    links: BTreeMap<FileId, (Vec<u8>, Entry)>,
    large: &'a mut LargeFiles,
    /// Time in milliseconds since 1970 before which changes are settled.
    settled_ms: i64,
    size_bytes: u64,
}

impl Pass<'_> {
    fn entry(&self, meta: &Metadata, copy: u64) -> Entry {
        let changed_ms = meta.ctime().saturating_mul(1000).saturating_add(meta.ctime_nsec() / 1_000_000);
        let is_settled = changed_ms < self.settled_ms;
        Entry {
            id: id(meta),
            kind: meta.mode() & libc::S_IFMT,
            changed: is_settled.then(|| ctime(meta)),
            copy,
        }
    }

    /// Lists a directory, and removes from its copy what it does not have any more.
    fn enter(&mut self, from: File, to: File, path: Vec<u8>, known: Option<Entry>) -> io::Result<Folder> {
        let meta = from.metadata()?;
        let is_changed = !known.is_some_and(|known| known.is_current(&meta));
        let former = known.and_then(|_| self.former.remove(&path)).unwrap_or_default();
        let (ahead, done) = (Vec::new().into_iter(), Vec::with_capacity(former.len()));
        let mut folder = Folder { from, to, path, meta, ahead, done, is_changed };
        let mut ahead: Vec<_> = former.into_iter().map(|(name, entry)| (name, Some(entry))).collect();
        if is_changed {
            let mut former = std::mem::take(&mut ahead).into_iter().peekable();
            for name in names(&folder.from)? {
                while let Some((gone, _)) = former.next_if(|(known, _)| *known < name) {
                    folder.remove(&gone)?;
                }
                ahead.push(former.next_if(|(known, _)| *known == name).unwrap_or((name, None)));
            }
            former.try_for_each(|(gone, _)| folder.remove(&gone))?;
        }
        folder.ahead = ahead.into_iter();
        Ok(folder)
    }

    /// Returns the next name for [`Pass::add`]. Skips unchanged files with a single link, which most of the freeze is spent on.
    fn next_to_copy(&mut self, folder: &mut Folder) -> Option<(OsString, Option<Entry>)> {
        loop {
            let (name, former) = folder.ahead.next()?;
            let file = former.filter(|former| !former.is_dir());
            match file.and_then(|file| Some((file, file.status_if_current(&folder.from, &name)?))) {
                Some((file, status)) if status.st_nlink == 1 => {
                    self.size_bytes += status.st_blocks.unsigned_abs().saturating_mul(512);
                    folder.done.push((name, file));
                }
                _ => return Some((name, former)),
            }
        }
    }

    /// Copies the entry `name`. Returns it if it is a directory, whose content must be copied next.
    fn add(
        &mut self,
        folder: &mut Folder,
        name: &OsStr,
        path: &[u8],
        former: Option<Entry>,
    ) -> io::Result<Option<Folder>> {
        let found = if_exists(look(&folder.from, name.as_bytes()))?;
        let meta = found.as_ref().map(File::metadata).transpose()?;
        let meta = meta.filter(|meta| !meta.file_type().is_socket());
        let first =
            meta.as_ref().filter(|meta| !meta.is_dir()).and_then(|meta| self.links.get(&id(meta)).cloned());
        let first_entry = first.as_ref().map(|(_, entry)| entry);
        let known = former.filter(|former| meta.as_ref().is_some_and(|meta| fits(former, meta, first_entry)));
        if former.is_some() && known.is_none() {
            folder.remove(name)?;
        }
        let (Some(found), Some(meta)) = (found, meta) else { return Ok(None) };
        folder.is_changed |= known.is_none();
        if let Some((first, entry)) = first {
            if known.is_none() {
                inode::link(&self.root, &first, &folder.to, name)?;
            }
            folder.done.push((name.to_owned(), entry));
            return Ok(None);
        }
        self.size_bytes += meta.blocks().saturating_mul(512);
        if meta.is_dir() {
            if known.is_none() {
                mkdirat(&folder.to, name, Mode::S_IRWXU)?;
            }
            let flags = OFlag::O_DIRECTORY | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
            let to = File::from(openat(&folder.to, name, flags, Mode::empty())?);
            let inner = self.enter(open(&found)?, to, path.to_vec(), known)?;
            folder.done.push((name.to_owned(), self.entry(&inner.meta, 0)));
            return Ok(Some(inner));
        }
        let entry = match known {
            Some(known) if known.is_current(&meta) => known,
            _ => self.copy(&found, &meta, &folder.to, name, path)?,
        };
        if meta.nlink() > 1 {
            self.links.insert(entry.id, (path.to_vec(), entry));
        }
        folder.done.push((name.to_owned(), entry));
        Ok(None)
    }

    /// Creates the copy of an entry that is no directory, or updates that of a regular file.
    fn copy(
        &mut self,
        found: &File,
        meta: &Metadata,
        folder: &File,
        name: &OsStr,
        path: &[u8],
    ) -> io::Result<Entry> {
        let copy = match meta.is_file() {
            true => self.large.clone_file(&open(found)?, meta, folder, name)?,
            false => inode::make_special(found, meta, folder, name)?,
        };
        let entry = self.entry(meta, copy);
        // Otherwise the copy may be newer than its ctime.
        let is_unchanged = ctime(&found.metadata()?) == ctime(meta);
        let changed = entry.changed.filter(|_| is_unchanged);
        if meta.is_file() && meta.len() >= LARGE {
            self.large.add(Updated { path: path.to_vec(), id: entry.id, copy, is_in_use: changed.is_none() });
        }
        Ok(Entry { changed, ..entry })
    }
}
