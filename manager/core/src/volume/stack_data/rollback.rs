//! Rollback of a stack with its data: stops its tasks, and lets them start when the snapshots are restored.
//!
//! Reads:   the services, tasks and volumes of a stack.
//! Writes:  what its commands write; Volume: `moving`, `deploy_snapshot`, the restored copy; Task.desired_state SHUTDOWN of
//!          the undone release; the migration of a service.
//! Never:   restores data: the leader calls the nodes between [`begin`] and [`finish`].
//! Start:   [`begin`], [`open`].

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_types::id::{SnapshotId, TaskId};
use swarm_types::node::NodeState;
use swarm_types::service::Service;
use swarm_types::service::pre_deploy::{Run, RunState, Step};
use swarm_types::task::Task;
use swarm_types::time::Timestamp;
use swarm_types::volume::snapshot::DeploySnapshot;
use swarm_types::volume::{Purpose, Volume};

use super::{failed, services_of, volumes_of};
use crate::context::Context;
use crate::control::Denied;
use crate::control::apply::Applied;
use crate::slot::action::stop_for_data;
use crate::stack::{self, is_in};
use crate::store::{Draft, View};
use crate::task::dirty::is_dirty;
use crate::volume;
use crate::volume::backup::Restore;
use crate::volume::snapshot::check_node;

/// A user's request for a rollback.
#[derive(Debug, Clone)]
pub struct Request {
    /// Name of the stack.
    pub stack: String,
    /// Number of the deploy before which the snapshots were taken.
    pub revision: u64,
    /// Changes that undo it, and the deploys after it.
    pub changes: stack::control::Request,
    /// Id for the snapshots that get the replaced data.
    pub replaced: SnapshotId,
}

/// A rollback in progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rollback {
    /// Name of the stack.
    pub stack: String,
    /// See [`Request::replaced`].
    pub replaced: SnapshotId,
    /// Its volumes.
    pub targets: Vec<Target>,
}

/// A volume that a rollback restores.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// Name of the volume.
    pub name: String,
    /// Snapshot that it gets.
    pub snapshot: DeploySnapshot,
    /// The stop of its tasks.
    pub restore: Restore,
}

/// Applies the commands, and stops the tasks of the undone release and all that use the volumes. Returns the results of the
/// commands, and warnings about data that stays.
///
/// # Errors
/// Fails if a volume has no snapshot from before this deploy, cannot be restored now or is used outside of the stack, or a
/// command is denied.
pub fn begin(
    draft: &mut Draft,
    request: &Request,
    ctx: &mut Context<'_>,
) -> Result<(Vec<Applied>, Vec<String>), Denied> {
    failed::reset(draft, &request.stack);
    let snapshots = snapshots(draft, request)?;
    let applied = stack::control::apply(draft, &request.changes, ctx)?;
    let warnings = warnings(draft, &request.stack, &snapshots);
    stop_undone_tasks(draft, &request.stack);
    for (name, snapshot) in snapshots {
        let restore = volume::backup::begin_restore(draft, &name, Some(snapshot.node), false)?;
        skip_on_rollback(draft, &request.stack, snapshot.taken_at);
        let Some(volume) = draft.volume(&restore.id).cloned() else { continue };
        let snapshot = DeploySnapshot { restoring: Some(request.replaced), ..snapshot };
        draft.put_volume(Volume { deploy_snapshot: Some(Box::new(snapshot)), ..Volume::clone(&volume) });
    }
    Ok((applied, warnings))
}

/// Returns the snapshots from before the deploy, by the name of the volume.
fn snapshots(view: &View, request: &Request) -> Result<BTreeMap<String, DeploySnapshot>, Denied> {
    let stack = &request.stack;
    let refused = |why: String| {
        Denied::Precondition(format!(
            "roll back the data of stack {stack}: {why}. Nothing was changed; without --data only the \
             services are rolled back"
        ))
    };
    let (own, mut found) = (volumes_of(view, stack), BTreeMap::new());
    let point = stack::record_of(view, stack).and_then(|record| record.return_point.as_ref());
    let point = point.filter(|point| point.snapshots_before == request.revision);
    for volume in view.volumes() {
        let name = &volume.spec.annotations.name;
        // The volume itself knows only the snapshot from before the last deploy.
        let snapshot = point.map_or(volume.deploy_snapshot.as_deref(), |point| point.snapshots.get(name));
        let Some(snapshot) = snapshot else { continue };
        let is_of_deploy = snapshot.stack == *stack && snapshot.revision == request.revision;
        if !is_of_deploy && own.iter().all(|one| one.id != volume.id) {
            continue;
        }
        let mut others = view.services().filter(|service| !is_in(&service.spec.annotations.labels, stack));
        if let Some(other) = others.find(|service| service.spec.uses_volume(&service.id, name)) {
            let other = &other.spec.annotations.name;
            return Err(refused(format!("service {other} outside of the stack uses volume {name}")));
        }
        if !is_of_deploy {
            return Err(refused(format!("the snapshot of volume {name} is from before another deploy")));
        }
        if !snapshot.error.is_empty() {
            return Err(refused(format!("volume {name} has no snapshot: {}", snapshot.error)));
        }
        check_node(view, &snapshot.node).map_err(|why| refused(format!("volume {name}: {why}")))?;
        found.insert(name.clone(), snapshot.clone());
    }
    if found.is_empty() {
        return Err(refused(format!("no volume has a snapshot from before deploy {}", request.revision)));
    }
    Ok(found)
}

