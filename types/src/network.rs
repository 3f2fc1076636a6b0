//! Networks: an address space that tasks on many nodes share, or access to a node's own network.
//!
//! Files in reading order: `endpoint.rs`, `port_source.rs`, `published_ports.rs`, `firewall_check.rs`, `site.rs`, `set.rs`,
//! `floating.rs`, `node_network.rs`, `rule_name.rs`. In other crates: `manager/core/src/allocator.rs`,
//! `worker/network/plan/src/planner.rs`.

pub mod endpoint;
pub mod firewall_check;
pub mod floating;
pub mod node_network;
pub mod port_source;
pub mod published_ports;
pub mod rule_name;
pub mod set;
pub mod site;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use crate::id::{NetworkId, ServiceId};
use crate::meta::{Annotations, Meta};
use crate::time::Timestamp;

/// A network as stored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Network {
    /// Id of the network.
    pub id: NetworkId,
    /// Version and times.
    pub meta: Meta,
    /// Settings that the user specified.
    pub spec: NetworkSpec,
    /// VXLAN network identifier, from 4096; 0 for drivers other than overlay.
    pub vni: u32,
    /// Subnets, specified by the user or taken from the pools: IPv4 first, at most one of each address family.
    pub subnets: Vec<Subnet>,
    /// Released addresses, with the time of the release. They are not assigned again before
    /// [`crate::defaults::ADDRESS_QUARANTINE`] has passed, so that late packets do not reach another task.
    pub released: BTreeMap<IpAddr, Timestamp>,
    /// For released addresses of a service or its tasks, the service: it may get them again at once.
    pub released_by: BTreeMap<IpAddr, ServiceId>,
    /// Last address assigned from each subnet; empty: none yet. The next address is a higher one, so that released
    /// addresses are reused last: clients may cache the address of a service for a long time.
    pub last_given: Vec<IpAddr>,
    /// Services that no longer publish ports while tasks of theirs still run; only in the ingress network. Existing
    /// connections to these tasks may continue until they end.
    pub leaving: BTreeSet<ServiceId>,
    /// True if its stack has given it up. It is deleted once its tasks have ended, unless a service uses it again.
    pub is_removed: bool,
}

/// Settings of a network, as the user specifies them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkSpec {
    /// Name (unique) and labels.
    pub annotations: Annotations,
    /// Driver that implements the network.
    pub driver: NetworkDriver,
    /// Requested subnets; empty: one from the pools.
    pub subnets: Vec<SubnetSpec>,
    /// True if the network gets an IPv6 subnet even if none is requested.
    pub ipv6: bool,
    /// True if tasks can reach each other but nothing outside of the network.
    pub internal: bool,
    /// True if standalone containers may join ([`crate::standalone`]).
    pub attachable: bool,
    /// True if traffic between nodes is encrypted (the default; `--opt encrypted=false` turns it off).
    pub encrypted: bool,
    /// True for the ingress network, which carries published ports and outbound connections. There is at most one.
    pub ingress: bool,
    /// True if the subnets may overlap with those of other networks (`--opt overlap`); no service can then be on both.
    pub overlap: bool,
    /// Maximum packet size in bytes; 0: as large as the underlay allows.
    pub mtu: u32,
    /// Driver options without a field of their own (`parent` of macvlan).
    pub options: BTreeMap<String, String>,
    /// Name of the [`NetworkConfig`] from which each node takes subnets and options; empty: those of this spec apply.
    pub config_from: String,
    /// Options of the IPAM driver that a client of Docker's API has sent. They have no effect, as with Docker's default driver.
    pub ipam_options: BTreeMap<String, String>,
}

/// Subnets and options of one node, for networks that refer to them with [`NetworkSpec::config_from`]
/// (`network create --config-only`).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NetworkConfig {
    /// Subnets from which the node itself assigns addresses to its tasks.
    pub subnets: Vec<SubnetSpec>,
    /// Options of the driver.
    pub options: BTreeMap<String, String>,
}

impl NetworkSpec {
    /// True if this network, a new one, may share addresses with `other`, an existing one: packets of two overlay
    /// networks never meet. Addresses of the ingress network and of other drivers are also used on the hosts, and
    /// cannot be shared.
    pub fn may_overlap(&self, other: &NetworkSpec) -> bool {
        self.overlap && other.driver == NetworkDriver::Overlay && !other.ingress
    }
}

impl Default for NetworkSpec {
    fn default() -> Self {
        Self {
            annotations: Annotations::default(),
            driver: NetworkDriver::Overlay,
            subnets: Vec::new(),
            ipv6: false,
            internal: false,
            attachable: false,
            encrypted: true,
            ingress: false,
            overlap: false,
            mtu: 0,
            options: BTreeMap::new(),
            config_from: String::new(),
            ipam_options: BTreeMap::new(),
        }
    }
}

/// Driver of a network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum NetworkDriver {
    /// One network across all nodes (VXLAN).
    #[default]
    Overlay,
    /// A separate network on each node, with outbound access.
    Bridge,
    /// Tasks get MAC addresses of their own on a network device of the node (option `parent`).
    Macvlan,
}

impl NetworkDriver {
    /// Docker's name of the driver.
    pub fn as_str(self) -> &'static str {
        match self {
            NetworkDriver::Overlay => "overlay",
            NetworkDriver::Bridge => "bridge",
            NetworkDriver::Macvlan => "macvlan",
        }
    }
}

/// A subnet as the user requests it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubnetSpec {
    /// Address range of the subnet.
    pub subnet: IpNet,
    /// Address of the gateway; none: the first one.
    pub gateway: Option<IpAddr>,
    /// Range from which tasks get addresses; none: the whole subnet.
    pub range: Option<IpNet>,
    /// Addresses that are never assigned, by a name that the user chose.
    pub reserved: BTreeMap<String, IpAddr>,
}

/// A subnet of a stored network, with its gateway.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Subnet {
    /// Address range of the subnet.
    pub net: IpNet,
    /// Address of the gateway and of the name server, the same on every node.
    pub gateway: IpAddr,
    /// Range from which tasks and virtual addresses are assigned.
    pub range: IpNet,
    /// Addresses that are never assigned.
    pub reserved: Vec<IpAddr>,
}

/// A request to attach a task to a network.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AttachmentSpec {
    /// Id of the network. The command line resolves names to ids, as Docker's does.
    pub network: NetworkId,
    /// Additional names of the service on this network.
    pub aliases: Vec<String>,
    /// Options of the driver.
    pub options: BTreeMap<String, String>,
    /// Requested addresses of a standalone container, at most one of each address family; none: any.
    pub addrs: Vec<IpAddr>,
}

/// Attachment of a task to a network.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Attachment {
    /// Id of the network.
    pub network: NetworkId,
    /// Addresses of the task: one of each address family of the network. Empty for macvlan without IPAM.
    pub addrs: Vec<IpAddr>,
    /// Additional names of the task's service on this network.
    pub aliases: Vec<String>,
}
