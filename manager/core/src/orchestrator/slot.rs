//! Slot: the current and former tasks in one slot of a service, and the state of the slot.
//!
//! Reads:   the tasks of one slot.
//! Writes:  nothing.
//! Never:   decides what to do with a slot.
//! Start:   [`Slot::read`].

use std::sync::Arc;

use swarm_types::id::{NodeId, ServiceId};
use swarm_types::task::Task;
use swarm_types::task::policy::RestartCondition;
use swarm_types::task::state::TaskState;

use crate::store::{SlotKey, View};
use crate::task::rules::{Decision, decide};

/// The tasks of one slot, oldest first.
#[derive(Debug, Clone, Default)]
pub struct Slot {
    /// All stored tasks of the slot, whatever their state.
    pub tasks: Vec<Arc<Task>>,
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
        self.wanted().next().is_some() || self.spent().is_some()
    }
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

fn ended_by_itself(task: &Task) -> bool {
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
            (Running, Failed, Any, true), // The restart loop replaces it.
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
