//! Reads the host's rules for incoming packets, and keeps the tables that apply them to published ports.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use swarm_types::cluster::adoption::AdoptedPort;
use swarm_types::network::endpoint;
use swarm_types::network::published_ports::{ClosedPorts, ModeOrigin, PublishedPorts};
use swarm_types::network::rule_name::HOST_TABLE;
use swarm_types::network::set::NetworkProblem;
use swarm_worker_network_plan::address::protocol_number;
use swarm_worker_network_plan::firewall::{
    Compare, Family, Field, MapElements, Rule, Statement, Table, Value, Verdict,
};
use swarm_worker_network_plan::kernel::Namespace;
use tracing::info;

use super::docker_user::Uncalled;
use super::input_rule::is_input;
use super::packet::Device;
use super::port_table::{Host, Port, TABLE, decide};
use super::{DEVICES, default_policy, domain_port, forwarding, legacy_table, others, problem};
use crate::namespace::enter;
use crate::netns::{Netns, is_link_local};
use crate::nft::LowTables;
use crate::{link, route};

/// Pause before nftables is read again without a notification, as a multiple of the time that the last reading took.
const PAUSE_FACTOR: u32 = 200;

/// Rules of other programs, and their effect on published ports.
#[derive(Debug, Default)]
pub(crate) struct HostRules {
    pub(crate) setting: PublishedPorts,
    pub(crate) origin: ModeOrigin,
    pub(crate) serves_domains: bool,
    pub(crate) adopted: BTreeSet<AdoptedPort>,
    /// True until the rules may have changed.
    pub(crate) is_current: bool,
    nftables: LowTables,
    /// Time before which only a notification causes another reading of `nftables`.
    paused_until: Option<Instant>,
    legacy: BTreeMap<u8, legacy_table::Raw>,
    /// Tables of nftables and of iptables-legacy; none if no chain filters incoming packets.
    rules: LowTables,
    /// Input of `tables` and `problems`; none if the rules have changed since.
    host: Option<Host>,
    tables: Vec<Table>,
    problems: Vec<NetworkProblem>,
    /// Tables whose `DOCKER-USER` has yet to be called, since the rules were read.
    uncalled: Vec<Uncalled>,
    /// Problems of the last attempt at that.
    not_called: Vec<NetworkProblem>,
    /// Error of the last update.
    failure: Option<NetworkProblem>,
}

impl HostRules {
    pub(crate) fn problems(&self) -> impl Iterator<Item = &NetworkProblem> {
        self.problems.iter().chain(&self.not_called).chain(&self.failure)
    }

    /// Reads the rules again at the next update, if they may concern ports. No notification comes when an element of
    /// a set expires, or a table ends with its owner.
    pub(crate) fn expire(&mut self) {
        if self.paused_until.is_some_and(|until| Instant::now() < until) {
            return;
        }
        self.is_current &= self.host.as_ref().is_none_or(|host| !host.has_ports());
    }

    /// Puts the tables for the ports in `plan`, the contents of the host's namespace, into it. Returns true if that
    /// has changed it. `poll`: also read what changes without notifications.
    pub(crate) fn update(
        &mut self,
        netns: &mut Netns,
        home: &File,
        plan: &mut Arc<Namespace>,
        poll: bool,
    ) -> bool {
        let failed = |error: io::Error| {
            problem(format!(
                "read the host's firewall rules: {error}; changes to them do not apply to published ports"
            ))
        };
        let started = (!self.is_current).then(Instant::now);
        let poll = poll || !self.is_current;
        let read = if poll { self.read(netns, home) } else { Ok(()) };
        // After an error the former rules hold, also for new ports.
        let called = self.call_user_chains(netns, home, plan);
        self.failure = read.and(called).and(self.refresh(netns, plan, poll)).err().map(failed);
        if let Some(started) = started {
            self.paused_until = Some(started + started.elapsed() * PAUSE_FACTOR);
        }
        if plan.tables.iter().filter(|table| table.name == TABLE).eq(&self.tables) {
            return false;
        }
        let tables = &mut Arc::make_mut(plan).tables;
        tables.retain(|table| table.name != TABLE);
        tables.extend(self.tables.iter().cloned());
        true
    }

