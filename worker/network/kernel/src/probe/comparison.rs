//! Compares the clients for which the host's firewall closes a port in Docker with those for which it will close it here.
//!
//! | Port | In Docker | Here |
//! |---|---|---|
//! | IPv4 | forwarded to its bridge: `DOCKER-USER`, and the hook `forward` of other tables | forwarded to the ingress device; the hook `input` as the cluster's setting applies it |
//! | IPv6, in the mesh | closed | closed |
//! | IPv6, in host mode | a socket: the hook `input` | the hook `input`, then forwarded |
//!
//! The hook `forward` sees the published port of the mesh and the target port in host mode, on both sides.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;
use swarm_types::network::endpoint::{Port, PublishMode};
use swarm_types::network::firewall_check::{CheckedPort, FirewallChange, FirewallCheck};
use swarm_types::network::published_ports::PublishedPorts;
use swarm_worker_network_plan::address::{INGRESS, protocol_number};

use super::accept::Accept;
use super::closed::{Closed, Connection, closed};
use super::docker_user::{self, CHAIN};
use super::host_rules::{HostRules, add_devices, read_legacy};
use super::input_rule::{InputChain, forward_chains, input_chains};
use super::packet::Device;
use super::port_table::Host;
use super::ranges::Ranges;
use super::{FORWARD, judge, legacy_table, others, question, take};
use crate::netns::Netns;
use crate::nft::number::{NFPROTO_IPV4, NFPROTO_IPV6};
use crate::nft::{LowChain, LowTable, LowTables};
use crate::route;

/// Address of a container behind a bridge of Docker that does not exist on this host.
const USUAL_ADDRESS: Ipv4Addr = Ipv4Addr::new(172, 18, 0, 2);
/// Stands for a port whose number the node chooses.
const CHOSEN_PORT: u16 = 32768;

/// Where the host forwards a port to.
#[derive(Debug, Clone)]
struct Container {
    device: Device,
    address: IpAddr,
}

/// The chains that a connection of one family and protocol passes.
struct Chains {
    input: Vec<InputChain>,
    user: Vec<InputChain>,
    in_docker: Vec<InputChain>,
    here: Vec<InputChain>,
}

/// One port, as clients reach it by one device and address of the host.
struct Path<'a> {
    chains: &'a Chains,
    port: &'a Port,
    device: &'a Device,
    address: IpAddr,
}

/// Returns the rules that make the ports of a check open or close.
pub(crate) fn compare(
    netns: &mut Netns,
    home: &File,
    rules: &HostRules,
    check: &FirewallCheck,
) -> io::Result<Vec<FirewallChange>> {
    let mut tables = others(netns)?.0;
    take(&mut tables);
    tables.extend(legacy_table::tables(&read_legacy(netns, home)?));
    docker_user::without_mesh(&mut tables);
    let addrs = route::addresses(&mut netns.route)?;
    let ingress =
        question::device(netns, INGRESS)?.unwrap_or(Device { name: INGRESS.into(), index: u32::MAX });
    let has_v6 = check.ingress.iter().any(|net| net.addr().is_ipv6());
    let questions = question::forwarded(netns, std::slice::from_ref(&ingress), has_v6, &addrs)?;
    let accepting = with_accept_rules(&tables, questions);
    let mut host = Host::default();
    add_devices(netns, &mut host)?;
    // Containers of Docker are no clients from outside.
    host.devices.retain(|device| !["docker", "br-"].iter().any(|prefix| device.name.starts_with(prefix)));

    let (mut changes, mut all_chains) = (BTreeSet::new(), BTreeMap::new());
    for (at, CheckedPort { port, docker_bridge }) in check.ports.iter().enumerate() {
        let in_docker = docker_bridge.as_ref().map(|name| behind_bridge(netns, name, &addrs)).transpose()?;
        for (index, net) in addrs.iter().filter(|(_, net)| host.addresses.contains(&net.addr())) {
            let Some(device) = host.devices.iter().find(|device| device.index == *index) else { continue };
            let (address, is_ipv6) = (net.addr(), net.addr().is_ipv6());
            if port.host_ip.is_some_and(|only| only != address && !only.is_unspecified()) {
                continue;
            }
            let family = if is_ipv6 { NFPROTO_IPV6 } else { NFPROTO_IPV4 };
            let protocol = protocol_number(port.protocol);
            let chains = all_chains
                .entry((family, protocol))
                .or_insert_with(|| Chains::new(&tables, &accepting, family, protocol));
            let subnet = check.ingress.iter().find(|net| net.addr().is_ipv6() == is_ipv6);
            let task = subnet.map(|net| Container { device: ingress.clone(), address: first_host(net) });
            let path = Path { chains, port, device, address };
            let (before, after) = match &in_docker {
                Some(_) if is_ipv6 && port.mode == PublishMode::Ingress => continue,
                Some(container) => (path.in_docker(container), path.here(task.as_ref(), rules)),
                None => (Closed::default(), path.forwarded(&chains.user, task.as_ref(), port.target)),
            };
            for (opens, lost) in [(true, only_in(&before, &after)), (false, only_in(&after, &before))] {
                changes.extend(lost.into_iter().map(|rule| FirewallChange {
                    port: at,
                    opens,
                    is_ipv6,
                    rule,
                }));
            }
        }
    }
    Ok(changes.into_iter().collect())
}

