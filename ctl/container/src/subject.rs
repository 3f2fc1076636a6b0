//! The container that a verb is applied to.

use swarm_ctl_base::client::Client;
use swarm_ctl_base::docker_api::DockerApi;
use swarm_ctl_base::error::{Failure, Outcome};

use super::task::{self, RunningTask};

/// A container, with the connection that reaches it.
pub enum Subject<'a> {
    /// A task on any node.
    Task(&'a Client, RunningTask),
    /// A container by its name or id in Docker's API.
    Container(&'a DockerApi, &'a str),
}

impl<'a> Subject<'a> {
    /// Returns the running task with this name or id, or one of the service with this name.
    pub async fn task(client: &'a Client, reference: &str) -> Outcome<Subject<'a>> {
        Ok(Subject::Task(client, task::running(client, reference).await?))
    }
}

/// Returns the id of the running task `name`, if `failure` is that Docker's API has no container of this name. That API
/// accepts the ids of tasks, but not names such as `web.3`. Otherwise returns `failure`.
pub async fn task_instead(api: &DockerApi, name: &str, failure: Failure) -> Outcome<String> {
    if !failure.is_missing() {
        return Err(failure);
    }
    let Ok(client) = Client::to(api.target()).await else { return Err(failure) };
    Box::pin(task::running(&client, name)).await.map(|task| task.id).or(Err(failure))
}
