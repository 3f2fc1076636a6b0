//! Endpoint of a service: virtual addresses and published ports.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::id::NetworkId;
use crate::meta::Labels;

/// Endpoint settings of a service, as the user specifies them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct EndpointSpec {
    /// Addresses to which the service's name resolves.
    pub mode: EndpointMode,
    /// Choice of the task for a new connection to a virtual address or an ingress port.
    pub balance: Balance,
    /// Node label with the weight of the node's tasks (1 to 100); empty: all have the same weight.
    pub weight_label: String,
    /// Published ports.
    pub ports: Vec<Port>,
}

impl EndpointSpec {
    /// Returns the weight of tasks on a node with these labels, 1 to 100; 1 if the label is missing or not a number.
    pub fn weight(&self, node: &Labels) -> u32 {
        // The key may have the prefix that constraints use.
        let key = self.weight_label.strip_prefix("node.labels.").unwrap_or(&self.weight_label);
        node.get(key).and_then(|text| text.parse().ok()).unwrap_or(1).clamp(1, 100)
    }
}

/// Addresses to which a service's name resolves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum EndpointMode {
    /// One virtual address of each family on each network.
    #[default]
    Vip,
    /// The addresses of all tasks of the service.
    Dnsrr,
}

impl EndpointMode {
    /// Value of `--endpoint-mode`.
    pub fn as_str(self) -> &'static str {
        match self {
            EndpointMode::Vip => "vip",
            EndpointMode::Dnsrr => "dnsrr",
        }
    }
}

/// Choice of the task for a new connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Balance {
    /// A random task.
    #[default]
    Random,
    /// The same task for each client address, as long as the set of tasks does not change.
    Sticky,
}

impl Balance {
    /// Value of `--endpoint-balance`.
    pub fn as_str(self) -> &'static str {
        match self {
            Balance::Random => "random",
            Balance::Sticky => "sticky",
        }
    }
}

/// A published port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Port {
    /// Transport protocol.
    pub protocol: Protocol,
    /// Port on which the task listens.
    pub target: u16,
    /// Port on the nodes; 0: chosen by the managers from 30000 to 32767 (ingress), or by the node (host).
    pub published: u16,
    /// Nodes on which the port is open: all, or those of the tasks.
    pub mode: PublishMode,
    /// Address of the nodes on which the port is open; none: all addresses; `0.0.0.0` or `::`: all of IPv4 or IPv6.
    pub host_ip: Option<IpAddr>,
    /// True if only some clients may connect: see [`crate::network::port_source`]. Managers overwrite the value in requests.
    pub is_restricted: bool,
}

impl Port {
    /// True if both cannot be open on one node: same protocol and number on overlapping addresses, whatever the mode
    /// (Docker Swarm's rule).
    pub fn collides_with(&self, other: &Port) -> bool {
        let addrs = self.host_ip.is_none_or(|own| other.is_open_at(own))
            || other.host_ip.is_none_or(|theirs| self.is_open_at(theirs));
        self.published != 0 && (self.published, self.protocol) == (other.published, other.protocol) && addrs
    }

    /// True if the port is open at this address of a node.
    pub fn is_open_at(&self, addr: IpAddr) -> bool {
        self.host_ip.is_none_or(|own| own == addr || own.is_unspecified() && own.is_ipv4() == addr.is_ipv4())
    }

    /// Returns the address on which the port is open, if there is only one.
    pub fn single_addr(&self) -> Option<IpAddr> {
        self.host_ip.filter(|ip| !ip.is_unspecified())
    }

    /// True if two services cannot publish both: the ports collide, and at least one of them is open on every node.
    pub fn excludes(&self, other: &Port) -> bool {
        let is_everywhere = [self, other].iter().any(|port| port.mode == PublishMode::Ingress);
        is_everywhere && self.collides_with(other)
    }
}

/// A listening socket on a node that does not belong to swarmd.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Listener {
    /// Transport.
    pub protocol: Protocol,
    /// Port number.
    pub port: u16,
    /// Address of the socket; `0.0.0.0` or `::`: all of IPv4 or IPv6.
    pub addr: IpAddr,
}

impl Listener {
    /// True if the socket accepts connections to this address.
    pub fn is_at(&self, addr: IpAddr) -> bool {
        self.addr == addr || self.addr.is_unspecified() && self.addr.is_ipv4() == addr.is_ipv4()
    }
}

/// Transport protocol of a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Protocol {
    #[default]
    Tcp,
    Udp,
    Sctp,
}

impl Protocol {
    /// `tcp`, `udp` or `sctp`.
    pub fn as_str(self) -> &'static str {
        match self {
            Protocol::Tcp => "tcp",
            Protocol::Udp => "udp",
            Protocol::Sctp => "sctp",
        }
    }
}

/// Nodes on which a port is open.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum PublishMode {
    /// Every node. Connections go to any task of the service.
    #[default]
    Ingress,
    /// The nodes of the service's tasks. Connections go to the task on that node.
    Host,
}

impl PublishMode {
    /// Value of `--publish mode=`.
    pub fn as_str(self) -> &'static str {
        match self {
            PublishMode::Ingress => "ingress",
            PublishMode::Host => "host",
        }
    }
}

/// Addresses and ports that the managers assigned to a service.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Endpoint {
    /// [`EndpointSpec::ports`], with a number for every ingress port.
    pub ports: Vec<Port>,
    /// Virtual addresses by network: one of each address family that the network has.
    pub vips: BTreeMap<NetworkId, Vec<IpAddr>>,
}
