//! Moves of volumes: the steps by which the data of a volume gets to another node.
//!
//! Reads:   volumes, the services and tasks that use them, nodes.
//! Writes:  Volume: `moving`, the copies of both nodes; updates that have waited for the move.
//! Never:   copies data: the leader does that between two steps.
//! Start:   [`begin`], [`next`].
//!
//! ```text
//! Copying ──▶ Stopped ──▶ Starting ──▶ (ended, the data is there)
//!    ▲           │            │
//!    └ new leader┘            └──▶ Returning ──▶ (ended, the data is where it was)
//! ```
//!
//! The copy on the old node is the newest until all data has arrived. It stays unchanged afterwards, as an older copy, and
//! is the newest again if no task could start with the new one. As soon as a task has run there it may have written
//! data, so there is no way back from then on.

mod start;

use std::sync::Arc;
use std::time::Duration;

use swarm_types::id::{NodeId, SnapshotId, VolumeId};
use swarm_types::node::{Availability, Node, NodeState};
use swarm_types::time::Timestamp;
use swarm_types::volume::{MoveStep, Purpose, Volume, VolumeCopy, VolumeMove};

use crate::control::Denied;
use crate::store::{Draft, View};
use crate::volume::control::{on_nodes, services_with, users};
use crate::volume::left::drop_lost;
use crate::volume::pinned;

/// Time for a task to run with the moved data, including the time until it is healthy.
const STARTS_WITHIN: Duration = Duration::from_secs(300);
/// A pass that takes less than this leaves so few changes that the tasks can be stopped.
const SHORT_PASS: Duration = Duration::from_millis(1500);
/// Most passes while tasks use the volume: they may write faster than the data can be copied.
const MAX_PASSES: usize = 6;

/// Next action for a move.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Copy the data, as far as the step allows.
    Copy,
    /// Wait for a change of the store, at most until this time if there is one.
    Wait(Option<Timestamp>),
    /// End the move, for this reason. Tasks continue on the old node.
    GiveUp(String),
    /// Let the tasks return to the old node ([`go_back`]), for this reason.
    GoBack(String),
    /// End the move ([`end`]).
    End,
}

/// Begins to move a volume's data to `to`. Tasks continue to use it. A volume that needs reflinks may stay on its node, to get
/// into the pool there.
///
/// # Errors
/// Fails if there is no such volume, it is on shared storage or being moved, it has no data or already has it on `to`,
/// a node is not ready, or a service that uses the volume may not run on `to`. Fails too if `to` is too old for the
/// volume, or still has the data from before a failover.
pub fn begin(draft: &mut Draft, id: &VolumeId, to: NodeId) -> Result<VolumeMove, Denied> {
    let mut volume = on_nodes(draft, id)?;
    let name = &volume.spec.annotations.name;
    let Some((from, _)) = volume.newest() else {
        return Err(Denied::Precondition(format!(
            "volume {name} has no data to move: no task has run with it since it was created"
        )));
    };
    // The move could overwrite newer data.
    if let Some(advice) = crate::volume::standby::restored::advice(draft, &volume) {
        return Err(Denied::Precondition(advice));
    }
    if from == to && !needs_reflinks(draft, &volume) {
        return Err(Denied::Precondition(format!(
            "volume {name} is already on node {}",
            draft.node_name(&to)
        )));
    }
    for node in [from, to] {
        let state = draft.node(&node).map(|node| node.status.state);
        if state != Some(NodeState::Ready) {
            let (node, state) = (draft.node_name(&node), state.map_or("gone", NodeState::as_str));
            return Err(Denied::Precondition(format!(
                "volume {name} can only move between ready nodes, and {node} is {state}: wait until it is \
                 ready"
            )));
        }
    }
    node_accepts(draft, &volume, &to)?;
    services_allow(draft, name, &to)?;
    let (now, step) = (draft.now(), MoveStep::Copying);
    let moving = VolumeMove { from, to, began_at: now, step, step_at: now, purpose: Purpose::Move };
    volume.moving = Some(moving);
    volume.nodes.insert(to);
    draft.put_volume(volume);
    Ok(moving)
}

