//! [`Listeners`]: the sockets of a network namespace that accept traffic, and its connections, from the interface that `ss` uses (`sock_diag`).
//! Unlike `/proc/net/tcp`, the kernel does not go through all connections of the machine for it.

use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

use nix::sched::{CloneFlags, setns};
use nix::sys::socket::SockProtocol;

use crate::netlink::{self, Socket, find};

/// `SOCK_DIAG_BY_FAMILY`.
const BY_FAMILY: u16 = 20;
/// State bits of the sockets to list: `TCP_LISTEN`; for UDP, sockets that are bound and not connected.
const LISTEN: u32 = 1 << 10;
const BOUND: u32 = 1 << 7;

/// A transport protocol whose sockets can be listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    /// Sockets that listen.
    Tcp,
    /// Sockets that are bound and have no peer.
    Udp,
}

/// A TCP connection whose local end is open, or still has something to send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Connection {
    /// Address of the local end.
    pub local: SocketAddr,
    /// True until the program closes its end.
    pub is_open: bool,
    /// Bytes that the peer has not acknowledged.
    pub unsent: u32,
}

impl Connection {
    /// `TCP_ESTABLISHED`, `TCP_SYN_RECV` and `TCP_CLOSE_WAIT`.
    const OPEN: [u8; 3] = [1, 3, 8];
    /// `TCP_FIN_WAIT1`, `TCP_LAST_ACK` and `TCP_CLOSING`.
    const CLOSING: [u8; 3] = [4, 9, 11];

    /// Converts the kernel's state and send queue of a socket; `None` if it listens, connects, or has sent everything.
    pub fn of(local: SocketAddr, state: u8, queue: u32) -> Option<Connection> {
        let is_open = Self::OPEN.contains(&state);
        // The end of the stream counts as a byte.
        let unsent = if is_open { queue } else { queue.saturating_sub(1) };
        (is_open || Self::CLOSING.contains(&state)).then_some(Connection { local, is_open, unsent })
    }
}

/// Lists the sockets of one network namespace.
#[derive(Debug)]
pub struct Listeners(Socket);

impl Listeners {
    /// Opens the list of the calling thread's namespace.
    ///
    /// # Errors
    /// If the kernel does not have this interface.
    pub fn open() -> io::Result<Self> {
        Socket::open(SockProtocol::NetlinkSockDiag).map(Self)
    }

    /// Opens the list of the namespace at this path, such as `/proc/1/ns/net`.
    ///
    /// # Errors
    /// If the namespace cannot be entered, or the kernel does not have this interface.
    pub fn of(namespace: &Path) -> io::Result<Self> {
        let file = File::open(namespace)?;
        let open = move || {
            setns(file, CloneFlags::CLONE_NEWNET)?;
            Self::open()
        };
        // The thread stays in the namespace until it ends.
        let thread = std::thread::Builder::new().name("sw-netns".into()).spawn(open)?;
        thread.join().unwrap_or_else(|_| Err(io::Error::other("the thread in the namespace panicked")))
    }

    /// Returns the addresses at which programs accept traffic. `0.0.0.0` and `[::]` mean all addresses; a socket for both
    /// has both.
    ///
    /// # Errors
    /// If the kernel refuses the request.
    pub fn all(&mut self, transport: Transport) -> io::Result<Vec<SocketAddr>> {
        let (protocol, states) = match transport {
            Transport::Tcp => (libc::IPPROTO_TCP, LISTEN),
            Transport::Udp => (libc::IPPROTO_UDP, BOUND),
        };
        let mut found = Vec::new();
        self.each(protocol, states, |body| found.extend(addresses(body).into_iter().flatten()))?;
        Ok(found)
    }

    /// Returns the TCP connections. For this the kernel does go through those of the whole machine.
    ///
    /// # Errors
    /// If the kernel refuses the request.
    pub fn connections(&mut self) -> io::Result<Vec<Connection>> {
        let states = Connection::OPEN.iter().chain(&Connection::CLOSING).map(|state| 1 << state).sum();
        let mut found = Vec::new();
        self.each(libc::IPPROTO_TCP, states, |body| found.extend(connection(body)))?;
        Ok(found)
    }

    /// Calls `each` with the struct inet_diag_msg of each socket in one of these states.
    fn each(&mut self, protocol: i32, states: u32, mut each: impl FnMut(&[u8])) -> io::Result<()> {
        for family in [libc::AF_INET, libc::AF_INET6] {
            // struct inet_diag_req_v2: family, protocol, extensions, padding, states; then a socket's id, which dumps
            // ignore
            let mut request = [0; 56];
            request[..2].copy_from_slice(&[family, protocol].map(|n| u8::try_from(n).unwrap_or_default()));
            request[4..8].copy_from_slice(&states.to_ne_bytes());
            let each = |message: netlink::Message<'_>| each(message.body);
            self.0.ask(BY_FAMILY, netlink::DUMP, |writer| writer.fixed(&request), each)?;
        }
        Ok(())
    }
}

fn connection(body: &[u8]) -> Option<Connection> {
    let queue = u32::from_ne_bytes(body.get(60..64)?.try_into().ok()?);
    Connection::of(*addresses(body)?.first()?, *body.get(1)?, queue)
}

/// Parses the addresses of a socket.
fn addresses(body: &[u8]) -> Option<Vec<SocketAddr>> {
    /// Attribute of an IPv6 socket that accepts no IPv4 packets (`INET_DIAG_SKV6ONLY`).
    const ONLY_V6: u16 = 11;
    /// Size of a struct inet_diag_msg.
    const HEAD: usize = 72;
    let port = u16::from_be_bytes(body.get(4..6)?.try_into().ok()?);
    let addr: [u8; 16] = body.get(8..24)?.try_into().ok()?;
    if i32::from(*body.first()?) == libc::AF_INET {
        let [a, b, c, d, ..] = addr;
        return Some(vec![(Ipv4Addr::new(a, b, c, d), port).into()]);
    }
    let addr = Ipv6Addr::from(addr);
    let only = find(body.get(HEAD..)?, ONLY_V6).is_some_and(|value| value.first() == Some(&1));
    let mut on = vec![addr.to_canonical()];
    on.extend((addr.is_unspecified() && !only).then_some(IpAddr::V4(Ipv4Addr::UNSPECIFIED)));
    Some(on.into_iter().map(|addr| SocketAddr::new(addr, port)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_that_is_cut_off_has_no_address() {
        for length in 0..72 {
            assert!(length >= 24 || addresses(&vec![2; length]).is_none());
            assert!(addresses(&vec![10; length]).is_none());
        }
    }
}
