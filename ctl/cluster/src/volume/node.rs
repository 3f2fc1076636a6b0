//! Lists the volumes on all nodes that are ready, with parallel requests.

use futures::future::join_all;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_proto::v1::{ListNodesRequest, ListOwnVolumesRequest, OwnVolume};
use swarm_types::node::{Node, NodeState};

/// The volumes of one node, or the error of its request.
pub(super) struct NodeVolumes {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) volumes: Outcome<Vec<OwnVolume>>,
}

/// Returns the answers, sorted by node name. A node that is down counts as an error.
pub(super) async fn ask(client: &Client) -> Outcome<Vec<NodeVolumes>> {
    let entries = client.control().list_nodes(ListNodesRequest {}).await?.into_inner().nodes;
    let nodes = entries.into_iter().filter_map(|entry| entry.node).map(Node::try_from);
    let mut nodes = nodes.collect::<Result<Vec<_>, _>>()?;
    nodes.sort_by(|a, b| a.display_name().cmp(b.display_name()));
    let one = async |node: Node| {
        let (id, name) = (node.id.to_string(), node.display_name().to_owned());
        let volumes = match node.status.state {
            NodeState::Ready => {
                let answer = client.node_api(&id).list_own_volumes(ListOwnVolumesRequest::default()).await;
                answer.map(|answer| answer.into_inner().volumes).map_err(Failure::from)
            }
            state => Err(Failure::Refused(format!("the node is {}", state.as_str()))),
        };
        NodeVolumes { id, name, volumes }
    };
    Ok(join_all(nodes.into_iter().map(one)).await)
}

impl NodeVolumes {
    /// Returns the node's volumes. Adds a warning for each that cannot be read, or if the request has failed.
    pub(super) fn read(&self, warnings: &mut Vec<String>) -> &[OwnVolume] {
        match &self.volumes {
            Ok(volumes) => {
                for OwnVolume { name, error, .. } in volumes.iter().filter(|own| !own.error.is_empty()) {
                    warnings.push(format!("volume {name} on node {} cannot be read: {error}", self.name));
                }
                volumes
            }
            Err(failure) => {
                warnings.push(format!("volumes of node {} are unknown: {failure}", self.name));
                &[]
            }
        }
    }
}
