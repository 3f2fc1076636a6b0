//! History of a service: its last specs, with the authors of the changes.
//!
//! Reads:   services, the levels of managers; secrets, configs and networks that a version names.
//! Writes:  Service.versions.
//! Never:   changes a spec; gives a number to two versions of a service.
//! Start:   [`record`], [`list`].

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::id::ServiceId;
use swarm_types::service::pre_deploy::RunState;
use swarm_types::service::version::{Author, ServiceVersion};
use swarm_types::service::{Service, ServiceSpec, UpdateState, UpdateStatus};
use swarm_types::time::Timestamp;

use super::{Denied, all_managers_know};
use crate::store::{Change, Draft, View};

/// Level of the first managers that store versions and pass on the author of a call.
pub const LEVEL: u32 = 3;
/// Most versions of a service, the present one included.
const KEPT: usize = 20;
/// Most bytes of their specs. The present one always stays.
const KEPT_BYTES: usize = 256 << 10;

/// Adds a version to each service whose spec a command has changed. `bytes` returns the size of a spec in the log.
///
/// Adds none while a manager is of a former release: it would drop them, and the numbers would begin again.
pub fn record(draft: &mut Draft, author: &Author, bytes: impl Fn(&ServiceSpec) -> usize) {
    let written = |change: &Change| if let Change::PutService(put, _) = change { Some(put.id) } else { None };
    let ids: BTreeSet<ServiceId> = draft.changes().iter().filter_map(written).collect();
    if ids.is_empty() || all_managers_know(draft, LEVEL).is_err() {
        return;
    }
    for id in ids {
        let Some(service) = draft.service(&id).cloned() else { continue };
        let mut versions = draft.base().service(&id).map(|before| complete(before)).unwrap_or_default();
        add(&mut versions, draft.now(), author, requested(&service));
        let mut total: usize = versions.iter().map(|version| bytes(&version.spec)).sum();
        while versions.len() > KEPT || (versions.len() > 1 && total > KEPT_BYTES) {
            total -= bytes(&versions.remove(0).spec);
        }
        draft.put_service(Service { versions, ..Service::clone(&service) });
    }
}

/// Returns the versions of a service, the present one last.
///
/// # Errors
/// Fails while a manager is of a former release.
pub fn list(view: &View, service: &Service) -> Result<Vec<Arc<ServiceVersion>>, Denied> {
    all_managers_know(view, LEVEL)?;
    Ok(complete(service))
}

/// Returns the removed objects that a spec needs, such as `secret db`. A later one of the same name is another object.
pub fn missing(view: &View, spec: &ServiceSpec) -> Vec<String> {
    let data = spec.task.container.data.iter().filter(|data| view.data_object(&data.id).is_none());
    let networks = spec.task.networks.iter().filter(|attachment| view.network(&attachment.network).is_none());
    let data = data.map(|data| format!("{} {}", data.kind.as_str(), data.name));
    data.chain(networks.map(|attachment| format!("network {}", attachment.network))).collect()
}

/// Returns the spec that a user has set last, which may still wait for a pre-deploy step. A rollback that cancels a
/// release sets the present spec again.
pub(crate) fn requested(service: &Service) -> &ServiceSpec {
    let pending = service.pending.as_deref().filter(|pending| pending.run.state != RunState::Cancelled);
    pending.map_or(&service.spec, |pending| &pending.spec)
}

/// True if two specs differ at most in values without effect, and in domains that managers read from labels.
pub(crate) fn is_same(a: &ServiceSpec, b: &ServiceSpec) -> bool {
    let own = |spec: &ServiceSpec| {
        let mut spec = ServiceSpec { sent: String::new(), ..spec.clone() };
        spec.domains.retain(|domain| !domain.is_from_label);
        spec
    };
    a == b || own(a) == own(b)
}

/// Returns the stored versions, and those that no command has recorded: of a rollback after a failed update, and from
/// before an upgrade.
fn complete(service: &Service) -> Vec<Arc<ServiceVersion>> {
    let mut versions = service.versions.clone();
    if let Some(previous) = service.previous_spec.as_deref().filter(|_| service.versions.is_empty()) {
        add(&mut versions, Timestamp::ZERO, &Author::default(), previous);
    }
    let is_rollback = |status: &&UpdateStatus| {
        matches!(
            status.state,
            UpdateState::RollbackStarted | UpdateState::RollbackPaused | UpdateState::RollbackCompleted
        )
    };
    let at = match service.update_status.as_ref().filter(is_rollback) {
        Some(status) => status.started_at,
        None if versions.is_empty() && service.spec_version == 1 => service.meta.created_at,
        None => Timestamp::ZERO,
    };
    add(&mut versions, at, &Author::default(), requested(service));
    versions
}

/// Adds the next version, unless the last one has this spec.
fn add(versions: &mut Vec<Arc<ServiceVersion>>, at: Timestamp, author: &Author, spec: &ServiceSpec) {
    if versions.last().is_some_and(|last| is_same(&last.spec, spec)) {
        return;
    }
    let number = versions.last().map_or(1, |last| last.number + 1);
    versions.push(Arc::new(ServiceVersion { number, at, author: author.clone(), spec: spec.clone() }));
}

#[cfg(test)]
mod tests;
