//! The manager of a node: its membership in the Raft group, and the port for other nodes.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_identity::key_store::KeyStore;
use swarm_identity::tls::TlsIdentity;
use swarm_manager_server::node::own_address::is_reverted;
use swarm_manager_server::{Manager, Peers, Settings, Start};
use swarm_proto::{Traffic, v1};
use swarm_types::id::ClusterId;
use swarm_types::node::Role;
use swarm_worker_agent::Status;
use tokio::sync::watch;
use tonic::Code;
use v1::raft_client::RaftClient;

use crate::api_router::ManagerApi;
use crate::connect::Connector;
use crate::entropy;
use crate::listen::ClusterListener;
use crate::member::{Machine, MemberError};
use crate::state_dir::{BACKUPS, NodeRecord};
use crate::taken_port;

/// Time for which a new manager tries to join the Raft group.
const JOIN_GROUP_PATIENCE: Duration = Duration::from_secs(20);
/// The same for a node whose agent runs already: it tries again later, and answers its users meanwhile.
const JOIN_GROUP_TURN: Duration = Duration::from_secs(3);
/// Time limit for the leader's answer whether a manager is a member.
const ASK_PATIENCE: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(300);

/// A manager that was removed from the Raft group while it was away.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Outside {
    cluster: ClusterId,
    raft_id: u64,
}

/// A running manager and its port for other nodes.
pub(crate) struct ManagerRole {
    pub(crate) manager: Manager,
    listener: ClusterListener,
}

impl ManagerRole {
    /// Checks whether a manager that finds no leader was removed from the Raft group. The question goes to the leader
    /// with which the node's agent has a session. `None` if there is no reason for it or no leader is known.
    pub(crate) fn is_outside(
        &self,
        record: &NodeRecord,
        connector: &Arc<Connector>,
        leader: Option<String>,
    ) -> Option<BoxFuture<'static, Option<Outside>>> {
        let status = self.manager.raft().status();
        let outside = Outside { cluster: record.cluster(), raft_id: status.id };
        if status.removed {
            return Some(Box::pin(std::future::ready(Some(outside))));
        }
        let addr = leader.filter(|a| *a != record.advertise_addr)?;
        if status.leader.is_some() || status.stopped {
            return None;
        }
        // The request also stores the advertised address.
        if status.me().is_some_and(|me| is_reverted(&me.address, &record.advertise_addr)) {
            return None;
        }
        let request = join_request(record, status.id);
        let channel = Peers::channel(connector.as_ref(), &addr, None, Traffic::Calls);
        Some(Box::pin(async move {
            let mut client = RaftClient::new(channel);
            match tokio::time::timeout(ASK_PATIENCE, client.join_group(request)).await {
                Ok(Err(status)) if status.code() == Code::NotFound => Some(outside),
                Ok(_) | Err(_) => None,
            }
        }))
    }

    /// True if this is still the manager that `outside` describes, and it has found no leader since.
    pub(crate) fn is_still(&self, outside: Outside, record: &NodeRecord) -> bool {
        let status = self.manager.raft().status();
        let same = outside == Outside { cluster: record.cluster(), raft_id: status.id };
        same && (status.removed || status.leader.is_none())
    }

    /// Returns the addresses of all managers. After a change of this one's address, the log still has the former one.
    pub(crate) fn group_addrs(&self) -> Vec<String> {
        let (mut addrs, own) = (self.manager.manager_addrs(), self.manager.addr().to_owned());
        if !addrs.contains(&own) {
            addrs.push(own);
        }
        addrs
    }

    pub(crate) async fn stop(self) {
        self.manager.stop().await;
        self.listener.close().await;
    }
}

/// A node with a manager's certificate, whose manager is to be started.
pub(crate) struct Candidate<'a> {
    pub(crate) machine: &'a Machine,
    pub(crate) keys: &'a KeyStore,
    pub(crate) identity: &'a Arc<TlsIdentity>,
    pub(crate) connector: &'a Arc<Connector>,
    /// Status of the node's agent, if it runs already.
    pub(crate) agent: Option<watch::Receiver<Status>>,
}

