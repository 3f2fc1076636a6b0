//! Node bridge: the networks that a node has alone, with access to the outside, and with published ports.
//!
//! They need no cluster and no manager. There is no bridge device: the host has a route and a pair of devices for each
//! container on each network, and is the container's only neighbour there. Each network has a table of its own, which
//! keeps the others out.
//!
//! Reads:   the containers of this node on these networks, each with the addresses that the node assigned.
//! Writes:  additions to the host's namespace, and the containers' own namespaces.
//! Never:   changes the planner's part for the cluster's networks.
//! Start:   [`extend`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use ipnet::{IpNet, Ipv4Net};
use swarm_types::hash::fnv;
use swarm_types::id::{NetworkId, TaskId};
use swarm_types::network::Network;
use swarm_types::network::endpoint::Port;
use swarm_types::network::node_network::{NodeNetworks, bridge};

use super::address::{self, GATEWAY_MAC, MAIN, Version};
use super::firewall::{
    Chain, ChainKind, Choice, Chooser, Compare, Field, HookPoint, Rule, Statement, Table, Value, Verdict,
};
use super::forwarding;
use super::host::{loopback, skip_loopback};
use super::ingress::{ESTABLISHED, RELATED};
use super::kernel::{Link, LinkKind, Mac, Namespace, Place, Plan, Route, RouteTarget};
use super::node_network::{device_name, is_on, mtu, way_out};
use super::planner::LocalTask;
use super::port::PortKey;
use super::relay;
use super::sandbox::{DNAT, DSTNAT, FILTER, LOCAL, RAW, SRCNAT};
use super::task;
use super::underlay::Facts;

/// Table of the default bridge in the host's namespace. Those of other networks have their ids appended.
const TABLE: &str = "sw_bridge";
/// Option with which containers of a network do not reach each other.
pub const ICC: &str = "com.docker.network.bridge.enable_icc";
/// Option with which other hosts see the addresses of the containers.
pub const MASQUERADE: &str = "com.docker.network.bridge.enable_ip_masquerade";

/// A container's address on one of its networks. On a network with IPv6 it has two of them, on the same device.
struct Endpoint<'a> {
    task: &'a LocalTask,
    network: &'a Network,
    version: Version,
    net: IpNet,
    gateway: IpAddr,
    addr: IpAddr,
    /// More addresses of the container there (`--link-local-ip`).
    link_local: &'a [Ipv4Addr],
    mac: Mac,
    /// MTU of both devices; 0: the default.
    mtu: u32,
    /// True if the container has an IPv6 address on this network.
    has_ipv6: bool,
    /// Name of the container's device.
    inside: String,
    /// Name of the host's device.
    outside: String,
    /// True if the container reaches other hosts by this network.
    is_way_out: bool,
}

impl Endpoint<'_> {
    /// Returns all addresses of the container there.
    fn addrs(&self) -> impl Iterator<Item = IpAddr> {
        std::iter::once(self.addr).chain(self.link_local.iter().copied().map(IpAddr::V4))
    }
}

fn endpoints<'a>(task: &'a LocalTask, networks: &'a NodeNetworks, facts: &Facts) -> Vec<Endpoint<'a>> {
    let out = way_out(task, networks).map(|network| network.id);
    let mut all = Vec::new();
    for (n, place) in task.attachments.iter().enumerate() {
        let Some(network) = networks.get(&place.network) else { continue };
        for subnet in &network.subnets {
            let version = Version::of(subnet.gateway);
            let Some(addr) = version.first(&place.addrs) else { continue };
            let link_local = task.link_local.get(&network.id).filter(|_| version == Version::V4);
            all.push(Endpoint {
                task,
                network,
                version,
                net: subnet.net,
                gateway: subnet.gateway,
                addr,
                link_local: link_local.map(Vec::as_slice).unwrap_or_default(),
                mac: match task.macs.get(&network.id) {
                    Some(chosen) => *chosen,
                    None => address::task_mac(task.id, &place.addrs),
                },
                mtu: mtu(network, facts),
                has_ipv6: Version::V6.first(&place.addrs).is_some(),
                inside: device_name(task, n),
                outside: device(task.id, network.id),
                is_way_out: out == Some(network.id),
            });
        }
    }
    all
}

