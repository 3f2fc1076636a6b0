//! Keeps the cluster's record of the adopted stacks and ports.

use std::collections::BTreeSet;
use std::time::Duration;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::Outcome;
use swarm_ctl_cluster::{service, settings};
use swarm_types::cluster::adoption::AdoptedPort;
use swarm_types::network::endpoint::Protocol;

use super::old::Swarm;
use super::site::Site;

/// Time in which Docker's other hosts add the rules of its mesh, once a task runs.
const MESH_DELAY: Duration = Duration::from_secs(3);

fn ports(swarm: &Swarm, names: &[String]) -> BTreeSet<AdoptedPort> {
    let ports = swarm.services_of(names).into_iter().flat_map(|service| service.ports());
    ports.filter_map(|port| AdoptedPort::of(&port)).collect()
}

/// Adds stacks, before they are deployed, so that their ports are never published without their rules.
pub(super) async fn add(site: &Site<'_>, swarm: &Swarm, names: &[String]) -> Outcome {
    let ports = ports(swarm, names);
    settings::change(&site.client, |spec| {
        let adoption = spec.adoption.get_or_insert_default();
        adoption.stacks.extend(names.iter().cloned());
        adoption.ports.extend(&ports);
        adoption.docker_socket.clone_from(&site.docker.socket);
    })
    .await
}

/// Removes stacks that run in Docker again. A port stays while a service of this cluster publishes it.
pub(super) async fn remove(client: &Client, swarm: &Swarm, names: &[String]) -> Outcome {
    let stored = settings::read(client).await?.adoption.unwrap_or_default();
    if !names.iter().any(|name| stored.stacks.contains(name)) {
        return Ok(());
    }
    let mut ports = ports(swarm, names);
    for service in service::list(client).await? {
        for port in
            service.spec.endpoint.ports.iter().chain(&service.endpoint.ports).filter_map(AdoptedPort::of)
        {
            ports.remove(&port);
        }
    }
    // The nodes then delete the flows of these ports, so that those of steady senders begin anew under Docker's rules.
    if ports.iter().any(|port| port.protocol == Protocol::Udp) {
        tokio::time::sleep(MESH_DELAY).await;
    }
    settings::change(client, |spec| {
        let adoption = spec.adoption.get_or_insert_default();
        adoption.stacks.retain(|stack| !names.contains(stack));
        adoption.ports.retain(|port| !ports.contains(port));
    })
    .await
}
