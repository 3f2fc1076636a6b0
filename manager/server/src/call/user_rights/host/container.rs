//! Checks the calls that create, change or enter a container.

use bytes::Bytes;
use swarm_manager_core::control::host_limit::{self, Object};
use swarm_manager_core::control::resolve;
use swarm_proto::v1;
use swarm_proto::v1::node_api_client::NodeApiClient;
use swarm_proto::v1::standalone_client::StandaloneClient;
use swarm_types::container::MountKind;
use swarm_types::container::user_namespace::Userns;
use swarm_types::id::TaskId;
use swarm_types::network::{NetworkDriver, NetworkSpec};
use swarm_types::task::Task;
use tonic::Status;

use super::Guard;
use crate::call::serve::Calls;
use crate::call::status::malformed;
use crate::call::user_rights::request::{no_rule, read};

/// A standalone container.
pub(super) struct Container {
    /// Its ID for Docker clients.
    id: String,
    pub(super) task: Task,
}

fn task_of(container: &mut v1::StandaloneContainer) -> Result<Task, Status> {
    container.task.take().unwrap_or_default().try_into().map_err(malformed)
}

/// Returns the standalone containers of this node; none without its API.
pub(super) async fn list(own: Option<Calls>) -> Result<Vec<Container>, Status> {
    let Some(own) = own else { return Ok(Vec::new()) };
    let mut client = StandaloneClient::new(own).max_decoding_message_size(usize::MAX);
    let listed =
        client.list_containers(v1::ListContainersRequest { without_tasks: true }).await?.into_inner();
    listed
        .containers
        .into_iter()
        .map(|mut one| Ok(Container { task: task_of(&mut one)?, id: one.container_id }))
        .collect()
}

