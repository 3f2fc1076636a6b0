//! Removals of a stack's objects that happen after its transaction.
//!
//! Reads:   the record of a stack; the objects that it removes.
//! Writes:  deletes services, secrets and configs; Network.is_removed; the record.
//! Never:   removes an object that was created again under the same name.
//! Start:   [`carry_out_waiting`], [`make_way`].

use swarm_types::id::ServiceId;
use swarm_types::meta::{Annotations, STACK_LABEL};
use swarm_types::network::Network;
use swarm_types::service::ServiceSpec;
use swarm_types::stack::{Removal, RemovalKind, Stack};

use super::{is_in, record, record_of, staging};
use crate::context::Context;
use crate::control::apply::{Command, apply};
use crate::control::{Denied, resolve, service};
use crate::store::{Draft, View};

/// Returns the removal that a command makes, if its object belongs to the stack.
pub(super) fn of(view: &View, stack: &str, command: &Command) -> Option<Removal> {
    let own = |kind, id: &str, annotations: &Annotations| {
        let name = annotations.name.clone();
        is_in(&annotations.labels, stack).then(|| Removal { kind, id: id.to_owned(), name, is_done: false })
    };
    match command {
        Command::RemoveService(name) => {
            let service = resolve::service(view, name).ok()?;
            own(RemovalKind::Service, service.id.as_str(), &service.spec.annotations)
        }
        Command::RemoveData(kind, name) => {
            let data = resolve::data(view, *kind, name).ok()?;
            own(RemovalKind::Data(*kind), data.id.as_str(), &data.spec.annotations)
        }
        Command::RemoveNetwork(name) => {
            let network = resolve::network(view, name).ok().filter(|network| !network.spec.ingress)?;
            own(RemovalKind::Network, network.id.as_str(), &network.spec.annotations)
        }
        _ => None,
    }
}

/// True if the object of a removal is in the store.
pub(super) fn exists(view: &View, removal: &Removal) -> bool {
    let id = removal.id.as_str();
    match removal.kind {
        RemovalKind::Service => view.service(&id.into()).is_some(),
        RemovalKind::Data(_) => view.data_object(&id.into()).is_some(),
        RemovalKind::Network => view.network(&id.into()).is_some(),
    }
}

/// Removes an object, or marks a network for the loop. Returns false if it stays, as a secret does that tasks still use.
///
/// # Errors
/// Fails if a service uses it.
pub(super) fn carry_out(draft: &mut Draft, removal: &Removal, ctx: &mut Context<'_>) -> Result<bool, Denied> {
    let command = match removal.kind {
        _ if !exists(draft, removal) => return Ok(true),
        RemovalKind::Service => Command::RemoveService(removal.id.clone()),
        RemovalKind::Data(kind) => Command::RemoveData(kind, removal.id.clone()),
        RemovalKind::Network => {
            let network = resolve::network(draft, &removal.id)?;
            draft.put_network(Network { is_removed: true, ..Network::clone(network) });
            return Ok(true);
        }
    };
    apply(draft, &[command], ctx)?;
    Ok(!exists(draft, removal))
}

/// Makes the removals of a deploy that has succeeded. An object that is in use again stays, and the next `--prune` finds it.
pub(super) fn carry_out_waiting(draft: &mut Draft, stack: &mut Stack, ctx: &mut Context<'_>) {
    let before = View::clone(draft);
    let Some(deploy) = stack.deploys.last_mut() else { return };
    for removal in Vec::from_iter(deploy.removals.extract_if(.., |one| !one.is_done)) {
        let start = draft.checkpoint();
        match carry_out(draft, &removal, ctx) {
            Ok(true) => record::note_removal(&before, stack, Removal { is_done: true, ..removal }),
            Ok(false) | Err(_) => draft.rollback(start),
        }
    }
}

/// Removes the services that a deploy has kept only for their ports and domains, which this release takes now.
///
/// # Errors
/// None: the services exist.
pub(crate) fn make_way(draft: &mut Draft, spec: &ServiceSpec) -> Result<(), Denied> {
    let before = View::clone(draft);
    let stored = spec.annotations.labels.get(STACK_LABEL).and_then(|name| record_of(&before, name));
    let Some(stored) = stored else { return Ok(()) };
    let mut stack = Stack::clone(stored);
    for removal in stored.waiting_removals().filter(|one| one.kind == RemovalKind::Service) {
        let id = ServiceId::new(&removal.id);
        if before.service(&id).is_some_and(|holder| staging::takes_from(spec, holder, None)) {
            service::remove(draft, &id)?;
            record::note_removal(&before, &mut stack, Removal { is_done: true, ..removal.clone() });
        }
    }
    draft.put_stack(stack);
    Ok(())
}
