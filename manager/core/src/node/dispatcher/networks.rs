//! Networks: the network configuration that each node must have, and the reports on how it was applied.
//!
//! Reads:   networks, services, tasks, nodes, the cluster's settings; acknowledgements of nodes.
//! Writes:  nothing in the store; messages to agents.
//! Never:   scans for a change: sends a complete set once a session, then changes from events.
//! Start:   [`Networks::register`], [`Networks::observe`], [`Networks::flush`].
//!
//! A node gets the networks of its tasks, and the ingress network as soon as any service has a port there; the nodes
//! that take part in the same networks; and its own settings. In a large cluster, it gets a [`subset`] of the tasks on the
//! ingress network.

mod accepting;
mod batch;
mod domains;
mod keys;
mod membership;
mod part;
mod peers;
mod standalone;
mod subset;
mod superseded;
mod topology;
mod withdrawal;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::domain::acme::DomainCertificates;
use swarm_types::id::{NetworkId, NodeId, SessionId};
use swarm_types::network::set::{NetworkChange, NetworkProblem, NetworksMessage, SelfPart};
use swarm_types::task::assignment::AssignmentsKind;
use swarm_types::time::Timestamp;

use crate::domain::certificate;
use crate::node::dispatcher::size;
use crate::store::{Event, Object, View};
use batch::Batches;
use keys::{Keys, Unconfirmed};
use peers::PeerSet;
use subset::{Scope, Subsets};
use topology::{Topology, TopologyChange};
use withdrawal::Withdrawals;

/// A message for one session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworksDelivery {
    /// Node that gets the message.
    pub node: NodeId,
    /// Session on which it is sent.
    pub session: SessionId,
    /// Content of the message.
    pub message: NetworksMessage,
}

#[derive(Debug, Clone, Default)]
struct Stream {
    session: SessionId,
    sent: u64,
    applied: u64,
    own: Option<Arc<SelfPart>>,
    networks: BTreeSet<NetworkId>,
    /// Applies while `networks` has the ingress network.
    scope: Scope,
    /// Other nodes that this one was sent.
    peers: PeerSet,
    unconfirmed: Unconfirmed,
}

/// Network configuration of each node with a session.
#[derive(Debug, Clone, Default)]
pub struct Networks {
    topology: Topology,
    /// Exists once a node has needed it.
    subsets: Option<Subsets>,
    streams: BTreeMap<NodeId, Stream>,
    batches: Batches,
    withdrawals: Withdrawals,
    keys: BTreeMap<NodeId, Keys>,
    /// Nodes whose new keys all others have.
    known_keys: BTreeSet<NodeId>,
    problems: BTreeMap<NodeId, Vec<NetworkProblem>>,
    certificates: DomainCertificates,
    /// True if an event may have changed the certificates.
    certificates_due: bool,
}

impl Networks {
    /// Creates the state of a new leader, before any node has reported to it.
    pub fn new(view: &View, now: Timestamp) -> Networks {
        let (topology, certificates) = (Topology::restore(view), certificate::for_nodes(view));
        let mut networks = Networks { topology, certificates, ..Networks::default() };
        let stopping = view.tasks().filter(|task| task.is_stopping());
        let exposed: Vec<_> = stopping.filter(|task| networks.is_exposed(task)).collect();
        for task in exposed {
            let waiting = networks.waiting_for(view, &task.id, &TopologyChange::default());
            networks.withdrawals.hold(task.id, waiting, networks.settle_of(&task.id), now);
        }
        for node in view.nodes() {
            let confirmed = node.description.network.keys.clone();
            networks
                .keys
                .insert(node.id, Keys { announced: confirmed.clone(), confirmed, ..Keys::default() });
        }
        networks
    }

