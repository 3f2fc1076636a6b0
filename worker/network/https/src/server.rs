//! Connections of clients: accepts them on the ports of HTTP and HTTPS, with limits for slow and large requests.

use std::convert::Infallible;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use http::header::{CONNECTION, HeaderValue};
use http::{Request, Response, Version};
use hyper::body::{Body as _, Incoming};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use swarm_types::domain::trusted_proxy::{self, Sends};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, Sleep, sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::debug;

use crate::access_log::{AccessLog, Visit};
use crate::body::Body;
use crate::early_response::{self, Upload};
use crate::forward::Forwarder;
use crate::idle::{ClientStream, HeadTimer, Transport};
use crate::origin::Peer;
use crate::{head, proxy_protocol, socket};

/// Time limit for the TLS handshake.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// Most headers of a request.
const MOST_HEADERS: usize = 100;
/// Most requests at a time on one HTTP/2 connection.
const STREAMS: u32 = 250;
/// Interval of HTTP/2 pings, which find clients that are gone.
const PING: Duration = Duration::from_secs(30);
/// Time for the next request of an idle HTTP/1.1 connection when the process is to end. A connection that is closed at once may
/// lose a request that is on its way.
const LINGER: Duration = Duration::from_secs(5);
/// A connection whose requests follow each other within this time keeps the buffers of hyper for as long.
const BUSY: Duration = Duration::from_millis(100);
/// Pause if a connection cannot be accepted, usually because there are no free file descriptors.
const PAUSE: Duration = Duration::from_millis(50);

/// Time limits of a connection by HTTP/1.1.
#[derive(Debug, Clone, Copy)]
struct Limits {
    /// Time until the head of the first request has arrived.
    first: Duration,
    /// Time from a response until the head of the next request has arrived.
    next: Duration,
}

impl Limits {
    /// Idle connections stay open as long as with Traefik.
    const OF_CLIENT: Limits = Limits { first: Duration::from_secs(30), next: Duration::from_secs(180) };
    /// A balancer must close idle connections first, or it answers 502 to a request that it has just sent on one. Google's keeps
    /// them for 600 seconds.
    const OF_BALANCER: Limits = Limits { first: Duration::from_secs(620), next: Duration::from_secs(620) };
}

/// Serves clients. Clones share everything.
#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) forwarder: Arc<Forwarder>,
    pub(crate) log: Arc<AccessLog>,
    pub(crate) tls: TlsAcceptor,
    /// Connections under way.
    pub(crate) clients: TaskTracker,
    /// Cancelled when the process is to end: each connection completes its request.
    pub(crate) stop: CancellationToken,
}

/// Port on which a client has connected.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Scheme {
    Http,
    Https,
}

impl Server {
    /// Accepts connections until `stop`, and then those that were already waiting.
    pub(crate) async fn listen(self, listener: TcpListener, scheme: Scheme, stop: CancellationToken) {
        loop {
            let accepted = tokio::select! {
                biased;
                accepted = listener.accept() => accepted,
                () = stop.cancelled() => return,
            };
            match accepted {
                Ok((stream, client)) => {
                    let this = self.clone();
                    self.clients.spawn(async move { this.serve(stream, client, scheme).await });
                }
                Err(e) => {
                    debug!(error = %e, "connection cannot be accepted");
                    sleep(PAUSE).await;
                }
            }
        }
    }

