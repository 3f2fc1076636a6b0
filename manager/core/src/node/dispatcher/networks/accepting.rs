//! Accepting: the services that have a task which accepts connections. Their tasks that do not listen yet get none.
//!
//! Reads:   tasks.
//! Writes:  its own index of them.
//! Never:   scans the tasks of a service for a change.
//! Start:   [`Accepting::put`].

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::id::{ServiceId, TaskId};
use swarm_types::task::Task;

/// The tasks that [accept connections](Task::accepts_connections), by service.
#[derive(Debug, Clone, Default)]
pub(super) struct Accepting(BTreeMap<ServiceId, BTreeSet<TaskId>>);

impl Accepting {
    /// Records a task, or its deletion. True if that changes [`Accepting::has`] for its service.
    pub(super) fn put(&mut self, task: &Task, exists: bool) -> bool {
        if exists && task.accepts_connections() {
            let tasks = self.0.entry(task.service).or_default();
            return tasks.insert(task.id) && tasks.len() == 1;
        }
        let was_last =
            self.0.get_mut(&task.service).is_some_and(|tasks| tasks.remove(&task.id) && tasks.is_empty());
        if was_last {
            self.0.remove(&task.service);
        }
        was_last
    }

    /// True if a task of the service accepts connections.
    pub(super) fn has(&self, service: &ServiceId) -> bool {
        self.0.contains_key(service)
    }
}
