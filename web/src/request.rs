//! HTTP: checks where a request comes from, and answers with a static file, a login or a WebSocket. No data of the cluster is sent by HTTP.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use http::header::{self, HeaderMap, HeaderValue};
use http::{Method, Request, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;

use crate::limit::Slot;
use crate::team::{self, Visitor};
use crate::{Audience, Server, assets, session};

pub(crate) type Response = http::Response<Full<Bytes>>;
/// A WebSocket that begins, with its slot among the unverified requests of its address.
type Upgrade = (OnUpgrade, Visitor, Option<Slot>);

const HEADERS_WITHIN: Duration = Duration::from_secs(30);

/// Headers of every response. The terminal creates its own style sheets; styles can load nothing from elsewhere.
const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; font-src 'self'; img-src 'self'; \
         connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
    ),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "no-referrer"),
    ("x-content-type-options", "nosniff"),
    // Another version or program may have this port next.
    ("cache-control", "no-store"),
];

/// Serves one connection. `peer`: its other end, if it is of a team.
pub(crate) async fn serve(
    server: Arc<Server>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    peer: Option<IpAddr>,
) {
    let upgrade = Mutex::new(None);
    let service = service_fn(|request| async {
        let mut response = answer(&server, request, peer, &upgrade).await;
        for (name, value) in HEADERS {
            response.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        Ok::<_, Infallible>(response)
    });
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEADERS_WITHIN);
    // An error only concerns this client, which has gone or does not speak HTTP.
    builder.serve_connection(TokioIo::new(stream), service).with_upgrades().await.ok();
    let upgrade = upgrade.into_inner().unwrap_or_else(PoisonError::into_inner);
    if let Some((upgrade, visitor, unverified)) = upgrade
        && let Ok(connection) = upgrade.await
    {
        session::run(server, TokioIo::new(connection), visitor, unverified).await;
    }
}

async fn answer(
    server: &Server,
    mut request: Request<Incoming>,
    peer: Option<IpAddr>,
    upgrade: &Mutex<Option<Upgrade>>,
) -> Response {
    let is_socket = request.uri().path() == "/socket";
    let only_reads = [Method::GET, Method::HEAD].contains(request.method());
    let team = match &server.audience {
        Audience::Local { .. } => None,
        Audience::Team(team) => Some(team),
    };
    let visitor =
        team.map_or_else(|| Visitor::of(request.headers()), |team| team.visitor(request.headers(), peer));
    let checked = match team {
        None => check_source(request.headers(), is_socket),
        Some(_) => team::check_source(request.headers(), &visitor, is_socket || !only_reads),
    };
    if let Err(reason) = checked {
        return refuse(StatusCode::FORBIDDEN, reason);
    }
    if let Some(team) = team.filter(|_| request.uri().path().starts_with(team::PATHS)) {
        return team.answer(request, &visitor).await;
    }
    if !only_reads {
        return refuse(StatusCode::METHOD_NOT_ALLOWED, "Only GET and HEAD are allowed.");
    }
    if !is_socket {
        return match assets::find(request.uri().path(), server.directory.as_deref()).await {
            Some((kind, content)) => respond(StatusCode::OK, kind, content),
            None => refuse(StatusCode::NOT_FOUND, "No such file."),
        };
    }
    let unverified = match team.map(|team| team.begin(&visitor)) {
        Some(None) => return team::too_many(),
        slot => slot.flatten(),
    };
    let Some(key) = request.headers().get(header::SEC_WEBSOCKET_KEY) else {
        return refuse(StatusCode::BAD_REQUEST, "This is not a WebSocket request.");
    };
    let response = http::Response::builder()
        .status(StatusCode::SWITCHING_PROTOCOLS)
        .header(header::CONNECTION, "upgrade")
        .header(header::UPGRADE, "websocket")
        .header(header::SEC_WEBSOCKET_ACCEPT, derive_accept_key(key.as_bytes()));
    *upgrade.lock().unwrap_or_else(PoisonError::into_inner) =
        Some((hyper::upgrade::on(&mut request), visitor, unverified));
    response.body(Full::default()).expect("valid headers")
}

/// Refuses other sites: by `Host` those whose DNS name resolves to loopback, and by `Origin` all others. The port in `Host` is not
/// checked, because an SSH tunnel may have another one.
fn check_source(headers: &HeaderMap, needs_origin: bool) -> Result<(), &'static str> {
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let name = swarm_types::web::without_port(host);
    if !["127.0.0.1", "localhost", "[::1]"].iter().any(|known| name.eq_ignore_ascii_case(known)) {
        return Err("Open this page at 127.0.0.1 or localhost. From another machine, use an SSH tunnel.");
    }
    match headers.get(header::ORIGIN) {
        Some(origin) if *origin == format!("http://{host}") => Ok(()),
        None if !needs_origin => Ok(()),
        _ => Err("Requests from other origins are not allowed."),
    }
}

pub(crate) fn respond(status: StatusCode, kind: &'static str, content: Bytes) -> Response {
    let response = http::Response::builder().status(status).header(header::CONTENT_TYPE, kind);
    response.body(Full::new(content)).expect("valid headers")
}

pub(crate) fn refuse(status: StatusCode, reason: &str) -> Response {
    respond(status, "text/plain; charset=utf-8", format!("{reason}\n").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_names_and_their_own_origin_are_accepted() {
        // Host, origin, and whether a file and a socket are served.
        for (host, origin, expected) in [
            ("127.0.0.1:7000", "http://127.0.0.1:7000", [true, true]),
            ("localhost:9000", "http://localhost:9000", [true, true]),
            ("[::1]:7000", "http://[::1]:7000", [true, true]),
            ("[::1]", "http://[::1]", [true, true]),
            ("LOCALHOST:7000", "", [true, false]),
            ("127.0.0.1:7000", "http://127.0.0.1:8080", [false, false]),
            ("127.0.0.1:7000", "https://127.0.0.1:7000", [false, false]),
            ("127.0.0.1:7000", "null", [false, false]),
            ("rebound.example:7000", "http://rebound.example:7000", [false, false]),
            ("localhost.example:7000", "", [false, false]),
            ("localhost:7000@example", "", [false, false]),
            ("", "", [false, false]),
        ] {
            let given = [(header::HOST, host), (header::ORIGIN, origin)]
                .into_iter()
                .filter(|(_, value)| !value.is_empty());
            let headers: HeaderMap =
                given.map(|(name, value)| (name, HeaderValue::from_static(value))).collect();
            assert_eq!(
                [false, true].map(|is_socket| check_source(&headers, is_socket).is_ok()),
                expected,
                "{host} {origin}"
            );
        }
    }
}
