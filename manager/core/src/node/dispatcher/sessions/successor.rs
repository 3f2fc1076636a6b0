//! Successor: a node that joined from the host of a silent one, because the machine was reinstalled.
//!
//! Reads:   nodes: when they joined, the addresses of their hosts.
//! Writes:  nothing: [`super`] writes the consequences for nodes.
//! Never:   relies on an address that may be a router's; gives up a node that sent a heartbeat after the other had
//!          joined.
//! Start:   [`Successors::of`].
//!
//! An echo reply from an address shows that a host is running. Once another node runs on that host, the reply does not
//! count for the old one.

use std::collections::BTreeMap;
use std::net::IpAddr;

use swarm_types::id::NodeId;
use swarm_types::node::Node;
use swarm_types::time::Timestamp;

use super::{Sessions, host};
use crate::store::View;

/// Hosts with a node that responds, and the time when the newest of their nodes joined.
pub(super) struct Successors(BTreeMap<IpAddr, Timestamp>);

impl Successors {
    pub(super) fn of(sessions: &Sessions, view: &View) -> Successors {
        let mut newest = BTreeMap::new();
        for (node, live) in &sessions.live {
            let Some(node) = view.node(node) else { continue };
            if let Some(ip) = host::own_addr(&live.addr, &live.description.network) {
                let joined: &mut Timestamp = newest.entry(ip).or_default();
                *joined = node.meta.created_at.max(*joined);
            }
        }
        Successors(newest)
    }

    /// True if one of them joined from the host of `node` after `last_seen`.
    pub(super) fn replace(&self, node: &Node, last_seen: Timestamp) -> bool {
        let ip = host::own_addr(&node.status.addr, &node.description.network);
        ip.and_then(|ip| self.0.get(&ip)).is_some_and(|joined| *joined > last_seen)
    }
}

impl Sessions {
    /// True if the node's host has joined as another node, and its tunnel has not answered since.
    pub(super) fn is_replaced(&self, node: &NodeId) -> bool {
        let since = self.replaced.get(node);
        since.is_some_and(|since| self.hosts.get(node).is_none_or(|probed_at| probed_at < since))
    }

    /// Returns the time of a node's last heartbeat, by the cluster's clock; if this leader got none, the start of its
    /// silence.
    pub(super) fn last_seen(&self, node: &NodeId) -> Timestamp {
        self.seen_at(node).map_or(Timestamp::MAX, |seen| self.awake.at(seen))
    }
}
