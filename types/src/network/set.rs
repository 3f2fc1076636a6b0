//! Network state that managers send to a node: one complete set per session, then differences.
//!
//! The set contains the networks of the node's tasks, and the ingress network. The node applies it to the kernel, and
//! keeps the last one while no manager answers.

mod convert;
mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;

pub use self::report::{ClosedTarget, NetworkDifference, NetworkProblem, NetworkReport};
use crate::domain::acme::DomainCertificates;
use crate::domain::{Domain, is_port_of_domains};
use crate::id::{NetworkId, NodeId, ServiceId, TaskId};
use crate::network::NetworkDriver;
use crate::network::endpoint::{Balance, EndpointMode, Listener, Port};
use crate::network::floating::FloatingPart;
use crate::network::port_source::PortSources;
use crate::network::published_ports::{ModeOrigin, PublishedPorts};
use crate::standalone::StandalonePlaces;
use crate::task::assignment::AssignmentsKind;

/// One message of the stream from a dispatcher to an agent. The numbers are independent of those of assignments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworksMessage {
    /// Complete set or difference.
    pub kind: AssignmentsKind,
    /// Number of this message. The agent reports it once the kernel has the new state.
    pub results_in: u64,
    /// Objects to add, change or remove, to be applied in this order.
    pub changes: Vec<NetworkChange>,
}

/// A change of the set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NetworkChange {
    PutSelf(Arc<SelfPart>),
    PutPeer(Arc<Peer>),
    RemovePeer(NodeId),
    /// Adds the network, or changes its settings. Its endpoints and services stay.
    PutNetwork(Arc<NetworkPart>),
    /// Removes the network with its endpoints and services.
    RemoveNetwork(NetworkId),
    PutEndpoint(NetworkId, Arc<TaskEndpoint>),
    RemoveEndpoint(NetworkId, TaskId),
    PutService(NetworkId, Arc<ServiceEndpoint>),
    RemoveService(NetworkId, ServiceId),
}

/// Settings that a node needs about itself.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SelfPart {
    /// Id of the node.
    pub node: NodeId,
    /// Number of the node, from 1; unique in the cluster. Part of the MAC addresses of its tunnel ends.
    pub index: u16,
    /// Address at which other nodes reach the node.
    pub addr: Option<IpAddr>,
    /// Addresses of the node on the ingress network: the source of its own connections to tasks.
    pub entry: Vec<IpAddr>,
    /// Certificates of the domains that the node serves.
    pub certificates: DomainCertificates,
    /// UDP port of VXLAN.
    pub data_port: u16,
    /// See [`crate::cluster::ClusterSpec::published_ports`].
    pub published_ports: PublishedPorts,
    /// Origin of that mode.
    pub published_ports_origin: ModeOrigin,
    /// See [`crate::cluster::adoption::Adoption::ports`].
    pub adopted_ports: std::collections::BTreeSet<crate::cluster::adoption::AdoptedPort>,
    /// Key generation of the tunnel. The node creates a new key when it increases.
    pub key_epoch: u64,
    /// Public keys that the node may use, because all nodes that send to it have them.
    pub keys: Vec<String>,
    /// Addresses, or reasons for refusal, of the node's standalone containers.
    pub standalone: StandalonePlaces,
    /// Maximum packet size in bytes that all nodes accept from each other; 0: unknown.
    pub mtu: u32,
    /// See [`crate::cluster::ClusterSpec::trusted_proxies`].
    pub trusted_proxies: Vec<crate::domain::trusted_proxy::TrustedProxy>,
    /// Floating addresses of the cluster.
    pub floating: BTreeMap<IpAddr, FloatingPart>,
}

/// Another node of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// Id of the node.
    pub node: NodeId,
    /// Number of the node.
    pub index: u16,
    /// Address of the node.
    pub addr: IpAddr,
    /// Addresses that lead to this host and to no other; none if the node is Down, or does not report the ports that
    /// programs on its host use.
    pub host_addrs: Vec<IpAddr>,
    /// Listening sockets of programs on the host that use ports which services publish.
    pub listeners: BTreeSet<Listener>,
    /// Addresses of the node on the ingress network.
    pub entry: Vec<IpAddr>,
    /// Public keys of the node's tunnel in base64, the preferred one first; two while the key changes.
    pub keys: Vec<String>,
    /// UDP port of the node's tunnel.
    pub tunnel_port: u16,
}