    async fn serve(self, mut stream: TcpStream, client: SocketAddr, scheme: Scheme) {
        // Fails only if the client has gone.
        let _set = socket::configure(&stream);
        let mut limits = Limits::OF_CLIENT;
        let mut client = Peer { addr: client.ip().to_canonical(), is_guessed: false };
        let sends =
            trusted_proxy::find(self.forwarder.routes().trusted_proxies(), client.addr).map(|by| by.sends);
        if sends == Some(Some(Sends::ForwardedFor)) {
            limits = Limits::OF_BALANCER;
        } else if let Some(sends) = sends {
            match timeout(HANDSHAKE, proxy_protocol::client(&mut stream, sends.is_some())).await {
                Ok(Ok(Some(addr))) => client = Peer { addr, is_guessed: sends.is_none() },
                Ok(Ok(None)) => limits = Limits::OF_BALANCER,
                Ok(Err(_)) | Err(_) => return,
            }
        }
        match scheme {
            Scheme::Http => Box::pin(self.serve_http1(stream, client, scheme, limits)).await,
            Scheme::Https => {
                let accepted = timeout(HANDSHAKE, Box::pin(self.tls.accept(stream))).await;
                let Ok(Ok(stream)) = accepted else { return };
                // What stands in boxes here is no part of the task of an idle connection.
                let stream = Box::new(stream);
                let protocol = stream.get_ref().1.alpn_protocol();
                // The authority has seen the certificate.
                let is_challenge = protocol == Some(crate::tls_challenge::PROTOCOL);
                if protocol == Some(&b"h2"[..]) {
                    Box::pin(self.serve_http2(stream, client)).await;
                } else if !is_challenge {
                    Box::pin(self.serve_http1(stream, client, scheme, limits)).await;
                }
            }
        }
    }

    /// Answers a request, and records it.
    async fn answer(&self, request: Request<Incoming>, client: Peer, is_https: bool) -> Response<Body> {
        let mut visit = Visit::begin(&request);
        let (parts, body) = request.into_parts();
        let lingers = parts.version == Version::HTTP_2 && !head::is_grpc(&parts);
        let request = Request::from_parts(parts, Upload::new(body, lingers.then_some(&self.clients)));
        let response = self.forwarder.answer(request, client, is_https, &mut visit).await;
        self.log.follow(visit, response)
    }

    /// Serves a connection by HTTP/1.1. Before its requests and in pauses it has no buffers of hyper: browsers open connections
    /// ahead, and keep them for minutes.
    async fn serve_http1<T: Transport>(&self, transport: T, client: Peer, scheme: Scheme, limits: Limits) {
        let mut stream = ClientStream::new(transport);
        let mut deadline = pin!(sleep(limits.first));
        let mut stopped = pin!(async {
            self.stop.cancelled().await;
            sleep(LINGER).await;
        });
        loop {
            tokio::select! {
                biased;
                readable = stream.readable() => if readable.is_err() {
                    return;
                },
                () = &mut deadline => return,
                () = &mut stopped => break,
            }
            let served = self.until_idle(stream, client, scheme, limits, deadline.as_mut(), stopped.as_mut());
            let Some(idle) = Box::pin(served).await else { return };
            stream = idle;
        }
        // Fails only if the client has gone.
        let _closed = stream.shutdown().await;
    }

    /// Answers at least one request, and returns the connection when it is idle; none if it has ended. `deadline`: for the
    /// head of the next request. After `stopped`, the connection ends as soon as it has completed its request.
    async fn until_idle<T: Transport>(
        &self,
        stream: ClientStream<T>,
        client: Peer,
        scheme: Scheme,
        limits: Limits,
        mut deadline: Pin<&mut Sleep>,
        mut stopped: Pin<&mut impl Future<Output = ()>>,
    ) -> Option<ClientStream<T>> {
        let shared = Arc::clone(&stream.progress);
        let progress = &*shared;
        let answer = service_fn(move |request: Request<Incoming>| {
            progress.begin_request(!request.body().is_end_stream());
            async move { Ok::<Response<Body>, Infallible>(self.answer_http1(request, client, scheme).await) }
        });
        let mut settings = http1::Builder::new();
        settings.timer(HeadTimer(Arc::clone(&shared))).header_read_timeout(limits.next);
        settings.max_headers(MOST_HEADERS).max_buf_size(head::LONGEST);
        let mut connection = settings.serve_connection(TokioIo::new(stream), answer).with_upgrades();
        let (mut is_used, mut is_finishing, mut is_complete) = (false, false, false);
        let is_busy = progress.idle_since().is_some_and(|since| since.elapsed() < BUSY);
        let mut pause = pin!(sleep(BUSY));
        let is_idle = poll_fn(|context| {
            if !is_finishing && stopped.as_mut().poll(context).is_ready() {
                is_finishing = true;
                Pin::new(&mut connection).graceful_shutdown();
            }
            if let Poll::Ready(served) = Pin::new(&mut connection).poll(context) {
                is_complete = served.is_ok();
                if let Err(e) = served {
                    debug!(error = %e, "client connection ended with an error");
                }
                return Poll::Ready(false);
            }
            if !progress.awaits_head() {
                return Poll::Pending;
            }
            if progress.take_request() {
                is_used = true;
                let now = Instant::now();
                progress.set_idle_since(now);
                deadline.as_mut().reset(now + limits.next);
                pause.as_mut().reset(now + BUSY);
            }
            let may_return = is_used && !is_finishing && progress.is_flushed();
            if may_return && (!is_busy || pause.as_mut().poll(context).is_ready()) {
                return Poll::Ready(true);
            }
            deadline.as_mut().poll(context).map(|()| false)
        })
        .await;
        let (stream, unread) = connection.into_parts().map(|parts| (parts.io, parts.read_buf))?;
        let mut stream = stream.into_inner();
        if !is_idle {
            if is_complete && progress.may_be_uploading() {
                early_response::linger(stream).await;
            }
            return None;
        }
        stream.put_back(&unread);
        Some(stream)
    }

