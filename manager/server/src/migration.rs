//! Migrations of the stored state, which a new leader performs before its loops. They are decided in `swarm_manager_core`.

use prost::Message;
use swarm_manager_core::stack::migration::{self, Removed};
use swarm_proto::v1;
use swarm_types::stack::RemovedService;
use tonic::Status;
use v1::cluster_change::Change;

use crate::shared::Shared;

/// Migrates the state. Fails only if this manager no longer leads, so that the next leader continues.
pub(crate) async fn run(shared: &Shared) -> Result<(), Status> {
    for stack in migration::stacks(&shared.state.view()) {
        let written = shared.write(|draft, context| {
            migration::migrate(draft, &stack, decode, context);
            Ok(())
        });
        match written.await {
            Ok(()) => tracing::info!(stack, "stack migrated: its last deploy is recorded"),
            Err(e) if shared.is_change_of_leader(&e) => return Err(e),
            // A cluster without a leader would be worse than a stack without a rollback.
            Err(e) => tracing::error!(
                stack,
                error = e.message(),
                "stack cannot be migrated: its last deploy cannot be rolled back"
            ),
        }
    }
    Ok(())
}

/// Reads the config `STACK.removed`: a request that creates the removed objects again.
fn decode(content: &[u8]) -> Removed {
    let v1::ApplyRequest { changes, mut safeguards, .. } =
        v1::ApplyRequest::decode(content).unwrap_or_default();
    let mut removed = Removed::default();
    for change in changes.into_iter().filter_map(|one| one.change) {
        if let Change::CreateNetwork(create) = change {
            removed.networks.extend(create.spec.and_then(|spec| spec.try_into().ok()));
        } else if let Change::CreateService(create) = change
            && let Ok(named) = crate::control_api::apply::service(create.spec)
        {
            let kept = safeguards.remove(&named.spec.annotations.name).unwrap_or_default();
            removed.services.push(RemovedService {
                deploy: 0,
                spec: named.spec,
                networks: named.networks,
                is_stack_scoped: kept.stack_scoped,
                login_routes: kept.login_routes.into_iter().map(|(url, route)| (url, route.into())).collect(),
            });
        }
    }
    removed
}
