//! Proof: what the tasks of a slot have shown about their templates, across updates.
//!
//! Reads:   a service, its tasks.
//! Writes:  nothing.
//! Never:   decides the next step.
//! Start:   [`Monitor`], [`is_broken`], [`works`], [`is_on_trial`].

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use swarm_types::container::{Mount, MountKind};
use swarm_types::id::NodeId;
use swarm_types::node::{Node, NodeState};
use swarm_types::service::phase::Proof;
use swarm_types::service::{Service, UpdateState};
use swarm_types::task::Task;
use swarm_types::task::origin::Cause;
use swarm_types::task::policy::{FailureAction, RestartCondition};
use swarm_types::task::reason::Wait;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;
use swarm_types::volume::directory::may_hold_data;

use super::state::runs;
use crate::node::absence::{is_away, is_lost};
use crate::service::dependency;
use crate::slot::state::{Handover, Slot, State, ended_by_itself, of_service};
use crate::store::View;
use crate::task::dirty::is_dirty;
use crate::task::rules::{fits_forever, has_succeeded, policy, starts_first, waits_for_period};

/// Most nodes that are tried without a delay when the bind-mounted folder of a task is missing.
const MOST_TRIED: usize = 10;

/// The period in which a failure of a task counts against its template.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Monitor {
    pub(crate) period: Duration,
    /// True during a [trial](is_on_trial): the period begins when the health of the task is confirmed, not when it runs.
    pub(crate) is_trial: bool,
}

impl Monitor {
    /// Returns the period of a service. This may read all its tasks.
    pub(crate) fn of(view: &View, service: &Service) -> Monitor {
        Monitor { period: policy(service).watch(), is_trial: is_on_trial(view, service) }
    }

    /// Returns the end of the period for a task; none if it has not begun.
    pub(crate) fn ends_at(self, task: &Task) -> Option<Timestamp> {
        let status = &task.status;
        // A worker that exits with 0 from time to time may never live until its health is confirmed.
        let needs_confirmation = self.is_trial && status.state != TaskState::Complete;
        if status.running_since.is_zero() || needs_confirmation && status.is_provisional() {
            return None;
        }
        let confirmed_at = if needs_confirmation { status.confirmed_at } else { Timestamp::ZERO };
        Some(status.running_since.max(confirmed_at).plus(self.period))
    }

    /// True if the task ended by itself, or became unhealthy, before the end of the period, and has not done its work. A task that
    /// was requested to stop, or whose node was lost, does not count against its template.
    pub(crate) fn has_failed(self, task: &Task) -> bool {
        let has_run = task.status.state == TaskState::Complete && task.spec.restart.is_periodic();
        let broke_at = unhealthy_since(task).unwrap_or(task.status.applied_at);
        ended_by_itself(task)
            && !has_run
            && !has_succeeded(task)
            && self.ends_at(task).is_none_or(|end| broke_at <= end)
    }

    /// True if the task has failed, and not only because its node lacks a directory that another one may have.
    pub(crate) fn fails_update(self, view: &View, slot: &Slot, task: &Task) -> bool {
        self.has_failed(task) && !may_fit_elsewhere(view, slot, task)
    }

    /// True if the task became unhealthy before the end of the period. It has failed once its node has stopped it.
    pub(crate) fn is_about_to_fail(self, task: &Task) -> bool {
        let is_early = |since| self.ends_at(task).is_none_or(|end| since <= end);
        task.is_live() && !is_lost(task) && unhealthy_since(task).is_some_and(is_early)
    }

    /// Returns the last time at which the task was seen, if it has run for the period or has done its work.
    pub(crate) fn passed_at(self, task: &Task, now: Timestamp) -> Option<Timestamp> {
        let until = if task.is_live() { now } else { task.status.applied_at };
        let has_lasted = self.ends_at(task).is_some_and(|end| until >= end) && !self.is_about_to_fail(task);
        (!self.has_failed(task) && (has_lasted || task.status.state == TaskState::Complete)).then_some(until)
    }
}

/// True if the task was rejected for a missing folder and its slot has not tried all nodes: the next one is tried at
/// once. (The scheduler avoids nodes that rejected it.)
pub(super) fn may_fit_elsewhere(view: &View, slot: &Slot, task: &Task) -> bool {
    if task.slot == 0 || !task.lacks_folder() {
        return false;
    }
    let tried: BTreeSet<NodeId> = slot.tasks.iter().filter(|t| t.lacks_folder()).map(|t| t.node).collect();
    let fits = |node: &&Arc<Node>| node.takes_tasks() && fits_forever(&task.spec, node);
    // The history may be shorter than the list of nodes, and the scheduler may have reasons to leave one out.
    let tries = task.attempt.rejections as usize + 1;
    tried.len() < MOST_TRIED
        && tries < view.nodes().filter(fits).take(MOST_TRIED).count()
        && view.nodes().filter(fits).any(|node| !tried.contains(&node.id))
}

