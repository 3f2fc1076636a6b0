//! Endpoints for volumes.

use std::collections::{BTreeMap, BTreeSet};

use http::StatusCode;
use serde_json::json;
use swarm_gateway_model::filter::volume::{Listed, VolumeFilter, VolumePrune};
use swarm_gateway_model::summary::{UsageData, VolumeList, VolumeSummary};
use swarm_gateway_model::{request, volume as shown};
use swarm_proto::v1;
use swarm_types::container::MountKind;
use swarm_types::container::volume::{ANONYMOUS_LABEL, is_anonymous};
use swarm_types::node::Node;
use swarm_types::time::Timestamp;
use swarm_types::volume::{LOCAL, Volume};

use super::{all, sent};
use crate::call::Call;
use crate::daemon::Daemon;
use crate::problem::{Outcome, Problem};
use crate::reply::{self, Reply};

async fn nodes(daemon: &Daemon) -> Outcome<Vec<Node>> {
    let nodes = daemon.control().list_nodes(v1::ListNodesRequest {}).await?.into_inner().nodes;
    all(nodes.into_iter().filter_map(|entry| entry.node).collect())
}

pub(crate) async fn list(daemon: &Daemon, call: &Call) -> Outcome<Reply> {
    let filter = VolumeFilter::new(call.filters()?)?;
    let own = own(daemon).await?;
    let used = if filter.needs_use() { used(daemon, &own).await? } else { BTreeMap::new() };
    let info = daemon.info().await?;
    let (nodes, defined) = match info.is_manager {
        true => (nodes(daemon).await?, defined(daemon).await?),
        false => (Vec::new(), Vec::new()),
    };
    let is_own_node = |node: &Node| node.id.as_str() == info.node_id;
    let mut out = Vec::new();
    let mut known = BTreeSet::new();
    for (volume, services) in defined {
        let name = &volume.spec.annotations.name;
        let here = own.iter().find(|own| own.name == *name);
        let is_on = |node: &&Node| volume.nodes.contains(&node.id) || here.is_some() && is_own_node(node);
        let listed = Listed {
            name,
            labels: &volume.spec.annotations.labels,
            is_used: !services.is_empty() || used.contains_key(name),
            nodes: nodes.iter().filter(is_on).map(|node| (node.id.as_str(), node.display_name())).collect(),
        };
        if filter.fits(&listed) {
            out.push(shown_defined(&volume, &nodes, here));
        }
        known.insert(name.clone());
    }
    // Volumes of standalone containers that are not defined in the cluster exist only on this node.
    let host = nodes.iter().find(|node| is_own_node(node)).map_or(info.hostname.as_str(), Node::display_name);
    for volume in own.iter().filter(|volume| !known.contains(&volume.name)) {
        let (name, labels) = (volume.name.as_str(), &volume.labels);
        let is_used = used.contains_key(name);
        if filter.fits(&Listed { name, labels, is_used, nodes: vec![(&info.node_id, host)] }) {
            out.push(shown_own(volume));
        }
    }
    let unreadable = own.iter().filter(|volume| !volume.error.is_empty());
    let warnings: Vec<_> =
        unreadable.map(|volume| format!("volume {} cannot be read: {}", volume.name, volume.error)).collect();
    Ok(reply::typed(&VolumeList { volumes: out, warnings }))
}

/// Returns the volumes defined in the cluster, each with the names of the services that use it.
async fn defined(daemon: &Daemon) -> Outcome<Vec<(Volume, Vec<String>)>> {
    let volumes = daemon.control().list_volumes(v1::ListVolumesRequest {}).await?.into_inner().volumes;
    volumes.into_iter().map(|entry| Ok((Volume::try_from(sent(entry.volume)?)?, entry.services))).collect()
}

/// Returns a volume defined in the cluster. `here`: its copy on this node, if there is one.
fn shown_defined(volume: &Volume, nodes: &[Node], here: Option<&v1::OwnVolume>) -> VolumeSummary {
    let mountpoint = here.map(|own| own.path.clone()).unwrap_or_default();
    VolumeSummary { mountpoint, ..shown(volume, nodes) }
}

/// Returns the volumes of this node, without their sizes.
async fn own(daemon: &Daemon) -> Outcome<Vec<v1::OwnVolume>> {
    let request = v1::ListOwnVolumesRequest { without_sizes: true, ..Default::default() };
    Ok(daemon.own_node().list_own_volumes(request).await?.into_inner().volumes)
}

/// Returns the volumes of this node with their sizes, for which the node reads all their folders.
async fn own_measured(daemon: &Daemon) -> Outcome<Vec<v1::OwnVolume>> {
    Ok(daemon.own_node().list_own_volumes(v1::ListOwnVolumesRequest::default()).await?.into_inner().volumes)
}

