//! Ingress: the sandbox of the network for published ports and for connections from tasks to the outside.
//!
//! Packets that arrive at one node for a task of another pass through here with the client's own address. The
//! task's node stores, for each connection, the node that they came through (by the MAC address of its VXLAN
//! device), and sends the replies there. There is one route for all nodes; the right MAC address is set at the
//! end.
//!
//! Reads:   the network, the node's tasks on it, the other nodes.
//! Writes:  the namespace's routes, rules and tables.
//! Never:   lets tasks reach each other.
//! Start:   [`extend`], [`tables`].

use std::collections::{BTreeMap, BTreeSet};

use std::net::IpAddr;

use super::address::{
    self, CALL_MARK, CALLS, INGRESS, INGRESS_MAC, NOWHERE, PLACEHOLDER_MAC, REPLIES, REPLY_MARK, UPLINK,
    UPLINK_MAC, VXLAN,
};
use super::address::{MAIN, Version};
use super::firewall::{
    Chain, ChainKind, Compare, Family, Field, HookPoint, MapElements, Rule, Statement, Table, Value, Verdict,
};
use super::kernel::{self, Link, LinkKind, Mac, Namespace, Place, Route, RouteTarget};
use super::sandbox::{FILTER, GONE, MANGLE, RAW, SRCNAT, Sandbox, refuse, spoof};

/// Returns the IP versions of the network, each with the node's own address and the gateway.
pub(crate) fn entries(sandbox: &Sandbox<'_>) -> Vec<(Version, IpAddr, IpAddr)> {
    let entry = |(version, _, gateway)| Some((version, sandbox.ground.entry(version)?, gateway));
    sandbox.subnets().into_iter().filter_map(entry).collect()
}

/// Adds the pair to the host, and the routes of replies.
pub(crate) fn extend(sandbox: &Sandbox<'_>, ns: &mut Namespace, routes: &mut BTreeSet<Route>) {
    let kind = LinkKind::Veth { peer: Place::Host, peer_name: INGRESS.into() };
    let mtu = sandbox.ground.mtu(sandbox.network);
    ns.links.insert(UPLINK.into(), Link { kind, mac: Some(UPLINK_MAC), mtu });
    for (version, entry, gateway) in entries(sandbox) {
        ns.neighbours.insert((UPLINK.into(), entry), INGRESS_MAC);
        let direct = RouteTarget::Device { name: UPLINK.into(), via: None };
        let to = address::host_net(entry);
        routes.insert(Route { table: MAIN, to, way: direct, src: None, metric: 0 });
        let out = RouteTarget::Device { name: UPLINK.into(), via: Some(entry) };
        for table in [MAIN, CALLS] {
            let (to, way) = (version.any(), out.clone());
            routes.insert(Route { table, to, way, src: Some(gateway), metric: 0 });
        }
        ns.rules.insert(marked(version, CALL_MARK, CALLS));
        if sandbox.tunnel().is_none() {
            continue;
        }
        let placeholder = address::label(version, 0);
        ns.neighbours.insert((VXLAN.into(), placeholder), PLACEHOLDER_MAC);
        let back = RouteTarget::Device { name: VXLAN.into(), via: Some(placeholder) };
        routes.insert(Route { table: REPLIES, to: version.any(), way: back, src: None, metric: 0 });
        ns.rules.insert(marked(version, REPLY_MARK, REPLIES));
    }
}

/// Returns the policy rule that sends packets with this bit in their mark to a routing table of their own.
fn marked(version: Version, bit: u32, table: u32) -> kernel::Rule {
    let v6 = version == Version::V6;
    kernel::Rule { priority: table, v6, from: None, mark: Some((bit, bit)), table }
}

/// Returns the nftables tables of the ingress sandbox.
pub(crate) fn tables(sandbox: &Sandbox<'_>) -> Vec<Table> {
    let entry = |version| sandbox.ground.entry(version);
    let table = |(version, ..): &(Version, _, _)| table(sandbox, *version, entry(*version));
    let mut tables: Vec<_> = sandbox.subnets().iter().map(table).collect();
    if sandbox.tunnel().is_some() {
        tables.push(egress(sandbox));
    }
    tables
}

/// Returns the MAC address of each other node's VXLAN device, with the index of the node.
fn nodes(sandbox: &Sandbox<'_>) -> Vec<(Mac, u16)> {
    let vni = sandbox.network.vni;
    let remotes = sandbox.ground.remotes(sandbox.network);
    remotes.map(|(peer, _)| (address::vtep_mac(vni, peer.index), peer.index)).collect()
}