    /// Returns the reports about those of the ports that the default policy closes, whether they are published or not.
    pub(crate) fn closed_ports(
        &self,
        netns: &mut Netns,
        home: &File,
        ports: &[endpoint::Port],
    ) -> io::Result<Vec<NetworkProblem>> {
        // A user may have changed the rules just before, and the tables follow only at the next update.
        let mut fresh = HostRules::default();
        let is_known = self.is_current && !netns.others_changed;
        if !is_known {
            fresh.read(netns, home)?;
        }
        let rules = if is_known { &self.rules } else { &fresh.rules };
        if rules.is_empty() || self.setting != PublishedPorts::Strict {
            return Ok(Vec::new());
        }
        let ports = ports.iter().flat_map(|port| self.of_each_family(port)).collect();
        let mut host = Host { setting: self.setting, origin: self.origin, ports, ..Host::default() };
        add_devices(netns, &mut host)?;
        let mut problems = default_policy::problems(rules, &host);
        problems.retain(|problem| ClosedPorts::of(problem).is_some());
        Ok(problems)
    }

    /// Returns a port for each version of IP on which other hosts can reach it.
    fn of_each_family(&self, port: &endpoint::Port) -> impl Iterator<Item = Port> {
        let is_adopted =
            self.adopted.iter().any(|one| (one.protocol, one.number) == (port.protocol, port.published));
        let is_open = |family: &Family| {
            let is_meant = |ip: IpAddr| !ip.is_loopback() && ip.is_ipv4() == (*family == Family::Ip);
            port.published != 0 && port.host_ip.is_none_or(is_meant)
        };
        let (protocol, number, address) =
            (protocol_number(port.protocol), port.published, port.single_addr());
        let families = [Family::Ip, Family::Ip6].into_iter().filter(is_open);
        families.map(move |family| Port { family, protocol, number, address, is_adopted })
    }

    /// Makes the rules in `DOCKER-USER` take effect before the first packet is forwarded to a container.
    fn call_user_chains(&mut self, netns: &Netns, home: &File, plan: &Namespace) -> io::Result<()> {
        if self.uncalled.is_empty() || forwarding(plan).is_empty() {
            return Ok(());
        }
        enter(&netns.file)?;
        self.not_called = self.uncalled.drain(..).filter_map(Uncalled::call).collect();
        enter(home)
    }

    fn refresh(&mut self, netns: &mut Netns, plan: &Namespace, poll: bool) -> io::Result<()> {
        let ports = if self.rules.is_empty() { BTreeSet::new() } else { ports(plan, &self.adopted) };
        let (setting, serves_domains) = (self.setting, self.serves_domains && !self.rules.is_empty());
        let origin = self.origin;
        let is_same = |host: &Host| {
            (host.setting, host.origin, host.serves_domains, &host.ports)
                == (setting, origin, serves_domains, &ports)
        };
        if !poll && self.host.as_ref().is_some_and(is_same) {
            return Ok(());
        }
        let mut host = Host { setting, origin, ports, serves_domains, ..Host::default() };
        if host.has_ports() {
            add_devices(netns, &mut host)?;
        }
        if self.host.as_ref() != Some(&host) {
            let (tables, mut problems) = decide(&self.rules, &host);
            problems.extend(domain_port::problems(&self.rules, &host));
            problems.extend(default_policy::problems(&self.rules, &host));
            if tables != self.tables {
                let chains = tables.iter().flat_map(|table| table.chains.keys());
                let ports: BTreeSet<&str> = chains.filter_map(|name| name.strip_prefix("p_")).collect();
                info!(firewall.ports = ?ports, "applied the host's firewall rules to published ports");
            }
            (self.tables, self.problems, self.host) = (tables, problems, Some(host));
        }
        Ok(())
    }

