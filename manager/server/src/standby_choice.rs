//! Lets a user continue with a standby copy: requests a failover, or restores a copy that the store does not name.

use futures::future::join_all;
use swarm_manager_core::control::standby::absence;
use swarm_manager_core::control::standby::unrecorded::{self, Holdings};
use swarm_manager_core::control::volume::{self, Choice};
use swarm_manager_core::control::volume_snapshot::check_node;
use swarm_manager_core::control::{Denied, resolve};
use swarm_manager_core::store::Draft;
use swarm_proto::v1;
use swarm_types::id::NodeId;
use swarm_types::standby::FailoverRequest;
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;
use swarm_types::volume_snapshot::{SnapshotKind, VolumeSnapshot};
use tonic::Status;
use v1::node_api_client::NodeApiClient;

use crate::control_api::find_volume_on;
use crate::shared::Shared;
use crate::status::denied;
use crate::volume_snapshot::list_on;

/// Lets the tasks of a volume continue with the standby copy on a node, and returns a notice for the user. None, and no
/// change: the node has no standby copy that could take the place of the data.
pub(crate) async fn take(
    shared: &Shared,
    volume: &Volume,
    node: NodeId,
    request: FailoverRequest,
) -> Result<Option<String>, Status> {
    let notice = shared.write(|draft, _| absence::request(draft, &volume.id, &node, request)).await?;
    if notice.is_some() || request == FailoverRequest::Immediately {
        return Ok(notice);
    }
    let view = shared.state.view();
    if check_node(&view, &node).is_err() {
        return Ok(None);
    }
    let mut holdings = Vec::new();
    for name in unrecorded::candidates(&view, volume) {
        holdings.push(holdings_on(shared, node, &name).await?);
    }
    let chosen = unrecorded::choose(&holdings);
    let Some(first) = chosen.first() else { return Ok(None) };
    // Before any data is replaced.
    use_all(&mut Draft::new(shared.state.view(), shared.now()), &chosen, node).map_err(|e| denied(&e))?;
    for snapshot in &chosen {
        restore(shared, node, &snapshot.volume, snapshot.id.to_string()).await?;
    }
    shared.write(|draft, _| use_all(draft, &chosen, node)).await?;
    let names = chosen.iter().map(|one| one.volume.as_str()).collect::<Vec<_>>().join(", ");
    let (time, node) = (first.taken_at, view.node_name(&node));
    Ok(Some(format!("volume {names} continues with the standby copy of {time} on {node}")))
}

fn use_all(draft: &mut Draft, snapshots: &[VolumeSnapshot], node: NodeId) -> Result<(), Denied> {
    snapshots.iter().try_for_each(|snapshot| {
        let id = resolve::volume(draft, &snapshot.volume)?.id;
        volume::found_data(draft, &id, node);
        volume::use_copy(draft, &id, Choice::Of(node))
    })
}

/// Lets a node make a volume of its standby snapshot. The data that this replaces stays as a snapshot.
pub(crate) async fn restore(
    shared: &Shared,
    node: NodeId,
    name: &str,
    snapshot_id: String,
) -> Result<(), Status> {
    let volume = shared.state.view().volume_by_name(name).cloned();
    let volume = volume.ok_or_else(|| Status::not_found(format!("volume {name} was removed")))?;
    let request = v1::RestoreOwnSnapshotRequest {
        volume: name.to_owned(),
        snapshot_id,
        name: name.to_owned(),
        labels: volume.spec.annotations.labels.clone(),
        generation: volume.generation,
        replaced_id: shared.new_id(),
        replaced_at_ms: shared.now().as_millis(),
    };
    let mut client = NodeApiClient::new(shared.node_channel(node).await?);
    client.restore_own_snapshot(request).await.map(drop)
}

async fn holdings_on(shared: &Shared, node: NodeId, name: &str) -> Result<Holdings, Status> {
    let written_at = find_volume_on(shared, node, name).await?.map(|own| {
        // A container still runs, or ran until the host lost power.
        let is_open = own.last_use.is_some_and(|last| last.writable && last.ended_at_ms == 0);
        Timestamp(if is_open { u64::MAX } else { own.written_at_ms })
    });
    let (snapshots, _) = list_on(shared, node, name, None).await.map_err(Status::failed_precondition)?;
    Ok(Holdings { written_at, snapshots })
}

/// Returns a line for each node with a standby copy that a user can continue with.
pub(crate) async fn offers(shared: &Shared, volume: &Volume) -> Vec<String> {
    let (view, name) = (shared.state.view(), &volume.spec.annotations.name);
    if volume.standby.is_none() || unrecorded::candidates(&view, volume).is_empty() {
        return Vec::new();
    }
    let nodes: Vec<NodeId> = view.nodes().map(|node| node.id).collect();
    let calls: Vec<_> = nodes.iter().map(|node| list_on(shared, *node, name, None)).collect();
    let mut offers = Vec::new();
    for (node, answer) in nodes.iter().zip(join_all(calls).await) {
        let (snapshots, _) = answer.unwrap_or_default();
        if let Some(newest) = snapshots.iter().find(|one| one.kind == SnapshotKind::Standby) {
            let (node, time) = (view.node_name(node), newest.taken_at);
            offers.push(format!(
                "node {node} has a standby copy of {time}: continue with it with `swarmctl volume use --node {node} {name}`"
            ));
        }
    }
    offers
}
