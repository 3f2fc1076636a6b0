//! Finds the stacks that run both in this cluster and in a Docker swarm on the same hosts.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::docker_api::Dockerd;
use swarm_ctl_cluster::service;
use swarm_types::cluster::adoption::stack_of;
use swarm_types::node::{Node, NodeState};
use tokio::time::timeout;

use crate::dockerd::{AT_ONCE, Docker};

/// Time limit for the list of a host's containers.
const LIST_LIMIT: Duration = Duration::from_secs(5);

/// A stack of this cluster that has containers in Docker too.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct InBoth {
    pub(super) stack: String,
    pub(super) host: String,
}

/// Returns the stacks that run in both clusters. `socket`: Docker's. Hosts without a running Docker have none, and only admins may ask.
pub(super) async fn in_both(client: &Client, socket: &str, nodes: &[Node]) -> BTreeSet<InBoth> {
    let can_answer = |node: &&Node| node.status.state == NodeState::Ready;
    let of_node = async |node: &Node| {
        let (host, api) = (&node.description.hostname, client.node_api(node.id.as_str()));
        let dockerd = Dockerd { socket: socket.to_owned(), node: Some(api), only_if_running: true };
        let list = async { Docker::connect(dockerd, host).await?.containers().await };
        let containers =
            timeout(LIST_LIMIT, Box::pin(list)).await.ok().and_then(Result::ok).unwrap_or_default();
        let stacks = containers.iter().filter_map(|container| container.stack());
        Vec::from_iter(stacks.map(|stack| InBoth { stack: stack.clone(), host: host.clone() }))
    };
    let nodes = futures::stream::iter(nodes.iter().filter(can_answer));
    let found: Vec<_> = nodes.map(of_node).buffer_unordered(AT_ONCE).collect().await;
    let mut found: BTreeSet<InBoth> = found.into_iter().flatten().collect();
    if !found.is_empty() {
        let services = service::list(client).await.unwrap_or_default();
        found.retain(|one| services.iter().any(|service| stack_of(&service.spec.annotations) == one.stack));
    }
    found
}
