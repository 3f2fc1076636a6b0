//! Progress: the progress of an update, derived only from the tasks.
//!
//! Reads:   a service, its tasks, nodes.
//! Writes:  nothing.
//! Never:   decides the next step.
//! Start:   [`Progress::read`].

use std::sync::Arc;
use std::time::Duration;

use swarm_types::id::TaskId;
use swarm_types::node::Node;
use swarm_types::service::{Mode, Service};
use swarm_types::task::origin::Cause;
use swarm_types::task::policy::UpdatePolicy;
use swarm_types::task::reason::Wait;
use swarm_types::task::state::TaskState;
use swarm_types::task::{Task, TaskSpec};
use swarm_types::time::Timestamp;

use super::health::{Monitor, has_no_place, is_broken, is_untried};
use super::outdated::Outdated;
use super::trial::{self, Batch};
use crate::node::absence::{is_away, is_lost};
use crate::orchestrator::dirty::is_dirty;
use crate::orchestrator::slot::{Slot, of_service};
use crate::scheduler::{feasibility, filter};
use crate::service::update::policy;
use crate::store::View;
use crate::task::enforcer::handover;
use crate::task::rules::{Decision, decide, has_succeeded, waits_for_period};

/// Time after which a new task that waits for an address counts as one without a place. Addresses of other services are
/// free again within 40 s.
const ADDRESS_WAIT: Duration = Duration::from_secs(60);

/// Progress of an update, derived only from the tasks.
#[derive(Debug, Default)]
pub struct Progress {
    monitor: Monitor,
    /// Slots of the trial, if that is open. They stay busy until all of them have passed.
    pub(super) batch: Batch,
    /// Slots with an outdated task, in the order in which they are updated.
    pub(super) outdated: Vec<Outdated>,
    /// Number of slots whose new task is starting, whose delay after that is not over, or whose repair is monitored.
    pub(super) busy: u64,
    /// Old tasks whose successor runs, or is prepared and may not run beside them.
    pub(super) relieved: Vec<Arc<Task>>,
    /// Running old tasks, each with the new one that the update has created beside it.
    pub(super) beside: Vec<(Arc<Task>, Arc<Task>)>,
    /// Reason why a new task has found no node for the monitoring period, although it may take the place of its running
    /// predecessor.
    pub(super) no_room: Option<String>,
    /// Number of slots that keep their old task, because the new one cannot start and is not tried again.
    pub(super) kept: u64,
    /// Number of slots that this update has replaced, or will replace.
    pub(super) total: u64,
    /// Number of slots whose new task ended by itself, and one of these tasks.
    pub(super) failed: u64,
    pub(super) failure: Option<TaskId>,
    /// Number of slots whose outdated task stays until an event: a global one on a node that is paused or away, one
    /// with a reliever, one in a slot that is about to be removed.
    pub(super) held: u64,
    /// True if outdated slots wait until a task with the new template has found a node.
    pub(super) is_deferred: bool,
    /// End of the next delay or monitoring period.
    pub(super) next: Option<Timestamp>,
    /// True if all slots are replaced, no new task is starting, and all monitoring periods are over.
    pub(super) done: bool,
}

impl Progress {
    /// Reads all slots of a service; `started` is the time at which the update began.
    pub fn read(view: &View, service: &Service, started: Timestamp, now: Timestamp) -> Progress {
        let monitor = Monitor::of(view, service);
        let mut progress = Progress { monitor, done: true, ..Progress::default() };
        let mut active = 0;
        for slot in of_service(view, &service.id) {
            active += u64::from(slot.is_active());
            let busy = progress.busy;
            let is_on_trial =
                monitor.is_trial && progress.batch.add(view, service, &slot, monitor, started, now);
            progress.add(view, service, &slot, is_on_trial, started, now);
            if progress.busy == busy && is_broken(monitor, &slot, now) {
                progress.await_repair(view, service, &slot, started, now);
            }
            progress.busy += u64::from(is_on_trial && progress.busy == busy);
        }
        if let Some(at) = progress.batch.next {
            progress.wait_until(at, now);
        }
        if matches!(service.spec.mode, Mode::Replicated { replicas } if active > replicas) {
            // The orchestrator is about to remove some slots, beginning with those without a running task.
            let all = progress.outdated.len();
            progress.outdated.retain(|slot| slot.old.is_wanted());
            let given_up = all - progress.outdated.len();
            progress.done &= given_up == 0;
            progress.held += given_up as u64;
        }
        // A new task without a node uses no budget, so all slots would follow it while their hosts reboot.
        if progress.outdated.iter().any(|slot| slot.recovers) && is_untried(view, service) {
            progress.outdated.retain(|slot| !slot.recovers);
            (progress.done, progress.is_deferred) = (false, true);
        }
        // The orchestrator has yet to create some slots, whose tasks may fail.
        progress.done &= !matches!(service.spec.mode, Mode::Replicated { replicas } if active < replicas);
        // Slots in which the new template has failed come last, and before them those that are known to work.
        let previous = service.previous_spec.as_ref().map(|spec| &spec.task);
        progress.outdated.sort_by_cached_key(|slot| {
            let failed_at = slot.failed.as_ref().map(|task| task.status.applied_at);
            (!slot.is_idle, slot.recovers, failed_at, !slot.is_broken, previous == Some(&slot.old.spec))
        });
        progress.done &= progress.outdated.is_empty() && progress.busy == 0 && progress.relieved.is_empty();
        progress
    }