/// True if a move puts the volume on a file system with reflinks.
pub fn needs_reflinks(view: &View, volume: &Volume) -> bool {
    volume.spec.needs_reflinks(view.cluster().is_some_and(|cluster| cluster.spec.volume_pool == Some(true)))
}

/// Returns the snapshot that both nodes of a move have: the standby copy, if the data goes to its node.
pub fn base(volume: &Volume, moving: &VolumeMove) -> Option<SnapshotId> {
    let standby = volume.standby.as_ref().filter(|standby| standby.node == moving.to)?;
    standby.copy.map(|copy| copy.snapshot)
}

/// True if the destination may have data that the moved data does not contain: from before the volume was started empty or
/// continued with other data, or from before a restore of the cluster.
pub fn replaces_other_data(view: &View, volume: &Volume, to: &NodeId) -> bool {
    volume.copies.get(to).is_some_and(|copy| copy.started_at <= volume.emptied_at)
        || (volume.newest().is_some_and(|(from, _)| from != *to) && may_be_unrecorded(view, volume, to))
}

/// Records that the volume is about to continue on `node` with data that lacks the writes of its newest copy, so that no move
/// overwrites that copy.
pub(crate) fn diverge(volume: &mut Volume, node: &NodeId) {
    let left = volume.newest().filter(|(newest, _)| newest != node).map(|(_, copy)| copy.started_at);
    volume.emptied_at = left.unwrap_or(volume.emptied_at);
}

/// True if a node may have written to the volume after the backup from which the cluster was restored, so that no record shows it.
pub fn may_be_unrecorded(view: &View, volume: &Volume, node: &NodeId) -> bool {
    let restored_at = view.cluster().map(|cluster| cluster.restored_at).unwrap_or_default();
    !restored_at.is_zero() && volume.copies.get(node).is_none_or(|copy| copy.started_at < restored_at)
}

/// Fails if the node has data that a move would destroy.
fn node_accepts(view: &View, volume: &Volume, to: &NodeId) -> Result<(), Denied> {
    let (name, node) = (&volume.spec.annotations.name, view.node_name(to));
    if volume.failovers.get(to).is_some_and(|failover| failover.kept_as.is_none()) {
        return Err(Denied::Precondition(format!(
            "node {node} has data of volume {name} from before a failover, which has not been set aside \
             yet: try again in a few seconds"
        )));
    }
    Ok(())
}

/// Fails if a service that uses a volume may not run on the node.
pub(crate) fn services_allow(view: &View, name: &str, to: &NodeId) -> Result<(), Denied> {
    let Some(service) = excluded(view, name, to) else { return Ok(()) };
    let (steps, to) = (pinned::steps(view, &service, to), view.node_name(to));
    Err(Denied::Precondition(format!(
        "service {service} uses volume {name}, and its constraints exclude node {to}: {steps}"
    )))
}

/// Returns the name of a service that follows the data of a volume but may not run on the node.
pub(crate) fn excluded(view: &View, name: &str, node: &NodeId) -> Option<String> {
    let node = view.node(node)?;
    let mut services = view.services().filter(|service| {
        let mode = &service.spec.mode;
        // The tasks of a job have usually ended, and a global service has a copy on each node.
        !mode.is_job() && !mode.is_per_node() && service.spec.uses_volume(&service.id, name)
    });
    let service = services.find(|service| !service.spec.task.placement.allows(node, 0))?;
    Some(service.spec.annotations.name.clone())
}

/// Returns a node to which a volume could be moved: its standby node, which needs only the last changes, or the
/// one with the fewest tasks.
pub(crate) fn destination(view: &View, name: &str, from: &NodeId) -> Option<NodeId> {
    let standby = view.volume_by_name(name).and_then(|volume| view.node(&volume.standby.as_ref()?.node));
    let standby = standby.filter(|node| node.takes_tasks() && excluded(view, name, &node.id).is_none());
    standby.map(|node| node.id).or_else(|| free_node(view, name, from))
}

