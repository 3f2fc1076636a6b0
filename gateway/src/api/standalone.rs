//! `docker run` and related commands: standalone containers of this node.

mod connection;
mod others;
mod port;
mod prune;
mod volumes;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use http::StatusCode;
use serde_json::{Value, json};
use swarm_gateway_model::{name, platform, request};
use swarm_proto::v1;
use swarm_types::container;
use swarm_types::container::security_label::{DOCKER_PROFILE, LabelOptions};
use swarm_types::network::AttachmentSpec;
use swarm_types::standalone::settings::StandaloneSettings;
use swarm_types::task::resources::Limits;
use v1::wait_container_request::Until;

pub(crate) use connection::{connect, disconnect};
pub(crate) use prune::prune;

use super::container::{Found, all, find, of_task};
use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Broken, Reply};

/// Maximum number of generated names that are tried for a container without a name.
const NAMES_TRIED: u32 = 20;

/// Returns a standalone container. Refuses containers of tasks, because only managers start and stop them.
async fn own(daemon: &Daemon, id: &str) -> Outcome<Found> {
    let found = any(daemon, id).await?;
    if found.standalone.is_some() { Ok(found) } else { Err(belongs_to_service(id, &found)) }
}

fn belongs_to_service(id: &str, found: &Found) -> Problem {
    let service = &found.task.service_annotations.name;
    Problem::new(
        StatusCode::CONFLICT,
        format!("container {id} belongs to service {service}: {}", commands_for(service)),
    )
}

/// Returns a container of either kind. The error for the name of a service has the commands for it.
async fn any(daemon: &Daemon, id: &str) -> Outcome<Found> {
    match find(daemon, id).await {
        Ok(found) => Ok(found),
        Err(mut problem) => {
            if problem.status == StatusCode::NOT_FOUND
                && let Some(service) = service_of(daemon, id).await
            {
                problem.message +=
                    &format!(". The name refers to service {service}: {}", commands_for(&service));
            }
            Err(problem)
        }
    }
}

/// Returns the service for a short name that commands for tasks accept: `web` or `web.1`.
async fn service_of(daemon: &Daemon, name: &str) -> Option<String> {
    let all = all(daemon, daemon.info().await.ok()?.is_manager).await.ok()?;
    let mut tasks = all.into_iter().filter(|found| found.standalone.is_none()).map(|found| found.task);
    let task = tasks.find(|task| task.name() == name || task.service_annotations.name == name)?;
    Some(task.service_annotations.name.clone())
}

fn commands_for(service: &str) -> String {
    format!(
        "`service restart {service}` (with Docker: `service update --force {service}`) restarts its tasks, \
         `service scale {service}=0` stops them, `service rm {service}` removes them"
    )
}

pub(crate) async fn create(daemon: &Daemon, call: &mut Call) -> Outcome<Reply> {
    let given = call.text("name").trim_start_matches('/').to_owned();
    let name = if given.is_empty() { name::name(daemon.ids().next_u64()) } else { given.clone() };
    let mut body = call.json().await?;
    let bindings = body["HostConfig"]["PortBindings"].clone();
    let turn = port::choose(daemon, &mut body).await?;
    let mut wanted = request::standalone::read(body, &name)?;
    if turn.is_some() {
        // As in Docker, `inspect` has the range here, and the chosen port in `NetworkSettings`.
        wanted.settings["HostConfig"]["PortBindings"] = bindings;
    }
    let mut warnings = wanted.warnings.clone();
    warnings.extend(without_modules(daemon, &wanted.labels).await?);
    let container = Box::pin(complete(daemon, call, wanted)).await?;
    let request = v1::CreateContainerRequest { container: Some(container) };
    let created = match given.is_empty() {
        true => Box::pin(create_nameless(daemon, request)).await?,
        false => Box::pin(daemon.standalone().create_container(request)).await?.into_inner(),
    };
    warnings.extend(created.warnings);
    Ok(reply::created(&json!({"Id": created.container_id, "Warnings": warnings})))
}

