//! [`Releases`]: what a service runs, what it is about to run, and what it can return to.
//!
//! A release begins when a service gets another template. Scaling and labels begin none, and a restart or a rotation begins one
//! only if the current one is good. A rollback is a release too, so a result never changes once another release has followed.
//!
//! A command follows its release by its id ([`Service::result_of`]). The state of the service cannot tell it whether a success is
//! its own.

use crate::service::gate::Dependencies;
use crate::service::phase::{Event, Outcome, Proof, Successor};
use crate::service::pre_deploy::{Migration, PendingRelease};
use crate::service::status::Update;
use crate::service::{Service, ServiceSpec};
use crate::stack::writer::EarlierWriter;

/// Number of results that a service keeps.
const KEPT: usize = 10;

/// Identity of a release among those of its service. Later ones have higher numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct ReleaseId(pub u64);

impl ReleaseId {
    /// Comes before all releases. It is current while the first one waits for its step.
    pub const NONE: ReleaseId = ReleaseId(0);
    /// The release with which a service is created.
    pub const FIRST: ReleaseId = ReleaseId(1);

    /// Returns the id after this one.
    #[must_use]
    pub fn following(self) -> ReleaseId {
        ReleaseId(self.0.saturating_add(1))
    }
}

/// One attempt to give a service something else to run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Release {
    /// Identity of the release.
    pub id: ReleaseId,
    /// Number of the deploy of its stack that has begun it; 0: another command or a rollback has.
    pub deploy: u64,
    /// The release that brought what this one runs. That is an earlier one for a rollback, a restart and a rotation.
    pub base: ReleaseId,
    /// Identity of the template: the [`Service::spec_version`] at which the service first had it. A rollback returns to an
    /// earlier number. 0: a manager before 0.6.0 has written the service since it got the template.
    pub number: u64,
    /// What its template has shown. Only [`Release::note`] changes it.
    pub proof: Proof,
    /// Its result; none while it is in progress. Only [`Release::note`] changes it.
    pub outcome: Option<Outcome>,
    /// Its wait for other services; none once it may start.
    pub dependencies: Option<Dependencies>,
    /// Services that still write to data which a deploy or rollback has given to this one. Later releases and steps wait for
    /// them too.
    pub writers: Vec<EarlierWriter>,
    /// The replacement of older tasks; none before it begins, and after a later command.
    pub update: Option<Update>,
    /// Ports and domains that it has opened to more clients, if it is an automatic rollback.
    pub opened: Vec<String>,
}

impl Release {
    /// Returns a release that follows no other.
    pub fn first(id: ReleaseId, deploy: u64) -> Release {
        Release {
            id,
            deploy,
            base: id,
            number: 0,
            proof: Proof::Waived,
            outcome: None,
            dependencies: None,
            writers: Vec::new(),
            update: None,
            opened: Vec::new(),
        }
    }
}

/// A release as it was before the last change. Until a later one has worked, it is the last one that has.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Previous {
    /// Its spec, with the scale and the restrictions that were set while its successor was on trial.
    pub spec: ServiceSpec,
    /// See [`Release::base`].
    pub base: ReleaseId,
    /// See [`Release::number`].
    pub number: u64,
    /// [`Service::spec_version`] of its template, which empty slots get while its successor is held or has failed. 0: they do
    /// not, because the service was stopped for that successor, or a user has rolled this release back.
    pub version: u64,
    /// Whether a rollback may return to it.
    pub standing: Standing,
}

/// What is known about a previous release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Standing {
    /// It has worked, or had no tasks to run.
    #[default]
    Good,
    /// It has not worked, and no release before it has. Only Docker's rollback returns to it.
    Unproven,
    /// A user has taken it back before it had worked. No rollback returns to it.
    TakenBack,
}

/// The result of a release that is no longer the current or the next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ended {
    /// Identity of the release.
    pub id: ReleaseId,
    /// See [`Release::deploy`].
    pub deploy: u64,
    /// Its result.
    pub outcome: Outcome,
}

/// The releases of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Releases {
    /// Release of [`Service::spec`].
    pub current: Release,
    /// Change that waits for a pre-deploy step, or has failed with it.
    pub next: Option<Box<PendingRelease>>,
    /// What a rollback returns to. None after an automatic one.
    pub previous: Option<Box<Previous>>,
    /// Last release whose pre-deploy step has succeeded.
    pub migration: Option<Box<Migration>>,
    /// Results of earlier releases, in the order in which they have ended.
    pub ended: Vec<Ended>,
}

impl Default for Releases {
    fn default() -> Releases {
        let mut current = Release::first(ReleaseId::FIRST, 0);
        current.note(Event::Proven);
        Releases::of(current)
    }
}

impl Releases {
    /// Returns the releases of a service that has had no other.
    pub fn of(current: Release) -> Releases {
        Releases { current, next: None, previous: None, migration: None, ended: Vec::new() }
    }

