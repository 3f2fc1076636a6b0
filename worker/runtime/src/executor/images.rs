//! [`NodeImages`]: the images of this node, for its tasks and for users ([`ImageService`]).

mod collection;
mod commit;
mod disk;
mod fetch;
mod registry;
mod suspect;
mod transfer;

use std::sync::Arc;

use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt};
use swarm_types::container::volume::IMAGE_VOLUMES;
use swarm_types::task::placement::Platform;
use swarm_types::time::{Clock, Timestamp};
use swarm_worker_build::Builder;
use swarm_worker_core::image_collection::Rules;
use swarm_worker_executor::build::{Build, BuildEvent};
use swarm_worker_executor::image::{
    Commit, GetDiskUsageResponse, ImageDetails, ImageEvent, PruneImagesRequest, PruneImagesResponse,
    PullStep, SearchedImage,
};
use swarm_worker_executor::layer::LayerStore;
use swarm_worker_executor::{
    ArchiveStream, ExecError, ImageInfo, ImageService, Known, Missing, OtherNodes, RegistryAuth,
};
use swarm_worker_image::{
    self as image, ErrorClass, ExportError, Image, ImageStore, PushError, Reference, RemoveError,
};
use tokio::sync::mpsc;
use tokio_util::io::{ReaderStream, StreamReader};

use super::containers::NodeContainers;
use super::{blocking, fatal, temporary};
pub(super) use collection::Collector;
use collection::since_1970;
use fetch::Fetcher;
use registry::{login, of_registry};

/// Size in bytes of the pieces of an archive.
const PIECE: usize = 256 << 10;

/// Images of this node, with all that gets, builds and removes them.
pub(super) struct NodeImages {
    pub(super) store: ImageStore,
    fetcher: Arc<Fetcher>,
    builder: Arc<Builder>,
    /// Containers that commits read, and whose disk usage is measured.
    containers: NodeContainers,
    pub(super) collector: Arc<Collector>,
    clock: Arc<dyn Clock>,
    suspects: suspect::Suspects,
}

impl NodeImages {
    pub(super) fn new(
        store: ImageStore,
        builder: Builder,
        containers: NodeContainers,
        rules: Rules,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let (fetcher, builder) = (Arc::new(Fetcher::new(store.clone())), Arc::new(builder));
        let collector = Arc::new(Collector {
            store: store.clone(),
            fetcher: Arc::clone(&fetcher),
            builder: Arc::clone(&builder),
            tasks: containers.tasks.clone(),
            rules,
            clock: Arc::clone(&clock),
            turn: tokio::sync::Mutex::default(),
        });
        NodeImages {
            store,
            fetcher,
            builder,
            containers,
            collector,
            clock,
            suspects: suspect::Suspects::default(),
        }
    }

    pub(super) fn set_other_nodes(&self, others: Arc<dyn OtherNodes>) {
        self.builder.set_other_nodes(Arc::clone(&others));
        self.fetcher.set_other_nodes(others);
    }

    /// Removes the remains of builds of an earlier daemon.
    pub(super) async fn recover(&self) -> std::io::Result<()> {
        self.builder.recover().await
    }

    /// Returns an image, which is fetched if this node lacks it; with `no_pull`, only from other nodes.
    pub(super) async fn get(&self, reference: &str, no_pull: bool) -> Result<Image, ExecError> {
        let image = match self.store.resolve(reference) {
            Some(image) => image,
            None => self.collector.with_room(|| self.fetcher.get(reference, no_pull)).await?,
        };
        self.store.update_implied_tag(reference, &image.id).await;
        Ok(image)
    }

    /// Returns the paths at which the image of a container declares a volume.
    pub(super) fn volumes_of(&self, id: &str) -> Vec<String> {
        let image = self.store.leased(id);
        image.iter().flat_map(|image| &image.config.volumes).take(IMAGE_VOLUMES).cloned().collect()
    }
}

async fn pull(
    collector: Arc<Collector>,
    reference: String,
    auth: Option<RegistryAuth>,
    progress: image::Progress<'_>,
) -> Result<ImageInfo, ExecError> {
    collector.with_room(|| registry::pull(&collector.store, reference.clone(), auth.clone(), progress)).await
}

fn info(image: &Image) -> ImageInfo {
    ImageInfo {
        id: image.id.to_string(),
        tags: image.repo_tags.iter().map(ToString::to_string).collect(),
        digests: image.repo_digests.iter().map(ToString::to_string).collect(),
        size: image.size,
        created: image.created.as_deref().map(created).unwrap_or_default(),
        platform: Platform { os: image.config.os.clone(), architecture: image.config.architecture.clone() },
        labels: image.config.labels.clone(),
        is_built: image.is_built,
        is_loaded: image.is_loaded,
    }
}

