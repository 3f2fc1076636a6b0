//! Nodes that are not ready, or do not respond.

use swarm_ctl_base::output::human;
use swarm_types::node::{NodeReason, NodeState};

use super::{Cluster, Finding, NoMachine, NodeFacts, Verdict, manager, wrong};

pub(super) fn findings(cluster: &Cluster) -> Vec<Finding> {
    let mut found = Vec::new();
    for NodeFacts { node, manager, machine } in &cluster.nodes {
        let name = node.display_name();
        if node.status.state != NodeState::Ready {
            let state = human::capital(node.status.state.as_str());
            let why = if node.status.message.is_empty() {
                state
            } else {
                format!("{state}: {}", node.status.message)
            };
            let reference = cluster.reference(node);
            let unlock = if manager.is_some() { cluster.unlock() } else { "" };
            // The removal of a manager is refused.
            let demote = manager.as_ref().map(|_| format!("swarmctl node demote {reference}, then "));
            if node.status.state == NodeState::Down && node.status.reason == NodeReason::Left {
                let remedy = format!("{}swarmctl node rm {reference}", demote.unwrap_or_default());
                found.push(wrong("nodes", name, "Down: it has left the cluster", remedy));
                continue;
            }
            let remedy = format!(
                "start it and its swarmd{unlock}; if it is running, open TCP port 2377 on the managers; if it is permanently \
                 lost: {}swarmctl node rm --force {reference}",
                demote.unwrap_or_default()
            );
            found.push(wrong("nodes", name, why, remedy));
        } else if let Err(NoMachine::Silent(why)) = machine {
            if manager::may_be_reconnecting(cluster, manager.as_ref()) {
                found.push(Finding {
                    result: Verdict::Unknown,
                    ..wrong("nodes", name, "not connected to the leader yet", "")
                });
                continue;
            }
            let remedy = "if it is down, start it; otherwise open TCP port 2377 on the managers, or see its log: \
                          journalctl -u swarmd; if it is slow: swarmctl check --timeout 30s";
            found.push(wrong("nodes", name, format!("not responding: {why}"), remedy));
        }
    }
    found
}
