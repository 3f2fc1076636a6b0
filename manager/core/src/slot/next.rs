//! Next: the one action that follows from the state of a slot and a cause.
//!
//! Reads:   a slot, its service, the nodes of its tasks.
//! Writes:  nothing.
//! Never:   looks at another slot: the source of the cause and the budget do.
//! Start:   [`next`], [`Situation::hand_over`].
//!
//! The rows keep one promise: a task that may still serve stops only when its successor runs or is prepared, or when waiting
//! cannot help. A node that is down may only be disconnected, so its task stays if the node returns before the successor runs.

use std::sync::Arc;
use std::time::Duration;

use swarm_types::defaults;
use swarm_types::id::{NodeId, TaskId};
use swarm_types::node::NodeState;
use swarm_types::service::Service;
use swarm_types::task::policy::RestartCondition;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use swarm_types::task::{Attempt, Task};
use swarm_types::time::Timestamp;

use super::action::Start;
use super::budget::Claim;
use super::proof::may_fit_elsewhere;
use super::state::{Handover, Slot, Stage, State, Why, continues, ended_by_itself, key_of};
use super::succession::{has_room, may_overlap};
use crate::node::absence::{is_away, is_lost};
use crate::reason::Reason;
use crate::service::template;
use crate::service::template::Purpose;
use crate::store::{SlotKey, View};
use crate::task::dirty::is_dirty;
use crate::task::rules::{Decision, Unfit, back_off, decide, fits_forever, starts_first, unfit};
use crate::volume::standby::failover::has_failed_over;

/// Time beyond the grace period for withdrawing a task from the networks, killing it, and reporting its end.
const STOP_MARGIN: Duration = Duration::from_secs(30);

/// Why a slot should change. It is not stored: its source derives it again in each pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// Nothing outside the slot: only restarts and starts may be due.
    None,
    /// The service needs this slot.
    Added,
    /// The slot is no longer needed.
    Removed(Reason),
    /// The node of its running task is down. The task may still serve there, and cannot be stopped.
    Lost,
    /// Its task must leave a node that is reachable, and may wait for a successor.
    Drained(Unfit),
    /// This task must stop now.
    Evicted(TaskId, Unfit),
    /// The update has reached the slot. `retry`: the start and the counter of a successor after an earlier one has failed.
    Outdated { urgency: Urgency, retry: Option<(Timestamp, Attempt)> },
    /// The update lets its new task take over when that can.
    Updating,
    /// The replica should move to a better node.
    Rebalance,
    /// The update or the rebalancer gives up the successor.
    Withdrawn(Reason),
    /// The successor can only get the address of the old task.
    AddressNeeded,
}

/// What an update risks in an outdated slot. It takes the slots in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// The slot serves no clients, so it is updated regardless of the parallelism.
    Idle,
    /// The slot is about to serve again with a template that works, as after a reboot.
    Recovering,
    /// The slot serves, or has ended without a fault.
    Serving,
}

/// What to do in a slot.
#[derive(Debug, Clone)]
pub(crate) enum Action {
    /// Nothing for now.
    Wait(Pause),
    /// Create the first task.
    Fill(Start, Reason),
    /// Let a waiting task run.
    Start(Arc<Task>),
    /// Stop a task, and keep it in the history.
    Stop(Arc<Task>, Reason),
    /// Stop a task that its restart policy does not replace.
    Finish(Arc<Task>, Reason),
    /// Stop a successor that never took over, and leave no history.
    Dismiss(Arc<Task>, Reason),
    /// Stop all tasks, and forget the slot.
    Clear(Reason),
    /// Stop a task, and create the next one.
    Replace(Succession),
    /// Create a successor, and let the task continue.
    Relieve(Succession),
    /// Stop the old task before the new one runs, when the budget allows it.
    MakeWay { old: Arc<Task>, new: Arc<Task>, reason: Reason, claim: Claim },
    /// Stop the old task, so that the new one gets its address.
    FreeAddress { old: Arc<Task>, new: Arc<Task> },
}

/// The task that follows `old`.
#[derive(Debug, Clone)]
pub(crate) struct Succession {
    pub(super) old: Arc<Task>,
    pub(super) start: Start,
    pub(super) attempt: Attempt,
    pub(super) reason: Reason,
}

/// What a slot waits for, besides a change of its own tasks, their nodes or its cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pause {
    /// Nothing else.
    Rest,
    /// This time.
    Until(Timestamp),
    /// Another task that gives up its place on this node.
    Room(NodeId),
    /// A change of another slot of the service, or this time.
    Budget(Option<Timestamp>),
}

const REST: Action = Action::Wait(Pause::Rest);

