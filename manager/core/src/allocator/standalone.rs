//! Standalone: addresses of containers outside of services, which their nodes request.
//!
//! Reads:   nodes, networks, services.
//! Writes:  Node.standalone; Network.released.
//! Never:   lets a container wait: a request is assigned an address or refused with a reason, at once.
//! Start:   [`Allocator::look_at_standalone`].

use std::net::IpAddr;

use swarm_types::id::{NetworkId, NodeId};
use swarm_types::network::{Network, NetworkDriver};
use swarm_types::node::Node;
use swarm_types::standalone::{StandalonePlace, StandaloneRequest};
use swarm_types::valid;

use super::Allocator;
use super::address::{Owner, Releases};
use super::task::exhausted;
use crate::context::Context;
use crate::control::{network as networks, resolve};
use crate::plan::Plan;
use crate::reason::Reason;
use crate::store::{Key, View};

/// True if each container that the node reports has an answer, and no other container has one.
pub(super) fn is_settled(node: &Node) -> bool {
    let requests = &node.description.network.standalone;
    requests.len() == node.standalone.len()
        && requests.iter().all(|request| node.standalone.contains_key(&request.id))
}

/// Returns all addresses of the node's standalone containers.
pub(super) fn held(node: &Node) -> Vec<(NetworkId, IpAddr)> {
    let addrs = |place: &StandalonePlace| {
        let network = place.network;
        place.addrs.clone().into_iter().map(move |addr| (network, addr))
    };
    node.standalone.values().flat_map(addrs).collect()
}

impl Allocator {
    /// Answers the requests of a node for its containers, and releases the addresses of those that it no longer
    /// reports.
    pub(super) fn look_at_standalone(&mut self, plan: &mut Plan, ctx: &Context<'_>, id: &NodeId) {
        let Some(old) = plan.node(id).filter(|node| !is_settled(node)).cloned() else { return };
        let requests = &old.description.network.standalone;
        let mut node = Node::clone(&old);
        let mut releases = Releases::default();
        node.standalone.retain(|id, place| {
            let stays = requests.iter().any(|request| request.id == *id);
            if !stays && !place.addrs.is_empty() {
                releases.add(place.network, &place.addrs, ctx.now);
            }
            stays
        });
        self.release(plan, ctx, releases);
        self.addresses.put(Owner::Standalone(node.id), held(&node));
        for request in requests {
            if node.standalone.contains_key(&request.id) {
                continue;
            }
            let place = self.answer(plan, &node, request);
            let chosen = place.addrs.iter().filter(|addr| !request.addrs.contains(addr)).copied();
            self.give(place.network, &chosen.collect::<Vec<_>>());
            node.standalone.insert(request.id, place);
            self.addresses.put(Owner::Standalone(node.id), held(&node));
        }
        plan.put_node(node, Reason::ContainersPlaced);
    }

    fn answer(&self, plan: &mut Plan, node: &Node, request: &StandaloneRequest) -> StandalonePlace {
        let name = request.name.clone();
        match self.attach(plan, node, request) {
            Ok((network, addrs)) => {
                // The transaction must fail if the network is removed in the meantime.
                plan.require_unchanged(Key::Network(network));
                let aliases = request.aliases.clone();
                StandalonePlace { name, network, addrs, refused: String::new(), aliases }
            }
            Err(refused) => StandalonePlace { name, refused, ..StandalonePlace::default() },
        }
    }

    fn attach(
        &self,
        view: &View,
        node: &Node,
        request: &StandaloneRequest,
    ) -> Result<(NetworkId, Vec<IpAddr>), String> {
        valid::container_name(&request.name).map_err(|e| format!("container: {e}"))?;
        valid::aliases(&request.aliases).map_err(|e| format!("container {}: {e}", request.name))?;
        let network = resolve::network(view, &request.network).map_err(|e| e.to_string())?;
        let name = &network.spec.annotations.name;
        if !network.spec.attachable {
            return Err(format!("network {name} is for tasks only: it was not created with --attachable"));
        }
        if network.spec.driver == NetworkDriver::Macvlan {
            return Err(format!("network {name} uses the macvlan driver, which only tasks can attach to"));
        }
        if let Some(other) = namesake(view, node, network, &request.name) {
            return Err(format!("the name `{}` is in use on network {name} by {other}", request.name));
        }
        Ok((network.id, self.addrs(network, &request.addrs)?))
    }

    /// Returns the requested addresses, and a free one for each family without a request.
    fn addrs(&self, network: &Network, requested: &[IpAddr]) -> Result<Vec<IpAddr>, String> {
        let name = &network.spec.annotations.name;
        let inside = |addr: &IpAddr| network.subnets.iter().any(|subnet| subnet.net.contains(addr));
        if let Some(outside) = requested.iter().find(|addr| !inside(addr)) {
            return Err(format!("address {outside} is not in any subnet of network {name}"));
        }
        let mut addrs = Vec::new();
        for subnet in &network.subnets {
            let mut of_it = requested.iter().filter(|addr| subnet.net.contains(*addr));
            addrs.push(match (of_it.next(), of_it.next()) {
                (Some(addr), None) if self.addresses.may_be_requested(network, subnet, *addr) => *addr,
                (Some(addr), None) => return Err(format!("address {addr} of network {name} is in use")),
                (Some(_), Some(_)) => return Err(format!("two addresses of {} were requested", subnet.net)),
                (None, _) => {
                    self.addresses.free_of(network, subnet).ok_or_else(|| exhausted(network, &subnet.net))?
                }
            });
        }
        Ok(addrs)
    }
}

/// Returns the container or service that already has this name on a network; names ignore case. `node` has the changes
/// of this pass.
fn namesake(view: &View, node: &Node, network: &Network, name: &str) -> Option<String> {
    let here = |place: &&StandalonePlace| {
        place.network == network.id && place.refused.is_empty() && place.name.eq_ignore_ascii_case(name)
    };
    let others = view.nodes().filter(|other| other.id != node.id).map(AsRef::as_ref);
    let mut nodes = others.chain(std::iter::once(node));
    if let Some(other) = nodes.find(|node| node.standalone.values().any(|place| here(&place))) {
        return Some(format!("a container of node {}", other.display_name()));
    }
    let mut services = networks::services_on(view, &network.id);
    let service = services.find(|service| {
        let here = service.spec.task.networks.iter().filter(|a| a.network == network.id);
        let mut names = here.flat_map(|a| &a.aliases).chain([&service.spec.annotations.name]);
        names.any(|other| other.eq_ignore_ascii_case(name))
    })?;
    Some(format!("service {}", service.spec.annotations.name))
}