/// Settings of a network of the node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkPart {
    /// Id of the network.
    pub id: NetworkId,
    /// Name of the network, for messages and comments.
    pub name: String,
    /// Driver of the network.
    pub driver: NetworkDriver,
    /// VXLAN network identifier.
    pub vni: u32,
    /// Subnets with their gateways.
    pub subnets: Vec<(IpNet, IpAddr)>,
    /// True if tasks have no outbound access and resolve no external names.
    pub internal: bool,
    /// True for the ingress network.
    pub ingress: bool,
    /// True if packets leave the node only through the encrypted tunnel.
    pub encrypted: bool,
    /// Maximum packet size in bytes; 0: as large as the underlay allows.
    pub mtu: u32,
    /// Options of the driver.
    pub options: BTreeMap<String, String>,
    /// See [`crate::network::NetworkSpec::config_from`].
    pub config_from: String,
    /// Settings that the node only shows to clients.
    pub details: NetworkDetails,
}

/// Settings of a network that have no effect on a node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NetworkDetails {
    /// Time of the network's creation.
    pub created_at: crate::time::Timestamp,
    /// Labels of the network.
    pub labels: crate::meta::Labels,
    /// See [`crate::network::NetworkSpec::attachable`].
    pub attachable: bool,
    /// See [`crate::network::NetworkSpec::ipam_options`].
    pub ipam_options: BTreeMap<String, String>,
}

/// A task on a network, from ASSIGNED until it has ended, or a standalone container.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TaskEndpoint {
    /// Id of the task.
    pub task: TaskId,
    /// Node on which the task runs.
    pub node: NodeId,
    /// Id of the task's service.
    pub service: ServiceId,
    /// Name of the task (`web.3`).
    pub name: String,
    /// Host name that the user has chosen, in lower case; empty: none, and on the ingress network.
    pub hostname: String,
    /// Addresses of the task on this network.
    pub addrs: Vec<IpAddr>,
    /// True if the task runs and is not being stopped: new connections and DNS answers include it.
    pub serving: bool,
    /// True if the task is starting, or does not listen yet: only tasks of its own service can resolve its name.
    pub starting: bool,
    /// True if this node has cleared `serving` because it cannot reach the task's node. Managers never send it.
    pub avoided: bool,
    /// Weight for new connections, from 1 to 100.
    pub weight: u32,
    /// TCP ports that the image exposes; empty except on the ingress network, for services with domains.
    pub exposed: Vec<u16>,
    /// Ports on which the task listens instead of the targets of its service's ingress ports and domains, while tasks of
    /// several releases serve; 0: the task does not have that port.
    pub targets: BTreeMap<u16, u16>,
}

impl TaskEndpoint {
    /// Returns the port of the task for a target of its service; none if the task does not have it.
    pub fn target(&self, of_service: u16) -> Option<u16> {
        self.targets.get(&of_service).map_or(Some(of_service), |own| Some(*own).filter(|own| *own != 0))
    }
}

/// Name and virtual addresses of a service on a network. The virtual addresses lead to those of its tasks on the
/// network that are serving.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceEndpoint {
    /// Id of the service.
    pub service: ServiceId,
    /// Name of the service.
    pub name: String,
    /// Name of its stack, whose tasks prefer it to other services with the same name or alias; empty: none.
    pub stack: String,
    /// See [`crate::network::AttachmentSpec::aliases`].
    pub aliases: Vec<String>,
    /// Addresses to which the name resolves.
    pub mode: EndpointMode,
    /// Choice of the task for a new connection.
    pub balance: Balance,
    /// Virtual addresses on this network; none with dnsrr.
    pub vips: Vec<IpAddr>,
    /// Published ports of both modes; empty except on the ingress network.
    pub ports: Vec<Port>,
    /// Clients that these ports admit.
    pub sources: PortSources,
    /// Names that lead to the service by HTTPS; empty except on the ingress network.
    pub domains: Vec<Domain>,
}

