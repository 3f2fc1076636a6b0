//! Networks: creation and removal.
//!
//! Reads:   networks, services and tasks on them, the cluster's pools.
//! Writes:  Network: creation, removal.
//! Never:   assigns addresses: the allocator does.
//! Start:   [`create`].

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::id::{NetworkId, NodeId, ServiceId};
use swarm_types::network::endpoint::PublishMode;
use swarm_types::network::{Network, NetworkDriver, NetworkSpec};
use swarm_types::node::{Node, NodeState};
use swarm_types::service::Service;
use swarm_types::standalone::StandalonePlace;
use swarm_types::task::Task;
use swarm_types::valid;

use super::Denied;
use crate::allocator::subnet;
use crate::context::Context;
use crate::store::{Draft, View};

/// Creates a network, with subnets from the cluster's pools for each address family without one in the spec.
///
/// # Errors
/// Fails if the spec is invalid, the name is taken, there is an ingress network already, a subnet overlaps with another
/// network's or contains a node's own address, or the pools are exhausted.
pub fn create(draft: &mut Draft, spec: NetworkSpec, ctx: &mut Context<'_>) -> Result<NetworkId, Denied> {
    create_sized(draft, spec, None, ctx)
}

/// Does the same as [`create`]. `size`: the prefix length that its services need.
pub(super) fn create_sized(
    draft: &mut Draft,
    spec: NetworkSpec,
    size: Option<u8>,
    ctx: &mut Context<'_>,
) -> Result<NetworkId, Denied> {
    valid::network(&spec)?;
    if let Some(other) = draft.network_by_name(&spec.annotations.name) {
        let name = other.spec.annotations.name.clone();
        return Err(Denied::AlreadyExists { kind: "network", name });
    }
    if let (true, Some(other)) = (spec.ingress, draft.ingress_network()) {
        let name = &other.spec.annotations.name;
        return Err(Denied::Precondition(format!("ingress network ({name}) is already present")));
    }
    let id = NetworkId::new(ctx.ids.next_id());
    let network = subnet::network(draft, id, spec, size).map_err(|e| Denied::Precondition(e.to_string()))?;
    super::site::refuse(draft, &network)?;
    draft.put_network(network);
    Ok(id)
}

/// Removes a network. The ingress network may be removed too, while nothing needs it.
///
/// # Errors
/// Fails if there is no such network, a service, task or standalone container is on it, or it is the ingress network
/// and a service publishes ports.
pub fn remove(draft: &mut Draft, id: &NetworkId) -> Result<(), Denied> {
    let network = draft.network(id).cloned().ok_or_else(|| Denied::not_found("network", id))?;
    let name = &network.spec.annotations.name;
    if let (true, Some(service)) = (network.spec.ingress, draft.services().find(|s| needs_ingress(s))) {
        let service = &service.spec.annotations.name;
        return Err(Denied::Precondition(format!(
            "ingress network cannot be removed because service {service} depends on it"
        )));
    }
    if let Some(service) = services_on(draft, id).next() {
        let service = &service.spec.annotations.name;
        return Err(Denied::InUse(format!("network {name} is in use by service {service}")));
    }
    let tasks: Vec<&Arc<Task>> = tasks_on(draft, id).collect();
    if !tasks.is_empty() {
        let why = match network.spec.ingress && tasks.iter().any(|task| task.is_wanted()) {
            true => "; tasks use it for outbound access: remove their services first, or scale them to 0",
            false => "",
        };
        let by = still_there(draft, &tasks);
        return Err(Denied::InUse(format!("network {name} is in use by {by}{why}")));
    }
    if let Some((container, node)) = containers_on(draft, id).next() {
        let (container, node) = (&container.name, node.display_name());
        return Err(Denied::InUse(format!(
            "network {name} is in use by container {container} on node {node}: run `swarmctl network \
             disconnect` on that node"
        )));
    }
    draft.delete_network(id);
    Ok(())
}

fn needs_ingress(service: &Arc<Service>) -> bool {
    service.spec.endpoint.ports.iter().any(|p| p.mode == PublishMode::Ingress)
}

