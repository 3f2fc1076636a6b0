//! History of a service: its last specs, with the authors of the changes.
//!
//! Reads:   services, their tasks, the levels of managers; secrets, configs and networks that a version names.
//! Writes:  Service.versions, Service.last_deploy; the author and the versions of a deploy.
//! Never:   changes a spec; gives a number to two versions of a service.
//! Start:   [`record`], [`restored`].

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::data::DataKind;
use swarm_types::id::ServiceId;
use swarm_types::meta::REPLICAS_LABEL;
use swarm_types::service::version::{Author, ServiceVersion};
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::task::TaskSpec;

use super::Denied;
use crate::service::versions::{add, list, requested};
use crate::service::way_back;
use crate::store::{Change, Draft, View};

/// Most versions of a service, the present one included.
const KEPT: usize = 20;
/// Most bytes of their specs. The present one always stays.
const KEPT_BYTES: usize = 256 << 10;

/// Adds a version to each service whose spec a command has changed. `bytes` returns the size of a spec in the log.
pub fn record(draft: &mut Draft, author: &Author, bytes: impl Fn(&ServiceSpec) -> usize) {
    add_versions(draft, author, bytes);
    crate::stack::record::sign(draft, author);
}

fn add_versions(draft: &mut Draft, author: &Author, bytes: impl Fn(&ServiceSpec) -> usize) {
    let written = |change: &Change| if let Change::PutService(put, _) = change { Some(put.id) } else { None };
    let ids: BTreeSet<ServiceId> = draft.changes().iter().filter_map(written).collect();
    for id in ids {
        let Some(service) = draft.service(&id).cloned() else { continue };
        let mut versions =
            draft.base().service(&id).map(|before| list(draft.base(), before)).unwrap_or_default();
        add(&mut versions, draft.now(), author, requested(&service));
        let revision = requested(&service).revision();
        let mut total: usize = versions.iter().map(|version| bytes(&version.spec)).sum();
        while versions.len() > KEPT || (versions.len() > 1 && total > KEPT_BYTES) {
            // Any number of restarts and scalings leaves the target of a rollback, and the version that `stack rollback`
            // compares with it.
            let is_earlier = |one: &Arc<ServiceVersion>| !one.is_unproven && one.spec.revision() < revision;
            let targets =
                [versions.iter().rposition(is_earlier), way_back::last_good(&versions, requested(&service))];
            let is_needed = versions.len() > 3 && targets.contains(&Some(0));
            let own = versions.iter().position(|one| one.spec.revision() == revision);
            let oldest = if is_needed { 1 + usize::from(own == Some(1)) } else { 0 };
            total -= bytes(&versions.remove(oldest).spec);
        }
        let last_deploy = service.last_deploy.max(revision);
        draft.put_service(Service { versions, last_deploy, ..Service::clone(&service) });
    }
}

/// Returns the spec of a version, with the scale that was set by hand and the secrets that were rotated since.
///
/// # Errors
/// Fails if the service has no such version.
pub(super) fn restored(view: &View, service: &Service, number: u64) -> Result<ServiceSpec, Denied> {
    let versions = list(view, service);
    let missing =
        || Denied::Precondition(format!("service {} has no version {number}", service.spec.annotations.name));
    let since = &versions[versions.iter().position(|one| one.number == number).ok_or_else(missing)?..];
    let mut spec = since[0].spec.clone();
    if !spec.mode.is_job()
        && spec.annotations.labels.get(REPLICAS_LABEL) == service.spec.annotations.labels.get(REPLICAS_LABEL)
    {
        spec.mode = service.spec.mode;
    }
    let (task, last) = (Arc::make_mut(&mut spec.task), since.iter().rfind(|one| !one.is_unproven));
    let secrets = last
        .iter()
        .flat_map(|last| &last.spec.task.container.data)
        .filter(|data| data.kind == DataKind::Secret);
    for new in secrets {
        // A version that a deploy has brought is undone with it.
        let first = since.windows(2).find(|pair| pair[1].spec.uses_data(&new.id));
        let is_rotated = first.is_some_and(|pair| pair[0].spec.revision() == pair[1].spec.revision());
        let own = task.container.data.iter_mut().filter(|own| own.kind == new.kind && own.name == new.name);
        own.filter(|own| is_rotated && !own.is_pinned).for_each(|own| own.id = new.id);
    }
    if *service.spec.task == (TaskSpec { force_update: service.spec.task.force_update, ..task.clone() })
        && !service.is_unproven()
    {
        spec.task = Arc::clone(&service.spec.task);
    }
    Ok(spec)
}

#[cfg(test)]
mod tests;
