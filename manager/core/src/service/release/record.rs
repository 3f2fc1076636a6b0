//! Record: begins and ends the releases of a service, and stores their phases.
//!
//! Reads:   a service before and after a change; its tasks.
//! Writes:  Service.releases.
//! Never:   changes the result of a release that another one has followed.
//! Start:   [`after_command`], [`put`], [`prove`].

use swarm_types::id::ServiceId;
use swarm_types::service::pre_deploy::{PendingRelease, RunState};
use swarm_types::service::releases::{Event, Phase, Release, ReleaseId, Releases, Successor};
use swarm_types::service::version::Author;
use swarm_types::service::{Service, ServiceSpec, UpdateState};
use swarm_types::time::Timestamp;

use crate::control_loop::Wake;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::service::change::differs_only_in_exposure;
use crate::service::rotation::{Trigger, is_rotation};
use crate::service::{dependency, versions};
use crate::slot::proof::{self, Monitor};
use crate::store::{Draft, View};

/// Records what the commands of a draft mean for the releases of a service. It may be called again after further changes.
pub(crate) fn after_command(draft: &mut Draft, id: &ServiceId) {
    let Some(new) = draft.service(id) else { return };
    let releases = match draft.base().service(id) {
        Some(old) => Change { old, new }.releases(draft.base(), draft.now()),
        None => Releases::first(Release::new(ReleaseId::FIRST, new.spec.revision())),
    };
    let mut service = Service { releases, ..Service::clone(new) };
    note_states(&mut service);
    draft.put_service(service);
}

/// Stores a service whose step or update has advanced.
pub(crate) fn put(plan: &mut Plan, mut service: Service, reason: Reason) {
    let was_unproven = plan.service(&service.id).is_some_and(|stored| stored.is_unproven);
    if was_unproven && !service.is_unproven {
        service.releases.current.note(Event::Proven);
    }
    note_states(&mut service);
    plan.put_service(service, reason);
}

/// Records the success of a release that no update proves: a first one, a rollback, or that of a job. Returns none if no such
/// release is in progress, or else when to check without an event.
pub(crate) fn prove(plan: &mut Plan, id: &ServiceId, now: Timestamp) -> Option<Wake> {
    let stored = plan.service(id).filter(|service| awaits_proof(service))?;
    if has_worked(plan, stored, now) {
        let mut service = Service::clone(stored);
        service.releases.current.note(Event::Proven);
        plan.put_service(service, Reason::ReleaseRecorded);
        return None;
    }
    let monitor = Monitor::of(plan, stored);
    let live = plan.tasks_of_service(id).filter(|task| task.is_wanted() && task.is_live());
    let last_end = live.filter_map(|task| monitor.ends_at(task)).max();
    Some(last_end.filter(|at| *at > now).map_or(Wake::Never, Wake::At))
}

fn awaits_proof(service: &Service) -> bool {
    service.releases.current.phase == Phase::Rolling && !service.is_unproven
}

fn has_worked(view: &View, service: &Service, now: Timestamp) -> bool {
    match service.spec.mode.is_job() {
        true => dependency::has_completed(view, service),
        false => proof::works(view, service, now),
    }
}

fn note_states(service: &mut Service) {
    let (of_current, of_next) = (service.state_of_current(), service.deferred().map(PendingRelease::state));
    service.releases.current.note(of_current);
    if let Some((next, event)) = service.releases.next.as_mut().zip(of_next) {
        next.note(event);
    }
}

/// True if the second spec runs the same as the first, except for restarts, rotations, ports and domains.
fn continues(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    // A config that a deploy brings is part of its release.
    let is_rotated = old.revision() == new.revision() && is_rotation(&old.task, &new.task, Trigger::Data);
    is_rotated || old.task.is_same_release(&new.task) || differs_only_in_exposure(&old.task, &new.task)
}

/// A service before and after the commands of a transaction.
struct Change<'a> {
    old: &'a Service,
    new: &'a Service,
}

