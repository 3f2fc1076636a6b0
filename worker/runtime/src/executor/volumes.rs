//! [`NodeVolumes`]: the volumes of this node, for its containers and for users ([`VolumeService`]).

mod carry;
mod commands;
mod copy;
mod dump;
mod frozen;
mod import;
mod save;
mod saved;
mod snapshot;
mod users;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::BoxFuture;
use swarm_sys::error::chain;
use swarm_sys::walk::size;
use swarm_types::container::volume::named;
use swarm_types::container::{MountKind, VolumeMount};
use swarm_types::id::TaskId;
use swarm_types::time::Timestamp;
use swarm_types::valid::volume_name;
use swarm_types::volume::VolumeSpec;
use swarm_worker_core::container::ContainerPlan;
use swarm_worker_executor::Refusal;
use swarm_worker_executor::saved_volume::SavedVolumes;
use swarm_worker_executor::snapshot::SnapshotService;
use swarm_worker_executor::volume::{PoolState, VolumeContent, VolumeReader, VolumeStart, VolumeWriter};
use swarm_worker_executor::{ExecError, RemoveVolume, VolumeInfo, VolumeService, VolumeUse};
use swarm_worker_shim::config::{Mount, Propagation};
use swarm_worker_volume::saved::Saving;
use swarm_worker_volume::{Outdated, Reason, Record, VolumeError, Volumes, Watch};
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;

use super::containers::NodeContainers;
use super::{blocking, fatal, temporary};
use copy::{FinalPasses, Reader, Writer};

/// Mounts of volumes by target path.
pub(super) type VolumeMounts = BTreeMap<String, Mount>;

/// Volumes of this node, with the containers that use them. Cheap to clone.
#[derive(Clone)]
pub(super) struct NodeVolumes {
    store: Volumes,
    containers: NodeContainers,
    saving: Saving,
    /// Locked while containers are frozen.
    freezing: Arc<Mutex<()>>,
    /// Volumes with which no container may start now.
    still: watch::Sender<BTreeSet<String>>,
    /// Commands after backups, which go on without the call of the backup.
    endings: Arc<std::sync::Mutex<JoinSet<()>>>,
    final_passes: FinalPasses,
    /// Lets the pool grow, and removes snapshots.
    _watch: Watch,
}

impl NodeVolumes {
    pub(super) fn new(store: Volumes, containers: NodeContainers, saving: Saving, watch: Watch) -> Self {
        let (freezing, still, endings) = (Arc::default(), watch::Sender::default(), Arc::default());
        let final_passes = FinalPasses::default();
        NodeVolumes { store, containers, saving, freezing, still, endings, final_passes, _watch: watch }
    }

    /// Prepares the volumes of a container. `wanted`: paths at which its image declares a volume.
    pub(super) async fn prepare(
        &self,
        id: &str,
        plan: &ContainerPlan,
        wanted: &[String],
    ) -> Result<VolumeMounts, ExecError> {
        let mut mounts = VolumeMounts::new();
        for (i, mount) in named(TaskId::new(id), &plan.mounts, wanted).iter().enumerate() {
            let MountKind::Volume(volume) = &mount.kind else { continue };
            let has_name = plan.mounts.get(i).is_some_and(|given| !given.source.is_empty());
            let owner = if has_name { "" } else { id };
            self.displace_outdated(&mount.source, volume).await?;
            let data = self.store.ready(&mount.source, volume, owner).await.map_err(temporary)?;
            let target = mount.target.trim_end_matches('/').to_owned();
            mounts.insert(target, bind(data, &mount.target, volume, mount.read_only));
        }
        Ok(mounts)
    }

    /// Prepares the volumes of a container that a user creates. New ones are marked as local.
    pub(super) async fn prepare_for_user(
        &self,
        id: &str,
        plan: &ContainerPlan,
        wanted: &[String],
    ) -> Result<VolumeMounts, ExecError> {
        let mut new = named(TaskId::new(id), &plan.mounts, wanted);
        new.retain(|mount| {
            matches!(mount.kind, MountKind::Volume(_)) && !self.store.exists(&mount.source).unwrap_or(true)
        });
        let mounts = self.prepare(id, plan, wanted).await?;
        new.iter().try_for_each(|mount| self.store.mark_local(&mount.source)).map_err(temporary)?;
        Ok(mounts)
    }

