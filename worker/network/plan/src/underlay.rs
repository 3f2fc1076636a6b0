//! Underlay: the base of all networks of a node: the node itself, the other nodes, and the host.
//!
//! Reads:   the nodes that the managers sent, facts about the host.
//! Writes:  nothing: returns addresses and sizes.
//! Never:   returns an address outside of the tunnel for an encrypted network.
//! Start:   [`Underlay`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use swarm_types::defaults;
use swarm_types::id::NodeId;
use swarm_types::network::NetworkDriver;
use swarm_types::network::endpoint::{Listener, Protocol};
use swarm_types::network::set::{NetworkPart, Peer, SelfPart};

use super::address::Version;

/// Facts about the host.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Facts {
    /// Host's own address for other nodes, if it is set on the node (`--data-path-addr`); else the managers' data
    /// is used.
    pub underlay: Option<IpAddr>,
    /// Address from which the host sends, if NAT translates it to the one that other nodes use.
    pub behind_nat: Option<IpAddr>,
    /// Largest packet in bytes of the device that has this address; 0: 1500.
    pub underlay_mtu: u32,
    /// Largest packet in bytes of the device of the default route; 0: there is none.
    pub outbound_mtu: u32,
    /// Largest packet that gets through to all other nodes, if that is less.
    pub narrowest: Option<u32>,
    /// Largest packet of the encrypted tunnel; none: there is no tunnel.
    pub tunnel_mtu: Option<u32>,
    /// True if the kernel has IPv6 and it is not disabled.
    pub ipv6: bool,
    /// Devices that get their IPv6 routes from router advertisements. A host that forwards IPv6 ignores these,
    /// unless the device has `accept_ra=2`.
    pub router_devices: BTreeSet<String>,
    /// Programs of this host that listen on ports which services publish on every node; they keep these ports here.
    pub listeners: BTreeSet<Listener>,
}

impl Facts {
    /// Returns the largest packet that this node can send to all others; 0: unknown.
    pub fn wire(&self) -> u32 {
        self.narrowest.map_or(self.underlay_mtu, |narrowest| narrowest.min(known(self.underlay_mtu)))
    }

    /// Returns the MTU of the node's own networks if the host's is below the default; otherwise 0.
    pub fn bridge_mtu(&self) -> u32 {
        let least = known(self.underlay_mtu).min(known(self.outbound_mtu));
        if least < ETHERNET { least } else { 0 }
    }
}

/// The node itself, the other nodes, and the facts about the host.
#[derive(Debug, Clone)]
pub(crate) struct Underlay {
    pub(crate) own: Arc<SelfPart>,
    pub(crate) peers: BTreeMap<NodeId, Arc<Peer>>,
    pub(crate) facts: Facts,
    /// Largest packet that this node and all others accept from each other. No network has a larger MTU on any
    /// node: a receiver drops packets that are too large without an error.
    common_mtu: u32,
}

/// MTU of most devices, in bytes.
const ETHERNET: u32 = 1500;
/// Smallest MTU that is assumed for a node: every host has to accept it (RFC 1122, 3.3.3), and a smaller number
/// from one node would stop the networks of all others.
const LEAST: u32 = 576;

/// Size of VXLAN's outer headers over IPv4: 20 IP, 8 UDP, 8 VXLAN, 14 Ethernet.
const OVERHEAD_V4: u32 = 50;
const OVERHEAD_V6: u32 = 70;
/// MTU that every IPv6 link has at least (RFC 8200, 5). If the links between nodes have no room for such packets
/// with the headers around them, the tunnel's device has a smaller MTU, and the kernel fragments the packets of
/// networks before it encrypts them. For unencrypted networks see [`super::fit`].
pub(crate) const LEAST_V6: u32 = 1280;
/// Overhead of WireGuard over IPv4, and over IPv6.
const OVERHEAD_TUNNEL_V4: u32 = 60;
const OVERHEAD_TUNNEL_V6: u32 = 80;

/// Returns the MTU of the encrypted tunnel if the host's packets have at most `wire` bytes (0: unknown).
pub fn tunnel_mtu(wire: u32, v6: bool) -> u16 {
    let room = tunnel_room(known(wire), v6);
    u16::try_from(room.clamp(tunnel_room(LEAST, v6), 65_000)).unwrap_or(u16::MAX)
}

/// Returns the largest packet that this node and all others accept from each other.
pub fn common_mtu(own: &SelfPart, facts: &Facts) -> u32 {
    let here = known(facts.wire());
    if own.mtu == 0 { here } else { here.min(own.mtu.max(LEAST)) }
}