/// Returns the volumes that containers of this node use, each with the name of one container, whether these are running,
/// ended or not yet started.
async fn used(daemon: &Daemon, own: &[v1::OwnVolume]) -> Outcome<BTreeMap<String, String>> {
    let of_tasks = own.iter().filter_map(|volume| Some((volume.name.clone(), volume.tasks.first()?.clone())));
    let mut used: BTreeMap<_, _> = of_tasks.collect();
    for found in super::container::all(daemon, false).await? {
        let mounts = found.task.spec.container.mounts.iter();
        let volumes = mounts.filter(|mount| matches!(mount.kind, MountKind::Volume(_)));
        used.extend(volumes.map(|mount| (mount.source.clone(), found.task.full_name())));
    }
    Ok(used)
}

/// Returns the volumes of this node with their sizes, for `docker system df`.
pub(super) async fn with_sizes(daemon: &Daemon) -> Outcome<Vec<VolumeSummary>> {
    let shown = |volume: &v1::OwnVolume| {
        let ref_count = i64::try_from(volume.tasks.len()).unwrap_or(i64::MAX);
        let usage = UsageData { size: volume.size_bytes.cast_signed(), ref_count };
        VolumeSummary { usage_data: Some(usage), ..shown_own(volume) }
    };
    Ok(own_measured(daemon).await?.iter().map(shown).collect())
}

fn shown_own(volume: &v1::OwnVolume) -> VolumeSummary {
    // Docker returns null for an empty map.
    let map = |map: &BTreeMap<String, String>| (!map.is_empty()).then(|| map.clone());
    VolumeSummary {
        created_at: Timestamp(volume.created_at_ms).to_string(),
        driver: LOCAL.into(),
        labels: map(&volume.labels),
        mountpoint: volume.path.clone(),
        name: volume.name.clone(),
        options: map(&volume.options),
        scope: "local".into(),
        ..VolumeSummary::default()
    }
}

async fn get(daemon: &Daemon, name: &str) -> Outcome<VolumeSummary> {
    let here = here(daemon, name).await?;
    if daemon.info().await?.is_manager {
        let request = v1::GetVolumeRequest { reference: name.to_owned() };
        match daemon.control().get_volume(request).await {
            Err(e) if e.code() == tonic::Code::NotFound => {}
            found => {
                let entry = sent(found?.into_inner().entry)?;
                let volume = Volume::try_from(sent(entry.volume)?)?;
                return Ok(shown_defined(&volume, &nodes(daemon).await?, here.as_ref()));
            }
        }
    }
    here.as_ref().map(shown_own).ok_or_else(|| missing(name))
}

fn missing(name: &str) -> Problem {
    Problem::missing(format!("get {name}: no such volume"))
}

/// Returns this node's copy of a volume.
async fn here(daemon: &Daemon, name: &str) -> Outcome<Option<v1::OwnVolume>> {
    let request = v1::ListOwnVolumesRequest { name: name.to_owned(), without_sizes: true };
    let found = daemon.own_node().list_own_volumes(request).await?.into_inner().volumes;
    Ok(found.into_iter().find(|volume| volume.name == name))
}

pub(crate) async fn inspect(daemon: &Daemon, name: &str) -> Outcome<Reply> {
    Ok(reply::typed(&get(daemon, name).await?))
}

/// Creates a volume, or returns the existing one of this name, as Docker does.
pub(crate) async fn create(daemon: &Daemon, call: &mut Call) -> Outcome<Reply> {
    let mut spec = request::data::volume(call.json().await?)?;
    if spec.annotations.name.is_empty() {
        spec.annotations.name = daemon.ids().next_id();
        spec.annotations.labels.insert(ANONYMOUS_LABEL.to_owned(), String::new());
    }
    let request = v1::CreateVolumeRequest { spec: Some((&spec).into()) };
    // Only managers store volumes of the cluster. Other nodes make one of their own.
    let created = match daemon.info().await?.is_manager {
        true => daemon.control().create_volume(request).await,
        false => daemon.standalone().create_volume(request).await,
    };
    match created {
        Ok(_) => {}
        Err(e) if e.code() == tonic::Code::AlreadyExists => {}
        Err(e) => return Err(e.into()),
    }
    Ok(reply::created(&json!(get(daemon, &spec.annotations.name).await?)))
}

/// Returns a volume of this node that is not defined in the cluster.
async fn only_here(daemon: &Daemon, name: &str) -> Outcome<Option<v1::OwnVolume>> {
    let Some(volume) = here(daemon, name).await? else { return Ok(None) };
    if daemon.info().await?.is_manager {
        let known = daemon.control().get_volume(v1::GetVolumeRequest { reference: name.to_owned() }).await;
        if known.is_ok() {
            return Ok(None);
        }
    }
    Ok(Some(volume))
}

