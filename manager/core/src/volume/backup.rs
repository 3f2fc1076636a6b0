//! Backups of volumes in the store: their place, policies, results, and the stops of tasks that they need.
//!
//! Reads:   the cluster, volumes, the tasks and nodes that use them.
//! Writes:  `Cluster.backup_target`; Volume: `spec.backup`, `backups`, `moving`, the restored copy, new volumes.
//! Never:   decides when a volume is saved: see `volume_schedule`.
//! Start:   [`set_target`], [`set_policy`], [`hold`], [`begin_restore`].
//!
//! Files in reading order: `target.rs`, `timetable.rs`, `schedule.rs`, `obstacle.rs`. In other crates: `types/src/volume/backup.rs`,
//! `manager/server/src/volume/backup.rs`.

pub mod obstacle;
pub mod schedule;
mod target;
pub mod timetable;

use std::sync::Arc;

use swarm_types::id::{NodeId, VolumeId};
use swarm_types::meta::Annotations;
use swarm_types::node::NodeState;
use swarm_types::task::Task;
use swarm_types::time::Timestamp;
use swarm_types::valid;
use swarm_types::volume::backup::{BackupPolicy, PolicyChange, VolumeBackups};
use swarm_types::volume::{LOCAL, MoveStep, Purpose, Volume, VolumeCopy, VolumeMove, VolumeSpec};

use crate::control::Denied;
use crate::store::{Draft, View};
use crate::volume::control::{id_of, on_nodes, users};
use crate::volume::moving::{choose, free_node, services_allow};
use crate::volume::standby::failover::has_failed_over;
pub use target::{ensure_password, set_target};

/// Most copies of a volume that are recorded.
const MOST_COPIES: usize = 2000;

/// Returns a volume whose data is on a node and belongs to the cluster.
fn own(draft: &Draft, id: &VolumeId) -> Result<Volume, Denied> {
    let volume = on_nodes(draft, id)?;
    if volume.spec.options.is_empty() {
        return Ok(volume);
    }
    let name = &volume.spec.annotations.name;
    Err(Denied::Precondition(format!(
        "volume {name} is mounted with options: only data stored locally on a node can be backed up"
    )))
}

/// Sets how a volume is saved.
///
/// # Errors
/// Fails if there is no such volume, its data is not on nodes.
pub fn set_policy(draft: &mut Draft, id: &VolumeId, policy: BackupPolicy) -> Result<(), Denied> {
    let volume = draft.volume(id).cloned().ok_or_else(|| Denied::not_found("volume", id))?;
    if volume.spec.backup.as_ref() == Some(&policy) {
        return Ok(());
    }
    if policy.schedule.is_some() && !volume.spec.options.is_empty() {
        own(draft, id)?;
    }
    let mut volume = Arc::unwrap_or_clone(volume);
    if volume.spec.backup.as_ref().and_then(|before| before.schedule.as_ref()) != policy.schedule.as_ref() {
        volume.backups.since = draft.now();
    }
    volume.spec.backup = Some(policy);
    draft.put_volume(volume);
    Ok(())
}

/// Changes how a volume is saved, and returns its new policy.
///
/// # Errors
/// As [`set_policy`].
pub fn change_policy(
    draft: &mut Draft,
    id: &VolumeId,
    change: &PolicyChange,
) -> Result<BackupPolicy, Denied> {
    let policy = draft
        .volume(id)
        .and_then(|volume| volume.spec.backup.clone())
        .unwrap_or_else(BackupPolicy::undecided);
    let policy = change.of(policy);
    set_policy(draft, id, policy.clone())?;
    Ok(policy)
}

/// Returns the node with the newest data of a volume, from which it can be saved.
///
/// # Errors
/// Fails if it is on shared storage or being moved, has no data, or its node is not ready.
pub fn source(draft: &Draft, id: &VolumeId) -> Result<NodeId, Denied> {
    let volume = own(draft, id)?;
    let name = &volume.spec.annotations.name;
    let Some((node, _)) = volume.newest() else {
        return Err(Denied::Precondition(match volume.nodes.len() {
            0 => format!("volume {name} has no data yet: no task has run with it"),
            _ => format!(
                "volume {name} has no newest copy: each node has one of its own, as for a global service"
            ),
        }));
    };
    match draft.node(&node).map(|node| node.status.state) {
        Some(NodeState::Ready) => Ok(node),
        _ => Err(Denied::Precondition(format!(
            "the data of volume {name} is on node {}, which is not ready",
            draft.node_name(&node)
        ))),
    }
}