/// Returns warnings about the volumes of the stack that keep their data, and those that return to another node.
fn warnings(view: &View, stack: &str, snapshots: &BTreeMap<String, DeploySnapshot>) -> Vec<String> {
    let warning = |volume: &Arc<Volume>| {
        let name = &volume.spec.annotations.name;
        let Some(snapshot) = snapshots.get(name) else {
            return Some(format!("volume {name} keeps its data: it has no snapshot from before the deploy"));
        };
        let (newest, _) = volume.newest().filter(|(node, _)| *node != snapshot.node)?;
        let (back, newest) = (view.node_name(&snapshot.node), view.node_name(&newest));
        Some(format!(
            "volume {name} returns to node {back}, which has its snapshot: what was written on {newest} is \
             not used, and is kept there as an older copy; to return to it, stop the tasks and run \
             `swarmctl volume use --node {newest} {name}`"
        ))
    };
    volumes_of(view, stack).iter().filter_map(warning).collect()
}

/// Stops the tasks and steps of the undone release at once: in a rolling update they would write to the restored data.
fn stop_undone_tasks(draft: &mut Draft, stack: &str) {
    let view = View::clone(draft);
    for before in services_of(draft.base(), stack) {
        let after = view.service(&before.id);
        let is_undone = |task: &&Arc<Task>| after.is_none_or(|after| is_dirty(&view, task, after));
        let mut undone: Vec<&Arc<Task>> = view.tasks_of_service(&before.id).filter(is_undone).collect();
        for step in Step::ALL {
            undone.extend(view.tasks_of_service(&step.service_id(&before.id)));
        }
        for task in undone.into_iter().filter(|task| task.is_wanted() && task.is_live()) {
            stop_for_data(draft, task);
        }
    }
}

/// Counts the migrations since `taken_at` as undone: `on_rollback` would undo them a second time.
fn skip_on_rollback(draft: &mut Draft, stack: &str, taken_at: Timestamp) {
    for stored in services_of(draft, stack) {
        let mut service = Service::clone(&stored);
        let Some(migration) = service.releases.migration.as_deref_mut() else { continue };
        if !migration.is_rolled_back || migration.at < taken_at {
            continue;
        }
        let message = "the snapshot from before the deploy is used instead of on_rollback".to_owned();
        migration.undo =
            Some(Run { state: RunState::Succeeded, since: draft.now(), message, ..Run::default() });
        let notes = stored.migration_note().zip(service.migration_note());
        if let (Some((old, new)), Some(status)) = (notes, &mut service.releases.current.update) {
            status.message = status.message.replace(&old, &new);
        }
        draft.put_service(service);
    }
}

/// Returns the part of a volume in a rollback; none if it is not being rolled back, or that has failed.
pub(super) fn target(volume: &Volume) -> Option<Target> {
    let snapshot =
        volume.deploy_snapshot.as_deref().filter(|one| one.restoring.is_some() && one.error.is_empty())?;
    let moving = volume.moving.filter(|moving| moving.purpose == Purpose::Restore)?;
    let restore = Restore { id: volume.id, moving, is_new: false, generation: volume.generation };
    Some(Target { name: volume.spec.annotations.name.clone(), snapshot: snapshot.clone(), restore })
}

/// Returns the rollbacks in progress, also those of a former leader.
pub fn open(view: &View) -> Vec<Rollback> {
    let mut found: BTreeMap<SnapshotId, Rollback> = BTreeMap::new();
    for one in view.volumes().filter_map(|volume| target(volume)) {
        let (stack, replaced) = (one.snapshot.stack.clone(), one.snapshot.restoring.unwrap_or_default());
        found.entry(replaced).or_insert(Rollback { stack, replaced, targets: Vec::new() }).targets.push(one);
    }
    found.into_values().collect()
}

/// Returns the tasks of a stack that are stopping.
pub fn stopping(view: &View, stack: &str) -> Vec<TaskId> {
    let tasks = view.tasks().filter(|task| task.is_live() && !task.is_wanted());
    tasks.filter(|task| is_in(&task.service_annotations.labels, stack)).map(|task| task.id).collect()
}

/// True if the snapshots can be restored: no task uses the volumes, and those in `stopping` have ended or lost their node.
pub fn has_stopped(view: &View, rollback: &Rollback, stopping: &[TaskId]) -> bool {
    let is_alive = |task: &Arc<Task>| {
        task.is_live() && view.node(&task.node).is_some_and(|node| node.status.state != NodeState::Down)
    };
    !stopping.iter().filter_map(|id| view.task(id)).any(is_alive)
        && rollback.targets.iter().all(|one| volume::backup::running_users(view, &one.name).is_empty())
}

/// Lets the tasks of all volumes start, or of none. `errors`: the volumes that may not be restored, each with the reason.
///
/// # Errors
/// As [`crate::volume::backup::restored`].
pub fn finish(
    draft: &mut Draft,
    rollback: &Rollback,
    errors: &BTreeMap<String, String>,
) -> Result<(), Denied> {
    for one in &rollback.targets {
        if draft.volume(&one.restore.id).and_then(|volume| target(volume)).as_ref() != Some(one) {
            continue;
        }
        let deploy_snapshot =
            if let Some((name, why)) = errors.get_key_value(&one.name).or(errors.first_key_value()) {
                let error = format!("the rollback failed for volume {name}: {why}");
                Some(Box::new(DeploySnapshot { error, ..one.snapshot.clone() }))
            } else {
                volume::backup::restored(draft, &one.restore)?;
                stack::record::note_restored(draft, &rollback.stack, &one.name);
                None
            };
        let Some(volume) = draft.volume(&one.restore.id).cloned() else { continue };
        draft.put_volume(Volume { deploy_snapshot, ..Volume::clone(&volume) });
    }
    Ok(())
}