    fn add(
        &mut self,
        view: &View,
        service: &Service,
        slot: &Slot,
        is_on_trial: bool,
        started: Timestamp,
        now: Timestamp,
    ) {
        let fresh = |t: &&Arc<Task>| !is_dirty(view, t, service);
        let ours = |t: &&Arc<Task>| fresh(t) && t.meta.created_at >= started;
        let new = slot.wanted().filter(fresh).last();
        // An update that was superseded by another one may have left two outdated tasks: the one that ran first stays.
        let outdated = || slot.wanted().filter(|t| !fresh(t));
        let runs = |t: &&Arc<Task>| t.status.state == TaskState::Running;
        let first = outdated().find(runs).or_else(|| outdated().next());
        // Until the slot is updated, a reliever of a task that must leave its node does not concern the update.
        let relieves =
            |t: &&Arc<Task>| first.is_some_and(|old| t.relieves == old.id && handover::continues(t, old));
        self.relieved.extend(outdated().filter(|t| Some(*t) != first && !relieves(t)).cloned());
        // An ended task that is not restarted counts only if no other is wanted: after an early rollback, the original
        // task may still fill the slot.
        let old = first.or_else(|| slot.spent().filter(|t| new.is_none() && !fresh(t)));
        let monitor = self.monitor;
        let has_failed = |t: &&Arc<Task>| monitor.fails_update(view, slot, t);
        let failure = slot.tasks.iter().filter(ours).find(has_failed);
        if let Some(task) = failure {
            self.failed += 1;
            self.failure.get_or_insert(task.id);
        }
        let finished = slot.tasks.iter().filter(ours).find(|t| has_done_its_work(t));
        let begun = slot.tasks.iter().filter(|t| ours(t) || Some(*t) == new).collect();
        let has_no_place = new.is_some_and(|new| has_no_place(view, slot, new));
        let turn = Turn { begun, failure, beside_another: outdated().next().is_some(), has_no_place };
        let replaced = slot.tasks.iter().any(|t| ours(&t)) && slot.tasks.iter().any(|t| !fresh(&t));
        match (old, new) {
            (Some(old), Some(new)) => {
                self.add_pair(view, old, new, is_on_trial, now);
                if runs(&old) {
                    // Earlier tries have had their turn.
                    let turn = Turn { begun: vec![new], failure: None, beside_another: true, has_no_place };
                    return self.watch(service, &turn, new, now);
                }
                self.watch(service, &turn, new, now);
            }
            (Some(old), None) if old.is_wanted() && finished.is_some_and(|t| t.relieves == old.id) => {
                self.relieved.push(old.clone());
            }
            (Some(old), None) if is_held(view, &service.spec.task, old) => self.held += 1,
            (Some(old), None) if is_over(view, service, old) => {}
            (Some(old), None) => {
                let failed = slot.tasks.iter().filter(ours).rfind(has_failed).filter(|_| old.is_wanted());
                let relievers = outdated().filter(relieves).cloned().collect();
                let slot =
                    Outdated::new(view, service, old, is_broken(monitor, slot, now), relievers, failed);
                self.add_outdated(service, slot, now);
            }
            (None, Some(new)) if new.meta.created_at >= started || is_started_by_update(new) => {
                self.total += u64::from(replaced);
                self.watch(service, &turn, new, now);
            }
            _ => {
                self.total += u64::from(replaced);
                if let (None, Some(task)) = (new, finished) {
                    let since = turn.ran_first().unwrap_or(task.status.applied_at);
                    self.busy += u64::from(self.wait_until(since.plus(policy(service).delay), now));
                }
            }
        }
    }

