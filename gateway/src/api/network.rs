//! Networks: those that this node has alone, with the predefined ones, and those of the cluster.

mod known;

use std::time::Duration;

use http::StatusCode;
use serde_json::{Map, Value, json};
use swarm_gateway_model::filter::network::{Listed, NetworkFilter, is_used, may_prune};
use swarm_gateway_model::filter::prune::PruneFilter;
use swarm_gateway_model::node_network::{beginning, shown_id};
use swarm_gateway_model::request::network::Wanted;
use swarm_gateway_model::summary::NetworkSummary;
use swarm_gateway_model::{network as shown, request};
use swarm_proto::v1;
use swarm_types::container::ContainerNetwork;
use swarm_types::network::node_network::bridge;
use swarm_types::network::{Network, NetworkConfig, NetworkSpec};
use swarm_types::node::Node;
use swarm_types::valid::PREDEFINED;
use tonic::Code;

pub(super) use known::{Known, find, joined, missing, of_node, stored, unfit_for_services};

use super::all;
use super::container::on_network;
use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Reply};

/// Time for tasks to stop after their service was removed.
const TASKS_STOP: Duration = Duration::from_secs(60);
/// Time for nodes to report to the managers that containers have ended.
const CONTAINERS_GO: Duration = Duration::from_secs(3);
/// Scope of the cluster's networks.
const SWARM: &str = "swarm";
/// Scope of the networks that a node has alone.
const LOCAL: &str = "local";
/// Predefined networks on which containers have no addresses.
const PLAIN: [&str; 2] = ["host", "none"];

fn plain(name: &str) -> Option<NetworkSummary> {
    let name = PLAIN.into_iter().find(|plain| *plain == name)?;
    Some(shown::predefined(name, ContainerNetwork::predefined(name)?))
}

pub(crate) async fn list(daemon: &Daemon, call: &Call) -> Outcome<Reply> {
    let filter = NetworkFilter::new(call.filters()?)?;
    let own = of_node(daemon).await?;
    let is_manager = daemon.info().await?.is_manager;
    let networks = if is_manager { stored(daemon).await? } else { joined(daemon).await? };
    let containers =
        if filter.needs_use() { super::container::all(daemon, false).await? } else { Vec::new() };
    let predefined = PLAIN.iter().filter(|name| filter.fits(&Listed::predefined(name)));
    let mut shown: Vec<NetworkSummary> = predefined.filter_map(|name| plain(name)).collect();
    for network in &own {
        let mut listed = Listed::of_node(network);
        let is_used = || !on_network(&containers, network).is_empty();
        listed.is_used = listed.is_used.or_else(|| filter.needs_use().then(is_used));
        if filter.fits(&listed) {
            shown.push(shown::network(network, LOCAL));
        }
    }
    for network in &networks {
        let mut listed = Listed::new(network, SWARM);
        if !is_manager {
            listed.is_used = Some(true);
        } else if filter.needs_use() && filter.fits(&listed) {
            let request = v1::GetNetworkRequest { reference: network.id.to_string() };
            let on = daemon.control().get_network(request).await?.into_inner();
            listed.is_used = Some(is_used(network, on)?);
        }
        if filter.fits(&listed) {
            shown.push(shown::network(network, SWARM));
        }
    }
    Ok(reply::typed(&shown))
}

