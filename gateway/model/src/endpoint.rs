//! JSON of ports, virtual addresses and networks: parts of services, tasks and nodes in `inspect`.

use std::net::IpAddr;

use ipnet::IpNet;
use serde_json::{Map, Value, json};
use swarm_proto::v1;
use swarm_types::container::ContainerNetwork;
use swarm_types::id::NetworkId;
use swarm_types::network::endpoint::{Balance, EndpointSpec, Port};
use swarm_types::network::port_source::PortSources;
use swarm_types::network::{Attachment, AttachmentSpec, Network};
use swarm_types::node::Node;
use swarm_types::service::Service;
use swarm_types::task::{Task, TaskSpec};

use super::inspect::{labels, list, number, text};

/// Returns the requested endpoint settings of a service.
pub(crate) fn spec(spec: &EndpointSpec) -> Value {
    let mut out = Map::new();
    out.insert("Mode".into(), spec.mode.as_str().into());
    if spec.balance != Balance::default() {
        out.insert("Balance".into(), spec.balance.as_str().into());
    }
    text(&mut out, "WeightLabel", &spec.weight_label);
    if !spec.ports.is_empty() {
        out.insert("Ports".into(), spec.ports.iter().map(port).collect());
    }
    Value::Object(out)
}

/// Returns the assigned virtual addresses and ports of a service. `networks`: the networks of these addresses, as far
/// as they are known.
pub(crate) fn service(service: &Service, networks: &[Network]) -> Value {
    let mut out = Map::new();
    out.insert("Spec".into(), spec(&service.spec.endpoint));
    let vips: Vec<Value> = service
        .endpoint
        .vips
        .iter()
        .flat_map(|(id, addrs)| addrs.iter().map(|addr| (*id, *addr)))
        .map(|(id, addr)| json!({"NetworkID": id.as_str(), "Addr": cidr(networks, id, addr)}))
        .collect();
    if !service.endpoint.ports.is_empty() {
        let sources = PortSources::of_service(service);
        let with_sources = |one: &Port| {
            let mut value = port(one);
            if let Some(nets) = sources.admitted(one, &service.endpoint.ports) {
                value["From"] = nets.iter().map(ToString::to_string).collect();
            }
            value
        };
        out.insert("Ports".into(), service.endpoint.ports.iter().map(with_sources).collect());
    }
    if !vips.is_empty() {
        out.insert("VirtualIPs".into(), vips.into());
    }
    // Not in the spec: clients of Docker's API would lose them when they send it back.
    if !service.spec.domains.is_empty() {
        let domains = service.spec.domains.iter().map(|domain| Value::from(domain.to_string()));
        out.insert("Domains".into(), domains.collect());
    }
    let options =
        service.spec.domains.iter().map(|domain| (domain.to_string(), domain.rules.without_hashes()));
    let options: Map<String, Value> = options
        .filter(|(_, text)| !text.is_empty())
        .map(|(domain, text)| (domain, Value::from(text)))
        .collect();
    if !options.is_empty() {
        out.insert("DomainOptions".into(), Value::Object(options));
    }
    if !service.spec.certificates.is_empty() {
        out.insert("DomainCertificates".into(), json!(service.spec.certificates));
    }
    Value::Object(out)
}

/// Returns a published port.
pub(crate) fn port(port: &Port) -> Value {
    let mut out = Map::new();
    out.insert("Protocol".into(), port.protocol.as_str().into());
    out.insert("TargetPort".into(), port.target.into());
    number(&mut out, "PublishedPort", port.published.into());
    out.insert("PublishMode".into(), port.mode.as_str().into());
    out.extend(port.host_ip.map(|ip| ("HostIP".to_owned(), ip.to_string().into())));
    Value::Object(out)
}

/// Returns the address with the prefix length of its subnet, as Docker does, or without it if the subnet is not known.
fn cidr(networks: &[Network], id: NetworkId, addr: IpAddr) -> String {
    let network = networks.iter().find(|network| network.id == id);
    let subnet = network.and_then(|n| n.subnets.iter().find(|subnet| subnet.net.contains(&addr)));
    match subnet.and_then(|subnet| IpNet::new(addr, subnet.net.prefix_len()).ok()) {
        Some(net) => net.to_string(),
        None => addr.to_string(),
    }
}

