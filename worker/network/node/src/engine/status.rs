//! The status that managers receive: problems of the networks on this node, and the node's network description.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use swarm_types::id::{NetworkId, TaskId};
use swarm_types::network::set::NetworkProblem;
use swarm_types::node::NetworkDescription;
use swarm_worker_executor::NetworkStatus;

use super::Engine;

/// Time for which a task's network may be missing in the set. After that it is reported as a problem, and a
/// task that starts is refused. Managers remove an ended task from the set before this node has removed its
/// links, and the network of a starting task may arrive with the next set.
const UNKNOWN_PATIENCE: Duration = Duration::from_secs(5);

impl Engine {
    /// Updates the list of missing networks. Those that were missing before keep their time.
    pub(super) fn miss(&mut self, unknown: &BTreeMap<TaskId, Vec<NetworkId>>) {
        let now = Instant::now();
        let missing = unknown.iter().flat_map(|(task, networks)| networks.iter().map(|n| (*task, *n)));
        self.unknown = missing.map(|key| (key, *self.unknown.get(&key).unwrap_or(&now))).collect();
    }

    /// Returns the tasks and networks that have been missing in the set for [`UNKNOWN_PATIENCE`] or longer.
    pub(super) fn overdue(&self) -> impl Iterator<Item = &(TaskId, NetworkId)> {
        let long = self.unknown.iter().filter(|(_, since)| since.elapsed() >= UNKNOWN_PATIENCE);
        long.map(|(key, _)| key)
    }

    /// Returns a problem for each task that has been without one of its networks for too long.
    fn missed(&self) -> impl Iterator<Item = NetworkProblem> {
        self.overdue().map(|(task, network)| NetworkProblem {
            subject: format!("task {}", task.short()),
            text: format!(
                "this node has not received its network {} from a manager within 5 s",
                network.short()
            ),
            target: None,
        })
    }

    /// Publishes the current problems and this node's network description, if they have changed.
    pub(super) fn publish(&mut self) {
        let mut problems = self.planned.clone();
        problems.extend(self.broken.clone());
        problems.extend(self.missed());
        problems.extend(self.unanswered());
        problems.extend(self.kernel.problems().borrow().iter().cloned());
        problems.extend(self.tunnel.problems().chain(self.names.problems()).chain(self.holds.problems()));
        problems.extend(self.https.problems().cloned());
        problems.extend(self.reachability.problems(&self.set));
        problems.sort();
        problems.dedup();
        self.floating.set_problems(&problems);
        let description = NetworkDescription {
            keys: self.tunnel.keys.published(),
            tunnel_port: self.tunnel.port(),
            encryption: self.tunnel.encryption.into(),
            data_addr: self.data_addr,
            mtu: self.facts.wire(),
            site: self.site.clone(),
            standalone: self.standalone.requests(),
            configs: self.configs.all().clone(),
            host_addrs: self.host_addrs.clone(),
            floating: self.floating.statuses.borrow().clone(),
            listeners: self.holds.listeners().into_iter().filter(|l| !l.addr.is_loopback()).collect(),
        };
        let now = NetworkStatus { problems, description };
        self.status.send_if_modified(|status| {
            let changed = *status != now;
            *status = now;
            changed
        });
    }
}
