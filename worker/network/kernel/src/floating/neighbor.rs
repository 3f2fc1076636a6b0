//! Announcements and probes of a floating address: ARP (RFC 5227) and neighbor discovery (RFC 4861).
//!
//! A packet ends with the generation of its sender, in the form of a nonce option (RFC 3971). For ARP that is padding of the
//! frame. Other hosts ignore both.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};

use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockType, recv, send, socket};
use swarm_sys::netlink::octets;
use swarm_worker_network_plan::kernel::Mac;

use super::Interface;
use crate::segment::checksum;
use crate::sys;

/// Type and length of the option, and the first bytes of the nonce. The generation follows.
const TAG: &[u8; 8] = b"\x0e\x02swarmd";
/// Ethernet type, and the header of ARP for IPv4 over Ethernet up to the operation.
const ARP: [u8; 8] = [8, 6, 0, 1, 8, 0, 6, 4];
const ICMPV6: u8 = 58;
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
/// Flag of an advertisement that replaces cached entries.
const OVERRIDE: u8 = 0x20;
/// Most frames in one reading.
const MOST_FRAMES: usize = 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Announcement,
    Probe,
}

/// A packet socket for one address. Closing it blocks for 10 ms or more.
#[derive(Debug)]
pub struct Neighbors {
    socket: OwnedFd,
    interface: Interface,
    mac: Mac,
    addr: IpAddr,
}

impl Neighbors {
    /// Opens the socket on an interface.
    pub fn open(interface: &Interface, addr: IpAddr) -> io::Result<Neighbors> {
        let unfit =
            || format!("{} is not an Ethernet interface: use --hook to route the address", interface.name);
        let mac = interface.mac.ok_or_else(|| io::Error::other(unfit()))?;
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let socket = socket(AddressFamily::Packet, SockType::Raw, flags, None)?;
        if addr.is_ipv6() {
            sys::attach_filter(socket.as_fd(), &mut discovery_filter())?;
        }
        let protocol = if addr.is_ipv4() { libc::ETH_P_ARP } else { libc::ETH_P_IPV6 };
        sys::bind_to_frames(socket.as_fd(), interface.index, protocol)?;
        Ok(Neighbors { socket, interface: interface.clone(), mac, addr })
    }

    /// Returns the interface as it was when the socket was opened.
    pub fn interface(&self) -> &Interface {
        &self.interface
    }

    /// Makes the neighbors send packets for the address to this host.
    pub fn announce(&self, generation: u64) {
        self.send(Kind::Announcement, generation);
    }

    /// Makes any other machine with the address respond.
    pub fn probe(&self, generation: u64) {
        self.send(Kind::Probe, generation);
    }

    /// A packet that cannot be sent counts as lost.
    fn send(&self, kind: Kind, generation: u64) {
        let frame = frame(kind, (self.mac, self.interface.own), self.addr, generation);
        let _lost = send(self.socket.as_raw_fd(), &frame, MsgFlags::empty());
    }

    /// Returns the interfaces that have claimed the address since the last call, each with its generation or 0.
    pub fn claims(&self) -> Vec<(Mac, u64)> {
        let mut frame = [0; 128];
        let frames = std::iter::from_fn(|| {
            let length = recv(self.socket.as_raw_fd(), &mut frame, MsgFlags::empty()).ok()?;
            Some(claim(&frame[..length], self.addr))
        });
        frames.take(MOST_FRAMES).flatten().collect()
    }
}

