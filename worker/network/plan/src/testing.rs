//! Simulated clusters for tests: nodes, networks, services and tasks, and the data that each node receives.
//!
//! Reads:   the calls of a test.
//! Writes:  network sets and local tasks.
//! Never:   is used outside of tests.
//! Start:   [`World`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use swarm_types::id::{NetworkId, NodeId, ServiceId, TaskId};
use swarm_types::network::endpoint::{Balance, EndpointMode, Port, Protocol, PublishMode};
use swarm_types::network::set::{
    NetworkEntry, NetworkPart, NetworkSet, Peer, SelfPart, ServiceEndpoint, TaskEndpoint,
};
use swarm_types::network::{Attachment, NetworkDriver};

use super::planner::LocalTask;
use super::underlay::Facts;

/// A simulated cluster, as its managers know it.
#[derive(Debug, Clone, Default)]
pub struct World {
    /// Nodes by index, from 1.
    pub nodes: BTreeMap<u16, Peer>,
    /// Networks with their services and tasks.
    pub networks: BTreeMap<NetworkId, NetworkEntry>,
    /// Tasks with a namespace, and the indexes of their nodes.
    pub tasks: BTreeMap<TaskId, (u16, LocalTask)>,
    /// UDP port of VXLAN.
    pub data_port: u16,
    /// Ports that came from Docker.
    pub adopted_ports: std::collections::BTreeSet<swarm_types::cluster::adoption::AdoptedPort>,
}

/// Parses an address.
pub fn addr(text: &str) -> IpAddr {
    text.parse().expect("an address")
}

/// Creates a published port.
pub fn port(protocol: Protocol, published: u16, target: u16, mode: PublishMode) -> Port {
    Port { protocol, target, published, mode, host_ip: None, is_restricted: false }
}

/// Returns the id of a node.
pub fn node(index: u16) -> NodeId {
    NodeId::new(format!("node{index}"))
}

impl World {
    /// Creates nodes with these addresses. `entry`: subnets of the ingress network with the nodes' own addresses
    /// (the n-th node has the 1000 + n-th address).
    pub fn new(addrs: &[&str], entry: &[&str]) -> Self {
        let node = |(i, text): (usize, &&str)| {
            let index = u16::try_from(i + 1).expect("few nodes");
            let entry = entry.iter().map(|net| nth(net, 1000 + u128::from(index))).collect();
            let (keys, tunnel_port) = (Vec::new(), swarm_types::defaults::TUNNEL_PORT);
            let (addr, listeners) = (addr(text), BTreeSet::new());
            let host_addrs = vec![addr];
            (index, Peer { node: node(index), index, addr, entry, keys, tunnel_port, host_addrs, listeners })
        };
        let nodes = addrs.iter().enumerate().map(node).collect();
        Self { nodes, data_port: swarm_types::defaults::DATA_PATH_PORT, ..Self::default() }
    }

    /// Adds an unencrypted overlay network, whose gateways are the first addresses; `change` adjusts it.
    pub fn network(&mut self, name: &str, vni: u32, subnets: &[&str], change: impl FnOnce(&mut NetworkPart)) {
        let mut part = NetworkPart {
            id: NetworkId::new(name),
            name: name.into(),
            driver: NetworkDriver::Overlay,
            vni,
            subnets: subnets.iter().map(|net| (net.parse().expect("a subnet"), nth(net, 1))).collect(),
            internal: false,
            ingress: false,
            encrypted: false,
            mtu: 0,
            options: BTreeMap::new(),
            config_from: String::new(),
            details: Default::default(),
        };
        change(&mut part);
        let (endpoints, services) = (BTreeMap::new(), BTreeMap::new());
        self.networks.insert(part.id, NetworkEntry { network: Arc::new(part), endpoints, services });
    }

