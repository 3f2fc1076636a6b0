//! Finds managers that are below the feature level of the cluster, or keep it from rising.

use prost::Message;
use swarm_proto::level::{self, CURRENT, release};
use swarm_proto::v1;
use swarm_types::node::{Node, Role};

use super::finding::Finding;
use crate::client::Client;

/// Returns a finding for each manager of an earlier release. Other checks report managers that do not answer.
///
/// The level that the settings need is computed here: a released leader reports none, and may have admitted any manager.
pub(super) async fn findings(client: &Client) -> Vec<Finding> {
    let mut control = client.stale().control();
    let nodes = control.list_nodes(v1::ListNodesRequest {}).await.map(|answer| answer.into_inner().nodes);
    let nodes = nodes.into_iter().flatten().filter_map(|entry| Node::try_from(entry.node?).ok());
    let older: Vec<(Node, u32)> = nodes
        .filter(|node| node.role == Role::Manager)
        .filter_map(|node| level::of_node(&node).filter(|level| *level < CURRENT).map(|level| (node, level)))
        .collect();
    if older.is_empty() {
        return Vec::new();
    }
    let Ok(answer) = control.get_cluster(v1::GetClusterRequest {}).await.map(tonic::Response::into_inner)
    else {
        return Vec::new();
    };
    let settings = answer.cluster.and_then(|cluster| cluster.spec).unwrap_or_default();
    let mut needed = level::needed::<v1::ClusterSpec>(&settings.encode_to_vec());
    needed = needed.max(answer.level.map_or(0, |cluster| cluster.level));
    let services = control.list_services(v1::ListServicesRequest::default()).await;
    let services = services.into_iter().flat_map(|answer| answer.into_inner().services);
    for spec in services.filter_map(|entry| entry.service?.spec) {
        needed = needed.max(level::needed::<v1::ServiceSpec>(&spec.encode_to_vec()));
    }
    older.iter().map(|(node, level)| finding(needed, node.display_name(), *level)).collect()
}

fn finding(needed: u32, name: &str, level: u32) -> Finding {
    let is_right = level >= needed;
    let effect = match is_right {
        true => "newer settings are refused",
        false => "its copy of the state may lack settings, also after its upgrade",
    };
    Finding {
        check: "feature level",
        is_right,
        node: name.to_owned(),
        found: format!("runs {}, and the settings need level {needed}: {effect}", release(level)),
        remedy: match is_right {
            true => "upgrade swarmd on this node".into(),
            false => format!("swarmctl node demote {name}; then upgrade it, and promote it again"),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manager_below_the_level_has_to_discard_its_state() {
        assert!(finding(2, "m2", 2).is_right);
        let Finding { is_right, found, remedy, .. } = finding(3, "m2", 2);
        assert!(!is_right && found.starts_with("runs ff0f340 (feature level 2)"), "{found}");
        assert!(remedy.starts_with("swarmctl node demote m2"), "{remedy}");
    }
}
