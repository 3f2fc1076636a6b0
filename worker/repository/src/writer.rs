//! [`Writer`]: saves files as snapshots, and finds them again.

mod changes;
mod parent;

use std::path::PathBuf;

use rustic_core::repofile::{FileType, SnapshotFile, SnapshotSummary};
use rustic_core::{BackupOptions, Id, IndexedIdsStatus, ReadSource};

use crate::backend::{Backend, path};
use crate::error::RepositoryError;
use crate::lock::Lock;
use crate::pack_list::PackList;
pub use changes::{BLOB_MIN, ChangedFile};

/// Bytes of the newest packs that are read back after a snapshot was written.
const READ_BACK_BYTES: u64 = 64 << 20;

/// Purpose of a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Only the parent of the next one: its data is written, but not the snapshot itself.
    Draft,
    /// A copy that can be restored.
    Final,
}

/// Records failures of a source. No snapshot is written after one.
#[derive(Clone)]
pub struct Failures(Backend);

impl Failures {
    /// Records a failure.
    pub fn add(&self, error: RepositoryError) {
        self.0.fail(error);
    }
}

/// Saves files into a locked repository.
pub struct Writer {
    /// None after a failed [`Writer::reload`].
    repository: Option<rustic_core::Repository<IndexedIdsStatus>>,
    backend: Backend,
    /// Packs to which copies may refer.
    packs: PackList,
    /// Files that are to be found again.
    written: Vec<(String, u64)>,
    lock: Lock,
}

impl Writer {
    pub(crate) fn new(
        repository: rustic_core::Repository<IndexedIdsStatus>,
        backend: Backend,
        packs: PackList,
        lock: Lock,
    ) -> Writer {
        Writer { repository: Some(repository), backend, packs, written: Vec::new(), lock }
    }

    /// Returns the place where a source records its failures.
    pub fn failures(&self) -> Failures {
        Failures(self.backend.clone())
    }

    /// Saves all files of `source`, which are below `path`. Those that are as in `parent`, or in the last snapshot of this path
    /// and host, are not read. The result counts only after [`Writer::confirm`].
    ///
    /// # Errors
    /// If the source or the target has failed. No snapshot was written then.
    pub fn save<R>(
        &mut self,
        source: &R,
        path: &str,
        mut snapshot: SnapshotFile,
        parent: Option<&SnapshotFile>,
        kind: Kind,
    ) -> Result<SnapshotFile, RepositoryError>
    where
        R: ReadSource + 'static,
        R::Open: Send,
        R::Iter: Send,
    {
        // The library adds its counts to these: what a draft has sent belongs to the copy.
        snapshot.summary = parent.and_then(|parent| parent.summary.as_ref()).map(sent);
        let last = || self.last_copy(path, |copy| copy.hostname == snapshot.hostname);
        let parent = parent.cloned().or_else(last);
        self.archive(source, path, snapshot, parent.as_ref(), kind)
    }

    /// Returns the newest of the wanted copies of `path`, as a parent. None if the target has lost one of its directories: the
    /// library does not store a directory that equals the parent's, even if the index lacks it.
    fn last_copy(&self, path: &str, is_wanted: impl Fn(&SnapshotFile) -> bool) -> Option<SnapshotFile> {
        let repository = self.repository.as_ref()?;
        let found = repository.get_matching_snapshots(|copy| copy.paths.contains(path) && is_wanted(copy));
        let last = found.ok()?.into_iter().max_by_key(|copy| copy.time.timestamp())?;
        let mut unread = vec![last.tree];
        while let Some(id) = unread.pop() {
            let tree = repository.get_tree(&id).ok()?;
            unread.extend(tree.nodes.iter().filter_map(|node| node.subtree));
        }
        Some(last)
    }

    fn indexed(&self) -> Result<&rustic_core::Repository<IndexedIdsStatus>, RepositoryError> {
        let unread = || RepositoryError::Temporary("save files: the index could not be read".into());
        self.repository.as_ref().ok_or_else(unread)
    }

    fn archive<R>(
        &mut self,
        source: &R,
        path: &str,
        snapshot: SnapshotFile,
        parent: Option<&SnapshotFile>,
        kind: Kind,
    ) -> Result<SnapshotFile, RepositoryError>
    where
        R: ReadSource + 'static,
        R::Open: Send,
        R::Iter: Send,
    {
        self.backend.make_drafts(kind == Kind::Draft);
        let mut options = BackupOptions::default();
        options.no_scan = true;
        options.parent_opts.parents = parent.iter().map(|parent| parent.id.to_hex().to_string()).collect();
        // Otherwise the library chooses a parent.
        options.parent_opts.force = parent.is_none();
        // The library has this the wrong way round: it compares inode numbers other than 0 only if this is set.
        options.parent_opts.ignore_inode = true;
        let saved = self.indexed()?.archive(&options, source, snapshot, &[PathBuf::from(path)]);
        self.written.extend(self.backend.take_written());
        let saved = saved.map_err(|e| self.backend.error(&format!("save {path}"), &e))?;
        match self.backend.failure() {
            Some(failure) => Err(failure),
            None => Ok(saved),
        }
    }

