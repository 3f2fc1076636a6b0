//! Host: contents of the namespace that the daemon runs in.
//!
//! Published ports lead directly to tasks on any node, and keep the client's address. Hosts outside of the cluster
//! cannot send packets into the networks; packets of encrypted networks use the tunnel or are dropped. IPv6 has no
//! `route_localnet`: for `[::1]:port`, a second route to `::1` has the same effect, as it names the device by
//! which replies may arrive (`own_loopback`).
//!
//! Tasks can reach on their node what Docker's bridge allows: programs that listen on all of its addresses, but
//! none that listens on 127.0.0.1 only.
//!
//! Reads:   the ingress network, the service that holds each port, the networks that are encrypted.
//! Writes:  the host's namespace.
//! Never:   changes an object whose name does not begin with `sw-` or `sw_`.
//! Start:   [`Host::namespace`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use ipnet::{IpNet, Ipv4Net};
use swarm_types::defaults;

use super::address::{self, INGRESS, INGRESS_MAC, MAIN, TUNNEL, UPLINK, UPLINK_MAC, Version};
use super::firewall::{
    Chain, ChainKind, Compare, Field, HookPoint, MapElements, Rule, Statement, Table, Value, Verdict,
};
use super::forwarding;
use super::ingress::{self, ESTABLISHED, INVALID, RELATED};
use super::kernel::{Link, LinkKind, Namespace, Place, Route, RouteTarget};
use super::port::{Held, Ports};
use super::relay;
use super::sandbox::{DNAT, DSTNAT, FILTER, LOCAL, RAW, SRCNAT, Sandbox};
use super::underlay::Underlay;

/// Input for the contents of the host's namespace.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Host<'a> {
    pub(crate) ground: &'a Underlay,
    /// The ingress network, if the node is on it.
    pub(crate) ingress: Option<Sandbox<'a>>,
    /// Identifiers of the networks that span nodes; true for encrypted ones.
    pub(crate) overlays: &'a BTreeMap<u32, bool>,
    /// Devices for macvlan networks without the option `parent`.
    pub(crate) private: &'a BTreeSet<String>,
}

/// Name of the host's table.
pub(crate) const TABLE: &str = swarm_types::network::rule_name::HOST_TABLE;
/// Priority of chains before those of all other programs, and before connection tracking.
const FIRST: i32 = -350;
/// Chains for VXLAN packets of networks that are not encrypted, and of encrypted ones.
const CLEAR: &str = "v_clear";
const THROUGH: &str = "v_tunnel";
/// Priority of chains after those of all other programs.
const LAST: i32 = 300;