    /// Records a committed event; [`Networks::flush`] returns its consequences.
    pub fn observe(&mut self, event: &Event) {
        self.topology.observe(event);
        let concerns = |object: &Object| match object {
            Object::Cluster(_) | Object::Data(_) => true,
            Object::Service(service) => {
                !service.spec.domains.is_empty() || crate::domain::former::removed(service).next().is_some()
            }
            Object::Node(_) | Object::Network(_) | Object::Task(_) | Object::Volume(_) | Object::Stack(_) => {
                false
            }
        };
        self.certificates_due |= concerns(event.latest()) || event.before().is_some_and(concerns);
    }

    /// Begins a session: returns the complete set, which has number 1.
    pub fn register(&mut self, view: &View, node: NodeId, session: SessionId) -> NetworksDelivery {
        let former = self.streams.remove(&node).unwrap_or_default();
        let unconfirmed = former.unconfirmed.into_iter().map(|(_, owner)| (1, owner)).collect();
        self.streams.insert(node, Stream { session, sent: 1, unconfirmed, ..Stream::default() });
        self.batches.remove(&node);
        let changes = self.catch_up(view, node, &PeerSet::default());
        self.withdrawals.registered(&node, 1);
        let message = NetworksMessage { kind: AssignmentsKind::Complete, results_in: 1, changes };
        NetworksDelivery { node, session, message }
    }

    /// Ends a session: the node cannot acknowledge changes any more.
    pub fn ended(&mut self, node: &NodeId, session: SessionId) {
        if self.streams.get(node).is_some_and(|stream| stream.session == session) {
            self.keys_applied(node, u64::MAX);
            self.streams.remove(node);
            self.batches.remove(node);
            self.withdrawals.gone(node);
        }
    }

    /// Records that a node's kernel has applied the set with this number, except for these problems. Returns true if
    /// the problems have changed.
    pub fn applied(
        &mut self,
        node: &NodeId,
        session: SessionId,
        applied: u64,
        problems: Vec<NetworkProblem>,
        now: Timestamp,
    ) -> bool {
        let Some(stream) = self.streams.get_mut(node).filter(|stream| stream.session == session) else {
            return false;
        };
        stream.applied = stream.applied.max(applied.min(stream.sent));
        self.withdrawals.applied(node, stream.applied);
        if stream.applied == stream.sent {
            self.batches.applied(*node, self.streams.len(), now);
        }
        self.keys_applied(node, applied);
        let before = match problems.is_empty() {
            true => self.problems.remove(node).unwrap_or_default(),
            false => self.problems.insert(*node, problems.clone()).unwrap_or_default(),
        };
        before != problems
    }

    /// Returns the consequences of the recorded events, in one message for each node concerned. From now on, tasks that
    /// received connections and must stop are kept running until all nodes have removed them from their rules.
    pub fn flush(&mut self, view: &View, now: Timestamp) -> Vec<NetworksDelivery> {
        let mut delta = self.topology.refresh(view);
        if std::mem::take(&mut self.certificates_due) {
            let now = certificate::for_nodes(view);
            delta.settings |= now != self.certificates;
            self.certificates = now;
        }
        self.problems.retain(|node, _| view.node(node).is_some());
        let mut out: BTreeMap<NodeId, Vec<NetworkChange>> = BTreeMap::new();
        let mut urgent = self.spread(view, &delta, &mut out);
        for node in self.others(&delta) {
            let changes = self.catch_up(view, node, &delta.peers);
            if changes.iter().any(|change| !self.may_wait(change, &delta)) {
                urgent.insert(node);
            }
            if !changes.is_empty() {
                out.entry(node).or_default().extend(changes);
            }
        }
        let mut deliveries = Vec::new();
        for (node, changes) in out {
            if self.batches.add(node, changes, now) || urgent.contains(&node) {
                deliveries.extend(self.deliver(node, now));
            }
        }
        for task in &delta.withdrawn {
            let waiting = self.waiting_for(view, task, &delta);
            self.withdrawals.hold(*task, waiting, self.settle_of(task), now);
        }
        self.withdrawals.settle(view, &delta.tasks, &delta.nodes);
        self.watch_keys(&delta);
        deliveries
    }

