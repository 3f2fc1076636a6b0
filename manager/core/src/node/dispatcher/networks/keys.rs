//! Keys: a node may use new keys for its tunnel when all nodes that send to it have them.
//!
//! Reads:   the keys that nodes announce; acknowledgements of nodes.
//! Writes:  nothing in the store; messages to agents.
//! Never:   waits for a node without a session.
//! Start:   [`Networks::confirm_keys`].

use std::collections::BTreeMap;

use swarm_types::id::NodeId;
use swarm_types::time::Timestamp;

use super::topology::TopologyChange;
use super::{Networks, NetworksDelivery};
use crate::store::View;

/// Tunnel keys of a node. New ones are confirmed when all nodes that know this node have them.
#[derive(Debug, Clone, Default)]
pub(super) struct Keys {
    pub(super) confirmed: Vec<String>,
    pub(super) announced: Vec<String>,
    pub(super) waiting: BTreeMap<NodeId, u64>,
}

impl Networks {
    pub(super) fn watch_keys(&mut self, delta: &TopologyChange) {
        for id in &delta.nodes {
            let Some(Some(peer)) = self.topology.nodes.get(id) else { continue };
            let keys = self.keys.entry(*id).or_default();
            if keys.announced == peer.keys {
                continue;
            }
            keys.announced.clone_from(&peer.keys);
            let knows = self.streams.iter().filter(|(_, stream)| stream.peers.contains_key(id));
            keys.waiting = knows.map(|(node, stream)| (*node, stream.sent)).collect();
        }
    }

    /// Returns messages to the nodes whose new keys are now known to all others.
    pub fn confirm_keys(&mut self, view: &View, now: Timestamp) -> Vec<NetworksDelivery> {
        let known = |keys: &Keys| keys.confirmed != keys.announced && keys.waiting.is_empty();
        let ready: Vec<NodeId> = self.keys.iter().filter(|(_, k)| known(k)).map(|(id, _)| *id).collect();
        let mut deliveries = Vec::new();
        for node in ready {
            if let Some(keys) = self.keys.get_mut(&node) {
                keys.confirmed.clone_from(&keys.announced);
            }
            let changes = self.catch_up(view, node);
            if !changes.is_empty() {
                self.batches.add(node, changes, now);
                deliveries.extend(self.deliver(node, now));
            }
        }
        deliveries
    }
}
