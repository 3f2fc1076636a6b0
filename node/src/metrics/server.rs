//! The HTTP server of the metrics. Clients of other machines need a token.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use http::header::{AUTHORIZATION, CONTENT_TYPE, WWW_AUTHENTICATE};
use http::request::Parts;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use ring::digest::{SHA256, digest};
use swarm_types::text::file::decode;
use tokio::net::{TcpListener, TcpStream};

use super::{Metrics, targets};
use crate::connection_limit::ConnectionLimit;

/// Most connections. Prometheus needs one.
const MOST_CONNECTIONS: usize = 32;
/// Time limit for the headers of a request.
const HEADERS: Duration = Duration::from_secs(10);
/// Time limit for an answer.
const ANSWER: Duration = Duration::from_secs(10);
/// Pause before the address is tried again, as another program uses it, or it does not exist yet.
const RETRY: Duration = Duration::from_secs(5);
/// Media type of the text format.
const TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

type Answer = Response<String>;

/// Serves the metrics until the daemon stops. Containers do not depend on it: an error never ends the daemon.
pub(crate) async fn serve(metrics: Metrics) {
    let listener = bind(metrics.settings.addr).await;
    let metrics = Arc::new(metrics);
    let mut connections = ConnectionLimit::new(MOST_CONNECTIONS);
    loop {
        tokio::select! {
            Some(_) = connections.next() => {}
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => connections.push(connection(stream, Arc::clone(&metrics))),
                Err(e) => {
                    tracing::warn!(error = %e, "cannot accept metrics connection, will retry");
                    tokio::time::sleep(RETRY).await;
                }
            },
        }
    }
}

async fn bind(addr: SocketAddr) -> TcpListener {
    let mut is_reported = false;
    loop {
        match TcpListener::bind(addr).await {
            Ok(listener) => {
                tracing::info!(metrics.addr = %addr, "serving metrics");
                return listener;
            }
            Err(e) if !is_reported => {
                is_reported = true;
                tracing::warn!(metrics.addr = %addr, error = %e, "cannot serve metrics yet, will retry");
            }
            Err(_) => {}
        }
        tokio::time::sleep(RETRY).await;
    }
}

async fn connection(stream: TcpStream, metrics: Arc<Metrics>) {
    let service = service_fn(|request: Request<Incoming>| {
        let metrics = Arc::clone(&metrics);
        async move { Ok::<_, Infallible>(answer(&request.into_parts().0, &metrics).await) }
    });
    let served = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADERS)
        .serve_connection(TokioIo::new(stream), service);
    if let Err(e) = served.await {
        tracing::debug!(error = %e, "metrics connection failed");
    }
}

async fn answer(request: &Parts, metrics: &Metrics) -> Answer {
    if let Some(refusal) = refusal(&request.headers, metrics.settings.token_file.as_ref()).await {
        return refusal;
    }
    if ![Method::GET, Method::HEAD].contains(&request.method) {
        return plain(StatusCode::METHOD_NOT_ALLOWED, "only GET\n");
    }
    match request.uri.path() {
        "/metrics" => match tokio::time::timeout(ANSWER, metrics.page()).await {
            Ok(Ok(page)) => plain(StatusCode::OK, page),
            Ok(Err(e)) => {
                tracing::warn!(error = %e, "cannot read metrics");
                plain(StatusCode::INTERNAL_SERVER_ERROR, format!("read the metrics: {e}\n"))
            }
            Err(_) => plain(StatusCode::SERVICE_UNAVAILABLE, "the node is busy: try again later\n"),
        },
        "/metrics/targets" => match metrics.node.metrics_targets().await {
            Some(all) => {
                let mut answer = plain(StatusCode::OK, targets::list(&all).to_string());
                answer.headers_mut().insert(CONTENT_TYPE, http::HeaderValue::from_static("application/json"));
                answer
            }
            None => {
                plain(StatusCode::NOT_FOUND, "this node is not a manager: only managers can list nodes\n")
            }
        },
        _ => plain(StatusCode::NOT_FOUND, "not found: use /metrics or, on managers, /metrics/targets\n"),
    }
}

