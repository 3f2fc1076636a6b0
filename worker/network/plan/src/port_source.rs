//! Sources of ports: drops the packets of clients that a published port does not admit.
//!
//! The rules come before the destination is translated, on the node that the client connects to. They check every
//! packet, so a shorter list also holds for connections that exist. The host's own programs are always admitted, and
//! with them the node's proxy for IPv6, whose clients the rules of IPv6 have checked.
//!
//! Reads:   the service that holds each port, the listening sockets of the host's programs, the adopted ports.
//! Writes:  chains and maps in the host's tables; none if no port has sources.
//! Never:   drops packets for a program of the host that keeps its port.
//! Start:   [`restrict`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;

use super::address::{self, INGRESS, Version};
use super::adopted_port::is_of_mesh;
use super::firewall::{
    Chain, ChainKind, Compare, Field, HookPoint, Map, MapElements, Rule, Statement, Table, Value, Verdict,
};
use super::port::{Held, PortKey};
use super::sandbox::{DSTNAT, FILTER, LOCAL};
use super::underlay::Underlay;

/// Priority after connection tracking, and before the translation of destinations.
const BEFORE_DSTNAT: i32 = DSTNAT - 50;
/// Value of `ct direction`.
const REPLY: u32 = 1;

type Verdicts = BTreeMap<Vec<Value>, Verdict>;

/// Adds the rules for ports with sources to the host's tables.
pub(crate) fn restrict(tables: &mut [Table], held: &Held<'_>, ground: &Underlay) {
    for version in Version::BOTH {
        let Some(table) = tables.iter_mut().find(|table| table.family == version.family()) else { continue };
        let checks = add_checks(table, version, held, ground);
        if !checks.is_empty() {
            add_own_maps(table, version, &checks, ground);
            let has_others = add_far_maps(table, &checks);
            add_base_chains(table, version, has_others);
            remove_unused(table, &checks);
        }
    }
}

/// Adds one chain for each list of sources. Returns the verdict that leads there for each port with sources.
fn add_checks(
    table: &mut Table,
    version: Version,
    held: &Held<'_>,
    ground: &Underlay,
) -> BTreeMap<PortKey, Verdict> {
    let mut names: BTreeMap<&[IpNet], String> = BTreeMap::new();
    let mut checks = BTreeMap::new();
    for (key, claim) in held {
        // Docker's mesh has no IPv6, so no rule of the host was written for it. An IPv6 address or source is the user's choice.
        let is_closed = version == Version::V6 && key.host_ip.is_none() && is_of_mesh(key, claim, ground);
        let sources = claim.sources.as_deref().or(is_closed.then_some(&[]));
        let Some(nets) = sources.filter(|_| key.has(version)) else { continue };
        let name = names.entry(nets).or_insert_with(|| key.chain().replacen("p_", "f_", 1));
        checks.insert(*key, Verdict::Goto(name.clone()));
    }
    for (nets, name) in names {
        let accept = |net: &IpNet| {
            Rule::new([Statement::is(version.saddr(), *net), Statement::Verdict(Verdict::Accept)])
        };
        let mut rules: Vec<Rule> =
            nets.iter().filter(|net| Version::of(net.addr()) == version).map(accept).collect();
        rules.push(Rule::new([Statement::Verdict(Verdict::Drop)]).comment("not a source of the port"));
        table.chains.insert(name, Arc::new(Chain { hook: None, rules }));
    }
    checks
}

/// Adds the maps for packets to this host's addresses.
fn add_own_maps(table: &mut Table, version: Version, checks: &BTreeMap<PortKey, Verdict>, ground: &Underlay) {
    let (mut all, mut only) = (Verdicts::new(), Verdicts::new());
    for (key, check) in checks {
        let port = [Value::Protocol(address::protocol_number(key.protocol)), Value::Port(key.port)];
        let at = |addr: IpAddr| [[Value::Addr(addr)].as_slice(), &port].concat();
        let programs =
            ground.facts.listeners.iter().filter(|l| (l.protocol, l.port) == (key.protocol, key.port));
        let kept: Vec<IpAddr> =
            programs.map(|l| l.addr).filter(|addr| Version::of(*addr) == version).collect();
        if kept.iter().any(|addr| addr.is_unspecified() || key.only(version) == Some(*addr)) {
            continue;
        }
        if let Some(addr) = key.only(version) {
            only.insert(at(addr), check.clone());
        } else {
            only.extend(kept.iter().map(|addr| (at(*addr), Verdict::Accept)));
            all.insert(port.to_vec(), check.clone());
        }
    }
    let [address_key, port_key] = keys(version);
    for (name, key, verdicts) in [("admit_ip", address_key, only), ("admit", port_key, all)] {
        table.maps.insert(name.into(), Arc::new(Map { key, elements: MapElements::Verdicts(verdicts) }));
    }
}

