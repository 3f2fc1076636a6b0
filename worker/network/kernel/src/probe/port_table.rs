//! Swarmd's tables that drop connections to published ports as the host's rules do, before their destination is
//! translated. Pure functions of the rules, the ports and the host's devices.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use swarm_types::hash::fnv;
use swarm_types::network::endpoint::Protocol;
use swarm_types::network::published_ports::{ModeOrigin, OPEN_PORTS, PublishedPorts};
use swarm_types::network::set::NetworkProblem;
use swarm_worker_network_plan::firewall::{
    Chain, ChainKind, Compare, Family, Field, HookPoint, MapElements, Rule, Set, Statement, Table, Value,
    Verdict,
};

use super::closed::{Closed, Connection, closed};
use super::input_rule::{InputChain, input_chains};
use super::packet::{Device, ESTABLISHED, TCP, UDP};
use super::ranges::Ranges;
use super::{DEVICES, problem};
use crate::nft::{LowTables, lower};

/// Name of the table, in each of the families `ip` and `ip6`.
pub(super) const TABLE: &str = "sw_firewall";
/// Priority after connection tracking, and before the translation of destinations.
const PRIORITY: i32 = -110;
/// Most ports in one problem, whose length managers limit.
const LISTED_PORTS: usize = 20;

/// A port whose connections rules of swarmd lead to a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Port {
    pub(super) family: Family,
    pub(super) protocol: u8,
    pub(super) number: u16,
    /// None: all addresses of the host.
    pub(super) address: Option<IpAddr>,
    pub(super) is_adopted: bool,
}

impl Port {
    pub(super) fn transport(&self) -> Protocol {
        match self.protocol {
            TCP => Protocol::Tcp,
            UDP => Protocol::Udp,
            _ => Protocol::Sctp,
        }
    }

    pub(super) fn protocol_name(&self) -> &'static str {
        self.transport().as_str()
    }
}

/// Input of the decision, besides the rules.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Host {
    pub(super) setting: PublishedPorts,
    pub(super) origin: ModeOrigin,
    pub(super) ports: BTreeSet<Port>,
    pub(super) serves_domains: bool,
    pub(super) devices: Vec<Device>,
    pub(super) addresses: BTreeSet<IpAddr>,
}

impl Host {
    /// True if the rules of the host may concern a port of swarmd.
    pub(super) fn has_ports(&self) -> bool {
        self.serves_domains || !self.ports.is_empty()
    }

    /// Returns the mode that applies to a port.
    pub(super) fn mode(&self, port: &Port) -> PublishedPorts {
        match (port.is_adopted, port.family) {
            (false, _) => self.setting,
            // Docker served it by a socket, to which all rules of the host applied.
            (true, Family::Ip6) => PublishedPorts::Strict,
            (true, _) => self.setting.of_adopted(self.origin),
        }
    }
}

