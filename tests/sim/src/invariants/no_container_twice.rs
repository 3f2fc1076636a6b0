//! A task is started once, on one node, also if its container was removed (task model: never restarted). Does
//! not hold for tasks whose container an operator removed: see [`crate::sim::containers::Containers::vanish`].

use std::collections::BTreeMap;

use swarm_types::id::TaskId;

use crate::reach;

/// Host on which each task was started.
#[derive(Debug, Default)]
pub struct NoContainerTwice(BTreeMap<TaskId, usize>);

impl NoContainerTwice {
    /// Records the start of a container; `starts` counts those of the task.
    ///
    /// # Errors
    /// Fails if the task was started before.
    pub fn started(&mut self, host: usize, task: TaskId, starts: u32) -> Result<(), String> {
        reach::met();
        let first = *self.0.entry(task).or_insert(host);
        if first != host {
            return Err(format!("task {task} was started on {first} and {host}"));
        }
        if starts > 1 { Err(format!("task {task} was started {starts} times")) } else { Ok(()) }
    }
}
