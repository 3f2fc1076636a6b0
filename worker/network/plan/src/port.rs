//! Port: published ports of this node, their targets, and the services that hold them.
//!
//! Reads:   the services and tasks of the ingress network, the host-mode ports of the node's tasks.
//! Writes:  the chains of ports; the service that holds each port.
//! Never:   gives one port to two services.
//! Start:   [`published`], [`claims`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;
use std::sync::Arc;

use ipnet::IpNet;
use swarm_types::id::{ServiceId, TaskId};
use swarm_types::network::endpoint::{Balance, Port, Protocol, PublishMode};
use swarm_types::network::rule_name;
use swarm_types::network::set::{NetworkSet, ServiceEndpoint};

use super::address::{self, Version};
use super::firewall::{Chain, Field, MapElements, Rule, Statement, Value, Verdict};
use super::kernel::Namespace;
use super::planner::LocalTask;
use super::service::{self, Tasks};
use super::underlay::Underlay;

/// A port of this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PortKey {
    /// Transport protocol.
    pub protocol: Protocol,
    /// Port number.
    pub port: u16,
    /// Address on which the port is open; none: on all.
    pub host_ip: Option<IpAddr>,
}

/// Service that holds a port of this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holder {
    /// Id of the service.
    pub service: ServiceId,
    /// Name of the service.
    pub name: String,
    /// Publish mode: on every node, or only on nodes with a task.
    pub mode: PublishMode,
    /// Port of the tasks.
    pub target: u16,
    /// True if at least one task serves.
    pub serving: bool,
}

/// Path from a port of a node to a task, for connections from outside.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arrival {
    /// Rules forward the packets: the task sees the client's address.
    Led,
    /// A socket of the node relays the data: the task sees the node's address.
    Carried,
    /// None: connections are refused.
    Refused,
}

/// Claim of one service to one port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) holder: Holder,
    /// Chain for each IP version that has a serving task.
    pub(crate) chains: Vec<(Version, Arc<Chain>)>,
    /// Clients that the port admits; none: all.
    pub(crate) sources: Option<Vec<IpNet>>,
}

/// Claims of one service, by port.
pub(crate) type Claims = BTreeMap<PortKey, Claim>;

impl PortKey {
    /// Returns the node's port for a published port; none if it has no number (yet).
    pub fn of(port: &Port) -> Option<Self> {
        let Port { protocol, published, host_ip, .. } = *port;
        (published != 0).then_some(Self { protocol, port: published, host_ip })
    }

    /// True if the port has rules for this IP version. Those of IPv4 serve the relay of a port on an IPv6 address.
    pub(crate) fn has(&self, version: Version) -> bool {
        match (self.host_ip, version) {
            (None, _) | (Some(_), Version::V4) => true,
            (Some(addr), Version::V6) => addr.is_ipv6() && !addr.is_loopback(),
        }
    }

    /// Returns the only address whose packets the rules of an IP version forward; none: all addresses.
    pub(crate) fn only(&self, version: Version) -> Option<IpAddr> {
        match (self.host_ip?, version) {
            (IpAddr::V6(addr), Version::V4) => Some(rule_name::inward(addr).into()),
            (addr, Version::V4 | Version::V6) => Some(addr).filter(|addr| !addr.is_unspecified()),
        }
    }

    /// True if rules forward packets of this IP version to tasks. `ingress`: subnets and gateways of the ingress
    /// network.
    pub fn is_led(&self, version: Version, ingress: &[(IpNet, IpAddr)]) -> bool {
        self.has(version) && ingress.iter().any(|(net, _)| Version::of(net.addr()) == version)
    }

    /// Returns the IPv4 address to which the node relays connections to its IPv6 socket, if no rule forwards
    /// these: the rules of IPv4 forward them from there. SCTP is not relayed.
    pub fn inward(&self) -> Option<Ipv4Addr> {
        match (self.protocol, self.host_ip) {
            (Protocol::Sctp, _) | (_, Some(IpAddr::V4(_))) => None,
            (_, Some(IpAddr::V6(addr))) => Some(rule_name::inward(addr)),
            (_, None) => Some(Ipv4Addr::LOCALHOST),
        }
    }