/// Returns the name of the host's device for a container on a network.
fn device(task: TaskId, network: NetworkId) -> String {
    if network == bridge() {
        return format!("sw-{}", task.short());
    }
    let number = fnv(format!("{task} {network}").as_bytes()) & 0xffff_ffff_ffff;
    format!("sw-{number:012x}")
}

/// Adds the containers on these networks to a plan.
pub fn extend<'a>(
    plan: &mut Plan,
    tasks: impl Iterator<Item = &'a LocalTask>,
    networks: &'a NodeNetworks,
    facts: &Facts,
) {
    let mut tables: BTreeMap<(NetworkId, Version), Vec<Endpoint<'_>>> = BTreeMap::new();
    for task in tasks.filter(|task| is_on(task)) {
        let endpoints = endpoints(task, networks, facts);
        plan.namespaces.insert(task.place(), Arc::new(container(&endpoints)));
        for endpoint in endpoints {
            tables.entry((endpoint.network.id, endpoint.version)).or_default().push(endpoint);
        }
    }
    if tables.is_empty() {
        return;
    }
    let host = plan.namespaces.entry(Place::Host).or_default();
    let host = Arc::make_mut(host);
    let mut routes = BTreeSet::clone(&host.routes);
    for endpoint in tables.values().flatten() {
        routes.extend(connect(host, endpoint));
    }
    host.routes = Arc::new(routes);
    host.sysctls.insert(forwarding::sysctl(Version::V4).into(), "1".into());
    if tables.keys().any(|(_, version)| *version == Version::V6) {
        host.sysctls.insert(forwarding::sysctl(Version::V6).into(), "1".into());
        let learns = |device: &String| (format!("ipv6/conf/{device}/accept_ra"), "2".to_owned());
        host.sysctls.extend(facts.router_devices.iter().map(learns));
    }
    host.tables.extend(tables.values().filter_map(|endpoints| table(endpoints)));
}

/// Adds the host's end of a pair, and returns the routes to the container.
fn connect(host: &mut Namespace, endpoint: &Endpoint<'_>) -> Vec<Route> {
    let name = &endpoint.outside;
    let kind = LinkKind::Veth { peer: endpoint.task.place(), peer_name: endpoint.inside.clone() };
    host.links.insert(name.clone(), Link { kind, mac: Some(GATEWAY_MAC), mtu: endpoint.mtu });
    host.addrs.insert((name.clone(), address::host_net(endpoint.gateway)));
    let addrs: Vec<IpAddr> = endpoint.addrs().collect();
    host.neighbours.extend(addrs.iter().map(|addr| ((name.clone(), *addr), endpoint.mac)));
    if endpoint.version == Version::V4 {
        // Lets local programs reach published ports at 127.0.0.1, on this device only.
        host.sysctls.insert(format!("ipv4/conf/{name}/route_localnet"), "1".into());
        host.sysctls.insert(format!("ipv4/conf/{name}/send_redirects"), "0".into());
    }
    host.sysctls.extend(ipv6_settings(endpoint, name));
    let way = RouteTarget::Device { name: name.clone(), via: None };
    let route = |addr| Route {
        table: MAIN,
        to: address::host_net(addr),
        way: way.clone(),
        src: Some(endpoint.gateway),
        metric: 0,
    };
    addrs.into_iter().map(route).collect()
}

