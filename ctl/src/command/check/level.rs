//! Finds managers that are below the feature level of the cluster, or keep it from rising.

use swarm_proto::level::release;
use swarm_proto::v1;

use super::finding::Finding;
use crate::client::Client;

/// Returns a finding for each manager of an earlier release. Other checks report managers that do not answer.
pub(super) async fn findings(client: &Client) -> Vec<Finding> {
    let answer = client.stale().control().get_cluster(v1::GetClusterRequest {}).await;
    let cluster = answer.ok().and_then(|answer| answer.into_inner().level).unwrap_or_default();
    cluster.older_managers.iter().map(|manager| finding(cluster.level, manager)).collect()
}

fn finding(needed: u32, manager: &v1::OlderManager) -> Finding {
    let is_right = manager.level >= needed;
    let effect = if is_right { "newer settings are refused" } else { "it cannot be a manager" };
    Finding {
        check: "feature level",
        is_right,
        node: manager.name.clone(),
        found: format!("runs {}, and the cluster is at level {needed}: {effect}", release(manager.level)),
        remedy: "upgrade swarmd on this node".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_manager_below_the_level_fails() {
        let manager = v1::OlderManager { name: "m2".into(), level: 2 };
        assert!(finding(2, &manager).is_right);
        let Finding { is_right, found, .. } = finding(3, &manager);
        assert!(!is_right && found.starts_with("runs ff0f340 (feature level 2)"), "{found}");
    }
}