/// Describes the tasks that still use a network: their number, some names, the nodes that are down, and what to do.
fn still_there(view: &View, tasks: &[&Arc<Task>]) -> String {
    const SHOWN: usize = 5;
    let name = |task: &&Arc<Task>| match view.node(&task.node) {
        Some(node) if node.status.state == NodeState::Down => {
            format!("{} (its node {} is down)", task.name(), node.display_name())
        }
        Some(_) | None => task.name(),
    };
    let mut names = tasks.iter().take(SHOWN).map(name).collect::<Vec<_>>().join(", ");
    if tasks.len() > SHOWN {
        names += &format!(" and {} more", tasks.len() - SHOWN);
    }
    let hang = tasks.iter().any(|t| view.node(&t.node).is_some_and(|n| n.status.state == NodeState::Down));
    let then = match hang {
        true => "they stop when their node is back or is removed (`node rm`)",
        false => "try again in a moment",
    };
    match (tasks.iter().any(|task| task.is_wanted()), tasks.len()) {
        (true, 1) => format!("task {names}"),
        (true, _) => format!("tasks {names}"),
        (false, 1) => format!("1 task that is still stopping: {names}; {then}"),
        (false, n) => format!("{n} tasks that are still stopping: {names}; {then}"),
    }
}

/// Returns the services attached to a network, by id; for the ingress network also those with published ports.
pub fn services_on<'a>(view: &'a View, id: &NetworkId) -> impl Iterator<Item = &'a Arc<Service>> {
    let (id, ingress) = (*id, view.network(id).is_some_and(|n| n.spec.ingress));
    let on = move |s: &Service| s.spec.task.networks.iter().any(|a| a.network == id);
    view.services().filter(move |s| on(s) || (ingress && needs_ingress(s)))
}

/// Returns the tasks with addresses on a network that have not ended.
pub fn tasks_on<'a>(view: &'a View, id: &NetworkId) -> impl Iterator<Item = &'a Arc<Task>> {
    let id = *id;
    view.tasks().filter(move |t| t.is_live() && t.attachments.iter().any(|a| a.network == id))
}

/// Returns the standalone containers on a network, and their nodes.
pub fn containers_on<'a>(
    view: &'a View,
    id: &NetworkId,
) -> impl Iterator<Item = (&'a StandalonePlace, &'a Arc<Node>)> {
    let id = *id;
    let on = move |place: &&StandalonePlace| place.network == id && place.refused.is_empty();
    view.nodes().flat_map(move |node| node.standalone.values().filter(on).map(move |place| (place, node)))
}

/// Returns warnings about a new network; they do not deny it.
pub fn warnings(view: &View, network: &Network) -> Vec<String> {
    let mut warnings = super::site::warnings(view, network);
    if super::encryption::encrypts(&network.spec) {
        warnings.extend(super::encryption::cannot_encrypt(view));
    }
    if network.spec.ingress && !network.subnets.iter().any(|subnet| subnet.net.addr().is_ipv6()) {
        warnings.push(
            "the ingress network has no IPv6: services see node addresses instead of the addresses of IPv6 \
             clients; add --ipv6 to tell clients apart"
                .into(),
        );
    }
    if network.spec.ingress {
        let lacks =
            |task: &&Arc<Task>| task.is_wanted() && task.spec.gateway && task.node != NodeId::default();
        let services: BTreeSet<ServiceId> = view.tasks().filter(lacks).map(|task| task.service).collect();
        let names = services.iter().filter_map(|id| view.service(id)).map(|s| &*s.spec.annotations.name);
        let names: Vec<&str> = names.collect();
        if !names.is_empty() {
            warnings.push(format!(
                "tasks that were started without an ingress network have no outbound access until `swarmctl \
                 service restart`: {}",
                names.join(", ")
            ));
        }
    }
    if network.spec.attachable && network.spec.driver == NetworkDriver::Macvlan {
        warnings.push("only tasks can be on a macvlan network: --attachable has no effect".into());
    }
    warnings
}

#[cfg(test)]
mod tests;
