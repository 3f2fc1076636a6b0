//! [`Shared`]: everything that the services of a manager need: the state, the log, the time, the other managers.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_identity::peer::PeerIdentity;
use swarm_manager_core::cluster_clock::ClusterClock;
use swarm_manager_core::context::Context;
use swarm_manager_core::control::{self, Denied};
use swarm_manager_core::node::dispatcher::size;
use swarm_manager_core::store::{Draft, Refused, View};
use swarm_manager_raft::RaftHandle;
use swarm_manager_raft::node::ProposeError;
use swarm_proto::{LEADER_METADATA, Traffic, v1};
use swarm_types::alert::AlertKey;
use swarm_types::cluster::version::{self, Version};
use swarm_types::id::{ClusterId, IdSource, NodeId, Seed, SessionId};
use swarm_types::node::Role;
use swarm_types::time::{Clock, Timestamp};
use tokio::sync::{OnceCell, Semaphore, mpsc};
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use crate::backup::trouble::BackupTrouble;
use crate::call::authorize::Membership;
use crate::call::leadership::{Leadership, Target, not_leader};
use crate::call::{author, status};
use crate::image::Transfers;
use crate::image::transfer::ImageTransfers;
use crate::leader::line::LeaderLine;
use crate::monitoring::alert::outage::Outages;
use crate::monitoring::metrics::Metrics;
use crate::monitoring::task_access::PortsInUse;
use crate::node::calls::NodeCalls;
use crate::node::commands::CommandHub;
use crate::node::network_problems::NetworkProblems;
use crate::node::sessions::Sessions;
use crate::node::transient_status::TransientStatus;
use crate::raft::state::{ClusterState, Rejected, Verdict};
use crate::raft::transport::Peers;
use crate::volume::standby::lease::TermLeases;

/// Pause before a request to a busy leader is repeated.
const BUSY_PAUSE: Duration = Duration::from_millis(50);
/// Time after the start of a manager in which calls of admins wait for the newest revocations.
const CATCH_UP: Duration = Duration::from_secs(5);
/// Most attempts of a write that conflicts with concurrent changes.
const WRITE_ATTEMPTS: usize = 50;

/// Parts of a manager that its services share.
pub(crate) struct Shared {
    pub(crate) node: NodeId,
    pub(crate) cluster: ClusterId,
    pub(crate) addr: String,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) peers: Arc<dyn Peers>,
    pub(crate) state: Arc<ClusterState>,
    pub(crate) raft: RaftHandle,
    pub(crate) sessions: Sessions,
    pub(crate) commands: CommandHub,
    pub(crate) node_calls: Arc<NodeCalls>,
    pub(crate) transfers: Transfers,
    /// Permits for images that pass through this manager.
    pub(crate) image_relays: Arc<Semaphore>,
    pub(crate) image_transfers: ImageTransfers,
    /// Permit for the one dry run at a time: each needs a processor, and memory for its copy of the state.
    pub(crate) dry_runs: Arc<Semaphore>,
    /// Permits for the threads that find the reasons of `swarmctl why`.
    pub(crate) reason_threads: Arc<Semaphore>,
    /// Alerts whose condition was not met when this leader last looked.
    pub(crate) calming_alerts: Mutex<BTreeSet<AlertKey>>,
    pub(crate) passing: TransientStatus,
    pub(crate) network_problems: NetworkProblems,
    pub(crate) leader: LeaderLine,
    pub(crate) leases: TermLeases,
    pub(crate) ports_in_use: PortsInUse,
    pub(crate) ids: Mutex<IdSource>,
    pub(crate) pace: Mutex<ClusterClock>,
    /// Certificates of admins that were used, for [`record`](crate::call::admin_certificate::usage::record).
    pub(crate) certificates_used: mpsc::Sender<PeerIdentity>,
    /// Set when this manager has the changes that were made before its start.
    pub(crate) caught_up: OnceCell<()>,
    pub(crate) started: Instant,
    pub(crate) backup_trouble: BackupTrouble,
    pub(crate) outages: Arc<Outages>,
    pub(crate) metrics: Arc<Metrics>,
}

