//! Prints the firewall rules that nodes need for the ports which a command has published.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::output;
use swarm_proto::v1::{self, FindClosedPortsRequest, GetServiceRequest, ListNodesRequest};
use swarm_types::network::endpoint::Port;
use swarm_types::node::{Node, NodeState};
use swarm_types::service::Service;

/// Time for the response of a node. `swarmctl check` reports the ports of a slower one.
const LIMIT: Duration = Duration::from_secs(2);

/// Prints a warning for each port of these services that the default policy of a node closes, except the ports in `known`.
/// Ignores errors, because the command itself has succeeded.
pub(crate) async fn warn(client: &Client, services: &[&str], known: &[Port]) {
    let mut ports = join_all(services.iter().map(|service| published(client, service))).await.concat();
    ports.retain(|port| !known.contains(port));
    if ports.is_empty() {
        return;
    }
    let listed = client.control().list_nodes(ListNodesRequest {}).await;
    let entries = listed.map(|answer| answer.into_inner().nodes).unwrap_or_default();
    let nodes = entries.into_iter().filter_map(|entry| Node::try_from(entry.node?).ok());
    let nodes: Vec<Node> = nodes.filter(|node| node.status.state == NodeState::Ready).collect();
    let answers = join_all(nodes.iter().map(|node| closed(client, node, &ports))).await;
    let mut by_text: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (node, problems) in nodes.iter().zip(answers) {
        for problem in problems {
            let text = format!("{}: {}", problem.subject, problem.text);
            by_text.entry(text).or_default().push(&node.description.hostname);
        }
    }
    let warnings = by_text.into_iter().map(|(text, nodes)| format!("on {}, {text}", nodes.join(", ")));
    output::warnings(&Vec::from_iter(warnings));
}

/// Returns the ports that a service has or waits for, with the numbers that the managers have chosen.
pub(crate) fn ports_of(service: &Service) -> Vec<Port> {
    [&service.endpoint.ports[..], &service.newest_spec().endpoint.ports].concat()
}

async fn published(client: &Client, service: &str) -> Vec<Port> {
    let found = client.control().get_service(GetServiceRequest { reference: service.to_owned() }).await;
    let service = found.ok().and_then(|found| Service::try_from(found.into_inner().entry?.service?).ok());
    service.as_ref().map(ports_of).unwrap_or_default()
}

async fn closed(client: &Client, node: &Node, ports: &[Port]) -> Vec<v1::NetworkProblem> {
    let request = FindClosedPortsRequest { ports: ports.iter().map(Into::into).collect() };
    let mut api = client.node_api(node.id.as_str());
    let answer = tokio::time::timeout(LIMIT, api.find_closed_ports(request)).await;
    answer.ok().and_then(Result::ok).map(|answer| answer.into_inner().problems).unwrap_or_default()
}
