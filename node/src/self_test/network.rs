//! The network between the test's nodes: each has a veth pair to a router, which is the network namespace of the checks.
//!
//! No device leads out of these namespaces. The addresses are reserved for documentation (RFC 5737).

use std::fs::File;
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd, OwnedFd};

use anyhow::Context;
use nix::errno::Errno;
use nix::net::if_::if_nametoindex;
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::socket::{self, AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, sockopt};
use swarm_sys::netlink::{Buffer, CREATE, Socket, Writer};

// Messages and attributes of rtnetlink(7).
const RTM_NEWLINK: u16 = 16;
const RTM_NEWADDR: u16 = 20;
const RTM_NEWROUTE: u16 = 24;
const IFLA_IFNAME: u16 = 3;
const IFLA_LINKINFO: u16 = 18;
const IFLA_NET_NS_FD: u16 = 28;
const IFLA_INFO_KIND: u16 = 1;
const IFLA_INFO_DATA: u16 = 2;
const VETH_INFO_PEER: u16 = 1;
const IFA_LOCAL: u16 = 2;
const RTA_GATEWAY: u16 = 5;
const AF_INET: u8 = 2;

/// Returns the address of node 1 or 2. Each link is a /30, in which the router has the address before it.
pub(super) fn address(node: u8) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, 4 * node + 2)
}

/// Moves the calling thread from the router's network namespace to a new one that is connected to it.
pub(super) fn enter_new_node(node: u8) -> anyhow::Result<()> {
    let current = || File::open("/proc/thread-self/ns/net").context("open the network namespace");
    let (router, port) = (current()?, format!("node{node}"));
    let gateway = Ipv4Addr::from_bits(address(node).to_bits() - 1);
    unshare(CloneFlags::CLONE_NEWNET).context("create a network namespace")?;
    let own = current()?;
    create_veth("eth0", &port, &router).context("create a veth pair")?;
    setns(&router, CloneFlags::CLONE_NEWNET).context("enter the router")?;
    configure(&port, gateway).context("configure the router")?;
    std::fs::write("/proc/sys/net/ipv4/ip_forward", "1").context("enable forwarding in the router")?;
    setns(&own, CloneFlags::CLONE_NEWNET).context("enter the node")?;
    set_up("lo").and_then(|()| configure("eth0", address(node))).context("configure the node")?;
    let route = request(RTM_NEWROUTE, CREATE, |w| {
        // `struct rtmsg`: a static unicast route to 0.0.0.0/0 in the main table.
        w.fixed(&[AF_INET, 0, 0, 0, 254, 4, 0, 1, 0, 0, 0, 0]);
        w.bytes(RTA_GATEWAY, &gateway.octets());
    });
    route.context("add the default route")
}

/// True if the kernel can create a WireGuard device. It is tried in a namespace that ends with its thread.
pub(super) fn kernel_has_wireguard() -> bool {
    let create = || {
        unshare(CloneFlags::CLONE_NEWNET)?;
        request(RTM_NEWLINK, CREATE, |w| {
            link(w, "wg0", false);
            w.nest(IFLA_LINKINFO, |w| w.text(IFLA_INFO_KIND, "wireguard"));
        })
    };
    std::thread::spawn(create).join().is_ok_and(|created| created.is_ok())
}

fn create_veth(name: &str, peer: &str, peer_namespace: &File) -> anyhow::Result<()> {
    let peer = |w: &mut Writer<'_>| {
        link(w, peer, false);
        w.u32(IFLA_NET_NS_FD, peer_namespace.as_raw_fd().cast_unsigned());
    };
    request(RTM_NEWLINK, CREATE, |w| {
        link(w, name, false);
        w.nest(IFLA_LINKINFO, |w| {
            w.text(IFLA_INFO_KIND, "veth");
            w.nest(IFLA_INFO_DATA, |w| w.nest(VETH_INFO_PEER, peer));
        });
    })
}

fn configure(device: &str, address: Ipv4Addr) -> anyhow::Result<()> {
    let index = if_nametoindex(device)?;
    request(RTM_NEWADDR, CREATE, |w| {
        w.fixed(&[[AF_INET, 30, 0, 0], index.to_ne_bytes()].concat());
        w.bytes(IFA_LOCAL, &address.octets());
    })?;
    set_up(device)
}

fn set_up(device: &str) -> anyhow::Result<()> {
    request(RTM_NEWLINK, 0, |w| link(w, device, true))
}

/// Writes a `struct ifinfomsg` and the device's name.
fn link(w: &mut Writer<'_>, name: &str, is_up: bool) {
    w.fixed(&[0, 0, u32::from(is_up), u32::from(is_up)].map(u32::to_ne_bytes).concat());
    w.text(IFLA_IFNAME, name);
}

fn request(kind: u16, flags: u16, fill: impl FnOnce(&mut Writer<'_>)) -> anyhow::Result<()> {
    let mut requests = Buffer::default();
    requests.message(kind, flags, fill);
    match Socket::open(SockProtocol::NetlinkRoute)?.send_all(&mut requests)?.pop() {
        Some((_, refusal)) => Err(anyhow::anyhow!("{refusal}")),
        None => Ok(()),
    }
}

/// Records the packets that pass the router.
pub(super) struct Capture(OwnedFd);

/// What a [`Capture`] has seen.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Traffic {
    pub(super) wireguard_bytes: usize,
    pub(super) has_plaintext: bool,
}

impl Capture {
    pub(super) fn start() -> anyhow::Result<Self> {
        let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
        let socket = socket::socket(AddressFamily::Packet, SockType::Datagram, flags, SockProtocol::EthAll);
        let socket = socket.context("open a packet socket")?;
        socket::setsockopt(&socket, sockopt::RcvBufForce, &(32 << 20)).context("size the packet socket")?;
        Ok(Self(socket))
    }

    pub(super) fn end(self, plaintext: &[u8]) -> anyhow::Result<Traffic> {
        let (mut traffic, mut packet) = (Traffic::default(), vec![0; 1 << 16]);
        loop {
            match socket::recv(self.0.as_raw_fd(), &mut packet, MsgFlags::empty()) {
                Err(Errno::EAGAIN) => return Ok(traffic),
                length => traffic.add(&packet[..length.context("read the captured packets")?], plaintext),
            }
        }
    }
}

impl Traffic {
    fn add(&mut self, packet: &[u8], plaintext: &[u8]) {
        // IPv4 without options, UDP, and WireGuard's message type for transport data.
        if packet.get(28..32) == Some(&[4, 0, 0, 0]) && packet[0] == 0x45 && packet[9] == 17 {
            self.wireguard_bytes += packet.len();
        }
        self.has_plaintext |= packet.windows(plaintext.len()).any(|part| part == plaintext);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_wireguard_counts_as_encrypted() {
        let seen = |payload: &[u8]| {
            let mut packet = [&[0; 28], payload].concat();
            (packet[0], packet[9]) = (0x45, 17);
            let mut traffic = Traffic::default();
            traffic.add(&packet, b"secret");
            traffic.add(&[], b"secret");
            (traffic.wireguard_bytes, traffic.has_plaintext)
        };
        assert_eq!(seen(b"\x04\0\0\0cipher"), (38, false));
        assert_eq!(seen(b"\x08\0\0\0secret"), (0, true));
    }
}