fn table(sandbox: &Sandbox<'_>, version: Version, entry: Option<IpAddr>) -> Table {
    let here = sandbox.addrs(version).map(|(_, addr)| vec![Value::Addr(addr)]).collect();
    let outgoing = sandbox.addrs(version).filter(|(local, _)| local.way_out);
    let outgoing = outgoing.map(|(_, addr)| vec![Value::Addr(addr)]).collect();
    let nodes = nodes(sandbox);
    let zones = nodes.iter().map(|(mac, index)| (vec![Value::Mac(*mac)], *index)).collect();
    let marks = nodes.iter().map(|(mac, index)| (vec![Value::Mac(*mac)], REPLY_MARK | u32::from(*index)));
    let marks = marks.chain([(vec![Value::Mac(INGRESS_MAC)], CALL_MARK)]).collect();
    let twice = sandbox.addrs(version).map(|(_, addr)| vec![Value::Addr(addr), Value::Addr(addr)]).collect();
    let itself = |entry| {
        let same = vec![version.saddr(), version.daddr()];
        let same = Statement::InSet(same, Compare::Is, "hairpin".into());
        Rule::new([same, Statement::Snat(entry)]).comment("a task called a port, and drew itself")
    };
    let forwarded = [sandbox.first_forward_rules(version), forward(version)].concat();
    let filter = |point, priority, rules| Chain::base(ChainKind::Filter, point, priority, rules);
    Table::new(version.family(), "sw_ing")
        .set("own", &[Field::Iifname, version.saddr()], sandbox.own_set(version))
        .set("here", &[version.daddr()], here)
        .set("outgoing", &[version.saddr()], outgoing)
        .set("hairpin", &[version.saddr(), version.daddr()], twice)
        .map("zone_by_mac", &[Field::EtherSaddr], MapElements::Zones(zones))
        .map("mark_by_mac", &[Field::EtherSaddr], MapElements::Marks(marks))
        .chain("c_raw", filter(HookPoint::Prerouting, RAW, raw(version)))
        .chain(FROM_HOST, Chain { hook: None, rules: from_host(sandbox, version) })
        .chain(FROM_NODES, Chain { hook: None, rules: from_nodes(sandbox, version) })
        .chain(GONE, refuse())
        .chain("c_mangle", filter(HookPoint::Prerouting, MANGLE, mangle()))
        .chain(NEW_ONES, Chain { hook: None, rules: remember(version) })
        // Refusals of connections are created in this namespace, and have to take the route of replies.
        .chain("c_out", Chain::base(ChainKind::Route, HookPoint::Output, MANGLE, vec![reply()]))
        .chain("c_fwd", filter(HookPoint::Forward, FILTER, forwarded).dropping())
        // Needed even without rules: the kernel changes the source port if the connections of two clients through
        // two nodes would look the same to the task.
        .chain(
            "c_post",
            Chain::base(
                ChainKind::Nat,
                HookPoint::Postrouting,
                SRCNAT,
                entry.map(itself).into_iter().collect(),
            ),
        )
}

/// Chains for packets from the host, and from other nodes. Comparing names of devices is expensive: this way each
/// packet needs one or two comparisons.
const FROM_HOST: &str = "r_host";
const FROM_NODES: &str = "r_nodes";
/// Chain for the first packet of each connection.
const NEW_ONES: &str = "r_new";

fn raw(version: Version) -> Vec<Rule> {
    let from = |device: &str, chain: &str| {
        Rule::new([Statement::is(Field::Iifname, device), Statement::Verdict(Verdict::Goto(chain.into()))])
    };
    vec![from(UPLINK, FROM_HOST), from(VXLAN, FROM_NODES), spoof(version, &[])]
}

fn here(version: Version, compare: Compare) -> Statement {
    Statement::InSet(vec![version.daddr()], compare, "here".into())
}

/// Returns the rules for packets from the host. Those for other nodes' tasks are not tracked, except for
/// connections of this node's own tasks to published ports: their replies have the same destinations as all other
/// packets to these tasks, but have to pass the host.
fn from_host(sandbox: &Sandbox<'_>, version: Version) -> Vec<Rule> {
    let subnets = sandbox.subnets().into_iter().filter(|(v, ..)| *v == version);
    let rules = subnets.flat_map(|(_, subnet, _)| {
        let own = Statement::InSet(vec![version.saddr()], Compare::Is, "here".into());
        let calls = [Statement::is(version.saddr(), subnet), own, Statement::Verdict(Verdict::Accept)];
        let to = Statement::is(version.daddr(), subnet);
        let passes = [to, here(version, Compare::IsNot), Statement::Notrack];
        [
            Rule::new(calls).comment("a task of this node calls a port"),
            Rule::new(passes).comment("to another node's task"),
        ]
    });
    rules.collect()
}