pub(crate) async fn inspect(daemon: &Daemon, call: &Call, id: &str) -> Outcome<Reply> {
    if let Some(plain) = plain(id) {
        return Ok(reply::typed(&plain));
    }
    let scope = call.text("scope");
    let (network, answer) = match find(daemon, id, scope).await? {
        Some(Known::OfCluster(network, answer)) => (network, answer),
        Some(Known::OfNode(network)) => {
            let mut out = shown::network(&network, LOCAL);
            let containers = super::container::all(daemon, false).await?;
            out.containers = on_network(&containers, &network);
            return Ok(reply::typed(&out));
        }
        None => {
            if let Some(out) = inspect_joined(daemon, id, scope).await? {
                return Ok(reply::typed(&out));
            }
            // Docker's client looks for a service's network in this scope. With status 404 it would not print the reason.
            let unfit = if scope == SWARM { unfit_for_services(daemon, id).await? } else { None };
            return Err(unfit.map_or_else(|| missing(id), Problem::invalid));
        }
    };
    let nodes: Vec<Node> = all(answer.nodes)?;
    let tasks = all(answer.tasks)?;
    let own = on_network(&super::container::all(daemon, false).await?, &network);
    let mut containers = shown::with_own_ids(shown::containers(&network, &nodes), &own);
    if let Value::Object(tasks) = shown::task_containers(&network, &tasks) {
        containers.extend(tasks);
    }
    if daemon.has_node_scope {
        containers.clear();
    }
    containers.extend(own);
    let mut out = json!(NetworkSummary { containers, ..shown::network(&network, SWARM) });
    out["Peers"] = shown::peers(&nodes);
    if call.is_on("verbose") {
        out["Services"] = shown::services(&network, &all(answer.services)?, &tasks, &nodes);
    }
    Ok(reply::json(&out))
}

/// Returns a network of the cluster as a worker that is on it knows it.
async fn inspect_joined(daemon: &Daemon, reference: &str, scope: &str) -> Outcome<Option<NetworkSummary>> {
    if !matches!(scope, "" | SWARM) || daemon.info().await?.is_manager {
        return Ok(None);
    }
    let all = joined(daemon).await?;
    let found = all.iter().find(|one| one.id.as_str() == reference || one.spec.annotations.name == reference);
    let Some(network) = found.or(beginning(&all, reference)?) else { return Ok(None) };
    let mut out = shown::network(network, SWARM);
    out.containers = on_network(&super::container::all(daemon, false).await?, network);
    Ok(Some(out))
}

pub(crate) async fn create(daemon: &Daemon, call: &mut Call) -> Outcome<Reply> {
    let Wanted { spec, is_of_node, is_config } = request::network::read(call.json().await?)?;
    let name = &spec.annotations.name;
    // Docker reserves `default` for the default bridge.
    if PREDEFINED.contains(&name.as_str()) || name == "default" {
        let text = format!("operation is not permitted on predefined {name} network");
        return Err(Problem::new(StatusCode::FORBIDDEN, text));
    }
    let is_it = |network: &Network| network.spec.annotations.name == *name;
    if of_node(daemon).await?.iter().any(is_it) || (is_of_node && in_cluster(daemon).await?.iter().any(is_it))
    {
        return Err(Problem::new(StatusCode::CONFLICT, format!("network with name {name} already exists")));
    }
    if is_config {
        let config = NetworkConfig { subnets: spec.subnets, options: spec.options };
        let name = spec.annotations.name;
        let request = v1::PutNetworkConfigRequest { name: name.clone(), config: Some((&config).into()) };
        daemon.local().put_network_config(request).await?;
        return Ok(reply::created(&json!({"Id": name, "Warning": ""})));
    }
    let created = create_now(daemon, &spec, is_of_node).await.map_err(|mut problem| {
        // Clients look for Docker's words.
        problem.message = problem
            .message
            .replace(&format!("network {name} already"), &format!("network with name {name} already"));
        problem
    })?;
    let id = shown_id(created.network_id.as_str().into());
    Ok(reply::created(&json!({"Id": id, "Warning": created.warnings.join("\n")})))
}

async fn create_now(
    daemon: &Daemon,
    spec: &NetworkSpec,
    is_of_node: bool,
) -> Outcome<v1::CreateNetworkResponse> {
    let request = v1::CreateNetworkRequest { spec: Some(spec.into()) };
    let created = match is_of_node {
        true => daemon.standalone().create_network(request).await?,
        false => daemon.control().create_network(request).await?,
    };
    Ok(created.into_inner())
}

