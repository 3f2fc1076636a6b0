//! Addresses that a host uses outside of the cluster's networks, and the conflicts of a subnet with them.

use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;

use crate::node::Node;

/// A prefix that a host uses. If the subnet of a network overlaps with it, the network's tasks cannot reach it; if that
/// is the ingress network, the host itself cannot either.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SitePrefix {
    /// Use of the prefix.
    pub kind: SiteKind,
    /// Address range. For an address of the host, the address with the prefix length of its subnet.
    pub net: IpNet,
}

/// Use of a prefix by a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SiteKind {
    /// An address of the host, in a subnet with its neighbours.
    Address,
    /// A name server of the host.
    Resolver,
    /// A destination in the host's routing table.
    Route,
}

impl SiteKind {
    /// `address`, `resolver` or `route`.
    pub fn as_str(self) -> &'static str {
        match self {
            SiteKind::Address => "address",
            SiteKind::Resolver => "resolver",
            SiteKind::Route => "route",
        }
    }
}

impl SitePrefix {
    /// Returns the prefix without the host bits.
    pub fn whole(&self) -> IpNet {
        self.net.trunc()
    }

    /// Returns the address that is certainly in use; none for a route, as not all of its addresses need to exist.
    pub fn certain(&self) -> Option<IpAddr> {
        match self.kind {
            SiteKind::Address | SiteKind::Resolver => Some(self.net.addr()),
            SiteKind::Route => None,
        }
    }
}

/// Formats the prefix as `address 192.0.2.7/24`, `resolver 10.0.0.2` or `route 10.8.0.0/16`.
impl fmt::Display for SitePrefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.kind.as_str();
        match self.kind {
            SiteKind::Resolver => write!(f, "{kind} {}", self.net.addr()),
            SiteKind::Address | SiteKind::Route => write!(f, "{kind} {}", self.net),
        }
    }
}

/// True if the address is routed on the internet. A host that uses such an address without having it is behind 1:1 NAT; a private
/// one may instead belong to a VPN that is down.
pub fn is_public(addr: IpAddr) -> bool {
    match addr {
        // The second range is the shared address space (RFC 6598).
        IpAddr::V4(v4) => {
            !(v4.is_private() || matches!(v4.octets(), [100, 64..128, ..] | [0 | 127, ..] | [169, 254, ..]))
        }
        IpAddr::V6(v6) => v6.segments()[0] & 0xe000 == 0x2000,
    }
}

/// True if the two ranges have an address in common.
pub fn overlap(a: &IpNet, b: &IpNet) -> bool {
    a.contains(&b.network()) || b.contains(&a.network())
}

/// Returns the addresses of a node on the underlay: the source address that managers see, and the address for the
/// traffic between nodes.
pub fn own_addrs(node: &Node) -> impl Iterator<Item = IpAddr> {
    let seen = node.status.addr.parse::<IpAddr>().ok();
    seen.into_iter().chain(node.description.network.data_addr)
}

/// Returns the prefixes that overlap with a subnet, in their order.
pub fn hidden<'a>(subnet: &IpNet, site: &'a [SitePrefix]) -> impl Iterator<Item = &'a SitePrefix> {
    let subnet = *subnet;
    site.iter().filter(move |prefix| overlap(&subnet, &prefix.whole()))
}

/// Returns a list of all `prefixes`: `address 10.0.0.7/24, resolver 10.0.0.2`.
pub fn in_words<'a>(prefixes: impl IntoIterator<Item = &'a SitePrefix>) -> String {
    prefixes.into_iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn site() -> Vec<SitePrefix> {
        let prefix = |kind, net: &str| SitePrefix { kind, net: net.parse().unwrap() };
        vec![
            prefix(SiteKind::Address, "10.1.2.3/16"),
            prefix(SiteKind::Resolver, "10.255.255.53/32"),
            prefix(SiteKind::Route, "10.8.0.0/14"),
            prefix(SiteKind::Route, "fd00:7::/48"),
        ]
    }

    #[test]
    fn a_subnet_hides_what_it_has_an_address_in_common_with() {
        let hidden = |net: &str| in_words(hidden(&net.parse().unwrap(), &site()));
        assert_eq!(hidden("10.255.0.0/16"), "resolver 10.255.255.53");
        assert_eq!(hidden("10.1.9.0/24"), "address 10.1.2.3/16", "a neighbour's, perhaps");
        assert_eq!(hidden("10.11.255.0/24"), "route 10.8.0.0/14");
        assert_eq!(hidden("10.12.0.0/24"), "");
        assert_eq!(hidden("fd00:7:0:1::/64"), "route fd00:7::/48");
        assert_eq!(hidden("10.0.0.0/8"), "address 10.1.2.3/16, resolver 10.255.255.53, route 10.8.0.0/14");
    }

    #[test]
    fn only_addresses_are_certain() {
        let certain: Vec<_> = site().iter().filter_map(SitePrefix::certain).map(|a| a.to_string()).collect();
        assert_eq!(certain, ["10.1.2.3", "10.255.255.53"]);
    }
}