    /// Returns the messages that were delayed and are due.
    pub fn take_due(&mut self, now: Timestamp) -> Vec<NetworksDelivery> {
        let mut deliveries = Vec::new();
        while let Some((_, node)) = self.batches.first().filter(|(at, _)| *at <= now) {
            deliveries.extend(self.deliver(node, now));
        }
        deliveries
    }

    /// Adds the changes on each network to the messages for its nodes. Returns the nodes that need them at once: those about
    /// their own tasks, and those that end new connections.
    fn spread(
        &mut self,
        view: &View,
        delta: &TopologyChange,
        out: &mut BTreeMap<NodeId, Vec<NetworkChange>>,
    ) -> BTreeSet<NodeId> {
        let mut urgent = BTreeSet::new();
        self.subsets.take_if(|subsets| Some(subsets.network) != self.topology.ingress);
        for (network, changes) in &delta.changes {
            let subsets = self.subsets.as_mut().filter(|subsets| subsets.network == *network);
            let net = self.topology.networks.get(network);
            let divided =
                subsets.zip(net).map(|(subsets, net)| subsets.update(view, net, changes, &delta.lost));
            for (node, scope) in self.subscribers_of(network) {
                let is_urgent = if let (Some(divided), Scope::Subset(number)) = (&divided, scope) {
                    let mut own = divided.for_node(&node, number).cloned().peekable();
                    let is_urgent = divided.is_urgent(number);
                    if is_urgent || own.peek().is_some() {
                        out.entry(node).or_default().extend(own);
                    }
                    is_urgent
                } else {
                    out.entry(node).or_default().extend_from_slice(changes);
                    delta.urgent.contains(network)
                };
                urgent.extend(is_urgent.then_some(node));
            }
            for change in changes {
                if let NetworkChange::PutEndpoint(_, endpoint) = change {
                    urgent.insert(endpoint.node);
                }
            }
        }
        urgent
    }

    /// True for a change of the peers that a node of a large cluster gets with its next batch. It needs a new peer only with
    /// that peer's tasks, which wait too.
    fn may_wait(&self, change: &NetworkChange, delta: &TopologyChange) -> bool {
        let is_updated =
            |node: &NodeId| self.topology.peers.position(node).is_some_and(|at| delta.peers.contains(at));
        let may_wait = match change {
            NetworkChange::PutPeer(peer) => !is_updated(&peer.node) || delta.lost.contains(&peer.node),
            NetworkChange::RemovePeer(node) => self.topology.nodes.contains(node),
            _ => false,
        };
        may_wait && !self.topology.spread.is_zero()
    }

    /// Returns the nodes that know a network and still take part in it.
    fn subscribers_of(&self, network: &NetworkId) -> impl Iterator<Item = (NodeId, Scope)> {
        self.topology.participants(network).into_iter().filter_map(|node| {
            let stream = self.streams.get(&node).filter(|stream| stream.networks.contains(network))?;
            Some((node, stream.scope))
        })
    }

    /// Returns the nodes for which more than the content of a network may have changed.
    fn others(&self, delta: &TopologyChange) -> BTreeSet<NodeId> {
        if delta.settings {
            return self.streams.keys().copied().collect();
        }
        let mut nodes: BTreeSet<NodeId> = delta.nodes.union(&delta.left).copied().collect();
        nodes.extend(delta.moved.iter().flat_map(|network| self.topology.participants(network)));
        if !delta.nodes.is_empty() {
            let knowing = self.streams.iter().filter(|(_, stream)| stream.peers.overlaps(&delta.peers));
            nodes.extend(knowing.map(|(node, _)| *node));
        }
        nodes.retain(|node| self.streams.contains_key(node));
        nodes
    }