impl Candidate<'_> {
    /// Starts the manager; for `start` see [`crate::member::Member::start`].
    pub(crate) async fn start(
        &self,
        record: &NodeRecord,
        start: Option<Start>,
    ) -> Result<ManagerRole, MemberError> {
        let (machine, identity) = (self.machine, self.identity.clone());
        // The port must be open before the manager joins: the others send messages at once.
        let (calls, docker) = (machine.remote_calls.clone(), machine.docker.clone());
        let manager = machine.manager_calls.clone();
        let listener =
            match ClusterListener::open(&record.listen_addr, identity, calls, docker, manager).await {
                Ok(listener) => listener,
                Err(e) => {
                    let e = taken_port::explained(e, &record.listen_addr).await;
                    return Err(MemberError::Listen(record.listen_addr.clone(), e));
                }
            };
        match self.run(record, start).await {
            Ok(manager) => {
                let calls = manager.calls(machine.manager_calls.own());
                machine.manager_calls.set(Some(ManagerApi {
                    calls,
                    members: manager.members(),
                    listen_addr: record.listen_addr.clone(),
                }));
                manager.wait_for_vote().await;
                Ok(ManagerRole { manager, listener })
            }
            Err(e) => {
                listener.close().await;
                Err(e)
            }
        }
    }

    async fn run(&self, record: &NodeRecord, start: Option<Start>) -> Result<Manager, MemberError> {
        let dir = self.machine.state.join("manager");
        let start = match start {
            Some(start) => start,
            None if Manager::knows_its_group(&dir)? => Start::Restart,
            None => Start::Join(self.join_group(record).await?),
        };
        self.keys.use_unlock_key(&start.unlock_key())?;
        let settings = Settings {
            node: record.node(),
            cluster: record.cluster(),
            dir,
            backups: self.machine.state.join(BACKUPS),
            addr: record.advertise_addr.clone(),
            data_key: self.keys.data_key()?,
            seed: entropy::seed()?,
            clock: self.machine.clock.clone(),
            peers: self.connector.clone(),
        };
        Ok(Manager::start(settings, start).await?)
    }

    /// Sends the leader, through any manager, a request to add this one to the Raft group.
    async fn join_group(&self, record: &NodeRecord) -> Result<v1::JoinGroupResponse, MemberError> {
        let request = join_request(record, 0);
        let mut last = "no manager is known".to_owned();
        let patience = if self.agent.is_some() { JOIN_GROUP_TURN } else { JOIN_GROUP_PATIENCE };
        let asked = tokio::time::timeout(patience, async {
            loop {
                for addr in record.managers.iter().filter(|a| **a != record.advertise_addr) {
                    let channel = Peers::channel(self.connector.as_ref(), addr, None, Traffic::Calls);
                    match RaftClient::new(channel).join_group(request.clone()).await {
                        Ok(answer) => return answer.into_inner(),
                        Err(e) => last = format!("{addr}: {}", e.message()),
                    }
                }
                tokio::time::sleep(RETRY).await;
            }
        });
        tokio::select! {
            // An answer that has arrived already counts first: it was given to a manager.
            biased;
            answer = asked => answer.map_err(|_| MemberError::JoinGroup(last)),
            () = demoted(self.agent.clone()) => Err(MemberError::Demoted),
        }
    }
}

/// Builds the request to join the Raft group. `raft_id` is this manager's id in the group; 0 if it has none.
fn join_request(record: &NodeRecord, raft_id: u64) -> v1::JoinGroupRequest {
    let (node_id, addr) = (record.node().to_string(), record.advertise_addr.clone());
    v1::JoinGroupRequest { node_id, addr, raft_id, level: swarm_types::cluster::version::Version::CURRENT.0 }
}

/// Returns when the managers have made this node a worker, as reported by the agent; never, if no agent runs yet.
async fn demoted(agent: Option<watch::Receiver<Status>>) {
    let is_worker = |s: &Status| s.node.as_ref().is_some_and(|n| n.role == Role::Worker);
    if let Some(mut agent) = agent
        && agent.wait_for(is_worker).await.is_ok()
    {
        return;
    }
    std::future::pending().await
}
