//! Sandbox: the namespace of a network on this node, which routes between the node's tasks and other nodes.
//!
//! There is no bridge and no ARP: each task is alone on a link with the gateway, neighbours are permanent, and MAC
//! addresses are computed. Packets to other nodes use the VXLAN device only, so networks never meet, and may
//! have the same subnets.
//!
//! Reads:   a network, the underlay, the node's tasks on it, the services' chains.
//! Writes:  the namespace.
//! Never:   forwards a packet with a source address that is not the task's own.
//! Start:   [`Sandbox::namespace`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;
use swarm_types::id::{ServiceId, TaskId};
use swarm_types::network::NetworkDriver;
use swarm_types::network::set::NetworkPart;

use super::address::{self, GATEWAY_MAC, MAIN, NOWHERE, NOWHERE_END, VXLAN, Version};
use super::firewall::{
    Chain, ChainKind, Compare, Field, HookPoint, MapElements, Rule, Statement, Table, Value, Verdict,
};
use super::kernel::{Link, LinkKind, Mac, Namespace, Place, Route, RouteTarget};
use super::service::{Vip, Vips};
use super::underlay::Underlay;

/// A task of this node on a network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Local {
    /// Sandbox's end of the task's pair.
    pub(crate) veth: String,
    /// Namespace of the other end.
    pub(crate) place: Place,
    /// Task's end of the pair.
    pub(crate) device: String,
    pub(crate) mac: Mac,
    pub(crate) addrs: Vec<IpAddr>,
    /// True if the task may connect to the outside (on the ingress network).
    pub(crate) way_out: bool,
}

/// The node's tasks on a network.
pub(crate) type Locals = BTreeMap<TaskId, Local>;

/// Input for the contents of a sandbox.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sandbox<'a> {
    pub(crate) network: &'a NetworkPart,
    pub(crate) ground: &'a Underlay,
    pub(crate) locals: &'a Locals,
}

/// Name of the table in a sandbox, except for that of the ingress network.
pub(crate) const TABLE: &str = swarm_types::network::rule_name::NETWORK_TABLE;

/// Priorities of hooks (in `nft`: raw, mangle, dstnat, filter, srcnat).
pub(crate) const RAW: i32 = -300;
pub(crate) const MANGLE: i32 = -150;
pub(crate) const DSTNAT: i32 = -100;
pub(crate) const FILTER: i32 = 0;
pub(crate) const SRCNAT: i32 = 100;