/// Numbers and protocols of ports, by the chain or rule that concerns them.
pub(super) type PortsBy = BTreeMap<String, BTreeSet<(u16, &'static str)>>;

/// Returns the tables that close ports, and the problems.
pub(super) fn decide(rules: &LowTables, host: &Host) -> (Vec<Table>, Vec<NetworkProblem>) {
    let (mut tables, mut closing, mut unknown) = (Vec::new(), PortsBy::new(), PortsBy::new());
    for family in [Family::Ip, Family::Ip6] {
        let mut builder = Builder::new(family);
        let mut by_protocol: BTreeMap<(u8, bool), Decisions> = BTreeMap::new();
        // In reverse, as a port on one address takes precedence over the same port on all.
        for port in host.ports.iter().rev().filter(|port| port.family == family) {
            let mode = host.mode(port);
            let with_defaults = mode == PublishedPorts::Strict;
            let new =
                || Decisions::new(input_chains(rules, lower::family(family), port.protocol), with_defaults);
            let decisions = by_protocol.entry((port.protocol, with_defaults)).or_insert_with(new);
            let cases = decisions.cases(port, host);
            let name = (port.number, port.protocol_name());
            let is_applied = mode != PublishedPorts::Open;
            for Case { closed, .. } in &cases {
                let (ports, places) =
                    if is_applied { (&mut unknown, &closed.unknown) } else { (&mut closing, &closed.chains) };
                for place in places {
                    ports.entry(place.clone()).or_default().insert(name);
                }
            }
            if is_applied {
                builder.add(port, &cases);
            }
        }
        tables.extend(builder.table());
    }
    let open = |(chain, ports): (&str, String)| NetworkProblem {
        subject: OPEN_PORTS.into(),
        text: format!("{ports} would close, for the clients that {chain} drops"),
        target: None,
    };
    let skipped = |(rule, ports): (&str, String)| {
        problem(format!(
            "{rule} cannot be evaluated, and has no effect on the published {ports}; \
             write it with addresses, interfaces and ports only, or leave these ports out of it"
        ))
    };
    let problems = lists(&closing).into_iter().map(open).chain(lists(&unknown).into_iter().map(skipped));
    (tables, problems.collect())
}

pub(super) fn lists(by_place: &PortsBy) -> Vec<(&str, String)> {
    let mut all = Vec::new();
    for (place, ports) in by_place {
        let names: Vec<String> =
            ports.iter().map(|(number, protocol)| format!("{number}/{protocol}")).collect();
        all.extend(names.chunks(LISTED_PORTS).map(|names| (place.as_str(), names.join(", "))));
    }
    all
}

/// Connections to a port by one device and to one address, or by all others.
struct Case<'a> {
    connection: Connection<'a>,
    closed: Arc<Closed>,
}

/// Decisions for one family and protocol.
pub(super) struct Decisions {
    pub(super) inputs: Vec<InputChain>,
    with_defaults: bool,
    /// Results by the rules whose conditions a connection meets: most ports and devices meet the same.
    by_rules: BTreeMap<Vec<bool>, Arc<Closed>>,
}

impl Decisions {
    pub(super) fn new(inputs: Vec<InputChain>, with_defaults: bool) -> Self {
        Self { inputs, with_defaults, by_rules: BTreeMap::new() }
    }

    pub(super) fn of(&mut self, connection: Connection<'_>) -> Arc<Closed> {
        let rules = self.inputs.iter().flat_map(|input| input.chains.values().flatten());
        let met: Vec<bool> = rules.map(|rule| connection.meets(rule)).collect();
        let new = || Arc::new(closed(&self.inputs, connection, self.with_defaults));
        Arc::clone(self.by_rules.entry(met).or_insert_with(new))
    }

    /// Returns the cases of a port that differ, the more specific ones first.
    fn cases<'a>(&mut self, port: &Port, host: &'a Host) -> Vec<Case<'a>> {
        let general = self.at(port.number, port.address, host);
        let is_same = |a: &Case<'_>, b: &Case<'_>| {
            a.connection.device == b.connection.device && Arc::ptr_eq(&a.closed, &b.closed)
        };
        let mut all = Vec::new();
        for address in &host.addresses {
            if port.address.is_none() && address.is_ipv4() == (port.family == Family::Ip) {
                let cases = self.at(port.number, Some(*address), host);
                if cases.len() != general.len() || !cases.iter().zip(&general).all(|(a, b)| is_same(a, b)) {
                    all.extend(cases);
                }
            }
        }
        all.extend(general);
        all
    }

    fn at<'a>(&mut self, port: u16, address: Option<IpAddr>, host: &'a Host) -> Vec<Case<'a>> {
        let mut case = |device: Option<&'a Device>| {
            let connection = Connection { port, device, address, output: None };
            Case { connection, closed: self.of(connection) }
        };
        let other = case(None);
        let mut all: Vec<Case<'a>> = host.devices.iter().map(Some).map(case).collect();
        all.retain(|case| !Arc::ptr_eq(&case.closed, &other.closed));
        all.push(other);
        all
    }
}