    /// Makes the data of drafts known to the next snapshots.
    ///
    /// # Errors
    /// If the index cannot be read.
    pub fn reload(&mut self) -> Result<(), RepositoryError> {
        let Some(repository) = self.repository.take() else { return Ok(()) };
        let open = repository.drop_index();
        self.packs = PackList::read(&open, &self.backend)?;
        self.repository = Some(self.packs.for_writing(open, &self.backend)?);
        Ok(())
    }

    /// Finds the snapshots and all data to which they may refer at the target again, and reads the newest of it. Removes the
    /// snapshots if something is missing.
    ///
    /// # Errors
    /// What is missing or damaged.
    pub fn confirm(&self, snapshots: &[SnapshotFile]) -> Result<(), RepositoryError> {
        let found = self.lock.check().and_then(|()| self.find(snapshots));
        if found.is_err() {
            for snapshot in snapshots {
                // The copy does not count, even if this fails.
                let _removed = self.backend.store().remove(&path(FileType::Snapshot, &snapshot.id));
            }
        }
        found
    }

    fn find(&self, snapshots: &[SnapshotFile]) -> Result<(), RepositoryError> {
        let packs = self.backend.packs()?;
        let mut written = self.written.iter().filter(|(path, _)| path.starts_with("data/"));
        let sizes = written.try_for_each(|(path, size)| {
            self.backend.compare(path, id_of(path).and_then(|id| packs.get(&id).copied()), *size)
        });
        // Both, because this removes unreadable files.
        let read = self.read_back();
        sizes.and(read)?;
        if let Some((id, _)) = self.packs.whole.iter().find(|(id, size)| packs.get(id) != Some(size)) {
            let (path, place) = (path(FileType::Pack, id), self.backend.store().place());
            return Err(RepositoryError::Temporary(format!(
                "verify the copy at {place}: {path}, which it may refer to, has disappeared: try again to \
                 save it again"
            )));
        }
        snapshots
            .iter()
            .try_for_each(|snapshot| self.backend.read(FileType::Snapshot, &snapshot.id).map(drop))
    }

    /// Reads the written indexes and the newest packs. Removes those that differ from what was written, because their sizes may be
    /// right: the next copy would refer to them.
    fn read_back(&self) -> Result<(), RepositoryError> {
        let (mut result, mut bytes) = (Ok(()), 0);
        for (path, size) in self.written.iter().rev() {
            let kind = if path.starts_with("index/") { FileType::Index } else { FileType::Pack };
            let Some(id) = id_of(path).filter(|_| kind == FileType::Index || path.starts_with("data/"))
            else {
                continue;
            };
            bytes += if kind == FileType::Pack { *size } else { 0 };
            if kind == FileType::Pack && bytes > READ_BACK_BYTES {
                continue;
            }
            if let Err(error) = self.backend.read(kind, &id) {
                if matches!(error, RepositoryError::Permanent(_)) {
                    // If this fails, the copy does not count all the same.
                    let _removed = self.backend.store().remove(path);
                }
                result = result.and(Err(error));
            }
        }
        result
    }
}

/// Returns the ID in the name of a file.
fn id_of(path: &str) -> Option<Id> {
    path.rsplit('/').next()?.parse().ok()
}

