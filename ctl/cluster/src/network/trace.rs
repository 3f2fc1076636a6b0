//! `swarmctl network trace SERVICE[:PORT[/proto]]`: shows the path of a connection, as configured by the managers.

mod name;
mod path;
mod rules;

use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::output;
use swarm_ctl_flags::publish;
use swarm_proto::convert::Malformed;
use swarm_proto::v1::{GetServiceRequest, ListNodesRequest, NodeEntry};
use swarm_types::id::NodeId;
use swarm_types::id::is_prefix;
use swarm_types::network::endpoint::Protocol;
use swarm_types::network::set::NetworkProblem;
use swarm_types::node::Node;
use swarm_types::service::Service;
use swarm_types::task::Task;

use name::Names;
use path::{PortPath, World};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Shows which nodes accept connections, the share of them that each task receives, and the source\n\
                  address that tasks see. This is the desired state; `network check` compares it with the actual one.\n\
                  \n\
                  Without a port it shows the route for the service's name, for tasks on its networks.\n\
                  \n\
                  Example: swarmctl network trace web:8080 --entry m1"
)]
pub struct Args {
    /// Only show connections to this node; `self` is the connected node [default: any node]
    #[arg(long, value_name = "NODE")]
    entry: Option<String>,
    /// Output format: json or table [default: table]
    #[arg(long, value_name = "FORMAT", value_parser = ["json", "table"])]
    format: Option<String>,
    /// Service, and optionally a published port
    #[arg(value_name = "SERVICE[:PORT[/PROTO]]", value_parser = target)]
    target: Target,
}

/// A service with the port or name to trace.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Target {
    service: String,
    /// Published port, `None` for the service's name.
    port: Option<(u16, Protocol)>,
}

pub(crate) async fn run(args: Args, client: &Client) -> Outcome {
    if args.entry.is_some() && args.target.port.is_none() {
        let problem = "--entry only applies to published ports: use SERVICE:PORT; a service name has the same route from every node";
        return Err(Failure::Usage(problem.into()));
    }
    let mut control = client.control();
    let reference = args.target.service.clone();
    let entry = control.get_service(GetServiceRequest { reference }).await?.into_inner().entry;
    let missing = |field: &str| Malformed { field: field.into(), problem: "missing".into() };
    let service = entry.and_then(|entry| entry.service).ok_or_else(|| missing("service"))?;
    let service = Service::try_from(service)?;
    let tasks = client.stored_tasks(vec![service.id.to_string()], Vec::new()).await?.tasks;
    let tasks = tasks.into_iter().map(Task::try_from).collect::<Result<Vec<_>, _>>()?;
    let entries = control.list_nodes(ListNodesRequest {}).await?.into_inner().nodes;
    let (mut nodes, mut problems) = (Vec::new(), Vec::new());
    for NodeEntry { node, network_problems, .. } in entries {
        let Some(node) = node.map(Node::try_from).transpose()? else { continue };
        problems.extend(network_problems.into_iter().map(|problem| (node.id, NetworkProblem::from(problem))));
        nodes.push(node);
    }
    let networks = super::list(client).await?;
    let entry = match &args.entry {
        Some(entry) => Some(pick(&nodes, &client.node_reference(entry).await?)?),
        None => None,
    };
    let world =
        World { service: &service, tasks: &tasks, nodes: &nodes, problems: &problems, networks: &networks };
    let (json, text) = match args.target.port {
        Some((port, protocol)) => {
            let way = PortPath::find(&world, port, protocol, entry).map_err(Failure::Refused)?;
            (way.json(), way.text())
        }
        None => {
            let names = Names::find(&world).map_err(Failure::Refused)?;
            (names.json(), names.text())
        }
    };
    match args.format.as_deref() {
        Some("json") => output::line(&json.to_string()),
        _ => output::text(&text),
    }
    Ok(())
}

/// Returns the id of the node with this id, name or prefix of an id.
fn pick(nodes: &[Node], reference: &str) -> Outcome<NodeId> {
    let exact = nodes.iter().find(|n| n.id.as_str() == reference || n.display_name() == reference);
    let mut like = nodes.iter().filter(|n| is_prefix(reference, n.id.as_str()));
    match (exact, like.next(), like.next()) {
        (Some(node), ..) | (None, Some(node), None) => Ok(node.id),
        (None, Some(_), Some(_)) => Err(Failure::Refused(format!("multiple nodes match {reference}…"))),
        (None, None, _) => Err(Failure::NotFound(format!("node {reference} not found"))),
    }
}

fn target(text: &str) -> Result<Target, String> {
    let (rest, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let expected = "expected SERVICE[:PORT[/tcp|udp|sctp]]";
    let Some((service, port)) = rest.rsplit_once(':') else {
        let is_name = !rest.is_empty() && rest == text;
        return if is_name {
            Ok(Target { service: rest.to_owned(), port: None })
        } else {
            Err(expected.into())
        };
    };
    if service.is_empty() {
        return Err(expected.into());
    }
    let number = port.parse::<u16>().ok().filter(|port| *port > 0);
    let port = number.ok_or_else(|| format!("invalid port `{port}`"))?;
    Ok(Target { service: service.to_owned(), port: Some((port, publish::protocol(protocol)?)) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets() {
        let good = target("web:53/udp").unwrap();
        assert_eq!((good.service.as_str(), good.port), ("web", Some((53, Protocol::Udp))));
        assert_eq!(target("web:80").unwrap().port, Some((80, Protocol::Tcp)));
        assert_eq!(target("web").unwrap().port, None);
        for bad in ["", "web/tcp", ":80", "web:0", "web:x", "web:80/icmp", "web:65536"] {
            assert!(target(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn entries_are_named_in_three_ways() {
        let nodes = [swarm_types::testing::node("abcd1"), swarm_types::testing::node("abcd2")];
        assert_eq!(pick(&nodes, "abcd1").unwrap().as_str(), "abcd1");
        assert!(pick(&nodes, "abcd").unwrap_err().to_string().contains("multiple"));
        assert_eq!(pick(&nodes[..1], "ab").unwrap_err().to_string(), "node ab not found");
        assert_eq!(pick(&nodes, "x").unwrap_err().to_string(), "node x not found");
    }
}
