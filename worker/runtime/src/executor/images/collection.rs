//! [`Collector`]: frees disk space by removing unused images, the writable layers of ended tasks, and the build cache.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use nix::sys::statvfs::{Statvfs, statvfs};
use swarm_sys::machine::memory;
use swarm_types::meta::Labels;
use swarm_types::time::{Clock, Timestamp};
use swarm_worker_build::Builder;
use swarm_worker_core::image_collection::{Disk, Rules, Unused, to_remove};
use swarm_worker_executor::{ExecError, MachineState};
use swarm_worker_image::ImageStore;

use super::super::{blocking, temporary};
use super::NodeImages;
use super::fetch::Fetcher;
use crate::container::{Containers, State};

/// Time limit for a manager to name the images of services.
const MANAGER_LIMIT: Duration = Duration::from_secs(5);

impl NodeImages {
    /// Returns the time, and the usage of the memory and of the disk with the node's images.
    pub(in crate::executor) fn machine_state(&self) -> Result<MachineState, ExecError> {
        let stat = statvfs(self.store.root()).map_err(temporary)?;
        let Disk { total_bytes, used_bytes, .. } = usage(&stat);
        let free_disk_bytes = total_bytes.saturating_sub(used_bytes);
        let (memory_bytes, free_memory_bytes) = memory();
        Ok(MachineState {
            clock: self.clock.wall(),
            disk_bytes: total_bytes,
            free_disk_bytes,
            files: stat.files(),
            free_files: stat.files_available(),
            memory_bytes,
            free_memory_bytes,
        })
    }
}

pub(in crate::executor) struct Collector {
    pub(super) store: ImageStore,
    pub(super) fetcher: Arc<Fetcher>,
    pub(super) builder: Arc<Builder>,
    pub(super) tasks: Containers,
    pub(in crate::executor) rules: Rules,
    pub(super) clock: Arc<dyn Clock>,
    /// Held during a collection, so that the next one measures its result.
    pub(super) turn: tokio::sync::Mutex<()>,
}

impl Collector {
    pub(in crate::executor) async fn disk(&self) -> Result<Disk, ExecError> {
        let store = self.store.clone();
        blocking(move || disk(&store)).await
    }

    /// Removes old images, and frees space until the disk is within the limit. What is missed least goes first.
    pub(in crate::executor) async fn collect(&self, rules: Rules) {
        let _turn = self.turn.lock().await;
        let is_over = || async { self.disk().await.is_ok_and(|disk| disk.excess(rules).is_some()) };
        log("unused images", self.remove_images(rules).await);
        if is_over().await {
            log("files of stopped tasks", self.remove_layers(&|_, _| true).await);
            log("images of stopped tasks", self.remove_images(rules).await);
        }
        if is_over().await {
            let builder = Arc::clone(&self.builder);
            log("build cache", blocking(move || builder.clear_if_idle().map_err(temporary)).await);
        }
    }

    /// Runs a pull. If the disk has no space for it, frees what it can, and runs it once more.
    pub(super) async fn with_room<T, F>(&self, pull: impl Fn() -> F) -> Result<T, ExecError>
    where
        F: Future<Output = Result<T, ExecError>>,
    {
        match Box::pin(pull()).await {
            Err(e) if e.is_disk_full() => self.collect(self.rules.after_failed_pull()).await,
            result => return result,
        }
        Box::pin(pull()).await
    }

    /// Removes the writable layers of ended tasks, releases their images, and returns the freed bytes. `may_go` gets the
    /// labels of a container and the time of its end.
    pub(super) async fn remove_layers(
        &self,
        may_go: &(dyn Fn(&Labels, Timestamp) -> bool + Sync),
    ) -> Result<u64, ExecError> {
        let (tasks, mut freed) = (self.tasks.clone(), 0);
        for (id, state) in blocking(move || tasks.list().map_err(temporary)).await? {
            let State::Exited(exit) = state else { continue };
            if self
                .tasks
                .config(&id)
                .is_some_and(|config| may_go(&config.labels, Timestamp(exit.finished_at_ms)))
            {
                freed += self.tasks.remove_layer(&id).await.map_err(temporary)?;
                self.store.release(&id).map_err(temporary)?;
            }
        }
        Ok(freed)
    }

