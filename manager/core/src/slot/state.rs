//! State: the tasks of one slot, and the one place that says what they amount to.
//!
//! Reads:   the tasks of one slot.
//! Writes:  nothing.
//! Never:   decides what to do with a slot; reads the time.
//! Start:   [`State`], [`Slot::state`].

use std::sync::Arc;

use swarm_types::id::{NodeId, ServiceId};
use swarm_types::task::Task;
use swarm_types::task::origin::Cause;
use swarm_types::task::policy::RestartCondition;
use swarm_types::task::reason::Wait;
use swarm_types::task::state::TaskState;

use crate::store::{SlotKey, View};
use crate::task::rules::{Decision, decide, has_succeeded};

/// State of a slot. It follows from the wanted tasks, of which there are at most two.
#[derive(Debug, Clone, Copy)]
pub enum State<'a> {
    /// No task is wanted, and the slot gets one if it is still needed.
    Empty,
    /// The task waits for a node, for its delay or for its predecessor to stop, or is being started.
    Starting(&'a Arc<Task>),
    /// The task runs, or did when its node went down.
    Serving(&'a Arc<Task>),
    /// The task has ended, and the restart policy has yet to answer.
    Ended(&'a Arc<Task>),
    /// The task has ended and is not replaced. It fills the slot until the template changes.
    Finished(&'a Arc<Task>),
    /// A task has a successor beside it.
    Handover(Handover<'a>),
}

/// Two tasks in one slot: the old one has run, and continues until the new one can take over.
#[derive(Debug, Clone, Copy)]
pub struct Handover<'a> {
    /// The task that holds the slot.
    pub old: &'a Arc<Task>,
    /// Its successor.
    pub new: &'a Arc<Task>,
    /// What has begun the handover.
    pub why: Why,
    /// How far it has come.
    pub stage: Stage,
}

/// What has begun a handover. Only the same may end it, unless a task must leave its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Why {
    /// The new task has another template.
    Update,
    /// The node of the old task was drained or lost.
    Departure,
    /// The rebalancer moves the replica.
    Rebalance,
}

/// How far a handover has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// The new task gets no node, perhaps never.
    Waits(Wait),
    /// The new task is being placed, prepared or started.
    Comes,
    /// The new task has its image and its container, and may not start yet.
    Prepared,
    /// Both tasks run.
    Runs,
    /// Only the new task has ended.
    NewEnded,
    /// Only the old task has ended.
    OldEnded,
    /// Both have ended, as after a power failure of their node.
    BothEnded,
}

impl<'a> Handover<'a> {
    fn of(first: &'a Arc<Task>, last: &'a Arc<Task>) -> Handover<'a> {
        // The age of two tasks from the same millisecond does not show their order.
        let (old, new) = if first.relieves == last.id { (last, first) } else { (first, last) };
        let why = match new.relieves == old.id {
            true if is_move(new) => Why::Rebalance,
            true if continues(new, old) => Why::Departure,
            true | false => Why::Update,
        };
        let stage = match (old.is_live(), new.is_live(), new.status.state) {
            (false, false, _) => Stage::BothEnded,
            (false, true, _) => Stage::OldEnded,
            (true, false, _) => Stage::NewEnded,
            (true, true, TaskState::Running) => Stage::Runs,
            (true, true, TaskState::Ready) if new.desired_state == TaskState::Ready => Stage::Prepared,
            (true, true, _) => new.status.wait().map_or(Stage::Comes, Stage::Waits),
        };
        Handover { old, new, why, stage }
    }
}

/// The tasks of one slot, oldest first.
#[derive(Debug, Clone, Default)]
pub struct Slot {
    /// All stored tasks of the slot, whatever their state.
    pub tasks: Vec<Arc<Task>>,
}

/// A slot of a service.
pub(crate) type SlotId = (ServiceId, SlotKey);

/// Returns the slot of a task with its service.
pub(crate) fn slot_of(task: &Task) -> SlotId {
    (task.service, key_of(task))
}

