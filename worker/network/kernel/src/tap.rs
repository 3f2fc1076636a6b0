//! A packet socket on the VXLAN device of a sandbox: reads the headers of the traffic with other nodes, and sends probes.
//!
//! The last two bytes of a frame's MAC addresses are the indexes of the nodes.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};

use nix::errno::Errno;
use nix::net::if_::if_nametoindex;
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockType, recv, send, setsockopt, socket, sockopt,
};
use swarm_worker_network_plan::address::{VXLAN, vtep_mac};
use swarm_worker_network_plan::reachability::{PROBE_PORT, Packet};

use crate::segment::{self, ACK, RST, SYN, TCP};
use crate::sys;

/// Bytes that are read of a frame: the headers of Ethernet, IPv6 and TCP.
const HEADERS: u16 = 14 + 40 + 20;
/// Size of the receive buffer in bytes.
const BUFFER: usize = 256 << 10;
/// Most frames in one reading. The buffer holds fewer, but may fill as fast as it is read.
const MOST_FRAMES: usize = 2048;
/// High byte of the source ports of probes; the low byte is their number. These ports are above Linux's ephemeral ones.
const SOURCE_PORTS: u8 = 0xfe;
const IPV4: u16 = 0x0800;
const IPV6: u16 = 0x86dd;

/// The socket of one network.
#[derive(Debug)]
pub struct Tap {
    socket: OwnedFd,
    vni: u32,
    /// Index of this node.
    own: u16,
    ignored: BTreeSet<u16>,
}

impl Tap {
    /// Opens the socket in the sandbox that the calling thread is in. `own`: index of this node.
    pub fn open(vni: u32, own: u16) -> io::Result<Tap> {
        let device = if_nametoindex(VXLAN)?;
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let socket = socket(AddressFamily::Packet, SockType::Raw, flags, None)?;
        setsockopt(&socket, sockopt::RcvBuf, &BUFFER)?;
        let ignored = BTreeSet::new();
        sys::attach_filter(socket.as_fd(), &mut filter(own, &ignored))?;
        sys::bind_to_frames(socket.as_fd(), device, libc::ETH_P_ALL)?;
        Ok(Tap { socket, vni, own, ignored })
    }

    /// Makes the kernel leave out the packets of these nodes, except for answers to probes.
    pub fn ignore(&mut self, nodes: &BTreeSet<u16>) -> io::Result<()> {
        if self.ignored != *nodes {
            sys::attach_filter(self.socket.as_fd(), &mut filter(self.own, nodes))?;
            self.ignored.clone_from(nodes);
        }
        Ok(())
    }

    /// Waits for a packet or an error. At other times, packets do not wake the runtime.
    pub async fn readable(&self) -> io::Result<()> {
        sys::readable(self.socket.as_fd()).await
    }

    /// Returns the packets since the last call, each with the index of the other node, and true if none is missing.
    ///
    /// # Errors
    /// If the device was removed or taken down.
    pub fn read(&self) -> io::Result<(Vec<(u16, Packet)>, bool)> {
        let (mut packets, mut frame) = (Vec::new(), [0; HEADERS as usize]);
        for _ in 0..MOST_FRAMES {
            match recv(self.socket.as_raw_fd(), &mut frame, MsgFlags::empty()) {
                Ok(length) => packets.extend(classify(&frame[..length], self.own)),
                Err(Errno::EAGAIN) => return Ok((packets, !self.has_dropped()?)),
                Err(errno) => return Err(errno.into()),
            }
        }
        Ok((packets, false))
    }

    /// True if the buffer has overflowed since the last call.
    fn has_dropped(&self) -> io::Result<bool> {
        // Two counters of 32 bits: all packets, and dropped ones.
        let mut counters = [0; 8];
        sys::socket_option_bytes(
            self.socket.as_fd(),
            libc::SOL_PACKET,
            libc::PACKET_STATISTICS,
            &mut counters,
        )?;
        Ok(counters[4..] != [0; 4])
    }

    /// Sends a probe to a node. One that cannot be sent counts as lost.
    pub fn probe(&self, node: u16, source: IpAddr, destination: IpAddr, number: u8) {
        let from = SocketAddr::new(source, u16::from_be_bytes([SOURCE_PORTS, number]));
        let frame = frame(self.vni, (self.own, from), (node, SocketAddr::new(destination, PROBE_PORT)), SYN);
        let _lost = send(self.socket.as_raw_fd(), &frame, MsgFlags::empty());
    }
}

impl Drop for Tap {
    /// Closing a packet socket blocks for 10 ms or more, so another thread closes the last descriptor.
    fn drop(&mut self) {
        let Ok(placeholder) = std::fs::File::open("/dev/null") else { return };
        let socket = std::mem::replace(&mut self.socket, placeholder.into());
        drop(std::thread::Builder::new().name("sw-close".into()).spawn(move || drop(socket)));
    }
}

/// Builds a frame with an empty TCP segment. `from` and `to`: the index of a node, and an address behind it.
fn frame(vni: u32, from: (u16, SocketAddr), to: (u16, SocketAddr), flags: u8) -> Vec<u8> {
    let kind = if to.1.is_ipv4() { IPV4 } else { IPV6 };
    let macs = [to.0, from.0].map(|node| vtep_mac(vni, node).0);
    [macs.as_flattened(), &kind.to_be_bytes(), &segment::packet(from.1, to.1, flags)].concat()
}

