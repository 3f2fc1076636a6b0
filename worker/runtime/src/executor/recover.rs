//! Step `recover`: finds the containers of an earlier daemon, and removes the remains of others.

use std::collections::BTreeSet;

use swarm_types::id::TaskId;
use swarm_worker_executor::{ExecError, Found, FoundState, VolumeService};

use super::exit::status;
use super::{RuntimeExecutor, temporary};
use crate::container::{self, Containers, State};

impl RuntimeExecutor {
    pub(super) async fn recover(&self) -> Result<Vec<(TaskId, Found)>, ExecError> {
        if let Err(error) = self.volumes.thaw_left_over() {
            tracing::error!(%error, "containers may still be frozen after a backup: unpause them");
        }
        if let Err(error) = self.images.recover().await {
            // Not a reason to stop the recovery of tasks.
            tracing::warn!(%error, "remains of an earlier build cannot be removed yet");
        }
        let found = self.containers.tasks.recover().await.map_err(temporary)?;
        self.leases.recover(&found);
        self.resume_logs(&self.containers.tasks, &found);
        let others = self.containers.standalone.list().map_err(temporary)?.into_iter().map(|(id, _)| id);
        let ids: BTreeSet<String> = found.iter().map(|f| f.id.clone()).chain(others).collect();
        self.etc_files.keep_only(&ids).map_err(temporary)?;
        self.data.keep_only(&ids).map_err(temporary)?;
        self.ranges.keep_only(&ids).map_err(temporary)?;
        for id in found.iter().filter(|one| matches!(one.state, State::Exited(_))).map(|one| &one.id) {
            if let Err(error) = Box::pin(self.carry_over(id)).await {
                tracing::error!(task.id = id, %error, "anonymous volumes cannot be moved into their mounts, and are kept");
                self.volumes.keep(TaskId::new(id))?;
            }
        }
        let owners = ids.clone();
        self.volumes.blocking(move |volumes| volumes.keep_only(&owners)).await?;
        for owner in self.images.store.leases().into_keys().filter(|o| !ids.contains(o)) {
            self.images.store.release(&owner).map_err(temporary)?;
        }
        let found: Vec<_> = found.into_iter().map(|f| self.found(f)).collect();
        let alive = |(id, f): &(TaskId, Found)| (!matches!(f.state, FoundState::Exited(_))).then_some(*id);
        let alive: BTreeSet<TaskId> = found.iter().filter_map(alive).collect();
        self.networks.keep_only(&alive).await?;
        Ok(found.into_iter().map(|found| self.with_links(found)).collect())
    }

    pub(super) async fn recover_standalone(&self) -> Result<Vec<(TaskId, Found)>, ExecError> {
        let found = self.containers.standalone.recover().await.map_err(temporary)?;
        self.resume_logs(&self.containers.standalone, &found);
        let mut all = Vec::with_capacity(found.len());
        for container in found {
            let is_running = matches!(container.state, State::Running(_));
            let found = self.with_links(self.found(container));
            if !is_running {
                self.networks.detach(found.0).await?;
            }
            all.push(found);
        }
        self.volumes.finish_left_over();
        Ok(all)
    }

    fn resume_logs(&self, containers: &Containers, found: &[container::Found]) {
        for container::Found { id, .. } in found.iter().filter(|one| one.state != State::Created) {
            if let Err(error) = self.forwarder.start(containers, id) {
                tracing::warn!(task.id = id, %error, "cannot start the log driver: logs are only kept on the node");
            }
        }
    }

    /// Reports a running container that was never healthy as created: it is started again, which waits for its health.
    fn found(&self, found: container::Found) -> (TaskId, Found) {
        let (pid, state) = match found.state {
            State::Running(_) if self.health.is_unproven(TaskId::new(&found.id)) => (0, FoundState::Created),
            State::Running(started) => (started.init.pid, FoundState::Running),
            State::Exited(exit) => (0, FoundState::Exited(self.exit(&exit))),
            State::Created | State::Starting | State::Lost => (0, FoundState::Created),
        };
        let task = TaskId::new(&found.id);
        let mut container = status(&found.id, pid);
        if state == FoundState::Running {
            container.health = self.health.resumed(task);
        }
        (task, Found { container, state })
    }

    pub(super) fn with_links(&self, (id, mut found): (TaskId, Found)) -> (TaskId, Found) {
        let links = self.networks.links(id);
        found.container.security = self.security_labels(id.as_str());
        (found.container.ports, found.container.attachments) = (links.ports, links.given);
        found.container.exposed = self.exposed(id.as_str());
        found.container.image_volumes = self.image_volumes(id.as_str());
        found.container.changed_mounts = self.changed_mounts(id.as_str());
        found.container.without_userns = self.without_userns(id.as_str());
        (id, found)
    }
}
