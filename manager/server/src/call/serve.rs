//! Serves the calls on one connection. The identity of its client is attached to each of them, for
//! [`crate::call::authorize`].

use std::convert::Infallible;
use std::time::Duration;

use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use swarm_proto::callers::Caller;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::body::Body;
use tower::ServiceBuilder;
use tower::util::BoxCloneSyncService;

use crate::call::access::calls_of;
use crate::call::peer::Peer;

/// A service that answers calls, with its type erased.
pub type Calls = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Infallible>;

/// A connection whose client has died silently is closed after these two times. The second one is long, because an
/// answer may wait behind an image on a slow network.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);
/// Most concurrent calls on one connection: an agent needs a handful, a forwarding manager many.
const MAX_STREAMS: u32 = 4096;
/// The same for clients that may only request a certificate.
const MAX_STREAMS_OF_STRANGERS: u32 = 4;
const WINDOW_BYTES: u32 = 1 << 20;

/// Serves the calls on `stream` with `calls`, until the client disconnects.
///
/// # Errors
/// If the connection breaks or the client does not use HTTP/2.
pub async fn serve_connection<S>(stream: S, peer: Peer, calls: Calls) -> Result<(), hyper::Error>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let streams = match peer.caller {
        Caller::Anyone | Caller::Expired => MAX_STREAMS_OF_STRANGERS,
        Caller::Worker | Caller::Manager | Caller::Admin | Caller::WebServer => MAX_STREAMS,
    };
    let with_peer = ServiceBuilder::new()
        .map_request(|request: http::Request<Incoming>| request.map(Body::new))
        .service(calls_of(peer, calls));
    hyper::server::conn::http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .max_concurrent_streams(streams)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES * 4)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(with_peer))
        .await
}

/// Erases the type of a service.
pub fn calls<S>(service: S) -> Calls
where
    S: tower::Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>
        + Clone
        + Send
        + Sync
        + 'static,
    S::Future: Send + 'static,
{
    BoxCloneSyncService::new(service)
}
