//! [`Backend`]: gives the library the files of a [`Store`], and records what was written and what failed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};

use bytes::{Bytes, BytesMut};
use rustic_core::{BytesList, ErrorKind, FileType, Id, ReadBackend, RusticError, RusticResult, WriteBackend};
use sha2::{Digest, Sha256};
use swarm_sys::lock;

use crate::error::RepositoryError;
use crate::store::{Part, Store};

/// Size in bytes of the packs that are kept in memory for their next piece.
const KEPT_BYTES: usize = 128 << 20;

/// Returns the reason why the repository must not be changed any more.
type Guard = Box<dyn Fn() -> Option<RepositoryError> + Send + Sync>;

#[derive(Clone)]
pub(crate) struct Backend(Arc<Inner>);

struct Inner {
    store: Box<dyn Store>,
    /// First failure. The library skips files that it cannot save, and ends without an error; so no snapshot is written
    /// after a failure.
    failure: Mutex<Option<RepositoryError>>,
    /// Files that were written, with their sizes.
    written: Mutex<Vec<(String, u64)>>,
    drafts: Mutex<Drafts>,
    packs: Mutex<Packs>,
    guard: Mutex<Option<Guard>>,
    /// Packs that are listed; none: all.
    listed: Mutex<Option<BTreeSet<Id>>>,
}

/// Files that only the parents of later snapshots need, and that are never written.
#[derive(Default)]
struct Drafts {
    /// True if the snapshots of the library become drafts.
    are_made: bool,
    files: BTreeMap<Id, (FileType, Bytes)>,
}

/// Packs that were read last.
#[derive(Default)]
struct Packs {
    /// True if packs are read as a whole, which also compares them with their hashes.
    are_whole: bool,
    kept: VecDeque<(Id, Bytes)>,
}

/// Returns the path of a file in the repository.
pub(crate) fn path(kind: FileType, id: &Id) -> String {
    let name = id.to_hex();
    match kind {
        FileType::Config => "config".to_owned(),
        FileType::Pack => format!("data/{}/{}", &name[..2], &*name),
        _ => format!("{}/{}", kind.dirname(), &*name),
    }
}

pub(crate) fn has_hash(data: &[u8], id: &Id) -> bool {
    hex::encode(Sha256::digest(data)) == *id.to_hex()
}

fn part_of(file: &Bytes, kind: FileType, id: &Id, part: Part) -> Result<Bytes, RepositoryError> {
    let start = part.offset as usize;
    let end = start + part.length as usize;
    let cut = || RepositoryError::Permanent(format!("{} is shorter than the index says", path(kind, id)));
    if end > file.len() { Err(cut()) } else { Ok(file.slice(start..end)) }
}

impl Backend {
    pub(crate) fn new(store: Box<dyn Store>) -> Backend {
        let (failure, written) = (Mutex::default(), Mutex::default());
        Backend(Arc::new(Inner {
            store,
            failure,
            written,
            drafts: Mutex::default(),
            packs: Mutex::default(),
            guard: Mutex::default(),
            listed: Mutex::default(),
        }))
    }

    pub(crate) fn store(&self) -> &dyn Store {
        self.0.store.as_ref()
    }

    /// Records a failure, after which no snapshot is written.
    pub(crate) fn fail(&self, error: RepositoryError) {
        lock(&self.0.failure).get_or_insert(error);
    }

    /// Sets what is checked before each change.
    pub(crate) fn set_guard(&self, guard: Guard) {
        *lock(&self.0.guard) = Some(guard);
    }

    /// Hides all other packs from the library; none: it sees all.
    pub(crate) fn list_only(&self, packs: Option<BTreeSet<Id>>) {
        *lock(&self.0.listed) = packs;
    }

    /// Fails after any failure, and if the repository must not be changed any more.
    fn check(&self) -> Result<(), RepositoryError> {
        let reason = lock(&self.0.guard).as_ref().and_then(|guard| guard());
        self.failure().or(reason).map_or(Ok(()), Err)
    }

    pub(crate) fn failure(&self) -> Option<RepositoryError> {
        lock(&self.0.failure).clone()
    }

