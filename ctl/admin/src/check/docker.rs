//! What Docker leaves on the hosts: stacks that run there too, and ports that its chain `DOCKER-USER` closes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_base::output;
use swarm_ctl_cluster::network::firewall;
use swarm_ctl_cluster::{service, settings};
use swarm_proto::v1::{self, ListNetworksRequest};
use swarm_types::cluster::adoption::AdoptedPort;
use swarm_types::defaults::DOCKER_SOCKETS;
use swarm_types::network::Network;
use swarm_types::network::endpoint::{Port, PublishMode};
use swarm_types::network::firewall_check::{CheckedPort, FirewallCheck};
use swarm_types::node::{Node, NodeState};

use super::finding::{Cluster, Finding, Verdict};
use super::in_both::{InBoth, in_both};

/// Time limit for the notes about closed ports.
const LIMIT: Duration = Duration::from_secs(5);

/// Returns a finding for each stack and host on which Docker runs it too. `adoption`: that of the cluster's settings.
pub(super) async fn findings(
    client: &Client,
    adoption: Option<&v1::Adoption>,
    nodes: &[Node],
) -> Vec<Finding> {
    let stored = adoption.map(|adoption| adoption.docker_socket.as_str());
    let socket = stored.filter(|path| !path.is_empty()).unwrap_or(DOCKER_SOCKETS[0]);
    let finding = |InBoth { stack, host }| Finding {
        check: "adoption",
        result: Verdict::Wrong,
        node: host,
        found: format!("{stack} runs in both clusters, this one and Docker Swarm, each with its own volumes"),
        remedy: format!(
            "remove it from the one that does not have the current data; after a move, with `docker stack rm {stack}`"
        ),
    };
    in_both(client, socket, nodes).await.into_iter().map(finding).collect()
}

/// Names the ports that the chain closes, except adopted ones. That may be intended, so it fails no check.
pub(super) async fn print_closed_ports(client: &Client, cluster: &Cluster) {
    if let Ok(Ok(notes)) = tokio::time::timeout(LIMIT, Box::pin(closed_ports(client, cluster))).await {
        notes.iter().for_each(|note| output::note(note));
    }
}

async fn closed_ports(client: &Client, cluster: &Cluster) -> Outcome<Vec<String>> {
    let can_answer = |node: &&Node| node.status.state == NodeState::Ready;
    let nodes: Vec<&Node> = cluster.nodes.iter().map(|facts| &facts.node).filter(can_answer).collect();
    if nodes.is_empty() {
        return Ok(Vec::new());
    }
    let adopted = settings::read(client).await?.adoption.unwrap_or_default().ports;
    let mut ports: BTreeMap<Port, String> = BTreeMap::new();
    for service in service::list(client).await? {
        let on_hosts = service.spec.endpoint.ports.iter().filter(|port| port.mode == PublishMode::Host);
        let is_own = |port: &&Port| AdoptedPort::of(port).is_some_and(|port| !adopted.contains(&port));
        let own = service.endpoint.ports.iter().chain(on_hosts).filter(is_own);
        ports.extend(own.map(|port| (*port, service.spec.annotations.name.clone())));
    }
    let networks = client.control().list_networks(ListNetworksRequest {}).await?.into_inner().networks;
    let networks: Vec<Network> = networks.into_iter().map(Network::try_from).collect::<Result<_, _>>()?;
    let check = FirewallCheck {
        ports: ports.keys().map(|port| CheckedPort { port: *port, docker_bridge: None }).collect(),
        ingress: firewall::ingress_subnets(&networks),
    };
    let answers = join_all(nodes.iter().map(|node| firewall::check(client, node, &check))).await;
    let mut hosts: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for (node, changes) in nodes.iter().zip(answers) {
        for change in changes.unwrap_or_default() {
            let Some((port, service)) = ports.iter().nth(change.port) else { continue };
            let (number, protocol) = (port.published, port.protocol.as_str());
            let text = format!(
                "DOCKER-USER closes port {number}/{protocol} of service {service} for the clients that {} drops",
                change.rule
            );
            hosts.entry(text).or_default().insert(node.display_name());
        }
    }
    Ok(hosts
        .into_iter()
        .map(|(text, hosts)| format!("Note: on {}, {text}.", Vec::from_iter(hosts).join(", ")))
        .collect())
}
