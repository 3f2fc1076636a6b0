//! Changes a container's resource limits, for `docker update`.

use std::sync::Arc;

use swarm_types::standalone::settings::StandaloneSettings;
use swarm_types::task::resources::Limits;
use swarm_worker_executor::ExecError;

use super::{Container, Refusal, StandaloneContainers, State};

impl StandaloneContainers {
    /// Returns a warning for each limit of a new container that this node cannot enforce.
    pub fn unsupported(&self, container: &Container) -> Vec<String> {
        let spec = &container.task.spec;
        self.shared.executor.unsupported(spec.resources.limits, &spec.standalone.kernel_limits)
    }

    /// Changes the limits of a container, immediately if it runs. An empty value or 0 keeps the old limit.
    ///
    /// # Errors
    /// The container does not exist, the limits contradict each other, or the kernel refuses one, for example a memory
    /// limit below the current usage.
    pub async fn limit(
        &self,
        container_id: &str,
        change: Limits,
        settings: &StandaloneSettings,
    ) -> Result<(), Refusal> {
        self.ready().await;
        let (id, state, before, old) = self.shared.look(container_id, |entry| {
            let task = &entry.container.task;
            (task.id, entry.container.state, task.spec.resources.limits, task.spec.standalone.clone())
        })?;
        let or = |new: u64, old: u64| if new == 0 { old } else { new };
        let limits = Limits {
            nano_cpus: or(change.nano_cpus, before.nano_cpus),
            memory_bytes: or(change.memory_bytes, before.memory_bytes),
            pids: or(change.pids, before.pids),
        };
        let settings = old.with(settings);
        settings.check(limits.memory_bytes).map_err(|why| Refusal::Invalid(why.into()))?;
        if matches!(state, State::Running | State::Paused) {
            self.shared.executor.limit(id, limits, &settings).map_err(|error| match error {
                ExecError::Fatal(why) => Refusal::Invalid(why),
                other => other.into(),
            })?;
        }
        self.shared.change(container_id, |entry| {
            let spec = Arc::make_mut(&mut entry.container.task.spec);
            (spec.resources.limits, spec.standalone) = (limits, settings);
        })
    }
}
