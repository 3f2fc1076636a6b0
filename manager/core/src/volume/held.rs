//! Held volumes: records the data that a machine brings into the cluster, from an earlier membership here or elsewhere.
//!
//! Reads:   the report of a new node, or of one in a restored cluster; volumes, their tasks, nodes.
//! Writes:  Volume: creation, `nodes`, `copies`, `generation`.
//! Never:   prefers reported data to other data that a task of this cluster has used; takes mount options from a node.
//! Start:   [`adopt`], [`record_after_restore`], and `record` for a new node.

use swarm_types::id::{NodeId, VolumeId};
use swarm_types::node::NodeDescription;
use swarm_types::time::Timestamp;
use swarm_types::volume::{HeldVolume, Volume, VolumeCopy, VolumeSpec};

use crate::backup::restore::VERSIONS_AHEAD;
use crate::control::Denied;
use crate::node::absence::has_left;
use crate::store::{Draft, View};
use crate::volume::control::{create, users};
use crate::volume::left::drop_lost;
use crate::volume::survey::restored_at;

/// Records the volumes of a node in the transaction that adds it, so that no task is placed without regard to them.
pub(crate) fn record(draft: &mut Draft, node: NodeId, volumes: &[HeldVolume]) {
    for held in volumes {
        if let Some(volume) = recorded(draft, node, held) {
            draft.put_volume(volume);
        }
    }
}

/// Records the volumes of a node that had no data yet when the restored backup was made. [`super::survey`] compares the others.
pub fn record_after_restore(draft: &mut Draft, node: NodeId, volumes: &[HeldVolume]) {
    let Some(at) = restored_at(draft, draft.now()).filter(|_| draft.node(&node).is_some()) else { return };
    let is_unknown = |held: &&HeldVolume| {
        draft.volume_by_name(&held.annotations.name).is_none_or(|known| {
            !known.nodes.contains(&node) && (known.meta.created_at >= at || known.newest().is_none())
        })
    };
    let unknown: Vec<HeldVolume> = volumes.iter().filter(is_unknown).cloned().collect();
    record(draft, node, &unknown);
}

/// Makes the data that a user has selected on a node that of the volume. `generation`: that of the data, if the node reports it.
///
/// After `--force-new-cluster`, the data may be older than the volume's definition. The node would take it for that of a removed
/// volume, and start an empty one.
///
/// # Errors
/// Fails if the data does belong to a removed volume.
pub fn adopt(draft: &mut Draft, id: &VolumeId, node: NodeId, generation: Option<u64>) -> Result<(), Denied> {
    let Some(mut volume) = draft.volume(id).map(|volume| Volume::clone(volume)) else { return Ok(()) };
    let name = &volume.spec.annotations.name;
    let found = match generation {
        // Nodes accept data without a generation, and data from before a restore of the cluster.
        Some(own) if own > 0 && (1..VERSIONS_AHEAD / 2).contains(&volume.generation.saturating_sub(own)) => {
            own
        }
        None if !volume.nodes.contains(&node) => 0,
        Some(_) | None => return Ok(()),
    };
    if draft.node(&node).is_some_and(|node| node.removed_volumes.contains_key(name)) {
        return Err(Denied::Precondition(format!(
            "the data on node {} belongs to a volume {name} that was removed, and is being deleted",
            draft.node_name(&node)
        )));
    }
    volume.generation = found;
    draft.put_volume(volume);
    Ok(())
}

/// Returns the volume with the data on record; none if the data is ignored.
fn recorded(draft: &mut Draft, node: NodeId, held: &HeldVolume) -> Option<Volume> {
    let (name, now) = (&held.annotations.name, draft.now());
    let was_removed = draft.nodes().any(|node| node.removed_volumes.contains_key(name));
    if draft.volume_by_name(name).is_none() && !held.has_options && !was_removed {
        create(draft, VolumeSpec { annotations: held.annotations.clone(), ..VolumeSpec::default() }).ok()?;
    }
    let mut volume = Volume::clone(draft.volume_by_name(name)?);
    if volume.spec.is_shared() || volume.spec.options.is_empty() == held.has_options {
        return None;
    }
    let written_at = held.written_at.min(Timestamp(now.0.saturating_sub(1))).max(Timestamp(1));
    let copy = VolumeCopy { task: held.task, started_at: written_at, ended_at: written_at };
    let is_idle = volume.moving.is_none() && volume.standby.is_none();
    match volume.newest().map(|(holder, newest)| (holder, *newest)) {
        Some((holder, newest)) if is_idle && is_returned(draft, &holder, &newest, held) => {
            let started_at = now.max(Timestamp(newest.started_at.0 + 1));
            volume.nodes.remove(&holder);
            volume.copies.remove(&holder);
            volume.copies.insert(node, VolumeCopy { task: newest.task, started_at, ..copy });
            drop_lost(draft, &mut volume);
        }
        _ if was_removed => return None,
        // The survey compares such data with that of the backup.
        _ if restored_at(draft, now).is_some_and(|at| volume.meta.created_at < at)
            && draft.task(&held.task).is_none()
            && volume.newest().is_some() =>
        {
            return None;
        }
        // Two machines have brought data. Neither copy is the newest, so tasks wait until a user chooses.
        Some((holder, newest))
            if is_idle && is_brought(draft, &holder, &newest) && users(draft, name).is_empty() =>
        {
            volume.copies.insert(node, copy);
            volume.copies.values_mut().for_each(|copy| copy.started_at = Timestamp::ZERO);
            volume.generation = 0;
        }
        Some((_, newest)) => {
            let started_at = written_at.min(Timestamp(newest.started_at.0 - 1));
            volume.copies.insert(node, VolumeCopy { started_at, ..copy });
        }
        None if is_idle && volume.nodes.is_empty() && volume.emptied_at.is_zero() => {
            volume.copies.insert(node, copy);
        }
        None if !volume.copies.is_empty() => {
            volume.copies.insert(node, VolumeCopy { started_at: Timestamp::ZERO, ..copy });
        }
        None => {}
    }
    volume.nodes.insert(node);
    Some(volume)
}

/// True if the data is the newest copy, back under another node ID. A holder that is merely down may still use its own: the
/// new node can be a clone.
fn is_returned(view: &View, holder: &NodeId, newest: &VolumeCopy, held: &HeldVolume) -> bool {
    // A node without a description has never completed its join.
    let is_gone =
        view.node(holder).is_none_or(|node| has_left(node) || node.description == NodeDescription::default());
    let ran_there = view.task(&held.task).is_some_and(|task| task.node == *holder);
    is_gone && !held.task.is_empty() && (held.task == newest.task || ran_there)
}

/// True if the cluster knows of the copy only from its node: no task has written to it since that joined, or since a restore.
fn is_brought(view: &View, holder: &NodeId, copy: &VolumeCopy) -> bool {
    let is_restored = view.cluster().is_some_and(|cluster| !cluster.restored_at.is_zero());
    let is_reported = is_restored && copy.started_at == copy.ended_at && view.task(&copy.task).is_none();
    is_reported || view.node(holder).is_some_and(|node| copy.started_at < node.meta.created_at)
}

#[cfg(test)]
mod tests;
