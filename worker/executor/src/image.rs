//! [`ImageService`]: the images of a node.

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use swarm_proto::v1;
pub use swarm_proto::v1::{
    DiskUsage, GetDiskUsageResponse, PruneImagesRequest, PruneImagesResponse, SearchedImage,
};
use swarm_types::container::ContainerSpec;
use swarm_types::id::TaskId;
use swarm_types::meta::Labels;
use swarm_types::task::placement::Platform;
use swarm_types::time::Timestamp;

use super::build::{Build, BuildEvent};
use super::layer::LayerStore;
use super::{ExecError, RegistryAuth};

/// Image archive in pieces.
pub type ArchiveStream = BoxStream<'static, std::io::Result<Bytes>>;

/// Information of a registry about an image.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Known {
    /// Current digest in the registry; `None` without a request to the registry, or if it does not have the image.
    pub digest: Option<String>,
    /// Platforms of the image; empty if unknown.
    pub platforms: Vec<Platform>,
}

/// Progress of a pull.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PullStep {
    /// A layer, named by the digest of its compressed form, has reached a state.
    Layer(String, LayerState),
    /// The image is complete.
    Done(ImageInfo),
}

/// State of a layer that is pulled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LayerState {
    /// The node had the layer before.
    Exists,
    /// Part of the layer was received.
    Downloading {
        /// Number of received bytes.
        received: u64,
        /// Size of the layer in bytes.
        total: u64,
    },
    /// The layer was received, and is being unpacked.
    Unpacking,
    /// The layer is stored.
    Complete,
}

/// Images of this node. Where a parameter is called `image`, it is a name or an id.
pub trait ImageService: Send + Sync {
    /// Loads a `docker save` archive or an OCI layout tar, plain or compressed. Returns the loaded images
    /// with the names from the archive.
    fn load(&self, archive: ArchiveStream) -> BoxFuture<'_, Result<Vec<ImageInfo>, ExecError>> {
        self.load_except(archive, Vec::new())
    }
    /// Does the same, but loads nothing if the archive has one of the `protected` names.
    fn load_except(
        &self,
        archive: ArchiveStream,
        protected: Vec<String>,
    ) -> BoxFuture<'_, Result<Vec<ImageInfo>, ExecError>>;
    /// Lists all images, sorted by first tag.
    fn list(&self) -> BoxFuture<'_, Result<Vec<ImageInfo>, ExecError>>;
    /// Pulls an image from its registry. `auth`: name and password for it.
    fn pull(
        &self,
        reference: String,
        auth: Option<RegistryAuth>,
    ) -> BoxFuture<'_, Result<ImageInfo, ExecError>>;
    /// Returns an image of this node. If it is missing, gets it from its registry or from other nodes, as for a task;
    /// with `no_pull`, only from other nodes.
    fn get_for_task(&self, reference: String, no_pull: bool) -> BoxFuture<'_, Result<ImageInfo, ExecError>>;
    /// Same as [`ImageService::pull`], with the progress of each layer. The last step is the image. Dropping the stream
    /// cancels the pull.
    fn follow_pull(
        &self,
        reference: String,
        auth: Option<RegistryAuth>,
    ) -> BoxStream<'static, Result<PullStep, ExecError>>;
    /// Returns the current digest and platforms of an image from its registry; empty if the image is on this
    /// node and does not come from a registry. Fails if the registry does not answer, or if neither the
    /// registry nor this node has the image.
    fn look(&self, reference: String, auth: Option<RegistryAuth>) -> BoxFuture<'_, Result<Known, ExecError>>;
    /// Returns the tags that the registry has of a repository.
    fn tags(
        &self,
        repository: String,
        auth: Option<RegistryAuth>,
    ) -> BoxFuture<'_, Result<Vec<String>, ExecError>>;
    /// Removes a tag, and the image with its last tag. `reference` may be an id or a prefix of one; `force`
    /// removes an image that a container uses or that has several tags. Returns the removed tags and images
    /// in Docker's format (`Untagged: …`, `Deleted: …`).
    fn remove(&self, reference: String, force: bool) -> BoxFuture<'_, Result<Vec<String>, ExecError>>;
    /// Returns the image under this name only, as an OCI layout tar for [`ImageService::load`].
    fn export(&self, reference: String) -> BoxFuture<'_, Result<ArchiveStream, ExecError>>;
    /// Returns the images of this node as a source for other nodes.
    fn layers(&self) -> &dyn LayerStore;

    /// Checks a login with a registry.
    fn check_login(&self, registry: String, auth: RegistryAuth) -> BoxFuture<'_, Result<(), ExecError>>;
    /// Searches a registry for images that match `term`, which may begin with the registry's host.
    fn search(
        &self,
        term: String,
        limit: u32,
        auth: Option<RegistryAuth>,
    ) -> BoxFuture<'_, Result<Vec<SearchedImage>, ExecError>>;
    /// Adds a name to an image.
    fn tag(&self, image: String, name: String) -> BoxFuture<'_, Result<(), ExecError>>;
    /// Creates an image from a container's changes and returns its id.
    fn commit(&self, commit: Commit) -> BoxFuture<'_, Result<String, ExecError>>;
    /// Returns the details of an image.
    fn details(&self, image: String) -> BoxFuture<'_, Result<ImageDetails, ExecError>>;
    /// Returns an archive with the images under the given names, in the format of `docker save`.
    fn save(&self, images: Vec<String>) -> BoxFuture<'_, Result<ArchiveStream, ExecError>>;
    /// Pushes an image to its registry. Yields progress messages for the user, and ends when the push is complete.
    fn push(
        &self,
        image: String,
        auth: Option<RegistryAuth>,
    ) -> BoxStream<'static, Result<String, ExecError>>;
    /// Removes unused images.
    fn prune(&self, wanted: PruneImagesRequest) -> BoxFuture<'_, Result<PruneImagesResponse, ExecError>>;
    /// Returns the image events that happen from now on.
    fn events(&self) -> BoxStream<'static, ImageEvent>;
    /// Returns the disk usage of images, containers and build cache; volumes are not included.
    fn disk_usage(&self) -> BoxFuture<'_, Result<GetDiskUsageResponse, ExecError>>;
    /// Builds an image. Dropping the stream cancels the build.
    fn build(
        &self,
        build: Build,
        context: ArchiveStream,
    ) -> BoxStream<'static, Result<BuildEvent, ExecError>>;
}

