//! Containers: those of tasks on all nodes, and the standalone ones of this node.

pub(super) mod of_task;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use serde_json::{Map, Value, json};
use swarm_gateway_model::filter::Filters;
use swarm_gateway_model::filter::container::{ContainerFilter, Images, Listed};
use swarm_gateway_model::image::{add_to_container, exposed, parsed, volumes};
use swarm_gateway_model::image_reference::is_named;
use swarm_gateway_model::mount_point::{locate_volumes, mounts};
use swarm_gateway_model::node_path;
use swarm_gateway_model::standalone::{self, Standalone};
use swarm_gateway_model::summary::ContainerSummary;
use swarm_gateway_model::task_container::{TaskContainer, without_short_id};
use swarm_proto::v1;
use swarm_types::id::NodeId;
use swarm_types::network::Network;
use swarm_types::network::node_network::is_of_node;
use swarm_types::node::Node;
use swarm_types::service::Service;
use swarm_types::task::state::TaskState;
use swarm_types::task::{ContainerStatus, Task};

use super::all as read;
use super::system::own_images;
use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Reply};

/// Time limit for a node's description of a container or its image. Without it, `inspect` shows what the managers know.
const NODE_LIMIT: Duration = Duration::from_secs(2);

/// A container of a task, or a standalone one of this node.
#[derive(Debug, Clone)]
pub(crate) struct Found {
    pub(crate) task: Task,
    pub(crate) container: ContainerStatus,
    /// Fields of a standalone container, `None` for a task's.
    pub(crate) standalone: Option<Standalone>,
    /// Node to which managers forward calls for the container. Empty if this node answers them itself, as a worker must.
    pub(crate) route: NodeId,
}

impl Found {
    pub(crate) fn is_running(&self) -> bool {
        match &self.standalone {
            Some(standalone) => matches!(standalone.state, "running" | "paused"),
            None => self.task.status.state == TaskState::Running,
        }
    }

    /// Reads a container of this node. `restarts`: containers that are being restarted.
    fn standalone(container: v1::StandaloneContainer, restarts: &BTreeSet<String>) -> Outcome<Found> {
        let container_id = container.container_id.clone();
        let (task, mut standalone) = standalone::read(container)?;
        if standalone.state == "exited" && restarts.contains(&container_id) {
            standalone.state = "restarting";
        }
        let status = task.status.container.clone().unwrap_or_default();
        let container = ContainerStatus { container_id, ..status };
        Ok(Found { task, container, standalone: Some(standalone), route: NodeId::default() })
    }

    /// True if `docker ps` lists the container without `--all`.
    fn is_up(&self) -> bool {
        self.is_running() || self.standalone.as_ref().is_some_and(|own| own.state == "restarting")
    }
}

/// Returns all containers that this node knows, newest first. A manager knows the tasks of all nodes.
pub(super) async fn all(daemon: &Daemon, is_manager: bool) -> Outcome<Vec<Found>> {
    // Read first: a restart that ends meanwhile shows in the states.
    let restarts = daemon.restarts.now();
    let own = async {
        let listed =
            daemon.standalone().list_containers(v1::ListContainersRequest { without_tasks: true }).await;
        Outcome::Ok(listed?.into_inner().containers)
    };
    let (own, mut found) = tokio::try_join!(own, of_task::all(daemon, is_manager))?;
    for container in own {
        found.push(Found::standalone(container, &restarts)?);
    }
    found.sort_by_key(|found| std::cmp::Reverse((found.task.meta.created_at, found.task.id)));
    Ok(found)
}

/// Returns the container with this id, unique prefix of an id, or name.
pub(super) async fn find(daemon: &Daemon, reference: &str) -> Outcome<Found> {
    // Most calls name a container of this node by its whole id or name, which needs neither managers nor the others.
    let name = reference.strip_prefix('/').unwrap_or(reference);
    let is_it = |container: &v1::StandaloneContainer| {
        let annotations = container.task.as_ref().and_then(|task| task.service_annotations.as_ref());
        container.container_id == reference || annotations.is_some_and(|own| own.name == name)
    };
    let request = v1::ListContainersRequest { without_tasks: true };
    let own = daemon.standalone().list_containers(request).await?.into_inner().containers;
    if let Some(container) = own.into_iter().find(is_it) {
        return Found::standalone(container, &daemon.restarts.now());
    }
    let mut all = all(daemon, daemon.info().await?.is_manager).await?;
    Ok(all.swap_remove(place_of(&all, reference)?))
}

