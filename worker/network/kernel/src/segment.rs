//! Builds IP packets with an empty TCP segment.

use std::net::{IpAddr, SocketAddr};

/// Number of the protocol in an IP header.
pub(crate) const TCP: u8 = 6;
/// Flags of a segment.
pub(crate) const SYN: u8 = 1 << 1;
pub(crate) const RST: u8 = 1 << 2;
pub(crate) const ACK: u8 = 1 << 4;

/// Builds a packet with these flags.
pub(crate) fn packet(from: SocketAddr, to: SocketAddr, flags: u8) -> Vec<u8> {
    const WORDS: u8 = 5;
    let mut tcp = [0; 20];
    tcp[..2].copy_from_slice(&from.port().to_be_bytes());
    tcp[2..4].copy_from_slice(&to.port().to_be_bytes());
    (tcp[12], tcp[13]) = (WORDS << 4, flags);
    let (addresses, mut packet) = match (from.ip(), to.ip()) {
        (IpAddr::V4(from), IpAddr::V4(to)) => {
            let addresses = [from.octets(), to.octets()].concat();
            let mut head = [0x45, 0, 0, 40, 0, 0, 0, 0, 64, TCP, 0, 0];
            let sum = checksum(head.iter().chain(&addresses));
            head[10..].copy_from_slice(&sum.to_be_bytes());
            (addresses.clone(), [head.as_slice(), &addresses].concat())
        }
        (from, to) => {
            let octets = |addr: IpAddr| match addr {
                IpAddr::V4(addr) => addr.to_ipv6_mapped().octets(),
                IpAddr::V6(addr) => addr.octets(),
            };
            let addresses = [octets(from), octets(to)].concat();
            let head = [0x60, 0, 0, 0, 0, 20, TCP, 64];
            (addresses.clone(), [head.as_slice(), &addresses].concat())
        }
    };
    let pseudo = [addresses.as_slice(), &[0, TCP, 0, 20]].concat();
    let sum = checksum(pseudo.iter().chain(&tcp));
    tcp[16..18].copy_from_slice(&sum.to_be_bytes());
    packet.extend(tcp);
    packet
}

/// Returns the Internet checksum (RFC 1071) of an even number of bytes.
pub(crate) fn checksum<'a>(bytes: impl Iterator<Item = &'a u8>) -> u16 {
    let weigh = |(n, byte): (usize, &u8)| u32::from(*byte) << if n % 2 == 0 { 8 } else { 0 };
    let mut sum: u32 = bytes.enumerate().map(weigh).sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !u16::try_from(sum).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packets_are_whole() {
        for (client, called) in [("10.0.0.7:40000", "10.0.0.2:80"), ("[fd00::7]:40000", "[fd00::2]:80")] {
            let client: SocketAddr = client.parse().unwrap();
            let packet = packet(called.parse().unwrap(), client, SYN | ACK);
            let (head, tcp) = packet.split_at(packet.len() - 20);
            let addresses = &head[if client.is_ipv4() { 12 } else { 8 }..];
            // With the checksum included, the sum is zero.
            let pseudo = [addresses, &[0, 6, 0, 20]].concat();
            assert_eq!(checksum(pseudo.iter().chain(tcp)), 0, "{client}");
            assert!(client.is_ipv6() || checksum(head.iter()) == 0);
            assert_eq!(tcp[..4], [0, 80, 0x9c, 0x40]);
        }
    }
}