    /// Checks the mounts of a container's volumes again. One may have been detached since `prepare`, and the container
    /// would then write to this node's disk.
    pub(super) async fn ensure_mounted(&self, id: &str) -> Result<(), ExecError> {
        for (name, _) in self.of_container(id) {
            self.store.ensure_mounted(&name).await.map_err(temporary)?;
        }
        Ok(())
    }

    /// Runs work that reads, deletes or unmounts volumes outside of the async threads.
    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T, ExecError> + Send + 'static,
    ) -> Result<T, ExecError> {
        let volumes = self.clone();
        blocking(move || work(&volumes)).await
    }

    /// Moves this node's copy of an earlier volume of the same name out of the way.
    async fn displace_outdated(&self, name: &str, mount: &VolumeMount) -> Result<(), ExecError> {
        if self.store.outdated(name, mount).map_err(temporary)?.is_none() {
            return Ok(());
        }
        // The leader's order to remove it may arrive at the same time.
        let removing = Arc::clone(&self.store.removing).lock_owned().await;
        let (name, mount) = (name.to_owned(), mount.clone());
        self.blocking(move |volumes| {
            let _removing = removing;
            volumes.displace(&name, &mount)
        })
        .await
    }

    fn displace(&self, name: &str, mount: &VolumeMount) -> Result<(), ExecError> {
        let _turn = self.store.hold_for_copy(name).map_err(temporary)?;
        // Another container may have done it meanwhile.
        let Some(why) = self.store.outdated(name, mount).map_err(temporary)? else { return Ok(()) };
        match (self.running_with(name, false)?.is_empty(), why) {
            (true, _) => self.store.displace(name, mount.generation).map_err(temporary),
            (false, Outdated::Removed) => Err(fatal(VolumeError::Outdated(name.to_owned()))),
            // Running containers continue to use it.
            (false, Outdated::Mounted) => Ok(()),
        }
    }

    /// Removes the volumes that belong to a removed container, except for those that other containers use meanwhile,
    /// and volumes that were removed from the cluster, once no container uses them.
    pub(super) fn remove_of(&self, id: &str) -> Result<(), ExecError> {
        let all = self.store.list_reachable().map_err(temporary)?;
        // Volumes without an owner are kept.
        let goes = |record: &Record| record.is_removed || (!id.is_empty() && record.owner == id);
        let going: Vec<_> = all.into_iter().filter(|(_, record)| goes(record)).collect();
        if going.is_empty() {
            return Ok(());
        }
        let users = self.users()?;
        for (name, record) in going {
            match users.contains_key(&self.store.data(&name)) {
                true if record.is_removed => {}
                true => self.store.keep(&name).map_err(temporary)?,
                false if record.is_removed => {
                    self.store.delete(&name, Reason::Requested).map_err(temporary)?
                }
                false => self.store.delete(&name, Reason::Temporary).map_err(temporary)?,
            }
        }
        Ok(())
    }

    /// Removes the volumes of containers whose removal was interrupted by the end of the daemon. `all`: existing
    /// containers.
    pub(super) fn keep_only(&self, all: &BTreeSet<String>) -> Result<(), ExecError> {
        let volumes = self.store.list_reachable().map_err(temporary)?;
        let owners: BTreeSet<String> = volumes.into_iter().map(|(_, record)| record.owner).collect();
        owners.iter().filter(|owner| !all.contains(*owner)).try_for_each(|owner| self.remove_of(owner))
    }

    /// Returns the volumes, with the tasks whose containers use them. The request for one volume fails if that cannot be
    /// read, because the managers decide by its answer.
    fn list(&self, only: Option<&str>, measures: bool) -> Result<Vec<VolumeInfo>, ExecError> {
        let all = self.store.records(|name| only.is_none_or(|only| name == only)).map_err(temporary)?;
        let users = self.users()?;
        let info = |(name, record): (String, io::Result<Record>)| {
            let (record, error) = match record {
                Ok(record) => (record, String::new()),
                Err(e) if only.is_some() => return Err(temporary(e)),
                Err(e) => (Record::default(), e.to_string()),
            };
            let data = self.store.data(&name);
            let mut tasks = users.get(&data).cloned().unwrap_or_default();
            // A volume that is being created for a container counts as used by it.
            let owner = Some(TaskId::new(&record.owner)).filter(|owner| !owner.is_empty());
            tasks.extend(owner.filter(|owner| !tasks.contains(owner)));
            let containers = tasks.iter().filter_map(|task| self.standalone_name(task)).collect();
            let is_reader = |id: &&TaskId| {
                self.containers.standalone.has(id.as_str())
                    && !self.of_container(id.as_str()).contains(&(name.clone(), true))
            };
            let read_only_containers =
                tasks.iter().filter(is_reader).filter_map(|task| self.standalone_name(task)).collect();
            Ok(VolumeInfo {
                tasks,
                containers,
                read_only_containers,
                generation: record.generation.unwrap_or(0),
                kept_until: Timestamp(record.kept_until_ms),
                // Files on a file server are not counted, as it may not answer.
                size_bytes: if measures && error.is_empty() && record.options.is_empty() {
                    size(&data)
                } else {
                    0
                },
                created: record.created(),
                written: Timestamp(record.written_at_ms),
                path: data,
                is_local: record.is_local,
                has_reflinks: self.store.has_reflinks(&name),
                labels: record.labels,
                options: record.options,
                last_use: record.last_use.map(|last| VolumeUse {
                    task: TaskId::new(&last.container),
                    started: Timestamp(last.started_at_ms),
                    ended: Timestamp(last.ended_at_ms),
                    is_writable: last.is_writable,
                }),
                name,
                error,
            })
        };
        all.into_iter().map(info).collect()
    }

    /// Returns the name of a container that a user has started; none for a task.
    fn standalone_name(&self, id: &TaskId) -> Option<String> {
        self.containers.standalone.config(id.as_str()).map(|config| config.hostname)
    }

    /// Removes a volume that no container uses. If the cluster has removed it, tasks that have ended do not count, and
    /// it is removed with the last task that runs with it.
    fn remove(&self, wanted: &RemoveVolume) -> Result<(), ExecError> {
        let RemoveVolume { name, generation } = wanted;
        let found = self.store.list_where(|known| known == name.as_str()).map_err(temporary)?.pop();
        // An error, although the volume is gone, so that the leader repeats the request: a pool that does not mount may have a
        // standby copy.
        let delete_remains = || {
            self.store.delete_remains(name, *generation).map_err(|e| {
                ExecError::Temporary(format!("only snapshots are left, if there are any: {}", chain(&e)))
            })
        };
        // A standby node has only snapshots.
        let Some((_, record)) = found else {
            return if volume_name(name).is_ok() { delete_remains() } else { Ok(()) };
        };
        let is_newer = *generation > 0 && record.generation.unwrap_or(0) > *generation;
        if is_newer {
            return delete_remains();
        }
        let mut users = self.users()?.remove(&self.store.data(name)).unwrap_or_default();
        users.extend(Some(TaskId::new(&record.owner)).filter(|owner| !owner.is_empty()));
        let is_gone = |user: &TaskId| *generation > 0 && !self.containers.standalone.has(user.as_str());
        if let Some(user) = users.iter().find(|user| !is_gone(user)) {
            let user = match self.standalone_name(user) {
                Some(container) => format!("container {container}"),
                None => format!("the container of task {user}"),
            };
            return Err(ExecError::Fatal(format!("volume {name} is in use by {user}")));
        }
        let _turn = self.store.hold_for_copy(name).map_err(temporary)?;
        let is_unused = self.running_with(name, false)?.is_empty();
        match is_unused {
            true => self.store.delete_up_to(name, *generation, Reason::Requested).map_err(temporary)?,
            false => self.store.mark_removed(name).map_err(temporary)?,
        }
        // A standby copy goes only with the volume of the cluster.
        match (*generation > 0 && volume_name(name).is_ok(), is_unused) {
            (true, true) => delete_remains(),
            (true, false) => self.store.delete_remains(name, *generation).map_err(temporary),
            (false, _) => Ok(()),
        }
    }
}

