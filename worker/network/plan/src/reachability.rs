//! Reachability: decides which nodes of a network to probe, and which of them are unreachable.
//!
//! A probe is a TCP SYN to the first address of the subnet, which no task has. The other node's kernel refuses it with a
//! reset, in every release and without its daemon, and both packets take the path of the tasks' traffic.
//!
//! Time is counted in steps. A daemon that stalls takes no steps, and so cannot blame a peer for its own delay.
//!
//! Reads:   the packets that the network has exchanged with other nodes.
//! Writes:  the next probes; the unreachable nodes.
//! Never:   probes on an idle network; calls a node unreachable while answers may have been dropped here.
//! Start:   [`Reachability::step`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use swarm_types::id::{NetworkId, NodeId};
use swarm_types::network::set::NetworkSet;

use super::address::Version;

/// Time between two steps.
pub const STEP: Duration = Duration::from_millis(100);
/// Destination port of probes (discard).
pub const PROBE_PORT: u16 = 9;
/// Steps without an answer after which a node is unreachable, in addition to its round-trip time. New rules must be in place
/// before clients repeat their SYN, which they do after a second.
const UNREACHABLE_AFTER: u32 = 7;
/// The same until the node's other networks are probed too.
const SUSPECT_AFTER: u32 = 2;
/// Longest round-trip time that is allowed for, in steps.
const LONGEST_ROUND_TRIP: u8 = 20;
/// Steps between two probes of an unreachable node.
const RETRY_EVERY: u32 = 5;
/// Packets in one step from which a node is busy: probing it costs less than reading them.
const BUSY: usize = 64;
/// Steps after which the packets of busy nodes are read again.
const BUSY_FOR: u32 = 100;
/// Most busy nodes: the kernel compares each packet with all of them.
const MOST_BUSY: usize = 250;

/// Kind of a packet to or from another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Packet {
    /// Sent: the SYN of a new connection.
    Connect,
    /// Sent: data.
    Request,
    /// Received: a SYN-ACK, which proves that both directions work.
    Answer,
    /// Received: the answer to the probe with this number.
    ProbeAnswer(u8),
    /// Received: data, an acknowledgement or a reset. A node behind a one-way break sends these too.
    Data,
    /// Neither expects an answer nor is one.
    Other,
}

/// Nodes to watch on a network, and the addresses of probes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Targets {
    /// Other nodes that have serving tasks, by their indexes.
    pub nodes: BTreeMap<u16, NodeId>,
    /// Addresses that other nodes route back to this one; not empty. Probes use them in turn, because a peer may not know the
    /// newest task yet.
    pub sources: Vec<IpAddr>,
    pub destination: IpAddr,
}

impl Targets {
    /// Returns the targets on a network; none if this node has no address there.
    pub fn of(set: &NetworkSet, network: NetworkId) -> Option<Targets> {
        let (own, entry) = (set.own.as_ref()?, set.networks.get(&network)?);
        // IPv4 sorts first. Nodes may lack IPv6.
        let destination = entry.network.subnets.iter().map(|(subnet, _)| subnet.network()).min()?;
        let version = Version::of(destination);
        let (mut local, remote): (Vec<_>, Vec<_>) =
            entry.endpoints.values().partition(|task| task.node == own.node);
        if local.iter().any(|task| task.serving) {
            local.retain(|task| task.serving);
        }
        let sources: Vec<IpAddr> = match entry.network.ingress {
            true => version.first(&own.entry).into_iter().collect(),
            false => local.iter().filter_map(|task| version.first(&task.addrs)).collect(),
        };
        let peers = remote.iter().filter(|task| task.serving).filter_map(|task| set.peers.get(&task.node));
        let nodes = peers.map(|peer| (peer.index, peer.node)).collect();
        (!sources.is_empty()).then_some(Targets { nodes, sources, destination })
    }
}

/// State of the paths to the other nodes of one network. Nodes are identified by their indexes.
#[derive(Debug, Default)]
pub struct Reachability {
    paths: BTreeMap<u16, Path>,
    busy: BTreeSet<u16>,
    /// Steps since the first node became busy.
    busy_for: u32,
    /// Number of the last step, and of its probes.
    number: u8,
}

