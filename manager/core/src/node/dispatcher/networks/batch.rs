//! Batch: changes that a node does not need at once wait while it is busy with the previous ones.
//!
//! Reads:   the time that each node took to apply its last message.
//! Writes:  nothing in the store.
//! Never:   reorders changes; delays one for longer than [`LONGEST`], or the spread of a large cluster.
//! Start:   [`Batches::add`].
//!
//! Each message costs a pass on its node, and the start of a task concerns all nodes of its networks. A node that
//! applies a message in a few milliseconds waits no longer than a few times that, except in a large cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_types::id::NodeId;
use swarm_types::network::set::NetworkChange;
use swarm_types::time::Timestamp;

/// Time between two messages, as a multiple of the time that the node took for the first one.
const SPACING: u32 = 4;
/// Longest time between two messages: this much for each node beyond [`FEW_NODES`], and at most [`LONGEST`].
const PER_NODE: Duration = Duration::from_millis(10);
/// Shortest time, in the same way: the leader sends and confirms the messages of all nodes.
const LEAST_PER_NODE: Duration = Duration::from_micros(200);
const FEW_NODES: usize = 4;
const LONGEST: Duration = Duration::from_secs(1);

fn beyond_few(nodes: usize) -> u32 {
    u32::try_from(nodes.saturating_sub(FEW_NODES)).unwrap_or(u32::MAX)
}

#[derive(Debug, Clone, Default)]
struct Batch {
    changes: Vec<NetworkChange>,
    sent_at: Timestamp,
    /// Earliest time of the next message that is not urgent.
    due: Timestamp,
}

/// Changes that have not been sent yet.
#[derive(Debug, Clone, Default)]
pub(super) struct Batches {
    nodes: BTreeMap<NodeId, Batch>,
    /// Nodes with such changes, by the time at which they are due.
    queue: BTreeSet<(Timestamp, NodeId)>,
}

impl Batches {
    /// Adds changes for a node, and returns true if they are due.
    pub(super) fn add(&mut self, node: NodeId, changes: Vec<NetworkChange>, now: Timestamp) -> bool {
        let batch = self.nodes.entry(node).or_default();
        batch.changes.extend(changes);
        self.queue.insert((batch.due, node));
        batch.due <= now
    }

    /// Returns the changes of a node, which are sent now. `nodes`: number of nodes with a session. `spread`: that of a large
    /// cluster, in which a message a second for each node would saturate the leader.
    pub(super) fn take(
        &mut self,
        node: NodeId,
        nodes: usize,
        spread: Duration,
        now: Timestamp,
    ) -> Vec<NetworkChange> {
        let due = now.plus((PER_NODE * beyond_few(nodes)).min(LONGEST.max(spread)));
        let batch = self.remove(&node);
        self.nodes.insert(node, Batch { changes: Vec::new(), sent_at: now, due });
        batch
    }

    /// Records that a node has applied all messages.
    pub(super) fn applied(&mut self, node: NodeId, nodes: usize, now: Timestamp) {
        let Some(batch) = self.nodes.get_mut(&node) else { return };
        let was_queued = self.queue.remove(&(batch.due, node));
        let spacing = (now.since(batch.sent_at) * SPACING).max(LEAST_PER_NODE * beyond_few(nodes));
        batch.due = batch.due.min(batch.sent_at.plus(spacing));
        self.queue.extend(was_queued.then_some((batch.due, node)));
    }

    /// Forgets a node, and returns its changes.
    pub(super) fn remove(&mut self, node: &NodeId) -> Vec<NetworkChange> {
        let batch = self.nodes.remove(node).unwrap_or_default();
        self.queue.remove(&(batch.due, *node));
        batch.changes
    }

    /// Returns the node whose changes are due first, and that time.
    pub(super) fn first(&self) -> Option<(Timestamp, NodeId)> {
        self.queue.first().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the milliseconds between two messages to a node that confirms the first one after `took_ms`.
    fn spacing_ms(nodes: usize, spread_s: u64, took_ms: u64) -> u64 {
        let (mut batches, node) = (Batches::default(), NodeId::from("n"));
        batches.take(node, nodes, Duration::from_secs(spread_s), Timestamp::ZERO);
        batches.add(node, vec![NetworkChange::RemovePeer("other".into())], Timestamp::ZERO);
        batches.applied(node, nodes, Timestamp(took_ms));
        batches.first().unwrap().0.0
    }

    #[test]
    fn a_slow_node_waits_for_at_most_a_second_or_the_spread() {
        assert_eq!([5, 3000].map(|took_ms| spacing_ms(3, 0, took_ms)), [0, 0]);
        assert_eq!([50, 3000].map(|took_ms| spacing_ms(200, 0, took_ms)), [200, 1000]);
        assert_eq!([50, 600, 3000].map(|took_ms| spacing_ms(5004, 5, took_ms)), [1000, 2400, 5000]);
    }
}
