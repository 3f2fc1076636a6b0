//! [`Phase`]: how far a release has come, and the events that move it.
//!
//! A release stores what it has shown ([`Proof`]) and its result ([`Outcome`]). They differ: a rollback has worked before it has
//! a result, and a paused update stays a failure even if its tasks recover.

use crate::service::releases::Release;

/// Progress or result of a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// A gate is closed, so it may not start tasks yet.
    Waiting,
    /// Its first batch has not passed yet.
    Trial,
    /// It starts the other tasks, or they are monitored.
    Rolling,
    /// It has this result.
    Ended(Outcome),
}

/// Result of a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// It has worked. Tasks that end later do not change that.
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

/// What the template of a release has shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Proof {
    /// No batch has passed since it was deployed, or since its update was paused.
    Due,
    /// Its first batch has passed.
    Passed,
    /// It needs no trial: it is a first release, a job or a restart, or has worked in the past.
    Waived,
    /// Its tasks have passed, or it returns to a good release.
    Worked,
}

/// Something that happens to a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// It gets a template, which has shown this much.
    Began(Proof),
    /// Its first batch passes.
    TrialPassed,
    /// Its tasks have passed the monitoring period, or have done their work.
    Proven,
    /// Its step or its update fails.
    Failed,
    /// Its paused update continues.
    Resumed,
    /// Its service wants no task.
    Stopped,
    /// Its service wants tasks.
    Started,
    /// This change replaces it.
    Replaced(Successor),
    /// A user rolls it back.
    RolledBack,
}

impl Release {
    /// Applies an event. These are all transitions of a release.
    pub fn note(&mut self, event: Event) {
        (self.proof, self.outcome) = match (self.outcome, event) {
            (Some(Outcome::Superseded(_) | Outcome::Undone), _) => return,
            (_, Event::Began(proof)) => (proof, None),
            (None, Event::TrialPassed) => (Proof::Passed, None),
            (None, Event::Proven) => (Proof::Worked, Some(Outcome::Good)),
            (None, Event::Stopped) if self.proof == Proof::Worked => (self.proof, Some(Outcome::Good)),
            (None, Event::Stopped) => (self.proof, Some(Outcome::Untried)),
            (None, Event::Replaced(successor)) => (self.proof, Some(Outcome::Superseded(successor))),
            (None, Event::RolledBack) => (self.proof, Some(Outcome::Undone)),
            // The update of a good release continues when a node returns with an old task.
            (_, Event::Failed) => (Proof::Due, Some(Outcome::Failed)),
            (Some(Outcome::Failed), Event::Proven) => (Proof::Worked, self.outcome),
            (Some(Outcome::Failed), Event::Resumed) | (Some(Outcome::Untried), Event::Started) => {
                (self.proof, None)
            }
            _ => return,
        };
    }

    /// Returns the phase of the release.
    pub fn phase(&self) -> Phase {
        match self.outcome {
            Some(outcome) => Phase::Ended(outcome),
            None if self.dependencies.is_some() || !self.writers.is_empty() => Phase::Waiting,
            None if self.proof == Proof::Due => Phase::Trial,
            None => Phase::Rolling,
        }
    }
}
