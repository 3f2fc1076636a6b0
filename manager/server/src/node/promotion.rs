//! Roles of nodes and members of the Raft group: performs the next step that `core::node::promotion` returns.

use std::time::{Duration, Instant};

use swarm_manager_core::node;
use swarm_manager_core::node::promotion::{Member, RoleStep};
use swarm_manager_core::store::View;
use swarm_types::id::NodeId;
use swarm_types::node::{ManagerMembership, Role};

use crate::shared::Shared;

/// Time limit for new messages from all managers: longer than the silence after which a manager counts as unreachable.
const PATIENCE: Duration = Duration::from_secs(5);
/// Interval of the checks for new messages; several of these fit into one heartbeat interval.
const LOOK: Duration = Duration::from_millis(20);

/// A step that adjusts roles or members.
#[derive(Debug, Clone)]
pub(crate) enum Step {
    /// Step that core returned.
    Role(RoleStep),
    /// The membership recorded at a node differs from that in the Raft group and must be updated.
    Note(NodeId, ManagerMembership),
}

/// Returns the members of the Raft group in the form that core needs.
pub(crate) fn members(shared: &Shared) -> Vec<Member> {
    let status = shared.raft.status();
    let leader = status.leader.as_ref().map(|l| l.raft_id);
    let all = status.members.iter();
    all.map(|m| Member {
        raft_id: m.member.raft_id,
        node: m.member.node_id,
        votes: m.member.role == swarm_manager_raft::MemberRole::Voter,
        answers: m.reachable,
        leads: leader == Some(m.member.raft_id),
    })
    .collect()
}

/// Returns the present members of the Raft group. A manager that has just died counts as reachable until it has been
/// silent for a while, so this waits until each has sent another message or counts as unreachable.
pub(crate) async fn members_after_contact(shared: &Shared) -> Vec<Member> {
    let began = Instant::now();
    while began.elapsed() < PATIENCE {
        let status = shared.raft.status();
        let others = status.members.iter().filter(|m| m.reachable && m.member.raft_id != status.id);
        if !status.is_leader() || others.into_iter().all(|m| m.last_contact.is_some_and(|at| at >= began)) {
            break;
        }
        tokio::time::sleep(LOOK).await;
    }
    members(shared)
}

/// Returns the next step, if there is one; for `all_here` see [`swarm_manager_core::node::promotion::next_step`].
pub(crate) fn next(shared: &Shared, view: &View, all_here: bool) -> Option<Step> {
    let status = shared.raft.status();
    for member in status.members.iter().map(|m| &m.member) {
        let noted = ManagerMembership { raft_id: member.raft_id, addr: member.address.clone() };
        if view
            .node(&member.node_id)
            .is_some_and(|n| n.role == Role::Manager && n.manager.as_ref() != Some(&noted))
        {
            return Some(Step::Note(member.node_id, noted));
        }
    }
    node::promotion::next_step(view, &members(shared), all_here).map(Step::Role)
}

/// Performs a step. If it fails, [`next`] returns it again.
pub(crate) async fn perform(shared: &Shared, step: Step) {
    if let Err(e) = try_perform(shared, &step).await {
        let error = e.message();
        if shared.is_change_of_leader(&e) {
            tracing::info!(step = ?step, error, "roles were not changed yet, will retry");
        } else {
            tracing::warn!(step = ?step, error, "changing roles failed, will retry");
        }
        // The manager in question is busy or unreachable: wait before the next attempt.
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
    }
}

async fn try_perform(shared: &Shared, step: &Step) -> Result<(), tonic::Status> {
    match step {
        Step::Note(node, membership) => {
            shared
                .write(|draft, _| Ok(node::promotion::set_membership(draft, node, membership.clone())))
                .await?;
            Ok(())
        }
        Step::Role(RoleStep::SetRole(node, role)) => {
            shared.write(|draft, _| Ok(node::promotion::set_role(draft, node, *role))).await?;
            tracing::info!(node.id = %node, node.role = role.as_str(), "node has a new role");
            Ok(())
        }
        Step::Role(RoleStep::RemoveMember { node, raft_id }) => {
            shared.remove_member(*raft_id).await?;
            tracing::info!(node.id = %node, raft.id = raft_id, "manager removed from the raft cluster");
            Ok(())
        }
        Step::Role(RoleStep::TransferLeadership { to }) => {
            tracing::info!(raft.to = to, "transferring leadership: this manager is being demoted");
            match shared.raft.transfer_leadership(Some(*to)).await {
                true => Ok(()),
                false => Err(tonic::Status::unavailable("the other manager did not take over")),
            }
        }
    }
}