impl Guard<'_> {
    pub(super) fn check_container(&self, rpc: &str, first: &Bytes) -> Result<(), Status> {
        let no_start = || Err(Status::invalid_argument("the first message names no task"));
        match rpc {
            "NodeApi/Exec" => match read::<v1::ExecRequest>(first)?.message {
                Some(v1::exec_request::Message::Start(start))
                    if start.privileged || !start.image.is_empty() =>
                {
                    Err(self.refusal(
                        "`exec --privileged` and `debug` are not allowed, because they add privileges",
                    ))
                }
                Some(v1::exec_request::Message::Start(start)) => self.task(&start.task_id),
                _ => no_start(),
            },
            "NodeApi/OpenPort" => match read::<v1::OpenPortRequest>(first)?.message {
                Some(v1::open_port_request::Message::Start(start)) => self.task(&start.task_id),
                _ => no_start(),
            },
            "NodeApi/WriteFiles" => match read::<v1::WriteFilesRequest>(first)?.message {
                Some(v1::write_files_request::Message::Start(start)) => self.task(&start.task_id),
                _ => no_start(),
            },
            "NodeApi/ReadFiles" => self.task(&read::<v1::ReadFilesRequest>(first)?.task_id),
            "NodeApi/SignalTaskContainer" => {
                self.task(&read::<v1::SignalTaskContainerRequest>(first)?.task_id)
            }
            "NodeApi/RemoveTaskContainer" => {
                self.task(&read::<v1::RemoveTaskContainerRequest>(first)?.task_id)
            }
            "NodeApi/CommitContainer" => {
                let request: v1::CommitContainerRequest = read(first)?;
                request.names.iter().try_for_each(|name| self.unchanged(Object::Image(name)))?;
                self.task(&request.task_id)
            }
            "Standalone/StartContainer" => {
                self.container(&read::<v1::StartContainerRequest>(first)?.container_id)
            }
            "Standalone/StopContainer" => {
                self.container(&read::<v1::StopContainerRequest>(first)?.container_id)
            }
            "Standalone/SignalContainer" => {
                self.container(&read::<v1::SignalContainerRequest>(first)?.container_id)
            }
            "Standalone/PauseContainer" => {
                self.container(&read::<v1::PauseContainerRequest>(first)?.container_id)
            }
            "Standalone/RemoveContainer" => {
                self.container(&read::<v1::RemoveContainerRequest>(first)?.container_id)
            }
            "Standalone/ChangeContainer" => self.change(&read(first)?),
            "Standalone/CreateNetwork" => self.new_network(read(first)?),
            _ => Err(no_rule(rpc)),
        }
    }

    /// Checks access to a task or standalone container, by its whole ID as nodes find it.
    fn task(&self, id: &str) -> Result<(), Status> {
        let missing = || Status::not_found(format!("task {id} not found"));
        self.enter(self.find(id.parse().map_err(|_| missing())?).ok_or_else(missing)?)
    }

    fn find(&self, id: TaskId) -> Option<&Task> {
        let mut standalone = self.containers.iter().map(|container| &container.task);
        self.view.task(&id).map(AsRef::as_ref).or_else(|| standalone.find(|task| task.id == id))
    }

    /// A program in a container gets all that the container has.
    fn enter(&self, task: &Task) -> Result<(), Status> {
        let name = &task.service_annotations.name;
        self.unchanged(Object::Service(task.service))?;
        match host_limit::forbidden(&self.view, &self.protected, name, &task.spec) {
            Some(setting) => {
                Err(self.refusal(&format!("access to {name} is denied, because it has {setting}")))
            }
            None => Ok(()),
        }
    }

    fn container(&self, id: &str) -> Result<(), Status> {
        let found = self.containers.iter().find(|container| container.id == id);
        self.enter(&found.ok_or_else(|| Status::not_found(format!("No such container: {id}")))?.task)
    }

    fn change(&self, request: &v1::ChangeContainerRequest) -> Result<(), Status> {
        let isolation = request.settings.as_ref().and_then(|settings| settings.isolation.as_ref());
        if isolation.is_some_and(|isolation| *isolation != v1::Isolation::default()) {
            return Err(self.refusal("the isolation of a container may not be changed"));
        }
        request.join.iter().try_for_each(|place| self.network(&place.network_id))?;
        self.container(&request.container_id)
    }

    fn network(&self, reference: &str) -> Result<(), Status> {
        let id =
            resolve::network(&self.view, reference).map(|network| network.id).ok().or(reference.parse().ok());
        id.map_or(Ok(()), |id| self.unchanged(Object::Network(id)))
    }

    fn new_network(&self, request: v1::CreateNetworkRequest) -> Result<(), Status> {
        let spec = NetworkSpec::try_from(request.spec.unwrap_or_default()).map_err(malformed)?;
        match spec.driver == NetworkDriver::Bridge {
            true => Ok(()),
            false => Err(self.refusal(&format!(
                "network {} may not have a driver other than bridge",
                spec.annotations.name
            ))),
        }
    }

    /// Returns the request with a required user namespace, where those are on.
    pub(super) async fn new_container(
        &self,
        request: v1::CreateContainerRequest,
    ) -> Result<v1::CreateContainerRequest, Status> {
        let mut container = request.container.unwrap_or_default();
        let task = task_of(&mut container)?;
        let name = &task.service_annotations.name;
        let setting = host_limit::forbidden(&self.view, &self.protected, name, &task.spec)
            .or_else(|| host_limit::log_option(None, &task.spec.container.log));
        if let Some(setting) = setting.or(self.own_volume_of_host(&task).await?) {
            return Err(self.refusal(&format!("container {name} may not have {setting}")));
        }
        host_limit::joined(&task.spec).try_for_each(|other| self.task(other.as_str()))?;
        // Only the managers set the other fields of a task, and a node would obey them.
        let Task { mut spec, service_annotations, .. } = task;
        if self.view.cluster().is_some_and(|cluster| cluster.has_user_namespaces()) {
            std::sync::Arc::make_mut(&mut spec).container.privileges.userns = Userns::Required;
        }
        container.task = Some((&Task { spec, service_annotations, ..Task::default() }).into());
        Ok(v1::CreateContainerRequest { container: Some(container) })
    }

    /// Returns a mount of a volume that only this node knows, and that is a path of the host.
    async fn own_volume_of_host(&self, task: &Task) -> Result<Option<String>, Status> {
        let is_named =
            |source: &String, kind: &MountKind| matches!(kind, MountKind::Volume(_)) && !source.is_empty();
        for mount in task.spec.container.mounts.iter().filter(|mount| is_named(&mount.source, &mount.kind)) {
            let Some(own) = self.own.clone() else { break };
            let request = v1::ListOwnVolumesRequest { name: mount.source.clone(), without_sizes: true };
            let listed = NodeApiClient::new(own).list_own_volumes(request).await?.into_inner();
            if listed.volumes.iter().any(|volume| host_limit::is_host_path(&volume.options)) {
                return Ok(Some(format!("the volume {}, which is a path or disk of the host", mount.source)));
            }
        }
        Ok(None)
    }
}
