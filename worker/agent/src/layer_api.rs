//! Service `Layers`: sends layers and standby copies to other nodes, as far as the leader has offered them to these nodes.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::BoxStream;
use swarm_proto::v1;
use swarm_types::id::NodeId;
use swarm_types::time::Clock;
use swarm_worker_core::layer_offer::{Content, Offers};
use swarm_worker_executor::Executor;
use swarm_worker_executor::layer::Presence;
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use crate::node_api::{snapshots, status, volumes};

/// Time limit for the daemon to open the port for other nodes. Shorter than the leader waits.
const PORT_TIMEOUT: Duration = Duration::from_secs(3);

/// Extension of a request: the node whose certificate the connection has.
#[derive(Debug, Clone, Copy)]
pub struct CallingNode(pub NodeId);

/// Offers of this node, and the service that honours them. Clones share them.
#[derive(Clone)]
pub struct LayerApi {
    executor: Arc<dyn Executor>,
    clock: Arc<dyn Clock>,
    offers: Arc<watch::Sender<Offers>>,
    /// Address of the port for other nodes, while it is open.
    port: Arc<watch::Sender<Option<String>>>,
    /// Has a receiver for each layer that is being sent.
    readers: Arc<watch::Sender<()>>,
}

impl fmt::Debug for LayerApi {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LayerApi").finish_non_exhaustive()
    }
}

impl LayerApi {
    pub(crate) fn new(executor: Arc<dyn Executor>, clock: Arc<dyn Clock>) -> Self {
        LayerApi { executor, clock, offers: Arc::default(), port: Arc::default(), readers: Arc::default() }
    }

    /// True while the port for other nodes has to be open: an offer is valid, or a layer is being sent.
    pub fn needs_port(&self) -> bool {
        self.readers.receiver_count() > 0 || self.offers.borrow().is_open(self.clock.now())
    }

    /// Returns a receiver that is notified of each later offer.
    pub fn offers(&self) -> watch::Receiver<Offers> {
        self.offers.subscribe()
    }

    /// Sets `host:port` of the port for other nodes; `None` while it is closed.
    pub fn set_port(&self, addr: Option<String>) {
        self.port.send_replace(addr);
    }

    /// Answers `NodeApi.OfferImage`.
    pub(crate) async fn offer_image(
        &self,
        request: v1::OfferImageRequest,
    ) -> Result<v1::OfferImageResponse, Status> {
        let digest = match self.executor.images().layers().presence(&request.image) {
            Presence::Complete(digest) => digest,
            Presence::Fetching => String::new(),
            Presence::Absent => return Ok(v1::OfferImageResponse::default()),
        };
        let addr = self.offer(&request.node_id, Content::Image(request.image)).await?;
        Ok(v1::OfferImageResponse { digest, addr })
    }

    /// Answers `NodeApi.OfferBuildStep`.
    pub(crate) async fn offer_build_step(
        &self,
        request: v1::OfferBuildStepRequest,
    ) -> Result<v1::OfferBuildStepResponse, Status> {
        let result = self.executor.images().layers().step_result(&request.step);
        let layer = result.as_ref().map(|result| result.diff_id.clone()).filter(|layer| !layer.is_empty());
        let addr = match layer {
            Some(layer) => self.offer(&request.node_id, Content::Layer(layer)).await?,
            None => String::new(),
        };
        Ok(v1::OfferBuildStepResponse { result, addr })
    }

    /// Answers `NodeApi.OfferSnapshot`.
    pub(crate) async fn offer_snapshot(
        &self,
        request: v1::OfferSnapshotRequest,
    ) -> Result<v1::OfferSnapshotResponse, Status> {
        let content = Content::Snapshot(request.volume, snapshots::id_in(&request.snapshot_id)?);
        Ok(v1::OfferSnapshotResponse { addr: self.offer(&request.node_id, content).await? })
    }

    /// Lets a node read `content`, and returns the address of the port when that is open. Without a node it does nothing.
    async fn offer(&self, node_id: &str, content: Content) -> Result<String, Status> {
        if node_id.is_empty() {
            return Ok(String::new());
        }
        let node: NodeId = node_id.parse().map_err(|_| Status::invalid_argument("node_id: malformed"))?;
        self.offers.send_modify(|offers| offers.add(node, content, self.clock.now()));
        let mut port = self.port.subscribe();
        let opened = tokio::time::timeout(PORT_TIMEOUT, port.wait_for(Option::is_some)).await;
        let addr = opened.ok().and_then(Result::ok).and_then(|addr| Option::clone(&addr));
        addr.ok_or_else(|| Status::failed_precondition("open the port for other nodes: see the node's log"))
    }

