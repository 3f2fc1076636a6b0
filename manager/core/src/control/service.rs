//! Services: creation, update, rollback, removal.
//!
//! Reads:   services.
//! Writes:  Service: creation, removal, `spec`, `previous_spec`, `spec_version`; resets `update_status`;
//!          Network.released of the virtual addresses of a removed one, Network.leaving; domains of other services that
//!          depend on its labels.
//! Never:   creates or stops tasks: the leader's loops do.
//! Start:   [`create`].

use swarm_types::id::ServiceId;
use swarm_types::service::{Mode, Service, ServiceSpec, UpdateState, UpdateStatus};
use swarm_types::task::TaskSpec;
use swarm_types::valid;

use super::{Denied, admission, in_sequence, user_namespace};
use crate::allocator::address::Releases;
use crate::allocator::endpoint;
use crate::context::Context;
use crate::domain::label_domain;
use crate::service::pre_deploy;
use crate::store::Draft;
use crate::volume;

/// Creates a service.
///
/// # Errors
/// Fails if the spec is invalid, the name is taken (ignoring case), a network does not exist, a port is in use by
/// another service, or there is no ingress network for published ports.
pub fn create(draft: &mut Draft, spec: ServiceSpec, ctx: &mut Context<'_>) -> Result<ServiceId, Denied> {
    let id = create_alone(draft, spec, ctx, "")?;
    label_domain::follow(draft);
    crate::job::cronjob::follow(draft);
    Ok(id)
}

/// Does the same as [`create`], without the domains of other services. The id begins with `prefix`.
pub(super) fn create_alone(
    draft: &mut Draft,
    mut spec: ServiceSpec,
    ctx: &mut Context<'_>,
    prefix: &str,
) -> Result<ServiceId, Denied> {
    valid::service(&spec)?;
    if let Some(other) = draft.service_by_name(&spec.annotations.name) {
        let name = other.spec.annotations.name.clone();
        return Err(Denied::AlreadyExists { kind: "service", name });
    }
    let id = ServiceId::new(format!("{prefix}{}", &ctx.ids.next_id()[prefix.len()..]));
    volume::control::choose_follow(None, &mut spec);
    admission::admit(draft, &id, &mut spec)?;
    user_namespace::choose(draft, None, &mut spec)?;
    let pending = pre_deploy::control::first(&spec, draft.now());
    draft.put_service(Service { id, spec, spec_version: 1, pending, ..Service::default() });
    Ok(id)
}

/// Replaces the spec of a service. `version` is the version of the service on which the spec is based.
///
/// Tasks are replaced only if the template ([`ServiceSpec::task`]) differs. An equal spec changes nothing, but resumes
/// a paused update (as in Docker). With a pre-deploy step, a spec with another template only becomes the pending release.
///
/// # Errors
/// Fails if there is no such service, it has changed since `version`, the spec is invalid or has another name or kind
/// of mode, or [`create`] would deny its networks or ports.
pub fn update(draft: &mut Draft, id: &ServiceId, version: u64, spec: ServiceSpec) -> Result<(), Denied> {
    update_alone(draft, id, version, spec)?;
    label_domain::follow(draft);
    crate::job::cronjob::follow(draft);
    Ok(())
}

/// Does the same as [`update`], without the domains of other services.
pub(super) fn update_alone(
    draft: &mut Draft,
    id: &ServiceId,
    version: u64,
    mut spec: ServiceSpec,
) -> Result<(), Denied> {
    let mut service = get(draft, id)?;
    in_sequence(service.meta.version, service.spec_at, version)?;
    valid::service(&spec)?;
    if spec.annotations.name != service.spec.annotations.name {
        return Err(Denied::Unsupported("renaming services is not supported"));
    }
    if !same_kind(service.spec.mode, spec.mode) {
        return Err(Denied::Unsupported("service mode change is not allowed"));
    }
    volume::control::choose_follow(Some(&service.spec), &mut spec);
    admission::admit(draft, id, &mut spec)?;
    user_namespace::choose(draft, Some(&service.spec), &mut spec)?;
    let is_first = service.is_unreleased();
    if pre_deploy::control::defer(&mut service, &spec, draft.now())? {
        draft.put_service(service);
        return Ok(());
    }
    let had_failed = is_paused_or_rolled_back(service.update_status.as_ref());
    if without_sent(&spec) == without_sent(&service.spec) {
        // Not worth a place as the previous spec.
        service.spec.sent = spec.sent;
    } else {
        replace_spec(&mut service, spec);
    }
    // A rollback would start the spec whose step has failed.
    if is_first {
        service.previous_spec = None;
    }
    // As in Docker: scripts would take the old status for the result of this change.
    if had_failed {
        service.update_status = None;
    }
    draft.put_service(service);
    Ok(())
}

