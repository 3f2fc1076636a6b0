//! Topology: the networks of the store, in the form in which nodes get them.
//!
//! Reads:   networks, services, tasks, nodes, the cluster's settings.
//! Writes:  its own copy, derived from them.
//! Never:   tracks which node has received what.
//! Start:   [`Topology::refresh`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_types::cluster::Cluster;
use swarm_types::id::{NetworkId, NodeId, ServiceId, TaskId};
use swarm_types::network::set::{NetworkChange, NetworkPart, ServiceEndpoint, TaskEndpoint};
use swarm_types::node::{NodeState, Role};

use super::accepting::Accepting;
use super::domains::Domains;
use super::part::{is_placed, peer};
use super::peers::{PeerChange, PeerSet, Peers};
use super::superseded::{self, Superseded};
use crate::control::port_source;
use crate::node::dispatcher::size;
use crate::store::{Event, Object, View};

/// One network as nodes see it.
#[derive(Debug, Clone)]
pub(super) struct Net {
    pub(super) part: Arc<NetworkPart>,
    pub(super) endpoints: BTreeMap<TaskId, Arc<TaskEndpoint>>,
    pub(super) services: BTreeMap<ServiceId, Arc<ServiceEndpoint>>,
    /// Nodes with tasks on the network, and those tasks.
    pub(super) local: BTreeMap<NodeId, BTreeSet<TaskId>>,
    /// The same nodes as peers.
    pub(super) peers: PeerSet,
}

/// Networks, services, tasks and nodes from the store.
#[derive(Debug, Clone, Default)]
pub(super) struct Topology {
    pub(super) networks: BTreeMap<NetworkId, Net>,
    pub(super) nodes: BTreeSet<NodeId>,
    pub(super) peers: Peers,
    pub(super) managers: BTreeSet<NodeId>,
    /// See [`size::spread`]: zero unless the cluster is large.
    pub(super) spread: Duration,
    /// Networks that have each node in [`Net::local`].
    pub(super) joined: BTreeMap<NodeId, BTreeSet<NetworkId>>,
    /// Largest packet size of each node that reports one.
    mtus: BTreeMap<NodeId, u32>,
    /// Smallest of these sizes; 0 if no node reports one.
    pub(super) mtu: u32,
    pub(super) ingress: Option<NetworkId>,
    /// Node and networks of each task that is on a node and has not ended.
    places: BTreeMap<TaskId, (NodeId, Vec<NetworkId>)>,
    /// Networks of the standalone containers of each node.
    pub(super) standalone: BTreeMap<NodeId, BTreeMap<TaskId, NetworkId>>,
    domains: Domains,
    accepting: Accepting,
    superseded: BTreeMap<ServiceId, Superseded>,
    dirty: Dirty,
}

#[derive(Debug, Clone, Default)]
struct Dirty {
    networks: BTreeSet<NetworkId>,
    services: BTreeSet<ServiceId>,
    tasks: BTreeSet<TaskId>,
    nodes: BTreeSet<NodeId>,
    /// Entries of [`Topology::superseded`] that may have changed.
    superseded: BTreeSet<ServiceId>,
    /// Services whose first task accepts connections, or whose last one has ceased to.
    accepting: BTreeSet<ServiceId>,
    addresses: bool,
}

/// Changes found by a refresh.
#[derive(Debug, Default)]
pub(super) struct TopologyChange {
    /// Changes by network, in an order in which they can be applied.
    pub(super) changes: BTreeMap<NetworkId, Vec<NetworkChange>>,
    /// Networks whose participants may have changed.
    pub(super) moved: BTreeSet<NetworkId>,
    /// Networks with changes that their nodes must apply at once.
    pub(super) urgent: BTreeSet<NetworkId>,
    /// Nodes of a large cluster that are Down. The end of their tasks is not urgent: other nodes avoid them already.
    pub(super) lost: BTreeSet<NodeId>,
    /// Nodes that have left a network.
    pub(super) left: BTreeSet<NodeId>,
    /// Peers whose data has changed.
    pub(super) peers: PeerSet,
    /// Endpoints that were removed.
    pub(super) removed: BTreeSet<(NetworkId, TaskId)>,
    /// Tasks that may have changed.
    pub(super) tasks: BTreeSet<TaskId>,
    /// Nodes whose data for others, or own settings, may have changed.
    pub(super) nodes: BTreeSet<NodeId>,
    /// True if settings that all nodes have in common have changed, such as [`Topology::mtu`].
    pub(super) settings: bool,
    /// Tasks that received connections and no longer do, because they must stop.
    pub(super) withdrawn: BTreeSet<TaskId>,
}

