//! [`Capture`]: a volume as it was while its containers were frozen, from which it is saved after the thaw.
//!
//! It is a list of all entries, and copies of the files that the first pass has not saved as they are: reflinks of large ones, or
//! else [`Mirror`]s. All of it is in files without names, beside the volume's data.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};
use serde::{Deserialize, Serialize};
use swarm_sys::lock;
use swarm_worker_repository::{Failures, Node, ReadSource, ReadSourceEntry, RepositoryError, RusticResult};

use super::super::pack::open;
use super::mirror::{Mirror, Report, State, check_room, create, state};
use super::source::{Contents, Drafted, VolumeSource};
use crate::sys::reflink;

/// Size in bytes from which a file has a copy of its own. Smaller ones are appended to one file.
const LARGE: u64 = 4 << 20;
/// Most threads that compare a file.
const THREADS_MAX: usize = 8;

/// Device and inode of a file.
type FileId = (u64, u64);

/// Place of a file's content.
#[derive(Clone, Copy, Serialize, Deserialize)]
enum Place {
    /// In the repository already, and in the volume as long as the file has this state.
    Unchanged(State),
    /// In the copy with this number, from this offset on.
    Copied(usize, u64),
}

/// Line of the list.
#[derive(Serialize, Deserialize)]
struct Line {
    path: OsString,
    node: Node,
    /// None: it is no regular file.
    place: Option<Place>,
}

/// Makes the [`Capture`] of a volume.
pub(super) struct Copier {
    /// Directory with the data.
    data: PathBuf,
    drafted: Drafted,
    report: Arc<Report>,
    mirrors: BTreeMap<FileId, Mirror>,
    /// Numbers of the copies of large files, for hard links.
    numbers: BTreeMap<FileId, usize>,
    /// The first one has all small files.
    copies: Vec<File>,
}

impl Copier {
    pub(super) fn new(data: &Path, drafted: Drafted, report: Arc<Report>) -> Copier {
        let (mirrors, numbers) = (BTreeMap::new(), BTreeMap::new());
        Copier { data: data.into(), drafted, report, mirrors, numbers, copies: Vec::new() }
    }

    /// Returns the directory for copies: on the file system of the data, and in no container.
    fn dir(&self) -> &Path {
        self.data.parent().unwrap_or(&self.data)
    }

    /// Returns a reflink of a file; none if its file system makes none.
    fn reflink_of(&self, file: &File) -> io::Result<Option<File>> {
        let copy = create(self.dir())?;
        let is_made = reflink(file.as_fd(), copy.as_fd()).is_ok();
        Ok(is_made.then_some(copy))
    }

    /// Makes mirrors of the large files that are in use, while the containers run. Returns their size in bytes.
    pub(super) fn prepare(&mut self, source: &VolumeSource, now_ms: i64) -> io::Result<u64> {
        let mut bytes = 0;
        for entry in source.entries().flatten() {
            let is_wanted = entry.node.meta.size >= LARGE && !self.drafted.has(&entry.path, &entry.node);
            let Some(contents) = entry.open.filter(|_| is_wanted) else { continue };
            let (file, about) = (contents.file(), contents.file().metadata()?);
            let id = (about.dev(), about.ino());
            // A reflink writes the cached changes to the disk, so that the one that counts has less to wait for.
            if self.mirrors.contains_key(&id) || self.reflink_of(file)?.is_some() {
                (self.report)(about.len());
                continue;
            }
            let mut mirror = Mirror::new(self.dir(), &about)?;
            mirror.fill(file, now_ms, &*self.report)?;
            self.mirrors.insert(id, mirror);
            bytes += about.len();
        }
        Ok(bytes)
    }

    /// Captures the volume, while the containers are frozen.
    pub(super) fn capture(mut self, source: &VolumeSource, failures: Failures) -> io::Result<Capture> {
        let mut list = BufWriter::new(create(self.dir())?);
        self.copies = vec![create(self.dir())?];
        for ReadSourceEntry { path, node, open: contents } in source.entries().flatten() {
            let place = match contents {
                None => None,
                Some(contents) if self.drafted.has(&path, &node) => {
                    Some(Place::Unchanged(state(&contents.file().metadata()?)))
                }
                Some(contents) if node.meta.size >= LARGE => Some(self.copy_large(contents.file())?),
                Some(contents) => Some(self.copy_small(contents, node.meta.size)?),
            };
            serde_json::to_writer(&mut list, &Line { path: path.into(), node, place })?;
            list.write_all(b"\n")?;
        }
        let mut list = list.into_inner().map_err(io::IntoInnerError::into_error)?;
        list.rewind()?;
        let files = Arc::new(Files { root: File::open(&self.data)?, copies: self.copies, failures });
        Ok(Capture { list: Mutex::new(Some(list)), files })
    }

    fn copy_small(&self, mut contents: Contents, size: u64) -> io::Result<Place> {
        let mut all = &self.copies[0];
        check_room(all, size)?;
        let offset = all.stream_position()?;
        io::copy(&mut contents, &mut all)?;
        Ok(Place::Copied(0, offset))
    }