/// Returns the networks of a task with its addresses on them.
pub(crate) fn attachments(task: &Task, networks: &[Network]) -> Value {
    let one = |a: &Attachment| {
        let network = networks.iter().find(|network| network.id == a.network);
        let mut about = Map::new();
        about.insert("ID".into(), a.network.as_str().into());
        if let Some(network) = network {
            let annotations = &network.spec.annotations;
            let driver = json!({"Name": network.spec.driver.as_str()});
            let spec = json!({
                "Name": annotations.name, "Labels": labels(&annotations.labels),
                "DriverConfiguration": driver, "Ingress": network.spec.ingress,
            });
            about.insert("Spec".into(), spec);
        }
        let addrs = task.addrs_on(a).iter().map(|addr| cidr(networks, a.network, *addr));
        let mut out = json!({"Network": about, "Addresses": addrs.collect::<Vec<_>>()});
        if !a.aliases.is_empty() {
            out["Aliases"] = json!(a.aliases);
        }
        out
    };
    task.attachments.iter().map(one).collect()
}

/// Returns the networks of a task's spec: networks of the cluster by id, predefined networks of each node by name, as
/// in Docker.
pub(crate) fn networks(task: &TaskSpec) -> Vec<Value> {
    let own = match task.container.network {
        ContainerNetwork::Loopback | ContainerNetwork::Container(_) => None,
        ContainerNetwork::Bridge => Some(json!({"Target": "bridge"})),
        ContainerNetwork::Host => Some(json!({"Target": "host"})),
    };
    let one = |attachment: &AttachmentSpec| {
        let mut out = Map::new();
        out.insert("Target".into(), attachment.network.as_str().into());
        list(&mut out, "Aliases", &attachment.aliases);
        if !attachment.options.is_empty() {
            out.insert("DriverOpts".into(), labels(&attachment.options));
        }
        Value::Object(out)
    };
    own.into_iter().chain(task.networks.iter().map(one)).collect()
}

/// Returns a short description of a task's networks. Docker has no such field, because its tasks are at least on
/// `bridge`.
pub fn connected(task: &TaskSpec) -> String {
    match (task.container.network, task.networks.len()) {
        _ if task.is_on_node_bridge() => "bridge".into(),
        (ContainerNetwork::Host, _) => "host".into(),
        (ContainerNetwork::Container(id), _) => format!("that of {id}"),
        // `gateway`: the task is on the ingress network, because it publishes ports.
        (ContainerNetwork::Loopback, 0) if !task.gateway => "loopback only".into(),
        (ContainerNetwork::Loopback, 0) => "ingress".into(),
        (ContainerNetwork::Bridge, 0) => "bridge".into(),
        (ContainerNetwork::Loopback | ContainerNetwork::Bridge, 1) => "1 network".into(),
        (ContainerNetwork::Loopback | ContainerNetwork::Bridge, n) => format!("{n} networks"),
    }
}

/// Returns a node's addresses, encryption and problems on the cluster's networks. Docker has no such field.
pub(crate) fn node(node: &Node, problems: &[v1::NetworkProblem]) -> Value {
    let about = &node.description.network;
    let mut out = Map::new();
    number(&mut out, "Index", node.index.into());
    list(&mut out, "EntryAddrs", &node.entry.iter().map(ToString::to_string).collect::<Vec<_>>());
    let addr = about.data_addr.map_or_else(|| node.status.addr.clone(), |addr| addr.to_string());
    text(&mut out, "DataPathAddr", &addr);
    let encryption = if about.encryption.is_empty() { "none" } else { &about.encryption };
    out.insert("Encryption".into(), encryption.into());
    out.insert("TunnelKeys".into(), about.keys.len().into());
    number(&mut out, "TunnelPort", about.tunnel_port.into());
    list(&mut out, "Site", &about.site.iter().map(ToString::to_string).collect::<Vec<_>>());
    list(&mut out, "Configs", &about.configs.keys().cloned().collect::<Vec<_>>());
    list(&mut out, "Containers", &node.standalone.values().map(|p| p.name.clone()).collect::<Vec<_>>());
    if !problems.is_empty() {
        let problem = |p: &v1::NetworkProblem| json!({"Subject": p.subject, "Text": p.text});
        out.insert("Problems".into(), problems.iter().map(problem).collect());
    }
    Value::Object(out)
}
