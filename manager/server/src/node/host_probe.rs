//! Probes whether a host is alive. Its kernel answers even if its daemon does not: to an ICMP echo, directly or through
//! the encrypted tunnel, and to a connection to a port on which no program listens. A firewall may drop any of them.

use std::ffi::OsString;
use std::future::ready;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, setsockopt, socket, sockopt};
use swarm_manager_core::node::dispatcher::HostAddrs;
use swarm_types::defaults;
use tokio::net::{TcpStream, UdpSocket};

/// Time limit for an answer.
const PATIENCE: Duration = Duration::from_secs(1);
/// Delay before the probe through the tunnel, if the direct probes have no answer yet. A node without encrypted
/// networks has no tunnel, and the probe would cause a report that its tunnel does not answer.
const HEAD_START: Duration = Duration::from_millis(300);
/// Type, code, checksum, identifier, sequence number.
const ECHO_V4: [u8; 8] = [8, 0, 0xf7, 0xff, 0, 0, 0, 0];
/// Without a checksum: the kernel fills it in.
const ECHO_V6: [u8; 8] = [128, 0, 0, 0, 0, 0, 0, 0];

/// Returns true if the host answered at any of these addresses.
pub(crate) async fn answers(at: HostAddrs) -> bool {
    let probes: FuturesUnordered<BoxFuture<'static, bool>> = FuturesUnordered::new();
    if let Some(ip) = at.direct {
        probes.push(Box::pin(connects(ip)));
        probes.push(Box::pin(echoes(ip, None)));
    }
    if let Some(ip) = at.tunnel {
        // Without the tunnel's device the kernel would look for these addresses on other interfaces.
        probes.push(Box::pin(async move {
            tokio::time::sleep(HEAD_START).await;
            echoes(ip, Some(defaults::TUNNEL_DEVICE)).await
        }));
    }
    tokio::time::timeout(PATIENCE, probes.any(ready)).await.unwrap_or(false)
}

/// Returns true also if the connection is refused: that is an answer of the host.
async fn connects(ip: IpAddr) -> bool {
    let connected = TcpStream::connect((ip, defaults::TUNNEL_PORT)).await;
    connected.map_or_else(|e| e.kind() == io::ErrorKind::ConnectionRefused, |_| true)
}

async fn echoes(ip: IpAddr, device: Option<&'static str>) -> bool {
    let echoed = echo(ip, device).await;
    if let Err(e) = &echoed {
        tracing::debug!(%ip, device, error = %e, "ICMP echo to a host failed");
    }
    echoed.is_ok()
}

async fn echo(ip: IpAddr, device: Option<&str>) -> io::Result<()> {
    let (family, protocol, request, reply) = match ip {
        IpAddr::V4(_) => (AddressFamily::Inet, SockProtocol::Icmp, ECHO_V4, 0),
        IpAddr::V6(_) => (AddressFamily::Inet6, SockProtocol::IcmpV6, ECHO_V6, 129),
    };
    let socket = socket(family, SockType::Raw, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, protocol)?;
    if let Some(device) = device {
        setsockopt(&socket, sockopt::BindToDevice, &OsString::from(device))?;
    }
    // `UdpSocket` only serves as an asynchronous wrapper of the raw socket: connect, send and receive are the same
    // calls.
    let socket = UdpSocket::from_std(socket.into())?;
    // From now on the socket only receives packets from this address.
    socket.connect((ip, 0)).await?;
    socket.send(&request).await?;
    let mut packet = [0; 128];
    loop {
        let length = socket.recv(&mut packet).await?;
        // IPv4 packets include their header. The low bits of its first byte contain its length, in words of four bytes.
        let start = if ip.is_ipv4() { usize::from(packet[0] & 0xf) * 4 } else { 0 };
        if packet[..length].get(start) == Some(&reply) {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn this_host_lives() {
        for ip in ["127.0.0.1", "::1"] {
            let ip: IpAddr = ip.parse().unwrap();
            if std::net::UdpSocket::bind((ip, 0)).is_ok() {
                assert!(answers(HostAddrs { direct: Some(ip), tunnel: None }).await, "{ip}");
                assert!(connects(ip).await, "{ip} refuses connections at least");
            }
        }
        assert!(!answers(HostAddrs { direct: None, tunnel: None }).await);
    }
}
