//! Names of tables and chains in a node's firewall. The planner creates them, and they appear in `nft list ruleset`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::hash::fnv;
use crate::id::ServiceId;
use crate::network::endpoint::Protocol;

/// Table of a host, in each of the families `ip` and `ip6`.
pub const HOST_TABLE: &str = "sw_host";
/// Table of a network, in the namespace that each of its nodes has for it.
pub const NETWORK_TABLE: &str = "sw_net";

/// Loopback address for ports that are published only on `[::1]`: a proxy on `[::1]` connects to this address, which
/// nothing else uses, and the IPv4 rules forward from there.
pub const INWARD: Ipv4Addr = Ipv4Addr::new(127, 6, 0, 1);

/// Returns the only destination address that the rules for a published port match; none: all. In `host_ip`, `0.0.0.0`
/// means all of IPv4, `::` all of IPv6.
pub fn led_from(host_ip: Option<IpAddr>) -> Option<IpAddr> {
    match host_ip {
        Some(IpAddr::V6(Ipv6Addr::LOCALHOST)) => Some(INWARD.into()),
        other => other.filter(|addr| !addr.is_unspecified()),
    }
}

/// Returns the chain of a service's virtual address.
pub fn service_chain(service: ServiceId) -> String {
    format!("s_{service}")
}

/// Returns the chain of a published port, at most 29 bytes. A port with only one destination address has that address,
/// or a hash of it, in the name.
pub fn port_chain(protocol: Protocol, port: u16, host_ip: Option<IpAddr>) -> String {
    let name = format!("p_{}_{port}", protocol.as_str());
    match led_from(host_ip) {
        None => name,
        Some(IpAddr::V4(addr)) => format!("{name}_{:08x}", u32::from(addr)),
        Some(IpAddr::V6(addr)) => format!("{name}_{:016x}", fnv(&addr.octets())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_fit() {
        assert!(service_chain("abcdefghijklmnopqrstuvwxy".into()).len() <= 31);
        let chain = port_chain(Protocol::Sctp, 65535, Some("2001:db8::1".parse().unwrap()));
        assert!(chain.len() <= 31, "{chain}");
        assert_eq!(port_chain(Protocol::Udp, 53, Some("10.0.0.1".parse().unwrap())), "p_udp_53_0a000001");
        assert_eq!(port_chain(Protocol::Tcp, 80, Some("::1".parse().unwrap())), "p_tcp_80_7f060001");
        assert_eq!(port_chain(Protocol::Tcp, 80, Some("::".parse().unwrap())), "p_tcp_80");
    }
}
