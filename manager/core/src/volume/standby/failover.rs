//! Failover: when the standby copy takes the place of a lost node's data, and what becomes of that data.
//!
//! Reads:   volumes, the services and tasks that use them, nodes.
//! Writes:  Volume: the newest copy, the holder of the leases, `failovers`.
//! Never:   looks at leases: [`Leases::fail_over`](crate::volume::standby::lease::Leases::fail_over) waits for their end.
//! Start:   [`due`], [`returned`].

use std::sync::Arc;
use std::time::Duration;

use swarm_types::id::{NodeId, SnapshotId, VolumeId};
use swarm_types::task::Task;
use swarm_types::task::policy::RestartCondition;
use swarm_types::task::volume::{Owner, volumes};
use swarm_types::time::Timestamp;
use swarm_types::volume::standby::{Failover, FailoverRequest, StandbyCopy};
use swarm_types::volume::{MoveStep, Volume, VolumeCopy};

use super::fit::misfit;
use super::group::{self, Group};
use super::{absence, edited, failback, is_ready, name_of, newest_node, set_error, switchover};
use crate::store::{Draft, View};
use crate::volume::control::users;
use crate::volume::moving::choose;

/// Time that the holder gets to reconnect after the standby node has. An attempt and the pause after it take 2 s each.
const RECONNECT_WITHIN: Duration = Duration::from_secs(5);

/// Volumes of a lost or leaving node whose tasks can continue with the standby copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailoverJob {
    /// Names of the volumes, sorted; not empty.
    pub volumes: Vec<String>,
    /// Their holder.
    pub from: NodeId,
    /// Standby node.
    pub to: NodeId,
    /// Snapshot that the standby node has of all of them.
    pub snapshot: SnapshotId,
    /// True for a [`switchover`]: the holder is ready, and the snapshot has all its data.
    pub is_planned: bool,
    /// True if no task can be running on the holder, so that its leases do not matter.
    pub is_holder_stopped: bool,
}

/// Returns the switchovers that can be made now, and the failovers that only wait for the end of leases.
pub fn due(view: &View) -> Vec<FailoverJob> {
    let may_be_due = |volume: &Arc<Volume>| {
        volume.standby.as_ref().is_some_and(|standby| {
            !is_ready(view, &standby.holder) || standby.copy.is_some_and(|copy| copy.is_current)
        })
    };
    if !view.volumes().any(may_be_due) {
        return Vec::new();
    }
    group::all(view).iter().filter_map(|group| job(view, group)?.ok()).collect()
}

/// True if the standby node has only just reconnected. The leader may then have been the one that was cut off, and the holder
/// is about to return with all data. `connected_for`: the age of the standby node's session. Its stored state does not show
/// this: silent nodes are marked as down one by one, so it may have stayed ready.
pub fn expects_holder(job: &FailoverJob, connected_for: Duration) -> bool {
    !job.is_planned && !job.is_holder_stopped && connected_for < RECONNECT_WITHIN
}

/// Returns the failover of a group, or the reason why there can be none; none if the group needs none.
pub(crate) fn job(view: &View, group: &Group) -> Option<Result<FailoverJob, String>> {
    let is_planned = is_ready(view, &group.holder);
    let (tasks, request) = (waiting_tasks(view, group), absence::requested(group));
    let is_needed = match is_planned {
        true => group.copy().is_some_and(|copy| copy.is_current) && switchover::is_wanted(view, group),
        false => !tasks.is_empty() || request.is_some(),
    };
    if !is_needed {
        return None;
    }
    let (Some(to), Some(copy)) = (group.node(), group.copy()) else {
        return Some(Err("there is no complete standby copy".into()));
    };
    let why = busy(group).or_else(|| match request {
        _ if is_planned => None,
        Some(_) if is_ready(view, &to) => None,
        Some(_) | None => blocker(view, group, &to, &tasks)
            .or_else(|| mismatch(view, group, &copy, &tasks))
            .or_else(|| absence::staleness(view, group, &copy)),
    });
    let is_confirmed_off = !is_planned && request == Some(FailoverRequest::Immediately);
    let job = FailoverJob {
        volumes: group.names().map(str::to_owned).collect(),
        from: group.holder,
        to,
        snapshot: copy.snapshot,
        is_planned,
        // No lease is granted while the copy is current.
        is_holder_stopped: copy.is_current || is_confirmed_off,
    };
    Some(why.map_or(Ok(job), Err))
}