    fn read(&mut self, netns: &mut Netns, home: &File) -> io::Result<()> {
        if !self.is_current {
            self.nftables = others(netns)?.0;
        }
        let legacy = read_legacy(netns, home)?;
        if !self.is_current || legacy != self.legacy {
            let mut rules = self.nftables.clone();
            rules.extend(legacy_table::tables(&legacy));
            self.legacy = legacy;
            self.uncalled = Uncalled::find(&rules);
            self.not_called.clear();
            if !rules.values().any(|table| table.chains.values().any(is_input)) {
                rules.clear();
            }
            if rules != self.rules {
                (self.rules, self.host) = (rules, None);
            }
        }
        self.is_current = true;
        Ok(())
    }
}

pub(super) fn read_legacy(netns: &Netns, home: &File) -> io::Result<BTreeMap<u8, legacy_table::Raw>> {
    enter(&netns.file)?;
    // Reading fails if the table is replaced at that moment.
    let legacy = legacy_table::read_all().or_else(|_| legacy_table::read_all());
    enter(home)?;
    legacy
}

/// Adds the addresses that other hosts may connect to, and the devices that have them.
pub(super) fn add_devices(netns: &mut Netns, host: &mut Host) -> io::Result<()> {
    let is_ours = |(name, index): (&String, &u32)| name.starts_with(DEVICES).then_some(*index);
    let ours: BTreeSet<u32> = netns.indexes.iter().filter_map(is_ours).collect();
    let mut indexes = BTreeSet::new();
    for (index, net) in route::addresses(&mut netns.route)? {
        if !ours.contains(&index) && !net.addr().is_loopback() && !is_link_local(net.addr()) {
            host.addresses.insert(net.addr());
            indexes.insert(index);
        }
    }
    for index in indexes {
        let device = link::numbered(&mut netns.route, index)?;
        host.devices.extend(device.map(|device| Device { name: device.name, index }));
    }
    Ok(())
}

/// Returns the ports that the tables of a plan lead to tasks and containers, except those on loopback addresses.
/// Connections that a socket of the node takes pass the host's rules anyway.
fn ports(plan: &Namespace, adopted: &BTreeSet<AdoptedPort>) -> BTreeSet<Port> {
    let mut all = BTreeSet::new();
    for table in &plan.tables {
        let maps = ["pub", "pub_ip"].into_iter().filter_map(|name| table.maps.get(name));
        for map in maps.filter(|_| table.name == HOST_TABLE) {
            let MapElements::Verdicts(verdicts) = &map.elements else { continue };
            let led = verdicts.iter().filter(|(_, verdict)| **verdict != Verdict::Accept);
            all.extend(led.filter_map(|(key, _)| port(table.family, key.iter())));
        }
        let rules = table.chains.get("c_pre").into_iter().flat_map(|chain| &chain.rules);
        all.extend(rules.filter_map(|rule| port_of_container(table.family, rule)));
    }
    all.retain(|port| !port.address.is_some_and(|address| address.is_loopback()));
    let adopted: BTreeSet<_> =
        adopted.iter().map(|one| (protocol_number(one.protocol), one.number)).collect();
    let is_adopted = |port: &Port| adopted.contains(&(port.protocol, port.number));
    all.into_iter().map(|port| Port { is_adopted: is_adopted(&port), ..port }).collect()
}

fn port_of_container(family: Family, rule: &Rule) -> Option<Port> {
    let values = rule.statements.iter().filter_map(|statement| match statement {
        Statement::Match(Field::IpDaddr | Field::L4Proto | Field::DestinationPort, Compare::Is, value) => {
            Some(value)
        }
        _ => None,
    });
    port(family, values).filter(|_| matches!(rule.statements.last(), Some(Statement::Dnat(_))))
}

fn port<'a>(family: Family, values: impl Iterator<Item = &'a Value>) -> Option<Port> {
    let (mut protocol, mut number, mut address) = (None, None, None::<IpAddr>);
    for value in values {
        match value {
            Value::Protocol(value) => protocol = Some(*value),
            Value::Port(value) => number = Some(*value),
            Value::Addr(value) => address = Some(*value),
            _ => {}
        }
    }
    Some(Port { family, protocol: protocol?, number: number?, address, is_adopted: false })
}