fn created(text: &str) -> Timestamp {
    Timestamp::from_rfc3339(text).unwrap_or_default()
}

fn missing(image: &str) -> ExecError {
    ExecError::Missing(Missing::Image, format!("No such image: {image}"))
}

fn not_exported(error: ExportError) -> ExecError {
    match error {
        ExportError::NoSuchImage(image) => missing(&image),
        other => fatal(other),
    }
}

impl ImageService for NodeImages {
    fn load_except(
        &self,
        archive: ArchiveStream,
        protected: Vec<String>,
    ) -> BoxFuture<'_, Result<Vec<ImageInfo>, ExecError>> {
        Box::pin(async move {
            let loaded = self.store.load_except(StreamReader::new(archive), protected).await;
            if loaded.as_ref().is_err_and(|e| e.is_disk_full()) {
                // For the user's next attempt: the archive cannot be read again.
                self.collector.collect(self.collector.rules.after_failed_pull()).await;
            }
            let loaded = loaded.map_err(|e| match e.class() {
                ErrorClass::Temporary => temporary(e),
                ErrorClass::Fatal => fatal(e),
            })?;
            let found = loaded.into_iter();
            let found = found.filter_map(|l| Some((self.store.resolve(&l.id.to_string())?, l.names)));
            // Only the names in the archive are returned: the image may have had others before.
            Ok(found.map(|(i, names)| ImageInfo { tags: names, digests: Vec::new(), ..info(&i) }).collect())
        })
    }

    fn list(&self) -> BoxFuture<'_, Result<Vec<ImageInfo>, ExecError>> {
        Box::pin(async move { Ok(self.store.list().iter().map(info).collect()) })
    }

    fn pull(
        &self,
        reference: String,
        auth: Option<RegistryAuth>,
    ) -> BoxFuture<'_, Result<ImageInfo, ExecError>> {
        Box::pin(pull(Arc::clone(&self.collector), reference, auth, &|_| {}))
    }

    fn get_for_task(&self, reference: String, no_pull: bool) -> BoxFuture<'_, Result<ImageInfo, ExecError>> {
        Box::pin(async move { self.get(&reference, no_pull).await.map(|image| info(&image)) })
    }

    fn follow_pull(
        &self,
        reference: String,
        auth: Option<RegistryAuth>,
    ) -> BoxStream<'static, Result<PullStep, ExecError>> {
        let collector = Arc::clone(&self.collector);
        registry::follow_pull(|progress| Box::pin(pull(collector, reference, auth, progress)))
    }

    fn look(&self, reference: String, auth: Option<RegistryAuth>) -> BoxFuture<'_, Result<Known, ExecError>> {
        Box::pin(registry::look(&self.store, reference, auth))
    }

    fn tags(
        &self,
        repository: String,
        auth: Option<RegistryAuth>,
    ) -> BoxFuture<'_, Result<Vec<String>, ExecError>> {
        Box::pin(registry::tags(&self.store, repository, auth))
    }

    fn remove(&self, reference: String, force: bool) -> BoxFuture<'_, Result<Vec<String>, ExecError>> {
        let store = self.store.clone();
        Box::pin(blocking(move || {
            let removed = store.remove(&reference, force).map_err(|e| match e {
                RemoveError::NoSuchImage(_) => ExecError::Missing(Missing::Image, e.to_string()),
                e => fatal(e),
            })?;
            Ok(removed.iter().map(ToString::to_string).collect())
        }))
    }

    fn export(&self, reference: String) -> BoxFuture<'_, Result<ArchiveStream, ExecError>> {
        Box::pin(async move {
            let name = Reference::parse(&reference).map_err(fatal)?;
            let reader = self.store.export_as(&name).map_err(not_exported)?;
            let stream: ArchiveStream = ReaderStream::with_capacity(reader, PIECE).boxed();
            Ok(stream)
        })
    }

    fn layers(&self) -> &dyn LayerStore {
        &self.store
    }

    fn events(&self) -> BoxStream<'static, ImageEvent> {
        let out = |event: image::Event| {
            let image::Event { action, image, name } = event;
            ImageEvent { action, image: image.to_string(), name }
        };
        self.store.events().map(out).boxed()
    }

    fn check_login(&self, registry: String, auth: RegistryAuth) -> BoxFuture<'_, Result<(), ExecError>> {
        Box::pin(async move { self.store.check_login(&registry, &login(auth)).await.map_err(of_registry) })
    }

    fn search(
        &self,
        term: String,
        limit: u32,
        auth: Option<RegistryAuth>,
    ) -> BoxFuture<'_, Result<Vec<SearchedImage>, ExecError>> {
        Box::pin(async move {
            let found =
                self.store.search(&term, limit, auth.map(login).as_ref()).await.map_err(of_registry)?;
            let out = |hit: image::Hit| SearchedImage {
                name: hit.name,
                description: hit.description,
                stars: hit.star_count,
                official: hit.is_official,
            };
            Ok(found.into_iter().map(out).collect())
        })
    }

    fn tag(&self, image: String, name: String) -> BoxFuture<'_, Result<(), ExecError>> {
        Box::pin(async move {
            let parsed = Reference::parse(&name).map_err(fatal)?;
            if parsed.digest().is_some() {
                return Err(ExecError::Fatal("refusing to create a tag with a digest reference".into()));
            }
            match self.store.tag(&image, &parsed).map_err(temporary)? {
                true => Ok(()),
                false => Err(missing(&image)),
            }
        })
    }

    fn commit(&self, commit: Commit) -> BoxFuture<'_, Result<String, ExecError>> {
        Box::pin(async move {
            let id = commit.task.as_str();
            let container = commit::Committed { containers: self.containers.with(id), id };
            let made = self.builder.commit(&commit, &container).await;
            made.map(|image| image.to_string()).map_err(fatal)
        })
    }

    fn details(&self, image: String) -> BoxFuture<'_, Result<ImageDetails, ExecError>> {
        Box::pin(async move {
            let found = self.store.details(&image).map_err(temporary)?;
            let (found, config, layers) = found.ok_or_else(|| missing(&image))?;
            let layers = layers.into_iter().map(|(layer, size)| (layer.to_string(), size)).collect();
            let pulled = self.store.pulled(&found.id).map(since_1970).unwrap_or_default();
            Ok(ImageDetails { info: info(&found), config: config.into(), layers, pulled })
        })
    }

    fn save(&self, images: Vec<String>) -> BoxFuture<'_, Result<ArchiveStream, ExecError>> {
        Box::pin(async move {
            let reader = self.store.save(&images).map_err(not_exported)?;
            let stream: ArchiveStream = ReaderStream::with_capacity(reader, PIECE).boxed();
            Ok(stream)
        })
    }

    fn push(
        &self,
        image: String,
        auth: Option<RegistryAuth>,
    ) -> BoxStream<'static, Result<String, ExecError>> {
        let images = self.store.clone();
        Box::pin(async_stream::stream! {
            let reference = match Reference::parse(&image) {
                Ok(reference) => reference,
                Err(e) => {
                    yield Err(fatal(e));
                    return;
                }
            };
            let (lines, mut said) = mpsc::unbounded_channel();
            let tell = move |line: String| drop(lines.send(line));
            let auth = auth.map(login);
            let mut push = Box::pin(async move { images.push(&reference, auth.as_ref(), &tell).await });
            let done = loop {
                tokio::select! {
                    biased;
                    Some(line) = said.recv() => yield Ok(line),
                    done = &mut push => break done,
                }
            };
            drop(push);
            while let Some(line) = said.recv().await {
                yield Ok(line);
            }
            match done {
                Ok(_) => {}
                Err(PushError::NoSuchImage(image)) => yield Err(missing(&image)),
                Err(PushError::Registry(e)) => yield Err(of_registry(e)),
                Err(e) => yield Err(fatal(e)),
            }
        })
    }

    fn prune(&self, mut wanted: PruneImagesRequest) -> BoxFuture<'_, Result<PruneImagesResponse, ExecError>> {
        let (images, builder) = (self.store.clone(), Arc::clone(&self.builder));
        Box::pin(async move {
            let layers = match wanted.stopped_tasks {
                true => {
                    self.collector
                        .remove_layers(&|labels, ended| disk::matches(&wanted, labels, ended))
                        .await?
                }
                false => 0,
            };
            if !wanted.only_build_cache {
                // Clients of a worker cannot list the services.
                wanted.keep.extend(self.collector.needed().await.unwrap_or_default());
            }
            let pruned = blocking(move || disk::prune(&images, &builder, &wanted)).await?;
            Ok(PruneImagesResponse { reclaimed_bytes: pruned.reclaimed_bytes + layers, ..pruned })
        })
    }

    fn disk_usage(&self) -> BoxFuture<'_, Result<GetDiskUsageResponse, ExecError>> {
        let (images, builder) = (self.store.clone(), Arc::clone(&self.builder));
        let containers = self.containers.clone();
        Box::pin(async move {
            let needed = self.collector.needed().await.unwrap_or_default();
            blocking(move || disk::usage(&images, &builder, &containers, &needed)).await
        })
    }

    fn build(
        &self,
        build: Build,
        context: ArchiveStream,
    ) -> BoxStream<'static, Result<BuildEvent, ExecError>> {
        let user_namespaces = self.builder.are_user_namespaces_on();
        self.builder.build(Build { user_namespaces, ..build }, context)
    }
}
