//! [`Connection`]: a socket to a collector.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use futures::FutureExt;
use swarm_sys::tcp;
use swarm_types::container::LogDriver;
use swarm_types::container::log::{Collector, Transport};
use swarm_types::text::duration::{self, Units};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket, UnixDatagram, UnixStream};
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::client::TlsStream;

use super::address::Addresses;
use super::format::Batch;
use super::tls;

/// Time limit to connect to one address, for TLS, and for the collector to close its side at the end.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Time after which records without an acknowledgement, of the collector or of its kernel, are sent again.
const ACK_TIMEOUT: Duration = Duration::from_secs(60);
/// Time in which a new connection may still be refused: by ICMP, by a TLS server that wants another client certificate, or
/// by a proxy without a backend. Lines that are written before would be lost.
const PROBATION: Duration = Duration::from_millis(100);
/// Interval at which the name of a UDP collector is resolved again.
const UDP_LIFETIME: Duration = Duration::from_secs(60);
/// Number of UDP datagrams after which the sender pauses, because a backlog would overflow the collector's buffer.
const BURST: usize = 32;
/// Shortest and longest pause between two looks at the data that TCP has not acknowledged. The kernel has no event for that.
const LOOK: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(100));
/// Number of looks without a pause while more lines wait. A collector nearby acknowledges sooner than a timer expires.
const QUICK_LOOKS: usize = 200;

trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {
    /// True if all that was written has reached the collector's machine.
    fn has_arrived(&self) -> io::Result<bool>;
}

impl Duplex for TcpStream {
    fn has_arrived(&self) -> io::Result<bool> {
        tcp::is_acknowledged(self)
    }
}

impl Duplex for TlsStream<TcpStream> {
    fn has_arrived(&self) -> io::Result<bool> {
        self.get_ref().0.has_arrived()
    }
}

impl Duplex for UnixStream {
    fn has_arrived(&self) -> io::Result<bool> {
        Ok(true)
    }
}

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
    pub(super) async fn open(
        collector: &Collector,
        driver: &LogDriver,
        addresses: &mut Addresses,
    ) -> io::Result<Connection> {
        let mut socket = connect(collector, driver, addresses).await?;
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
            if batch.ack.is_empty() {
                return arrived(stream, batch.is_full()).await;
            }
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

async fn connect(collector: &Collector, driver: &LogDriver, addresses: &mut Addresses) -> io::Result<Socket> {
    let (host, port) = (collector.host.as_str(), collector.port);
    let unix_datagrams = || {
        let socket = UnixDatagram::unbound()?;
        socket.connect(host).map(|()| Socket::Unix(socket))
    };
    match collector.transport {
        Transport::Tcp => Ok(Socket::Stream(Box::new(connect_tcp(addresses.of(host, port).await?).await?))),
        Transport::Tls => {
            let stream = connect_tcp(addresses.of(host, port).await?).await?;
            Ok(Socket::Stream(Box::new(in_time(tls::connect(stream, host, driver)).await?)))
        }
        Transport::Udp => {
            // IPv4 comes first, as in Docker: nothing shows on which address of `localhost` a collector listens.
            let addr = addresses.of(host, port).await?.iter().copied().min_by_key(SocketAddr::is_ipv6);
            let addr = addr.ok_or_else(no_address)?;
            let socket = match addr {
                SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?,
                SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).await?,
            };
            socket.connect(addr).await.map(|()| Socket::Udp(socket, false))
        }
        Transport::Unix => match in_time(UnixStream::connect(host)).await {
            Err(e) if e.raw_os_error() == Some(libc::EPROTOTYPE) => unix_datagrams(),
            stream => Ok(Socket::Stream(Box::new(stream?))),
        },
        Transport::Unixgram => unix_datagrams(),
    }
}

async fn connect_tcp(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut last = no_address();
    for addr in addresses {
        match in_time(tcp::connect(addr, Some(ACK_TIMEOUT))).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}

fn no_address() -> io::Error {
    io::Error::other("the name has no address")
}

async fn in_time<T>(connecting: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(TIMEOUT, connecting).await.map_err(|_| io::Error::other("connection timed out"))?
}

/// Waits until the collector's machine has all that was written. A write also succeeds if a firewall has forgotten the connection.
async fn arrived(stream: &mut Box<dyn Duplex>, has_backlog: bool) -> io::Result<()> {
    for _ in 0..QUICK_LOOKS {
        if !has_backlog || stream.has_arrived()? {
            break;
        }
        tokio::task::yield_now().await;
    }
    let mut pause = LOOK.0;
    while !stream.has_arrived()? {
        if let Ok(error) = timeout(pause, closed(stream)).await {
            return if stream.has_arrived()? { Ok(()) } else { Err(error) };
        }
        pause = (pause * 2).min(LOOK.1);
    }
    Ok(())
}

/// Discards the input until the collector closes the connection, and returns the reason.
async fn closed(stream: &mut Box<dyn Duplex>) -> io::Error {
    loop {
        if let Err(error) = receive(stream, &mut [0; 256]).await {
            return error;
        }
    }
}

/// Waits until the collector has sent `id`. Acknowledgements arrive in the order of the records.
async fn acknowledged(stream: &mut Box<dyn Duplex>, id: &[u8]) -> io::Result<()> {
    let (mut received, mut buffer) = (Vec::new(), [0; 1024]);
    while !received.windows(id.len()).any(|window| window == id) {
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