/// Returns the room for a packet within the tunnel. The kernel's WireGuard pads packets to multiples of 16 bytes,
/// and these have to fit too.
fn tunnel_room(wire: u32, v6: bool) -> u32 {
    wire.saturating_sub(if v6 { OVERHEAD_TUNNEL_V6 } else { OVERHEAD_TUNNEL_V4 }) / 16 * 16
}

fn known(mtu: u32) -> u32 {
    if mtu == 0 { ETHERNET } else { mtu }
}

impl Underlay {
    pub(crate) fn new(own: Arc<SelfPart>, peers: BTreeMap<NodeId, Arc<Peer>>, facts: Facts) -> Self {
        let common_mtu = common_mtu(&own, &facts);
        Self { own, peers, facts, common_mtu }
    }

    pub(crate) fn is(&self, own: &Arc<SelfPart>, peers: &BTreeMap<NodeId, Arc<Peer>>, facts: &Facts) -> bool {
        self.own == *own && self.peers == *peers && self.facts == *facts
    }

    /// True if nothing changed for the networks: other changes of nodes concern this node's host only.
    pub(crate) fn carries_the_same(&self, new: &Underlay) -> bool {
        let pairs = || self.peers.values().zip(new.peers.values());
        let peers =
            self.peers.len() == new.peers.len() && pairs().all(|(a, b)| Arc::ptr_eq(a, b) || is_alike(a, b));
        peers && self.own == new.own && self.facts == new.facts
    }

    /// Returns the node's own address in the underlay.
    pub(crate) fn underlay(&self) -> Option<IpAddr> {
        self.facts.underlay.or(self.own.addr)
    }

    /// Returns the source address of a network's packets to other nodes; none: they cannot be reached.
    pub(crate) fn local(&self, network: &NetworkPart) -> Option<IpAddr> {
        match (self.own.index, network.encrypted) {
            (0, _) => None,
            (index, true) => self.facts.tunnel_mtu.map(|_| defaults::tunnel_addr(index)),
            (_, false) => self.facts.behind_nat.or(self.underlay()),
        }
    }

    /// Returns the destination address of a network's packets to a node.
    pub(crate) fn remote(&self, network: &NetworkPart, peer: &Peer) -> Option<IpAddr> {
        let local = self.local(network)?;
        let remote = if network.encrypted { defaults::tunnel_addr(peer.index) } else { peer.addr };
        (peer.index != 0 && local.is_ipv4() == remote.is_ipv4()).then_some(remote)
    }

    /// Returns the nodes that a network can send to, with the destination addresses.
    pub(crate) fn remotes(&self, network: &NetworkPart) -> impl Iterator<Item = (&Arc<Peer>, IpAddr)> {
        self.others().filter_map(move |peer| Some((peer, self.remote(network, peer)?)))
    }

    /// Returns the addresses of other nodes' hosts that tasks may connect to.
    pub(crate) fn other_hosts(&self, version: Version) -> BTreeSet<IpAddr> {
        let addrs = self.others().flat_map(|peer| &peer.host_addrs).copied();
        addrs.filter(|addr| Version::of(*addr) == version).collect()
    }

    /// Returns the ports that programs of other nodes use, with the addresses of these nodes.
    pub(crate) fn kept_elsewhere(&self) -> BTreeMap<(Protocol, u16), Vec<IpAddr>> {
        let mut kept: BTreeMap<_, Vec<IpAddr>> = BTreeMap::new();
        for peer in self.others() {
            for listener in &peer.listeners {
                let at = peer.host_addrs.iter().filter(|addr| listener.is_at(**addr));
                kept.entry((listener.protocol, listener.port)).or_default().extend(at);
            }
        }
        kept
    }

    fn others(&self) -> impl Iterator<Item = &Arc<Peer>> {
        self.peers.values().filter(|peer| peer.node != self.own.node)
    }

    /// Returns the UDP port of VXLAN.
    pub(crate) fn data_port(&self) -> u16 {
        if self.own.data_port == 0 { defaults::DATA_PATH_PORT } else { self.own.data_port }
    }

    /// Returns the MTU of a network: the configured one, but no more than fits.
    pub(crate) fn mtu(&self, network: &NetworkPart) -> u32 {
        let most = self.most(network);
        let mtu = if network.mtu == 0 { most } else { network.mtu.min(most) };
        // The kernel disables IPv6 on a device with a smaller MTU.
        let v6 = network.subnets.iter().any(|(subnet, _)| subnet.addr().is_ipv6());
        if v6 { mtu.max(LEAST_V6) } else { mtu }
    }

