//! Endpoints for services.

use http::StatusCode;
use serde_json::{Value, json};
use swarm_gateway_model::filter::service::ServiceFilter;
use swarm_gateway_model::request::service_image::{Change, change};
use swarm_gateway_model::{docker_service, name, request};
use swarm_proto::v1;
use swarm_types::container::ContainerNetwork;
use swarm_types::network::Network;
use swarm_types::service::{Service, ServiceSpec};

use super::{all, sent, service_image};
use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Reply};

const NOTHING_TO_UNDO: &str = "the last update changed nothing, so this rollback changes nothing either: `swarmctl service \
     rollback` returns to the spec before the last change";

async fn get(daemon: &Daemon, reference: &str) -> Outcome<v1::ServiceEntry> {
    let request = v1::GetServiceRequest { reference: reference.to_owned() };
    sent(daemon.control().get_service(request).await?.into_inner().entry)
}

/// Parts of a service that a client can request.
#[derive(Debug, Clone, Copy, Default)]
struct Parts {
    /// Number of tasks.
    status: bool,
    /// Settings that the user left out.
    defaults: bool,
}

fn object(entry: v1::ServiceEntry, networks: &[Network], parts: Parts) -> Outcome<(Service, Value)> {
    let service = Service::try_from(sent(entry.service)?)?;
    let mut value = docker_service::service(&service, networks, parts.defaults);
    if parts.status {
        value["ServiceStatus"] = json!({
            "RunningTasks": entry.running_tasks, "DesiredTasks": entry.desired_tasks,
            "CompletedTasks": entry.completed_tasks,
        });
    }
    Ok((service, value))
}

pub(crate) async fn list(daemon: &Daemon, call: &Call) -> Outcome<Reply> {
    let filter = ServiceFilter::new(call.filters()?)?;
    let services = async {
        let listed = daemon.control().list_services(v1::ListServicesRequest {}).await;
        Outcome::Ok(listed?.into_inner().services)
    };
    let (services, networks) = tokio::try_join!(services, super::network::stored(daemon))?;
    let mut out = Vec::new();
    for entry in services {
        let parts = Parts { status: call.is_on("status"), defaults: false };
        let (service, value) = object(entry, &networks, parts)?;
        if filter.fits(&service) {
            out.push(value);
        }
    }
    Ok(reply::json(&out.into()))
}

pub(crate) async fn inspect(daemon: &Daemon, call: &Call, id: &str) -> Outcome<Reply> {
    let entry = get(daemon, id).await?;
    let networks = super::network::stored(daemon).await?;
    let parts = Parts { status: false, defaults: call.is_on("insertDefaults") };
    Ok(reply::json(&object(entry, &networks, parts)?.1))
}

/// Returns the networks of the cluster, or none if the spec refers only to predefined ones. Refuses a network that only
/// this node has.
async fn networks_for(daemon: &Daemon, spec: &Value) -> Outcome<Vec<Network>> {
    let mut names = request::service::networks(spec);
    names.retain(|name| ContainerNetwork::predefined(name).is_none());
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let networks = super::network::stored(daemon).await?;
    let is_known = |name: &String| {
        networks.iter().any(|network| network.id.as_str() == name || network.spec.annotations.name == *name)
    };
    if let Some(unknown) = names.iter().find(|name| !is_known(name))
        && let Some(reason) = super::network::unfit_for_services(daemon, unknown).await?
    {
        return Err(Problem::invalid(reason));
    }
    Ok(networks)
}

pub(crate) async fn create(daemon: &Daemon, call: &mut Call) -> Outcome<Reply> {
    let body = call.json().await?;
    let networks = networks_for(daemon, &body).await?;
    let mut own_warnings = request::service::warnings(&body);
    let mut spec = request::service::read(body, &networks)?;
    own_warnings.extend(request::service::bridge_warning(&spec, &networks));
    if spec.annotations.name.is_empty() {
        spec.annotations.name = name::name(daemon.ids().next_u64());
    }
    own_warnings.extend(super::registry::keep_login(daemon, call, &spec.task.container.image).await?);
    own_warnings.extend(Box::pin(service_image::resolve(daemon, &mut spec, "", Change::Release)).await);
    let request = v1::CreateServiceRequest { spec: Some((&spec).into()) };
    let created = daemon.control().create_service(request).await?.into_inner();
    let warnings = [created.warnings, own_warnings].concat();
    Ok(reply::created(&json!({"ID": created.service_id, "Warnings": warnings})))
}

pub(crate) async fn update(daemon: &Daemon, call: &mut Call, id: &str) -> Outcome<Reply> {
    let version = call.object_version()?;
    let rollback = call.text("rollback") == "previous";
    let body = call.json().await?;
    let mut own_warnings = request::service::warnings(&body);
    // Together they need one round of messages between the managers.
    let (entry, networks) = tokio::join!(get(daemon, id), networks_for(daemon, &body));
    let stored = Service::try_from(sent(entry?.service)?)?;
    // As in Docker, a rollback undoes the last update, even if that has changed nothing.
    let is_idle = rollback && stored.repeats_itself();
    let rollback = rollback && !is_idle;
    let spec = match rollback {
        _ if is_idle => {
            own_warnings.push(NOTHING_TO_UNDO.into());
            let mut spec = stored.spec.clone();
            request::service::number(&mut spec, version);
            spec
        }
        true => ServiceSpec::default(),
        false => {
            let mut networks = networks?;
            if networks.is_empty() && !stored.spec.task.networks.is_empty() {
                networks = super::network::stored(daemon).await?;
            }
            let mut spec = request::service::read_change(body, &stored.spec, &networks)?;
            own_warnings.extend(request::service::bridge_warning(&spec, &networks));
            own_warnings.extend(super::registry::keep_login(daemon, call, &spec.task.container.image).await?);
            let (before, change) =
                (&stored.spec.task.container.image, change(&spec, &stored.spec, &networks)?);
            own_warnings.extend(Box::pin(service_image::resolve(daemon, &mut spec, before, change)).await);
            request::service::number(&mut spec, version);
            spec
        }
    };
    let request = v1::UpdateServiceRequest {
        service_id: stored.id.to_string(),
        version,
        spec: (!rollback).then(|| (&spec).into()),
        rollback,
        rollback_to: 0,
        rollback_to_good: false,
        start_empty: false,
    };
    let updated = daemon.control().update_service(request).await?.into_inner();
    let warnings = [updated.warnings, own_warnings].concat();
    Ok(reply::json(&json!({"Warnings": warnings})))
}

pub(crate) async fn remove(daemon: &Daemon, id: &str) -> Outcome<Reply> {
    daemon.control().remove_service(v1::RemoveServiceRequest { reference: id.to_owned() }).await?;
    Ok(reply::empty(StatusCode::OK))
}

/// Returns all services of the cluster.
pub(super) async fn stored(daemon: &Daemon) -> Outcome<Vec<Service>> {
    let services = daemon.control().list_services(v1::ListServicesRequest {}).await?.into_inner().services;
    all(services.into_iter().filter_map(|entry| entry.service).collect())
}