/// Returns the position of this container in `all`.
fn place_of(all: &[Found], reference: &str) -> Outcome<usize> {
    let name = reference.strip_prefix('/').unwrap_or(reference);
    let exact = |found: &Found| {
        found.container.container_id == reference
            || found.task.id.as_str() == reference
            || found.task.full_name() == name
    };
    if let Some(place) = all.iter().position(exact) {
        return Ok(place);
    }
    let is_alike = |(_, found): &(usize, &Found)| found.container.container_id.starts_with(reference);
    let mut alike = all.iter().enumerate().filter(is_alike).map(|(place, _)| place);
    match (alike.next(), alike.next()) {
        (Some(one), None) if reference.len() >= 4 => Ok(one),
        (Some(_), Some(_)) if reference.len() >= 4 => {
            Err(Problem::invalid(format!("Multiple IDs found with provided prefix: {reference}")))
        }
        _ => Err(Problem::missing(format!("No such container: {reference}"))),
    }
}

/// Returns the running containers with an address on a network, by id, as `docker network inspect` shows them.
pub(super) fn on_network(all: &[Found], network: &Network) -> Map<String, Value> {
    let around = Surroundings { nodes: Vec::new(), services: Vec::new(), networks: Vec::new() };
    let entry = |found: &Found| {
        let entry = around.around(found).endpoint(network)?;
        Some((found.container.container_id.clone(), entry))
    };
    all.iter().filter(|found| found.is_running()).filter_map(entry).collect()
}

/// Objects that the JSON of containers refers to.
struct Surroundings {
    nodes: Vec<Node>,
    services: Vec<Service>,
    networks: Vec<Network>,
}

impl Surroundings {
    /// Reads the networks of this node and, if `of_cluster`, the networks and services of the cluster. The calls run at the
    /// same time, because each waits for the leader.
    async fn read(daemon: &Daemon, of_cluster: bool) -> Outcome<Surroundings> {
        let own = super::network::of_node(daemon);
        if !of_cluster || daemon.has_node_scope {
            let (mut networks, joined) = tokio::try_join!(own, super::network::joined(daemon))?;
            networks.extend(joined);
            return Ok(Surroundings { nodes: Vec::new(), services: Vec::new(), networks });
        }
        let (stored, services) = (super::network::stored(daemon), super::service::stored(daemon));
        let (mut networks, stored, services) = tokio::try_join!(own, stored, services)?;
        networks.extend(stored);
        Ok(Surroundings { nodes: Vec::new(), services, networks })
    }

    fn around<'a>(&'a self, found: &'a Found) -> TaskContainer<'a> {
        TaskContainer {
            task: &found.task,
            container: &found.container,
            node: self.nodes.iter().find(|node| node.id == found.task.node),
            service: self.services.iter().find(|service| service.id == found.task.service),
            networks: &self.networks,
            standalone: found.standalone.as_ref(),
        }
    }
}

/// Returns the nodes of the cluster if `is_needed`, else none.
async fn nodes(daemon: &Daemon, is_needed: bool) -> Outcome<Vec<Node>> {
    if !is_needed {
        return Ok(Vec::new());
    }
    let listed = daemon.control().list_nodes(v1::ListNodesRequest {}).await?.into_inner().nodes;
    read(listed.into_iter().filter_map(|entry| entry.node).collect())
}

