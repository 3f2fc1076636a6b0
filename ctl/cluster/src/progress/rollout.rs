//! Takes the result of a change from the managers.

use swarm_ctl_base::output::human;
use swarm_types::service::phase::{Outcome, Proof};
use swarm_types::service::release::TrialPhase;
use swarm_types::service::rollout::{Cause, Rollout};
use swarm_types::service::{Service, UpdateState};

use super::trouble::What;
use super::{Progress, Verdict};

impl Progress {
    /// True if the managers determine the result, which is final as soon as it arrives.
    pub(super) fn has_rollout(&self) -> bool {
        self.rollout.is_some()
    }

    /// Stores a result of the managers. For a service that the command leaves as it is, they may report an earlier change, so
    /// only a wait that cannot end counts.
    pub(super) fn take_rollout(&mut self, rollout: Option<Rollout>) {
        let is_held =
            matches!(&rollout, Some(Rollout::Failed(failure)) if failure.cause == Cause::Dependency);
        self.rollout = rollout.filter(|_| is_held || self.wait.unchanged_at.is_none());
    }

    /// True if all tasks run, and the managers monitor them or have done so.
    pub(super) fn is_monitored(&self) -> bool {
        let (done, total) = self.counts();
        self.step_message().is_none()
            && !matches!(self.rollout, Some(Rollout::Failed(_)))
            && done == total
            && self.trial.is_none()
            && !self.stable_after().is_zero()
    }

    /// Returns the state of the first batch's trial as text, if the update has one.
    pub(super) fn trial_text(&self) -> Option<String> {
        let service = self.service.as_ref()?;
        let state = service.update_state();
        if state != Some(UpdateState::Updating) {
            return None;
        }
        if service.releases.current.proof == Proof::Passed {
            return Some("trial passed".into());
        }
        let period = human::go_duration(self.monitor());
        match self.trial? {
            // It may have nothing left to save when its task runs.
            TrialPhase::Starting => None,
            TrialPhase::Confirming => Some(format!("trial ends {period} after the next health check")),
            TrialPhase::Monitoring => Some(format!("trial ends after {period}")),
        }
    }

    /// Returns the clause in which the managers name the version that an automatic rollback has restored.
    pub(super) fn restored_version(&self) -> Option<String> {
        let Some(Rollout::Failed(failure)) = &self.rollout else { return None };
        failure
            .message
            .rsplit("; ")
            .find(|clause| clause.starts_with("the service runs version "))
            .map(str::to_owned)
    }

    /// Returns the result of the command's release if another change has followed it.
    pub(super) fn of_release(&self, service: &Service) -> Option<Verdict> {
        let what = match service.result_of(self.wait.release?)? {
            Outcome::Good | Outcome::Untried => return Some(Verdict::Converged),
            Outcome::Failed => What::FailedEarlier,
            Outcome::Superseded(successor) => What::Superseded(successor),
            Outcome::Undone => What::Undone,
        };
        Some(self.failed(what, None))
    }

    pub(super) fn of_managers(&self, service: &Service, rollout: &Rollout) -> Verdict {
        let failure = match rollout {
            Rollout::InProgress => return Verdict::Waiting,
            Rollout::Succeeded => return Verdict::Converged,
            Rollout::Failed(failure) => failure,
        };
        let times = usize::try_from(failure.attempts).unwrap_or(usize::MAX);
        let what = match failure.cause {
            Cause::NoNode => return Verdict::Stuck(failure.message.clone()),
            Cause::PreDeploy => return self.of_step(service, failure),
            Cause::Dependency => What::Dependency { message: failure.message.clone() },
            Cause::Paused => {
                let state = service.update_state();
                let is_rollback =
                    matches!(state, Some(UpdateState::RollbackStarted | UpdateState::RollbackPaused));
                let word = if is_rollback { "rollback" } else { "update" };
                What::Paused { word, message: failure.message.clone() }
            }
            Cause::RolledBack if self.wait.rollback => return Verdict::Converged,
            Cause::RolledBack => What::RolledBack { image: service.spec.task.container.image.clone() },
            Cause::TasksFail => What::Failed { times },
            Cause::TasksEnd => What::Completed { times },
            Cause::NotRestarted => What::GivenUp,
        };
        self.failed(what, self.tasks.get_key_value(failure.task.as_str()))
    }
}