    /// Returns the path of connections of this IP version.
    pub fn arrival(&self, version: Version, ingress: &[(IpNet, IpAddr)]) -> Arrival {
        let is_carried = || version == Version::V6 && self.inward().is_some();
        match self.is_led(version, ingress) {
            _ if self.host_ip.is_some_and(|addr| Version::of(addr) != version) => Arrival::Refused,
            true => Arrival::Led,
            false if is_carried() && self.is_led(Version::V4, ingress) => Arrival::Carried,
            false => Arrival::Refused,
        }
    }

    /// Returns the range of all keys with this protocol and number.
    fn everywhere(&self) -> RangeInclusive<Self> {
        let last = IpAddr::V6(Ipv6Addr::from_bits(u128::MAX));
        Self { host_ip: None, ..*self }..=Self { host_ip: Some(last), ..*self }
    }

    /// True if both would be the same entry of a map: for IPv4, 0.0.0.0 is the same as "all addresses".
    fn clashes(&self, other: &Self) -> bool {
        let is_same =
            |version| self.has(version) && other.has(version) && self.only(version) == other.only(version);
        Version::BOTH.into_iter().any(is_same)
    }

    /// Returns the name of the port's chain.
    pub fn chain(&self) -> String {
        rule_name::port_chain(self.protocol, self.port, self.host_ip)
    }
}

impl std::fmt::Display for PortKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.host_ip {
            Some(IpAddr::V6(addr)) => write!(f, "[{addr}]:")?,
            Some(addr) => write!(f, "{addr}:")?,
            None => {}
        }
        write!(f, "{}/{}", self.port, self.protocol.as_str())
    }
}

/// Returns the ports that a service claims. `host`: the tasks of this node, with their host-mode ports.
pub(crate) fn claims(
    id: ServiceId,
    service: Option<&Arc<ServiceEndpoint>>,
    tasks: &Tasks,
    host: &BTreeMap<TaskId, Arc<LocalTask>>,
) -> Claims {
    claims_by(id, service, tasks, host, chain)
}

/// Function that returns the chain of a port for one IP version; none if no task serves.
type Lead = fn(&PortKey, &Port, Balance, Version, &Tasks, &str) -> Option<Arc<Chain>>;

fn claims_by(
    id: ServiceId,
    service: Option<&Arc<ServiceEndpoint>>,
    tasks: &Tasks,
    host: &BTreeMap<TaskId, Arc<LocalTask>>,
    lead: Lead,
) -> Claims {
    let balance = service.map_or(Balance::Random, |service| service.balance);
    let name = service.map_or_else(|| id.to_string(), |service| service.name.clone());
    let mut claims = Claims::new();
    let mut claim = |port: &Port, tasks: &Tasks| {
        let Some(key) = PortKey::of(port) else { return };
        let chains: Vec<_> = Version::BOTH
            .into_iter()
            .filter(|version| key.has(*version))
            .filter_map(|version| Some((version, lead(&key, port, balance, version, tasks, &name)?)))
            .collect();
        let serving = !chains.is_empty();
        let holder =
            Holder { service: id, name: name.clone(), mode: port.mode, target: port.target, serving };
        let sources = match service {
            Some(service) => service.sources.admitted(port, &service.ports).map(<[IpNet]>::to_vec),
            None => port.is_restricted.then(Vec::new),
        };
        // If a service publishes a port twice, the first definition is valid.
        claims.entry(key).or_insert(Claim { holder, chains, sources });
    };
    let ports = service.iter().flat_map(|service| &service.ports);
    ports.filter(|port| port.mode == PublishMode::Ingress).for_each(|port| claim(port, tasks));
    // While one task replaces another, both have the port.
    let mut local: BTreeMap<(PortKey, u16), (Port, Tasks)> = BTreeMap::new();
    for (id, task) in tasks {
        for port in host.get(id).iter().flat_map(|task| &task.ports) {
            let Some(key) = PortKey::of(port).filter(|_| port.mode == PublishMode::Host) else { continue };
            let (_, tasks) = local.entry((key, port.target)).or_insert_with(|| (*port, Tasks::new()));
            tasks.insert(*id, task.clone());
        }
    }
    local.values().for_each(|(port, tasks)| claim(port, tasks));
    claims
}

fn chain(
    key: &PortKey,
    port: &Port,
    balance: Balance,
    version: Version,
    tasks: &Tasks,
    name: &str,
) -> Option<Arc<Chain>> {
    let choice = service::choice(balance, version, tasks.values(), Some(port))?;
    let protocol = Value::Protocol(address::protocol_number(key.protocol));
    let rule = Rule::new([Statement::is(Field::L4Proto, protocol), Statement::Dnat(choice)]);
    Some(Arc::new(Chain { hook: None, rules: vec![rule.comment(format!("{name} {key}"))] }))
}