fn bind(data: PathBuf, target: &str, volume: &VolumeMount, read_only: bool) -> Mount {
    Mount::Bind {
        source: data,
        target: target.to_owned(),
        read_only,
        propagation: Propagation::default(),
        non_recursive: false,
        writable_below: false,
        subpath: volume.subpath.clone(),
        fill: !volume.no_copy && volume.subpath.is_empty(),
        options: Vec::new(),
    }
}

impl VolumeService for NodeVolumes {
    fn list(
        &self,
        only: Option<String>,
        measures: bool,
    ) -> BoxFuture<'_, Result<Vec<VolumeInfo>, ExecError>> {
        Box::pin(self.blocking(move |volumes| volumes.list(only.as_deref(), measures)))
    }
    fn create(&self, volume: VolumeSpec) -> Result<(), Refusal> {
        let name = &volume.annotations.name;
        let failed = |e: VolumeError| Refusal::from(temporary(e));
        let known = self.store.create(name, &volume.options, &volume.annotations.labels).map_err(failed)?;
        if known == volume.options {
            return Ok(());
        }
        let options: Vec<String> = known.iter().map(|(key, value)| format!("{key}={value}")).collect();
        let has = if options.is_empty() {
            "no options".into()
        } else {
            format!("the options {}", options.join(" "))
        };
        Err(Refusal::Conflict(format!(
            "volume {name} already exists, with {has}: use it as it is, give the new one another name, or \
             remove it first"
        )))
    }
    fn remove(&self, volume: RemoveVolume) -> BoxFuture<'_, Result<(), ExecError>> {
        Box::pin(async move {
            let removing = Arc::clone(&self.store.removing).lock_owned().await;
            self.blocking(move |volumes| {
                let _removing = removing;
                volumes.remove(&volume)
            })
            .await
        })
    }
    fn keep(&self, task: TaskId) -> Result<(), ExecError> {
        let own = self.store.of(task.as_str()).map_err(temporary)?;
        own.iter().try_for_each(|name| self.store.keep(name)).map_err(temporary)
    }
    fn leave_cluster(&self) {
        if let Err(e) = self.store.clear_generations() {
            tracing::warn!(error = %chain(&e), "volumes cannot be detached from the cluster: another cluster may replace their data");
        }
    }
    fn snapshots(&self) -> Option<&dyn SnapshotService> {
        Some(self)
    }
    fn reader(&self, name: String) -> Box<dyn VolumeReader> {
        Box::new(Reader::new(self.clone(), name))
    }
    fn directory_reader(&self, directory: PathBuf, start: VolumeStart) -> Box<dyn VolumeReader> {
        Box::new(import::DirectoryReader::new(self.store.clone(), directory, start))
    }
    fn directory_size(&self, directory: PathBuf) -> BoxFuture<'_, Result<u64, ExecError>> {
        Box::pin(copy::blocking(move || Ok(swarm_sys::walk::size(&directory))))
    }
    fn writer(&self) -> Box<dyn VolumeWriter> {
        Box::new(Writer::new(self.clone()))
    }
    fn digest(&self, name: String) -> BoxFuture<'_, Result<Option<VolumeContent>, ExecError>> {
        Box::pin(copy::digest(self.store.clone(), name))
    }
    fn free_bytes(&self) -> u64 {
        self.store.free_bytes().unwrap_or(0)
    }
    fn pool(&self) -> Option<PoolState> {
        self.store.pool_state()
    }
    fn saved(&self) -> &dyn SavedVolumes {
        self
    }
}
