//! Holder: chooses the node for each floating address.
//!
//! Reads:   Cluster.addresses, nodes; which nodes respond to the leader.
//! Writes:  the holder and the generation of an address.
//! Never:   moves an address between equally fit nodes, because a move breaks open connections.
//! Start:   [`plan`].
//!
//! This is a function and not a control loop: it keeps no state, and needs the leader's sessions.

use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;
use swarm_types::cluster::Cluster;
use swarm_types::id::NodeId;
use swarm_types::network::floating::{FloatingAddress, FloatingSpec};
use swarm_types::network::site::SiteKind;
use swarm_types::node::{Availability, Node, NodeState, Role};
use swarm_types::time::Timestamp;

use crate::node::absence::has_left;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::store::View;

/// Time for which a worker must be ready, and an address must not have moved, before it leaves a healthy manager.
pub const RETURN_DELAY: Duration = Duration::from_secs(30);
/// Time that a node needs after its return to set up its networks and get its certificates.
const STARTUP: Duration = Duration::from_secs(5);

/// What the leader knows about a node beyond its stored state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Liveness {
    /// Its daemon sends heartbeats, so it can take an address.
    Responsive,
    /// Its daemon is silent. It keeps its addresses.
    Silent,
    /// Its host does not respond either.
    Lost,
}

/// Fitness of a node for an address, the best first. Drained nodes serve ports and domains too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fitness {
    Fit,
    Drained,
    Starting,
    Impaired,
    ShuttingDown,
    Lost,
}

/// Gives each address that has no holder, or one that is less fit than another node, to the best node.
pub fn plan(plan: &mut Plan, liveness: &dyn Fn(&NodeId) -> Liveness) {
    let Some(before) = plan.cluster().cloned() else { return };
    for (addr, address) in &before.addresses {
        let Some((holder, reason)) = decide(plan, (*addr, address), liveness, plan.now()) else { continue };
        let Some(mut cluster) = plan.cluster().map(|cluster| Cluster::clone(cluster)) else { return };
        let (generation, since) = (next_generation(plan, address), plan.now());
        cluster.addresses.insert(*addr, FloatingAddress { holder, generation, since, ..address.clone() });
        plan.put_cluster(cluster, reason);
    }
}

/// The version of the store also grows across a removal of the address and a restore of the cluster.
pub(super) fn next_generation(view: &View, address: &FloatingAddress) -> u64 {
    view.version().max(address.generation) + 1
}

/// Returns the new holder, which may be none; `None` if the address stays.
fn decide(
    view: &View,
    (addr, address): (IpAddr, &FloatingAddress),
    liveness: &dyn Fn(&NodeId) -> Liveness,
    now: Timestamp,
) -> Option<(NodeId, Reason)> {
    let as_successor = |node: &Node| {
        let has_returned = !address.holder.is_empty() && node.status.since > address.since;
        let is_starting = has_returned && now.since(node.status.since) < STARTUP;
        fitness(node, addr).max(if is_starting { Fitness::Starting } else { Fitness::Fit })
    };
    let best = || {
        let load = |node: &Node| super::all(view).filter(|(_, one)| one.holder == node.id).count();
        let others = candidates(view, addr, &address.spec)
            .filter(|node| node.id != address.holder && liveness(&node.id) == Liveness::Responsive);
        // Workers come first, because their failure needs no election.
        others.min_by_key(|node| {
            (as_successor(node), node.spec.availability, node.role, load(node), node.status.since, node.id)
        })
    };
    let stored = view.node(&address.holder).filter(|node| !has_left(node));
    let Some(holder) = stored.filter(|node| satisfies(node, &address.spec)) else {
        let next = best().map(|node| node.id).unwrap_or_default();
        let reason = match stored {
            Some(_) => Reason::NodeUnfit,
            None if address.holder.is_empty() => Reason::NodeFits,
            None => Reason::NodeGone,
        };
        return (next != address.holder).then_some((next, reason));
    };
    let is_lost = liveness(&holder.id) == Liveness::Lost;
    let current = if is_lost { Fitness::Lost } else { fitness(holder, addr) };
    let reason = match current {
        Fitness::Fit if holder.role == Role::Worker || has_spare_manager(view) => return None,
        Fitness::Fit => Reason::WorkerPreferred,
        Fitness::Drained => Reason::NodeDrained,
        Fitness::Starting | Fitness::Impaired => Reason::NodeUnfit,
        Fitness::ShuttingDown => Reason::NodeShutDown,
        Fitness::Lost => Reason::NodeDown,
    };
    let next = best()?;
    let is_better = match (current, as_successor(next)) {
        (Fitness::Fit, Fitness::Fit) => {
            let is_settled = now.since(address.since.max(next.status.since)) >= RETURN_DELAY;
            next.role == Role::Worker && next.spec.availability == Availability::Active && is_settled
        }
        (current, next) => next < current,
    };
    is_better.then_some((next.id, reason))
}

fn fitness(node: &Node, addr: IpAddr) -> Fitness {
    let status = node.description.network.floating.get(&addr);
    match () {
        () if node.status.state == NodeState::Down => Fitness::Lost,
        () if node.description.is_shutting_down => Fitness::ShuttingDown,
        () if status.is_some_and(|status| !status.obstacle.is_empty()) => Fitness::Impaired,
        () if node.spec.availability == Availability::Drain => Fitness::Drained,
        () => Fitness::Fit,
    }
}

/// True if the managers keep their quorum without any one of them.
pub(super) fn has_spare_manager(view: &View) -> bool {
    view.nodes().filter(|node| node.role == Role::Manager).nth(2).is_some()
}

/// Returns the ready nodes that may hold an address.
pub fn candidates<'a>(view: &'a View, addr: IpAddr, spec: &FloatingSpec) -> impl Iterator<Item = &'a Node> {
    let ready = view.nodes().map(AsRef::as_ref).filter(|node| node.status.state == NodeState::Ready);
    ready.filter(move |node| is_attached(node, addr, spec) && satisfies(node, spec))
}

pub(super) fn satisfies(node: &Node, spec: &FloatingSpec) -> bool {
    spec.constraints.iter().all(|constraint| constraint.matches(node))
}

/// True if packets for the address can reach the node. One without networking reports no subnet at all.
pub(super) fn is_attached(node: &Node, addr: IpAddr, spec: &FloatingSpec) -> bool {
    subnets(node).any(|net| !spec.hook.is_empty() || net.contains(&addr))
}

pub(super) fn subnets(node: &Node) -> impl Iterator<Item = IpNet> {
    let site = node.description.network.site.iter();
    site.filter(|prefix| prefix.kind == SiteKind::Address).map(|prefix| prefix.whole())
}
