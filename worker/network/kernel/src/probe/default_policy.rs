//! Compares published ports with the default policy of the host: finds those that it closes, and those that are open against it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::RangeInclusive;

use swarm_types::network::endpoint::Protocol;
use swarm_types::network::published_ports::{ClosedPorts, EXPOSED_PORTS, ModeOrigin, PublishedPorts};
use swarm_types::network::set::NetworkProblem;
use swarm_worker_network_plan::firewall::Family;

use super::closed::Connection;
use super::input_rule::{InputChain, input_chains};
use super::port_table::{Decisions, Host, Port, PortsBy, lists};
use super::ranges::Ranges;
use super::{FIREWALLD, legacy_table};
use crate::nft::number::NFPROTO_IPV4;
use crate::nft::{LowTables, lower};

/// Fewest consecutive ports that are reported as a range. Fewer may belong to several services, and a command for all of them
/// would open too much.
const SHORTEST_RANGE: usize = 10;
/// Beginnings of the names of other engines' bridges. Their containers and machines are no clients from outside.
const LOCAL_BRIDGES: [&str; 3] = ["docker", "br-", "virbr"];

/// Returns the reports about the host's published ports.
pub(super) fn problems(rules: &LowTables, host: &Host) -> Vec<NetworkProblem> {
    let (mut closed, mut exposed) = (BTreeMap::new(), PortsBy::new());
    let kinds: BTreeSet<_> =
        host.ports.iter().map(|port| (port.family, port.protocol, port.transport())).collect();
    for (family, number, protocol) in kinds {
        let ports = || host.ports.iter().filter(|port| (port.family, port.protocol) == (family, number));
        for mut policy in Policy::all(rules, family, number) {
            let numbers: BTreeSet<u16> =
                ports().filter(|port| policy.closes(port, host)).map(|port| port.number).collect();
            for numbers in ranges(&numbers) {
                let command = policy.command(family, protocol, &numbers);
                let text = format!("{} denies it by default; to open it, run: {command}", policy.name());
                // One command of ufw or firewalld opens a port for both versions of IP.
                closed.entry(command).or_insert_with(|| ClosedPorts { protocol, numbers }.report(text));
            }
            let open: Vec<_> = ports().filter(|port| policy.is_bypassed(port, host)).collect();
            exposed
                .entry(policy.name())
                .or_default()
                .extend(open.iter().map(|port| (port.number, port.protocol_name())));
        }
    }
    let report = |(chain, ports): (&str, String)| NetworkProblem {
        subject: EXPOSED_PORTS.into(),
        text: format!("clients reach {ports} although {chain} denies them by default"),
        target: None,
    };
    closed.into_values().chain(lists(&exposed).into_iter().map(report)).collect()
}

/// One base chain, evaluated with and without its defaults.
struct Policy {
    whole: Decisions,
    explicit: Decisions,
}

impl Policy {
    fn all(rules: &LowTables, family: Family, protocol: u8) -> impl Iterator<Item = Policy> {
        let [whole, explicit] = [true, false].map(|with_defaults| {
            let inputs = input_chains(rules, lower::family(family), protocol);
            inputs.into_iter().map(move |input| Decisions::new(vec![input], with_defaults))
        });
        whole.zip(explicit).map(|(whole, explicit)| Policy { whole, explicit })
    }

    fn input(&self) -> &InputChain {
        &self.whole.inputs[0]
    }

    fn name(&self) -> String {
        format!("chain {} of table {}", self.input().name, self.input().table)
    }

    fn command(&self, family: Family, protocol: Protocol, numbers: &RangeInclusive<u16>) -> String {
        let (first, last) = (numbers.start(), numbers.end());
        let ports = if first == last { first.to_string() } else { format!("{first}-{last}") };
        allow_command(self.input(), lower::family(family), protocol.as_str(), &[ports])
    }

