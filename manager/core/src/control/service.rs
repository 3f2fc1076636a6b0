//! Services: creation, update, rollback, removal.
//!
//! Reads:   services.
//! Writes:  Service: creation, removal, `spec`, `spec_version`, `releases`;
//!          Network.released of the virtual addresses of a removed one, Network.leaving; domains of other services that
//!          depend on its labels.
//! Never:   creates or stops tasks: the leader's loops do.
//! Start:   [`create`].

use swarm_types::id::ServiceId;
use swarm_types::service::phase::Event;
use swarm_types::service::releases::{Release, ReleaseId, Standing};
use swarm_types::service::{Mode, Service, ServiceSpec, UpdateState};
use swarm_types::valid;

use super::{Denied, admission, history, in_sequence, stack_limit, user_namespace};
use crate::allocator::address::Releases;
use crate::allocator::endpoint;
use crate::context::Context;
use crate::domain::former;
use crate::service::change::{Rollback, Target};
use crate::service::consequence::with_consequences;
use crate::service::release::Awaits;
use crate::service::way_back::{self, WayBack};
use crate::service::{change, pre_deploy, release, versions};
use crate::store::{Draft, View};
use crate::volume;

/// Creates a service.
///
/// # Errors
/// Fails if the spec is invalid, the name is taken (ignoring case), a network does not exist, a port is in use by
/// another service, or there is no ingress network for published ports.
pub fn create(draft: &mut Draft, spec: ServiceSpec, ctx: &mut Context<'_>) -> Result<ServiceId, Denied> {
    create_with_prefix(draft, spec, ctx, "")
}

/// Does the same as [`create`], with an id that begins with `prefix`.
pub(super) fn create_with_prefix(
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
    with_consequences(draft, &[], |draft| {
        volume::control::choose_follow(None, &mut spec);
        admission::admit(draft, &id, &mut spec)?;
        user_namespace::choose(draft, None, &mut spec)?;
        let mut service = Service { id, spec, spec_version: 1, follows_changes: true, ..Service::default() };
        service.releases.current = Release::first(ReleaseId::NONE, 0);
        match service.spec.clone() {
            spec if spec.pre_deploy.is_some() => release::request(draft, &mut service, spec, Awaits::OwnStep),
            _ => release::begin_first(draft, &mut service),
        }
        draft.put_service(service);
        Ok(id)
    })
}

/// Replaces the spec of a service. `version` is the version of the service on which the spec is based.
///
/// Tasks are replaced only if the template ([`ServiceSpec::task`]) differs. An equal spec changes nothing, but resumes
/// a paused update (as in Docker). With a pre-deploy step, a spec with another template only becomes the pending release.
///
/// # Errors
/// Fails if there is no such service, it has changed since `version`, the spec is invalid or has another name or kind
/// of mode, or [`create`] would deny its networks or ports.
pub fn update(draft: &mut Draft, id: &ServiceId, version: u64, mut spec: ServiceSpec) -> Result<(), Denied> {
    let service = get(draft, id)?;
    in_sequence(service.meta.version, service.spec_at, version)?;
    valid::service(&spec)?;
    if spec.annotations.name != service.spec.annotations.name {
        return Err(Denied::Unsupported("renaming services is not supported"));
    }
    if !same_kind(service.spec.mode, spec.mode) {
        return Err(Denied::Unsupported("service mode change is not allowed"));
    }
    with_consequences(draft, &[*id], |draft| {
        volume::control::choose_follow(Some(&service.spec), &mut spec);
        admission::admit(draft, id, &mut spec)?;
        user_namespace::choose(draft, Some(&service.spec), &mut spec)?;
        replace(draft, service, spec)
    })
}

/// Gives the service an admitted spec, or makes that its pending release.
fn replace(draft: &mut Draft, mut service: Service, spec: ServiceSpec) -> Result<(), Denied> {
    service.follows_changes |= !service.spec.task.is_same_release(&spec.task);
    if pre_deploy::control::defer(draft, &mut service, &spec)? {
        draft.put_service(service);
        return Ok(());
    }
    if service.is_unreleased() {
        change::set_spec(&mut service, spec);
        if service.pending().is_none() {
            release::begin_first(draft, &mut service);
        }
        draft.put_service(service);
        return Ok(());
    }
    let has_completed = service.update_state() == Some(UpdateState::Completed);
    let is_outdated = is_paused_or_rolled_back(&service) || has_completed && spec != service.spec;
    let stays_paused = change::stays_paused(draft, &service, &spec, draft.now());
    change::replace_spec(draft, &mut service, spec, None);
    // As in Docker: scripts would take the old status for the result of this change.
    if is_outdated && !stays_paused {
        service.releases.current.set_status(None);
    }
    draft.put_service(service);
    Ok(())
}

/// Target of a user's rollback.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum To {
    /// The previous spec, as in Docker.
    Previous,
    /// The newest good release before the current one.
    LastGood,
    /// The [version](history::restored) with this number. A pending release is dropped.
    Version(u64),
}

