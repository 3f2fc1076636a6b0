//! Pre-deploy: keeps a change of a service pending until the step before its release has succeeded.
//!
//! Reads:   services; secrets and configs.
//! Writes:  the next release and the migration of a service; the spec, when a pending release takes effect.
//! Never:   creates or stops the task of a step: the loop in `crate::service::pre_deploy` does.
//! Start:   [`defer`], [`release()`], [`join_deploy`].

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::id::ServiceId;
use swarm_types::service::gate::AwaitedStep;
use swarm_types::service::phase::Event;
use swarm_types::service::pre_deploy::{Migration, PendingRelease, Run, RunState};
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::task::TaskSpec;
use swarm_types::time::Timestamp;

use crate::control::service::{is_paused_or_rolled_back, without_sent};
use crate::control::{Denied, admission};
use crate::service::change::{self, Effect, Kind, Phase, effect, replace_spec};
use crate::service::consequence::with_consequences;
use crate::service::gate;
use crate::service::release::{self, Awaits};
use crate::store::{Draft, View};

/// Handles an update with an admitted spec. Returns true if that is all, false if the service is to get the spec now.
///
/// # Errors
/// Fails if another release is pending, and the update cannot repeat, scale or replace it.
pub(crate) fn defer(draft: &Draft, service: &mut Service, spec: &ServiceSpec) -> Result<bool, Denied> {
    if service.has_open_release() && amend(draft, service, spec)? {
        return Ok(true);
    }
    let is_first = service.is_unreleased();
    let is_release = is_first || spec.task != service.spec.task;
    let is_changed = without_sent(spec) != without_sent(&service.spec);
    // After a rollback: a newer release takes the data as it is, and any change ends the report about `on_rollback`.
    let is_obsolete = match service.undo_run().map(|run| run.state) {
        Some(RunState::Running) => false,
        Some(RunState::Waiting) => is_release,
        Some(RunState::Succeeded | RunState::Failed | RunState::Cancelled) | None => is_release || is_changed,
    };
    service.releases.migration.take_if(|migration| migration.is_rolled_back && is_obsolete);
    let has_step = is_release && spec.pre_deploy.is_some();
    match has_step {
        true => release::request(draft, service, spec.clone(), Awaits::OwnStep),
        false => release::drop_next(service, spec),
    }
    Ok(has_step && !is_first)
}

/// Handles an update while a release is pending. Returns false if the update replaces that release.
fn amend(draft: &Draft, service: &mut Service, spec: &ServiceSpec) -> Result<bool, Denied> {
    let (is_first, now) = (service.is_unreleased(), draft.now());
    let Some(pending) = &mut service.releases.next else { return Ok(false) };
    let kind = match Kind::of(&service.spec, spec) {
        Kind::Scale => Kind::Scale,
        _ if repeats(pending, spec, is_first) => Kind::Repeat,
        _ if spec.revision() != service.spec.revision() => Kind::Release,
        // Such a command, a restart included, is based on the present spec, and does not mean to drop the release.
        _ if spec.task.is_same_release(&service.spec.task) => Kind::Settings,
        kind @ (Kind::Repeat | Kind::Settings | Kind::Release) => kind,
    };
    let awaited = pending.awaits.iter().filter_map(|step| draft.service(&step.service)?.pending());
    let is_migrating = awaited.chain([&**pending]).any(|one| one.run.state == RunState::Running);
    match effect(if is_migrating { Phase::Migrating } else { Phase::Pending }, kind) {
        Effect::Supersede => {
            undo_step(service, now);
            return Ok(false);
        }
        Effect::Amend => (pending.spec.mode, service.spec.mode) = (spec.mode, spec.mode),
        Effect::Keep => {
            pending.spec = spec.clone();
            pending.awaited_failure.clear();
            if pending.run.state == RunState::Waiting {
                pending.run.since = now;
            }
            if is_first {
                service.spec = spec.clone();
            }
            gate::renew(draft, service);
        }
        Effect::Reject | Effect::Replace => {
            let name = &service.spec.annotations.name;
            return Err(Denied::Precondition(format!(
                "service {name} has a pending release ({}): wait for it, or cancel it with `swarmctl service rollback {name}`",
                pending.run.message
            )));
        }
    }
    Ok(true)
}

/// True if the spec requests the pending release again. Each deploy of a stack has another number in its labels. Other labels
/// may restrict a port, and would be lost if the release failed, unless the service has never run.
fn repeats(pending: &PendingRelease, spec: &ServiceSpec, is_first: bool) -> bool {
    let rest = |of: &ServiceSpec| {
        let mut rest = ServiceSpec { mode: spec.mode, ..without_sent(of) };
        rest.annotations.labels.retain(|name, _| !is_first && !name.starts_with("swarmd.stack."));
        rest
    };
    rest(spec) == rest(&pending.spec)
}

