//! Node: the number of each node, and its address on the ingress network.
//!
//! Reads:   nodes, the ingress network.
//! Writes:  Node.index, Node.entry.
//! Never:   assigns a number to two nodes.
//! Start:   [`Allocator::look_at_nodes`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use swarm_types::id::{NetworkId, NodeId};
use swarm_types::network::site::{self, SiteKind};
use swarm_types::network::{Network, NetworkDriver};
use swarm_types::node::Node;

use super::address::{Owner, Releases};
use super::range::RangeSet;
use super::waiting::Blocker;
use super::{Allocator, Full};
use crate::context::Context;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::store::{Event, Object};

/// Largest number of a node: the last address of the tunnel network is not assigned.
const LAST: u16 = u16::MAX - 1;

/// The numbers of nodes.
#[derive(Debug, Clone, Default)]
pub(super) struct Indexes {
    used: RangeSet,
    of: BTreeMap<NodeId, u16>,
}

impl Indexes {
    /// Sets the number of a node; 0 removes it.
    pub(super) fn put(&mut self, node: NodeId, index: u16) {
        let before = if index == 0 { self.of.remove(&node) } else { self.of.insert(node, index) };
        if let Some(before) = before {
            self.used.remove(before.into());
        }
        if index != 0 {
            self.used.insert(index.into());
        }
    }

    /// Returns the number after the largest one, so that the number of a removed node is not reused soon; at the end of
    /// the range, the lowest free number.
    fn next(&self) -> Option<u16> {
        let after = self.used.last_overlap(0, u128::MAX).map_or(1, |last| last + 1);
        let free =
            if after <= u128::from(LAST) { Some(after) } else { self.used.lowest_free(1, LAST.into()) };
        u16::try_from(free?).ok()
    }
}

fn held(node: &Node, ingress: Option<&Arc<Network>>) -> Vec<(NetworkId, IpAddr)> {
    let Some(network) = ingress else { return Vec::new() };
    let inside = |addr: &&IpAddr| network.subnets.iter().any(|s| s.net.contains(*addr));
    node.entry.iter().filter(inside).map(|addr| (network.id, *addr)).collect()
}

/// True if the addresses of a node's host may have changed.
pub(super) fn has_moved(event: &Event, node: &Node) -> bool {
    let Event::Updated { old: Object::Node(old), .. } = event else { return true };
    let addrs = |node: &Node| host_addrs(node).collect::<Vec<_>>();
    !std::ptr::eq(&**old, node) && addrs(old) != addrs(node)
}

fn host_addrs(node: &Node) -> impl Iterator<Item = IpAddr> {
    let site = node.description.network.site.iter().filter(|prefix| prefix.kind == SiteKind::Address);
    site.map(|prefix| prefix.net.addr()).chain(site::own_addrs(node))
}

impl Allocator {
    /// Reserves the addresses of hosts on macvlan networks: tasks there share a physical network with the hosts.
    fn look_at_wires(&mut self, plan: &Plan) {
        let is_wire = |network: &&Arc<Network>| network.spec.driver == NetworkDriver::Macvlan;
        let subnets: Vec<(NetworkId, IpNet)> = plan
            .networks()
            .filter(is_wire)
            .flat_map(|network| network.subnets.iter().map(|subnet| (network.id, subnet.net)))
            .collect();
        for node in plan.nodes() {
            let addrs: BTreeSet<IpAddr> = host_addrs(node).collect();
            let on = |(id, net): &(NetworkId, IpNet)| {
                addrs.iter().filter(|addr| net.contains(*addr)).map(|addr| (*id, *addr)).collect::<Vec<_>>()
            };
            self.addresses.put(Owner::Host(node.id), subnets.iter().flat_map(on).collect());
        }
    }

    /// Assigns missing numbers and ingress addresses to nodes, in order of their ids.
    pub(super) fn look_at_nodes(&mut self, plan: &mut Plan, ctx: &Context<'_>) -> Result<(), Full> {
        if std::mem::take(&mut self.dirty.wires) {
            self.look_at_wires(plan);
        }
        let ingress = plan.ingress_network().cloned();
        if std::mem::take(&mut self.dirty.ingress) {
            self.dirty.nodes.extend(plan.nodes().map(|n| n.id));
            // Existing addresses must be recorded before new ones are assigned.
            let nodes: Vec<Arc<Node>> = plan.nodes().cloned().collect();
            for node in nodes {
                self.addresses.put(Owner::Node(node.id), held(&node, ingress.as_ref()));
            }
            if ingress.is_some() {
                self.waiting.open(Blocker::Ingress);
            }
        }
        while let Some(id) = self.dirty.nodes.first().copied() {
            if plan.is_full() {
                return Err(Full);
            }
            self.look_at_node(plan, ctx, &id, ingress.as_ref());
            self.look_at_standalone(plan, ctx, &id);
            self.dirty.nodes.remove(&id);
        }
        Ok(())
    }

    fn look_at_node(
        &mut self,
        plan: &mut Plan,
        ctx: &Context<'_>,
        id: &NodeId,
        ingress: Option<&Arc<Network>>,
    ) {
        let Some(old) = plan.node(id).cloned() else { return };
        let mut node = Node::clone(&old);
        if node.index == 0 {
            node.index = self.indexes.next().unwrap_or(0);
            self.indexes.put(node.id, node.index);
        }
        let had = held(&old, ingress);
        let complete = ingress.map_or(0, |n| n.subnets.len()) == had.len();
        if !complete || had.len() != old.entry.len() {
            // If the address of one family is missing, that of the other family is released too.
            let free = ingress.and_then(|n| self.addresses.free(n, None).ok());
            let entry =
                if complete { had.iter().map(|(_, a)| *a).collect() } else { free.unwrap_or_default() };
            if let (Some(network), false) = (ingress, complete) {
                let mut releases = Releases::default();
                had.iter().for_each(|(_, addr)| releases.add(network.id, &[*addr], ctx.now));
                self.release(plan, ctx, releases);
            }
            if let (Some(_), true) = (ingress, entry.is_empty()) {
                self.without_entry.insert(node.id);
            }
            if let (Some(network), false) = (ingress, complete) {
                self.give(network.id, &entry);
            }
            node.entry = entry;
            self.addresses.put(Owner::Node(node.id), held(&node, ingress));
        }
        plan.put_node(node, Reason::NodeNumbered);
    }
}