/// Returns the networks of the cluster as far as this node knows them, also while the cluster has no leader.
async fn in_cluster(daemon: &Daemon) -> Outcome<Vec<Network>> {
    if !daemon.info().await?.is_manager {
        return Ok(Vec::new());
    }
    match stored(daemon).await {
        Err(problem) if problem.is_without_leader() => stored(&daemon.stale()).await,
        networks => networks,
    }
}

pub(crate) async fn remove(daemon: &Daemon, id: &str) -> Outcome<Reply> {
    if PREDEFINED.contains(&id) {
        return Err(Problem::new(
            StatusCode::FORBIDDEN,
            format!("{id} is a pre-defined network and cannot be removed"),
        ));
    }
    match find(daemon, id, "").await? {
        Some(Known::OfNode(network)) => {
            let request = v1::RemoveNetworkRequest { reference: network.id.to_string() };
            daemon.standalone().remove_network(request).await?;
        }
        Some(Known::OfCluster(network, _)) => remove_from_cluster(daemon, network.id.as_str()).await?,
        None => return Err(missing(id)),
    }
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

/// Removes a network of the cluster. Waits while services that were removed are still on it.
async fn remove_from_cluster(daemon: &Daemon, id: &str) -> Outcome<()> {
    let asked = tokio::time::Instant::now();
    loop {
        match daemon.control().remove_network(v1::RemoveNetworkRequest { reference: id.to_owned() }).await {
            Ok(_) => return Ok(()),
            Err(e) if e.code() == Code::FailedPrecondition => {
                if asked.elapsed() >= emptying(daemon, id).await? {
                    return Err(e.into());
                }
                tokio::time::sleep(TASKS_STOP / 300).await;
            }
            Err(e) => return Err(e.into()),
        }
    }
}

/// Returns how long to wait until the network is no longer in use. `docker stack rm` removes networks right after their
/// services, before the managers have stopped the tasks. Nodes report the end of containers a little later.
async fn emptying(daemon: &Daemon, id: &str) -> Outcome<Duration> {
    let request = v1::GetNetworkRequest { reference: id.to_owned() };
    let on = daemon.control().get_network(request).await?.into_inner();
    let network = Network::try_from(super::sent(on.network)?)?;
    let containers = shown::containers(&network, &all(on.nodes)?);
    let is_free = containers.as_object().is_none_or(Map::is_empty);
    Ok(match on.services.is_empty() {
        true if is_free => TASKS_STOP,
        true => CONTAINERS_GO,
        false => Duration::ZERO,
    })
}

/// Removes unused networks: those that this node has alone, and on managers also those of the cluster.
pub(crate) async fn prune(daemon: &Daemon, call: &Call) -> Outcome<Reply> {
    let filter = PruneFilter::new(call.filters()?, daemon.now())?;
    let of_cluster = match daemon.info().await?.is_manager {
        true => stored(daemon).await?,
        false => Vec::new(),
    };
    let mut removed = Vec::new();
    let own = of_node(daemon).await?.into_iter().filter(|network| network.id != bridge());
    for network in own.filter(|network| may_prune(&filter, network)) {
        let request = v1::RemoveNetworkRequest { reference: network.id.to_string() };
        match daemon.standalone().remove_network(request).await {
            Ok(_) => removed.push(network.spec.annotations.name),
            // The node refuses to remove a network with running containers. Another client may have removed it.
            Err(e) if matches!(e.code(), Code::PermissionDenied | Code::NotFound) => {}
            Err(e) => return Err(e.into()),
        }
    }
    for network in of_cluster.into_iter().filter(|network| may_prune(&filter, network)) {
        let request = v1::RemoveNetworkRequest { reference: network.id.to_string() };
        // Managers refuse to remove a network that is in use.
        match daemon.control().remove_network(request).await {
            Ok(_) => removed.push(network.spec.annotations.name),
            Err(e) if e.code() == Code::FailedPrecondition => {}
            Err(e) => return Err(e.into()),
        }
    }
    super::event::pruned(daemon, "network", 0);
    Ok(reply::json(&json!({"NetworksDeleted": removed})))
}
