//! Absence: status texts of absent nodes and of their tasks, and tests for them.
//!
//! Reads:   a node, a task.
//! Writes:  nothing.
//! Never:   decides what happens to the tasks.
//! Start:   [`has_left`], [`is_lost`].

use swarm_types::node::{Node, NodeReason, NodeState};
use swarm_types::task::Task;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;

use crate::store::View;

/// Status message of a node that left the cluster: it stops its containers, and does not return under this id.
pub const LEFT: &str = "node said good-bye";
/// Status message of a node in state Unknown: its daemon is silent, but its host answers.
pub const AWAY: &str = "the daemon does not answer, its host does: tasks stay there for now";
/// Status message of a node whose host is shutting down or rebooting.
pub const SHUTTING_DOWN: &str = "node is shutting down";
/// Status message of a node that is Down after it announced its shutdown.
pub const SHUT_DOWN: &str = "node was shut down";
/// Error of a task that was running when its node went down. Cleared once the node's agent reports the task's state, or
/// has been back for a moment without reporting a change.
pub const NODE_DOWN: &str = "node is down";

/// True if the node is Down because it left the cluster.
pub fn has_left(node: &Node) -> bool {
    node.status.state == NodeState::Down && node.status.reason == NodeReason::Left
}

/// True if the task ran when its node went down and is still wanted: its current state is unknown.
pub fn is_lost(task: &Task) -> bool {
    task.is_wanted() && task.status.state == TaskState::Running && task.status.reason == TaskReason::NodeDown
}

/// True if the task is [lost](is_lost) and its node still down. Once the node is back, the task probably runs there.
pub fn is_away(view: &View, task: &Task) -> bool {
    is_lost(task) && view.node(&task.node).is_none_or(|node| node.status.state == NodeState::Down)
}