/// True if both claim the same ports in the same way, for the same IP versions.
pub(crate) fn same_ports(a: &Claims, b: &Claims) -> bool {
    let same = |((a_key, a), (b_key, b)): ((_, &Claim), (_, &Claim))| {
        let versions = |claim: &Claim| claim.chains.iter().map(|(version, _)| *version).collect::<Vec<_>>();
        a_key == b_key && a.holder == b.holder && a.sources == b.sources && versions(a) == versions(b)
    };
    a.len() == b.len() && a.iter().zip(b).all(same)
}

/// Chains of ports by name, and the verdicts that lead to them.
#[derive(Debug, Default)]
pub(crate) struct Ports {
    pub(crate) chains: BTreeMap<String, Arc<Chain>>,
    pub(crate) verdicts: BTreeMap<Vec<Value>, Verdict>,
    /// Verdicts of ports on one address only.
    pub(crate) only: BTreeMap<Vec<Value>, Verdict>,
    /// Verdicts of ports of every node, for tasks that connect to another node.
    pub(crate) far: BTreeMap<Vec<Value>, Verdict>,
    /// Exceptions to `far` at single addresses of other nodes.
    pub(crate) far_only: BTreeMap<Vec<Value>, Verdict>,
}

impl Ports {
    /// Builds the chains and verdicts. A port that a program of a node uses is left to that program, on that node.
    /// `others`: addresses of other nodes that tasks of this one may connect to.
    pub(crate) fn of(
        version: Version,
        held: &Held<'_>,
        ground: &Underlay,
        others: &BTreeSet<IpAddr>,
    ) -> Self {
        let (mut all, kept) = (Self::default(), ground.kept_elsewhere());
        for (key, claim) in held {
            let Some((_, chain)) = claim.chains.iter().find(|(v, _)| *v == version) else { continue };
            let number = Value::Protocol(address::protocol_number(key.protocol));
            let port = [number, Value::Port(key.port)];
            let at = |addr: IpAddr| [[Value::Addr(addr)].as_slice(), &port].concat();
            let goto = Verdict::Goto(key.chain());
            let mut is_used = false;
            if claim.holder.mode == PublishMode::Ingress && !others.is_empty() {
                let kept = kept.get(&(key.protocol, key.port)).into_iter().flatten();
                let kept: BTreeSet<_> = kept.filter(|addr| others.contains(addr)).collect();
                match key.only(version) {
                    None => {
                        all.far.insert(port.to_vec(), goto.clone());
                        all.far_only.extend(kept.iter().map(|addr| (at(**addr), Verdict::Accept)));
                        is_used = true;
                    }
                    Some(addr) if others.contains(&addr) && !kept.contains(&addr) => {
                        all.far_only.insert(at(addr), goto.clone());
                        is_used = true;
                    }
                    Some(_) => {}
                }
            }
            let rivals =
                || ground.facts.listeners.iter().filter(|l| (l.protocol, l.port) == (key.protocol, key.port));
            let rivals = || rivals().map(|rival| rival.addr).filter(|addr| Version::of(*addr) == version);
            if !rivals().any(|addr| addr.is_unspecified() || key.only(version) == Some(addr)) {
                let first = match key.only(version) {
                    None => {
                        all.only.extend(rivals().map(|addr| (at(addr), Verdict::Accept)));
                        all.verdicts.insert(port.to_vec(), goto)
                    }
                    Some(addr) => all.only.insert(at(addr), goto),
                };
                debug_assert!(first.is_none(), "{key} has two holders");
                is_used = true;
            }
            if is_used {
                all.chains.insert(key.chain(), chain.clone());
            }
        }
        all
    }
}

/// Returns the UDP ports of this node that lead to tasks, according to the plan of the host's namespace.
pub fn forwarded_udp(host: &Namespace) -> BTreeSet<u16> {
    let tables = host.tables.iter().filter(|table| table.name == super::host::TABLE);
    let maps = tables.flat_map(|table| ["pub", "pub_ip"].into_iter().filter_map(|name| table.maps.get(name)));
    let keys = maps.flat_map(|map| match &map.elements {
        MapElements::Verdicts(verdicts) => {
            let led = verdicts.iter().filter(|(_, way)| **way != Verdict::Accept);
            led.map(|(key, _)| key.as_slice()).collect()
        }
        MapElements::Marks(_) | MapElements::Zones(_) | MapElements::Macs(_) => Vec::new(),
    });
    let udp = Value::Protocol(address::protocol_number(Protocol::Udp));
    keys.filter_map(|key| match key {
        [.., protocol, Value::Port(port)] if *protocol == udp => Some(*port),
        _ => None,
    })
    .collect()
}

