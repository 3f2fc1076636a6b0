//! Requests to rebalance services, and their progress.

use swarm_manager_core::service::rebalance::control::{self, Uneven};
use swarm_manager_core::store::View;
use swarm_proto::v1;
use swarm_types::id::ServiceId;
use swarm_types::service::Mode;
use swarm_types::time::Timestamp;
use tonic::Status;

use crate::shared::Shared;

pub(super) async fn request(
    shared: &Shared,
    request: v1::RebalanceServicesRequest,
) -> Result<v1::RebalanceServicesResponse, Status> {
    shared.barrier().await?;
    let at = shared.write(|draft, _| control::request(draft, &request.references)).await?;
    tracing::info!(services = request.references.join(" "), "rebalancing requested");
    Ok(v1::RebalanceServicesResponse { requested_at_ms: at.0 })
}

pub(super) async fn balance(
    shared: &Shared,
    request: v1::GetBalanceRequest,
) -> Result<v1::GetBalanceResponse, Status> {
    shared.barrier().await?;
    let (view, now) = (shared.state.view(), shared.now());
    let read = tokio::task::spawn_blocking(move || read(&view, &request, now));
    read.await.map_err(|_| Status::internal("the balance of the nodes could not be computed"))
}

fn read(view: &View, request: &v1::GetBalanceRequest, now: Timestamp) -> v1::GetBalanceResponse {
    let is_chosen = |id: &ServiceId| {
        request.service_ids.is_empty() || request.service_ids.iter().any(|one| one == id.as_str())
    };
    let is_rebalancing = view.cluster().is_some_and(|cluster| cluster.rebalancing.is_requested);
    let mut response = v1::GetBalanceResponse { is_rebalancing, ..v1::GetBalanceResponse::default() };
    let since = Timestamp(request.since_ms);
    if !since.is_zero() {
        let moved = control::moved(view, since).into_iter().filter(|task| is_chosen(&task.service));
        response.moves.extend(moved.map(|task| v1::TaskMove {
            task_id: task.id.to_string(),
            name: task.name(),
            from: view.task(&task.relieves).map(|old| view.node_name(&old.node)).unwrap_or_default(),
            to: view.node_name(&task.node),
        }));
        let failures = view.cluster().into_iter().flat_map(|cluster| &cluster.rebalancing.failures);
        let failures = failures.filter(|(id, failure)| is_chosen(id) && failure.at >= since);
        response.failures.extend(failures.map(|(_, failure)| failure.text.clone()));
    }
    if !is_rebalancing {
        let uneven = control::uneven(view, now).into_iter().filter(|one| is_chosen(&one.service.id));
        response.uneven.extend(uneven.map(|Uneven { service, node, tasks, obstacle }| v1::UnevenService {
            name: service.spec.annotations.name.clone(),
            node: view.node_name(&node),
            tasks: tasks.into(),
            replicas: if let Mode::Replicated { replicas } = service.spec.mode { replicas } else { 0 },
            obstacle: obstacle.unwrap_or_default().to_owned(),
        }));
        response.uneven.sort_by(|a, b| a.name.cmp(&b.name));
    }
    response
}
