//! `swarmctl check`: checks nodes, managers, versions, clocks, disks, certificates, ports, networks and alerts at once.

mod balancer;
mod finding;
mod level;
mod open_port;

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use serde_json::json;
use swarm_proto::v1;
use swarm_types::alert::Alerts;
use swarm_types::node::NodeState;
use swarm_types::time::Timestamp;
use tokio::time::timeout;
use tonic::Code;

use crate::client::Client;
use crate::endpoint::Globals;
use crate::error::{Failure, Outcome};
use crate::output;
use crate::output::listing::{Column, Format, Listing, Row};
pub(crate) use finding::of_trouble;
use finding::{Clock, Cluster, Finding, Machine, Networks, NoMachine, NodeFacts, findings};
pub(crate) use open_port::open_ports;

/// Time limit for the answer of a node.
const NODE_LIMIT: Duration = Duration::from_secs(10);
/// Time in which nodes repair differences of their networks by themselves.
const REPAIR: Duration = Duration::from_secs(3);

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Each check is ok or failed; a failed one comes with its remedy. The exit code is 1 if a check \
                  failed.\n\
                  Example: swarmctl check --format '{{.Check}} {{.Result}}'"
)]
pub(crate) struct Args {
    /// table, json, or a Go template of fields: Check, Result (right for ok, wrong for failed), Node, Found, Remedy
    #[arg(long, value_name = "FORMAT")]
    format: Option<String>,
}

const COLUMNS: &[Column] = &[
    Column { field: "Check", header: "CHECK" },
    Column { field: "Result", header: "RESULT" },
    Column { field: "Node", header: "NODE" },
    Column { field: "Found", header: "FOUND" },
    Column { field: "Remedy", header: "REMEDY" },
];
/// Index of the result in [`COLUMNS`].
const RESULT: usize = 1;

pub(crate) async fn run(args: Args, globals: &Globals) -> Outcome {
    let client = Client::connect(globals).await?;
    let findings = findings(&gather(&client).await?);
    let mut findings = [findings, balancer::findings(&client).await, level::findings(&client).await].concat();
    level::replace_early_upgrades(&mut findings);
    let is_right = findings.iter().all(|finding| finding.is_right);
    let listing = Listing { columns: COLUMNS, rows: findings.iter().map(row).collect() };
    output::text(&listing.render(&Format { format: args.format, quiet: false })?);
    super::task::user_namespace::print_all(&client).await;
    super::volume::unchosen::print(&client).await?;
    super::domain::closing::print(&client).await?;
    if is_right { Ok(()) } else { Err(Failure::Exit(1)) }
}

fn row(finding: &Finding) -> Row {
    // JSON and templates keep the values that scripts compare.
    let (result, shown) = if finding.is_right { ("right", "ok") } else { ("wrong", "failed") };
    let values = [finding.check, result, &finding.node, &finding.found, &finding.remedy];
    Row { shown: Some((RESULT, shown.to_owned())), values: values.map(|text| json!(text)).to_vec() }
}

async fn gather(client: &Client) -> Outcome<Cluster> {
    // Without a leader, a manager still has its own view of the cluster.
    let (client, entries) = match client.control().list_nodes(v1::ListNodesRequest {}).await {
        Err(status) if status.code() == Code::Unavailable => {
            let stale = client.stale();
            let answer = stale.control().list_nodes(v1::ListNodesRequest {}).await?;
            (stale, answer.into_inner().nodes)
        }
        answer => (client.clone(), answer?.into_inner().nodes),
    };
    let cluster = client.control().get_cluster(v1::GetClusterRequest {}).await?.into_inner().cluster;
    let cluster = cluster.unwrap_or_default();
    let entries = entries.into_iter().map(super::node::entry).collect::<Outcome<Vec<_>>>()?;
    let is_key_unseen = super::backup::is_key_unseen(&cluster, &entries);
    let spec = cluster.spec.unwrap_or_default();
    // Older managers have no alerts.
    let alerts = match client.control().list_alerts(v1::ListAlertsRequest {}).await {
        Ok(answer) => Ok(Alerts::from(answer.into_inner().alerts.unwrap_or_default())),
        Err(e) if matches!(e.code(), Code::Unimplemented | Code::PermissionDenied) => Ok(Alerts::default()),
        Err(e) => Err(e.message().to_owned()),
    };
    let nodes = entries.into_iter().map(|(node, manager)| {
        let client = &client;
        async move {
            let is_ready = node.status.state == NodeState::Ready;
            let machine =
                if is_ready { machine(client, node.id.as_str()).await } else { Err(NoMachine::Down) };
            NodeFacts { node, manager, machine }
        }
    });
    let place = async { crate::command::backup::copies(&client).await.err().unwrap_or_default() };
    let (mut nodes, networks, place) = tokio::join!(join_all(nodes), settled_networks(&client), place);
    nodes.sort_by(|a, b| a.node.display_name().cmp(b.node.display_name()).then(a.node.id.cmp(&b.node.id)));
    let cert_life = Duration::from_millis(spec.cert_expiry_ms);
    Ok(Cluster {
        closed: closed_domains(&client).await,
        nodes,
        networks,
        cert_life,
        has_autolock: spec.autolock.unwrap_or_default(),
        is_key_unseen,
        alerts,
        place,
    })
}

