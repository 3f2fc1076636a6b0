//! Keys: a node may use new keys for its tunnel when all nodes that send to it have them.
//!
//! Reads:   the keys that nodes announce; acknowledgements of nodes.
//! Writes:  nothing in the store; messages to agents.
//! Never:   waits for a node without a session.
//! Start:   [`Networks::confirm_keys`].

use std::collections::VecDeque;

use swarm_types::id::NodeId;
use swarm_types::time::Timestamp;

use super::peers::PeerSet;
use super::topology::TopologyChange;
use super::{Networks, NetworksDelivery};
use crate::store::View;

/// Tunnel keys of a node. New ones are confirmed when all nodes that know this node have them.
#[derive(Debug, Clone, Default)]
pub(super) struct Keys {
    pub(super) confirmed: Vec<String>,
    pub(super) announced: Vec<String>,
    /// Number of its entries in the [`Unconfirmed`] of all sessions.
    pub(super) waiting: usize,
}

/// Nodes whose keys were sent in a session and are not applied yet, each after the number of the set with them.
pub(super) type Unconfirmed = VecDeque<(u64, NodeId)>;

impl Networks {
    pub(super) fn watch_keys(&mut self, delta: &TopologyChange) {
        for id in &delta.nodes {
            if !self.topology.nodes.contains(id) {
                self.keys.remove(id);
            }
            let Some(position) = self.topology.peers.position(id) else { continue };
            let (peer, keys) = (self.topology.peers.at(position), self.keys.entry(*id).or_default());
            if keys.announced == peer.keys {
                continue;
            }
            keys.announced.clone_from(&peer.keys);
            for stream in self.streams.values_mut().filter(|stream| stream.peers.contains(position)) {
                stream.unconfirmed.push_back((stream.sent, *id));
                keys.waiting += 1;
            }
            self.known_keys.extend((keys.waiting == 0).then_some(*id));
        }
    }

    /// Stops waiting for the keys that a node was sent up to the set with this number.
    pub(super) fn keys_applied(&mut self, node: &NodeId, applied: u64) {
        let Some(stream) = self.streams.get_mut(node) else { return };
        let count = stream.unconfirmed.partition_point(|(number, _)| *number <= applied);
        for (_, owner) in stream.unconfirmed.drain(..count) {
            let Some(keys) = self.keys.get_mut(&owner) else { continue };
            keys.waiting = keys.waiting.saturating_sub(1);
            self.known_keys.extend((keys.waiting == 0).then_some(owner));
        }
        if stream.unconfirmed.is_empty() {
            stream.unconfirmed.shrink_to_fit();
        }
    }

    /// Returns messages to the nodes whose new keys are now known to all others.
    pub fn confirm_keys(&mut self, view: &View, now: Timestamp) -> Vec<NetworksDelivery> {
        let mut deliveries = Vec::new();
        for node in std::mem::take(&mut self.known_keys) {
            let Some(keys) = self.keys.get_mut(&node).filter(|keys| keys.waiting == 0) else { continue };
            keys.confirmed.clone_from(&keys.announced);
            let changes = self.catch_up(view, node, &PeerSet::default());
            if !changes.is_empty() {
                self.batches.add(node, changes, now);
                deliveries.extend(self.deliver(node, now));
            }
        }
        deliveries
    }
}