/// Returns the node with the fewest tasks on which a volume could be, except `from`.
pub(crate) fn free_node(view: &View, name: &str, from: &NodeId) -> Option<NodeId> {
    let is_free = |node: &&Arc<Node>| {
        node.id != *from
            && node.status.state == NodeState::Ready
            && node.spec.availability == Availability::Active
            && excluded(view, name, &node.id).is_none()
    };
    let node = view.nodes().filter(is_free);
    node.min_by_key(|node| (view.tasks_on_node(&node.id).count(), node.id)).map(|node| node.id)
}

/// True if the data is to be copied once more before the tasks are stopped. `passes`: duration of each pass so far.
pub fn copies_again(passes: &[Duration]) -> bool {
    let Some(last) = passes.last() else { return true };
    let is_shorter = passes.len() < 2 || passes[passes.len() - 2].saturating_mul(4) > last.saturating_mul(5);
    *last > SHORT_PASS && is_shorter && passes.len() < MAX_PASSES
}

/// Returns the move of a volume if it is still the one that began with `moving`, and at the same step.
fn current(draft: &Draft, id: &VolumeId, moving: &VolumeMove) -> Result<Volume, Denied> {
    let volume = draft.volume(id).filter(|volume| volume.moving == Some(*moving));
    volume.map(|volume| Volume::clone(volume)).ok_or_else(|| {
        Denied::Precondition(
            "the move was aborted: `swarmctl volume inspect --pretty` shows where the data is".into(),
        )
    })
}

fn step(draft: &mut Draft, mut volume: Volume, moving: &VolumeMove, step: MoveStep) -> VolumeMove {
    let moving = VolumeMove { step, step_at: draft.now(), ..*moving };
    volume.moving = Some(moving);
    draft.put_volume(volume);
    moving
}

/// Stops the tasks that use the volume on both nodes, so that the rest of the data can be copied.
///
/// # Errors
/// Fails if the move has ended, or tasks have run with another copy since it began.
pub fn stop(draft: &mut Draft, id: &VolumeId, moving: &VolumeMove) -> Result<VolumeMove, Denied> {
    let volume = current(draft, id, moving)?;
    match volume.newest() {
        Some((node, _)) if node == moving.from => Ok(step(draft, volume, moving, MoveStep::Stopped)),
        _ => Err(Denied::Precondition("its tasks ran with another node's data in the meantime".into())),
    }
}

/// Makes the copy on the new node the newest one, with which tasks start.
///
/// # Errors
/// Fails if the move has ended.
pub fn arrive(draft: &mut Draft, id: &VolumeId, moving: &VolumeMove) -> Result<VolumeMove, Denied> {
    let mut volume = current(draft, id, moving)?;
    let used = volume.copies.get(&moving.from).copied().unwrap_or_default();
    choose(draft, &mut volume, moving.to, VolumeCopy { ended_at: used.used_at(), ..used });
    Ok(step(draft, volume, moving, MoveStep::Starting))
}

/// Makes the copy on the old node the newest one again. The tasks stop on the new node and return.
///
/// # Errors
/// Fails if the move has ended.
pub fn go_back(draft: &mut Draft, id: &VolumeId, moving: &VolumeMove) -> Result<VolumeMove, Denied> {
    let mut volume = current(draft, id, moving)?;
    let used = volume.copies.get(&moving.from).copied().unwrap_or_default();
    choose(draft, &mut volume, moving.from, used);
    Ok(step(draft, volume, moving, MoveStep::Returning))
}

/// Makes the copy of a node newer than all others.
pub(crate) fn choose(draft: &Draft, volume: &mut Volume, node: NodeId, copy: VolumeCopy) {
    let newest = volume.copies.values().map(|copy| copy.started_at).max().unwrap_or_default();
    let started_at = draft.now().max(Timestamp(newest.0 + 1));
    volume.copies.insert(node, VolumeCopy { started_at, ..copy });
    drop_lost(draft, volume);
}

