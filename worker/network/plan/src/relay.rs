//! Relay: leads IPv6 clients of a published port to a program that listens on IPv4 only.
//!
//! Only the task's own node knows where the program listens. It opens a socket on another port of the task's IPv6 address, and
//! a rule in the task's namespace redirects clients there. The program can thus still bind its own port for IPv6.
//!
//! Reads:   the ports of a task, and the listening sockets in its namespace.
//! Writes:  a table in the task's namespace; the rule for the source address of relayed clients.
//! Never:   relays a port on which the program listens for IPv6.
//! Start:   [`Target::all`], [`extend`].

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use swarm_types::id::TaskId;
use swarm_types::network::endpoint::{Listener, Port, Protocol};

use super::address::{self, Version};
use super::firewall::{Chain, ChainKind, Choice, Chooser, Field, HookPoint, Rule, Statement, Table, Value};
use super::kernel::{Place, Plan};
use super::port::PortKey;
use super::sandbox::DSTNAT;

/// Address from which the host's relays connect for clients from outside.
pub const FOR_OUTSIDERS: Ipv4Addr = Ipv4Addr::new(127, 6, 0, 2);

/// Returns the source that programs see for these clients, which none takes for a private one. 192.88.99.0/24 is withdrawn
/// (RFC 7526), so it hides no host, and unlike other reserved ranges it is in no common list of private addresses. `own`, the
/// host's address on the network, keeps the connections of several nodes apart.
pub fn public_addr(own: IpAddr) -> IpAddr {
    let last = match own {
        IpAddr::V4(addr) => addr.octets()[3],
        IpAddr::V6(addr) => addr.octets()[15],
    };
    [192, 88, 99, last].into()
}

/// Returns the rule that gives these clients that source.
pub(crate) fn public_source(to_network: Statement, own: IpAddr) -> Rule {
    let from_relay = Statement::is(Field::IpSaddr, IpAddr::from(FOR_OUTSIDERS));
    Rule::new([to_network, from_relay, Statement::Snat(public_addr(own))]).comment("a relayed IPv6 client")
}

/// Port of a task that IPv6 clients connect to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    /// Transport protocol.
    pub protocol: Protocol,
    /// The task's IPv6 address on the ingress network, with the port.
    pub v6: SocketAddr,
    /// The same for IPv4.
    pub v4: SocketAddr,
}

impl Target {
    /// Returns the targets of the published ports that are open for IPv6. `addrs`: the task's on the ingress network.
    pub fn all(addrs: &[IpAddr], ports: &[Port]) -> BTreeSet<Self> {
        let target = |port: &Port| {
            PortKey::of(port).filter(|key| key.has(Version::V6))?;
            let at = |version: Version| Some(SocketAddr::new(version.first(addrs)?, port.target));
            Some(Self { protocol: port.protocol, v6: at(Version::V6)?, v4: at(Version::V4)? })
        };
        ports.iter().filter_map(target).collect()
    }

    /// True if the program accepts IPv6 clients itself.
    pub fn is_native(&self, listeners: &BTreeSet<Listener>) -> bool {
        self.is_open(self.v6, listeners)
    }

    /// True if the program listens on IPv4 only.
    pub fn needs_relay(&self, listeners: &BTreeSet<Listener>) -> bool {
        self.is_open(self.v4, listeners) && !self.is_native(listeners)
    }

    fn is_open(&self, at: SocketAddr, listeners: &BTreeSet<Listener>) -> bool {
        listeners
            .iter()
            .any(|one| (one.protocol, one.port) == (self.protocol, at.port()) && one.is_at(at.ip()))
    }
}

/// Adds the rules that redirect each target of a task to the port of its relay.
pub fn extend(plan: &mut Plan, task: TaskId, relays: impl Iterator<Item = (Target, u16)>) {
    let rule = |(target, port): (Target, u16)| {
        Rule::new([
            Statement::is(Version::V6.daddr(), target.v6.ip()),
            Statement::is(Field::L4Proto, Value::Protocol(address::protocol_number(target.protocol))),
            Statement::is(Field::DestinationPort, Value::Port(target.v6.port())),
            Statement::Dnat(Choice { by: Chooser::Random, targets: vec![(target.v6.ip(), Some(port), 1)] }),
        ])
        .comment("the program listens on IPv4 only")
    };
    let rules: Vec<Rule> = relays.map(rule).collect();
    if let Some(namespace) = plan.namespaces.get_mut(&Place::Task(task)).filter(|_| !rules.is_empty()) {
        let chain = Chain::base(ChainKind::Nat, HookPoint::Prerouting, DSTNAT, rules);
        Arc::make_mut(namespace)
            .tables
            .push(Table::new(Version::V6.family(), "sw_relay").chain("c_pre", chain));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ports_that_are_open_for_ipv6_and_served_on_ipv4_are_relayed() {
        let addrs = ["10.255.0.9", "fd53:255::9"].map(|addr| addr.parse().unwrap());
        for (host_ip, listening, expected) in [
            (None, &["0.0.0.0"][..], true),
            (Some("::"), &["10.255.0.9"], true),
            (None, &["0.0.0.0", "::1"], true),
            (None, &["0.0.0.0", "::"], false),
            (None, &["127.0.0.1"], false),
            (None, &[], false),
            (Some("0.0.0.0"), &["0.0.0.0"], false),
        ] {
            let host_ip = host_ip.map(|addr| addr.parse().unwrap());
            let port = Port { published: 8080, target: 80, host_ip, ..Port::default() };
            let listener =
                |addr: &&str| Listener { protocol: Protocol::Tcp, port: 80, addr: addr.parse().unwrap() };
            let listeners = listening.iter().map(listener).collect();
            let is_relayed = Target::all(&addrs, &[port]).iter().any(|target| target.needs_relay(&listeners));
            assert_eq!(is_relayed, expected, "{host_ip:?} {listening:?}");
        }
    }
}
