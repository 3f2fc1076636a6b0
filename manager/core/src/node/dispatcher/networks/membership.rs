//! Membership: which nodes take part in which networks.
//!
//! Reads:   the places of tasks and standalone containers.
//! Writes:  the topology.
//! Never:   reads all networks to find those of a node.
//! Start:   [`Topology::arrive`], [`Topology::networks_of`].

use std::collections::BTreeSet;

use swarm_types::id::{NetworkId, NodeId, TaskId};

use super::peers::PeerSet;
use super::topology::{Net, Topology, TopologyChange, put_endpoint};

impl Topology {
    /// Returns the ingress network if it is in use, so that all nodes take part in it: if a service has a port there,
    /// or had one and still has live tasks.
    pub(super) fn published(&self) -> Option<NetworkId> {
        let used = |net: &Net| !net.services.is_empty() || !net.endpoints.is_empty();
        self.ingress.filter(|id| self.networks.get(id).is_some_and(used))
    }

    /// Returns the nodes that take part in a network.
    pub(super) fn participants(&self, network: &NetworkId) -> Vec<NodeId> {
        match self.networks.get(network) {
            Some(_) if self.published() == Some(*network) => self.nodes.iter().copied().collect(),
            Some(net) => net.local.keys().copied().collect(),
            None => Vec::new(),
        }
    }

    /// Returns the networks that a node takes part in.
    pub(super) fn networks_of(&self, node: &NodeId) -> BTreeSet<NetworkId> {
        let mut networks = self.joined.get(node).cloned().unwrap_or_default();
        networks.extend(self.published());
        networks
    }

    /// Returns the other nodes that take part in the networks of a node.
    pub(super) fn peers_of(&self, node: &NodeId) -> PeerSet {
        let mut peers = PeerSet::default();
        if self.published().is_some() {
            peers.add_all(&self.peers.all);
        } else {
            // Without published ports, no packet goes between nodes on the ingress network, but nearly every node is on it.
            // The leader still needs a tunnel to each, to probe its host.
            let only_managers = !self.spread.is_zero() && !self.managers.contains(node);
            for (id, net) in
                self.joined.get(node).into_iter().flatten().filter_map(|id| self.networks.get_key_value(id))
            {
                if only_managers && self.ingress == Some(*id) {
                    peers.add_all(
                        &self.peers.set_of(self.managers.iter().filter(|id| net.local.contains_key(*id))),
                    );
                } else {
                    peers.add_all(&net.peers);
                }
            }
        }
        self.peers.position(node).into_iter().for_each(|own| peers.set(own, false));
        peers
    }

    /// Records that a node has this task or container on a network that exists.
    pub(super) fn arrive(
        &mut self,
        network: NetworkId,
        node: NodeId,
        id: TaskId,
        delta: &mut TopologyChange,
    ) {
        let Some(net) = self.networks.get_mut(&network) else { return };
        let local = net.local.entry(node).or_default();
        if local.is_empty() {
            self.joined.entry(node).or_default().insert(network);
            delta.moved.insert(network);
        }
        local.insert(id);
    }

    /// Removes a task or container from a network.
    pub(super) fn leave(
        &mut self,
        network: NetworkId,
        node: &NodeId,
        id: &TaskId,
        delta: &mut TopologyChange,
    ) {
        let Some(net) = self.networks.get_mut(&network) else { return };
        put_endpoint(net, network, *id, None, delta);
        let Some(local) = net.local.get_mut(node) else { return };
        local.remove(id);
        if local.is_empty() {
            net.local.remove(node);
            delta.moved.insert(network);
            self.end_membership(network, *node, delta);
        }
    }

    pub(super) fn end_membership(&mut self, network: NetworkId, node: NodeId, delta: &mut TopologyChange) {
        let joined = self.joined.entry(node).or_default();
        joined.remove(&network);
        if joined.is_empty() {
            self.joined.remove(&node);
        }
        delta.left.insert(node);
    }
}