/// Ends a move. Tasks continue with the newest copy.
pub fn end(draft: &mut Draft, id: &VolumeId, moving: &VolumeMove) {
    if let Ok(volume) = current(draft, id, moving) {
        let name = volume.spec.annotations.name.clone();
        draft.put_volume(Volume { moving: None, ..volume });
        if moving.step == MoveStep::Starting {
            pinned::resume_updates(draft, &name, &moving.from);
        }
    }
}

/// Returns the moves that a new leader continues: those that began `before` it led. Where the tasks are stopped they start
/// again, as the data has to be copied anew.
pub fn resume(draft: &mut Draft, before: Timestamp) -> Vec<(VolumeId, VolumeMove)> {
    let is_open = |volume: &&Arc<Volume>| volume.moving.is_some_and(|moving| moving.began_at <= before);
    let open: Vec<Arc<Volume>> = draft.volumes().filter(is_open).cloned().collect();
    let mut resumed = Vec::new();
    for volume in &open {
        let Some(moving) = volume.moving.filter(|_| volume.restore_error.is_empty()) else { continue };
        // A rollback of the stack has stopped the tasks, and continues by itself.
        if volume.deploy_snapshot.as_ref().is_some_and(|snapshot| snapshot.restoring.is_some()) {
            continue;
        }
        // Some volumes of one restore may have their new data, and services must not start with a mix.
        let is_with_it = |other: &&Arc<Volume>| {
            other.moving.is_some_and(|its| (its.purpose, its.began_at) == (Purpose::Restore, moving.began_at))
                && !services_with(draft, &other.spec.annotations.name).is_empty()
        };
        if is_with_it(&volume) && open.iter().filter(is_with_it).count() > 1 {
            crate::volume::backup::interrupted(draft, &volume.id, &moving, "the leader has changed");
            continue;
        }
        if moving.purpose != Purpose::Move {
            // The tasks wait for a call that has ended with the former leader. Their data is whole: a backup replaces it in
            // one step.
            let name = &volume.spec.annotations.name;
            if moving.purpose == Purpose::Restore
                && volume.meta.created_at == moving.began_at
                && users(draft, name).is_empty()
            {
                // It was defined for the restore.
                draft.delete_volume(&volume.id);
                continue;
            }
            draft.put_volume(Volume { moving: None, ..Volume::clone(volume) });
            continue;
        }
        let id = volume.id;
        let moving = match moving.step {
            MoveStep::Stopped => step(draft, Volume::clone(volume), &moving, MoveStep::Copying),
            MoveStep::Copying | MoveStep::Starting | MoveStep::Returning => moving,
        };
        resumed.push((id, moving));
    }
    resumed
}

/// Returns the next action for a move.
pub fn next(view: &View, volume: &Volume, moving: &VolumeMove, now: Timestamp) -> Action {
    let name = &volume.spec.annotations.name;
    let is_down = |id: &NodeId| view.node(id).is_none_or(|node| node.status.state == NodeState::Down);
    let has_users = || users(view, name).iter().any(|task| moving.stops_on(&task.node));
    match moving.step {
        MoveStep::Copying | MoveStep::Stopped if is_down(&moving.from) || is_down(&moving.to) => {
            let node = if is_down(&moving.from) { moving.from } else { moving.to };
            Action::GiveUp(format!("node {} is down", view.node_name(&node)))
        }
        MoveStep::Stopped if has_users() => Action::Wait(None),
        MoveStep::Copying | MoveStep::Stopped => Action::Copy,
        MoveStep::Starting => start::started(view, name, moving, now),
        MoveStep::Returning => {
            let until = moving.step_at.plus(STARTS_WITHIN);
            if is_down(&moving.to) || !has_users() || now >= until {
                Action::End
            } else {
                Action::Wait(Some(until))
            }
        }
    }
}

#[cfg(test)]
mod tests;
