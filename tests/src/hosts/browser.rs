//! Load by HTTPS from clients that behave like browsers: they keep connections of HTTP/2 and HTTP/1.1, and open new ones. A
//! request is sent again only if its connection was closed before.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::client::conn::{TrySendError, http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

use super::traffic::{DEADLINE, Source};
use super::{Inside, Traffic};

/// Clients of one site.
#[derive(Debug, Clone)]
pub struct Browsers {
    /// Name of the site.
    pub name: String,
    /// Certificates of the authorities that are trusted, PEM.
    pub roots_pem: String,
    /// Addresses of the site, used in turn.
    pub targets: Vec<SocketAddr>,
    /// Number of clients of each kind for each address.
    pub clients: usize,
    /// Pause between two requests of a client.
    pub pause: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// One connection of HTTP/2.
    Http2,
    /// One connection of HTTP/1.1.
    Http1,
    /// A connection for each request.
    New,
}

/// An open connection.
enum Sender {
    One(http1::SendRequest<Empty<Bytes>>),
    Two(http2::SendRequest<Empty<Bytes>>),
}

impl Browsers {
    /// Starts the clients in this network namespace.
    pub fn start(self, from: Inside) -> Traffic {
        Traffic::of(from, self.targets.clone(), |source| async move {
            let mut clients = JoinSet::new();
            let (one, two) = (self.connector(b"http/1.1"), self.connector(b"h2"));
            for _ in 0..self.clients {
                for &target in &self.targets {
                    for (kind, tls) in [(Kind::Http2, &two), (Kind::Http1, &one), (Kind::New, &one)] {
                        let client = Client { kind, target, tls: tls.clone(), name: self.name.clone() };
                        clients.spawn(client.run(source.clone(), self.pause));
                    }
                }
            }
            while clients.join_next().await.is_some() {}
        })
    }

    fn connector(&self, protocol: &[u8]) -> TlsConnector {
        let mut roots = RootCertStore::empty();
        for root in CertificateDer::pem_slice_iter(self.roots_pem.as_bytes()) {
            roots.add(root.unwrap()).unwrap();
        }
        let settings = ClientConfig::builder_with_provider(Arc::new(swarm_sys::tls::provider()));
        let settings = settings.with_safe_default_protocol_versions().unwrap();
        let mut settings = settings.with_root_certificates(roots).with_no_client_auth();
        settings.alpn_protocols = vec![protocol.to_vec()];
        TlsConnector::from(Arc::new(settings))
    }
}

struct Client {
    kind: Kind,
    target: SocketAddr,
    tls: TlsConnector,
    name: String,
}

impl Client {
    async fn run(self, source: Arc<Source>, pause: Duration) {
        let (mut open, mut sent) = (None, 0_u64);
        while source.goes_on() {
            sent += 1;
            // The proxy may repeat the first kind, but not the second one.
            let method = if sent.is_multiple_of(4) { Method::POST } else { Method::GET };
            let answer = timeout(DEADLINE, self.ask(&source, &mut open, &method)).await;
            let answer = answer.unwrap_or_else(|_| Err("no answer in time".into()));
            if answer.is_err() || self.kind == Kind::New {
                open = None;
            }
            source.tell(&format!("{method} ({:?})", self.kind), self.target, answer);
            sleep(pause).await;
        }
    }

    /// Sends a request, and returns the name of the server that has answered.
    async fn ask(
        &self,
        source: &Source,
        open: &mut Option<Sender>,
        method: &Method,
    ) -> Result<String, String> {
        loop {
            // Clients of HTTP/2 may send such a request again in any case (RFC 9113, section 6.8).
            let is_final = open.is_none() && self.kind != Kind::Http2;
            let sender = match open {
                Some(sender) => sender,
                None => open.insert(self.connect(source).await?),
            };
            match sender.send(self.request(method)).await {
                Ok(answer) => return server(answer).await,
                // The connection was closed before the request was sent.
                Err(e) if e.message().is_some() && !is_final => *open = None,
                Err(e) => return Err(format!("no answer: {:?}", e.error())),
            }
        }
    }

    // Each spawned task ends with its connection.
    #[allow(clippy::disallowed_methods)]
    async fn connect(&self, source: &Source) -> Result<Sender, String> {
        let stream = source.connect(self.target).await?;
        let name = ServerName::try_from(self.name.clone()).unwrap();
        let stream = self.tls.connect(name, stream).await.map_err(|e| format!("TLS handshake: {e}"))?;
        let (stream, failed) = (TokioIo::new(stream), |e: hyper::Error| format!("HTTP handshake: {e:?}"));
        // The errors of connections are returned with their requests.
        Ok(if self.kind == Kind::Http2 {
            let (sender, connection) =
                http2::handshake(TokioExecutor::new(), stream).await.map_err(failed)?;
            tokio::spawn(async move { drop(connection.await) });
            Sender::Two(sender)
        } else {
            let (sender, connection) = http1::handshake(stream).await.map_err(failed)?;
            tokio::spawn(async move { drop(connection.await) });
            Sender::One(sender)
        })
    }

    fn request(&self, method: &Method) -> Request<Empty<Bytes>> {
        let request = Request::builder().method(method);
        let request = match self.kind {
            Kind::Http2 => request.uri(format!("https://{}/", self.name)),
            Kind::Http1 | Kind::New => request.uri("/").header("host", &self.name),
        };
        request.body(Empty::new()).unwrap()
    }
}

impl Sender {
    async fn send(
        &mut self,
        request: Request<Empty<Bytes>>,
    ) -> Result<Response<Incoming>, Box<TrySendError<Request<Empty<Bytes>>>>> {
        match self {
            Sender::One(sender) => {
                // An error is returned by the next call too, with the request.
                drop(sender.ready().await);
                sender.try_send_request(request).await.map_err(Box::new)
            }
            Sender::Two(sender) => {
                drop(sender.ready().await);
                sender.try_send_request(request).await.map_err(Box::new)
            }
        }
    }
}

/// Returns the name of the test server that has sent a response.
async fn server(response: Response<Incoming>) -> Result<String, String> {
    let status = response.status();
    let body = response.collect().await.map_err(|e| format!("answer is incomplete: {e:?}"))?.to_bytes();
    let text = String::from_utf8_lossy(&body);
    match text.split_once(" sees ") {
        Some((server, _)) if status == 200 => Ok(server.to_owned()),
        _ => Err(format!("{status}: {text}")),
    }
}
