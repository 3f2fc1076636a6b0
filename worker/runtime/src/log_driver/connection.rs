//! [`Connection`]: a socket to a collector.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use futures::FutureExt;
use swarm_types::container::LogDriver;
use swarm_types::container::log::{Collector, Transport};
use swarm_types::text::duration::{self, Units};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket, UnixDatagram, UnixStream, lookup_host};
use tokio::time::{Instant, sleep, timeout};

use super::format::Batch;
use super::tls;

/// Time limit to connect, and for the collector to close its side at the end.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Time after which records without an acknowledgement are sent again.
const ACK_TIMEOUT: Duration = Duration::from_secs(60);
/// Time in which a new connection may still be refused: by ICMP, by a TLS server that wants another client certificate, or
/// by a proxy without a backend. Lines that are written before would be lost.
const PROBATION: Duration = Duration::from_millis(100);
/// Interval at which the name of a UDP collector is resolved again.
const UDP_LIFETIME: Duration = Duration::from_secs(60);
/// Number of UDP datagrams after which the sender pauses, because a backlog would overflow the collector's buffer.
const BURST: usize = 32;

trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

pub(super) struct Connection {
    socket: Socket,
    /// Time from which it is replaced; none: never.
    expires: Option<Instant>,
}

enum Socket {
    Stream(Box<dyn Duplex>),
    /// With true once a datagram was not refused.
    Udp(UdpSocket, bool),
    Unix(UnixDatagram),
}

impl Connection {
    pub(super) async fn open(collector: &Collector, driver: &LogDriver) -> io::Result<Connection> {
        let connecting = timeout(TIMEOUT, connect(collector, driver));
        let mut socket = connecting.await.map_err(|_| io::Error::other("connection timed out"))??;
        if let Socket::Stream(stream) = &mut socket
            && let Ok(error) = timeout(PROBATION, closed(stream)).await
        {
            return Err(error);
        }
        let lifetime = match socket {
            Socket::Udp(..) => Some(UDP_LIFETIME),
            _ => duration::parse(driver.option("fluentd-async-reconnect-interval"), Units::Go).ok(),
        };
        let expires =
            lifetime.filter(|time| !time.is_zero()).and_then(|time| Instant::now().checked_add(time));
        Ok(Connection { socket, expires })
    }

    /// Returns the connection unless it has expired or was closed. A write to a closed one would succeed, and be lost.
    pub(super) fn if_usable(mut self) -> Option<Connection> {
        let is_closed = match &mut self.socket {
            Socket::Stream(stream) => closed(stream).now_or_never().is_some(),
            Socket::Udp(..) | Socket::Unix(_) => false,
        };
        (!is_closed && self.expires.is_none_or(|end| Instant::now() < end)).then_some(self)
    }

    /// Sends a batch. After a failure, a stream repeats all of it, and datagrams continue with the one that failed.
    pub(super) async fn send(&mut self, batch: &mut Batch) -> io::Result<()> {
        if let Socket::Stream(stream) = &mut self.socket {
            stream.write_all(&batch.bytes).await?;
            stream.flush().await?;
            let answer = timeout(ACK_TIMEOUT, acknowledged(stream, batch.ack.as_bytes())).await;
            return answer.map_err(|_| io::Error::other("the collector sends no acknowledgements"))?;
        }
        while let Some(datagram) = batch.next_datagram() {
            match self.send_datagram(datagram).await {
                Err(e) if e.raw_os_error() == Some(libc::EMSGSIZE) => batch.refused += 1,
                other => other?,
            }
            batch.sent += 1;
            if batch.sent.is_multiple_of(BURST) && matches!(self.socket, Socket::Udp(..)) {
                sleep(Duration::from_millis(1)).await;
            }
        }
        Ok(())
    }

    async fn send_datagram(&mut self, datagram: &[u8]) -> io::Result<()> {
        match &mut self.socket {
            Socket::Udp(socket, is_proven) => {
                socket.send(datagram).await?;
                if !std::mem::replace(is_proven, true) {
                    sleep(PROBATION).await;
                }
                socket.take_error()?.map_or(Ok(()), Err)
            }
            Socket::Unix(socket) => socket.send(datagram).await.map(drop),
            Socket::Stream(stream) => stream.write_all(datagram).await,
        }
    }

    /// Waits for the collector to close its side. With unread input the kernel would reset the connection, and discard the
    /// last lines.
    pub(super) async fn close(self) {
        let Socket::Stream(mut stream) = self.socket else { return };
        let closing = async {
            if stream.shutdown().await.is_ok() {
                closed(&mut stream).await;
            }
        };
        let _still_open = timeout(TIMEOUT, closing).await;
    }
}

async fn connect(collector: &Collector, driver: &LogDriver) -> io::Result<Socket> {
    let (host, port) = (collector.host.as_str(), collector.port);
    let tcp = async || {
        let stream = TcpStream::connect((host, port)).await?;
        stream.set_nodelay(true).map(|()| stream)
    };
    let unix_datagrams = || {
        let socket = UnixDatagram::unbound()?;
        socket.connect(host).map(|()| Socket::Unix(socket))
    };
    match collector.transport {
        Transport::Tcp => Ok(Socket::Stream(Box::new(tcp().await?))),
        Transport::Tls => Ok(Socket::Stream(Box::new(tls::connect(tcp().await?, host, driver).await?))),
        Transport::Udp => {
            // IPv4 comes first, as in Docker: nothing shows on which address of `localhost` a collector listens.
            let addr = lookup_host((host, port)).await?.min_by_key(SocketAddr::is_ipv6);
            let addr = addr.ok_or_else(|| io::Error::other("the name has no address"))?;
            let socket = match addr {
                SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?,
                SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).await?,
            };
            socket.connect(addr).await.map(|()| Socket::Udp(socket, false))
        }
        Transport::Unix => match UnixStream::connect(host).await {
            Err(e) if e.raw_os_error() == Some(libc::EPROTOTYPE) => unix_datagrams(),
            stream => Ok(Socket::Stream(Box::new(stream?))),
        },
        Transport::Unixgram => unix_datagrams(),
    }
}

/// Discards the input until the collector closes the connection, and returns the reason.
async fn closed(stream: &mut Box<dyn Duplex>) -> io::Error {
    loop {
        if let Err(error) = receive(stream, &mut [0; 256]).await {
            return error;
        }
    }
}

/// Waits until the collector has sent `id`, unless that is empty. Acknowledgements arrive in the order of the records.
async fn acknowledged(stream: &mut Box<dyn Duplex>, id: &[u8]) -> io::Result<()> {
    let (mut received, mut buffer) = (Vec::new(), [0; 1024]);
    while !id.is_empty() && !received.windows(id.len()).any(|window| window == id) {
        received.drain(..received.len().saturating_sub(id.len()));
        let length = receive(stream, &mut buffer).await?;
        received.extend_from_slice(&buffer[..length]);
    }
    Ok(())
}

async fn receive(stream: &mut Box<dyn Duplex>, buffer: &mut [u8]) -> io::Result<usize> {
    match stream.read(buffer).await {
        Err(e) if e.kind() != io::ErrorKind::UnexpectedEof => Err(e),
        Ok(0) | Err(_) => Err(io::Error::other("the collector has closed the connection")),
        Ok(length) => Ok(length),
    }
}
