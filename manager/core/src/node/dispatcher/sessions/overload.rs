//! Overload: signs that nodes are late because the leader or the network is busy, and not because they have failed.
//!
//! Reads:   stalls of this leader; signs of life from nodes that were overdue.
//! Writes:  nothing.
//! Never:   counts a node that stays silent: the failure of a zone is not an overload.
//! Start:   [`Signs::overload`].

use std::collections::{BTreeMap, VecDeque};

use swarm_types::id::NodeId;
use swarm_types::time::Timestamp;

/// Minimum number of stalls or late nodes that counts as an overload.
const SEVERAL: usize = 3;

/// Recent signs of an overload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Overload {
    /// Number of nodes that were overdue and turned out to be alive.
    pub late_nodes: usize,
    /// Number of times that the leader did not run for longer than a heartbeat period.
    pub stalls: usize,
}

/// True if `count` of all `nodes` are too many for unrelated failures.
pub(super) fn are_many(count: usize, nodes: usize) -> bool {
    count >= SEVERAL && count * 10 >= nodes
}

/// The signs, each with its time.
#[derive(Debug, Clone, Default)]
pub(super) struct Signs {
    stalls: VecDeque<Timestamp>,
    late: BTreeMap<NodeId, Timestamp>,
}

impl Signs {
    pub(super) fn add_stall(&mut self, at: Timestamp) {
        self.stalls.push_back(at);
    }

    pub(super) fn add_late(&mut self, node: NodeId, at: Timestamp) {
        self.late.insert(node, at);
    }

    pub(super) fn forget_before(&mut self, oldest: Timestamp) {
        self.stalls.retain(|at| *at >= oldest);
        self.late.retain(|_, at| *at >= oldest);
    }

    /// Returns the signs if they are enough for a cluster with this many nodes.
    pub(super) fn overload(&self, nodes: usize) -> Option<Overload> {
        let signs = Overload { late_nodes: self.late.len(), stalls: self.stalls.len() };
        (signs.stalls >= SEVERAL || are_many(signs.late_nodes, nodes)).then_some(signs)
    }
}
