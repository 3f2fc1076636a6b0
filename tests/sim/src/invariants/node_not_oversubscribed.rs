//! A node has the resources that its tasks reserve when it gets another task. One that is only prepared until the task
//! that it relieves has ended there uses the resources of that one.

use std::sync::Arc;

use swarm_manager_core::slot::succession::takes_place;
use swarm_manager_core::store::View;
use swarm_types::id::NodeId;
use swarm_types::task::Task;
use swarm_types::task::resources::Resources;

use crate::reach;

/// Checks a node that just got a task.
///
/// # Errors
/// Fails if the node has less than its tasks reserve.
pub fn check(view: &View, id: &NodeId) -> Result<(), String> {
    let Some(node) = view.node(id) else { return Ok(()) };
    let holds = |t: &&Arc<Task>| t.status.state.consumes_resources() && !takes_place(view, t);
    let tasks = view.tasks_on_node(id).filter(holds);
    let used = tasks.fold(Resources::default(), |sum, t| sum.plus(t.spec.resources.reservations));
    reach::met_if(used != Resources::default());
    if node.description.resources.covers(used) {
        return Ok(());
    }
    Err(format!("node {id} has {:?}, its tasks reserve {used:?}", node.description.resources))
}
