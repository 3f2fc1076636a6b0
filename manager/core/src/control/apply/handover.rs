//! Handover: lets the commands of a transaction move ports and domains between services, whatever their order.
//!
//! Reads:   the services that the commands change.
//! Writes:  their ports and domains, until their own command runs; Network.leaving.
//! Never:   takes anything from a service that no command changes.
//! Start:   [`release`].

use std::borrow::Cow;
use std::sync::Arc;

use swarm_types::id::ServiceId;
use swarm_types::service::{Service, ServiceSpec};

use super::Command;
use crate::allocator::endpoint;
use crate::control::{resolve, service};
use crate::store::handover::released;
use crate::store::{Draft, View};

/// The service that a command changes, if it exists, and the spec that it gets, unless it is removed.
struct Change<'a> {
    holder: Option<&'a Arc<Service>>,
    next: Option<Cow<'a, ServiceSpec>>,
}

fn change<'a>(view: &'a View, command: &'a Command) -> Option<Change<'a>> {
    Some(match command {
        Command::CreateService(named) => Change { holder: None, next: Some(Cow::Borrowed(&named.spec)) },
        Command::UpdateService { id, spec: named, .. } => {
            let (holder, mut next) = (view.service(id)?, Cow::Borrowed(&named.spec));
            // The labels have not been read yet, so their domains count as kept.
            for domain in holder.spec.domains.iter().filter(|domain| domain.is_from_label) {
                next.to_mut().domains.push(domain.clone());
            }
            Change { holder: Some(holder), next: Some(next) }
        }
        Command::RollBackService { id, to, .. } => {
            let holder = view.service(id)?;
            let next = Cow::Owned(service::spec_after_rollback(view, holder, *to)?);
            Change { holder: Some(holder), next: Some(next) }
        }
        Command::RemoveService(name) => {
            Change { holder: Some(resolve::service(view, name).ok()?), next: None }
        }
        Command::CreateNetwork(_)
        | Command::CreateVolume(_)
        | Command::CreateData(..)
        | Command::UpdateData { .. }
        | Command::RemoveData(..)
        | Command::RemoveNetwork(_) => return None,
    })
}

/// Takes the ports and domains that one command gives up and another one needs from their services. Returns these services.
pub(super) fn release(draft: &mut Draft, commands: &[Command]) -> Vec<ServiceId> {
    let view = View::clone(draft);
    let changes: Vec<Change<'_>> = commands.iter().filter_map(|command| change(&view, command)).collect();
    let mut givers = Vec::new();
    for Change { holder, next } in &changes {
        let Some(holder) = holder else { continue };
        let others = changes.iter().filter(|other| other.holder.is_none_or(|other| other.id != holder.id));
        let others = others.filter_map(|other| other.next.as_deref());
        let Some(service) = released(holder, next.as_deref(), others) else { continue };
        if let Some(ingress) = endpoint::remember(draft, holder).filter(|_| service.endpoint.ports.is_empty())
        {
            draft.put_network(ingress);
        }
        givers.push(service.id);
        draft.put_service(service);
    }
    givers
}
