//! [`Repository`]: opens or creates a repository, lists its snapshots, and removes some.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use rustic_core::repofile::{SnapshotFile, SnapshotId};
use rustic_core::{
    ConfigOptions, Credentials, HiddenProgress, KeyOptions, OpenStatus, Progress, ProgressBars, ProgressType,
    PruneOptions, PrunePlan, RepositoryBackends, RepositoryOptions, RusticProgress, RusticResult,
};
use serde::{Deserialize, Serialize};
use swarm_types::time::Clock;

use crate::backend::Backend;
use crate::error::RepositoryError;
use crate::lock::{self, Access as LockAccess, Lock};
use crate::pack_list::PackList;
use crate::reader::Reader;
use crate::store::{self, Login};
use crate::writer::Writer;

/// Size of a pack with data. Several are in memory at once.
const PACK_SIZE: &str = "16MiB";
/// Part of the name of a file that was not written completely.
pub(crate) const UNFINISHED: &str = "-tmp-";

/// Place of a repository, and what opens it.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Access {
    /// `s3://HOST/BUCKET/PREFIX`, `sftp://USER@HOST/PATH`, or the path of a folder.
    pub url: String,
    /// Password of the repository.
    pub password: String,
    /// Login of the server, by the names of restic's variables; `SSH_KEY`: a private key.
    pub login: BTreeMap<String, String>,
}

/// Process that uses a repository.
#[derive(Clone)]
pub struct User {
    /// Hostname in snapshots and locks.
    pub hostname: String,
    /// ID of the node, which no other machine has. Empty: its locks end only when they were not renewed.
    pub node: String,
    /// Folder for encrypted copies of the index and of trees; none: they are always read again.
    pub cache: Option<PathBuf>,
    /// Time of locks.
    pub clock: Arc<dyn Clock>,
    /// Called with the number of bytes that were read since the last call.
    pub report: Arc<dyn Fn(u64) + Send + Sync>,
}

impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.hostname)
    }
}

/// Progress in bytes; the library's other progress is not needed.
impl ProgressBars for User {
    fn progress(&self, kind: ProgressType, _: &str) -> Progress {
        match kind {
            ProgressType::Bytes => Progress::new(self.clone()),
            ProgressType::Spinner | ProgressType::Counter => Progress::new(HiddenProgress),
        }
    }
}

impl RusticProgress for User {
    fn is_hidden(&self) -> bool {
        false
    }
    fn set_length(&self, _: u64) {}
    fn set_title(&self, _: &str) {}
    fn inc(&self, bytes: u64) {
        (self.report)(bytes);
    }
    fn finish(&self) {}
}

/// An open repository.
pub struct Repository {
    pub(crate) open: rustic_core::Repository<OpenStatus>,
    pub(crate) backend: Backend,
    user: User,
}

impl Repository {
    /// Opens a repository. `creates`: make one if there is none.
    ///
    /// # Errors
    /// If there is none, wrong password, or the target fails.
    pub fn open(access: &Access, user: &User, creates: bool) -> Result<Repository, RepositoryError> {
        let login: &Login = &access.login;
        let store = store::open(&access.url, login);
        let store = store.map_err(|e| RepositoryError::Permanent(format!("open a repository: {e}")))?;
        Repository::open_store(Backend::new(store), &access.password, user, creates)
    }