/// Rolls a service back.
///
/// # Errors
/// Fails as [`rollback`] does, or if the service has no such target.
pub fn roll_back(draft: &mut Draft, id: &ServiceId, version: u64, to: To) -> Result<(), Denied> {
    let service = get(draft, id)?;
    in_sequence(service.meta.version, service.spec_at, version)?;
    let name = &service.spec.annotations.name;
    let target = match to {
        To::Previous => return rollback(draft, id, version),
        To::LastGood => match way_back::find(draft, &service) {
            WayBack::Previous => return rollback(draft, id, version),
            WayBack::Earlier(spec) => Target { spec: *spec, standing: Standing::Good },
            WayBack::Undone => return Ok(()),
            WayBack::Closed => {
                return Err(Denied::Precondition(format!(
                    "service {name} has no earlier release that is known to work: to deploy one anyway, find it with `swarmctl \
                     service history {name}`, and pass its version to `--to`"
                )));
            }
        },
        To::Version(number) => {
            let is_good =
                versions::list(draft, &service).iter().any(|one| one.number == number && !one.is_unproven);
            let standing = if is_good { Standing::Good } else { Standing::Unproven };
            Target { spec: history::restored(draft, &service, number)?, standing }
        }
    };
    match service.is_unreleased() {
        true => rollback(draft, id, version),
        false => return_to_earlier(draft, service, target),
    }
}

/// Returns the spec that [`roll_back`] would give a service, unless it changes nothing.
pub(super) fn spec_after_rollback(view: &View, service: &Service, to: To) -> Option<ServiceSpec> {
    match to {
        To::Previous => service.rollback_spec().cloned(),
        To::Version(number) => history::restored(view, service, number).ok(),
        To::LastGood => match way_back::find(view, service) {
            WayBack::Previous => service.rollback_spec().cloned(),
            WayBack::Earlier(spec) => Some(*spec),
            WayBack::Undone | WayBack::Closed => None,
        },
    }
}

/// Returns to the spec before the last change, or to the last one that worked; the replaced spec becomes the previous one.
///
/// # Errors
/// Fails if there is no such service, it has changed since `version`, it has no previous spec that worked, or a network
/// or port of that spec is not available any more.
pub fn rollback(draft: &mut Draft, id: &ServiceId, version: u64) -> Result<(), Denied> {
    let mut service = get(draft, id)?;
    in_sequence(service.meta.version, service.spec_at, version)?;
    if pre_deploy::control::defer_rollback(draft, &mut service) {
        return with_consequences(draft, &[*id], |draft| {
            draft.put_service(service);
            Ok(())
        });
    }
    let name = &service.spec.annotations.name;
    let target = match service.releases.previous.as_deref() {
        None => return Err(Denied::Precondition(format!("service {name} does not have a previous spec"))),
        Some(previous) if previous.standing == Standing::TakenBack => {
            return Err(Denied::Precondition(format!(
                "service {name} already has the last spec that worked: to deploy another one, find it with `swarmctl service \
                 history {name}`, and pass its version to `--to`"
            )));
        }
        Some(previous) => Target { spec: previous.spec.clone(), standing: previous.standing },
    };
    begin_rollback(draft, service, target, Rollback::Requested)
}

/// Does the same as [`rollback`] with a spec from the history, and drops a pending release.
fn return_to_earlier(draft: &mut Draft, mut service: Service, target: Target) -> Result<(), Denied> {
    pre_deploy::control::undo_step(&mut service, draft.now());
    service.releases.drop_next(Event::RolledBack);
    // `on_rollback` is due if the release is undone, whichever restarts and rotations have followed it.
    if let Some(migration) = service.releases.migration.as_deref_mut().filter(|one| !one.is_rolled_back) {
        let is_of = |spec: &ServiceSpec| migration.spec.task.is_same_release(&spec.task);
        migration.spec_version =
            if is_of(&service.spec) && !is_of(&target.spec) { service.spec_version } else { 0 };
    }
    begin_rollback(draft, service, target, Rollback::Requested)
}

/// Gives a service an earlier spec.
///
/// # Errors
/// Fails if that spec cannot be admitted any more.
pub(crate) fn begin_rollback(
    draft: &mut Draft,
    service: Service,
    mut target: Target,
    rollback: Rollback<'_>,
) -> Result<(), Denied> {
    let is_automatic = rollback != Rollback::Requested;
    with_consequences(draft, &[service.id], |draft| {
        admission::admit(draft, &service.id, &mut target.spec)?;
        if is_automatic {
            stack_limit::check_rollback(draft, &service, &target.spec)?;
        }
        let mut rolled = service.clone();
        change::roll_back(draft, &mut rolled, target, rollback);
        draft.put_service(rolled);
        // A user's rollback of a stack has a command for the service that gave the domain.
        if is_automatic {
            former::give_back(draft, &service);
        }
        Ok(())
    })
}

/// Removes a service. Its tasks are stopped, and deleted once they have ended.
///
/// # Errors
/// Fails if there is no such service.
pub fn remove(draft: &mut Draft, id: &ServiceId) -> Result<(), Denied> {
    let service = get(draft, id)?;
    with_consequences(draft, &[], |draft| {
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
    })
}

/// Returns a spec without the values that have no effect.
pub(crate) fn without_sent(spec: &ServiceSpec) -> ServiceSpec {
    ServiceSpec { sent: String::new(), ..spec.clone() }
}

pub(crate) fn get(draft: &Draft, id: &ServiceId) -> Result<Service, Denied> {
    draft.service(id).map(|service| Service::clone(service)).ok_or_else(|| Denied::not_found("service", id))
}

fn same_kind(a: Mode, b: Mode) -> bool {
    a.as_str() == b.as_str()
}

pub(crate) fn is_paused_or_rolled_back(service: &Service) -> bool {
    service.is_paused() || service.update_state() == Some(UpdateState::RollbackCompleted)
}

#[cfg(test)]
mod tests;