/// Result of a backup: the volume, and the id of its snapshot.
pub type Saved = (VolumeId, String);

/// Returns the time to record for a backup that ran from `began` until `now`: its time in the repository, which `backup ls` and
/// `volume restore` show, unless the node's clock is wrong and would shift the schedule.
pub fn recorded_time(taken_at: Timestamp, began: Timestamp, now: Timestamp) -> Timestamp {
    if (began..=now).contains(&taken_at) { taken_at } else { began }
}

/// Records copies that a node has found in the repository, with their [time](recorded_time).
pub fn saved(draft: &mut Draft, copies: &[Saved], at: Timestamp) {
    for (id, snapshot) in copies {
        let Some(volume) = draft.volume(id).cloned() else { continue };
        let mut volume = Arc::unwrap_or_clone(volume);
        let backups = &mut volume.backups;
        (backups.newest, backups.error) = (at, String::new());
        if backups.copies.len() < MOST_COPIES {
            backups.copies.insert(snapshot.clone(), Timestamp::ZERO);
        }
        draft.put_volume(volume);
    }
}

/// Name of a volume, the id of the snapshot of its copy, and its time.
pub type OwnCopy = (String, String, Timestamp);

fn is_unknown(view: &View, (name, snapshot, taken_at): &OwnCopy) -> bool {
    let Some(VolumeBackups { since, copies, .. }) = view.volume_by_name(name).map(|volume| &volume.backups)
    else {
        return false;
    };
    let restored_at = view.cluster().map(|cluster| cluster.restored_at).unwrap_or_default();
    // Later copies are known, but for damaged ones, and those of a backup that has not ended.
    *taken_at < restored_at.max(*since) && copies.len() < MOST_COPIES && !copies.contains_key(snapshot)
}

/// True if this cluster has made copies that it does not know: the place was another one meanwhile, or the cluster was restored
/// from an earlier backup.
pub fn has_unknown(view: &View, copies: &[OwnCopy]) -> bool {
    copies.iter().any(|copy| is_unknown(view, copy))
}

/// Records copies that this cluster has made, so that they are tested and given up like others.
pub fn know(draft: &mut Draft, copies: &[OwnCopy]) {
    for copy in copies {
        if is_unknown(draft, copy)
            && let Some(volume) = draft.volume_by_name(&copy.0).cloned()
        {
            let mut volume = Arc::unwrap_or_clone(volume);
            volume.backups.copies.insert(copy.1.clone(), Timestamp::ZERO);
            volume.backups.newest = volume.backups.newest.max(copy.2);
            draft.put_volume(volume);
        }
    }
}

/// Records why volumes could not be saved.
pub fn failed(draft: &mut Draft, volumes: &[VolumeId], why: &str) {
    for id in volumes {
        let Some(volume) = draft.volume(id).filter(|volume| volume.backups.error != why).cloned() else {
            continue;
        };
        let mut volume = Arc::unwrap_or_clone(volume);
        why.clone_into(&mut volume.backups.error);
        draft.put_volume(volume);
    }
}

/// Records that a copy was read back, or that this has shown damage. A damaged copy counts no more, so that the volume is
/// saved again.
pub fn tested(draft: &mut Draft, (id, snapshot): &Saved, damage: Option<&str>) {
    let Some(volume) = draft.volume(id).cloned() else { return };
    let mut volume = Arc::unwrap_or_clone(volume);
    let now = draft.now();
    let Some(at) = volume.backups.copies.get_mut(snapshot) else { return };
    *at = now;
    if let Some(why) = damage {
        volume.backups.copies.remove(snapshot);
        (volume.backups.newest, volume.backups.error) = (Timestamp::ZERO, why.to_owned());
    }
    draft.put_volume(volume);
}