    /// Returns the IDs of the images that services need; none if no manager responds.
    pub(super) async fn needed(&self) -> Option<BTreeSet<String>> {
        let names = tokio::time::timeout(MANAGER_LIMIT, self.fetcher.service_images()).await.ok()?.ok()?;
        Some(names.iter().filter_map(|name| Some(self.store.resolve(name)?.id.to_string())).collect())
    }

    /// Removes unused images, and returns the freed bytes. Removes none without a manager: services may need them.
    async fn remove_images(&self, rules: Rules) -> Result<u64, ExecError> {
        let (images, now) = (self.store.clone(), self.clock.now());
        let choose = move |kept: &BTreeSet<String>| {
            let mut unused = unused(&images);
            unused.retain(|image| !kept.contains(&image.id));
            let chosen = to_remove(unused, disk(&images)?, rules, now);
            Ok::<Vec<_>, ExecError>(chosen.into_iter().map(|image| image.id).collect())
        };
        let first = choose.clone();
        if blocking(move || first(&BTreeSet::new())).await?.is_empty() {
            return Ok(0);
        }
        let Some(mut kept) = self.needed().await else { return Ok(0) };
        let images = self.store.clone();
        blocking(move || {
            let before = images.layer_bytes();
            // Images share layers, so a round may free less than their sizes.
            while let ids = choose(&kept)?
                && !ids.is_empty()
            {
                images.prune_if(&|image| ids.iter().any(|id| id == image.id.as_str())).map_err(temporary)?;
                tracing::info!(images = ids.join(" "), "unused images removed");
                kept.extend(ids);
            }
            Ok(before.saturating_sub(images.layer_bytes()))
        })
        .await
    }
}

fn log(what: &str, freed: Result<u64, ExecError>) {
    match freed {
        Ok(0) => {}
        Ok(bytes) => tracing::info!(what, bytes, "disk space freed"),
        Err(error) => tracing::warn!(what, %error, "disk space cannot be freed"),
    }
}

fn unused(images: &ImageStore) -> Vec<Unused> {
    let found = images.unused().into_iter();
    let unused = found.map(|(image, at)| Unused {
        id: image.id.to_string(),
        last_used: since_1970(at),
        bytes: image.size,
    });
    unused.collect()
}

