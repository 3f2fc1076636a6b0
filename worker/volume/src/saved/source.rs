//! [`VolumeSource`]: the files of a volume for a repository, while containers may change them. Names are opened one by one in
//! open directories, and links are never followed, as in `pack.rs`.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use nix::fcntl::readlinkat;
use swarm_sys::lock;
use swarm_worker_repository::jiff::Timestamp;
use swarm_worker_repository::{
    Failures, Node, NodeType, ReadSource, ReadSourceEntry, RepositoryError, RusticResult,
};

use super::super::attributes::Attributes;
use super::super::pack::{itself, look, open};
use super::node::metadata;
use crate::sys::write_back;

/// Age from which a change cannot have the same time as one that follows, as in `sent.rs`.
pub(super) const SETTLED_MS: i64 = 3000;

/// Reading of a volume's files.
#[derive(Debug, Clone, Copy)]
pub(super) struct Pass {
    /// Start of this pass.
    pub(super) began: Timestamp,
    /// Start of the first pass, which has written all changes to the disk: later changes have other times.
    pub(super) first: Timestamp,
}

/// Calls a function when the last clone of its [`Arc`] is dropped.
pub(super) struct AtEnd(Box<dyn Fn() + Send + Sync>);

impl AtEnd {
    pub(super) fn call(end: impl Fn() + Send + Sync + 'static) -> Arc<AtEnd> {
        Arc::new(AtEnd(Box::new(end)))
    }
}

impl Drop for AtEnd {
    fn drop(&mut self) {
        (self.0)();
    }
}

/// Files that the first pass has saved, as hashes of the properties by which the library finds them unchanged.
#[derive(Clone, Default)]
pub(super) struct Drafted(Arc<Mutex<BTreeSet<u64>>>);

impl Drafted {
    fn hash_of(path: &Path, node: &Node) -> u64 {
        let mut hasher = DefaultHasher::new();
        (path, node.meta.inode, node.meta.size, node.meta.mtime, node.meta.ctime).hash(&mut hasher);
        hasher.finish()
    }

    fn add(&self, path: &Path, node: &Node) {
        lock(&self.0).insert(Drafted::hash_of(path, node));
    }

    pub(super) fn has(&self, path: &Path, node: &Node) -> bool {
        lock(&self.0).contains(&Drafted::hash_of(path, node))
    }
}

pub(super) struct VolumeSource {
    /// Directory with the data, or the file with a dump.
    data: PathBuf,
    /// Path of the volume in the snapshot.
    path: PathBuf,
    pass: Pass,
    failures: Failures,
    /// Dropped when all files are closed.
    end: Mutex<Option<Arc<AtEnd>>>,
    drafted: Option<Drafted>,
}

impl VolumeSource {
    pub(super) fn new(
        data: &Path,
        path: &str,
        pass: Pass,
        failures: Failures,
        end: Arc<AtEnd>,
    ) -> VolumeSource {
        let end = Mutex::new(Some(end));
        VolumeSource { data: data.into(), path: path.into(), pass, failures, end, drafted: None }
    }

    /// Records all files in `drafted`.
    pub(super) fn recording(self, drafted: &Drafted) -> VolumeSource {
        VolumeSource { drafted: Some(drafted.clone()), ..self }
    }
}

impl ReadSource for VolumeSource {
    type Open = Contents;
    type Iter = Entries;

    fn size(&self) -> RusticResult<Option<u64>> {
        Ok(None)
    }

    fn entries(&self) -> Entries {
        Entries {
            root: Some((self.data.clone(), self.path.clone())),
            folders: Vec::new(),
            pass: self.pass,
            failures: self.failures.clone(),
            end: lock(&self.end).take(),
            drafted: self.drafted.clone(),
        }
    }
}

/// A directory that is being read.
struct Folder {
    file: File,
    path: PathBuf,
    /// Remaining names, the next one last, in the order of restic's trees.
    names: Vec<OsString>,
}

/// Iterator over all entries. A directory comes before its content.
pub(super) struct Entries {
    /// None once it was returned.
    root: Option<(PathBuf, PathBuf)>,
    folders: Vec<Folder>,
    pass: Pass,
    failures: Failures,
    end: Option<Arc<AtEnd>>,
    drafted: Option<Drafted>,
}

type Entry = ReadSourceEntry<Contents>;

impl Entries {
    /// Returns the entry of the volume itself, or of a dump, which is one file.
    fn first(&mut self, data: &Path, path: PathBuf) -> io::Result<Entry> {
        let file = File::open(data)?;
        if file.metadata()?.is_dir() { self.enter(file, path) } else { self.file(file, path) }
    }