/// The network state of a node: the sum of all messages that it has received.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NetworkSet {
    /// Number of the last message applied; 0: none in this session.
    pub version: u64,
    /// Settings about the node itself; none until a manager has sent them.
    pub own: Option<Arc<SelfPart>>,
    /// Other nodes of the cluster.
    pub peers: BTreeMap<NodeId, Arc<Peer>>,
    /// Networks of the node.
    pub networks: BTreeMap<NetworkId, NetworkEntry>,
}

/// A network of a [`NetworkSet`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkEntry {
    /// Settings of the network.
    pub network: Arc<NetworkPart>,
    /// Tasks on the network, on all nodes.
    pub endpoints: BTreeMap<TaskId, Arc<TaskEndpoint>>,
    /// Services on the network.
    pub services: BTreeMap<ServiceId, Arc<ServiceEndpoint>>,
}

impl NetworkEntry {
    /// True if nodes serve domains that were read from Traefik's labels: no service, such as Traefik itself, publishes
    /// their ports.
    pub fn serves_labels(&self) -> bool {
        !self.services.values().flat_map(|service| &service.ports).any(is_port_of_domains)
    }
}

impl NetworkSet {
    /// Applies a message. The caller has checked that its number follows.
    pub fn take(&mut self, message: &NetworksMessage) {
        if message.kind == AssignmentsKind::Complete {
            *self = Self::default();
        }
        message.changes.iter().for_each(|change| self.change(change));
        self.version = message.results_in;
    }

    /// Returns the ingress network, if there is one.
    pub fn ingress(&self) -> Option<&NetworkEntry> {
        self.networks.values().find(|entry| entry.network.ingress)
    }

    /// Returns the set as the changes of one complete message.
    pub fn to_changes(&self) -> Vec<NetworkChange> {
        let own = self.own.iter().cloned().map(NetworkChange::PutSelf);
        let peers = self.peers.values().cloned().map(NetworkChange::PutPeer);
        let mut changes: Vec<_> = own.chain(peers).collect();
        for (id, entry) in &self.networks {
            changes.push(NetworkChange::PutNetwork(entry.network.clone()));
            changes.extend(entry.endpoints.values().map(|e| NetworkChange::PutEndpoint(*id, e.clone())));
            changes.extend(entry.services.values().map(|s| NetworkChange::PutService(*id, s.clone())));
        }
        changes
    }

    fn change(&mut self, change: &NetworkChange) {
        match change {
            NetworkChange::PutSelf(own) => self.own = Some(own.clone()),
            NetworkChange::PutPeer(peer) => drop(self.peers.insert(peer.node, peer.clone())),
            NetworkChange::RemovePeer(node) => drop(self.peers.remove(node)),
            NetworkChange::PutNetwork(network) => match self.networks.get_mut(&network.id) {
                Some(entry) => entry.network = network.clone(),
                None => {
                    let (endpoints, services) = (BTreeMap::new(), BTreeMap::new());
                    let entry = NetworkEntry { network: network.clone(), endpoints, services };
                    self.networks.insert(network.id, entry);
                }
            },
            NetworkChange::RemoveNetwork(id) => drop(self.networks.remove(id)),
            NetworkChange::PutEndpoint(id, endpoint) => {
                if let Some(entry) = self.networks.get_mut(id) {
                    entry.endpoints.insert(endpoint.task, endpoint.clone());
                }
            }
            NetworkChange::RemoveEndpoint(id, task) => {
                if let Some(entry) = self.networks.get_mut(id) {
                    entry.endpoints.remove(task);
                }
            }
            NetworkChange::PutService(id, service) => {
                if let Some(entry) = self.networks.get_mut(id) {
                    entry.services.insert(service.service, service.clone());
                }
            }
            NetworkChange::RemoveService(id, service) => {
                if let Some(entry) = self.networks.get_mut(id) {
                    entry.services.remove(service);
                }
            }
        }
    }
}

impl NetworkEntry {
    /// Returns the tasks of a service that get new connections, by id.
    pub fn serving(&self, service: ServiceId) -> impl Iterator<Item = &Arc<TaskEndpoint>> {
        self.endpoints.values().filter(move |e| e.service == service && e.serving)
    }
}
