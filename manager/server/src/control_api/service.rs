//! Commands for services.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_manager_core::allocator::demand;
use swarm_manager_core::control::admission::change_warnings;
use swarm_manager_core::control::service::To;
use swarm_manager_core::node::absence::is_lost;
use swarm_manager_core::service::rollout::{self, Since};
use swarm_manager_core::store::{Draft, View};
use swarm_manager_core::{control, job, volume};
use swarm_proto::stamps;
use swarm_proto::v1;
use swarm_types::id::{NodeId, ServiceId};
use swarm_types::service::{Mode, Service, ServiceSpec};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;
use tonic::Status;

use crate::call::status::{denied, malformed};
use crate::domain::certificate::check_own;
use crate::shared::Shared;
use crate::volume::replacement;

/// Returns the service with that name or id.
pub(super) fn resolve<'a>(view: &'a View, reference: &'a str) -> Result<&'a Arc<Service>, Status> {
    control::resolve::service(view, reference).map_err(|e| denied(&e))
}

fn spec_in(spec: Option<v1::ServiceSpec>) -> Result<ServiceSpec, Status> {
    let spec = spec.ok_or_else(|| Status::invalid_argument("spec: missing"))?;
    stamps::check_creation(spec.sender_level)?;
    spec.try_into().map_err(malformed)
}

/// Returns warnings about the consequences of a service's change for others.
fn warnings_about(draft: &Draft, id: &ServiceId) -> Vec<String> {
    let specs = Vec::from_iter(draft.service(id).map(|service| service.newest_spec()));
    [change_warnings(draft), demand::shortages(draft.base(), draft, &specs)].concat()
}

pub(super) async fn create(
    shared: &Shared,
    request: v1::CreateServiceRequest,
) -> Result<v1::CreateServiceResponse, Status> {
    let spec = spec_in(request.spec)?;
    check_own(shared, &spec.certificates)?;
    let (id, changed) = shared
        .write(|draft, context| {
            let id = control::service::create(draft, spec.clone(), context)?;
            Ok((id, warnings_about(draft, &id)))
        })
        .await?;
    tracing::info!(service.id = %id, service.name = spec.annotations.name, "service created");
    let view = shared.state.view();
    // The stored spec also contains what the managers have chosen, such as ports.
    let stored = view.service(&id).map_or(&spec, |service| &service.spec);
    let warnings = [control::admission::warnings(&view, stored), changed].concat();
    Ok(v1::CreateServiceResponse { service_id: id.to_string(), warnings })
}

/// Returns the target of a request for a rollback.
pub(super) fn target_of(request: &v1::UpdateServiceRequest) -> To {
    match request.rollback_to {
        0 if request.rollback_to_good => To::LastGood,
        0 => To::Previous,
        number => To::Version(number),
    }
}

pub(super) async fn update(
    shared: &Shared,
    request: v1::UpdateServiceRequest,
) -> Result<v1::UpdateServiceResponse, Status> {
    let id: ServiceId =
        request.service_id.parse().map_err(|_| Status::invalid_argument("service_id: malformed"))?;
    if request.rollback_to != 0 {
        return Err(Status::invalid_argument("rollback_to: only supported in Apply"));
    }
    let version = request.version;
    let in_progress = |draft: &Draft| draft.service(&id).and_then(|service| service.releases.in_progress());
    let (release, closed) = if request.rollback {
        shared
            .write(|draft, _| {
                control::service::roll_back(draft, &id, version, target_of(&request))?;
                Ok((in_progress(draft), change_warnings(draft)))
            })
            .await?
    } else {
        check_sender(&shared.state.view(), &id, request.spec.as_ref())?;
        let spec = spec_in(request.spec)?;
        check_own(shared, &spec.certificates)?;
        let update = |draft: &mut Draft| control::service::update(draft, &id, version, spec.clone());
        let is_checked =
            !request.start_empty && volume::replacement::is_possible(&shared.state.view(), &id, &spec);
        let of_mounts =
            Box::pin(replacement::check(shared, is_checked.then_some(id).as_slice(), |draft, _| {
                update(draft)
            }))
            .await?;
        shared
            .write(|draft, _| {
                update(draft)?;
                Ok((in_progress(draft), [warnings_about(draft, &id), of_mounts.clone()].concat()))
            })
            .await?
    };
    tracing::info!(service.id = %id, rollback = request.rollback, "service updated");
    let view = shared.state.view();
    let service = view.service(&id);
    let mut warnings =
        service.map(|s| control::admission::warnings(&view, s.newest_spec())).unwrap_or_default();
    warnings.extend(closed);
    let release = release.map_or(0, |release| release.0);
    Ok(v1::UpdateServiceResponse { service: service.map(|s| s.as_ref().into()), warnings, release })
}

