//! Versions: the last specs of a service, and whether they have worked.
//!
//! Reads:   a service, its tasks; secrets, configs and networks that a version names.
//! Writes:  nothing.
//! Never:   stores a version: `control/history.rs` does.
//! Start:   [`list`].

use crate::service::dependency;
use crate::store::{SlotKey, View};
use std::collections::BTreeSet;
use std::sync::Arc;
use swarm_types::service::phase::Proof;
use swarm_types::service::pre_deploy::RunState;
use swarm_types::service::status::Direction;
use swarm_types::service::version::{Author, ServiceVersion};
use swarm_types::service::{Mode, Service, ServiceSpec};
use swarm_types::task::TaskSpec;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

/// True if the template worked when the service last had it.
pub(crate) fn has_worked(service: &Service, template: &TaskSpec) -> bool {
    let is_stopped = |spec: &ServiceSpec| spec.mode == Mode::Replicated { replicas: 0 };
    let has_had =
        |one: &Arc<ServiceVersion>| one.spec.task.is_restarted_by(template) && !is_stopped(&one.spec);
    let Some(at) = service.versions.iter().rposition(has_had) else { return false };
    // The result of the last version is not stored yet: it may be pending, or have been rolled back.
    at + 1 < service.versions.len() && !service.versions[at].is_unproven
}

/// True if the current release has worked. Without its proof, a first one counts if it runs without a failure: there is nothing
/// else to return to.
pub(super) fn counts_as_good(view: &View, service: &Service) -> bool {
    let is_first = service.previous_spec().is_none_or(|previous| previous.task == service.spec.task);
    let has_task = |states: [TaskState; 2]| {
        view.tasks_of_service(&service.id).any(|task| {
            task.desired_state < TaskState::Remove
                && task.spec_version == service.spec_version
                && states.contains(&task.status.state)
        })
    };
    service.releases.current.proof == Proof::Worked
        || is_first
            && !service.is_paused()
            && has_task([TaskState::Running, TaskState::Complete])
            && !has_task([TaskState::Failed, TaskState::Rejected])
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
    let is_open = service.is_unproven() || service.is_held();
    let is_failed_first = service.releases.current.outcome.is_none()
        && !service.spec.mode.is_job()
        && !counts_as_good(view, service);
    let is_unproven = service.pending().is_some_and(|pending| pending.run.state != RunState::Cancelled)
        || (is_open || is_failed_first) && (was_tried || tasks().next().is_some())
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
    let pending = service.pending().filter(|pending| pending.run.state != RunState::Cancelled);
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
    if let Some(previous) = service.previous_spec().filter(|_| service.versions.is_empty()) {
        add(&mut versions, Timestamp::ZERO, &Author::default(), previous);
    }
    let at =
        match service.releases.current.update.as_ref().filter(|update| update.direction == Direction::Back) {
            Some(update) => update.started_at,
            None if versions.is_empty() && service.spec_version == 1 => service.meta.created_at,
            None => Timestamp::ZERO,
        };
    add(&mut versions, at, &Author::default(), requested(service));
    versions
}

/// Adds the next version, unless the last one has this spec.
pub(crate) fn add(
    versions: &mut Vec<Arc<ServiceVersion>>,
    at: Timestamp,
    author: &Author,
    spec: &ServiceSpec,
) {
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
