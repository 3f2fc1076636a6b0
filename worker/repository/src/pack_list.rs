//! [`PackList`]: the packs of an index, compared with the files at the target. What the index has and the target lacks is hidden
//! from the library: a new copy saves it again instead of referring to it, and a restore reads it from a pack that is there.

use std::collections::BTreeMap;

use rustic_core::repofile::IndexFile;
use rustic_core::{
    FileType, Id, IndexedFullStatus, IndexedIdsStatus, OpenStatus, RepairIndexOptions, Repository,
    RusticResult,
};

use crate::backend::{Backend, path};
use crate::error::RepositoryError;

/// Packs that the index of a repository has.
#[derive(Debug, Default)]
pub(crate) struct PackList {
    /// Sizes in bytes of the packs that are at the target.
    pub(crate) whole: BTreeMap<Id, u64>,
    /// Descriptions of those that are missing or cut.
    pub(crate) damaged: Vec<String>,
    /// Number of packs at the target that the index lacks. A backup that runs, or was interrupted, has some too.
    unindexed: usize,
}

impl PackList {
    /// Reads the index, and lists the packs at the target.
    pub(crate) fn read(
        repository: &Repository<OpenStatus>,
        backend: &Backend,
    ) -> Result<PackList, RepositoryError> {
        let sizes = || -> RusticResult<BTreeMap<Id, u64>> {
            let mut sizes = BTreeMap::new();
            for index in repository.stream_files::<IndexFile>()? {
                let (_, index) = index?;
                let stored = index.packs.iter().filter(|pack| backend.draft(&pack.id).is_none());
                sizes.extend(stored.map(|pack| (*pack.id, u64::from(pack.pack_size()))));
            }
            Ok(sizes)
        };
        let sizes = sizes().map_err(|e| backend.error("read the index", &e))?;
        let found = backend.packs()?;
        let unindexed = found.keys().filter(|id| !sizes.contains_key(*id)).count();
        let mut list = PackList { unindexed, ..PackList::default() };
        for (id, size) in sizes {
            let path = path(FileType::Pack, &id);
            match found.get(&id) {
                Some(found) if *found == size => {
                    list.whole.insert(id, size);
                }
                Some(found) => {
                    let why = "was truncated, modified or damaged after it was written";
                    list.damaged.push(format!("{path} {why}: it has {found} bytes instead of {size}"));
                }
                None => list.damaged.push(format!("{path} no longer exists")),
            }
        }
        Ok(list)
    }

    /// Returns why a copy that needs a damaged pack cannot be read; none if no pack is damaged.
    pub(crate) fn damage(&self) -> Option<String> {
        let first = self.damaged.first()?;
        let more = match self.damaged.len() - 1 {
            0 => String::new(),
            more => format!(", and {more} more files"),
        };
        Some(format!("{first}{more}"))
    }

    /// Returns why data that is at the target may not be found, with the remedy; none if the index has all of it.
    pub(crate) fn lost_index(&self) -> Option<String> {
        let count = self.unindexed;
        (count > 0).then(|| {
            format!(
                "the index lacks {count} of the files in `data`: restore the directory `index`, or rebuild \
                 it with `restic repair index`"
            )
        })
    }

    /// Hides damaged packs from the library, which reads the headers of those that it sees.
    fn hide_others(&self, backend: &Backend) {
        backend.list_only(Some(self.whole.keys().copied().collect()));
    }

    /// Writes an index without damaged packs. Later copies have saved again what they had.
    pub(crate) fn repair(&self, repository: &Repository<OpenStatus>, backend: &Backend) -> RusticResult<()> {
        if self.damaged.is_empty() {
            return Ok(());
        }
        self.hide_others(backend);
        let repaired = repository.repair_index(&RepairIndexOptions::default(), false);
        backend.list_only(None);
        repaired
    }

    /// Returns the index for new copies.
    pub(crate) fn for_writing(
        &self,
        repository: Repository<OpenStatus>,
        backend: &Backend,
    ) -> Result<Repository<IndexedIdsStatus>, RepositoryError> {
        let indexed = match self.damaged.is_empty() {
            true => repository.to_indexed_ids(),
            false => {
                self.hide_others(backend);
                repository.to_indexed_ids_checked()
            }
        };
        indexed.map_err(|e| backend.error("read the index", &e))
    }

    /// Returns the index for the files of copies.
    pub(crate) fn for_reading(
        &self,
        repository: Repository<OpenStatus>,
        backend: &Backend,
    ) -> Result<Repository<IndexedFullStatus>, RepositoryError> {
        let indexed = match self.damaged.is_empty() {
            true => repository.to_indexed(),
            false => {
                self.hide_others(backend);
                repository.to_indexed_checked()
            }
        };
        indexed.map_err(|e| backend.error("read the index", &e))
    }
}