/// Returns the IPv6 settings of either device of a pair: addresses and routes come from swarmd only. With the kernel's
/// defaults, the host would accept a container's router advertisements (CVE-2020-13401).
fn ipv6_settings(endpoint: &Endpoint<'_>, device: &str) -> impl Iterator<Item = (String, String)> {
    let settings: &[(&str, &str)] = match endpoint.has_ipv6 {
        true => &[("disable_ipv6", "0"), ("accept_dad", "0"), ("accept_ra", "0")],
        false => &[("disable_ipv6", "1")],
    };
    settings.iter().map(move |(name, value)| (format!("ipv6/conf/{device}/{name}"), (*value).to_owned()))
}

/// Returns the contents of a container's namespace.
fn container(endpoints: &[Endpoint<'_>]) -> Namespace {
    let (mut ns, mut routes) = (Namespace::default(), BTreeSet::new());
    for endpoint in endpoints {
        let name = &endpoint.inside;
        let kind = LinkKind::Veth { peer: Place::Host, peer_name: endpoint.outside.clone() };
        ns.links.insert(name.clone(), Link { kind, mac: Some(endpoint.mac), mtu: endpoint.mtu });
        ns.addrs.insert((name.clone(), task::seen(endpoint.addr, endpoint.net)));
        ns.neighbours.insert((name.clone(), endpoint.gateway), GATEWAY_MAC);
        ns.sysctls.extend(ipv6_settings(endpoint, name));
        let route = |to, via| Route {
            table: MAIN,
            to,
            way: RouteTarget::Device { name: name.clone(), via },
            src: Some(endpoint.addr),
            metric: 0,
        };
        routes.insert(route(address::host_net(endpoint.gateway), None));
        routes.insert(route(endpoint.net, Some(endpoint.gateway)));
        if endpoint.is_way_out {
            routes.insert(route(endpoint.version.any(), Some(endpoint.gateway)));
        }
        let local =
            endpoint.link_local.iter().map(|addr| (name.clone(), address::host_net(IpAddr::V4(*addr))));
        ns.addrs.extend(local);
    }
    if let Some((endpoint, addr)) =
        endpoints.iter().find_map(|endpoint| Some((endpoint, *endpoint.link_local.first()?)))
    {
        let way = RouteTarget::Device { name: endpoint.inside.clone(), via: Some(endpoint.gateway) };
        routes.insert(Route { table: MAIN, to: link_local(), way, src: Some(addr.into()), metric: 0 });
    }
    ns.routes = Arc::new(routes);
    if endpoints.iter().any(|endpoint| endpoint.task.uses_node_resolver()) {
        ns.tables.push(task::dns_standalone());
    }
    ns
}

/// Returns the table of a network for one IP version. Published ports have rules for IPv4 only: the host relays what comes
/// to them by IPv6.
fn table(endpoints: &[Endpoint<'_>]) -> Option<Table> {
    let Endpoint { network, version, net, gateway, .. } = endpoints.first()?;
    let name = match network.id == bridge() {
        true => TABLE.to_owned(),
        false => format!("{TABLE}_{}", network.id.short()),
    };
    let devices = endpoints.iter().map(|endpoint| vec![Value::Name(endpoint.outside.clone())]).collect();
    let of = |endpoint: &Endpoint<'_>, addr| vec![Value::Name(endpoint.outside.clone()), Value::Addr(addr)];
    let own =
        endpoints.iter().flat_map(|endpoint| endpoint.addrs().map(move |addr| of(endpoint, addr))).collect();
    let local: Vec<IpAddr> = endpoints.iter().flat_map(|endpoint| endpoint.addrs().skip(1)).collect();
    let closed = endpoints.iter().filter(|endpoint| endpoint.task.outbound_only);
    let closed: Vec<_> = closed.map(|endpoint| vec![Value::Addr(endpoint.addr)]).collect();
    let chain = Chain::base;
    let nat = |point, priority, rules| chain(ChainKind::Nat, point, priority, rules);
    let filter = |point, priority, rules| chain(ChainKind::Filter, point, priority, rules);
    let mut table = Table::new(version.family(), &name)
        .set("devices", &[Field::Iifname], devices)
        .set("own", &[Field::Iifname, version.saddr()], own)
        .chain("c_raw", filter(HookPoint::Prerouting, RAW, raw(*version)))
        .chain("c_fwd", filter(HookPoint::Forward, FILTER, forward(network, *version, *net, &local)))
        .chain(
            "c_post",
            nat(HookPoint::Postrouting, SRCNAT, leave(network, *version, *net, *gateway, &local)),
        );
    if !closed.is_empty() {
        // Forwarded packets and those of the host's own programs both pass this hook.
        table = table
            .set("tasks", &[version.daddr()], closed.into_iter().collect())
            .chain("c_tasks", filter(HookPoint::Postrouting, FILTER, to_tasks(*version)));
    }
    if *version == Version::V4 {
        let ports: Vec<Rule> =
            endpoints.iter().filter(|endpoint| endpoint.is_way_out).flat_map(ports).collect();
        let incoming = (!ports.is_empty()).then(skip_loopback).into_iter().chain(ports.clone()).collect();
        table = table
            .chain("c_pre", nat(HookPoint::Prerouting, DSTNAT, incoming))
            .chain("c_out", nat(HookPoint::Output, DSTNAT, ports));
    }
    Some(table)
}

/// Returns the subnet of all link-local addresses.
fn link_local() -> IpNet {
    IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(169, 254, 0, 0), 16))
}