    async fn answer_http1(
        &self,
        mut request: Request<Incoming>,
        client: Peer,
        scheme: Scheme,
    ) -> Response<Body> {
        let own_answer = match scheme {
            Scheme::Http if self.forwarder.is_ping(&request) => Some("OK".to_owned()),
            Scheme::Http if crate::challenge::token(request.uri().path()).is_some() => {
                let (parts, body) = request.into_parts();
                let head = Request::from_parts(parts, ());
                let answer = Box::pin(self.forwarder.answer_challenge(&head, client.addr)).await;
                request = head.map(|()| body);
                answer
            }
            Scheme::Http | Scheme::Https => None,
        };
        let mut response = match (own_answer, scheme) {
            (Some(answer), _) => Response::new(crate::body::text(answer)),
            (None, Scheme::Http) if !self.forwarder.is_decrypted(&request, client.addr) => {
                self.forwarder.redirect(&request)
            }
            (None, scheme) => self.answer(request, client, matches!(scheme, Scheme::Https)).await,
        };
        if self.stop.is_cancelled() {
            // The client opens another one for its next request.
            response.headers_mut().entry(CONNECTION).or_insert(HeaderValue::from_static("close"));
        }
        response
    }

    async fn serve_http2<S>(&self, stream: S, client: Peer)
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        // Requests of one connection are separate tasks of the runtime, and may outlive this function.
        let server = self.clone();
        let answer = service_fn(move |request: Request<Incoming>| {
            let server = server.clone();
            async move { Ok::<Response<Body>, Infallible>(server.answer(request, client, true).await) }
        });
        let mut settings = http2::Builder::new(TokioExecutor::new());
        settings.timer(TokioTimer::new()).keep_alive_interval(PING).keep_alive_timeout(PING);
        settings
            .max_concurrent_streams(STREAMS)
            .max_header_list_size(u32::try_from(head::LONGEST).unwrap_or(u32::MAX));
        let connection = settings.serve_connection(TokioIo::new(stream), answer);
        // HTTP/2 names the requests that clients have to send again.
        self.until_served(connection, http2::Connection::graceful_shutdown).await;
    }

    /// Waits until a connection ends. When the process is to end, the connection is closed as soon as it has completed its
    /// requests.
    async fn until_served<C, E>(&self, connection: C, finish: fn(Pin<&mut C>))
    where
        C: Future<Output = Result<(), E>>,
        E: std::error::Error,
    {
        let mut connection = pin!(connection);
        let mut stop = pin!(self.stop.cancelled());
        let mut is_finishing = false;
        let served = poll_fn(|context| {
            if !is_finishing && stop.as_mut().poll(context).is_ready() {
                is_finishing = true;
                finish(connection.as_mut());
            }
            connection.as_mut().poll(context)
        });
        if let Err(e) = served.await {
            debug!(error = %e, "client connection ended with an error");
        }
    }
}

#[cfg(test)]
mod tests;
