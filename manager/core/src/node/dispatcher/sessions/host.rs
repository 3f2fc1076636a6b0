//! Host: whether the machine of a node with a silent daemon is still running.
//!
//! Reads:   nodes: the addresses at which their hosts can be probed.
//! Writes:  nothing: [`super`] writes the consequences for nodes.
//! Never:   probes an address that may belong to another machine; treats silence as a sign of life.
//! Start:   [`Sessions::hosts_to_probe`], [`Sessions::host_answered`].

use std::collections::BTreeSet;
use std::net::IpAddr;

use swarm_types::defaults;
use swarm_types::id::NodeId;
use swarm_types::network::site::SiteKind;
use swarm_types::node::{NetworkDescription, Node};
use swarm_types::time::Timestamp;

use super::Sessions;
use super::successor::Successors;
use crate::store::View;

/// Addresses at which a host can be probed. The kernel answers at both, whatever the daemon does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HostAddrs {
    /// Source address of its daemon's connection, if that is the host's own.
    pub direct: Option<IpAddr>,
    /// Address in the encrypted tunnel, where no other machine can answer.
    pub tunnel: Option<IpAddr>,
}

impl HostAddrs {
    /// Returns the addresses of a node's host; none if it has no such address.
    pub fn of(node: &Node) -> Option<HostAddrs> {
        let network = &node.description.network;
        let direct = own_addr(&node.status.addr, network);
        let tunnel = (node.index != 0 && network.tunnel_port != 0).then(|| defaults::tunnel_addr(node.index));
        (direct.is_some() || tunnel.is_some()).then_some(HostAddrs { direct, tunnel })
    }
}

/// Returns the source address of a node's connection, if it is the host's own. A NAT router would answer for several
/// nodes, and for hosts behind it that are dead.
pub(super) fn own_addr(seen: &str, network: &NetworkDescription) -> Option<IpAddr> {
    let ip: IpAddr = seen.parse().ok()?;
    let mut addrs = network.site.iter().filter(|prefix| prefix.kind == SiteKind::Address);
    (!ip.is_loopback() && addrs.any(|prefix| prefix.net.addr() == ip)).then_some(ip)
}

impl Sessions {
    /// Returns the hosts to probe now, once a period: those of nodes whose last heartbeat is overdue.
    pub fn hosts_to_probe(&mut self, view: &View) -> Vec<(NodeId, HostAddrs)> {
        if !std::mem::take(&mut self.probes_due) || self.node_down_grace.is_zero() {
            return Vec::new();
        }
        let overdue = self.now.minus(self.period * 3 / 2);
        let live = self.live.iter().filter(|(_, live)| live.seen < overdue).map(|(node, _)| *node);
        let others = self.awaited.keys().chain(self.away.keys()).copied();
        let silent: BTreeSet<NodeId> = live.chain(others).collect();
        if silent.is_empty() {
            return Vec::new();
        }
        let successors = Successors::of(self, view);
        let probe = |node| {
            let stored = view.node(&node)?;
            if !self.replaced.contains_key(&node) && successors.replace(stored, self.last_seen(&node)) {
                self.replaced.insert(node, self.now);
                // If the host only has a new address, its tunnel will have answered by then.
                self.queue.insert((self.now.plus(self.period * 2), node));
            }
            Some((node, self.probe_addrs(stored)?))
        };
        silent.into_iter().filter_map(probe).collect()
    }

    /// Returns the addresses at which only the host of this node responds.
    pub(super) fn probe_addrs(&self, node: &Node) -> Option<HostAddrs> {
        let mut at = HostAddrs::of(node)?;
        if self.replaced.contains_key(&node.id) {
            at.direct = None;
        }
        (at != HostAddrs::default()).then_some(at)
    }

    /// Records that the host of a node answered the probe sent at `sent_at`.
    pub fn host_answered(&mut self, node: NodeId, sent_at: Timestamp) {
        let sent_at = self.awake.counted(sent_at);
        // A daemon that stays silent is one sign of an overload, not one in each period.
        if self.seen_at(&node).is_some_and(|seen| sent_at.since(seen) < self.grace() * 2) {
            self.note_sign_of_life(node, sent_at);
        }
        let answered = self.hosts.entry(node).or_default();
        *answered = sent_at.max(*answered);
    }

    /// Returns the time until which tasks stay on a node whose daemon is silent; none if that is over, or the host is
    /// silent too.
    pub(super) fn stays_until(&self, node: &NodeId) -> Option<Timestamp> {
        let answered = self.hosts.get(node).filter(|_| !self.is_replaced(node))?.plus(self.grace());
        let away = self.away.get(node).copied().unwrap_or(self.now);
        let until = answered.min(away.plus(self.node_down_grace));
        (until > self.now).then_some(until)
    }
}
