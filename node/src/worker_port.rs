//! The port for other nodes on a node that is no manager. It is mostly closed.
//!
//! A former manager answers callers with the addresses of the managers. A node that has had no manager for a while may know
//! only lost ones: the manager of a restored cluster calls it ([`crate::api_router`]). After that call it answers like a former
//! manager for a week, so that a second restore finds the first one, whose address is in no earlier backup.
//!
//! A node that the leader has named as the source of an image is called by the node that needs it.

use std::sync::Arc;
use std::time::Duration;

use swarm_identity::tls::TlsIdentity;
use swarm_types::time::Timestamp;
use swarm_worker_agent::Handle;

use crate::listen::ClusterListener;
use crate::member::Machine;
use crate::state_dir::NodeRecord;
use crate::taken_port;

/// Time without a manager after which a node can be called.
const ALONE: Duration = Duration::from_secs(10);
/// Time after a restore for which the nodes that it has called name their manager.
const AFTER_RESTORE: Duration = Duration::from_secs(7 * 24 * 3600);

/// The port, if it is open.
#[derive(Default)]
pub(crate) struct WorkerPort {
    listener: Option<ClusterListener>,
    /// Time since which the node has had no session with a manager, as far as it was noticed.
    alone_since: Option<Timestamp>,
    /// True if it was logged that the port cannot be opened. It is tried again every few seconds.
    is_reported: bool,
}

impl WorkerPort {
    /// Opens or closes the port, as the node needs it.
    pub(crate) async fn follow(
        &mut self,
        machine: &Machine,
        identity: &Arc<TlsIdentity>,
        record: &NodeRecord,
        agent: &Handle,
    ) {
        let (now, layers) = (machine.clock.now(), agent.layers());
        let has_session = agent.status().borrow().session.is_some();
        self.alone_since = if has_session { None } else { self.alone_since.or(Some(now)) };
        let is_alone = self.alone_since.is_some_and(|since| now.since(since) >= ALONE);
        let was_called = record.restored_at_ms.is_some_and(|at| now.since(Timestamp(at)) < AFTER_RESTORE);
        if !record.was_manager && !is_alone && !was_called && !layers.needs_port() {
            layers.set_port(None);
            return self.close().await;
        }
        if self.listener.is_none() {
            self.open(machine, identity, record).await;
        }
        layers.set_port(self.listener.is_some().then(|| record.advertise_addr.clone()));
    }

    async fn open(&mut self, machine: &Machine, identity: &Arc<TlsIdentity>, record: &NodeRecord) {
        let (addr, calls) = (&record.listen_addr, machine.remote_calls.clone());
        let (docker, manager) = (machine.docker.clone(), machine.manager_calls.clone());
        match ClusterListener::open(addr, identity.clone(), calls, docker, manager).await {
            Ok(listener) => (self.listener, self.is_reported) = (Some(listener), false),
            // Another program may have taken the port meanwhile: a worker works without it.
            Err(e) if !self.is_reported => {
                self.is_reported = true;
                let e = taken_port::explained(e, addr).await;
                tracing::info!(addr, error = %e, "cannot open the cluster port, will retry");
            }
            Err(_) => {}
        }
    }

    /// Closes the port and all connections to it.
    pub(crate) async fn close(&mut self) {
        if let Some(listener) = self.listener.take() {
            listener.close().await;
        }
    }
}
