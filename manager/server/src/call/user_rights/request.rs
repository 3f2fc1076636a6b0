//! Checks that the objects in a request belong to the user's stacks. Those of others are reported as missing.

use bytes::Bytes;
use prost::Message;
use swarm_manager_core::control::stack_limit::{self, Kind};
use swarm_manager_core::control::{Denied, resolve};
use swarm_proto::convert::data_kind;
use swarm_proto::v1;
use swarm_types::id::TaskId;
use swarm_types::rights::{Right, Rights};
use tonic::Status;
use v1::cluster_change::Change;
use v1::dry_run_command::Command;

use super::{Scope, beyond};
use crate::call::status::{denied, malformed};

/// Checks the first message of a call, such as `Control/GetService`.
pub(super) fn check(scope: &Scope, rpc: &str, first: &Bytes) -> Result<(), Status> {
    let service = |reference: &str| scope.find(Kind::Service, reference);
    match rpc {
        "Control/GetService" => service(&read::<v1::GetServiceRequest>(first)?.reference),
        "Control/GetServiceHistory" => service(&read::<v1::GetServiceHistoryRequest>(first)?.reference),
        "Control/RunService" => service(&read::<v1::RunServiceRequest>(first)?.reference),
        "Control/GetTask" => scope.find(Kind::Task, &read::<v1::GetTaskRequest>(first)?.reference),
        "Control/GetNetwork" => scope.find(Kind::Network, &read::<v1::GetNetworkRequest>(first)?.reference),
        "Control/GetVolume" => scope.find(Kind::Volume, &read::<v1::GetVolumeRequest>(first)?.reference),
        "Control/CreateVolume" => scope.new_volume(read(first)?),
        "Control/RemoveVolume" => {
            scope.find(Kind::Volume, &read::<v1::RemoveVolumeRequest>(first)?.reference)
        }
        "Control/GetData" => {
            let request: v1::GetDataRequest = read(first)?;
            scope.find_data(request.kind, &request.reference)
        }
        "Control/UpdateService" => service(&read::<v1::UpdateServiceRequest>(first)?.service_id),
        "Control/RemoveService" => service(&read::<v1::RemoveServiceRequest>(first)?.reference),
        "Control/RemoveNetwork" => change(scope, &Change::RemoveNetwork(read(first)?)),
        "Control/UpdateData" => change(scope, &Change::UpdateData(read(first)?)),
        "Control/RemoveData" => change(scope, &Change::RemoveData(read(first)?)),
        "Control/PullImage" => {
            let request: v1::PullImageRequest = read(first)?;
            let refusal = stack_limit::pull_refusal(&scope.view(), &scope.rights, &request.image);
            refusal.filter(|_| !request.only_look).map_or(Ok(()), |why| Err(beyond(&scope.rights, &why)))
        }
        "Control/Apply" => apply(scope, &read(first)?),
        "Control/DryRun" => {
            let commands = read::<v1::DryRunRequest>(first)?.commands.into_iter();
            commands.filter_map(|one| one.command).try_for_each(|command| match command {
                Command::Apply(request) => apply(scope, &request),
                Command::RunService(request) => service(&request.reference),
                _ => Err(beyond(&scope.rights, "only changes of services and stacks have a dry run")),
            })
        }
        "Control/GetReasons" => reasons(scope, &read(first)?),
        "Control/Watch" => {
            let request: v1::WatchRequest = read(first)?;
            if request.service.is_empty() { Ok(()) } else { service(&request.service) }
        }
        "Control/ListTasks" => {
            read::<v1::ListTasksRequest>(first)?.services.iter().try_for_each(|name| service(name))
        }
        "Control/Logs" => {
            let request: v1::LogsRequest = read(first)?;
            if request.services.is_empty() && request.tasks.is_empty() {
                return Err(Status::invalid_argument("specify a service or a task"));
            }
            request.services.iter().try_for_each(|name| service(name))?;
            request.tasks.iter().try_for_each(|task| scope.find(Kind::Task, task))
        }
        "NodeApi/ReadRequests" => service(&read::<v1::ReadRequestsRequest>(first)?.service),
        _ => of_node(scope, rpc, first),
    }
}

fn apply(scope: &Scope, request: &v1::ApplyRequest) -> Result<(), Status> {
    if request.safeguards.values().any(|one| !one.login_routes.is_empty()) {
        return Err(beyond(
            &scope.rights,
            "a service with an authentication service can be restored only by an admin",
        ));
    }
    request.changes.iter().filter_map(|one| one.change.as_ref()).try_for_each(|one| change(scope, one))
}

/// Checks the object that the call will find: a service before a task. The findings about a node name all of its services.
fn reasons(
    scope: &Scope,
    v1::GetReasonsRequest { kind, reference }: &v1::GetReasonsRequest,
) -> Result<(), Status> {
    let is_no_service = || matches!(resolve::service(&scope.view(), reference), Err(Denied::NotFound { .. }));
    match kind.as_str() {
        "service" => scope.find(Kind::Service, reference),
        "task" => scope.find(Kind::Task, reference),
        "" if is_no_service() => {
            scope.find(Kind::Task, reference).map_err(|_| missing(Kind::Service, reference))
        }
        "" => scope.find(Kind::Service, reference),
        _ => Err(beyond(&scope.rights, "only the reasons of services and tasks are shown")),
    }
}

