//! Leaves the cluster.

use std::sync::Arc;
use std::time::Duration;

use swarm_identity::tls::TlsIdentity;
use swarm_proto::v1;
use swarm_sys::error::chain;
use swarm_types::node::{NodeState, Role};
use swarm_worker_agent::Settings;
use tonic::Status;

use super::{Node, Phase, locked};
use crate::connect::Connector;
use crate::member::Member;
use crate::state_dir::NodeRecord;
use crate::{addr, entropy};

/// Time limit for removing what a cluster has left on this machine; the rest stays until the daemon starts again.
const LEFTOVERS: Duration = Duration::from_secs(20);
/// Time limit for notifying the managers that this node has left. Without a notification they detect it themselves.
pub(super) const FAREWELL: Duration = Duration::from_secs(5);
const PARTICIPATES: &str =
    "You are attempting to leave the swarm on a node that is participating as a manager. ";
const NO_SWITCHOVER: &str = "This node stays in the swarm: no manager confirmed that its volumes have switched over to \
     their standby nodes. `swarmctl volume ls` and `swarmctl volume inspect` on a manager show their state. Fix the error \
     or move the volumes with `swarmctl volume move`, or use `--force` to leave without their last writes.";

impl Node {
    /// Leaves the cluster.
    pub(crate) async fn leave(&self, request: v1::LeaveRequest) -> Result<v1::LeaveResponse, Status> {
        let mut phase = self.phase.lock().await;
        match &*phase {
            Phase::Inactive => return Err(Status::failed_precondition("This node is not part of a swarm")),
            Phase::Member(active) if !request.force => {
                may_leave(active)?;
                if !Box::pin(active.switch_over_volumes(&self.machine)).await {
                    return Err(Status::failed_precondition(NO_SWITCHOVER));
                }
            }
            // The unreadable state may be all that is left of the cluster.
            Phase::Failed(why) if !request.force && self.machine.state.join("manager").exists() => {
                return Err(Status::failed_precondition(format!(
                    "{PARTICIPATES}It cannot start: {why}. If possible, fix that and restart swarmd: \
                     leaving erases its log and its keys. Use `--force` to leave anyway."
                )));
            }
            Phase::Locked(_) if !request.force => return Err(locked::refusal_to_leave()),
            Phase::Pending(_) | Phase::Failed(_) | Phase::Member(_) | Phase::Locked(_) => {}
        }
        if let Phase::Pending(pending) = &*phase {
            let pending = pending.clone();
            drop(phase);
            pending.left.cancel();
            pending.stop.cancel();
            pending.ended.cancelled().await;
            return Ok(v1::LeaveResponse::default());
        }
        let mut warning = None;
        match std::mem::replace(&mut *phase, Phase::Inactive) {
            Phase::Member(active) => match active.leave(&self.machine).await {
                Ok(left) => {
                    self.machine.executor.volumes().leave_cluster();
                    warning = left;
                }
                Err(e) => {
                    *phase = Phase::Failed(chain(&e));
                    return Err(Status::internal(format!("leave the swarm: {}", chain(&e))));
                }
            },
            Phase::Locked(locked) => {
                locked.pause().await;
                self.remove_leftovers().await;
                self.forget();
            }
            Phase::Pending(_) | Phase::Failed(_) | Phase::Inactive => {
                self.remove_leftovers().await;
                self.forget();
            }
        }
        tracing::info!("this node left its cluster");
        Ok(v1::LeaveResponse { warnings: warning.into_iter().collect() })
    }

    /// Notifies the managers, for a node that was leaving when its daemon ended.
    pub(super) async fn say_goodbye(&self, record: &NodeRecord) -> Result<(), String> {
        let text = |e: &dyn std::error::Error| chain(e);
        let keys = self.machine.keys().map_err(|e| text(&e))?;
        let Some(credentials) = keys.load_credentials().map_err(|e| text(&e))? else {
            return Err("this node no longer has a certificate".to_owned());
        };
        let identity = TlsIdentity::new(credentials, self.machine.clock.clone()).map_err(|e| text(&e))?;
        let detour = addr::detour(&record.advertise_addr, &record.listen_addr);
        let connector = Connector::new(Arc::new(identity), detour);
        let state_dir = self.machine.state.join("worker");
        let settings = Settings { node: record.node(), state_dir, managers: record.managers.clone() };
        let seed = entropy::seed().map_err(|e| text(&e))?;
        swarm_worker_agent::say_goodbye(settings, connector, self.machine.executor.clone(), seed).await
    }

    /// Removes the containers and networks that an interrupted leave left behind: a node without a cluster has none.
    pub(super) async fn remove_leftovers(&self) {
        match self.machine.executor.recover().await {
            Ok(found) => {
                // A container whose file server is gone cannot be killed: do not wait for the server to come back.
                let end = tokio::time::Instant::now() + LEFTOVERS;
                for (task, _) in found {
                    match tokio::time::timeout_at(end, self.machine.executor.remove(task)).await {
                        Ok(Ok(())) => {}
                        Ok(Err(e)) => {
                            tracing::warn!(task.id = %task, error = %e, "leftover container cannot be removed");
                        }
                        Err(_) => tracing::warn!(task.id = %task, "leftover container does not stop"),
                    }
                }
            }
            Err(e) => tracing::warn!(error = %e, "leftover containers cannot be listed"),
        }
        self.machine.executor.volumes().leave_cluster();
        self.machine.executor.networks().apply(Arc::default()).await;
    }
}

/// Returns an error that explains the consequences if a manager wants to leave (in Docker's words).
fn may_leave(active: &Member) -> Result<(), Status> {
    if active.agent.status().borrow().removed {
        return Ok(());
    }
    let Some(role) = &active.manager else {
        return match active.role() {
            Role::Worker => Ok(()),
            Role::Manager => Err(Status::failed_precondition(format!(
                "{PARTICIPATES}Its manager is not running; `swarmctl info` shows why. Fix that, or demote \
                 it from another manager with `swarmctl node demote`, or use `--force`."
            ))),
        };
    };
    let status = role.manager.raft().status();
    let mut quorum = status.quorum();
    if status.leader.is_some() && !status.is_leader() {
        // Only the leader gets messages from all managers; it marks the nodes that are down in the replicated state.
        let view = role.manager.state().view();
        let nodes = status.members.iter().filter_map(|m| view.node(&m.member.node_id));
        let down = nodes.filter(|node| node.status.state == NodeState::Down).count();
        quorum.reachable = quorum.total.saturating_sub(down);
    }
    let text = if quorum.total <= 1 {
        "Removing the last manager erases all current state of the swarm. Use `--force` to ignore this message.".to_owned()
    } else if quorum.reachable.saturating_sub(1) <= (quorum.total - 1) / 2 {
        format!(
            "Removing this node leaves {} managers out of {}. Without a Raft quorum your swarm will be inaccessible. \
             Use `--force` to suppress this message.",
            quorum.reachable.saturating_sub(1),
            quorum.total
        )
    } else {
        "Demote it first with `swarmctl node demote`, or use `--force`, which does that too.".to_owned()
    };
    Err(Status::failed_precondition(format!("{PARTICIPATES}{text}")))
}
