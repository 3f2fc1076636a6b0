//! Collects the facts for the checks. All calls run at the same time, and none is awaited for long during an outage.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use swarm_ctl_base::client::Client;
use swarm_ctl_base::endpoint::Globals;
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_ctl_base::system;
use swarm_ctl_cluster::{address, domain, volume};
use swarm_proto::refusal::Refusal;
use swarm_proto::v1;
use swarm_types::alert::Alerts;
use swarm_types::node::{Node, NodeState};
use swarm_types::time::Timestamp;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tonic::Code;

use super::finding::{Clock, Cluster, Finding, Machine, Networks, NoMachine, NodeFacts, Verdict, has_outage};
use super::{balancer, docker, image, service};
use crate::{backup, node};

/// Time limit for slow checks, such as that of the backup target, while all nodes respond.
const LONGEST: Duration = Duration::from_secs(40);
/// Time limit for reading the state of the connected manager a second time.
const AGAIN: Duration = Duration::from_millis(500);
/// Time in which nodes repair differences of their networks by themselves.
const REPAIR: Duration = Duration::from_secs(3);
/// Least time for the connected manager to respond, and the most by which its delay extends the command.
const GRACE: Duration = Duration::from_secs(1);
/// Time between calls to a node that the leader cannot reach.
const RETRY: Duration = Duration::from_millis(200);
const LATE: &str = "no response in time";

/// End of the time for the checks, which an outage moves forward.
struct Deadline(watch::Sender<Instant>);

impl Deadline {
    /// Returns the result of `work`; none if the time is over before.
    async fn limit<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let (mut work, mut end) = (Box::pin(work), self.0.subscribe());
        loop {
            let at = *end.borrow_and_update();
            tokio::select! {
                biased;
                result = &mut work => return Some(result),
                () = sleep_until(at) => return None,
                _ = end.changed() => {}
            }
        }
    }
}

type Entries = Vec<(Node, Option<v1::ManagerStatus>)>;

async fn entries(client: &Client) -> Result<Vec<v1::NodeEntry>, tonic::Status> {
    Ok(client.control().list_nodes(v1::ListNodesRequest {}).await?.into_inner().nodes)
}

fn read(entries: Vec<v1::NodeEntry>) -> Outcome<Entries> {
    entries.into_iter().map(node::entry).collect()
}

/// Explains why the connected node has no view of the cluster. Users run `check` on a worker when no manager responds.
fn failure(status: tonic::Status) -> Failure {
    if Refusal::of(&status) != Some(Refusal::NotAManager) {
        return status.into();
    }
    Failure::Refused(format!(
        "{} If no manager responds, start swarmd on the managers: `swarmctl info` on a worker lists their addresses.",
        status.message()
    ))
}

/// Returns the connection with the results of [`gather`]; none if the manager does not respond. `limit`: time for it and the
/// nodes to respond.
pub(super) async fn connect_and_gather(
    globals: &Globals,
    limit: Duration,
) -> Outcome<Option<(Client, Cluster, Vec<Finding>)>> {
    let limit = usable(limit);
    let due = Instant::now() + limit;
    let Ok(client) = timeout_at(due, Client::connect_to_any(globals)).await else { return Ok(None) };
    let client = client?;
    let found = Box::pin(gather(&client, due, limit)).await?;
    if found.as_ref().is_some_and(|(cluster, _)| !cluster.has_leader) {
        let mut local = client.local();
        if let Ok(Ok(info)) = timeout(AGAIN, local.info(v1::InfoRequest {})).await {
            check_membership(info.get_ref())?;
        }
    }
    Ok(found.map(|(cluster, others)| (client, cluster, others)))
}

/// Returns a time limit in which a healthy leader can respond, so that it is not reported as missing.
fn usable(limit: Duration) -> Duration {
    limit.clamp(GRACE, LONGEST * 100)
}

/// Fails if the node was removed. It then finds no leader even in a healthy cluster.
fn check_membership(info: &swarm_proto::v1::InfoResponse) -> Outcome {
    if info.is_removed {
        let error = &info.error;
        return Err(Failure::Refused(format!("{error}. To check the cluster, use another manager.")));
    }
    Ok(())
}

