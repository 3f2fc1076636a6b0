//! Network problems that nodes have reported: kept in the leader's memory, shown to users.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use swarm_manager_core::store::View;
use swarm_types::id::{NetworkId, NodeId};
use swarm_types::network::set::NetworkProblem;
use swarm_types::node::NodeState;

/// The last reported problems of all nodes.
#[derive(Default)]
pub(crate) struct NetworkProblems(Mutex<BTreeMap<NodeId, Vec<NetworkProblem>>>);

/// False for a report that another node does not answer, if that node is down: this is expected.
pub(crate) fn is_one(problem: &NetworkProblem, view: &View) -> bool {
    let up = |other: NodeId| view.node(&other).is_some_and(|node| node.status.state == NodeState::Ready);
    problem.way_to().is_none_or(up)
}

/// Replaces ids of nodes and networks by names: nodes do not know all names, and users do not know the ids.
pub(crate) fn name(problem: &mut NetworkProblem, view: &View) {
    if let Some(node) = problem.way_to().and_then(|other| view.node(&other)) {
        problem.subject = format!("way to node {}", node.display_name());
    }
    let id = problem.subject.strip_prefix("network ").and_then(|id| id.parse::<NetworkId>().ok());
    if let Some(network) = id.and_then(|id| view.network(&id)) {
        problem.subject = format!("network {}", network.spec.annotations.name);
    }
}

impl NetworkProblems {
    /// Replaces the problems of a node.
    pub(crate) fn note(&self, node: NodeId, problems: Vec<NetworkProblem>) {
        match problems.is_empty() {
            true => drop(self.lock().remove(&node)),
            false => drop(self.lock().insert(node, problems)),
        }
    }

    /// Returns the problems of one node.
    pub(crate) fn of(&self, node: &NodeId, view: &View) -> Vec<NetworkProblem> {
        let mut all = self.lock().get(node).cloned().unwrap_or_default();
        all.retain(|problem| is_one(problem, view));
        all.iter_mut().for_each(|problem| name(problem, view));
        all
    }

    /// Returns the problems of tasks on ready nodes that do not listen on a target port.
    pub(crate) fn of_tasks(&self, view: &View) -> Vec<NetworkProblem> {
        let is_ready =
            |node: &NodeId| view.node(node).is_some_and(|node| node.status.state == NodeState::Ready);
        let all = self.lock();
        let problems = all.iter().filter(|(node, _)| is_ready(node)).flat_map(|(_, problems)| problems);
        problems.filter(|problem| problem.target_task().is_some()).cloned().collect()
    }

    /// Removes all problems, because this manager no longer leads.
    pub(crate) fn clear(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Vec<NetworkProblem>>> {
        self.0.lock().expect("no code panics while it holds the problems")
    }
}
