//! Unrecorded copies: standby snapshots that a node has, and that the store does not name, as in a restored cluster.
//!
//! Reads:   volumes, nodes; the data and the snapshots that a node has listed.
//! Writes:  nothing.
//! Never:   prefers a snapshot to data that was written after it.
//! Start:   [`candidates`], [`choose`], [`last_copy`].

use swarm_types::id::NodeId;
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;
use swarm_types::volume::snapshot::{SnapshotKind, VolumeSnapshot};

use super::{group, is_ready, name_of, newest_node, restored};
use crate::store::View;
use crate::volume::moving::may_be_unrecorded;
use crate::volume::snapshot::Located;

/// Time of the last write by a container that still runs, or ran until its host lost power.
pub const UNKNOWN_END: Timestamp = Timestamp(u64::MAX);

/// What one node has of a volume.
#[derive(Debug, Clone, Default)]
pub struct Holdings {
    /// Last time at which a container could write to the node's data; none: the node has no data.
    pub written_at: Option<Timestamp>,
    /// Its snapshots, the newest first.
    pub snapshots: Vec<VolumeSnapshot>,
}

/// Returns the name of a volume, then those of the rest of its group, if a user may continue with an unrecorded copy: in a
/// restored cluster, or while the node with the newest data is lost. Otherwise empty.
pub fn candidates(view: &View, volume: &Volume) -> Vec<String> {
    let is_lost = newest_node(volume).is_some_and(|node| !is_ready(view, &node));
    let is_recreated = volume.copies.is_empty() && restored::before_creation(view, volume).is_some();
    if !is_lost && !is_recreated && !restored::waits(view, volume) {
        return Vec::new();
    }
    let mut names = vec![name_of(volume).to_owned()];
    if let Some(group) = group::of(view, volume) {
        names.extend(group.names().filter(|name| *name != name_of(volume)).map(str::to_owned));
    }
    names
}

/// Returns the holdings of a node without its data, if the node has the recorded standby copy: that replaces the data in a
/// failover, whatever time a power loss or a container has left on it.
pub fn without_outdated(view: &View, name: &str, node: &NodeId, holdings: Holdings) -> Holdings {
    let standby = view.volume_by_name(name).and_then(|volume| volume.standby.as_deref());
    let has_copy = standby.is_some_and(|standby| standby.node == *node && standby.copy.is_some());
    Holdings { written_at: holdings.written_at.filter(|_| !has_copy), ..holdings }
}

/// Returns the snapshots that are restored for the first of the [`candidates`]: the newest ones that all of them have with
/// the same id, or else only its own newest. Empty if it has none, or if the node's data is newer.
pub fn choose(holdings: &[Holdings]) -> Vec<VolumeSnapshot> {
    let Some(first) = holdings.first() else { return Vec::new() };
    let is_newer = |one: &&VolumeSnapshot| {
        one.kind == SnapshotKind::Standby && first.written_at.is_none_or(|at| at < one.taken_at)
    };
    let of_all = |one: &VolumeSnapshot| -> Option<Vec<VolumeSnapshot>> {
        holdings.iter().map(|other| other.snapshots.iter().find(|its| its.id == one.id).cloned()).collect()
    };
    let newer = || first.snapshots.iter().filter(is_newer);
    newer().find_map(of_all).unwrap_or_else(|| newer().take(1).cloned().collect())
}

/// Returns the time of a node's data for [`last_copy`], if it shows that the data has the writes of earlier standby copies. That
/// takes a failover that the store does not know of: an older copy gets a recent time from any container that mounts it.
pub fn data_time(view: &View, volume: &Volume, node: &NodeId, holdings: &Holdings) -> Option<Timestamp> {
    holdings.written_at.filter(|at| *at != UNKNOWN_END && may_be_unrecorded(view, volume, node))
}

/// Returns the standby copy that must be kept when a user continues with other data: the newest one, unless the chosen data was
/// written after it. `chosen_at`: the time of that data; none: unknown, or there is none.
pub fn last_copy(copies: &[Located], chosen_at: Option<Timestamp>) -> Option<&Located> {
    let newer = copies.iter().filter(|(_, one)| chosen_at.is_none_or(|at| at < one.taken_at));
    newer.max_by_key(|(node, one)| (one.taken_at, *node))
}