    pub(crate) fn take_written(&self) -> Vec<(String, u64)> {
        std::mem::take(&mut lock(&self.0.written))
    }

    pub(crate) fn make_drafts(&self, are_made: bool) {
        lock(&self.0.drafts).are_made = are_made;
    }

    /// Adds a file that only the library in this process sees.
    pub(crate) fn add_draft(&self, kind: FileType, id: Id, data: Bytes) {
        lock(&self.0.drafts).files.insert(id, (kind, data));
    }

    pub(crate) fn draft(&self, id: &Id) -> Option<Bytes> {
        lock(&self.0.drafts).files.get(id).map(|(_, data)| data.clone())
    }

    pub(crate) fn read_whole_packs(&self) {
        lock(&self.0.packs).are_whole = true;
    }

    /// Describes an error of the library, whose cause is often a recorded failure.
    pub(crate) fn error(&self, what: &str, error: &RusticError) -> RepositoryError {
        let what = format!("{what} at {}", self.0.store.place());
        self.failure().unwrap_or_else(|| RepositoryError::of_library(&what, error))
    }

    /// Returns the sizes in bytes of all packs at the target.
    pub(crate) fn packs(&self) -> Result<BTreeMap<Id, u64>, RepositoryError> {
        let what = || format!("list data at {}", self.0.store.place());
        let found = self.0.store.list("data").map_err(|e| RepositoryError::of_store(&what(), &e))?;
        Ok(found.into_iter().filter_map(|(name, size)| Some((name.parse().ok()?, size))).collect())
    }

    /// Compares the size of a written file with that at the target; none: it is not there.
    pub(crate) fn compare(&self, path: &str, found: Option<u64>, size: u64) -> Result<(), RepositoryError> {
        let why = match found {
            Some(found) if found == size => return Ok(()),
            Some(found) => format!("has {found} bytes instead of {size}"),
            None => "is missing".to_owned(),
        };
        let place = self.0.store.place();
        Err(RepositoryError::Permanent(format!(
            "verify the copy at {place}: {path} was accepted, but {why}: use another target until this one \
             is repaired"
        )))
    }

    /// Finds the files again that were written since the last call. Fails after any failure.
    fn find_written(&self) -> Result<(), RepositoryError> {
        let mut written = lock(&self.0.written);
        self.check()?;
        while let Some((path, size)) = written.last() {
            let what = || format!("verify {path} at {}", self.0.store.place());
            let found = self.0.store.size(path).map_err(|e| RepositoryError::of_store(&what(), &e))?;
            self.compare(path, found, *size)?;
            written.pop();
        }
        Ok(())
    }

    /// Reads a file and compares it with the hash in its name.
    pub(crate) fn read(&self, kind: FileType, id: &Id) -> Result<Bytes, RepositoryError> {
        let path = path(kind, id);
        let what = format!("read {path} at {}", self.0.store.place());
        let data = self.0.store.read(&path, None).map_err(|e| RepositoryError::of_store(&what, &e))?;
        if kind != FileType::Config && !has_hash(&data, id) {
            let why = "the file was truncated, modified or damaged after it was written";
            return Err(RepositoryError::Permanent(format!("{what}: {why}")));
        }
        Ok(data)
    }

    fn read_part(&self, kind: FileType, id: &Id, part: Part) -> Result<Bytes, RepositoryError> {
        if let Some(draft) = self.draft(id) {
            return part_of(&draft, kind, id, part);
        }
        let mut packs = lock(&self.0.packs);
        if kind != FileType::Pack || !packs.are_whole {
            drop(packs);
            let path = path(kind, id);
            let what = format!("read {path} at {}", self.0.store.place());
            let read = self.0.store.read(&path, Some(part));
            return read.map_err(|e| RepositoryError::of_store(&what, &e));
        }
        let known = packs.kept.iter().position(|(known, _)| known == id);
        let pack = match known.and_then(|at| packs.kept.remove(at)) {
            Some((_, pack)) => pack,
            None => self.read(kind, id)?,
        };
        packs.kept.push_back((*id, pack.clone()));
        while packs.kept.len() > 1
            && packs.kept.iter().map(|(_, pack)| pack.len()).sum::<usize>() > KEPT_BYTES
        {
            packs.kept.pop_front();
        }
        part_of(&pack, kind, id, part)
    }

