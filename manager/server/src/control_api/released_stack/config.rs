//! The config `STACK.removed`, in which a stack without a record has the services that its last deploy has removed.
//!
//! Clients write and read it, but they lose the settings that they do not know, and a user who is limited to the stack could
//! choose what an admin's rollback creates. So managers replace what clients send, in both directions.

use std::sync::Arc;

use prost::Message;
use swarm_manager_core::control::resolve;
use swarm_manager_core::store::View;
use swarm_proto::v1;
use swarm_types::data::{DataKind, DataObject};
use swarm_types::meta::{Labels, STACK_LABEL};
use swarm_types::service::Service;
use swarm_types::stack::released::{RESTORED_LABEL, removal_record, stack_of_removal_record};
use v1::cluster_change::Change;

/// Completes a request that writes a record, or restores the services in one.
pub(super) fn complete(view: &View, request: &mut v1::ApplyRequest) {
    let changes = || request.changes.iter().filter_map(|one| one.change.as_ref());
    let removed: Vec<Arc<Service>> = changes()
        .filter_map(|change| match change {
            Change::RemoveService(remove) => resolve::service(view, &remove.reference).ok().cloned(),
            _ => None,
        })
        .collect();
    let restored: Vec<DataObject> = changes()
        .filter_map(|change| match change {
            Change::UpdateData(update) if update.put_labels.contains_key(RESTORED_LABEL) => {
                stored(view, update).map(|(_, record)| record.clone())
            }
            _ => None,
        })
        .collect();
    for change in request.changes.iter_mut().filter_map(|one| one.change.as_mut()) {
        let (stack, content) = match change {
            Change::CreateData(create) if create.kind() == v1::DataKind::Config => {
                let Some(spec) = &mut create.spec else { continue };
                let stack =
                    spec.annotations.as_ref().and_then(|one| stack_of_removal_record(&one.name, &one.labels));
                (stack.map(str::to_owned), Some(&mut spec.content))
            }
            Change::UpdateData(update) if update.kind() == v1::DataKind::Config => {
                // An earlier change of this request may create the record.
                let is_new = resolve::data(view, DataKind::Config, &update.reference).is_err();
                let named = || update.reference.strip_suffix(&removal_record("")).filter(|_| is_new);
                let stack = stored(view, update).map(|(stack, _)| stack).or_else(named);
                (stack.map(str::to_owned), update.content.as_mut())
            }
            _ => continue,
        };
        if let Some((stack, content)) = stack.zip(content) {
            *content = write(view, &stack, &removed, content).encode_to_vec().into();
        }
    }
    for record in restored {
        restore(v1::ApplyRequest::decode(&record.spec.content.0[..]).unwrap_or_default(), request);
    }
}

/// Returns the stack and the stored record that an update names.
fn stored<'a>(view: &'a View, update: &'a v1::UpdateDataRequest) -> Option<(&'a str, &'a DataObject)> {
    let config = resolve::data(view, DataKind::Config, &update.reference)
        .ok()
        .filter(|_| update.kind() == v1::DataKind::Config)?;
    let annotations = &config.spec.annotations;
    Some((stack_of_removal_record(&annotations.name, &annotations.labels)?, config))
}

fn belongs_to(labels: &Labels, stack: &str) -> bool {
    labels.get(STACK_LABEL).is_some_and(|own| own == stack)
}

/// Returns the record of the removed services. The client's own, `sent`, only names the networks, which it removes later.
fn write(view: &View, stack: &str, removed: &[Arc<Service>], sent: &[u8]) -> v1::ApplyRequest {
    let sent = v1::ApplyRequest::decode(sent).unwrap_or_default().changes.into_iter();
    let networks = sent.filter_map(|one| match one.change? {
        Change::CreateNetwork(create) => {
            resolve::network(view, &create.spec?.annotations?.name).ok().cloned()
        }
        _ => None,
    });
    let networks = networks.filter(|network| belongs_to(&network.spec.annotations.labels, stack));
    let networks = networks.map(|network| {
        Change::CreateNetwork(v1::CreateNetworkRequest { spec: Some((&network.spec).into()) })
    });
    let removed = || removed.iter().filter(|service| belongs_to(&service.spec.annotations.labels, stack));
    let services = removed().map(|service| {
        let mut spec = v1::ServiceSpec::from(&service.spec);
        // A network that is created again has another id.
        for attachment in spec.task.iter_mut().flat_map(|task| &mut task.networks) {
            if let Some(network) = view.network(&attachment.network_id.as_str().into()) {
                attachment.network_id.clone_from(&network.spec.annotations.name);
            }
        }
        Change::CreateService(v1::CreateServiceRequest { spec: Some(spec) })
    });
    let safeguards = removed().map(|service| {
        let login_routes =
            service.login_routes.iter().map(|(url, route)| (url.clone(), route.into())).collect();
        let safeguards = v1::ServiceSafeguards { stack_scoped: service.is_stack_scoped, login_routes };
        (service.spec.annotations.name.clone(), safeguards)
    });
    v1::ApplyRequest {
        changes: networks.chain(services).map(|change| v1::ClusterChange { change: Some(change) }).collect(),
        safeguards: safeguards.collect(),
        ..v1::ApplyRequest::default()
    }
}

/// Gives the services that a request creates their recorded specs and safeguards.
pub(super) fn restore(record: v1::ApplyRequest, request: &mut v1::ApplyRequest) {
    let name =
        |create: &v1::CreateServiceRequest| Some(create.spec.as_ref()?.annotations.as_ref()?.name.clone());
    for recorded in record.changes.into_iter().filter_map(|one| one.change) {
        let Change::CreateService(recorded) = recorded else { continue };
        for change in request.changes.iter_mut().filter_map(|one| one.change.as_mut()) {
            if let Change::CreateService(sent) = change
                && name(sent) == name(&recorded)
            {
                sent.clone_from(&recorded);
            }
        }
    }
    request.safeguards.extend(record.safeguards);
}