/// Returns the index of the other node, and the kind of the packet; none if it is no IP packet.
fn classify(frame: &[u8], own: u16) -> Option<(u16, Packet)> {
    let word = |at: usize| Some(u16::from_be_bytes([*frame.get(at)?, *frame.get(at + 1)?]));
    let is_sent = word(10)? == own;
    let node = word(if is_sent { 4 } else { 10 })?;
    let (protocol, header, length) = match word(12)? {
        IPV4 => (*frame.get(23)?, usize::from(frame.get(14)? & 15) * 4, usize::from(word(16)?)),
        IPV6 => (*frame.get(20)?, 40, usize::from(word(18)?) + 40),
        _ => return None,
    };
    let Some(tcp) = frame.get(14 + header..).filter(|tcp| protocol == TCP && tcp.len() >= 20) else {
        return Some((node, if is_sent { Packet::Request } else { Packet::Data }));
    };
    let (flags, has_data) = (tcp[13] & (SYN | RST | ACK), length != header + usize::from(tcp[12] >> 4) * 4);
    let is_of_probe = tcp[..2] == PROBE_PORT.to_be_bytes() && tcp[2] == SOURCE_PORTS;
    let packet = match (is_sent, flags) {
        (true, SYN) => Packet::Connect,
        (true, _) if has_data => Packet::Request,
        (true, _) | (false, SYN) => Packet::Other,
        (false, _) if is_of_probe => Packet::ProbeAnswer(tcp[3]),
        (false, _) if flags & SYN != 0 => Packet::Answer,
        (false, _) => Packet::Data,
    };
    Some((node, packet))
}

/// Returns the classic BPF program of [`Tap::ignore`].
fn filter(own: u16, ignored: &BTreeSet<u16>) -> Vec<libc::sock_filter> {
    let instruction = |code, k: u16, jt, jf| libc::sock_filter { code, jt, jf, k: k.into() };
    let load = |offset| instruction(0x28, offset, 0, 0);
    // Skips `then` instructions if the loaded 16 bits have this value, else `otherwise`.
    let skip = |value, then, otherwise| instruction(0x15, value, then, otherwise);
    let jump = |over| instruction(0x05, over, 0, 0);
    let (keep, discard) = (instruction(0x06, HEADERS, 0, 0), instruction(0x06, 0, 0, 0));
    let source_port = [load(12), skip(IPV4, 0, 2), load(14 + 20), jump(1), load(14 + 40)];
    let probe_answer = [skip(PROBE_PORT, 0, 1), keep];
    let other_node = [load(10), skip(own, 0, 1), load(4)];
    let mut program = [source_port.as_slice(), &probe_answer, &other_node].concat();
    program.extend(ignored.iter().flat_map(|node| [skip(*node, 0, 1), discard]));
    program.push(keep);
    program
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixDatagram;

    use proptest::prelude::*;

    use super::*;

    /// The kernel runs a filter on any socket, so a pair of Unix sockets stands in for the device.
    #[test]
    fn only_answers_to_probes_are_read_of_ignored_nodes() {
        let (device, socket) = UnixDatagram::pair().unwrap();
        socket.set_nonblocking(true).unwrap();
        sys::attach_filter(socket.as_fd(), &mut filter(1, &(3..253).collect())).unwrap();
        for addr in ["10.0.0.1", "fd00::1"] {
            let at = |node, port| (node, SocketAddr::new(addr.parse().unwrap(), port));
            for (from, to, flags, expected) in [
                (at(1, 40_000), at(2, 80), SYN, Some((2, Packet::Connect))),
                (at(2, 80), at(1, 40_000), SYN | ACK, Some((2, Packet::Answer))),
                (at(1, 40_000), at(2, 80), ACK, Some((2, Packet::Other))),
                (at(2, 80), at(1, 40_000), ACK, Some((2, Packet::Data))),
                (at(2, 0xfe07), at(1, 9), SYN, Some((2, Packet::Other))),
                (at(1, 9), at(2, 0xfe07), RST | ACK, Some((2, Packet::Other))),
                (at(1, 40_000), at(3, 80), SYN, None),
                (at(252, 80), at(1, 40_000), ACK, None),
                (at(3, 9), at(1, 0xfe07), RST | ACK, Some((3, Packet::ProbeAnswer(7)))),
            ] {
                device.send(&frame(4097, from, to, flags)).unwrap();
                let mut read = [0; 100];
                let packet = socket.recv(&mut read).ok().and_then(|length| classify(&read[..length], 1));
                assert_eq!(packet, expected, "{from:?} to {to:?}");
            }
        }
    }

    proptest! {
        #[test]
        fn damaged_frames_keep_their_node(length in 24..=54_usize, at in 14..54_usize, byte: u8) {
            let addr = SocketAddr::from(([10, 0, 0, 1], 80));
            let mut frame = frame(4097, (2, addr), (1, addr), ACK);
            frame[at] = byte;
            prop_assert_eq!(classify(&frame[..length], 1).map(|(node, _)| node), Some(2));
        }
    }
}
