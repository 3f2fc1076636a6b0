//! `service logs --http`: prints the requests by HTTPS to a service, from all nodes.

use std::time::Duration;

use futures::future::try_join_all;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::retry::{Follower, Next};
use swarm_ctl_base::{output, system};
use swarm_ctl_flags::since;
use swarm_proto::v1::{ListNodesRequest, LogLine, LogOptions, ReadRequestsRequest};
use swarm_types::node::{Node, NodeState};

use super::{LogFlags, stamp};

/// Time between attempts to reach a node that is lost.
const LOST_PAUSE: Duration = Duration::from_secs(5);

/// Prints the requests to a service: the oldest first, then new ones as they come.
pub(super) async fn show(args: &LogFlags, reference: &str, client: &Client) -> Outcome {
    let service = super::super::get(client, reference).await?.spec;
    let name = service.annotations.name;
    if service.domains.is_empty() {
        return Err(Failure::Refused(format!(
            "service {name} has no domain: add one with `swarmctl service update --domain-add NAME {name}`"
        )));
    }
    let since = args.since.as_deref().map(|text| since::parse(text, system::now()));
    let since = since.transpose().map_err(Failure::Usage)?.unwrap_or_default();
    let options = LogOptions { tail: args.tail, since_ms: since.0, ..LogOptions::default() };
    let nodes = client.control().list_nodes(ListNodesRequest {}).await?.into_inner().nodes;
    let nodes = nodes.into_iter().filter_map(|entry| Node::try_from(entry.node?).ok());
    let nodes: Vec<Node> = nodes.filter(|node| node.status.state == NodeState::Ready).collect();
    let (mut lines, mut later) = (Vec::new(), Vec::new());
    for node in &nodes {
        let mut next = LogOptions { follow: true, ..options };
        match read(client, node, &name, options).await {
            Ok(read) => {
                // Each node goes on after its own last request: others may have sent later ones.
                if let Some(last) = read.last() {
                    (next.since_ms, next.tail) = (last.at_ns / 1_000_000 + 1, -1);
                }
                lines.extend(read);
            }
            Err(status) => warn(node, &Failure::from(status)),
        }
        later.push((node, next));
    }
    lines.sort_by_key(|line| line.at_ns);
    let shown = usize::try_from(args.tail).unwrap_or(usize::MAX);
    lines.iter().skip(lines.len().saturating_sub(shown)).for_each(|line| print(args, line));
    if args.follow { follow(args, client, &later, &name).await } else { Ok(()) }
}

async fn read(
    client: &Client,
    node: &Node,
    service: &str,
    options: LogOptions,
) -> Result<Vec<LogLine>, tonic::Status> {
    let request = ReadRequestsRequest { service: service.to_owned(), options: Some(options) };
    let mut stream = client.node_api(node.id.as_str()).read_requests(request).await?.into_inner();
    let mut lines = Vec::new();
    while let Some(line) = stream.message().await? {
        lines.push(line);
    }
    Ok(lines)
}

/// Prints new requests until Ctrl-C. `nodes`: each with its new requests.
async fn follow(args: &LogFlags, client: &Client, nodes: &[(&Node, LogOptions)], service: &str) -> Outcome {
    let each = nodes.iter().map(|(node, options)| follow_node(args, client, node, *options, service));
    tokio::select! {
        done = try_join_all(each) => done.map(drop),
        _ = tokio::signal::ctrl_c() => Err(Failure::Exit(130)),
    }
}

/// Prints the new requests of one node. Waits for a node that is lost, as long as the cluster lists it. Fails only if the
/// managers are lost.
async fn follow_node(
    args: &LogFlags,
    client: &Client,
    node: &Node,
    mut options: LogOptions,
    service: &str,
) -> Outcome {
    let (mut follower, mut has_warned) = (Follower::<LogLine>::new(), false);
    loop {
        let open = move || async move {
            let request = ReadRequestsRequest { service: service.to_owned(), options: Some(options) };
            client.node_api(node.id.as_str()).read_requests(request).await
        };
        let next = follower.next(open).await;
        match next {
            Ok(Next::Message(line)) => {
                (options.since_ms, options.tail, has_warned) = (line.at_ns / 1_000_000 + 1, -1, false);
                print(args, &line);
            }
            Ok(Next::End) => return Ok(()),
            Ok(Next::Broken) => {}
            Err(failure) => {
                let listed =
                    client.stale().control().list_nodes(ListNodesRequest {}).await?.into_inner().nodes;
                if !std::mem::replace(&mut has_warned, true) {
                    warn(node, &failure);
                }
                if !listed
                    .iter()
                    .filter_map(|entry| entry.node.as_ref())
                    .any(|one| one.id == node.id.as_str())
                {
                    return Ok(());
                }
                tokio::time::sleep(LOST_PAUSE).await;
            }
        }
    }
}

fn warn(node: &Node, failure: &Failure) {
    output::note(&format!("warning: requests to node {} are missing: {failure}", node.display_name()));
}

/// Prints a request if it contains the requested text.
fn print(args: &LogFlags, line: &LogLine) {
    if !args.has_text(line) {
        return;
    }
    let time = if args.timestamps { format!("{} ", stamp(line.at_ns)) } else { String::new() };
    output::bytes(&[time.as_bytes(), &line.data, b"\n"].concat());
}
