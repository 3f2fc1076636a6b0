//! Flags for rollbacks, `--rollback-*`. Until one of them is given, rollbacks use the settings of the `--update-*`
//! flags.

use std::time::Duration;

use swarm_types::service::ServiceSpec;
use swarm_types::task::policy::{FailureAction, UpdateOrder, UpdatePolicy};

use super::{decimal, duration, spec};

/// Flags for rollbacks of a service.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct RollbackFlags {
    /// Number of tasks rolled back at once (0: all) [default: same as --update-parallelism]
    #[arg(long, value_name = "N", allow_hyphen_values = true, value_parser = decimal::count)]
    rollback_parallelism: Option<u64>,
    /// Time between two batches of a rollback [default: same as --update-delay]
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse)]
    rollback_delay: Option<Duration>,
    /// stop-first or start-first [default: same as --update-order]
    #[arg(long, value_name = "ORDER", value_parser = spec::order)]
    rollback_order: Option<UpdateOrder>,
    /// Time for which a task is monitored after a rollback [default: same as --update-monitor]
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, value_parser = duration::parse)]
    rollback_monitor: Option<Duration>,
    /// Action when tasks fail in a rollback: pause or continue [default: pause]
    #[arg(long, value_name = "ACTION", value_parser = action)]
    rollback_failure_action: Option<FailureAction>,
    /// Share of tasks that may fail in a rollback, 0 to 1 [default: same as --update-max-failure-ratio]
    #[arg(long, value_name = "RATIO", allow_hyphen_values = true, value_parser = decimal::permille)]
    rollback_max_failure_ratio: Option<u32>,
}

impl RollbackFlags {
    /// True if at least one of the flags was given.
    pub(crate) fn is_given(&self) -> bool {
        self.rollback_parallelism.is_some()
            || self.rollback_delay.is_some()
            || self.rollback_order.is_some()
            || self.rollback_monitor.is_some()
            || self.rollback_failure_action.is_some()
            || self.rollback_max_failure_ratio.is_some()
    }

    /// Applies the given flags to `spec`, whose update policy must be final.
    pub(crate) fn apply(&self, spec: &mut ServiceSpec) {
        if !self.is_given() {
            return;
        }
        let old = *spec.rollback_policy();
        let old_action = match old.failure_action {
            // A failed rollback cannot be rolled back.
            FailureAction::Rollback => FailureAction::Pause,
            other => other,
        };
        spec.rollback = Some(UpdatePolicy {
            parallelism: self.rollback_parallelism.unwrap_or(old.parallelism),
            delay: self.rollback_delay.unwrap_or(old.delay),
            failure_action: self.rollback_failure_action.unwrap_or(old_action),
            monitor: self.rollback_monitor.unwrap_or(old.monitor),
            max_failure_permille: self.rollback_max_failure_ratio.unwrap_or(old.max_failure_permille),
            order: self.rollback_order.unwrap_or(old.order),
        });
    }
}

fn action(text: &str) -> Result<FailureAction, String> {
    match spec::action(text) {
        Ok(FailureAction::Rollback) | Err(_) => Err("expected pause or continue".into()),
        Ok(action) => Ok(action),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_said_is_as_in_an_update() {
        let mut spec = ServiceSpec::default();
        spec.update.order = UpdateOrder::StartFirst;
        spec.update.failure_action = FailureAction::Rollback;
        RollbackFlags::default().apply(&mut spec);
        assert_eq!(spec.rollback, None);
        RollbackFlags { rollback_parallelism: Some(0), ..RollbackFlags::default() }.apply(&mut spec);
        let policy = spec.rollback.unwrap();
        assert_eq!((policy.parallelism, policy.order), (0, UpdateOrder::StartFirst));
        assert_eq!(policy.failure_action, FailureAction::Pause);
        assert!(action("rollback").is_err() && action("continue").is_ok());
    }
}