pub(crate) async fn remove(daemon: &Daemon, call: &Call, name: &str) -> Outcome<Reply> {
    if only_here(daemon, name).await?.is_some() {
        let request = v1::RemoveOwnVolumeRequest { name: name.to_owned(), generation: 0 };
        return match daemon.own_node().remove_own_volume(request).await {
            Ok(_) => Ok(reply::empty(StatusCode::NO_CONTENT)),
            Err(e) => Err(in_use(name, e.message())),
        };
    }
    if !daemon.info().await?.is_manager {
        return match call.is_on("force") {
            true => Ok(reply::empty(StatusCode::NO_CONTENT)),
            false => Err(missing(name)),
        };
    }
    if let Some(container) = used(daemon, &own(daemon).await?).await?.get(name) {
        return Err(Problem::new(
            StatusCode::CONFLICT,
            format!("remove {name}: volume is in use by container {container}: remove that first"),
        ));
    }
    let request = v1::RemoveVolumeRequest {
        reference: name.to_owned(),
        force: call.is_on("force"),
        node: String::new(),
    };
    match daemon.control().remove_volume(request).await {
        Err(e) if e.code() == tonic::Code::FailedPrecondition => Err(in_use(name, e.message())),
        Err(e) if e.code() != tonic::Code::NotFound || !call.is_on("force") => Err(e.into()),
        Ok(_) | Err(_) => Ok(reply::empty(StatusCode::NO_CONTENT)),
    }
}

/// Returns the refusal to remove a volume. Clients look for Docker's words.
fn in_use(name: &str, why: &str) -> Problem {
    let message =
        why.replacen(&format!("volume {name} is in use"), &format!("remove {name}: volume is in use"), 1);
    Problem::new(StatusCode::CONFLICT, message)
}

/// Removes unused volumes: anonymous ones, and with the filter `all` also named ones.
pub(crate) async fn prune(daemon: &Daemon, call: &Call) -> Outcome<Reply> {
    let filter = VolumePrune::new(call.filters()?, false)?;
    let own = own_measured(daemon).await?;
    let used = used(daemon, &own).await?;
    let info = daemon.info().await?;
    let defined = match info.is_manager {
        true => defined(daemon).await?,
        false => Vec::new(),
    };
    let (mut removed, mut bytes) = (Vec::new(), 0);
    for (volume, services) in &defined {
        let annotations = &volume.spec.annotations;
        let here = own.iter().find(|own| own.name == annotations.name);
        let is_used = !services.is_empty() || used.contains_key(&annotations.name);
        let is_anonymous = annotations.labels.contains_key(ANONYMOUS_LABEL);
        if is_used || !filter.fits(&annotations.labels, is_anonymous) {
            continue;
        }
        let request = v1::RemoveVolumeRequest {
            reference: annotations.name.clone(),
            force: false,
            node: String::new(),
        };
        match daemon.control().remove_volume(request).await {
            Ok(_) => {
                removed.push(annotations.name.clone());
                bytes += here.map_or(0, |own| own.size_bytes);
            }
            // A service or a container uses it by now, or has it on another node.
            Err(e) if matches!(e.code(), tonic::Code::FailedPrecondition | tonic::Code::NotFound) => {}
            Err(e) => return Err(e.into()),
        }
    }
    let is_defined = |name: &str| defined.iter().any(|(volume, _)| volume.spec.annotations.name == name);
    // A worker keeps volumes that tasks have used: they may return to their data.
    let sees_services = info.is_manager || info.node_id.is_empty();
    let is_left = |volume: &v1::OwnVolume| {
        let is_of_container = is_anonymous(&volume.name);
        (sees_services || is_of_container || volume.local)
            && volume.error.is_empty()
            // Replaced data may be the only copy, and is removed only by name.
            && swarm_types::volume::replaced::replaced_at(&volume.name).is_none()
            && !used.contains_key(&volume.name)
            && filter.fits(&volume.labels, is_of_container || volume.labels.contains_key(ANONYMOUS_LABEL))
    };
    for volume in own.iter().filter(|own| is_left(own) && !is_defined(&own.name)) {
        let request = v1::RemoveOwnVolumeRequest { name: volume.name.clone(), generation: 0 };
        // Fails if a container uses the volume by now.
        if daemon.own_node().remove_own_volume(request).await.is_ok() {
            removed.push(volume.name.clone());
            bytes += volume.size_bytes;
        }
    }
    super::event::pruned(daemon, "volume", bytes);
    Ok(reply::json(&json!({"VolumesDeleted": removed, "SpaceReclaimed": bytes})))
}
