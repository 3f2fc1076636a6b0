//! [`Rollout`]: whether the last change of a service has succeeded, as the managers determine it.

use crate::id::TaskId;

/// Result of the creation, update, scaling or rollback of a service so far.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Rollout {
    /// Tasks start or are monitored, or the managers are about to pause or roll back.
    #[default]
    InProgress,
    /// All tasks have run for the monitoring period, or have done their work.
    Succeeded,
    /// The change does not succeed unless a user acts.
    Failed(RolloutFailure),
}

/// Details of a failed change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RolloutFailure {
    /// Reason for programs.
    pub cause: Cause,
    /// Task that shows the reason; empty: none.
    pub task: TaskId,
    /// Number of tasks that ended in its slot.
    pub attempts: u64,
    /// Reason for users.
    pub message: String,
}

/// Reason why a change has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The update or the rollback is paused.
    Paused,
    /// The managers have returned to the previous spec.
    RolledBack,
    /// Tasks of a slot fail again and again.
    TasksFail,
    /// Tasks of a slot end with exit code 0 again and again.
    TasksEnd,
    /// A task has failed, and its restart policy allows no other one.
    NotRestarted,
    /// No node takes the missing tasks.
    NoNode,
    /// The release has not taken effect because of a pre-deploy step, or `on_rollback` has failed.
    PreDeploy,
    /// The change waits for another service that cannot become ready.
    Dependency,
}

impl Rollout {
    /// Returns the name of the state, as `service inspect` prints it.
    pub fn as_str(&self) -> &'static str {
        match self {
            Rollout::InProgress => "in_progress",
            Rollout::Succeeded => "succeeded",
            Rollout::Failed(_) => "failed",
        }
    }
}

impl Cause {
    /// Returns the name of the reason, as `service inspect` prints it.
    pub fn as_str(self) -> &'static str {
        match self {
            Cause::Paused => "paused",
            Cause::RolledBack => "rolled_back",
            Cause::TasksFail => "tasks_fail",
            Cause::TasksEnd => "tasks_end",
            Cause::NotRestarted => "not_restarted",
            Cause::NoNode => "no_node",
            Cause::PreDeploy => "pre_deploy",
            Cause::Dependency => "dependency",
        }
    }
}
