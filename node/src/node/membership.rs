//! Facts about this node and its cluster, for metrics.

use swarm_identity::ca::BACKDATE;
use swarm_manager_server::monitoring::counts::MetricsTarget;

use super::{Node, Phase};
use crate::metrics::Membership;

impl Node {
    /// Returns the node in its cluster; `None` if it belongs to none.
    pub(crate) async fn membership(&self) -> Option<Membership> {
        let Phase::Member(active) = &*self.phase.lock().await else { return None };
        let status = active.agent.status();
        let own = status.borrow().node.as_ref().map(|node| node.display_name().to_owned());
        let certificate = active.identity.own();
        Some(Membership {
            node_id: active.record.node().to_string(),
            cluster_id: active.record.cluster().to_string(),
            name: own.filter(|name| !name.is_empty()).unwrap_or_else(|| self.machine.hostname.clone()),
            cert_expires: certificate.expires,
            cert_life: certificate.expires.since(certificate.not_before.plus(BACKDATE)),
            counts: active.manager.as_ref().map(|role| role.manager.counts()),
            control_plane: active.manager.iter().flat_map(|role| role.manager.metrics()).collect(),
        })
    }

    /// Returns the nodes of the cluster whose metrics can be read; `None` if this node is no manager.
    pub(crate) async fn metrics_targets(&self) -> Option<Vec<MetricsTarget>> {
        let Phase::Member(active) = &*self.phase.lock().await else { return None };
        Some(active.manager.as_ref()?.manager.metrics_targets())
    }
}
