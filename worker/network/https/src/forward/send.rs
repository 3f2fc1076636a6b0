//! Sends a request to the first of several tasks that accepts it.

use std::io;
use std::net::SocketAddr;

use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use swarm_sys::error::chain;
use tracing::debug;

use super::Choice;
use crate::body::{self, Body, Broken, TooSlow};
use crate::connection::{Connections, Sender};
use crate::head::Refusal;
use crate::outlier::Candidates;

const NO_ANSWER: Refusal = Refusal(StatusCode::BAD_GATEWAY, "the task did not respond");
const NO_TASK: Refusal =
    Refusal(StatusCode::BAD_GATEWAY, "no task accepts connections on the port of this address");
const NO_TLS: Refusal =
    Refusal(StatusCode::BAD_GATEWAY, "the task does not support TLS, or its certificate was rejected");

/// A request that has failed on a connection to a task.
struct Unanswered {
    error: hyper::Error,
    /// Body of the request, if the connection was closed before anything was sent.
    unsent: Option<Body>,
}

/// Sends a request to the first task that accepts it. `head`: called for each attempt. `body`: none if the request may be
/// repeated.
pub(super) async fn send(
    connections: &Connections,
    mut tasks: Candidates,
    choice: Choice,
    head: impl Fn() -> Result<Request<()>, Refusal>,
    mut body: Option<Body>,
) -> Result<(SocketAddr, Response<Incoming>), Refusal> {
    let is_repeatable = body.is_none();
    let (mut failure, mut unreached) = (None, NO_TASK);
    let mut choice = Some(choice);
    let mut may_reuse = true;
    while let Some(&first) = tasks.left.front() {
        let head = head()?;
        let idle = if may_reuse { connections.idle(first, is_repeatable) } else { None };
        let is_reused = idle.is_some();
        may_reuse = !is_reused;
        let (task, sender) = match idle {
            Some(idle) => (first, idle),
            None => {
                // In a box, so that requests on idle connections need no memory for it.
                let Some((task, stream)) = Box::pin(connections.outliers.connect(&mut tasks)).await else {
                    break;
                };
                match Box::pin(connections.open(stream)).await {
                    Ok(sender) => (task, sender),
                    Err(e) => {
                        debug!(task.addr = %task, error = %e, "handshake with the task failed");
                        if e.kind() == io::ErrorKind::InvalidData {
                            unreached = NO_TLS;
                        }
                        continue;
                    }
                }
            }
        };
        drop(choice.take());
        let sent = tokio::select! {
            biased;
            sent = send_on(connections, sender, task, head, body.take()) => sent,
            () = connections.outliers.until_avoided(task, &mut tasks), if is_repeatable => continue,
        };
        match sent {
            Ok(response) => return Ok((task, response)),
            Err(Unanswered { error, unsent }) if is_reused && (is_repeatable || unsent.is_some()) => {
                debug!(task.addr = %task, error = chain(&error), "idle connection was closed");
                body = unsent;
            }
            // Once only: the request itself may be the reason.
            Err(Unanswered { error, .. }) if is_repeatable && failure.is_none() => {
                debug!(task.addr = %task, error = chain(&error), "task did not respond");
                failure = Some(reason(&error));
            }
            Err(Unanswered { error, .. }) => return Err(reason(&error)),
        }
    }
    Err(failure.unwrap_or(unreached))
}

async fn send_on(
    connections: &Connections,
    mut sender: Sender,
    to: SocketAddr,
    head: Request<()>,
    body: Option<Body>,
) -> Result<Response<Incoming>, Unanswered> {
    let request = head.map(|()| body.unwrap_or_else(body::empty));
    let response = sender.try_send_request(request).await.map_err(|mut e| {
        let unsent = e.take_message().map(Request::into_body);
        Unanswered { error: e.into_error(), unsent }
    })?;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        connections.keep(to, sender);
    }
    Ok(response)
}

/// Sends a request by HTTP/2 to the first task that accepts it.
pub(super) async fn send_grpc(
    connections: &Connections,
    mut tasks: Candidates,
    choice: Choice,
    head: Request<()>,
    body: Body,
) -> Result<(SocketAddr, Response<Incoming>), Refusal> {
    let mut request = head.map(|()| body);
    let mut choice = Some(choice);
    while let Some(&first) = tasks.left.front() {
        let (task, mut sender) = if let Some(open) = connections.shared(first) {
            tasks.left.pop_front();
            (first, open)
        } else {
            let Some((task, stream)) = Box::pin(connections.outliers.connect(&mut tasks)).await else {
                break;
            };
            let Ok(sender) = connections.open_shared(task, stream).await else { continue };
            (task, sender)
        };
        drop(choice.take());
        match sender.try_send_request(request).await {
            Ok(response) => return Ok((task, response)),
            Err(mut e) => match e.take_message() {
                // The connection was closed before the request was sent.
                Some(unsent) => request = unsent,
                None => return Err(reason(e.error())),
            },
        }
    }
    Err(NO_TASK)
}

/// Returns the refusal for a request that has failed on its way to a task: the client may be the reason.
fn reason(error: &(dyn std::error::Error + 'static)) -> Refusal {
    match error.source() {
        _ if error.is::<TooSlow>() => {
            Refusal(StatusCode::REQUEST_TIMEOUT, "the request is arriving too slowly")
        }
        _ if error.is::<Broken>() => Refusal(StatusCode::BAD_REQUEST, "the body is malformed or incomplete"),
        _ if error.downcast_ref().is_some_and(hyper::Error::is_parse_too_large) => {
            Refusal(StatusCode::BAD_GATEWAY, "the task's response headers are too many or too long")
        }
        Some(source) => reason(source),
        None => NO_ANSWER,
    }
}