/// Drops packets with another source address than the container's own, and those to programs that listen on
/// 127.0.0.1 (CVE-2020-8558).
fn raw(version: Version) -> Vec<Rule> {
    let from_them = || Statement::InSet(vec![Field::Iifname], Compare::Is, "devices".into());
    let drop = || Statement::Verdict(Verdict::Drop);
    let key = vec![Field::Iifname, version.saddr()];
    let own = Rule::new([from_them(), Statement::InSet(key, Compare::IsNot, "own".into()), drop()]);
    let mut rules = vec![own.comment("a container sends in its own name only")];
    if version == Version::V4 {
        let local = Rule::new([from_them(), Statement::is(Field::IpDaddr, loopback()), drop()]);
        rules.push(local.comment("route_localnet is for this host's own programs"));
    }
    rules
}

/// Drops all packets to tasks of services that do not belong to their own connections.
fn to_tasks(version: Version) -> Vec<Rule> {
    let to_task = Statement::InSet(vec![version.daddr()], Compare::Is, "tasks".into());
    vec![
        Rule::new([
            Statement::is(Field::CtState, ESTABLISHED | RELATED),
            Statement::Verdict(Verdict::Accept),
        ]),
        Rule::new([to_task, Statement::Verdict(Verdict::Drop)]).comment("tasks accept no connections here"),
    ]
}

fn ports(endpoint: &Endpoint<'_>) -> Vec<Rule> {
    let rule = |port: &Port| {
        let key = PortKey::of(port)?;
        let at = match key.only(Version::V4) {
            None => Statement::is(Field::FibDestinationType, LOCAL),
            Some(host) => Statement::is(Field::IpDaddr, host),
        };
        let targets = vec![(endpoint.addr, Some(port.target), 1)];
        let rule = Rule::new([
            at,
            Statement::is(Field::L4Proto, Value::Protocol(address::protocol_number(key.protocol))),
            Statement::is(Field::DestinationPort, Value::Port(key.port)),
            Statement::Dnat(Choice { by: Chooser::Random, targets }),
        ]);
        Some(rule.comment(format!("{} {key}", endpoint.task.id)))
    };
    endpoint.task.ports.iter().filter_map(rule).collect()
}

/// True unless an option of the network is `false`.
fn is_on_by_default(network: &Network, option: &str) -> bool {
    network.spec.options.get(option).is_none_or(|value| !matches!(value.as_str(), "false" | "0"))
}

