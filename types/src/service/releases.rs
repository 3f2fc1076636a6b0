//! [`Releases`]: the releases of a service, each with an identity and a [`Phase`].
//!
//! A release begins when a service is to run something else. Scaling, a label and a restart begin none, and a rotation begins one
//! only if none is in progress. A rollback is a release too, so a result never changes once another release has followed.
//!
//! A command follows its release by its id ([`Service::result_of`]). The state of the service cannot tell it whether a success is
//! its own.

use std::iter::once;

use crate::service::pre_deploy::{PendingRelease, RunState};
use crate::service::release::Trial;
use crate::service::{Mode, Service, UpdateState};

/// Number of releases that a service keeps besides its current and its next one.
const KEPT: usize = 10;

/// Identity of a release among those of its service. Later ones have higher numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReleaseId(pub u64);

impl ReleaseId {
    /// The release with which a service is created.
    pub const FIRST: ReleaseId = ReleaseId(1);

    fn following(self) -> ReleaseId {
        ReleaseId(self.0.saturating_add(1))
    }
}

/// One attempt to give a service something else to run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Release {
    /// Identity of the release.
    pub id: ReleaseId,
    /// Number of the deploy of its stack that has begun it; 0: another command or a rollback has.
    pub deploy: u64,
    /// Its progress or result.
    pub phase: Phase,
}

/// Progress or result of a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// It may not start tasks yet.
    Waiting,
    /// Its first batch has not passed yet.
    Trial,
    /// It starts the other tasks, or they are monitored.
    Rolling,
    /// It has worked. What happens to its tasks later does not change that.
    Good,
    /// It has no tasks to run.
    Untried,
    /// Its update is paused or was rolled back automatically, or a step has failed.
    Failed,
    /// This change has replaced it before it had a result.
    Superseded(Successor),
    /// A user has rolled it back before it had a result.
    Undone,
}

/// The change that has superseded a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Successor {
    /// Its [number](crate::service::version::ServiceVersion::number) in the history of the service.
    pub version: u64,
    /// Number of its deploy; 0: it was another command.
    pub deploy: u64,
}

/// Something that happens to a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// It must wait for a step or for another service.
    Held,
    /// It may start its first batch.
    TrialBegan,
    /// It may start all of its tasks.
    Cleared,
    /// Its service wants no task.
    Stopped,
    /// Its tasks have passed the monitoring period, or have done their work.
    Proven,
    /// Its step or its update has failed.
    Failed,
    /// This change replaces it.
    Replaced(Successor),
    /// A user rolls it back.
    RolledBack,
}

impl Phase {
    /// Returns the phase after an event. These are all transitions of a release.
    #[must_use]
    pub fn after(self, event: Event) -> Phase {
        match (self, event) {
            (Phase::Good | Phase::Superseded(_) | Phase::Undone, _) => self,
            // These are results too, but the same release can be resumed or scaled up.
            (Phase::Failed | Phase::Untried, Event::Replaced(_) | Event::RolledBack) => self,
            (_, Event::Held) => Phase::Waiting,
            (_, Event::TrialBegan) => Phase::Trial,
            (_, Event::Cleared) => Phase::Rolling,
            (_, Event::Stopped) => Phase::Untried,
            (_, Event::Proven) => Phase::Good,
            (_, Event::Failed) => Phase::Failed,
            (_, Event::Replaced(successor)) => Phase::Superseded(successor),
            (_, Event::RolledBack) => Phase::Undone,
        }
    }

    /// True if the release has no result yet.
    pub fn is_in_progress(self) -> bool {
        matches!(self, Phase::Waiting | Phase::Trial | Phase::Rolling)
    }
}

impl Release {
    /// Returns a release that has just been requested.
    pub fn new(id: ReleaseId, deploy: u64) -> Release {
        Release { id, deploy, phase: Phase::Waiting }
    }

    /// Moves the release to the phase after an event.
    pub fn note(&mut self, event: Event) {
        self.phase = self.phase.after(event);
    }
}

/// The last releases of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Releases {
    /// Release of [`Service::spec`].
    pub current: Release,
    /// Release of [`Service::pending`]. None for a service's first release, and for a change that only amends the current one.
    pub next: Option<Release>,
    /// Earlier releases, in the order in which they have ended.
    pub ended: Vec<Release>,
}

impl Default for Releases {
    fn default() -> Releases {
        Releases::first(Release { id: ReleaseId::FIRST, deploy: 0, phase: Phase::Good })
    }
}