    pub(crate) fn open_store(
        backend: Backend,
        password: &str,
        user: &User,
        creates: bool,
    ) -> Result<Repository, RepositoryError> {
        let place = backend.store().place();
        let refused =
            |why: &str| RepositoryError::Permanent(format!("open the repository at {place}: {why}"));
        if password.is_empty() {
            return Err(refused("the password is empty"));
        }
        let credentials = Credentials::password(password);
        let has_one = has_config(&backend)?;
        if !has_one && has_data(&backend)? {
            return Err(refused(
                "it exists, but its file `config` is missing: restore that file, or use another directory or \
                 prefix",
            ));
        }
        if !has_one && !creates {
            return Err(refused("it does not exist: set the target again to create it"));
        }
        if has_one && list(&backend, "keys")?.is_empty() {
            return Err(refused(
                "the files in its directory `keys` are missing: restore them, or use another directory or \
                 prefix",
            ));
        }
        // The files of a folder are as fast as a cache.
        let cache = user.cache.clone().filter(|_| !place.starts_with('/'));
        let options = RepositoryOptions::default().no_cache(cache.is_none());
        let options = cache.into_iter().fold(options, RepositoryOptions::cache_dir);
        let closed = || -> RusticResult<rustic_core::Repository<()>> {
            let backends = RepositoryBackends::new(Arc::new(backend.clone()), None);
            rustic_core::Repository::new_with_progress(&options, &backends, user.clone())
        };
        let error = |what: &str, e: Box<rustic_core::RusticError>| backend.error(what, &e);
        if !has_one {
            remove_unfinished(&backend)?;
            let created = closed().and_then(|new| new.init(&credentials, &KeyOptions::default(), &config()));
            created.map_err(|e| error("create a repository", e))?;
            if !has_config(&backend)? {
                return Err(refused("it was written without an error, but is missing: use another target"));
            }
        }
        let open = closed().and_then(|closed| closed.open(&credentials));
        let open = open.map_err(|e| match backend.failure() {
            None if !e.is_incorrect_password() => {
                refused("its file `config` is damaged: restore that file, or use another directory or prefix")
            }
            _ => error("open the repository", e),
        })?;
        Ok(Repository { open, backend, user: user.clone() })
    }

    /// Returns the keys of an SFTP server, as lines of a file `known_hosts`, unless the login has them.
    ///
    /// # Errors
    /// If the server cannot be reached.
    pub fn host_keys(access: &Access) -> Result<String, RepositoryError> {
        let keys = store::open(&access.url, &access.login).and_then(|store| store.host_keys());
        keys.map_err(|e| RepositoryError::Permanent(format!("read the server's host key: {e}")))
    }

    /// Returns all snapshots, oldest first.
    ///
    /// # Errors
    /// If they cannot be read.
    pub fn snapshots(&self) -> Result<Vec<SnapshotFile>, RepositoryError> {
        let all = self.open.get_all_snapshots();
        let mut all = all.map_err(|e| self.backend.error("list the snapshots", &e))?;
        all.sort_by_key(|snapshot| snapshot.time.timestamp());
        Ok(all)
    }

    /// Prepares to save files.
    ///
    /// # Errors
    /// If the repository is locked, or its index cannot be read.
    pub fn writer(self) -> Result<Writer, RepositoryError> {
        let lock = self.lock(LockAccess::Shared)?;
        let packs = PackList::read(&self.open, &self.backend)?;
        let indexed = packs.for_writing(self.open, &self.backend)?;
        Ok(Writer::new(indexed, self.backend, packs, lock))
    }

    /// Prepares to read files.
    ///
    /// # Errors
    /// If the repository is locked, or its index cannot be read.
    pub fn reader(self) -> Result<Reader, RepositoryError> {
        let lock = self.lock(LockAccess::Shared)?;
        let packs = PackList::read(&self.open, &self.backend)?;
        let indexed = packs.for_reading(self.open, &self.backend)?;
        let damage = packs.damage().map(|damage| format!("{damage}: restore another copy"));
        Ok(Reader::new(indexed, self.backend, damage.or_else(|| packs.lost_index()), lock))
    }

    /// Removes snapshots, and data that no other one has. Returns the number of freed bytes. Snapshots that do not exist
    /// are fine.
    ///
    /// # Errors
    /// If another program uses the repository, or the target fails. A later call completes the removal.
    pub fn remove(self, ids: &[String]) -> Result<u64, RepositoryError> {
        let _lock = self.lock(LockAccess::Exclusive)?;
        let packs = PackList::read(&self.open, &self.backend)?;
        let known = self.snapshots()?;
        let going: Vec<SnapshotId> = known
            .iter()
            .map(|snapshot| snapshot.id)
            .filter(|id| ids.iter().any(|wanted| *wanted == *id.to_hex()))
            .collect();
        let remove = || -> RusticResult<u64> {
            self.open.delete_snapshots(&going)?;
            packs.repair(&self.open, &self.backend)?;
            // The lock keeps others out, so nothing has to stay for them.
            let mut options = PruneOptions::default();
            options.instant_delete = true;
            let plan = PrunePlan::from_prune_options(&self.open, &options)?;
            let (size, unknown) = (plan.stats.size_sum(), plan.stats.size_unref);
            self.open.prune(&options, plan)?;
            Ok(size.remove + size.repackrm + unknown)
        };
        let place = self.backend.store().place();
        let freed = remove().map_err(|e| match (packs.damage(), packs.lost_index(), self.backend.failure()) {
            (None, Some(lost), None) => RepositoryError::Permanent(format!("remove unused data at {place}: {lost}")),
            (Some(damage), _, None) => RepositoryError::Permanent(format!(
                "remove unused data at {place}: retained copies need data that is lost ({damage}): remove \
                 these copies with `restic repair snapshots --forget`"
            )),
            _ => self.backend.error("remove snapshots", &e),
        })?;
        remove_parts(&self.backend)?;
        Ok(freed)
    }