impl Topology {
    /// Creates the topology from the store, without reporting changes.
    pub(super) fn restore(view: &View) -> Topology {
        let mut topology = Topology::default();
        topology.dirty.networks.extend(view.networks().map(|network| network.id));
        topology.dirty.services.extend(view.services().map(|service| service.id));
        for task in view.tasks().filter(|task| !task.attachments.is_empty()) {
            topology.dirty.tasks.insert(task.id);
            topology.accepting.put(task, true);
        }
        topology.dirty.nodes.extend(view.nodes().map(|node| node.id));
        let _all = topology.refresh(view);
        topology
    }

    /// Marks the objects that an event concerns for the next refresh.
    pub(super) fn observe(&mut self, event: &Event) {
        self.domains.observe(event);
        match event.latest() {
            Object::Cluster(cluster) => {
                // Alerts and orders of certificates change the cluster often, and no network depends on them.
                let is_same = |old: &Cluster| old.spec == cluster.spec && old.key_epoch == cluster.key_epoch;
                if !matches!(event.before(), Some(Object::Cluster(old)) if is_same(old)) {
                    self.dirty.nodes.extend(&self.nodes);
                }
                if let Some(Object::Cluster(old)) = event.before() {
                    self.dirty.addresses |= old.addresses != cluster.addresses;
                }
            }
            Object::Network(network) => drop(self.dirty.networks.insert(network.id)),
            Object::Service(service) => drop(self.dirty.services.insert(service.id)),
            Object::Task(task) => {
                self.dirty.superseded.extend(self.superseded.get_key_value(&task.service).map(|(id, _)| *id));
                let has_networks = !task.attachments.is_empty();
                self.dirty.tasks.extend(has_networks.then_some(task.id));
                if self.accepting.put(task, has_networks && event.now().is_some()) {
                    self.dirty.accepting.insert(task.service);
                }
            }
            Object::Node(node) => drop(self.dirty.nodes.insert(node.id)),
            Object::Data(_) | Object::Volume(_) | Object::Stack(_) => {}
        }
    }

    /// Returns the networks on which a task receives connections, or has received them.
    pub(super) fn networks_of_task(&self, task: &TaskId) -> &[NetworkId] {
        self.places.get(task).map_or(&[], |(_, networks)| networks)
    }

    /// True if new connections are sent to the task on any network.
    pub(super) fn is_served(&self, task: &TaskId) -> bool {
        let on = |id: &NetworkId| self.networks.get(id).and_then(|net| net.endpoints.get(task));
        self.networks_of_task(task).iter().filter_map(on).any(|endpoint| endpoint.serving)
    }

