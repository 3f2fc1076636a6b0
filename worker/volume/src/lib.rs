//! [`Volumes`]: the volumes of this node, whose data is kept when containers are removed.
//!
//! ```text
//! DIR/NAME/_data        the data, or the mount point of its file system
//! DIR/NAME/volume.json  its options and state
//! DIR/.making-…         a volume that is being created or removed
//! DIR/.reserve.tmp      reserved space for changing a record on a full disk
//! ```
//!
//! `DIR/NAME` is a link into the pool if the volume needs reflinks, and `DIR` has none.
//!
//! | Job | Start with |
//! |---|---|
//! | create, mount and list volumes | [`Volumes`] |
//! | copy one to another node | [`outgoing`], [`Arriving`] |
//! | take and restore snapshots | [`snapshot`] |
//! | save to a repository, and restore from it | [`saved`] |
//! | delete or replace data, with a [`Reason`] | `retire.rs`, and no other module |
//!
//! This crate does not know which containers run: the runtime checks that, and freezes them. Containers may change the files
//! of a volume while they are read as root, so no link is followed.

mod attributes;
mod base;
mod copy;
mod delta;
mod digest;
mod directory;
mod entry;
pub(crate) mod extent;
mod generation;
mod mount;
pub mod outgoing;
mod pack;
pub mod path_check;
mod pool;
mod record;
mod retire;
pub mod saved;
pub mod sent;
pub mod snapshot;
mod sys;
mod turn;
mod unpack;

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use swarm_sys::{file, lock};
use swarm_types::container::VolumeMount;
use swarm_types::container::volume::DATA_DIR;
use swarm_types::meta::Labels;
use swarm_types::time::Clock;
use swarm_worker_shim::record::{Durability, read};

pub use copy::Arriving;
pub use generation::Outdated;
use mount::Mounting;
use path_check::PathChecks;
use pool::Pool;
pub use pool::missing_for_pool;
pub use pool::{IMAGE as POOL_IMAGE, Watch};
pub use record::{ContainerKind, Record, Use};
pub use retire::ChangeTime;
pub use retire::Reason;
use snapshot::Reusable;
pub use turn::Turn;
use turn::Turns;

const MAKING: &str = ".making-";
/// Size in bytes of the reserved space for a volume's record.
const RESERVE_BYTES: usize = 16 << 10;

/// The volumes of a node.
#[derive(Clone)]
pub struct Volumes {
    dir: PathBuf,
    /// Path of `swarmd-shim`.
    program: PathBuf,
    clock: Arc<dyn Clock>,
    made: Arc<AtomicU64>,
    turns: Turns,
    reusable: Reusable,
    mounting: Mounting,
    paths: Arc<PathChecks>,
    pool: Arc<Pool>,
    /// Locked while a record is changed.
    changes: Arc<Mutex<()>>,
    /// Locked while a volume is removed: a command and the leader may request the same removal.
    pub removing: Arc<tokio::sync::Mutex<()>>,
}

/// Error of a volume operation.
#[derive(Debug, thiserror::Error)]
pub enum VolumeError {
    /// A file operation has failed.
    #[error("{what} volume {name}")]
    Disk {
        /// Operation: `make`, `read`, `write`, `change` or `remove`.
        what: &'static str,
        /// Name of the volume.
        name: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The file system of the volume cannot be mounted.
    #[error("mount volume {name} ({device}): {why}")]
    Mount {
        /// Name of the volume.
        name: String,
        /// Device that was to be mounted.
        device: String,
        /// Error message of the kernel.
        why: String,
    },
    /// The directory belongs to an earlier volume of this name.
    #[error(
        "volume {0} was removed and recreated, but a container that runs on this node still has the old one: stop that first"
    )]
    Outdated(String),
    /// The volume is being copied or removed.
    #[error("volume {0} is being copied or removed: try again when that is done")]
    Copying(String),
    /// The volume cannot be copied while containers start with it.
    #[error("copy volume {0}: a container is being started with it")]
    Starting(String),
    /// The data of the volume is not in its directory.
    #[error("copy volume {name}: its data is stored on {device}, so this node cannot copy it")]
    Elsewhere {
        /// Name of the volume.
        name: String,
        /// Device that is mounted.
        device: String,
    },
    /// The disk does not have enough space for a copy.
    #[error(
        "copy volume {name}: it needs {wanted} MB, and {dir} has {free} MB left: free up space, or choose \
         another node{kept}"
    )]
    NoRoom {
        /// Name of the volume.
        name: String,
        /// Directory of all volumes.
        dir: PathBuf,
        /// Size of the volume in megabytes.
        wanted: u64,
        /// Free space in megabytes.
        free: u64,
        /// Advice on replaced data that could be removed; empty if there is none.
        kept: String,
    },
    /// The copy differs from its source.
    #[error("copy volume {0}: the copy differs from what was read, and was removed: copy it again")]
    Differs(String),
}

