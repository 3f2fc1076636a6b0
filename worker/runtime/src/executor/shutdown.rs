//! Step `shutdown`: stops a container; and all of them when the system shuts down, while the network and file servers
//! are still available.

use std::time::Duration;

use futures::future::join_all;
use swarm_types::id::TaskId;
use swarm_worker_core::observed::KILLED;
use swarm_worker_executor::{ExecError, Exit};
use tokio::time::Instant;

use super::RuntimeExecutor;
use super::clients::Clients;
use crate::container::{Containers, State};

/// Time for a container to end after its grace period: without its file server, it cannot even be killed.
const PATIENCE: Duration = Duration::from_secs(15);
/// Time for log drivers to send the last lines. They send the rest after the next boot.
const LOG_FLUSH: Duration = Duration::from_secs(3);

impl RuntimeExecutor {
    /// Stops a task that gets no new connections, and lets its clients finish.
    pub(super) async fn shutdown(&self, task: TaskId) -> Result<Exit, ExecError> {
        let running = self.running_pid(task);
        // On the host's network, the sockets of the task cannot be told from others.
        let has_namespace = self.networks.links(task).namespace.is_some();
        let mut clients = running.filter(|_| has_namespace).and_then(Clients::of);
        if let Some(clients) = &mut clients {
            clients.until_closed().await;
        }
        let grace = self.grace_period(task.as_str());
        let grace_ends = Instant::now() + grace;
        let exit = self.shutdown_with(task, None, None).await?;
        let was_killed = running.is_some() && exit.code == KILLED && Instant::now() >= grace_ends;
        if let Some(clients) = &mut clients {
            clients.until_delivered(grace_ends).await;
        }
        self.release(task).await;
        let (_, failure) = self.health.last(task);
        Ok(Exit {
            interrupted: failure.or(exit.interrupted),
            killed_after: was_killed.then_some(grace),
            ..exit
        })
    }

    /// Returns the process of a container whose program runs.
    pub(super) fn running_pid(&self, task: TaskId) -> Option<u32> {
        match self.containers.with(task.as_str()).state(task.as_str()) {
            Ok(Some(State::Running(started))) => u32::try_from(started.init.pid).ok(),
            _ => None,
        }
    }

    fn grace_period(&self, id: &str) -> Duration {
        Duration::from_millis(self.containers.with(id).config(id).unwrap_or_default().stop_grace_ms)
    }

    /// Stops a container, optionally with another stop signal or grace period than its own.
    pub(super) async fn shutdown_with(
        &self,
        task: TaskId,
        signal: Option<i32>,
        grace: Option<Duration>,
    ) -> Result<Exit, ExecError> {
        let Some(exit) = self.containers.stop(task.as_str(), signal, grace).await? else {
            return Ok(Exit::default());
        };
        Box::pin(self.carry_over(task.as_str())).await?;
        self.volumes.note_end(task.as_str(), exit.finished_at_ms);
        Ok(self.exit(&exit))
    }

    /// Stops all containers, each with its own stop signal and grace period. The next daemon reports that their tasks
    /// have ended with their node.
    ///
    /// The agent must have ended before, so that no container is started meanwhile.
    pub async fn shutdown_all(&self) {
        let list = |containers: &Containers| {
            containers.list().unwrap_or_else(|error| {
                tracing::error!(%error, "cannot list containers: the system will kill them without their stop signals");
                Vec::new()
            })
        };
        let listed = self.containers.all().map(list).concat();
        let lives = |state: &State| matches!(state, State::Running(_) | State::Starting);
        let running = listed.iter().filter(|(_, state)| lives(state));
        join_all(running.map(|(id, _)| self.shutdown_with_node(id))).await;
        self.forwarder.flush(LOG_FLUSH).await;
    }

    async fn shutdown_with_node(&self, id: &str) {
        let containers = self.containers.with(id);
        if let Err(error) = containers.node_stops(id) {
            tracing::warn!(task.id = id, %error, "cannot record the node shutdown: the task will count as having exited on its own");
        }
        let grace = self.grace_period(id);
        let ended = self.shutdown_with(TaskId::new(id), None, None);
        match tokio::time::timeout(grace + PATIENCE, ended).await {
            Ok(Ok(exit)) => tracing::info!(task.id = id, exit.code = exit.code, "container stopped"),
            Ok(Err(error)) => tracing::warn!(task.id = id, %error, "container cannot be stopped"),
            Err(_) => tracing::warn!(task.id = id, "container did not exit after SIGKILL"),
        }
    }
}
