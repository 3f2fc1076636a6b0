//! Extends leases before the daemon stops, so that tasks whose volumes have standby copies outlast its restart.

use std::time::Duration;

use swarm_manager_server::Peers;
use swarm_proto::{Traffic, v1};
use swarm_types::id::NodeId;
use swarm_types::node::NodeState;
use swarm_types::volume::standby::{DAEMON_EXTENSION, MANAGER_EXTENSION};
use tokio::time::timeout;
use v1::control_client::ControlClient;

use super::{Machine, Member};
use crate::manager_role::ManagerRole;

/// Time limit for the extensions: the daemon stops without them too.
const PATIENCE: Duration = Duration::from_secs(3);

/// Consequences of the stop of a manager.
#[derive(Debug, Clone, Copy)]
struct Stop {
    /// True if the other managers have no majority without this one.
    ends_quorum: bool,
    /// True if the whole machine shuts down.
    ends_machine: bool,
}

impl Stop {
    /// Returns the extension of the leases of all nodes. None for a machine that shuts down while other managers go on:
    /// it would delay the failover of its own tasks.
    fn extension(self) -> Option<Duration> {
        match (self.ends_quorum, self.ends_machine) {
            (true, _) => Some(MANAGER_EXTENSION),
            (false, false) => Some(DAEMON_EXTENSION),
            (false, true) => None,
        }
    }
}

impl Member {
    /// Extends the leases of this node if its containers go on, and those of all nodes if it is a manager. The agent and
    /// the manager must still run.
    pub(crate) async fn extend_leases(&self, machine: &Machine, ends_machine: bool) {
        let has_leases = machine.executor.leases().is_some_and(|leases| !leases.tasks().borrow().is_empty());
        let manager = self.manager.as_ref().filter(|role| has_standby(role));
        if !has_leases && manager.is_none() {
            return;
        }
        let own = async {
            if has_leases && !ends_machine && timeout(PATIENCE, self.agent.extend_leases()).await.is_err() {
                tracing::warn!(
                    "leases of this node were not extended: its tasks with standby copies will stop"
                );
            }
        };
        let all = async {
            let Some(role) = manager else { return };
            let stop = Stop { ends_quorum: is_needed_for_quorum(role), ends_machine };
            if let Some(time) = stop.extension()
                && let Err(error) = self.extend_all(role, time).await
            {
                tracing::warn!(error, "leases were not extended: tasks with standby copies may stop");
            }
        };
        tokio::join!(own, all);
    }

    async fn extend_all(&self, role: &ManagerRole, time: Duration) -> Result<(), String> {
        // This manager passes the call on to the leader.
        let channel = Peers::channel(self.connector.as_ref(), role.manager.addr(), None, Traffic::Calls);
        let mut client = ControlClient::new(channel);
        let request = v1::ExtendLeasesRequest { duration_ms: time.as_secs() * 1000 };
        let answer = match timeout(PATIENCE, client.extend_leases(request)).await {
            Ok(answer) => answer.map_err(|status| status.message().to_owned())?.into_inner(),
            Err(_) => return Err("the leader is not responding".to_owned()),
        };
        if !answer.not_extended.is_empty() {
            return Err(format!(
                "the nodes of these volumes are not responding: {}",
                answer.not_extended.join(", ")
            ));
        }
        tracing::info!(seconds = time.as_secs(), "leases were extended for the restart of this manager");
        Ok(())
    }
}

fn has_standby(role: &ManagerRole) -> bool {
    let view = role.manager.state().view();
    view.volumes().any(|volume| volume.standby.is_some())
}

/// True if the other managers have no majority. A follower has contact with the leader only, so the states of their nodes
/// count too.
pub(super) fn is_needed_for_quorum(role: &ManagerRole) -> bool {
    let (status, view) = (role.manager.raft().status(), role.manager.state().view());
    let is_ready = |id: &NodeId| view.node(id).is_some_and(|node| node.status.state == NodeState::Ready);
    let lost = status.members.iter().filter(|m| !m.reachable && !is_ready(&m.member.node_id)).count();
    let quorum = status.quorum();
    quorum.total <= quorum.needed + lost
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_that_shuts_down_delays_no_failover_that_others_can_do() {
        let extension = |ends_quorum, ends_machine| Stop { ends_quorum, ends_machine }.extension();
        assert_eq!(extension(true, true), Some(MANAGER_EXTENSION));
        assert_eq!(extension(true, false), Some(MANAGER_EXTENSION));
        assert_eq!(extension(false, false), Some(DAEMON_EXTENSION));
        assert_eq!(extension(false, true), None);
    }
}
