//! Networks: the network configuration that each node must have, and the reports on how it was applied.
//!
//! Reads:   networks, services, tasks, nodes, the cluster's settings; acknowledgements of nodes.
//! Writes:  nothing in the store; messages to agents.
//! Never:   scans for a change: sends a complete set once a session, then changes from events.
//! Start:   [`Networks::register`], [`Networks::observe`], [`Networks::flush`].
//!
//! A node gets the networks of its tasks, and the ingress network as soon as any service has a port there; the nodes
//! that take part in the same networks; and its own settings.

mod accepting;
mod batch;
mod domains;
mod keys;
mod membership;
mod part;
mod peers;
mod standalone;
mod superseded;
mod topology;
mod withdrawal;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_types::defaults;
use swarm_types::domain::acme::DomainCertificates;
use swarm_types::id::{NetworkId, NodeId, SessionId, TaskId};
use swarm_types::network::endpoint::EndpointMode;
use swarm_types::network::set::{NetworkChange, NetworkProblem, NetworksMessage, SelfPart};
use swarm_types::task::Task;
use swarm_types::task::assignment::AssignmentsKind;
use swarm_types::time::Timestamp;

use crate::domain::certificate;
use crate::node::dispatcher::size;
use crate::store::{Event, Object, View};
use batch::Batches;
use keys::{Keys, Unconfirmed};
use peers::PeerSet;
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
    /// Other nodes that this one was sent.
    peers: PeerSet,
    unconfirmed: Unconfirmed,
}

/// Network configuration of each node with a session.
#[derive(Debug, Clone, Default)]
pub struct Networks {
    topology: Topology,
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
        self.spread(&delta, &mut out);
        let mut urgent = self.concerned(&delta);
        for node in self.others(&delta) {
            let changes = self.catch_up(view, node, &delta.peers);
            if !changes.is_empty() {
                out.entry(node).or_default().extend(changes);
                urgent.insert(node);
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

    /// Returns the nodes that need their changes at once: those about their own tasks, and those that end new connections.
    fn concerned(&self, delta: &TopologyChange) -> BTreeSet<NodeId> {
        let mut nodes: BTreeSet<NodeId> =
            delta.urgent.iter().flat_map(|id| self.subscribers_of(id)).collect();
        for change in delta.changes.values().flatten() {
            if let NetworkChange::PutEndpoint(_, endpoint) = change {
                nodes.insert(endpoint.node);
            }
        }
        nodes
    }

    /// Adds the changes on a network to the messages for its nodes.
    fn spread(&self, delta: &TopologyChange, out: &mut BTreeMap<NodeId, Vec<NetworkChange>>) {
        for (network, changes) in &delta.changes {
            for node in self.subscribers_of(network) {
                out.entry(node).or_default().extend_from_slice(changes);
            }
        }
    }

    /// Returns the nodes that know a network and still take part in it.
    fn subscribers_of(&self, network: &NetworkId) -> Vec<NodeId> {
        let has_network =
            |node: &NodeId| self.streams.get(node).is_some_and(|s| s.networks.contains(network));
        self.topology.participants(network).into_iter().filter(has_network).collect()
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
        for id in wanted.difference(&stream.networks) {
            let Some(net) = self.topology.networks.get(id) else { continue };
            changes.push(NetworkChange::PutNetwork(net.part.clone()));
            changes.extend(net.endpoints.values().map(|e| NetworkChange::PutEndpoint(*id, e.clone())));
            changes.extend(net.services.values().map(|s| NetworkChange::PutService(*id, s.clone())));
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

/// Tasks that all nodes must remove from their rules before they are stopped.
impl Networks {
    /// Keeps a task back from its node while others still send it connections, and returns true if so.
    /// [`Networks::take_released`] returns the task later.
    pub fn keep_back(&mut self, task: &Arc<Task>) -> bool {
        self.withdrawals.keep_back(task)
    }

    /// True if the task is kept back now: its node may not know yet that it must stop.
    pub fn is_kept_back(&self, task: &TaskId) -> bool {
        self.withdrawals.is_held(task)
    }

    /// Returns the tasks that may now be sent to their nodes.
    pub fn take_released(&mut self, now: Timestamp) -> Vec<Arc<Task>> {
        self.withdrawals.take_released(now)
    }

    /// Returns the latest time for the next call of [`Networks::take_released`] and [`Networks::take_due`].
    pub fn next_deadline(&self) -> Option<Timestamp> {
        self.withdrawals.next_deadline().into_iter().chain(self.batches.first().map(|(at, _)| at)).min()
    }

    /// Returns the time for which a task continues after all nodes have removed it. If clients find it by DNS, they may
    /// use an earlier answer until its TTL is over.
    fn settle_of(&self, task: &TaskId) -> Duration {
        let by_name = |id: &NetworkId| {
            let net = self.topology.networks.get(id).filter(|net| !net.part.ingress);
            let service = net.and_then(|net| net.services.get(&net.endpoints.get(task)?.service));
            service.is_some_and(|service| service.mode == EndpointMode::Dnsrr)
        };
        let is_by_name = self.topology.networks_of_task(task).iter().any(by_name);
        let kept = if is_by_name { u64::from(defaults::NAME_TTL) } else { 0 };
        defaults::WITHDRAW_SETTLE + Duration::from_secs(kept)
    }

    fn is_exposed(&self, task: &Task) -> bool {
        let on = |id: &NetworkId| {
            self.topology.networks.get(id).is_some_and(|n| n.endpoints.contains_key(&task.id))
        };
        self.topology.networks_of_task(&task.id).iter().any(on)
    }

    /// Returns the nodes that may send connections to the task, each with the number of the set that ends this. A Ready
    /// node without a session gets the change when it registers. One that has confirmed all its sets did not get a new one,
    /// and would never confirm again.
    fn waiting_for(&self, view: &View, task: &TaskId, delta: &TopologyChange) -> BTreeMap<NodeId, u64> {
        // Most tasks are on the ingress network only for outbound access, and so are most nodes.
        let is_known_on = |id: &&NetworkId| {
            let has_task =
                self.topology.networks.get(*id).is_some_and(|net| net.endpoints.contains_key(task));
            has_task || delta.removed.contains(&(**id, *task))
        };
        let networks = self.topology.networks_of_task(task).iter().filter(is_known_on);
        let here = networks.flat_map(|network| self.topology.participants(network));
        let answers: BTreeSet<NodeId> = here.filter(|node| withdrawal::is_ready(view, node)).collect();
        let version = |node: &NodeId| match self.streams.get(node) {
            Some(stream) => (stream.applied < stream.sent).then_some(stream.sent),
            None => Some(u64::MAX),
        };
        answers.into_iter().filter_map(|node| Some((node, version(&node)?))).collect()
    }
}

#[cfg(test)]
mod churn_tests;
#[cfg(test)]
mod tests;
