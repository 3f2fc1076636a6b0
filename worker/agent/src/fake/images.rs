//! Images of a [`FakeExecutor`].

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use futures::stream::{self, BoxStream, StreamExt};
use swarm_worker_executor::build::{Build, BuildEvent};
use swarm_worker_executor::image::{
    Commit, GetDiskUsageResponse, ImageDetails, ImageEvent, LayerState, PruneImagesRequest,
    PruneImagesResponse, PullStep, SearchedImage,
};
use swarm_worker_executor::layer::LayerStore;
use swarm_worker_executor::{ArchiveStream, ExecError, ImageInfo, ImageService, Known, RegistryAuth};

use super::FakeExecutor;

fn unsupported<T>(action: &str) -> Result<T, ExecError> {
    Err(ExecError::Fatal(format!("{action}: a simulated node cannot do this")))
}

/// Simulated image store. An archive consists of the image's reference as text.
impl ImageService for FakeExecutor {
    fn load_except(
        &self,
        mut archive: ArchiveStream,
        protected: Vec<String>,
    ) -> BoxFuture<'_, Result<Vec<ImageInfo>, ExecError>> {
        async move {
            let mut bytes = Vec::new();
            while let Some(chunk) = archive.next().await {
                bytes.extend_from_slice(&chunk.map_err(|e| ExecError::Temporary(e.to_string()))?);
            }
            let text = String::from_utf8(bytes).map_err(|_| ExecError::Fatal("no image archive".into()))?;
            if protected.iter().any(|name| name == text.trim()) {
                return Err(ExecError::Fatal(format!("{text} belongs to a service with host access")));
            }
            Ok(vec![self.add_image(text.trim())])
        }
        .boxed()
    }

    fn look(&self, _: String, _: Option<RegistryAuth>) -> BoxFuture<'_, Result<Known, ExecError>> {
        Box::pin(std::future::ready(Ok(Known::default())))
    }

    fn tags(&self, _: String, _: Option<RegistryAuth>) -> BoxFuture<'_, Result<Vec<String>, ExecError>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    fn list(&self) -> BoxFuture<'_, Result<Vec<ImageInfo>, ExecError>> {
        async { Ok(self.lock().images.values().cloned().collect()) }.boxed()
    }

    fn pull(
        &self,
        reference: String,
        auth: Option<RegistryAuth>,
    ) -> BoxFuture<'_, Result<ImageInfo, ExecError>> {
        async move {
            match auth {
                Some(RegistryAuth { username, .. }) => Err(ExecError::Fatal(format!(
                    "pull `{reference}` as `{username}`: registry credentials are not supported here"
                ))),
                None => Ok(self.add_image(&reference)),
            }
        }
        .boxed()
    }

    fn get_for_task(&self, reference: String, _no_pull: bool) -> BoxFuture<'_, Result<ImageInfo, ExecError>> {
        self.pull(reference, None)
    }

    /// Pulls an image of one layer, which has half of its ten bytes at first.
    fn follow_pull(
        &self,
        reference: String,
        _auth: Option<RegistryAuth>,
    ) -> BoxStream<'static, Result<PullStep, ExecError>> {
        let layer = |state| PullStep::Layer(format!("sha256:{}", "0a".repeat(32)), state);
        let half = LayerState::Downloading { received: 5, total: 10 };
        let image = PullStep::Done(self.add_image(&reference));
        let steps = [layer(half), layer(LayerState::Unpacking), layer(LayerState::Complete), image];
        stream::iter(steps.map(Ok)).boxed()
    }

    fn remove(&self, reference: String, _force: bool) -> BoxFuture<'_, Result<Vec<String>, ExecError>> {
        async move {
            let gone = self.change(|inner| inner.images.remove(&reference));
            let image = gone.ok_or_else(|| ExecError::Fatal(format!("no such image: {reference}")))?;
            Ok(vec![format!("Untagged: {reference}"), format!("Deleted: {}", image.id)])
        }
        .boxed()
    }

    fn export(&self, reference: String) -> BoxFuture<'_, Result<ArchiveStream, ExecError>> {
        async move {
            if !self.lock().images.contains_key(&reference) {
                return Err(ExecError::Fatal(format!("no such image: {reference}")));
            }
            Ok(stream::iter([Ok(Bytes::from(reference))]).boxed())
        }
        .boxed()
    }

    fn layers(&self) -> &dyn LayerStore {
        self
    }

    /// Succeeds for every image, as simulated containers run without one.
    fn details(&self, image: String) -> BoxFuture<'_, Result<ImageDetails, ExecError>> {
        let info = ImageInfo { tags: vec![image], ..ImageInfo::default() };
        std::future::ready(Ok(ImageDetails { info, ..ImageDetails::default() })).boxed()
    }

    fn events(&self) -> BoxStream<'static, ImageEvent> {
        stream::pending().boxed()
    }

    fn check_login(&self, _: String, _: RegistryAuth) -> BoxFuture<'_, Result<(), ExecError>> {
        std::future::ready(unsupported("log in to a registry")).boxed()
    }
    fn search(
        &self,
        _: String,
        _: u32,
        _: Option<RegistryAuth>,
    ) -> BoxFuture<'_, Result<Vec<SearchedImage>, ExecError>> {
        std::future::ready(unsupported("search a registry")).boxed()
    }
    fn tag(&self, _: String, _: String) -> BoxFuture<'_, Result<(), ExecError>> {
        std::future::ready(unsupported("tag an image")).boxed()
    }
    fn commit(&self, _: Commit) -> BoxFuture<'_, Result<String, ExecError>> {
        std::future::ready(unsupported("make an image of a container")).boxed()
    }
    fn save(&self, _: Vec<String>) -> BoxFuture<'_, Result<ArchiveStream, ExecError>> {
        std::future::ready(unsupported("save images")).boxed()
    }
    fn push(&self, _: String, _: Option<RegistryAuth>) -> BoxStream<'static, Result<String, ExecError>> {
        stream::iter([unsupported("push an image")]).boxed()
    }
    fn prune(&self, _: PruneImagesRequest) -> BoxFuture<'_, Result<PruneImagesResponse, ExecError>> {
        std::future::ready(unsupported("remove unused images")).boxed()
    }
    fn disk_usage(&self) -> BoxFuture<'_, Result<GetDiskUsageResponse, ExecError>> {
        std::future::ready(unsupported("measure the disk usage")).boxed()
    }
    fn build(&self, _: Build, _: ArchiveStream) -> BoxStream<'static, Result<BuildEvent, ExecError>> {
        stream::iter([unsupported("build an image")]).boxed()
    }
}

impl FakeExecutor {
    fn add_image(&self, reference: &str) -> ImageInfo {
        let image = ImageInfo {
            id: format!("sha256:{:064x}", crc32fast::hash(reference.as_bytes())),
            tags: vec![reference.to_owned()],
            size: 1 << 20,
            ..ImageInfo::default()
        };
        self.change(|inner| drop(inner.images.insert(reference.to_owned(), image.clone())));
        image
    }
}
