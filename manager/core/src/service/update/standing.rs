//! Standing: where one slot stands in an update.
//!
//! Reads:   a slot, its service, nodes.
//! Writes:  nothing.
//! Never:   compares one slot with another.
//! Start:   [`Reading::standing`].

use std::sync::Arc;
use std::time::Duration;

use swarm_types::id::TaskId;
use swarm_types::node::Node;
use swarm_types::service::Service;
use swarm_types::task::origin;
use swarm_types::task::reason::Wait;
use swarm_types::task::state::TaskState;
use swarm_types::task::{Task, TaskSpec};
use swarm_types::time::Timestamp;

use crate::node::absence::{is_away, is_lost};
use crate::reason::Reason;
use crate::scheduler::feasibility;
use crate::slot::proof::{Monitor, has_no_place, is_broken, may_stay, recovers};
use crate::slot::state::{Handover, Slot, State, Why, is_done, runs};
use crate::slot::{Cause, Urgency};
use crate::store::View;
use crate::task::dirty::is_dirty;
use crate::task::rules::{Decision, decide, fits_forever, policy, waits_for_period};

/// Time after which a new task that waits for an address counts as one without a place. Addresses of other services are
/// free again within 40 s.
const ADDRESS_WAIT: Duration = Duration::from_secs(60);

/// Where a slot stands in an update.
#[derive(Debug, Default)]
pub(super) struct Standing {
    pub(super) position: Position,
    pub(super) turn: Turn,
    /// What the update asks of the outdated task that a newer one has made needless.
    pub(super) cause: Option<Cause>,
    /// A new task that has ended by itself.
    pub(super) failure: Option<TaskId>,
}

/// How far the update has replaced the task of a slot.
#[derive(Debug, Default)]
pub(super) enum Position {
    /// The update has nothing to replace here.
    #[default]
    Untouched,
    /// The old task is next, when the parallelism allows it.
    Due(Outdated),
    /// The old task stays until its node takes tasks again.
    Held,
    /// The old task stays, because the new one cannot start and is not tried again.
    Kept,
    /// This outdated task has a new one beside it.
    Beside { old: Arc<Task>, new: Arc<Task> },
    /// The update has created a task here.
    Begun,
}

/// The part of a slot in the pace of the update.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Turn {
    /// Nothing waits for it.
    #[default]
    Over,
    /// The update cannot end before an event, or this time.
    Open(Option<Timestamp>),
    /// The same, and the slot counts against the parallelism.
    Busy(Option<Timestamp>),
}

/// A slot that the update has yet to begin.
#[derive(Debug)]
pub(super) struct Outdated {
    pub(super) old: Arc<Task>,
    pub(super) urgency: Urgency,
    /// See [`is_broken`].
    pub(super) is_broken: bool,
    /// Last task of this update that ended beside the old one, which continues.
    pub(super) failed: Option<Arc<Task>>,
}

/// An update at one moment.
pub(super) struct Reading<'a> {
    pub(super) view: &'a View,
    pub(super) service: &'a Service,
    pub(super) monitor: Monitor,
    /// Time at which the update began.
    pub(super) started: Timestamp,
    pub(super) now: Timestamp,
}