pub(crate) async fn list(daemon: &Daemon, call: &Call) -> Outcome<Reply> {
    let filters = call.filters()?;
    let limit = match call.text("limit") {
        "" | "0" | "-1" => usize::MAX,
        text => text.parse().map_err(|_| Problem::invalid(format!("limit: `{text}` is not a number")))?,
    };
    let info = daemon.info().await?;
    let is_manager = info.is_manager;
    let around = Surroundings::read(daemon, is_manager);
    // The entries of a list have nothing of their nodes.
    let nodes = nodes(daemon, is_manager && filters.has("node"));
    let (all, around, nodes, known) =
        tokio::join!(all(daemon, is_manager), around, nodes, own_images(daemon));
    let (mut all, mut around) = (all?, around?);
    if call.is_on("all") || limit != usize::MAX || filters.has("status") || filters.has("exited") {
        // Only its node knows whether an exited container has been removed.
        of_task::describe(daemon, &mut all, |found| !found.is_running(), of_task::LIST_LIMIT).await?;
    }
    around.nodes = nodes?;
    // Without the images, only their ids and their parts of the commands lack.
    let known = if filters.has("ancestor") { known? } else { known.unwrap_or_default() };
    let images = images(daemon, &filters, &all, &known).await?;
    let filter = ContainerFilter::new(filters, images, |name| place_of(&all, name))?;
    let everything = call.is_on("all") || limit != usize::MAX || filter.is_of_all();
    let shown = all.iter().enumerate().filter(|(_, found)| everything || found.is_up());
    let shown = shown.map(|(place, found)| (place, around.around(found)));
    let shown = shown.filter(|(place, container)| {
        let (id, name) = (&container.container.container_id, container.task.full_name());
        filter.fits(*place, &Listed { container: *container, id, name: &name, state: container.state() })
    });
    let shown: Vec<TaskContainer<'_>> = shown.take(limit).map(|(_, container)| container).collect();
    let mut out = summaries(daemon, &shown, &known).await;
    let is_here = |container: &TaskContainer<'_>| {
        container.standalone.is_some() || container.task.node.as_str() == info.node_id
    };
    for (out, _) in out.iter_mut().zip(&shown).filter(|(_, container)| is_here(container)) {
        locate_volumes(&mut out.mounts, &info.state_dir);
    }
    if call.is_on("size") {
        let written = sizes(daemon).await?;
        for (out, container) in out.iter_mut().zip(&shown) {
            add_sizes(out, container.task, &written, &known);
        }
    }
    Ok(reply::typed(&out))
}

/// Returns the entries of containers in lists, with the parts that come from their images. `known`: the images of this node.
async fn summaries(
    daemon: &Daemon,
    shown: &[TaskContainer<'_>],
    known: &[v1::ImageInfo],
) -> Vec<ContainerSummary> {
    let names = shown.iter().map(|container| container.task.spec.container.image.as_str()).collect();
    let (of_images, now) = (configs(daemon, names, known).await, daemon.now());
    let one = |container: &TaskContainer<'_>| {
        let image = of_images.get(container.task.spec.container.image.as_str());
        let (id, config) = image.map_or(("", &Value::Null), |(id, config)| (*id, &**config));
        container.summary(now, id, config)
    };
    shown.iter().map(one).collect()
}

/// Disk space of a container (`docker ps --size`).
struct Sizes {
    written: u64,
    with_image: u64,
}

impl Sizes {
    /// `written`: sizes of the writable layers of this node's containers by task id.
    fn of(task: &Task, written: &BTreeMap<String, u64>, images: &[v1::ImageInfo]) -> Option<Sizes> {
        let written = *written.get(task.id.as_str())?;
        let image = images.iter().find(|image| is_named(image, &task.spec.container.image));
        Some(Sizes { written, with_image: written + image.map_or(0, |image| image.size_bytes) })
    }
}

fn add_sizes(
    shown: &mut ContainerSummary,
    task: &Task,
    written: &BTreeMap<String, u64>,
    images: &[v1::ImageInfo],
) {
    let Some(sizes) = Sizes::of(task, written, images) else { return };
    shown.size_rw = Some(sizes.written.cast_signed());
    shown.size_root_fs = Some(sizes.with_image.cast_signed());
}

/// Returns the ids and configurations of those images that this node has, by the given names.
async fn configs<'a>(
    daemon: &Daemon,
    names: BTreeSet<&'a str>,
    known: &'a [v1::ImageInfo],
) -> BTreeMap<&'a str, (&'a str, Arc<Value>)> {
    let here = names.into_iter().filter_map(|name| {
        let image = known.iter().find(|image| is_named(image, name))?;
        Some((name, image.id.as_str()))
    });
    let all = here.map(|(name, id)| async move {
        if let Some(config) = daemon.image_configs.get(id) {
            return Some((name, (id, config)));
        }
        let request = v1::GetImageRequest { image: id.to_owned() };
        let found = daemon.own_node().get_image(request).await.ok()?.into_inner();
        Some((name, (id, daemon.image_configs.add(id, parsed(&found.config), known))))
    });
    join_all(all).await.into_iter().flatten().collect()
}