pub(super) fn since_1970(at: SystemTime) -> Timestamp {
    let since = at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Timestamp(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

fn disk(images: &ImageStore) -> Result<Disk, ExecError> {
    Ok(usage(&statvfs(images.root()).map_err(temporary)?))
}

/// Returns the disk usage as `df` shows it: blocks reserved for root are not free.
fn usage(stat: &Statvfs) -> Disk {
    let used = stat.blocks().saturating_sub(stat.blocks_free());
    let bytes = |blocks: u64| blocks.saturating_mul(stat.fragment_size());
    Disk {
        total_bytes: bytes(used + stat.blocks_available()),
        used_bytes: bytes(used),
        total_files: stat.files(),
        used_files: stat.files().saturating_sub(stat.files_available()),
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use futures::future::BoxFuture;
    use swarm_worker_executor::RegistryAuth;
    use swarm_worker_executor::layer::FindBuildStepResponse;
    use swarm_worker_executor::layer::{
        FindImageSourceRequest, FindImageSourceResponse, LayerReader, SourceNode,
    };
    use swarm_worker_executor::{ArchiveStream, Executor, OtherNodes};
    use swarm_worker_image::testing::Tar;
    use swarm_worker_image::testing::real_registry::RealRegistry;

    use super::super::super::{RuntimeExecutor, Settings};
    use super::*;

    struct Now;
    impl Clock for Now {
        fn now(&self) -> Timestamp {
            Timestamp(swarm_worker_shim::clock::now_ms())
        }
    }

    /// Managers whose services need these images.
    struct Managers(Result<Vec<String>, ()>);
    impl OtherNodes for Managers {
        fn find_build_step(&self, _step: String) -> BoxFuture<'_, Result<FindBuildStepResponse, ExecError>> {
            Box::pin(std::future::ready(Ok(FindBuildStepResponse::default())))
        }

        fn registry_login(&self, _image: String) -> BoxFuture<'_, Result<Option<RegistryAuth>, ExecError>> {
            Box::pin(std::future::ready(Ok(None)))
        }

        fn find_source(
            &self,
            _: FindImageSourceRequest,
        ) -> BoxFuture<'_, Result<FindImageSourceResponse, ExecError>> {
            Box::pin(async { Ok(FindImageSourceResponse::default()) })
        }
        fn connect(&self, _: SourceNode) -> BoxFuture<'_, Result<Box<dyn LayerReader>, ExecError>> {
            Box::pin(async { Err(ExecError::Fatal("no other node".into())) })
        }
        fn fetch_image(&self, _: String) -> BoxFuture<'_, Result<ArchiveStream, ExecError>> {
            Box::pin(async { Err(ExecError::Fatal("no other node".into())) })
        }
        fn service_images(&self) -> BoxFuture<'_, Result<Vec<String>, ExecError>> {
            let images = self.0.clone().map_err(|()| ExecError::Temporary("no manager answers".into()));
            Box::pin(async { images })
        }
    }

    fn executor(dir: &std::path::Path) -> RuntimeExecutor {
        let settings = Settings {
            dir: dir.to_owned(),
            cgroup_parent: format!("/swarmd-test-collection-{}", std::process::id()),
            shim: "/none".into(),
            hostname: "m1".into(),
            engine_labels: Default::default(),
            version: "1".into(),
            insecure_registries: vec![],
            registry_mirrors: vec![],
            socket: "/run/swarmd.sock".into(),
            docker_socket: None,
            allow_host_access: false,
            generic_resources: Default::default(),
            image_rules: Rules { disk_percent: 100, max_age: Some(Duration::from_secs(3600)) },
        };
        RuntimeExecutor::open(settings, Arc::new(Now)).unwrap()
    }

    #[tokio::test]
    #[ignore = "needs root, docker-registry"]
    async fn old_images_go_unless_a_service_or_a_container_needs_them() {
        swarm_sys::tls::install_provider();
        let dir = tempfile::tempdir().unwrap();
        let executor = executor(dir.path());
        let registry = RealRegistry::start("").await;
        let mut names = Vec::new();
        for name in ["needed:1", "held:1", "old:1", "tagged:1", "new:1"] {
            let layer = Tar::default().file("f", name).end();
            registry.push(name, &[layer], swarm_worker_image::Compression::Gzip, None).await;
            let reference = registry.reference(name);
            executor.images.store.pull(&reference, None, &|_| ()).await.unwrap();
            names.push(reference.familiar());
        }
        executor.images.store.lease("task", &names[1]).unwrap();
        let age = |name: &String, hours: u64| {
            let id = executor.images.store.resolve(name).unwrap().id;
            let file =
                File::options().write(true).open(dir.path().join("images/blobs/sha256").join(id.hex()));
            let then = SystemTime::UNIX_EPOCH + Duration::from_millis(Now.now().0)
                - Duration::from_secs(hours * 3600);
            file.and_then(|file| file.set_modified(then)).unwrap();
        };
        executor
            .images
            .store
            .tag(&names[3], &swarm_worker_image::Reference::parse("own:1").unwrap())
            .unwrap();
        let collect = || executor.images.collector.collect(executor.settings.image_rules);
        names[..4].iter().for_each(|name| age(name, 2));
        let left =
            || names.iter().map(|name| executor.images.store.resolve(name).is_some()).collect::<Vec<_>>();
        executor.set_other_nodes(Arc::new(Managers(Err(()))));
        collect().await;
        assert_eq!(left(), [true; 5], "what services need is not known");
        executor.set_other_nodes(Arc::new(Managers(Ok(vec![names[0].clone()]))));
        collect().await;
        assert_eq!(left(), [true, true, false, true, true]);
        // The end of a container counts as use of its image.
        age(&names[1], 2);
        executor.images.store.release("task").unwrap();
        collect().await;
        assert_eq!(left(), [true, true, false, true, true]);
        let own = &executor.settings.cgroup_parent;
        for group in ["containers", "standalone/containers", "standalone", "build/containers", "build", ""] {
            let group = format!("{own}/{group}");
            executor.containers.tasks.controllers().remove_parent(group.trim_end_matches('/'));
        }
    }
}
