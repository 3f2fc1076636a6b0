//! Volumes with a standby copy in a restored cluster: a failover after the backup may have left the newest data elsewhere.
//!
//! Reads:   Cluster: `restored_at`; volumes.
//! Writes:  Volume.standby: `since` and `copy`.
//! Never:   lets tasks start by itself: `volume use` and `volume restore` do, as they set a later `since`.
//! Start:   [`mark`].

use std::sync::Arc;

use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;

use super::{edited, name_of, newest_node};
use crate::store::{Draft, View};

/// Lets all volumes with a standby copy wait for a user, in the transaction that restores the cluster.
pub fn mark(draft: &mut Draft) {
    let now = draft.now();
    let volumes: Vec<Arc<Volume>> = draft.volumes().filter(|v| v.standby.is_some()).cloned().collect();
    for volume in volumes {
        // The standby nodes have replaced these snapshots since the backup.
        draft.put_volume(edited(&volume, |standby| {
            (standby.since, standby.copy, standby.previous) = (now, None, None);
        }));
    }
}

/// True if no user has chosen the data of the volume since the cluster was restored.
pub(crate) fn waits(view: &View, volume: &Volume) -> bool {
    let Some(standby) = volume.standby.as_deref() else { return false };
    !standby.since.is_zero()
        && view.cluster().is_some_and(|cluster| cluster.restored_at == standby.since)
        && volume.newest().is_some()
}

/// Returns the time of the cluster's restore, if the volume was created after it: nodes may have its data from before.
pub(super) fn before_creation(view: &View, volume: &Volume) -> Option<Timestamp> {
    let restored_at = view.cluster()?.restored_at;
    (!restored_at.is_zero() && restored_at <= volume.meta.created_at).then_some(restored_at)
}

/// Returns the reason why the tasks of a volume wait, and the command that lets them start.
pub(crate) fn advice(view: &View, volume: &Volume) -> Option<String> {
    let node = newest_node(volume).filter(|_| waits(view, volume))?;
    let (name, node) = (name_of(volume), view.node_name(&node));
    Some(format!(
        "volume {name} was on {node} at the backup of the cluster, and may have failed over since: `swarmctl volume \
         history {name}` lists the copies, choose the newest with `swarmctl volume use --node NODE {name}`"
    ))
}