/// Returns the tasks that would run, or be replaced by ones that run, after a failover.
pub(super) fn waiting_tasks<'a>(view: &'a View, group: &Group) -> Vec<&'a Arc<Task>> {
    let tasks = group.services(view).flat_map(|service| view.tasks_of_service(&service.id));
    let waits = |task: &&Arc<Task>| {
        task.is_wanted()
            && task.is_live()
            && (task.node.is_empty() || task.spec.restart.condition != RestartCondition::None)
            && group.is_used_by(task)
    };
    tasks.filter(waits).collect()
}

/// Returns why a task would start with volumes from different times.
fn mismatch(view: &View, group: &Group, copy: &StandbyCopy, tasks: &[&Arc<Task>]) -> Option<String> {
    if copy.is_current || group.has_task_writes(view, copy) {
        return None;
    }
    let has_moved = |name: &str| {
        let known = view.volume_by_name(name).filter(|known| !known.spec.is_shared());
        known.and_then(|known| newest_node(known)).is_some_and(|node| node != group.holder)
    };
    let mut all = tasks.iter().flat_map(|task| volumes(&task.spec, Owner::of(task)));
    let other = all.find(|one| one.mount.follow.waits() && !one.read_only && has_moved(&one.name))?.name;
    Some(format!("its standby copy may be from another time than volume {other} of the same task"))
}

/// Returns the work for which the tasks of a group are stopped.
fn busy(group: &Group) -> Option<String> {
    group.volumes.iter().find_map(|volume| {
        let moving = volume.moving.filter(|moving| moving.step != MoveStep::Copying)?;
        Some(format!("volume {} is being {}", name_of(volume), moving.purpose.as_str()))
    })
}

/// Returns the reason why the tasks could not start on the standby node `to`.
pub(super) fn blocker(view: &View, group: &Group, to: &NodeId, tasks: &[&Arc<Task>]) -> Option<String> {
    let node = view.node_name(to);
    if let Some(why) = view.node(to).map_or(Some("it was removed".into()), |to| misfit(view, group, to)) {
        return Some(format!("node {node} with the standby copy cannot take its tasks: {why}"));
    }
    for task in tasks {
        for other in volumes(&task.spec, Owner::of(task)).filter(|other| !group.has(&other.name)) {
            let Some(known) = view.volume_by_name(&other.name) else { continue };
            let is_followed = other.mount.follow.waits() || known.standby.is_some();
            if is_followed && !known.spec.is_shared() && newest_node(known).is_some_and(|node| node != *to) {
                let (task, other) = (task.name(), &other.name);
                return Some(format!(
                    "task {task} also waits for volume {other}, which has no copy on {node}"
                ));
            }
        }
    }
    None
}

/// Makes the restored standby copy the newest data, and its node the holder. `stopped_at`: the latest time at which the
/// former holder can have written.
pub(crate) fn carry_out(draft: &mut Draft, volume: &Volume, job: &FailoverJob, stopped_at: Timestamp) {
    let copy = volume.standby.as_ref().and_then(|standby| standby.copy).unwrap_or_default();
    let now = draft.now();
    let mut volume = edited(volume, |standby| {
        super::change_holder(standby, job.to, now);
        if !job.is_planned {
            (standby.node, standby.copy) = (NodeId::default(), None);
            // A switchover keeps the extension: it may be part of the work on managers that the extension is for.
            standby.extended_until = Timestamp::ZERO;
        }
        standby.error.clear();
    });
    if let Some(old) = volume.copies.get_mut(&job.from).filter(|old| old.ended_at.is_zero()) {
        old.ended_at = stopped_at.max(old.started_at);
    }
    // A move from the lost node cannot go on.
    volume.moving = None;
    volume.nodes.insert(job.to);
    let task = failback::last_writer(draft, &volume, &job.from);
    let restored = VolumeCopy { task, started_at: now, ended_at: copy.taken_at };
    choose(draft, &mut volume, job.to, restored);
    let at = volume.copies.get(&job.to).map_or(now, |copy| copy.started_at);
    // After a switchover the former holder has nothing newer: its data stays as an older copy, as after a move.
    if !job.is_planned {
        let failover = Failover { to: job.to, at, missing: copy.lag(stopped_at), kept_as: None };
        volume.failovers.insert(job.from, failover);
    }
    draft.put_volume(volume);
}

