//! Keeps new connections away from tasks on nodes that do not answer and from local tasks that have ended, as
//! long as the service has other tasks.
//!
//! Managers take ended tasks and those on Down nodes out of service with a new network set. That takes seconds, and needs a
//! quorum. Until then a node relies on its own observations: which nodes answer neither traffic nor probes, which have not
//! answered the handshakes of an idle tunnel, and which of its own tasks have ended.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::id::{NodeId, ServiceId, TaskId};
use swarm_types::network::set::{NetworkPart, NetworkSet, TaskEndpoint};

use super::Engine;

impl Engine {
    /// Stops new connections to a task of this node that has ended, from the next [`Self::avoid_ended`] on.
    pub(super) fn end(&mut self, task: TaskId) {
        if self.set.networks.values().any(|entry| entry.endpoints.contains_key(&task)) {
            self.has_new_ended |= self.ended.insert(task);
        }
    }

    /// Applies the ends of tasks to the set. That copies it, so it is done once for all commands of a pass.
    pub(super) fn avoid_ended(&mut self) {
        if std::mem::take(&mut self.has_new_ended) {
            self.take_set(Arc::clone(&self.received_set));
        }
    }

    /// Applies this node's own observations to the set. An ended task is forgotten when managers no longer list it.
    pub(super) fn avoid(&mut self, set: Arc<NetworkSet>) -> Arc<NetworkSet> {
        let is_in_set = |id: &TaskId| set.networks.values().any(|entry| entry.endpoints.contains_key(id));
        self.ended.retain(is_in_set);
        let silent = self.tunnel.silent();
        if silent.is_empty() && self.ended.is_empty() && self.reachability.nodes().is_empty() {
            return set;
        }
        let is_unreachable = |network: &NetworkPart, node| {
            self.reachability.is_unreachable(network.id, node)
                || network.encrypted && silent.contains_key(&node)
        };
        Arc::new(avoid(Arc::unwrap_or_clone(set), is_unreachable, &self.ended))
    }

    /// Updates the list of nodes that do not answer. True if the list changed.
    pub(super) fn look_for_answers(&mut self) -> bool {
        let is_changed = self.tunnel.look_for_answers(&self.set);
        if is_changed {
            self.take_set(Arc::clone(&self.received_set));
        }
        is_changed
    }
}

/// Returns the set with `serving` cleared for tasks that have `ended`, and for those on unreachable nodes. A service without
/// other tasks keeps them.
fn avoid(
    mut set: NetworkSet,
    is_unreachable: impl Fn(&NetworkPart, NodeId) -> bool,
    ended: &BTreeSet<TaskId>,
) -> NetworkSet {
    for entry in set.networks.values_mut() {
        let is_lost =
            |task: &TaskEndpoint| is_unreachable(&entry.network, task.node) || ended.contains(&task.task);
        let (lost, others): (Vec<_>, Vec<_>) =
            entry.endpoints.values_mut().filter(|task| task.serving).partition(|task| is_lost(task));
        let served: BTreeSet<ServiceId> = others.iter().map(|task| task.service).collect();
        for task in lost.into_iter().filter(|task| served.contains(&task.service)) {
            let task = Arc::make_mut(task);
            (task.serving, task.avoided) = (false, !ended.contains(&task.task));
        }
    }
    set
}

#[cfg(test)]
mod tests {
    use swarm_types::network::NetworkDriver;
    use swarm_types::network::set::NetworkEntry;

    use super::*;

    fn network(id: &str, encrypted: bool) -> NetworkPart {
        let (id, driver) = (id.into(), NetworkDriver::Overlay);
        let (name, subnets, options, config_from) = Default::default();
        let (vni, internal, ingress, mtu) = (4097, false, false, 0);
        NetworkPart {
            id,
            name,
            driver,
            vni,
            subnets,
            internal,
            ingress,
            encrypted,
            mtu,
            options,
            config_from,
            details: Default::default(),
        }
    }

    fn task(id: &str, node: &str, service: &str) -> Arc<TaskEndpoint> {
        let (task, node, service, name) = (id.into(), node.into(), service.into(), id.to_owned());
        Arc::new(TaskEndpoint {
            task,
            node,
            service,
            name,
            hostname: String::new(),
            addrs: Vec::new(),
            serving: true,
            starting: false,
            avoided: false,
            weight: 1,
            exposed: Vec::new(),
            targets: [].into(),
        })
    }

    #[test]
    fn others_are_chosen_if_there_are_any() {
        let tasks = [task("a1", "n1", "a"), task("a2", "n2", "a"), task("b1", "n1", "b")];
        let mut set = NetworkSet::default();
        for (id, encrypted) in [("secret", true), ("clear", false)] {
            let endpoints = tasks.iter().map(|task| (task.task, Arc::clone(task))).collect();
            let network = Arc::new(network(id, encrypted));
            set.networks.insert(id.into(), NetworkEntry { network, endpoints, services: Default::default() });
        }
        let serving = |silent: &[&str], ended: &[&str]| {
            let ended = ended.iter().map(|task| (*task).into()).collect();
            let is_unreachable =
                |network: &NetworkPart, node: NodeId| network.encrypted && silent.contains(&node.as_str());
            let set = avoid(set.clone(), is_unreachable, &ended);
            ["secret", "clear"].map(|id| {
                let tasks = set.networks[&id.into()].endpoints.values().filter(|task| task.serving);
                tasks.map(|task| task.name.clone()).collect::<Vec<_>>().join(" ")
            })
        };
        assert_eq!(serving(&[], &[]), ["a1 a2 b1"; 2]);
        assert_eq!(serving(&["n1"], &[]), ["a2 b1", "a1 a2 b1"], "b has no other task");
        assert_eq!(serving(&["n1", "n2"], &[]), ["a1 a2 b1"; 2]);
        assert_eq!(serving(&[], &["a2", "b1"]), ["a1 b1"; 2], "on all networks");
    }
}
