//! Adopted ports: shows a host's firewall the ingress ports that came from Docker Swarm as its routing mesh did.
//!
//! The mesh keeps the published port while the host forwards a packet, so the rules that teams wrote for it name that port. Here
//! the port is translated before. It is therefore put back into the packet for the duration of the hook `forward`, which works
//! for any rule, also one that cannot be evaluated. The checksum is right again afterwards.
//!
//! Reads:   the service that holds each port, the adopted ports.
//! Writes:  chains and sets in the host's table of IPv4; none if no such port is published.
//! Never:   lets a packet leave the hook with another port than it came with.
//! Start:   [`show_published`], [`is_of_mesh`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::cluster::adoption::AdoptedPort;
use swarm_types::network::endpoint::{Protocol, PublishMode};

use super::address::{self, INGRESS};
use super::firewall::{
    Chain, ChainKind, Compare, Family, Field, HookPoint, Rule, Set, Statement, Table, Value,
};
use super::port::{Claim, Held, PortKey};
use super::sandbox::DNAT;
use super::underlay::Underlay;

/// Priorities before and after the chains of other programs, including those that mangle packets.
const BEFORE: i32 = -200;
const AFTER: i32 = 200;
/// Values of `ct direction`.
const ORIGINAL: u32 = 0;
const REPLY: u32 = 1;

/// True if a port stands for one of Docker's routing mesh, which forwards only IPv4.
pub(crate) fn is_of_mesh(key: &PortKey, claim: &Claim, ground: &Underlay) -> bool {
    let port = AdoptedPort { number: key.port, protocol: key.protocol };
    claim.holder.mode == PublishMode::Ingress && ground.own.adopted_ports.contains(&port)
}

/// Adds the rules to the host's tables.
pub(crate) fn show_published(tables: &mut [Table], held: &Held<'_>, ground: &Underlay) {
    let mut ports: BTreeMap<Protocol, BTreeSet<Vec<Value>>> = BTreeMap::new();
    for (key, _) in held.iter().filter(|(key, claim)| is_of_mesh(key, claim, ground)) {
        ports.entry(key.protocol).or_default().insert(vec![Value::Port(key.port)]);
    }
    let table = tables.iter_mut().find(|table| table.family == Family::Ip);
    let Some(table) = table.filter(|_| !ports.is_empty()) else { return };
    for (name, priority, from) in
        [("c_published", BEFORE, Field::CtPublishedPort), ("c_target", AFTER, Field::CtTargetPort)]
    {
        let rules = ports.keys().flat_map(|protocol| rules(*protocol, from)).collect();
        let chain = Chain::base(ChainKind::Filter, HookPoint::Forward, priority, rules);
        table.chains.insert(name.into(), Arc::new(chain));
    }
    for (protocol, elements) in ports {
        let set = Set { key: vec![Field::CtPublishedPort], interval: false, elements };
        table.sets.insert(set_name(protocol), Arc::new(set));
    }
}

fn set_name(protocol: Protocol) -> String {
    format!("adopted_{}", protocol.as_str())
}

/// Returns the rules that set the service's port in requests and in replies.
fn rules(protocol: Protocol, from: Field) -> [Rule; 2] {
    let rule = |device: Field, direction: u32, port: Field| {
        Rule::new([
            Statement::is(Field::L4Proto, Value::Protocol(address::protocol_number(protocol))),
            // Always true. Without it, nft 1.0 lists the rule in a form that it cannot read again.
            Statement::not(port, Value::Port(0)),
            Statement::is(Field::CtDirection, direction),
            Statement::InSet(vec![Field::CtPublishedPort], Compare::Is, set_name(protocol)),
            Statement::is(Field::CtStatus, DNAT),
            Statement::is(device, INGRESS),
            Statement::SetPort { port, from },
        ])
    };
    [rule(Field::Oifname, ORIGINAL, Field::DestinationPort), rule(Field::Iifname, REPLY, Field::SourcePort)]
}