impl Shared {
    /// Returns the cluster's time; never earlier than the newest time in the store.
    pub(crate) fn now(&self) -> Timestamp {
        let mut pace = self.pace.lock().expect("no code panics while it reads the time");
        pace.read(self.clock.now(), self.state.view().newest_time())
    }

    /// Called when this manager begins to lead.
    pub(crate) fn begin_time(&self) {
        self.pace.lock().expect("no code panics while it reads the time").begin();
    }

    /// Records the clock of the manager `node` (raft id `raft_id`).
    pub(crate) fn observe_clock(&self, node: NodeId, raft_id: u64, clock_ms: u64) {
        let mut pace = self.pace.lock().expect("no code panics while it reads the time");
        if let Some(ahead) = pace.observe(raft_id, Timestamp(clock_ms), self.clock.now()) {
            let (off, way) = (ahead.unsigned_abs() / 1000, if ahead > 0 { "ahead of" } else { "behind" });
            tracing::warn!(
                node.id = %node,
                "another manager's clock is {off} s {way} this one's: correct the wrong clock"
            );
        }
    }

    pub(crate) fn new_id(&self) -> String {
        self.ids.lock().expect("no code panics while it draws an id").next_id()
    }

    pub(crate) fn new_seed(&self) -> Seed {
        Seed(self.ids.lock().expect("no code panics while it draws a seed").next_u64())
    }