/// Claim that holds each port.
pub(crate) type Held<'a> = BTreeMap<PortKey, &'a Claim>;

/// Assigns each port to one claim. Returns also the claims that were denied, with the holder of the port.
pub(crate) fn settle(all: &BTreeMap<ServiceId, Claims>) -> (Held<'_>, Vec<(PortKey, &Holder, &Holder)>) {
    let (mut held, mut denied) = (Held::new(), Vec::new());
    // Ingress ports come first, as managers have assigned them. Then the order of ids decides, the same on every node.
    for mode in [PublishMode::Ingress, PublishMode::Host] {
        let claims = all.values().flatten().filter(|(_, claim)| claim.holder.mode == mode);
        for (key, claim) in claims {
            let rival = held.range(key.everywhere()).find(|(other, _)| key.clashes(other));
            let rival = rival.map(|(_, claim)| &claim.holder);
            match rival {
                Some(holder) => denied.push((*key, &claim.holder, holder)),
                None => drop(held.insert(*key, claim)),
            }
        }
    }
    (held, denied)
}

/// Returns the ports of this node that are taken, with their holders: other programs must not get them.
pub fn published(set: &NetworkSet, tasks: &BTreeMap<TaskId, Arc<LocalTask>>) -> BTreeMap<PortKey, Holder> {
    let Some(entry) = set.ingress() else { return BTreeMap::new() };
    let mut by_service: BTreeMap<ServiceId, Tasks> = BTreeMap::new();
    for (id, task) in &entry.endpoints {
        by_service.entry(task.service).or_default().insert(*id, task.clone());
    }
    let ids = entry.services.keys().chain(by_service.keys()).copied();
    let none = Tasks::new();
    // Called every second while a port is in use: only the existence of a chain matters, not its targets.
    let lead: Lead =
        |_, _, _, version, tasks, _| service::is_serving(version, tasks.values()).then(Arc::default);
    let of = |id| claims_by(id, entry.services.get(&id), by_service.get(&id).unwrap_or(&none), tasks, lead);
    let all: BTreeMap<_, _> = ids.map(|id| (id, of(id))).collect();
    settle(&all).0.into_iter().map(|(key, claim)| (key, claim.holder.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn callers_of_ipv6_are_led_or_carried_or_refused() {
        let subnet = |net: &str| {
            let net: IpNet = net.parse().unwrap();
            (net, net.addr())
        };
        let only_v4 = [subnet("10.255.0.0/16")];
        let both = [only_v4[0], subnet("fd53:255::/64")];
        let key = |protocol, on: Option<&str>| PortKey {
            protocol,
            port: 80,
            host_ip: on.map(|addr| addr.parse().unwrap()),
        };
        for (protocol, on, with_v6, without) in [
            (Protocol::Tcp, None, Arrival::Led, Arrival::Carried),
            (Protocol::Sctp, None, Arrival::Led, Arrival::Refused),
            (Protocol::Udp, Some("::1"), Arrival::Carried, Arrival::Carried),
            (Protocol::Tcp, Some("2001:db8::1"), Arrival::Led, Arrival::Carried),
            (Protocol::Tcp, Some("::"), Arrival::Led, Arrival::Carried),
            (Protocol::Tcp, Some("0.0.0.0"), Arrival::Refused, Arrival::Refused),
            (Protocol::Tcp, Some("127.0.0.1"), Arrival::Refused, Arrival::Refused),
        ] {
            let key = key(protocol, on);
            let arrival = (key.arrival(Version::V6, &both), key.arrival(Version::V6, &only_v4));
            assert_eq!(arrival, (with_v6, without), "{key}");
        }
        let key = key(Protocol::Tcp, None);
        assert_eq!([Arrival::Led; 2], [&both[..], &only_v4].map(|net| key.arrival(Version::V4, net)));
        assert_eq!(key.arrival(Version::V4, &[]), Arrival::Refused);
    }
}