fn change(scope: &Scope, change: &Change) -> Result<(), Status> {
    match change {
        Change::UpdateService(c) => scope.find(Kind::Service, &c.service_id),
        Change::RemoveService(c) => scope.find(Kind::Service, &c.reference),
        Change::RemoveNetwork(c) => scope.find(Kind::Network, &c.reference),
        Change::UpdateData(c) => scope.find_data(c.kind, &c.reference),
        Change::RemoveData(c) => scope.find_data(c.kind, &c.reference),
        Change::CreateVolume(c) => scope.new_volume(c.clone()),
        // New objects are checked with the changes of the command.
        _ => Ok(()),
    }
}

fn of_node(scope: &Scope, rpc: &str, first: &Bytes) -> Result<(), Status> {
    let no_start = || Err(Status::invalid_argument("the first message names no task"));
    match rpc {
        "NodeApi/ListProcesses" => scope.task(&read::<v1::ListProcessesRequest>(first)?.task_id, Right::View),
        "NodeApi/ListChangedFiles" => {
            scope.task(&read::<v1::ListChangedFilesRequest>(first)?.task_id, Right::View)
        }
        "NodeApi/ReadLog" => scope.task(&read::<v1::ReadLogRequest>(first)?.task_id, Right::View),
        "NodeApi/ReadLogs" => {
            let request: v1::ReadLogsRequest = read(first)?;
            if request.task_ids.is_empty() {
                return no_start();
            }
            request.task_ids.iter().try_for_each(|id| scope.task(id, Right::View))
        }
        "NodeApi/ReadFiles" => scope.task(&read::<v1::ReadFilesRequest>(first)?.task_id, Right::Exec),
        "NodeApi/Exec" => match read::<v1::ExecRequest>(first)?.message {
            Some(v1::exec_request::Message::Start(start)) if start.privileged || !start.image.is_empty() => {
                Err(beyond(
                    &scope.rights,
                    "`exec --privileged` and `debug` are not allowed: they add privileges",
                ))
            }
            Some(v1::exec_request::Message::Start(start)) => scope.task(&start.task_id, Right::Exec),
            _ => no_start(),
        },
        "NodeApi/OpenPort" => match read::<v1::OpenPortRequest>(first)?.message {
            Some(v1::open_port_request::Message::Start(start)) => scope.task(&start.task_id, Right::Exec),
            _ => no_start(),
        },
        "NodeApi/WriteFiles" => match read::<v1::WriteFilesRequest>(first)?.message {
            Some(v1::write_files_request::Message::Start(start)) => scope.task(&start.task_id, Right::Exec),
            _ => no_start(),
        },
        _ => Err(no_rule(rpc)),
    }
}

/// Checks that only a user with `exec` chooses the arguments of `ps`.
pub(super) fn check_ps(rights: &Rights, first: &Bytes) -> Result<(), Status> {
    if rights.has(Right::Exec) || read::<v1::ListProcessesRequest>(first)?.ps_args.is_empty() {
        return Ok(());
    }
    Err(beyond(rights, "`top` takes no options: they can show the environment of a process"))
}

/// Returns the refusal of a call whose row in the table has no rule.
pub(super) fn no_rule(rpc: &str) -> Status {
    Status::permission_denied(format!("{rpc} cannot be limited to stacks, or kept from the hosts"))
}

pub(super) fn read<M: Message + Default>(first: &Bytes) -> Result<M, Status> {
    M::decode(first.clone()).map_err(|e| Status::invalid_argument(format!("read the request: {e}")))
}

fn missing(kind: Kind, name: &str) -> Status {
    denied(&Denied::NotFound { kind: kind.as_str(), name: name.to_owned() })
}

impl Scope {
    fn find(&self, kind: Kind, reference: &str) -> Result<(), Status> {
        let is_visible = stack_limit::is_visible(&self.view(), &self.rights, kind, reference);
        if is_visible.map_err(|e| denied(&e))? { Ok(()) } else { Err(missing(kind, reference)) }
    }

    /// The creation of an equal volume succeeds without a change, which would confirm the options of another stack's.
    fn new_volume(&self, request: v1::CreateVolumeRequest) -> Result<(), Status> {
        let name = request.spec.and_then(|spec| spec.annotations).unwrap_or_default().name;
        if stack_limit::is_visible(&self.view(), &self.rights, Kind::Volume, &name).unwrap_or(true) {
            return Ok(());
        }
        Err(beyond(
            &self.rights,
            &format!("volume {name} may not be created: the name is used outside of your stacks"),
        ))
    }

    fn find_data(&self, kind: i32, reference: &str) -> Result<(), Status> {
        self.find(Kind::Data(data_kind(kind).map_err(malformed)?), reference)
    }

    /// Checks a task by its whole id, as nodes find it. A program in it gets all that the task has.
    fn task(&self, id: &str, right: Right) -> Result<(), Status> {
        let view = self.view();
        let task = id.parse::<TaskId>().ok().and_then(|id| view.task(&id));
        let task = task.filter(|task| self.rights.owns(&task.service_annotations.labels));
        let task = task.ok_or_else(|| missing(Kind::Task, id))?;
        match stack_limit::forbidden(&view, &self.rights, &task.service_annotations.name, &task.spec)
            .filter(|_| right == Right::Exec)
        {
            Some(setting) => Err(beyond(
                &self.rights,
                &format!("access to task {} is denied: it has {setting}", task.name()),
            )),
            None => Ok(()),
        }
    }
}