impl Volumes {
    /// Opens the directory of the volumes, and creates it if needed. Removes unfinished and expired volumes.
    ///
    /// # Errors
    /// If the directory cannot be used.
    pub fn open(dir: PathBuf, program: PathBuf, clock: Arc<dyn Clock>) -> io::Result<Volumes> {
        fs::create_dir_all(&dir)?;
        fs::set_permissions(&dir, fs::Permissions::from_mode(0o711))?;
        let pool = Arc::new(Pool::open(&dir));
        let volumes = Volumes {
            dir,
            paths: Arc::new(PathChecks::new(program.clone())),
            program,
            clock,
            made: Arc::default(),
            turns: Turns::default(),
            reusable: Reusable::default(),
            mounting: Mounting::default(),
            pool,
            changes: Arc::default(),
            removing: Arc::default(),
        };
        volumes.delete_unfinished()?;
        volumes.delete_expired();
        reserve(&volumes.dir.join(file::RESERVE));
        Ok(volumes)
    }

    /// Returns the data directory of the volume `name`, which is created and mounted if needed. `owner`: container with which it is removed.
    ///
    /// # Errors
    /// If the volume cannot be created or mounted.
    pub async fn ready(&self, name: &str, mount: &VolumeMount, owner: &str) -> Result<PathBuf, VolumeError> {
        if !self.exists(name).map_err(|source| disk("read", name, source))? {
            let record = Record {
                options: mount.options.clone(),
                labels: mount.labels.clone(),
                owner: owner.to_owned(),
                created_at_ms: self.clock.wall().0,
                generation: Some(mount.generation),
                needs_reflinks: mount.needs_reflinks && mount.options.is_empty(),
                ..Record::default()
            };
            self.make(name, &record).map_err(|source| disk("make", name, source))?;
        }
        let record = self.adopt(name, mount)?;
        // Replaced data that a user mounts is no longer deleted automatically.
        if record.kept_until_ms > 0 || record.displaced.is_some() {
            self.commit_change(name, |record| (record.kept_until_ms, record.displaced) = (0, None))?;
        }
        self.ensure_mounted(name).await?;
        Ok(self.data(name))
    }

    /// Creates a volume, which is mounted when a container uses it. Returns the options of the volume with this name, which
    /// may have been there.
    ///
    /// # Errors
    /// If its files cannot be created.
    pub fn create(
        &self,
        name: &str,
        options: &BTreeMap<String, String>,
        labels: &Labels,
    ) -> Result<BTreeMap<String, String>, VolumeError> {
        if !self.exists(name).map_err(|source| disk("read", name, source))? {
            let (options, labels) = (options.clone(), labels.clone());
            let created_at_ms = self.clock.wall().0;
            let record = Record {
                options,
                labels,
                created_at_ms,
                generation: Some(0),
                is_local: true,
                ..Record::default()
            };
            self.make(name, &record).map_err(|source| disk("make", name, source))?;
        }
        Ok(self.record(name).map_err(|source| disk("read", name, source))?.options)
    }

    fn record(&self, name: &str) -> io::Result<Record> {
        if !self.exists(name)? {
            return Ok(Record::default());
        }
        Ok(read(&self.dir.join(name).join("volume.json"))?.unwrap_or_default())
    }

    /// Returns all volumes of this node, ordered by name.
    ///
    /// # Errors
    /// If the directory cannot be read, or a volume is in a pool that does not mount.
    pub fn list(&self) -> io::Result<Vec<(String, Record)>> {
        self.list_where(|_| true)
    }

