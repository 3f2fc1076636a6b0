//! Release: begins the releases of a service, and records that they may start and have worked.
//!
//! Reads:   a service, its tasks, the services that it depends on.
//! Writes:  Service.releases.
//! Never:   changes the result of a release that another one has followed; takes a proof back because tasks were scaled away.
//! Start:   [`begin`], [`request`], [`settle`].
//!
//! Commands begin releases, and the update loop ends their waits and records their proofs.

use std::sync::Arc;

use swarm_types::id::ServiceId;
use swarm_types::service::phase::{Event, Outcome, Proof, Successor};
use swarm_types::service::pre_deploy::{PendingRelease, Run, RunState};
use swarm_types::service::releases::{Previous, Release, ReleaseId, Standing};
use swarm_types::service::version::Author;
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::task::Task;
use swarm_types::time::Timestamp;

use super::change::differs_only_in_exposure;
use super::rotation::{Trigger, is_rotation};
use super::template::has_started;
use super::{dependency, gate, versions};
use crate::control_loop::Wake;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::slot::proof::{self, Monitor};
use crate::slot::state::{self as slot, Slot};
use crate::store::{Draft, View};
use crate::task::dirty::is_dirty;

/// True if the second spec runs the same as the first, except for restarts, rotations, ports and domains.
pub(super) fn continues(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    // A config that a deploy brings is part of its release.
    let is_rotated = old.revision() == new.revision() && is_rotation(&old.task, &new.task, Trigger::Data);
    is_rotated || old.task.is_same_release(&new.task) || differs_only_in_exposure(&old.task, &new.task)
}

/// Returns the number of the deploy that brings a spec in place of another; 0 if another command does.
pub(super) fn deploy_of(spec: &ServiceSpec, before: &ServiceSpec) -> u64 {
    if spec.revision() > before.revision() { spec.revision() } else { 0 }
}

/// Returns the event for a release with the spec `old` if a command requests `new` instead.
pub(super) fn replacement(service: &Service, old: &ServiceSpec, new: &ServiceSpec) -> Event {
    // The history gets its version after the command.
    let mut history = versions::complete(service);
    versions::add(&mut history, Timestamp::ZERO, &Author::default(), new);
    let version = history.last().map_or(0, |version| version.number);
    Event::Replaced(Successor { version, deploy: deploy_of(new, old) })
}

/// Makes the release with this id current. The present one ends with `ending`, and leaves it its state.
pub(super) fn begin(service: &mut Service, id: ReleaseId, deploy: u64, ending: Event) {
    let releases = &mut service.releases;
    let replaced = releases.current.clone();
    (releases.current.id, releases.current.deploy) = (id, deploy);
    if replaced.id != id {
        releases.end(replaced, ending);
    }
}

/// Gives an unreleased service its first release, which has no step.
pub(crate) fn begin_first(draft: &Draft, service: &mut Service) {
    put_first(service, service.releases.unused_id(), service.spec.revision());
    gate::hold(draft, service);
}

/// Makes the first release of an unreleased service current.
pub(super) fn put_first(service: &mut Service, id: ReleaseId, deploy: u64) {
    let current = &mut service.releases.current;
    let writers = std::mem::take(&mut current.writers);
    *current = Release { writers, number: current.number, ..Release::first(id, deploy) };
    // A rollback would start a spec whose step has not succeeded.
    service.releases.previous = None;
}

/// What the next release waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Awaits {
    /// Its step, and perhaps those of other services.
    OwnStep,
    /// Only the steps of other services.
    OtherSteps,
}

/// Makes a spec the next release. A second attempt at the last one keeps its id.
pub(crate) fn request(draft: &Draft, service: &mut Service, spec: ServiceSpec, awaits: Awaits) {
    let is_repeated = |next: &&PendingRelease| {
        next.run.state != RunState::Cancelled
            && continues(&next.spec, &spec)
            && next.spec.pre_deploy == spec.pre_deploy
    };
    let repeated = service.pending().filter(is_repeated).map(|next| (next.id, next.deploy));
    if repeated.is_none() {
        drop_next(service, &spec);
    }
    let current = &service.releases.current;
    let (id, deploy) = repeated.unwrap_or_else(|| match current.outcome {
        _ if service.is_unreleased() => (service.releases.unused_id(), spec.revision()),
        None if continues(&service.spec, &spec) => (current.id, current.deploy),
        None | Some(_) => (service.releases.unused_id(), deploy_of(&spec, &service.spec)),
    });
    service.releases.next = Some(Box::new(PendingRelease {
        id,
        deploy,
        dependencies: gate::resolve(draft, service, &spec, None),
        spec,
        has_step: awaits == Awaits::OwnStep,
        run: Run { since: draft.now(), message: "waiting for the pre-deploy step".into(), ..Run::default() },
        ..PendingRelease::default()
    }));
}