    /// Updates everything that was marked, and returns the changes.
    pub(super) fn refresh(&mut self, view: &View) -> TopologyChange {
        let mut dirty = std::mem::take(&mut self.dirty);
        let mut delta = TopologyChange::default();
        let published = self.published();
        self.ingress = view.ingress_network().map(|network| network.id);
        self.peers.reuse_removed();
        for id in &dirty.nodes {
            self.refresh_node(view, id, &mut dirty.tasks, &mut delta);
        }
        let mtu = self.mtus.values().min().copied().unwrap_or(0);
        delta.settings = std::mem::replace(&mut self.mtu, mtu) != mtu || dirty.addresses;
        for id in &std::mem::take(&mut dirty.networks) {
            self.refresh_network(view, id, &mut dirty, &mut delta);
        }
        self.domains.refresh(view, &mut dirty.services);
        superseded::refresh(
            view,
            &self.domains.former,
            &mut self.superseded,
            &dirty.superseded,
            &mut dirty.services,
        );
        for id in &dirty.services {
            // The ports of a service determine on which networks nodes get its tasks, and its spec determines their
            // weights.
            let tasks = view.tasks_of_service(id).filter(|task| !task.attachments.is_empty());
            dirty.tasks.extend(tasks.map(|task| task.id));
            self.refresh_service(view, id, &mut delta);
        }
        let others = dirty.accepting.iter().flat_map(|id| view.tasks_of_service(id));
        dirty.tasks.extend(others.filter(|task| task.is_closed()).map(|task| task.id));
        for id in &dirty.tasks {
            self.refresh_task(view, id, &mut delta);
        }
        for id in &dirty.nodes {
            self.refresh_standalone(view, id, &mut delta);
        }
        for id in &delta.moved {
            if let Some(net) = self.networks.get_mut(id) {
                net.peers = self.peers.set_of(net.local.keys());
            }
        }
        let spread = std::mem::replace(&mut self.spread, size::spread(view));
        delta.settings |= self.published() != published || self.spread != spread;
        delta.tasks = dirty.tasks;
        delta
    }

    fn refresh_node(
        &mut self,
        view: &View,
        id: &NodeId,
        tasks: &mut BTreeSet<TaskId>,
        delta: &mut TopologyChange,
    ) {
        let node = view.node(id);
        let joined = || self.joined.get(id).into_iter().flatten();
        tasks.extend(joined().filter_map(|network| self.networks.get(network)?.local.get(id)).flatten());
        delta.nodes.insert(*id);
        if size::is_large(view) && node.is_some_and(|node| node.status.state == NodeState::Down) {
            delta.lost.insert(*id);
        }
        match node.map_or(0, |node| node.description.network.mtu) {
            0 => self.mtus.remove(id),
            mtu => self.mtus.insert(*id, mtu),
        };
        match node {
            Some(_) => self.nodes.insert(*id),
            None => self.nodes.remove(id),
        };
        let has_other_role = match node.is_some_and(|node| node.role == Role::Manager) {
            true => self.managers.insert(*id),
            false => self.managers.remove(id),
        };
        delta.moved.extend(self.ingress.filter(|_| has_other_role));
        match self.peers.put(*id, node.and_then(|node| peer(node))) {
            PeerChange::None => {}
            PeerChange::Updated(position) => delta.peers.set(position, true),
            PeerChange::AddedOrRemoved => delta.moved.extend(joined().copied().chain(self.published())),
        }
    }

    fn refresh_network(
        &mut self,
        view: &View,
        id: &NetworkId,
        dirty: &mut Dirty,
        delta: &mut TopologyChange,
    ) {
        let Some(network) = view.network(id) else {
            for node in self.networks.remove(id).into_iter().flat_map(|net| net.local.into_keys()) {
                self.end_membership(*id, node, delta);
            }
            return;
        };
        let part = Arc::new(NetworkPart::of(network));
        match self.networks.get_mut(id) {
            Some(net) if net.part == part => {}
            Some(net) => {
                net.part = part.clone();
                delta.urgent.insert(*id);
                delta.changes.entry(*id).or_default().push(NetworkChange::PutNetwork(part));
            }
            None => {
                let (endpoints, services, local) = Default::default();
                self.networks
                    .insert(*id, Net { part, endpoints, services, local, peers: PeerSet::default() });
                // When a store is restored, services may have been handled before their network.
                dirty
                    .services
                    .extend(view.services().filter(|s| ServiceEndpoint::is_on(s, network)).map(|s| s.id));
                dirty.services.extend(&self.domains.logins);
            }
        }
    }