    /// Returns the largest packet that a network can have, on all nodes that it is on.
    pub(crate) fn most(&self, network: &NetworkPart) -> u32 {
        let is_shared = network.driver == NetworkDriver::Overlay;
        let wire = if is_shared { self.common_mtu } else { known(self.facts.underlay_mtu) };
        let v6 = self.underlay().is_some_and(|addr| addr.is_ipv6());
        if network.encrypted {
            // Without fragmentation: only IPv6 packets are fragmented, where it is necessary.
            let room = tunnel_room(wire, v6);
            return self.facts.tunnel_mtu.map_or(room, |tunnel| tunnel.min(room)).saturating_sub(OVERHEAD_V4);
        }
        wire.saturating_sub(if v6 { OVERHEAD_V6 } else { OVERHEAD_V4 })
    }

    /// Returns the subnets of a network that this node can use: one for each IP version, with its gateway.
    pub(crate) fn subnets(&self, network: &NetworkPart) -> Vec<(Version, IpNet, IpAddr)> {
        let usable = Version::BOTH.into_iter().filter(|v| *v == Version::V4 || self.facts.ipv6);
        let subnet = |version: Version| {
            let found = network.subnets.iter().find(|(net, _)| Version::of(net.addr()) == version);
            found.map(|(net, gateway)| (version, net.trunc(), *gateway))
        };
        usable.filter_map(subnet).collect()
    }

    /// Returns the node's own address on the ingress network.
    pub(crate) fn entry(&self, version: Version) -> Option<IpAddr> {
        version.first(&self.own.entry)
    }
}

/// True if two peers differ only in the addresses of their host and the ports that its programs use.
fn is_alike(a: &Peer, b: &Peer) -> bool {
    let with = |peer: &Peer| Peer {
        host_addrs: a.host_addrs.clone(),
        listeners: a.listeners.clone(),
        ..peer.clone()
    };
    with(b) == *a
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the underlay of a node, from its own MTU and the MTU of all nodes that managers sent.
    fn ground(here: u32, of_cluster: u32) -> Underlay {
        let tunnel_mtu = Some(tunnel_mtu(here, false).into());
        let facts = Facts { underlay_mtu: here, tunnel_mtu, ..Facts::default() };
        let own = SelfPart { mtu: of_cluster, ..SelfPart::default() };
        Underlay::new(Arc::new(own), BTreeMap::new(), facts)
    }

    fn network(encrypted: bool, subnets: &[&str]) -> NetworkPart {
        let subnet = |net: &&str| (net.parse::<IpNet>().unwrap(), net.parse::<IpNet>().unwrap().addr());
        NetworkPart {
            id: "n".into(),
            name: "n".into(),
            driver: NetworkDriver::Overlay,
            vni: 1,
            subnets: subnets.iter().map(subnet).collect(),
            internal: false,
            ingress: false,
            encrypted,
            mtu: 0,
            options: BTreeMap::new(),
            config_from: String::new(),
            details: Default::default(),
        }
    }

    #[test]
    fn there_is_always_room_for_ipv6() {
        let mtu = |subnets: &[&str]| ground(1300, 0).mtu(&network(false, subnets));
        assert_eq!(mtu(&["10.0.0.0/24"]), 1250);
        assert_eq!(mtu(&["10.0.0.0/24", "fd00::/64"]), 1280);
    }

    #[test]
    fn what_leaves_the_tunnel_fits_every_wire() {
        for (wire, v6) in [(1500, false), (1280, false), (1280, true), (1000, false), (576, true)] {
            // WireGuard's header and tag, UDP, IP; what it carries is filled up to multiples of 16 bytes.
            let outer =
                u32::from(tunnel_mtu(wire, v6)).next_multiple_of(16) + 32 + 8 + if v6 { 40 } else { 20 };
            assert!((wire - 15..=wire).contains(&outer), "{wire} {v6}: {outer}");
        }
        let both = network(true, &["10.0.0.0/24", "fd00::/64"]);
        assert_eq!(ground(1280, 1280).mtu(&both), 1280, "in two pieces");
    }

    #[test]
    fn no_node_gets_more_than_it_takes() {
        let both = |here, of_cluster| {
            [false, true].map(|encrypted| ground(here, of_cluster).mtu(&network(encrypted, &["10.0.0.0/24"])))
        };
        assert_eq!(both(9000, 9000), [8950, 8878]);
        assert_eq!(both(9000, 0), [8950, 8878], "managers of an earlier version do not say it");
        assert_eq!(both(9000, 1500), [1450, 1390]);
        assert_eq!(both(1500, 9000), [1450, 1390], "before managers know of this node");
        assert_eq!(both(1500, 1400), [1350, 1278]);
        assert_eq!(both(1500, 1300), [1250, 1182], "in one piece");
        assert_eq!(both(1500, 1), [526, 462], "nobody can stop others");
        let bridge = NetworkPart { driver: NetworkDriver::Bridge, ..network(false, &["10.0.0.0/24"]) };
        assert_eq!(ground(9000, 1500).mtu(&bridge), 8950, "of one node alone");
    }
}