/// Returns the warnings about a profile and labels that have no effect on this node.
async fn without_modules(daemon: &Daemon, labels: &LabelOptions) -> Outcome<Vec<String>> {
    let has_profile = labels.has_profile() && labels.apparmor != DOCKER_PROFILE;
    if !has_profile && !labels.has_label() {
        return Ok(Vec::new());
    }
    let modules = daemon.info().await?.security_modules;
    let lacks = |module: &str| !modules.iter().any(|name| name == module);
    let profile = (has_profile && lacks("apparmor")).then(|| {
        format!("security option apparmor={} has no effect: this node has no AppArmor.", labels.apparmor)
    });
    let label = (labels.has_label() && lacks("selinux")).then(|| {
        "security option label has no effect: it needs SELinux and swarmd --selinux-enabled.".to_owned()
    });
    Ok(profile.into_iter().chain(label).collect())
}

/// Creates a container with a generated name. Generates another one if the name is in use.
async fn create_nameless(
    daemon: &Daemon,
    mut request: v1::CreateContainerRequest,
) -> Outcome<v1::CreateContainerResponse> {
    let mut left = NAMES_TRIED;
    loop {
        match Box::pin(daemon.standalone().create_container(request.clone())).await {
            Err(e) if e.code() == tonic::Code::Aborted && left > 0 => left -= 1,
            created => return Ok(created?.into_inner()),
        }
        let number = daemon.ids().next_u64();
        // Appends a digit, as Docker does when its first choice is in use.
        let name = format!("{}{}", name::name(number), number % 10);
        let task = request.container.as_mut().and_then(|container| container.task.as_mut());
        if let Some(annotations) = task.and_then(|task| task.service_annotations.as_mut()) {
            annotations.name = name;
        }
    }
}

/// Resolves the references to other containers, networks and images.
async fn complete(
    daemon: &Daemon,
    call: &Call,
    wanted: request::standalone::Wanted,
) -> Outcome<v1::StandaloneContainer> {
    let (mut container, mut settings) = (wanted.container, wanted.settings);
    let Some(spec) = container.task.as_mut().and_then(|task| task.spec.as_mut()) else {
        return Ok(container);
    };
    let image = spec.container.as_ref().map(|container| container.image.clone()).unwrap_or_default();
    fits_platform(daemon, &image, call.text("platform")).await?;
    let mut is_internal = !wanted.networks.is_empty();
    let mut hosts = Vec::new();
    for (name, (place, links)) in wanted.networks {
        let network = connection::joinable(daemon, &name).await.map_err(others::not_an_image)?;
        connection::supports(&network, &name, &place)?;
        is_internal &= network.is_internal;
        spec.networks.push((&AttachmentSpec { network: network.id, ..place }).into());
        for link in links {
            match others::link(daemon, network.id, &link).await? {
                others::Linked::Dns => {}
                others::Linked::Node(link) => container.links.push(link),
                others::Linked::Hosts(host) => hosts.push(host),
            }
        }
    }
    if let Some(container) = spec.container.as_mut() {
        container.hosts.extend(hosts.iter().map(Into::into));
        for from in &wanted.volumes_from {
            others::add_volumes(daemon, from, container).await?;
        }
        volumes::define(daemon, container).await?;
        if let Some(other) = wanted.network_of {
            let other = others::neighbour(daemon, &other).await?;
            container.network_of = other.task.id.to_string();
            // Stores the id, because the name of a container can change.
            settings["HostConfig"]["NetworkMode"] =
                format!("container:{}", other.container.container_id).into();
        }
        others::join_namespaces(daemon, wanted.joined, &mut spec.standalone, &mut settings).await?;
        if is_internal {
            // Its ports are published as soon as it is also on another network.
            container.network = v1::ContainerNetwork::Loopback.into();
        }
    }
    if wanted.publish_all {
        publish_exposed(daemon, &image, spec).await?;
    }
    container.settings = settings.to_string();
    Ok(container)
}

/// Checks `--platform`. Reports an image of another platform as missing, so that clients pull the right one.
pub(super) async fn fits_platform(daemon: &Daemon, image: &str, platform: &str) -> Outcome<()> {
    if platform.is_empty() {
        return Ok(());
    }
    let request = v1::GetImageRequest { image: image.to_owned() };
    let Ok(found) = daemon.own_node().get_image(request).await else { return Ok(()) };
    let config: Value = serde_json::from_slice(&found.into_inner().config).unwrap_or_default();
    let of_image = |key: &str| config[key].as_str().unwrap_or_default();
    match platform::fits(platform, of_image("os"), of_image("architecture"), of_image("variant")) {
        true => Ok(()),
        false => Err(Problem::missing(format!(
            "image with reference {image} was found but does not provide the specified platform ({platform})"
        ))),
    }
}

