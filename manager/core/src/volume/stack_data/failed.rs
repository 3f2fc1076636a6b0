//! A failed rollback or restore of several volumes: their tasks stay stopped, as some may be restored and others not.
//!
//! Reads:   Volume: `moving`, `deploy_snapshot`, `restore_error`.
//! Writes:  the same, when a user has decided.
//! Never:   lets tasks start by itself.
//! Start:   [`advice`], [`release`].

use std::sync::Arc;

use swarm_types::id::{SnapshotId, VolumeId};
use swarm_types::volume::Volume;
use swarm_types::volume::snapshot::DeploySnapshot;

use crate::store::{Draft, View};
use crate::volume::survey::awaits_choice;

/// Returns the snapshot of the failed rollback that keeps the tasks of a volume stopped.
pub fn snapshot(volume: &Volume) -> Option<&DeploySnapshot> {
    volume.deploy_snapshot.as_deref().filter(|one| one.restoring.is_some() && !one.error.is_empty())
}

/// True if a failed rollback or restore keeps the tasks of a volume stopped.
pub fn keeps_stopped(volume: &Volume) -> bool {
    snapshot(volume).is_some() || !volume.restore_error.is_empty()
}

/// Returns the id that the failed rollback of a stack has given to the replaced data. The next attempt uses it again: a
/// volume that is restored already has that data under this id.
pub fn replaced(view: &View, stack: &str) -> Option<SnapshotId> {
    view.volumes().find_map(|volume| snapshot(volume).filter(|one| one.stack == stack)?.restoring)
}

/// Returns the reason why the tasks of a volume stay stopped, and the commands that let them start.
pub fn advice(view: &View, volume: &Volume) -> Option<String> {
    if awaits_choice(volume) {
        let (name, why) = (&volume.spec.annotations.name, &volume.restore_error);
        return Some(format!(
            "the tasks of volume {name} stay stopped, because {why}: `swarmctl volume history {name}` lists the copies, \
             choose one with `swarmctl volume use --node NODE {name}`"
        ));
    }
    let (error, command) = match snapshot(volume) {
        Some(one) => (&one.error, format!("stack rollback --data {}", one.stack)),
        None if keeps_stopped(volume) => (&volume.restore_error, "volume restore".to_owned()),
        None => return None,
    };
    // Not the node of the snapshot, which has only an older copy if the volume has moved since.
    let node = volume.moving.map(|moving| moving.from).or_else(|| snapshot(volume).map(|one| one.node))?;
    let (name, node) = (&volume.spec.annotations.name, view.node_name(&node));
    Some(format!(
        "the tasks of volume {name} stay stopped, because {error}. Repeat `swarmctl {command}`, or accept \
         the current data with `swarmctl volume use --node {node} {name}`"
    ))
}

/// Lets the tasks of a volume start. Returns false if no failed rollback or restore has stopped them.
pub fn release(draft: &mut Draft, id: &VolumeId) -> bool {
    let Some(volume) = draft.volume(id).filter(|volume| keeps_stopped(volume)).cloned() else {
        return false;
    };
    let mut volume = Arc::unwrap_or_clone(volume);
    volume.moving = None;
    volume.restore_error.clear();
    if let Some(one) = &mut volume.deploy_snapshot {
        one.restoring = None;
    }
    draft.put_volume(volume);
    true
}

/// Returns the volumes of a stack to their state before its failed rollback, so that this can begin again.
pub(super) fn reset(draft: &mut Draft, stack: &str) {
    let volumes: Vec<Arc<Volume>> = draft.volumes().cloned().collect();
    for volume in volumes {
        let Some(one) = snapshot(&volume).filter(|one| one.stack == stack) else { continue };
        let one = Box::new(DeploySnapshot { error: String::new(), restoring: None, ..one.clone() });
        draft.put_volume(Volume { moving: None, deploy_snapshot: Some(one), ..Volume::clone(&volume) });
    }
}
