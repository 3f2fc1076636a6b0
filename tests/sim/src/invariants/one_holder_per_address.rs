//! At rest, exactly one host has the floating address: the one that the managers have chosen, and to which the router
//! sends. It is not drained if another node is available, and with fewer than three managers it is a worker if possible.
//!
//! Intended exception: if the address has been removed, or no ready node satisfies its constraints, a machine that cannot
//! reach the cluster may still have it.

use swarm_manager_core::address::{self, status::Status};
use swarm_types::node::{Availability, Node, NodeState, Role};

use crate::reach;
use crate::sim::Sim;
use crate::sim::floating::ADDRESS;

/// Compares the kernels of all hosts with the store.
///
/// # Errors
/// Names the hosts that have the address.
pub fn check(sim: &Sim) -> Result<(), String> {
    let (view, holders) = (sim.view(), sim.address_holders());
    let stored = address::all(view).next().map(|(_, address)| address);
    let ready = || view.nodes().filter(|node| node.status.state == NodeState::Ready);
    let fits = |node: &Node| stored.is_some_and(|one| one.spec.constraints.iter().all(|c| c.matches(node)));
    for node in ready().filter(|node| stored.is_none_or(|address| address.holder != node.id)) {
        let has = holders.iter().any(|host| sim.hosts[*host].node == node.id);
        if has || !node.description.network.floating.is_empty() {
            return Err(format!("{} has the address and is not its holder", node.id));
        }
    }
    let Some(stored) = stored.filter(|_| ready().any(|node| fits(node))) else { return Ok(()) };
    reach::met();
    let (status, next_hop) = (address::status::of(view, ADDRESS, stored), sim.subnet.next_hop);
    let is_alone =
        matches!(holders[..], [host] if sim.hosts[host].node == stored.holder && next_hop == Some(host));
    let Some(holder) =
        view.node(&stored.holder).filter(|node| is_alone && fits(node) && status == Status::Active)
    else {
        return Err(format!(
            "the address of {} is {status:?}, on {holders:?}, routed to {next_hop:?}",
            stored.holder
        ));
    };
    let is_small = view.nodes().filter(|node| node.role == Role::Manager).count() < 3;
    let is_better =
        |node: &Node| holder.spec.availability == Availability::Drain || is_small && node.role < holder.role;
    match ready().find(|node| fits(node) && node.takes_tasks() && is_better(node)) {
        Some(node) => Err(format!("the address is on {} and not on {}", holder.id, node.id)),
        None => Ok(()),
    }
}