async fn publish_exposed(daemon: &Daemon, image: &str, spec: &mut v1::TaskSpec) -> Outcome<()> {
    let request = v1::GetImageRequest { image: image.to_owned() };
    let found = daemon.own_node().get_image(request).await?.into_inner();
    let config: Value = serde_json::from_slice(&found.config).unwrap_or_default();
    let exposed = config["config"]["ExposedPorts"].as_object().into_iter().flatten().map(|(port, _)| port);
    let mut ports = Vec::new();
    request::standalone::add_exposed(&mut ports, exposed)?;
    let new = ports.iter().map(v1::Port::from).filter(|port| {
        let same = |known: &v1::Port| (known.target, known.protocol) == (port.target, port.protocol);
        !spec.host_ports.iter().any(same)
    });
    let new: Vec<v1::Port> = new.collect();
    spec.host_ports.extend(new);
    Ok(())
}

fn done(unchanged: bool) -> Reply {
    reply::empty(if unchanged { StatusCode::NOT_MODIFIED } else { StatusCode::NO_CONTENT })
}

pub(crate) async fn start(daemon: &Daemon, id: &str) -> Outcome<Reply> {
    let found = own(daemon, id).await?;
    if found.standalone.as_ref().is_some_and(|standalone| standalone.state == "paused") {
        let why = format!("cannot start container {id} because it is paused: unpause it instead");
        return Err(Problem::new(StatusCode::CONFLICT, why));
    }
    let container_id = found.container.container_id;
    let request = v1::StartContainerRequest { container_id, is_restart: false };
    Ok(done(daemon.standalone().start_container(request).await?.into_inner().unchanged))
}

/// Parses a signal: `SIGTERM`, `TERM` or `15`. Returns `None` if the parameter is missing.
fn signal(call: &Call) -> Outcome<Option<u32>> {
    let text = call.text("signal");
    if text.is_empty() {
        return Ok(None);
    }
    let number = container::signal::number(text).and_then(|number| u32::try_from(number).ok());
    number.map(Some).ok_or_else(|| Problem::invalid(format!("invalid signal: {text}")))
}

async fn stop_now(daemon: &Daemon, call: &Call, container_id: String) -> Outcome<bool> {
    let seconds = call.text("t");
    let grace_ms = match seconds.parse::<i64>() {
        _ if seconds.is_empty() => None,
        // Docker waits without limit if the value is negative.
        Ok(seconds) => {
            Some(u64::try_from(seconds).map_or(u64::from(u32::MAX), |seconds| seconds.saturating_mul(1000)))
        }
        Err(_) => return Err(Problem::invalid(format!("t: `{seconds}` is not a number of seconds"))),
    };
    let request = v1::StopContainerRequest { container_id, grace_ms, signal: signal(call)?.unwrap_or(0) };
    Ok(daemon.standalone().stop_container(request).await?.into_inner().unchanged)
}

pub(crate) async fn stop(daemon: &Daemon, call: &Call, id: &str) -> Outcome<Reply> {
    let container_id = own(daemon, id).await?.container.container_id;
    stop_now(daemon, call, container_id).await.map(done)
}

pub(crate) async fn restart(daemon: &Daemon, call: &Call, id: &str) -> Outcome<Reply> {
    let container_id = own(daemon, id).await?.container.container_id;
    let _restart = daemon.restarts.begin(&container_id);
    stop_now(daemon, call, container_id.clone()).await?;
    let request = v1::StartContainerRequest { container_id, is_restart: true };
    daemon.standalone().start_container(request).await?;
    Ok(done(false))
}

pub(crate) async fn kill(daemon: &Daemon, call: &Call, id: &str) -> Outcome<Reply> {
    let (found, signal) = (any(daemon, id).await?, signal(call)?.unwrap_or(9));
    if found.standalone.is_none() {
        of_task::signal(daemon, &found, signal.cast_signed()).await?;
        return Ok(done(false));
    }
    let request = v1::SignalContainerRequest { container_id: found.container.container_id, signal };
    daemon.standalone().signal_container(request).await?;
    Ok(done(false))
}

pub(crate) async fn pause(daemon: &Daemon, id: &str, paused: bool) -> Outcome<Reply> {
    let container_id = own(daemon, id).await?.container.container_id;
    daemon.standalone().pause_container(v1::PauseContainerRequest { container_id, paused }).await?;
    Ok(done(false))
}