/// Forgets copies that were removed from the repository. Without any, the volume is saved at once.
pub fn forget(draft: &mut Draft, id: &VolumeId, snapshots: &[String]) {
    let Some(volume) = draft.volume(id).cloned() else { return };
    let mut volume = Arc::unwrap_or_clone(volume);
    volume.backups.copies.retain(|snapshot, _| !snapshots.contains(snapshot));
    if volume.backups.copies.is_empty() {
        volume.backups.newest = Timestamp::ZERO;
    }
    draft.put_volume(volume);
}

/// Stops the tasks that use volumes until [`release`].
///
/// # Errors
/// Fails if a volume is gone or being moved, or its data is on another node meanwhile.
pub fn hold(
    draft: &mut Draft,
    ids: &[VolumeId],
    node: NodeId,
) -> Result<Vec<(VolumeId, VolumeMove)>, Denied> {
    let mut held = Vec::new();
    for id in ids {
        if source(draft, id)? != node {
            return Err(Denied::Precondition("the data has moved to another node in the meantime".into()));
        }
        let mut volume = own(draft, id)?;
        let moving = stopped(draft, node, node, Purpose::Save);
        volume.moving = Some(moving);
        draft.put_volume(volume);
        held.push((*id, moving));
    }
    Ok(held)
}

fn stopped(draft: &Draft, from: NodeId, to: NodeId, purpose: Purpose) -> VolumeMove {
    let now = draft.now();
    VolumeMove { from, to, began_at: now, step: MoveStep::Stopped, step_at: now, purpose }
}

/// Lets the tasks start again that [`hold`] or [`begin_restore`] has stopped.
pub fn release(draft: &mut Draft, held: &[(VolumeId, VolumeMove)]) {
    for (id, moving) in held {
        if let Some(volume) = draft.volume(id).filter(|volume| volume.moving == Some(*moving)).cloned() {
            draft.put_volume(Volume { moving: None, ..Arc::unwrap_or_clone(volume) });
        }
    }
}

/// Returns the tasks that still use a volume. Those on nodes that are down, or from before a failover, do not
/// count: their data is given up.
pub fn running_users(view: &View, name: &str) -> Vec<Arc<Task>> {
    let is_down =
        |task: &Arc<Task>| view.node(&task.node).is_none_or(|node| node.status.state == NodeState::Down);
    users(view, name).into_iter().filter(|task| !is_down(task) && !has_failed_over(view, task)).collect()
}

/// A volume that a backup is restored into.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restore {
    /// Id of the volume.
    pub id: VolumeId,
    /// The stop of its tasks.
    pub moving: VolumeMove,
    /// True if the volume was defined for this.
    pub is_new: bool,
    /// Generation of the volume.
    pub generation: u64,
}

/// Stops the tasks that use a volume, or defines it, so that a backup can be restored into it. `node`: the node that gets the
/// data; none: the one that has the volume, or any if that is down.
///
/// # Errors
/// Fails if `must_be_new` and there is such a volume, its data is not on nodes, it is being moved, no node is ready, a service
/// that uses it may not run on `node`, or tasks on several nodes use it.
pub fn begin_restore(
    draft: &mut Draft,
    name: &str,
    node: Option<NodeId>,
    must_be_new: bool,
) -> Result<Restore, Denied> {
    valid::volume_name(name)?;
    let known = draft.volume_by_name(name).map(|volume| volume.id);
    let mut volume = match known {
        Some(_) if must_be_new => {
            return Err(Denied::AlreadyExists { kind: "volume", name: name.to_owned() });
        }
        Some(id) => {
            crate::volume::stack_data::failed::release(draft, &id);
            own(draft, &id)?
        }
        None => Volume {
            id: id_of(name),
            spec: VolumeSpec {
                annotations: Annotations { name: name.to_owned(), ..Annotations::default() },
                driver: LOCAL.into(),
                ..VolumeSpec::default()
            },
            generation: draft.version() + 1,
            ..Volume::default()
        },
    };
    let newest = volume.newest().map(|(node, _)| node);
    let to = place(draft, name, node)?;
    let from = newest.unwrap_or(to);
    let is_elsewhere = |task: &&Arc<Task>| task.node != from && task.node != to;
    if let Some(task) = running_users(draft, name).iter().find(is_elsewhere) {
        return Err(Denied::Precondition(format!(
            "volume {name} has a copy of its own on node {}, which task {} uses: stop it first, e.g. with `service scale`",
            draft.node_name(&task.node),
            task.name()
        )));
    }
    let moving = stopped(draft, from, to, Purpose::Restore);
    volume.moving = Some(moving);
    volume.nodes.insert(to);
    let (id, generation) = (volume.id, volume.generation);
    draft.put_volume(volume);
    Ok(Restore { id, moving, is_new: known.is_none(), generation })
}

