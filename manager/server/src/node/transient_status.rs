//! Transient states of tasks (accepted, preparing, starting): kept in the leader's memory and shown to users, but never
//! stored.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use swarm_manager_core::store::{Event, Object, View};
use swarm_types::id::{NodeId, TaskId};
use swarm_types::task::state::TaskState;
use swarm_types::task::{Task, TaskStatus};

use crate::monitoring::watch::Notification;
use crate::raft::state::ClusterState;

/// The transient states of all tasks.
pub(crate) struct TransientStatus {
    state: Arc<ClusterState>,
    statuses: Mutex<BTreeMap<TaskId, TaskStatus>>,
}

impl TransientStatus {
    /// Creates an empty value.
    pub(crate) fn new(state: Arc<ClusterState>) -> Self {
        TransientStatus { state, statuses: Mutex::default() }
    }

    /// Records the transient states in a report of `node`.
    pub(crate) fn note(&self, view: &View, node: &NodeId, statuses: &[(TaskId, TaskStatus)]) {
        for (id, status) in statuses {
            let passes = status.state > TaskState::Assigned && status.state < TaskState::Running;
            let Some(task) = view.task(id).filter(|t| passes && t.node == *node) else { continue };
            if status.state <= task.status.state {
                continue;
            }
            self.lock().insert(*id, status.clone());
            let shown = Task { status: status.clone(), ..task.as_ref().clone() };
            self.state.announce(Notification::Passing(Arc::new(shown)));
        }
    }

    /// Removes the states of tasks that were deleted, or whose stored state is as new.
    pub(crate) fn settle(&self, events: &[Event]) {
        let mut statuses = self.lock();
        for event in events {
            match event {
                Event::Updated { new: Object::Task(task), .. }
                    if statuses.get(&task.id).is_some_and(|s| s.state <= task.status.state) =>
                {
                    statuses.remove(&task.id);
                }
                Event::Deleted(Object::Task(task)) => {
                    statuses.remove(&task.id);
                }
                Event::Created(_) | Event::Updated { .. } | Event::Deleted(_) => {}
            }
        }
    }

    /// Returns the task with its transient state, if that is newer than the stored one.
    pub(crate) fn overlay(&self, task: &Task) -> Option<Task> {
        let statuses = self.lock();
        let status = statuses.get(&task.id).filter(|s| s.state > task.status.state)?;
        Some(Task { status: status.clone(), ..task.clone() })
    }

    /// Returns the tasks that are starting, each with the reason why it does not run yet.
    pub(crate) fn starting(&self) -> BTreeMap<TaskId, String> {
        let statuses = self.lock();
        let starting = statuses.iter().filter(|(_, status)| status.state == TaskState::Starting);
        starting.map(|(id, status)| (*id, status.err.clone())).collect()
    }

    /// Removes all states, because this manager no longer leads.
    pub(crate) fn clear(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<TaskId, TaskStatus>> {
        self.statuses.lock().expect("no code panics while it holds the statuses")
    }
}
