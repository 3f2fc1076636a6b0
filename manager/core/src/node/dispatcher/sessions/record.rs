//! Record: the stored data of a node that registers, falls silent or leaves.
//!
//! Reads:   sessions; the names of other nodes.
//! Writes:  Node.description, Node.status.
//! Never:   gives a node the name of another; writes descriptions faster than the node's rate limit allows.
//! Start:   [`Sessions::write`].

use swarm_types::id::NodeId;
use swarm_types::node::{Node, NodeDescription, NodeReason, NodeState};
use swarm_types::time::Timestamp;

use super::Sessions;
use crate::node::absence::{AWAY, SHUTTING_DOWN};
use crate::node::dispatcher::limits;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::store::View;

impl Sessions {
    /// Writes the description and the status of a node. If the description has changed too often, returns the time at
    /// which it may be written.
    pub(super) fn write(&mut self, plan: &mut Plan, id: &NodeId, now: Timestamp) -> Option<Timestamp> {
        let mut node = Node::clone(plan.node(id)?);
        let was = (node.status.state, node.description.is_shutting_down);
        let mut later = None;
        let reason = if let Some(live) = self.live.get(id) {
            let (description, message) = named(plan, &node, &live.description);
            if node.description != description {
                let bytes = limits::description(&description).unwrap_or(usize::MAX);
                match self.pace.take(*id, bytes, now) {
                    Ok(()) => node.description = description,
                    Err(at) => later = Some(at),
                }
            }
            node.status.state = NodeState::Ready;
            (node.status.reason, node.status.message) = (NodeReason::Other, message);
            if node.description.is_shutting_down {
                node.status.message = SHUTTING_DOWN.into();
            } else if !node.description.disk_error.is_empty() {
                node.status.message = format!("its disk is failing: {}", node.description.disk_error);
            } else if !node.description.disk_pressure.is_empty() {
                node.status.message = "its disk is full".into();
            }
            node.status.addr.clone_from(&live.addr);
            Reason::NodeRegistered
        } else if let Some(gone) = self.gone.get(id) {
            node.status.state = NodeState::Down;
            node.status.message = gone.message.into();
            node.status.reason = match gone.reason {
                Reason::NodeLeft => NodeReason::Left,
                Reason::NodeShutDown => NodeReason::ShutDown,
                _ => NodeReason::Other,
            };
            if node.status.reason == NodeReason::Left {
                // Its standalone containers lose their networks, and continue to run.
                node.description.network.standalone.clear();
            }
            gone.reason
        } else if self.away.contains_key(id) && !self.awaited.contains_key(id) {
            node.status.state = NodeState::Unknown;
            (node.status.reason, node.status.message) = (NodeReason::DaemonSilent, AWAY.into());
            Reason::NodeAway
        } else {
            return None;
        };
        node.description.is_shutting_down &= node.status.state == NodeState::Ready;
        if (node.status.state, node.description.is_shutting_down) != was {
            node.status.since = now;
        }
        plan.put_node(node, reason);
        later
    }

    /// Checks the nodes that report this host name: it is free now.
    pub(super) fn release_name(&mut self, name: &str) {
        let live = self.live.iter().filter(|(_, live)| live.description.hostname == name);
        self.dirty.extend(live.map(|(node, _)| *node));
    }
}

/// Returns the description to store for a node that sent `sent`, and a message for users if its name was refused.
///
/// Tasks and their secrets may be bound to a host name. A node that has a name cannot take that of another node, and
/// keeps its own. A new node may have any name: a machine that was reinstalled keeps its old one.
fn named(view: &View, node: &Node, sent: &NodeDescription) -> (NodeDescription, String) {
    let (own, name) = (&node.description.hostname, &sent.hostname);
    let is_taken = || view.nodes().any(|other| other.id != node.id && other.description.hostname == *name);
    if own.is_empty() || own == name || !is_taken() {
        return (sent.clone(), String::new());
    }
    let message =
        format!("its host was renamed to {name}, which another node uses: it is still listed as {own}");
    (NodeDescription { hostname: own.clone(), ..sent.clone() }, message)
}
