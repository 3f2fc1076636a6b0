//! Commands for nodes.

use std::sync::Arc;

use swarm_manager_core::control;
use swarm_manager_core::store::{Draft, View};
use swarm_manager_core::volume::left::{Change, effects, left_behind, suggested_moves, take_along};
use swarm_manager_core::volume::standby::switchover;
use swarm_manager_raft::MemberRole;
use swarm_manager_raft::node::MemberStatus;
use swarm_proto::v1;
use swarm_types::id::NodeId;
use swarm_types::node::{Availability, Node, NodeSpec, Role};
use tonic::Status;

use crate::call::status::{denied, malformed};
use crate::monitoring::alert::outage::is_in_election;
use crate::shared::Shared;
use crate::volume::standby::copy::usage::blocked_on;
use crate::{node, volume};

fn entry(shared: &Shared, view: &View, node: &Node) -> v1::NodeEntry {
    let (id, status) = (&node.id, shared.raft.status());
    let leader = status.leader.as_ref().map(|l| l.node_id);
    let member = status.members.iter().find(|m| m.member.node_id == node.id);
    let responds = |m: &MemberStatus| if leader.is_some() { m.reachable } else { is_in_election(m) };
    let manager = (node.role == Role::Manager || member.is_some()).then(|| v1::ManagerStatus {
        leader: leader == Some(node.id),
        // A learner does not have the whole log yet and cannot replace another manager.
        reachable: member.is_some_and(|m| responds(m) && m.member.role == MemberRole::Voter),
        addr: member.map(|m| m.member.address.clone()).unwrap_or_default(),
    });
    let network_problems = shared.network_problems.of(&node.id, view).iter().map(Into::into).collect();
    let mut node = v1::Node::from(node);
    if let (Some(status), Some(why)) = (&mut node.status, shared.sessions.refusal(id)) {
        status.message = format!("refused: {why}");
    }
    v1::NodeEntry { node: Some(node), manager, network_problems }
}

fn resolve<'a>(view: &'a View, reference: &'a str) -> Result<&'a Arc<Node>, Status> {
    control::resolve::node(view, reference).map_err(|e| denied(&e))
}

pub(super) fn list(shared: &Shared, view: &View) -> v1::ListNodesResponse {
    v1::ListNodesResponse { nodes: view.nodes().map(|n| entry(shared, view, n)).collect() }
}

pub(super) fn get(
    shared: &Shared,
    view: &View,
    request: &v1::GetNodeRequest,
) -> Result<v1::GetNodeResponse, Status> {
    let node = resolve(view, &request.reference)?;
    let mut entry = entry(shared, view, node);
    let hidden = control::site::problems(view.networks().map(AsRef::as_ref), node);
    entry.network_problems.extend(hidden.iter().map(Into::into));
    Ok(v1::GetNodeResponse { entry: Some(entry) })
}

pub(super) fn preview_leave(
    shared: &Shared,
    view: &View,
    request: &v1::PreviewNodeLeaveRequest,
) -> Result<v1::PreviewNodeLeaveResponse, Status> {
    let node = resolve(view, &request.reference)?;
    let change = if request.is_removed { Change::Removal } else { Change::Drain };
    let effects = effects(view, &node.id, change, shared.now());
    let (moves, immovable_volume) = match suggested_moves(view, &node.id, shared.now()) {
        Ok(moves) => (moves, String::new()),
        Err(volume) => (Vec::new(), volume),
    };
    let message = |(volume, to): (String, NodeId)| v1::SuggestedMove {
        volume,
        node_id: to.to_string(),
        node_name: view.node_name(&to),
    };
    Ok(v1::PreviewNodeLeaveResponse {
        effects,
        moves: moves.into_iter().map(message).collect(),
        immovable_volume,
    })
}

pub(super) async fn update(
    shared: &Arc<Shared>,
    request: v1::UpdateNodeRequest,
) -> Result<v1::UpdateNodeResponse, Status> {
    let id: NodeId = request.node_id.parse().map_err(|_| Status::invalid_argument("node_id: malformed"))?;
    let spec = request.spec.ok_or_else(|| Status::invalid_argument("spec: missing"))?;
    let spec: NodeSpec = spec.try_into().map_err(malformed)?;
    let demoted = spec.role == Role::Worker
        && shared.state.view().node(&id).is_some_and(|node| node.spec.role == Role::Manager);
    let members = if demoted {
        node::promotion::members_after_contact(shared).await
    } else {
        node::promotion::members(shared)
    };
    let version = request.version;
    let before = shared.state.view();
    let is_drained = |view: &View| view.node(&id).is_some_and(|n| n.spec.availability == Availability::Drain);
    let is_drain = !is_drained(&before) && spec.availability == Availability::Drain;
    // In the same transaction as the drain, so that no task is stopped for a switchover that cannot succeed.
    let blocked = if is_drain { Box::pin(blocked_on(shared, id)).await } else { Vec::new() };
    let hold =
        move |draft: &mut Draft| blocked.iter().for_each(|(name, why)| switchover::hold(draft, name, why));
    let mut held = Draft::new(before.clone(), shared.now());
    hold(&mut held);
    let warnings = if is_drain { effects(&held, &id, Change::Drain, shared.now()) } else { Vec::new() };
    let wanted = spec.clone();
    volume::moving::begin_with(shared, move |draft| {
        control::node::update(draft, &id, version, wanted.clone(), &members)?;
        hold(draft);
        Ok(if is_drain { take_along(draft, &id) } else { Vec::new() })
    })
    .await?;
    tracing::info!(
        node.id = %id,
        node.availability = spec.availability.as_str(),
        node.role = spec.role.as_str(),
        "node updated"
    );
    let view = shared.state.view();
    if is_drain {
        log_left(&before, &id);
    }
    Ok(v1::UpdateNodeResponse { entry: view.node(&id).map(|n| entry(shared, &view, n)), warnings })
}

/// Logs the volumes whose newest data was on a node that was drained or removed.
fn log_left(before: &View, id: &NodeId) {
    for (volume, services) in left_behind(before, id) {
        tracing::info!(
            volume.name = volume.spec.annotations.name,
            node.id = %id,
            services = services.join(","),
            "newest data of a volume is on a drained or removed node"
        );
    }
}

pub(super) async fn remove(
    shared: &Shared,
    request: v1::RemoveNodeRequest,
) -> Result<v1::RemoveNodeResponse, Status> {
    shared.barrier().await?;
    let id = resolve(&shared.state.view(), &request.reference)?.id;
    if shared.raft.status().members.iter().any(|m| m.member.node_id == id) {
        return Err(Status::failed_precondition(format!(
            "node {id} is a cluster manager and is a member of the raft cluster. \
             It must be demoted to worker before removal"
        )));
    }
    let before = shared.state.view();
    let warnings = effects(&before, &id, Change::Removal, shared.now());
    shared.write(|draft, _| control::node::remove(draft, &id, request.force)).await?;
    tracing::info!(node.id = %id, node.forced = request.force, "node removed");
    log_left(&before, &id);
    Ok(v1::RemoveNodeResponse { node_id: id.to_string(), warnings })
}
