//! [`UpdateStatus`]: Docker's view of the current release.

use crate::service::Service;
use crate::service::phase::{Event, Outcome};
use crate::service::releases::Release;
use crate::time::Timestamp;

/// The replacement of older tasks by those of a release. It is paused if the release has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Update {
    /// Selects the policy.
    pub direction: Direction,
    /// Tasks that were created before this time do not count.
    pub started_at: Timestamp,
    /// None until no task is left to replace.
    pub completed_at: Option<Timestamp>,
    /// Description of the progress for the user.
    pub message: String,
}

/// Kind of an [`Update`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// An update.
    Forward,
    /// A rollback.
    Back,
}

/// Progress of the rollout of a change.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct UpdateStatus {
    /// State of the rollout.
    pub state: UpdateState,
    /// Start of the rollout.
    pub started_at: Timestamp,
    /// End of the rollout; zero while it is in progress.
    pub completed_at: Timestamp,
    /// Description of the progress for the user.
    pub message: String,
}

/// State of a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum UpdateState {
    #[default]
    Updating,
    Paused,
    Completed,
    RollbackStarted,
    RollbackPaused,
    RollbackCompleted,
}

impl UpdateState {
    /// Docker's name of the state.
    pub fn as_str(self) -> &'static str {
        match self {
            UpdateState::Updating => "updating",
            UpdateState::Paused => "paused",
            UpdateState::Completed => "completed",
            UpdateState::RollbackStarted => "rollback_started",
            UpdateState::RollbackPaused => "rollback_paused",
            UpdateState::RollbackCompleted => "rollback_completed",
        }
    }
}

impl Release {
    /// Records the status of its update. A pause is a failure of the release, and any other status ends a pause.
    pub fn set_status(&mut self, status: Option<UpdateStatus>) {
        use UpdateState::{Completed, Paused, RollbackCompleted, RollbackPaused, RollbackStarted, Updating};
        let is_paused = status.as_ref().is_some_and(|status| matches!(status.state, Paused | RollbackPaused));
        self.note(if is_paused { Event::Failed } else { Event::Resumed });
        self.update = status.map(|UpdateStatus { state, started_at, completed_at, message }| {
            let direction = match state {
                Updating | Paused | Completed => Direction::Forward,
                RollbackStarted | RollbackPaused | RollbackCompleted => Direction::Back,
            };
            let completed_at = matches!(state, Completed | RollbackCompleted).then_some(completed_at);
            Update { direction, started_at, completed_at, message }
        });
    }
}

impl Service {
    /// Returns the state of the last update or rollback.
    pub fn update_state(&self) -> Option<UpdateState> {
        let update = self.releases.current.update.as_ref()?;
        Some(match (update.direction, update.completed_at) {
            (Direction::Forward, _) if self.is_paused() => UpdateState::Paused,
            (Direction::Forward, None) => UpdateState::Updating,
            (Direction::Forward, Some(_)) => UpdateState::Completed,
            (Direction::Back, _) if self.is_paused() => UpdateState::RollbackPaused,
            (Direction::Back, None) => UpdateState::RollbackStarted,
            (Direction::Back, Some(_)) => UpdateState::RollbackCompleted,
        })
    }

    /// Returns the progress of the last update or rollback.
    pub fn update_status(&self) -> Option<UpdateStatus> {
        let Update { started_at, completed_at, message, .. } = self.releases.current.update.clone()?;
        let completed_at = completed_at.unwrap_or_default();
        Some(UpdateStatus { state: self.update_state()?, started_at, completed_at, message })
    }

    /// True if its update or rollback is paused.
    pub fn is_paused(&self) -> bool {
        self.releases.current.outcome == Some(Outcome::Failed)
    }

    /// True if the last change is a rollback that the managers began. After one by a user, the replaced spec is the previous one.
    pub fn is_rolled_back_automatically(&self) -> bool {
        let update = self.releases.current.update.as_ref();
        update.is_some_and(|update| update.direction == Direction::Back) && self.releases.previous.is_none()
    }

    /// Returns the warnings of an automatic rollback, if that was the last change of the service.
    pub fn rollback_warnings(&self) -> &[String] {
        // Every later change makes a previous spec.
        if self.releases.previous.is_none() { &self.releases.current.opened } else { &[] }
    }
}
