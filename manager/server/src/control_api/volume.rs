//! Volumes: the managers store their definitions, the nodes their data.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use swarm_manager_core::context::Context;
use swarm_manager_core::store::{Draft, View};
use swarm_manager_core::volume::backup::timetable::{Basis, Timetable};
use swarm_manager_core::volume::control::Choice;
use swarm_manager_core::volume::standby::{self, Settings};
use swarm_manager_core::{control, volume};
use swarm_proto::refusal::Refusal;
use swarm_proto::v1;
use swarm_types::id::NodeId;
use swarm_types::node::NodeState;
use swarm_types::volume::backup::PolicyChange;
use swarm_types::volume::standby::FailoverRequest;
use swarm_types::volume::{Volume, VolumeSpec};
use tonic::Status;

use crate::call::status::{denied, malformed};
use crate::shared::Shared;
use crate::volume::stack_data::try_out;
use crate::volume::standby::copy::removal;

/// Longest wait for the answer of a node on whether a volume has reflinks.
const LOOKUP_WITHIN: Duration = Duration::from_secs(5);

fn entry(view: &View, volume: &Volume) -> v1::VolumeEntry {
    let name = |id: &NodeId| view.node(id).map_or(id.to_string(), |node| node.display_name().to_owned());
    let by_default = Timetable::of(view, volume).filter(|timetable| timetable.basis != Basis::Chosen);
    v1::VolumeEntry {
        volume: Some(volume.into()),
        services: volume::control::services_with(view, &volume.spec.annotations.name),
        node_names: volume.nodes.iter().map(name).collect(),
        backup_obstacle: volume::backup::obstacle::text(view, volume)
            .map(|why| format!("volume {} {why}", volume.spec.annotations.name))
            .unwrap_or_default(),
        companions: None,
        default_backup_at_ms: by_default.map_or(0, |timetable| timetable.due_at(volume).0),
    }
}

pub(super) async fn create(
    shared: &Shared,
    request: v1::CreateVolumeRequest,
) -> Result<v1::CreateVolumeResponse, Status> {
    let spec = request.spec.ok_or_else(|| Status::invalid_argument("spec: missing"))?;
    let spec: VolumeSpec = spec.try_into().map_err(malformed)?;
    let id = shared.write(|draft, _| volume::control::create(draft, spec.clone())).await?;
    tracing::info!(volume.name = spec.annotations.name, "volume created");
    Ok(v1::CreateVolumeResponse { volume_id: id.to_string() })
}

pub(super) async fn update(
    shared: &Shared,
    request: v1::UpdateVolumeRequest,
) -> Result<v1::UpdateVolumeResponse, Status> {
    shared.barrier().await?;
    let view = shared.state.view();
    let volume = control::resolve::volume(&view, &request.reference).map_err(|e| denied(&e))?.clone();
    let name = &volume.spec.annotations.name;
    let settings = Settings { snapshots: request.snapshots, standby: request.standby };
    if let Some(node) = volume::control::standby_node_to_confirm(&view, &volume, settings) {
        Box::pin(removal::confirm_holder(shared, name, node)).await?;
    }
    let mut warnings = if request.dry_run {
        let mut draft = Draft::new(view.clone(), shared.now());
        standby::update(&mut draft, &volume.id, settings).map_err(|e| denied(&e))?
    } else {
        let warnings = shared.write(|draft, _| standby::update(draft, &volume.id, settings)).await?;
        tracing::info!(volume.name = name, "volume updated");
        warnings
    };
    let mut needs_move_on = String::new();
    let needs_reflinks = request.snapshots == Some(true) || request.standby.is_some_and(|copies| copies > 0);
    if let Some((node, _)) = volume.newest().filter(|_| needs_reflinks) {
        let found = tokio::time::timeout(LOOKUP_WITHIN, find_on(shared, node, name)).await;
        let node = view.node_name(&node);
        match found.unwrap_or_else(|_| Err(Status::deadline_exceeded("it is not responding"))) {
            Ok(Some(own)) if !own.reflinks => needs_move_on = node,
            Ok(_) => {}
            Err(e) => warnings.push(format!(
                "check whether volume {name} can have snapshots on node {node}: {}; repeat the command when the node is ready",
                e.message()
            )),
        }
    }
    Ok(v1::UpdateVolumeResponse { warnings, needs_move_on })
}

pub(super) fn list(view: &View) -> v1::ListVolumesResponse {
    v1::ListVolumesResponse { volumes: view.volumes().map(|volume| entry(view, volume)).collect() }
}

pub(super) fn get(view: &View, request: &v1::GetVolumeRequest) -> Result<v1::GetVolumeResponse, Status> {
    let volume = control::resolve::volume(view, &request.reference).map_err(|e| denied(&e))?;
    let names = volume::snapshot::companions(view, &volume.spec.annotations.name);
    let companions = Some(v1::VolumeCompanions { names: names.into_iter().collect() });
    Ok(v1::GetVolumeResponse { entry: Some(v1::VolumeEntry { companions, ..entry(view, volume) }) })
}

