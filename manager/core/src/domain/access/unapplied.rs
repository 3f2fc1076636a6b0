//! Unapplied restrictions: the nodes that cannot be relied on to enforce a new restriction.
//!
//! Reads:   nodes, services, the middlewares of the cluster.
//! Writes:  nothing.
//! Never:   waits for a node: it uses the stored states.
//! Start:   [`warning`].

use std::collections::BTreeSet;

use swarm_types::node::{Node, NodeReason, NodeState};

use super::{Table, as_requested, domains, ports};
use crate::store::View;

/// Returns a warning if a port or domain admits fewer clients in `after` than in `before`, and nodes may keep its old rules.
pub(super) fn warning(before: &View, after: &View) -> Option<String> {
    let mut nodes: Vec<&str> =
        after.nodes().filter(|node| may_keep_old_rules(node)).map(|node| node.display_name()).collect();
    if nodes.is_empty() {
        return None;
    }
    nodes.sort_unstable();
    let (before, after) = (as_requested(before), as_requested(after));
    let (old, new) = (Table::of(&before), Table::of(&after));
    // A change restricts what the reverse change would widen.
    let restricted = ports(&new, &old).into_iter().chain(domains(&new, &old));
    let places: BTreeSet<String> = restricted.map(|one| one.place).collect();
    if places.is_empty() {
        return None;
    }
    Some(format!(
        "the restriction of {} may not be in force on nodes that are not ready ({}): they can admit the same \
         clients as before until they reconnect",
        Vec::from_iter(places).join(", "),
        nodes.join(", ")
    ))
}

/// Ports and domains stay open without the daemon, and a node that is down for the managers may still be reachable for clients.
fn may_keep_old_rules(node: &Node) -> bool {
    node.status.reason != NodeReason::Left
        && (node.status.state != NodeState::Ready || node.description.is_shutting_down)
}