    /// Refuses a caller to which `content` was not offered.
    fn check<T>(&self, request: &Request<T>, content: Content) -> Result<(), Status> {
        let caller = request.extensions().get::<CallingNode>();
        match caller.is_some_and(|caller| self.offers.borrow().allows(caller.0, content, self.clock.now())) {
            true => Ok(()),
            false => Err(Status::permission_denied(
                "the leader has not authorized this transfer for the calling node",
            )),
        }
    }
}

#[tonic::async_trait]
impl v1::layers_server::Layers for LayerApi {
    type ReadLayerStream = BoxStream<'static, Result<v1::LayerChunk, Status>>;
    type ReadSnapshotStream = BoxStream<'static, Result<v1::ReadOwnVolumeResponse, Status>>;

    async fn get_manifests(
        &self,
        request: Request<v1::GetManifestsRequest>,
    ) -> Result<Response<v1::GetManifestsResponse>, Status> {
        self.check(&request, Content::Image(request.get_ref().image.clone()))?;
        let documents =
            self.executor.images().layers().manifests(request.into_inner()).await.map_err(status)?;
        Ok(Response::new(v1::GetManifestsResponse { documents }))
    }

    async fn read_layer(
        &self,
        request: Request<v1::ReadLayerRequest>,
    ) -> Result<Response<Self::ReadLayerStream>, Status> {
        let content = match request.get_ref().image.as_str() {
            "" => Content::Layer(request.get_ref().diff_id.clone()),
            image => Content::Image(image.to_owned()),
        };
        self.check(&request, content)?;
        let reading = self.readers.subscribe();
        let chunks = self.executor.images().layers().read_layer(request.into_inner());
        Ok(Response::new(Box::pin(async_stream::stream! {
            let _reading = reading;
            for await chunk in chunks {
                yield chunk.map_err(status);
            }
        })))
    }

    async fn read_snapshot(
        &self,
        request: Request<v1::ReadOwnVolumeRequest>,
    ) -> Result<Response<Self::ReadSnapshotStream>, Status> {
        let id = snapshots::id_in(&request.get_ref().snapshot_id)?;
        self.check(&request, Content::Snapshot(request.get_ref().name.clone(), id))?;
        let reading = self.readers.subscribe();
        let requests = futures::stream::iter([Ok(request.into_inner())]);
        let messages = volumes::read(Arc::clone(&self.executor), requests);
        Ok(Response::new(Box::pin(async_stream::stream! {
            let _reading = reading;
            for await message in messages {
                yield message;
            }
        })))
    }
}

#[cfg(test)]
mod tests {
    use swarm_types::time::Timestamp;
    use v1::layers_server::Layers;

    use super::*;
    use crate::fake::FakeExecutor;

    struct Still;
    impl Clock for Still {
        fn now(&self) -> Timestamp {
            Timestamp(1000)
        }
    }

    #[tokio::test]
    async fn a_snapshot_is_read_only_by_the_node_to_which_it_was_offered() {
        let api = LayerApi::new(FakeExecutor::new("w1"), Arc::new(Still));
        api.set_port(Some("192.0.2.1:2377".into()));
        let may_read = async |node: &str, name: &str, id: &str| {
            let (name, snapshot_id) = (name.into(), id.into());
            let mut request =
                Request::new(v1::ReadOwnVolumeRequest { name, snapshot_id, ..Default::default() });
            request.extensions_mut().insert(CallingNode(node.into()));
            api.read_snapshot(request).await.is_ok()
        };
        assert!(!may_read("w2", "db", "one").await && !api.needs_port());
        let (volume, snapshot_id, node_id) = ("db".into(), "one".into(), "w2".into());
        api.offer_snapshot(v1::OfferSnapshotRequest { volume, snapshot_id, node_id }).await.unwrap();
        assert!(may_read("w2", "db", "one").await && api.needs_port());
        for (node, name, id) in
            [("w3", "db", "one"), ("w2", "other", "one"), ("w2", "db", "two"), ("w2", "db", "")]
        {
            assert!(!may_read(node, name, id).await, "{node} {name} {id}");
        }
    }
}
