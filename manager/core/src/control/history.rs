//! History of a service: its last specs, with the authors of the changes.
//!
//! Reads:   services, their tasks, the levels of managers; secrets, configs and networks that a version names.
//! Writes:  Service.versions, Service.last_deploy; the author and the versions of a deploy.
//! Never:   changes a spec; gives a number to two versions of a service.
//! Start:   [`record`], [`list`].

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::data::DataKind;
use swarm_types::id::ServiceId;
use swarm_types::meta::REPLICAS_LABEL;
use swarm_types::service::pre_deploy::RunState;
use swarm_types::service::version::{Author, ServiceVersion};
use swarm_types::service::{Mode, Service, ServiceSpec, UpdateState, UpdateStatus};
use swarm_types::task::TaskSpec;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use super::Denied;
use crate::service::dependency;
use crate::store::{Change, Draft, SlotKey, View};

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
            // Any number of restarts and scalings leaves the two versions that `stack rollback` compares.
            let is_earlier = |one: &Arc<ServiceVersion>| !one.is_unproven && one.spec.revision() < revision;
            let is_needed = versions.len() > 3 && versions.iter().rposition(is_earlier) == Some(0);
            let own = versions.iter().position(|one| one.spec.revision() == revision);
            let oldest = if is_needed { 1 + usize::from(own == Some(1)) } else { 0 };
            total -= bytes(&versions.remove(oldest).spec);
        }
        let last_deploy = service.last_deploy.max(revision);
        draft.put_service(Service { versions, last_deploy, ..Service::clone(&service) });
    }
}

/// Returns the time of the first of the latest versions with such a template; that of the service if none is recorded.
pub(crate) fn first_at(service: &Service, is_it: impl Fn(&TaskSpec) -> bool) -> Timestamp {
    let versions = service.versions.iter().rev().skip_while(|one| !is_it(&one.spec.task));
    let times = versions.take_while(|one| is_it(&one.spec.task)).map(|one| one.at);
    times.filter(|at| !at.is_zero()).last().unwrap_or(service.meta.updated_at)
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
        && !service.is_unproven
    {
        spec.task = Arc::clone(&service.spec.task);
    }
    Ok(spec)
}

/// True if the template worked when the service last had it.
pub(crate) fn has_worked(service: &Service, template: &TaskSpec) -> bool {
    let is_stopped = |spec: &ServiceSpec| spec.mode == Mode::Replicated { replicas: 0 };
    let has_had =
        |one: &Arc<ServiceVersion>| one.spec.task.is_restarted_by(template) && !is_stopped(&one.spec);
    let Some(at) = service.versions.iter().rposition(has_had) else { return false };
    // The result of the last version is not stored yet: it may be pending, or have been rolled back.
    at + 1 < service.versions.len() && !service.versions[at].is_unproven
}

/// Returns the [`complete`] versions, with the result so far of those since the last command.
pub fn list(view: &View, service: &Service) -> Vec<Arc<ServiceVersion>> {
    let mut versions = complete(service);
    let tasks = || view.tasks_of_service(&service.id).filter(|task| task.desired_state < TaskState::Remove);
    let slots = |states: &[TaskState]| -> BTreeSet<SlotKey> {
        let own = tasks()
            .filter(|task| task.spec_version == service.spec_version && states.contains(&task.status.state));
        own.map(|task| SlotKey::of(task)).collect()
    };
    let is_failed_job = !slots(&[TaskState::Failed, TaskState::Rejected])
        .is_subset(&slots(&[TaskState::Complete]))
        && dependency::runs_once(view, service);
    // A release of a stopped service has not been tried, unless it was stopped because of it.
    let was_tried =
        versions.iter().rev().nth(1).is_some_and(|one| one.is_unproven && one.spec.task == service.spec.task);
    let is_unproven =
        service.pending.as_ref().is_some_and(|pending| pending.run.state != RunState::Cancelled)
            || (service.is_unproven || service.held_since().is_some())
                && (was_tried || tasks().next().is_some())
            || is_failed_job;
    let recorded = if service.versions.is_empty() { versions.len() } else { service.versions.len() };
    for version in &mut versions[recorded - 1..] {
        let is_withdrawn = service.is_rolled_back_automatically() && version.spec.task != service.spec.task;
        if version.is_unproven != (is_unproven || is_withdrawn) {
            Arc::make_mut(version).is_unproven = is_unproven || is_withdrawn;
        }
    }
    versions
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
pub(crate) fn complete(service: &Service) -> Vec<Arc<ServiceVersion>> {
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
    versions.push(Arc::new(ServiceVersion {
        number,
        at,
        author: author.clone(),
        spec: spec.clone(),
        is_unproven: false,
    }));
}

#[cfg(test)]
mod tests;
