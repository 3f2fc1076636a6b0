//! Step `start`: starts the program, and waits until it is healthy, or accepts connections.

use swarm_types::task::{ContainerStatus, Task};
use swarm_worker_executor::{ExecError, Missing};

use super::exit::status;
use super::work::Operation;
use super::{RuntimeExecutor, fatal, temporary};
use crate::container::{Cause, StartError, State};

impl RuntimeExecutor {
    pub(super) async fn start(&self, task: &Task) -> Result<ContainerStatus, ExecError> {
        Box::pin(self.pressure.make_room()).await;
        // The container mostly exists; it is created again if it was removed after a loss of power.
        let mut started = match self.prepare(task).await {
            Ok(()) => self.run(task).await,
            Err(e) => Err(e),
        };
        if let Ok(container) = &mut started {
            container.security = self.security_labels(task.id.as_str());
            // As in Docker, a container of `docker run` counts as running at once.
            if container.pid != 0 && !task.is_standalone() {
                started = self.until_ready(task, std::mem::take(container)).await;
            }
        }
        if started.as_ref().is_err_and(|error| !error.is_temporary()) {
            self.release(task.id).await;
        }
        started
    }

    /// Waits until a task counts as running. Its container has no process if it has ended before.
    async fn until_ready(
        &self,
        task: &Task,
        mut container: ContainerStatus,
    ) -> Result<ContainerStatus, ExecError> {
        let is_ready = match self.health.check(task.id) {
            Some(check) => {
                let is_reachable = || self.is_reachable(task);
                let is_healthy =
                    self.health.until_healthy(task.id, check, &mut container, &is_reachable).await;
                container.listening = self.listening(task).map(Box::new);
                is_healthy
            }
            None if task.attachments.is_empty() => true,
            None => {
                container.listening = self.until_serves(task, container.pid).await?.map(Box::new);
                container.listening.is_some()
            }
        };
        if is_ready {
            self.networks.service.start_relays(task.id, task.service).await;
        } else {
            container.pid = 0;
        }
        Ok(container)
    }

    /// Starts the program, unless it was started before.
    async fn run(&self, task: &Task) -> Result<ContainerStatus, ExecError> {
        let id = task.id.to_string();
        let containers = self.containers.with(&id);
        if self.starts.is_awaited(task.id) {
            containers
                .await_console(&id)
                .map_err(|e| ExecError::Temporary(format!("record the attached client: {e}")))?;
        }
        if containers.state(&id).map_err(temporary)? == Some(State::Created) {
            self.volumes.ensure_mounted(&id).await?;
        }
        self.leases.until_granted(task.id).await?;
        // Before the start, which continues if this call is cancelled.
        let forwarding = self.forwarder.start(containers, &id);
        forwarding.map_err(|e| ExecError::Temporary(format!("start the log driver: {e}")))?;
        let turn = self.volumes.hold_for_start(&id).await?;
        let started = self.containers.work.time(Operation::Start, containers.start(&id)).await;
        self.containers.usage.expire();
        drop(turn);
        self.starts.tried(task.id, started.is_ok());
        if started.is_ok() {
            self.volumes.note_start(&id);
            let _no_agent = self.containers.changes.send(task.id);
        }
        let pid = match started {
            Ok(started) => started.init.pid,
            Err(StartError::AlreadyStarted(_)) => {
                containers.until_started(&id).await;
                self.pid(&id).await?
            }
            Err(StartError::Failed { message, cause, .. }) => {
                self.images.suspect(&id);
                return Err(match cause {
                    Cause::NotFound => ExecError::Missing(Missing::File, message),
                    Cause::NotPermitted => ExecError::NotPermitted(message),
                    _ => ExecError::Fatal(message),
                });
            }
            Err(e @ StartError::NotFound(_)) => return Err(fatal(e)),
            Err(e @ (StartError::Supervisor { .. } | StartError::SupervisorDied { .. })) => {
                return Err(temporary(e));
            }
        };
        let (ports, attachments) = self.networks.started(task.id);
        let (exposed, without_userns) = (self.exposed(&id), self.without_userns(&id));
        let image_volumes = self.image_volumes(&id);
        Ok(ContainerStatus { ports, attachments, exposed, image_volumes, without_userns, ..status(&id, pid) })
    }

    /// Returns the PID of a container that was started before; 0 if its program has ended since.
    async fn pid(&self, id: &str) -> Result<i32, ExecError> {
        let containers = self.containers.with(id);
        if let Some(State::Running(started)) = containers.state(id).map_err(temporary)? {
            return Ok(started.init.pid);
        }
        let exit = containers.wait(id).await.map_err(temporary)?;
        match self.interruption(&exit).or(exit.error) {
            None => Ok(0),
            // The program never ran, or its result is unknown.
            Some(why) => Err(ExecError::Fatal(why)),
        }
    }
}
