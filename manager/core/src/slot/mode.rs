//! Mode: which slots of a service should exist, and which are removed first.
//!
//! Reads:   the service's mode, its active slots, nodes.
//! Writes:  nothing.
//! Never:   looks at the progress of updates.
//! Start:   [`lowest_free`], [`surplus`], [`belongs_on`].

use std::collections::{BTreeMap, BTreeSet};

use swarm_types::id::NodeId;
use swarm_types::node::{Node, NodeState};
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use super::state::{Slot, numbered};
use crate::node::absence::is_lost;
use crate::slot::proof::{Monitor, is_broken};
use crate::store::View;
use crate::task::rules::fits_forever;

/// Returns the slot numbers from 1 on that are not active, lowest first.
pub fn lowest_free(active: &BTreeSet<u64>) -> impl Iterator<Item = u64> {
    // Usually no number is missing, and a service that grows by many plans is not walked for each.
    let is_dense = |last: &&u64| active.first() == Some(&1) && usize::try_from(**last) == Ok(active.len());
    let first = active.last().filter(is_dense).map_or(1, |last| last + 1);
    let mut taken = active.range(first..).copied().peekable();
    (first..).filter(move |n| {
        while taken.peek().is_some_and(|t| t < n) {
            taken.next();
        }
        taken.peek() != Some(n)
    })
}

/// Returns the `count` slots to remove first, in Docker Swarm's order: those that are broken or have no running task,
/// then those on the nodes with the most tasks of the service; the higher number if nodes are equal.
pub fn surplus(
    view: &View,
    service: &Service,
    active: &BTreeSet<u64>,
    count: usize,
    now: Timestamp,
) -> Vec<u64> {
    let monitor = Monitor::of(view, service);
    let mut idle = BTreeSet::new();
    let mut by_node: BTreeMap<NodeId, BTreeSet<u64>> = BTreeMap::new();
    for &number in active {
        let slot = Slot::read(view, &service.id, numbered(number));
        let is_reachable = |t: &Task| view.node(&t.node).is_some_and(|n| n.status.state != NodeState::Down);
        let running =
            slot.wanted().find(|t| t.status.state == TaskState::Running && !is_lost(t) && is_reachable(t));
        match running.filter(|_| !is_broken(monitor, &slot, now)) {
            Some(task) => by_node.entry(task.node).or_default().insert(number),
            None => idle.insert(number),
        };
    }
    let mut first: Vec<u64> = idle.into_iter().rev().take(count).collect();
    // (tasks on the node, its highest slot, node): the greatest entry loses its highest slot.
    let rank = |slots: &BTreeSet<u64>| slots.last().map(|&top| (slots.len(), top));
    let mut queue: BTreeSet<((usize, u64), NodeId)> =
        by_node.iter().filter_map(|(node, slots)| Some((rank(slots)?, *node))).collect();
    while first.len() < count {
        let Some((_, node)) = queue.pop_last() else { break };
        let Some(slots) = by_node.get_mut(&node) else { continue };
        first.extend(slots.pop_last());
        queue.extend(rank(slots).map(|rank| (rank, node)));
    }
    first
}

/// True if a task of a global service may start on the node. An existing one may stay longer: see `departure.rs`.
pub fn belongs_on(service: &Service, node: &Node) -> bool {
    node.takes(&service.spec.task.container) && fits_forever(&service.spec.task, node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_are_filled_first() {
        let free = |taken: &[u64]| lowest_free(&taken.iter().copied().collect()).take(3).collect::<Vec<_>>();
        assert_eq!(free(&[]), [1, 2, 3]);
        assert_eq!(free(&[1, 2]), [3, 4, 5]);
        assert_eq!(free(&[1, 3]), [2, 4, 5]);
        assert_eq!(free(&[0, 2]), [1, 3, 4]);
        assert_eq!(free(&[2, 3, 9]), [1, 4, 5]);
    }
}