/// Handles a user's rollback. Returns true if that is all: it has cancelled a pending release, or returns to a release
/// whose step was undone and must run again.
pub(crate) fn defer_rollback(draft: &Draft, service: &mut Service) -> bool {
    let is_cancelled = |pending: &PendingRelease| pending.run.state == RunState::Cancelled;
    if service.is_unreleased() || service.pending().is_some_and(|pending| !is_cancelled(pending)) {
        abandon(service, RunState::Cancelled, "the release was cancelled by a rollback".into(), draft.now());
        return true;
    }
    service.releases.drop_next(Event::RolledBack);
    let (Some(previous), Some(migration)) = (service.rollback_spec(), &service.releases.migration) else {
        return false;
    };
    let is_undone = migration.undo.as_ref().is_some_and(|run| run.state != RunState::Waiting);
    if !is_undone || migration.spec.task != previous.task || previous.task == service.spec.task {
        return false;
    }
    let spec = ServiceSpec { pre_deploy: migration.spec.pre_deploy.clone(), ..ServiceSpec::clone(previous) };
    release::request(draft, service, spec, Awaits::OwnStep);
    true
}

/// Records a rollback from the template with the number `from`; `service` has its new spec and status already.
pub(crate) fn note_rollback(service: &mut Service, from: u64, now: Timestamp) {
    let is_same_template = service.spec_version == from;
    let Some(migration) = service.releases.migration.as_deref_mut().filter(|_| !is_same_template) else {
        return;
    };
    if migration.is_rolled_back && migration.spec.task == service.spec.task {
        // The release is back before its step was undone.
        (migration.is_rolled_back, migration.undo) = (false, None);
        migration.spec_version = service.spec_version;
    } else if !migration.is_rolled_back && migration.spec_version == from {
        request_undo(migration, now);
        if let (Some(note), Some(update)) = (service.migration_note(), &mut service.releases.current.update) {
            update.message = format!("{}; {note}", update.message);
        }
    }
}

fn request_undo(migration: &mut Migration, now: Timestamp) {
    let has_undo = migration.spec.pre_deploy.as_ref().is_some_and(|step| !step.on_rollback.is_empty());
    migration.is_rolled_back = true;
    migration.undo =
        has_undo.then(|| Run { since: now, message: "on_rollback runs next".into(), ..Run::default() });
}

/// Returns the migration of a pending release whose step has succeeded.
fn migration_of(pending: &PendingRelease, spec_version: u64) -> Option<Box<Migration>> {
    (pending.run.state == RunState::Succeeded).then(|| {
        let (spec, at) = (pending.spec.clone(), pending.run.since);
        Box::new(Migration { spec, spec_version, at, is_rolled_back: false, undo: None })
    })
}

/// Makes `on_rollback` due if the step of the pending release has succeeded. Returns the end of that step.
pub(crate) fn undo_step(service: &mut Service, now: Timestamp) -> Option<Timestamp> {
    let mut migration = migration_of(service.pending()?, 0)?;
    request_undo(&mut migration, now);
    Some(service.releases.migration.insert(migration).at)
}

/// Ends a pending release without effect.
pub(crate) fn abandon(service: &mut Service, state: RunState, mut message: String, now: Timestamp) {
    if let Some(at) = undo_step(service, now) {
        message = format!("{message}; the pre-deploy step has migrated the data at {at}");
    }
    if let Some(pending) = &mut service.releases.next {
        pending.run = Run { state, task: pending.run.task, since: now, message };
    }
}

/// Lets a template of the service refer to the versions of its secrets and configs that were created since its admission.
/// An older version that the user has chosen, as by `rollback --to`, stays otherwise.
///
/// # Errors
/// Fails if one of them was removed.
pub(crate) fn refresh_data(view: &View, service: &Service, task: &mut TaskSpec) -> Result<(), Denied> {
    // A change of scale adds a version with the same template.
    let same = service.versions.iter().rev().take_while(|version| *version.spec.task == *task);
    let admitted_at = same.last().map_or(Timestamp::ZERO, |version| version.at);
    for reference in &mut task.container.data {
        let chosen = view.data_object(&reference.id);
        let newest = view.data_by_name(reference.kind, &reference.name);
        let is_unchanged = newest.is_some_and(|newest| newest.meta.created_at < admitted_at);
        let found = match reference.is_pinned {
            true => chosen,
            false => chosen.filter(|_| is_unchanged).or(newest),
        };
        let missing = || Denied::not_found(reference.kind.as_str(), &reference.name);
        reference.id = found.ok_or_else(missing)?.id;
    }
    Ok(())
}

/// Gives the service the spec of its pending release.
///
/// # Errors
/// Fails if a network, a secret or a port of that spec is not available any more.
pub(crate) fn release(draft: &mut Draft, service: &Service) -> Result<(), Denied> {
    with_consequences(draft, &[service.id], |draft| {
        let service = released(draft, service)?;
        draft.put_service(service);
        Ok(())
    })
}

