//! Removal: the one rule that decides whether a snapshot of a standby copy may be deleted.
//!
//! Reads:   Cluster: `restored_at`; a volume, nodes; the snapshots that a node has listed.
//! Writes:  Volume.standby: `copy` and `previous`, when a user removes them.
//! Never:   gives up the newest snapshot of a node before newer data is known to be on ready nodes.
//! Start:   [`removable`], [`check_data_survives`].

use swarm_types::id::{NodeId, SnapshotId};
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;
use swarm_types::volume::snapshot::{SnapshotKind, VolumeSnapshot};

use super::{is_ready, name_of, newest_node, restored};
use crate::control::Denied;
use crate::store::View;

/// Returns the standby snapshots of the volume `name` that a node may delete. `snapshots`: the node's, the newest first.
/// The view must be at least as new as that list.
pub fn removable(view: &View, name: &str, node: &NodeId, snapshots: &[VolumeSnapshot]) -> Vec<SnapshotId> {
    let copies: Vec<_> = snapshots.iter().filter(|one| one.kind == SnapshotKind::Standby).collect();
    let volume = view.volume_by_name(name).map(|volume| &**volume);
    let Some(newest) = copies.first() else { return Vec::new() };
    let standby = volume.and_then(|volume| volume.standby.as_deref());
    let ids = copies.iter().map(|one| one.id);
    if volume.is_some_and(|volume| restored::waits(view, volume)) {
        return Vec::new();
    }
    match standby.filter(|standby| standby.holder == *node || standby.node == *node) {
        // The record of the newest one may still be committed.
        Some(standby) => {
            let recorded = standby.copy.or(standby.previous.map(|(_, copy)| copy));
            ids.skip(1).filter(|id| recorded.is_none_or(|copy| copy.snapshot != *id)).collect()
        }
        None if is_replaced(view, volume, newest.taken_at) => ids.collect(),
        None => Vec::new(),
    }
}

/// True if a snapshot of this time, on a node that is neither holder nor standby node, is not needed any more.
fn is_replaced(view: &View, volume: Option<&Volume>, taken_at: Timestamp) -> bool {
    let standby = volume.and_then(|volume| volume.standby.as_deref());
    match (volume.and_then(newest_node), standby) {
        (Some(holder), Some(standby)) => {
            is_ready(view, &holder)
                && is_ready(view, &standby.node)
                && standby.copy.is_some_and(|copy| copy.taken_at >= taken_at)
        }
        (Some(holder), None) => is_ready(view, &holder),
        (None, Some(_)) => false,
        // A user has removed the volume, unless it is only missing from the backup that the cluster was restored from.
        (None, None) => view.cluster().is_none_or(|cluster| cluster.restored_at <= taken_at),
    }
}

/// Returns the snapshot that must be kept as a separate volume before it is deleted, because the volume has continued without
/// its data: it was missing from the backup of a restored cluster, or a user gave up a lost holder while `node` was away.
/// `copies`: the node's standby snapshots, the newest first.
pub fn to_set_aside<'a>(
    view: &View,
    name: &str,
    node: &NodeId,
    copies: &'a [VolumeSnapshot],
) -> Option<&'a VolumeSnapshot> {
    let volume = view.volume_by_name(name)?;
    if let Some(restored_at) = restored::before_creation(view, volume)
        && let Some(last) = copies.iter().find(|one| one.taken_at < restored_at)
    {
        return Some(last);
    }
    let (_, newest) = volume.newest().filter(|(holder, _)| holder != node)?;
    // A failover, a switchover and a move all record the end of the former copy.
    let (_, lost) =
        volume.older().into_iter().find(|(on, copy)| copy.ended_at.is_zero() && !is_ready(view, on))?;
    let until = volume.standby.as_ref().map_or(newest.started_at, |standby| standby.since);
    copies.iter().find(|one| (lost.started_at..until).contains(&one.taken_at))
}

/// Returns the nodes with a recorded standby copy, the current one first.
fn nodes_with_copy(volume: &Volume) -> impl Iterator<Item = NodeId> {
    let standby = volume.standby.as_deref();
    let current = standby.filter(|standby| standby.copy.is_some()).map(|standby| standby.node);
    current.into_iter().chain(standby.and_then(|standby| standby.previous).map(|(node, _)| node))
}

/// Checks a user's request to delete a standby copy.
///
/// # Errors
/// Fails if it may be the last copy of the data.
pub(super) fn check_data_survives(view: &View, volume: &Volume) -> Result<(), Denied> {
    if let Some(advice) = restored::advice(view, volume) {
        return Err(Denied::Precondition(format!("any copy may be the newest one: {advice}")));
    }
    let Some(to) = nodes_with_copy(volume).next() else { return Ok(()) };
    let Some(lost) = newest_node(volume).filter(|node| !is_ready(view, node)) else { return Ok(()) };
    let (name, lost, to) = (name_of(volume), view.node_name(&lost), view.node_name(&to));
    Err(Denied::Precondition(format!(
        "the standby copy of volume {name} may be its last copy, because node {lost} is not ready: wait for that node, or \
         fail over first with `swarmctl volume use --node {to} {name}`"
    )))
}

/// Removes the record of the standby copy on a node whose data a user deletes, so that no failover relies on it.
///
/// # Errors
/// As [`check_data_survives`].
pub(crate) fn forget(view: &View, volume: &mut Volume, node: &NodeId) -> Result<(), Denied> {
    if restored::waits(view, volume) || nodes_with_copy(volume).any(|with_copy| with_copy == *node) {
        check_data_survives(view, volume)?;
    }
    if let Some(standby) = volume.standby.as_deref_mut() {
        standby.copy = standby.copy.filter(|_| standby.node != *node);
        standby.previous = standby.previous.filter(|(previous, _)| previous != node);
    }
    Ok(())
}

/// Returns the node that must respond before the last standby snapshot of a volume is deleted from `node`. A node that has
/// just failed still counts as ready.
pub fn witness(volume: &Volume, node: &NodeId) -> Option<NodeId> {
    newest_node(volume).filter(|holder| holder != node)
}