    /// Adds a slot in which an old and a new task are wanted.
    fn add_pair(&mut self, view: &View, old: &Arc<Task>, new: &Arc<Task>, is_on_trial: bool, now: Timestamp) {
        self.total += 1;
        self.held += 1;
        let stays = is_on_trial && trial::may_stay(view, old, new);
        if new.status.state == TaskState::Running && !stays || self.takes_over(view, old, new, now) {
            self.relieved.push(old.clone());
        }
        if old.status.state == TaskState::Running {
            self.beside.push((old.clone(), new.clone()));
            if !is_away(view, old) {
                self.look_for_room(view, new, now);
            }
        }
    }

    /// True if a slot is still to be updated.
    pub(crate) fn has_outdated(&self) -> bool {
        !self.outdated.is_empty() || self.is_deferred
    }

    /// Adds a slot that has no new task.
    fn add_outdated(&mut self, service: &Service, slot: Outdated, now: Timestamp) {
        self.total += 1;
        if slot.failed.as_ref().is_none_or(|task| self.may_try_again(service, task, now)) {
            self.outdated.push(slot);
        }
    }

    /// Counts a broken slot against the parallelism until a task with the new template has passed the monitoring period
    /// there, or has failed in this update. Otherwise each attempt at a release would stop another healthy task.
    fn await_repair(
        &mut self,
        view: &View,
        service: &Service,
        slot: &Slot,
        started: Timestamp,
        now: Timestamp,
    ) {
        let monitor = self.monitor;
        let fresh = |t: &&Arc<Task>| !is_dirty(view, t, service);
        let has_failed = |t: &Arc<Task>| t.meta.created_at >= started && monitor.has_failed(t);
        if slot.tasks.iter().filter(fresh).any(has_failed) {
            return;
        }
        if let Some(new) = slot.wanted().filter(fresh).last() {
            self.busy += u64::from(!has_no_place(view, slot, new) && !is_away(view, new));
            if let Some(end) = monitor.ends_at(new) {
                self.wait_until(end, now);
            }
        } else if let Some(last) = slot.spent().filter(|t| fresh(t) && slot.wanted().next().is_none()) {
            // It is not restarted, so its earlier failure is the result.
            (self.total, self.failed) = (self.total + 1, self.failed + 1);
            self.failure.get_or_insert(last.id);
        }
    }

    /// True if the old task is to stop now, because the new one is prepared and may not run beside it.
    fn takes_over(&mut self, view: &View, old: &Task, new: &Task, now: Timestamp) -> bool {
        let is_prepared = new.status.state == TaskState::Ready && new.desired_state == TaskState::Ready;
        is_prepared
            && new.relieves == old.id
            && !handover::may_overlap(view, old, new)
            && !self.wait_until(new.start_after, now)
    }

    /// Checks a new task that has no node yet, while its predecessor runs.
    fn look_for_room(&mut self, view: &View, new: &Task, now: Timestamp) {
        let (status, watch) = (&new.status, self.monitor.period);
        let waits = status.wait().is_some_and(|wait| wait != Wait::Service);
        let patience = if status.state == TaskState::New { watch.max(ADDRESS_WAIT) } else { watch };
        if waits
            && !is_held(view, &new.spec, new)
            && !fits_its_node(view, new)
            && !self.wait_until(status.applied_at.plus(patience), now)
        {
            self.no_room.get_or_insert_with(|| status.err.clone());
        }
    }

    /// True if a new task is due in a slot whose old task continues, because an earlier new one has failed.
    fn may_try_again(&mut self, service: &Service, failed: &Task, now: Timestamp) -> bool {
        let policy = policy(service);
        if decide(failed) == Decision::Never {
            self.held += 1;
            self.kept += 1;
            return false;
        }
        // The other slots of the batch must show their result first.
        let waits = self.wait_until(failed.status.applied_at.plus(policy.delay.max(policy.watch())), now);
        self.busy += u64::from(waits);
        !waits
    }

    /// True if the time is still to come: the progress is read again then.
    fn wait_until(&mut self, at: Timestamp, now: Timestamp) -> bool {
        if at > now {
            self.next = Some(self.next.map_or(at, |next| next.min(at)));
        }
        at > now
    }

