//! Calls of the leader to a node, for images, logs and networks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, ready};
use futures::stream::{self, BoxStream, Stream, StreamExt};
use swarm_proto::refusal::Refusal;
use swarm_proto::{CHUNK_BYTES, NODE_DOWN, v1};
use swarm_types::id::NodeId;
use tokio::fs::File;
use tokio_util::io::ReaderStream;
use tonic::transport::Channel;
use tonic::{Code, Status};
use v1::node_api_client::NodeApiClient;

use crate::node::calls::Closed;
use crate::node::commands::NotConnected;
use crate::shared::Shared;

/// Interval of progress reports while a node loads an archive.
const PROGRESS: Duration = Duration::from_secs(5);

/// Reason why a node did not complete a call.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The connection broke off: another attempt may succeed.
    #[error("the node disconnected")]
    Gone,
    /// Error of the node.
    #[error("{0}")]
    Refused(String),
    /// The node does not have the image of the call.
    #[error("{0}")]
    NoSuchImage(String),
    /// The node is down, so it was not called.
    #[error("{NODE_DOWN}")]
    Down,
}

impl Failure {
    /// Returns the kind that clients get for an image operation.
    pub(crate) fn kind(&self) -> v1::ImageFailure {
        match self {
            Failure::Gone | Failure::Refused(_) => v1::ImageFailure::Other,
            Failure::NoSuchImage(_) => v1::ImageFailure::NoSuchImage,
            Failure::Down => v1::ImageFailure::NodeDown,
        }
    }

    /// Returns the last message of an [`ImageCall`] that has failed in this way.
    pub(crate) fn progress(&self) -> v1::ImageProgress {
        v1::ImageProgress { error: self.to_string(), failure: self.kind().into(), ..done(Vec::new()) }
    }
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        // An error of the connection has a source, or the code `Unknown` if the stream was reset. A status that the node sent
        // has neither.
        match std::error::Error::source(&status).is_some() || status.code() == Code::Unknown {
            true => Failure::Gone,
            false if Refusal::of(&status) == Some(Refusal::NoSuchImage) => {
                Failure::NoSuchImage(status.message().to_owned())
            }
            false => Failure::Refused(status.message().to_owned()),
        }
    }
}

/// Messages with which a node answers a call. After an error there are no more.
pub(crate) type Messages<T> = BoxStream<'static, Result<T, Failure>>;

/// Call that changes or looks up an image.
#[derive(Debug, Clone)]
pub(crate) enum ImageCall {
    /// Loads the archive of the transfer with this id, unless it has one of the protected names.
    Load {
        transfer: String,
        protected_images: Vec<String>,
    },
    Pull(v1::PullOwnImageRequest),
    Find(v1::FindImageRequest),
    Remove(v1::RemoveOwnImageRequest),
}

impl Shared {
    /// Returns a client for `node`.
    ///
    /// # Errors
    /// If the node is not connected.
    pub(crate) fn node_client(self: &Arc<Self>, node: NodeId) -> Result<NodeClient, NotConnected> {
        self.commands.check_connected(node)?;
        Ok(NodeClient { shared: Arc::clone(self), node })
    }
}

/// Returns the last message of an [`ImageCall`].
fn done(images: Vec<String>) -> v1::ImageProgress {
    v1::ImageProgress { done: true, images, ..v1::ImageProgress::default() }
}

/// A connected node.
#[derive(Clone)]
pub(crate) struct NodeClient {
    shared: Arc<Shared>,
    node: NodeId,
}

impl NodeClient {
    /// Returns a client on the connection that short calls share.
    async fn client(&self) -> Result<NodeApiClient<Channel>, Failure> {
        self.shared.node_api(self.node).await.map_err(|_| Failure::Gone)
    }

    /// Returns a client on a connection for one call with an image or logs, which closes with the second value.
    async fn own_client(&self) -> Result<(NodeApiClient<Channel>, Option<Closed>), Failure> {
        self.shared.own_node_api(self.node).await.map_err(|_| Failure::Gone)
    }

    fn load(self, transfer: String, protected_images: Vec<String>) -> Messages<v1::ImageProgress> {
        Box::pin(async_stream::try_stream! {
            let (mut client, _connection) = self.own_client().await?;
            let path = self.shared.transfers.path(&transfer).ok_or(Failure::Gone)?;
            let unreadable = |e: std::io::Error| Failure::Refused(format!("open the archive {}: {e}", path.display()));
            let file = File::open(&path).await.map_err(unreadable)?;
            let size = file.metadata().await.map_err(unreadable)?.len();
            let sent = Arc::new(AtomicU64::new(0));
            let first = stream::once(ready(v1::LoadOwnImagesRequest { protected_images, ..Default::default() }));
            let loading = client.load_own_images(first.chain(archive(file, Arc::clone(&sent))));
            tokio::pin!(loading);
            let loaded = loop {
                let loaded = tokio::select! {
                    loaded = &mut loading => Some(loaded),
                    () = tokio::time::sleep(PROGRESS) => None,
                };
                if let Some(loaded) = loaded {
                    break loaded?.into_inner();
                }
                let message = match sent.load(Ordering::Relaxed) {
                    bytes if bytes == size => "unpacking".to_owned(),
                    bytes => format!("received {} MB", bytes / 1_000_000),
                };
                yield v1::ImageProgress { message, ..v1::ImageProgress::default() };
            };
            yield done(loaded.images.into_iter().flat_map(v1::ImageInfo::into_tags).collect());
        })
    }

