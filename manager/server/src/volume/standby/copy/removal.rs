//! Removes the snapshots of standby copies that are of no use any more. Nodes never remove such snapshots by themselves.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::{StreamExt, stream};
use swarm_manager_core::store::View;
use swarm_manager_core::volume::standby::removal::{removable, to_set_aside, witness};
use swarm_proto::v1;
use swarm_types::id::NodeId;
use swarm_types::volume::snapshot::VolumeSnapshot;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use super::{LOOK_EVERY, is_usable};
use crate::call::status::malformed;
use crate::control_api::find_volume_on;
use crate::shared::Shared;
use crate::volume::standby::choice::set_aside;

/// Time for the calls about one volume on one node.
const PATIENCE: Duration = Duration::from_secs(20);
/// Time for the holder to show that it is alive.
const CONFIRM_WITHIN: Duration = Duration::from_secs(5);
/// Pause before the snapshots at a place are removed, and before a failed removal is repeated.
const AGAIN: Duration = Duration::from_secs(10);
/// Most places that are worked on at a time.
const AT_ONCE: usize = 8;

/// Name of a volume, and a node that may have snapshots of it.
type Place = (String, NodeId);

/// Returns the holders and the standby nodes of all volumes.
fn used_places(view: &View) -> BTreeSet<Place> {
    let mut places = BTreeSet::new();
    for volume in view.volumes() {
        let Some(standby) = &volume.standby else { continue };
        for node in [standby.holder, standby.node] {
            places.insert((volume.spec.annotations.name.clone(), node));
        }
    }
    places
}

/// Returns the places at which a node has standby copies, such as a former leader may have left; none if it does not answer.
async fn places_on(shared: &Shared, node: NodeId) -> Option<(NodeId, Vec<Place>)> {
    let list = async {
        let mut client = shared.node_api(node).await?;
        client.list_own_snapshots(v1::ListOwnSnapshotsRequest::default()).await
    };
    let snapshots = timeout(PATIENCE, Box::pin(list)).await.ok()?.ok()?.into_inner().snapshots;
    let view = shared.state.view();
    // A cluster that was restored from a backup may lack the volume, whose data must stay then.
    let own = snapshots.into_iter().filter(|snapshot| view.volume_by_name(&snapshot.volume).is_some());
    Some((node, own.map(|snapshot| (snapshot.volume, node)).collect()))
}

/// Returns the places on those of the nodes that answer.
async fn places_on_all(shared: &Shared, nodes: Vec<NodeId>) -> Vec<(NodeId, Vec<Place>)> {
    let mut lists = Vec::new();
    for node in nodes {
        lists.push(places_on(shared, node));
    }
    let found: Vec<_> = stream::iter(lists).buffer_unordered(AT_ONCE).collect().await;
    found.into_iter().flatten().collect()
}

/// Returns the nodes on which a former leader may have left snapshots.
fn inherited_nodes(view: &View) -> BTreeSet<NodeId> {
    match view.volumes().next() {
        Some(_) => view.nodes().map(|node| node.id).collect(),
        None => BTreeSet::new(),
    }
}

/// Removes the snapshots of nodes that are neither holder nor standby node any more; those of lost nodes when they are back.
pub(super) async fn run(shared: &Shared) {
    let mut unlisted = inherited_nodes(&shared.state.view());
    let (mut known, mut used) = (BTreeSet::<Place>::new(), BTreeSet::new());
    let mut not_before = Instant::now() + AGAIN;
    loop {
        let (view, mut notifications) = shared.state.watch();
        let former = std::mem::replace(&mut used, used_places(&view));
        if !former.is_subset(&used) {
            // A snapshot that was being taken or sent may still arrive.
            not_before = Instant::now() + AGAIN;
        }
        known.extend(used.iter().cloned());
        known.retain(|(_, node)| view.node(node).is_some());
        let due: Vec<Place> =
            known.difference(&used).filter(|(_, node)| is_usable(&view, node)).cloned().collect();
        let nodes: Vec<NodeId> = unlisted.iter().copied().filter(|node| is_usable(&view, node)).collect();
        drop(view);
        let count = due.len() + nodes.len();
        let is_idle = count == 0;
        if !is_idle && Instant::now() >= not_before {
            let done = remove_on_all(shared, due).await;
            let listed = Box::pin(places_on_all(shared, nodes)).await;
            if done.len() + listed.len() < count {
                not_before = Instant::now() + AGAIN;
            }
            known.retain(|place| !done.contains(place));
            for (node, places) in listed {
                unlisted.remove(&node);
                known.extend(places);
            }
        }
        sleep(LOOK_EVERY).await;
        if is_idle {
            let _changed = notifications.recv().await;
        }
    }
}

