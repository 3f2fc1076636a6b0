//! Connections to managers: TCP, mutual TLS, HTTP/2. Implements the traits that the crates of the manager and the agent
//! use for connections.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use swarm_identity::ca::BACKDATE;
use swarm_identity::handshake::{self, ConnectError};
use swarm_identity::pin::PinnedClient;
use swarm_identity::tls::TlsIdentity;
use swarm_manager_server::Peers;
use swarm_proto::{LEADER_METADATA, Traffic, v1};
use swarm_sys::error::chain;
use swarm_types::id::NodeId;
use swarm_types::time::Timestamp;
use swarm_worker_agent::{DialError, Dialer};
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};
use tower::service_fn;
use v1::ca_client::CaClient;
use v1::local_node_client::LocalNodeClient;

/// Time limit for connecting to a manager.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval of HTTP/2 keep-alive pings. Without an answer in the same time a connection counts as dead: a host that
/// lost its power sends no error.
const KEEPALIVE: Duration = Duration::from_secs(2);
/// Time limit for the answer to a ping that waits behind an image, or a large part of the managers' log, on a slow
/// network.
const BULK_PATIENCE: Duration = Duration::from_secs(15);

/// Time limit for connecting, interval of pings and time limit for their answers in the session of a large cluster. Pings every
/// two seconds would be most of the leader's work, and a busy leader would lose all sessions.
const LARGE_SESSION: Duration = Duration::from_secs(30);

/// A manager's address, its expected node id, and the kind of traffic.
type Use = (String, Option<NodeId>, Traffic);

/// Opens connections to managers with this node's certificate.
pub(crate) struct Connector {
    identity: Arc<TlsIdentity>,
    /// An address that cannot be reached from this machine, and the one to use instead ([`crate::addr::detour`]).
    detour: Option<(String, String)>,
    kept: Mutex<BTreeMap<Use, Channel>>,
}

impl Connector {
    pub(crate) fn new(identity: Arc<TlsIdentity>, detour: Option<(String, String)>) -> Arc<Self> {
        Arc::new(Connector { identity, detour, kept: Mutex::default() })
    }

    /// Returns the address to connect to for a manager with this advertised address.
    fn way(&self, addr: &str) -> String {
        let detour = self.detour.as_ref().filter(|(known, _)| known == addr);
        detour.map_or(addr, |(_, real)| real).to_owned()
    }

    /// Makes later connections use the current certificate; those in use are not affected.
    pub(crate) fn forget(&self) {
        self.kept.lock().expect("no code panics while it holds the channels").clear();
    }

    fn make(&self, addr: &str, expected: Option<NodeId>, traffic: Traffic) -> Channel {
        let identity = self.identity.clone();
        let target = self.way(addr);
        endpoint(addr, traffic).connect_with_connector_lazy(service_fn(move |_| {
            let (identity, target) = (identity.clone(), target.clone());
            async move { open(&target, &identity, expected, traffic).await.map(TokioIo::new) }
        }))
    }
}

fn endpoint(addr: &str, traffic: Traffic) -> Endpoint {
    let (interval, patience) = match traffic {
        Traffic::Calls | Traffic::Raft => (KEEPALIVE, KEEPALIVE),
        Traffic::Entries | Traffic::Bulk => (KEEPALIVE, BULK_PATIENCE),
        Traffic::LargeSession => (LARGE_SESSION, LARGE_SESSION),
    };
    let uri = format!("http://{addr}");
    let endpoint =
        Endpoint::from_shared(uri).unwrap_or_else(|_| Endpoint::from_static("http://invalid.invalid"));
    endpoint
        .connect_timeout(connect_timeout(traffic))
        .http2_keep_alive_interval(interval)
        .keep_alive_timeout(patience)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(4 << 20)
}

fn connect_timeout(traffic: Traffic) -> Duration {
    if traffic == Traffic::LargeSession { LARGE_SESSION } else { CONNECT_TIMEOUT }
}

async fn tcp(addr: &str, limit: Duration) -> io::Result<TcpStream> {
    let connected = tokio::time::timeout(limit, TcpStream::connect(addr)).await;
    let stream = connected
        .map_err(|_| io::Error::new(io::ErrorKind::TimedOut, format!("{addr} is not responding")))??;
    stream.set_nodelay(true)?;
    Ok(stream)
}

async fn open(
    addr: &str,
    identity: &TlsIdentity,
    expected: Option<NodeId>,
    traffic: Traffic,
) -> io::Result<tokio_rustls::client::TlsStream<TcpStream>> {
    let limit = connect_timeout(traffic);
    let stream = tcp(addr, limit).await?;
    let opened = match traffic {
        Traffic::Raft | Traffic::Entries => handshake::connect_for_raft(stream, identity, limit).await,
        Traffic::Calls | Traffic::LargeSession | Traffic::Bulk => {
            handshake::connect(stream, identity, limit).await
        }
    };
    let (stream, peer) = opened.map_err(io::Error::other)?;
    match expected.filter(|node| *node != peer.node) {
        Some(node) => Err(io::Error::other(format!("{addr} is node {}, not {node}", peer.node))),
        None => Ok(stream),
    }
}

impl Peers for Connector {
    fn channel(&self, addr: &str, expected: Option<NodeId>, traffic: Traffic) -> Channel {
        let mut kept = self.kept.lock().expect("no code panics while it holds the channels");
        let key = (addr.to_owned(), expected, traffic);
        kept.entry(key).or_insert_with(|| self.make(addr, expected, traffic)).clone()
    }
}

