//! Standby copies: the settings of a volume, the copies that are due, and the extension of leases.
//!
//! Reads:   volumes, the services and tasks that use them, nodes.
//! Writes:  Volume: `spec.snapshots`, `spec.standby`, the copy and the extension in `standby`.
//! Never:   copies data; changes the holder of the leases: see [`crate::volume::standby::control_loop`] and [`crate::volume::standby::lease`].
//! Start:   [`update`], [`due`], [`copied`].
//!
//! Files in reading order: `setting.rs`, `group.rs`, `control_loop.rs`, `lease.rs`, `absence.rs`, `failover.rs`,
//! `switchover.rs`, `failback.rs`, `fit.rs`, `obstacle.rs`, `previous.rs`, `removal.rs`, `restored.rs`,
//! `unfit_service.rs`, `unrecorded.rs`. In other crates: `types/src/volume/standby.rs`,
//! `manager/server/src/volume/standby.rs`.
//!
//! The states of a volume with a standby copy:
//!
//! ```text
//!   off
//!    │ the user turns it on
//!    ▼
//! no copy
//!    │ the standby node has a complete snapshot
//!    ▼
//! copied ─────── switchover: drain or shutdown, final copy ──────┐
//!  │   ▲                                                         ▼
//!  │   │ the holder returns                        the standby node is the holder
//!  ▼   │                                             ▲           │ failback: the tasks are rejected there
//! holder absent ── failover: its leases have ended ──┘           ▼
//!                                                  the former node is the holder again
//! ```

pub mod absence;
pub mod control_loop;
pub(crate) mod failback;
pub mod failover;
mod fit;
pub(crate) mod group;
pub mod lease;
pub(crate) mod obstacle;
pub mod previous;
pub mod removal;
pub mod restored;
mod setting;
pub mod switchover;
mod unfit_service;
pub mod unrecorded;

pub use setting::{Settings, update};
pub(crate) use unfit_service::check_service;

use std::sync::Arc;
use std::time::Duration;

use swarm_types::id::{NodeId, SnapshotId, VolumeId};
use swarm_types::meta::Labels;
use swarm_types::node::NodeState;
use swarm_types::task::Task;
use swarm_types::task::volume::{Owner, volumes};
use swarm_types::time::Timestamp;
use swarm_types::volume::standby::{FAILOVER_AFTER, Standby, StandbyCopy, failover_after};
use swarm_types::volume::{MoveStep, Volume};

use crate::control::Denied;
use crate::store::{Draft, View};
use crate::volume::control::users;

/// Volumes that get one snapshot, which is copied to their standby node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyJob {
    /// Names of the volumes, sorted; not empty.
    pub volumes: Vec<String>,
    /// Node that has their data.
    pub from: NodeId,
    /// Standby node.
    pub to: NodeId,
    /// Snapshot that the standby node has of all of them.
    pub base: Option<SnapshotId>,
    /// True if no task has one of them.
    pub is_unused: bool,
    /// True if the holder is leaving, and its tasks have ended. The driver clears it if a standalone container may write.
    pub is_final: bool,
}

/// Returns the copies that can be made now. Volumes without tasks are copied too: standalone containers can write to them.
pub fn due(view: &View) -> Vec<CopyJob> {
    group::all(view).iter().filter_map(|group| copy_job(view, group)).collect()
}

fn copy_job(view: &View, group: &group::Group) -> Option<CopyJob> {
    let (from, to, base) = (group.holder, group.node()?, group.copy());
    let volumes: Vec<String> = group.names().map(str::to_owned).collect();
    let is_unused = volumes.iter().all(|name| active_users(view, name, &from).is_empty());
    let is_final = is_unused && switchover::needs_final_copy(view, group);
    if !can_be_copied(view, group) || (is_final && base.is_some_and(|copy| copy.is_current)) {
        return None;
    }
    // A copy of only some volumes of a task would replace the last snapshot with which they can fail over together.
    if is_unused && !is_final && base.is_some() && group.separated(view).is_some() {
        return None;
    }
    Some(CopyJob { volumes, from, to, base: base.map(|copy| copy.snapshot), is_unused, is_final })
}

