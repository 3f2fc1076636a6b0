//! Raises the alert about control loops that have panicked, and hands leadership over to another manager.

use std::time::Duration;

use swarm_manager_core::control::alert;
use swarm_manager_core::monitoring::alert::{Measured, control_loop};
use swarm_manager_raft::MemberRole;
use tokio::time::sleep;

use crate::shared::Shared;

/// Interval of the checks.
const TICK: Duration = Duration::from_secs(1);
/// Pause after a handover has failed, because the cluster accepts no changes during each attempt.
const RETRY: Duration = Duration::from_secs(60);

/// Never returns.
pub(super) async fn run(shared: &Shared) {
    loop {
        sleep(TICK).await;
        let Some(loops) = shared.leader.failed_loops() else { continue };
        let members = shared.raft.status().members;
        let voters = members.iter().filter(|m| m.member.role == MemberRole::Voter);
        let measured = Measured {
            managers: voters.map(|m| (m.member.node_id, m.reachable)).collect(),
            failed_loops: Some((shared.node, loops)),
            ..Measured::default()
        };
        let changes = control_loop::begin(&shared.state.view(), &measured);
        if !changes.is_empty() && shared.write(|draft, _| alert::note(draft, &changes)).await.is_err() {
            continue;
        }
        let next = control_loop::successor(&shared.state.view(), &measured);
        let Some(next) = members.iter().find(|m| Some(m.member.node_id) == next) else { continue };
        tracing::info!(node.id = %next.member.node_id, "handing leadership over, because a control loop has failed");
        if !shared.raft.transfer_leadership(Some(next.member.raft_id)).await {
            sleep(RETRY).await;
        }
    }
}