/// Returns the slot of a task: its number, or its node in a global service.
pub fn key_of(task: &Task) -> SlotKey {
    SlotKey::of(task)
}

/// Returns the key of slot `number` of a replicated service.
pub fn numbered(number: u64) -> SlotKey {
    SlotKey { slot: number, node: NodeId::default() }
}

/// Returns the key of a global service's slot on `node`.
pub fn on_node(node: NodeId) -> SlotKey {
    SlotKey { slot: 0, node }
}

/// Returns the slots of a service, without those that are being removed.
pub(crate) fn of_service<'a>(view: &'a View, service: &ServiceId) -> impl Iterator<Item = Slot> + use<'a> {
    let mut tasks = view.tasks_of_service(service).cloned().peekable();
    let next = move || {
        let mut slot = vec![tasks.next()?];
        let key = key_of(&slot[0]);
        slot.extend(std::iter::from_fn(|| tasks.next_if(|task| key_of(task) == key)));
        Some(slot)
    };
    std::iter::from_fn(next)
        .filter(|slot| slot.iter().any(|task| task.desired_state < TaskState::Remove))
        .map(Slot::of)
}

impl Slot {
    /// Reads the tasks of a slot from the view.
    pub fn read(view: &View, service: &ServiceId, key: SlotKey) -> Slot {
        Slot::of(view.tasks_of_slot(service, key).cloned().collect())
    }

    /// Sorts the tasks of one slot by age. Tasks of the same age (created in one plan) are ordered by values that can
    /// only grow from a task to its replacement, then by id.
    pub fn of(mut tasks: Vec<Arc<Task>>) -> Slot {
        tasks.sort_by_key(|t| {
            (t.meta.created_at, t.spec_version, t.attempt.count, t.start_after.max(t.meta.created_at), t.id)
        });
        Slot { tasks }
    }

    /// Returns the state of the slot.
    pub fn state(&self) -> State<'_> {
        let mut wanted = self.wanted();
        match (wanted.next(), wanted.last()) {
            (None, _) => self.spent().map_or(State::Empty, State::Finished),
            (Some(task), None) if !task.is_live() => State::Ended(task),
            (Some(task), None) if task.status.state == TaskState::Running => State::Serving(task),
            (Some(task), None) => State::Starting(task),
            (Some(first), Some(last)) => State::Handover(Handover::of(first, last)),
        }
    }

    /// Returns the tasks that were created beside this one, oldest first.
    pub(super) fn successors(&self, task: &Task) -> impl DoubleEndedIterator<Item = &Arc<Task>> {
        self.tasks.iter().filter(|other| other.relieves == task.id)
    }

    /// True if the task is still wanted, although a successor has done the work of the slot.
    pub(crate) fn is_outlived(&self, task: &Task) -> bool {
        task.is_wanted() && self.successors(task).any(|new| is_done(new))
    }

    /// Returns the tasks that are meant to run, now or later.
    pub fn wanted(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks.iter().filter(|t| t.is_wanted())
    }

    /// Returns the youngest task. Ignores tasks with the desired state REMOVE, which belong to an earlier slot of this
    /// number or never took over, and relievers that were given up while the older task continued.
    pub fn newest(&self) -> Option<&Arc<Task>> {
        self.tasks.iter().rfind(|t| t.desired_state < TaskState::Remove && !self.was_given_up(t))
    }

    fn was_given_up(&self, task: &Task) -> bool {
        let went_on = |other: &Arc<Task>| {
            other.id == task.relieves
                && other.desired_state < TaskState::Remove
                && (other.is_wanted() || ended_by_itself(other))
        };
        let is_idle = !task.is_wanted() && !is_spent(task);
        is_idle && !task.relieves.is_empty() && self.tasks.iter().any(went_on)
    }

    /// Returns the youngest task if it has ended and its restart policy forbids a replacement: the slot then counts as
    /// filled until the template changes.
    pub fn spent(&self) -> Option<&Arc<Task>> {
        self.newest().filter(|t| is_spent(t))
    }

    /// True if the slot is filled, so that no task has to be created.
    pub fn is_active(&self) -> bool {
        !matches!(self.state(), State::Empty)
    }
}

