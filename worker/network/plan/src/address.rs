//! Address: MAC addresses, next hops and names of devices, which are computed instead of learnt.
//!
//! Reads:   indexes of nodes and networks, ids, addresses.
//! Writes:  nothing: returns plain values.
//! Never:   gives two objects in one namespace the same name.
//! Start:   [`Version`], [`vtep_mac`], [`label`].

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use swarm_types::defaults;
use swarm_types::hash::fnv;
use swarm_types::id::{NetworkId, TaskId};
use swarm_types::network::endpoint::Protocol;

use super::firewall::{Family, Field};
use super::kernel::Mac;

/// VXLAN device in every sandbox.
pub const VXLAN: &str = "vx0";
/// Device for addresses that no task has: routes lead to it, and a rule refuses the packets before they leave.
pub const NOWHERE: &str = "none0";
/// Other end of the pair of [`NOWHERE`].
pub const NOWHERE_END: &str = "none1";
/// Ingress sandbox's end of the pair to the host.
pub const UPLINK: &str = "up0";
/// Host's end of the pair to the ingress sandbox.
pub const INGRESS: &str = "sw-ing";
/// Device of the encrypted tunnel in the host's namespace. Not part of a plan: the tunnel's driver creates it.
pub const TUNNEL: &str = defaults::TUNNEL_DEVICE;
/// Task's device for connections to the outside, and for those to its published ports.
pub const WAY_OUT: &str = "gw0";
/// MAC address of the gateway's end of every pair to a task, on every node: a task's neighbour entry for its
/// gateway never changes.
pub const GATEWAY_MAC: Mac = Mac([0x02, 0x53, 0, 0, 0, 1]);
/// MAC address of [`INGRESS`].
pub const INGRESS_MAC: Mac = Mac([0x02, 0x53, 0, 0, 1, 1]);
/// MAC address of [`UPLINK`].
pub const UPLINK_MAC: Mac = Mac([0x02, 0x53, 0, 0, 1, 2]);
/// Destination of replies to other nodes, until the connection's mark selects the right MAC address.
pub const PLACEHOLDER_MAC: Mac = Mac([0x02, 0x53, 0xff, 0xff, 0xff, 0xff]);
/// Routing table for replies.
pub const REPLIES: u32 = 100;
/// The main routing table.
pub const MAIN: u32 = 254;
/// Routing table of a namespace's own addresses.
pub const LOCAL: u32 = 255;
/// Mark bit of a reply to another node; the low 16 bits are the index of the node.
pub const REPLY_MARK: u32 = 0x1_0000;
/// Mark of a reply to a task of this node that connected to a published port: the reply has to pass the host first.
pub const CALL_MARK: u32 = 0x2_0000;
/// Routing table for packets with [`CALL_MARK`].
pub const CALLS: u32 = 101;
/// Hash seed of sticky services: the same on every node, as nodes would otherwise choose different tasks.
pub const STICKY_SEED: u32 = 0x5357_4d01;

/// IP version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    V4,
    V6,
}

impl Version {
    /// Both versions, IPv4 first.
    pub const BOTH: [Version; 2] = [Version::V4, Version::V6];

    /// Returns the version of an address.
    pub fn of(addr: IpAddr) -> Self {
        if addr.is_ipv4() { Version::V4 } else { Version::V6 }
    }
    /// Returns the first of some addresses that has this version.
    pub fn first(self, addrs: &[IpAddr]) -> Option<IpAddr> {
        addrs.iter().copied().find(|addr| Version::of(*addr) == self)
    }
    /// Returns the nftables family.
    pub fn family(self) -> Family {
        match self {
            Version::V4 => Family::Ip,
            Version::V6 => Family::Ip6,
        }
    }
    /// Returns the field for the source address.
    pub fn saddr(self) -> Field {
        match self {
            Version::V4 => Field::IpSaddr,
            Version::V6 => Field::Ip6Saddr,
        }
    }
    /// Returns the field for the destination address.
    pub fn daddr(self) -> Field {
        match self {
            Version::V4 => Field::IpDaddr,
            Version::V6 => Field::Ip6Daddr,
        }
    }
    /// Returns the subnet with every address.
    pub fn any(self) -> IpNet {
        match self {
            Version::V4 => IpNet::V4(Ipv4Net::default()),
            Version::V6 => IpNet::V6(Ipv6Net::default()),
        }
    }
}

/// Returns the subnet with this address only.
pub fn host_net(addr: IpAddr) -> IpNet {
    IpNet::from(addr)
}

