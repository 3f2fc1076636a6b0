//! Assignments: the tasks and data objects of a node, sent as one complete set and then as differences.

use std::sync::Arc;

use crate::data::DataObject;
use crate::id::{DataId, TaskId};
use crate::task::Task;

/// One message of the stream from a dispatcher to an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AssignmentsMessage {
    /// Complete set or difference.
    pub kind: AssignmentsKind,
    /// Number of this message. The agent's set has this number once the message is applied.
    pub results_in: u64,
    /// Tasks to add, to change or to remove.
    pub changes: Vec<AssignmentChange>,
    /// Secrets and configs that tasks of `changes` need and the node does not have yet.
    pub put_data: Vec<Arc<DataObject>>,
    /// Secrets and configs that no task of the node needs any more.
    pub remove_data: Vec<DataId>,
}

/// Kind of a message that updates the set of a node, for assignments and for networks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AssignmentsKind {
    /// The complete set, which replaces the agent's. Objects that are missing from it are removed.
    Complete,
    /// A difference to the set of number `applies_to`. An agent with another set requests the complete one.
    Incremental {
        /// Number that the agent's set must have.
        applies_to: u64,
    },
}

/// Change of one task in a node's set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AssignmentChange {
    /// Adds the task, or replaces the one with the same id.
    Update(Arc<Task>),
    /// Removes the task: the agent stops it if it runs, and deletes it.
    Remove(TaskId),
}
