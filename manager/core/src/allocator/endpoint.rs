//! Endpoint: the published ports and virtual addresses of a service.
//!
//! Reads:   services, the networks that they are on.
//! Writes:  Service.endpoint; Network.leaving.
//! Never:   changes a port or address that is still wanted.
//! Start:   [`Allocator::look_at_service`].

use std::net::IpAddr;

use swarm_types::defaults::DYNAMIC_PORTS;
use swarm_types::id::{NetworkId, ServiceId};
use swarm_types::network::endpoint::{Endpoint, EndpointMode, Port, PublishMode};
use swarm_types::network::{Network, NetworkDriver};
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::task::TaskSpec;

use super::address::{Owner, Releases};
use super::waiting::Blocker;
use super::{Allocator, Full, port, task};
use crate::context::Context;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::store::{Key, View};

/// Returns all virtual addresses, each with its network.
pub(super) fn held(endpoint: &Endpoint) -> Vec<(NetworkId, IpAddr)> {
    endpoint.vips.iter().flat_map(|(id, addrs)| addrs.iter().map(|addr| (*id, *addr))).collect()
}

/// True if the service has or wants ports, networks or virtual addresses.
pub(super) fn concerns_us(service: &Service) -> bool {
    let spec = &service.spec;
    !spec.endpoint.ports.is_empty()
        || !spec.task.networks.is_empty()
        || service.endpoint != Endpoint::default()
}

/// Returns the networks on which the service has a virtual address, and that its spec does not name any more.
pub(super) fn outgoing(service: &Service) -> impl Iterator<Item = NetworkId> {
    service.endpoint.vips.keys().copied().filter(|id| !is_on(&service.spec.task, id))
}

pub(super) fn is_on(spec: &TaskSpec, network: &NetworkId) -> bool {
    spec.networks.iter().any(|attachment| attachment.network == *network)
}

/// True if the service gets a virtual address on the network.
pub(super) fn has_vip(spec: &ServiceSpec, network: &Network) -> bool {
    let vip = spec.endpoint.mode == EndpointMode::Vip;
    vip && network.spec.driver == NetworkDriver::Overlay && !network.spec.ingress
}

/// Returns the ingress network to write when a service with ports or domains is removed, or loses its last port. While
/// the service's tasks live, nodes still get their addresses, so that open connections continue.
pub(crate) fn remember(view: &View, service: &Service) -> Option<Network> {
    let ingress = view.ingress_network().filter(|_| leads_in(service))?;
    let mut network = Network::clone(ingress);
    network.leaving.insert(service.id);
    network.leaving.retain(|id| view.tasks_of_service(id).any(|task| task.is_live()));
    Some(network)
}

fn leads_in(service: &Service) -> bool {
    !service.endpoint.ports.is_empty() || !service.spec.domains.is_empty()
}

/// Returns the error for a port that a service cannot have, with the wording of Docker Swarm.
pub(crate) fn taken(port: &Port, by: Option<&Service>, mode: PublishMode) -> String {
    match by {
        Some(other) => format!(
            "port '{}' is already in use by service '{}' ({}) as {}",
            port.published,
            other.spec.annotations.name,
            other.id,
            match mode {
                PublishMode::Ingress => "an ingress port",
                PublishMode::Host => "a host-published port",
            }
        ),
        None => format!(
            "all ports from {} to {} are in use ({})",
            DYNAMIC_PORTS.start(),
            DYNAMIC_PORTS.end(),
            port.protocol.as_str()
        ),
    }
}

fn taken_by(view: &View, port: &Port, by: Option<ServiceId>) -> String {
    let by = by.and_then(|id| view.service(&id));
    let theirs = |s: &Service| s.endpoint.ports.iter().find(|p| p.collides_with(port)).map(|p| p.mode);
    let mode = by.and_then(|s| theirs(s)).unwrap_or_default();
    taken(port, by.map(AsRef::as_ref), mode)
}

impl Allocator {
    /// Assigns the missing ports and addresses of a service, and releases those that it no longer wants.
    pub(super) fn look_at_service(
        &mut self,
        plan: &mut Plan,
        ctx: &Context<'_>,
        id: ServiceId,
    ) -> Result<(), Full> {
        let Some(service) = plan.service(&id).cloned() else { return Ok(()) };
        if plan.is_full() {
            return Err(Full);
        }
        let had = &service.endpoint;
        let chosen = port::choose(
            &self.ports,
            |port| port::whose(plan, port),
            &id,
            &had.ports,
            &service.spec.endpoint.ports,
        );
        let mut problem = chosen.denied.map(|(port, by)| taken_by(plan, &port, by));
        let mut endpoint = Endpoint { ports: chosen.ports, ..Endpoint::default() };
        // Clients of older tasks keep their address until those are replaced.
        let is_used = |network: &NetworkId| {
            plan.tasks_of_service(&id).any(|task| task.is_wanted() && is_on(&task.spec, network))
        };
        let named = service.spec.task.networks.iter().map(|attachment| attachment.network);
        for network in named.chain(outgoing(&service).filter(is_used)) {
            let Some(network) = plan.network(&network).cloned() else { continue };
            if !has_vip(&service.spec, &network) {
                continue;
            }
            let before = had.vips.get(&network.id).filter(|addrs| addrs.len() == network.subnets.len());
            let addrs = before.cloned().map_or_else(|| self.addresses.free(&network, None), Ok);
            match addrs {
                Ok(addrs) => drop(endpoint.vips.insert(network.id, addrs)),
                Err(subnet) => problem = problem.or(Some(task::exhausted(&network, &subnet))),
            }
        }
        for (network, addrs) in endpoint.vips.iter().filter(|(id, addrs)| had.vips.get(id) != Some(addrs)) {
            plan.require_unchanged(Key::Network(*network));
            self.give(*network, addrs);
        }
        match problem {
            Some(problem) => {
                // Its tasks now wait for this problem instead of an address.
                self.waiting.open_service(&id);
                self.blocked.insert(id, problem);
            }
            None => {
                self.blocked.remove(&id);
                self.waiting.open(Blocker::Service(id));
            }
        }
        if endpoint != *had {
            self.put_endpoint(plan, ctx, &service, endpoint);
        }
        Ok(())
    }

    fn put_endpoint(&mut self, plan: &mut Plan, ctx: &Context<'_>, service: &Service, endpoint: Endpoint) {
        let mut releases = Releases::default();
        for (network, addrs) in &service.endpoint.vips {
            if endpoint.vips.get(network) != Some(addrs) {
                releases.add_vips(service, *network, addrs, ctx.now);
            }
        }
        self.release(plan, ctx, releases);
        if endpoint.ports.is_empty()
            && let Some(network) = remember(plan, service)
        {
            self.write_network(plan, network, Reason::PortsGivenUp);
        }
        self.dirty.ports |= self.ports.put(service.id, &endpoint.ports);
        self.addresses.put(Owner::Service(service.id), held(&endpoint));
        plan.put_service(Service { endpoint, ..service.clone() }, Reason::EndpointGiven);
    }
}