    async fn pull(self, request: v1::PullOwnImageRequest) -> Result<v1::ImageProgress, Failure> {
        let pulled = self.client().await?.pull_own_image(request).await?.into_inner();
        Ok(done(pulled.image.into_iter().map(v1::ImageInfo::into_name).collect()))
    }

    async fn find(self, request: v1::FindImageRequest) -> Result<v1::ImageProgress, Failure> {
        let found = match self.client().await?.find_image(request).await {
            Ok(found) => found.into_inner(),
            Err(status) => {
                let is_unknown = status.code() == Code::Unavailable;
                return match Failure::from(status) {
                    Failure::Gone => Err(Failure::Gone),
                    failure => Ok(v1::ImageProgress { is_unknown, ..failure.progress() }),
                };
            }
        };
        let digest = Some(found.digest).filter(|digest| !digest.is_empty());
        Ok(v1::ImageProgress { platforms: found.platforms, ..done(digest.into_iter().collect()) })
    }

    async fn remove(self, request: v1::RemoveOwnImageRequest) -> Result<v1::ImageProgress, Failure> {
        Ok(done(self.client().await?.remove_own_image(request).await?.into_inner().removed))
    }
}

/// Returns the bytes of an archive as requests, and counts them.
fn archive(
    file: File,
    sent: Arc<AtomicU64>,
) -> impl Stream<Item = v1::LoadOwnImagesRequest> + Send + 'static {
    ReaderStream::with_capacity(file, CHUNK_BYTES).scan(sent, |sent, piece| {
        ready(match piece {
            Ok(data) => {
                sent.fetch_add(data.len() as u64, Ordering::Relaxed);
                Some(v1::LoadOwnImagesRequest { data, ..Default::default() })
            }
            // A stream of requests cannot contain an error. The node refuses an archive that is cut off.
            Err(e) => {
                tracing::warn!(error = %e, "cannot read an image archive for a node");
                None
            }
        })
    })
}

impl NodeClient {
    /// Makes an [`ImageCall`]. The last message has `done` set.
    pub(crate) fn image(&self, call: ImageCall) -> Messages<v1::ImageProgress> {
        let node = self.clone();
        match call {
            ImageCall::Load { transfer, protected_images } => node.load(transfer, protected_images),
            ImageCall::Pull(request) => stream::once(node.pull(request)).boxed(),
            ImageCall::Find(request) => stream::once(node.find(request)).boxed(),
            ImageCall::Remove(request) => stream::once(node.remove(request)).boxed(),
        }
    }

    /// Lists the node's images.
    pub(crate) fn list_images(&self) -> BoxFuture<'static, Result<Vec<v1::ImageInfo>, Failure>> {
        let node = self.clone();
        Box::pin(async move {
            Ok(node.client().await?.list_own_images(v1::ListOwnImagesRequest {}).await?.into_inner().images)
        })
    }

    /// Returns an archive with an image under this name only.
    pub(crate) fn copy_image(&self, image: String) -> Messages<v1::CopyImageResponse> {
        let node = self.clone();
        Box::pin(async_stream::try_stream! {
            let (mut client, _connection) = node.own_client().await?;
            let mut pieces = client.copy_image(v1::CopyImageRequest { image }).await?.into_inner();
            while let Some(piece) = pieces.message().await? {
                yield piece;
            }
        })
    }

    /// Compares the node's networks with the planned ones.
    pub(crate) fn check_networks(
        &self,
        request: v1::CheckOwnNetworksRequest,
    ) -> BoxFuture<'static, Result<v1::CheckOwnNetworksResponse, Failure>> {
        let node = self.clone();
        Box::pin(async move { Ok(node.client().await?.check_own_networks(request).await?.into_inner()) })
    }

    /// Reads the logs of tasks.
    pub(crate) fn read_logs(&self, request: v1::ReadLogsRequest) -> Messages<v1::ReadLogsResponse> {
        let node = self.clone();
        Box::pin(async_stream::try_stream! {
            let (mut client, _connection) = node.own_client().await?;
            let mut batches = client.read_logs(request).await?.into_inner();
            while let Some(batch) = batches.message().await? {
                yield batch;
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::calls::{channel, client};

    #[tokio::test]
    async fn a_broken_connection_differs_from_an_error_of_the_node() {
        let (ours, theirs) = tokio::io::duplex(1024);
        drop(theirs);
        let mut broken = client(channel(ours));
        let status = broken.list_own_images(v1::ListOwnImagesRequest {}).await.unwrap_err();
        assert!(matches!(Failure::from(status), Failure::Gone));
        let status = Status::unavailable("pull web:1: the registry does not answer");
        assert_eq!(Failure::from(status).to_string(), "pull web:1: the registry does not answer");
    }
}
