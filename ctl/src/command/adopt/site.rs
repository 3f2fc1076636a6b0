//! [`Site`]: this cluster, and the Docker daemons that its nodes lead to.

use std::collections::BTreeMap;

use futures::StreamExt;
use swarm_proto::v1::{GetClusterRequest, ListNodesRequest, ListOwnVolumesRequest};
use swarm_stack::plan::Cluster;
use swarm_types::cluster::ClusterSpec;
use swarm_types::node::{Node, NodeState};

use super::docker::{Docker, HostAnswers, text};
use super::old::Swarm;
use crate::client::Client;
use crate::command::{node, stack};
use crate::error::{Failure, Outcome};

/// Most hosts that are inspected at once.
const AT_ONCE: usize = 16;

/// A host with a node of each cluster.
#[derive(Debug, Clone, Default)]
pub(super) struct Host {
    /// Its node in this cluster.
    pub(super) node: Node,
    pub(super) docker: HostAnswers,
    /// Space for the volumes of swarmd; 0: unknown.
    pub(super) free_bytes: u64,
}

/// What a plan needs to know about this cluster.
#[derive(Debug, Clone, Default)]
pub(super) struct Facts {
    pub(super) settings: ClusterSpec,
    pub(super) cluster: Cluster,
    pub(super) nodes: Vec<Node>,
    /// By the ID of Docker's node.
    pub(super) hosts: BTreeMap<String, Host>,
    /// Reasons why nodes do not lead to a daemon of the swarm, by host name.
    pub(super) failures: BTreeMap<String, String>,
}

pub(super) struct Site<'a> {
    pub(super) client: Client,
    /// The manager on this host.
    pub(super) docker: &'a Docker,
    /// By the ID of Docker's node.
    pub(super) daemons: BTreeMap<String, Docker>,
    pub(super) facts: Facts,
}

impl<'a> Site<'a> {
    pub(super) async fn read(client: &Client, docker: &'a Docker, swarm: &Swarm) -> Outcome<Site<'a>> {
        let nodes = nodes(client).await?;
        let settings = client.control().get_cluster(GetClusterRequest {}).await?.into_inner().cluster;
        let settings = ClusterSpec::try_from(settings.and_then(|cluster| cluster.spec).unwrap_or_default())?;
        let inspect = async |node: &Node| {
            (node.description.hostname.clone(), inspect(client, docker, swarm, node).await)
        };
        let inspected: Vec<_> = futures::stream::iter(&nodes).map(inspect).buffered(AT_ONCE).collect().await;
        let cluster = stack::cluster::read(client).await?;
        let (mut facts, mut daemons) =
            (Facts { settings, cluster, nodes, ..Facts::default() }, BTreeMap::new());
        for (name, result) in inspected {
            match result {
                Ok((id, daemon, host)) => {
                    daemons.insert(id.clone(), daemon);
                    facts.hosts.insert(id, host);
                }
                Err(failure) => drop(facts.failures.insert(name, failure.to_string())),
            }
        }
        Ok(Site { client: client.clone(), docker, daemons, facts })
    }
}

pub(super) async fn nodes(client: &Client) -> Outcome<Vec<Node>> {
    let entries = client.control().list_nodes(ListNodesRequest {}).await?.into_inner().nodes;
    entries.into_iter().map(|entry| Ok(node::entry(entry)?.0)).collect()
}

/// Hosts are matched by what their Docker daemon reports, as names may differ or repeat.
async fn inspect(
    client: &Client,
    local: &Docker,
    swarm: &Swarm,
    node: &Node,
) -> Outcome<(String, Docker, Host)> {
    if node.status.state != NodeState::Ready {
        return Err(Failure::Refused("its swarmd node is down".into()));
    }
    let mut api = client.node_api(node.id.as_str());
    let daemon = local.beside(api.clone(), &node.description.hostname)?;
    let docker = daemon.read_host().await?;
    let id = text(&docker.info, "/Swarm/NodeID").to_owned();
    if !swarm.nodes.contains_key(&id) {
        return Err(Failure::Refused("its Docker daemon is not part of this swarm".into()));
    }
    let request = ListOwnVolumesRequest { name: String::new(), without_sizes: true };
    let free_bytes = api.list_own_volumes(request).await?.into_inner().free_bytes;
    Ok((id, daemon, Host { node: node.clone(), docker, free_bytes }))
}