impl Reading<'_> {
    /// Returns where a slot stands. `is_on_trial`: it belongs to the first batch, which has not passed yet.
    pub(super) fn standing(&self, slot: &Slot, is_on_trial: bool) -> Standing {
        let withdrawn = Cause::Withdrawn(Reason::SpecChanged);
        let mut standing = match slot.state() {
            State::Handover(Handover { old, new, why, .. }) => match (self.is_old(old), self.is_old(new)) {
                (true, false) => self.beside(slot, old, new, Cause::Updating, is_on_trial),
                // A rollback has made the task that holds the slot the current one again.
                (false, true) => self.beside(slot, new, old, withdrawn, is_on_trial),
                // The successor of an earlier update is needless. That of a drain is needed until the slot's turn.
                (true, true) => {
                    Standing { cause: (why == Why::Update).then_some(withdrawn), ..self.outdated(slot, old) }
                }
                (false, false) => self.current(slot, Some(new)),
            },
            State::Starting(task) | State::Serving(task) | State::Ended(task) | State::Finished(task)
                if self.is_old(task) =>
            {
                self.outdated(slot, task)
            }
            State::Starting(task) | State::Serving(task) | State::Ended(task) => {
                self.current(slot, Some(task))
            }
            State::Empty | State::Finished(_) => self.current(slot, None),
        };
        standing.failure = self.failures(slot).next().map(|task| task.id);
        if !matches!(standing.turn, Turn::Busy(_)) && is_broken(self.monitor, slot, self.now) {
            self.await_repair(slot, &mut standing);
        }
        standing
    }

    pub(super) fn is_old(&self, task: &Task) -> bool {
        is_dirty(self.view, task, self.service)
    }

    /// Returns the tasks that have the new template, and were created during this update.
    pub(super) fn own<'s>(&self, slot: &'s Slot) -> impl DoubleEndedIterator<Item = &'s Arc<Task>> {
        slot.tasks.iter().filter(|task| task.meta.created_at >= self.started && !self.is_old(task))
    }

    pub(super) fn failures<'s>(&self, slot: &'s Slot) -> impl DoubleEndedIterator<Item = &'s Arc<Task>> {
        self.own(slot).filter(|task| self.monitor.fails_update(self.view, slot, task))
    }

    /// Returns the time if it is still to come.
    pub(super) fn later(&self, at: Timestamp) -> Option<Timestamp> {
        (at > self.now).then_some(at)
    }

    /// Returns the time until which a failure keeps its slot busy: the other slots of the batch must show their result first.
    fn pause_after(&self, failed: &Task) -> Option<Timestamp> {
        let policy = policy(self.service);
        self.later(failed.status.applied_at.plus(policy.delay.max(policy.watch())))
    }

    /// Reads a slot that has no task with the new template.
    fn outdated(&self, slot: &Slot, old: &Arc<Task>) -> Standing {
        let at = |position| Standing { position, ..Standing::default() };
        if slot.is_outlived(old) && self.own(slot).any(|new| is_done(new)) {
            return Standing { cause: Some(Cause::Updating), ..Standing::default() };
        }
        if is_held(self.view, &self.service.spec.task, old) {
            return at(Position::Held);
        }
        if is_over(self.view, self.service, old) {
            return at(Position::Untouched);
        }
        let failed = self.failures(slot).next_back().filter(|_| old.is_wanted());
        if failed.is_some_and(|task| decide(task) == Decision::Never) {
            return at(Position::Kept);
        }
        if let Some(until) = failed.and_then(|task| self.pause_after(task)) {
            return Standing { turn: Turn::Busy(Some(until)), ..at(Position::Begun) };
        }
        let is_broken = is_broken(self.monitor, slot, self.now);
        let is_idle = old.status.state < TaskState::Running
            || old.desired_state == TaskState::Ready
            || is_broken && !runs(old)
            || is_away(self.view, old);
        let urgency = if !is_idle {
            Urgency::Serving
        } else if !is_broken && recovers(self.service, old) {
            Urgency::Recovering
        } else {
            Urgency::Idle
        };
        at(Position::Due(Outdated { old: old.clone(), urgency, is_broken, failed: failed.cloned() }))
    }

    /// Reads a slot in which an old and a new task are wanted. `cause` ends that.
    fn beside(
        &self,
        slot: &Slot,
        old: &Arc<Task>,
        new: &Arc<Task>,
        cause: Cause,
        is_on_trial: bool,
    ) -> Standing {
        let stays = is_on_trial && runs(new) && may_stay(self.view, old, new);
        // While the old task runs, earlier tries have had their turn.
        let turn = match runs(old) {
            true => self.turn(slot, new, &[new], None),
            false => self.turn_since_start(slot, new),
        };
        let position = Position::Beside { old: old.clone(), new: new.clone() };
        Standing { position, turn, cause: (!stays).then_some(cause), failure: None }
    }

    /// Reads a slot that has no outdated task any more.
    fn current(&self, slot: &Slot, new: Option<&Arc<Task>>) -> Standing {
        let is_replaced = self.own(slot).next().is_some() && slot.tasks.iter().any(|task| self.is_old(task));
        let turn = match (new, self.own(slot).find(|task| is_done(task))) {
            // The new template has run to its end.
            (Some(new), _) if waits_for_period(new) && self.failures(slot).next().is_none() => Turn::Over,
            (Some(new), _) if new.meta.created_at >= self.started || is_started_by_update(new) => {
                self.turn_since_start(slot, new)
            }
            (None, Some(done)) => {
                let since = first_run(self.own(slot)).unwrap_or(done.status.applied_at);
                let until = self.later(since.plus(policy(self.service).delay));
                until.map_or(Turn::Over, |at| Turn::Busy(Some(at)))
            }
            (Some(_), _) | (None, None) => Turn::Over,
        };
        let position = if is_replaced { Position::Begun } else { Position::Untouched };
        Standing { position, turn, ..Standing::default() }
    }

    fn turn_since_start(&self, slot: &Slot, new: &Arc<Task>) -> Turn {
        let begun = Vec::from_iter(self.own(slot).chain([new]));
        self.turn(slot, new, &begun, self.failures(slot).next())
    }

    /// A slot is busy until its new task runs and the delay after that is over, and open until the end of the monitoring
    /// period. `begun`: the tasks of the update that count. `failure`: the first of them that has failed.
    fn turn(&self, slot: &Slot, new: &Task, begun: &[&Arc<Task>], failure: Option<&Arc<Task>>) -> Turn {
        let policy = policy(self.service);
        let (busy, monitored) = match (failure, first_run(begun.iter().copied())) {
            (None, None) => return self.turn_before_start(slot, new, begun),
            // A task that ends later, and is restarted, has already had its turn. One that a drain or a reboot has stopped
            // may not have been monitored.
            (None, Some(since)) => {
                let seen =
                    begun.iter().filter(|task| task.status.state != TaskState::Shutdown && !is_lost(task));
                let seen_since = first_run(seen.copied()).unwrap_or(since);
                (self.later(since.plus(policy.delay)), self.later(seen_since.plus(policy.watch())))
            }
            (Some(_), _) if runs(new) => {
                let since = new.status.running_since;
                (self.later(since.plus(policy.delay)), self.later(since.plus(policy.watch())))
            }
            (Some(failed), _) => (self.pause_after(failed), None),
        };
        match (busy, monitored) {
            (Some(_), _) => Turn::Busy(busy),
            (None, None) if runs(new) && !self.monitor.is_about_to_fail(new) => Turn::Over,
            (None, _) => Turn::Open(monitored),
        }
    }

    /// A new task without a node delays the other slots only if a running task has made way for it, or is about to.
    fn turn_before_start(&self, slot: &Slot, new: &Task, begun: &[&Arc<Task>]) -> Turn {
        // The old task may have been deleted, but its successor shows that it had to wait.
        let has_made_way = slot.wanted().any(|task| self.is_old(task))
            || begun.iter().any(|task| !task.start_after.is_zero());
        let is_placed = new.status.state >= TaskState::Assigned;
        let is_busy = is_placed || has_made_way && !has_no_place(self.view, slot, new);
        if is_busy { Turn::Busy(None) } else { Turn::Open(None) }
    }

    /// Keeps a broken slot busy until a task with the new template has passed the monitoring period there, or has failed in
    /// this update. Otherwise each attempt at a release would stop another healthy task.
    fn await_repair(&self, slot: &Slot, standing: &mut Standing) {
        if self.own(slot).any(|task| self.monitor.has_failed(task)) {
            return;
        }
        let new = slot.wanted().filter(|task| !self.is_old(task)).last();
        match (new, slot.state()) {
            (Some(new), _) if !has_no_place(self.view, slot, new) && !is_away(self.view, new) => {
                standing.turn = Turn::Busy(self.monitor.ends_at(new).and_then(|end| self.later(end)));
            }
            // It is not restarted, so its earlier failure is the result.
            (None, State::Finished(last)) if !self.is_old(last) => {
                (standing.position, standing.failure) = (Position::Begun, Some(last.id));
            }
            _ => {}
        }
    }

    /// Returns the time from which it is a failure that `new` gets no node while `old` serves; none if it does not wait.
    pub(super) fn lacks_room_from(&self, old: &Task, new: &Task) -> Option<Timestamp> {
        let patience = match new.status.wait()? {
            Wait::Service => return None,
            Wait::Network => self.monitor.period.max(ADDRESS_WAIT),
            Wait::Data | Wait::Node => self.monitor.period,
        };
        let is_excused =
            is_away(self.view, old) || is_held(self.view, &new.spec, new) || fits_its_node(self.view, new);
        (!is_excused).then(|| new.status.applied_at.plus(patience))
    }
}

/// Returns the time at which the first of the tasks began to run.
fn first_run<'a>(tasks: impl Iterator<Item = &'a Arc<Task>>) -> Option<Timestamp> {
    tasks.map(|task| task.status.running_since).filter(|since| !since.is_zero()).min()
}

/// True if the task has a node and does not run yet, and an update has created it, perhaps before that was paused.
fn is_started_by_update(task: &Task) -> bool {
    task.origin.cause == origin::Cause::SpecChanged
        && (TaskState::Assigned..TaskState::Running).contains(&task.status.state)
}

/// True if a global task has ended on a node that the new template does not fit: no new task is created there.
fn is_over(view: &View, service: &Service, task: &Task) -> bool {
    let fits = |node: &Arc<Node>| fits_forever(&service.spec.task, node);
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
