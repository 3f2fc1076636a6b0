//! Calls to nodes, forwarded without decoding them, over a connection that the node's agent opens. Only the leader has
//! such connections.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::{Stream, StreamExt};
use http::HeaderValue;
use hyper_util::rt::TokioIo;
use swarm_proto::{MAX_MESSAGE_BYTES, NODE_METADATA, byte_stream, v1};
use swarm_types::id::NodeId;
use swarm_types::node::NodeState;
use tokio::io::DuplexStream;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Status, Streaming};
use tower::{Service, ServiceExt, service_fn};
use v1::command::Command;
use v1::node_api_client::NodeApiClient;

use crate::call::streamed;
use crate::monitoring::task_access;
use crate::node::commands::{NotConnected, Running};
use crate::shared::Shared;

/// Time limit for a node to open the connection that its calls share.
const PATIENCE: Duration = Duration::from_secs(5);
/// Time limit for a connection of one call: longer than a node tries to dial while many others do.
const OWN_PATIENCE: Duration = Duration::from_secs(8);

/// Connections by their node, and the id of the command that requested each.
type Connections = BTreeMap<(NodeId, String), Connection>;

/// The open connections of nodes.
#[derive(Default)]
pub(crate) struct NodeCalls {
    connections: Mutex<Connections>,
}

/// A connection of a node. Dropping it closes the connection and ends all its calls.
struct Connection {
    /// False if it is for one call only.
    is_shared: bool,
    channel: watch::Sender<Option<Channel>>,
    _close: DropGuard,
}

impl NodeCalls {
    fn lock(&self) -> MutexGuard<'_, Connections> {
        self.connections.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Closes all connections, because this manager no longer leads.
    pub(crate) fn clear(&self) {
        self.lock().clear();
    }

    /// Registers the channel of a connection that a node has opened; `None` if it was not requested, or no longer is.
    fn connected(&self, node: NodeId, command: &str, channel: Channel) -> Option<Open> {
        let connections = self.lock();
        let connection = connections.get(&(node, command.to_owned()))?;
        connection.channel.send_replace(Some(channel));
        Some(Open { id: command.to_owned(), channel: connection.channel.subscribe() })
    }

    fn forget(&self, node: NodeId, id: &str) {
        self.lock().remove(&(node, id.to_owned()));
    }
}

/// Returns the connections of a node with the ids of their commands.
fn of_node(connections: &Connections, node: NodeId) -> impl Iterator<Item = (&String, &Connection)> {
    let from = connections.range((node, String::new())..);
    from.map_while(move |((other, id), connection)| (*other == node).then_some((id, connection)))
}

/// A connection, for the stream that carries its bytes.
struct Open {
    id: String,
    channel: watch::Receiver<Option<Channel>>,
}

impl Shared {
    /// Returns a client on the connection that the calls to a node share; requests the node to open it if there is none.
    pub(crate) async fn node_api(&self, node: NodeId) -> Result<NodeApiClient<Channel>, Status> {
        self.channel_to(node, true).await.map(|(channel, _)| client(channel))
    }

    /// Returns a client for one call to a node, which may use the whole bandwidth for a long time. Its connection closes
    /// when the second value is dropped.
    pub(crate) async fn own_node_api(
        &self,
        node: NodeId,
    ) -> Result<(NodeApiClient<Channel>, Option<Closed>), Status> {
        self.channel_to(node, false).await.map(|(channel, closed)| (client(channel), closed))
    }

