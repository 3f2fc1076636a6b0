//! Nodes: machines that belong to the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use crate::cluster::version::Version;
use crate::id::NodeId;
use crate::meta::{Annotations, Labels, Meta};
use crate::network::NetworkConfig;
use crate::network::endpoint::Listener;
use crate::network::floating::FloatingStatus;
use crate::network::site::{SiteKind, SitePrefix};
use crate::standalone::{StandalonePlaces, StandaloneRequest};
use crate::task::placement::Platform;
use crate::task::resources::Resources;
use crate::time::Timestamp;

/// A node as stored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Node {
    /// Id of the node: the CN of its certificate.
    pub id: NodeId,
    /// Version and times.
    pub meta: Meta,
    /// Settings that the user specified.
    pub spec: NodeSpec,
    /// Version in which `spec` was last changed: an update based on this or a later version has no conflict. 0: written
    /// by an older manager.
    pub spec_at: u64,
    /// Description of the machine, as its agent reported it.
    pub description: NodeDescription,
    /// State of the node, as seen by the leader.
    pub status: NodeStatus,
    /// Current role, the one in the certificate. Follows `spec.role`.
    pub role: Role,
    /// Number of the node on the networks, from 1; 0 until one is assigned.
    pub index: u16,
    /// Addresses of the node on the ingress network.
    pub entry: Vec<IpAddr>,
    /// Addresses, or reasons for refusal, of the node's standalone containers. Written by the allocator.
    pub standalone: StandalonePlaces,
    /// Membership in the managers' Raft group, if the node is a manager.
    pub manager: Option<ManagerMembership>,
    /// Volumes that were removed while the node was away and whose data it has yet to delete: name and newest removed
    /// generation.
    pub removed_volumes: BTreeMap<String, u64>,
    /// Tags that were loaded or pulled on all nodes while this one was away, each with the ID of its new image. The node gets no
    /// task with such a tag until its own image of that name is removed.
    pub outdated_tags: BTreeMap<String, String>,
    /// What the node has at the sources of bind mounts, by path.
    pub directories: BTreeMap<String, crate::volume::directory::DirectoryCopy>,
}

/// Settings of a node, as the user specifies them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeSpec {
    /// Name (mostly empty: the host name is shown instead) and labels for constraints.
    pub annotations: Annotations,
    /// Role that the node should have.
    pub role: Role,
    /// Availability of the node for tasks.
    pub availability: Availability,
}

/// Role of a node in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Role {
    /// The node runs tasks.
    #[default]
    Worker,
    /// The node runs tasks and stores the cluster's state.
    Manager,
}

impl Role {
    /// `worker` or `manager`.
    pub fn as_str(self) -> &'static str {
        match self {
            Role::Worker => "worker",
            Role::Manager => "manager",
        }
    }
}

/// Availability of a node for tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Availability {
    /// The node gets new tasks.
    #[default]
    Active,
    /// The node keeps its tasks and gets no new ones.
    Pause,
    /// The node runs no tasks: existing ones are stopped and replaced on other nodes.
    Drain,
}

impl Availability {
    /// `active`, `pause` or `drain`.
    pub fn as_str(self) -> &'static str {
        match self {
            Availability::Active => "active",
            Availability::Pause => "pause",
            Availability::Drain => "drain",
        }
    }
}

/// Description of a machine, as its agent reports it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeDescription {
    /// Host name.
    pub hostname: String,
    /// Operating system and architecture.
    pub platform: Platform,
    /// Resources available to tasks.
    pub resources: Resources,
    /// Further resources of the machine, which are kept for the host's own processes.
    pub host_reserve: Resources,
    /// Version of swarmd.
    pub engine_version: String,
    /// Commit from which swarmd was built; empty for the first three releases, and if it was compiled without.
    pub engine_build: String,
    /// Labels from the daemon's own settings. Untrusted, because the node reports them about itself.
    pub engine_labels: Labels,
    /// Network part of the description.
    pub network: NetworkDescription,
    /// Resource limits that the machine cannot enforce (`cpu`, `memory`, `pids`).
    pub missing_controllers: Vec<String>,
    /// Highest cluster version that its swarmd has.
    pub version: Version,
    /// True if the node accepts tasks with access to the host ([`crate::container::Privileges::is_host_access`]).
    pub allows_host_access: bool,
    /// Number of generic resources by kind (`gpu`), including the named ones.
    pub generic: BTreeMap<String, u64>,
    /// Generic resources that have names.
    pub named_resources: BTreeSet<crate::task::generic::NamedResource>,
    /// Address at which the node serves its metrics (`--metrics-addr`); unspecified IP address: on all of its addresses.
    pub metrics_addr: Option<SocketAddr>,
    /// True while the host shuts down or reboots: the node takes no tasks, and its tasks are moved to other nodes.
    pub is_shutting_down: bool,
    /// Error of the disk with the node's state; empty if it works. The node takes no new tasks meanwhile.
    pub disk_error: String,
    /// Shortage of that disk, and what uses it; empty if it has room. The node takes only tasks that fit nowhere else.
    pub disk_pressure: String,
}

