//! [`ClusterCounts`]: numbers of the cluster's objects, for metrics.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use swarm_manager_core::monitoring::alert::wanted;
use swarm_manager_core::store::View;
use swarm_types::data::DataKind;
use swarm_types::id::NodeId;
use swarm_types::meta::STACK_LABEL;
use swarm_types::node::Node;
use swarm_types::task::state::TaskState;

use crate::control_api;
use crate::shared::Shared;

/// Numbers of the cluster's objects as this manager knows them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterCounts {
    /// True if this manager leads.
    pub is_leader: bool,
    /// Nodes by Docker's name of their state.
    pub nodes: BTreeMap<&'static str, u64>,
    /// Tasks by Docker's name of their state.
    pub tasks: BTreeMap<&'static str, u64>,
    /// Number of networks.
    pub networks: u64,
    /// Number of secrets.
    pub secrets: u64,
    /// Number of configs.
    pub configs: u64,
    /// Number of managers that the leader reaches, and of all managers.
    pub managers: (u64, u64),
    /// Tasks of each service.
    pub services: Vec<ServiceCount>,
}

/// Tasks of a service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ServiceCount {
    /// Name of the service.
    pub name: String,
    /// Stack of the service; empty if it belongs to none.
    pub stack: String,
    /// Number of tasks that should run.
    pub wanted: u64,
    /// Number of tasks that run.
    pub running: u64,
}

/// A node that serves metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetricsTarget {
    /// Id of the node.
    pub id: NodeId,
    /// Name of the node.
    pub name: String,
    /// Address of its metrics.
    pub addr: SocketAddr,
}

impl ClusterCounts {
    pub(crate) fn of(shared: &Shared) -> ClusterCounts {
        let (view, status) = (shared.state.view(), shared.raft.status());
        let number = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
        let quorum = status.quorum();
        ClusterCounts {
            is_leader: status.is_leader(),
            managers: (number(quorum.reachable), number(quorum.total)),
            ..ClusterCounts::of_view(&view)
        }
    }

    fn of_view(view: &View) -> ClusterCounts {
        let mut counts = ClusterCounts::default();
        // Also states without an object, so that a series does not end.
        counts.nodes.extend(["unknown", "down", "ready"].map(|state| (state, 0)));
        counts.tasks.extend(TaskState::ALL.iter().map(|state| (state.as_str(), 0)));
        for node in view.nodes() {
            *counts.nodes.entry(node.status.state.as_str()).or_default() += 1;
        }
        for task in view.tasks() {
            *counts.tasks.entry(task.status.state.as_str()).or_default() += 1;
        }
        for data in view.data().filter(|data| !data.is_superseded) {
            match data.kind {
                DataKind::Secret => counts.secrets += 1,
                DataKind::Config => counts.configs += 1,
            }
        }
        counts.networks = view.networks().fold(0, |count, _| count + 1);
        counts.services = view
            .services()
            .map(|service| {
                let (running, wanted) = (control_api::running(view, service), wanted(view, service));
                let annotations = &service.spec.annotations;
                let stack = annotations.labels.get(STACK_LABEL).cloned().unwrap_or_default();
                ServiceCount { name: annotations.name.clone(), stack, wanted, running }
            })
            .collect();
        counts
    }
}

/// Returns the nodes that serve metrics, except those that do it only for themselves.
pub(crate) fn metrics_targets(view: &View) -> Vec<MetricsTarget> {
    let target = |node: &Node| {
        let mut addr = node.description.metrics_addr.filter(|addr| !addr.ip().is_loopback())?;
        if addr.ip().is_unspecified() {
            addr.set_ip(node.status.addr.parse().ok()?);
        }
        Some(MetricsTarget { id: node.id, name: node.display_name().to_owned(), addr })
    };
    view.nodes().filter_map(|node| target(node)).collect()
}

#[cfg(test)]
mod tests {
    use swarm_manager_core::store::Draft;
    use swarm_types::node::NodeState;
    use swarm_types::testing;
    use swarm_types::time::Timestamp;

    use super::*;

    #[test]
    fn only_addresses_for_other_machines_are_targets() {
        let mut draft = Draft::new(View::default(), Timestamp(1));
        for (id, metrics, addr) in [
            ("a", "0.0.0.0:9323", "192.0.2.1"),
            ("b", "127.0.0.1:9323", "192.0.2.2"),
            ("c", "10.0.0.3:9000", "192.0.2.3"),
            ("d", "[::]:9323", "2001:db8::4"),
            ("e", "", "192.0.2.5"),
        ] {
            let mut node = testing::node(id);
            node.description.metrics_addr = metrics.parse().ok();
            node.status.addr = addr.into();
            node.status.state = NodeState::Ready;
            assert!(draft.put_node(node));
        }
        let targets = metrics_targets(&draft);
        let shown: Vec<String> = targets.iter().map(|t| format!("{} {}", t.id, t.addr)).collect();
        assert_eq!(shown, ["a 192.0.2.1:9323", "c 10.0.0.3:9000", "d [2001:db8::4]:9323"]);
        let counts = ClusterCounts::of_view(&draft);
        assert_eq!((counts.nodes["ready"], counts.nodes["down"], counts.tasks["running"]), (5, 0, 0));
    }
}
