//! Measures the path MTU to the other nodes. The MTU of the local device does not cover the links and switches
//! behind it, and these may drop larger packets without an error.
//!
//! The probes are ICMP echo requests. If a firewall drops them, nothing is measured and nothing changes.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::PathBuf;

use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, setsockopt, socket, sockopt};
use swarm_types::network::set::NetworkSet;
use swarm_worker_network_plan::path_mtu::{PathMtu, Question};
use tracing::{debug, info, warn};

use crate::sys;

/// MTU in bytes that is assumed if that of the device is unknown.
const ETHERNET: u32 = 1500;
/// Size of the socket buffers in bytes, for all probes of a step and their replies. If only large ones were
/// lost there, the measured MTU would be too small.
const ROOM: usize = 4 << 20;

pub(crate) struct MtuProbe {
    widths: PathMtu,
    /// MTU of the local device in bytes.
    device: u32,
    /// Sockets for IPv4 and IPv6, opened with the first probe.
    sockets: [Option<Echoes>; 2],
    /// File with the smallest path MTU, so that the devices of tasks do not change when the daemon restarts.
    file: PathBuf,
    kept: Option<u16>,
}

impl MtuProbe {
    pub(crate) fn open(file: PathBuf) -> Self {
        // A line without its end was not written completely, and is ignored.
        let text = std::fs::read_to_string(&file).ok();
        let kept = text.and_then(|text| text.strip_suffix('\n')?.parse().ok());
        Self { widths: PathMtu::new(kept), device: 0, sockets: [None, None], file, kept }
    }

    /// Returns the smallest path MTU to all nodes; `None` if it is not below `device`, the MTU of the local
    /// device (0: unknown).
    pub(crate) fn narrowest(&mut self, device: u32) -> Option<u32> {
        self.device = if device == 0 { ETHERNET } else { device };
        self.widths.narrowest().map(u32::from).filter(|narrowest| *narrowest < self.device)
    }

    /// Processes the replies since the last call, and sends new probes. Must be called every second.
    pub(crate) fn look(&mut self, set: &NetworkSet) {
        let own = set.own.as_ref().map(|own| own.node);
        let others = set.peers.values().filter(|peer| Some(peer.node) != own && !peer.addr.is_loopback());
        let nodes: BTreeSet<IpAddr> = others.map(|peer| peer.addr).collect();
        let answers: Vec<Question> = self.sockets.iter().flatten().flat_map(Echoes::answers).collect();
        for question in self.widths.step(self.device, &nodes, answers) {
            let socket = &mut self.sockets[usize::from(question.to.is_ipv6())];
            if socket.is_none() {
                *socket = Echoes::open(question.to.is_ipv6())
                    .inspect_err(|e| debug!(error = %e, "path MTU cannot be measured, no ICMP socket"))
                    .ok();
            }
            if let Some(socket) = socket {
                socket.send(question);
            }
        }
        self.keep();
    }

    /// Forgets all results, because the node has left the cluster.
    pub(crate) fn clear(&mut self) {
        self.widths = PathMtu::default();
        self.sockets = [None, None];
        self.keep();
    }

    fn keep(&mut self) {
        let now = self.widths.narrowest();
        if now == self.kept {
            return;
        }
        if let (Some(width), Some(node)) = (now, self.widths.farthest()) {
            info!(%node, bytes = width, "larger packets do not reach the other node, networks use a smaller MTU");
        }
        let written = match now {
            Some(width) => std::fs::write(&self.file, format!("{width}\n")),
            None => swarm_sys::file::remove_if_exists(&self.file),
        };
        written
            .unwrap_or_else(|e| warn!(file = %self.file.display(), error = %e, "path MTU cannot be saved"));
        self.kept = now;
    }
}

/// Sends ICMP echo requests of any size, and receives the replies.
struct Echoes {
    /// A raw ICMP socket. [`UdpSocket`] has the necessary calls for sending and receiving.
    socket: UdpSocket,
    is_six: bool,
    /// Identifier of this process's requests.
    id: [u8; 2],
}