impl NodeDescription {
    /// Returns all resources of the machine.
    pub fn capacity(&self) -> Resources {
        self.resources.plus(self.host_reserve)
    }
}

/// Network part of a node's description.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NetworkDescription {
    /// Public keys of the node's tunnel in base64, the preferred one first; two while the key changes.
    pub keys: Vec<String>,
    /// UDP port of the node's tunnel; 0: no tunnel.
    pub tunnel_port: u16,
    /// Implementation of the encryption: `kernel`, `user space`, or empty if there is none.
    pub encryption: String,
    /// Address for the traffic between nodes (`--data-path-addr`); none: the source address that managers see.
    pub data_addr: Option<IpAddr>,
    /// MTU in bytes of the device that carries the traffic between nodes; 0: unknown.
    pub mtu: u32,
    /// Prefixes that the host uses outside of the cluster's networks; sorted.
    pub site: Vec<SitePrefix>,
    /// Standalone containers that are to be attached to networks, sorted by id.
    pub standalone: Vec<StandaloneRequest>,
    /// Settings for networks that take subnets and options from the node, by name.
    pub configs: BTreeMap<String, NetworkConfig>,
    /// Addresses at which other hosts can reach this host.
    pub host_addrs: Vec<IpAddr>,
    /// Listening sockets of programs on the host that other hosts can reach, on ports that services publish.
    pub listeners: BTreeSet<Listener>,
    /// Floating addresses that the node has, or could not serve. They are in neither `site` nor `host_addrs`.
    pub floating: BTreeMap<IpAddr, FloatingStatus>,
}

/// State of a node, with its reason.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeStatus {
    /// State of the node.
    pub state: NodeState,
    /// Reason for the state as text for users.
    pub message: String,
    /// The same reason for programs. No decision depends on `message`.
    pub reason: NodeReason,
    /// Source address of the node's connections, without a port.
    pub addr: String,
    /// Time of the last change of `state`, or of the start of a shutdown (leader's clock).
    pub since: Timestamp,
}

/// Reason for the state of a node on which managers act.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum NodeReason {
    /// No reason, or one on which nothing depends.
    #[default]
    Other,
    /// The node has left the cluster: it stops its containers, and does not return under this id.
    Left,
    /// The daemon is silent, but its host answers.
    DaemonSilent,
    /// The node is down, and had announced that its host shuts down.
    ShutDown,
}

/// State of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum NodeState {
    /// The node has not contacted the current leader yet, or its daemon is silent while its host answers.
    #[default]
    Unknown,
    /// The node and its host do not answer, or the node has left the cluster.
    Down,
    /// The node sends heartbeats.
    Ready,
}

impl NodeState {
    /// Docker's name of the state, in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            NodeState::Unknown => "unknown",
            NodeState::Down => "down",
            NodeState::Ready => "ready",
        }
    }
}

/// Membership of a node in the Raft group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ManagerMembership {
    /// Raft id of the member.
    pub raft_id: u64,
    /// Address at which other nodes reach the manager, `host:port`.
    pub addr: String,
}

impl Node {
    /// Returns the name that users see: the node's own name if it has one, else the host name.
    pub fn display_name(&self) -> &str {
        match self.spec.annotations.name.as_str() {
            "" => &self.description.hostname,
            name => name,
        }
    }
    /// True if the host is known to have this address. Every host has the loopback addresses.
    pub fn has_addr(&self, ip: IpAddr) -> bool {
        let site = self.description.network.site.iter();
        ip.is_loopback()
            || self.status.addr.parse() == Ok(ip)
            || site.filter(|prefix| prefix.kind == SiteKind::Address).any(|prefix| prefix.net.addr() == ip)
    }
    /// True if clients reach this node at the address: it is the host's own, or a floating address that the node holds now.
    pub fn serves_addr(&self, ip: IpAddr) -> bool {
        let is_held = self.description.network.floating.get(&ip).is_some_and(|status| status.is_held);
        self.has_addr(ip) || is_held && self.status.state != NodeState::Down
    }
    /// True if the node accepts new tasks.
    pub fn takes_tasks(&self) -> bool {
        self.spec.availability == Availability::Active && self.can_run_tasks()
    }
    /// True if the node accepts a new task with this container. Availability does not apply to the web interface: it runs
    /// only on managers, which many clusters keep drained.
    pub fn takes(&self, container: &crate::container::ContainerSpec) -> bool {
        self.takes_tasks() || container.is_web_interface() && self.can_run_tasks()
    }
    fn can_run_tasks(&self) -> bool {
        self.status.state == NodeState::Ready
            && !self.description.is_shutting_down
            && self.description.disk_error.is_empty()
    }
}
