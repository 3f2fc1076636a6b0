//! Endpoints for tasks.

use http::StatusCode;
use swarm_gateway_model::docker_service::task as object;
use swarm_gateway_model::filter::task::TaskFilter;
use swarm_proto::{client, v1};
use swarm_types::task::Task;

use super::{all, sent};
use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Reply};

pub(super) async fn get(daemon: &Daemon, reference: &str) -> Outcome<Task> {
    let request = v1::GetTaskRequest { reference: reference.to_owned() };
    Ok(Task::try_from(sent(daemon.control().get_task(request).await?.into_inner().task)?)?)
}

/// Returns all tasks of the cluster.
pub(super) async fn stored(daemon: &Daemon) -> Outcome<Vec<Task>> {
    all(client::tasks(daemon.control(), Vec::new(), Vec::new()).await?.tasks)
}

/// Returns the tasks of a service.
pub(super) async fn of_service(daemon: &Daemon, service: &str) -> Outcome<Vec<Task>> {
    all(client::tasks(daemon.control(), vec![service.to_owned()], Vec::new()).await?.tasks)
}

pub(crate) async fn list(daemon: &Daemon, call: &Call) -> Outcome<Reply> {
    let mut filters = call.filters()?;
    let services = filters.take("service");
    let mut nodes = Vec::new();
    for node in filters.take("node") {
        nodes.push(super::node::reference(daemon, &node).await?);
    }
    // Managers return tasks that match either filter, Docker those that match both.
    if !services.is_empty() {
        nodes.drain(..).for_each(|node| filters.add("node", &node));
    }
    let filter = TaskFilter::new(filters)?;
    let listed = client::tasks(daemon.control(), services, nodes).await?;
    let services = match filter.needs_services() {
        true => super::service::stored(daemon).await?,
        false => Vec::new(),
    };
    let networks = super::network::stored(daemon).await?;
    let shown = move || {
        let mut tasks: Vec<Task> = all(listed.tasks)?;
        tasks.retain(|task| {
            let node = listed.node_names.get(task.node.as_str());
            filter.fits(task, node.map(String::as_str), &services)
        });
        Ok(reply::json(&tasks.iter().map(|task| object(task, &networks)).collect()))
    };
    // On a thread of its own: the daemon's heartbeats must not wait for a long list.
    let failed = |e| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, format!("list tasks: {e}"));
    tokio::task::spawn_blocking(shown).await.map_err(failed)?
}

pub(crate) async fn inspect(daemon: &Daemon, id: &str) -> Outcome<Reply> {
    let task = get(daemon, id).await?;
    let networks = super::network::stored(daemon).await?;
    Ok(reply::json(&object(&task, &networks)))
}