fn unhealthy_since(task: &Task) -> Option<Timestamp> {
    Some(task.status.unhealthy_since).filter(|since| !since.is_zero())
}

/// True if a task of the slot has failed during the monitoring period, and none has passed that period since.
pub(crate) fn is_broken(monitor: Monitor, slot: &Slot, now: Timestamp) -> bool {
    let tasks = || slot.tasks.iter().filter(|task| task.desired_state < TaskState::Remove);
    // A successor that fails beside the running task leaves the slot as it was.
    let is_covered = |task: &Task| {
        tasks()
            .any(|old| old.id == task.relieves && old.is_wanted() && old.status.state == TaskState::Running)
    };
    let failures = tasks().filter(|task| monitor.has_failed(task) && !is_covered(task));
    let failed_at = failures.map(|task| task.status.applied_at).max();
    let has_passed_after = |task: &Task, at| match monitor.passed_at(task, now) {
        None => false,
        // A task that was given up before the failure may never report its end.
        Some(_) if task.is_live() => task.is_wanted() || task.status.running_since > at,
        Some(passed) => passed > at,
    };
    failed_at.is_some_and(|at| !tasks().any(|task| has_passed_after(task, at)))
}

/// True if no node can take the task, and no other task of its slot holds a place that it could get.
pub(crate) fn has_no_place(view: &View, slot: &Slot, task: &Task) -> bool {
    // The scheduler runs later in a pass. If this plan has changed the slot, the error may be about a task that has ended.
    let is_in_plan = |task: &Arc<Task>| task.meta.version > view.version();
    let holds_place = |other: &Arc<Task>| {
        other.status.state.consumes_resources()
            && view.node(&other.node).is_some_and(|node| node.status.state != NodeState::Down)
    };
    matches!(task.status.wait(), Some(Wait::Node | Wait::Data))
        && !slot.tasks.iter().any(holds_place)
        && !slot.tasks.iter().any(is_in_plan)
}

/// True if the slot of an idle task is about to serve again with the last template that worked, as after a crash or a reboot.
pub(crate) fn recovers(service: &Service, task: &Task) -> bool {
    // A global task on a lost node has no replacement, and the first task of a numbered slot has never served.
    let returns =
        if task.slot == 0 { !is_lost(task) } else { is_lost(task) || task.origin.cause != Cause::EmptySlot };
    returns
        && task.is_wanted()
        && !waits_for_period(task)
        && service.proven_template().is_some_and(|proven| proven.matches(task.template()))
}

/// True if the template of the service has wanted tasks, and none of them has a node.
pub(crate) fn is_untried(view: &View, service: &Service) -> bool {
    let is_new = |task: &&Arc<Task>| task.is_wanted() && task.spec_version == service.spec_version;
    let states = view.tasks_of_service(&service.id).filter(is_new).map(|task| task.status.state);
    states.max().is_some_and(|state| state < TaskState::Assigned)
}

/// True if the template of the service has passed the monitoring period in every slot that a node can take.
pub(crate) fn works(view: &View, service: &Service, now: Timestamp) -> bool {
    let monitor = Monitor::of(view, service);
    let has_passed = |task: &Arc<Task>| monitor.passed_at(task, now).is_some() || waits_for_period(task);
    let passes = |slot: Slot| {
        let mut tasks = slot.wanted().chain(slot.spent());
        !is_broken(monitor, &slot, now)
            && tasks.all(|task| !is_dirty(view, task, service) && has_passed(task))
    };
    let counts = |slot: &Slot| slot.is_active() && !slot.wanted().any(|task| has_no_place(view, slot, task));
    let mut slots = of_service(view, &service.id).filter(counts).peekable();
    slots.peek().is_some() && slots.all(passes) && !is_unfinished(view, service)
}

/// True if others await the completion of the service, and its template has not completed. A migration may fail long after the
/// monitoring period.
pub(crate) fn is_unfinished(view: &View, service: &Service) -> bool {
    let is_complete =
        |task: &Arc<Task>| task.status.state == TaskState::Complete && !is_dirty(view, task, service);
    service.spec.task.restart.condition != RestartCondition::Any
        && !view.tasks_of_service(&service.id).any(is_complete)
        && dependency::runs_once(view, service)
}

/// True if the template is due for a trial, and that can save something: a later batch, an old task, or an automatic rollback.
pub(crate) fn is_on_trial(view: &View, service: &Service) -> bool {
    let policy = policy(service);
    let is_due = service.releases.current.proof == Proof::Due && service.is_unproven();
    if !is_due || policy.parallelism == 0 || policy.failure_action == FailureAction::Continue {
        return false;
    }
    let is_updating = service.update_state() == Some(UpdateState::Updating);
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
