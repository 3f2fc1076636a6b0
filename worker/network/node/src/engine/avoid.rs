//! Keeps new connections away from tasks on nodes that do not answer and from local tasks that have ended, as
//! long as the service has other tasks.
//!
//! Normally managers take ended tasks and those on Down nodes out of service with a new network set. If no
//! manager is left, a node relies on its own observations: which nodes have not answered its tunnel for a
//! while, and which of its own tasks have ended.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::id::{ServiceId, TaskId};
use swarm_types::network::set::{NetworkEntry, NetworkSet, TaskEndpoint};

use super::Engine;
use crate::tunnel::Silent;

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
        avoid(set, self.tunnel.silent(), &self.ended)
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

/// Returns the set with `serving` cleared for tasks that have `ended` and, on networks that use the tunnel, for
/// tasks on `silent` nodes. A service without other tasks keeps them.
pub(super) fn avoid(set: Arc<NetworkSet>, silent: &Silent, ended: &BTreeSet<TaskId>) -> Arc<NetworkSet> {
    if silent.is_empty() && ended.is_empty() {
        return set;
    }
    let mut set = Arc::unwrap_or_clone(set);
    for entry in set.networks.values_mut() {
        let is_encrypted = entry.network.encrypted;
        let is_silent = |task: &TaskEndpoint| is_encrypted && silent.contains_key(&task.node);
        avoid_on(entry, |task| is_silent(task) || ended.contains(&task.task));
    }
    Arc::new(set)
}

fn avoid_on(entry: &mut NetworkEntry, is_lost: impl Fn(&TaskEndpoint) -> bool) {
    let answers = |task: &&Arc<TaskEndpoint>| task.serving && !is_lost(task);
    let others: BTreeSet<ServiceId> =
        entry.endpoints.values().filter(answers).map(|task| task.service).collect();
    let avoided =
        |task: &&mut Arc<TaskEndpoint>| task.serving && is_lost(task) && others.contains(&task.service);
    for task in entry.endpoints.values_mut().filter(avoided) {
        Arc::make_mut(task).serving = false;
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use swarm_types::network::NetworkDriver;
    use swarm_types::network::set::{NetworkPart, Peer};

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
            weight: 1,
            exposed: Vec::new(),
            targets: [].into(),
        })
    }

    fn peer(node: &str) -> Arc<Peer> {
        let (node, addr) = (node.into(), IpAddr::from([10, 0, 0, 1]));
        let (entry, keys, host_addrs, listeners) = Default::default();
        Arc::new(Peer { node, index: 1, addr, entry, keys, tunnel_port: 4790, host_addrs, listeners })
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
            let silent = silent.iter().map(|node| ((*node).into(), peer(node))).collect();
            let set = avoid(Arc::new(set.clone()), &silent, &ended);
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