/// True if a successor has the release of the task, and not that of an update. Their constraints may differ, and so may
/// the directories that their nodes create.
pub(super) fn continues(successor: &Task, task: &Task) -> bool {
    successor.template().matches(task.template())
        || successor.origin.cause != Cause::SpecChanged && successor.spec.runs_as(&task.spec)
}

/// True if the rebalancer has created the task.
pub(crate) fn is_move(task: &Task) -> bool {
    task.origin.cause == Cause::Rebalanced
}

/// True if the task has succeeded and stays in its slot. The reaper deletes a dismissed one, so the slot needs another.
pub(crate) fn is_done(task: &Task) -> bool {
    has_succeeded(task) && task.desired_state < TaskState::Remove
}

/// True if the task has been reported as running, and has not ended.
pub(crate) fn runs(task: &Task) -> bool {
    task.status.state == TaskState::Running
}

fn is_spent(task: &Task) -> bool {
    if task.desired_state != TaskState::Shutdown {
        return false;
    }
    // A task that was stopped on request did not end by itself. In a numbered slot, the condition `none` forbids a
    // second start even then (as in Swarm); on a node that returns to a global service it does not.
    let once_only = task.slot != 0 && task.spec.restart.condition == RestartCondition::None;
    if ended_by_itself(task) { decide(task) == Decision::Never } else { once_only }
}

/// True if the task has ended without a request to stop.
pub(crate) fn ended_by_itself(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Complete | TaskState::Failed | TaskState::Rejected)
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_types::task::TaskSpec;
    use swarm_types::task::policy::RestartPolicy;
    use swarm_types::time::Timestamp;

    fn task(
        id: &str,
        made: u64,
        desired: TaskState,
        state: TaskState,
        condition: RestartCondition,
    ) -> Arc<Task> {
        let mut task = Task { id: id.into(), slot: 1, desired_state: desired, ..Task::default() };
        task.meta.created_at = Timestamp(made);
        task.status.state = state;
        task.spec = Arc::new(TaskSpec {
            restart: RestartPolicy { condition, ..RestartPolicy::default() },
            ..TaskSpec::default()
        });
        Arc::new(task)
    }

    #[test]
    fn a_slot_is_active_while_something_is_wanted_or_spent() {
        use RestartCondition::{Any, None as Never, OnFailure};
        use TaskState::{Complete, Failed, Remove, Running, Shutdown};
        for (desired, state, condition, active) in [
            (Running, Running, Any, true),
            (Running, Failed, Any, true), // It is about to be replaced.
            (Shutdown, Failed, Any, false),
            (Shutdown, Failed, Never, true),
            (Shutdown, Complete, OnFailure, true),
            (Shutdown, Shutdown, OnFailure, false),
            (Shutdown, Shutdown, Never, true),
            (Remove, Failed, Never, false),
        ] {
            let slot = Slot::of(vec![task("a", 1, desired, state, condition)]);
            assert_eq!(slot.is_active(), active, "{desired} {state} {condition:?}");
        }
    }

    #[test]
    fn the_newest_speaks_for_the_slot() {
        let old = task("z", 1, TaskState::Shutdown, TaskState::Complete, RestartCondition::None);
        let new = |desired| task("a", 2, desired, TaskState::Failed, RestartCondition::Any);
        let slot = Slot::of(vec![new(TaskState::Shutdown), old.clone()]);
        assert!(slot.newest().unwrap().id == "a".into() && !slot.is_active());
        let slot = Slot::of(vec![new(TaskState::Remove), old]);
        assert!(slot.newest().unwrap().id == "z".into() && slot.is_active(), "as if it had never been");
    }
}
