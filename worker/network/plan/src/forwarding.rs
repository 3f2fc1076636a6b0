//! Forwarding: keeps a host from routing between its own networks because swarmd has turned IP forwarding on.
//!
//! Bridges and tunnels are exempt, because libvirt, other container engines and VPNs find the setting on, and rely on it.
//!
//! Reads:   nothing.
//! Writes:  a table for the host's namespace.
//! Never:   lists the host's devices: one that is added later must be covered from its first packet.
//! Start:   [`guard`].

use super::address::Version;
use super::firewall::{Chain, ChainKind, Compare, Field, HookPoint, Rule, Statement, Table, Value, Verdict};
use super::sandbox::FILTER;

/// Name of the table, in each of the families `ip` and `ip6`.
pub const TABLE: &str = "sw_forward";
const BRIDGES: [&str; 2] = ["bridge", "openvswitch"];
#[rustfmt::skip]
const TUNNELS: [&str; 18] = [
    "amneziawg", "geneve", "gre", "gretap", "ip6gre", "ip6gretap", "ip6tnl", "ipip", "ovpn", "ovpn-dco", "ppp", "sit", "tun",
    "vti", "vti6", "vxlan", "wireguard", "xfrm",
];

/// Returns the setting below `/proc/sys/net` that turns forwarding on for all devices.
pub fn sysctl(version: Version) -> &'static str {
    match version {
        Version::V4 => "ipv4/ip_forward",
        Version::V6 => "ipv6/conf/all/forwarding",
    }
}

/// Returns the table that drops forwarded packets, unless one of their devices is swarmd's, a bridge or a tunnel.
pub fn guard(version: Version) -> Table {
    let accept = |condition| Rule::new([condition, Statement::Verdict(Verdict::Accept)]);
    let ours = [Field::Iifname, Field::Oifname].map(|name| accept(Statement::is(name, "sw-*")));
    let is_exempt = |kind| Statement::InSet(vec![kind], Compare::Is, "exempt".into());
    let exempt = [Field::IifKind, Field::OifKind].map(|kind| accept(is_exempt(kind)));
    let key = sysctl(version).replace('/', ".");
    let rest = Rule::new([Statement::Verdict(Verdict::Drop)])
        .comment(format!("not a router, unless a sysctl file has net.{key}=1"));
    let rules = ours.into_iter().chain(exempt).chain([rest]).collect();
    let kinds = BRIDGES.into_iter().chain(TUNNELS).map(|kind| vec![Value::from(kind)]).collect();
    Table::new(version.family(), TABLE)
        .set("exempt", &[Field::IifKind], kinds)
        .chain("c_fwd", Chain::base(ChainKind::Filter, HookPoint::Forward, FILTER, rules))
}
