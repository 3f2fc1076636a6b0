//! Progress: the progress of an update, derived only from the tasks.
//!
//! Reads:   a service, its tasks, nodes.
//! Writes:  nothing.
//! Never:   decides the next step.
//! Start:   [`Progress::read`].

use std::sync::Arc;

use swarm_types::id::TaskId;
use swarm_types::service::release::TrialPhase;
use swarm_types::service::{Mode, Service, UpdateState};
use swarm_types::task::Task;
use swarm_types::task::policy::{FailureAction, UpdatePolicy};
use swarm_types::time::Timestamp;

use super::standing::{Outdated, Position, Reading, Standing, Turn};
use crate::node::absence::is_away;
use crate::slot::proof::{Monitor, is_on_trial, is_untried, may_stay, proof};
use crate::slot::state::{Slot, key_of, of_service, runs};
use crate::slot::{Action, Cause, Pause, Situation, Urgency, next};
use crate::store::{SlotKey, View};
use crate::task::dirty::is_dirty;
use crate::task::rules::waits_for_period;

/// The sum of the [standings](Standing) of all slots.
#[derive(Debug, Default)]
pub struct Progress {
    /// Slots of the trial, if that is open. They stay busy until all of them have passed.
    pub(super) batch: Batch,
    /// Slots that the update has yet to begin, in the order in which it does.
    pub(super) outdated: Vec<Outdated>,
    /// Slots in which an outdated task can stop now.
    pub(super) ripe: Vec<(SlotKey, Cause)>,
    /// Running old tasks that have a new one beside them.
    pub(super) beside: Vec<Arc<Task>>,
    /// Why a new task has found no node for the monitoring period, although it may take the place of the old one.
    no_room: Option<String>,
    /// One task from each slot in which a new one has ended by itself.
    failures: Vec<TaskId>,
    /// Number of slots that this update has replaced, or will replace.
    pub(super) total: u64,
    /// Number of slots that count against the parallelism.
    pub(super) busy: u64,
    /// Number of slots that must change before the update can end.
    open: u64,
    /// Number of slots whose outdated task stays until an event.
    pub(super) held: u64,
    /// Number of those that stay because the new task cannot start.
    pub(super) kept: u64,
    /// Number of outdated slots that wait until a task with the new template has found a node.
    deferred: usize,
    /// End of the next delay or monitoring period.
    pub(super) next: Option<Timestamp>,
}

impl Progress {
    /// Reads all slots of a service; `started` is the time at which the update began.
    pub fn read(view: &View, service: &Service, started: Timestamp, now: Timestamp) -> Progress {
        let reading = Reading { view, service, monitor: Monitor::of(view, service), started, now };
        let (mut progress, mut active) = (Progress::default(), 0);
        for slot in of_service(view, &service.id) {
            active += u64::from(slot.is_active());
            progress.add(&reading, &slot);
        }
        progress.wake_at(progress.batch.next);
        let replicas = if let Mode::Replicated { replicas } = service.spec.mode { replicas } else { active };
        // The tasks of slots that are still to be added may fail.
        progress.open += replicas.saturating_sub(active);
        if active > replicas {
            // Slots without a running task are about to be removed.
            let doomed = progress.outdated.extract_if(.., |slot| !slot.old.is_wanted()).count() as u64;
            (progress.open, progress.held) = (progress.open + doomed, progress.held + doomed);
        }
        // A new task without a node is not busy, so all slots would follow it while their hosts reboot.
        let recovers = |slot: &mut Outdated| slot.urgency == Urgency::Recovering;
        if progress.outdated.iter_mut().any(recovers) && is_untried(view, service) {
            progress.deferred = progress.outdated.extract_if(.., recovers).count();
        }
        // Slots in which the new template has failed come last, and before them those that are known to work.
        let previous = service.previous_spec().map(|spec| &spec.task);
        progress.outdated.sort_by_cached_key(|slot| {
            let failed_at = slot.failed.as_ref().map(|task| task.status.applied_at);
            (slot.urgency, failed_at, !slot.is_broken, previous == Some(&slot.old.spec))
        });
        progress
    }

    fn add(&mut self, reading: &Reading<'_>, slot: &Slot) {
        let is_on_trial = reading.monitor.is_trial && self.batch.add(reading, slot);
        let Standing { position, turn, cause, failure } = reading.standing(slot, is_on_trial);
        self.failures.extend(failure);
        self.total += u64::from(!matches!(position, Position::Untouched | Position::Held));
        self.busy += u64::from(is_on_trial || matches!(turn, Turn::Busy(_)));
        if let Turn::Open(until) | Turn::Busy(until) = turn {
            self.open += 1;
            self.wake_at(until);
        }
        if let Some(cause) = cause {
            let key = key_of(&slot.tasks[0]);
            let here =
                Situation { view: reading.view, service: Some(reading.service), key, slot, now: reading.now };
            match next(&here, cause) {
                Action::Wait(Pause::Until(at)) => self.wake_at(Some(at)),
                Action::Wait(_) => {}
                _ => self.ripe.push((key, cause)),
            }
        }
        match position {
            Position::Untouched | Position::Begun => {}
            Position::Due(outdated) => self.outdated.push(outdated),
            Position::Held => self.held += 1,
            Position::Kept => (self.held, self.kept) = (self.held + 1, self.kept + 1),
            Position::Beside { old, new } => {
                self.held += 1;
                match reading.lacks_room_from(&old, &new) {
                    Some(at) if at <= reading.now => {
                        self.no_room = self.no_room.take().or(Some(new.status.err.clone()))
                    }
                    later => self.wake_at(later),
                }
                self.beside.extend(runs(&old).then_some(old));
            }
        }
    }

