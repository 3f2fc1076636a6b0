//! Sockets from `/proc/net`, for kernels without `sock_diag`. The kernel goes through all connections of the machine to
//! fill these files.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use swarm_sys::listener::{Connection, Transport};

/// Socket states in `/proc/net/tcp` and `/proc/net/udp`: `TCP_LISTEN`; and a bound UDP socket without a peer.
const LISTENS: u8 = 10;
const BOUND: u8 = 7;

/// A line of a table.
#[derive(Debug, PartialEq, Eq)]
struct Socket {
    local: SocketAddr,
    state: u8,
    send_queue: u32,
}

/// Returns the addresses that accept traffic according to the tables in a folder.
pub(super) fn listeners(network: &Path, transport: Transport) -> Vec<SocketAddr> {
    let state = if transport == Transport::Tcp { LISTENS } else { BOUND };
    read(network, transport).filter(|socket| socket.state == state).map(|socket| socket.local).collect()
}

/// Returns the TCP connections according to the tables in a folder.
pub(super) fn connections(network: &Path) -> Vec<Connection> {
    let connection = |socket: Socket| Connection::of(socket.local, socket.state, socket.send_queue);
    read(network, Transport::Tcp).filter_map(connection).collect()
}

fn read(network: &Path, transport: Transport) -> impl Iterator<Item = Socket> {
    let names = if transport == Transport::Tcp { ["tcp", "tcp6"] } else { ["udp", "udp6"] };
    let tables = names.map(|name| std::fs::read_to_string(network.join(name)).unwrap_or_default());
    tables.into_iter().flat_map(|table| table.lines().filter_map(socket).collect::<Vec<_>>())
}

fn socket(line: &str) -> Option<Socket> {
    let mut fields = line.split_whitespace().skip(1);
    let (addr, port) = fields.next()?.split_once(':')?;
    let state = fields.nth(1)?;
    let (send_queue, _) = fields.next()?.split_once(':')?;
    Some(Socket {
        local: SocketAddr::new(address(addr)?, u16::from_str_radix(port, 16).ok()?),
        state: u8::from_str_radix(state, 16).ok()?,
        send_queue: u32::from_str_radix(send_queue, 16).ok()?,
    })
}

/// The kernel prints an address as numbers of 32 bits in the machine's byte order.
fn address(text: &str) -> Option<IpAddr> {
    let mut bytes = Vec::new();
    for at in (0..text.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(text.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    }
    let v4 = <[u8; 4]>::try_from(&bytes[..]).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(&bytes[..]).map(|v6| IpAddr::from(v6).to_canonical())).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_both_families_are_read() {
        let expect = |line: &str, local: &str, state, send_queue| {
            assert_eq!(socket(line), Some(Socket { local: local.parse().unwrap(), state, send_queue }));
        };
        expect("   0: 00000000:0050 00000000:0000 0A 0:0", "0.0.0.0:80", LISTENS, 0);
        expect("   0: 0100007F:0035 00000000:0000 07 0:0", "127.0.0.1:53", BOUND, 0);
        expect("   0: 00000000000000000000000001000000:1F90 0000:0000 0A 0:0", "[::1]:8080", LISTENS, 0);
        expect("   0: 0000000000000000FFFF00000100000A:0050 0000:D431 04 1F:0", "10.0.0.1:80", 4, 31);
        for other in ["  sl  local_address rem_address   st tx_queue rx_queue", "", "0: 123:50 0:0 0A 0:0"] {
            assert_eq!(socket(other), None);
        }
    }
}