/// The table of one family, while ports are added.
struct Builder {
    table: Table,
    /// Names of the sets of clients.
    sets: BTreeMap<Ranges, String>,
    /// Chain of each protocol and port.
    verdicts: BTreeMap<Vec<Value>, Verdict>,
}

impl Builder {
    fn new(family: Family) -> Self {
        Self { table: Table::new(family, TABLE), sets: BTreeMap::new(), verdicts: BTreeMap::new() }
    }

    /// Returns the fields for the source and the destination address.
    fn addresses(&self) -> (Field, Field) {
        match self.table.family == Family::Ip {
            true => (Field::IpSaddr, Field::IpDaddr),
            false => (Field::Ip6Saddr, Field::Ip6Daddr),
        }
    }

    fn add(&mut self, port: &Port, cases: &[Case<'_>]) {
        if cases.iter().all(|case| case.closed.sources.is_empty()) {
            return;
        }
        let (source, destination) = self.addresses();
        let mut rules = Vec::new();
        for Case { connection, closed } in cases {
            let address = connection.address.map(|address| Statement::is(destination, address));
            let device = connection.device.map(|device| Statement::is(Field::Iifname, device.name.as_str()));
            let rule = |clients: Option<Statement>, verdict| {
                let statements =
                    [address.clone(), device.clone(), clients, Some(Statement::Verdict(verdict))];
                Rule::new(statements.into_iter().flatten().collect::<Vec<_>>())
            };
            if let Some(chain) = closed.chains.first() {
                let is_some = !closed.sources.is_all();
                let set =
                    is_some.then(|| Statement::InSet(vec![source], Compare::Is, self.set(&closed.sources)));
                rules.push(rule(set, Verdict::Drop).comment(format!("as {chain}")));
            }
            if (address.is_some() || device.is_some()) && !closed.sources.is_all() {
                rules.push(rule(None, Verdict::Accept));
            }
        }
        let name = format!("p_{}_{}", port.protocol_name(), port.number);
        Arc::make_mut(self.table.chains.entry(name.clone()).or_default()).rules.extend(rules);
        self.verdicts
            .insert(vec![Value::Protocol(port.protocol), Value::Port(port.number)], Verdict::Goto(name));
    }

    /// Returns the name of the set with these clients. The name depends on them only, so no rule is ever evaluated
    /// with the clients of another.
    fn set(&mut self, clients: &Ranges) -> String {
        if let Some(name) = self.sets.get(clients) {
            return name.clone();
        }
        let subnets = clients.subnets(self.table.family == Family::Ip);
        let name = format!("s_{:016x}", fnv(format!("{subnets:?}").as_bytes()));
        let elements = subnets.into_iter().map(|subnet| vec![Value::Net(subnet)]).collect();
        let set = Set { key: vec![self.addresses().0], interval: true, elements };
        self.table.sets.insert(name.clone(), Arc::new(set));
        self.sets.insert(clients.clone(), name.clone());
        name
    }

    /// Returns the table; none if no port is closed.
    fn table(self) -> Option<Table> {
        const RELATED: u32 = 4;
        const LOCAL: u32 = 2;
        if self.verdicts.is_empty() {
            return None;
        }
        let key = [Field::L4Proto, Field::DestinationPort];
        let accept = |condition| Rule::new([condition, Statement::Verdict(Verdict::Accept)]);
        let ports = Statement::VerdictMap(key.to_vec(), "closed".into());
        let rules = vec![
            accept(Statement::is(Field::CtState, ESTABLISHED | RELATED)),
            accept(Statement::is(Field::Iifname, "lo")),
            accept(Statement::is(Field::Iifname, format!("{DEVICES}*").as_str())),
            Rule::new([Statement::is(Field::FibDestinationType, LOCAL), ports]),
        ];
        let chain = Chain::base(ChainKind::Filter, HookPoint::Prerouting, PRIORITY, rules);
        Some(self.table.map("closed", &key, MapElements::Verdicts(self.verdicts)).chain("c_pre", chain))
    }
}
