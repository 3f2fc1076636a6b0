//! Invariant: what every control loop relies on in the tasks that the others write.
//!
//! Reads:   a task before and after a write, the other tasks of its slot.
//! Writes:  nothing.
//! Never:   judges what is stored already: odd data must stay repairable.
//! Start:   [`check_put`], [`check_delete`].

use std::sync::Arc;

use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

use crate::store::{SlotKey, View};

/// The invariant that a write would break.
pub(super) type Broken = &'static str;

fn require(holds: bool, invariant: Broken) -> Result<(), Broken> {
    if holds { Ok(()) } else { Err(invariant) }
}

/// Checks a task that is about to be created or changed.
pub(super) fn check_put(view: &View, new: &Task) -> Result<(), Broken> {
    let Some(old) = view.task(&new.id) else { return check_new(view, new) };
    require(new.desired_state >= old.desired_state, "the desired state only increases")?;
    require(new.status.state >= old.status.state, "the state only increases")?;
    require(old.is_live() || new.status.state == old.status.state, "the first final state stands")?;
    require(old.node.is_empty() || new.node == old.node, "a task keeps its node")?;
    require((new.service, new.slot) == (old.service, old.slot), "a task keeps its slot")?;
    // The scheduler marks the directories that the chosen node may create.
    let is_same = Arc::ptr_eq(&new.spec, &old.spec) || new.spec == old.spec;
    require(is_same || old.status.state < TaskState::Assigned, "a task keeps its template")?;
    require(new.relieves == old.relieves, "a task keeps its predecessor")
}

fn check_new(view: &View, new: &Task) -> Result<(), Broken> {
    require(new.is_wanted(), "a new task is wanted")?;
    let tasks = view.tasks_of_slot(&new.service, SlotKey::of(new));
    let mut holders = tasks.filter(|task| task.is_wanted() && task.is_live());
    let holder = holders.next();
    require(holders.next().is_none(), "a slot has at most two tasks that are to run")?;
    require(holder.is_none_or(|holder| new.relieves == holder.id), "a second task relieves the first")?;
    let is_in_slot = |old: &Arc<Task>| (old.service, SlotKey::of(old)) == (new.service, SlotKey::of(new));
    require(
        new.relieves.is_empty() || view.task(&new.relieves).is_some_and(is_in_slot),
        "a task relieves one of its slot",
    )
}

/// Checks a task that is about to be deleted.
pub(super) fn check_delete(task: &Task) -> Result<(), Broken> {
    require(!task.is_wanted(), "a task is stopped before it is deleted")
}

#[cfg(test)]
mod tests {
    use swarm_types::task::TaskSpec;
    use swarm_types::time::Timestamp;

    use super::*;
    use crate::store::Draft;

    fn task(id: &str, slot: u64, state: TaskState) -> Task {
        let (id, node, desired_state) = (id.into(), "n1".into(), TaskState::Running);
        let mut task = Task { id, slot, node, desired_state, ..Task::default() };
        task.status.state = state;
        task
    }

    #[test]
    fn each_invariant_refuses_its_write() {
        use TaskState::{Assigned, Failed, New, Orphaned, Ready, Running, Shutdown};
        let (runs, ended) = (task("runs", 1, Running), task("ended", 2, Failed));
        let successor = |id, slot, old: &str| Task { relieves: old.into(), ..task(id, slot, New) };
        let mut view = Draft::new(View::default(), Timestamp(1));
        for stored in [runs.clone(), ended.clone(), task("old", 3, Running), successor("new", 3, "old")] {
            view.put_task(stored);
        }
        let other_spec = Arc::new(TaskSpec { force_update: 1, ..TaskSpec::default() });
        for (write, broken) in [
            (Task { desired_state: Shutdown, ..runs.clone() }, ""),
            (successor("next", 1, "runs"), ""),
            (task("next", 2, New), ""),
            (Task { desired_state: Ready, ..runs.clone() }, "the desired state only increases"),
            (task("runs", 1, Assigned), "the state only increases"),
            (task("ended", 2, Orphaned), "the first final state stands"),
            (Task { node: "n2".into(), ..runs.clone() }, "a task keeps its node"),
            (task("runs", 4, Running), "a task keeps its slot"),
            (Task { spec: other_spec, ..runs.clone() }, "a task keeps its template"),
            (task("new", 3, New), "a task keeps its predecessor"),
            (Task { desired_state: Shutdown, ..task("next", 4, New) }, "a new task is wanted"),
            (successor("third", 3, "old"), "a slot has at most two tasks that are to run"),
            (task("next", 1, New), "a second task relieves the first"),
            (successor("next", 2, "runs"), "a task relieves one of its slot"),
        ] {
            assert_eq!(check_put(&view, &write).err().unwrap_or_default(), broken);
        }
        assert!(check_delete(&ended).is_err());
        assert!(check_delete(&Task { desired_state: Shutdown, ..ended }).is_ok());
    }
}