    /// Adds a service to a network, with virtual addresses; `change` adjusts it, for example with published ports.
    pub fn service(
        &mut self,
        name: &str,
        network: &str,
        vips: &[&str],
        change: impl FnOnce(&mut ServiceEndpoint),
    ) {
        let mut service = ServiceEndpoint {
            service: ServiceId::new(name),
            name: name.into(),
            stack: String::new(),
            aliases: Vec::new(),
            mode: EndpointMode::Vip,
            balance: Balance::Random,
            vips: vips.iter().map(|vip| addr(vip)).collect(),
            ports: Vec::new(),
            domains: Vec::new(),
            sources: Default::default(),
        };
        change(&mut service);
        let entry = self.networks.get_mut(&NetworkId::new(network)).expect("the network is there");
        entry.services.insert(service.service, Arc::new(service));
    }

    /// Adds a serving task of a service, with its addresses on each network (`10.0.1.2,fd00::2`).
    pub fn task(&mut self, name: &str, service: &str, index: u16, on: &[(&str, &str)]) {
        let (task, service) = (TaskId::new(name), ServiceId::new(service));
        let mut attachments = Vec::new();
        for (network, addrs) in on {
            let network = NetworkId::new(network);
            let addrs: Vec<_> = addrs.split(',').filter(|text| !text.is_empty()).map(addr).collect();
            let entry = self.networks.get_mut(&network).expect("the network is there");
            let (name, node) = (name.to_owned(), node(index));
            let endpoint = TaskEndpoint {
                task,
                node,
                service,
                name,
                hostname: String::new(),
                addrs: addrs.clone(),
                serving: true,
                starting: false,
                avoided: false,
                weight: 1,
                exposed: Vec::new(),
                targets: [].into(),
            };
            entry.endpoints.insert(task, Arc::new(endpoint));
            attachments.push(Attachment { network, addrs, aliases: Vec::new() });
        }
        self.tasks.insert(task, (index, LocalTask { id: task, attachments, ..LocalTask::default() }));
    }

    /// Changes a task's endpoint on a network.
    pub fn endpoint(&mut self, task: &str, network: &str, change: impl FnOnce(&mut TaskEndpoint)) {
        let entry = self.networks.get_mut(&NetworkId::new(network)).expect("the network is there");
        let endpoint = entry.endpoints.get_mut(&TaskId::new(task)).expect("the task is there");
        change(Arc::make_mut(endpoint));
    }

    /// Returns the network set that a node receives.
    pub fn set(&self, index: u16) -> NetworkSet {
        let own = &self.nodes[&index];
        let own = SelfPart {
            node: own.node,
            index,
            addr: Some(own.addr),
            entry: own.entry.clone(),
            data_port: self.data_port,
            adopted_ports: self.adopted_ports.clone(),
            ..SelfPart::default()
        };
        let peers = self.nodes.values().filter(|peer| peer.index != index);
        NetworkSet {
            version: 1,
            own: Some(Arc::new(own)),
            peers: peers.map(|peer| (peer.node, Arc::new(peer.clone()))).collect(),
            networks: self.networks.clone(),
        }
    }

    /// Returns the tasks of a node.
    pub fn local(&self, index: u16) -> BTreeMap<TaskId, Arc<LocalTask>> {
        let here = self.tasks.values().filter(|(node, _)| *node == index);
        here.map(|(_, task)| (task.id, Arc::new(task.clone()))).collect()
    }
}

/// Returns the facts of a host with IPv6, an MTU of 1500 bytes and a tunnel.
pub fn facts() -> Facts {
    Facts { underlay_mtu: 1500, tunnel_mtu: Some(1420), ipv6: true, ..Facts::default() }
}

fn nth(net: &str, n: u128) -> IpAddr {
    match net.parse::<ipnet::IpNet>().expect("a subnet").network() {
        IpAddr::V4(first) => IpAddr::V4((u32::from(first) + u32::try_from(n).expect("few")).into()),
        IpAddr::V6(first) => IpAddr::V6((u128::from(first) + n).into()),
    }
}
