//! gRPC service for Raft: messages of other managers, and managers that join and leave.

use std::sync::Arc;

use swarm_proto::v1;
use swarm_types::cluster::UnlockKey;
use swarm_types::id::NodeId;
use swarm_types::node::Role;
use tonic::{Request, Response, Status, Streaming};
use v1::snapshot_request::Message;

use crate::call::peer::Peer;
use crate::shared::Shared;

/// Implements [`v1::raft_server::Raft`].
#[derive(Clone)]
pub struct RaftApi {
    shared: Arc<Shared>,
}

impl RaftApi {
    /// Creates the service for a manager.
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        RaftApi { shared }
    }

    /// Returns the node in the sender's certificate, to compare it with the sender named in the message.
    fn check_sender<T>(&self, request: &Request<T>) -> Result<NodeId, Status> {
        let peer = request.extensions().get::<Peer>().and_then(|p| p.identity.as_ref());
        peer.map(|p| p.node).ok_or_else(|| Status::unauthenticated("managers must present their certificate"))
    }

    fn must_be_manager(&self, node: &NodeId) -> Result<(), Status> {
        let view = self.shared.state.view();
        // A manager that is being demoted counts as none.
        let is_one = view.node(node).is_some_and(|n| n.role == Role::Manager && n.spec.role == Role::Manager);
        match is_one {
            true => Ok(()),
            false => Err(Status::permission_denied(format!("node {node} is not a manager"))),
        }
    }

    fn is_member(&self, node: &NodeId, raft_id: u64) -> bool {
        let status = self.shared.raft.status();
        let known = status.members.iter().find(|m| m.member.raft_id == raft_id);
        // A manager that has just joined may not have the list of members yet: it accepts all messages then.
        known.is_none_or(|m| m.member.node_id == *node)
    }
}

#[tonic::async_trait]
impl v1::raft_server::Raft for RaftApi {
    async fn step(
        &self,
        request: Request<Streaming<v1::StepRequest>>,
    ) -> Result<Response<v1::StepResponse>, Status> {
        let node = self.check_sender(&request)?;
        let own = self.shared.raft.status().id;
        let mut batches = request.into_inner();
        while let Some(batch) = batches.message().await? {
            if batch.to != own {
                return Err(Status::failed_precondition(format!(
                    "this is manager {own:x}, not {:x}",
                    batch.to
                )));
            }
            if !self.is_member(&node, batch.from) {
                return Err(Status::permission_denied(format!(
                    "node {node} is not manager {:x}",
                    batch.from
                )));
            }
            self.shared.check_version(&node, batch.level)?;
            self.shared.observe_clock(node, batch.from, batch.clock_ms);
            self.shared.metrics.record_log_sync(node, std::time::Duration::from_millis(batch.log_sync_ms));
            if let Some(leaderless) = batch.leaderless {
                self.shared.outages.merge(leaderless);
            }
            for message in batch.messages {
                self.shared.raft.step(message);
            }
        }
        Ok(Response::new(v1::StepResponse {}))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<v1::SnapshotRequest>>,
    ) -> Result<Response<v1::SnapshotResponse>, Status> {
        let node = self.check_sender(&request)?;
        let mut chunks = request.into_inner();
        let header = match chunks.message().await?.and_then(|m| m.message) {
            Some(Message::Header(header)) => header,
            Some(Message::Chunk(_)) | None => {
                return Err(Status::invalid_argument("the header must be sent first"));
            }
        };
        if !self.is_member(&node, header.from) {
            return Err(Status::permission_denied(format!("node {node} is not manager {:x}", header.from)));
        }
        self.shared.check_version(&node, header.level)?;
        self.shared.receive_snapshot(header, &mut chunks).await?;
        Ok(Response::new(v1::SnapshotResponse {}))
    }

    async fn join_group(
        &self,
        request: Request<v1::JoinGroupRequest>,
    ) -> Result<Response<v1::JoinGroupResponse>, Status> {
        // For a forwarded call, `caller` is the manager that forwarded it: it has checked the node already.
        let caller = self.check_sender(&request)?;
        let forwarded = request.metadata().contains_key(crate::call::forward::FORWARDED);
        let request = request.into_inner();
        let node: NodeId =
            request.node_id.parse().map_err(|_| Status::invalid_argument("node_id: malformed"))?;
        if node != caller && !forwarded {
            return Err(Status::permission_denied("a node can only request its own join"));
        }
        self.must_be_manager(&node)?;
        self.shared.check_version(&node, request.level)?;
        let raft_id = self.shared.add_member(node, request.addr, request.raft_id).await?;
        // The node may have been demoted while the change was in progress. It must not start a manager then; the
        // leader's role loop removes it from the group again.
        self.must_be_manager(&node)?;
        let status = self.shared.raft.status();
        let members = status.members.iter().map(|m| member_out(&m.member)).collect();
        let unlock_key = self.shared.state.view().cluster().map(|cluster| cluster.unlock_key.clone());
        let UnlockKey { text: unlock_key, version: unlock_key_version } = unlock_key.unwrap_or_default();
        Ok(Response::new(v1::JoinGroupResponse { raft_id, members, unlock_key, unlock_key_version }))
    }

    async fn leave_group(
        &self,
        request: Request<v1::LeaveGroupRequest>,
    ) -> Result<Response<v1::LeaveGroupResponse>, Status> {
        let node = self.check_sender(&request)?;
        let status = self.shared.raft.status();
        let raft_id = request.into_inner().raft_id;
        let own = status.members.iter().any(|m| m.member.raft_id == raft_id && m.member.node_id == node);
        if !own {
            return Err(Status::permission_denied("a manager can only request its own removal"));
        }
        self.shared.remove_member(raft_id).await?;
        Ok(Response::new(v1::LeaveGroupResponse {}))
    }
}

fn member_out(member: &swarm_manager_raft::Member) -> v1::Member {
    v1::Member {
        raft_id: member.raft_id,
        node_id: member.node_id.to_string(),
        addr: member.address.clone(),
        learner: member.role == swarm_manager_raft::MemberRole::Learner,
    }
}