/// Records why the standby node could not restore its copy.
pub fn failed(draft: &mut Draft, job: &FailoverJob, why: &str) {
    if due(draft).contains(job) {
        set_error(draft, &job.volumes, job.to, why);
    }
}

/// Returns the notice for a task that is the first to start on `node` after a failover.
pub(crate) fn notice(view: &View, volume: &Volume, node: &NodeId) -> Option<String> {
    let (_, copy) = volume.newest().filter(|(newest, _)| newest == node)?;
    let is_its_origin = |failover: &Failover| failover.to == *node && failover.at == copy.started_at;
    let (from, failover) = volume.failovers.iter().find(|(_, failover)| is_its_origin(failover))?;
    Some(format!(
        "started with the standby copy of volume {} from {}: at most {} s are missing",
        name_of(volume),
        view.node_name(from),
        failover.missing.as_millis().div_ceil(1000)
    ))
}

/// True if the node was lost with the volume, and its data has not been renamed yet.
pub(crate) fn awaits_return(volume: &Volume, node: &NodeId) -> bool {
    volume.failovers.get(node).is_some_and(|failover| failover.kept_as.is_none())
}

/// True if the task is from before a failover of the volume from its node: it has no lease, and its data does not count.
pub(crate) fn is_superseded(volume: &Volume, task: &Task) -> bool {
    volume.failovers.get(&task.node).is_some_and(|failover| task.meta.created_at <= failover.at)
        && newest_node(volume) != Some(task.node)
}

/// True if the task [is superseded](is_superseded) for one of its volumes.
pub(crate) fn has_failed_over(view: &View, task: &Task) -> bool {
    let mut own = volumes(&task.spec, Owner::of(task));
    own.any(|volume| view.volume_by_name(&volume.name).is_some_and(|known| is_superseded(known, task)))
}

/// Data that a node had before a failover, and that it can rename now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Returned {
    /// Id of the volume.
    pub volume: VolumeId,
    /// Name of the volume.
    pub name: String,
    /// Node that has returned.
    pub node: NodeId,
    /// Time of the failover.
    pub at: Timestamp,
}

/// Returns the data of nodes that are back after a failover.
pub fn returned(view: &View) -> Vec<Returned> {
    let mut found = Vec::new();
    for volume in view.volumes() {
        for (node, failover) in volume.failovers.iter().filter(|(node, _)| has_returned(view, volume, node)) {
            let name = name_of(volume).to_owned();
            found.push(Returned { volume: volume.id, name, node: *node, at: failover.at });
        }
    }
    found
}

/// True if a node is back after a failover, and has reported the end of its tasks with the volume.
pub(crate) fn has_returned(view: &View, volume: &Volume, node: &NodeId) -> bool {
    awaits_return(volume, node)
        && is_ready(view, node)
        && newest_node(volume) != Some(*node)
        && users(view, name_of(volume)).iter().all(|task| task.node != *node)
        && !failback::is_possible(view, volume, node)
}

/// Records that a node has renamed its data to the volume `kept_as`; empty: it had none.
pub fn set_aside(draft: &mut Draft, returned: &Returned, kept_as: &str) {
    let Some(known) = draft.volume(&returned.volume) else { return };
    let mut volume = Volume::clone(known);
    let failover = volume.failovers.get_mut(&returned.node).filter(|failover| failover.at == returned.at);
    let Some(failover) = failover.filter(|failover| failover.kept_as.is_none()) else { return };
    failover.kept_as = Some(kept_as.to_owned());
    volume.copies.remove(&returned.node);
    volume.nodes.remove(&returned.node);
    draft.put_volume(volume);
}
