//! Endpoints for nodes of the cluster.

use http::StatusCode;
use serde_json::{Value, json};
use swarm_gateway_model::cluster;
use swarm_gateway_model::filter::node::NodeFilter;
use swarm_gateway_model::{inspect as shown, request};
use swarm_proto::v1;
use swarm_types::cluster::Cluster;
use swarm_types::node::Node;

use super::{sent, swarm};
use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Reply};

/// Built-in plugins of each node, by Docker's names of their kinds.
const PLUGINS: [(&str, &[&str]); 3] = [
    ("Log", &swarm_types::container::log::DRIVERS),
    ("Network", &["bridge", "host", "macvlan", "null", "overlay"]),
    ("Volume", &["local"]),
];

/// Replaces `self` by the id of this node.
pub(super) async fn reference(daemon: &Daemon, reference: &str) -> Outcome<String> {
    match reference {
        "self" => Ok(daemon.info().await?.node_id),
        other => Ok(other.to_owned()),
    }
}

async fn get(daemon: &Daemon, id: &str) -> Outcome<v1::NodeEntry> {
    let reference = reference(daemon, id).await?;
    let answer = daemon.control().get_node(v1::GetNodeRequest { reference }).await?;
    sent(answer.into_inner().entry)
}

/// Returns a node, and its JSON. `cluster`: none if the managers do not answer.
fn node(entry: v1::NodeEntry, cluster: Option<&Cluster>) -> Outcome<(Node, Value)> {
    let node = Node::try_from(sent(entry.node)?)?;
    let mut value = shown::node(&node, entry.manager.as_ref(), &entry.network_problems);
    let plugins = PLUGINS.iter().flat_map(|(kind, names)| names.iter().map(move |name| (kind, name)));
    value["Description"]["Engine"]["Plugins"] =
        plugins.map(|(kind, name)| json!({"Type": kind, "Name": name})).collect();
    if let Some(cluster) = cluster {
        // `docker swarm ca --rotate` waits until it is that of the cluster.
        value["Description"]["TLSInfo"] = cluster::node_authorities(cluster, node.id);
    }
    Ok((node, value))
}

pub(crate) async fn list(daemon: &Daemon, call: &Call) -> Outcome<Reply> {
    let filter = NodeFilter::new(call.filters()?)?;
    let mut control = daemon.control();
    let (nodes, cluster) = tokio::join!(control.list_nodes(v1::ListNodesRequest {}), swarm::stored(daemon));
    let cluster = cluster.ok();
    let mut out = Vec::new();
    for entry in nodes?.into_inner().nodes {
        let (node, value) = node(entry, cluster.as_ref())?;
        if filter.fits(&node) {
            out.push(value);
        }
    }
    Ok(reply::json(&out.into()))
}

pub(crate) async fn inspect(daemon: &Daemon, id: &str) -> Outcome<Reply> {
    let (entry, cluster) = tokio::join!(get(daemon, id), swarm::stored(daemon));
    Ok(reply::json(&node(entry?, cluster.ok().as_ref())?.1))
}

pub(crate) async fn update(daemon: &Daemon, call: &mut Call, id: &str) -> Outcome<Reply> {
    let spec = request::node::read(call.json().await?)?;
    let (node, _) = node(get(daemon, id).await?, None)?;
    let request = v1::UpdateNodeRequest {
        node_id: node.id.to_string(),
        version: call.object_version()?,
        spec: Some((&spec).into()),
    };
    daemon.control().update_node(request).await?;
    Ok(reply::empty(StatusCode::OK))
}

pub(crate) async fn remove(daemon: &Daemon, call: &Call, id: &str) -> Outcome<Reply> {
    let request =
        v1::RemoveNodeRequest { reference: reference(daemon, id).await?, force: call.is_on("force") };
    if request.reference.is_empty() {
        return Err(Problem::missing(format!("node {id} not found")));
    }
    daemon.control().remove_node(request).await?;
    Ok(reply::empty(StatusCode::OK))
}