/// Returns the tasks for which a change of holder waits. A task on a lost node other than the holder does not count: it
/// cannot write to the holder's data, and its end is not reported until that node returns.
fn active_users(view: &View, name: &str, holder: &NodeId) -> Vec<Arc<Task>> {
    users(view, name).into_iter().filter(|task| task.node == *holder || is_ready(view, &task.node)).collect()
}

fn can_be_copied(view: &View, group: &group::Group) -> bool {
    is_ready(view, &group.holder)
        && group.node().is_some_and(|to| is_ready(view, &to))
        && !group.volumes.iter().any(|volume| is_stopped(volume) || restored::waits(view, volume))
        && group.states().all(|standby| standby.unleased.is_empty())
}

/// True if the tasks of a volume are stopped for a move, a backup or a restore, or are starting after a move.
fn is_stopped(volume: &Volume) -> bool {
    volume.moving.is_some_and(|moving| moving.step != MoveStep::Copying)
}

/// Records that a snapshot of all volumes of the job is on the disk of the standby node.
///
/// # Errors
/// Fails if a volume has another holder or standby node by now, or other data than at `taken_at`.
pub fn copied(
    draft: &mut Draft,
    job: &CopyJob,
    snapshot: SnapshotId,
    taken_at: Timestamp,
) -> Result<(), Denied> {
    let mut changed = Vec::new();
    for name in &job.volumes {
        let is_same = |volume: &Volume| {
            let is_ours = |standby: &Standby| {
                (standby.holder, standby.node) == (job.from, job.to)
                    && standby.since <= taken_at
                    && standby.unleased.is_empty()
            };
            newest_node(volume) == Some(job.from) && volume.standby.as_deref().is_some_and(is_ours)
        };
        let Some(volume) = draft.volume_by_name(name).filter(|volume| is_same(volume)) else {
            return Err(Denied::Precondition(format!(
                "the data or the standby node of volume {name} has changed during the copy"
            )));
        };
        let is_current = job.is_final && !is_used_since(draft, volume, &job.from, taken_at);
        let keeps_error = switchover::is_backing_off(draft, volume, draft.now());
        changed.push(edited(volume, |standby| {
            (standby.copy, standby.previous) = (Some(StandbyCopy { snapshot, taken_at, is_current }), None);
            if !keeps_error {
                standby.error.clone_from(&standby.obstacle);
            }
        }));
    }
    for volume in changed {
        draft.put_volume(volume);
    }
    Ok(())
}

/// True if a task may have written to the volume at this time or later.
fn is_used_since(view: &View, volume: &Volume, node: &NodeId, time: Timestamp) -> bool {
    let is_recent = |task: &Task| task.is_live() || task.status.applied_at > time;
    volume.copies.get(node).is_some_and(|copy| copy.used_at() > time)
        || view.tasks_on_node(node).any(|task| is_recent(task) && uses(task, name_of(volume)))
}

/// Records why a copy has failed.
pub fn copy_failed(draft: &mut Draft, job: &CopyJob, why: &str) {
    // An ordinary copy can fail because its tasks are stopping. Only the final copy decides on the switchover.
    if job.is_final || !job.volumes.iter().any(|name| switchover::has_begun(draft, name)) {
        set_error(draft, &job.volumes, job.to, why);
    }
}

/// Sets the error of those volumes whose standby node is still `node`.
fn set_error(draft: &mut Draft, names: &[String], node: NodeId, why: &str) {
    for name in names {
        let Some(volume) = draft.volume_by_name(name) else { continue };
        if volume.standby.as_ref().is_some_and(|standby| standby.node == node) {
            let volume = edited(volume, |standby| standby.error = why.to_owned());
            draft.put_volume(volume);
        }
    }
}

