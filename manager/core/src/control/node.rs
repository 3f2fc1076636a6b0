//! Nodes: update, promotion, demotion, removal.
//!
//! Reads:   nodes, the lifetime of the cluster's certificates.
//! Writes:  Node.spec; removal of nodes; Cluster.removed_nodes and managers_admitted; Network.released of the nodes'
//!          addresses; Volume.left_at and the copies of removed nodes.
//! Never:   changes the actual role or membership: those follow (see [`crate::node::promotion`]).
//! Start:   [`update`], [`remove`].

use swarm_types::cluster::Cluster;
use swarm_types::defaults;
use swarm_types::id::NodeId;
use swarm_types::node::{Availability, Node, NodeDescription, NodeSpec, NodeState, Role};
use swarm_types::valid;

use super::{Denied, in_sequence};
use crate::allocator::address::Releases;
use crate::node::promotion::{Member, keeps_quorum};
use crate::store::{Draft, Key};
use crate::volume;

/// Replaces the spec of a node: labels, availability, role. `version` is the version of the node on which the spec is
/// based; `members` is the Raft group as its leader sees it.
///
/// # Errors
/// Fails if there is no such node, it has changed since `version`, the spec is invalid, it demotes the last manager or
/// one without which the others have no quorum, or it promotes one manager too many, or a node of an earlier release.
pub fn update(
    draft: &mut Draft,
    id: &NodeId,
    version: u64,
    spec: NodeSpec,
    members: &[Member],
) -> Result<(), Denied> {
    let mut node = get(draft, id)?;
    in_sequence(node.meta.version, node.spec_at, version)?;
    valid::node(&spec)?;
    if node.spec.role == Role::Manager && spec.role == Role::Worker {
        may_demote(draft, &node, members)?;
    }
    if node.spec.role == Role::Worker && spec.role == Role::Manager {
        // One that has not registered yet had at least the cluster version when it joined.
        let is_new = node.description == NodeDescription::default();
        let reported = if is_new { crate::node::version::of(draft) } else { node.description.version };
        crate::node::version::admit_manager(&format!("node {}", node.display_name()), reported)?;
        admit_manager(draft)?;
    }
    if node.spec.availability != Availability::Drain && spec.availability == Availability::Drain {
        volume::left::leave_behind(draft, id);
    }
    node.spec = spec;
    draft.put_node(node);
    Ok(())
}

/// Counts one more manager, if the limit allows it. Of two that are admitted at the same moment, the second conflicts
/// with the first in the cluster's counter, and is decided again.
pub(super) fn admit_manager(draft: &mut Draft) -> Result<(), Denied> {
    let managers = draft.nodes().filter(|n| n.spec.role == Role::Manager).count();
    if managers >= defaults::MAX_MANAGERS {
        let text = format!("the swarm already has the maximum of {managers} managers");
        return Err(Denied::Precondition(text));
    }
    if let Some(cluster) = draft.cluster() {
        let mut cluster = Cluster::clone(cluster);
        cluster.managers_admitted += 1;
        draft.put_cluster(cluster);
    }
    Ok(())
}

fn may_demote(draft: &mut Draft, node: &Node, members: &[Member]) -> Result<(), Denied> {
    let managers: Vec<NodeId> =
        draft.nodes().filter(|n| n.spec.role == Role::Manager).map(|n| n.id).collect();
    if managers.len() == 1 {
        let text = "attempting to demote the last manager of the swarm";
        return Err(Denied::Precondition(text.into()));
    }
    // Managers that are about to leave the group do not count.
    let stay = |member: &&Member| managers.contains(&member.node);
    let group: Vec<Member> = members.iter().filter(stay).copied().collect();
    if let Some(own) = group.iter().find(|member| member.node == node.id)
        && !keeps_quorum(&group, own.raft_id)
    {
        let text = "can't remove member from the raft: this would result in a loss of quorum";
        let votes = |id: &NodeId| group.iter().any(|member| member.node == *id && member.votes);
        let joining = managers.iter().find(|id| !votes(id)).and_then(|id| draft.node(id));
        return Err(Denied::Precondition(match joining {
            Some(other) => format!(
                "{text}; {} is still joining the managers: try again in a moment",
                other.display_name()
            ),
            None => text.into(),
        }));
    }
    // Of two demotions at once, neither may rely on the other's node.
    for id in managers {
        draft.require_unchanged(Key::Node(id));
    }
    Ok(())
}

/// Removes a node. Its certificate is refused until it would have expired; its tasks are given up and replaced on other
/// nodes.
///
/// # Errors
/// Fails if there is no such node, it is not Down and `force` is not set, or it is a manager or still leaving the Raft
/// group. With `force`, a manager that never registered can be removed.
pub fn remove(draft: &mut Draft, id: &NodeId, force: bool) -> Result<(), Denied> {
    let node = get(draft, id)?;
    if node.spec.role == Role::Worker && (node.role == Role::Manager || node.manager.is_some()) {
        return Err(Denied::Precondition(format!(
            "node {id} was demoted and is still leaving the raft cluster: try again in a moment"
        )));
    }
    // A manager that joined but never registered cannot be demoted.
    let never_came = node.manager.is_none() && node.description == NodeDescription::default();
    if node.spec.role == Role::Manager && !(force && never_came) {
        return Err(Denied::Precondition(format!(
            "node {id} is a cluster manager and is a member of the raft cluster. \
             It must be demoted to worker before removal"
        )));
    }
    if node.status.state == NodeState::Ready && !force {
        return Err(Denied::Precondition(format!("node {id} is not down and can't be removed")));
    }
    let now = draft.now();
    if let Some(cluster) = draft.cluster() {
        let mut cluster = Cluster::clone(cluster);
        cluster.removed_nodes.retain(|_, until| *until > now);
        let expires = now.plus(cluster.spec.cert_expiry).max(cluster.old_certs_until);
        let until = expires.plus(defaults::REMOVED_NODE_SLACK);
        cluster.removed_nodes.insert(*id, until);
        draft.put_cluster(cluster);
    }
    let mut releases = Releases::default();
    if let Some(ingress) = draft.ingress_network() {
        releases.add(ingress.id, &node.entry, now);
    }
    for place in node.standalone.values().filter(|place| !place.addrs.is_empty()) {
        releases.add(place.network, &place.addrs, now);
    }
    for network in releases.networks(draft, now) {
        draft.put_network(network);
    }
    volume::left::leave_behind(draft, id);
    volume::left::lose_copies(draft, id);
    draft.delete_node(id);
    super::cluster::complete_rotation(draft);
    Ok(())
}

fn get(draft: &Draft, id: &NodeId) -> Result<Node, Denied> {
    draft.node(id).map(|node| Node::clone(node)).ok_or_else(|| Denied::not_found("node", id))
}

#[cfg(test)]
mod tests;
