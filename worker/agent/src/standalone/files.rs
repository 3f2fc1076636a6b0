//! Files of new containers, which `docker cp` reads and changes before the first start.

use swarm_types::id::TaskId;

use super::{Refusal, Shared, lock};

impl Shared {
    /// Creates the files of a new container. Removes the container if that fails, as Docker creates none then.
    pub(super) async fn make_files(&self, id: TaskId) -> Result<(), Refusal> {
        let task = lock(&self.all).by_id.get(&id).map(|entry| entry.container.task.clone());
        let Some(task) = task else { return Ok(()) };
        let Err(error) = self.executor.make_files(&task).await else { return Ok(()) };
        self.remove(id).await?;
        Err(match error.is_temporary() {
            true => Refusal::Failed(error.to_string()),
            false => Refusal::Invalid(error.to_string()),
        })
    }
}