/// Returns the rules that close a port on one side for clients for which it is open on the other. A rule that cannot be evaluated
/// counts if it concerns only that side.
fn only_in(one: &Closed, other: &Closed) -> Vec<String> {
    let certain = one.rules.iter().filter(|(_, clients)| !clients.without(&other.sources).is_empty());
    let possible = one.unknown.difference(&other.unknown).filter(|_| !other.sources.is_all());
    certain.map(|(rule, _)| rule).chain(possible).cloned().collect()
}

/// Returns the tables with the accept rules that the node will add for adopted ports.
fn with_accept_rules(tables: &LowTables, questions: Vec<question::Question>) -> LowTables {
    let (mut judged, mut accepting) = (tables.clone(), tables.clone());
    docker_user::respect(&mut judged, true);
    for one in judge(&judged, questions) {
        let table = accepting.get_mut(&(one.place.family, one.place.table.to_owned()));
        let chain = table.and_then(|table| table.chains.get_mut(one.place.chain));
        if let (Some(chain), Some(gap)) = (chain, one.accepts.get(&Accept::To)) {
            // The packet passes no later rule, and the numbers of the earlier ones stay.
            chain.rules.truncate(*gap.start());
            chain.rules.push(Accept::To.rule());
        }
    }
    for (_, table) in accepting.iter_mut().filter(|((_, name), _)| name == legacy_table::NAME) {
        // That is the policy, before which the node appends its accept rules.
        table.chains.get_mut("FORWARD").and_then(|chain| chain.rules.pop());
    }
    accepting
}

fn behind_bridge(netns: &mut Netns, name: &str, addrs: &[(u32, IpNet)]) -> io::Result<Container> {
    let device =
        question::device(netns, name)?.unwrap_or(Device { name: name.to_owned(), index: u32::MAX - 1 });
    let subnet = addrs.iter().find(|(index, net)| *index == device.index && net.addr().is_ipv4());
    let address = subnet.map_or(USUAL_ADDRESS.into(), |(_, net)| first_host(net));
    Ok(Container { device, address })
}

/// Returns the address after the gateway of a subnet.
fn first_host(net: &IpNet) -> IpAddr {
    net.trunc().hosts().nth(1).unwrap_or(net.addr())
}

impl Chains {
    fn new(tables: &LowTables, accepting: &LowTables, family: u8, protocol: u8) -> Chains {
        let is_forward = |_: &LowTable, name: &str, chain: &LowChain| match &chain.hook {
            Some(hook) => hook.point == FORWARD && hook.kind == "filter",
            // The converted legacy table has no hook for it.
            None => name == "FORWARD",
        };
        // In the table of iptables, Docker accepts whatever returns from the user's chain.
        let is_first_in_docker =
            |table: &LowTable, name: &str, chain: &LowChain| match table.chains.contains_key(CHAIN) {
                true => name == CHAIN,
                false => is_forward(table, name, chain),
            };
        Chains {
            input: input_chains(tables, family, protocol),
            user: forward_chains(tables, family, protocol, |_, name, _| name == CHAIN),
            in_docker: forward_chains(tables, family, protocol, is_first_in_docker),
            here: forward_chains(accepting, family, protocol, is_forward),
        }
    }
}

impl Path<'_> {
    fn in_docker(&self, container: &Container) -> Closed {
        match self.address.is_ipv6() {
            true => self.input(true),
            false => self.forwarded(&self.chains.in_docker, Some(container), self.forwarded_port()),
        }
    }

    /// `task`: none if a socket of the node relays the connection.
    fn here(&self, task: Option<&Container>, rules: &HostRules) -> Closed {
        let is_adopted = self.port.published != 0;
        let setting = if is_adopted { rules.setting.of_adopted(rules.origin) } else { rules.setting };
        let is_strict = task.is_none() || (self.address.is_ipv6() && is_adopted);
        let mut all = match setting {
            PublishedPorts::Open if !is_strict => Closed::default(),
            _ => self.input(is_strict || setting == PublishedPorts::Strict),
        };
        // The node skips these, unless a socket takes the connection.
        if task.is_some() {
            all.unknown.clear();
        }
        let forwarded = self.forwarded(&self.chains.here, task, self.forwarded_port());
        all.sources = Ranges::union([&all.sources, &forwarded.sources]);
        all.rules.extend(forwarded.rules);
        all.unknown.extend(forwarded.unknown);
        all
    }

    fn forwarded_port(&self) -> u16 {
        if self.port.mode == PublishMode::Ingress { self.port.published } else { self.port.target }
    }

    fn input(&self, with_defaults: bool) -> Closed {
        let port = if self.port.published == 0 { CHOSEN_PORT } else { self.port.published };
        let connection =
            Connection { port, device: Some(self.device), address: Some(self.address), output: None };
        closed(&self.chains.input, connection, with_defaults)
    }

    fn forwarded(&self, chains: &[InputChain], to: Option<&Container>, port: u16) -> Closed {
        let Some(to) = to else { return Closed::default() };
        let connection = Connection {
            port,
            device: Some(self.device),
            address: Some(to.address),
            output: Some(&to.device),
        };
        closed(chains, connection, true)
    }
}