/// Returns the facts, and the findings of the checks that have none unless something is wrong; none if the connected manager
/// has not responded by `due`.
async fn gather(client: &Client, due: Instant, limit: Duration) -> Outcome<Option<(Cluster, Vec<Finding>)>> {
    // A manager has its own view of the cluster, also without a leader.
    let own = client.stale();
    let mut control = own.control();
    let first = async { tokio::try_join!(entries(&own), control.get_cluster(v1::GetClusterRequest {})) };
    let Ok(first) = timeout_at(due, first).await else { return Ok(None) };
    let (known, cluster) = first.map_err(failure)?;
    let response = cluster.into_inner();
    let (known, cluster) = (read(known)?, response.cluster.unwrap_or_default());
    let is_key_unseen = backup::is_key_unseen(&cluster);
    let former_leader = known.iter().find(|(_, manager)| leads(manager.as_ref())).map(|(node, _)| node.id);
    let end = (Instant::now() + limit).min(due + GRACE);
    let deadline = Deadline(watch::Sender::new(end + LONGEST));
    let adoption = cluster.spec.as_ref().and_then(|spec| spec.adoption.as_ref());
    let hosts: Vec<Node> = known.iter().map(|(node, _)| node.clone()).collect();
    let nodes = async {
        let found = nodes(client, known, end).await;
        if found.as_ref().ok().is_none_or(|(nodes, has_leader)| has_outage(nodes, *has_leader)) {
            deadline.0.send_replace(end);
        }
        found
    };
    let place = async { backup::copies(client).await.err().unwrap_or_default() };
    let (nodes, networks, alerts, closed, place, balancers, images, services, unsaved, doubled) = tokio::join!(
        nodes,
        settled_networks(client, &deadline),
        deadline.limit(alerts(client)),
        deadline.limit(closed_domains(client)),
        deadline.limit(place),
        deadline.limit(balancer::findings(client)),
        deadline.limit(image::findings(client)),
        deadline.limit(service::read(client)),
        deadline.limit(volume::schedule::obstacles(client, |_| true)),
        deadline.limit(docker::findings(client, adoption, &hosts)),
    );
    let (nodes, has_leader) = nodes?;
    let has_new_leader =
        nodes.iter().any(|facts| leads(facts.manager.as_ref()) && Some(facts.node.id) != former_leader);
    let (alerts, is_limited) = alerts.unwrap_or_else(|| (Err(LATE.to_owned()), false));
    let services = services.unwrap_or_else(|| Err(LATE.to_owned()));
    let services = if has_leader { services } else { Err("needs a leader".into()) };
    let services = Some(service::findings(services));
    let addresses = Some(addresses(&own, &nodes, has_leader).await);
    let spec = cluster.spec.unwrap_or_default();
    let cluster = Cluster {
        closed: closed.unwrap_or_else(|| Err(LATE.to_owned())),
        nodes,
        has_leader,
        has_new_leader,
        is_limited,
        networks,
        cert_life: Duration::from_millis(spec.cert_expiry_ms),
        has_autolock: spec.autolock.unwrap_or_default(),
        is_key_unseen,
        backup_obstacles: unsaved.unwrap_or_default(),
        alerts,
        place,
    };
    Ok(Some((
        cluster,
        [addresses, balancers, images, services, doubled].into_iter().flatten().flatten().collect(),
    )))
}

/// Reads the floating addresses last, because they move while a failed node is awaited.
async fn addresses(own: &Client, nodes: &[NodeFacts], has_leader: bool) -> Vec<Finding> {
    let found = match timeout(GRACE, address::list(own)).await {
        Ok(Ok(entries)) => return super::address::findings(entries, nodes, has_leader),
        Ok(Err(status)) => format!("cannot be read: {}", status.message()),
        Err(_) => format!("cannot be read: {LATE}"),
    };
    let remedy = "swarmctl address ls".to_owned();
    vec![Finding { check: "addresses", result: Verdict::Unknown, node: String::new(), found, remedy }]
}

fn leads(manager: Option<&v1::ManagerStatus>) -> bool {
    manager.is_some_and(|status| status.leader)
}