    /// Updates the progress with a slot's new task. The slot is busy until that task runs and the delay after it is
    /// over; the update is not complete before the monitoring period has passed. After a failure the slot is no longer
    /// busy either, but later: the other slots of the batch must show their result before more are updated.
    fn watch(&mut self, service: &Service, turn: &Turn<'_>, new: &Task, now: Timestamp) {
        // The new template has run to its end.
        if turn.failure.is_none() && !turn.beside_another && waits_for_period(new) {
            return;
        }
        let policy = policy(service);
        let until = |since: Timestamp, d: Duration| Some(since.plus(d)).filter(|at| *at > now);
        let runs = new.status.state == TaskState::Running;
        self.done &= runs && !self.monitor.is_about_to_fail(new);
        let (turn, watched) = match (turn.failure, turn.ran_first()) {
            // A task that ends later, and is restarted, has already completed its turn.
            (None, Some(since)) => {
                (until(since, policy.delay), until(turn.watched_since().unwrap_or(since), policy.watch()))
            }
            (Some(_), _) if runs => {
                let since = new.status.running_since;
                (until(since, policy.delay), until(since, policy.watch()))
            }
            (Some(task), _) => (until(task.status.applied_at, policy.delay.max(policy.watch())), None),
            (None, None) => {
                // A new task that waits for resources would otherwise delay all other slots.
                let is_placed = new.status.state >= TaskState::Assigned;
                self.busy += u64::from(is_placed || (turn.made_way() && !turn.has_no_place));
                return;
            }
        };
        self.busy += u64::from(turn.is_some());
        self.done &= watched.is_none();
        for at in [turn, watched].into_iter().flatten() {
            self.wait_until(at, now);
        }
    }

    /// True if no further slot is updated until one of the new tasks runs, or a paused node takes tasks again.
    pub(crate) fn is_blocked(&self, policy: &UpdatePolicy) -> bool {
        let is_at_limit = policy.parallelism != 0 && self.busy >= policy.parallelism;
        let is_rest_held = self.outdated.is_empty() && self.relieved.is_empty();
        (is_at_limit || is_rest_held) && self.next.is_none() && self.batch.phase.is_none()
    }

    /// True if more slots failed than the policy allows.
    pub(crate) fn has_failed(&self, policy: &UpdatePolicy) -> bool {
        // In thousandths of the slots, compared without dividing.
        self.failed.saturating_mul(1000)
            > u64::from(policy.max_failure_permille).saturating_mul(self.total.max(1))
            && self.failed > 0
    }
}

/// Result of an update in one slot.
struct Turn<'a> {
    /// Tasks that the update created there.
    begun: Vec<&'a Arc<Task>>,
    /// One of them that ended by itself during the monitoring period.
    failure: Option<&'a Arc<Task>>,
    /// True if an older task is wanted as well.
    beside_another: bool,
    /// See [`has_no_place`].
    has_no_place: bool,
}

impl Turn<'_> {
    /// Returns the time at which the first of its tasks began to run.
    fn ran_first(&self) -> Option<Timestamp> {
        self.begun.iter().map(|t| t.status.running_since).filter(|since| !since.is_zero()).min()
    }

    /// Returns the time at which its monitoring period began. A task that a drain or a reboot has stopped may have ended before that.
    fn watched_since(&self) -> Option<Timestamp> {
        let seen = self.begun.iter().filter(|t| t.status.state != TaskState::Shutdown && !is_lost(t));
        seen.map(|t| t.status.running_since).filter(|since| !since.is_zero()).min()
    }

    /// True if a running task was requested to stop for the new one, which waits for that. Not read from the old task,
    /// which may have been deleted.
    fn made_way(&self) -> bool {
        self.beside_another || self.begun.iter().any(|t| !t.start_after.is_zero())
    }
}

/// True if the task has succeeded and stays in its slot. The reaper deletes a withdrawn one, so the slot needs another.
fn has_done_its_work(task: &Task) -> bool {
    has_succeeded(task) && task.desired_state < TaskState::Remove
}

/// True if the task has a node and does not run yet, and an update has created it, perhaps before that was paused.
fn is_started_by_update(task: &Task) -> bool {
    task.origin.cause == Cause::SpecChanged
        && (TaskState::Assigned..TaskState::Running).contains(&task.status.state)
}

/// True if a global task has ended on a node that the new template does not fit: no new task is created there.
fn is_over(view: &View, service: &Service, task: &Task) -> bool {
    let fits = |node: &Arc<Node>| filter::fits_forever(&service.spec.task, node);
    task.slot == 0 && !task.is_wanted() && !view.node(&task.node).is_some_and(fits)
}

/// True if the node of a pending global task has become suitable: the scheduler has yet to replace its error.
fn fits_its_node(view: &View, task: &Task) -> bool {
    task.slot == 0 && task.status.state == TaskState::Pending && feasibility::explain(view, task).is_empty()
}

/// True if a global task stays as it is, because its node takes no task with this template, as a paused one does.
pub(crate) fn is_held(view: &View, template: &TaskSpec, task: &Task) -> bool {
    task.slot == 0 && !is_lost(task) && view.node(&task.node).is_some_and(|n| !n.takes(&template.container))
}
