//! [`LayerStore`] and [`LayerReader`]: the two ends of a transfer of layers from one node to another.

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
pub use swarm_proto::v1::find_image_source_request::State as FetchState;
pub use swarm_proto::v1::{
    FindBuildStepResponse, FindImageSourceRequest, FindImageSourceResponse, GetManifestsRequest, LayerChunk,
    ReadLayerRequest, SourceNode, StepResult,
};

use super::ExecError;

/// A compressed layer in chunks.
pub type LayerStream = BoxStream<'static, Result<LayerChunk, ExecError>>;

/// Images of a node, this one or another. Those of another one are not trusted: the caller verifies all by digests.
pub trait LayerReader: Send + Sync {
    /// Returns the indexes, manifests and configuration of an image. Waits for them if the node still fetches it.
    fn manifests(&self, request: GetManifestsRequest) -> BoxFuture<'_, Result<Vec<Bytes>, ExecError>>;
    /// Returns a layer of an image, and follows it if the node still fetches it. Fails for layers of other images.
    /// Without an image, returns a layer of the build cache.
    fn read_layer(&self, request: ReadLayerRequest) -> LayerStream;
}

/// Images of this node, as a source for other nodes.
pub trait LayerStore: LayerReader {
    /// Returns whether this node has the image with this name.
    fn presence(&self, image: &str) -> Presence;
    /// Returns the result of the build step with this digest, if the build cache has it.
    fn step_result(&self, step: &str) -> Option<StepResult>;
}

/// Presence of an image on a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Presence {
    /// It is stored, with this digest of its manifest or index.
    Complete(String),
    /// The node fetches it for a task.
    Fetching,
    /// Neither.
    Absent,
}