/// What a change does to the release that waits behind the current one.
enum Fate {
    Waits,
    TakesEffect,
    Ends(Event),
}

impl Change<'_> {
    /// Returns the releases after the change. `view` is the state before it.
    fn releases(&self, view: &View, now: Timestamp) -> Releases {
        let Change { old, new } = *self;
        let mut releases = old.releases.clone();
        // A command may have seen the success before the leader has recorded it.
        if awaits_proof(old) && has_worked(view, old, now) {
            releases.current.note(Event::Proven);
        }
        let mut successor = None;
        if let Some((next, pending)) = releases.next.zip(old.deferred()) {
            match self.fate(pending) {
                Fate::Waits => {}
                Fate::TakesEffect => (releases.next, successor) = (None, Some(next)),
                Fate::Ends(event) => {
                    releases.next = None;
                    releases.end(next, event);
                }
            }
        }
        if successor.is_none() && self.begins_release(releases.current.phase) {
            let deploy = if self.is_rollback() { 0 } else { deploy_of(&new.spec, &old.spec) };
            successor = Some(Release::new(releases.unused_id(), deploy));
        }
        if let Some(successor) = successor {
            let replaced = std::mem::replace(&mut releases.current, successor);
            releases.end(replaced, self.ending(&old.spec));
        }
        if let Some(pending) = new.deferred().filter(|_| releases.next.is_none()) {
            let amends = releases.current.phase.is_in_progress() && continues(&new.spec, &pending.spec);
            releases.next =
                (!amends).then(|| Release::new(releases.unused_id(), deploy_of(&pending.spec, &new.spec)));
        }
        releases
    }

    fn fate(&self, pending: &PendingRelease) -> Fate {
        let is_same =
            |spec: &ServiceSpec| continues(&pending.spec, spec) && spec.pre_deploy == pending.spec.pre_deploy;
        match self.new.pending.as_deref() {
            Some(later) if later.run.state == RunState::Cancelled => Fate::Ends(Event::RolledBack),
            Some(later) if is_same(&later.spec) => Fate::Waits,
            None if pending.is_open() && !self.is_rollback() && is_same(&self.new.spec) => Fate::TakesEffect,
            Some(_) | None => Fate::Ends(self.ending(&pending.spec)),
        }
    }

    /// True if the service runs another release than its current one, which is in this phase.
    fn begins_release(&self, phase: Phase) -> bool {
        let (old, new) = (&self.old.spec, &self.new.spec);
        if phase == Phase::Undone {
            // A first release that was cancelled is requested again.
            return self.new.state_of_current() != Event::RolledBack;
        }
        let goes_back =
            self.is_rollback() || self.old.proven_spec().is_some_and(|proven| proven.task == new.task);
        let amends = phase.is_in_progress() && !goes_back && continues(old, new);
        !amends && !old.task.is_restarted_by(&new.task)
    }

    fn is_rollback(&self) -> bool {
        let Change { old, new } = *self;
        let is_new = new.update_status != old.update_status || new.spec_version != old.spec_version;
        is_new
            && new.update_status.as_ref().is_some_and(|status| status.state == UpdateState::RollbackStarted)
    }

    /// Returns what happens to the release with this spec, which the change replaces.
    fn ending(&self, replaced: &ServiceSpec) -> Event {
        if self.is_rollback() {
            return if self.new.is_rolled_back_automatically() { Event::Failed } else { Event::RolledBack };
        }
        // The history gets its version after the command.
        let (mut history, requested) = (versions::complete(self.old), versions::requested(self.new));
        versions::add(&mut history, Timestamp::ZERO, &Author::default(), requested);
        let version = history.last().map_or(0, |version| version.number);
        Event::Replaced(Successor { version, deploy: deploy_of(requested, replaced) })
    }
}

/// Returns the number of the deploy that has brought a spec in place of another; 0 if another command has.
fn deploy_of(spec: &ServiceSpec, before: &ServiceSpec) -> u64 {
    if spec.revision() > before.revision() { spec.revision() } else { 0 }
}

#[cfg(test)]
mod tests;
