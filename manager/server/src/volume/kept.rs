//! Finds the data of a volume that nodes have replaced or set aside. The store has no record of it.

use std::time::Duration;

use futures::future::join_all;
use swarm_manager_core::volume::snapshot::check_node;
use swarm_proto::v1;
use swarm_types::id::NodeId;
use swarm_types::volume::replaced::is_of;
use tokio::time::timeout;
use tonic::Status;

use crate::shared::Shared;

/// Time for a node to list or measure volumes.
const LIST_WITHIN: Duration = Duration::from_secs(5);

/// Returns the volumes `NAME.before-TIME` of all ready nodes, without sizes, and a warning for each node that does not respond.
pub(crate) async fn find(shared: &Shared, name: &str) -> (Vec<(NodeId, v1::OwnVolume)>, Vec<String>) {
    let view = shared.state.view();
    let nodes: Vec<NodeId> =
        view.nodes().map(|node| node.id).filter(|id| check_node(&view, id).is_ok()).collect();
    let all = v1::ListOwnVolumesRequest { name: String::new(), without_sizes: true };
    let calls: Vec<_> = nodes.iter().map(|node| list_on(shared, *node, all.clone())).collect();
    let (mut found, mut warnings) = (Vec::new(), Vec::new());
    for (node, answer) in nodes.into_iter().zip(join_all(calls).await) {
        match answer {
            Ok(all) => {
                found.extend(all.into_iter().filter(|own| is_of(&own.name, name)).map(|own| (node, own)))
            }
            Err(e) => {
                let (node, why) = (view.node_name(&node), e.message());
                warnings.push(format!("node {node} may have replaced data of volume {name}: {why}"));
            }
        }
    }
    (found, warnings)
}

/// Same as [`find`], for users. A size is 0 if its node does not measure it in time.
pub(crate) async fn list(shared: &Shared, name: &str) -> (Vec<v1::KeptVolume>, Vec<String>) {
    let (found, warnings) = find(shared, name).await;
    let calls: Vec<_> = found.into_iter().map(|(node, own)| measure(shared, node, own)).collect();
    (join_all(calls).await, warnings)
}

async fn measure(shared: &Shared, node: NodeId, own: v1::OwnVolume) -> v1::KeptVolume {
    let request = v1::ListOwnVolumesRequest { name: own.name.clone(), without_sizes: false };
    let measured = list_on(shared, node, request).await.unwrap_or_default();
    v1::KeptVolume {
        name: own.name,
        node: shared.state.view().node_name(&node),
        size_bytes: measured.first().map_or(0, |own| own.size_bytes),
        kept_until_ms: own.kept_until_ms,
    }
}

async fn list_on(
    shared: &Shared,
    node: NodeId,
    request: v1::ListOwnVolumesRequest,
) -> Result<Vec<v1::OwnVolume>, Status> {
    let call = Box::pin(async { shared.node_api(node).await?.list_own_volumes(request).await });
    let late =
        |_| Status::deadline_exceeded(format!("it did not respond within {} s", LIST_WITHIN.as_secs()));
    Ok(timeout(LIST_WITHIN, call).await.map_err(late)??.into_inner().volumes)
}
