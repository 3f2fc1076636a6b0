//! Finds the result of a step: in this node's build cache, in the images of `--cache-from`, or on a node that an admin has
//! marked for building (ADR 47).

use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};

use swarm_sys::error::chain;
use swarm_worker_executor::OtherNodes;
use swarm_worker_executor::build::BuildEventKind;
use swarm_worker_executor::layer::{SourceNode, StepResult};
use swarm_worker_image::{Digest, Ingest, Receiver};

use super::{Done, Session};

/// Result of a search on other nodes.
#[derive(Debug, PartialEq, Eq)]
enum Shared {
    /// The step's layer is stored here now; none if it changed no file.
    Found(Option<Digest>),
    Missing,
    /// No node shares steps with this one, or no leader names one.
    NoBuilders,
}

impl Session {
    /// Returns the result of a step, whose layer is kept for this build. None if the step must run.
    pub(super) async fn find_step(&self, step: Digest) -> Result<Option<Done>, String> {
        let (images, by) = (&self.builder.images, self.uses.next());
        let imported = || self.imported().get(&step).map(|done| done.layer.clone());
        let is_there = |layer: &Digest| self.ingest.has_layer(layer);
        let here = images.cached_step(&step, by).or_else(imported);
        if let Some(layer) = here.filter(|layer| layer.as_ref().is_none_or(is_there)) {
            return Ok(Some(Done { layer }));
        }
        let others = self.builder.others.read().unwrap_or_else(PoisonError::into_inner).clone();
        let Some(others) = others.filter(|_| self.searches_builders.load(Ordering::Relaxed)) else {
            return Ok(None);
        };
        match Box::pin(fetch(&*others, &self.ingest, &step)).await {
            Ok(Shared::Found(layer)) => {
                images.keep_step(step, layer.clone(), by).map_err(|e| chain(&e))?;
                return Ok(Some(Done { layer }));
            }
            Ok(Shared::Missing) => return Ok(None),
            Ok(Shared::NoBuilders) => {}
            Err(why) => {
                let warning = format!("the build cache of other nodes is not used: {why}");
                self.send(0, BuildEventKind::Warning(warning)).await;
            }
        }
        // Each further step would wait as long, for the same answer.
        self.searches_builders.store(false, Ordering::Relaxed);
        Ok(None)
    }
}

async fn fetch(others: &dyn OtherNodes, ingest: &Arc<Ingest>, step: &Digest) -> Result<Shared, String> {
    // A node builds without a manager too, and with a released one.
    let found = others.find_build_step(step.to_string()).await.unwrap_or_default();
    let (Some(result), Some(source)) = (found.result, found.source) else {
        return Ok(if found.has_builders { Shared::Missing } else { Shared::NoBuilders });
    };
    if result.diff_id.is_empty() {
        return Ok(Shared::Found(None));
    }
    let diff_id = Digest::parse(&result.diff_id).map_err(|e| e.to_string())?;
    if !ingest.has_layer(&diff_id) {
        Box::pin(receive(others, ingest, &source, &diff_id, &result)).await?;
    }
    tracing::info!(%step, source.id = source.node_id, "build step fetched from another node");
    Ok(Shared::Found(Some(diff_id)))
}

async fn receive(
    others: &dyn OtherNodes,
    ingest: &Arc<Ingest>,
    source: &SourceNode,
    diff_id: &Digest,
    result: &StepResult,
) -> Result<(), String> {
    let blob = Digest::parse(&result.blob).map_err(|e| e.to_string())?;
    let reader =
        others.connect(source.clone()).await.map_err(|e| format!("{e}; open that port for other nodes"))?;
    let receiver = Receiver::new(ingest, &*reader, "");
    let received = receiver.receive_layer(diff_id, &blob, result.size).await;
    received.map_err(|e| format!("receive a layer from node {}: {}", source.node_id, chain(&e)))
}