/// A slot at one moment.
pub(crate) struct Situation<'a> {
    pub(crate) view: &'a View,
    /// None for a pre-deploy step, and after the removal of the service: such tasks are only ever stopped.
    pub(crate) service: Option<&'a Service>,
    pub(crate) key: SlotKey,
    pub(crate) slot: &'a Slot,
    pub(crate) now: Timestamp,
}

/// Returns the next action of a slot.
pub(crate) fn next(here: &Situation<'_>, cause: Cause) -> Action {
    match (here.slot.state(), cause) {
        (_, Cause::Removed(reason)) => Action::Clear(reason),
        (_, Cause::Evicted(id, why)) => here.view.task(&id).map_or(REST, |task| here.evict(task, why)),
        (State::Empty, Cause::Added) => here.fill(),
        (_, Cause::Added) => REST,
        (State::Handover(handover), _) => here.hand_over(handover, cause),

        (State::Starting(task), Cause::None) => here.start(task),
        (State::Ended(task), Cause::None) => here.restart(task),

        (State::Starting(task), Cause::Drained(why)) => here.evict(task, why),
        (State::Serving(task), Cause::Drained(why)) if !here.can_move(task) => here.evict(task, why),
        (State::Serving(task), Cause::Drained(why)) => here.relieve(task, why),
        (State::Serving(task), Cause::Lost) if here.can_move(task) => here.relieve(task, Unfit::Down),
        (State::Serving(task), Cause::Rebalance) => {
            Action::Relieve(succession(task, Start::After(here.now), Reason::Rebalancing))
        }

        (
            State::Starting(task) | State::Serving(task) | State::Ended(task) | State::Finished(task),
            Cause::Outdated { urgency, retry },
        ) => here.update(task, urgency, retry),
        (State::Serving(task), Cause::Updating) if here.slot.is_outlived(task) => {
            Action::Stop(task.clone(), Reason::SpecChanged)
        }

        (State::Empty | State::Starting(_) | State::Serving(_) | State::Ended(_) | State::Finished(_), _) => {
            REST
        }
    }
}

/// Whether the two tasks of a handover may run at the same time.
#[derive(Clone, Copy)]
enum Order {
    StartFirst,
    StopFirst,
}