/// Forgets the standby copy of a volume that has other data from `now` on.
pub fn data_replaced(volume: &mut Volume, now: Timestamp) {
    if let Some(standby) = &mut volume.standby {
        standby.since = standby.since.max(now);
        (standby.copy, standby.previous) = (None, None);
    }
}

/// Makes `node` the holder. If it was the standby node, the two change roles: both have the snapshot of the last copy, which
/// [`previous::unverified`] checks.
pub(crate) fn change_holder(standby: &mut Standby, node: NodeId, now: Timestamp) {
    if standby.node == node {
        standby.node = standby.holder;
        let copy = standby.copy.filter(|_| !standby.holder.is_empty());
        standby.copy = copy.map(|copy| StandbyCopy { is_current: false, ..copy });
    }
    standby.previous = standby.previous.filter(|(previous, _)| *previous != node);
    (standby.holder, standby.since, standby.absence) = (node, standby.since.max(now), None);
}

/// Lets the leases for a volume last `duration` from now, for a planned restart.
pub fn extend(draft: &mut Draft, id: &VolumeId, duration: Duration) {
    let until = draft.now().plus(duration);
    let Some(volume) = draft.volume(id) else { return };
    // Without a holder there is no lease, and a bound of zero marks a volume that the control loop has not seen yet.
    if volume.standby.as_ref().is_some_and(|standby| !standby.holder.is_empty()) {
        let volume = edited(volume, |standby| {
            standby.extended_until = standby.extended_until.max(until);
            standby.longest = standby.longest.max(duration);
        });
        draft.put_volume(volume);
    }
}

/// Returns the volumes of a task that have a standby copy.
pub fn volumes_of<'a>(view: &'a View, task: &Task) -> Vec<&'a Arc<Volume>> {
    let known = volumes(&task.spec, Owner::of(task)).filter_map(|volume| view.volume_by_name(&volume.name));
    known.filter(|volume| volume.standby.is_some()).collect()
}

/// Returns the node that is to hold the leases: the one with the newest data, or with the first task of a new volume.
pub(crate) fn due_holder(view: &View, volume: &Volume) -> Option<NodeId> {
    newest_node(volume).or_else(|| {
        let holder = volume.standby.as_ref().map(|standby| standby.holder);
        let wanted = users(view, name_of(volume)).into_iter().filter(|task| task.is_wanted());
        wanted.map(|task| task.node).min_by_key(|node| (Some(*node) != holder, *node))
    })
}

/// Returns the failover time that the labels of a service set.
pub(crate) fn failover_time(labels: &Labels) -> Duration {
    failover_after(labels).unwrap_or(FAILOVER_AFTER)
}

/// Returns the greatest failover time of the services that use a volume.
pub(crate) fn longest_needed(view: &View, name: &str) -> Duration {
    let services = view.services().filter(|service| service.spec.uses_volume(&service.id, name));
    services.map(|service| failover_time(&service.spec.annotations.labels)).max().unwrap_or(FAILOVER_AFTER)
}

/// Returns a volume with a change of its standby state, if it has one.
pub(crate) fn edited(volume: &Volume, edit: impl FnOnce(&mut Standby)) -> Volume {
    let mut volume = volume.clone();
    if let Some(standby) = volume.standby.as_deref_mut() {
        edit(standby);
    }
    volume
}

pub(crate) fn is_ready(view: &View, node: &NodeId) -> bool {
    view.node(node).is_some_and(|node| node.status.state == NodeState::Ready)
}

pub(crate) fn name_of(volume: &Volume) -> &str {
    &volume.spec.annotations.name
}

fn newest_node(volume: &Volume) -> Option<NodeId> {
    volume.newest().map(|(node, _)| node)
}

fn uses(task: &Task, name: &str) -> bool {
    volumes(&task.spec, Owner::of(task)).any(|volume| volume.name == name)
}
