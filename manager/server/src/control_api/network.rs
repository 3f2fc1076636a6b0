//! Commands for networks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream, StreamExt};
use swarm_manager_core::control;
use swarm_manager_core::store::View;
use swarm_proto::v1;
use swarm_types::id::{NetworkId, NodeId};
use swarm_types::network::NetworkSpec;
use swarm_types::network::set::NetworkProblem;
use swarm_types::node::{Node, NodeState};
use tonic::Status;

use crate::call::status::{denied, malformed};
use crate::node::network_problems;
use crate::shared::Shared;

/// Time limit for a node's comparison of its kernel's networks with the planned ones.
const CHECK_PATIENCE: Duration = Duration::from_secs(30);

pub(super) async fn create(
    shared: &Shared,
    request: v1::CreateNetworkRequest,
) -> Result<v1::CreateNetworkResponse, Status> {
    let spec = request.spec.ok_or_else(|| Status::invalid_argument("spec: missing"))?;
    let spec: NetworkSpec = spec.try_into().map_err(malformed)?;
    let id = shared.write(|draft, context| control::network::create(draft, spec.clone(), context)).await?;
    tracing::info!(network.id = %id, network.name = spec.annotations.name, "network created");
    let view = shared.state.view();
    let warnings = view.network(&id).map(|n| control::network::warnings(&view, n));
    Ok(v1::CreateNetworkResponse { network_id: id.to_string(), warnings: warnings.unwrap_or_default() })
}

pub(super) fn list(view: &View) -> v1::ListNetworksResponse {
    v1::ListNetworksResponse { networks: view.networks().map(|n| n.as_ref().into()).collect() }
}

pub(super) fn get(
    shared: &Shared,
    view: &View,
    request: &v1::GetNetworkRequest,
) -> Result<v1::GetNetworkResponse, Status> {
    let network = control::resolve::network(view, &request.reference).map_err(|e| denied(&e))?;
    let tasks: Vec<_> = control::network::tasks_on(view, &network.id).collect();
    let everywhere = network.spec.ingress;
    let containers = control::network::containers_on(view, &network.id).map(|(_, node)| node.id);
    let on: BTreeSet<NodeId> = tasks.iter().map(|t| t.node).chain(containers).collect();
    // Every node takes part in the ingress network.
    let nodes = view.nodes().filter(|n| everywhere || on.contains(&n.id));
    Ok(v1::GetNetworkResponse {
        network: Some(network.as_ref().into()),
        services: control::network::services_on(view, &network.id).map(|s| s.as_ref().into()).collect(),
        tasks: tasks.iter().map(|t| super::task::shown(shared, t)).collect(),
        nodes: nodes.map(|n| n.as_ref().into()).collect(),
    })
}

pub(super) async fn remove(
    shared: &Shared,
    request: v1::RemoveNetworkRequest,
) -> Result<v1::RemoveNetworkResponse, Status> {
    shared.barrier().await?;
    let view = shared.state.view();
    let id = control::resolve::network(&view, &request.reference).map_err(|e| denied(&e))?.id;
    shared.write(|draft, _| control::network::remove(draft, &id)).await?;
    tracing::info!(network.id = %id, "network removed");
    Ok(v1::RemoveNetworkResponse { network_id: id.to_string() })
}

/// Sends a check request to every node and streams their answers as they arrive.
pub(super) fn check(
    shared: &Arc<Shared>,
    view: &View,
    request: &v1::CheckNetworksRequest,
) -> Result<BoxStream<'static, Result<v1::NodeNetworkCheck, Status>>, Status> {
    let network: NetworkId = match request.network.as_str() {
        "" => NetworkId::default(),
        reference => control::resolve::network(view, reference).map_err(|e| denied(&e))?.id,
    };
    let each: Vec<_> = view.nodes().map(|node| Box::pin(check_node(shared, view, node, network))).collect();
    let answers: stream::FuturesUnordered<_> = each.into_iter().collect();
    Ok(answers.map(Ok).boxed())
}

fn check_node(
    shared: &Arc<Shared>,
    view: &View,
    node: &Node,
    network: NetworkId,
) -> impl Future<Output = v1::NodeNetworkCheck> + Send + use<> {
    let request = v1::CheckOwnNetworksRequest { network_id: network.to_string() };
    let client = shared.node_client(node.id);
    let selected = view.networks().filter(|n| network == NetworkId::default() || n.id == network);
    let hidden = control::site::problems(selected.map(AsRef::as_ref), node);
    let blank = v1::NodeNetworkCheck {
        node_id: node.id.to_string(),
        node_name: node.display_name().to_owned(),
        problems: hidden.iter().map(Into::into).collect(),
        ..v1::NodeNetworkCheck::default()
    };
    let down = node.status.state != NodeState::Ready;
    let view = view.clone();
    let requested = view.network(&network).map(|network| network.spec.annotations.name.clone());
    let shown = move |problem: v1::NetworkProblem| {
        let mut problem = NetworkProblem::from(problem);
        let is_one = network_problems::is_one(&problem, &view);
        network_problems::name(&mut problem, &view);
        let of = problem.subject.strip_prefix("network ");
        let is_requested = requested.as_deref().zip(of).is_none_or(|(requested, of)| requested == of);
        (is_one && is_requested).then(|| v1::NetworkProblem::from(&problem))
    };
    let failed = move |why: String, blank: v1::NodeNetworkCheck| v1::NodeNetworkCheck { error: why, ..blank };
    async move {
        let client = match client {
            Ok(client) => client,
            Err(_) if down => return failed("the node is down".into(), blank),
            Err(e) => return failed(e.to_string(), blank),
        };
        match tokio::time::timeout(CHECK_PATIENCE, client.check_networks(request)).await {
            Ok(Ok(found)) => {
                let problems = found.problems.into_iter().filter_map(shown);
                v1::NodeNetworkCheck {
                    differences: found.differences,
                    problems: blank.problems.into_iter().chain(problems).collect(),
                    ..blank
                }
            }
            Ok(Err(e)) => failed(e.to_string(), blank),
            Err(_) => failed(format!("the node did not respond within {CHECK_PATIENCE:?}"), blank),
        }
    }
}
