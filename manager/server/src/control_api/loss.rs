//! The effects of losing a node's host.

use std::sync::Arc;

use swarm_manager_core::control::resolve;
use swarm_manager_core::dry_run::loss::{self, Effect, Severity, Subject};
use swarm_manager_core::store::View;
use swarm_proto::v1::{self, loss_effect};
use tonic::Status;

use crate::call::status::denied;
use crate::shared::Shared;

pub(super) async fn preview(
    shared: &Arc<Shared>,
    view: View,
    request: v1::PreviewNodeLossRequest,
) -> Result<v1::PreviewNodeLossResponse, Status> {
    let node = Arc::clone(resolve::node(&view, &request.reference).map_err(|e| denied(&e))?);
    let managers =
        shared.raft.status().members.iter().map(|one| (one.member.node_id, one.reachable)).collect();
    let start = (shared.now(), shared.new_seed());
    let find =
        move |may_continue: &dyn Fn() -> bool| loss::effects(&view, &node, &managers, start, may_continue);
    let effects = super::dry_run::on_thread(shared, find).await?;
    let effects = effects.ok_or_else(|| Status::resource_exhausted("the dry run has reached its limit"))?;
    Ok(v1::PreviewNodeLossResponse { effects: effects.into_iter().map(to_wire).collect() })
}

fn to_wire((subject, severity, text): Effect) -> v1::LossEffect {
    let (kind, name) = match subject {
        Subject::Managers => (loss_effect::Kind::Managers, String::new()),
        Subject::Service(name) => (loss_effect::Kind::Service, name),
        Subject::Volume(name) => (loss_effect::Kind::Volume, name),
        Subject::Address(addr) => (loss_effect::Kind::Address, addr.to_string()),
    };
    let severity = match severity {
        Severity::Harmless => loss_effect::Severity::Harmless,
        Severity::Warning => loss_effect::Severity::Warning,
        Severity::Failure => loss_effect::Severity::Failure,
    };
    v1::LossEffect { kind: kind.into(), name, severity: severity.into(), text }
}
