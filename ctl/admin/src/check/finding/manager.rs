//! Managers that do not work, and groups of them that cannot bear a loss.

use std::net::SocketAddr;

use swarm_proto::v1::ManagerStatus;
use swarm_types::node::{Node, Role};

use super::{Cluster, Finding, NoMachine, NodeFacts, count, wrong};

fn all_managers(cluster: &Cluster) -> impl Iterator<Item = (&Node, &ManagerStatus)> {
    cluster.nodes.iter().filter_map(|facts| Some((&facts.node, facts.manager.as_ref()?)))
}

/// Returns the number of managers, of reachable ones, and of those that must be.
fn quorum(cluster: &Cluster) -> (usize, usize, usize) {
    let all = all_managers(cluster).count();
    let reachable = all_managers(cluster).filter(|(_, status)| status.leader || status.reachable).count();
    (all, reachable, all / 2 + 1)
}

/// Describes how many managers may be lost.
pub(super) fn spare(cluster: &Cluster) -> String {
    let (all, reachable, least) = quorum(cluster);
    match reachable.saturating_sub(least) {
        0 => format!("{}, no failure tolerated", count(all, "manager")),
        spare => format!("{}, of which {spare} can fail", count(all, "manager")),
    }
}

/// True if the host of a manager is known not to have the address under which it is listed. A router may forward that one.
fn has_other_addr(facts: &NodeFacts) -> bool {
    let addr = facts.manager.as_ref().and_then(|status| status.addr.parse::<SocketAddr>().ok());
    let is_known = facts.responds() && !facts.node.description.network.site.is_empty();
    is_known && addr.is_some_and(|addr| !facts.node.has_addr(addr.ip()))
}

/// True if silent nodes say nothing about their health: the leader is new, or does not reach any node, not even its own.
fn is_settling(cluster: &Cluster) -> bool {
    let is_silent = |facts: &NodeFacts| matches!(facts.machine, Err(NoMachine::Silent(_)));
    cluster.nodes.iter().any(is_silent)
        && (cluster.has_new_leader || !cluster.nodes.iter().any(NodeFacts::responds))
}

/// True if an election explains why a node is silent. It does not for a manager that the leader cannot reach either.
pub(super) fn may_be_reconnecting(cluster: &Cluster, manager: Option<&ManagerStatus>) -> bool {
    is_settling(cluster) && manager.is_none_or(|status| status.leader || status.reachable)
}

/// Returns a fault of the managers that explains what the other checks find.
pub(super) fn root_cause(cluster: &Cluster) -> Option<Finding> {
    if cluster.nodes.is_empty() {
        let remedy = "try another manager with --host; see its log: journalctl -u swarmd; if it is slow: swarmctl check --timeout 30s";
        return Some(wrong("managers", "", "the manager did not respond in time", remedy));
    }
    if !cluster.has_leader {
        return Some(no_leader(cluster));
    }
    let is_pending = |facts: &NodeFacts| {
        matches!(facts.machine, Err(NoMachine::Silent(_)))
            && may_be_reconnecting(cluster, facts.manager.as_ref())
    };
    if cluster.nodes.iter().any(is_pending) {
        let why = "nodes have not connected to the leader yet, as after an election";
        return Some(wrong("managers", "", why, "wait for them: swarmctl check --timeout 30s"));
    }
    let (own, others): (Vec<&NodeFacts>, Vec<&NodeFacts>) =
        cluster.nodes.iter().partition(|facts| facts.manager.is_some());
    let [only] = own[..] else { return None };
    let is_alone = !others.is_empty() && !others.iter().any(|facts| facts.responds());
    let addr = &only.manager.as_ref().filter(|_| is_alone && has_other_addr(only))?.addr;
    let why = format!("no other node is connected, and {addr} is not an address of this host");
    let remedy = "if its address has changed, run there: swarmctl init --force-new-cluster --advertise-addr ADDRESS; the other nodes \
                  then reconnect with their data";
    Some(wrong("managers", only.node.display_name(), why, remedy))
}