impl Situation<'_> {
    /// The rows of [`next`] for a slot with two tasks.
    fn hand_over(&self, Handover { old, new, why, stage }: Handover<'_>, cause: Cause) -> Action {
        use Cause::{AddressNeeded, Drained, Lost, Rebalance, Updating, Withdrawn};
        use Order::{StartFirst, StopFirst};
        let order = if may_overlap(self.view, old, new) { StartFirst } else { StopFirst };
        let stop = |task: &Arc<Task>, reason| Action::Stop(task.clone(), reason);
        let make_way = |old, reason, claim| Action::MakeWay { old, new: new.clone(), reason, claim };
        match (stage, cause, order) {
            // The slot falls back to one task. A paused update has left the old one in place, so that is restarted.
            (Stage::BothEnded, ..) if self.service.is_some_and(is_on_hold) => stop(new, Reason::SpecChanged),
            (Stage::BothEnded | Stage::OldEnded, ..) => stop(old, Reason::SpecChanged),
            (Stage::NewEnded, Lost | Drained(_), _) if why != Why::Update && ended_by_itself(new) => {
                self.restart(new)
            }
            (Stage::NewEnded, ..) => stop(new, Reason::SpecChanged),
            (_, Withdrawn(reason), _) if why == Why::Update => stop(new, reason),
            (_, Withdrawn(reason), _) => Action::Dismiss(new.clone(), reason),

            // The new task serves, so the old one costs nothing.
            (Stage::Runs, Lost, _) => self.evict(old, Unfit::Down),
            (Stage::Runs, Drained(unfit), _) => self.evict(old, unfit),
            (Stage::Runs, Updating, _) => stop(old, Reason::SpecChanged),
            (Stage::Runs, Cause::None, _) if why == Why::Departure => stop(old, Reason::Relieved),
            (Stage::Runs, Cause::None, _) if why == Why::Rebalance => stop(old, Reason::Rebalancing),

            // The old task stops first, and the replica is down until the new one runs.
            (Stage::Prepared, Drained(unfit), _) if !starts_first(self.view, old) => {
                make_way(with_error(old, unfit), unfit.reason(), Claim::Drain)
            }
            (Stage::Prepared, Updating, StopFirst) if new.start_after > self.now => until(new.start_after),
            (Stage::Prepared, Updating, StopFirst) => {
                make_way(old.clone(), Reason::SpecChanged, Claim::Update)
            }
            (Stage::Prepared, Rebalance, StopFirst) => {
                make_way(old.clone(), Reason::Rebalancing, Claim::Move)
            }
            (Stage::Waits(_), Drained(unfit), _) => {
                make_way(with_error(old, unfit), unfit.reason(), Claim::DrainWithoutPlace)
            }
            (Stage::Waits(_), AddressNeeded, _) => Action::FreeAddress { old: old.clone(), new: new.clone() },

            // The node has returned and reported on the old task, or takes tasks again.
            (_, Cause::None, _) if why == Why::Departure && !is_lost(old) => {
                Action::Dismiss(new.clone(), Reason::NodeFits)
            }

            (_, Cause::None | Lost | Drained(_), StartFirst) => self.start(new),
            (_, Cause::None | Lost | Drained(_), StopFirst) if new.node == old.node => {
                Action::Wait(Pause::Room(new.node))
            }
            _ => REST,
        }
    }

    fn fill(&self) -> Action {
        match self.key.slot {
            // A task that had to leave while the node was absent or drained may still be running.
            0 if self.slot.tasks.iter().any(|task| task.is_live()) => {
                Action::Fill(Start::After(self.now), Reason::NodeFits)
            }
            0 => Action::Fill(Start::Now, Reason::NodeFits),
            _ => Action::Fill(Start::Now, Reason::ScaledUp),
        }
    }

    /// Starts a waiting task when its delay is over and the earlier tasks of its slot have stopped.
    fn start(&self, task: &Arc<Task>) -> Action {
        if task.desired_state != TaskState::Ready || self.service.is_none() {
            return REST;
        }
        if task.start_after > self.now {
            return until(task.start_after);
        }
        let stopping =
            || self.slot.tasks.iter().filter(|old| !old.is_wanted() && may_still_run(self.view, old));
        let earliest = task.meta.created_at.max(task.status.applied_at).plus(defaults::RESTART_WAIT_OLD);
        let gives_up_at = stopping().map(|old| killed_by(old).max(earliest)).max();
        let holds_place = stopping().any(|old| old.id == task.relieves && old.node == task.node);
        match gives_up_at {
            Some(at) if self.now < at => until(at),
            _ if holds_place && !has_room(self.view, task) => Action::Wait(Pause::Room(task.node)),
            _ => Action::Start(task.clone()),
        }
    }

    /// Applies the restart policy to a task that has ended.
    fn restart(&self, task: &Arc<Task>) -> Action {
        let Some(service) = self.service else { return REST };
        let node = self.view.node(&task.node).map(Arc::as_ref);
        let is_stopped_by_node = task.status.state == TaskState::Shutdown || unfit(task, node).is_some();
        let rejections = if task.lacks_folder() { task.attempt.rejections.saturating_add(1) } else { 0 };
        let replace = |start, attempt| {
            let attempt = Attempt { rejections, ..attempt };
            Action::Replace(Succession { attempt, ..succession(task, start, Reason::TaskEnded) })
        };
        match decide(task) {
            // It was rejected during its delay. A spec that no node can prepare would otherwise be retried without a pause.
            _ if task.start_after > self.now => until(task.start_after),
            Decision::Never if task.spec.restart.max_attempts > 0 => {
                Action::Finish(task.clone(), Reason::AttemptsUsedUp)
            }
            Decision::Never => Action::Finish(task.clone(), Reason::TaskEnded),
            // A global task cannot move. Its slot is filled again, without a delay, once the node takes tasks.
            Decision::At(..) if task.slot == 0 && is_stopped_by_node => {
                Action::Stop(task.clone(), Reason::TaskEnded)
            }
            Decision::At(..) if may_fit_elsewhere(self.view, self.slot, task) => {
                replace(Start::Now, task.attempt)
            }
            Decision::At(at, attempt) => {
                let attempt = self.carry_over(service, task, attempt);
                let (at, attempt) = back_off(self.view, task, at, attempt);
                replace(if at <= self.now { Start::Now } else { Start::After(at) }, attempt)
            }
        }
    }

    /// Returns the counter with which a task is restarted. The attempts of one release do not count against another.
    fn carry_over(&self, service: &Service, task: &Task, attempt: Attempt) -> Attempt {
        let next = template::choose(self.view, service, key_of(task), Purpose::Replace(task));
        let is_corrected = next.version != task.spec_version && is_dirty(self.view, task, service);
        match task.status.state {
            _ if is_corrected => Attempt::default(),
            TaskState::Failed | TaskState::Rejected => {
                Attempt { failing_since: task.failing_since(), ..attempt }
            }
            _ => Attempt { failing_since: Timestamp::ZERO, ..attempt },
        }
    }

    /// True if a task on another node can take the place of this one.
    fn can_move(&self, task: &Task) -> bool {
        self.service.is_some() && may_change_node(task)
    }

    /// Gives a successor to a running task that must leave its node, unless the restart policy has given up on those.
    fn relieve(&self, task: &Arc<Task>, why: Unfit) -> Action {
        let last = self.slot.successors(task).rfind(|new| ended_by_itself(new));
        let given_up = last.filter(|new| continues(new, task) && decide(new) == Decision::Never);
        let may_run_beside = why == Unfit::Down || starts_first(self.view, task);
        let start = if may_run_beside { Start::Now } else { Start::After(self.now) };
        match given_up.map(|new| new.status.state) {
            None => Action::Relieve(succession(task, start, why.reason())),
            Some(TaskState::Complete) => self.evict(task, why),
            Some(_) => REST,
        }
    }

    /// Stops a task that must leave its node. Its replacement has no delay, and does not count as a restart.
    fn evict(&self, task: &Task, why: Unfit) -> Action {
        let other = self.slot.wanted().find(|other| other.id != task.id && other.is_live());
        let is_unreachable = matches!(why, Unfit::Removed | Unfit::Down | Unfit::Left | Unfit::FailedOver);
        let start = match task.desired_state {
            TaskState::Ready => Start::After(task.start_after),
            _ if is_unreachable => Start::Now,
            _ => Start::After(self.now),
        };
        let (task, reason) = (with_error(task, why), why.reason());
        match other {
            None if self.can_move(&task) => Action::Replace(succession(&task, start, reason)),
            Some(old) if old.id == task.relieves => Action::Dismiss(task, reason),
            _ if task.slot != 0 && task.spec.restart.condition == RestartCondition::None => {
                Action::Finish(task, reason)
            }
            _ => Action::Stop(task, reason),
        }
    }

    /// Begins the update of a slot. A task that may serve continues while the new one is prepared.
    fn update(&self, old: &Arc<Task>, urgency: Urgency, retry: Option<(Timestamp, Attempt)>) -> Action {
        let node = self.view.node(&old.node);
        let fits =
            self.service.zip(node).is_some_and(|(service, node)| fits_forever(&service.spec.task, node));
        let after = |start, attempt| Succession { attempt, ..succession(old, start, Reason::SpecChanged) };
        // A task with a node may already run, and a waiting one may wait for its own predecessor to stop.
        let must_wait = old.status.state.consumes_resources() || old.desired_state == TaskState::Ready;
        match old.status.state {
            // The node gets the new task when it returns, if the new template fits it.
            _ if old.slot == 0 && (is_away(self.view, old) || !fits) => {
                Action::Stop(old.clone(), Reason::SpecChanged)
            }
            TaskState::Running if urgency != Urgency::Idle => {
                let (at, attempt) = retry.unwrap_or_default();
                Action::Relieve(after(Start::After(at.max(self.now)), attempt))
            }
            _ if must_wait => Action::Replace(after(Start::After(self.now), Attempt::default())),
            _ => Action::Replace(after(Start::Now, Attempt::default())),
        }
    }
}

