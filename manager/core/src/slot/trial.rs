//! Trial: whether the first batch of an update must prove the new template, and what counts as proof.
//!
//! Reads:   a service, its tasks, nodes.
//! Writes:  nothing.
//! Never:   delays an update that has nothing to lose.
//! Start:   [`is_open`], [`proof`].

use super::state::runs;
use crate::node::absence::is_away;
use crate::slot::proof::Monitor;
use crate::slot::state::{Handover, Slot, State, of_service};
use crate::store::View;
use crate::task::dirty::is_dirty;
use crate::task::rules::policy;
use crate::task::rules::starts_first;
use std::path::Path;
use swarm_types::container::{Mount, MountKind};
use swarm_types::node::NodeState;
use swarm_types::service::release::Trial;
use swarm_types::service::{Service, UpdateState};
use swarm_types::task::Task;
use swarm_types::task::policy::FailureAction;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;
use swarm_types::volume::directory::may_hold_data;

/// True if the template is due for a trial, and that can save something: a later batch, an old task, or an automatic rollback.
pub(crate) fn is_open(view: &View, service: &Service) -> bool {
    let policy = policy(service);
    let is_due = service.is_unproven && service.release.unwrap_or_default().trial == Trial::Due;
    if !is_due || policy.parallelism == 0 || policy.failure_action == FailureAction::Continue {
        return false;
    }
    let is_updating =
        service.update_status.as_ref().is_some_and(|status| status.state == UpdateState::Updating);
    let may_roll_back =
        is_updating && policy.failure_action == FailureAction::Rollback && service.proven_spec().is_some();
    let is_old = |task: &Task| is_dirty(view, task, service);
    let stays =
        |old: &Task, new: &Task| is_old(old) && (is_old(new) || !runs(new) || may_stay(view, old, new));
    let has_old_task = |slot: Slot| match slot.state() {
        State::Starting(task) | State::Serving(task) | State::Ended(task) => is_old(task),
        State::Handover(Handover { old, new, .. }) => stays(old, new) || stays(new, old),
        State::Empty | State::Finished(_) => false,
    };
    may_roll_back || of_service(view, &service.id).any(has_old_task)
}

/// True if an old task continues beside its running successor until the trial has passed.
pub(crate) fn may_stay(view: &View, old: &Task, new: &Task) -> bool {
    runs(old) && !is_away(view, old) && starts_first(view, old) && !write_to_one_place(old, new)
}

/// The nodes do not matter, because a volume or a directory may be on a file server.
fn write_to_one_place(old: &Task, new: &Task) -> bool {
    let is_same = |one: &Mount, other: &Mount| match (&one.kind, &other.kind) {
        (MountKind::Volume(_), MountKind::Volume(_)) => one.source == other.source,
        (MountKind::Bind { .. }, MountKind::Bind { .. }) => {
            Path::new(&one.source).starts_with(&other.source)
                || Path::new(&other.source).starts_with(&one.source)
        }
        _ => false,
    };
    written(old).any(|one| written(new).any(|other| is_same(one, other)))
}

/// Returns the mounts of named volumes and directories to which a task may write.
fn written(task: &Task) -> impl Iterator<Item = &Mount> {
    let is_socket = |mount: &Mount| matches!(mount.kind, MountKind::Bind { .. }) && !may_hold_data(mount);
    let mounts = task.spec.container.mounts.iter();
    mounts.filter(move |mount| !mount.read_only && !mount.source.is_empty() && !is_socket(mount))
}

/// Returns the time at which a task has proved its template, if it has. One that is stopping has stopped serving, and a silent
/// node may have a failure to report.
pub(crate) fn proof(view: &View, task: &Task, monitor: Monitor, now: Timestamp) -> Option<Timestamp> {
    let is_seen = view.node(&task.node).is_some_and(|node| node.status.state == NodeState::Ready);
    let has_passed = monitor.passed_at(task, now).is_some();
    match task.status.state {
        TaskState::Running if has_passed && task.is_wanted() && is_seen => monitor.ends_at(task),
        TaskState::Failed if has_passed => monitor.ends_at(task),
        TaskState::Complete if has_passed && task.desired_state < TaskState::Remove => {
            Some(task.status.applied_at)
        }
        _ => None,
    }
}