/// Returns the facts about images that the filters need.
async fn images(
    daemon: &Daemon,
    filters: &Filters,
    all: &[Found],
    known: &[v1::ImageInfo],
) -> Outcome<Images> {
    let mut images = Images::default();
    if filters.has("ancestor") {
        images.known = known.to_vec();
    }
    if filters.has("expose") {
        let by_image: BTreeMap<&str, &Found> =
            all.iter().map(|found| (found.task.spec.container.image.as_str(), found)).collect();
        let ports = by_image.into_iter().map(|(name, found)| async move {
            let image = image_of(daemon, found).await;
            (name.to_owned(), image.map(|image| exposed(&image.config)).unwrap_or_default())
        });
        images.exposed = join_all(ports).await.into_iter().collect();
    }
    Ok(images)
}

/// Returns the sizes of the writable layers of this node's containers by task id.
pub(super) async fn sizes(daemon: &Daemon) -> Outcome<BTreeMap<String, u64>> {
    let usage = daemon.own_node().get_disk_usage(v1::GetDiskUsageRequest {}).await?.into_inner();
    Ok(usage.container_bytes)
}

/// Returns the containers of this node with their sizes. `written`: sizes of their writable layers by task id.
pub(super) async fn with_sizes(
    daemon: &Daemon,
    written: &BTreeMap<String, u64>,
    images: &[v1::ImageInfo],
) -> Outcome<Vec<ContainerSummary>> {
    let (around, mut all) = (Surroundings::read(daemon, false).await?, all(daemon, false).await?);
    all.retain(|found| written.contains_key(found.task.id.as_str()));
    let all: Vec<TaskContainer<'_>> = all.iter().map(|found| around.around(found)).collect();
    let mut out = summaries(daemon, &all, images).await;
    for (out, container) in out.iter_mut().zip(&all) {
        add_sizes(out, container.task, written, images);
    }
    Ok(out)
}

pub(crate) async fn inspect(daemon: &Daemon, call: &Call, id: &str) -> Outcome<Reply> {
    let found = of_task::described(daemon, find(daemon, id).await?).await?;
    let mut shown = shown(daemon, &found).await?;
    if call.is_on("size")
        && let Some(sizes) = Sizes::of(&found.task, &sizes(daemon).await?, &own_images(daemon).await?)
    {
        shown["SizeRw"] = sizes.written.into();
        shown["SizeRootFs"] = sizes.with_image.into();
    }
    if call.version >= (1, 45) {
        without_short_id(&mut shown);
    }
    Ok(reply::json(&shown))
}

/// Returns the output of `docker inspect`, with the settings that the container has from its image.
pub(super) async fn shown(daemon: &Daemon, found: &Found) -> Outcome<Value> {
    let info = daemon.info().await?;
    // A container that a user started needs nothing of the managers, unless it is on a network of the cluster.
    let of_cluster =
        found.standalone.is_none() || found.task.spec.networks.iter().any(|place| !is_of_node(place.network));
    let of_cluster = info.is_manager && of_cluster;
    let (mut around, nodes) =
        tokio::try_join!(Surroundings::read(daemon, of_cluster), nodes(daemon, of_cluster))?;
    around.nodes = nodes;
    let mut shown = around.around(found).inspect();
    let mut of_image = Vec::new();
    if let Some(image) = image_of(daemon, found).await {
        let id = image.image.map(|image| image.id).unwrap_or_default();
        add_to_container(&mut shown, &id, &image.config);
        of_image = volumes(&parsed(&image.config));
    }
    let mut mounts = mounts(&found.task, &of_image);
    if found.route.is_empty() || found.route.as_str() == info.node_id {
        locate_volumes(&mut mounts, &info.state_dir);
        node_path::locate(&mut shown, found.task.id, found.standalone.is_some(), &info.state_dir);
    }
    shown["Mounts"] = json!(mounts);
    Ok(shown)
}

/// Returns the image of a container from its node, or `None` if the node does not answer within [`NODE_LIMIT`].
pub(super) async fn image_of(daemon: &Daemon, found: &Found) -> Option<v1::GetImageResponse> {
    let request = v1::GetImageRequest { image: found.task.spec.container.image.clone() };
    let answer = async {
        match found.route.as_str() {
            "" => daemon.own_node().get_image(request).await.ok(),
            node => daemon.node(node).ok()?.get_image(request).await.ok(),
        }
    };
    Some(tokio::time::timeout(NODE_LIMIT, answer).await.ok()??.into_inner())
}