    /// Removes all locks, whichever program has written them, and returns a description of each. If their owners still run, their
    /// work fails.
    ///
    /// # Errors
    /// If the target fails.
    pub fn unlock(&self) -> Result<Vec<String>, RepositoryError> {
        lock::remove_all(&self.backend, &self.open.key(), &self.user)
    }

    fn lock(&self, access: LockAccess) -> Result<Lock, RepositoryError> {
        Lock::take(&self.backend, &self.open.key(), &self.user, access)
    }

    #[cfg(test)]
    pub(crate) fn key(&self) -> rustic_core::repofile::MasterKey {
        self.open.key()
    }
}

fn config() -> ConfigOptions {
    let mut options = ConfigOptions::default();
    options.set_datapack_size = PACK_SIZE.parse().ok();
    options.set_datapack_growfactor = Some(0);
    options
}

fn has_config(backend: &Backend) -> Result<bool, RepositoryError> {
    let (store, place) = (backend.store(), backend.store().place());
    let size =
        store.size("config").map_err(|e| RepositoryError::of_store(&format!("look at {place}"), &e))?;
    Ok(size.is_some())
}

fn list(backend: &Backend, folder: &str) -> Result<Vec<(String, u64)>, RepositoryError> {
    let (store, place) = (backend.store(), backend.store().place());
    store.list(folder).map_err(|e| RepositoryError::of_store(&format!("list {folder} at {place}"), &e))
}

