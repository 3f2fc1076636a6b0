//! Resources that a standalone container shares with other containers: volumes, a network namespace, names.

use http::StatusCode;
use serde_json::Value;
use swarm_gateway_model::image;
use swarm_gateway_model::request::standalone::{Joined, Link, VolumesFrom};
use swarm_proto::v1;
use swarm_proto::v1::standalone_container as wire;
use swarm_types::container::volume::named;
use swarm_types::container::{HostName, Mount, MountKind};
use swarm_types::id::NetworkId;
use swarm_types::network::node_network::{bridge, has_names};

use crate::api::container::{Found, find, image_of, shown};
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};

/// Replaces the status 404 of a request that creates a container: Docker's client would take it for a missing image, and
/// then pull that.
pub(super) fn not_an_image(problem: Problem) -> Problem {
    match problem.status {
        StatusCode::NOT_FOUND => Problem::invalid(problem.message),
        _ => problem,
    }
}

/// Finds a container that is mentioned in the request for another one.
async fn known(daemon: &Daemon, reference: &str) -> Outcome<Found> {
    find(daemon, reference).await.map_err(not_an_image)
}

/// Finds a container that must be on this node.
pub(super) async fn neighbour(daemon: &Daemon, reference: &str) -> Outcome<Found> {
    let found = known(daemon, reference).await?;
    let is_here = found.standalone.is_some()
        || found.route.is_empty()
        || found.route.as_str() == daemon.info().await?.node_id;
    match is_here {
        true => Ok(found),
        false => Err(Problem::invalid(format!(
            "container {reference} is on another node: start this one there, or use a network"
        ))),
    }
}

/// Mounts the volumes and directories of another container at the same paths. Mounts in the request take precedence.
pub(super) async fn add_volumes(
    daemon: &Daemon,
    from: &VolumesFrom,
    container: &mut v1::ContainerSpec,
) -> Outcome<()> {
    let other = neighbour(daemon, &from.container).await?;
    let image = image_of(daemon, &other).await;
    let of_image = image.map(|image| image::volumes(&image::parsed(&image.config))).unwrap_or_default();
    let spec = &other.task.spec.container;
    if let Some(mount) = spec.mounts.iter().find(|mount| mount.source.contains("{{")) {
        return Err(Problem::invalid(format!(
            "volumes of {}: `{}` is a template; specify the volume with -v",
            from.container, mount.source
        )));
    }
    let clean = |target: &str| target.trim_end_matches('/').to_owned();
    for mount in named(other.task.id, &spec.mounts, &of_image) {
        let is_taken = container.mounts.iter().any(|own| clean(&own.target) == clean(&mount.target));
        if !is_taken && !matches!(mount.kind, MountKind::Tmpfs { .. }) {
            let mount = Mount { read_only: mount.read_only || from.read_only, ..mount };
            container.mounts.push((&mount).into());
        }
    }
    Ok(())
}

/// Resolves the containers whose PID and IPC namespaces the new one joins. Stores the ids in the request that `inspect`
/// returns, because the name of a container can change.
pub(super) async fn join_namespaces(
    daemon: &Daemon,
    joined: Joined,
    container: &mut Option<v1::StandaloneSettings>,
    sent: &mut Value,
) -> Outcome<()> {
    let Joined { pid_of, ipc_of } = joined;
    for (field, reference) in [("PidMode", pid_of), ("IpcMode", ipc_of)] {
        let Some(reference) = reference else { continue };
        let other = neighbour(daemon, &reference).await?;
        let isolation = container.get_or_insert_default().isolation.get_or_insert_default();
        let id = if field == "PidMode" { &mut isolation.pid_of } else { &mut isolation.ipc_of };
        *id = other.task.id.to_string();
        sent["HostConfig"][field] = format!("container:{}", other.container.container_id).into();
    }
    Ok(())
}

/// A name under which a container finds another one.
pub(super) enum Linked {
    /// The network's DNS already resolves it.
    Dns,
    /// The node resolves it at each start.
    Node(wire::Link),
    /// An entry of `/etc/hosts`, for a container of a task.
    Hosts(HostName),
}

/// Finds the other container of a link on a network. The default bridge has no DNS.
pub(super) async fn link(daemon: &Daemon, network: NetworkId, link: &Link) -> Outcome<Linked> {
    let other = match find(daemon, &link.container).await {
        // As in Docker, the other container may follow later on a network of this node that has names.
        Err(problem) if problem.status == StatusCode::NOT_FOUND && has_names(network) => {
            return Ok(Linked::Node(later(link)));
        }
        found => found.map_err(not_an_image)?,
    };
    let place = other.task.spec.networks.iter().find(|place| place.network == network && network != bridge());
    let own = [&other.task.service_annotations.name, &other.task.spec.container.hostname];
    let mut names = own.into_iter().chain(place.iter().flat_map(|place| &place.aliases));
    if place.is_some() && names.any(|name| name.eq_ignore_ascii_case(&link.alias)) {
        return Ok(Linked::Dns);
    }
    if other.standalone.is_some() {
        return Ok(Linked::Node(wire_link(daemon, &other, &link.alias).await?));
    }
    let given = other.container.attachments.iter().find(|given| given.network == network);
    let ip = given.filter(|_| other.is_running()).and_then(|given| given.addrs.first());
    match ip {
        Some(ip) => Ok(Linked::Hosts(HostName { name: link.alias.clone(), ip: *ip })),
        None => Err(Problem::invalid(format!(
            "Cannot link to {} as {}: it does not run on the same network",
            link.container, link.alias
        ))),
    }
}

/// Returns the link to a container that does not exist yet. The node finds it by its name.
fn later(link: &Link) -> wire::Link {
    wire::Link {
        alias: link.alias.clone(),
        name: link.container.trim_start_matches('/').to_owned(),
        ..wire::Link::default()
    }
}

async fn wire_link(daemon: &Daemon, other: &Found, alias: &str) -> Outcome<wire::Link> {
    let config = shown(daemon, other).await?["Config"].take();
    let ports = config["ExposedPorts"].as_object().into_iter().flatten().map(|(port, _)| port.clone());
    let env = config["Env"].as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned);
    Ok(wire::Link {
        container_id: other.container.container_id.clone(),
        alias: alias.to_owned(),
        exposed: ports.collect(),
        env: env.collect(),
        name: other.task.service_annotations.name.clone(),
    })
}