/// Ends the next release, because a command has requested this spec.
pub(super) fn drop_next(service: &mut Service, spec: &ServiceSpec) {
    if let Some(event) = service.pending().map(|next| replacement(service, &next.spec, spec)) {
        service.releases.drop_next(event);
    }
}

/// Returns the current release as the previous one of a change.
pub(super) fn as_previous(view: &View, service: &Service) -> Previous {
    let current = &service.releases.current;
    let is_good = current.outcome == Some(Outcome::Untried) || versions::counts_as_good(view, service);
    Previous {
        spec: service.spec.clone(),
        base: current.base,
        number: current.number,
        version: service.spec_version,
        standing: if is_good { Standing::Good } else { Standing::Unproven },
    }
}

/// Numbers the template of a changed service.
///
/// A template that the service or one of its tasks has had keeps its number, so that a return to it replaces no task that still
/// has it.
pub(crate) fn number(draft: &mut Draft, id: &ServiceId) {
    let Some(new) = draft.service(id) else { return };
    let known = draft.base().service(id).and_then(|old| {
        let previous = old.releases.previous.as_deref();
        let numbers = [0, old.releases.current.number, previous.map_or(0, |previous| previous.number)];
        let has_it =
            |task: &&Arc<Task>| !numbers.contains(&task.release_number) && task.spec == new.spec.task;
        (old.spec.task == new.spec.task)
            .then_some(old.releases.current.number)
            .or_else(|| Some(previous.filter(|previous| previous.spec.task == new.spec.task)?.number))
            .or_else(|| Some(draft.tasks_of_service(id).find(has_it)?.release_number))
    });
    let mut service = Service::clone(new);
    service.releases.current.number = known.unwrap_or(new.spec_version);
    draft.put_service(service);
}

/// Ends the current release if its service wants no task, and continues it otherwise.
pub(crate) fn note_scale(draft: &mut Draft, id: &ServiceId) {
    let Some(mut service) = draft.service(id).map(|service| Service::clone(service)) else { return };
    let is_stopped = service.spec.mode.is_stopped() || service.is_scheduled();
    service.releases.current.note(if is_stopped { Event::Stopped } else { Event::Started });
    draft.put_service(service);
}

/// Records the proof of the current release if its tasks have given it.
pub(super) fn note_proof(view: &View, service: &mut Service, now: Timestamp) {
    let has_worked = || match service.spec.mode.is_job() {
        true => dependency::has_completed(view, service),
        false => proof::works(view, service, now),
    };
    if awaits_proof(service) && has_worked() {
        service.releases.current.note(Event::Proven);
    }
}

fn awaits_proof(service: &Service) -> bool {
    let current = &service.releases.current;
    !service.is_unreleased()
        && (current.outcome.is_none() || service.is_paused() && current.proof != Proof::Worked)
}

/// Records that a release may start, or has worked. Returns none if both are so, or else when to check without an event.
pub(super) fn settle(plan: &mut Plan, id: &ServiceId, now: Timestamp) -> Option<Wake> {
    let is_open = |service: &Service| service.is_held() || awaits_proof(service);
    let stored = plan.service(id).filter(|service| is_open(service) && !service.is_unreleased())?.clone();
    let mut service = Service::clone(&stored);
    if service.is_held() && (dependency::not_ready(plan, &service).is_none() || is_rolled_out(plan, &service))
    {
        gate::open(&mut service, now);
    }
    note_proof(plan, &mut service, now);
    let monitor = Monitor::of(plan, &service);
    let live = plan.tasks_of_service(id).filter(|task| task.is_wanted() && task.is_live());
    let last_end = live.filter_map(|task| monitor.ends_at(task)).max().filter(|at| *at > now);
    let wake = is_open(&service).then(|| last_end.map_or(Wake::Never, Wake::At));
    if service.releases.current != stored.releases.current {
        plan.put_service(service, Reason::ReleaseRecorded);
    }
    wake
}

/// True if the template has run, and no slot has another: nothing is left to hold.
fn is_rolled_out(view: &View, service: &Service) -> bool {
    let is_current =
        |slot: Slot| slot.wanted().chain(slot.spent()).all(|task| !is_dirty(view, task, service));
    has_started(view, service, service.template()) && slot::of_service(view, &service.id).all(is_current)
}

#[cfg(test)]
mod phase_tests;
#[cfg(test)]
pub(crate) mod tests;
