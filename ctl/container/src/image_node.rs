//! Selects the nodes for calls about images.

use futures::future::join_all;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_proto::refusal::Refusal;
use swarm_proto::v1::{GetImageRequest, GetImageResponse, ListNodesRequest};
use swarm_types::id::is_prefix;
use swarm_types::node::{Node, NodeState, Role};
use tonic::Status;

/// Selects the nodes for a command.
#[derive(Debug, clap::Args)]
pub struct Nodes {
    /// Only this node; `self` is the connected node [default: all ready nodes]
    #[arg(long = "node", value_name = "NODE")]
    nodes: Vec<String>,
}

impl Nodes {
    /// True if the flags select no other node than the connected one.
    pub fn is_only_self(&self) -> bool {
        self.nodes.iter().all(|node| node == "self")
    }

    pub async fn references(&self, client: &Client) -> Outcome<Vec<String>> {
        let mut references = Vec::new();
        for node in &self.nodes {
            references.push(client.node_reference(node).await?);
        }
        Ok(references)
    }
}

/// A node that is ready.
#[derive(Debug, Clone)]
pub struct Ready {
    pub id: String,
    pub name: String,
}

/// Returns all nodes that are ready: the connected one first, then managers.
async fn all_ready(client: &Client) -> Outcome<Vec<(Node, Ready)>> {
    let entries = client.control().list_nodes(ListNodesRequest {}).await?.into_inner().nodes;
    let own = client.own_node().await;
    let mut nodes = Vec::new();
    for entry in entries {
        let Some(node) = entry.node else { continue };
        let node = Node::try_from(node)?;
        if node.status.state == NodeState::Ready {
            let ready = Ready { id: node.id.to_string(), name: node.display_name().to_owned() };
            nodes.push((node, ready));
        }
    }
    nodes.sort_by_key(|(node, ready)| {
        (own.as_ref() != Some(&ready.id), node.role != Role::Manager, ready.name.clone())
    });
    Ok(nodes)
}

/// Returns the nodes selected by flags, or else all that are ready.
pub async fn chosen(client: &Client, nodes: &Nodes) -> Outcome<Vec<Ready>> {
    let all = all_ready(client).await?;
    let wanted = nodes.references(client).await?;
    if wanted.is_empty() {
        return Ok(all.into_iter().map(|(_, ready)| ready).collect());
    }
    let find = |wanted: &String| {
        let named = all.iter().find(|(_, ready)| ready.name == *wanted || ready.id == *wanted);
        let found = named.or_else(|| all.iter().find(|(_, ready)| is_prefix(wanted, &ready.id)));
        let missing = || Failure::Refused(format!("node {wanted} is not in the swarm, or is not ready"));
        found.map(|(_, ready)| ready.clone()).ok_or_else(missing)
    };
    wanted.iter().map(find).collect()
}

/// Returns the names of the nodes that [`chosen`] leaves out because they are not ready.
pub async fn skipped(client: &Client, nodes: &Nodes) -> Outcome<Vec<String>> {
    if !nodes.nodes.is_empty() {
        return Ok(Vec::new());
    }
    let entries = client.control().list_nodes(ListNodesRequest {}).await?.into_inner().nodes;
    let mut names = Vec::new();
    for node in entries.into_iter().filter_map(|entry| entry.node) {
        let node = Node::try_from(node)?;
        if node.status.state != NodeState::Ready {
            names.push(node.display_name().to_owned());
        }
    }
    names.sort();
    Ok(names)
}

/// Returns the node for builds: always the same one while it is ready, because it has the base images and the cache of
/// earlier builds.
pub(crate) async fn builder(client: &Client, nodes: &Nodes) -> Outcome<Option<Ready>> {
    if !nodes.nodes.is_empty() {
        return Ok(chosen(client, nodes).await?.into_iter().next());
    }
    let all = all_ready(client).await?;
    let first = all.into_iter().min_by_key(|(node, ready)| (node.role != Role::Manager, ready.name.clone()));
    Ok(first.map(|(_, ready)| ready))
}

/// Returns the id of the default node for builds. Names of built images always refer to the newest build there, on
/// other nodes perhaps to an older one.
pub async fn default_builder(client: &Client) -> Option<String> {
    builder(client, &Nodes { nodes: Vec::new() }).await.ok().flatten().map(|node| node.id)
}

/// Returns the connected node, or another one that is ready.
pub async fn first_ready(client: &Client) -> Outcome<Ready> {
    let all = all_ready(client).await?;
    all.into_iter().next().map(|(_, ready)| ready).ok_or_else(|| Failure::Refused("no node is up".into()))
}

/// Returns the first node that has an image, and its details.
pub async fn with_image(client: &Client, nodes: &Nodes, image: &str) -> Outcome<(Ready, GetImageResponse)> {
    let nodes = chosen(client, nodes).await?;
    let ask = |node: Ready| async move {
        let request = GetImageRequest { image: image.to_owned() };
        (client.node_api(&node.id).get_image(request).await, node)
    };
    let mut failure = None;
    // Usually the first node has it. Otherwise the requests to all others are sent at once.
    let mut rest = nodes.into_iter();
    let first = rest.next().map(ask);
    for answers in [first.into_iter().collect::<Vec<_>>(), rest.map(ask).collect()] {
        for (answer, node) in join_all(answers).await {
            match answer {
                Ok(found) => return Ok((node, found.into_inner())),
                Err(status) if is_missing(&status) => {}
                Err(status) => {
                    failure = Some(Failure::Refused(format!("{}: {}", node.name, status.message())))
                }
            }
        }
    }
    Err(failure.unwrap_or_else(|| Failure::NotFound(format!("No such image: {image}"))))
}

/// True if only this node lacks the image. Others may have it.
pub fn is_missing(status: &Status) -> bool {
    Refusal::of(status) == Some(Refusal::NoSuchImage)
}