impl Dialer for Connector {
    fn without_detour(&self) -> Option<Arc<dyn Dialer>> {
        self.detour.as_ref()?;
        Some(Connector::new(self.identity.clone(), None))
    }

    fn certificate_end(&self) -> Timestamp {
        self.identity.own().expires
    }

    fn certificate_life(&self) -> Duration {
        let own = self.identity.own();
        own.expires.since(own.not_before.plus(BACKDATE))
    }

    fn dial_node(&self, node: NodeId, addr: String) -> BoxFuture<'_, Result<Channel, DialError>> {
        Box::pin(async move {
            let channel = any_node(&addr, &self.identity, Some(node), Traffic::Bulk).await;
            channel.map_err(|e| DialError::Failed(chain(&e)))
        })
    }

    fn dial(&self, addr: String, traffic: Traffic) -> BoxFuture<'_, Result<Channel, DialError>> {
        let identity = self.identity.clone();
        Box::pin(async move {
            let target = self.way(&addr);
            let connector = service_fn(move |_| {
                let (identity, target) = (identity.clone(), target.clone());
                async move { open(&target, &identity, None, traffic).await.map(TokioIo::new) }
            });
            let failed = match endpoint(&addr, traffic).connect_with_connector(connector).await {
                Ok(channel) => return Ok(channel),
                Err(e) => e,
            };
            if is_no_manager(&failed)
                && let Some(manager) = ask_the_way(&addr, &self.identity).await
            {
                return Err(DialError::Elsewhere(manager));
            }
            Err(DialError::Failed(chain(&failed)))
        })
    }
}

/// True if the server's certificate is not that of a manager.
fn is_no_manager(error: &(dyn std::error::Error + 'static)) -> bool {
    let mut cause = Some(error);
    while let Some(e) = cause {
        let inner = e.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        let refused = inner.and_then(|e| e.downcast_ref::<ConnectError>());
        if matches!(refused, Some(ConnectError::Certificate(_))) {
            return true;
        }
        cause = e.source();
    }
    false
}

/// Connects to any node of the cluster whose port is open. A worker's certificate does not prove that it may receive
/// confidential data, so the calls contain none.
async fn any_node(
    addr: &str,
    identity: &Arc<TlsIdentity>,
    expected: Option<NodeId>,
    traffic: Traffic,
) -> Result<Channel, tonic::transport::Error> {
    let target = addr.to_owned();
    let identity = identity.clone();
    let connector = service_fn(move |_| {
        let (identity, target) = (identity.clone(), target.clone());
        async move {
            let stream = tcp(&target, CONNECT_TIMEOUT).await?;
            let opened = handshake::connect_to_any(stream, &identity, CONNECT_TIMEOUT).await;
            let (stream, peer) = opened.map_err(io::Error::other)?;
            match expected.filter(|node| *node != peer.node) {
                Some(node) => Err(io::Error::other(format!("{target} is node {}, not {node}", peer.node))),
                None => Ok(TokioIo::new(stream)),
            }
        }
    });
    endpoint(addr, traffic).connect_with_connector(connector).await
}

/// Returns the address of the manager that a former manager names. A former manager answers every call with it
/// ([`crate::api_router`]).
async fn ask_the_way(addr: &str, identity: &Arc<TlsIdentity>) -> Option<String> {
    manager_of(addr, identity).await.filter(|manager| manager != addr)
}

/// Returns the address of the manager that the node at `addr` names, or else `addr`: it may be a manager itself. None if no
/// node of the cluster answers there.
pub(crate) async fn manager_of(addr: &str, identity: &Arc<TlsIdentity>) -> Option<String> {
    let channel = any_node(addr, identity, None, Traffic::Calls).await.ok()?;
    let refusal = CaClient::new(channel).get_root_certificate(v1::GetRootCertificateRequest {}).await.err();
    let named = refusal.as_ref().and_then(|status| status.metadata().get(LEADER_METADATA)?.to_str().ok());
    Some(named.unwrap_or(addr).to_owned())
}

/// Sends `node`, if it is at `addr`, the addresses of the managers.
///
/// # Errors
/// Why the node was not reached, or refused the call.
pub(crate) async fn name_managers(
    node: NodeId,
    addr: &str,
    identity: &Arc<TlsIdentity>,
    request: v1::FollowManagersRequest,
) -> Result<(), String> {
    let channel = any_node(addr, identity, Some(node), Traffic::Calls).await.map_err(|e| chain(&e))?;
    let answer = LocalNodeClient::new(channel).follow_managers(request).await;
    answer.map(drop).map_err(|status| status.message().to_owned())
}

/// Connects to a manager of a cluster of which only the join token is known.
pub(crate) async fn pinned(addr: &str, pin: Arc<PinnedClient>) -> Result<Channel, tonic::transport::Error> {
    let target = addr.to_owned();
    let connector = service_fn(move |_| {
        let (pin, target) = (pin.clone(), target.clone());
        async move {
            let stream = tcp(&target, CONNECT_TIMEOUT).await?;
            let (stream, _) =
                handshake::connect_pinned(stream, &pin, CONNECT_TIMEOUT).await.map_err(io::Error::other)?;
            Ok::<_, io::Error>(TokioIo::new(stream))
        }
    });
    endpoint(addr, Traffic::Calls).connect_with_connector(connector).await
}
