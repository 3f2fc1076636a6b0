//! The result of a service's last change.

use swarm_types::service::release::TrialPhase;
use swarm_types::service::rollout::{Cause, Rollout, RolloutFailure};

use super::{Malformed, id};
use crate::v1;
use v1::rollout::{State, TrialPhase as WirePhase};

impl From<&Rollout> for v1::Rollout {
    fn from(rollout: &Rollout) -> Self {
        let failure = match rollout {
            Rollout::InProgress => return v1::Rollout::default(),
            Rollout::Succeeded => {
                return v1::Rollout { state: State::Succeeded.into(), ..Default::default() };
            }
            Rollout::Failed(failure) => failure,
        };
        let state = match failure.cause {
            Cause::Paused | Cause::PreDeploy | Cause::Dependency => State::Paused,
            Cause::RolledBack => State::RolledBack,
            Cause::TasksFail => State::TasksFail,
            Cause::TasksEnd => State::TasksEnd,
            Cause::NotRestarted => State::NotRestarted,
            Cause::NoNode => State::NoNode,
        };
        v1::Rollout {
            state: state.into(),
            task_id: failure.task.to_string(),
            attempts: failure.attempts,
            message: failure.message.clone(),
            is_of_step: failure.cause == Cause::PreDeploy,
            is_of_dependency: failure.cause == Cause::Dependency,
            trial_phase: WirePhase::None.into(),
        }
    }
}

impl v1::Rollout {
    /// Adds the phase of a trial in progress.
    #[must_use]
    pub fn with_trial(mut self, phase: Option<TrialPhase>) -> Self {
        self.set_trial_phase(match phase {
            None => WirePhase::None,
            Some(TrialPhase::Starting) => WirePhase::Starting,
            Some(TrialPhase::Monitoring) => WirePhase::Monitoring,
            Some(TrialPhase::Confirming) => WirePhase::Confirming,
        });
        self
    }

    /// Returns the phase of a trial in progress.
    pub fn trial(&self) -> Option<TrialPhase> {
        match self.trial_phase() {
            WirePhase::None => None,
            WirePhase::Starting => Some(TrialPhase::Starting),
            WirePhase::Monitoring => Some(TrialPhase::Monitoring),
            WirePhase::Confirming => Some(TrialPhase::Confirming),
        }
    }
}

impl TryFrom<v1::Rollout> for Rollout {
    type Error = Malformed;
    fn try_from(r: v1::Rollout) -> Result<Self, Malformed> {
        let cause = match State::try_from(r.state).map_err(|e| Malformed::new("rollout.state", e))? {
            State::InProgress => return Ok(Rollout::InProgress),
            State::Succeeded => return Ok(Rollout::Succeeded),
            State::Paused if r.is_of_step => Cause::PreDeploy,
            State::Paused if r.is_of_dependency => Cause::Dependency,
            State::Paused => Cause::Paused,
            State::RolledBack => Cause::RolledBack,
            State::TasksFail => Cause::TasksFail,
            State::TasksEnd => Cause::TasksEnd,
            State::NotRestarted => Cause::NotRestarted,
            State::NoNode => Cause::NoNode,
        };
        let task = id(&r.task_id, "rollout.task_id")?;
        Ok(Rollout::Failed(RolloutFailure { cause, task, attempts: r.attempts, message: r.message }))
    }
}