impl Host<'_> {
    /// Returns the contents of the namespace.
    pub(crate) fn namespace(&self, held: &Held<'_>) -> Namespace {
        let mut ns = Namespace::default();
        for name in self.private {
            ns.links.insert(name.clone(), Link { kind: LinkKind::Dummy, mac: None, mtu: 0 });
        }
        let entries = self.ingress.as_ref().map(ingress::entries).unwrap_or_default();
        if let Some(ingress) = &self.ingress {
            self.pair(ingress, &entries, &mut ns);
        }
        for version in Version::BOTH.into_iter().filter(|v| *v == Version::V4 || self.ground.facts.ipv6) {
            let entry = entries.iter().find(|(v, ..)| *v == version).map(|(_, entry, _)| *entry);
            ns.tables.push(self.table(version, entry, held));
        }
        super::port_source::restrict(&mut ns.tables, held, self.ground);
        super::adopted_port::show_published(&mut ns.tables, held, self.ground);
        ns
    }

    /// Adds the pair to the ingress sandbox.
    fn pair(&self, ingress: &Sandbox<'_>, entries: &[(Version, IpAddr, IpAddr)], ns: &mut Namespace) {
        let kind = LinkKind::Veth { peer: Place::Sandbox(ingress.network.id), peer_name: UPLINK.into() };
        let mtu = self.ground.mtu(ingress.network);
        ns.links.insert(INGRESS.into(), Link { kind, mac: Some(INGRESS_MAC), mtu });
        let mut routes = BTreeSet::new();
        let mut settings: Vec<(String, &str)> = Vec::new();
        for (version, entry, _) in entries {
            let via = address::uplink_label(*version);
            ns.addrs.insert((INGRESS.into(), address::host_net(*entry)));
            ns.neighbours.insert((INGRESS.into(), via), UPLINK_MAC);
            let subnets = ingress.subnets().into_iter().filter(|(v, ..)| v == version);
            routes.extend(subnets.map(|(_, to, _)| {
                let way = RouteTarget::Device { name: INGRESS.into(), via: Some(via) };
                Route { table: MAIN, to, way, src: Some(*entry), metric: 0 }
            }));
            routes.extend((*version == Version::V6).then(own_loopback));
            let own = |name: &str| format!("{}/conf/{INGRESS}/{name}", family_word(*version));
            settings.extend(match version {
                Version::V4 => vec![
                    // The rules of `forward` admit published ports only, and `forwarding` guards the other devices.
                    (forwarding::sysctl(Version::V4).into(), "1"),
                    // Lets local programs reach published ports at 127.0.0.1, on this device only.
                    (own("route_localnet"), "1"),
                    (own("send_redirects"), "0"),
                ],
                Version::V6 => vec![(forwarding::sysctl(Version::V6).into(), "1"), (own("accept_ra"), "0")],
            });
            if *version == Version::V6 {
                let devices = self.ground.facts.router_devices.iter();
                settings.extend(devices.map(|device| (format!("ipv6/conf/{device}/accept_ra"), "2")));
            }
        }
        ns.routes = Arc::new(routes);
        ns.sysctls = settings.into_iter().map(|(name, value)| (name, value.into())).collect();
    }

    fn table(&self, version: Version, entry: Option<IpAddr>, held: &Held<'_>) -> Table {
        let nodes = self.ground.peers.values().map(|peer| peer.addr);
        let nodes = nodes.filter(|addr| Version::of(*addr) == version).map(|addr| vec![Value::Addr(addr)]);
        let vnis = |only: bool| {
            let meant = self.overlays.iter().filter(move |(_, encrypted)| **encrypted || !only);
            meant.map(|(vni, _)| vec![Value::Number(*vni)]).collect()
        };
        let way = |encrypted: bool| Verdict::Goto(if encrypted { THROUGH } else { CLEAR }.into());
        let verdicts =
            self.overlays.iter().map(|(vni, encrypted)| (vec![Value::Number(*vni)], way(*encrypted)));
        let filter = |point, priority, rules| Chain::base(ChainKind::Filter, point, priority, rules);
        let mut table = Table::new(version.family(), TABLE)
            .set("nodes", &[version.saddr()], nodes.collect())
            .set("encrypted", &[Field::Vni], vnis(true))
            .set("overlays", &[Field::Vni], vnis(false))
            .map("vxlan", &[Field::Vni], MapElements::Verdicts(verdicts.collect()))
            .chain("c_raw", filter(HookPoint::Prerouting, FIRST, self.raw(version)))
            .chain("c_raw_out", filter(HookPoint::Output, RAW, self.output()))
            .chain("c_in", filter(HookPoint::Input, RAW, self.input(version, entry.is_some())))
            .chain("c_fwd", filter(HookPoint::Forward, FILTER, self.forward(version, entry.is_some())))
            .chain("c_last", filter(HookPoint::Postrouting, LAST, self.last()));
        for (encrypted, name, rule) in [(false, CLEAR, clear(version)), (true, THROUGH, tunnel())] {
            if self.overlays.values().any(|it| *it == encrypted) {
                table = table.chain(name, Chain { hook: None, rules: vec![rule] });
            }
        }
        let Some(entry) = entry else { return table };
        // Without a VXLAN device, only the other nodes themselves reach their tasks.
        let has_tunnel = self.ingress.is_some_and(|ingress| ingress.tunnel().is_some());
        let others = if has_tunnel { self.ground.other_hosts(version) } else { BTreeSet::new() };
        let ports = Ports::of(version, held, self.ground, &others);
        let key = [Field::L4Proto, Field::DestinationPort];
        let nat = |point, priority, rules| Chain::base(ChainKind::Nat, point, priority, rules);
        let at = [[version.daddr()].as_slice(), &key].concat();
        let mut pre = Vec::from_iter((version == Version::V4).then(skip_loopback));
        pre.extend(dispatch(version));
        if !others.is_empty() {
            pre.extend(elsewhere(version));
            table = table
                .set(
                    "others",
                    &[version.daddr()],
                    others.into_iter().map(|addr| vec![Value::Addr(addr)]).collect(),
                )
                .map("far", &key, MapElements::Verdicts(ports.far))
                .map("far_ip", &at, MapElements::Verdicts(ports.far_only));
        }
        table = table
            .map("invalid", &key, MapElements::Verdicts(dropped(&ports.verdicts)))
            .map("invalid_ip", &at, MapElements::Verdicts(dropped(&ports.only)))
            .map("pub", &key, MapElements::Verdicts(ports.verdicts))
            .map("pub_ip", &at, MapElements::Verdicts(ports.only))
            .chain("c_pre", nat(HookPoint::Prerouting, DSTNAT, pre))
            .chain("c_out", nat(HookPoint::Output, DSTNAT, dispatch(version)))
            .chain("c_post", nat(HookPoint::Postrouting, SRCNAT, leave(version, entry)));
        table.chains.extend(ports.chains);
        table
    }

    /// Returns the rules for incoming packets, before all others. VXLAN packets of other programs (Docker's, a
    /// virtual machine's) are left alone: they have other identifiers.
    fn raw(&self, version: Version) -> Vec<Rule> {
        let drop = || Statement::Verdict(Verdict::Drop);
        let inner = Statement::is(Field::Iifname, TUNNEL);
        let elsewhere = Statement::not(Field::FibDestinationType, LOCAL);
        // WireGuard checks the source of a packet, not its destination, and this host forwards packets.
        let mut rules =
            vec![Rule::new([inner, elsewhere, drop()]).comment("the tunnel leads to this node only")];
        if version == Version::V4 {
            let from = Statement::is(Field::Iifname, INGRESS);
            let to = Statement::is(Field::IpDaddr, loopback());
            // CVE-2020-8558: route_localnet alone would let tasks reach programs that listen on 127.0.0.1.
            rules.push(
                Rule::new([to, from, drop()]).comment("route_localnet is for this host's own programs"),
            );
        }
        rules.push(self.untracked());
        rules
    }

    /// Returns the rules for packets from this host. Its programs must not send frames into the networks, which the receiver would
    /// take for the kernel's (CVE-2026-92542). The identifier alone does not show such a frame: with `UDP_SEGMENT`, one packet
    /// here becomes several datagrams.
    fn output(&self) -> Vec<Rule> {
        let ours = Statement::InSet(vec![Field::Vni], Compare::Is, "overlays".into());
        let conditions = [Statement::is(Field::Oifname, TUNNEL), Statement::is(Field::Oifname, "lo"), ours];
        let rule = |condition| {
            // No user has this number.
            let of_socket = Statement::not(Field::SocketUser, u32::MAX);
            Rule::new([self.vxlan(), vec![of_socket, condition, Statement::Verdict(Verdict::Drop)]].concat())
                .comment("forged: from a program of this host")
        };
        conditions.map(rule).into_iter().chain([self.untracked()]).collect()
    }

    /// Excludes the networks' VXLAN packets from connection tracking. Their source port is a hash of the inner
    /// connection: each connection of a task would take two entries in this host's table, and keep them for half a
    /// minute.
    fn untracked(&self) -> Rule {
        let ours = Statement::InSet(vec![Field::Vni], Compare::Is, "overlays".into());
        Rule::new([self.vxlan(), vec![ours, Statement::Notrack]].concat())
            .comment("tasks' connections are not the host's")
    }

    /// Returns the rules for packets to this host. A packet that is too short to contain its network's identifier
    /// is dropped, as it may be the first fragment of a forged one: IPv6 is reassembled only after these rules.
    fn input(&self, version: Version, has_ingress: bool) -> Vec<Rule> {
        let ours = Statement::VerdictMap(vec![Field::Vni], "vxlan".into());
        let others = Statement::InSet(vec![Field::Vni], Compare::IsNot, "overlays".into());
        let rule = |statements: Vec<Statement>| Rule::new([self.vxlan(), statements].concat());
        let mut rules = vec![
            rule(vec![ours]).comment("packets of networks"),
            rule(vec![others, Statement::Verdict(Verdict::Accept)]).comment("of others"),
            rule(vec![Statement::Verdict(Verdict::Drop)]).comment("too short to tell"),
        ];
        rules.extend(has_ingress.then(|| invalid(version)).into_iter().flatten());
        rules
    }

    /// Returns the rules for forwarded packets. Into the ingress network, if there is one, only connections to
    /// published ports are accepted, and replies out of it. Nothing is forwarded into the tunnel or to the VXLAN
    /// port of another node: it would arrive there in this node's name.
    fn forward(&self, version: Version, has_ingress: bool) -> Vec<Rule> {
        let drop = || Statement::Verdict(Verdict::Drop);
        // Other nodes may use this one as their router.
        let other = Statement::InSet(vec![version.saddr()], Compare::IsNot, "nodes".into());
        let nodes = Statement::InSet(vec![version.daddr()], Compare::Is, "nodes".into());
        let to_nodes = [self.vxlan(), vec![other, nodes, drop()]].concat();
        let mut rules = vec![Rule::new(to_nodes).comment("only nodes speak to nodes there")];
        if version == Version::V4 {
            let tunnel = Statement::is(Field::IpDaddr, IpNet::V4(defaults::tunnel_net()));
            rules.insert(0, Rule::new([tunnel, drop()]).comment("only this host speaks to the tunnel"));
        }
        rules.extend(has_ingress.then(into_ingress).into_iter().flatten());
        rules
    }

    /// Returns the rule that drops packets of encrypted networks outside of the tunnel, whichever program sends
    /// them: without the tunnel they would take the default route, unencrypted.
    fn last(&self) -> Vec<Rule> {
        let mut statements = self.vxlan();
        statements.push(Statement::not(Field::Oifname, TUNNEL));
        statements.push(Statement::InSet(vec![Field::Vni], Compare::Is, "encrypted".into()));
        statements.push(Statement::Verdict(Verdict::Drop));
        vec![Rule::new(statements).comment("encrypted networks use the tunnel only")]
    }

    fn vxlan(&self) -> Vec<Statement> {
        vec![
            Statement::is(Field::L4Proto, Value::Protocol(17)),
            Statement::is(Field::DestinationPort, Value::Port(self.ground.data_port())),
        ]
    }
}

