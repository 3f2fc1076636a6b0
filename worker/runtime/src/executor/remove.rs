//! Step `remove`: removes a container with all that belongs to it on this node.

use swarm_types::id::TaskId;
use swarm_worker_executor::ExecError;

use super::work::Operation;
use super::{RuntimeExecutor, temporary};

impl RuntimeExecutor {
    pub(super) async fn remove(&self, task: TaskId) -> Result<(), ExecError> {
        let id = task.to_string();
        let work = &self.containers.work;
        if self.forwarder.is_active(&id) {
            self.containers.with(&id).end(&id).await.map_err(temporary)?;
            self.forwarder.release(&id);
        }
        let removing = self.containers.with(&id).remove(&id);
        work.time(Operation::Delete, removing).await.map_err(temporary)?;
        self.leases.forget(task);
        work.time(Operation::Detach, self.networks.detach(task)).await?;
        self.ranges.release(&id).map_err(temporary)?;
        self.etc_files.remove(&id).map_err(temporary)?;
        self.images.store.release(&id).map_err(temporary)?;
        self.data.remove(&id).map_err(temporary)?;
        self.volumes.blocking(move |volumes| volumes.remove_of(&id)).await?;
        self.health.forget(task);
        self.closed_ports.forget(task);
        Ok(())
    }
}
