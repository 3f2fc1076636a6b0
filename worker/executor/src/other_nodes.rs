//! [`OtherNodes`]: the other nodes of the cluster, as a source of images.

use futures::future::BoxFuture;

use super::layer::{
    FindBuildStepResponse, FindImageSourceRequest, FindImageSourceResponse, LayerReader, SourceNode,
};
use super::{ArchiveStream, ExecError};

/// Other nodes of the cluster, as a source of images.
pub trait OtherNodes: Send + Sync + 'static {
    /// Reports to the leader how far this node is with the image of a task, and returns its source. The session is
    /// filled in.
    fn find_source(
        &self,
        request: FindImageSourceRequest,
    ) -> BoxFuture<'_, Result<FindImageSourceResponse, ExecError>>;
    /// Returns the result of the build step with this digest, from a node that an admin has marked for building.
    fn find_build_step(&self, step: String) -> BoxFuture<'_, Result<FindBuildStepResponse, ExecError>>;
    /// Connects to a node that the leader has named.
    fn connect(&self, source: SourceNode) -> BoxFuture<'_, Result<Box<dyn LayerReader>, ExecError>>;
    /// Fetches the image of a task through the leader, named as in its spec, as an archive for
    /// [`ImageService::load`](super::ImageService::load). The sending node is not trusted: the caller must accept only
    /// the image with this name from the archive.
    fn fetch_image(&self, image: String) -> BoxFuture<'_, Result<ArchiveStream, ExecError>>;
    /// Returns the cluster's login for the registry of the image; `None` if there is none.
    fn registry_login(&self, image: String) -> BoxFuture<'_, Result<Option<RegistryAuth>, ExecError>>;
    /// Lists the images that services of the cluster need, named as in their specs.
    fn service_images(&self) -> BoxFuture<'_, Result<Vec<String>, ExecError>>;
}

/// Login for a registry. The password is never printed.
#[derive(Clone, PartialEq, Eq)]
pub struct RegistryAuth {
    pub username: String,
    pub password: String,
}

impl std::fmt::Debug for RegistryAuth {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RegistryAuth").field("username", &self.username).finish_non_exhaustive()
    }
}