/// Drops packets of unencrypted networks that do not come from a node of the cluster.
fn clear(version: Version) -> Rule {
    let forged = Statement::InSet(vec![version.saddr()], Compare::IsNot, "nodes".into());
    Rule::new([forged, Statement::Verdict(Verdict::Drop)]).comment("forged: not from a node")
}

/// Drops packets of encrypted networks that do not come through the tunnel.
fn tunnel() -> Rule {
    let outside = Statement::not(Field::Iifname, TUNNEL);
    Rule::new([outside, Statement::Verdict(Verdict::Drop)]).comment("encrypted networks use the tunnel only")
}

/// Drops packets to published ports that connection tracking finds invalid, such as a segment beyond TCP's window:
/// this host would answer them with a reset, and end the connection. The sender repeats the segment. (Sandboxes
/// use `nf_conntrack_tcp_be_liberal` for that; here this setting belongs to the host.)
fn invalid(version: Version) -> [Rule; 2] {
    let [only, all] = keys(version);
    let rule = |key, map: &str| {
        Rule::new([Statement::is(Field::CtState, INVALID), Statement::VerdictMap(key, map.into())])
    };
    [rule(only, "invalid_ip"), rule(all, "invalid").comment("invalid packets of published ports")]
}

/// Returns the verdicts for invalid packets: dropped if the port leads to tasks, accepted if a program of the host
/// uses it.
fn dropped(verdicts: &BTreeMap<Vec<Value>, Verdict>) -> BTreeMap<Vec<Value>, Verdict> {
    let verdict = |way: &Verdict| if *way == Verdict::Accept { Verdict::Accept } else { Verdict::Drop };
    verdicts.iter().map(|(key, way)| (key.clone(), verdict(way))).collect()
}