impl Sandbox<'_> {
    /// Returns the contents of the namespace, without routes and tables.
    pub(crate) fn namespace(&self) -> Namespace {
        let mut ns = Namespace { sysctls: self.sysctls(), ..Namespace::default() };
        let mtu = self.ground.mtu(self.network);
        // Any device would do; every kernel that runs containers has veth pairs.
        for (end, other) in [(NOWHERE, NOWHERE_END), (NOWHERE_END, NOWHERE)] {
            let kind = LinkKind::Veth { peer: Place::Sandbox(self.network.id), peer_name: other.into() };
            ns.links.insert(end.into(), Link { kind, mac: None, mtu });
        }
        for (_, _, gateway) in self.subnets() {
            ns.addrs.insert(("lo".into(), address::host_net(gateway)));
        }
        for local in self.locals.values() {
            let kind = LinkKind::Veth { peer: local.place, peer_name: local.device.clone() };
            ns.links.insert(local.veth.clone(), Link { kind, mac: Some(GATEWAY_MAC), mtu });
            for addr in self.own_addrs(local) {
                ns.neighbours.insert((local.veth.clone(), addr), local.mac);
            }
        }
        if let Some(local) = self.tunnel() {
            let (vni, port) = (self.network.vni, self.ground.data_port());
            let mac = Some(address::vtep_mac(vni, self.ground.own.index));
            ns.links.insert(VXLAN.into(), Link { kind: LinkKind::Vxlan { vni, local, port }, mac, mtu });
            for (peer, remote) in self.ground.remotes(self.network) {
                let mac = address::vtep_mac(vni, peer.index);
                ns.forwarding.insert((VXLAN.into(), mac), remote);
                for (version, ..) in self.subnets() {
                    ns.neighbours.insert((VXLAN.into(), address::label(version, peer.index)), mac);
                }
            }
        }
        ns
    }

    /// Returns the routes to the node's own tasks, and those for addresses that no task has.
    pub(crate) fn routes(&self) -> BTreeSet<Route> {
        // The ingress sandbox has a default route to the host.
        let whole = |version: Version, net| if self.network.ingress { net } else { version.any() };
        let nowhere = self.subnets().into_iter().map(|(version, net, _)| {
            route(whole(version, net), RouteTarget::Device { name: NOWHERE.into(), via: None })
        });
        let locals = self.locals.values().flat_map(|local| {
            let way = RouteTarget::Device { name: local.veth.clone(), via: None };
            self.own_addrs(local).map(move |addr| route(address::host_net(addr), way.clone()))
        });
        // Two tasks with the same address are an error; the first one keeps it.
        let mut seen = BTreeSet::new();
        nowhere.chain(locals).filter(|route| seen.insert(route.to)).collect()
    }

    /// Returns the source address of the VXLAN packets; none: there is no VXLAN device.
    pub(crate) fn tunnel(&self) -> Option<IpAddr> {
        let overlay = self.network.driver == NetworkDriver::Overlay;
        self.ground.local(self.network).filter(|_| overlay && self.network.vni != 0)
    }

    pub(crate) fn subnets(&self) -> Vec<(Version, IpNet, IpAddr)> {
        self.ground.subnets(self.network)
    }

    /// Returns the table of an IP version, for forged source addresses, virtual addresses, and tasks that connect
    /// to themselves.
    pub(crate) fn table(&self, version: Version, gateway: IpAddr, vips: Vips) -> Table {
        let (saddr, daddr) = (version.saddr(), version.daddr());
        let hairpin = self.addrs(version).map(|(_, addr)| vec![Value::Addr(addr), Value::Addr(addr)]);
        let pre = Rule::new([Statement::VerdictMap(vec![daddr], "svc".into())]);
        let post = Rule::new([
            Statement::is(Field::CtStatus, DNAT),
            Statement::InSet(vec![saddr, daddr], Compare::Is, "hairpin".into()),
            Statement::Snat(gateway),
        ])
        .comment("a task that drew itself");
        let mut table = Table::new(version.family(), TABLE)
            .set("own", &[Field::Iifname, saddr], self.own_set(version))
            .set("hairpin", &[saddr, daddr], hairpin.collect())
            .map("svc", &[daddr], MapElements::Verdicts(vips.verdicts))
            .chain(
                "c_raw",
                Chain::base(ChainKind::Filter, HookPoint::Prerouting, RAW, vec![spoof(version, &[VXLAN])]),
            )
            .chain("c_pre", Chain::base(ChainKind::Nat, HookPoint::Prerouting, DSTNAT, vec![pre]))
            .chain(
                "c_fwd",
                Chain::base(ChainKind::Filter, HookPoint::Forward, FILTER, self.first_forward_rules(version)),
            )
            .chain(GONE, refuse())
            .chain("c_post", Chain::base(ChainKind::Nat, HookPoint::Postrouting, SRCNAT, vec![post]));
        table.chains.extend(vips.chains);
        table
    }

    /// Returns the first rules for forwarded packets. A probe has the address of a task or of the host as its source, and
    /// they must not get the answer.
    pub(crate) fn first_forward_rules(&self, version: Version) -> Vec<Rule> {
        let subnets = self.subnets().into_iter().filter(|(v, ..)| *v == version && self.tunnel().is_some());
        let answers = subnets.map(|(_, subnet, _)| {
            let from = Statement::is(version.saddr(), Value::Addr(subnet.network()));
            Rule::new([from, Statement::Verdict(Verdict::Drop)]).comment("answers to reachability probes")
        });
        [gone()].into_iter().chain(answers).collect()
    }

    /// Returns the source addresses that each device may send with.
    pub(crate) fn own_set(&self, version: Version) -> BTreeSet<Vec<Value>> {
        self.addrs(version)
            .map(|(local, addr)| vec![Value::Name(local.veth.clone()), Value::Addr(addr)])
            .collect()
    }

    /// Returns the addresses of the node's tasks, of one IP version.
    pub(crate) fn addrs(&self, version: Version) -> impl Iterator<Item = (&Local, IpAddr)> {
        let all = self.locals.values().flat_map(|local| local.addrs.iter().map(move |addr| (local, *addr)));
        all.filter(move |(_, addr)| Version::of(*addr) == version)
    }

    fn own_addrs(&self, local: &Local) -> impl Iterator<Item = IpAddr> {
        let versions: Vec<_> = self.subnets().iter().map(|(version, ..)| *version).collect();
        let addrs = local.addrs.clone();
        addrs.into_iter().filter(move |addr| versions.contains(&Version::of(*addr)))
    }

    /// Returns the sysctls. Those for all devices are written before any device exists: a new namespace may
    /// inherit the host's.
    fn sysctls(&self) -> BTreeMap<String, String> {
        let versions: Vec<_> = self.subnets().iter().map(|(version, ..)| *version).collect();
        let mut settings = vec![
            ("ipv4/ip_forward", if versions.contains(&Version::V4) { "1" } else { "0" }),
            // The VXLAN device has no address, so that even a loose filter drops all packets from it.
            ("ipv4/conf/all/rp_filter", "0"),
            ("ipv4/conf/default/rp_filter", "0"),
            ("ipv4/conf/all/send_redirects", "0"),
            ("ipv4/conf/default/send_redirects", "0"),
            // The sandbox does not check TCP's window. A segment beyond it would be forwarded without translation,
            // to a virtual address that no task has, and the reset in reply would end the connection.
            ("netfilter/nf_conntrack_tcp_be_liberal", "1"),
        ];
        if self.network.ingress {
            // Otherwise, with policy rules, the kernel also looks up the route back to the source of each packet.
            settings.push(("ipv4/conf/all/accept_local", "1"));
        }
        if versions.contains(&Version::V6) {
            settings.extend([
                ("ipv6/conf/all/disable_ipv6", "0"),
                ("ipv6/conf/default/disable_ipv6", "0"),
                ("ipv6/conf/all/forwarding", "1"),
                ("ipv6/conf/default/accept_dad", "0"),
                ("ipv6/conf/default/accept_ra", "0"),
                // Without link-local addresses the kernel sends no redirects; these have no setting of their own.
                ("ipv6/conf/default/addr_gen_mode", "1"),
            ]);
        } else if self.ground.facts.ipv6 {
            settings.extend([("ipv6/conf/all/disable_ipv6", "1"), ("ipv6/conf/default/disable_ipv6", "1")]);
        }
        settings.into_iter().map(|(name, value)| (name.into(), value.into())).collect()
    }
}