/// Returns the MAC address of a node's VXLAN device. It is unique in the network, which is sufficient.
pub fn vtep_mac(vni: u32, index: u16) -> Mac {
    let [_, _, _, low] = vni.to_be_bytes();
    let [a, b] = index.to_be_bytes();
    Mac([0x02, 0x53, 0x03, low, a, b])
}

/// Returns the MAC address of a task's device with these addresses: the low 24 bits of the IPv4 address, else of a
/// hash. Only macvlan needs different ones in a subnet: all other devices are alone with the gateway on their
/// link.
pub fn task_mac(task: TaskId, addrs: &[IpAddr]) -> Mac {
    let [_, a, b, c] = match (Version::V4.first(addrs), Version::V6.first(addrs)) {
        (Some(IpAddr::V4(addr)), _) => addr.octets(),
        (_, Some(IpAddr::V6(addr))) => low_half(fnv(&addr.octets())),
        _ => low_half(fnv(task.as_str().as_bytes())),
    };
    Mac([0x02, 0x53, 0x02, a, b, c])
}

/// Returns the address that stands for a node as next hop of routes in a sandbox. It is on no wire: a neighbour
/// entry maps it to the MAC address of the node's VXLAN device, and a forwarding entry maps that to the node's
/// address. So routes stay when a node's address changes, and IPv6 can be carried over IPv4 and the other way
/// round. Index 0 stands for the node that the connection came from.
pub fn label(version: Version, index: u16) -> IpAddr {
    match version {
        Version::V4 => defaults::tunnel_addr(index),
        Version::V6 => IpAddr::V6(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0x53, index)),
    }
}

/// Returns the next hop from the host to the ingress sandbox, on [`INGRESS`] only.
pub fn uplink_label(version: Version) -> IpAddr {
    match version {
        Version::V4 => IpAddr::V4(Ipv4Addr::new(169, 254, 77, 2)),
        Version::V6 => IpAddr::V6(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0x5377, 2)),
    }
}

/// Returns the name of the sandbox's end of a task's pair, with the task id that `swarmctl service ps` shows.
pub fn veth(task: TaskId) -> String {
    format!("t-{}", task.short())
}

/// Returns the name of a task's device on its n-th network, if that is not [`WAY_OUT`].
pub fn eth(n: usize) -> String {
    format!("eth{n}")
}

/// Prefix of device names in containers that are not tasks: their own devices may be called `eth0`.
pub const STANDALONE: &str = "sw";

/// Returns the device name of a network in a container that is not a task. Networks of the driver `bridge` have no VNI.
pub fn standalone(network: NetworkId, vni: u32) -> String {
    match vni {
        0 => format!("{STANDALONE}{:012x}", fnv(network.as_str().as_bytes()) >> 16),
        vni => format!("{STANDALONE}{vni}"),
    }
}

/// Returns the name of the host's device for a macvlan network without the option `parent`.
pub fn private_parent(network: NetworkId) -> String {
    format!("sw-{}", network.short())
}

/// Returns the number of a transport protocol in an IP header.
pub fn protocol_number(protocol: Protocol) -> u8 {
    match protocol {
        Protocol::Tcp => 6,
        Protocol::Udp => 17,
        Protocol::Sctp => 132,
    }
}

fn low_half(hash: u64) -> [u8; 4] {
    let [.., a, b, c, d] = hash.to_be_bytes();
    [a, b, c, d]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_fit_and_show_their_kind() {
        let id = "abcdefghijklmnopqrstuvwxy";
        assert_eq!(veth(id.into()), "t-abcdefghijkl");
        assert_eq!(private_parent(id.into()).len(), 15);
        assert_eq!(standalone(id.into(), 4097), "sw4097");
        let bridges = ["b1", "b2"].map(|id| standalone(id.into(), 0));
        assert!(
            bridges[0] != bridges[1] && bridges[0].len() == 14,
            "a container may be on both: {bridges:?}"
        );
        assert_eq!(vtep_mac(4097, 0x1234).to_string(), "02:53:03:01:12:34");
        assert_eq!(defaults::tunnel_addr(258).to_string(), "240.83.1.2");
        assert_eq!(label(Version::V6, 3).to_string(), "fe80::53:3");
        let task = TaskId::new("t");
        assert_eq!(task_mac(task, &["10.0.1.13".parse().unwrap()]).to_string(), "02:53:02:00:01:0d");
        assert_ne!(task_mac(task, &["fd00::1".parse().unwrap()]), task_mac(task, &[]));
    }
}
