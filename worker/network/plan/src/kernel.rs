//! Kernel: contents of each network namespace of a node.
//!
//! Reads:   nothing.
//! Writes:  nothing: defines plain values.
//! Never:   contains reasons: these are in the planner.
//! Start:   [`Plan`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use swarm_types::cluster::adoption::AdoptedPort;
use swarm_types::id::{NetworkId, TaskId};
use swarm_types::network::published_ports::{ModeOrigin, PublishedPorts};

use super::firewall::{Chain, Family, Table};

/// Contents of all namespaces of a node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Plan {
    /// Contents by namespace; that of the host is always included. Parts that are unchanged since the planner's
    /// last plan are the same `Arc`, here and below: `==` of `Arc` compares pointers first, so that a comparison
    /// of two plans costs as much as what changed.
    pub namespaces: BTreeMap<Place, Arc<Namespace>>,
    /// Rules of other programs on the host that hold for the ports which its tables lead to containers.
    pub published_ports: PublishedPorts,
    /// Origin of that mode.
    pub published_ports_origin: ModeOrigin,
    /// Published ports to which those rules apply as they did in Docker.
    pub adopted_ports: BTreeSet<AdoptedPort>,
    /// True if the node serves domains. Its sockets for them are behind the host's firewall like those of any program.
    pub serves_domains: bool,
}

/// A network namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// The namespace that the daemon runs in. Swarmd owns the links called `sw-…`, the tables called `sw_…`, and
    /// the routes and rules of protocol [`OURS`]; it does not change anything else.
    Host,
    /// The sandbox of a network on this node. Swarmd owns everything in it.
    Sandbox(NetworkId),
    /// The namespace of a task. Swarmd owns the links in the plan, and the tables called `sw_…`; the task may have
    /// the capability to create others.
    Task(TaskId),
    /// A namespace that another program created for a container that is not a task. Swarmd owns the links in the
    /// plan, and what is configured on them. Several of these may be the same namespace: one for each network.
    Standalone(TaskId),
}

/// Protocol number of routes and rules that belong to swarmd in the host's namespace.
pub const OURS: u8 = 83;

/// Contents of one namespace.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Namespace {
    /// Devices by name (at most 15 bytes). `lo` always exists and is up.
    pub links: BTreeMap<String, Link>,
    /// Addresses of devices, with the prefix length of the network that programs see. They create no routes
    /// (`noprefixroute`), and there is no duplicate address detection (`nodad`).
    pub addrs: BTreeSet<(String, IpNet)>,
    /// Routes of all tables.
    pub routes: Arc<BTreeSet<Route>>,
    /// Policy rules.
    pub rules: BTreeSet<Rule>,
    /// Permanent neighbours: the MAC address for each device and IP address.
    pub neighbours: BTreeMap<(String, IpAddr), Mac>,
    /// Forwarding entries of VXLAN devices: the address of the node for each device and MAC address.
    pub forwarding: BTreeMap<(String, Mac), IpAddr>,
    /// Settings below `/proc/sys/net`, e.g. `ipv4/ip_forward`. Those for all devices (`all`, `default`) have to be
    /// written before any device is created: a new namespace may inherit `rp_filter` from the host.
    pub sysctls: BTreeMap<String, String>,
    /// Tables of nftables; each has another family or name.
    pub tables: Vec<Table>,
}

impl Namespace {
    /// Replaces an existing chain.
    pub fn replace_chain(&mut self, family: Family, table: &str, name: &str, chain: &Arc<Chain>) {
        let tables = self.tables.iter_mut().filter(|t| t.family == family && t.name == table);
        for old in tables.filter_map(|table| table.chains.get_mut(name)) {
            *old = chain.clone();
        }
    }

    /// Replaces parts that are equal in an older plan of the same namespace by the same `Arc`.
    pub fn share(&mut self, old: &Namespace) {
        if self.routes == old.routes {
            self.routes = old.routes.clone();
        }
        for table in &mut self.tables {
            let same = old.tables.iter().find(|t| t.family == table.family && t.name == table.name);
            same.into_iter().for_each(|old| table.share(old));
        }
    }
}

/// A network device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    /// Type of the device.
    pub kind: LinkKind,
    /// MAC address; none: the kernel chooses one.
    pub mac: Option<Mac>,
    /// Largest packet in bytes; 0: the kernel's default.
    pub mtu: u32,
}

/// Type of a device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkKind {
    /// One end of a pair; the plan of the other end's namespace refers to this one.
    Veth {
        /// Namespace of the other end.
        peer: Place,
        /// Name of the other end.
        peer_name: String,
    },
    /// A VXLAN device to other nodes. It is created in the host's namespace and moved, so that its socket stays there.
    Vxlan {
        /// Network identifier.
        vni: u32,
        /// Source address of its packets.
        local: IpAddr,
        /// UDP port.
        port: u16,
    },
    /// A device with its own MAC address on a device of the host, created in the host's namespace.
    Macvlan {
        /// Name of the host's device.
        parent: String,
    },
    /// A device that drops its packets (`dummy`).
    Dummy,
}

/// A MAC address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Mac(pub [u8; 6]);

impl fmt::Display for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, d, e, g] = self.0;
        write!(f, "{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{g:02x}")
    }
}

impl fmt::Debug for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Mac({self})")
    }
}

/// A route.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Route {
    /// Routing table; 254 is the main one. Routes in 255 (`local`) are addresses of the namespace itself, for
    /// packets that arrive by the device.
    pub table: u32,
    /// Destination.
    pub to: IpNet,
    /// Path to the destination.
    pub way: RouteTarget,
    /// Source address of packets that the namespace itself sends.
    pub src: Option<IpAddr>,
    /// Metric; 0: the kernel's default.
    pub metric: u32,
}

/// Path of a route.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum RouteTarget {
    /// Through a device, to a next hop or directly (scope link). The next hop needs no other route (`onlink`).
    Device {
        /// Name of the device.
        name: String,
        /// Next hop; none: the destination is on the link.
        via: Option<IpAddr>,
    },
    /// No path; the sender gets an error at once.
    Unreachable,
}

/// A policy rule.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rule {
    /// Priority; rules with a lower number are evaluated first.
    pub priority: u32,
    /// True for IPv6, false for IPv4.
    pub v6: bool,
    /// Source subnet of the packets; none: any.
    pub from: Option<IpNet>,
    /// Mark and mask that packets have to match; none: any mark.
    pub mark: Option<(u32, u32)>,
    /// Routing table to look up.
    pub table: u32,
}
