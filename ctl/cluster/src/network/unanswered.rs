//! Warnings about unreachable published ports and domains of a service. Usually its tasks do not listen on the target port.
//! Otherwise another program of a node has the port, or a firewall blocks the connections.

use std::collections::BTreeMap;

use swarm_ctl_base::client::Client;
use swarm_proto::v1::{GetServiceRequest, ListNodesRequest, NodeEntry};
use swarm_types::network::endpoint::Port;
use swarm_types::network::set::NetworkProblem;

/// Maximum number of tasks that are listed by name, because all tasks of a service usually have the same problem.
const SHOWN: usize = 2;

/// Returns warnings about a service that has just started. Nodes report problems as soon as connections are forwarded
/// to a task.
pub(crate) async fn warnings(client: &Client, service: &str) -> Vec<String> {
    // Ignores errors, because the service itself was started successfully.
    let answer = client.control().list_nodes(ListNodesRequest {}).await;
    let nodes = answer.map(|answer| answer.into_inner().nodes).unwrap_or_default();
    let request = GetServiceRequest { reference: service.to_owned() };
    let found = client.control().get_service(request).await.ok().and_then(|found| found.into_inner().entry);
    let endpoint = found.and_then(|entry| entry.service?.endpoint).unwrap_or_default();
    let ports = endpoint.ports.into_iter().filter_map(|port| Port::try_from(port).ok());
    said(&nodes, service, &ports.collect::<Vec<_>>())
}

/// Returns warnings about the tasks of several services that do not listen on a target port.
pub(crate) async fn of_services(client: &Client, services: &[String]) -> Vec<String> {
    let answer = client.control().list_nodes(ListNodesRequest {}).await;
    let problems = problems(&answer.map(|answer| answer.into_inner().nodes).unwrap_or_default());
    services.iter().flat_map(|service| of_tasks(&problems, service)).collect()
}

/// Returns the problems of all nodes.
pub(crate) fn problems(nodes: &[NodeEntry]) -> Vec<NetworkProblem> {
    nodes.iter().flat_map(|node| &node.network_problems).cloned().map(NetworkProblem::from).collect()
}

fn of_tasks(problems: &[NetworkProblem], service: &str) -> Vec<String> {
    let mut own: Vec<_> = problems.iter().filter(|problem| problem.is_of_service(service)).collect();
    own.sort();
    let mut texts: Vec<String> =
        own.iter().take(SHOWN).map(|one| format!("{} {}", one.subject, one.text)).collect();
    if own.len() > SHOWN {
        texts.push(format!("and {} more: `swarmctl network check` lists them", own.len() - SHOWN));
    }
    texts
}

fn said(nodes: &[NodeEntry], service: &str, ports: &[Port]) -> Vec<String> {
    let is_taken = |problem: &NetworkProblem| {
        let subject = problem.subject.strip_prefix("port ").unwrap_or_default();
        // Without the address.
        let port = subject.rsplit_once(':').map_or(subject, |(_, port)| port);
        let is_own = |own: &Port| port == format!("{}/{}", own.published, own.protocol.as_str());
        problem.target_task().is_none() && ports.iter().any(is_own)
    };
    let taken = by_nodes(nodes, is_taken, |problem| format!("{}: {}", problem.subject, problem.text));
    let firewalls = by_nodes(nodes, |problem| problem.subject == "firewall", |problem| problem.text.clone());
    [of_tasks(&problems(nodes), service), taken, firewalls].concat()
}

/// Returns warnings about problems of nodes, with the names of the nodes. Many nodes often have the same ones.
fn by_nodes(
    nodes: &[NodeEntry],
    is_wanted: impl Fn(&NetworkProblem) -> bool,
    text: impl Fn(&NetworkProblem) -> String,
) -> Vec<String> {
    let mut by_text: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for entry in nodes {
        let description = entry.node.as_ref().and_then(|node| node.description.as_ref());
        let name = description.map_or("a node", |description| description.hostname.as_str());
        let problems = entry.network_problems.iter().cloned().map(NetworkProblem::from);
        for problem in problems.filter(|problem| is_wanted(problem)) {
            by_text.entry(text(&problem)).or_default().push(name);
        }
    }
    by_text.into_iter().map(|(text, nodes)| format!("on {}, {text}", nodes.join(", "))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_of_this_service_and_not_too_many() {
        let node = |tasks: &[&str]| {
            let problem = |task: &&str| {
                NetworkProblem::of_target(
                    "80/tcp",
                    8080,
                    swarm_types::network::set::ClosedTarget { task: (*task).into(), open_port: None },
                    "where nothing listens",
                )
            };
            let mut problems: Vec<_> = tasks.iter().map(problem).collect();
            problems.push(NetworkProblem {
                subject: "port 80/tcp".into(),
                text: "a program keeps it".into(),
                target: None,
            });
            let network_problems = problems.iter().map(Into::into).collect();
            NodeEntry { network_problems, ..NodeEntry::default() }
        };
        let nodes = vec![node(&["web.2", "webapp.1", "web.app.1"]), node(&["web.1"])];
        let text = |n: u32| format!("port 80/tcp leads to 8080 of web.{n}, where nothing listens");
        assert_eq!(said(&nodes, "web", &[]), [text(1), text(2)]);
        let many = said(&[node(&["web.1", "web.2", "web.3", "web.4"])], "web", &[]);
        assert!(many.len() == 3 && many[2].contains("2 more"), "{many:?}");
        assert!(said(&[node(&["web.1"])], "other", &[]).is_empty());
        let own = Port { published: 80, ..Port::default() };
        let taken = said(&[node(&[]), node(&[])], "web", &[own]);
        assert_eq!(taken, ["on a node, a node, port 80/tcp: a program keeps it"]);
    }

    #[test]
    fn firewalls_are_named_once_for_all_nodes() {
        let node = |name: &str| {
            let mut node = swarm_types::node::Node::default();
            node.description.hostname = name.into();
            let problem =
                NetworkProblem {
                    subject: "firewall".into(), text: "chain f drops: …".into(), target: None
                };
            NodeEntry {
                node: Some((&node).into()),
                network_problems: vec![(&problem).into()],
                ..NodeEntry::default()
            }
        };
        assert_eq!(said(&[node("m1"), node("w1")], "web", &[]), ["on m1, w1, chain f drops: …"]);
    }
}