    /// Records a failure, and returns it as an error of the library.
    fn failed<T>(&self, result: Result<T, RepositoryError>) -> RusticResult<T> {
        result.map_err(|e| {
            self.fail(e.clone());
            RusticError::with_source(ErrorKind::Backend, "the target has failed", e)
        })
    }
}

impl ReadBackend for Backend {
    fn location(&self) -> String {
        self.0.store.place()
    }

    fn list_with_size(&self, kind: FileType) -> RusticResult<Vec<(Id, u32)>> {
        let place = self.0.store.place();
        let listed = || -> std::io::Result<Vec<(Id, u64)>> {
            if kind == FileType::Config {
                return Ok(self
                    .0
                    .store
                    .size("config")?
                    .map(|size| (Id::default(), size))
                    .into_iter()
                    .collect());
            }
            let files = self.0.store.list(kind.dirname())?;
            let mut files: Vec<_> =
                files.into_iter().filter_map(|(name, size)| Some((name.parse().ok()?, size))).collect();
            if kind == FileType::Pack
                && let Some(listed) = &*lock(&self.0.listed)
            {
                files.retain(|(id, _)| listed.contains(id));
            }
            let drafts = lock(&self.0.drafts);
            let drafts = drafts.files.iter().filter(|(_, (known, _))| *known == kind);
            files.extend(drafts.map(|(id, (_, data))| (*id, data.len() as u64)));
            Ok(files)
        };
        let what = format!("list {} at {place}", kind.dirname());
        let files = self.failed(listed().map_err(|e| RepositoryError::of_store(&what, &e)))?;
        Ok(files.into_iter().map(|(id, size)| (id, u32::try_from(size).unwrap_or(u32::MAX))).collect())
    }

    fn read_full(&self, kind: FileType, id: &Id) -> RusticResult<Bytes> {
        self.draft(id).map_or_else(|| self.failed(self.read(kind, id)), Ok)
    }

    fn read_partial(
        &self,
        kind: FileType,
        id: &Id,
        _cacheable: bool,
        offset: u32,
        length: u32,
    ) -> RusticResult<Bytes> {
        self.failed(self.read_part(kind, id, Part { offset, length }))
    }

    fn warmup_path(&self, kind: FileType, id: &Id) -> String {
        path(kind, id)
    }
}

impl WriteBackend for Backend {
    fn create(&self) -> RusticResult<()> {
        let what = format!("create a repository at {}", self.0.store.place());
        self.failed(self.0.store.create().map_err(|e| RepositoryError::of_store(&what, &e)))
    }

    fn write_bytes(&self, kind: FileType, id: &Id, _: bool, content: BytesList) -> RusticResult<()> {
        self.failed(self.check())?;
        let data = match content.slice() {
            [only] => only.clone(),
            parts => {
                let mut all = BytesMut::with_capacity(content.size());
                parts.iter().for_each(|part| all.extend_from_slice(part));
                all.freeze()
            }
        };
        if kind == FileType::Snapshot && lock(&self.0.drafts).are_made {
            self.add_draft(kind, *id, data);
            return Ok(());
        }
        let (path, size) = (path(kind, id), data.len() as u64);
        let what = format!("write {path} at {}", self.0.store.place());
        self.failed(self.0.store.write(&path, data).map_err(|e| RepositoryError::of_store(&what, &e)))?;
        lock(&self.0.written).push((path, size));
        Ok(())
    }

    fn remove(&self, kind: FileType, id: &Id, _: bool) -> RusticResult<()> {
        // Data that other snapshots need is in new files now: the old ones are not removed before those are there.
        self.failed(self.find_written())?;
        let path = path(kind, id);
        let what = format!("remove {path} at {}", self.0.store.place());
        self.failed(self.0.store.remove(&path).map_err(|e| RepositoryError::of_store(&what, &e)))
    }
}
