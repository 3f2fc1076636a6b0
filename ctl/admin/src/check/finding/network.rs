//! Problems of ports and networks that nodes report.

use swarm_proto::v1::NodeNetworkCheck;
use swarm_types::network::published_ports::{ClosedPorts, EXPOSED_PORTS, OPEN_PORTS};
use swarm_types::network::set::NetworkProblem;
use swarm_types::node::Node;

use super::super::open_port::{CHOOSE_MODE, REMEDY};
use super::{Cluster, Finding, NodeFacts, Summary, Verdict, count, on_nodes, wrong};

/// Returns `text` if all nodes were checked.
pub(super) fn summary(cluster: &Cluster, text: &str) -> Summary {
    let checks = cluster.networks.as_ref().map_err(|why| format!("cannot be checked: {why}"))?;
    let is_checked =
        |facts: &NodeFacts| checks.get(facts.node.id.as_str()).is_some_and(|check| check.error.is_empty());
    on_nodes(cluster, is_checked, text.to_owned())
}

/// Returns the finding for a report about the effect of `--published-ports`; none for other problems.
fn of_firewall_mode(node: &str, problem: &NetworkProblem) -> Option<Finding> {
    let NetworkProblem { subject, text, .. } = problem;
    let note = |finding| Finding { result: Verdict::Right, ..finding };
    match subject.as_str() {
        OPEN_PORTS => Some(note(wrong("ports", node, text.clone(), format!("to close them: {REMEDY}")))),
        EXPOSED_PORTS => Some(wrong("ports", node, text.clone(), CHOOSE_MODE)),
        _ => ClosedPorts::of(problem).map(|_| note(wrong("ports", node, format!("{subject}: {text}"), ""))),
    }
}

/// Returns the problems of one check: `ports`, `domains`, or `networks` for all others. Their texts contain the remedy.
pub(super) fn problems(cluster: &Cluster, wanted: &'static str) -> Vec<Finding> {
    let Ok(checks) = &cluster.networks else { return Vec::new() };
    // Managers replace the ID of the other node with its name.
    let ready = |peer: &str| {
        let mut nodes = cluster.nodes.iter().filter(|facts| facts.responds()).map(|facts| &facts.node);
        let found = nodes.find(|node| node.id.as_str() == peer || node.display_name() == peer);
        found.map(Node::display_name)
    };
    let mut found = Vec::new();
    for check in checks.values() {
        for problem in check.problems.iter().cloned().map(NetworkProblem::from) {
            if let Some(finding) = of_firewall_mode(&check.node_name, &problem) {
                found.extend((wanted == "ports").then_some(finding));
                continue;
            }
            let (is_port, text) = match problem.subject.strip_prefix("way to node ") {
                Some(peer) => match ready(peer) {
                    Some(peer) => (true, format!("path to {peer}: {}", problem.text)),
                    // The other node is known to be down.
                    None => continue,
                },
                None => (
                    ["port ", "firewall", "tunnel"].iter().any(|start| problem.subject.starts_with(start)),
                    format!("{}: {}", problem.subject, problem.text),
                ),
            };
            let belongs_to = match is_port {
                true => "ports",
                false if problem.domain().is_some() => "domains",
                false => "networks",
            };
            if belongs_to == wanted {
                found.push(wrong(wanted, &check.node_name, text, ""));
            }
        }
    }
    found
}

pub(super) fn networks(cluster: &Cluster) -> Vec<Finding> {
    let Ok(checks) = &cluster.networks else { return Vec::new() };
    let mut found = problems(cluster, "networks");
    let responds = |check: &&NodeNetworkCheck| {
        cluster.nodes.iter().any(|facts| facts.node.id.as_str() == check.node_id && facts.responds())
    };
    // The line about nodes has the others.
    for check in checks.values().filter(responds) {
        let name = &check.node_name;
        if !check.error.is_empty() {
            let (why, remedy) = (format!("cannot be checked: {}", check.error), "swarmctl network check");
            found.push(Finding { result: Verdict::Unknown, ..wrong("networks", name, why, remedy) });
        }
        if let Some(first) = check.differences.first() {
            let number = count(check.differences.len(), "difference");
            let why = format!("{number}, such as {}: {} {}", first.place, first.what, first.how);
            let remedy =
                "swarmctl network check lists them all; another program may be changing the node's networks";
            found.push(wrong("networks", name, why, remedy));
        }
    }
    found
}