    fn enter(&mut self, file: File, path: PathBuf) -> io::Result<Entry> {
        let about = file.metadata()?;
        let attributes = Attributes::of(&about).with_extended(&file)?;
        let names = fs::read_dir(itself(&file))?.map(|entry| entry.map(|entry| entry.file_name()));
        let mut names = names.collect::<io::Result<Vec<_>>>()?;
        names.sort_unstable_by(|a, b| b.cmp(a));
        let name = path.file_name().unwrap_or_default();
        let node = Node::new_node(name, NodeType::Dir, metadata(&about, &attributes, None)?);
        self.folders.push(Folder { file, path: path.clone(), names });
        Ok(ReadSourceEntry { path, node, open: None })
    }

    /// Returns the next name in the last directory. Leaves directories that are complete.
    fn next_name(&mut self) -> Option<OsString> {
        while let Some(folder) = self.folders.last_mut() {
            match folder.names.pop() {
                Some(name) => return Some(name),
                None => drop(self.folders.pop()),
            }
        }
        None
    }

    /// Returns an entry; none if it was deleted meanwhile, or is a socket.
    fn entry(&mut self, name: &OsStr) -> io::Result<Option<Entry>> {
        let Some(folder) = self.folders.last() else { return Ok(None) };
        let path = folder.path.join(name);
        let found = match look(&folder.file, name.as_bytes()) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
            found => found?,
        };
        let about = found.metadata()?;
        let kind = about.file_type();
        let kind = if kind.is_dir() {
            return self.enter(open(&found)?, path).map(Some);
        } else if kind.is_socket() {
            return Ok(None);
        } else if kind.is_file() {
            return self.file(open(&found)?, path).map(Some);
        } else if kind.is_symlink() {
            NodeType::from_link(Path::new(&readlinkat(&found, "")?))
        } else if kind.is_fifo() {
            NodeType::Fifo
        } else if kind.is_char_device() {
            NodeType::Chardev { device: about.rdev() }
        } else {
            NodeType::Dev { device: about.rdev() }
        };
        let node = Node::new_node(name, kind, metadata(&about, &Attributes::of(&about), None)?);
        Ok(Some(ReadSourceEntry { path, node, open: None }))
    }

    fn file(&self, file: File, path: PathBuf) -> io::Result<Entry> {
        let about = file.metadata()?;
        let attributes = Attributes::of(&about).with_extended(&file)?;
        // A file whose next change may have the same time gets one that no file has, so that it is read again.
        let changed = (!self.is_settled(&file, &about)).then_some(self.pass.began);
        let name = path.file_name().unwrap_or_default();
        let node = Node::new_node(name, NodeType::File, metadata(&about, &attributes, changed)?);
        if let Some(drafted) = self.drafted.as_ref().filter(|_| changed.is_none()) {
            drafted.add(&path, &node);
        }
        let (failures, end) = (self.failures.clone(), self.end.clone());
        let open = Contents { file, left: about.len(), path: path.clone(), failures, _end: end };
        Ok(ReadSourceEntry { path, node, open: Some(open) })
    }

    fn is_settled(&self, file: &File, about: &Metadata) -> bool {
        let changed_ms = about.ctime().saturating_mul(1000);
        let is_old = changed_ms < self.pass.first.as_millisecond() - SETTLED_MS;
        // Must come before the file is read, as in `sent.rs`. The first pass has done it for later ones.
        is_old && (self.pass.began > self.pass.first || write_back(file.as_fd()).is_ok())
    }
}

impl Iterator for Entries {
    type Item = RusticResult<Entry>;

    fn next(&mut self) -> Option<Self::Item> {
        let (path, entry) = if let Some((data, path)) = self.root.take() {
            (path.clone(), self.first(&data, path).map(Some))
        } else {
            loop {
                let name = self.next_name()?;
                let path = self.folders.last().map(|folder| folder.path.join(&name)).unwrap_or_default();
                match self.entry(&name) {
                    Ok(None) => {}
                    entry => break (path, entry),
                }
            }
        };
        match entry {
            Ok(entry) => entry.map(Ok),
            Err(e) => {
                let path = path.display();
                self.failures
                    .add(RepositoryError::Temporary(format!("save {path}: read it from the disk: {e}")));
                self.folders.clear();
                None
            }
        }
    }
}

/// Reader of a file, which always returns the number of bytes that the file had.
pub(super) struct Contents {
    file: File,
    left: u64,
    path: PathBuf,
    failures: Failures,
    _end: Option<Arc<AtEnd>>,
}

impl Contents {
    pub(super) fn file(&self) -> &File {
        &self.file
    }
}

impl Read for Contents {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = usize::try_from(self.left).unwrap_or(usize::MAX).min(buffer.len());
        if length == 0 {
            return Ok(0);
        }
        let read = match self.file.read(&mut buffer[..length]) {
            // The file was cut off meanwhile.
            Ok(0) => {
                buffer[..length].fill(0);
                length
            }
            Ok(read) => read,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => return Err(e),
            Err(e) => {
                let path = self.path.display();
                self.failures
                    .add(RepositoryError::Temporary(format!("save {path}: read it from the disk: {e}")));
                return Err(e);
            }
        };
        self.left -= read as u64;
        Ok(read)
    }
}