/// Returns to the spec before the last update; the replaced spec becomes the previous one.
///
/// # Errors
/// Fails if there is no such service, it has changed since `version`, it was never updated, or a network or port of the
/// previous spec is not available any more.
pub fn rollback(draft: &mut Draft, id: &ServiceId, version: u64) -> Result<(), Denied> {
    rollback_alone(draft, id, version)?;
    label_domain::follow(draft);
    crate::job::cronjob::follow(draft);
    Ok(())
}

/// Does the same as [`rollback`], without the domains of other services.
pub(super) fn rollback_alone(draft: &mut Draft, id: &ServiceId, version: u64) -> Result<(), Denied> {
    let mut service = get(draft, id)?;
    in_sequence(service.meta.version, service.spec_at, version)?;
    if pre_deploy::control::defer_rollback(&mut service, draft.now()) {
        draft.put_service(service);
        return Ok(());
    }
    let from = service.spec_version;
    let Some(previous) = service.previous_spec.take() else {
        let name = &service.spec.annotations.name;
        return Err(Denied::Precondition(format!("service {name} does not have a previous spec")));
    };
    let mut previous = *previous;
    admission::admit(draft, id, &mut previous)?;
    replace_spec(&mut service, previous);
    service.update_status = Some(UpdateStatus {
        state: UpdateState::RollbackStarted,
        started_at: draft.now(),
        message: "manually requested rollback".into(),
        ..UpdateStatus::default()
    });
    pre_deploy::control::note_rollback(&mut service, from, draft.now());
    draft.put_service(service);
    Ok(())
}

/// Removes a service. Its tasks are stopped, and deleted once they have ended.
///
/// # Errors
/// Fails if there is no such service.
pub fn remove(draft: &mut Draft, id: &ServiceId) -> Result<(), Denied> {
    remove_alone(draft, id)?;
    label_domain::follow(draft);
    crate::job::cronjob::follow(draft);
    Ok(())
}

/// Does the same as [`remove`], without the domains of other services.
pub(super) fn remove_alone(draft: &mut Draft, id: &ServiceId) -> Result<(), Denied> {
    let service = get(draft, id)?;
    let (mut releases, now) = (Releases::default(), draft.now());
    for (network, addrs) in &service.endpoint.vips {
        releases.add_vips(&service, *network, addrs, now);
    }
    for network in releases.networks(draft, now) {
        draft.put_network(network);
    }
    if let Some(ingress) = endpoint::remember(draft, &service) {
        draft.put_network(ingress);
    }
    draft.delete_service(id);
    Ok(())
}

/// Replaces the spec and keeps the one before. A change of the template increments its version, which begins another
/// update.
///
/// During an update, and after one has paused, the spec before that update stays the previous one: otherwise, a service
/// that is scaled in the meantime would be rolled back to the spec that has just failed. It gets the scale and the
/// restrictions of the new one. That includes changes of ports and domains that replace the tasks, as those in host mode do.
pub fn replace_spec(service: &mut Service, mut spec: ServiceSpec) {
    let state = service.update_status.as_ref().map(|status| status.state);
    let amends_update = matches!(state, Some(UpdateState::Updating | UpdateState::Paused))
        && differs_only_in_exposure(&service.spec.task, &spec.task);
    if spec.task == service.spec.task {
        spec.task = service.spec.task.clone();
    } else {
        service.spec_version += 1;
        service.update_status = None;
    }
    if let Some(previous) = &mut service.previous_spec
        && amends_update
        && previous.task != spec.task
    {
        previous.mode = spec.mode;
        crate::domain::access::keep_restrictions(previous, &service.spec, &spec);
        service.spec = spec;
        return;
    }
    let before = std::mem::replace(&mut service.spec, spec);
    service.previous_spec = Some(Box::new(before));
}

/// True if two templates differ at most in what managers derive from ports and domains.
fn differs_only_in_exposure(old: &TaskSpec, new: &TaskSpec) -> bool {
    *old == TaskSpec { host_ports: old.host_ports.clone(), gateway: old.gateway, ..new.clone() }
}

/// Returns a spec without the values that have no effect.
pub(crate) fn without_sent(spec: &ServiceSpec) -> ServiceSpec {
    ServiceSpec { sent: String::new(), ..spec.clone() }
}

fn get(draft: &Draft, id: &ServiceId) -> Result<Service, Denied> {
    draft.service(id).map(|service| Service::clone(service)).ok_or_else(|| Denied::not_found("service", id))
}

fn same_kind(a: Mode, b: Mode) -> bool {
    a.as_str() == b.as_str()
}

pub(crate) fn is_paused_or_rolled_back(status: Option<&UpdateStatus>) -> bool {
    let state = status.map(|status| status.state);
    matches!(state, Some(UpdateState::Paused | UpdateState::RollbackPaused | UpdateState::RollbackCompleted))
}

#[cfg(test)]
mod tests;