/// Returns the key fields of a port on one address, and of a port on all addresses.
fn keys(version: Version) -> [Vec<Field>; 2] {
    let key = vec![Field::L4Proto, Field::DestinationPort];
    [[vec![version.daddr()], key.clone()].concat(), key]
}

/// Returns the rules for the ingress network: connections enter it by published ports only. Hosts that use this
/// one as a router reach no other port of a task (moby/moby#14041).
fn into_ingress() -> Vec<Rule> {
    let accept = || Statement::Verdict(Verdict::Accept);
    let invalid = Statement::is(Field::CtState, INVALID);
    let from_tasks = Statement::is(Field::Iifname, INGRESS);
    vec![
        Rule::new([invalid, from_tasks, Statement::Verdict(Verdict::Drop)])
            .comment("invalid: it would leave with the task's own address"),
        Rule::new([Statement::not(Field::Oifname, INGRESS), accept()]).comment("none of ours"),
        Rule::new([Statement::is(Field::CtState, ESTABLISHED | RELATED), accept()]),
        Rule::new([Statement::is(Field::CtStatus, DNAT), accept()]),
        Rule::new([Statement::Verdict(Verdict::Drop)]).comment("tasks are reached by published ports only"),
    ]
}

/// Returns the first rule of a chain that translates incoming packets. The host's own connections are translated at `output`, so
/// a packet to 127.0.0.1 comes from a neighbour here. The kernel drops it only if it keeps that destination (CVE-2025-54388).
pub(crate) fn skip_loopback() -> Rule {
    Rule::new([Statement::is(Field::IpDaddr, loopback()), Statement::Verdict(Verdict::Accept)])
        .comment("no port is published to others at 127.0.0.1")
}

