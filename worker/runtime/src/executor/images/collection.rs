//! Removes unused images when their disk gets full, or when they are old.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use nix::sys::statvfs::{Statvfs, statvfs};
use swarm_sys::error::chain;
use swarm_types::time::Timestamp;
use swarm_worker_agent::executor::{ExecError, MachineState};
use swarm_worker_core::image_collection::{Disk, Unused, to_remove};

use super::super::{blocking, temporary};
use super::NodeImages;
use crate::image::ImageStore;
use crate::machine::memory;

/// Interval of the checks.
const PERIOD: Duration = Duration::from_secs(60);

impl NodeImages {
    /// Removes unused images at regular intervals. Never returns.
    pub(in crate::executor) async fn collect(&self) {
        loop {
            tokio::time::sleep(PERIOD).await;
            if let Err(error) = self.collect_once().await {
                tracing::warn!(error = chain(&error), "unused images cannot be removed");
            }
        }
    }

    /// Returns the time, and the usage of the memory and of the disk with the node's images.
    pub(in crate::executor) fn machine_state(&self) -> Result<MachineState, ExecError> {
        let stat = statvfs(self.store.root()).map_err(temporary)?;
        let Disk { total_bytes, used_bytes } = usage(&stat);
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

    /// Removes unused images once, and returns their IDs; none if no manager reports the images that services need.
    async fn collect_once(&self) -> Result<Vec<String>, ExecError> {
        let (images, rules, now) = (self.store.clone(), self.rules, self.clock.now());
        let choose = move |kept: &BTreeSet<String>| {
            let mut unused = unused(&images);
            unused.retain(|image| !kept.contains(&image.id));
            Ok::<_, ExecError>(to_remove(unused, disk(&images)?, rules, now))
        };
        let first = choose.clone();
        if blocking(move || first(&BTreeSet::new())).await?.is_empty() {
            return Ok(Vec::new());
        }
        let needed = match self.fetcher.service_images().await {
            Ok(needed) => needed,
            Err(error) => {
                tracing::debug!(error = chain(&error), "unused images are kept: services may need them");
                return Ok(Vec::new());
            }
        };
        let images = self.store.clone();
        let removed = blocking(move || {
            let needed = needed.iter().filter_map(|name| images.resolve(name));
            let goes = choose(&needed.map(|image| image.id.to_string()).collect())?;
            let ids: BTreeSet<String> = goes.into_iter().map(|image| image.id).collect();
            images.prune_if(&|image| ids.contains(image.id.as_str())).map_err(temporary)?;
            Ok::<_, ExecError>(ids)
        })
        .await?;
        if !removed.is_empty() {
            let ids = removed.iter().map(String::as_str).collect::<Vec<_>>().join(" ");
            tracing::info!(images = ids, "unused images removed");
        }
        Ok(removed.into_iter().collect())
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
    Disk { total_bytes: bytes(used + stat.blocks_available()), used_bytes: bytes(used) }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::sync::Arc;

    use futures::future::BoxFuture;
    use swarm_types::time::Clock;
    use swarm_worker_agent::executor::layer::{
        FindImageSourceRequest, FindImageSourceResponse, LayerReader, SourceNode,
    };
    use swarm_worker_agent::executor::{ArchiveStream, Executor, OtherNodes};
    use swarm_worker_core::image_collection::Rules;

    use super::super::super::{RuntimeExecutor, Settings};
    use super::*;
    use crate::image::testing::Tar;
    use crate::image::testing::real_registry::RealRegistry;

    struct Now;
    impl Clock for Now {
        fn now(&self) -> Timestamp {
            Timestamp(swarm_worker_shim::clock::now_ms())
        }
    }

    /// Managers whose services need these images.
    struct Managers(Result<Vec<String>, ()>);
    impl OtherNodes for Managers {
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
        drop(rustls::crypto::ring::default_provider().install_default());
        let dir = tempfile::tempdir().unwrap();
        let executor = executor(dir.path());
        let registry = RealRegistry::start("").await;
        let mut names = Vec::new();
        for name in ["needed:1", "held:1", "old:1", "new:1"] {
            let layer = Tar::default().file("f", name).end();
            registry.push(name, &[layer], crate::image::Compression::Gzip, None).await;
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
        names[..3].iter().for_each(|name| age(name, 2));
        let left =
            || names.iter().map(|name| executor.images.store.resolve(name).is_some()).collect::<Vec<_>>();
        executor.set_other_nodes(Arc::new(Managers(Err(()))));
        assert_eq!(executor.images.collect_once().await.unwrap(), [""; 0], "what services need is not known");
        executor.set_other_nodes(Arc::new(Managers(Ok(vec![names[0].clone()]))));
        assert_eq!(executor.images.collect_once().await.unwrap().len(), 1);
        assert_eq!(left(), [true, true, false, true]);
        // The end of a container counts as use of its image.
        age(&names[1], 2);
        executor.images.store.release("task").unwrap();
        assert_eq!(executor.images.collect_once().await.unwrap(), [""; 0]);
        let own = &executor.settings.cgroup_parent;
        for group in ["containers", "standalone/containers", "standalone", "build/containers", "build", ""] {
            let group = format!("{own}/{group}");
            executor.containers.tasks.controllers().remove_parent(group.trim_end_matches('/'));
        }
    }
}