/// Returns the rules for the link-local addresses of a network's containers: only the other containers there reach them.
fn forward_local(addr: IpAddr, net: IpNet, is_open: bool) -> Vec<Rule> {
    let (from, to) = (Statement::is(Field::IpSaddr, addr), Statement::is(Field::IpDaddr, addr));
    let accept = || Statement::Verdict(Verdict::Accept);
    let drop = || Statement::Verdict(Verdict::Drop);
    let from_others = Statement::InSet(vec![Field::Iifname], Compare::Is, "devices".into());
    let within = [
        Rule::new([from_others, to.clone(), accept()]),
        Rule::new([from.clone(), Statement::is(Field::IpDaddr, net), accept()]),
    ];
    let within = within.map(|rule| rule.comment("a link-local address")).into_iter().filter(|_| is_open);
    let closed = [to, from].map(|end| Rule::new([end, drop()]).comment("a link-local address"));
    within.chain(closed).collect()
}

/// Accepts connections to published ports, between containers, and from this host; on an internal network only those
/// between containers. `local`: link-local addresses of the containers.
fn forward(network: &Network, version: Version, net: IpNet, local: &[IpAddr]) -> Vec<Rule> {
    let accept = || Statement::Verdict(Verdict::Accept);
    let drop = || Statement::Verdict(Verdict::Drop);
    let (ours, inward) = (Statement::is(version.saddr(), net), Statement::is(version.daddr(), net));
    let is_open = is_on_by_default(network, ICC);
    let between =
        is_open.then(|| Rule::new([ours.clone(), inward.clone(), accept()]).comment("between containers"));
    let mut rules: Vec<Rule> = local.iter().flat_map(|addr| forward_local(*addr, net, is_open)).collect();
    if network.spec.internal {
        let closed = [ours, inward].map(|end| Rule::new([end, drop()]).comment("an internal network"));
        rules.extend(between.into_iter().chain(closed));
        return rules;
    }
    rules.extend([
        Rule::new([Statement::not(version.daddr(), net), accept()]).comment("none of ours"),
        Rule::new([Statement::is(Field::CtState, ESTABLISHED | RELATED), accept()]),
        Rule::new([Statement::is(Field::CtStatus, DNAT), accept()]),
    ]);
    rules.extend(between);
    rules.push(Rule::new([drop()]).comment("containers are reached by published ports only"));
    rules
}

/// Returns the rules for the source addresses of connections.
fn leave(network: &Network, version: Version, net: IpNet, gateway: IpAddr, local: &[IpAddr]) -> Vec<Rule> {
    let (ours, inward) = (Statement::is(version.saddr(), net), Statement::is(version.daddr(), net));
    let mut rules = Vec::new();
    if version == Version::V4 {
        let local = Statement::is(Field::IpSaddr, loopback());
        let led = Statement::is(Field::CtStatus, DNAT);
        rules = vec![
            relay::public_source(inward.clone(), gateway),
            Rule::new([local, inward.clone(), Statement::Snat(gateway)]).comment("127.0.0.1 calls a port"),
            Rule::new([ours.clone(), inward, led, Statement::Masquerade])
                .comment("a container calls a port of its host"),
        ];
    }
    let to_local = |addr: &IpAddr| {
        Rule::new([Statement::is(version.daddr(), *addr), Statement::Verdict(Verdict::Accept)])
            .comment("a link-local address")
    };
    rules.extend(local.iter().map(to_local));
    if is_on_by_default(network, MASQUERADE) {
        let out = Rule::new([ours, Statement::not(version.daddr(), net), Statement::Masquerade]);
        rules.push(out.comment("the way out"));
    }
    rules
}

#[cfg(test)]
mod tests {
    use swarm_types::network::Attachment;
    use swarm_types::network::endpoint::PublishMode;

    use super::super::node_subnet::{default_bridge, subnets};
    use super::*;

