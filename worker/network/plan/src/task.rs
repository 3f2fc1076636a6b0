//! Task: contents of a task's namespace: a device for each of its networks, and name lookups at 127.0.0.11.
//!
//! Reads:   a task's attachments, the networks.
//! Writes:  the namespace.
//! Never:   gives a task on internal networks only a working default route: the ingress sandbox refuses its packets.
//! Start:   [`namespace`], [`standalone`], [`resolver`].

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::sync::Arc;

use ipnet::IpNet;
use swarm_types::id::TaskId;
use swarm_types::network::NetworkDriver;
use swarm_types::network::set::NetworkPart;
use swarm_types::valid::LEAST_MTU_V6;

use super::address::{self, GATEWAY_MAC, MAIN, REPLIES, Version, WAY_OUT};
use super::firewall::{
    Chain, ChainKind, Choice, Chooser, Family, Field, HookPoint, Rule, Statement, Table, Value, Verdict,
};
use super::kernel::{self, Link, LinkKind, Namespace, Place, Route, RouteTarget};
use super::macvlan;
use super::sandbox::{DSTNAT, RAW, SRCNAT};
use super::underlay::Underlay;

/// Attachment of a task to a network.
#[derive(Debug, Clone)]
pub(crate) struct Interface {
    pub(crate) network: Arc<NetworkPart>,
    pub(crate) addrs: Vec<IpAddr>,
    /// Name of the task's device on this network.
    pub(crate) device: String,
}

/// Address of the resolver in a container, as in Docker.
pub const RESOLVER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

/// Address of the resolver for a task on macvlan networks only: swarmd has no gateway there, so the daemon listens
/// in the task's namespace. The port is not 53, which the task may need itself.
pub const WITHIN: SocketAddrV4 = SocketAddrV4::new(RESOLVER, 61_053);

/// True if a task on these networks has its resolver at [`WITHIN`].
pub fn resolves_within<'a>(mut networks: impl Iterator<Item = &'a NetworkPart>) -> bool {
    let site = |network: &NetworkPart| network.driver == NetworkDriver::Macvlan;
    networks.next().is_some_and(site) && networks.all(site)
}

/// Returns the name server for a task's `resolv.conf`: 127.0.0.11, or the gateway of the first network if none has
/// IPv4; none if the task is on no network.
pub(crate) fn resolver(ground: &Underlay, interfaces: &[Interface]) -> Option<IpAddr> {
    if resolves_within(interfaces.iter().map(|interface| &*interface.network)) {
        return Some(IpAddr::V4(RESOLVER));
    }
    match (names(ground, interfaces, Version::V4), names(ground, interfaces, Version::V6)) {
        (Some(_), _) => Some(IpAddr::V4(RESOLVER)),
        (None, Some((_, _, gateway))) => Some(gateway),
        (None, None) => None,
    }
}

/// Returns the contents of a task's namespace.
pub(crate) fn namespace(ground: &Underlay, task: TaskId, interfaces: &[Interface]) -> Namespace {
    let mut ns = Namespace::default();
    // A client's address may be in a subnet of the task's networks: replies still have to leave by `gw0`.
    for name in ["all", "default"] {
        ns.sysctls.insert(format!("ipv4/conf/{name}/rp_filter"), "0".into());
    }
    let mut routes = BTreeSet::new();
    for (n, interface) in interfaces.iter().enumerate() {
        match interface.network.driver {
            NetworkDriver::Overlay | NetworkDriver::Bridge => {
                plug(ground, task, n, interface, &mut ns, &mut routes)
            }
            NetworkDriver::Macvlan => macvlan::plug(ground, task, n, interface, &mut ns, &mut routes),
        }
    }
    // Without `gw0`, a macvlan network gets the default route.
    if !interfaces.iter().any(|interface| interface.device == WAY_OUT) {
        let site =
            interfaces.iter().find(|s| s.network.driver == NetworkDriver::Macvlan && !s.network.internal);
        routes.extend(site.into_iter().flat_map(|interface| default(ground, interface, MAIN)));
    }
    ns.routes = Arc::new(routes);
    ns.tables = match names(ground, interfaces, Version::V4) {
        Some(found) => vec![dns_at_gateway(&mut ns, found)],
        None if resolves_within(interfaces.iter().map(|interface| &*interface.network)) => vec![dns_within()],
        None => Vec::new(),
    };
    ns
}