/// Adds the maps for tasks that connect to another node, whose packets this node translates. False if it translates
/// none.
fn add_far_maps(table: &mut Table, checks: &BTreeMap<PortKey, Verdict>) -> bool {
    let by_chain: BTreeMap<String, &Verdict> =
        checks.iter().map(|(key, check)| (key.chain(), check)).collect();
    for name in ["far_ip", "far"] {
        let Some(map) = table.maps.get(name).cloned() else { return false };
        let MapElements::Verdicts(verdicts) = &map.elements else { return false };
        let checked = verdicts.iter().filter_map(|(key, verdict)| match verdict {
            Verdict::Goto(chain) => by_chain.get(chain).map(|check| (key.clone(), Verdict::clone(check))),
            Verdict::Accept => Some((key.clone(), Verdict::Accept)),
            Verdict::Drop | Verdict::Return | Verdict::Jump(_) => None,
        });
        let elements = MapElements::Verdicts(checked.collect());
        table.maps.insert(format!("admit_{name}"), Arc::new(Map { key: map.key.clone(), elements }));
    }
    true
}

/// Removes the chains of lists whose ports all belong to programs of the host.
fn remove_unused(table: &mut Table, checks: &BTreeMap<PortKey, Verdict>) {
    let mut unused: BTreeSet<&Verdict> = checks.values().collect();
    for map in table.maps.values() {
        if let MapElements::Verdicts(verdicts) = &map.elements {
            unused.retain(|check| !verdicts.values().any(|verdict| verdict == *check));
        }
    }
    for check in unused {
        if let Verdict::Goto(name) = check {
            table.chains.remove(name);
        }
    }
}

fn add_base_chains(table: &mut Table, version: Version, has_others: bool) {
    let lookups = |matches: &[Statement], name: &str| {
        let [address_key, port_key] = keys(version);
        [(address_key, format!("{name}_ip")), (port_key, name.to_owned())].map(|(key, map)| {
            let mut statements = matches.to_vec();
            statements.push(Statement::VerdictMap(key, map));
            Rule::new(statements)
        })
    };
    let accept = |only: Statement| Rule::new([only, Statement::Verdict(Verdict::Accept)]);
    let own = accept(Statement::is(Field::Iifname, "lo")).comment("programs of this host");
    let mut rules = vec![own.clone(), accept(Statement::is(Field::CtDirection, REPLY))];
    rules.extend(lookups(&[Statement::is(Field::FibDestinationType, LOCAL)], "admit"));
    if has_others {
        let other = Statement::InSet(vec![version.daddr()], Compare::Is, "others".into());
        rules.extend(lookups(&[Statement::is(Field::Iifname, INGRESS), other], "admit_far"));
    }
    let chain = Chain::base(ChainKind::Filter, HookPoint::Prerouting, BEFORE_DSTNAT, rules);
    table.chains.insert("c_admit".into(), Arc::new(chain));
    // The socket of the proxy also receives packets to multicast and anycast addresses.
    if version == Version::V6 {
        let mut rules = vec![own];
        rules.extend(lookups(&[], "admit"));
        let chain = Chain::base(ChainKind::Filter, HookPoint::Input, FILTER, rules);
        table.chains.insert("c_admit_in".into(), Arc::new(chain));
    }
}

/// Returns the key fields of a port on one address, and of a port on all addresses.
fn keys(version: Version) -> [Vec<Field>; 2] {
    [
        vec![version.daddr(), Field::L4Proto, Field::DestinationPort],
        vec![Field::L4Proto, Field::DestinationPort],
    ]
}

#[cfg(test)]
mod tests {
    use swarm_types::id::TaskId;
    use swarm_types::network::endpoint::{Listener, Port, Protocol, PublishMode};
    use swarm_types::network::port_source::parse;

    use super::*;
    use crate::kernel::Place;
    use crate::planner::Planner;
    use crate::testing::{World, addr, facts, port};
    use crate::underlay::Facts;

