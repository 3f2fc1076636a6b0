//! Task lists from a manager, or a worker's own tasks.

use std::collections::BTreeMap;

use swarm_gateway_model::summary::ContainerSummary;
use swarm_proto::client;
use swarm_proto::refusal::Refusal;
use swarm_proto::v1::{self, InfoRequest, ListContainersRequest, ListTasksResponse};
use swarm_types::task::Task;
use tonic::{Code, Status};

use super::Client;
use crate::docker_api::{DockerApi, Route};
use crate::endpoint::Globals;
use crate::error::{Failure, Outcome};

/// Tasks, and the names of nodes by id.
#[derive(Debug, Default)]
pub struct Tasks {
    pub tasks: Vec<Task>,
    pub node_names: BTreeMap<String, String>,
}

impl Client {
    /// Returns all tasks, or those of one service. A worker returns only the tasks that it runs itself.
    pub async fn tasks(&self, service: Option<&str>) -> Outcome<Tasks> {
        let services = service.into_iter().map(str::to_owned).collect();
        match self.stored_tasks(services, Vec::new()).await {
            Ok(answer) => Ok(Tasks { tasks: read(answer.tasks)?, node_names: answer.node_names }),
            Err(status) => self.own_tasks(service, status).await,
        }
    }

    /// Returns the tasks of services and nodes, given by name or id, as managers store them; all tasks without any.
    pub async fn stored_tasks(
        &self,
        services: Vec<String>,
        nodes: Vec<String>,
    ) -> Result<ListTasksResponse, Status> {
        client::tasks(self.control(), services, nodes).await
    }

    /// Returns the tasks of the connected worker. `status`: the error with which it refused the call for managers.
    async fn own_tasks(&self, service: Option<&str>, status: Status) -> Outcome<Tasks> {
        let info = match Refusal::of(&status) == Some(Refusal::NotAManager) {
            true => self.local().info(InfoRequest {}).await.map(tonic::Response::into_inner).ok(),
            false => None,
        };
        let Some(info) = info.filter(|info| !info.node_id.is_empty()) else { return Err(status.into()) };
        let listed =
            client::standalone(self.channel.clone()).list_containers(ListContainersRequest::default()).await;
        let mut tasks = read(listed?.into_inner().tasks)?;
        if let Some(service) = service {
            tasks.retain(|task| task.service_annotations.name == service || task.service.as_str() == service);
            if tasks.is_empty() {
                return Err(Failure::NotFound(format!("no task of {service} is on this node")));
            }
        }
        // Later calls go directly to this worker, because a call with a node id would need a manager.
        let _known = self.worker.set(info.node_id.clone());
        Ok(Tasks { tasks, node_names: [(info.node_id, info.hostname)].into() })
    }

    /// Returns the ids and names of the containers that users started on the connected node. None after an error: older
    /// daemons have no such containers.
    pub async fn standalone_containers(&self, globals: &Globals) -> Vec<(String, String)> {
        let listed =
            client::standalone(self.channel.clone()).list_containers(ListContainersRequest::default()).await;
        match listed {
            Ok(listed) => {
                let name = |task: v1::Task| task.service_annotations.map(|own| own.name).unwrap_or_default();
                let containers = listed.into_inner().containers.into_iter();
                containers.map(|one| (one.container_id, one.task.map(name).unwrap_or_default())).collect()
            }
            // Managers on other machines answer this only over Docker's API.
            Err(status) if status.code() == Code::Unimplemented => {
                let listed = standalone(globals, &[], true).await.unwrap_or_default();
                listed.iter().map(|one| (one.id.clone(), one.name().to_owned())).collect()
            }
            Err(_) => Vec::new(),
        }
    }

    /// True if the connected node is a worker. Known after a call of [`Client::tasks`].
    pub fn is_worker(&self) -> bool {
        self.worker.get().is_some()
    }
}

/// Returns the containers that users started on the called node, not those of tasks.
pub async fn standalone(globals: &Globals, filter: &[String], all: bool) -> Outcome<Vec<ContainerSummary>> {
    let filter: Vec<String> = filter.iter().cloned().chain(["is-task=false".to_owned()]).collect();
    let route = Route::new(&["containers", "json"]).when("all", all).filtered(&filter)?;
    DockerApi::new(globals)?.list(route).await
}

/// Returns the name of a task: `web.1`, or `web.NODE` for a global service.
pub fn task_name(task: &Task, names: &BTreeMap<String, String>, no_resolve: bool) -> String {
    match names.get(task.node.as_str()) {
        Some(node) if task.slot == 0 && !no_resolve => format!("{}.{node}", task.service_annotations.name),
        _ => task.name(),
    }
}

fn read(tasks: Vec<v1::Task>) -> Outcome<Vec<Task>> {
    Ok(tasks.into_iter().map(Task::try_from).collect::<Result<_, _>>()?)
}