    fn copy_large(&mut self, file: &File) -> io::Result<Place> {
        let about = file.metadata()?;
        let id = (about.dev(), about.ino());
        if let Some(number) = self.numbers.get(&id) {
            return Ok(Place::Copied(*number, 0));
        }
        let copy = match self.mirrors.remove(&id) {
            Some(mirror) => self.updated(mirror, file)?,
            None => match self.reflink_of(file)? {
                Some(copy) => copy,
                None => self.updated(Mirror::new(self.dir(), &about)?, file)?,
            },
        };
        let number = self.copies.len();
        self.copies.push(copy);
        self.numbers.insert(id, number);
        Ok(Place::Copied(number, 0))
    }

    fn updated(&self, mut mirror: Mirror, file: &File) -> io::Result<File> {
        let threads = std::thread::available_parallelism().map_or(1, usize::from).min(THREADS_MAX);
        mirror.update(file, threads, &*self.report)?;
        Ok(mirror.into_file())
    }
}

/// Content of the files of a [`Capture`].
struct Files {
    /// Directory with the data of the volume.
    root: File,
    copies: Vec<File>,
    failures: Failures,
}

pub(super) struct Capture {
    /// None once it is being read.
    list: Mutex<Option<File>>,
    files: Arc<Files>,
}

impl ReadSource for Capture {
    type Open = Captured;
    type Iter = List;

    fn size(&self) -> RusticResult<Option<u64>> {
        Ok(None)
    }

    fn entries(&self) -> List {
        let lines = lock(&self.list).take().map(|list| BufReader::new(list).lines());
        List { lines, files: Arc::clone(&self.files) }
    }
}

/// Iterator over the entries of a [`Capture`].
pub(super) struct List {
    lines: Option<io::Lines<BufReader<File>>>,
    files: Arc<Files>,
}

impl Iterator for List {
    type Item = RusticResult<ReadSourceEntry<Captured>>;

    fn next(&mut self) -> Option<Self::Item> {
        let text = self.lines.as_mut()?.next()?;
        let line = text.and_then(|text| serde_json::from_str::<Line>(&text).map_err(io::Error::from));
        let Line { path, node, place } = match line {
            Ok(line) => line,
            Err(e) => {
                let text = format!("save volumes: read the list of their files from the disk: {e}");
                self.files.failures.add(RepositoryError::Temporary(text));
                self.lines = None;
                return None;
            }
        };
        let (path, size, files) = (PathBuf::from(path), node.meta.size, Arc::clone(&self.files));
        let open =
            place.map(|place| Captured { files, path: path.clone(), place, size, done: 0, file: None });
        Some(Ok(ReadSourceEntry { path, node, open }))
    }
}

/// Reader of a file as it was.
pub(super) struct Captured {
    files: Arc<Files>,
    path: PathBuf,
    place: Place,
    size: u64,
    /// Number of bytes that were read.
    done: u64,
    /// The file in the volume, once it was opened.
    file: Option<File>,
}

impl Captured {
    /// Reads an unchanged file from the volume. That is only needed if the target has lost its data since the first pass.
    fn read_unchanged(&mut self, buffer: &mut [u8], frozen: State) -> io::Result<()> {
        let check = |file: &File| -> io::Result<()> {
            let about = file.metadata()?;
            let is_same = about.is_file() && state(&about) == frozen;
            if is_same { Ok(()) } else { Err(io::Error::other("it has changed since the freeze: try again")) }
        };
        let file = match self.file.take() {
            Some(file) => file,
            None => {
                // Without `/` and the name of the volume.
                let path: PathBuf = self.path.components().skip(2).collect();
                let how = OpenHow::new().flags(OFlag::O_PATH | OFlag::O_CLOEXEC);
                let how = how.resolve(ResolveFlag::RESOLVE_NO_SYMLINKS);
                let found = File::from(openat2(&self.files.root, &path, how)?);
                check(&found)?;
                open(&found)?
            }
        };
        file.read_exact_at(buffer, self.done)?;
        // Afterwards: a write changes the times before the data.
        check(&file)?;
        self.file = Some(file);
        Ok(())
    }
}

impl Read for Captured {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = usize::try_from(self.size - self.done).unwrap_or(usize::MAX).min(buffer.len());
        if length == 0 {
            return Ok(0);
        }
        let buffer = &mut buffer[..length];
        let read = match self.place {
            Place::Copied(number, offset) => {
                self.files.copies[number].read_exact_at(buffer, offset + self.done)
            }
            Place::Unchanged(frozen) => self.read_unchanged(buffer, frozen),
        };
        if let Err(e) = read {
            let text = format!("save {}: read it from the disk: {e}", self.path.display());
            self.files.failures.add(RepositoryError::Temporary(text));
            return Err(e);
        }
        self.done += length as u64;
        Ok(length)
    }
}