#[derive(Debug, Default)]
struct Path {
    /// Steps for which an answer has been outstanding.
    waited: Option<u32>,
    /// True if [`Packet::Data`] does not end the wait.
    needs_proof: bool,
    /// Whole steps that the last answered probe took.
    round_trip: u32,
}

/// Result of a step.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Actions {
    /// Nodes to probe, and the number that these probes carry.
    pub probes: Vec<u16>,
    pub number: u8,
    /// Nodes to pass to [`Reachability::suspect`] of the other networks.
    pub suspects: Vec<u16>,
}

impl Reachability {
    /// Takes the packets since the last step, in their order. `is_complete`: none of them was dropped before it was read.
    pub fn step(
        &mut self,
        nodes: &BTreeMap<u16, NodeId>,
        packets: &[(u16, Packet)],
        is_complete: bool,
    ) -> Actions {
        for (node, packet) in packets {
            self.paths.entry(*node).or_default().observe(*packet, self.number);
        }
        self.update_busy(packets, is_complete);
        self.paths.retain(|node, _| nodes.contains_key(node));
        self.number = self.number.wrapping_add(1);
        let mut actions = Actions { number: self.number, ..Actions::default() };
        for (node, path) in &mut self.paths {
            if self.busy.contains(node) {
                path.waited.get_or_insert(0);
            }
            let Some(waited) = path.waited else { continue };
            if waited > 0 && (!path.is_unreachable() || waited.is_multiple_of(RETRY_EVERY)) {
                path.needs_proof = true;
                actions.probes.push(*node);
            }
            if waited == SUSPECT_AFTER + path.round_trip {
                actions.suspects.push(*node);
            }
            if is_complete || path.is_unreachable() {
                path.waited = Some(waited.saturating_add(1));
            }
        }
        actions
    }

    fn update_busy(&mut self, packets: &[(u16, Packet)], is_complete: bool) {
        self.busy_for = if self.busy.is_empty() { 0 } else { self.busy_for + 1 };
        if self.busy_for >= BUSY_FOR {
            self.busy.clear();
            self.busy_for = 0;
        }
        let mut counts = BTreeMap::<u16, usize>::new();
        for (node, _) in packets {
            *counts.entry(*node).or_default() += 1;
        }
        let busy = counts.into_iter().filter(|(_, count)| *count >= BUSY || !is_complete);
        self.busy.extend(busy.map(|(node, _)| node).take(MOST_BUSY - self.busy.len()));
    }

    /// Probes a node from the next step on, because it does not answer on another network.
    pub fn suspect(&mut self, node: u16) {
        self.paths.entry(node).or_default().waited.get_or_insert(1);
    }

    /// Returns the nodes whose packets need not be read, except for answers to probes.
    pub fn busy(&self) -> &BTreeSet<u16> {
        &self.busy
    }

    pub fn unreachable(&self) -> impl Iterator<Item = u16> {
        self.paths.iter().filter(|(_, path)| path.is_unreachable()).map(|(node, _)| *node)
    }

    /// True if no step is needed before the next packet.
    pub fn is_idle(&self) -> bool {
        self.busy.is_empty() && self.paths.values().all(|path| path.waited.is_none())
    }
}

impl Path {
    /// `newest`: number of the last probes.
    fn observe(&mut self, packet: Packet, newest: u8) {
        match packet {
            Packet::Connect | Packet::Request => {
                self.waited.get_or_insert(0);
                self.needs_proof |= packet == Packet::Connect;
            }
            Packet::ProbeAnswer(number) => {
                let round_trip = newest.wrapping_sub(number).min(LONGEST_ROUND_TRIP).into();
                *self = Path { round_trip, ..Path::default() };
            }
            Packet::Data if self.needs_proof => {}
            Packet::Answer | Packet::Data => (self.waited, self.needs_proof) = (None, false),
            Packet::Other => {}
        }
    }

    fn is_unreachable(&self) -> bool {
        self.waited.is_some_and(|waited| waited > UNREACHABLE_AFTER + self.round_trip)
    }
}

#[cfg(test)]
mod tests;
