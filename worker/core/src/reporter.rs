//! Reporter: the task statuses that the dispatcher has not confirmed yet.
//!
//! Reads:   new statuses; the states that the dispatcher has confirmed.
//! Writes:  nothing but its own table.
//! Never:   delays a call to batch statuses: those that arrive during a call go into the next one.
//! Start:   [`Reporter::owe`].

use std::collections::BTreeMap;

use swarm_types::id::TaskId;
use swarm_types::task::TaskStatus;
use swarm_types::task::state::TaskState;

/// Most statuses in one call; keeps it well under the 4 MiB limit of a gRPC message.
pub const MAX_STATUSES: usize = 4096;

/// Unconfirmed statuses, the newest of each task.
#[derive(Debug, Clone, Default)]
pub struct Reporter {
    owed: BTreeMap<TaskId, Owed>,
    under_way: bool,
}

#[derive(Debug, Clone)]
struct Owed {
    status: TaskStatus,
    /// True if the last call contained exactly this status. A new error for the same state is sent again.
    is_sent: bool,
}

impl Reporter {
    /// Queues the newest status of a task.
    pub fn owe(&mut self, task: TaskId, status: &TaskStatus) {
        match self.owed.get(&task) {
            Some(old) if old.status.state > status.state || old.status == *status => {}
            _ => {
                self.owed.insert(task, Owed { status: status.clone(), is_sent: false });
            }
        }
    }

    /// Drops the status of a task that the managers have removed.
    pub fn forget(&mut self, task: TaskId) {
        self.owed.remove(&task);
    }

    /// Marks the call in progress, if any, as lost.
    pub fn interrupted(&mut self) {
        self.under_way = false;
    }

    /// Removes the statuses that the dispatcher has confirmed.
    pub fn taken(&mut self, states: &[(TaskId, TaskState)]) {
        self.under_way = false;
        for (task, state) in states {
            if self.owed.get(task).is_some_and(|owed| owed.is_sent && owed.status.state <= *state) {
                self.owed.remove(task);
            }
        }
    }

    /// True if [`Reporter::next_call`] would return a call.
    pub fn has_call(&self) -> bool {
        !self.under_way && !self.owed.is_empty()
    }

    /// Returns the statuses for the next call; `None` if there are none or a call is in progress.
    pub fn next_call(&mut self) -> Option<Vec<(TaskId, TaskStatus)>> {
        if !self.has_call() {
            return None;
        }
        self.under_way = true;
        let call = self.owed.iter_mut().take(MAX_STATUSES).map(|(id, owed)| {
            owed.is_sent = true;
            (*id, owed.status.clone())
        });
        Some(call.collect())
    }

    /// Number of unconfirmed statuses.
    pub fn len(&self) -> usize {
        self.owed.len()
    }

    /// True if the dispatcher has confirmed all statuses.
    pub fn is_empty(&self) -> bool {
        self.owed.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(state: TaskState) -> TaskStatus {
        TaskStatus { state, ..TaskStatus::default() }
    }

    #[test]
    fn one_call_at_a_time_and_the_newest_of_each_task() {
        let mut reporter = Reporter::default();
        reporter.owe("a".into(), &status(TaskState::Accepted));
        let first = reporter.next_call().unwrap();
        assert_eq!(first, [("a".into(), status(TaskState::Accepted))]);
        reporter.owe("a".into(), &status(TaskState::Ready));
        reporter.owe("a".into(), &status(TaskState::Preparing));
        assert_eq!(reporter.next_call(), None, "one is under way");
        reporter.taken(&[("a".into(), TaskState::Accepted)]);
        assert_eq!(reporter.next_call(), Some(vec![("a".into(), status(TaskState::Ready))]));
        reporter.interrupted();
        assert_eq!(reporter.next_call(), Some(vec![("a".into(), status(TaskState::Ready))]), "still owed");
        reporter.taken(&[("a".into(), TaskState::Ready)]);
        assert!(reporter.is_empty() && reporter.next_call().is_none());
    }

    #[test]
    fn another_reason_for_the_same_state_is_reported_too() {
        let mut reporter = Reporter::default();
        reporter.owe("a".into(), &status(TaskState::Preparing));
        reporter.next_call().unwrap();
        let why = TaskStatus { err: "pull: the registry hangs".into(), ..status(TaskState::Preparing) };
        reporter.owe("a".into(), &why);
        reporter.taken(&[("a".into(), TaskState::Preparing)]);
        assert_eq!(reporter.next_call(), Some(vec![("a".into(), why)]));
    }

    #[test]
    fn a_call_is_bounded() {
        let mut reporter = Reporter::default();
        for n in 0..=MAX_STATUSES {
            reporter.owe(format!("t{n}").into(), &status(TaskState::Running));
        }
        let first = reporter.next_call().unwrap();
        assert_eq!(first.len(), MAX_STATUSES);
        reporter.taken(&first.iter().map(|(id, s)| (*id, s.state)).collect::<Vec<_>>());
        assert_eq!(reporter.next_call().unwrap().len(), 1);
    }
}
