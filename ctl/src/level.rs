//! The feature level of the cluster: its display, and the check of settings that a released leader would drop.

use swarm_proto::level::{self, Kind, Row, Stored, release};
use swarm_proto::v1;
use swarm_types::node::Node;
use tonic::Code;

use crate::client::Client;
use crate::error::{Failure, Outcome};

/// Returns the settings that a request adds to an object.
pub(crate) fn added<M: Stored>(before: Option<&M>, after: &M) -> Vec<&'static Row> {
    level::added(before, after).into_iter().filter(|row| row.kind == Kind::Setting).collect()
}

/// Fails if a manager is too old for these settings. Leaders since 0.3.0 check that themselves.
pub(crate) async fn check(client: &Client, settings: Vec<&'static Row>) -> Outcome {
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
    level::check(&settings, manager, level).map_err(Failure::Refused)
}

/// Returns the managers that keep the level from rising, with their releases; empty: there are none.
pub(crate) fn older_managers(cluster: &v1::ClusterLevel) -> String {
    let managers = cluster.older_managers.iter().map(|old| format!("{} at {}", old.name, release(old.level)));
    managers.collect::<Vec<_>>().join(", ")
}

/// Returns a sentence about the managers that keep the level from rising, if there are any.
pub(crate) fn held_back(cluster: &v1::ClusterLevel) -> Option<String> {
    let older = Some(older_managers(cluster)).filter(|older| !older.is_empty())?;
    Some(format!(
        "the cluster is at feature level {}, and newer settings need the upgrade of these managers: {older}",
        cluster.level
    ))
}