fn no_leader(cluster: &Cluster) -> Finding {
    let (all, reachable, least) = quorum(cluster);
    // A new address is stored only with a quorum.
    let addrs: Vec<String> = all_managers(cluster)
        .map(|(node, status)| format!("{} {}", node.display_name(), status.addr))
        .collect();
    let restore = format!("if a manager's address has changed, restore it ({})", addrs.join(", "));
    if reachable >= least {
        let why = format!("no leader responds, although {reachable} of {all} managers are reachable");
        let remedy = format!(
            "an election may be in progress: swarmctl check --timeout 30s; {restore}; otherwise journalctl -u swarmd on the managers"
        );
        return wrong("managers", "", why, remedy);
    }
    let absent = all_managers(cluster).filter(|(_, status)| !status.leader && !status.reachable);
    let names = absent.map(|(node, _)| node.display_name()).collect::<Vec<_>>().join(", ");
    let why =
        format!("no leader: {least} of {all} managers must run and reach each other; unreachable: {names}");
    let remedy = format!(
        "start swarmd on {names}{}, and open TCP port 2377; {restore}; only if they are permanently lost and powered off, run \
         on a remaining manager: swarmctl init --force-new-cluster",
        cluster.unlock()
    );
    wrong("managers", "", why, remedy)
}

/// Finds managers that do not work, and groups of them that cannot bear a loss.
pub(super) fn findings(cluster: &Cluster) -> Vec<Finding> {
    if let Some(cause) = root_cause(cluster) {
        return vec![cause];
    }
    let (all, reachable, least) = quorum(cluster);
    let unreachable = |facts: &NodeFacts| {
        let status = facts.manager.as_ref().filter(|status| !status.leader && !status.reachable)?;
        let (reference, unlock) = (cluster.reference(&facts.node), cluster.unlock());
        let remedy = match facts.responds() {
            true if has_other_addr(facts) => {
                "its host does not have this address: restore it, or the route that forwards it".to_owned()
            }
            // The node itself works, so its manager does not start.
            true => format!(
                "check its log: journalctl -u swarmd; if its files are damaged: swarmctl node demote {reference}, \
                 then swarmctl node promote {reference}{unlock}; otherwise open TCP port 2377"
            ),
            false => format!(
                "start it{unlock}, and open TCP port 2377; if it is lost: swarmctl node demote {reference}"
            ),
        };
        Some(wrong("managers", facts.node.display_name(), format!("unreachable at {}", status.addr), remedy))
    };
    let mut found: Vec<Finding> = cluster.nodes.iter().filter_map(unreachable).collect();
    // A new manager must run the release of the leader.
    let leaders = cluster.nodes.iter().filter(|facts| facts.manager.as_ref().is_some_and(|it| it.leader));
    let release =
        leaders.map(|facts| facts.node.description.engine_version.clone()).next().unwrap_or_default();
    let workers = cluster
        .nodes
        .iter()
        .filter(|facts| facts.manager.is_none() && facts.node.role == Role::Worker && facts.responds())
        .filter(|facts| !super::is_older(&facts.node.description.engine_version, &release));
    // An odd number: the one after an even number of managers makes the cluster no safer.
    let missing = if all < 3 { 3 - all } else { all.is_multiple_of(2).into() };
    let promoted: Vec<&str> = workers.map(|facts| cluster.reference(&facts.node)).take(missing).collect();
    let is_enough = promoted.len() == missing;
    let promote = format!("swarmctl node promote {}", promoted.join(" "));
    match (all, reachable.saturating_sub(least)) {
        (1, _) if is_enough => {
            let why = "the only manager: if it is lost, so are all services, networks and secrets";
            let name = all_managers(cluster).next().map_or("", |(node, _)| node.display_name());
            found.push(wrong("managers", name, why, promote));
        }
        (2, _) => {
            let remedy = if is_enough { promote } else { "add a third, or demote one".to_owned() };
            found.push(wrong("managers", "", "2 managers: losing either one loses quorum", remedy));
        }
        (3.., 0) => {
            let why = "one more manager failure loses quorum";
            found.push(wrong("managers", "", why, "recover or replace the unreachable managers"));
        }
        _ => {}
    }
    found
}