/// Removes the definition first, so that no task can get the volume any more, then the data on every node that has any.
/// Nodes that do not answer remove theirs when they are back. Refused while a container that a user started has the
/// volume.
pub(super) async fn remove(
    shared: &Shared,
    request: v1::RemoveVolumeRequest,
) -> Result<v1::RemoveVolumeResponse, Status> {
    shared.barrier().await?;
    let view = shared.state.view();
    let volume = control::resolve::volume(&view, &request.reference).map_err(|e| denied(&e))?.clone();
    let name = &volume.spec.annotations.name;
    if !request.node.is_empty() {
        let node = volume::control::holder(&view, &volume, &request.node).map_err(|e| denied(&e))?;
        return remove_copy(shared, &volume, node).await;
    }
    let users = volume::control::services_with(&view, name);
    let holders = if users.is_empty() { holders(shared, &view, name).await? } else { BTreeSet::new() };
    shared.write(|draft, _| volume::control::remove(draft, &volume.id, &holders)).await?;
    tracing::info!(volume.name = name, "volume removed");
    let view = shared.state.view();
    let removals = view.nodes().filter(|node| node.removed_volumes.contains_key(name));
    let removals = removals.map(|node| async move {
        let node_name = node.display_name();
        if node.status.state != NodeState::Ready {
            let state = node.status.state.as_str();
            return Some(format!(
                "data of volume {name} will be removed from node {node_name} when it is reachable: the node \
                 is {state}"
            ));
        }
        let problem = crate::volume::removed::delete_on(shared, node, Some(name.as_str())).await.err()?;
        Some(format!(
            "removal of volume {name} from node {node_name} is incomplete and will be retried: {}",
            problem.message()
        ))
    });
    let warnings = join_all(removals).await.into_iter().flatten().collect();
    Ok(v1::RemoveVolumeResponse { volume_id: volume.id.to_string(), warnings })
}

/// Returns the nodes that have data of a volume, or do not answer.
async fn holders(shared: &Shared, view: &View, name: &str) -> Result<BTreeSet<NodeId>, Status> {
    let ready = view.nodes().filter(|node| node.status.state == NodeState::Ready);
    let lookups = ready.map(|node| async move { (node, find_on(shared, node.id, name).await) });
    let mut holders = BTreeSet::new();
    for (node, own) in join_all(lookups).await {
        if let Ok(Some(own)) = &own
            && !own.containers.is_empty()
        {
            let (containers, node) = (own.containers.join(", "), node.display_name());
            let why = format!(
                "volume {name} is in use by container {containers} on node {node}: remove that first"
            );
            return Err(Refusal::InUse.mark(Status::failed_precondition(why)));
        }
        if !matches!(own, Ok(None)) {
            holders.insert(node.id);
        }
    }
    Ok(holders)
}

/// Returns the copy of a volume on a node; none if the node has none.
pub(crate) async fn find_on(
    shared: &Shared,
    node: NodeId,
    name: &str,
) -> Result<Option<v1::OwnVolume>, Status> {
    let mut client = shared.node_api(node).await?;
    let request = v1::ListOwnVolumesRequest { name: name.to_owned(), without_sizes: true };
    let volumes = client.list_own_volumes(request).await?.into_inner().volumes;
    Ok(volumes.into_iter().find(|own| own.name == name))
}

/// Removes the copy of one node. The managers' record is removed first, so that no task is placed there because of it.
async fn remove_copy(
    shared: &Shared,
    volume: &Volume,
    node: NodeId,
) -> Result<v1::RemoveVolumeResponse, Status> {
    let name = &volume.spec.annotations.name;
    if volume.newest().is_some_and(|(newest, _)| newest == node) {
        let node = shared.state.view().node_name(&node);
        return Err(Status::failed_precondition(format!(
            "volume {name} has its newest data on node {node}: `swarmctl volume use` lets tasks continue with another copy, or \
             none, and then it can be removed"
        )));
    }
    if volume.standby.is_some() {
        try_out(shared, |draft, _| volume::control::forget_copy(draft, &volume.id, &node))?;
        if shared.state.view().node(&node).is_some() {
            removal::confirm_holder(shared, name, node).await?;
        }
    }
    shared.write(|draft, _| volume::control::forget_copy(draft, &volume.id, &node)).await?;
    // The data of a node that was removed from the cluster is out of reach.
    let is_known = shared.state.view().node(&node).is_some();
    let removed = if is_known { remove_on(shared, node, volume).await } else { Ok(()) };
    let warnings = removed.err().map(|e| {
        let node = shared.state.view().node_name(&node);
        format!("removal of volume {name} from node {node} is not complete: {}", e.message())
    });
    tracing::info!(volume.name = name, node.id = %node, "copy of a volume removed");
    Ok(v1::RemoveVolumeResponse {
        volume_id: volume.id.to_string(),
        warnings: warnings.into_iter().collect(),
    })
}