/// Chain that refuses packets to addresses that no task has.
pub(crate) const GONE: &str = "gone";
/// Value of `fib daddr type`: an address of this namespace.
pub(crate) const LOCAL: u32 = 2;
/// Bit of `ct status`: the destination of the connection was translated.
pub(crate) const DNAT: u32 = 32;

/// Drops packets with a source address that is not the task's own. `others`: devices that do not lead to tasks.
pub(crate) fn spoof(version: Version, others: &[&str]) -> Rule {
    let mut statements = vec![Statement::not(Field::Iifname, "lo")];
    statements.extend(others.iter().map(|device| Statement::not(Field::Iifname, *device)));
    let key = vec![Field::Iifname, version.saddr()];
    statements.push(Statement::InSet(key, Compare::IsNot, "own".into()));
    statements.push(Statement::Verdict(Verdict::Drop));
    Rule::new(statements).comment("a task sends in its own name only")
}

/// Refuses packets to an address that no task has, with an answer that ends connections: "no route", the kernel's
/// own answer, does not. Connections to a node that has died would hang until their timeout. The route alone
/// selects such packets: a second route lookup for every other packet would cost more than all other rules.
fn gone() -> Rule {
    Rule::new([Statement::is(Field::Oifname, NOWHERE), Statement::Verdict(Verdict::Goto(GONE.into()))])
}

/// Returns the chain that [`gone`] leads to.
pub(crate) fn refuse() -> Chain {
    Chain { hook: None, rules: vec![Rule::new([Statement::Reject]).comment("nobody has this address")] }
}

/// Returns a route of the main table.
pub(crate) fn route(to: IpNet, way: RouteTarget) -> Route {
    Route { table: MAIN, to, way, src: None, metric: 0 }
}

/// Returns the tables of a sandbox, except for that of the ingress network.
pub(crate) fn tables(sandbox: &Sandbox<'_>, vips: &BTreeMap<ServiceId, Vip>) -> Vec<Table> {
    let table = |(version, _, gateway)| sandbox.table(version, gateway, Vips::of(version, vips));
    sandbox.subnets().into_iter().map(table).collect()
}
