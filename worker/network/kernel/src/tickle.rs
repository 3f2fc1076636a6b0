//! Resets TCP connections whose client waits for data from an address that has gone.
//!
//! A client that only waits sends nothing, and would wait for ever. It gets a SYN-ACK from the address that it
//! called. That does not fit an established connection, so the client answers with an ACK of its own state (RFC
//! 9293, 3.10.7.4), and that ACK is refused as any packet to an address that has gone. Clusters of Samba use a
//! similar method when an address moves. The kernel does not take a SYN-ACK for the start of a connection and
//! tracks none, so the answer is routed as any other packet.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;

use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, SockaddrStorage, sendto, socket,
};

use crate::segment::{self, ACK, SYN};

/// A TCP connection, with the addresses that its client uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Connection {
    pub(crate) client: SocketAddr,
    pub(crate) called: SocketAddr,
}

/// Sends a SYN-ACK to the clients of these connections. The calling thread must be in the namespace of their node or
/// network.
pub(crate) fn all(connections: &[Connection]) -> io::Result<()> {
    for family in [AddressFamily::Inet, AddressFamily::Inet6] {
        let is_six = family == AddressFamily::Inet6;
        let mut of_it = connections.iter().filter(|one| one.client.is_ipv6() == is_six).peekable();
        if of_it.peek().is_none() {
            continue;
        }
        // Packets contain their IP header, so that they can have any source address.
        let raw = socket(family, SockType::Raw, SockFlag::SOCK_CLOEXEC, SockProtocol::Raw)?;
        for one in of_it {
            let to = SockaddrStorage::from(SocketAddr::new(one.client.ip(), 0));
            let packet = segment::packet(one.called, one.client, SYN | ACK);
            // An unreachable client has gone, or its node has.
            let _unreachable = sendto(raw.as_raw_fd(), &packet, &to, MsgFlags::MSG_DONTWAIT);
        }
    }
    Ok(())
}