/// Returns a line for each name of Traefik's labels that is not served, or the reason why the list cannot be read.
async fn closed_domains(client: &Client) -> Vec<String> {
    match client.control().list_domains(v1::ListDomainsRequest {}).await {
        Ok(answer) => super::domain::closed(&answer.into_inner().domains),
        // Older managers have no domains.
        Err(e) if matches!(e.code(), Code::Unimplemented | Code::PermissionDenied) => Vec::new(),
        Err(e) => vec![format!("cannot be read: {}", e.message())],
    }
}

async fn machine(client: &Client, node: &str) -> Result<Machine, NoMachine> {
    let mut api = client.node_api(node);
    let mut request = async || {
        let answer = timeout(NODE_LIMIT, api.get_machine_state(v1::GetMachineStateRequest {})).await;
        let answer = answer.map_err(|_| NoMachine::Silent("no answer in time".into()))?;
        answer.map(tonic::Response::into_inner).map_err(|status| match status.code() {
            // Managers refuse a call that they do not know.
            Code::Unimplemented | Code::PermissionDenied => NoMachine::Older,
            _ => NoMachine::Silent(status.message().to_owned()),
        })
    };
    // The first call may have to open a connection, which would falsify the comparison of the clocks.
    request().await?;
    let sent = crate::system::now();
    let state = request().await?;
    Ok(Machine {
        clock: Clock::read(Timestamp(state.clock_ms), sent, crate::system::now()),
        now: Timestamp(state.clock_ms),
        disk_bytes: state.disk_bytes,
        free_disk_bytes: state.free_disk_bytes,
        cert_ends: Timestamp(state.cert_expires_at_ms),
        served: state.certificates.into_iter().map(|one| (one.name, Timestamp(one.expires_at_ms))).collect(),
    })
}

/// Checks the networks. Checks them a second time if there are differences, because nodes that were just changed are not
/// wrong.
async fn settled_networks(client: &Client) -> Networks {
    match networks(client).await {
        Ok(nodes) if nodes.values().any(|node| !node.differences.is_empty()) => {
            tokio::time::sleep(REPAIR).await;
            networks(client).await
        }
        other => other,
    }
}

async fn networks(client: &Client) -> Networks {
    let request = v1::CheckNetworksRequest { network: String::new() };
    let mut nodes = BTreeMap::new();
    let failed = |status: tonic::Status| status.message().to_owned();
    let mut stream = client.control().check_networks(request).await.map_err(failed)?.into_inner();
    while let Some(node) = stream.message().await.map_err(failed)? {
        nodes.insert(node.node_id.clone(), node);
    }
    Ok(nodes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_table_has_ok_and_failed() {
        let finding = |check, is_right| Finding {
            check,
            is_right,
            node: String::new(),
            found: String::new(),
            remedy: String::new(),
        };
        let rows = vec![row(&finding("nodes", true)), row(&finding("disks", false))];
        let listing = Listing { columns: COLUMNS, rows };
        let print =
            |format: &str| listing.render(&Format { format: Some(format.into()), quiet: false }).unwrap();
        let table = print("table");
        assert_eq!(
            table.split_whitespace().skip(COLUMNS.len()).collect::<Vec<_>>(),
            ["nodes", "ok", "disks", "failed"]
        );
        assert_eq!(print("{{.Check}} {{.Result}}"), "nodes right\ndisks wrong\n");
        assert!(print("json").contains(r#""Result":"wrong""#));
    }
}
