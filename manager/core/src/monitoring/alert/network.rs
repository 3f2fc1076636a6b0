//! Rule about nodes on which clients do not get what they should: domains, published ports, ways to other nodes.
//!
//! Reads:   the problems that nodes report.
//! Writes:  nothing.
//! Never:   warns of what harms no connection yet, such as a subnet that hides a network of the site.
//! Start:   [`condition`].

use std::time::Duration;

use swarm_types::alert::AlertKind;
use swarm_types::network::set::NetworkProblem;
use swarm_types::node::{Node, NodeState};

use super::Measured;
use super::rule::Add;

/// Time for which a problem lasts before it is an alert: nodes repair most of them.
const PATIENCE: Duration = Duration::from_secs(300);
/// The same for a break between two nodes, which neither of them can repair.
const BREAK_PATIENCE: Duration = Duration::from_secs(60);
/// Beginning of the subject of such a break. The name of the other node follows.
const BREAK: &str = "way to node ";
/// Beginnings of the subjects of problems that end connections.
const SUBJECTS: [&str; 6] = ["https", "port ", "domain ", "firewall", "tunnel", BREAK];
/// Most problems in the description.
const MOST: usize = 3;

/// Adds the condition about the problems of a node.
pub(super) fn condition(node: &Node, measured: &Measured, add: Add<'_>) {
    let ends_connections =
        |problem: &&NetworkProblem| SUBJECTS.iter().any(|subject| problem.subject.starts_with(subject));
    let all = measured.network_problems.get(&node.id).into_iter().flatten().filter(ends_connections);
    let (breaks, others): (Vec<_>, Vec<_>) = all.partition(|problem| problem.subject.starts_with(BREAK));
    let describe = |problem: &&NetworkProblem| match problem.subject.strip_prefix(BREAK) {
        Some(other) => format!("{} cannot reach {other}: {}", node.display_name(), problem.text),
        None => format!("{}: {}", problem.subject, problem.text),
    };
    let texts: Vec<String> = breaks.iter().chain(&others).take(MOST).map(describe).collect();
    if !texts.is_empty() && node.status.state == NodeState::Ready {
        let patience = if breaks.is_empty() { PATIENCE } else { BREAK_PATIENCE };
        add(AlertKind::NetworkProblem, patience, texts.join("; "));
    }
}
