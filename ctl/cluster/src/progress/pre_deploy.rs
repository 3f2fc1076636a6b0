//! Progress and failure of the steps before a release and after its rollback.

use swarm_types::service::Service;
use swarm_types::service::pre_deploy::RunState;
use swarm_types::service::rollout::RolloutFailure;

use super::trouble::What;
use super::{Progress, Verdict};

impl Progress {
    /// Returns what the change waits for, if that is a step.
    pub(super) fn step_message(&self) -> Option<&str> {
        let service = self.service.as_ref()?;
        let undo = service.undo_run().filter(|run| run.state == RunState::Running);
        let pending = service.pending().filter(|pending| pending.is_open());
        undo.or(pending.map(|pending| &pending.run)).map(|run| run.message.as_str())
    }

    /// Returns the state of the data after a rollback, if a step had migrated it.
    pub(super) fn migration_note(&self) -> Option<String> {
        self.service.as_ref()?.migration_note()
    }

    /// Returns the verdict if the managers report that a step has ended the change.
    pub(super) fn of_step(&self, service: &Service, failure: &RolloutFailure) -> Verdict {
        let pending = service.pending();
        let is_cancelled = pending.is_some_and(|pending| pending.run.state == RunState::Cancelled);
        let is_undo_failed = service.undo_run().is_some_and(|run| run.state == RunState::Failed);
        if is_cancelled && self.wait.rollback && !is_undo_failed {
            return Verdict::Converged;
        }
        let name = &service.spec.annotations.name;
        let message = match pending {
            Some(_) if service.is_unreleased() => format!("{name} has no tasks: {}", failure.message),
            Some(_) => format!("{name} keeps running unchanged: {}", failure.message),
            None => format!("{name}: {}", failure.message),
        };
        self.failed(What::Step { message, task: failure.task.to_string() }, None)
    }
}

/// Returns the message about a failed step with the last lines of its task.
pub(super) fn with_lines(mut message: String, task: &str, lines: &[String]) -> String {
    if lines.is_empty() {
        return message;
    }
    for line in lines {
        message.push_str("\n  | ");
        message.push_str(line);
    }
    format!("{message}\nMore: swarmctl service logs {task}")
}
