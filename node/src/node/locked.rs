//! A manager that was restarted in a cluster with autolock: its keys are encrypted until a user enters the unlock key. Its
//! containers go on meanwhile, as without managers.

use std::sync::Arc;

use futures::future::BoxFuture;
use swarm_proto::refusal::Refusal;
use swarm_proto::{Traffic, v1};
use swarm_worker_agent::{DialError, Dialer, Handle};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::transport::Channel;

use super::{Node, Phase};
use crate::member::{Machine, MemberError, ended, start_agent};
use crate::state_dir::NodeRecord;
use swarm_sys::error::chain;

const LOCKED: &str = "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"swarmctl unlock\" \
                      to unlock it.";

/// Returns the answer to calls that need the manager.
pub(super) fn refusal() -> Status {
    Refusal::Locked.mark(Status::failed_precondition(LOCKED))
}

/// Returns the answer to `leave`.
pub(super) fn refusal_to_leave() -> Status {
    let text = format!(
        "{LOCKED} If the key is lost, use `--force` to leave anyway, which erases this manager's state."
    );
    Refusal::Locked.mark(Status::failed_precondition(text))
}

/// A node without its keys: only its agent runs, and has no session.
pub(super) struct LockedNode {
    record: NodeRecord,
    pub(super) agent: Handle,
    agent_task: JoinHandle<()>,
    stop: CancellationToken,
}

impl LockedNode {
    pub(super) fn start(machine: &Machine, record: NodeRecord) -> Result<LockedNode, MemberError> {
        let stop = CancellationToken::new();
        let (agent, agent_task) = start_agent(machine, Arc::new(NoConnection), &record, Vec::new(), &stop)?;
        machine.manager_calls.set_refusal(refusal());
        tracing::info!(node.id = %record.node(), "this manager is locked: it needs the unlock key");
        Ok(LockedNode { record, agent, agent_task, stop })
    }

    /// Adds the information about the node to that about its machine.
    pub(super) fn describe(&self, info: &mut v1::InfoResponse) {
        info.state = "locked".into();
        info.error = LOCKED.into();
        info.node_id = self.record.node().to_string();
        info.cluster_id = self.record.cluster().to_string();
    }

    /// Stops the agent. Containers keep running.
    pub(super) async fn pause(self) {
        self.stop.cancel();
        ended(self.agent_task.await);
    }
}

/// Refuses every connection, because there is no certificate for it.
struct NoConnection;

impl Dialer for NoConnection {
    fn dial(&self, _: String, _: Traffic) -> BoxFuture<'_, Result<Channel, DialError>> {
        Box::pin(std::future::ready(Err(DialError::Failed("this manager is locked".into()))))
    }
}

impl Node {
    /// Opens the keys of this manager, and starts it.
    ///
    /// # Errors
    /// If it is not locked, or this is not its unlock key.
    pub(crate) async fn unlock(&self, unlock_key: &str) -> Result<(), Status> {
        let mut phase = self.phase.lock().await;
        match &*phase {
            Phase::Locked(_) => {}
            Phase::Inactive => return Err(Status::failed_precondition("This node is not part of a swarm")),
            Phase::Pending(_) | Phase::Member(_) | Phase::Failed(_) => {
                return Err(Status::failed_precondition("swarm is not locked"));
            }
        }
        let opened = self.machine.keys().and_then(|keys| keys.unlock(unlock_key));
        if !opened.map_err(|e| Status::internal(chain(&e)))? {
            return Err(Status::invalid_argument("swarm could not be unlocked: invalid key provided"));
        }
        // Calls wait until the manager runs.
        self.machine.manager_calls.set_started(false);
        self.machine.manager_calls.set_trouble(None);
        if let Phase::Locked(locked) = std::mem::take(&mut *phase) {
            locked.pause().await;
        }
        self.resume_role(&mut phase).await;
        self.moved.notify_one();
        let Phase::Failed(why) = &*phase else { return Ok(()) };
        Err(Status::internal(format!("start the unlocked manager: {why}")))
    }
}
