//! Removes a manager from the Raft group before its node leaves the cluster. A group with a missing member would lose
//! its majority sooner, and the node could not be removed.

use std::sync::Arc;
use std::time::Duration;

use swarm_identity::credentials::Credentials;
use swarm_identity::tls::TlsIdentity;
use swarm_manager_server::Peers;
use swarm_proto::{Traffic, v1};
use swarm_types::id::NodeId;
use swarm_types::time::Clock;
use tonic::transport::Channel;
use tonic::{Code, Status};
use v1::control_client::ControlClient;

use crate::connect::Connector;
use crate::manager_role::ManagerRole;

/// Time limit for the other managers, because a forced leave must not wait for long.
const PATIENCE: Duration = Duration::from_secs(6);
/// Time limit for one manager, so that an unreachable one does not delay the attempt with the others.
const ANSWER: Duration = Duration::from_millis(1500);
/// Attempts per manager: a concurrent change of the node makes one fail.
const TRIES: usize = 3;

/// Demotes this node, and returns when it is removed from the Raft group, or after a time limit. The node leaves in any
/// case; the returned warning describes the state of the other managers.
pub(crate) async fn step_down(
    role: &ManagerRole,
    node: NodeId,
    connector: &Connector,
    managers: &[String],
) -> Option<String> {
    let raft = role.manager.raft();
    let status = raft.status();
    if status.quorum().total <= 1 {
        return None;
    }
    let mut watch = raft.watch();
    let gone = async {
        // An election may be under way.
        drop(watch.wait_for(|s| s.leader.is_some()).await);
        ask(connector, managers, |client| demote_at(client, node)).await?;
        let out = watch.wait_for(|s| s.removed || !s.members.iter().any(|m| m.member.node_id == node)).await;
        out.map(drop).map_err(|e| Status::unavailable(e.to_string()))
    };
    let why = match tokio::time::timeout(PATIENCE, gone).await {
        Ok(Ok(())) => {
            tracing::info!("manager was removed from the raft group");
            return None;
        }
        Ok(Err(e)) => e.message().to_owned(),
        Err(_) => "they are not responding".to_owned(),
    };
    tracing::warn!(error = %why, "leaving without being demoted");
    Some(format!(
        "the other managers could not remove this manager from the Raft group first: {why}. It still \
         counts as a member. If they have a quorum without it, run `swarmctl node demote {node}` on one \
         of them. Otherwise, the swarm cannot be changed until the managers that are down come back"
    ))
}

/// Makes the managers remove this node, which they accepted but which could not start.
///
/// Workers may not request that: their nodes stay in the list until an operator removes them.
///
/// # Errors
/// If no manager removed the node.
pub(crate) async fn withdraw(
    node: NodeId,
    credentials: Credentials,
    clock: &Arc<dyn Clock>,
    managers: &[String],
) -> Result<(), Status> {
    let identity =
        TlsIdentity::new(credentials, clock.clone()).map_err(|e| Status::internal(e.to_string()))?;
    let connector = Connector::new(Arc::new(identity), None);
    let remove = |mut client: ControlClient<Channel>| async move {
        let request = v1::RemoveNodeRequest { reference: node.to_string(), force: true };
        client.remove_node(request).await.map(drop)
    };
    ask(&connector, managers, remove).await
}

/// Calls one manager after the other until one succeeds, or the leader refuses.
async fn ask<F: Future<Output = Result<(), Status>>>(
    connector: &Connector,
    managers: &[String],
    call: impl Fn(ControlClient<Channel>) -> F,
) -> Result<(), Status> {
    let mut last = Status::unavailable("no other manager is known");
    for addr in managers.iter().cycle().take(managers.len() * TRIES) {
        let client = ControlClient::new(Peers::channel(connector, addr, None, Traffic::Calls));
        match tokio::time::timeout(ANSWER, call(client)).await {
            Ok(Ok(())) => return Ok(()),
            // The leader refused: other managers would return the same.
            Ok(Err(e)) if e.code() == Code::FailedPrecondition => return Err(e),
            Ok(Err(e)) => last = e,
            Err(_) => last = Status::unavailable(format!("{addr} is not responding")),
        }
    }
    Err(last)
}

async fn demote_at(mut client: ControlClient<Channel>, node: NodeId) -> Result<(), Status> {
    let reference = node.to_string();
    let found = client.get_node(v1::GetNodeRequest { reference }).await?.into_inner();
    let found = found.entry.and_then(|entry| entry.node).ok_or_else(|| Status::not_found("no such node"))?;
    let mut spec = found.spec.unwrap_or_default();
    spec.role = v1::Role::Worker.into();
    let version = found.meta.map_or(0, |meta| meta.version);
    let request = v1::UpdateNodeRequest { node_id: node.to_string(), version, spec: Some(spec) };
    client.update_node(request).await.map(drop)
}
