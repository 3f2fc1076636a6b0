//! `POST /grpc` and `POST /session`: connections that become HTTP/2, with the client as caller and as server.

use std::convert::Infallible;
use std::sync::Arc;

use http::header::{CONNECTION, HeaderValue, UPGRADE};
use http::{HeaderMap, Request, StatusCode};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::upgrade::Upgraded;
use hyper_util::rt::{TokioExecutor, TokioIo};
use proto::moby::buildkit::v1::control_server::ControlServer;
use proto::moby::buildkit::v1::frontend::llb_bridge_server::LlbBridgeServer;
use tonic::body::Body;
use tonic::{Code, Status};
use tower::ServiceExt;

use super::build::Builds;
use super::session::About;
use super::{Client, MESSAGE_MAX, proto};
use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Reply, Session};

/// Limit of calls at a time: building 30 targets takes more than 100.
const STREAMS_MAX: u32 = 250;
/// Flow control of HTTP/2, in bytes.
const STREAM_WINDOW: u32 = 1 << 20;

/// Accepts the change to HTTP/2 without encryption.
fn upgrade(headers: &HeaderMap) -> Outcome<Reply> {
    let protocol = headers.get(UPGRADE).map(HeaderValue::as_bytes).unwrap_or_default();
    if !protocol.eq_ignore_ascii_case(b"h2c") {
        return Err(Problem::invalid("this endpoint requires gRPC: send the header `Upgrade: h2c`"));
    }
    let mut reply = reply::empty(StatusCode::SWITCHING_PROTOCOLS);
    reply.headers_mut().insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    reply.headers_mut().insert(UPGRADE, HeaderValue::from_static("h2c"));
    Ok(reply)
}

/// Serves BuildKit's services to the client.
pub(crate) fn serve_grpc(daemon: &Arc<Daemon>, call: Call) -> Outcome<(Reply, Option<Session>)> {
    let (reply, daemon, upgraded) = (upgrade(&call.headers)?, Arc::clone(daemon), call.upgrade);
    let serve = async move {
        match upgraded.await {
            Ok(connection) => serve(connection, daemon).await,
            Err(e) => tracing::debug!(error = %e, "builder client disconnected early"),
        }
    };
    Ok((reply, Some(Box::pin(serve))))
}

async fn serve(connection: Upgraded, daemon: Arc<Daemon>) {
    let client = Arc::new(Client { daemon, builds: Builds::default() });
    let control = ControlServer::from_arc(Arc::clone(&client)).max_decoding_message_size(MESSAGE_MAX);
    let bridge = LlbBridgeServer::from_arc(client).max_decoding_message_size(MESSAGE_MAX);
    let service = service_fn(move |request: Request<Incoming>| {
        let (control, bridge) = (control.clone(), bridge.clone());
        async move {
            let request = request.map(Body::new);
            match request.uri().path().rsplit_once('/').map_or("", |(service, _)| service) {
                "/moby.buildkit.v1.Control" => control.oneshot(request).await,
                "/moby.buildkit.v1.frontend.LLBBridge" => bridge.oneshot(request).await,
                other => {
                    Ok::<_, Infallible>(Status::unimplemented(format!("no service {other}")).into_http())
                }
            }
        }
    });
    // No time limits: a step may be silent for hours, and clients send nothing meanwhile.
    let served = hyper::server::conn::http2::Builder::new(TokioExecutor::new())
        .max_concurrent_streams(STREAMS_MAX)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(STREAM_WINDOW * 4)
        .serve_connection(connection, service)
        .await;
    if let Err(e) = served {
        // Clients close a first connection at once, with which they only look for the endpoint.
        tracing::debug!(error = %e, "builder client connection closed");
    }
}

/// Opens a session, in which the client answers the calls of its builds.
pub(crate) fn open_session(daemon: &Arc<Daemon>, call: Call) -> Outcome<(Reply, Option<Session>)> {
    let (reply, about) = (upgrade(&call.headers)?, About::read(&call.headers));
    let (sessions, upgraded) = (Arc::clone(&daemon.build_sessions), call.upgrade);
    let serve = async move {
        let connection = match upgraded.await {
            Ok(connection) => TokioIo::new(connection),
            Err(e) => return tracing::debug!(error = %e, "a client disconnected before its session began"),
        };
        match sessions.open(about, connection).await {
            Ok(opened) => opened.closed().await,
            // A client whose build has ended at once may close the connection before the first frame.
            Err(e) if e.code() == Code::Unavailable => {
                tracing::debug!(error = e.message(), "a client disconnected before its session began");
            }
            Err(e) => tracing::warn!(error = e.message(), "cannot open build session"),
        }
    };
    Ok((reply, Some(Box::pin(serve))))
}