pub(super) async fn use_copy(
    shared: &Shared,
    request: v1::UseVolumeRequest,
) -> Result<v1::UseVolumeResponse, Status> {
    shared.barrier().await?;
    if request.reference.contains('/') {
        return Box::pin(crate::volume::directory::choose(shared, &request)).await;
    }
    let view = shared.state.view();
    let volume = control::resolve::volume(&view, &request.reference).map_err(|e| denied(&e))?.clone();
    let choice = match request.node.as_str() {
        "" => Choice::Empty,
        node => Choice::Of(volume::control::holder(&view, &volume, node).map_err(|e| denied(&e))?),
    };
    let name = &volume.spec.annotations.name;
    if let Choice::Of(node) = choice
        && volume.standby.is_some()
    {
        let when = if request.holder_powered_off {
            FailoverRequest::Immediately
        } else {
            FailoverRequest::AfterLeases
        };
        if let Some(notice) =
            Box::pin(crate::volume::standby::choice::take(shared, &volume, node, when)).await?
        {
            tracing::info!(volume.name = name, node.id = %node, "standby copy selected for its tasks");
            return Ok(use_response(shared, name, notice));
        }
    }
    if request.holder_powered_off {
        return Err(Status::failed_precondition(format!(
            "--force applies only to a failover, when the node of volume {name} is not ready and --node names its standby node"
        )));
    }
    let found = Box::pin(node_with_data(shared, &volume, choice)).await?;
    let decide = |draft: &mut Draft, _: &mut Context<'_>| {
        if let Some((node, generation)) = found {
            if choice != Choice::Empty {
                volume::held::adopt(draft, &volume.id, node, generation)?;
            }
            volume::control::found_data(draft, &volume.id, node);
        }
        volume::control::use_copy(draft, &volume.id, choice)
    };
    let mut notice = String::new();
    if volume.standby.is_some() {
        try_out(shared, decide)?;
        let node = if let Choice::Of(node) = choice { Some(node) } else { None };
        notice =
            Box::pin(crate::volume::standby::choice::keep_unless_on(shared, &volume, node)).await?.join("; ");
    }
    shared.write(decide).await?;
    tracing::info!(
        volume.name = volume.spec.annotations.name,
        node.name = request.node,
        "volume copy selected for its tasks"
    );
    Ok(use_response(shared, name, notice))
}

/// Adds a warning to the notice if the choice has separated the volumes of a service.
fn use_response(shared: &Shared, name: &str, notice: String) -> v1::UseVolumeResponse {
    let mut notices = if notice.is_empty() { Vec::new() } else { vec![notice] };
    notices.extend(volume::left::split(&shared.state.view(), name));
    v1::UseVolumeResponse { notice: notices.join("; ") }
}

/// Returns a node whose data must be on record for a choice. Fails if the chosen node has none.
/// The second value is the generation of that data.
async fn node_with_data(
    shared: &Shared,
    volume: &Volume,
    choice: Choice,
) -> Result<Option<(NodeId, Option<u64>)>, Status> {
    let (view, name) = (shared.state.view(), &volume.spec.annotations.name);
    let node = match (choice, volume.standby.as_deref()) {
        (Choice::Of(node), _) => node,
        // A failover that was called off has left data there.
        (Choice::Empty, Some(standby)) => standby.node,
        (Choice::Empty, None) => return Ok(None),
    };
    if view.node(&node).is_none_or(|node| node.status.state != NodeState::Ready) {
        return Ok(None);
    }
    match find_on(shared, node, name).await {
        Ok(Some(own)) => Ok(Some((node, own.generation))),
        // A node stays in the volume's list after an interrupted move to it. Without this check, a task would start there
        // with an empty volume, which would then be the newest copy.
        Ok(None) if choice != Choice::Empty => Err(Status::failed_precondition(format!(
            "node {} has no copy of volume {name}: `swarmctl volume ls --size` lists the copies",
            view.node_name(&node)
        ))),
        Ok(None) | Err(_) => Ok(None),
    }
}

pub(super) async fn set_backup(
    shared: &Shared,
    request: v1::SetVolumeBackupRequest,
) -> Result<v1::SetVolumeBackupResponse, Status> {
    shared.barrier().await?;
    let v1::SetVolumeBackupRequest { reference, schedule, keep, method, dump } = request;
    let id = control::resolve::volume(&shared.state.view(), &reference).map_err(|e| denied(&e))?.id;
    let change = PolicyChange::read(schedule, keep, method, dump).map_err(Status::invalid_argument)?;
    let policy = shared.write(|draft, _| volume::backup::change_policy(draft, &id, &change)).await?;
    Ok(v1::SetVolumeBackupResponse { policy: Some((&policy).into()) })
}

async fn remove_on(shared: &Shared, node: NodeId, volume: &Volume) -> Result<(), Status> {
    let mut client = shared.node_api(node).await?;
    // With the generation, a node does not keep the data for ended tasks, which it has for their logs.
    // The copy may have a higher one than the volume, which can adopt older data.
    let generation = if volume.generation == 0 { 0 } else { volume.generation.max(volume.meta.version) };
    let name = volume.spec.annotations.name.clone();
    let request = v1::RemoveOwnVolumeRequest { name, generation };
    client.remove_own_volume(request).await.map(drop)
}