fn plain(status: StatusCode, text: impl Into<String>) -> Answer {
    let mut answer = Response::new(text.into());
    *answer.status_mut() = status;
    answer.headers_mut().insert(CONTENT_TYPE, http::HeaderValue::from_static(TEXT));
    answer
}

/// Checks the token of a request, and returns the answer if it is refused. The file is read each time, so that a new token
/// needs no restart.
async fn refusal(headers: &HeaderMap, token_file: Option<&PathBuf>) -> Option<Answer> {
    let file = token_file?;
    let Some(token) = read_token(file).await else {
        return Some(plain(StatusCode::SERVICE_UNAVAILABLE, "the token of this node cannot be read\n"));
    };
    let sent = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()).map(str::trim);
    // Some versions of Prometheus leave out the kind when they request the targets.
    let sent = sent.map(|value| match value.split_once(' ') {
        Some((kind, token)) if kind.eq_ignore_ascii_case("bearer") => token.trim(),
        _ => value,
    });
    // Digests are compared, so that the time does not depend on how much of the token is right.
    let is_same =
        |sent: &str| digest(&SHA256, sent.as_bytes()).as_ref() == digest(&SHA256, token.as_bytes()).as_ref();
    if sent.is_some_and(is_same) {
        return None;
    }
    let mut refusal = plain(
        StatusCode::UNAUTHORIZED,
        "send the token from --metrics-token-file: Authorization: Bearer TOKEN\n",
    );
    refusal.headers_mut().insert(WWW_AUTHENTICATE, http::HeaderValue::from_static("Bearer"));
    Some(refusal)
}

/// Returns the first line of the file; `None` if it has none.
async fn read_token(file: &Path) -> Option<String> {
    let read = tokio::fs::read(file).await;
    let text = match read.and_then(|bytes| decode(&bytes).map_err(std::io::Error::other)) {
        Ok(text) => text,
        Err(e) => {
            tracing::warn!(file = %file.display(), error = %e, "metrics request rejected: cannot read the token file");
            return None;
        }
    };
    let token = text.lines().map(str::trim).find(|line| !line.is_empty());
    if token.is_none() {
        tracing::warn!(file = %file.display(), "metrics request rejected: the token file is empty");
    }
    token.map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn status(file: Option<&PathBuf>, sent: Option<&str>) -> u16 {
        let mut headers = HeaderMap::new();
        if let Some(sent) = sent {
            headers.insert(AUTHORIZATION, sent.parse().unwrap());
        }
        refusal(&headers, file).await.map_or(200, |refusal| refusal.status().as_u16())
    }

    #[tokio::test]
    async fn a_token_is_checked_as_people_save_it() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("token");
        assert_eq!(status(None, None).await, 200);
        assert_eq!(status(Some(&file), Some("Bearer ")).await, 503, "no file");
        std::fs::write(&file, "\r\n \r\n").unwrap();
        assert_eq!(status(Some(&file), Some("Bearer ")).await, 503, "an empty token protects nothing");
        for saved in ["s3cret", "s3cret\n", "\u{feff}s3cret\r\n", "\n s3cret \n\n"] {
            std::fs::write(&file, saved).unwrap();
            assert_eq!(status(Some(&file), Some("Bearer s3cret")).await, 200, "{saved:?}");
            assert_eq!(status(Some(&file), Some("bearer s3cret ")).await, 200, "{saved:?}");
            assert_eq!(status(Some(&file), Some("s3cret")).await, 200, "{saved:?}");
            for wrong in
                [None, Some("Basic s3cret"), Some("Bearer s3cre"), Some("Bearer s3cret2"), Some("Bearer")]
            {
                assert_eq!(status(Some(&file), wrong).await, 401, "{saved:?} {wrong:?}");
            }
        }
    }
}