    /// Returns two nodes whose ingress network has no IPv6, with a task of `db` on the first.
    fn world() -> World {
        let mut world = World::new(&["192.168.7.1", "192.168.7.2"], &["10.255.0.0/16"]);
        world.network("ingress", 4096, &["10.255.0.0/16"], |network| network.ingress = true);
        publish(&mut world, "10.0.0.0/8");
        world.task("db1", "db", 1, &[("ingress", "10.255.0.11")]);
        world
    }

    /// Publishes the ports 80 and 81 with these sources, and 82 for all.
    fn publish(world: &mut World, sources: &str) {
        world.service("db", "ingress", &[], |service| {
            for number in [80, 81, 82] {
                let port = port(Protocol::Tcp, number, 9000, PublishMode::Ingress);
                service.ports.push(Port { is_restricted: number != 82, ..port });
                if number != 82 {
                    service.sources.set(&port, &parse(sources).unwrap());
                }
            }
        });
    }

    fn tables(planner: &mut Planner, world: &World, facts: &Facts) -> Vec<Table> {
        let facts = Facts { ipv6: true, ..facts.clone() };
        let planned = planner.plan(&world.set(1), &world.local(1), &facts).unwrap();
        planned.plan.namespaces[&Place::Host].tables.clone()
    }

    /// Returns the subnets that a TCP port admits according to a map; none if the map does not have the port.
    fn admitted(table: &Table, map: &str, number: u16) -> Option<Vec<String>> {
        let MapElements::Verdicts(verdicts) = &table.maps[map].elements else { panic!("{table}") };
        let key = vec![Value::Protocol(6), Value::Port(number)];
        let Verdict::Goto(chain) = verdicts.get(&key)? else { panic!("{table}") };
        let (last, rules) = table.chains[chain].rules.split_last().unwrap();
        assert_eq!(last.statements, [Statement::Verdict(Verdict::Drop)]);
        let net = |rule: &Rule| match rule.statements.as_slice() {
            [Statement::Match(_, Compare::Is, Value::Net(net)), Statement::Verdict(Verdict::Accept)] => {
                net.to_string()
            }
            other => panic!("{other:?}"),
        };
        Some(rules.iter().map(net).collect())
    }

    #[test]
    fn a_list_with_one_family_closes_the_other_and_changes_take_effect() {
        let (mut world, mut planner) = (world(), Planner::new());
        let first = tables(&mut planner, &world, &facts());
        for map in ["admit", "admit_far"] {
            assert_eq!(admitted(&first[0], map, 81).unwrap(), ["10.0.0.0/8"], "{map}");
            assert_eq!(admitted(&first[0], map, 82), None, "{map}");
        }
        assert_eq!(first[0].chains.keys().filter(|name| name.starts_with("f_")).count(), 1);
        assert_eq!(admitted(&first[1], "admit", 80), Some(Vec::new()), "clients of the proxy");

        publish(&mut world, "10.1.0.0/16,fd00::/8");
        let second = tables(&mut planner, &world, &facts());
        assert_eq!(admitted(&second[0], "admit", 80).unwrap(), ["10.1.0.0/16"]);
        assert_eq!(admitted(&second[1], "admit", 80).unwrap(), ["fd00::/8"]);
        assert_eq!(second, tables(&mut Planner::new(), &world, &facts()));
    }

    #[test]
    fn a_program_that_keeps_its_port_is_not_restricted() {
        let program = Listener { protocol: Protocol::Tcp, port: 80, addr: addr("0.0.0.0") };
        let facts = Facts { listeners: [program].into(), ..facts() };
        let tables = tables(&mut Planner::new(), &world(), &facts);
        assert_eq!([80, 81].map(|number| admitted(&tables[0], "admit", number).is_some()), [false, true]);
    }

    #[test]
    fn a_restricted_port_of_a_task_is_closed_while_its_sources_are_unknown() {
        let mut world = world();
        let port = Port { is_restricted: true, ..port(Protocol::Tcp, 90, 9000, PublishMode::Host) };
        world.tasks.get_mut(&TaskId::new("db1")).unwrap().1.ports = vec![port];
        let tables = tables(&mut Planner::new(), &world, &facts());
        assert_eq!(admitted(&tables[0], "admit", 90), Some(Vec::new()));
    }
}