/// Removes the useless snapshots at these places, and returns those at which none is left.
pub(super) async fn remove_on_all(shared: &Shared, places: Vec<Place>) -> BTreeSet<Place> {
    let mut removals = Vec::new();
    for place in places {
        removals.push(remove_in_time(shared, place));
    }
    let done: Vec<Option<Place>> = stream::iter(removals).buffer_unordered(AT_ONCE).collect().await;
    done.into_iter().flatten().collect()
}

async fn remove_in_time(shared: &Shared, (name, node): Place) -> Option<Place> {
    let removed = timeout(PATIENCE, Box::pin(remove(shared, &name, node))).await;
    match removed.unwrap_or_else(|_| Err(Status::deadline_exceeded("the node is not responding"))) {
        Err(e) if e.code() != Code::NotFound => {
            tracing::debug!(volume.name = name, node.id = %node, error = e.message(), "old standby copies cannot be removed yet");
            None
        }
        Ok(false) => None,
        Ok(true) | Err(_) => Some((name, node)),
    }
}

/// Fails unless the node with the newest data responds, before the standby copy on `node` is deleted.
pub(crate) async fn confirm_holder(shared: &Shared, name: &str, node: NodeId) -> Result<(), Status> {
    let view = shared.state.view();
    let Some(holder) = view.volume_by_name(name).and_then(|volume| witness(volume, &node)) else {
        return Ok(());
    };
    let answer = timeout(CONFIRM_WITHIN, Box::pin(find_volume_on(shared, holder, name))).await;
    let why = match answer {
        Ok(Ok(_)) => return Ok(()),
        Ok(Err(e)) => e.message().to_owned(),
        Err(_) => "timed out".to_owned(),
    };
    Err(Status::failed_precondition(format!(
        "the standby copy of volume {name} may be its last copy, because node {} is not responding ({why}): try again \
         when that node is ready",
        view.node_name(&holder)
    )))
}

/// Returns true if the node has no standby snapshot of the volume any more.
async fn remove(shared: &Shared, name: &str, node: NodeId) -> Result<bool, Status> {
    let mut client = shared.node_api(node).await?;
    let request = v1::ListOwnSnapshotsRequest { volume: name.to_owned(), changes_since: String::new() };
    let snapshots = client.list_own_snapshots(request).await?.into_inner().snapshots;
    let copies = snapshots.into_iter().filter(|snapshot| snapshot.kind() == v1::SnapshotKind::Standby);
    let copies = copies.map(VolumeSnapshot::try_from).collect::<Result<Vec<_>, _>>().map_err(malformed)?;
    // After the list: a former leader, whose view is old, must not remove the copy that its successor has recorded.
    shared.barrier().await?;
    let ids = removable(&shared.state.view(), name, &node, &copies);
    if ids.len() == copies.len() && !ids.is_empty() {
        confirm_holder(shared, name, node).await?;
    }
    let last = to_set_aside(&shared.state.view(), name, &node, &copies).filter(|one| ids.contains(&one.id));
    if let Some(last) = last {
        Box::pin(set_aside(shared, node, last)).await?;
    }
    if !ids.is_empty() {
        let snapshot_ids = ids.iter().map(ToString::to_string).collect();
        let request = v1::RemoveOwnSnapshotsRequest { volume: name.to_owned(), snapshot_ids };
        client.remove_own_snapshots(request).await?;
        if ids.len() == copies.len() {
            tracing::info!(volume.name = name, node.id = %node, "standby copy removed from a node that no longer needs it");
        }
    }
    Ok(ids.len() == copies.len())
}