    /// Returns the changes that a node needs for its own settings, its networks and its peers, of which the `updated` ones
    /// have new data. Changes within networks that it knows already are added by [`Networks::spread`].
    fn catch_up(&mut self, view: &View, node: NodeId, updated: &PeerSet) -> Vec<NetworkChange> {
        let own = self.own(view, &node).map(Arc::new);
        let (wanted, peers) = (self.topology.networks_of(&node), self.topology.peers_of(&node));
        let Some(stream) = self.streams.get_mut(&node) else { return Vec::new() };
        let mut changes = Vec::new();
        if let Some(own) = own.filter(|own| stream.own.as_ref() != Some(own)) {
            stream.own = Some(own.clone());
            changes.push(NetworkChange::PutSelf(own));
        }
        changes.extend(stream.networks.difference(&wanted).map(|id| NetworkChange::RemoveNetwork(*id)));
        let peer = |position| self.topology.peers.at(position);
        changes.extend(stream.peers.difference(&peers).map(|at| NetworkChange::RemovePeer(peer(at).node)));
        stream.peers.remove_all(updated);
        changes.extend(peers.difference(&stream.peers).map(|at| NetworkChange::PutPeer(peer(at).clone())));
        stream.peers = peers;
        let ingress = self.topology.ingress.filter(|id| wanted.contains(id));
        let had = ingress.filter(|id| stream.networks.contains(id)).map(|_| stream.scope);
        // A node that has all tasks may have connections to each.
        let keeps_all = had == Some(Scope::All) && self.topology.published().is_some();
        stream.scope = if keeps_all { Scope::All } else { Scope::of(view, &node) };
        let net = ingress.and_then(|id| self.topology.networks.get(&id));
        let is_divided = stream.scope != Scope::All || had.is_some_and(|had| had != Scope::All);
        let subsets = net.filter(|_| is_divided);
        let subsets = subsets.map(|net| &*self.subsets.get_or_insert_with(|| Subsets::restore(view, net)));
        for id in wanted.difference(&stream.networks) {
            let Some(net) = self.topology.networks.get(id) else { continue };
            changes.push(NetworkChange::PutNetwork(net.part.clone()));
            if subsets.is_none_or(|subsets| subsets.network != *id) {
                changes.extend(net.endpoints.values().map(|e| NetworkChange::PutEndpoint(*id, e.clone())));
            }
            changes.extend(net.services.values().map(|s| NetworkChange::PutService(*id, s.clone())));
        }
        if let Some(subsets) = subsets.filter(|_| had != Some(stream.scope)) {
            changes.extend(subsets.rescope(node, had, stream.scope));
        }
        stream.networks = wanted;
        changes
    }

    fn own(&self, view: &View, id: &NodeId) -> Option<SelfPart> {
        let (node, cluster) = (view.node(id)?, view.cluster()?);
        Some(SelfPart {
            node: *id,
            index: node.index,
            addr: part::address(node),
            entry: node.entry.clone(),
            certificates: self.certificates.clone(),
            data_port: cluster.spec.data_path_port,
            published_ports: cluster.spec.published_ports,
            published_ports_origin: cluster.spec.port_mode_origin(),
            adopted_ports: cluster.spec.adoption.iter().flat_map(|one| &one.ports).copied().collect(),
            mtu: self.topology.mtu,
            key_epoch: cluster.key_epoch,
            keys: self.keys.get(id).map(|keys| keys.confirmed.clone()).unwrap_or_default(),
            standalone: node.standalone.clone(),
            trusted_proxies: cluster.spec.trusted_proxies.clone(),
            floating: crate::address::for_node(cluster, size::heartbeat_period(view), id),
        })
    }

    /// Returns a message with the batch of a node.
    fn deliver(&mut self, node: NodeId, now: Timestamp) -> Option<NetworksDelivery> {
        let changes = self.batches.take(node, self.streams.len(), self.topology.spread, now);
        let stream = self.streams.get_mut(&node)?;
        let kind = AssignmentsKind::Incremental { applies_to: stream.sent };
        stream.sent += 1;
        let message = NetworksMessage { kind, results_in: stream.sent, changes };
        Some(NetworksDelivery { node, session: stream.session, message })
    }
}

#[cfg(test)]
mod churn_tests;
#[cfg(test)]
mod subset_tests;
#[cfg(test)]
mod tests;
