//! Brings nodes back to a restored cluster, or to a manager whose address has changed. They know only former addresses, so the
//! leader calls them at their last ones, and they open their port when they have had no manager for a while.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use swarm_identity::tls::TlsIdentity;
use swarm_manager_server::restore::{self, Successor};
use swarm_proto::v1::FollowManagersRequest;
use swarm_sys::error::chain;
use swarm_types::defaults;
use swarm_types::id::NodeId;
use swarm_types::time::Timestamp;

use super::{Node, Phase};
use crate::{address_change, connect};

/// Pause between two rounds of calls.
const PAUSE: Duration = Duration::from_secs(2);
/// Most nodes that are called at the same time.
const AT_ONCE: usize = 32;

/// Calls that the leader of a restored cluster has to make.
struct Calls {
    identity: Arc<TlsIdentity>,
    request: FollowManagersRequest,
    nodes: Vec<(NodeId, Vec<IpAddr>)>,
}

impl Node {
    /// Calls the nodes that have not come back, as long as this node leads a restored cluster or has moved. Runs until the
    /// daemon stops.
    pub(crate) async fn call_missing_nodes(self: Arc<Self>) {
        while self.stop.run_until_cancelled(tokio::time::sleep(PAUSE)).await.is_some() {
            let Some(Calls { identity, request, nodes }) = self.missing_nodes().await else { continue };
            let calls =
                nodes.into_iter().map(|(node, addrs)| call(node, addrs, identity.clone(), request.clone()));
            let calls = futures::stream::iter(calls).buffer_unordered(AT_ONCE);
            let all = calls.for_each(|()| std::future::ready(()));
            if self.stop.run_until_cancelled(all).await.is_none() {
                return;
            }
        }
    }

    async fn missing_nodes(&self) -> Option<Calls> {
        let Phase::Member(active) = &*self.phase.lock().await else { return None };
        let manager = &active.manager.as_ref()?.manager;
        let (status, view) = (manager.raft().status(), manager.state().view());
        let has_moved = status.is_leader() && address_change::has_moved(&self.machine.state);
        let nodes = if has_moved { restore::absent(&view) } else { restore::away(&view) };
        if !status.is_leader() || nodes.is_empty() {
            return None;
        }
        let request = FollowManagersRequest {
            manager_addrs: manager.manager_addrs(),
            term: status.term,
            restored_at_ms: view.cluster()?.restored_at.0,
        };
        Some(Calls { identity: active.identity.clone(), request, nodes })
    }

    /// Makes this node follow the restored cluster whose manager called it, if it has no manager, or is one that was away during
    /// the restore.
    pub(crate) fn follow_managers(&self, request: FollowManagersRequest) {
        // The lock may be held by the end of the manager that serves this call, which waits for the call. There will be another.
        let Ok(mut phase) = self.phase.try_lock() else { return };
        let Phase::Member(active) = &mut *phase else { return };
        let Some(leader) = request.manager_addrs.first().cloned() else { return };
        let successor = Successor { term: request.term, restored_at: Timestamp(request.restored_at_ms) };
        let started_at = self.machine.clock.now().minus(self.started.elapsed());
        let is_replaced = active.manager.as_ref().is_some_and(|role| {
            let (term, view) = (role.manager.raft().status().term, role.manager.state().view());
            // Without a key, the last backup cannot be made. A leader creates the key soon.
            let own = view.cluster().filter(|own| !own.backup_keys.0.is_empty());
            own.is_some_and(|own| successor.replaces(own, term, started_at))
        });
        if is_replaced {
            active.successors = request.manager_addrs;
            self.moved.notify_one();
        } else if active.agent.status().borrow().session.is_none() {
            tracing::info!(manager.addr = leader, "a manager with a new address called this node");
            active.agent.name_leader(leader);
            // 0: the cluster was never restored.
            let is_new = request.restored_at_ms > 0
                && active.record.restored_at_ms.replace(request.restored_at_ms)
                    != Some(request.restored_at_ms);
            if is_new && let Err(e) = self.machine.state.save(&active.record) {
                tracing::warn!(error = chain(&e), "cannot store the restore time");
            }
        }
    }
}

/// Calls a node at its last addresses, one after the other: other nodes may have some of them too.
async fn call(node: NodeId, addrs: Vec<IpAddr>, identity: Arc<TlsIdentity>, request: FollowManagersRequest) {
    for ip in addrs {
        let addr = SocketAddr::new(ip, defaults::LISTEN_PORT).to_string();
        match connect::name_managers(node, &addr, &identity, request.clone()).await {
            Ok(()) => {
                tracing::info!(node.id = %node, addr, "sent the addresses of the managers to a node");
                return;
            }
            Err(e) => tracing::debug!(node.id = %node, addr, error = e, "node is not responding yet"),
        }
    }
}
