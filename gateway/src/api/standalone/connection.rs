//! Connects standalone containers to networks of this node and of the cluster, and disconnects them.

use http::StatusCode;
use swarm_gateway_model::node_network::shown_id;
use swarm_gateway_model::request;
use swarm_gateway_model::request::standalone::DEVICE;
use swarm_proto::v1;
use swarm_types::container::ContainerNetwork;
use swarm_types::id::NetworkId;
use swarm_types::id::is_prefix;
use swarm_types::network::AttachmentSpec;
use swarm_types::network::node_network::{bridge, is_of_node};
use swarm_types::standalone::{link_local, mac_address};

use super::{others, own};
use crate::api::container::Found;
use crate::api::network::{Known, find, missing, of_node};
use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Reply};

/// A network that a standalone container can join.
pub(super) struct Joinable {
    pub(super) id: NetworkId,
    pub(super) is_internal: bool,
}

/// Finds a network by name or id. Those that this node has alone take any container, those of the cluster only if they
/// are attachable.
pub(super) async fn joinable(daemon: &Daemon, name: &str) -> Outcome<Joinable> {
    let network = match find(daemon, name, "").await? {
        Some(Known::OfNode(network)) => network,
        Some(Known::OfCluster(network, _)) if network.spec.attachable => network,
        Some(Known::OfCluster(..)) => {
            return Err(Problem::new(
                StatusCode::FORBIDDEN,
                format!(
                    "Could not attach to network {name}: network is not manually attachable (--attachable)"
                ),
            ));
        }
        None => return unlisted(daemon, name).await,
    };
    Ok(Joinable { id: network.id, is_internal: network.spec.internal })
}

/// Returns a network of the cluster on a node that is not a manager. Only managers know these networks, and check the
/// name or id when the container joins.
async fn unlisted(daemon: &Daemon, name: &str) -> Outcome<Joinable> {
    let info = daemon.info().await?;
    if info.is_manager || info.state != "active" {
        return Err(missing(name));
    }
    match name.parse() {
        Ok(id) => Ok(Joinable { id, is_internal: false }),
        Err(_) => Err(Problem::invalid(format!(
            "network {name} not found on this node; to join a swarm-scoped network on a worker, specify its ID"
        ))),
    }
}

/// Refuses a choice of the container's device on a network of the cluster, where the managers' rules apply to it.
pub(super) fn supports(network: &Joinable, name: &str, place: &AttachmentSpec) -> Outcome<()> {
    let chosen = [
        (mac_address::OPTION, "--mac-address"),
        (link_local::OPTION, "--link-local-ip"),
        (DEVICE, "the name of an interface"),
    ];
    match chosen.iter().find(|(option, _)| place.options.contains_key(*option)) {
        Some((_, what)) if !is_of_node(network.id) => Err(Problem::invalid(format!(
            "{what} on {name}: only supported on local networks (docker network create -d bridge)"
        ))),
        _ => Ok(()),
    }
}

/// `docker network connect`.
pub(crate) async fn connect(daemon: &Daemon, call: &mut Call, network: &str) -> Outcome<Reply> {
    let (container, place, links) = request::standalone::connect(call.json().await?)?;
    let own = own(daemon, &container).await?;
    refuse_host(network)?;
    if network == "none" {
        return Err(Problem::invalid(
            "container cannot be connected to network none: disconnect it from the others instead",
        ));
    }
    let name = network;
    let network = joinable(daemon, name).await?;
    supports(&network, name, &place)?;
    let links_now = own.standalone.as_ref().map(|own| own.links.as_slice()).unwrap_or_default();
    let mut new = Vec::new();
    for link in links {
        match others::link(daemon, network.id, &link).await? {
            others::Linked::Dns => {}
            others::Linked::Node(link) => {
                // docker-compose 1 disconnects a new container, and connects it again with the same links.
                let is_known =
                    links_now.iter().any(|known| known.alias == link.alias && known.leads_to(&link));
                new.extend((!is_known).then_some(link));
            }
            others::Linked::Hosts(_) => {
                return Err(Problem::invalid(format!(
                    "link {}: {} does not have this name on the network; add it as an alias (--network-alias)",
                    link.alias, link.container
                )));
            }
        }
    }
    let request = v1::ChangeContainerRequest {
        container_id: own.container.container_id,
        join: Some((&AttachmentSpec { network: network.id, ..place }).into()),
        // A network of this node is a way out itself.
        way_out: !network.is_internal && !is_of_node(network.id),
        links: new,
        ..Default::default()
    };
    daemon.standalone().change_container(request).await?;
    Ok(reply::empty(StatusCode::OK))
}

fn refuse_host(network: &str) -> Outcome<()> {
    match network {
        "host" => Err(Problem::invalid(
            "container cannot be disconnected from host network or connected to host network",
        )),
        _ => Ok(()),
    }
}

/// `docker network disconnect`.
pub(crate) async fn disconnect(daemon: &Daemon, call: &mut Call, network: &str) -> Outcome<Reply> {
    let (container, is_forced) = request::standalone::disconnect(call.json().await?)?;
    let found = own(daemon, &container).await?;
    refuse_host(network)?;
    let spec = &found.task.spec;
    if network == "none" && spec.networks.is_empty() && spec.container.network == ContainerNetwork::Loopback {
        // Docker requires this before such a container is connected to a network. Here it can be connected at once.
        return Ok(reply::empty(StatusCode::OK));
    }
    let known = match find(daemon, network, "").await? {
        Some(Known::OfNode(network) | Known::OfCluster(network, _)) => Some(network.id),
        None => None,
    };
    let is_on = |id: &NetworkId| *id == bridge() || spec.networks.iter().any(|place| place.network == *id);
    let leave = match known.filter(|id| !is_forced || is_on(id)) {
        Some(id) => id,
        // A network of this name may have been created after the container's network was removed.
        None => {
            let gone = gone(daemon, &found, network, is_forced).await?;
            gone.or(known).ok_or_else(|| missing(network))?
        }
    };
    let request = v1::ChangeContainerRequest {
        container_id: found.container.container_id,
        leave: leave.to_string(),
        ..Default::default()
    };
    daemon.standalone().change_container(request).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// Returns a network of the container that this node does not list: one of the cluster, or one that was removed while the
/// container did not run. The name of a removed network is not stored, so `--force` with a name means the only one.
async fn gone(
    daemon: &Daemon,
    found: &Found,
    reference: &str,
    is_forced: bool,
) -> Outcome<Option<NetworkId>> {
    let places = || found.task.spec.networks.iter().map(|place| place.network);
    let is_it = |id: &NetworkId| id.as_str() == reference || is_prefix(reference, &shown_id(*id));
    if let Some(id) = places().find(is_it) {
        return Ok(Some(id));
    }
    let own = of_node(daemon).await?;
    let is_gone = |id: &NetworkId| is_of_node(*id) && !own.iter().any(|network| network.id == *id);
    let mut gone = places().filter(is_gone);
    Ok(gone.next().filter(|_| is_forced && gone.next().is_none()))
}
