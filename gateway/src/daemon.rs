//! gRPC clients for the services of the daemon.

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use http::HeaderValue;
use hyper_util::rt::TokioIo;
use swarm_proto::client::{self, NodeApi};
use swarm_proto::v1::control_client::ControlClient;
use swarm_proto::v1::local_node_client::LocalNodeClient;
use swarm_proto::v1::node_api_client::NodeApiClient;
use swarm_proto::v1::standalone_client::StandaloneClient;
use swarm_proto::{STALE_METADATA, v1};
use swarm_types::id::{IdSource, Seed};
use swarm_types::rights::Rights;
use swarm_types::time::{Clock, Timestamp};
use tokio::io::DuplexStream;
use tokio::net::UnixStream;
use tokio::sync::broadcast;
use tonic::body::Body;
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt;
use tower::util::BoxCloneSyncService;

use crate::buildkit::Sessions as BuildSessions;
use crate::exec_store::Sessions;
use crate::image_configs::ImageConfigs;
use crate::problem::{Outcome, Problem};
use crate::restarts::Restarts;

/// Number of events kept for a client that reads slowly.
const PRUNES_KEPT: usize = 16;

/// The daemon's gRPC services, called within its process. That takes a fraction of the time of a connection.
pub type Calls = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Infallible>;

/// The daemon whose gRPC services the gateway calls.
#[derive(Clone)]
pub struct Daemon {
    calls: Calls,
    /// Connection to the same services, for calls in which both sides send streams. Neither waits for the other there,
    /// because the connection has buffers.
    channel: Channel,
    ids: Arc<Mutex<IdSource>>,
    clock: Arc<dyn Clock>,
    pub(crate) sessions: Arc<Sessions>,
    /// Sessions of clients that build images.
    pub(crate) build_sessions: Arc<BuildSessions>,
    /// Sends an event after each prune, which is a series of removals for the node.
    pub(crate) prunes: broadcast::Sender<v1::ClusterEvent>,
    /// Containers that are being restarted for a client.
    pub(crate) restarts: Arc<Restarts>,
    pub(crate) image_configs: Arc<ImageConfigs>,
    /// Rights of the client. The services enforce them; with these, a request is refused before it begins.
    pub(crate) rights: Rights,
    /// True if the client gets only this node's containers, also from a manager.
    pub(crate) has_node_scope: bool,
    stale: bool,
}

impl Daemon {
    /// Returns a client of the daemon with the services `calls`, which also listens on `socket`. Connects with the first
    /// call that needs it, and again after the connection is lost.
    pub fn at(socket: PathBuf, calls: Calls, seed: Seed, clock: Arc<dyn Clock>) -> Self {
        let connector = tower::service_fn(move |_| {
            let socket = socket.clone();
            async move { UnixStream::connect(socket).await.map(TokioIo::new) }
        });
        let channel = Endpoint::from_static("http://swarmd").connect_with_connector_lazy(connector);
        let ids = Arc::new(Mutex::new(IdSource::new(seed)));
        let (sessions, build_sessions, restarts) = (Arc::default(), Arc::default(), Arc::default());
        let prunes = broadcast::Sender::new(PRUNES_KEPT);
        let (image_configs, stale) = (Arc::default(), false);
        Daemon {
            calls,
            channel,
            ids,
            clock,
            sessions,
            build_sessions,
            prunes,
            restarts,
            image_configs,
            rights: Rights::default(),
            has_node_scope: false,
            stale,
        }
    }

    /// Returns a client of the same daemon with the rights of another caller: by `calls`, and by connections that `dial`
    /// creates.
    #[must_use]
    pub fn reached_by(&self, calls: Calls, dial: impl Fn() -> DuplexStream + Send + 'static) -> Self {
        let connector = tower::service_fn(move |_| {
            let stream = dial();
            async move { Ok::<_, std::io::Error>(TokioIo::new(stream)) }
        });
        let channel = Endpoint::from_static("http://swarmd").connect_with_connector_lazy(connector);
        Daemon { calls, channel, stale: false, ..self.clone() }
    }

    /// Returns this client for a caller whose services admit only these rights.
    #[must_use]
    pub fn with_rights(self, rights: Rights) -> Self {
        Daemon { rights, ..self }
    }

    /// Returns this client for a caller that gets only this node's containers, or those of all nodes from a manager.
    #[must_use]
    pub fn with_node_scope(self, has_node_scope: bool) -> Self {
        Daemon { has_node_scope, ..self }
    }

    /// Returns a client for reads while the cluster has no leader. The manager answers from its own state.
    pub(crate) fn stale(&self) -> Self {
        Daemon { stale: true, ..self.clone() }
    }

    /// Returns a client of the managers' services.
    pub(crate) fn control(&self) -> ControlClient<Calls> {
        let calls = self.calls.clone();
        let calls = match self.stale {
            true => BoxCloneSyncService::new(calls.map_request(|mut request: http::Request<Body>| {
                request.headers_mut().insert(STALE_METADATA, HeaderValue::from_static("1"));
                request
            })),
            false => calls,
        };
        ControlClient::new(calls).max_decoding_message_size(usize::MAX)
    }
    /// Returns a client of the services for this machine's membership in a cluster.
    pub(crate) fn local(&self) -> LocalNodeClient<Calls> {
        LocalNodeClient::new(self.calls.clone()).max_decoding_message_size(usize::MAX)
    }
    /// Returns a client of a node's services, or of this node's if the id is empty.
    pub(crate) fn node(&self, id: &str) -> Outcome<NodeApi> {
        if id.is_empty() {
            return Ok(self.own_streams());
        }
        let id = id.parse().map_err(|_| Problem::invalid(format!("invalid node ID `{id}`")))?;
        Ok(client::node_api(self.channel.clone(), Some(id)))
    }
    /// Returns a client of this node's services, for calls in which only one side sends a stream.
    pub(crate) fn own_node(&self) -> NodeApiClient<Calls> {
        NodeApiClient::new(self.calls.clone()).max_decoding_message_size(usize::MAX)
    }
    /// Returns a client of this node's services, for any call.
    pub(crate) fn own_streams(&self) -> NodeApi {
        client::node_api(self.channel.clone(), None)
    }
    /// Returns a client of the service for standalone containers of this node.
    pub(crate) fn standalone(&self) -> StandaloneClient<Calls> {
        StandaloneClient::new(self.calls.clone()).max_decoding_message_size(usize::MAX)
    }
    /// Returns information about this node and its membership in a cluster.
    pub(crate) async fn info(&self) -> Outcome<v1::InfoResponse> {
        Ok(self.local().info(v1::InfoRequest {}).await?.into_inner())
    }

    /// Returns the current time.
    pub(crate) fn now(&self) -> Timestamp {
        self.clock.now()
    }
    /// Returns the source of random numbers for ids and names.
    pub(crate) fn ids(&self) -> MutexGuard<'_, IdSource> {
        self.ids.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
