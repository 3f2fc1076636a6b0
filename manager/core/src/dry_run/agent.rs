//! Agent: the reports of nodes in a dry run, on which every container starts and every job succeeds.
//!
//! Reads:   tasks, their nodes, the dependencies of services.
//! Writes:  nothing.
//! Never:   reports for a node that is not ready.
//! Start:   [`next_state`].

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::id::ServiceId;
use swarm_types::node::NodeState;
use swarm_types::service::DependencyCondition;
use swarm_types::task::Task;
use swarm_types::task::policy::RestartCondition;
use swarm_types::task::state::TaskState;

use crate::store::View;

/// Returns the state that the agent of a task reports next; none if it has nothing to do.
pub(super) fn next_state(view: &View, task: &Task) -> Option<TaskState> {
    if !task.status.state.consumes_resources() || !has_agent(view, task) {
        return None;
    }
    let next = if task.is_wanted() { task.desired_state } else { TaskState::Shutdown };
    (next > task.status.state).then_some(next)
}

/// Returns the running tasks of these services that end by themselves: those of jobs, and of services for whose end
/// another one waits.
pub(super) fn ending(view: &View, services: &BTreeSet<ServiceId>) -> Vec<Arc<Task>> {
    let dependencies = view.services().flat_map(|service| &service.spec.depends_on);
    let awaited: BTreeSet<ServiceId> = dependencies
        .filter(|dependency| matches!(dependency.condition, DependencyCondition::Completed))
        .filter_map(|dependency| view.service_by_name(&dependency.service).map(|service| service.id))
        .collect();
    let ends = |task: &&Arc<Task>| {
        let is_repeated = task.spec.restart.condition == RestartCondition::Any;
        let runs_once = task.spec.job || (awaited.contains(&task.service) && !is_repeated);
        runs_once && task.status.state == TaskState::Running && task.is_wanted() && has_agent(view, task)
    };
    services.iter().flat_map(|id| view.tasks_of_service(id)).filter(ends).cloned().collect()
}

fn has_agent(view: &View, task: &Task) -> bool {
    view.node(&task.node).is_some_and(|node| node.status.state == NodeState::Ready)
}
