//! Role: the next step that gives a node the role set by users.
//!
//! Reads:   nodes; the members of the Raft group, and which of them respond.
//! Writes:  nothing: the caller changes the membership, or proposes [`set_role`].
//! Never:   removes a member if the others would have no quorum.
//! Start:   [`next_step`].
//!
//! *Promotion*: the role changes first, so that the node gets a manager's certificate. With it the node itself requests
//! to join the Raft group, because it knows its own address. *Demotion*: the node leaves the group first and loses its
//! role afterwards, so that the quorum never includes a member without that certificate.
//!
//! Membership is read from the Raft group, never from the node's object: a node may join the group at the moment when
//! it is demoted, or removed from the cluster. Such a *stray* member is removed from the group as soon as it is seen.

use std::sync::Arc;

use swarm_types::id::NodeId;
use swarm_types::node::{ManagerMembership, Node, Role};

use crate::store::{Draft, View};

/// A member of the Raft group, as its leader sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Member {
    /// Raft id.
    pub raft_id: u64,
    /// Id of its node.
    pub node: NodeId,
    /// True for a voter; a learner becomes one automatically.
    pub votes: bool,
    /// True if the member responded recently.
    pub answers: bool,
    /// True for the leader.
    pub leads: bool,
}

/// One step of a role change; [`next_step`] is called again after it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoleStep {
    /// Propose [`set_role`].
    SetRole(NodeId, Role),
    /// Remove the member from the Raft group.
    RemoveMember {
        /// Node of the member.
        node: NodeId,
        /// Raft id of the member.
        raft_id: u64,
    },
    /// Transfer leadership to a member that responds, because the leader is to be demoted.
    TransferLeadership {
        /// Raft id of the new leader.
        to: u64,
    },
}

/// Returns the next step of the first node (by id) that can make one; none if all nodes have their role, or if the
/// others must wait for more managers to respond.
///
/// `all_here` is true if no node is missing (see [`crate::leader::Leader::misses_a_node`]). While one is, no manager is
/// removed: the missing node may know the address of no other manager.
pub fn next_step(view: &View, members: &[Member], all_here: bool) -> Option<RoleStep> {
    let of_nodes = view.nodes().filter_map(|node| step(node, members));
    let of_strays = members.iter().filter(|m| view.node(&m.node).is_none()).filter_map(|m| leave(m, members));
    of_nodes.chain(of_strays).find(|step| all_here || !lets_go(step))
}

fn lets_go(step: &RoleStep) -> bool {
    match step {
        RoleStep::RemoveMember { .. } | RoleStep::TransferLeadership { .. } => true,
        RoleStep::SetRole(..) => false,
    }
}

fn step(node: &Node, members: &[Member]) -> Option<RoleStep> {
    if node.spec.role == Role::Manager {
        return (node.role == Role::Worker).then_some(RoleStep::SetRole(node.id, Role::Manager));
    }
    match members.iter().find(|member| member.node == node.id) {
        Some(member) => leave(member, members),
        // The node has left the group, but is still stored as a manager or member.
        None if node.role == Role::Manager || node.manager.is_some() => {
            Some(RoleStep::SetRole(node.id, Role::Worker))
        }
        None => None,
    }
}

/// Returns the step by which a member leaves the group; none if the others would have no quorum.
fn leave(member: &Member, members: &[Member]) -> Option<RoleStep> {
    if !keeps_quorum(members, member.raft_id) {
        return None;
    }
    if !member.leads {
        return Some(RoleStep::RemoveMember { node: member.node, raft_id: member.raft_id });
    }
    let mut others = members.iter().filter(|other| other.votes && other.answers && !other.leads);
    others.next().map(|other| RoleStep::TransferLeadership { to: other.raft_id })
}

/// True if the members other than `without` have a quorum among themselves. Learners do not count.
pub fn keeps_quorum(members: &[Member], without: u64) -> bool {
    let left = members.iter().filter(|member| member.votes && member.raft_id != without);
    let (all, answering) = left.fold((0, 0), |(all, answering), member| {
        (all + 1, answering + usize::from(member.answers || member.leads))
    });
    all > 0 && answering > all / 2
}