    /// Returns the release that a command follows after its change; none if the last one that was requested has a result.
    pub fn in_progress(&self) -> Option<ReleaseId> {
        let current = &self.current;
        match self.next.as_ref().map(|next| (next.id, next.release().outcome)) {
            Some((id, None)) => Some(id),
            Some((_, Some(Outcome::Failed))) => None,
            Some(_) | None => {
                (current.outcome.is_none() && current.id != ReleaseId::NONE).then_some(current.id)
            }
        }
    }

    /// Returns the id for another release.
    pub fn unused_id(&self) -> ReleaseId {
        let others = self.ended.iter().map(|ended| ended.id).chain(self.next.iter().map(|next| next.id));
        others.fold(self.current.id, Ord::max).following()
    }

    /// Keeps the result of a release that this event ends, or that has ended before.
    pub fn end(&mut self, mut release: Release, event: Event) {
        release.note(event);
        let Release { id, deploy, outcome, .. } = release;
        self.ended.extend(outcome.map(|outcome| Ended { id, deploy, outcome }));
        self.ended.drain(..self.ended.len().saturating_sub(KEPT));
    }

    /// Removes the next release, which has not taken effect.
    pub fn drop_next(&mut self, event: Event) {
        if let Some(next) = self.next.take().filter(|next| next.id != self.current.id) {
            self.end(next.release(), event);
        }
    }
}

impl Service {
    /// Returns the result of a release if another change has followed it. None: the
    /// [result of the service's last change](crate::service::rollout::Rollout) is that of the release.
    pub fn result_of(&self, id: ReleaseId) -> Option<Outcome> {
        let Releases { current, ended, .. } = &self.releases;
        let next = self.pending().filter(|next| next.id != current.id).map(PendingRelease::release);
        let is_cancelled = |next: &Release| next.outcome == Some(Outcome::Undone);
        if let Some(next) = next.as_ref().filter(|next| next.id == id) {
            return next.outcome.filter(|_| is_cancelled(next));
        }
        let is_last = next.as_ref().is_none_or(is_cancelled);
        if id == current.id {
            return current.outcome.filter(|_| !is_last);
        }
        let Some(found) = ended.iter().find(|ended| ended.id == id) else {
            // Otherwise a leader of 0.6.0 has dropped the releases.
            let is_forgotten = ended.len() == KEPT && id < current.id;
            return is_forgotten.then_some(Outcome::Superseded(Successor::default()));
        };
        // The command reports the failure when the service runs again.
        let is_rolled_back = is_last && self.is_rolled_back_automatically() && ended.last() == Some(found);
        (!is_rolled_back).then_some(found.outcome)
    }

    /// Returns the change that waits for a pre-deploy step, or has failed with it.
    pub fn pending(&self) -> Option<&PendingRelease> {
        self.releases.next.as_deref()
    }

    /// Returns Docker's `PreviousSpec`: the spec before the last change, or the last one that worked.
    pub fn previous_spec(&self) -> Option<&ServiceSpec> {
        self.releases.previous.as_ref().map(|previous| &previous.spec)
    }

    /// Returns the spec to which Docker's rollback returns.
    pub fn rollback_spec(&self) -> Option<&ServiceSpec> {
        let previous = self.releases.previous.as_ref()?;
        (previous.standing != Standing::TakenBack).then_some(&previous.spec)
    }

    /// True while the current release waits for its dependencies.
    pub fn is_held(&self) -> bool {
        self.releases.current.dependencies.is_some()
    }

    /// True until a release has worked that replaces something: another template, or an earlier deploy of its stack. A job
    /// replaces nothing.
    pub fn is_unproven(&self) -> bool {
        let has_predecessor = || {
            self.is_paused()
                || self.previous_spec().is_some_and(|previous| previous.task != self.spec.task)
                || self.spec.revision() > 1
        };
        self.releases.current.proof != Proof::Worked
            && !self.spec.mode.is_job()
            && !self.is_scheduled()
            && has_predecessor()
    }

    /// Returns the release that the current one is replacing, until that has worked. That of a job has once it may start.
    pub fn predecessor(&self) -> Option<&Previous> {
        let is_open = self.is_unproven() || self.is_held() && self.releases.current.proof != Proof::Worked;
        let previous = self.releases.previous.as_deref().filter(|_| is_open)?;
        (previous.standing != Standing::TakenBack && previous.spec.task != self.spec.task).then_some(previous)
    }

    /// Returns the last good release, as long as the current one has not worked. A job's run continues even if it is not good.
    pub fn last_good(&self) -> Option<&Previous> {
        self.predecessor().filter(|previous| previous.standing == Standing::Good || self.spec.mode.is_job())
    }

    /// Returns the spec of [`Service::last_good`].
    pub fn proven_spec(&self) -> Option<&ServiceSpec> {
        self.last_good().map(|previous| &previous.spec)
    }
}
