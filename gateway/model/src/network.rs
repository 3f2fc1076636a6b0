//! JSON of networks with Docker's field names, as printed by `network inspect`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde_json::{Map, Value, json};
use swarm_types::container::ContainerNetwork;
use swarm_types::network::endpoint::Port;
use swarm_types::network::{Network, NetworkDriver};
use swarm_types::node::Node;
use swarm_types::service::Service;
use swarm_types::task::Task;

use crate::node_network::shown_id;
use crate::summary::{ConfigFrom, Ipam, IpamConfig, NetworkSummary};

const IPAM_DRIVER: &str = "default";

/// Returns a network.
pub fn network(network: &Network, scope: &str) -> NetworkSummary {
    let spec = &network.spec;
    // Before the managers have assigned subnets, only the requested ones are known.
    let wanted = |family: bool| spec.subnets.iter().find(|s| s.subnet.addr().is_ipv6() == family);
    let subnets: Vec<IpamConfig> = match network.subnets.is_empty() {
        true => spec.subnets.iter().map(wish).collect(),
        false => network
            .subnets
            .iter()
            .map(|subnet| {
                let aux = wanted(subnet.net.addr().is_ipv6()).map(|s| &s.reserved);
                let range = (subnet.range != subnet.net).then(|| subnet.range.to_string());
                config(&subnet.net.to_string(), range, Some(subnet.gateway.to_string()), aux)
            })
            .collect(),
    };
    let nets = network.subnets.iter().map(|s| s.net).chain(spec.subnets.iter().map(|s| s.subnet));
    let (v4, v6) = nets
        .fold((false, spec.ipv6), |(v4, v6), net| (v4 || net.addr().is_ipv4(), v6 || net.addr().is_ipv6()));
    let options = Some(spec.ipam_options.clone()).filter(|options| !options.is_empty());
    NetworkSummary {
        name: spec.annotations.name.clone(),
        id: shown_id(network.id),
        created: network.meta.created_at.to_string(),
        scope: scope.to_owned(),
        driver: spec.driver.as_str().to_owned(),
        has_ipv4: v4 || !v6,
        has_ipv6: v6,
        ipam: Ipam { driver: IPAM_DRIVER.into(), options, config: subnets },
        internal: spec.internal,
        attachable: spec.attachable,
        ingress: spec.ingress,
        config_from: ConfigFrom { network: spec.config_from.clone() },
        config_only: false,
        containers: Map::new(),
        options: driver_options(network),
        labels: spec.annotations.labels.clone(),
    }
}

/// Returns a predefined network, which every node has.
pub fn predefined(name: &str, own: ContainerNetwork) -> NetworkSummary {
    NetworkSummary {
        name: name.to_owned(),
        id: name.to_owned(),
        scope: "local".into(),
        driver: local_driver(own).into(),
        has_ipv4: true,
        ipam: Ipam { driver: IPAM_DRIVER.into(), ..Ipam::default() },
        ..NetworkSummary::default()
    }
}

/// Returns Docker's name of the driver.
pub fn local_driver(network: ContainerNetwork) -> &'static str {
    match network {
        ContainerNetwork::Loopback | ContainerNetwork::Container(_) => "null",
        ContainerNetwork::Bridge => "bridge",
        ContainerNetwork::Host => "host",
    }
}

fn wish(subnet: &swarm_types::network::SubnetSpec) -> IpamConfig {
    let range = subnet.range.map(|r| r.to_string());
    let gateway = subnet.gateway.map(|g| g.to_string());
    config(&subnet.subnet.to_string(), range, gateway, Some(&subnet.reserved))
}

fn config(
    subnet: &str,
    range: Option<String>,
    gateway: Option<String>,
    aux: Option<&BTreeMap<String, IpAddr>>,
) -> IpamConfig {
    let reserved = aux.into_iter().flatten().map(|(name, addr)| (name.clone(), addr.to_string()));
    IpamConfig { subnet: subnet.to_owned(), range, gateway, auxiliary_addresses: reserved.collect() }
}

fn driver_options(network: &Network) -> BTreeMap<String, String> {
    let spec = &network.spec;
    let mut out: BTreeMap<String, String> = spec.options.clone();
    if network.vni > 0 {
        out.insert("com.docker.network.driver.overlay.vxlanid_list".into(), network.vni.to_string());
    }
    if spec.driver == NetworkDriver::Overlay {
        // Docker returns an empty value for an encrypted network and omits the field otherwise. Here networks are
        // encrypted by default, so an unencrypted one has the value `false`.
        out.insert("encrypted".into(), if spec.encrypted { "" } else { "false" }.into());
    }
    if spec.overlap {
        out.insert("overlap".into(), "true".into());
    }
    if spec.mtu > 0 {
        out.insert("com.docker.network.driver.mtu".into(), spec.mtu.to_string());
    }
    out
}

