//! The feature level of the cluster: its display, and the check of settings that a released leader would drop.

use prost::Message;
use swarm_proto::level::{self, CURRENT, Kind, Row, Stored, release};
use swarm_proto::v1;
use swarm_types::node::{Node, Role};
use tonic::Code;

use crate::client::Client;
use crate::error::{Failure, Outcome};

/// Remedy for a manager of an earlier release. An upgrade alone can lose settings: see [`OlderManager::is_too_old`].
pub const UPGRADE_MANAGERS: &str =
    "upgrade all managers first; `swarmctl check` reports any that you must demote before their upgrade";

/// Returns the settings that a request adds to an object.
pub fn added<M: Stored>(before: Option<&M>, after: &M) -> Vec<&'static Row> {
    level::added(before, after).into_iter().filter(|row| row.kind == Kind::Setting).collect()
}

/// Fails if a manager is too old for these settings. Leaders since 0.3.0 check that themselves.
pub async fn check(client: &Client, settings: Vec<&'static Row>) -> Outcome {
    if settings.is_empty() {
        return Ok(());
    }
    let mut control = client.control();
    let nodes = async move {
        if control.get_cluster(v1::GetClusterRequest {}).await?.into_inner().level.is_some() {
            return Ok(Vec::new());
        }
        control.list_nodes(v1::ListNodesRequest {}).await.map(|answer| answer.into_inner().nodes)
    };
    let entries = match Box::pin(nodes).await {
        // The users of a stack may not read the cluster.
        Err(status) if status.code() == Code::PermissionDenied => return Ok(()),
        answer => answer?,
    };
    let nodes: Vec<Node> = entries.into_iter().filter_map(|entry| entry.node?.try_into().ok()).collect();
    let Some((manager, level)) = level::oldest_manager(nodes.iter()) else { return Ok(()) };
    let Err(advice) = level::check(&settings, manager, level) else { return Ok(()) };
    Err(Failure::Refused(Box::pin(with_demotions(client, advice)).await))
}

/// Completes the advice to upgrade the managers with those that have to be demoted first.
pub async fn with_demotions(client: &Client, advice: String) -> String {
    let older = list_older_managers(client).await.unwrap_or_default();
    older.iter().fold(advice, |advice, old| {
        level::with_demotion(advice, old.node.display_name(), old.level, old.needed)
    })
}

/// Fails if the leader is of a release before 0.3.0, which would ignore a part of the request.
pub async fn check_leader(client: &Client, feature: &str) -> Outcome {
    match client.control().get_cluster(v1::GetClusterRequest {}).await?.into_inner().level {
        Some(_) => Ok(()),
        None => Err(Failure::Refused(format!("{feature} needs swarmd 0.3.0 or later: {UPGRADE_MANAGERS}"))),
    }
}

/// Returns the level that the stored settings need. It is computed here, because a released leader reports none.
async fn needed(client: &Client) -> Outcome<u32> {
    let mut control = client.control();
    let answer = control.get_cluster(v1::GetClusterRequest {}).await?.into_inner();
    let cluster = v1::Object { object: answer.cluster.map(v1::object::Object::Cluster) };
    let of_cluster = level::needed::<v1::Object>(&cluster.encode_to_vec());
    // 80a0fc7 has no volumes, and refuses the call.
    let volumes = control.list_volumes(v1::ListVolumesRequest {}).await.map(|list| list.into_inner().volumes);
    let volumes = volumes.unwrap_or_default().into_iter().filter_map(|entry| entry.volume?.spec);
    let of_volumes = volumes.map(|spec| level::needed::<v1::VolumeSpec>(&spec.encode_to_vec()));
    let of_others = of_volumes.fold(of_cluster, u32::max);
    let services = control.list_services(v1::ListServicesRequest::default()).await?.into_inner().services;
    let specs = services.into_iter().filter_map(|entry| entry.service?.spec);
    let of_services = specs.map(|spec| level::needed::<v1::ServiceSpec>(&spec.encode_to_vec()));
    Ok(of_services.fold(of_others, u32::max).max(answer.level.map_or(0, |cluster| cluster.level)))
}

/// A manager of an earlier release.
pub struct OlderManager {
    pub node: Node,
    pub level: u32,
    /// Level that the settings need. A released leader may have admitted a manager below it.
    pub needed: u32,
}

impl OlderManager {
    /// True if its copy of the state may lack settings. An upgrade does not restore them.
    pub fn is_too_old(&self) -> bool {
        self.level < self.needed
    }
}

/// Returns the managers of earlier releases.
pub async fn list_older_managers(client: &Client) -> Outcome<Vec<OlderManager>> {
    let nodes = client.control().list_nodes(v1::ListNodesRequest {}).await?.into_inner().nodes;
    let nodes = nodes.into_iter().filter_map(|entry| Node::try_from(entry.node?).ok());
    let older: Vec<(Node, u32)> = nodes
        .filter(|node| node.role == Role::Manager)
        .filter_map(|node| level::of_node(&node).filter(|level| *level < CURRENT).map(|level| (node, level)))
        .collect();
    if older.is_empty() {
        return Ok(Vec::new());
    }
    let needed = Box::pin(needed(client)).await?;
    Ok(older.into_iter().map(|(node, level)| OlderManager { node, level, needed }).collect())
}

/// Fails if a worker is too old to become a manager. Leaders since 0.3.0 check that themselves.
pub async fn check_promotion(client: &Client, node: &Node) -> Outcome {
    let Some(level) = level::of_node(node).filter(|level| *level < level::LAST_UNREPORTED) else {
        return Ok(());
    };
    let name = format!("node {}", node.display_name());
    level::check_manager(&name, level, Box::pin(needed(client)).await?).map_err(Failure::Refused)
}

/// Returns the managers that keep the level from rising, with their releases; empty: there are none.
pub fn older_managers(cluster: &v1::ClusterLevel) -> String {
    let managers = cluster.older_managers.iter().map(|old| format!("{} at {}", old.name, release(old.level)));
    managers.collect::<Vec<_>>().join(", ")
}

/// Returns a sentence about the managers that keep the level from rising, if there are any.
pub fn held_back(cluster: &v1::ClusterLevel) -> Option<String> {
    let older = Some(older_managers(cluster)).filter(|older| !older.is_empty())?;
    Some(format!(
        "the cluster is at feature level {}, and newer settings require upgrading these managers: {older}",
        cluster.level
    ))
}
