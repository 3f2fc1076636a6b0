//! Names of tables and chains in a node's firewall. The planner creates them, and they appear in `nft list ruleset`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::hash::fnv;
use crate::id::ServiceId;
use crate::network::endpoint::Protocol;

/// Table of a host, in each of the families `ip` and `ip6`.
pub const HOST_TABLE: &str = "sw_host";
/// Table of a network, in the namespace that each of its nodes has for it.
pub const NETWORK_TABLE: &str = "sw_net";

/// Returns the loopback address for ports that are published on an IPv6 address. Where no IPv6 rule can forward them, a relay
/// connects to this address, which nothing else uses, and the IPv4 rules forward from there.
pub fn inward(host_ip: Ipv6Addr) -> Ipv4Addr {
    let [.., high, low] = fnv(&host_ip.octets()).to_be_bytes();
    if host_ip.is_loopback() { Ipv4Addr::new(127, 6, 0, 1) } else { Ipv4Addr::new(127, 7, high, low) }
}

/// Returns the chain of a service's virtual address.
pub fn service_chain(service: ServiceId) -> String {
    format!("s_{service}")
}

/// Returns the chain of a published port, at most 29 bytes. A port with only one destination address has that address,
/// or a hash of it, in the name.
pub fn port_chain(protocol: Protocol, port: u16, host_ip: Option<IpAddr>) -> String {
    let name = format!("p_{}_{port}", protocol.as_str());
    match host_ip {
        None | Some(IpAddr::V4(Ipv4Addr::UNSPECIFIED)) => name,
        Some(IpAddr::V6(addr @ Ipv6Addr::LOCALHOST)) => format!("{name}_{:08x}", u32::from(inward(addr))),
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
        let [v4, v6] = ["0.0.0.0", "::"].map(|all| port_chain(Protocol::Tcp, 80, Some(all.parse().unwrap())));
        assert!(v4 == "p_tcp_80" && v6 != v4, "two services may have them: {v4}, {v6}");
    }
}