/// Returns swarmd's part of the namespace of a container that is not a task: a device on each of its networks. Its
/// other devices, its default route and its resolver belong to its owner.
pub(crate) fn standalone(ground: &Underlay, container: TaskId, interfaces: &[Interface]) -> Namespace {
    let (mut ns, mut routes) = (Namespace::default(), BTreeSet::new());
    for (n, interface) in interfaces.iter().enumerate() {
        plug(ground, container, n, interface, &mut ns, &mut routes);
    }
    ns.routes = Arc::new(routes);
    ns
}

/// Returns the metric of routes on a task's n-th network, as an earlier network may have the same subnet.
pub(crate) fn metric(n: usize) -> u32 {
    // IPv6 routes without a metric have 1024.
    if n == 0 { 0 } else { u32::try_from(n).map_or(u32::MAX, |n| n.saturating_add(1024)) }
}

/// Adds a pair to a sandbox, with the gateway as the only neighbour.
fn plug(
    ground: &Underlay,
    task: TaskId,
    n: usize,
    interface: &Interface,
    ns: &mut Namespace,
    routes: &mut BTreeSet<Route>,
) {
    let Interface { network, addrs, device } = interface;
    let kind = LinkKind::Veth { peer: Place::Sandbox(network.id), peer_name: address::veth(task) };
    let mac = Some(address::task_mac(task, addrs));
    ns.links.insert(device.clone(), Link { kind, mac, mtu: ground.mtu(network) });
    settings(ground, interface, ns);
    let out = device == WAY_OUT;
    for (version, subnet, gateway) in ground.subnets(network) {
        let Some(addr) = version.first(addrs) else { continue };
        ns.addrs.insert((device.clone(), seen(addr, subnet)));
        ns.neighbours.insert((device.clone(), gateway), GATEWAY_MAC);
        let way = |via| RouteTarget::Device { name: device.clone(), via };
        let main = |to, way| Route { table: MAIN, to, way, src: Some(addr), metric: metric(n) };
        routes.insert(main(address::host_net(gateway), way(None)));
        routes.insert(main(subnet, way(Some(gateway))));
        if out {
            let replies = Some(kernel::Rule {
                priority: REPLIES,
                v6: version == Version::V6,
                from: Some(address::host_net(addr)),
                mark: None,
                table: REPLIES,
            });
            ns.rules.extend(replies);
        }
    }
    if out {
        routes.extend([MAIN, REPLIES].into_iter().flat_map(|table| default(ground, interface, table)));
    }
}

/// Returns the default routes through the gateways of an attachment.
fn default(ground: &Underlay, interface: &Interface, table: u32) -> Vec<Route> {
    let route = |(version, _, gateway): (Version, IpNet, IpAddr)| {
        let src = Some(version.first(&interface.addrs)?);
        let way = RouteTarget::Device { name: interface.device.clone(), via: Some(gateway) };
        Some(Route { table, to: version.any(), way, src, metric: 0 })
    };
    ground.subnets(&interface.network).into_iter().filter_map(route).collect()
}

/// Returns an address with the prefix length of its network, which programs expect to see.
pub(crate) fn seen(addr: IpAddr, subnet: IpNet) -> IpNet {
    IpNet::new(addr, subnet.prefix_len()).unwrap_or_else(|_| address::host_net(addr))
}

/// Adds the sysctls of the task's device.
pub(crate) fn settings(ground: &Underlay, interface: &Interface, ns: &mut Namespace) {
    let device = &interface.device;
    let mut set =
        |name: &str, value: &str| drop(ns.sysctls.insert(name.replace("DEV", device), value.into()));
    set("ipv4/conf/DEV/rp_filter", "0");
    let mtu = match interface.network.driver {
        NetworkDriver::Overlay | NetworkDriver::Bridge => ground.mtu(&interface.network),
        NetworkDriver::Macvlan => interface.network.mtu,
    };
    // A device with a smaller MTU has no IPv6, and no settings for it.
    if !ground.facts.ipv6 || (1..LEAST_MTU_V6).contains(&mtu) {
        return;
    }
    if Version::V6.first(&interface.addrs).is_some() {
        set("ipv6/conf/DEV/disable_ipv6", "0");
        set("ipv6/conf/DEV/accept_dad", "0");
        set("ipv6/conf/DEV/accept_ra", "0");
    } else if !interface.addrs.is_empty() {
        set("ipv6/conf/DEV/disable_ipv6", "1");
    }
}