/// Stores the role of a node: from then on it may get the certificate of that role.
pub fn set_role(draft: &mut Draft, id: &NodeId, role: Role) -> bool {
    let Some(node) = draft.node(id) else { return false };
    let mut node = Node::clone(node);
    node.role = role;
    if role == Role::Worker {
        node.manager = None;
    }
    draft.put_node(node)
}

/// Demotes all managers but `id`, because the others are lost for good. True if there were any.
pub fn keep_only(draft: &mut Draft, id: &NodeId) -> bool {
    let is_other = |node: &&Arc<Node>| {
        node.id != *id
            && (node.role == Role::Manager || node.spec.role == Role::Manager || node.manager.is_some())
    };
    let others: Vec<Node> = draft.nodes().filter(is_other).map(|node| Node::clone(node)).collect();
    let any = !others.is_empty();
    for mut node in others {
        (node.spec.role, node.role, node.manager) = (Role::Worker, Role::Worker, None);
        draft.put_node(node);
    }
    any
}

/// Stores the Raft id and the address of a node that is a member of the group.
pub fn set_membership(draft: &mut Draft, id: &NodeId, membership: ManagerMembership) -> bool {
    let Some(node) = draft.node(id) else { return false };
    let mut node = Node::clone(node);
    node.manager = Some(membership);
    draft.put_node(node)
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_types::testing;
    use swarm_types::time::Timestamp;

    fn members(answers: &[bool]) -> Vec<Member> {
        let member = |(raft_id, &answers): (u64, &bool)| {
            let node = NodeId::new(format!("m{raft_id}"));
            Member { raft_id, node, votes: true, answers, leads: raft_id == 1 }
        };
        (1..).zip(answers).map(member).collect()
    }

    /// Managers m1 (the leader), m2, … and worker w.
    fn draft(managers: u64, change: impl Fn(&mut Node)) -> Draft {
        let mut draft = Draft::new(View::default(), Timestamp(1));
        let manager = |n: u64| {
            let mut node = testing::manager(&format!("m{n}"));
            node.manager = Some(ManagerMembership { raft_id: n, addr: String::new() });
            node
        };
        for mut node in (1..=managers).map(manager).chain([testing::node("w")]) {
            change(&mut node);
            draft.put_node(node);
        }
        draft
    }

    fn demoted(name: &'static str) -> impl Fn(&mut Node) {
        move |node| {
            if node.id == name.into() {
                node.spec.role = Role::Worker;
            }
        }
    }

    #[test]
    fn all_have_their_role() {
        assert_eq!(next_step(&draft(3, |_| ()), &members(&[true; 3]), true), None);
    }

    #[test]
    fn who_goes_on_alone_is_the_only_manager() {
        let mut draft = draft(3, |node| {
            if node.id == "w".into() {
                node.spec.role = Role::Manager;
            }
        });
        assert!(keep_only(&mut draft, &"m2".into()));
        let managers =
            draft.nodes().filter(|node| node.role == Role::Manager || node.spec.role == Role::Manager);
        assert_eq!(managers.map(|node| node.id).collect::<Vec<_>>(), ["m2".into()]);
        let group = [Member { leads: true, ..members(&[true; 2])[1] }];
        assert_eq!(next_step(&draft, &group, true), None);
        assert!(!keep_only(&mut draft, &"m2".into()));
    }

    #[test]
    fn a_promoted_node_gets_its_role_first() {
        let mut draft = draft(1, |node| node.spec.role = Role::Manager);
        let step = RoleStep::SetRole("w".into(), Role::Manager);
        assert_eq!(next_step(&draft, &members(&[true]), true), Some(step));
        assert!(set_role(&mut draft, &"w".into(), Role::Manager));
        assert_eq!(next_step(&draft, &members(&[true]), true), None);
    }

    #[test]
    fn a_demoted_node_leaves_the_group_first() {
        let mut draft = draft(3, demoted("m2"));
        let remove = RoleStep::RemoveMember { node: "m2".into(), raft_id: 2 };
        assert_eq!(next_step(&draft, &members(&[true; 3]), true), Some(remove));
        let mut left = members(&[true; 3]);
        left.remove(1);
        let step = RoleStep::SetRole("m2".into(), Role::Worker);
        assert_eq!(next_step(&draft, &left, true), Some(step));
        assert!(set_role(&mut draft, &"m2".into(), Role::Worker));
        assert_eq!(draft.node(&"m2".into()).unwrap().manager, None);
        assert_eq!(next_step(&draft, &left, true), None);
    }

    /// Left in the group, the learner would become a voter without a process, and the quorum would be lost.
    #[test]
    fn a_learner_that_is_demoted_leaves_the_group_first() {
        let draft = draft(2, demoted("m2"));
        let mut group = members(&[true, true]);
        group[1].votes = false;
        let remove = RoleStep::RemoveMember { node: "m2".into(), raft_id: 2 };
        assert_eq!(next_step(&draft, &group, true), Some(remove));
        group[1].answers = false;
        assert_eq!(next_step(&draft, &group, true), Some(remove), "nobody needs its voice");
    }

    /// `JoinGroup` checks the role before the change of members commits: a demotion, or `node rm`, may come in between.
    #[test]
    fn a_member_that_is_no_manager_leaves_the_group() {
        let learner =
            |name: &str| Member { raft_id: 3, node: name.into(), votes: false, answers: false, leads: false };
        for name in ["w", "gone"] {
            let mut group = members(&[true; 2]);
            group.push(learner(name));
            let remove = RoleStep::RemoveMember { node: name.into(), raft_id: 3 };
            assert_eq!(next_step(&draft(2, |_| ()), &group, true), Some(remove), "a learner");
            group[2].votes = true;
            assert_eq!(next_step(&draft(2, |_| ()), &group, true), Some(remove), "a voter");
        }
    }

    /// The node is demoted before its membership was stored.
    #[test]
    fn a_demoted_node_is_looked_for_in_the_group_itself() {
        let unnoted = |node: &mut Node| {
            if node.id == "m2".into() {
                node.manager = None;
                node.spec.role = Role::Worker;
            }
        };
        let remove = RoleStep::RemoveMember { node: "m2".into(), raft_id: 2 };
        assert_eq!(next_step(&draft(3, unnoted), &members(&[true; 3]), true), Some(remove));
    }

    #[test]
    fn leadership_is_not_handed_to_a_learner() {
        let mut group = members(&[true; 4]);
        group[1].votes = false;
        let step = next_step(&draft(4, demoted("m1")), &group, true);
        assert_eq!(step, Some(RoleStep::TransferLeadership { to: 3 }));
    }

    #[test]
    fn the_leader_steps_down_before_it_leaves() {
        let step = next_step(&draft(3, demoted("m1")), &members(&[true, false, true]), true);
        assert_eq!(step, None, "2 and 3 could not agree: 2 does not answer");
        let step = next_step(&draft(3, demoted("m1")), &members(&[true; 3]), true);
        assert_eq!(step, Some(RoleStep::TransferLeadership { to: 2 }));
    }

    #[test]
    fn quorum_is_never_given_away() {
        assert_eq!(next_step(&draft(1, demoted("m1")), &members(&[true]), true), None);
        assert_eq!(next_step(&draft(3, demoted("m2")), &members(&[true, true, false]), true), None);
        assert!(keeps_quorum(&members(&[true, true, false]), 3), "the silent one may go");
    }

    #[test]
    fn no_member_is_removed_while_a_node_is_missed() {
        let demoted = draft(3, demoted("m2"));
        assert!(next_step(&demoted, &members(&[true; 3]), true).is_some());
        assert_eq!(next_step(&demoted, &members(&[true; 3]), false), None);
    }
}