/// Image on this node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ImageInfo {
    /// Digest of its configuration, with the prefix `sha256:`.
    pub id: String,
    /// Tags as `name:tag`, in the short form that users write.
    pub tags: Vec<String>,
    /// Digests as `name@sha256:…`, one for each name that it was pulled under.
    pub digests: Vec<String>,
    /// Total size of its unpacked layers in bytes.
    pub size: u64,
    /// Build time; zero if the configuration has none.
    pub created: Timestamp,
    /// Platform that it is built for.
    pub platform: Platform,
    /// Image labels.
    pub labels: Labels,
    /// True if it was built on this node, and has not been pushed.
    pub is_built: bool,
    /// True if it was loaded from an archive, and has not been pulled or pushed since.
    pub is_loaded: bool,
}

impl From<&ImageInfo> for v1::ImageInfo {
    fn from(image: &ImageInfo) -> Self {
        v1::ImageInfo {
            id: image.id.clone(),
            tags: image.tags.clone(),
            digests: image.digests.clone(),
            size_bytes: image.size,
            created_at_ms: image.created.as_millis(),
            platform: Some((&image.platform).into()),
            labels: image.labels.clone(),
            built: image.is_built,
            loaded: image.is_loaded,
        }
    }
}

/// Request to create an image from a container.
#[derive(Debug, Clone, Default)]
pub struct Commit {
    /// Id of the container's task.
    pub task: TaskId,
    /// Settings of the container, for the image's configuration.
    pub container: ContainerSpec,
    /// Names for the image.
    pub names: Vec<String>,
    /// Author of the image.
    pub author: String,
    /// Message for the image's history.
    pub message: String,
    /// Dockerfile instructions to apply, for example `ENV` or `CMD`.
    pub changes: Vec<String>,
    /// True to pause the container while its files are read.
    pub pauses: bool,
}

/// Image with its configuration and layers.
#[derive(Debug, Clone, Default)]
pub struct ImageDetails {
    /// Summary, as in image lists.
    pub info: ImageInfo,
    /// Image configuration (JSON), byte for byte as built.
    pub config: Bytes,
    /// Digest and size of each unpacked layer, lowest first.
    pub layers: Vec<(String, u64)>,
    /// Time of the last pull, load, build or push.
    pub pulled: Timestamp,
}

/// Change of an image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageEvent {
    /// Docker's name of the event: pull, tag, untag, delete.
    pub action: &'static str,
    /// Image id.
    pub image: String,
    /// Name that the image got or lost.
    pub name: String,
}
