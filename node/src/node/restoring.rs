//! Restores a cluster from a backup: this machine becomes its only manager, whatever its address is.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use swarm_identity::ca::Grant;
use swarm_identity::credentials::Credentials;
use swarm_identity::role::Role as CertRole;
use swarm_identity::tls::TlsIdentity;
use swarm_manager_server::backup::{self, Loaded};
use swarm_manager_server::restore::{
    MissingVolume, former_managers, missing_volumes, node_addrs, nodes_back, older_restrictions,
    suspended_access, workers,
};
use swarm_manager_server::{Peers, Restoring, Start};
use swarm_proto::{Traffic, client, v1};
use swarm_sys::error::chain;
use swarm_types::cluster::Cluster;
use swarm_types::defaults;
use swarm_types::id::{IdSource, NodeId};
use swarm_types::node::{ManagerMembership, NodeState};
use tonic::{Status, Streaming};
use v1::restore_request::Message;

use super::{ManagerPlace, Node, Phase, must_be_free};
use crate::connect::{self, Connector};
use crate::entropy;
use crate::member::Member;
use crate::state_dir::BACKUPS;
use crate::taken_port;

/// Largest backup in bytes. The state of the largest clusters is far smaller.
const LARGEST: usize = 2 << 30;
/// Time limit for a former manager to answer: longer than those for connecting, so that only a slow manager exceeds it.
const ANSWER: Duration = Duration::from_secs(8);
/// Most addresses of nodes that are asked for their manager, all at once. One answer is enough.
const ASKED: usize = 256;
/// Longest wait for the workers to come back, before the answer lists what is missing: longer than a worker waits for its
/// managers, in case they were lost just now.
const RETURN: Duration = Duration::from_secs(15);
const LOOK: Duration = Duration::from_millis(100);

/// Receives a backup from a client.
pub(crate) async fn receive(
    mut messages: Streaming<v1::RestoreRequest>,
) -> Result<(v1::RestoreStart, Vec<u8>), Status> {
    let first = messages.message().await?.and_then(|first| first.message);
    let Some(Message::Start(start)) = first else {
        return Err(Status::invalid_argument("the first message of a restore must be its description"));
    };
    let mut file = Vec::new();
    while let Some(message) = messages.message().await? {
        let Some(Message::Data(data)) = message.message else {
            return Err(Status::invalid_argument("a restore must have only one description"));
        };
        if file.len() + data.len() > LARGEST {
            return Err(Status::invalid_argument("the file is too large to be a cluster backup"));
        }
        file.extend_from_slice(&data);
    }
    Ok((start, file))
}

impl Node {
    /// Returns the backups that this machine made as a manager.
    pub(crate) fn backups(&self) -> Result<Vec<v1::OwnBackup>, Status> {
        let dir = self.machine.state.join(BACKUPS);
        let found = backup::own::list(&dir);
        let found = found.map_err(|e| Status::internal(format!("read {}: {e}", dir.display())))?;
        let backups = found.into_iter().map(|backup| v1::OwnBackup {
            path: backup.path.display().to_string(),
            cluster_id: backup.cluster.to_string(),
            made_at_ms: backup.made_at.0,
            size_bytes: backup.size_bytes,
        });
        Ok(backups.collect())
    }

    /// Restores the cluster in `file` with this node as its only manager.
    ///
    /// # Errors
    /// If this node belongs to a cluster, the file cannot be opened, or a manager of the cluster still runs.
    pub(crate) async fn restore(
        &self,
        start: v1::RestoreStart,
        file: Vec<u8>,
    ) -> Result<v1::RestoreResponse, Status> {
        let mut phase = self.phase.lock().await;
        must_be_free(&phase)?;
        let place = ManagerPlace::read(&start.init.unwrap_or_default())?;
        let loaded = tokio::task::spawn_blocking(move || backup::load(&file[..], &start.keys)).await;
        let loaded = loaded.map_err(|e| Status::internal(format!("read the backup: {e}")))?;
        let loaded = loaded.map_err(|e| Status::invalid_argument(format!("read the backup: {e}")))?;
        let (made_at_ms, workers) = (loaded.made_at().0, workers(&loaded.view()));
        let cluster = loaded.view().cluster().cloned();
        let cluster = cluster.ok_or_else(|| Status::invalid_argument("the backup contains no cluster"))?;
        let restrictions = older_restrictions(&loaded.view());
        let active = self.start_restored(loaded, &cluster, &place).await?;
        let node = active.record.node();
        let state = active.manager.as_ref().map(|role| Arc::clone(role.manager.state()));
        *phase = Phase::Member(Box::new(active));
        drop(phase);
        self.moved.notify_one();
        tracing::info!(node.id = %node, addr = %place.advertise, backup.made_at_ms = made_at_ms, "cluster restored");
        let mut response = v1::RestoreResponse {
            init: Some(v1::InitResponse {
                node_id: node.to_string(),
                worker_token: cluster.join_tokens.worker.clone(),
                manager_addr: place.advertise.to_string(),
                warnings: place
                    .warning
                    .into_iter()
                    .chain(suspended_access(&cluster, self.machine.clock.now()))
                    .chain(restrictions)
                    .collect(),
            }),
            made_at_ms,
            ..v1::RestoreResponse::default()
        };
        let until = tokio::time::Instant::now() + RETURN;
        while let Some(view) = state.as_ref().map(|state| state.view()) {
            let is_ready = |id: &NodeId| view.node(id).is_some_and(|n| n.status.state == NodeState::Ready);
            if workers.iter().all(is_ready) || tokio::time::Instant::now() > until {
                let (nodes, back) = nodes_back(&view, &node);
                (response.nodes, response.nodes_back) = (nodes as u64, back as u64);
                response.services = view.services().count() as u64;
                let missing = missing_volumes(&view).into_iter();
                let message = |v: MissingVolume| v1::MissingVolume {
                    name: v.name,
                    node_name: v.node,
                    saved: v.is_saved,
                };
                response.missing_volumes = missing.map(message).collect();
                break;
            }
            tokio::time::sleep(LOOK).await;
        }
        Ok(response)
    }

