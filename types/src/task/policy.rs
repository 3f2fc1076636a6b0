//! Policies for tasks that end, and for the rollout of service updates.

use std::time::Duration;

use crate::defaults;

/// Condition under which an ended task is replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum RestartCondition {
    /// Never.
    None,
    /// If the task failed (exit code other than 0, or it could not be started).
    OnFailure,
    /// Always.
    #[default]
    Any,
}

impl RestartCondition {
    /// Value of `--restart-condition`.
    pub fn as_str(self) -> &'static str {
        match self {
            RestartCondition::None => "none",
            RestartCondition::OnFailure => "on-failure",
            RestartCondition::Any => "any",
        }
    }
}

/// Restart policy: rules for replacing ended tasks (Docker Swarm's, except for `max_delay`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RestartPolicy {
    /// Condition under which a task is replaced.
    pub condition: RestartCondition,
    /// Time between the end of a task and the start of its replacement.
    pub delay: Duration,
    /// Limit up to which the delay doubles while tasks keep failing; none: that of the cluster. Zero: it does not grow.
    pub max_delay: Option<Duration>,
    /// Maximum number of restarts (within `window`, if that is not zero); 0: unlimited.
    pub max_attempts: u64,
    /// Time for which a restart counts towards `max_attempts`; zero: for ever.
    pub window: Duration,
}

impl RestartPolicy {
    /// True if the policy is Swarm's way to run a program from time to time, such as `any` after `24h`: the end of a task with
    /// exit code 0 is no failure then.
    pub fn is_periodic(&self) -> bool {
        self.condition == RestartCondition::Any && self.delay >= Duration::from_secs(60)
    }
}

impl Default for RestartPolicy {
    fn default() -> Self {
        Self {
            condition: RestartCondition::Any,
            delay: defaults::RESTART_DELAY,
            max_delay: None,
            max_attempts: 0,
            window: Duration::ZERO,
        }
    }
}

/// Order of stop and start when an update replaces a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum UpdateOrder {
    #[default]
    StopFirst,
    StartFirst,
}

/// Reaction of an update to too many failed tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum FailureAction {
    #[default]
    Pause,
    Continue,
    Rollback,
}

/// Policy for replacing the running tasks after a change of the task template.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UpdatePolicy {
    /// Number of slots replaced at the same time; 0: all.
    pub parallelism: u64,
    /// Time between the success in one slot and the start of the next one.
    pub delay: Duration,
    /// Reaction to failures.
    pub failure_action: FailureAction,
    /// Time for which a new task is monitored before it counts as successful; zero: the default.
    pub monitor: Duration,
    /// Share of slots that may fail, in thousandths.
    pub max_failure_permille: u32,
    /// Order of stop and start.
    pub order: UpdateOrder,
}

impl UpdatePolicy {
    /// Returns `monitor`, or the default for zero, as in Docker's API.
    pub fn watch(&self) -> Duration {
        if self.monitor.is_zero() { defaults::UPDATE_MONITOR } else { self.monitor }
    }
}

impl Default for UpdatePolicy {
    fn default() -> Self {
        Self {
            parallelism: 1,
            delay: Duration::ZERO,
            failure_action: FailureAction::Pause,
            monitor: defaults::UPDATE_MONITOR,
            max_failure_permille: 0,
            order: UpdateOrder::StopFirst,
        }
    }
}
