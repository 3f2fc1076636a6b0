//! Finds the network that a request names: one that this node has alone, or one of the cluster.
//!
//! An id finds either. If both have a network of the same name, the name means that of the node, except for services.

use swarm_gateway_model::node_network::{self, beginning, named};
use swarm_proto::refusal::Refusal;
use swarm_proto::v1;
use swarm_types::network::node_network::{BRIDGE, bridge};
use swarm_types::network::{Network, NetworkDriver, NetworkSpec};

use crate::api::{all, sent};
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};

/// A network that exists.
pub(in crate::api) enum Known {
    /// This node has it alone.
    OfNode(Network),
    /// A network of the cluster, with its services, tasks and nodes.
    OfCluster(Network, Box<v1::GetNetworkResponse>),
}

/// Returns all networks of the cluster.
pub(in crate::api) async fn stored(daemon: &Daemon) -> Outcome<Vec<Network>> {
    all(daemon.control().list_networks(v1::ListNetworksRequest {}).await?.into_inner().networks)
}

/// Returns the networks of the cluster that this node is on. It knows them without a manager.
pub(in crate::api) async fn joined(daemon: &Daemon) -> Outcome<Vec<Network>> {
    let request = v1::ListTaskContainersRequest { only_networks: true, ..Default::default() };
    all(daemon.own_node().list_task_containers(request).await?.into_inner().networks)
}

/// Returns the networks that this node has alone, with its default bridge.
pub(in crate::api) async fn of_node(daemon: &Daemon) -> Outcome<Vec<Network>> {
    let answer = daemon.standalone().list_networks(v1::ListNetworksRequest {}).await?.into_inner();
    let mut networks: Vec<Network> = all(answer.networks)?;
    if !networks.iter().any(|network| network.id == bridge()) {
        // The node lists it when the first container needs it.
        let mut spec =
            NetworkSpec { driver: NetworkDriver::Bridge, encrypted: false, ..NetworkSpec::default() };
        spec.annotations.name = BRIDGE.into();
        networks.push(Network { id: bridge(), spec, ..Network::default() });
    }
    Ok(networks)
}

/// Returns the network with this id, name or beginning of an id. `scope`: only those of this node (`local`) or of the
/// cluster (`swarm`); empty: all. There are no networks of another scope.
pub(in crate::api) async fn find(daemon: &Daemon, reference: &str, scope: &str) -> Outcome<Option<Known>> {
    if !matches!(scope, "" | "local" | "swarm") {
        return Ok(None);
    }
    let mut own = of_node(daemon).await?;
    if scope == "swarm" {
        // Services can be on the default bridge of their nodes.
        own.retain(|network| network.id == bridge());
    }
    if let Some(network) = named(&own, reference) {
        return Ok(Some(Known::OfNode(network.clone())));
    }
    if scope != "local" && daemon.info().await?.is_manager {
        let request = v1::GetNetworkRequest { reference: reference.to_owned() };
        match daemon.control().get_network(request).await {
            Ok(answer) => {
                let mut answer = answer.into_inner();
                let network = sent(answer.network.take())?.try_into()?;
                return Ok(Some(Known::OfCluster(network, Box::new(answer))));
            }
            Err(e) if e.code() == tonic::Code::NotFound => {}
            // Networks of this node do not need a leader.
            Err(e) => match beginning(&own, reference)? {
                Some(network) if Refusal::of(&e) == Some(Refusal::NoLeader) => {
                    return Ok(Some(Known::OfNode(network.clone())));
                }
                _ => return Err(e.into()),
            },
        }
    }
    Ok(beginning(&own, reference)?.cloned().map(Known::OfNode))
}

/// Returns the error for a network that does not exist.
pub(in crate::api) fn missing(reference: &str) -> Problem {
    Problem::missing(format!("network {reference} not found"))
}

/// Returns the reason why services cannot use a network, if only this node has it.
pub(in crate::api) async fn unfit_for_services(daemon: &Daemon, reference: &str) -> Outcome<Option<String>> {
    Ok(node_network::unfit_for_services(&of_node(daemon).await?, reference)?)
}
