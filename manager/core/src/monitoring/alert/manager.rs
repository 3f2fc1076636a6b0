//! Rules about managers, and about nodes that are away.
//!
//! Reads:   nodes, their tasks; which managers answer the leader, and how fast their disks are.
//! Writes:  nothing.
//! Never:   warns of a node that has left.
//! Start:   [`conditions`], [`of_node`].

use std::time::Duration;

use swarm_types::alert::{AlertKey, AlertKind};
use swarm_types::id::NodeId;
use swarm_types::node::{Node, NodeReason, NodeState};
use swarm_types::task::state::TaskState;

use super::Measured;
use super::rule::{Add, Condition, Found};
use crate::node::absence::has_left;
use crate::node::dispatcher::Overload;
use crate::store::View;

const MINUTE: Duration = Duration::from_secs(60);
/// Duration of a write to the Raft log from which a disk is slow. A sound hard disk takes a twentieth of it.
const SLOW_SYNC: Duration = Duration::from_millis(500);

/// Adds the conditions about managers.
pub(super) fn conditions(view: &View, measured: &Measured, found: &mut Found) {
    let (total, away) = (measured.managers.len(), measured.managers.iter().filter(|(_, answers)| !**answers));
    let away: Vec<NodeId> = away.map(|(node, _)| *node).collect();
    for id in away.iter().filter(|id| view.node(id).is_some()) {
        let (name, text) = (view.node_name(id), "this manager does not respond to the leader".to_owned());
        let key = AlertKey { kind: AlertKind::ManagerAway, subject: id.to_string() };
        found.insert(key, Condition { name, text, patience: MINUTE, tasks: 0 });
    }
    let needed = total / 2 + 1;
    let is_risk = |away: usize| away > 0 && total - away <= needed;
    if is_risk(away.len()) {
        let names: Vec<String> = away.iter().map(|id| view.node_name(id)).collect();
        let text = format!(
            "{} of {total} managers are reachable, {needed} are needed: losing one more blocks all changes. \
             Unreachable: {}",
            total - away.len(),
            names.join(", ")
        );
        // A manager that joins is a member of the group before it answers for the first time.
        let joins = |id: &&NodeId| view.node(id).is_none_or(|node| node.description.hostname.is_empty());
        let is_sure = is_risk(away.len() - away.iter().filter(joins).count());
        let patience = if is_sure { Duration::ZERO } else { MINUTE };
        let key = AlertKey { kind: AlertKind::QuorumAtRisk, subject: String::new() };
        found.insert(key, Condition { name: String::new(), text, patience, tasks: 0 });
    }
}

/// Returns the condition about late heartbeats. It has to last longer than the signs of a single incident do.
pub(super) fn of_overload(measured: &Measured) -> Option<(AlertKey, Condition)> {
    let Overload { late_nodes, stalls } = measured.overload?;
    let text = format!(
        "the leader or the network is overloaded (late nodes: {late_nodes}, stalls of the leader: {stalls}): tasks of \
         failed nodes are replaced slowly, after a minute or more"
    );
    let key = AlertKey { kind: AlertKind::HeartbeatsLate, subject: String::new() };
    Some((key, Condition { name: String::new(), text, patience: MINUTE / 2, tasks: 0 }))
}

/// Returns the conditions about managers with a slow disk.
pub(super) fn of_disks(view: &View, measured: &Measured) -> Found {
    let slow = measured.log_syncs.iter().filter(|(id, sync)| **sync >= SLOW_SYNC && view.node(id).is_some());
    let condition = |(id, sync): (&NodeId, &Duration)| {
        let text = format!(
            "a write to the Raft log takes {} ms on this manager: each change of the cluster waits for the disks of most \
             managers",
            sync.as_millis()
        );
        let key = AlertKey { kind: AlertKind::RaftDiskSlow, subject: id.to_string() };
        (key, Condition { name: view.node_name(id), text, patience: MINUTE * 2, tasks: 0 })
    };
    slow.map(condition).collect()
}

/// Adds the conditions about a node that is away.
pub(super) fn of_node(view: &View, node: &Node, add: Add<'_>) {
    match node.status.state {
        NodeState::Down if !has_left(node) => {
            let ran = view.tasks_on_node(&node.id).filter(|task| task.status.state == TaskState::Running);
            let tasks: Vec<String> = ran.map(|task| task.name()).collect();
            let text = match tasks.len() {
                0 => "the node is down".to_owned(),
                1 => format!("the node is down; it had 1 task: {}", few(&tasks)),
                count => format!("the node is down; it had {count} tasks: {}", few(&tasks)),
            };
            add(AlertKind::NodeDown, Duration::ZERO, text);
        }
        NodeState::Unknown if node.status.reason == NodeReason::DaemonSilent => {
            let text = "the node's daemon is not responding, but its host is reachable";
            add(AlertKind::DaemonSilent, MINUTE * 2, text.into());
        }
        NodeState::Down | NodeState::Unknown | NodeState::Ready => {}
    }
}

/// Returns the first names of a list.
fn few(names: &[String]) -> String {
    const SHOWN: usize = 10;
    let shown = names[..names.len().min(SHOWN)].join(", ");
    if names.len() > SHOWN { format!("{shown} and {} more", names.len() - SHOWN) } else { shown }
}