/// Refuses an update by a client that has read the spec without its newer settings. If they are added at this moment, the client's
/// version is outdated.
pub(super) fn check_sender(
    view: &View,
    id: &ServiceId,
    sent: Option<&v1::ServiceSpec>,
) -> Result<(), Status> {
    let (Some(sent), Some(stored)) = (sent, view.service(id)) else { return Ok(()) };
    let specs = [&stored.spec, stored.newest_spec()].map(v1::ServiceSpec::from);
    specs.iter().try_for_each(|spec| stamps::check_update("ServiceSpec", spec, sent.sender_level))
}

pub(super) async fn remove(
    shared: &Shared,
    request: v1::RemoveServiceRequest,
) -> Result<v1::RemoveServiceResponse, Status> {
    shared.barrier().await?;
    let id = resolve(&shared.state.view(), &request.reference)?.id;
    let warnings = shared
        .write(|draft, _| {
            control::service::remove(draft, &id)?;
            Ok(change_warnings(draft))
        })
        .await?;
    tracing::info!(service.id = %id, "service removed");
    Ok(v1::RemoveServiceResponse { service_id: id.to_string(), warnings })
}

pub(super) async fn run(
    shared: &Shared,
    request: v1::RunServiceRequest,
) -> Result<v1::RunServiceResponse, Status> {
    shared.barrier().await?;
    let id = resolve(&shared.state.view(), &request.reference)?.id;
    let due = shared.write(|draft, _| job::control::request(draft, &id)).await?;
    tracing::info!(service.id = %id, "run requested");
    Ok(v1::RunServiceResponse { due_ms: due.0 })
}

/// Lists all services. `silent` are nodes that have not reported their tasks.
pub(super) fn list(view: &View, silent: &BTreeSet<NodeId>) -> v1::ListServicesResponse {
    v1::ListServicesResponse { services: view.services().map(|s| entry(view, silent, s)).collect() }
}

pub(super) fn get(
    view: &View,
    silent: &BTreeSet<NodeId>,
    request: &v1::GetServiceRequest,
    now: Timestamp,
) -> Result<v1::GetServiceResponse, Status> {
    let service = resolve(view, &request.reference)?;
    let (rollout, _) = rollout::read(view, service, Since::change_of(service), now);
    let entry = v1::ServiceEntry { rollout: Some((&rollout).into()), ..entry(view, silent, service) };
    Ok(v1::GetServiceResponse { entry: Some(entry) })
}

fn count<T>(all: impl Iterator<Item = T>) -> u64 {
    u64::try_from(all.count()).unwrap_or(u64::MAX)
}

/// Returns the number of tasks of a service that run.
pub(crate) fn running(view: &View, service: &Arc<Service>) -> u64 {
    counts(view, &BTreeSet::new(), service).running_tasks
}

fn entry(view: &View, silent: &BTreeSet<NodeId>, service: &Arc<Service>) -> v1::ServiceEntry {
    let mut shown = v1::Service::from(service.as_ref());
    shown.show_ports();
    let volume_warnings = volume::anonymous::of_service(view, &service.id);
    v1::ServiceEntry { service: Some(shown), volume_warnings, ..counts(view, silent, service) }
}

/// Returns the entry of a service with its numbers of tasks only.
fn counts(view: &View, silent: &BTreeSet<NodeId>, service: &Arc<Service>) -> v1::ServiceEntry {
    let (mut running, mut wanted) = (0, 0);
    for task in view.tasks_of_service(&service.id).filter(|t| t.desired_state <= TaskState::Running) {
        // The node is down, so it is unknown whether the task runs.
        let lost = is_lost(task);
        // The successor of a task that still runs is no additional one.
        let is_beside = view.task(&task.relieves).is_some_and(|old| old.is_wanted() && old.is_live());
        wanted += u64::from(!lost && !is_beside);
        running +=
            u64::from(task.status.state == TaskState::Running && !lost && !silent.contains(&task.node));
    }
    let last_run = service.runs.as_ref().and_then(|runs| runs.all.last());
    let is_of_last_run = |t: &&Arc<Task>| match last_run {
        Some(run) => t.run == run.due,
        None => t.spec_version == service.spec_version,
    };
    let is_done = |t: &&Arc<Task>| is_of_last_run(t) && t.status.state == TaskState::Complete;
    let (mut completed_tasks, mut total_tasks) = (0, 0);
    if service.spec.mode.is_job() {
        completed_tasks = count(view.tasks_of_service(&service.id).filter(is_done));
        total_tasks = count(view.tasks_of_service(&service.id).filter(is_of_last_run));
    }
    let desired_tasks = match service.spec.mode {
        Mode::Replicated { replicas } => replicas,
        Mode::ReplicatedJob { completions, concurrent } => {
            total_tasks = completions;
            // Docker's value, also for a finished job: the number of tasks that may run at the same time.
            concurrent
        }
        Mode::Global | Mode::GlobalJob => wanted,
    };
    v1::ServiceEntry {
        running_tasks: running,
        desired_tasks,
        completed_tasks,
        total_tasks,
        ..Default::default()
    }
}
