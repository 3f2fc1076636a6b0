//! Spread: ranks nodes by the placement preferences of a service.
//!
//! Reads:   labels of nodes, the number of the service's tasks on each.
//! Writes:  its own counts.
//! Never:   excludes a node: preferences only change the order.
//! Start:   [`Branches`].
//!
//! Preferences form a tree, as in Docker Swarm: nodes are grouped by the value of the first label, each group by that
//! of the second, and so on. A task is placed in the branch with the fewest tasks, level by level. Nodes without a
//! label form a branch as well.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_types::id::ServiceId;
use swarm_types::node::Node;
use swarm_types::task::placement::Subject;

use super::node_info::NodeInfo;

/// Label values of a node, in the order of the preferences.
pub(super) type Path = Vec<Option<String>>;

/// Number of the service's tasks in each branch.
#[derive(Debug, Clone, Default)]
pub(super) struct Branches<'a> {
    labels: &'a [Subject],
    counts: BTreeMap<Path, u32>,
}

impl<'a> Branches<'a> {
    /// Counts the current tasks.
    pub(super) fn new(labels: &'a [Subject], service: &ServiceId, infos: &[NodeInfo]) -> Self {
        let mut branches = Branches { labels, counts: BTreeMap::new() };
        if !labels.is_empty() {
            infos.iter().for_each(|info| branches.add(info.node(), info.remaining(service).0));
        }
        branches
    }

    /// Adds tasks on a node to the counts.
    pub(super) fn add(&mut self, node: Option<&Arc<Node>>, tasks: u32) {
        let Some(path) = node.map(|node| self.path(node)) else { return };
        for depth in 1..=path.len() {
            *self.counts.entry(path[..depth].to_vec()).or_default() += tasks;
        }
    }

    /// Returns the number of tasks in the branches of a node, the largest branch first. Less is better.
    pub(super) fn crowd(&self, node: Option<&Arc<Node>>) -> Vec<u32> {
        let Some(path) = node.map(|node| self.path(node)) else { return Vec::new() };
        (1..=path.len()).map(|depth| self.counts.get(&path[..depth]).copied().unwrap_or(0)).collect()
    }

    /// Does the same as [`Branches::crowd`], without one task on a node with the path `from`.
    pub(super) fn crowd_without(&self, node: Option<&Arc<Node>>, from: &Path) -> Vec<u32> {
        let mut crowd = self.crowd(node);
        let path = node.map(|node| self.path(node)).unwrap_or_default();
        let shared = path.iter().zip(from).take_while(|(own, other)| own == other).count();
        crowd.iter_mut().take(shared).for_each(|count| *count = count.saturating_sub(1));
        crowd
    }

    /// Returns the label values of a node.
    pub(super) fn path(&self, node: &Node) -> Path {
        self.labels.iter().map(|label| label.label_of(node).map(str::to_owned)).collect()
    }
}