/// Calls a node until it responds or the time is over: calls fail during an election, and until the node has reconnected.
async fn persist<T, F>(end: Instant, call: impl Fn() -> F) -> Result<T, NoMachine>
where
    F: Future<Output = Result<T, NoMachine>>,
{
    let mut why = LATE.to_owned();
    loop {
        match timeout_at(end, call()).await {
            Ok(Err(NoMachine::Silent(last))) => why = last,
            Ok(found) => return found,
            Err(_) => break,
        }
        if Instant::now() + RETRY >= end {
            break;
        }
        sleep(RETRY).await;
    }
    Err(NoMachine::Silent(why))
}

/// Returns the nodes with their machines, and true if a leader has listed them.
async fn nodes(client: &Client, known: Entries, end: Instant) -> Outcome<(Vec<NodeFacts>, bool)> {
    let ready = known.iter().filter(|(node, _)| node.status.state == NodeState::Ready);
    let machines = ready
        .map(|(node, _)| async move { (node.id, persist(end, || machine(client, node.id.as_str())).await) });
    let (machines, listed) = tokio::join!(join_all(machines), timeout_at(end, entries(client)));
    let mut machines: BTreeMap<_, _> = machines.into_iter().collect();
    let (entries, has_leader) = match listed {
        Ok(Ok(listed)) => {
            let listed = read(listed)?;
            // With `--stale`, the list does not come from a leader.
            let has_leader = listed.iter().any(|(_, manager)| leads(manager.as_ref()));
            (listed, has_leader)
        }
        Ok(Err(e)) if !matches!(e.code(), Code::Unavailable | Code::DeadlineExceeded) => return Err(e.into()),
        // Meanwhile this manager has noticed which others are gone.
        Ok(Err(_)) | Err(_) => match timeout(AGAIN, entries(&client.stale())).await {
            Ok(Ok(listed)) => (read(listed)?, false),
            Ok(Err(_)) | Err(_) => (known, false),
        },
    };
    let facts = |(node, manager): (Node, _)| {
        let machine =
            machines.remove(&node.id).filter(|_| has_leader && node.status.state == NodeState::Ready);
        NodeFacts { node, manager, machine: machine.unwrap_or(Err(NoMachine::Down)) }
    };
    let mut nodes: Vec<NodeFacts> = entries.into_iter().map(facts).collect();
    nodes.sort_by(|a, b| a.node.display_name().cmp(b.node.display_name()).then(a.node.id.cmp(&b.node.id)));
    Ok((nodes, has_leader))
}

/// Returns the alerts, and true if the user is limited to stacks: all others may read them.
async fn alerts(client: &Client) -> (Result<Alerts, String>, bool) {
    match client.control().list_alerts(v1::ListAlertsRequest { without_verdicts: true }).await {
        Ok(answer) => (Ok(Alerts::from(answer.into_inner().alerts.unwrap_or_default())), false),
        Err(e) => (Err(e.message().to_owned()), e.code() == Code::PermissionDenied),
    }
}

/// Returns a line for each name of Traefik's labels that is not served, or the reason why the list cannot be read.
async fn closed_domains(client: &Client) -> Result<Vec<String>, String> {
    match client.control().list_domains(v1::ListDomainsRequest {}).await {
        Ok(answer) => Ok(domain::closed(&answer.into_inner().domains)),
        // The user is limited to stacks.
        Err(e) if e.code() == Code::PermissionDenied => Ok(Vec::new()),
        Err(e) => Err(e.message().to_owned()),
    }
}

async fn machine(client: &Client, node: &str) -> Result<Machine, NoMachine> {
    let mut api = client.node_api(node);
    let mut request = async || {
        let answer = api.get_machine_state(v1::GetMachineStateRequest {}).await;
        answer.map(tonic::Response::into_inner).map_err(|status| match status.code() {
            Code::PermissionDenied => NoMachine::Denied,
            _ => NoMachine::Silent(status.message().to_owned()),
        })
    };
    // The first call may have to open a connection, which would falsify the comparison of the clocks.
    request().await?;
    let sent = system::now();
    let state = request().await?;
    Ok(Machine {
        clock: Clock::read(Timestamp(state.clock_ms), sent, system::now()),
        now: Timestamp(state.clock_ms),
        disk_bytes: state.disk_bytes,
        free_disk_bytes: state.free_disk_bytes,
        cert_ends: Timestamp(state.cert_expires_at_ms),
        log_collectors: state.log_collectors,
        served: state.certificates.into_iter().map(|one| (one.name, Timestamp(one.expires_at_ms))).collect(),
    })
}