    async fn channel_to(&self, node: NodeId, is_shared: bool) -> Result<(Channel, Option<Closed>), Status> {
        let view = self.state.view();
        let known = view.node(&node).ok_or_else(|| Status::not_found(format!("node {node} not found")))?;
        let name = known.display_name().to_owned();
        let Open { id, mut channel } = self.request_connection(node, is_shared).map_err(|_| {
            let state = if known.status.state == NodeState::Ready {
                "not connected"
            } else {
                known.status.state.as_str()
            };
            Status::unavailable(format!("node {name} is {state}"))
        })?;
        let closed =
            (!is_shared).then(|| Closed { calls: Arc::downgrade(&self.node_calls), node, id: id.clone() });
        let patience = if is_shared { PATIENCE } else { OWN_PATIENCE };
        let opened = tokio::time::timeout(patience, channel.wait_for(Option::is_some)).await;
        match opened {
            Ok(Ok(channel)) => Ok((channel.clone().expect("it was waited for"), closed)),
            Ok(Err(_)) | Err(_) => {
                self.node_calls.forget(node, &id);
                Err(Status::unavailable(format!("node {name} is not responding")))
            }
        }
    }

    fn request_connection(&self, node: NodeId, is_shared: bool) -> Result<Open, NotConnected> {
        let mut connections = self.node_calls.lock();
        if is_shared && let Some((id, open)) = of_node(&connections, node).find(|(_, open)| open.is_shared) {
            return Ok(Open { id: id.clone(), channel: open.channel.subscribe() });
        }
        let command = self.commands.run(node, Command::OpenCalls(v1::OpenCalls {}))?;
        let id = command.id().to_owned();
        let (channel, receiver) = watch::channel(None);
        let close = CancellationToken::new();
        // The task ends when the connection is removed from `node_calls`.
        #[allow(clippy::disallowed_methods)]
        tokio::spawn(attend(Arc::downgrade(&self.node_calls), node, command, close.clone()));
        let connection = Connection { is_shared, channel, _close: close.drop_guard() };
        connections.insert((node, id.clone()), connection);
        Ok(Open { id, channel: receiver })
    }

    /// Carries the connection that a node has opened for a command: returns the stream of bytes to the node.
    pub(crate) fn serve_node(
        &self,
        node: NodeId,
        command: &str,
        from: Streaming<v1::ServeBytes>,
    ) -> Pin<Box<dyn Stream<Item = Result<v1::ServeBytes, Status>> + Send>> {
        let (ours, wire) = tokio::io::duplex(byte_stream::WINDOW);
        let Some(Open { id, channel: mut closing }) = self.node_calls.connected(node, command, channel(ours))
        else {
            return Box::pin(futures::stream::empty());
        };
        let closed = Closed { calls: Arc::downgrade(&self.node_calls), node, id };
        let to_node = byte_stream::carry(wire, from);
        Box::pin(async_stream::stream! {
            let _closed = closed;
            tokio::pin!(to_node);
            loop {
                tokio::select! {
                    message = to_node.next() => match message {
                        Some(message) => yield Ok(message),
                        None => return,
                    },
                    // The value changes only when the connection is removed.
                    _ = closing.changed() => return,
                }
            }
        })
    }
}

/// Waits until the node's session ends or the node reports that it cannot serve calls. That is the only sign of a node
/// that was cut off.
async fn attend(calls: Weak<NodeCalls>, node: NodeId, mut command: Running, close: CancellationToken) {
    tokio::select! {
        // Dropping the command makes the node close the connection.
        () = close.cancelled() => {}
        () = command.ended() => if let Some(calls) = calls.upgrade() {
            calls.forget(node, command.id());
        },
    }
}

/// Removes a node's connection when it is dropped: at the end of its stream, or of the only call on it.
pub(crate) struct Closed {
    calls: Weak<NodeCalls>,
    node: NodeId,
    id: String,
}

impl Drop for Closed {
    fn drop(&mut self) {
        if let Some(calls) = self.calls.upgrade() {
            calls.forget(self.node, &self.id);
        }
    }
}

/// Returns a channel over one existing connection.
pub(crate) fn channel(connection: DuplexStream) -> Channel {
    let connection = Arc::new(Mutex::new(Some(connection)));
    let connect = service_fn(move |_| {
        let once = connection.lock().unwrap_or_else(PoisonError::into_inner).take();
        std::future::ready(
            once.map(TokioIo::new).ok_or_else(|| std::io::Error::other("the node disconnected")),
        )
    });
    Endpoint::from_static("http://node").connect_with_connector_lazy(connect)
}

