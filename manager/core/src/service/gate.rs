//! Gate: names the releases of other services for which a release waits.
//!
//! Reads:   a service and those in its `depends_on`, before and after a transaction.
//! Writes:  the dependencies of the current and the next release, and the steps that the next one awaits.
//! Never:   reads tasks: `dependency.rs` knows whether a service is ready.
//! Start:   [`resolve`].

use swarm_types::service::gate::{Dependencies, Need};
use swarm_types::service::{Dependency, Service, ServiceSpec, UpdateState};
use swarm_types::time::Timestamp;

use super::dependency::need_of;
use crate::store::{Draft, View};

/// Returns the wait of a release for its dependencies as they are in the draft. `earlier`: that of an earlier attempt at it.
pub(super) fn resolve(
    draft: &Draft,
    service: &Service,
    spec: &ServiceSpec,
    earlier: Option<&Dependencies>,
) -> Option<Dependencies> {
    let need = |dependency: &Dependency| {
        let other = draft.service_by_name(&dependency.service)?;
        let current = &other.releases.current;
        let next = other.pending().filter(|next| next.is_open());
        let (id, deploy) = next.map_or((current.id, current.deploy), |next| (next.id, next.deploy));
        let is_joint = has_begun(draft, other) || was_in_deploy(service, spec, deploy);
        let first_joint = if is_joint { id } else { other.releases.unused_id() };
        let known = earlier.and_then(|earlier| need_of(earlier, spec, other));
        let brings =
            next.filter(|next| other.is_unreleased() || !next.spec.task.is_same_release(&other.spec.task));
        (!other.newest_spec().mode.is_stopped()).then(|| Need {
            service: other.id,
            release: brings.map_or(current.base, |next| next.id),
            first_joint: known.map_or(first_joint, |known| known.first_joint.min(first_joint)),
        })
    };
    let needs = Some(spec.depends_on.iter().filter_map(need).collect());
    (!spec.depends_on.is_empty()).then_some(Dependencies { since: draft.now(), needs })
}

/// True if the transaction has given the service another template, or requested one.
fn has_begun(draft: &Draft, service: &Service) -> bool {
    let newest = |service: &Service| (service.spec_version, service.pending().map(|next| next.id));
    draft.base().service(&service.id).is_none_or(|before| newest(before) != newest(service))
}

/// True if the deploy with this number had the template of `spec`. A rollback since does not part what it has brought.
fn was_in_deploy(service: &Service, spec: &ServiceSpec, deploy: u64) -> bool {
    let mut specs = service.versions.iter().map(|version| &version.spec);
    deploy != 0 && specs.any(|own| own.revision() == deploy && own.task.is_same_release(&spec.task))
}

/// Lets the current release wait for its dependencies as they are in the draft.
pub(crate) fn hold(draft: &Draft, service: &mut Service) {
    let earlier = service.releases.current.dependencies.as_ref();
    service.releases.current.dependencies = resolve(draft, service, &service.spec, earlier);
}

/// Resolves the gates of the newest release again, because a deploy has repeated it or has changed other services after it.
pub(crate) fn renew(draft: &Draft, service: &mut Service) {
    let Some(next) = service.pending().filter(|next| next.is_open()) else {
        if service.is_held() {
            hold(draft, service);
        }
        return;
    };
    let mut next = next.clone();
    next.dependencies = resolve(draft, service, &next.spec, next.dependencies.as_ref());
    next.awaits.retain(|step| {
        draft.service(&step.service).is_none_or(|other| other.pending().is_some_and(|it| step.is_of(it.id)))
    });
    service.releases.next = Some(Box::new(next));
}

/// Passes the wait of the current release on to a correction by hand, which was deployed with none of its dependencies.
pub(super) fn pass_on(view: &View, service: &mut Service) {
    let needs =
        service.releases.current.dependencies.iter_mut().flat_map(|one| one.needs.iter_mut().flatten());
    for need in needs {
        need.first_joint = view.service(&need.service).map_or_default(|other| other.releases.unused_id());
    }
}

/// Ends the wait of the current release. Tasks that failed while a dependency was down do not count against its update.
pub(super) fn open(service: &mut Service, now: Timestamp) {
    let is_updating = service.update_state() == Some(UpdateState::Updating);
    let current = &mut service.releases.current;
    current.dependencies = None;
    if let Some(update) = current.update.as_mut().filter(|_| is_updating) {
        update.started_at = now;
    }
}