/// Returns the rules for ports on this host's addresses. Ports on one address take precedence over those on all.
fn dispatch(version: Version) -> Vec<Rule> {
    let local = || vec![Statement::is(Field::FibDestinationType, LOCAL)];
    let [only, key] = keys(version);
    vec![
        Rule::new([local(), vec![Statement::VerdictMap(only, "pub_ip".into())]].concat()),
        Rule::new([local(), vec![Statement::VerdictMap(key, "pub".into())]].concat()),
    ]
}

/// Returns the rules for tasks of this node that connect to published ports of other nodes. The destination is
/// translated here: if the packets left this node first, the service's task would see this node as the client.
/// Ports that programs of another node use are left to that node.
fn elsewhere(version: Version) -> Vec<Rule> {
    let [only, key] = keys(version);
    let rule = |fields, map: &str| {
        let other = Statement::InSet(vec![version.daddr()], Compare::Is, "others".into());
        // An address may have moved here a moment ago.
        let away = Statement::not(Field::FibDestinationType, LOCAL);
        Rule::new([
            Statement::is(Field::Iifname, INGRESS),
            other,
            away,
            Statement::VerdictMap(fields, map.into()),
        ])
    };
    vec![rule(only, "far_ip"), rule(key, "far").comment("a task calls a port of another node")]
}

/// Returns the rules for source addresses. A task that connects to a published port keeps its own.
fn leave(version: Version, entry: IpAddr) -> Vec<Rule> {
    let out = |compare| Statement::Match(Field::Oifname, compare, INGRESS.into());
    let from = Statement::is(Field::Iifname, INGRESS);
    let (local, who) = match version {
        Version::V4 => (loopback(), "127.0.0.1"),
        Version::V6 => (address::host_net(Ipv6Addr::LOCALHOST.into()), "::1"),
    };
    let local = Statement::is(version.saddr(), local);
    let mut rules =
        Vec::from_iter((version == Version::V4).then(|| relay::public_source(out(Compare::Is), entry)));
    rules.extend([
        Rule::new([out(Compare::Is), local, Statement::Snat(entry)]).comment(format!("{who} calls a port")),
        Rule::new([from, out(Compare::IsNot), Statement::Masquerade]).comment("the way out"),
    ]);
    rules
}

/// Returns the route for replies to `::1`, which arrive by the ingress device. The kernel accepts them only from a
/// device that a route to `::1` names; it drops packets from the wire with `::1` before any rule of swarmd.
fn own_loopback() -> Route {
    let to = address::host_net(Ipv6Addr::LOCALHOST.into());
    let way = RouteTarget::Device { name: INGRESS.into(), via: None };
    // The metric is higher than that of the kernel's own route, which local programs continue to use.
    Route { table: address::LOCAL, to, way, src: None, metric: 2000 }
}

pub(crate) fn loopback() -> IpNet {
    IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(127, 0, 0, 0), 8))
}

fn family_word(version: Version) -> &'static str {
    match version {
        Version::V4 => "ipv4",
        Version::V6 => "ipv6",
    }
}
