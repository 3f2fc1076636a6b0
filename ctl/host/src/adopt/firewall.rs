//! Asks the nodes what their hosts' firewalls make of the published ports after the move.

use std::collections::BTreeMap;

use futures::StreamExt;
use swarm_ctl_admin::dockerd::AT_ONCE;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_cluster::network::firewall;
use swarm_types::network::endpoint::{Port, PublishMode};
use swarm_types::network::firewall_check::{CheckedPort, FirewallChange, FirewallCheck};
use swarm_types::node::{Node, NodeState};

use super::old::{OldService, Swarm};
use super::site::Facts;

/// Bridges of Docker for containers with an overlay network, and for others.
const GATEWAY_BRIDGE: &str = "docker_gwbridge";
const DEFAULT_BRIDGE: &str = "docker0";

#[derive(Debug, Clone, Default)]
pub(super) struct Firewalls {
    pub(super) changes: Vec<Change>,
    /// Reasons why nodes have not answered, by host name.
    pub(super) failures: BTreeMap<String, String>,
}

/// Effect of a rule on a port, for some clients.
#[derive(Debug, Clone)]
pub(super) struct Change {
    /// ID in Docker.
    pub(super) service: String,
    pub(super) port: Port,
    pub(super) host: String,
    pub(super) effect: Effect,
    pub(super) is_ipv6: bool,
    pub(super) rule: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    Opens,
    Closes,
    /// `DOCKER-USER` closes it after the move, whatever it did before.
    IsClosed,
}

/// A question about a port.
struct Question<'a> {
    service: &'a OldService,
    port: Port,
    checked: CheckedPort,
}

pub(super) async fn read(client: &Client, swarm: &Swarm, facts: &Facts) -> Firewalls {
    let can_answer = |node: &&Node| node.status.state == NodeState::Ready;
    let of_node =
        async |node: &Node| (node.description.hostname.clone(), changes(client, swarm, facts, node).await);
    let nodes = futures::stream::iter(facts.nodes.iter().filter(can_answer));
    let mut all = Firewalls::default();
    for (host, result) in nodes.map(of_node).buffered(AT_ONCE).collect::<Vec<_>>().await {
        match result {
            Ok(changes) => all.changes.extend(changes),
            Err(failure) => drop(all.failures.insert(host, failure.to_string())),
        }
    }
    all
}

async fn changes(client: &Client, swarm: &Swarm, facts: &Facts, node: &Node) -> Outcome<Vec<Change>> {
    let docker_node = facts.hosts.iter().find(|(_, host)| host.node.id == node.id).map(|(id, _)| id);
    let questions: Vec<_> =
        swarm.services.iter().flat_map(|service| questions(swarm, service, docker_node)).collect();
    let ports = questions.iter().map(|question| question.checked.clone()).collect();
    let check = FirewallCheck { ports, ingress: firewall::ingress_subnets(&facts.cluster.networks) };
    let change = |FirewallChange { port: at, opens, is_ipv6, rule }| {
        let Question { service, port, checked } = questions.get(at)?;
        let effect = match (&checked.docker_bridge, opens) {
            (None, _) => Effect::IsClosed,
            (Some(_), true) => Effect::Opens,
            (Some(_), false) => Effect::Closes,
        };
        let host = node.description.hostname.clone();
        Some(Change { service: service.id.clone(), port: *port, host, effect, is_ipv6, rule })
    };
    Ok(firewall::check(client, node, &check).await?.into_iter().filter_map(change).collect())
}

/// `docker_node`: the ID that the host has in Docker's swarm, if it is a part of it.
fn questions<'a>(swarm: &Swarm, service: &'a OldService, docker_node: Option<&String>) -> Vec<Question<'a>> {
    let ports = service.ports();
    let has_overlay = ports.iter().any(|port| port.mode == PublishMode::Ingress)
        || service.networks(swarm).iter().any(|network| network.is_overlay());
    let bridge = if has_overlay { GATEWAY_BRIDGE } else { DEFAULT_BRIDGE };
    let mut all = Vec::new();
    for port in ports {
        let is_mesh = port.mode == PublishMode::Ingress;
        if docker_node.is_some_and(|id| is_mesh || service.hosts().contains(id)) {
            all.push(Question {
                service,
                port,
                checked: CheckedPort { port, docker_bridge: Some(bridge.into()) },
            });
        }
        if is_mesh {
            let as_forwarded = Port { target: port.published, ..port };
            all.push(Question {
                service,
                port,
                checked: CheckedPort { port: as_forwarded, docker_bridge: None },
            });
        }
    }
    all
}
