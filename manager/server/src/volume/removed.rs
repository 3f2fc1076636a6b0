//! Deletes the data of removed volumes on the nodes that have it; on disconnected ones when they are back.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use swarm_manager_core::store::View;
use swarm_manager_core::volume;
use swarm_proto::v1;
use swarm_types::node::{Node, NodeState};
use tonic::{Code, Status};

use crate::shared::Shared;

/// Pause before a failed request is repeated.
const AGAIN: Duration = Duration::from_secs(5);

fn due(view: &View) -> impl Iterator<Item = &Arc<Node>> {
    view.nodes().filter(|node| node.status.state == NodeState::Ready && !node.removed_volumes.is_empty())
}

/// True if a connected node has data to delete.
pub(crate) fn is_any_due(view: &View) -> bool {
    due(view).next().is_some()
}

/// Sends a request to all connected nodes that have data to delete.
pub(crate) async fn delete_on_all(shared: &Shared) {
    let nodes: Vec<Arc<Node>> = due(&shared.state.view()).cloned().collect();
    let results = join_all(nodes.iter().map(|node| delete_on(shared, node, None))).await;
    let mut is_done = true;
    for (node, result) in nodes.iter().zip(results) {
        if let Err(e) = result {
            is_done = false;
            tracing::debug!(node.id = %node.id, error = e.message(), "data of removed volumes cannot be deleted yet, will retry");
        }
    }
    if !is_done {
        tokio::time::sleep(AGAIN).await;
    }
}

/// Makes a node delete the data of removed volumes, and records that it did. `only`: just that of this volume. One that fails does
/// not keep the others.
pub(crate) async fn delete_on(shared: &Shared, node: &Node, only: Option<&str>) -> Result<(), Status> {
    let mut client = shared.node_api(node.id).await?;
    let (mut removed, mut failure) = (BTreeMap::new(), None);
    for (name, generation) in &node.removed_volumes {
        if only.is_some_and(|only| only != name.as_str()) {
            continue;
        }
        let request = v1::RemoveOwnVolumeRequest { name: name.clone(), generation: *generation };
        match client.remove_own_volume(request).await {
            Ok(_) => {}
            // A container that a user started has the volume: the data belongs to that user from now on.
            Err(e) if e.code() == Code::FailedPrecondition => tracing::info!(
                node.id = %node.id,
                volume.name = name,
                reason = e.message(),
                "data of a removed volume is kept: a local container uses it"
            ),
            Err(e) => {
                failure = failure.or(Some(e));
                continue;
            }
        }
        removed.insert(name.clone(), *generation);
    }
    if !removed.is_empty() {
        let written = shared.write(|draft, _| {
            volume::control::removed(draft, &node.id, &removed);
            Ok(())
        });
        written.await?;
    }
    failure.map_or(Ok(()), Err)
}