    async fn start_restored(
        &self,
        loaded: Loaded,
        cluster: &Cluster,
        place: &ManagerPlace,
    ) -> Result<Member, Status> {
        let failed = |e: &(dyn std::error::Error + 'static)| taken_port::refusal("restore the cluster", e);
        let node = NodeId::new(IdSource::new(entropy::seed().map_err(|e| failed(&e))?).next_id());
        let grant = Grant {
            node,
            role: CertRole::Manager,
            cluster: cluster.id,
            ttl: cluster.spec.cert_expiry,
            addr: Some(place.advertise.ip()),
        };
        let credentials = loaded.credentials(&grant, self.machine.clock.now())?;
        let (_, managers) = former_managers(&loaded.view()).unwrap_or_default();
        let nodes = node_addrs(&loaded.view());
        self.refuse_beside(&credentials, managers, nodes).await?;
        let restoring = Restoring {
            node,
            description: self.describe_as_manager().await,
            availability: place.availability.into(),
            membership: ManagerMembership { raft_id: 1, addr: place.advertise.to_string() },
        };
        let start = Start::Restore(Box::new(loaded), Box::new(restoring));
        self.start_first(credentials, (node, cluster.id), place, start).await.map_err(|e| {
            self.forget();
            failed(&e)
        })
    }

    /// Fails if one of these managers still runs, or one that these nodes follow: there would be two clusters with the same
    /// nodes.
    async fn refuse_beside(
        &self,
        credentials: &Credentials,
        managers: Vec<String>,
        nodes: BTreeSet<IpAddr>,
    ) -> Result<(), Status> {
        let identity = TlsIdentity::new(credentials.clone(), self.machine.clock.clone());
        let identity = identity.map_err(|e| Status::internal(format!("prepare TLS: {}", chain(&e))))?;
        let identity = Arc::new(identity);
        let connector = Connector::new(identity.clone(), None);
        let former = join_all(managers.into_iter().map(|addr| running(&connector, addr)));
        let followed =
            join_all(nodes.into_iter().take(ASKED).map(|ip| followed_by(ip, &identity, &connector)));
        let (former, followed) = tokio::join!(former, followed);
        match former.into_iter().chain(followed).flatten().next() {
            None => Ok(()),
            Some(addr) => Err(Status::failed_precondition(format!(
                "the manager {addr} of this cluster is still running, and its state is newer than the backup. \
                 If most of its managers are lost, recover it there with \"swarmctl init --force-new-cluster\". \
                 To restore the backup anyway, stop swarmd on that machine and on all other managers first"
            ))),
        }
    }
}

/// Returns `addr` if a manager of the cluster runs there.
async fn running(connector: &Connector, addr: String) -> Option<String> {
    let mut client = client::control(connector.channel(&addr, None, Traffic::Calls), true);
    let answer = tokio::time::timeout(ANSWER, client.get_cluster(v1::GetClusterRequest {})).await;
    // Only errors of the connection have a source: a refusal is an answer too.
    let runs = match &answer {
        Ok(Err(status)) => std::error::Error::source(status).is_none(),
        Ok(Ok(_)) | Err(_) => true,
    };
    runs.then_some(addr)
}

/// Returns the address of the manager that the node at `ip` follows or is, if that manager runs.
async fn followed_by(ip: IpAddr, identity: &Arc<TlsIdentity>, connector: &Connector) -> Option<String> {
    let addr = SocketAddr::new(ip, defaults::LISTEN_PORT).to_string();
    let asking = Box::pin(connect::manager_of(&addr, identity));
    let manager = tokio::time::timeout(ANSWER, asking).await.ok()??;
    running(connector, manager).await
}