    /// Decides on the newest view and writes the result; decides again if the view has changed meanwhile.
    pub(crate) async fn write<T>(
        &self,
        decide: impl Fn(&mut Draft, &mut Context<'_>) -> Result<T, Denied>,
    ) -> Result<T, Status> {
        let mut last = Status::aborted("the command was not applied: try again");
        let mut is_current = false;
        for _ in 0..WRITE_ATTEMPTS {
            let mut draft = crate::call::user_rights::draft(&self.state, self.now());
            let mut ids = IdSource::new(self.new_seed());
            let mut context = Context { now: draft.now(), ids: &mut ids };
            let decided = decide(&mut draft, &mut context);
            // The log checks a change, but not a rejection or "nothing to do": a replaced leader would base these on an
            // outdated view.
            if !is_current && (decided.is_err() || draft.is_empty()) {
                self.barrier().await?;
                is_current = true;
                if self.state.view().version() != draft.base().version() {
                    continue;
                }
            }
            let answer = decided.map_err(|e| status::denied(&e))?;
            crate::call::user_rights::check_changes(&mut draft)?;
            if draft.is_empty() {
                return Ok(answer);
            }
            match self.propose(author::entry(draft)).await {
                Ok(Ok(())) => return Ok(answer),
                Ok(Err(Rejected::Refused(why))) => last = refused_every_time(&why),
                Ok(Err(e @ Rejected::Unreadable(_))) => return Err(Status::internal(e.to_string())),
                // The leader transfers leadership, or has too many proposals under way: nothing was written.
                Err(e @ (ProposeError::Busy | ProposeError::NotLeader { leader: None })) => {
                    last = status::propose(&e);
                    tokio::time::sleep(BUSY_PAUSE).await;
                }
                // The caller sends the command to that leader: see [`crate::call::forward`].
                Err(ProposeError::NotLeader { leader: Some(leader) }) => {
                    return Err(not_leader(&leader.address));
                }
                Err(e) => return Err(status::propose(&e)),
            }
        }
        Err(last)
    }

    /// True if this manager's own write failed though nothing is wrong: another manager leads or will lead, or this one
    /// stops.
    pub(crate) fn is_change_of_leader(&self, status: &Status) -> bool {
        let names_leader = status.metadata().contains_key(LEADER_METADATA);
        names_leader || status.code() == Code::Unavailable || self.hands_over()
    }

    /// True if this manager stops, or leads no more.
    pub(crate) fn hands_over(&self) -> bool {
        self.raft.is_stopping() || !self.raft.status().is_leader()
    }

    /// Appends an entry to the log and returns the result of applying it.
    pub(crate) async fn propose(&self, entry: Vec<u8>) -> Result<Verdict, ProposeError> {
        self.raft.propose(entry).await.map(verdict)
    }

    /// Waits until the view contains everything that was committed before this call.
    pub(crate) async fn barrier(&self) -> Result<(), Status> {
        self.raft.read_barrier().await.map(|_| ()).map_err(|e| status::read(&e))
    }

    /// Refuses a manager below the cluster version. `reported` is the version in its request.
    pub(crate) fn check_version(&self, node: &NodeId, reported: u32) -> Result<(), Status> {
        let (reported, needed) = (Version(reported), self.state.version());
        let refusal = || version::too_old(&self.state.view().node_name(node), &reported, needed);
        (reported >= needed).ok_or_else(|| Status::failed_precondition(refusal()))
    }

    /// Returns `host:port` of the leader, if there is one.
    pub(crate) fn leader_addr(&self) -> Option<String> {
        self.raft.status().leader.map(|l| l.address)
    }

    /// Returns `host:port` of all managers, the leader first.
    pub(crate) fn manager_addrs(&self) -> Vec<String> {
        let status = self.raft.status();
        let leader = status.leader.as_ref().map(|l| l.raft_id);
        let mut members: Vec<_> = status.members.iter().map(|m| &m.member).collect();
        members.sort_by_key(|m| (Some(m.raft_id) != leader, m.raft_id));
        members.into_iter().map(|m| m.address.clone()).collect()
    }

    pub(crate) fn heartbeat_period_ms(&self) -> u64 {
        let period = size::heartbeat_period(&self.state.view());
        u64::try_from(period.as_millis()).unwrap_or(u64::MAX)
    }

    pub(crate) fn registered(&self, node: &NodeId, session: &SessionId, term: u64) -> v1::Registered {
        v1::Registered {
            session_id: session.to_string(),
            heartbeat_period_ms: self.heartbeat_period_ms(),
            cluster: Some(self.cluster_changed(node)),
            term,
        }
    }

    pub(crate) fn cluster_changed(&self, node: &NodeId) -> v1::ClusterChanged {
        let view = self.state.view();
        v1::ClusterChanged {
            node: view.node(node).map(|n| n.as_ref().into()),
            manager_addrs: self.manager_addrs(),
            heartbeat_period_ms: self.heartbeat_period_ms(),
            root_cert_pem: view.cluster().map(|c| c.trusted_roots()).unwrap_or_default(),
            user_namespaces: view.cluster().is_some_and(|c| c.has_user_namespaces()),
            spread_ms: size::spread(&view).as_millis().try_into().unwrap_or(u64::MAX),
        }
    }

    /// Adds a manager to the Raft group, or updates its address.
    pub(crate) async fn add_member(&self, node: NodeId, addr: String, raft_id: u64) -> Result<u64, Status> {
        let known = self.raft.status().members.into_iter().find(|m| m.member.node_id == node);
        if let Some(known) = known {
            if known.member.address != addr {
                let changed = self.raft.update_address(known.member.raft_id, addr).await;
                changed.map_err(|e| status::propose(&e))?;
            }
            return Ok(known.member.raft_id);
        }
        if raft_id != 0 {
            // The manager deletes its log after this answer, so a former leader with an old list of members must not
            // give it.
            self.barrier().await?;
            if self.raft.status().members.iter().all(|m| m.member.node_id != node) {
                return Err(Status::not_found(
                    "this manager was removed from the raft cluster: join it again",
                ));
            }
            return Err(Status::unavailable("a membership change is in progress"));
        }
        let member = self.raft.add_member(node, addr).await.map_err(|e| status::propose(&e))?;
        tracing::info!(node.id = %node, raft.id = member.raft_id, addr = member.address, "manager joined the raft cluster");
        Ok(member.raft_id)
    }

    /// Removes a manager from the Raft group.
    pub(crate) async fn remove_member(&self, raft_id: u64) -> Result<(), Status> {
        self.raft.remove_member(raft_id).await.map_err(|e| match e {
            ProposeError::Change(refused) => Status::failed_precondition(refused.to_string()),
            other => status::propose(&other),
        })
    }

    /// Receives a snapshot from another manager.
    pub(crate) async fn receive_snapshot(
        &self,
        header: v1::SnapshotHeader,
        chunks: &mut Streaming<v1::SnapshotRequest>,
    ) -> Result<(), Status> {
        let refused = |e: &dyn std::error::Error| Status::internal(format!("receive the snapshot: {e}"));
        let mut incoming = self.raft.receive_snapshot(header.message).map_err(|e| refused(&e))?;
        while let Some(message) = chunks.message().await? {
            let Some(v1::snapshot_request::Message::Chunk(bytes)) = message.message else {
                return Err(Status::invalid_argument("a snapshot must have exactly one header"));
            };
            // Buffered writes of 256 KiB are short enough for a thread of the runtime.
            std::io::Write::write_all(&mut incoming, &bytes).map_err(|e| refused(&e))?;
        }
        let finished = tokio::task::spawn_blocking(move || incoming.finish()).await;
        finished.map_err(|e| refused(&e))?.map_err(|e| refused(&e))
    }
}

impl Membership for Shared {
    fn cluster(&self) -> ClusterId {
        self.cluster
    }
    fn wall(&self) -> Timestamp {
        self.clock.wall()
    }
    fn is_removed(&self, node: &NodeId) -> bool {
        self.state.view().cluster().is_some_and(|c| c.removed_nodes.contains_key(node))
    }
    fn admin_revoked(&self, name: &NodeId) -> Option<Timestamp> {
        self.state.view().cluster()?.revoked_admins.get(name).copied()
    }
    fn role(&self, node: &NodeId) -> Option<Role> {
        self.state.view().node(node).map(|n| n.role)
    }
    fn view(&self) -> View {
        self.state.view()
    }
    fn used(&self, certificate: &PeerIdentity) {
        let view = self.state.view();
        let serial = &certificate.serial;
        if view
            .cluster()
            .is_some_and(|cluster| control::admin_certificate::is_use_to_record(cluster, serial, self.now()))
        {
            // If too many wait, a later call is recorded.
            let _full = self.certificates_used.try_send(certificate.clone());
        }
    }
    fn caught_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let caught_up = self.caught_up.get_or_try_init(|| self.barrier());
            // Without a leader, nothing new can be known: users may still read.
            let _alone = tokio::time::timeout_at(self.started + CATCH_UP, caught_up).await;
        })
    }
}

