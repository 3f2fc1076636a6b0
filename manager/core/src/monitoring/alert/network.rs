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
/// Beginnings of the subjects of problems that end connections.
const SUBJECTS: [&str; 6] = ["https", "port ", "domain ", "firewall", "tunnel", "way to "];
/// Most problems in the description.
const MOST: usize = 3;

/// Adds the condition about the problems of a node.
pub(super) fn condition(node: &Node, measured: &Measured, add: Add<'_>) {
    let ends_connections =
        |problem: &&NetworkProblem| SUBJECTS.iter().any(|subject| problem.subject.starts_with(subject));
    let all = measured.network_problems.get(&node.id).into_iter().flatten().filter(ends_connections);
    let texts: Vec<String> =
        all.take(MOST).map(|problem| format!("{}: {}", problem.subject, problem.text)).collect();
    if !texts.is_empty() && node.status.state == NodeState::Ready {
        add(AlertKind::NetworkProblem, PATIENCE, texts.join("; "));
    }
}