#[cfg(test)]
mod tests {
    use futures::future::BoxFuture;
    use swarm_types::time::Timestamp;
    use swarm_worker_executor::RegistryAuth;
    use swarm_worker_executor::layer::{
        FindBuildStepResponse, FindImageSourceRequest, FindImageSourceResponse, LayerReader, LayerStore,
    };
    use swarm_worker_executor::{ArchiveStream, ExecError};
    use swarm_worker_image::testing::{Tar, oci_archive};
    use swarm_worker_image::{Compression, ImageStore, StepUses};

    use super::*;

    /// A cluster with one builder.
    struct Cluster {
        builder: ImageStore,
        is_port_open: bool,
    }

    fn refused<T: Send + 'static>() -> BoxFuture<'static, Result<T, ExecError>> {
        Box::pin(std::future::ready(Err(ExecError::Temporary("refused".into()))))
    }

    impl OtherNodes for Cluster {
        fn registry_login(&self, _image: String) -> BoxFuture<'_, Result<Option<RegistryAuth>, ExecError>> {
            Box::pin(std::future::ready(Ok(None)))
        }

        fn find_build_step(&self, step: String) -> BoxFuture<'_, Result<FindBuildStepResponse, ExecError>> {
            let result = self.builder.step_result(&step);
            let source = result.as_ref().map(|_| SourceNode::default());
            Box::pin(std::future::ready(Ok(FindBuildStepResponse { has_builders: true, result, source })))
        }

        fn connect(&self, _: SourceNode) -> BoxFuture<'_, Result<Box<dyn LayerReader>, ExecError>> {
            let reader: Box<dyn LayerReader> = Box::new(self.builder.clone());
            if self.is_port_open { Box::pin(std::future::ready(Ok(reader))) } else { refused() }
        }

        fn find_source(
            &self,
            _: FindImageSourceRequest,
        ) -> BoxFuture<'_, Result<FindImageSourceResponse, ExecError>> {
            refused()
        }

        fn fetch_image(&self, _: String) -> BoxFuture<'_, Result<ArchiveStream, ExecError>> {
            refused()
        }

        fn service_images(&self) -> BoxFuture<'_, Result<Vec<String>, ExecError>> {
            refused()
        }
    }

    #[tokio::test]
    #[ignore = "needs root"]
    async fn the_layer_of_a_step_comes_from_the_builder() {
        let dir = tempfile::tempdir().unwrap();
        let [own, builder] = ["a", "b"].map(|name| ImageStore::open(dir.path().join(name)).unwrap());
        let layers = [Tar::default().file("made", "1").end()];
        builder.load_archive(&oci_archive("app:1", &layers, Compression::Gzip)[..]).await.unwrap();
        let (layer, uses) = (Digest::of(&layers[0]), StepUses::since(Timestamp(1)));
        let [with_files, without_files, unknown] = ["a", "b", "c"].map(|key| Digest::of(key.as_bytes()));
        builder.keep_step(with_files.clone(), Some(layer.clone()), uses.next()).unwrap();
        builder.keep_step(without_files.clone(), None, uses.next()).unwrap();
        let ingest = Arc::new(Ingest::new(&own));
        let mut cluster = Cluster { builder, is_port_open: false };
        assert_eq!(fetch(&cluster, &ingest, &unknown).await, Ok(Shared::Missing));
        assert_eq!(fetch(&cluster, &ingest, &without_files).await, Ok(Shared::Found(None)));
        assert!(fetch(&cluster, &ingest, &with_files).await.unwrap_err().contains("open that port"));
        cluster.is_port_open = true;
        assert_eq!(fetch(&cluster, &ingest, &with_files).await, Ok(Shared::Found(Some(layer.clone()))));
        assert!(own.layer_files(&layer).join("made").exists());
        cluster.is_port_open = false;
        assert_eq!(fetch(&cluster, &ingest, &with_files).await, Ok(Shared::Found(Some(layer))), "it is here");
    }
}
