//! Looks up the result of a build step on the nodes that are marked for building. Its layer goes directly from one node to the
//! other (ADR 47).

use swarm_manager_core::image::{self, build_source};
use swarm_proto::v1;
use swarm_types::id::NodeId;
use tokio::time::timeout;
use tonic::Status;

use crate::image::transfer::{DIGEST_BYTES, OFFER_TIMEOUT, client};
use crate::shared::Shared;

/// Returns the result of `step` for a build on `node`, from the first source that has it.
pub(crate) async fn find(
    shared: &Shared,
    node: NodeId,
    step: &str,
) -> Result<v1::FindBuildStepResponse, Status> {
    if step.len() != DIGEST_BYTES {
        return Err(Status::invalid_argument("step: malformed"));
    }
    let view = shared.state.view();
    let each = build_source::sources(&view, &node).into_iter().map(|source| async move {
        let response = timeout(OFFER_TIMEOUT, offer(shared, source, node, step)).await.ok()?.ok()?;
        Some((source, response))
    });
    let responses: Vec<_> = futures::future::join_all(each).await.into_iter().flatten().collect();
    let has_builders = !responses.is_empty();
    let Some((id, response)) = responses.into_iter().find(|(_, response)| response.result.is_some()) else {
        return Ok(v1::FindBuildStepResponse { has_builders, ..Default::default() });
    };
    let addr = view.node(&id).and_then(|source| image::source::address(source, &response.addr));
    let addr = addr.map(|addr| addr.to_string()).unwrap_or_default();
    let source = Some(v1::SourceNode { node_id: id.to_string(), addr });
    Ok(v1::FindBuildStepResponse { has_builders, result: response.result, source })
}

async fn offer(
    shared: &Shared,
    source: NodeId,
    to: NodeId,
    step: &str,
) -> Result<v1::OfferBuildStepResponse, Status> {
    let request = v1::OfferBuildStepRequest { step: step.to_owned(), node_id: to.to_string() };
    Ok(client(shared, source).await?.offer_build_step(request).await?.into_inner())
}
