//! Peers: the nodes that other nodes can be sent, and sets of them with one bit for each.
//!
//! Reads:   the data of each node for others.
//! Writes:  nothing in the store.
//! Never:   reuses the position of a removed node before [`Peers::reuse_removed`].
//! Start:   [`Peers::put`].
//!
//! A node with 30 networks has thousands of peers, and they are determined again whenever one of the networks gains or
//! loses a node.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_types::id::NodeId;
use swarm_types::network::set::Peer;

const BITS: usize = u64::BITS as usize;

/// Set of positions in [`Peers`].
#[derive(Debug, Clone, Default)]
pub(super) struct PeerSet(Vec<u64>);

impl PeerSet {
    pub(super) fn set(&mut self, position: usize, is_member: bool) {
        self.0.resize(self.0.len().max(position / BITS + 1), 0);
        let (word, bit) = (&mut self.0[position / BITS], position % BITS);
        *word = *word & !(1 << bit) | u64::from(is_member) << bit;
    }

    pub(super) fn contains(&self, position: usize) -> bool {
        self.word(position / BITS) >> (position % BITS) & 1 == 1
    }

    pub(super) fn add_all(&mut self, other: &PeerSet) {
        self.0.resize(self.0.len().max(other.0.len()), 0);
        self.0.iter_mut().zip(&other.0).for_each(|(own, other)| *own |= other);
    }

    pub(super) fn remove_all(&mut self, other: &PeerSet) {
        self.0.iter_mut().zip(&other.0).for_each(|(own, other)| *own &= !other);
    }

    pub(super) fn overlaps(&self, other: &PeerSet) -> bool {
        self.0.iter().zip(&other.0).any(|(own, other)| own & other != 0)
    }

    /// Returns the members that `other` lacks.
    pub(super) fn difference<'a>(&'a self, other: &'a PeerSet) -> impl Iterator<Item = usize> + 'a {
        let words = self.0.iter().enumerate().map(|(at, own)| (at, own & !other.word(at)));
        let bits = |(at, word): (usize, u64)| {
            (0..BITS).filter(move |bit| word >> bit & 1 == 1).map(move |bit| at * BITS + bit)
        };
        words.filter(|(_, word)| *word != 0).flat_map(bits)
    }

    fn word(&self, at: usize) -> u64 {
        self.0.get(at).copied().unwrap_or(0)
    }
}

/// Result of [`Peers::put`].
pub(super) enum PeerChange {
    None,
    /// The peer at this position has other data.
    Updated(usize),
    AddedOrRemoved,
}

/// All nodes with a number and an address.
#[derive(Debug, Clone, Default)]
pub(super) struct Peers {
    positions: BTreeMap<NodeId, usize>,
    /// A free position keeps its last peer.
    by_position: Vec<Arc<Peer>>,
    pub(super) all: PeerSet,
    removed: Vec<usize>,
    free: Vec<usize>,
}

impl Peers {
    /// Sets the data of a node, or removes it.
    pub(super) fn put(&mut self, node: NodeId, peer: Option<Peer>) -> PeerChange {
        match (self.position(&node), peer) {
            (None, None) => PeerChange::None,
            (Some(at), Some(peer)) if *self.by_position[at] == peer => PeerChange::None,
            (Some(at), Some(peer)) => {
                self.by_position[at] = Arc::new(peer);
                PeerChange::Updated(at)
            }
            (Some(at), None) => {
                self.positions.remove(&node);
                self.all.set(at, false);
                self.removed.push(at);
                PeerChange::AddedOrRemoved
            }
            (None, Some(peer)) => {
                let at = self.free.pop().unwrap_or(self.by_position.len());
                match self.by_position.get_mut(at) {
                    Some(former) => *former = Arc::new(peer),
                    None => self.by_position.push(Arc::new(peer)),
                }
                self.positions.insert(node, at);
                self.all.set(at, true);
                PeerChange::AddedOrRemoved
            }
        }
    }

    /// Frees the positions of removed nodes, once no set contains them.
    pub(super) fn reuse_removed(&mut self) {
        self.free.append(&mut self.removed);
    }

    pub(super) fn position(&self, node: &NodeId) -> Option<usize> {
        self.positions.get(node).copied()
    }

    pub(super) fn at(&self, position: usize) -> &Arc<Peer> {
        &self.by_position[position]
    }

    /// Returns the set of these nodes, as far as they are peers.
    pub(super) fn set_of<'a>(&self, nodes: impl Iterator<Item = &'a NodeId>) -> PeerSet {
        let mut set = PeerSet::default();
        nodes.filter_map(|node| self.position(node)).for_each(|at| set.set(at, true));
        set
    }
}