    /// True if no client reaches the port. An administrator who denies the port itself, or admits some clients, has decided.
    fn closes(&mut self, port: &Port, host: &Host) -> bool {
        let all = connections(port, host);
        let is_closed = |connection: &Connection<'_>| {
            let whole = self.whole.of(*connection);
            whole.sources.is_all()
                && whole.unknown.is_empty()
                && !self.explicit.of(*connection).sources.is_all()
        };
        host.mode(port) == PublishedPorts::Strict && !all.is_empty() && all.iter().all(is_closed)
    }

    /// True if the chain denies by default, and clients that it denies reach the port without a user's consent.
    fn is_bypassed(&mut self, port: &Port, host: &Host) -> bool {
        let mode = host.mode(port);
        if mode == PublishedPorts::Strict || host.origin == ModeOrigin::User || port.is_adopted {
            return false;
        }
        connections(port, host).into_iter().any(|connection| {
            let has_policy = !self.only_by_default(Connection { port: 0, ..connection }).is_empty();
            match mode == PublishedPorts::Open && has_policy {
                true => !self.whole.of(connection).sources.is_empty(),
                false => !self.only_by_default(connection).is_empty(),
            }
        })
    }

    fn only_by_default(&mut self, connection: Connection<'_>) -> Ranges {
        self.whole.of(connection).sources.without(&self.explicit.of(connection).sources)
    }
}

/// Returns the ways by which other hosts connect to a port.
fn connections<'a>(port: &Port, host: &'a Host) -> Vec<Connection<'a>> {
    let is_meant = |address: &IpAddr| {
        address.is_ipv4() == (port.family == Family::Ip) && port.address.is_none_or(|only| only == *address)
    };
    let devices =
        host.devices.iter().filter(|device| !LOCAL_BRIDGES.iter().any(|name| device.name.starts_with(name)));
    let by = |device| {
        let addresses = host.addresses.iter().copied().filter(is_meant);
        addresses.map(move |to| Connection {
            port: port.number,
            device: Some(device),
            address: Some(to),
            output: None,
        })
    };
    devices.flat_map(by).collect()
}

fn ranges(numbers: &BTreeSet<u16>) -> Vec<RangeInclusive<u16>> {
    let numbers = Vec::from_iter(numbers.iter().copied());
    let split = |run: &[u16]| match run {
        [first, .., last] if run.len() >= SHORTEST_RANGE => Vec::from([RangeInclusive::new(*first, *last)]),
        _ => run.iter().map(|number| *number..=*number).collect(),
    };
    numbers.chunk_by(|a, b| b - a == 1).flat_map(split).collect()
}

/// Returns the command that opens ports, each `N` or `FIRST-LAST`, for the program that has written the chain.
pub(super) fn allow_command(input: &InputChain, family: u8, protocol: &str, ports: &[String]) -> String {
    let list = ports.join(",");
    let with_colons = list.replace('-', ":");
    let iptables = if family == NFPROTO_IPV4 { "iptables" } else { "ip6tables" };
    let rule = format!("-I INPUT -p {protocol} -m multiport --dports {with_colons} -j ACCEPT");
    if input.chains.keys().any(|name| name.starts_with("ufw")) {
        format!("ufw allow {with_colons}/{protocol}")
    } else if input.table.ends_with(FIREWALLD) {
        let options: Vec<String> = ports.iter().map(|port| format!("--add-port={port}/{protocol}")).collect();
        format!("firewall-cmd --permanent {}; firewall-cmd --reload", options.join(" "))
    } else if input.table.ends_with(legacy_table::NAME) {
        format!("{iptables}-legacy {rule}")
    } else if input.name == "INPUT" && ["ip filter", "ip6 filter"].contains(&input.table.as_str()) {
        format!("{iptables} {rule}")
    } else {
        format!("nft insert rule {} {} {protocol} dport '{{ {list} }}' accept", input.table, input.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_runs_of_ports_become_a_range() {
        let numbers = [80, 8080, 8081].into_iter().chain(65_500..=65_535).collect();
        assert_eq!(ranges(&numbers), [80..=80, 8080..=8080, 8081..=8081, 65_500..=65_535]);
    }
}
