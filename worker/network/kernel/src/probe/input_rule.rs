//! Rules of other programs for new connections to or through this host, reduced to conditions on addresses, ports and devices.

use std::collections::BTreeMap;

use super::INPUT;
use super::input_reader::branches;
use super::packet::{DNAT, Device, NEW, Packet};
use super::ranges::Ranges;
use crate::nft::diff::family_name;
use crate::nft::number::{DROP, NFPROTO_INET};
use crate::nft::{LowChain, LowTable, LowTables};

/// Property of a connection that a rule compares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Key {
    Source,
    Destination,
    Port,
    DeviceName,
    DeviceIndex,
    /// Device to which the packet is forwarded.
    OutputName,
    OutputIndex,
}

/// Verdict of a rule; `reject` is a drop.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Action {
    Accept,
    Drop,
    Return,
    Jump(String),
    Goto(String),
}

/// A rule, or the part of a rule for one element of its map.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct InputRule {
    pub(super) sources: Ranges,
    /// Conditions on all other keys.
    pub(super) conditions: Vec<(Key, Ranges)>,
    /// True if the rule names a port or a source.
    pub(super) is_specific: bool,
    /// True if it has a condition that cannot be evaluated.
    pub(super) is_unknown: bool,
    pub(super) action: Action,
    /// Position in its chain, from 1.
    pub(super) position: usize,
}

/// A base chain for incoming packets, and the chains that it leads to.
#[derive(Debug)]
pub(super) struct InputChain {
    /// Family and name of the table.
    pub(super) table: String,
    pub(super) name: String,
    pub(super) drops_by_default: bool,
    pub(super) chains: BTreeMap<String, Vec<InputRule>>,
}

/// True if a chain filters the packets to this host.
pub(super) fn is_input(chain: &LowChain) -> bool {
    chain.hook.as_ref().is_some_and(|hook| hook.point == INPUT && hook.kind == "filter")
}

/// True if a chain stands for a default, whichever rule leads to it: ufw's for ports whose packets it does not log,
/// and the zones of firewalld, except the two that exist to shut out sources. `chains` has the other
/// chains: a zone has one for its allowed ports, unlike an administrator's chain with a name like `IN_db`.
pub(super) fn is_default<T>(chain: &str, chains: &BTreeMap<String, T>) -> bool {
    let zone = chain.trim_start_matches("filter_").strip_prefix("IN_");
    let zone = zone.filter(|_| chains.contains_key(&format!("{chain}_allow")));
    chain.contains("-skip-to-policy-") || zone.is_some_and(|zone| !["drop", "block"].contains(&zone))
}

/// Returns the first packet of a connection to this host.
fn first_packet(tables: &LowTables, family: u8, protocol: u8) -> Packet {
    Packet {
        family,
        from: Device { name: String::new(), index: 0 },
        to: None,
        protocol,
        source: Vec::new(),
        port: None,
        state: NEW,
        status: 0,
        is_marked: tables.values().any(super::marks),
    }
}

/// Returns the chains that the first packet of a connection passes.
pub(super) fn input_chains(tables: &LowTables, family: u8, protocol: u8) -> Vec<InputChain> {
    chains_from(tables, &first_packet(tables, family, protocol), |_, _, chain| is_input(chain))
}

/// Returns the chains that the first packet of a connection to a container passes, from those that `is_first` selects.
pub(super) fn forward_chains(
    tables: &LowTables,
    family: u8,
    protocol: u8,
    is_first: impl Fn(&LowTable, &str, &LowChain) -> bool,
) -> Vec<InputChain> {
    let packet = first_packet(tables, family, protocol);
    let packet = Packet { to: Some(packet.from.clone()), status: DNAT, ..packet };
    chains_from(tables, &packet, is_first)
}

fn chains_from(
    tables: &LowTables,
    packet: &Packet,
    is_first: impl Fn(&LowTable, &str, &LowChain) -> bool,
) -> Vec<InputChain> {
    let mut all = Vec::new();
    let of_family = tables.iter().filter(|(key, _)| [NFPROTO_INET, packet.family].contains(&key.0));
    for ((of, table_name), table) in of_family {
        for (name, chain) in table.chains.iter().filter(|(name, chain)| is_first(table, name, chain)) {
            all.push(InputChain {
                table: format!("{} {table_name}", family_name(*of)),
                name: name.clone(),
                drops_by_default: chain.hook.as_ref().is_some_and(|hook| hook.policy == DROP),
                chains: reachable(table, name, packet),
            });
        }
    }
    all
}

fn reachable(table: &LowTable, base: &str, packet: &Packet) -> BTreeMap<String, Vec<InputRule>> {
    let (mut chains, mut next) = (BTreeMap::new(), vec![base.to_owned()]);
    while let Some(name) = next.pop() {
        let Some(chain) = table.chains.get(&name).filter(|_| !chains.contains_key(&name)) else { continue };
        let numbered = chain.rules.iter().zip(1..);
        let mut rules: Vec<InputRule> =
            numbered.flat_map(|(rule, position)| branches(table, packet, rule, position)).collect();
        let mut follows_default = false;
        for rule in &mut rules {
            match &rule.action {
                Action::Jump(to) | Action::Goto(to) => {
                    follows_default = is_default(to, &table.chains);
                    next.push(to.clone());
                }
                // firewalld 2 has the default of a zone here, with the zone's sources, after the jump to the zone.
                Action::Drop if follows_default && name.ends_with("INPUT_POLICIES") => {
                    rule.is_specific = false
                }
                Action::Accept | Action::Drop | Action::Return => {}
            }
        }
        chains.insert(name, merged(&rules));
    }
    chains
}

/// Joins neighbours that differ in their sources only: a list of banned addresses has thousands of them.
fn merged(rules: &[InputRule]) -> Vec<InputRule> {
    let is_alike = |a: &InputRule, b: &InputRule| {
        matches!(a.action, Action::Accept | Action::Drop)
            && !(a.is_unknown || b.is_unknown)
            && (&a.action, &a.conditions, a.is_specific) == (&b.action, &b.conditions, b.is_specific)
    };
    let join = |alike: &[InputRule]| {
        let sources = Ranges::union(alike.iter().map(|rule| &rule.sources));
        InputRule { sources, ..alike[0].clone() }
    };
    rules.chunk_by(is_alike).map(join).collect()
}
