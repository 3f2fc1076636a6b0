//! [`Reader`]: reads the files of snapshots, and compares all data with its hashes.

use bytes::Bytes;
use rustic_core::repofile::{BlobType, Node, SnapshotFile};
use rustic_core::{BlobId, DataId, IndexedFullStatus, RusticError, TreeId};

use crate::backend::{Backend, has_hash};
use crate::error::RepositoryError;
use crate::lock::Lock;

/// Reads files from a locked repository.
pub struct Reader {
    repository: rustic_core::Repository<IndexedFullStatus>,
    backend: Backend,
    /// What the target has lost, with the remedy; none: all is there.
    damage: Option<String>,
    _lock: Lock,
}

impl Reader {
    pub(crate) fn new(
        repository: rustic_core::Repository<IndexedFullStatus>,
        backend: Backend,
        damage: Option<String>,
        lock: Lock,
    ) -> Reader {
        backend.read_whole_packs();
        Reader { repository, backend, damage, _lock: lock }
    }

    fn error(&self, what: &str, error: &RusticError) -> RepositoryError {
        match (&self.damage, self.backend.failure()) {
            (Some(damage), None) => {
                let place = self.backend.store().place();
                RepositoryError::Permanent(format!("{what} at {place}: {damage}"))
            }
            _ => self.backend.error(what, error),
        }
    }

    /// Returns a snapshot.
    ///
    /// # Errors
    /// If it does not exist, or cannot be read.
    pub fn snapshot(&self, id: &str) -> Result<SnapshotFile, RepositoryError> {
        let all = self.repository.get_all_snapshots().map_err(|e| self.error("list the snapshots", &e))?;
        let found = all.into_iter().find(|snapshot| *snapshot.id.to_hex() == *id);
        let place = self.backend.store().place();
        found.ok_or_else(|| RepositoryError::Permanent(format!("read copy {id} at {place}: not found")))
    }

    /// Returns the entries of a folder, ordered by name.
    ///
    /// # Errors
    /// If they are missing or damaged.
    pub fn folder(&self, id: &TreeId) -> Result<Vec<Node>, RepositoryError> {
        let tree = self.repository.get_tree(id).map_err(|e| self.error("read a folder", &e))?;
        Ok(tree.nodes)
    }

    /// Returns the length of a piece of a file in bytes.
    ///
    /// # Errors
    /// If it is missing.
    pub fn length(&self, id: &DataId) -> Result<u64, RepositoryError> {
        let entry = self.repository.get_index_entry(id).map_err(|e| self.error("read a file", &e))?;
        Ok(entry.location.data_length().into())
    }

    /// Returns a piece of a file.
    ///
    /// # Errors
    /// If it is missing or damaged.
    pub fn piece(&self, id: &DataId) -> Result<Bytes, RepositoryError> {
        let read = self.repository.get_blob_cached(&BlobId::from(*id), BlobType::Data);
        let data = read.map_err(|e| self.error("read a file", &e))?;
        match has_hash(&data, id) {
            true => Ok(data),
            false => {
                let place = self.backend.store().place();
                Err(RepositoryError::Permanent(format!("read a file at {place}: chunk {id} is damaged")))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use crate::testing::{PASSWORD, files, read, save, user_at};
    use crate::{Access, Repository};

    #[test]
    fn a_lost_index_is_named_with_the_remedy_and_no_data_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let access =
            Access { url: dir.path().display().to_string(), password: PASSWORD.into(), ..Access::default() };
        let open = || Repository::open(&access, &user_at("a", 1_000_000), true).unwrap();
        let id = save(open(), "db", 100_000).unwrap().id.to_hex().to_string();
        let packs = files(&dir.path().join("data")).len();
        fs::remove_dir_all(dir.path().join("index")).unwrap();
        for error in [read(open(), &id).unwrap_err(), open().remove(&[]).unwrap_err()] {
            assert!(error.to_string().ends_with("`restic repair index`"), "{error}");
        }
        assert_eq!(files(&dir.path().join("data")).len(), packs);
    }

    #[test]
    fn damaged_files_are_found() {
        let dir = tempfile::tempdir().unwrap();
        let access =
            Access { url: dir.path().display().to_string(), password: PASSWORD.into(), ..Access::default() };
        let open = || Repository::open(&access, &user_at("a", 1_000_000), true).unwrap();
        let saved = save(open(), "db", 3_000_000).unwrap();
        let id = saved.id.to_hex().to_string();
        assert_eq!(read(open(), &id).unwrap(), 3_000_000);
        let (pack, _) = files(&dir.path().join("data")).into_iter().max_by_key(|(_, size)| *size).unwrap();
        let pack = dir.path().join("data").join(&pack[..2]).join(&pack);
        let whole = fs::read(&pack).unwrap();
        let mut changed = whole.clone();
        changed[100_000] ^= 1;
        for bad in [&changed[..], &whole[..1_000_000], b""] {
            fs::write(&pack, bad).unwrap();
            let error = read(open(), &id).unwrap_err().to_string();
            assert!(error.contains("truncated, modified or damaged"), "{error}");
        }
        fs::remove_file(&pack).unwrap();
        let error = read(open(), &id).unwrap_err().to_string();
        assert!(error.contains("data/") && error.contains("no longer exists"), "{error}");
        fs::write(&pack, whole).unwrap();
        assert_eq!(read(open(), &id).unwrap(), 3_000_000);
        let missing = read(open(), &"0".repeat(64)).unwrap_err().to_string();
        assert!(missing.contains(": not found"), "{missing}");
    }
}
