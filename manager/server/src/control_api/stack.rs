//! The records of stacks.

use swarm_manager_core::stack::control::{Action, Intent};
use swarm_manager_core::stack::record_of;
use swarm_manager_core::store::View;
use swarm_proto::v1;
use tonic::Status;

pub(super) fn list(view: &View, request: &v1::ListStacksRequest) -> v1::ListStacksResponse {
    let named = view.stacks().filter(|stack| request.name.is_empty() || stack.name == request.name);
    let stacks = named.filter_map(|stack| record_of(view, &stack.name)).map(|stack| stack.as_ref().into());
    v1::ListStacksResponse { stacks: stacks.collect(), keeps_deploys: true }
}

pub(super) fn intent(wire: v1::StackIntent) -> Result<Intent, Status> {
    use v1::stack_intent::Action as Wire;
    let action = match Wire::try_from(wire.action) {
        Ok(Wire::Deploy) => Action::Deploy,
        Ok(Wire::RollBack) => Action::RollBack,
        Ok(Wire::Remove) => Action::Remove,
        Err(_) => {
            return Err(Status::invalid_argument(
                "intent.action requires a newer version: upgrade the managers",
            ));
        }
    };
    if wire.stack.is_empty() {
        return Err(Status::invalid_argument("intent.stack: missing"));
    }
    let declared = wire.declared.map(Into::into);
    Ok(Intent { stack: wire.stack, action, number: wire.number, services: wire.services, declared })
}