/// Length of the ICMP header: type, code, checksum, identifier, sequence number.
const HEADER: usize = 8;

impl Echoes {
    fn open(is_six: bool) -> io::Result<Self> {
        let (family, protocol) = match is_six {
            true => (AddressFamily::Inet6, SockProtocol::IcmpV6),
            false => (AddressFamily::Inet, SockProtocol::Icmp),
        };
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let socket = socket(family, SockType::Raw, flags, protocol)?;
        sys::for_echoes(&socket, is_six)?;
        setsockopt(&socket, sockopt::RcvBufForce, &ROOM)?;
        setsockopt(&socket, sockopt::SndBufForce, &ROOM)?;
        let [.., high, low] = std::process::id().to_be_bytes();
        Ok(Self { socket: socket.into(), is_six, id: [high, low] })
    }

    /// Returns the bytes before the ICMP header in a packet on the network, and in received data.
    fn headers(&self) -> (usize, usize) {
        if self.is_six { (40, 0) } else { (20, 20) }
    }

    fn send(&self, Question { to, size }: Question) {
        let mut packet = vec![0; usize::from(size) - self.headers().0];
        packet[0] = if self.is_six { 128 } else { 8 };
        packet[4..6].copy_from_slice(&self.id);
        if !self.is_six {
            // The checksum: all other octets are zero. For IPv6 the kernel calculates it.
            let (sum, carry) = 0x0800_u16.overflowing_add(u16::from_be_bytes(self.id));
            packet[2..4].copy_from_slice(&(!(sum + u16::from(carry))).to_be_bytes());
        }
        // A probe that cannot be sent counts as lost.
        let _unanswered = self.socket.send_to(&packet, SocketAddr::new(to, 0));
    }

    /// Returns the probes that were answered since the last call.
    fn answers(&self) -> Vec<Question> {
        let (sent, received) = self.headers();
        let reply = if self.is_six { 129 } else { 0 };
        let mut buffer = vec![0; usize::from(u16::MAX) + 1];
        let mut answers = Vec::new();
        while let Ok((length, from)) = self.socket.recv_from(&mut buffer) {
            let Some(packet) = buffer[..length].get(received..).filter(|packet| packet.len() >= HEADER)
            else {
                continue;
            };
            if packet[0] == reply && packet[4..6] == self.id {
                let size = u16::try_from(packet.len() + sent).unwrap_or(u16::MAX);
                answers.push(Question { to: from.ip(), size });
            }
        }
        answers
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    #[test]
    fn the_kernel_answers_packets_of_every_size() {
        for to in ["127.0.0.1", "::1"] {
            let to: IpAddr = to.parse().unwrap();
            let Ok(echoes) = Echoes::open(to.is_ipv6()) else { continue };
            if to.is_ipv6() && UdpSocket::bind((to, 0)).is_err() {
                continue;
            }
            let sent: BTreeSet<Question> = [1280, 1281, 1500, 9000].map(|size| Question { to, size }).into();
            sent.iter().for_each(|question| echoes.send(*question));
            let (mut answered, since) = (BTreeSet::new(), Instant::now());
            while answered != sent {
                assert!(since.elapsed() < Duration::from_secs(30), "{answered:?}");
                answered.extend(echoes.answers());
                std::thread::yield_now();
            }
        }
    }

    #[test]
    fn what_was_known_is_known_to_the_next() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("width");
        for (text, known) in
            [("1400\n", Some(1400)), ("14", None), ("", None), ("x\n", None), ("9000\n", None)]
        {
            std::fs::write(&file, text).unwrap();
            let mut wires = MtuProbe::open(file.clone());
            assert_eq!((wires.narrowest(1500), wires.narrowest(1300)), (known, None), "{text:?}");
        }
        std::fs::write(&file, "1400\n").unwrap();
        let mut wires = MtuProbe::open(file.clone());
        wires.look(&NetworkSet::default());
        assert_eq!(wires.narrowest(0), Some(1400));
        wires.clear();
        assert_eq!(wires.narrowest(0), None);
        assert!(!file.exists());
    }
}