/// Returns the device, the own address and the gateway for name lookups.
fn names(ground: &Underlay, interfaces: &[Interface], version: Version) -> Option<(String, IpAddr, IpAddr)> {
    let ours = interfaces.iter().filter(|interface| interface.network.driver != NetworkDriver::Macvlan);
    ours.into_iter().find_map(|interface| {
        let addr = version.first(&interface.addrs)?;
        let (_, _, gateway) = ground.subnets(&interface.network).into_iter().find(|(v, ..)| *v == version)?;
        Some((interface.device.clone(), addr, gateway))
    })
}

/// Returns the table that translates 127.0.0.11 to the gateway, where the task's address identifies it. The table
/// is created once and never changed.
///
/// With address translation, the kernel tracks every connection, at a cost for each of them and for each packet.
/// Only name lookups need it here; everything else is excluded. (A firewall of the task's own would need tracked
/// connections, but the task lacks the capability for one.)
fn dns_at_gateway(ns: &mut Namespace, (device, addr, gateway): (String, IpAddr, IpAddr)) -> Table {
    ns.sysctls.insert(format!("ipv4/conf/{device}/route_localnet"), "1".into());
    let dnat = |protocol| question(protocol, gateway, None);
    let loopback = IpNet::V4(ipnet::Ipv4Net::new_assert(Ipv4Addr::new(127, 0, 0, 0), 8));
    let own = Rule::new([
        Statement::is(Field::Oifname, device.as_str()),
        Statement::is(Field::IpSaddr, loopback),
        Statement::Snat(addr),
    ]);
    let answer = |protocol| {
        Rule::new([
            Statement::is(Field::IpSaddr, gateway),
            Statement::is(Field::L4Proto, Value::Protocol(protocol)),
            Statement::is(Field::SourcePort, Value::Port(53)),
            Statement::Verdict(Verdict::Accept),
        ])
    };
    let nat = |point, priority, rules| Chain::base(ChainKind::Nat, point, priority, rules);
    let raw = |point, rules| Chain::base(ChainKind::Filter, point, RAW, rules);
    Table::new(Family::Ip, "sw_dns")
        .chain("c_raw_out", raw(HookPoint::Output, vec![resolver_is(Field::IpDaddr), others()]))
        .chain("c_raw_in", raw(HookPoint::Prerouting, vec![answer(17), answer(6), others()]))
        .chain("c_out", nat(HookPoint::Output, DSTNAT, vec![dnat(17), dnat(6)]))
        .chain("c_post", nat(HookPoint::Postrouting, SRCNAT, vec![own]))
}

/// Returns the table for a resolver in the task's own namespace.
fn dns_within() -> Table {
    let dnat = |protocol| question(protocol, IpAddr::V4(*WITHIN.ip()), Some(WITHIN.port()));
    // Loopback packets pass the rules for incoming packets too, where they keep their tracked connection.
    let raw = vec![resolver_is(Field::IpDaddr), resolver_is(Field::IpSaddr), others()];
    Table::new(Family::Ip, "sw_dns")
        .chain("c_raw_out", Chain::base(ChainKind::Filter, HookPoint::Output, RAW, raw))
        .chain("c_raw_in", Chain::base(ChainKind::Filter, HookPoint::Prerouting, RAW, vec![others()]))
        .chain("c_out", Chain::base(ChainKind::Nat, HookPoint::Output, DSTNAT, vec![dnat(17), dnat(6)]))
}

/// Returns the same table for a container of `docker run`. Its other connections stay tracked: it may have a firewall of
/// its own.
pub(crate) fn dns_standalone() -> Table {
    let dnat = |protocol| question(protocol, IpAddr::V4(*WITHIN.ip()), Some(WITHIN.port()));
    let rules = vec![dnat(17), dnat(6)];
    Table::new(Family::Ip, "sw_dns")
        .chain("c_out", Chain::base(ChainKind::Nat, HookPoint::Output, DSTNAT, rules))
}

/// Returns the rule that translates the destination of name lookups to `addr`.
fn question(protocol: u8, addr: IpAddr, port: Option<u16>) -> Rule {
    Rule::new([
        Statement::is(Field::IpDaddr, IpAddr::V4(RESOLVER)),
        Statement::is(Field::L4Proto, Value::Protocol(protocol)),
        Statement::is(Field::DestinationPort, Value::Port(53)),
        Statement::Dnat(Choice { by: Chooser::Random, targets: vec![(addr, port, 1)] }),
    ])
}

fn resolver_is(field: Field) -> Rule {
    Rule::new([Statement::is(field, IpAddr::V4(RESOLVER)), Statement::Verdict(Verdict::Accept)])
}

fn others() -> Rule {
    Rule::new([Statement::Notrack])
}