fn until(at: Timestamp) -> Action {
    Action::Wait(Pause::Until(at))
}

/// Returns the succession in which the restart counter stays as it is.
fn succession(old: &Arc<Task>, start: Start, reason: Reason) -> Succession {
    Succession { old: old.clone(), start, attempt: old.attempt, reason }
}

/// Returns the task with the reason for its departure, which users see as its error.
fn with_error(task: &Task, why: Unfit) -> Arc<Task> {
    let mut task = task.clone();
    task.status.set_err(TaskReason::Other, why.to_string());
    Arc::new(task)
}

/// True if the task is not tied to its node, and its restart policy allows another one.
pub(super) fn may_change_node(task: &Task) -> bool {
    task.slot != 0 && task.spec.restart.condition != RestartCondition::None
}

fn is_on_hold(service: &Service) -> bool {
    service.is_paused() || service.is_held()
}

/// Returns the time by which a reachable node has ended a task that is to stop, and has reported that.
fn killed_by(task: &Task) -> Timestamp {
    let grace = task.spec.container.stop_grace_period.unwrap_or(defaults::STOP_GRACE_PERIOD);
    task.meta.updated_at.plus(grace).plus(STOP_MARGIN)
}

fn may_still_run(view: &View, task: &Task) -> bool {
    let reachable = view.node(&task.node).is_some_and(|n| n.status.state != NodeState::Down);
    task.is_live() && task.status.state >= TaskState::Assigned && reachable && !has_failed_over(view, task)
}

#[cfg(test)]
mod tests;