impl Releases {
    /// Returns the releases of a service that has had no other.
    pub fn first(current: Release) -> Releases {
        Releases { current, next: None, ended: Vec::new() }
    }

    /// Returns the releases of a service that a manager of 0.6.0 has written. One at rest counts as good.
    pub fn inferred(service: &Service) -> Releases {
        let mut current = Release::new(ReleaseId(service.spec_version), service.spec.revision());
        current.note(service.state_of_current());
        let state = service.update_status.as_ref().map(|status| status.state);
        let is_changing = matches!(state, Some(UpdateState::Updating | UpdateState::RollbackStarted));
        if current.phase == Phase::Rolling && !service.is_unproven && !is_changing {
            current.note(Event::Proven);
        }
        let next = service.deferred().map(|pending| {
            let mut next = Release::new(current.id.following(), pending.spec.revision());
            next.note(pending.state());
            next
        });
        Releases { next, ..Releases::first(current) }
    }

    /// Returns all of them.
    pub fn all(&self) -> impl Iterator<Item = &Release> {
        self.ended.iter().chain(once(&self.current)).chain(&self.next)
    }

    /// Returns the release that a user has requested last, unless that has ended.
    pub fn newest(&self) -> &Release {
        self.next.as_ref().unwrap_or(&self.current)
    }

    /// Returns the release that a command follows after its change; none if the newest one has a result.
    pub fn in_progress(&self) -> Option<ReleaseId> {
        Some(self.newest()).filter(|release| release.phase.is_in_progress()).map(|release| release.id)
    }

    /// Returns the id for another release.
    pub fn unused_id(&self) -> ReleaseId {
        self.all().map(|release| release.id).fold(self.current.id, Ord::max).following()
    }

    /// Adds a release that is no longer the current or the next one.
    pub fn end(&mut self, mut release: Release, event: Event) {
        release.note(event);
        self.ended.push(release);
        self.ended.drain(..self.ended.len().saturating_sub(KEPT));
    }
}

impl PendingRelease {
    /// Returns the state of its run as an event of its release.
    pub fn state(&self) -> Event {
        match self.run.state {
            RunState::Waiting | RunState::Running | RunState::Succeeded => Event::Held,
            RunState::Failed => Event::Failed,
            RunState::Cancelled => Event::RolledBack,
        }
    }
}

impl Service {
    /// Returns the change that is to follow the current release, also if it has failed.
    pub fn deferred(&self) -> Option<&PendingRelease> {
        self.pending
            .as_deref()
            .filter(|pending| !pending.is_first && pending.run.state != RunState::Cancelled)
    }

    /// Returns what the flags and the status of the service say about its current release.
    pub fn state_of_current(&self) -> Event {
        let is_stopped = matches!(
            self.spec.mode,
            Mode::Replicated { replicas: 0 } | Mode::ReplicatedJob { completions: 0, .. }
        );
        let is_due = self.is_unproven && self.release.unwrap_or_default().trial == Trial::Due;
        match self.pending.as_deref() {
            Some(pending) if pending.is_first => pending.state(),
            _ if self.is_paused() => Event::Failed,
            _ if is_stopped || self.is_scheduled() => Event::Stopped,
            _ if self.held_since().is_some() => Event::Held,
            _ if is_due => Event::TrialBegan,
            _ => Event::Cleared,
        }
    }

    /// Returns the result of a release if another change has followed it. None: the
    /// [result of the service's last change](crate::service::rollout::Rollout) is that of the release.
    pub fn result_of(&self, id: ReleaseId) -> Option<Phase> {
        let releases = &self.releases;
        let Some(release) = releases.all().find(|release| release.id == id) else {
            // Otherwise a leader of 0.6.0 has dropped the releases.
            let is_forgotten = releases.ended.len() == KEPT && id < releases.current.id;
            return is_forgotten.then_some(Phase::Superseded(Successor::default()));
        };
        // The command reports the failure when the service runs again.
        let is_rolled_back = self.is_rolled_back_automatically() && releases.ended.last() == Some(release);
        match release.phase {
            Phase::Superseded(_) | Phase::Undone => Some(release.phase),
            Phase::Waiting | Phase::Trial | Phase::Rolling => None,
            Phase::Good | Phase::Untried | Phase::Failed if release == releases.newest() => None,
            Phase::Failed if is_rolled_back && releases.next.is_none() => None,
            Phase::Good | Phase::Untried | Phase::Failed => Some(release.phase),
        }
    }
}