/// Returns the rules for packets from other nodes. They are tracked separately for each node: a client may use the
/// same source port through several nodes.
///
/// This includes packets to a task that has gone, while other nodes do not know of it yet: the refusal has to
/// return through the node that the client connected to.
fn from_nodes(sandbox: &Sandbox<'_>, version: Version) -> Vec<Rule> {
    let zone = || Statement::SetOriginalZone(vec![Field::EtherSaddr], "zone_by_mac".into());
    let accept = || Statement::Verdict(Verdict::Accept);
    let subnets = sandbox.subnets().into_iter().filter(|(v, ..)| *v == version);
    let gone = subnets.map(|(_, subnet, _)| {
        let to = Statement::is(version.daddr(), subnet);
        let nowhere = Statement::is(Field::FibDestinationDevice, NOWHERE);
        let statements = [to, here(version, Compare::IsNot), nowhere, zone(), accept()];
        Rule::new(statements).comment("to a task that has gone")
    });
    let passes = [here(version, Compare::IsNot), Statement::Notrack, accept()];
    let rest = [Rule::new(passes).comment("replies of other nodes' tasks"), Rule::new([zone()])];
    gone.chain(rest).collect()
}

/// Returns the rules that mark a new connection with its origin, which the MAC address identifies: another node,
/// or this host for one of this node's tasks.
fn remember(version: Version) -> Vec<Rule> {
    let mark = || Statement::SetConnectionMark(vec![Field::EtherSaddr], "mark_by_mac".into());
    let own = Statement::InSet(vec![version.saddr()], Compare::Is, "here".into());
    vec![
        Rule::new([Statement::is(Field::Iifname, VXLAN), mark()]).comment("the node that was called"),
        Rule::new([Statement::is(Field::Iifname, UPLINK), own, mark()]).comment("a task of this node calls"),
    ]
}

fn mangle() -> Vec<Rule> {
    let came = [Statement::is(Field::CtState, NEW), Statement::Verdict(Verdict::Goto(NEW_ONES.into()))];
    vec![Rule::new(came).comment("keeps in mind who called"), reply()]
}

/// Returns the rule that marks replies as their connection. Only connections from another node or from a task have
/// a mark.
fn reply() -> Rule {
    let reply = [
        Statement::is(Field::CtDirection, REPLY),
        Statement::not(Field::CtMark, 0),
        Statement::SetMarkFromConnection,
    ];
    Rule::new(reply).comment("replies through who called")
}

/// Bits of `ct state`; `REPLY` is a value of `ct direction`.
pub(crate) const INVALID: u32 = 1;
pub(crate) const NEW: u32 = 8;
pub(crate) const ESTABLISHED: u32 = 2;
pub(crate) const RELATED: u32 = 4;
const UNTRACKED: u32 = 64;
const REPLY: u32 = 1;

/// Returns the rules for forwarded packets: tasks may connect to the outside (if allowed), but not to each other.
fn forward(version: Version) -> Vec<Rule> {
    let accept = || Statement::Verdict(Verdict::Accept);
    // Packets for other nodes are untracked. So are some IPv6 messages between neighbours, by the kernel itself,
    // whichever host sends them: for IPv6 the rules for devices below decide instead.
    let passing = ESTABLISHED | RELATED | if version == Version::V4 { UNTRACKED } else { 0 };
    vec![
        Rule::new([Statement::is(Field::CtState, passing), accept()]),
        Rule::new([Statement::is(Field::Iifname, UPLINK), accept()]),
        Rule::new([Statement::is(Field::Iifname, VXLAN), accept()]),
        Rule::new([
            Statement::is(Field::Oifname, UPLINK),
            Statement::InSet(vec![version.saddr()], Compare::Is, "outgoing".into()),
            accept(),
        ])
        .comment("the way out"),
        Rule::new([Statement::is(Field::Oifname, UPLINK), Statement::Reject])
            .comment("on internal networks only"),
    ]
}

/// Returns the table that sets the MAC address of the node that a reply goes to, and removes the mark: the kernel
/// would use it to route the VXLAN packet in the host's namespace.
fn egress(sandbox: &Sandbox<'_>) -> Table {
    let macs: BTreeMap<_, _> = nodes(sandbox)
        .into_iter()
        .map(|(mac, index)| (vec![Value::Number(REPLY_MARK | u32::from(index))], mac))
        .collect();
    let rules = vec![
        Rule::new([Statement::is(Field::Mark, 0), Statement::Verdict(Verdict::Accept)]),
        Rule::new([Statement::SetEtherDestination(vec![Field::Mark], "mac_by_mark".into())]),
        Rule::new([Statement::SetMark(0)]),
    ];
    Table::new(Family::Netdev, "sw_ing_out")
        .map("mac_by_mark", &[Field::Mark], MapElements::Macs(macs))
        .chain("c_out", Chain::base(ChainKind::Filter, HookPoint::Egress, FILTER, rules).on(VXLAN))
}