pub(crate) async fn rename(daemon: &Daemon, call: &Call, id: &str) -> Outcome<Reply> {
    let container_id = own(daemon, id).await?.container.container_id;
    let name = call.text("name").trim_start_matches('/').to_owned();
    if name.is_empty() {
        return Err(Problem::invalid("Neither old nor new names may be empty"));
    }
    let request = v1::ChangeContainerRequest { container_id, name, ..Default::default() };
    daemon.standalone().change_container(request).await?;
    Ok(done(false))
}

/// `docker update`. Limits take effect at once, also on a running container.
pub(crate) async fn update(daemon: &Daemon, call: &mut Call, id: &str) -> Outcome<Reply> {
    let container_id = own(daemon, id).await?.container.container_id;
    let body = call.json().await?;
    let (limits, settings) = request::standalone::limits(&body)?;
    let restart = request::standalone::restart_policy(body)?;
    let request = v1::ChangeContainerRequest {
        container_id,
        restart: restart.map(|(restart, _)| restart.into()),
        max_restarts: restart.map_or(0, |(_, most)| most),
        limits: (limits != Limits::default()).then(|| (&limits).into()),
        settings: (settings != StandaloneSettings::default()).then(|| (&settings).into()),
        ..Default::default()
    };
    daemon.standalone().change_container(request).await?;
    Ok(reply::json(&json!({"Warnings": []})))
}

pub(crate) async fn remove(daemon: &Daemon, call: &Call, id: &str) -> Outcome<Reply> {
    let found = any(daemon, id).await?;
    if found.standalone.is_none() {
        if !found.task.status.state.is_terminal() {
            return Err(belongs_to_service(id, &found));
        }
        return of_task::remove(daemon, &found).await.map(|()| done(false));
    }
    let container_id = found.container.container_id;
    let (force, volumes) = (call.is_on("force"), call.is_on("v"));
    let request = v1::RemoveContainerRequest { container_id, force, volumes };
    daemon.standalone().remove_container(request).await?;
    Ok(done(false))
}

/// `docker rm --link CONTAINER/ALIAS`.
pub(crate) async fn unlink(daemon: &Daemon, id: &str, alias: &str) -> Outcome<Reply> {
    let container_id = own(daemon, id).await?.container.container_id;
    let request = v1::ChangeContainerRequest { container_id, unlink: alias.to_owned(), ..Default::default() };
    daemon.standalone().change_container(request).await?;
    Ok(done(false))
}

/// `docker wait`. Sends the headers at once, because clients start the container only after them. The body follows when
/// the container has ended.
pub(crate) async fn wait(daemon: &Arc<Daemon>, call: &Call, id: &str) -> Outcome<Reply> {
    let found = find(daemon, id).await?;
    if found.standalone.is_none() {
        return Ok(wait_for_task(Arc::clone(daemon), found));
    }
    let container_id = found.container.container_id;
    let until = match call.text("condition") {
        "" | "not-running" => Until::NotRunning,
        "next-exit" => Until::NextExit,
        "removed" => Until::Removed,
        other => return Err(Problem::invalid(format!("invalid condition: \"{other}\""))),
    };
    let request = v1::WaitContainerRequest { container_id, until: until.into() };
    let mut messages = daemon.standalone().wait_container(request).await?.into_inner();
    messages.message().await?;
    let ended = messages.take(1).map(|ended| match ended {
        Ok(ended) => {
            // Docker's clients have received the reason from `start`.
            Ok(format!("{}\n", json!({"StatusCode": ended.exit_code, "Error": null})).into())
        }
        Err(e) => Err(Broken::from(e.message().to_owned())),
    });
    Ok(reply::stream("application/json", ended))
}

/// Time between two looks at a task for which a client waits.
const LOOK_AGAIN: Duration = Duration::from_millis(500);

/// Waits for the end of a service's container. One that is removed meanwhile has ended without an error.
fn wait_for_task(daemon: Arc<Daemon>, mut found: Found) -> Reply {
    let ended = async move {
        while found.is_running() {
            tokio::time::sleep(LOOK_AGAIN).await;
            match find(&daemon, &found.container.container_id).await {
                Ok(now) => found = now,
                Err(problem) if problem.status == StatusCode::NOT_FOUND => break,
                Err(problem) => return Err(Broken::from(problem.message)),
            }
        }
        let code = if found.is_running() { 0 } else { found.container.exit_code };
        Ok(Bytes::from(format!("{}\n", json!({"StatusCode": code, "Error": null}))))
    };
    reply::stream("application/json", futures::stream::once(ended))
}
