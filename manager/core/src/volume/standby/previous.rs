//! Previous copies: the copy of a former standby node, and the one that a former holder is assumed to have.
//!
//! Reads:   volumes, nodes; the snapshots that a node has listed.
//! Writes:  Volume.standby: `node`, `copy`, `previous`.
//! Never:   lets a copy take over: [`failover`](super::failover) applies its limits to these copies too.
//! Start:   [`unverified`], [`verify`].

use std::sync::Arc;

use swarm_types::id::{NodeId, SnapshotId};
use swarm_types::volume::Volume;
use swarm_types::volume::snapshot::VolumeSnapshot;
use swarm_types::volume::standby::{Standby, StandbyCopy};

use super::group::Group;
use super::{edited, is_ready, name_of};
use crate::store::{Draft, View};

/// Makes `node` the standby node. The copy of the former one stays on record until the new one is complete.
pub(crate) fn change_node(standby: &mut Standby, node: NodeId) {
    if standby.node == node {
        return;
    }
    let present = standby.copy.map(|copy| (standby.node, StandbyCopy { is_current: false, ..copy }));
    standby.copy = standby.previous.filter(|(previous, _)| *previous == node).map(|(_, copy)| copy);
    standby.previous = present.or(standby.previous).filter(|_| standby.copy.is_none());
    standby.node = node;
    standby.error.clear();
}

/// Returns the former standby node if its copy is the better one: the holder is lost, so that the new copy cannot be
/// completed, or the node fits again and needs only the changes.
pub(super) fn preferred(view: &View, group: &Group) -> Option<NodeId> {
    let key = |standby: &Standby| standby.previous.map(|(node, copy)| (node, copy.snapshot));
    let first = key(group.states().next()?)?;
    let node = view.node(&first.0).filter(|_| group.states().all(|standby| key(standby) == Some(first)))?;
    (!is_ready(view, &group.holder) || group.fits(view, node)).then_some(node.id)
}

/// A recorded copy that its node may not have.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Unverified {
    /// Name of the volume.
    pub volume: String,
    /// Standby node.
    pub node: NodeId,
    /// Recorded snapshot.
    pub snapshot: SnapshotId,
}

/// Returns the recorded copies from before the last change of holder. A former holder may have deleted its snapshot to free
/// space.
pub fn unverified(view: &View) -> Vec<Unverified> {
    let of = |volume: &Arc<Volume>| {
        let standby = volume.standby.as_deref()?;
        let copy =
            standby.copy.filter(|copy| copy.taken_at <= standby.since && is_ready(view, &standby.node))?;
        Some(Unverified { volume: name_of(volume).to_owned(), node: standby.node, snapshot: copy.snapshot })
    };
    view.volumes().filter_map(of).collect()
}

/// Removes the record of a copy that is not among the `snapshots` of its node.
pub fn verify(draft: &mut Draft, copy: &Unverified, snapshots: &[VolumeSnapshot]) {
    if snapshots.iter().all(|one| one.id != copy.snapshot)
        && unverified(draft).contains(copy)
        && let Some(volume) = draft.volume_by_name(&copy.volume)
    {
        let volume = edited(volume, |standby| standby.copy = None);
        draft.put_volume(volume);
    }
}