impl Leadership for Shared {
    fn target(&self, patience: Duration) -> BoxFuture<'_, Target> {
        Box::pin(async move {
            let mut status = self.raft.watch();
            let led = status.wait_for(|s| s.leader.is_some() || s.stopped);
            let found = match tokio::time::timeout(patience, led).await {
                Ok(Ok(status)) => status.leader.clone().map(|l| (l.node_id == self.node, l.address)),
                Ok(Err(_)) | Err(_) => None,
            };
            match found {
                Some((true, _)) => self.leader.ready(patience).await,
                Some((false, addr)) => Target::There(addr),
                None => {
                    let quorum = self.raft.status().quorum();
                    Target::Nowhere(format!("the cluster has no leader: {quorum}"))
                }
            }
        })
    }

    fn moved_from<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let mut status = self.raft.watch();
            // An error means that this manager stops; then all its calls end.
            drop(status.wait_for(|s| s.leader.as_ref().is_some_and(|l| l.address != addr)).await);
        })
    }

    fn channel(&self, addr: &str, traffic: Traffic) -> Channel {
        self.peers.channel(addr, None, traffic)
    }
}

/// Returns the state machine's result for an entry.
pub(crate) fn verdict(applied: swarm_manager_raft::node::Applied) -> Verdict {
    *applied.response.downcast::<Verdict>().expect("the state machine answers every entry with a verdict")
}

/// Returns the error of a command whose last attempt the store has refused.
fn refused_every_time(why: &Refused) -> Status {
    // The store checks one service at a time, so it can refuse a domain that moves within a transaction, however often it is tried.
    if matches!(why, Refused::DomainTaken(_)) {
        return Status::failed_precondition(format!(
            "{why}: remove it from that service first, then run this command again"
        ));
    }
    Status::aborted(format!(
        "the cluster changes too fast for this command: try it again (last reason: {why})"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_domain_that_cannot_move_is_not_reported_as_a_busy_cluster() {
        let status = refused_every_time(&Refused::DomainTaken("a.test".into()));
        assert_eq!(status.code(), Code::FailedPrecondition);
        assert!(status.message().contains("remove it from that service first"), "{status}");
        assert_eq!(refused_every_time(&Refused::NameTaken("web".into())).code(), Code::Aborted);
    }
}
