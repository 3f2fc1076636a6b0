//! [`Site`]: this cluster, and the Docker daemons that its nodes lead to.

use std::collections::{BTreeMap, BTreeSet};

use futures::StreamExt;
use swarm_ctl_admin::dockerd::{AT_ONCE, Docker, HostAnswers, MEASURE_LIMIT};
use swarm_ctl_admin::node;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_cluster::{settings, stack};
use swarm_proto::v1::{
    ListNodesRequest, ListOwnImagesRequest, ListOwnVolumesRequest, MeasureDirectoriesRequest,
};
use swarm_stack::plan::Cluster;
use swarm_types::cluster::ClusterSpec;
use swarm_types::node::{Node, NodeState};

use super::firewall::{self, Firewalls};
use super::old::Swarm;
use super::plan::Source;

/// A host with a node of each cluster.
#[derive(Debug, Clone, Default)]
pub(super) struct Host {
    /// Its node in this cluster.
    pub(super) node: Node,
    pub(super) docker: HostAnswers,
    /// Space for the volumes of swarmd; 0: unknown.
    pub(super) free_bytes: u64,
    /// IDs of the images that swarmd has.
    pub(super) images: BTreeSet<String>,
    /// Disk space of the directories that are to be copied, by path.
    pub(super) allocated: BTreeMap<String, u64>,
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
    pub(super) firewalls: Firewalls,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Forward,
    /// Needs neither the sizes of volumes, which take long to measure, nor the firewalls.
    Back,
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
    pub(super) async fn read(
        client: &Client,
        docker: &'a Docker,
        swarm: &Swarm,
        direction: Direction,
    ) -> Outcome<Site<'a>> {
        let nodes = nodes(client).await?;
        let settings = settings::read(client).await?;
        let inspect = async |node: &Node| {
            (node.description.hostname.clone(), inspect(client, docker, swarm, node, direction).await)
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
        if direction == Direction::Forward {
            facts.firewalls = firewall::read(client, swarm, &facts).await;
        }
        Ok(Site { client: client.clone(), docker, daemons, facts })
    }

    /// Measures the space that copies need. Docker adds up the lengths of files, which is too much for sparse files and too little
    /// for small ones. Its figure stays where a node cannot answer.
    pub(super) async fn measure(&mut self, sources: &[Source]) {
        let measure = async |(id, host): (&String, &mut Host)| {
            let own = sources.iter().filter(|source| source.host == *id && !source.directory.is_empty());
            let directories: Vec<String> = own.map(|source| source.directory.clone()).collect();
            if directories.is_empty() {
                return;
            }
            let mut api = self.client.node_api(host.node.id.as_str());
            let call = api.measure_directories(MeasureDirectoriesRequest { directories });
            if let Ok(Ok(answer)) = tokio::time::timeout(MEASURE_LIMIT, call).await {
                host.allocated.extend(answer.into_inner().bytes);
            }
        };
        futures::stream::iter(&mut self.facts.hosts).for_each_concurrent(AT_ONCE, measure).await;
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
    direction: Direction,
) -> Outcome<(String, Docker, Host)> {
    if node.status.state != NodeState::Ready {
        return Err(Failure::Refused("its swarmd node is down".into()));
    }
    let mut api = client.node_api(node.id.as_str());
    let daemon = local.beside(api.clone(), &node.description.hostname).await?;
    let mut docker = daemon.read_host().await?;
    let id = docker.info.swarm.node.clone();
    if !swarm.nodes.contains_key(&id) {
        return Err(Failure::Refused("its Docker daemon is not part of this swarm".into()));
    }
    if direction == Direction::Forward {
        daemon.measure(&mut docker.volumes).await?;
    }
    let request = ListOwnVolumesRequest { name: String::new(), without_sizes: true };
    let free_bytes = api.list_own_volumes(request).await?.into_inner().free_bytes;
    let images = api.list_own_images(ListOwnImagesRequest {}).await?.into_inner().images;
    let images = images.into_iter().map(|image| image.id).collect();
    Ok((id, daemon, Host { node: node.clone(), docker, free_bytes, images, allocated: BTreeMap::new() }))
}