fn frame(kind: Kind, (mac, own): (Mac, IpAddr), addr: IpAddr, generation: u64) -> Vec<u8> {
    let tag = [*TAG, generation.to_be_bytes()].concat();
    let IpAddr::V6(target) = addr else {
        let sender = if kind == Kind::Probe { Ipv4Addr::UNSPECIFIED.into() } else { addr };
        return [
            &[0xff; 6][..],
            &mac.0,
            &ARP,
            &[0, 1],
            &mac.0,
            &octets(sender),
            &[0; 6],
            &octets(addr),
            &tag,
        ]
        .concat();
    };
    let [.., high, low] = target.segments();
    // A probe has a source, unlike that of duplicate address detection, whose response would redirect all neighbors.
    let (from, to, kind, flags, option) = match kind {
        Kind::Probe => (own, Ipv6Addr::new(0xff02, 0, 0, 0, 0, 1, 0xff00 | high, low), SOLICITATION, 0, 1),
        Kind::Announcement => (addr, Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1), ADVERTISEMENT, OVERRIDE, 2),
    };
    let mut body =
        [&[kind, 0, 0, 0, flags, 0, 0, 0][..], &target.octets(), &[option, 1], &mac.0, &tag].concat();
    let (ends, length) = ([octets(from), octets(to.into())].concat(), 48);
    let sum = checksum(ends.iter().chain(&[0, length, 0, ICMPV6]).chain(&body));
    body[2..4].copy_from_slice(&sum.to_be_bytes());
    let header = [0x86, 0xdd, 0x60, 0, 0, 0, 0, length, ICMPV6, 255];
    [&[0x33, 0x33][..], &to.octets()[12..], &mac.0, &header, &ends, &body].concat()
}

/// Returns the sender and the generation of a frame that claims the address.
fn claim(frame: &[u8], addr: IpAddr) -> Option<(Mac, u64)> {
    let has = |at: usize, bytes: &[u8]| frame.get(at..).is_some_and(|rest| rest.starts_with(bytes));
    let tag = if addr.is_ipv4() { 42 } else { 86 };
    let generation = frame.get(tag..).and_then(|rest| rest.strip_prefix(TAG)?.first_chunk());
    let generation = generation.map_or(0, |bytes| u64::from_be_bytes(*bytes));
    let bytes = octets(addr);
    // The MAC address in the packet counts, because switches may respond on behalf of this host.
    let (is_claim, mac) = match addr {
        IpAddr::V4(_) => (has(12, &ARP) && (has(28, &bytes) || generation != 0 && has(38, &bytes)), 22),
        IpAddr::V6(_) => {
            let is_claim = has(54, &[ADVERTISEMENT]) || generation != 0 && has(54, &[SOLICITATION]);
            (has(20, &[ICMPV6, 255]) && has(62, &bytes) && is_claim, if has(78, &[2, 1]) { 80 } else { 6 })
        }
    };
    is_claim.then_some((Mac(*frame.get(mac..)?.first_chunk()?), generation))
}

/// Returns the classic BPF program that keeps ICMPv6 packets from this link, whose hop limit is 255.
fn discovery_filter() -> [libc::sock_filter; 4] {
    let (load, skip, keep) = (0x28, 0x15, 0x06);
    let wanted = u16::from_be_bytes([ICMPV6, 255]).into();
    [(load, 20, 0), (skip, wanted, 1), (keep, 128, 0), (keep, 0, 0)].map(|(code, k, jf)| libc::sock_filter {
        code,
        jt: 0,
        jf,
        k,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn addresses(is_v4: bool) -> [IpAddr; 2] {
        if is_v4 { ["192.0.2.1", "192.0.2.50"] } else { ["fd00::1", "fd00::50"] }
            .map(|text| text.parse().unwrap())
    }

    proptest! {
        #[test]
        fn a_packet_claims_only_its_own_address(is_v4: bool, mac: [u8; 6], generation in 1_u64..) {
            let ([own, addr], mac) = (addresses(is_v4), Mac(mac));
            for kind in [Kind::Announcement, Kind::Probe] {
                let frame = frame(kind, (mac, own), addr, generation);
                prop_assert_eq!(claim(&frame, addr), Some((mac, generation)));
                prop_assert_eq!(claim(&frame, own), None);
            }
            prop_assert_eq!(claim(&frame(Kind::Probe, (mac, own), addr, 0), addr), None);
        }

        #[test]
        fn a_truncated_packet_has_no_generation(is_v4: bool, cut in 1..58_usize, at in 0..58_usize, byte: u8) {
            let [own, addr] = addresses(is_v4);
            let mut frame = frame(Kind::Announcement, (Mac::default(), own), addr, 7);
            frame[at] = byte;
            prop_assert!(claim(&frame[..frame.len() - cut], addr).is_none_or(|(_, generation)| generation == 0));
        }
    }
}