    /// Returns the volumes without those that the pool does not give now, so that other containers come and go as ever.
    pub fn list_reachable(&self) -> io::Result<Vec<(String, Record)>> {
        self.list_where(|name| self.dir.join(name).exists())
    }

    /// Returns the volumes with some names; the others need not be readable.
    pub fn list_where(&self, is_wanted: impl Fn(&str) -> bool) -> io::Result<Vec<(String, Record)>> {
        self.records(is_wanted)?.into_iter().map(|(name, record)| Ok((name, record?))).collect()
    }

    /// Returns the volumes with some names, each with its record or the reason why that cannot be read.
    pub fn records(&self, is_wanted: impl Fn(&str) -> bool) -> io::Result<Vec<(String, io::Result<Record>)>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if !name.starts_with('.') && is_wanted(&name) {
                let record = self.record(&name);
                found.push((name, record));
            }
        }
        found.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        Ok(found)
    }

    /// Returns the directory with the data of a volume.
    pub fn data(&self, name: &str) -> PathBuf {
        self.dir.join(name).join(DATA_DIR)
    }

    /// Returns the volumes that are removed with a container.
    ///
    /// # Errors
    /// If their files cannot be read.
    pub fn of(&self, owner: &str) -> Result<Vec<String>, VolumeError> {
        let all = self.list_reachable().map_err(|source| disk("read", owner, source))?;
        Ok(all.into_iter().filter(|(_, record)| record.owner == owner).map(|(name, _)| name).collect())
    }

    /// Keeps a volume when its container is removed.
    ///
    /// # Errors
    /// If its files cannot be changed.
    pub fn keep(&self, name: &str) -> Result<(), VolumeError> {
        self.change(name, |record| record.owner.clear())
    }

    /// Marks a volume, to be removed when no container uses it any more.
    ///
    /// # Errors
    /// If its files cannot be changed.
    pub fn mark_removed(&self, name: &str) -> Result<(), VolumeError> {
        self.change(name, |record| record.is_removed = true)
    }

    fn change(&self, name: &str, change: impl FnOnce(&mut Record)) -> Result<(), VolumeError> {
        let _one_at_a_time = lock(&self.changes);
        let place = self.dir.join(name);
        let changed = || -> io::Result<()> {
            let mut record = self.record(name)?;
            change(&mut record);
            let text = serde_json::to_vec(&record).map_err(io::Error::other)?;
            // The reserved space allows this on a full disk, where removing a container needs it and frees space.
            let reserved = self.reserve_of(&place);
            file::replace_with(&place.join("volume.json"), &text, Durability::Synced, &reserved)?;
            reserve(&reserved);
            Ok(())
        };
        if !self.exists(name).map_err(|source| disk("change", name, source))? {
            return Ok(());
        }
        changed().map_err(|source| disk("change", name, source))
    }

    /// Returns the name of the volume whose data is at this path.
    pub fn at(&self, data: &Path) -> Option<String> {
        let name = data.strip_prefix(&self.dir).ok()?.parent()?.to_str()?;
        (!name.is_empty() && self.data(name) == data).then(|| name.to_owned())
    }
}

fn reserve(path: &Path) {
    if !path.exists() {
        // Fails on a full disk; the next call tries again.
        let _full = file::reserve(path, RESERVE_BYTES);
    }
}

fn disk(what: &'static str, name: &str, source: io::Error) -> VolumeError {
    VolumeError::Disk { what, name: name.to_owned(), source }
}

#[cfg(test)]
mod tests {
    use swarm_types::time::Timestamp;

    use super::*;

    struct Noon;
    impl Clock for Noon {
        fn now(&self) -> Timestamp {
            Timestamp(12)
        }
    }

