//! Part: the data that other nodes get about a node, and the condition under which they get a task.
//!
//! Reads:   the store's objects.
//! Writes:  nothing.
//! Never:   keeps any state.
//! Start:   [`peer`], [`is_placed`].

use std::net::IpAddr;

use swarm_types::network::set::Peer;
use swarm_types::node::{Node, NodeState};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

/// True if the task is on a node and has not ended.
pub(super) fn is_placed(task: &Task) -> bool {
    !task.node.is_empty() && task.status.state >= TaskState::Assigned && task.is_live()
}

/// Returns the address under which other nodes reach a node.
pub(super) fn address(node: &Node) -> Option<IpAddr> {
    node.description.network.data_addr.or_else(|| node.status.addr.parse().ok())
}

/// Returns the data about a node for others; none if it has no number or no address yet.
pub(super) fn peer(node: &Node) -> Option<Peer> {
    let addr = address(node).filter(|_| node.index != 0)?;
    let is_down = node.status.state == NodeState::Down;
    Some(Peer {
        node: node.id,
        index: node.index,
        addr,
        entry: node.entry.clone(),
        keys: node.description.network.keys.clone(),
        tunnel_port: node.description.network.tunnel_port,
        // The addresses of a node that is Down may belong to another machine by now.
        host_addrs: if is_down { Vec::new() } else { node.description.network.host_addrs.clone() },
        listeners: node.description.network.listeners.clone(),
    })
}
