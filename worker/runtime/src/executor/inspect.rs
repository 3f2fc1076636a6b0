//! The current state of a task's container, for clients.

use swarm_types::container::health::{HealthState, HealthStatus};
use swarm_types::id::TaskId;
use swarm_types::time::Timestamp;
use swarm_worker_executor::{ExecError, Found, FoundState, Inspected};

use super::exit::status;
use super::{RuntimeExecutor, temporary};
use crate::container::State;

impl RuntimeExecutor {
    pub(super) fn inspect(&self, task: TaskId) -> Result<Option<Inspected>, ExecError> {
        let (containers, id) = (&self.containers.tasks, task.as_str());
        let Some(state) = containers.state(id).map_err(temporary)? else { return Ok(None) };
        // Another version may have written one that cannot be read.
        let config = containers.config(id).unwrap_or_default();
        let started = containers.start_record(id);
        let (pid, state) = match state {
            State::Running(started) => (started.init.pid, FoundState::Running),
            State::Exited(_) if containers.check_layer(id).is_err() => return Ok(None),
            State::Exited(exit) => (0, FoundState::Exited(self.exit(&exit))),
            // The next wait records the exit.
            State::Lost if started.is_some() => (0, FoundState::Running),
            State::Created | State::Starting | State::Lost => (0, FoundState::Created),
        };
        let started = started.filter(|_| state != FoundState::Created);
        let (_, mut found) = self.with_links((task, Found { container: status(id, pid), state }));
        let unchecked = || {
            let state = if containers.was_healthy(id) { HealthState::Healthy } else { HealthState::Starting };
            HealthStatus { state, ..HealthStatus::default() }
        };
        found.container.health = config.health.map(|_| self.health.last(task).0.unwrap_or_else(unchecked));
        let started = Timestamp(started.map_or(0, |started| started.started_at_ms));
        Ok(Some(Inspected { found, started, stop_signal: config.stop_signal }))
    }
}