/// Returns a summary with only what was sent.
fn sent(summary: &SnapshotSummary) -> SnapshotSummary {
    let mut sent = SnapshotSummary::default();
    sent.data_blobs = summary.data_blobs;
    sent.tree_blobs = summary.tree_blobs;
    sent.data_added = summary.data_added;
    sent.data_added_packed = summary.data_added_packed;
    sent.data_added_files = summary.data_added_files;
    sent.data_added_files_packed = summary.data_added_files_packed;
    sent.data_added_trees = summary.data_added_trees;
    sent.data_added_trees_packed = summary.data_added_trees_packed;
    sent
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::fs;
    use std::path::Path;

    use super::*;
    use crate::testing::{Fault, Faulty, PASSWORD, files, read, repository, save, user_at, write};
    use crate::{Repository, store};

    /// Saves 3 MB at a target that fails after its repository was created, and returns the error.
    fn refusal(fault: Fault) -> String {
        let dir = tempfile::tempdir().unwrap();
        let user = user_at("a", 1_000_000);
        let faulty = Faulty::new(store::open(&dir.path().display().to_string(), &BTreeMap::new()).unwrap());
        let switch = faulty.switch();
        let backend = Backend::new(Box::new(faulty));
        let repository = Repository::open_store(backend, PASSWORD, &user, true).unwrap();
        switch.set(fault);
        let error = save(repository, "db", 3_000_000).unwrap_err().to_string();
        switch.set(Fault::None);
        let store = store::open(&dir.path().display().to_string(), &BTreeMap::new()).unwrap();
        let repository = Repository::open_store(Backend::new(store), PASSWORD, &user, false).unwrap();
        assert!(repository.snapshots().unwrap().is_empty(), "{error}");
        save(repository, "db", 3_000_000).unwrap();
        error
    }

    #[test]
    fn a_target_that_fails_gets_no_snapshot() {
        let full = refusal(Fault::Full);
        assert!(full.contains("no space left"), "{full}");
        let gone = refusal(Fault::Gone);
        assert!(gone.contains("data/") && gone.contains("connection"), "{gone}");
    }

    #[test]
    fn a_copy_does_not_count_if_its_lock_was_removed() {
        let dir = tempfile::tempdir().unwrap();
        let (backend, _) = repository(dir.path());
        let open = || {
            let store = store::open(&dir.path().display().to_string(), &BTreeMap::new()).unwrap();
            Repository::open_store(Backend::new(store), PASSWORD, &user_at("a", 1_000_000), false).unwrap()
        };
        let mut writer = open().writer().unwrap();
        let saved = write(&mut writer, "db", 100_000).unwrap();
        assert_eq!(open().snapshots().unwrap().len(), 1);
        for (name, _) in backend.store().list("locks").unwrap() {
            backend.store().remove(&format!("locks/{name}")).unwrap();
        }
        let error = writer.confirm(&[saved]).unwrap_err().to_string();
        assert!(error.contains("has removed the lock"), "{error}");
        assert!(open().snapshots().unwrap().is_empty());
    }

    #[test]
    fn a_copy_has_all_data_though_the_target_has_lost_some() {
        let dir = tempfile::tempdir().unwrap();
        let open = || {
            let store = store::open(&dir.path().display().to_string(), &BTreeMap::new()).unwrap();
            Repository::open_store(Backend::new(store), PASSWORD, &user_at("a", 1_000_000), true).unwrap()
        };
        let damage = |pack: &Path, size: Option<u64>| match size {
            Some(size) => fs::File::options().write(true).open(pack).unwrap().set_len(size).unwrap(),
            None => fs::remove_file(pack).unwrap(),
        };
        let mut copies = vec![save(open(), "db", 3_000_000).unwrap()];
        for size in [None, Some(1000), Some(0)] {
            let all = files(&dir.path().join("data")).into_iter().filter(|(_, size)| *size > 1000);
            for (name, _) in all {
                damage(&dir.path().join("data").join(&name[..2]).join(&name), size);
            }
            let why = read(open(), &copies[0].id.to_hex()).unwrap_err().to_string();
            assert!(why.contains("data/") && why.contains("restore another copy"), "{why}");
            copies.push(save(open(), "db", 3_000_000).unwrap());
            for copy in &copies {
                assert_eq!(read(open(), &copy.id.to_hex()).unwrap(), 3_000_000, "{size:?}");
            }
        }
        // Removal writes an index without the lost files.
        open().remove(&[copies.remove(0).id.to_hex().to_string()]).unwrap();
        assert!(PackList::read(&open().open, &open().backend).unwrap().damaged.is_empty());
        assert_eq!(read(open(), &copies[2].id.to_hex()).unwrap(), 3_000_000);
    }

    #[test]
    fn data_that_goes_while_a_volume_is_saved_is_noticed() {
        let dir = tempfile::tempdir().unwrap();
        let (backend, _) = repository(dir.path());
        let open = || {
            let store = store::open(&dir.path().display().to_string(), &BTreeMap::new()).unwrap();
            Repository::open_store(Backend::new(store), PASSWORD, &user_at("a", 1_000_000), false).unwrap()
        };
        save(open(), "db", 100_000).unwrap();
        let mut writer = open().writer().unwrap();
        let saved = write(&mut writer, "db", 100_000).unwrap();
        let (name, _) = files(&dir.path().join("data")).into_iter().max_by_key(|(_, size)| *size).unwrap();
        backend.store().remove(&format!("data/{}/{name}", &name[..2])).unwrap();
        let error = writer.confirm(&[saved]).unwrap_err().to_string();
        assert!(error.contains("has disappeared"), "{error}");
        assert_eq!(open().snapshots().unwrap().len(), 1);
    }

    #[test]
    fn a_copy_counts_when_it_was_found_again() {
        let lies = refusal(Fault::KeepsNothing);
        assert!(lies.contains("was accepted, but is missing"), "{lies}");
        let cuts = refusal(Fault::Cuts);
        assert!(cuts.contains("was accepted, but has"), "{cuts}");
        let damages = refusal(Fault::Damages);
        assert!(damages.contains("truncated, modified or damaged"), "{damages}");
    }
}