    #[tokio::test]
    async fn a_volume_of_a_user_is_used_by_the_first_container_with_its_name() {
        let dir = tempfile::tempdir().unwrap();
        let volumes = Volumes::open(dir.path().join("volumes"), "/none".into(), Arc::new(Noon)).unwrap();
        let labels: Labels = [("app".to_owned(), "shop".to_owned())].into();
        assert_eq!(volumes.create("data", &BTreeMap::new(), &labels).unwrap(), BTreeMap::new());
        assert_eq!(volumes.ready("data", &VolumeMount::default(), "").await.unwrap(), volumes.data("data"));
        let nfs: BTreeMap<String, String> = [("type".to_owned(), "nfs".to_owned())].into();
        assert_eq!(volumes.create("data", &nfs, &Labels::new()).unwrap(), BTreeMap::new(), "unchanged");
        assert_eq!(volumes.create("far", &nfs, &Labels::new()).unwrap(), nfs, "not mounted yet");
        let is_local = || volumes.list().unwrap()[0].1.is_local;
        volumes.note_start("data", "box", true, ContainerKind::Standalone).unwrap();
        assert!(is_local());
        volumes.note_start("data", "task", true, ContainerKind::Task).unwrap();
        volumes.note_start("data", "box", true, ContainerKind::Standalone).unwrap();
        assert!(!is_local(), "the service may need its data");
        let all = volumes.list().unwrap();
        assert_eq!(
            all.iter().map(|(name, record)| (name.as_str(), record.labels.len())).collect::<Vec<_>>(),
            [("data", 1), ("far", 0)]
        );
    }

    #[tokio::test]
    async fn the_next_cluster_does_not_remove_the_data_of_a_volume_with_the_same_name() {
        let dir = tempfile::tempdir().unwrap();
        let volumes = Volumes::open(dir.path().join("volumes"), "/none".into(), Arc::new(Noon)).unwrap();
        let mount = |generation| VolumeMount { generation, ..VolumeMount::default() };
        volumes.ready("data", &mount(5), "").await.unwrap();
        assert_eq!(volumes.outdated("data", &mount(9)).unwrap(), Some(Outdated::Removed));
        volumes.clear_generations().unwrap();
        assert_eq!(volumes.outdated("data", &mount(9)).unwrap(), None);
    }

    #[tokio::test]
    async fn files_that_tasks_wrote_without_the_options_of_their_volume_stay_in_use() {
        let dir = tempfile::tempdir().unwrap();
        let volumes = Volumes::open(dir.path().join("volumes"), "/none".into(), Arc::new(Noon)).unwrap();
        let mut mount = VolumeMount { generation: 5, ..VolumeMount::default() };
        fs::write(volumes.ready("data", &mount, "").await.unwrap().join("x"), "").unwrap();
        mount.options.insert("type".into(), "nfs".into());
        assert_eq!(volumes.outdated("data", &mount).unwrap(), None);
        assert!(volumes.ready("data", &mount, "").await.unwrap().join("x").exists());
    }

    #[tokio::test]
    async fn volumes_are_made_once_and_go_with_their_containers() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Volumes::open(dir.path().join("volumes"), "/none".into(), Arc::new(Noon)).unwrap();
        let volumes = open();
        let first = volumes.ready("data", &VolumeMount::default(), "").await.unwrap();
        fs::write(first.join("x"), "").unwrap();
        let again = volumes.ready("data", &VolumeMount::default(), "").await.unwrap();
        assert!(again.join("x").exists());
        volumes.ready("anonymous", &VolumeMount::default(), "task1").await.unwrap();
        assert_eq!(volumes.list().unwrap().len(), 2);
        fs::create_dir(dir.path().join("volumes/.making-7-half")).unwrap();
        let volumes = open();
        assert_eq!(volumes.of("task1").unwrap(), ["anonymous"]);
        volumes.keep("anonymous").unwrap();
        assert!(volumes.of("task1").unwrap().is_empty());
        volumes.delete("anonymous", Reason::Requested).unwrap();
        let names: Vec<_> = volumes.list().unwrap().into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, ["data"]);
        volumes.delete("data", Reason::Requested).unwrap();
        volumes.delete("data", Reason::Requested).unwrap();
        volumes.ready("data", &VolumeMount::default(), "").await.unwrap();
        let options = [("type".to_owned(), "nfs".to_owned())].into();
        let server = VolumeMount { options, generation: 5, ..VolumeMount::default() };
        volumes.ready("data", &server, "").await.unwrap_err();
        volumes.delete("data", Reason::Requested).unwrap();
        let left = fs::read_dir(dir.path().join("volumes")).unwrap().map(|entry| entry.unwrap().file_name());
        assert_eq!(left.collect::<Vec<_>>(), [file::RESERVE]);
    }
}