type Checked = BTreeMap<String, v1::NodeNetworkCheck>;

/// Checks the networks of the nodes that respond in time. Checks them a second time if there are differences, because nodes that
/// were just changed are not wrong.
async fn settled_networks(client: &Client, deadline: &Deadline) -> Networks {
    let mut nodes = Checked::new();
    deadline.limit(check_networks(client, &mut nodes)).await.transpose()?;
    if nodes.values().all(|node| node.differences.is_empty()) {
        return Ok(nodes);
    }
    for node in nodes.values_mut().filter(|node| !node.differences.is_empty()) {
        node.differences.clear();
        node.error = "it differs from the desired state, and may still be changing".into();
    }
    let again = async {
        sleep(REPAIR).await;
        check_networks(client, &mut nodes).await
    };
    deadline.limit(again).await.transpose()?;
    Ok(nodes)
}

/// Checks the networks of all nodes.
pub(super) async fn networks(client: &Client) -> Networks {
    let mut nodes = Checked::new();
    check_networks(client, &mut nodes).await.map(|()| nodes)
}

/// Adds the result of each node as it arrives.
async fn check_networks(client: &Client, nodes: &mut Checked) -> Result<(), String> {
    let request = v1::CheckNetworksRequest { network: String::new() };
    let failed = |status: tonic::Status| status.message().to_owned();
    let mut stream = client.control().check_networks(request).await.map_err(failed)?.into_inner();
    while let Some(node) = stream.message().await.map_err(failed)? {
        nodes.insert(node.node_id.clone(), node);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_node_is_called_until_it_has_reconnected_or_the_time_is_over() {
        let back_after = async |seconds: u64| {
            let began = Instant::now();
            let call = || {
                let is_back = began.elapsed() >= Duration::from_secs(seconds);
                std::future::ready(if is_back {
                    Ok(())
                } else {
                    Err(NoMachine::Silent("not connected".into()))
                })
            };
            let found = persist(began + Duration::from_secs(3), call).await;
            assert!(began.elapsed() <= Duration::from_secs(3));
            found
        };
        assert!(back_after(2).await.is_ok());
        assert!(matches!(back_after(4).await, Err(NoMachine::Silent(why)) if why == "not connected"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_manager_that_hangs_is_given_up_at_the_time_limit() {
        let (dir, limit) = (tempfile::tempdir().unwrap(), Duration::from_secs(3));
        let path = dir.path().join("s");
        let _never_accepts = std::os::unix::net::UnixListener::bind(&path).unwrap();
        let client =
            Client::through("test", move || tokio::net::UnixStream::connect(path.clone())).await.unwrap();
        let began = Instant::now();
        assert!(Box::pin(gather(&client, began + limit, limit)).await.unwrap().is_none());
        assert!(began.elapsed() < Duration::from_secs(5));
    }

    #[test]
    fn a_removed_manager_does_not_report_on_the_cluster() {
        use swarm_proto::refusal::NODE_REMOVED;
        let info = |error: &str| swarm_proto::v1::InfoResponse { error: error.into(), ..Default::default() };
        let removed = swarm_proto::v1::InfoResponse { is_removed: true, ..info(NODE_REMOVED) };
        assert!(matches!(check_membership(&removed), Err(Failure::Refused(why)) if why.contains("leave")));
        assert!(check_membership(&info("")).is_ok());
        assert!(check_membership(&info("this node's certificate has expired")).is_ok());
    }

    #[test]
    fn the_leader_always_has_time_to_respond() {
        assert_eq!(usable(Duration::ZERO), GRACE);
        assert_eq!(usable(Duration::from_secs(3)), Duration::from_secs(3));
    }
}