fn released(draft: &mut Draft, service: &Service) -> Result<Service, Denied> {
    let mut service = service.clone();
    let Some(mut pending) = service.releases.next.take() else { return Ok(service) };
    crate::stack::removal::make_way(draft, &pending.spec)?;
    if service.is_unreleased() {
        // It has its spec already, except for ports and domains that another service had.
        let lacks_domain =
            pending.spec.domains.iter().any(|one| !one.is_from_label && !service.spec.domains.contains(one));
        if lacks_domain || pending.spec.endpoint != service.spec.endpoint {
            admission::admit(draft, &service.id, &mut pending.spec)?;
            service.spec = pending.spec;
        }
        release::put_first(&mut service, pending.id, pending.deploy);
        return Ok(service);
    }
    refresh_data(draft, &service, Arc::make_mut(&mut pending.spec.task))?;
    admission::admit(draft, &service.id, &mut pending.spec)?;
    let had_failed = is_paused_or_rolled_back(&service);
    let version = service.spec_version;
    replace_spec(draft, &mut service, pending.spec.clone(), Some(&pending));
    if change::is_deployed(&service, version) {
        // A step has waited for the dependencies already.
        service.releases.current.dependencies = pending.dependencies.take().filter(|_| !pending.has_step);
    }
    if had_failed {
        service.releases.current.set_status(None);
    }
    if let Some(migration) = migration_of(&pending, service.spec_version) {
        service.releases.migration = Some(migration);
    }
    Ok(service)
}

/// Lets the services that one transaction has created or updated wait for all steps among them, so that a failure leaves
/// them all as they are. Services that a step depends on wait only for the steps of their own dependencies.
///
/// # Errors
/// Fails if the transaction has taken something from a service that it needs until then.
pub(crate) fn join_deploy(draft: &mut Draft, changed: &[ServiceId]) -> Result<(), Denied> {
    let has_step = |id: &ServiceId| {
        let pending = draft.service(id).and_then(|service| service.pending());
        pending.is_some_and(|pending| pending.has_step && pending.is_open())
    };
    let steps: Vec<ServiceId> = changed.iter().copied().filter(has_step).collect();
    if steps.is_empty() {
        return Ok(());
    }
    let needed: BTreeSet<ServiceId> = steps.iter().flat_map(|id| dependencies(draft, id)).collect();
    let mut deferred = Vec::new();
    for id in changed {
        let own = needed.contains(id).then(|| dependencies(draft, id));
        let is_awaited =
            |other: &ServiceId| other != id && own.as_ref().is_none_or(|own| own.contains(other));
        let awaits = steps_of(draft, steps.iter().copied().filter(is_awaited));
        if !awaits.is_empty() {
            deferred.extend(awaiting(draft, id, awaits)?);
        }
    }
    for service in deferred {
        draft.put_service(service);
    }
    Ok(())
}

/// Returns the steps of the pending releases of these services.
pub(crate) fn steps_of(view: &View, services: impl Iterator<Item = ServiceId>) -> Vec<AwaitedStep> {
    let release = |id: &ServiceId| Some(view.service(id)?.pending()?.id);
    services.map(|service| AwaitedStep { service, release: release(&service) }).collect()
}

/// Returns the service with its change of this transaction as a release that awaits other steps; none if it is new and
/// has no step, or has not changed.
fn awaiting(draft: &mut Draft, id: &ServiceId, awaits: Vec<AwaitedStep>) -> Result<Option<Service>, Denied> {
    let Some(mut service) = draft.service(id).map(|service| Service::clone(service)) else { return Ok(None) };
    if !service.has_open_release() {
        let before = draft.base().service(id).map(|before| Service::clone(before));
        let is_deferred = |before: &Service| before.spec != service.spec && !before.is_unreleased();
        let Some(before) = before.filter(is_deferred) else { return Ok(None) };
        admission::admit(draft, id, &mut before.spec.clone()).map_err(|denied| {
            Denied::Precondition(format!(
                "service {} must stay unchanged until the pre-deploy steps have succeeded, which conflicts \
                 with another change ({denied}): make that change in a later deploy",
                before.spec.annotations.name
            ))
        })?;
        let changed = std::mem::replace(&mut service, before);
        service.releases.migration = changed.releases.migration;
        release::request(draft, &mut service, changed.spec, Awaits::OtherSteps);
    }
    if let Some(pending) = &mut service.releases.next {
        pending.awaits = awaits;
    }
    Ok(Some(service))
}

/// Returns the services that the newest spec of a service depends on, directly or by others.
pub(crate) fn dependencies(view: &View, id: &ServiceId) -> BTreeSet<ServiceId> {
    let (mut found, mut next) = (BTreeSet::new(), vec![*id]);
    while let Some(id) = next.pop() {
        let Some(service) = view.service(&id) else { continue };
        for dependency in &service.newest_spec().depends_on {
            let other = view.service_by_name(&dependency.service).map(|other| other.id);
            next.extend(other.filter(|other| found.insert(*other)));
        }
    }
    found
}