fn has_data(backend: &Backend) -> Result<bool, RepositoryError> {
    for folder in ["snapshots", "index", "data"] {
        if !list(backend, folder)?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Removes the keys of a repository whose creation was interrupted: they have the password, but not the key of the next.
fn remove_unfinished(backend: &Backend) -> Result<(), RepositoryError> {
    let (store, place) = (backend.store(), backend.store().place());
    let error = |e| RepositoryError::of_store(&format!("create a repository at {place}"), &e);
    let keys = list(backend, "keys")?;
    keys.iter().try_for_each(|(name, _)| store.remove(&format!("keys/{name}"))).map_err(error)
}

/// Removes files that killed processes have not finished.
fn remove_parts(backend: &Backend) -> Result<(), RepositoryError> {
    let (store, place) = (backend.store(), backend.store().place());
    let error = |e| RepositoryError::of_store(&format!("remove unfinished files at {place}"), &e);
    for folder in ["data", "index", "snapshots", "keys", "locks"] {
        for (name, _) in store.list(folder).map_err(error)? {
            if name.contains(UNFINISHED) {
                let below = if folder == "data" { format!("data/{}", &name[..2]) } else { folder.to_owned() };
                store.remove(&format!("{below}/{name}")).map_err(error)?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Fault, Faulty, PASSWORD, files, read, save, user_at};

    fn open(dir: &std::path::Path, password: &str, creates: bool) -> Result<Repository, RepositoryError> {
        let access =
            Access { url: dir.display().to_string(), password: password.into(), login: Login::new() };
        Repository::open(&access, &user_at("a", 1_000_000), creates)
    }

    #[test]
    fn a_repository_opens_with_its_password_only() {
        let dir = tempfile::tempdir().unwrap();
        let at = dir.path().join("copies");
        let missing = open(&at, PASSWORD, false).err().unwrap().to_string();
        assert!(missing.contains("it does not exist"), "{missing}");
        assert!(!at.exists());
        // An interrupted creation has left a key.
        std::fs::create_dir_all(at.join("keys")).unwrap();
        std::fs::write(at.join("keys").join("a".repeat(64)), "{}").unwrap();
        assert!(open(&at, PASSWORD, true).unwrap().snapshots().unwrap().is_empty());
        assert_eq!(files(&at.join("keys")).len(), 1);
        open(&at, PASSWORD, true).unwrap();
        let wrong = open(&at, "other", true).err().unwrap().to_string();
        assert!(wrong.contains("wrong password"), "{wrong}");
        std::fs::create_dir_all(at.join("data/bb")).unwrap();
        std::fs::write(at.join("data/bb").join("b".repeat(64)), "").unwrap();
        std::fs::remove_file(at.join("config")).unwrap();
        for creates in [true, false] {
            let lost = open(&at, PASSWORD, creates).err().unwrap().to_string();
            assert!(lost.contains("`config` is missing"), "{lost}");
        }
    }

    #[test]
    fn a_damaged_repository_is_described_with_a_remedy() {
        let dir = tempfile::tempdir().unwrap();
        open(dir.path(), PASSWORD, true).unwrap();
        let config = std::fs::read(dir.path().join("config")).unwrap();
        let why = || open(dir.path(), PASSWORD, false).err().unwrap().to_string();
        std::fs::write(dir.path().join("config"), &config[..config.len() - 1]).unwrap();
        assert!(
            why().ends_with("`config` is damaged: restore that file, or use another directory or prefix"),
            "{}",
            why()
        );
        std::fs::write(dir.path().join("config"), config).unwrap();
        std::fs::remove_dir_all(dir.path().join("keys")).unwrap();
        assert!(why().contains("`keys` are missing"), "{}", why());
    }

    #[test]
    fn a_target_that_loses_new_files_keeps_the_old_ones() {
        let dir = tempfile::tempdir().unwrap();
        let first = save(open(dir.path(), PASSWORD, true).unwrap(), "first", 100_000).unwrap();
        let second = save(open(dir.path(), PASSWORD, false).unwrap(), "second", 100_000).unwrap();
        let faulty = Faulty::new(store::open(&dir.path().display().to_string(), &Login::new()).unwrap());
        faulty.switch().set(Fault::KeepsNothing);
        let backend = Backend::new(Box::new(faulty));
        let lossy = Repository::open_store(backend, PASSWORD, &user_at("a", 1_000_000), false).unwrap();
        let error = lossy.remove(&[first.id.to_hex().to_string()]).unwrap_err().to_string();
        assert!(error.contains("was accepted, but is missing"), "{error}");
        let repository = open(dir.path(), PASSWORD, false).unwrap();
        assert_eq!(read(repository, &second.id.to_hex()).unwrap(), 100_000);
    }

    #[test]
    fn removed_snapshots_free_their_data() {
        let dir = tempfile::tempdir().unwrap();
        let at = dir.path().join("copies");
        let first = save(open(&at, PASSWORD, true).unwrap(), "first", 3_000_000).unwrap();
        let second = save(open(&at, PASSWORD, false).unwrap(), "second", 3_000_000).unwrap();
        std::fs::create_dir_all(at.join("data/ab")).unwrap();
        std::fs::write(at.join("data/ab/abcd-tmp-12"), "half").unwrap();
        let size = |at: &std::path::Path| files(at).into_iter().map(|(_, size)| size).sum::<u64>();
        let before = size(&at);
        let gone = vec![first.id.to_hex().to_string(), "c".repeat(64)];
        let freed = open(&at, PASSWORD, false).unwrap().remove(&gone).unwrap();
        assert!(freed > 2_900_000 && size(&at) + 2_900_000 < before, "{freed}");
        let left = open(&at, PASSWORD, false).unwrap().snapshots().unwrap();
        assert_eq!(left.iter().map(|snapshot| snapshot.id).collect::<Vec<_>>(), [second.id]);
        assert!(files(&at).iter().all(|(name, _)| !name.contains("tmp")));
        assert!(files(&at.join("locks")).is_empty());
    }
}
