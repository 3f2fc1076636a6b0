//! Standalone: standalone containers, in the form in which nodes get them.
//!
//! Reads:   nodes.
//! Writes:  the topology: for other nodes, each container is the only task of a service.
//! Never:   delays the removal of a container: it has ended already.
//! Start:   [`Topology::refresh_standalone`].

use std::collections::BTreeMap;

use swarm_types::id::{NodeId, ServiceId, TaskId};
use swarm_types::network::endpoint::{Balance, EndpointMode};
use swarm_types::network::set::{ServiceEndpoint, TaskEndpoint};
use swarm_types::node::NodeState;
use swarm_types::standalone::StandalonePlace;

use super::topology::{Topology, TopologyChange, put_endpoint, put_service};
use crate::store::View;

impl Topology {
    /// Updates the containers of a node.
    pub(super) fn refresh_standalone(&mut self, view: &View, id: &NodeId, delta: &mut TopologyChange) {
        let node = view.node(id);
        let places = node.iter().flat_map(|node| &node.standalone).filter(|(_, p)| p.refused.is_empty());
        let places: BTreeMap<TaskId, &StandalonePlace> = places.map(|(id, place)| (*id, place)).collect();
        let now: BTreeMap<_, _> = places.iter().map(|(id, place)| (*id, place.network)).collect();
        let before = match now.is_empty() {
            true => self.standalone.remove(id),
            false => self.standalone.insert(*id, now),
        };
        for (container, network) in before.into_iter().flatten().filter(|(id, _)| !places.contains_key(id)) {
            self.leave(network, id, &container, delta);
            if let Some(net) = self.networks.get_mut(&network) {
                put_service(net, network, service_of(container), None, delta);
            }
        }
        let up = node.is_some_and(|node| node.status.state != NodeState::Down);
        for (container, place) in places {
            self.arrive(place.network, *id, container, delta);
            let Some(net) = self.networks.get_mut(&place.network) else { continue };
            let (task, service) = as_service(*id, container, place);
            put_endpoint(net, place.network, container, up.then_some(task), delta);
            put_service(net, place.network, service.service, Some(service), delta);
        }
    }
}

/// Returns the id of the service that represents a container. Both kinds of ids are generated in the same way, so it is
/// unique.
fn service_of(container: TaskId) -> ServiceId {
    ServiceId::new(container.as_str())
}

/// Returns a container in the form of a task and its service: its name resolves to its address.
fn as_service(node: NodeId, id: TaskId, place: &StandalonePlace) -> (TaskEndpoint, ServiceEndpoint) {
    let (service, name) = (service_of(id), place.name.clone());
    let addrs = place.addrs.clone();
    (
        TaskEndpoint {
            task: id,
            node,
            service,
            name: name.clone(),
            hostname: String::new(),
            addrs,
            serving: true,
            starting: false,
            avoided: false,
            weight: 1,
            exposed: Vec::new(),
            targets: [].into(),
        },
        ServiceEndpoint {
            service,
            name,
            stack: String::new(),
            aliases: place.aliases.clone(),
            mode: EndpointMode::Dnsrr,
            balance: Balance::Random,
            vips: Vec::new(),
            ports: Vec::new(),
            sources: Default::default(),
            domains: Vec::new(),
        },
    )
}
