//! The connection to a mail server, with or without TLS, as `lettre` reads and writes it.
//!
//! `lettre` refuses replies that are not UTF-8, and some servers have Latin-1 in theirs. [`Transport`] replaces such bytes,
//! so it must be above TLS, which `lettre` therefore does not do itself.

use std::fmt::Debug;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use lettre::transport::smtp::client::AsyncTokioStream;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// A connected socket, which is used first without TLS, and after STARTTLS with it.
pub(super) struct Socket {
    stream: std::net::TcpStream,
    host: String,
    peer: SocketAddr,
    /// Address of this end.
    pub(super) own: IpAddr,
}

impl Socket {
    pub(super) async fn connect(host: &str, port: u16) -> Result<Socket, String> {
        let place = format!("{host}:{port}");
        let connected = async {
            let stream = TcpStream::connect(&place).await?.into_std()?;
            let (own, peer) = (stream.local_addr()?.ip(), stream.peer_addr()?);
            io::Result::Ok(Socket { stream, host: host.trim_matches(['[', ']']).to_owned(), peer, own })
        };
        connected.await.map_err(|e| format!("connect to mail server {place}: {e}"))
    }

    pub(super) fn is_local(&self) -> bool {
        self.peer.ip().to_canonical().is_loopback()
    }

    /// Connects to the same address again. The name is not resolved, because it may now lead elsewhere.
    pub(super) async fn reconnect(self) -> Result<Socket, String> {
        drop(self.stream);
        let connected = async { TcpStream::connect(self.peer).await?.into_std() };
        let stream = connected.await.map_err(|e| format!("connect to mail server {}: {e}", self.peer))?;
        Ok(Socket { stream, host: self.host, peer: self.peer, own: self.own })
    }

    /// Returns a transport without encryption.
    pub(super) fn plain(&self) -> Result<Box<dyn AsyncTokioStream>, String> {
        Ok(Box::new(Transport { greeting: b"", stream: self.duplicate()?, peer: self.peer }))
    }

    /// Begins TLS. The transport returns `greeting` before the first byte of the server.
    pub(super) async fn tls(
        &self,
        config: Result<ClientConfig, rustls::Error>,
        greeting: &'static [u8],
    ) -> Result<Box<dyn AsyncTokioStream>, String> {
        let config = config.map_err(|e| format!("set up TLS: {e}"))?;
        let name =
            ServerName::try_from(self.host.clone()).map_err(|e| format!("name of the mail server: {e}"))?;
        let connected = TlsConnector::from(Arc::new(config)).connect(name, self.duplicate()?).await;
        let stream = connected.map_err(|e| format!("TLS with the mail server: {e}{}", remedy(&e)))?;
        Ok(Box::new(Transport { greeting, stream, peer: self.peer }))
    }

    fn duplicate(&self) -> Result<TcpStream, String> {
        let stream = self.stream.try_clone().and_then(TcpStream::from_std);
        stream.map_err(|e| format!("connect to mail server {}: {e}", self.host))
    }
}

fn remedy(error: &io::Error) -> &'static str {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidMessage(_)) => ": if this port uses STARTTLS, as 587 does, use smtp://",
        Some(rustls::Error::InvalidCertificate(rustls::CertificateError::UnknownIssuer)) => {
            ": add its CA to the system's certificates on each manager"
        }
        _ => "",
    }
}

#[derive(Debug)]
struct Transport<S> {
    greeting: &'static [u8],
    stream: S,
    peer: SocketAddr,
}

impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin + Debug> AsyncTokioStream for Transport<S> {
    fn peer_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.peer)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Transport<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.greeting.is_empty() {
            return Pin::new(&mut self.greeting).poll_read(cx, buf);
        }
        let start = buf.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
        buf.filled_mut()[start..].iter_mut().filter(|byte| !byte.is_ascii()).for_each(|byte| *byte = b'?');
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Transport<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