/// Returns a client that accepts the largest response that a node sends. The default of tonic is 4 MiB.
pub(crate) fn client(channel: Channel) -> NodeApiClient<Channel> {
    NodeApiClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

/// Implements the service `NodeApi` by forwarding each call to the node in its metadata.
#[derive(Clone)]
pub(crate) struct NodeProxy(pub(crate) Arc<Shared>);

impl NamedService for NodeProxy {
    const NAME: &'static str = "swarm.v1.NodeApi";
}

impl Service<http::Request<Body>> for NodeProxy {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<http::Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let shared = Arc::clone(&self.0);
        Box::pin(async move { Ok(pass_on(&shared, request).await.unwrap_or_else(Status::into_http)) })
    }
}

async fn pass_on(shared: &Arc<Shared>, request: http::Request<Body>) -> Result<http::Response<Body>, Status> {
    let node = request.headers().get(NODE_METADATA).map(HeaderValue::to_str);
    let node: NodeId = match node {
        Some(Ok(node)) => {
            node.parse().map_err(|_| Status::invalid_argument(format!("{NODE_METADATA}: malformed")))?
        }
        Some(Err(_)) | None => return Err(Status::invalid_argument(format!("{NODE_METADATA}: missing"))),
    };
    let (channel, _) = shared.channel_to(node, true).await?;
    let mut request = task_access::record(shared, request).await?;
    // The identity of this connection's client does not apply to the next connection.
    request.extensions_mut().clear();
    let name =
        shared.state.view().node(&node).map_or_else(String::new, |node| node.display_name().to_owned());
    let gone = move || {
        Status::unavailable(format!(
            "node {name} disconnected: it is down or unreachable, or its daemon has restarted"
        ))
    };
    match channel.oneshot(request).await {
        Ok(response) => Ok(streamed::or_else(response, std::future::pending(), gone)),
        Err(e) => Err(Status::unavailable(format!("{}: {e}", gone().message()))),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use http_body_util::StreamBody;
    use hyper::body::{Frame, Incoming};
    use hyper_util::rt::TokioExecutor;
    use prost::Message;

    use super::*;

    #[tokio::test]
    async fn a_response_of_5_mib_is_accepted() {
        let volume = v1::OwnVolume { name: "v".repeat(1 << 10), ..v1::OwnVolume::default() };
        let message = v1::ListOwnVolumesResponse { volumes: vec![volume; 5 << 10], ..Default::default() }
            .encode_to_vec();
        assert!(message.len() > 5 << 20);
        // gRPC: a flag for compression, the length, the message.
        let length = u32::try_from(message.len()).unwrap().to_be_bytes();
        let body = Bytes::from([&[0][..], &length[..], &message[..]].concat());
        let node = hyper::service::service_fn(move |_: http::Request<Incoming>| {
            let mut trailers = http::HeaderMap::new();
            trailers.insert("grpc-status", HeaderValue::from_static("0"));
            let frames = [Frame::data(body.clone()), Frame::trailers(trailers)].map(Ok::<_, Infallible>);
            let response = http::Response::new(StreamBody::new(futures::stream::iter(frames)));
            std::future::ready(Ok::<_, Infallible>(response))
        });
        let (ours, theirs) = tokio::io::duplex(byte_stream::WINDOW);
        let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        let mut client = client(channel(ours));
        let response = tokio::select! {
            response = client.list_own_volumes(v1::ListOwnVolumesRequest::default()) => response,
            served = server.serve_connection(TokioIo::new(theirs), node) => panic!("the connection ended: {served:?}"),
        };
        assert_eq!(response.unwrap().into_inner().volumes.len(), 5 << 10);
    }
}