    fn refresh_service(&mut self, view: &View, id: &ServiceId, delta: &mut TopologyChange) {
        let service = view.service(id);
        for (network, net) in &mut self.networks {
            let stored = view.network(network);
            let mut now = stored.and_then(|network| match self.superseded.get(id) {
                Some(superseded) => superseded.endpoint(network),
                None => ServiceEndpoint::of(service?, network),
            });
            if now.is_none() && self.domains.logins.contains(id) {
                let ingress = stored.filter(|network| network.spec.ingress);
                now =
                    service.zip(ingress).map(|(service, network)| ServiceEndpoint::needed(service, network));
            }
            if let Some((now, service)) = now.as_mut().zip(service) {
                port_source::mark_allocated(&mut now.ports, &now.sources, &service.spec.endpoint.ports);
                if !now.domains.is_empty() {
                    now.domains = self.domains.of(service);
                }
            }
            put_service(net, *network, *id, now, delta);
        }
    }

    fn refresh_task(&mut self, view: &View, id: &TaskId, delta: &mut TopologyChange) {
        let served = self.is_served(id);
        let task = view.task(id).filter(|task| is_placed(task));
        let now: Vec<NetworkId> = task.iter().flat_map(|t| &t.attachments).map(|a| a.network).collect();
        let (node, before) = match task {
            Some(task) => (task.node, self.places.insert(*id, (task.node, now.clone()))),
            None => (NodeId::default(), self.places.remove(id)),
        };
        for (node, network) in
            before.iter().flat_map(|(node, networks)| networks.iter().map(move |network| (node, network)))
        {
            if !now.contains(network) {
                self.leave(*network, node, id, delta);
            }
        }
        for network in now {
            self.arrive(network, node, *id, delta);
            let Some(net) = self.networks.get_mut(&network) else { continue };
            let endpoint = task.zip(view.network(&network)).and_then(|(task, network)| {
                let node = view.node(&task.node).map(|n| &**n);
                let service = view.service(&task.service).map(|s| &**s);
                let endpoint = match self.superseded.get(&task.service) {
                    Some(superseded) => superseded.task_endpoint(task, node, network),
                    None => TaskEndpoint::of(task, service, node, network),
                };
                let is_login = self.domains.logins.contains(&task.service);
                let endpoint = endpoint
                    .or_else(|| is_login.then(|| TaskEndpoint::needed(task, service, node, network))?)?;
                Some(endpoint.among_others(task, self.accepting.has(&task.service)))
            });
            put_endpoint(net, network, *id, endpoint, delta);
        }
        let must_stop = task.is_some_and(|task| task.is_stopping() && !delta.lost.contains(&task.node));
        if served && must_stop && !self.is_served(id) {
            delta.withdrawn.insert(*id);
        }
    }
}

pub(super) fn put_service(
    net: &mut Net,
    network: NetworkId,
    id: ServiceId,
    now: Option<ServiceEndpoint>,
    delta: &mut TopologyChange,
) {
    match (now, net.services.get(&id)) {
        (Some(now), before) if before.is_none_or(|before| **before != now) => {
            let now = Arc::new(now);
            net.services.insert(id, now.clone());
            delta.urgent.insert(network);
            delta.changes.entry(network).or_default().push(NetworkChange::PutService(network, now));
        }
        (None, Some(_)) => {
            net.services.remove(&id);
            delta.urgent.insert(network);
            delta.changes.entry(network).or_default().push(NetworkChange::RemoveService(network, id));
        }
        _ => {}
    }
}

pub(super) fn put_endpoint(
    net: &mut Net,
    network: NetworkId,
    id: TaskId,
    now: Option<TaskEndpoint>,
    delta: &mut TopologyChange,
) {
    let served = net.endpoints.get(&id).is_some_and(|old| old.serving && !delta.lost.contains(&old.node));
    if served && !now.as_ref().is_some_and(|now| now.serving) {
        delta.urgent.insert(network);
    }
    match (now, net.endpoints.get(&id)) {
        (Some(now), before) if before.is_none_or(|before| **before != now) => {
            let now = Arc::new(now);
            net.endpoints.insert(id, now.clone());
            delta.changes.entry(network).or_default().push(NetworkChange::PutEndpoint(network, now));
        }
        (None, Some(_)) => {
            net.endpoints.remove(&id);
            delta.removed.insert((network, id));
            delta.changes.entry(network).or_default().push(NetworkChange::RemoveEndpoint(network, id));
        }
        _ => {}
    }
}