/// Returns the node on which a backup is restored. `wanted`: see [`begin_restore`].
///
/// # Errors
/// No node is ready, a service that uses the volume may not run there, or the node still has the data from before a failover.
pub fn place(view: &View, name: &str, wanted: Option<NodeId>) -> Result<NodeId, Denied> {
    let node = ready_node(view, name, wanted)?;
    let failover = view.volume_by_name(name).and_then(|volume| volume.failovers.get(&node));
    if failover.is_some_and(|failover| failover.kept_as.is_none()) {
        return Err(Denied::Precondition(format!(
            "restore volume {name}: node {} has not set aside its data from before the failover yet: try again in a moment",
            view.node_name(&node)
        )));
    }
    Ok(node)
}

fn ready_node(view: &View, name: &str, wanted: Option<NodeId>) -> Result<NodeId, Denied> {
    let newest = view.volume_by_name(name).and_then(|volume| volume.newest()).map(|(node, _)| node);
    let is_ready = |id: &NodeId| view.node(id).is_some_and(|node| node.status.state == NodeState::Ready);
    match wanted {
        Some(node) if is_ready(&node) => return services_allow(view, name, &node).map(|()| node),
        Some(node) => {
            let node = view.node_name(&node);
            return Err(Denied::Precondition(format!("restore volume {name}: node {node} is not ready")));
        }
        None => {}
    }
    let free = || free_node(view, name, &newest.unwrap_or_default());
    newest.filter(is_ready).or_else(free).ok_or_else(|| {
        Denied::Precondition(format!(
            "restore volume {name}: no node is ready on which all services that use it may run"
        ))
    })
}

/// Makes the restored data the newest copy, with which tasks start now.
///
/// # Errors
/// Fails if another leader has ended the restore, or the volume was removed.
pub fn restored(draft: &mut Draft, restore: &Restore) -> Result<(), Denied> {
    let volume = draft.volume(&restore.id).filter(|volume| volume.moving == Some(restore.moving)).cloned();
    let Some(volume) = volume else {
        return Err(Denied::Precondition("the restore was interrupted: start it again".into()));
    };
    let mut volume = Arc::unwrap_or_clone(volume);
    volume.moving = None;
    let used = VolumeCopy { ended_at: draft.now(), ..VolumeCopy::default() };
    crate::volume::moving::diverge(&mut volume, &restore.moving.to);
    choose(draft, &mut volume, restore.moving.to, used);
    crate::volume::standby::data_replaced(&mut volume, draft.now());
    draft.put_volume(volume);
    Ok(())
}

/// Gives up a restore. The data and its tasks are as before.
pub fn not_restored(draft: &mut Draft, restore: &Restore) {
    let is_open = draft.volume(&restore.id).is_some_and(|volume| volume.moving == Some(restore.moving));
    if restore.is_new && is_open {
        draft.delete_volume(&restore.id);
    } else {
        release(draft, &[(restore.id, restore.moving)]);
    }
}

/// Gives up a restore of several volumes, of which some may have their new data. The tasks stay stopped until a user decides.
pub fn interrupted(draft: &mut Draft, id: &VolumeId, moving: &VolumeMove, why: &str) {
    if let Some(volume) = draft.volume(id).filter(|volume| volume.moving == Some(*moving)).cloned() {
        let restore_error = format!("a restore of several volumes failed partway through: {why}");
        draft.put_volume(Volume { restore_error, ..Arc::unwrap_or_clone(volume) });
    }
}

#[cfg(test)]
mod tests;
