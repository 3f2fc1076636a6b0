//! Rules about control loops that have panicked, and the manager that leads next.
//!
//! Reads:   the failed loops of this leader; the alerts that last; which managers respond.
//! Writes:  nothing.
//! Never:   names a successor on which a loop has failed too, so that elections end if it fails everywhere.
//! Start:   [`begin`], [`successor`].

use std::time::Duration;

use swarm_types::alert::{AlertKey, AlertKind};
use swarm_types::id::NodeId;

use super::rule::Condition;
use super::{Changes, Measured};
use crate::store::View;

fn key(node: &NodeId) -> AlertKey {
    AlertKey { kind: AlertKind::ControlLoopFailed, subject: node.to_string() }
}

fn has_failed(view: &View, node: &NodeId) -> bool {
    let alert = view.cluster().and_then(|cluster| cluster.alerts.all.get(&key(node)));
    alert.is_some_and(|alert| alert.ended.is_zero())
}

/// The message of the panic stays in the log: it may contain values that viewers must not read.
pub(super) fn condition(view: &View, measured: &Measured) -> Option<(AlertKey, Condition)> {
    let (leader, loops) = measured.failed_loops.as_ref()?;
    let text = format!("a control loop has panicked on this manager: {}", loops.join(", "));
    Some((key(leader), Condition { name: view.node_name(leader), text, patience: Duration::ZERO, tasks: 0 }))
}

/// Returns the alert that a leader with failed loops stores before it steps down; nothing if it is stored.
pub fn begin(view: &View, measured: &Measured) -> Changes {
    let is_new = measured.failed_loops.as_ref().is_some_and(|(leader, _)| !has_failed(view, leader));
    let begun = condition(view, measured).filter(|_| is_new).map(|(key, one)| (key, (one.name, one.text)));
    Changes { begun: begun.into_iter().collect(), over: Vec::new() }
}

/// Returns the manager to which a leader with failed loops hands over; none: it stays.
pub fn successor(view: &View, measured: &Measured) -> Option<NodeId> {
    let (leader, _) = measured.failed_loops.as_ref().filter(|(leader, _)| has_failed(view, leader))?;
    let responding = measured.managers.iter().filter(|(_, responds)| **responds).map(|(node, _)| *node);
    responding.filter(|node| node != leader).find(|node| !has_failed(view, node))
}
