//! The sockets that reserve a port, and those that also forward their traffic to a loopback address.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsRawFd, OwnedFd};

use nix::sys::socket::{
    AddressFamily, Backlog, SockFlag, SockProtocol, SockType, SockaddrStorage, bind, connect, listen,
    setsockopt, socket, sockopt,
};
use swarm_types::network::endpoint::Protocol;
use swarm_worker_network_plan::port::PortKey;
use tokio::task::JoinSet;

use super::Held;
use crate::proxy;

/// Returns a free port, for a host-mode port without a number.
pub(crate) fn any_free(protocol: Protocol) -> io::Result<u16> {
    match protocol {
        Protocol::Tcp | Protocol::Sctp => {
            Ok(std::net::TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0))?.local_addr()?.port())
        }
        Protocol::Udp => Ok(std::net::UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?.local_addr()?.port()),
    }
}

/// The sockets of a port, before any of them forwards traffic.
#[derive(Default)]
pub(super) struct Bound {
    /// Sockets that are never read.
    quiet: Vec<OwnedFd>,
    tcp: Option<OwnedFd>,
    udp: Option<OwnedFd>,
    /// Address to which the traffic of `tcp` and `udp` is forwarded.
    inward: Option<proxy::Inward>,
}

impl Bound {
    pub(super) fn hold(self) -> Held {
        let mut carriers = JoinSet::new();
        if let Some(inward) = self.inward {
            self.tcp.into_iter().for_each(|socket| drop(carriers.spawn(proxy::tcp(socket.into(), inward))));
            self.udp.into_iter().for_each(|socket| drop(carriers.spawn(proxy::udp(socket.into(), inward))));
        }
        Held { _sockets: self.quiet, carriers }
    }
}

pub(super) fn bind_all(key: &PortKey) -> io::Result<Bound> {
    let v4 = match key.host_ip {
        None => Some(Ipv4Addr::UNSPECIFIED),
        Some(IpAddr::V4(addr)) => Some(addr),
        Some(IpAddr::V6(_)) => None,
    };
    let v6 = match key.host_ip {
        None if has_v6() => Some(Ipv6Addr::UNSPECIFIED),
        Some(IpAddr::V6(addr)) => Some(addr),
        None | Some(IpAddr::V4(_)) => None,
    };
    let insiders = IpAddr::from(Ipv6Addr::LOCALHOST).into();
    let inward = key.inward().map(|addr| proxy::Inward { addr: (addr, key.port).into(), insiders });
    let mut bound = Bound { inward, ..Bound::default() };
    let at = |addr: Ipv6Addr| SocketAddr::from((addr, key.port));
    match key.protocol {
        Protocol::Tcp => {
            bound.quiet.extend(v4.map(|addr| hold_tcp((addr, key.port).into())).transpose()?);
            bound.tcp = v6.map(|addr| tcp(at(addr))).transpose()?;
            bound
                .tcp
                .iter()
                .try_for_each(|socket| Ok::<_, io::Error>(listen(socket, Backlog::new(128)?)?))?;
        }
        Protocol::Udp => {
            bound.quiet.extend(v4.map(|addr| hold_udp((addr, key.port).into())).transpose()?);
            bound.udp = v6.map(|addr| udp(at(addr))).transpose()?;
        }
        Protocol::Sctp => {
            for addr in [v4.map(IpAddr::from), v6.map(IpAddr::from)].into_iter().flatten() {
                bound.quiet.push(hold_sctp((addr, key.port).into())?);
            }
        }
    }
    Ok(bound)
}

fn has_v6() -> bool {
    let off = std::fs::read_to_string("/proc/sys/net/ipv6/conf/all/disable_ipv6");
    off.is_ok_and(|text| text.trim() == "0")
}

fn open(addr: SocketAddr, kind: SockType) -> io::Result<OwnedFd> {
    open_as(addr, kind, None)
}

pub(super) fn open_as(
    addr: SocketAddr,
    kind: SockType,
    protocol: Option<SockProtocol>,
) -> io::Result<OwnedFd> {
    let family = if addr.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let socket = socket(family, kind, flags, protocol)?;
    if addr.is_ipv6() {
        setsockopt(&socket, sockopt::Ipv6V6Only, &true)?;
    }
    Ok(socket)
}

fn tcp(addr: SocketAddr) -> io::Result<OwnedFd> {
    let socket = open(addr, SockType::Stream)?;
    // Old connections in TIME_WAIT do not prevent binding.
    setsockopt(&socket, sockopt::ReuseAddr, &true)?;
    bind(socket.as_raw_fd(), &SockaddrStorage::from(addr))?;
    Ok(socket)
}

/// Binds a TCP socket that does not listen: connections are refused, as on a free port.
fn hold_tcp(addr: SocketAddr) -> io::Result<OwnedFd> {
    let socket = tcp(addr)?;
    // A program that uses `SO_REUSEADDR` fails at the latest when it listens.
    setsockopt(&socket, sockopt::ReuseAddr, &false)?;
    Ok(socket)
}

fn udp(addr: SocketAddr) -> io::Result<OwnedFd> {
    let socket = open(addr, SockType::Datagram)?;
    bind(socket.as_raw_fd(), &SockaddrStorage::from(addr))?;
    Ok(socket)
}

/// Binds a UDP socket and connects it to a port without a program. All other senders get an ICMP error, as on a
/// free port.
fn hold_udp(addr: SocketAddr) -> io::Result<OwnedFd> {
    const DISCARD: u16 = 9;
    let socket = udp(addr)?;
    connect(socket.as_raw_fd(), &SockaddrStorage::from(SocketAddr::from((Ipv4Addr::LOCALHOST, DISCARD))))?;
    Ok(socket)
}

/// Binds an SCTP socket that does not listen, as for TCP.
fn hold_sctp(addr: SocketAddr) -> io::Result<OwnedFd> {
    let socket = open_as(addr, SockType::Stream, Some(SockProtocol::Sctp))?;
    bind(socket.as_raw_fd(), &SockaddrStorage::from(addr))?;
    Ok(socket)
}
