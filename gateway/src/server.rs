//! HTTP server on the socket, with one task for each connection.

use std::convert::Infallible;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use http::header::{HeaderValue, WARNING};
use http::{HeaderMap, Request, StatusCode};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixListener;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Reply, Session};
use crate::route;

/// Value of the header `Warning` for an answer from a manager's own state while the cluster has no leader (RFC 9111).
const STALE: &str = "110 swarmd \"Response is Stale: the cluster has no leader\"";

/// Pause after an error of `accept`, usually because of too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Time limit for a client to read the answer that upgrades its connection, and the time between two checks.
const UPGRADE_READ: Duration = Duration::from_secs(10);
const UPGRADE_CHECK: Duration = Duration::from_millis(1);

type After = Arc<Mutex<Option<Session>>>;

/// Answers clients on `listener` until `stop` is cancelled.
pub async fn serve(listener: UnixListener, daemon: Arc<Daemon>, stop: CancellationToken) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            Some(_) = connections.join_next() => {}
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => drop(connections.spawn(serve_connection(stream, Arc::clone(&daemon)))),
                Err(e) => {
                    tracing::warn!(error = %e, "cannot accept a connection on the Docker API socket");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
}

/// Answers the requests of one client until it disconnects.
pub async fn serve_connection<S>(stream: S, daemon: Arc<Daemon>)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    serve_local_connection(stream, daemon, Box::new(|| false)).await;
}

/// Function that returns true while a client has not read all that was sent to it.
pub type HasUnread = Box<dyn Fn() -> bool + Send + Sync>;

/// Answers the requests of one client of a Unix socket, for which the kernel reports what is still unread.
pub async fn serve_local_connection<S>(stream: S, daemon: Arc<Daemon>, has_unread: HasUnread)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let after = After::default();
    let service = service_fn(|request| {
        let (daemon, after) = (Arc::clone(&daemon), Arc::clone(&after));
        async move { Ok::<_, Infallible>(answer(request, daemon, &after).await) }
    });
    let connection = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        // No time limit, because clients keep idle connections open.
        .header_read_timeout(None)
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades();
    if let Err(e) = connection.await {
        tracing::debug!(error = %e, "connection on the Docker API socket failed");
    }
    let session = after.lock().unwrap_or_else(PoisonError::into_inner).take();
    if let Some(session) = session {
        until_read(has_unread).await;
        session.await;
    }
}

/// Waits until the client has read the headers of an upgrade. Docker's SDK for Python reads them through a buffer and the
/// output directly from the socket, so it loses output that is there already. Linux has no event for an empty queue.
async fn until_read(has_unread: HasUnread) {
    let limit = Instant::now() + UPGRADE_READ;
    while has_unread() && Instant::now() < limit {
        tokio::time::sleep(UPGRADE_CHECK).await;
    }
}

async fn answer(request: Request<Incoming>, daemon: Arc<Daemon>, after: &After) -> Reply {
    // Boxed, because otherwise each idle connection would reserve memory for the largest answer.
    let answered = Box::pin(answer_known(request, &daemon, after)).await;
    route::mark(match answered {
        Ok(reply) => reply,
        Err(problem) => reply::problem(&explain(problem, &daemon).await),
    })
}

async fn answer_known(request: Request<Incoming>, daemon: &Arc<Daemon>, after: &After) -> Outcome<Reply> {
    refuse_other_pages(request.headers())?;
    let call = Call::read(request)?;
    let again = call.again();
    let (reply, session) = match (complete(call, daemon).await, again) {
        (Err(problem), Some(again)) if problem.is_without_leader() => {
            let (mut reply, session) =
                route::answer(again, &Arc::new(daemon.stale())).await.map_err(|_| problem)?;
            reply.headers_mut().insert(WARNING, HeaderValue::from_static(STALE));
            (reply, session)
        }
        (answered, _) => answered?,
    };
    *after.lock().unwrap_or_else(PoisonError::into_inner) = session;
    Ok(reply)
}

/// Answers a request. A change goes on if the client disconnects meanwhile, as in Docker, so that an interrupted
/// `docker restart` does not leave a stopped container.
async fn complete(call: Call, daemon: &Arc<Daemon>) -> Outcome<(Reply, Option<Session>)> {
    if !route::is_change(&call) {
        return route::answer(call, daemon).await;
    }
    let daemon = Arc::clone(daemon);
    // Nothing ends it before its answer.
    #[allow(clippy::disallowed_methods)]
    let answered = tokio::spawn(async move { route::answer(call, &daemon).await }).await;
    answered.unwrap_or_else(|e| {
        Err(Problem::new(StatusCode::INTERNAL_SERVER_ERROR, format!("respond to the request: {e}")))
    })
}

/// Replaces the error of a node that is not a manager by Docker's status code and message.
async fn explain(problem: Problem, daemon: &Daemon) -> Problem {
    if !problem.needs_manager {
        return problem;
    }
    match daemon.info().await {
        Ok(info) if !info.is_manager => Problem::no_manager(!info.node_id.is_empty()),
        Ok(_) | Err(_) => problem,
    }
}

/// Refuses requests that a browser sends for a web page of another host: they could reach the daemon through a proxy in front
/// of this socket. Portainer passes on the headers of its own pages.
fn refuse_other_pages(headers: &HeaderMap) -> Outcome<()> {
    let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let is_of_other_site =
        text("sec-fetch-site").is_some_and(|site| !["same-origin", "none"].contains(&site));
    let host = text("host").unwrap_or_default();
    let is_own = |origin: &str| origin.split_once("://").is_some_and(|(_, page)| page == host);
    match is_of_other_site || text("origin").is_some_and(|origin| !is_own(origin)) {
        true => {
            let text = "cross-origin requests are not allowed (Origin header)";
            Err(Problem::new(StatusCode::FORBIDDEN, text))
        }
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn output_waits_for_a_late_client_but_not_for_ever() {
        let late = Duration::from_secs(1);
        for (read_after, expected) in [(late, late), (UPGRADE_READ * 2, UPGRADE_READ)] {
            let began = Instant::now();
            until_read(Box::new(move || began.elapsed() < read_after)).await;
            let waited = began.elapsed();
            assert!(waited >= expected && waited < expected + UPGRADE_CHECK * 5, "{waited:?}");
        }
    }
}