    const WEB: &str = "aaaaaaaaaaaaaaaaaaaaaaaa";

    fn networks(internal: bool) -> NodeNetworks {
        let first = default_bridge(None, &[], &[]);
        let mut web = Network { id: WEB.into(), ..Network::default() };
        web.spec.internal = internal;
        web.spec.annotations.name = "web".into();
        web.spec.ipv6 = true;
        web.subnets = subnets(web.id, &web.spec, &[first.subnets[0].net], &[]).unwrap();
        [first, web].into_iter().map(|network| (network.id, Arc::new(network))).collect()
    }

    fn on(id: &str, places: &[(&str, [u8; 4])]) -> LocalTask {
        let place = |(network, addr): &(&str, [u8; 4])| Attachment {
            network: (*network).into(),
            addrs: vec![(*addr).into()],
            aliases: Vec::new(),
        };
        let port = Port { target: 80, published: 8080, mode: PublishMode::Host, ..Port::default() };
        let attachments = places.iter().map(place).collect();
        LocalTask { id: id.into(), attachments, ports: vec![port], ..LocalTask::default() }
    }

    fn planned(tasks: &[LocalTask], networks: &NodeNetworks) -> Plan {
        let mut plan = Plan::default();
        extend(
            &mut plan,
            tasks.iter(),
            networks,
            &Facts { router_devices: ["eth0".to_owned()].into(), ..Facts::default() },
        );
        plan
    }

    #[test]
    fn containers_of_the_default_bridge_have_a_pair_each_and_their_ports() {
        assert_eq!(planned(&[], &networks(false)), Plan::default());
        let tasks = [on("a", &[("bridge", [172, 17, 0, 2])]), on("b", &[("bridge", [172, 17, 0, 3])])];
        let plan = planned(&tasks, &networks(false));
        let host = &plan.namespaces[&Place::Host];
        assert_eq!((plan.namespaces.len(), host.links.len()), (3, 2));
        let [table] = host.tables.as_slice() else { panic!("{:?}", host.tables) };
        assert_eq!((table.name.as_str(), table.chains["c_out"].rules.len()), ("sw_bridge", 2));
        let incoming = [vec![skip_loopback()], table.chains["c_out"].rules.clone()].concat();
        assert_eq!(table.chains["c_pre"].rules, incoming);
        assert_eq!(plan.namespaces[&tasks[0].place()].tables, [], "no names there");
    }

    #[test]
    fn a_container_on_two_networks_has_a_device_on_each_and_one_way_out() {
        let both = on("a", &[("bridge", [172, 17, 0, 2]), (WEB, [172, 18, 0, 2])]);
        let plan = planned(std::slice::from_ref(&both), &networks(false));
        let own = &plan.namespaces[&both.place()];
        assert_eq!(own.links.keys().collect::<Vec<_>>(), ["eth0", "eth1"]);
        let out: Vec<_> = own.routes.iter().filter(|route| route.to.prefix_len() == 0).collect();
        let [Route { way: RouteTarget::Device { name, .. }, .. }] = out.as_slice() else { panic!("{out:?}") };
        assert_eq!(name, "eth0");
        assert_eq!(own.tables.len(), 1, "the other network has names");
        let host = &plan.namespaces[&Place::Host];
        let ports: Vec<_> = host.tables.iter().map(|table| table.chains["c_out"].rules.len()).collect();
        assert_eq!((host.links.len(), host.tables.len(), ports.iter().sum::<usize>()), (2, 2, 1));
    }

