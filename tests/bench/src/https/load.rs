//! Client of sixteen connections, each with one request after the other.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use futures::future::try_join_all;
use futures::stream::{self, StreamExt, TryStreamExt};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use super::proxy::HOST;

const CONNECTIONS: usize = 16;

/// Use of connections.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// All requests of a connection use it.
    Kept,
    /// Each request opens a connection, with a full handshake.
    New,
}

/// Client of one address.
#[derive(Clone)]
pub(super) struct Load {
    to: SocketAddr,
    /// None: without TLS.
    tls: Option<TlsConnector>,
}

/// Successful requests.
#[derive(Default)]
pub(super) struct Measured {
    /// Seconds of each request.
    pub(super) latencies: Vec<f64>,
    /// Duration of the measurement.
    pub(super) seconds: f64,
}

impl Measured {
    pub(super) fn count(&self) -> f64 {
        self.latencies.len() as f64
    }
}

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

impl Load {
    pub(super) fn to(to: SocketAddr, root: &CertificateDer<'static>) -> Load {
        let mut roots = RootCertStore::empty();
        roots.add(root.clone()).expect("the certificate was just made");
        let settings = ClientConfig::builder_with_provider(Arc::new(swarm_sys::tls::provider()));
        let settings = settings.with_safe_default_protocol_versions().expect("the provider has them");
        let mut settings = settings.with_root_certificates(roots).with_no_client_auth();
        settings.resumption = Resumption::disabled();
        Load { to, tls: Some(TlsConnector::from(Arc::new(settings))) }
    }

    pub(super) fn without_tls(to: SocketAddr) -> Load {
        Load { to, tls: None }
    }

    /// Sends requests for some time, as fast as possible or at a rate for each second.
    pub(super) async fn run(
        &self,
        kind: Kind,
        path: &str,
        lasts: Duration,
        rate: Option<f64>,
    ) -> Result<Measured> {
        let began = Instant::now();
        let pause = rate.map(|rate| Duration::from_secs_f64(CONNECTIONS as f64 / rate));
        let connections = (0..CONNECTIONS).map(|_| self.connection(kind, path, began + lasts, pause));
        let latencies = try_join_all(connections).await?.concat();
        if latencies.is_empty() {
            bail!("no request was answered");
        }
        Ok(Measured { latencies, seconds: began.elapsed().as_secs_f64() })
    }

    async fn connection(
        &self,
        kind: Kind,
        path: &str,
        end: Instant,
        pause: Option<Duration>,
    ) -> Result<Vec<f64>> {
        let request = request(path);
        let mut latencies = Vec::new();
        let mut stream = self.connect().await?;
        let mut next = Instant::now();
        while Instant::now() < end {
            if let Some(pause) = pause {
                next += pause;
                tokio::time::sleep_until(next.into()).await;
            }
            let began = Instant::now();
            if kind == Kind::New {
                stream = self.connect().await?;
            }
            if !exchange(&mut stream, &request).await? {
                // A server may close an idle connection at any time (RFC 9112, section 9.3.1).
                stream = self.connect().await?;
                if !exchange(&mut stream, &request).await? {
                    bail!("a new connection was closed without an answer");
                }
            }
            latencies.push(began.elapsed().as_secs_f64());
        }
        Ok(latencies)
    }

    async fn connect(&self) -> Result<Box<dyn Stream>> {
        match &self.tls {
            Some(_) => Ok(Box::new(self.connect_tls().await?)),
            None => Ok(Box::new(TcpStream::connect(self.to).await?)),
        }
    }

    async fn connect_tls(&self) -> Result<TlsStream<TcpStream>> {
        let stream = TcpStream::connect(self.to).await.context("connect")?;
        stream.set_nodelay(true)?;
        let tls = self.tls.as_ref().context("without TLS")?;
        tls.connect(ServerName::try_from(HOST)?, stream).await.context("TLS handshake")
    }

    /// Opens connections without a request.
    pub(super) async fn open(&self, count: usize) -> Result<Vec<TlsStream<TcpStream>>> {
        let opening = stream::iter((0..count).map(|_| self.connect_tls()));
        opening.buffer_unordered(CONNECTIONS).try_collect().await
    }
}

/// Requests a page once on each connection.
pub(super) async fn request_each(open: &mut [TlsStream<TcpStream>], path: &str) -> Result<()> {
    let request = request(path);
    for stream in open {
        if !exchange(stream, &request).await? {
            bail!("a connection was closed before all were open: this machine is too busy");
        }
    }
    Ok(())
}

fn request(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nhost: {HOST}\r\n\r\n")
}

/// Sends a request and reads the whole answer. False if the connection was closed before its first octet.
async fn exchange(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin + ?Sized),
    request: &str,
) -> Result<bool> {
    let sent = async {
        stream.write_all(request.as_bytes()).await?;
        // TLS holds back what the socket did not take at once.
        stream.flush().await
    };
    match sent.await {
        Err(e) if is_end(&e) => Ok(false),
        sent => {
            sent?;
            answer(stream).await
        }
    }
}

/// True if the other side has closed the connection. Without a farewell of TLS that is an error, but no loss: answers
/// have a length.
fn is_end(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | BrokenPipe)
}

/// Reads a whole answer. False if there is none.
async fn answer(stream: &mut (impl AsyncRead + Unpin + ?Sized)) -> Result<bool> {
    let mut read = Vec::with_capacity(1 << 16);
    let end = loop {
        match stream.read_buf(&mut read).await {
            Ok(0) if read.is_empty() => return Ok(false),
            Ok(0) => bail!("the answer ends within its head"),
            Err(e) if read.is_empty() && is_end(&e) => return Ok(false),
            octets => _ = octets?,
        }
        if let Some(end) = read.windows(4).position(|four| four == b"\r\n\r\n") {
            break end + 4;
        }
    };
    let head = String::from_utf8_lossy(&read[..end]).to_ascii_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length:")?.trim().parse().ok());
    let length: usize = length.filter(|_| head.starts_with("http/1.1 200")).with_context(|| head.clone())?;
    let mut left = length.saturating_sub(read.len() - end);
    while left > 0 {
        read.clear();
        let octets = stream.read_buf(&mut read).await;
        match octets.with_context(|| format!("{left} of {length} octets of the answer are missing"))? {
            0 => bail!("{left} of {length} octets of the answer are missing"),
            octets => left = left.saturating_sub(octets),
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_whole_answers_count() {
        assert!(answer(&mut &b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nabc"[..]).await.unwrap());
        assert!(!answer(&mut &b""[..]).await.unwrap());
        assert!(answer(&mut &b"HTTP/1.1 200"[..]).await.is_err());
        assert!(answer(&mut &b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nab"[..]).await.is_err());
        assert!(answer(&mut &b"HTTP/1.1 502 No\r\nContent-Length: 0\r\n\r\n"[..]).await.is_err());
    }
}