    fn wake_at(&mut self, at: Option<Timestamp>) {
        self.next = self.next.into_iter().chain(at).min();
    }

    /// True if a slot is still to be updated.
    pub(crate) fn has_outdated(&self) -> bool {
        !self.outdated.is_empty() || self.deferred > 0
    }

    /// True if all slots are replaced, no new task is starting, and all monitoring periods are over.
    pub(super) fn is_done(&self) -> bool {
        self.open == 0 && self.busy == 0 && self.ripe.is_empty() && !self.has_outdated()
    }

    /// True if no further slot is updated until one of the new tasks runs, or a paused node takes tasks again.
    pub(crate) fn is_blocked(&self, policy: &UpdatePolicy) -> bool {
        let is_at_limit = policy.parallelism != 0 && self.busy >= policy.parallelism;
        let is_rest_held = self.outdated.is_empty() && self.ripe.is_empty();
        (is_at_limit || is_rest_held) && self.next.is_none() && self.batch.phase.is_none()
    }

    /// Returns why the update must pause or roll back, if it must.
    pub(super) fn failure(&self, policy: &UpdatePolicy) -> Option<String> {
        let ended = self.failures.first().filter(|_| self.has_failed(policy));
        let why = ended.map(|task| format!("failure or early termination of task {task}"));
        why.or_else(|| self.no_room.clone()).filter(|_| policy.failure_action != FailureAction::Continue)
    }

    /// True if more slots failed than the policy allows.
    pub(crate) fn has_failed(&self, policy: &UpdatePolicy) -> bool {
        // In thousandths of the slots, compared without dividing.
        let allowed = u64::from(policy.max_failure_permille).saturating_mul(self.total.max(1));
        (self.failures.len() as u64).saturating_mul(1000) > allowed
    }
}

/// Returns the phase of the trial, if one is open.
pub fn trial_phase(view: &View, service: &Service, now: Timestamp) -> Option<TrialPhase> {
    let status = service.update_status().filter(|status| status.state == UpdateState::Updating)?;
    if !is_on_trial(view, service) {
        return None;
    }
    Progress::read(view, service, status.started_at, now).batch.phase.or(Some(TrialPhase::Starting))
}

/// The slots of an open trial: those that have a task with the new template. It passes when each of them has run for the
/// monitoring period after its health was confirmed, or has finished.
#[derive(Debug, Default)]
pub(super) struct Batch {
    has_passed_slot: bool,
    /// True if a slot has no result yet.
    has_open_slot: bool,
    /// The longest wait of a running task without a result.
    pub(super) phase: Option<TrialPhase>,
    /// The next end of a monitoring period.
    pub(super) next: Option<Timestamp>,
}

impl Batch {
    /// Adds a slot. True if it belongs to the batch.
    pub(super) fn add(&mut self, reading: &Reading<'_>, slot: &Slot) -> bool {
        let &Reading { view, service, monitor, started, now } = reading;
        let current = || slot.tasks.iter().filter(|task| !is_dirty(view, task, service));
        let passed_at = |task: &Task| proof(view, task, monitor, now);
        if current().filter_map(|task| passed_at(task)).any(|at| at >= started) {
            self.has_passed_slot = true;
            return true;
        }
        let Some(new) = current().rfind(|task| task.is_wanted()) else { return false };
        let keeps_old = slot.wanted().any(|old| is_dirty(view, old, service) && may_stay(view, old, new));
        // The update tolerates this failure, or it is about to end.
        let has_failed = reading.failures(slot).next().is_some();
        let lacks_place = new.status.wait().is_some();
        // A repeated deploy needs a new result.
        let has_passed_before = passed_at(new).is_some();
        let is_absent =
            lacks_place || waits_for_period(new) || !keeps_old && (has_failed || is_away(view, new));
        if has_passed_before || is_absent {
            return false;
        }
        self.has_open_slot = true;
        if runs(new) {
            let phase =
                if new.status.is_provisional() { TrialPhase::Confirming } else { TrialPhase::Monitoring };
            self.phase = self.phase.max(Some(phase));
            self.next = self.next.into_iter().chain(monitor.ends_at(new).filter(|at| *at > now)).min();
        }
        true
    }

    /// True if the trial is over.
    pub(super) fn has_passed(&self) -> bool {
        self.has_passed_slot && !self.has_open_slot
    }
}