    #[test]
    fn ipv6_has_a_table_and_a_default_route_of_its_own() {
        let networks = networks(false);
        let v6 = networks[&WEB.into()].subnets[1].clone();
        let mut task = on("a", &[(WEB, [172, 18, 0, 2])]);
        task.attachments[0].addrs.push(v6.net.hosts().nth(2).unwrap());
        let plan = planned(std::slice::from_ref(&task), &networks);
        let (own, host) = (&plan.namespaces[&task.place()], &plan.namespaces[&Place::Host]);
        assert_eq!((own.links.len(), own.addrs.len(), host.links.len()), (1, 2, 1));
        assert_eq!(own.routes.iter().filter(|route| route.to.prefix_len() == 0).count(), 2);
        assert_eq!(host.sysctls["ipv6/conf/eth0/accept_ra"], "2", "the host keeps its own default route");
        let [v4, v6] = host.tables.as_slice() else { panic!("{:?}", host.tables) };
        assert_eq!((v4.name.as_str(), v4.chains.len()), (v6.name.as_str(), 5));
        assert_eq!(v6.chains.len(), 3, "the host relays to published ports");
    }

    #[test]
    fn a_link_local_address_belongs_to_its_network() {
        let local = Ipv4Addr::new(169, 254, 8, 8);
        let mut task = on("a", &[(WEB, [172, 18, 0, 2])]);
        task.link_local.insert(WEB.into(), vec![local]);
        let plan = planned(&[task.clone(), on("b", &[(WEB, [172, 18, 0, 3])])], &networks(false));
        let (own, host) = (&plan.namespaces[&task.place()], &plan.namespaces[&Place::Host]);
        let net = address::host_net(local.into());
        assert!(own.addrs.contains(&("eth0".to_owned(), net)), "{:?}", own.addrs);
        assert!(own.routes.iter().any(|route| route.to == link_local()));
        assert!(host.routes.iter().any(|route| route.to == net), "the host is its neighbour");
        let first = |chain: &str| host.tables[0].chains[chain].rules.first().cloned().unwrap();
        assert!(first("c_fwd").statements.contains(&Statement::is(Field::IpDaddr, IpAddr::from(local))));
        assert_eq!(host.tables[0].sets["own"].elements.len(), 3, "it may send from this address");
    }

    #[test]
    fn an_internal_network_lets_nothing_in_or_out() {
        let inner = on("a", &[(WEB, [172, 18, 0, 2])]);
        let plan = planned(std::slice::from_ref(&inner), &networks(true));
        assert!(plan.namespaces[&inner.place()].routes.iter().all(|route| route.to.prefix_len() > 0));
        let table = &plan.namespaces[&Place::Host].tables[0];
        assert!(table.chains["c_pre"].rules.is_empty(), "and opens no ports");
        let verdicts =
            table.chains["c_fwd"].rules.iter().map(|rule| rule.statements.last().cloned().unwrap());
        let (accept, drop) = (Statement::Verdict(Verdict::Accept), Statement::Verdict(Verdict::Drop));
        assert_eq!(verdicts.collect::<Vec<_>>(), [accept, drop.clone(), drop]);
    }

    #[test]
    fn networks_have_the_mtu_of_the_host_unless_the_user_chose_one() {
        let task = on("a", &[("bridge", [172, 17, 0, 2]), (WEB, [172, 18, 0, 2])]);
        for (underlay_mtu, outbound_mtu, chosen, expected) in [
            (9000, 0, 0, [0, 0]),
            (1400, 1500, 0, [1400, 1400]),
            (65_536, 1450, 1500, [1450, 1500]),
            (0, 1200, 0, [1200, 1280]),
        ] {
            let (mut plan, mut networks) = (Plan::default(), networks(false));
            Arc::make_mut(networks.get_mut(&WEB.into()).unwrap()).spec.mtu = chosen;
            let facts = Facts { underlay_mtu, outbound_mtu, ..Facts::default() };
            extend(&mut plan, [&task].into_iter(), &networks, &facts);
            let mtus = |place| plan.namespaces[&place].links.values().map(|link| link.mtu);
            assert_eq!(mtus(task.place()).collect::<Vec<_>>(), expected);
            assert_eq!(mtus(Place::Host).collect::<BTreeSet<_>>(), expected.into());
        }
    }
}