/// Returns the IPv4 or IPv6 address with the prefix length of its subnet, or an empty text.
pub(crate) fn with_length(network: &Network, addrs: &[IpAddr], v4: bool) -> String {
    let addr = addrs.iter().find(|addr| addr.is_ipv4() == v4);
    let subnet = addr.and_then(|addr| network.subnets.iter().find(|subnet| subnet.net.contains(addr)));
    let both = addr.zip(subnet).map(|(addr, subnet)| format!("{addr}/{}", subnet.net.prefix_len()));
    both.unwrap_or_default()
}

/// Gives the containers of the called node their own ids as keys. Managers know them by others. `of_managers`: see
/// [`containers`]. `own`: the containers of the called node on the network, by their own ids.
pub fn with_own_ids(of_managers: Value, own: &Map<String, Value>) -> Map<String, Value> {
    let addrs = |entry: &Value| (entry["IPv4Address"].clone(), entry["IPv6Address"].clone());
    let Value::Object(all) = of_managers else { return Map::new() };
    let key = |id: String, entry: &Value| {
        let is_it = |(_, own): &(&String, &Value)| addrs(own) == addrs(entry);
        own.iter().find(is_it).map_or(id, |(own_id, _)| own_id.clone())
    };
    all.into_iter().map(|(id, entry)| (key(id, &entry), entry)).collect()
}

/// Returns the standalone containers on a network by id. They belong to no task.
pub fn containers(network: &Network, nodes: &[Node]) -> Value {
    let mut out = Map::new();
    for node in nodes {
        let here = node.standalone.iter().filter(|(_, place)| place.network == network.id);
        for (id, place) in here.filter(|(_, place)| place.refused.is_empty()) {
            let entry = json!({
                "Name": place.name, "EndpointID": id.as_str(), "Node": node.display_name(),
                "IPv4Address": with_length(network, &place.addrs, true),
                "IPv6Address": with_length(network, &place.addrs, false),
            });
            out.insert(id.to_string(), entry);
        }
    }
    Value::Object(out)
}

/// Returns the containers of tasks on a network by id.
pub fn task_containers(network: &Network, tasks: &[Task]) -> Value {
    let mut out = Map::new();
    for task in tasks {
        let container = task.status.container.as_ref().filter(|_| task.is_live());
        let attachment = task.attachments.iter().find(|attachment| attachment.network == network.id);
        let Some((container, attachment)) = container.zip(attachment) else { continue };
        let addrs = task.addrs_on(attachment);
        let entry = json!({
            "Name": task.full_name(), "EndpointID": task.id.as_str(),
            "IPv4Address": with_length(network, addrs, true), "IPv6Address": with_length(network, addrs, false),
        });
        out.insert(container.container_id.clone(), entry);
    }
    Value::Object(out)
}

/// Returns the nodes that take part in a network.
pub fn peers(nodes: &[Node]) -> Value {
    let peer = |node: &Node| {
        let addr = node.description.network.data_addr.map(|addr| addr.to_string());
        json!({"Name": node.display_name(), "IP": addr.unwrap_or_else(|| node.status.addr.clone())})
    };
    nodes.iter().map(peer).collect()
}

/// Returns the additional fields of `--verbose`: services with their virtual addresses and tasks.
pub fn services(network: &Network, services: &[Service], tasks: &[Task], nodes: &[Node]) -> Value {
    let mut out = Map::new();
    for service in services {
        let of = tasks.iter().filter(|task| task.service == service.id);
        let tasks: Vec<Value> = of.filter_map(|task| endpoint(network, task, nodes)).collect();
        let vips = service.endpoint.vips.get(&network.id);
        let vip: Vec<String> = vips.into_iter().flatten().map(ToString::to_string).collect();
        let ports: Vec<String> = service.endpoint.ports.iter().map(port).collect();
        let entry = json!({"VIP": vip.join(","), "Ports": ports, "LocalLBIndex": 0, "Tasks": tasks});
        out.insert(service.spec.annotations.name.clone(), entry);
    }
    Value::Object(out)
}

fn endpoint(network: &Network, task: &Task, nodes: &[Node]) -> Option<Value> {
    let attachment = task.attachments.iter().find(|a| a.network == network.id)?;
    let addrs: Vec<String> = task.addrs_on(attachment).iter().map(ToString::to_string).collect();
    let node = nodes.iter().find(|node| node.id == task.node);
    let host = node.map_or("", |node| node.status.addr.as_str());
    Some(json!({
        "Name": task.full_name(), "EndpointID": task.id.as_str(), "EndpointIP": addrs.join(","),
        "Info": {"Host IP": host},
    }))
}

fn port(port: &Port) -> String {
    format!("Target: {}, Publish: {}", port.target, port.published)
}
