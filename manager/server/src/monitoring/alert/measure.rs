//! Measures what the leader needs for alerts beside the store: machines, certificates, backups.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use swarm_identity::server_certificate::ServerCertificate;
use swarm_manager_core::monitoring::alert::{Answers, Machine, Measured, OwnCertificate, Pool, Served};
use swarm_manager_core::store::View;
use swarm_proto::v1;
use swarm_types::data::DataKind;
use swarm_types::id::NodeId;
use swarm_types::node::NodeState;
use swarm_types::time::Timestamp;
use tokio::time::timeout;

use crate::shared::Shared;

/// Time limit for the answer of a node.
const NODE_LIMIT: Duration = Duration::from_secs(3);
/// Most nodes that are called at a time, so that heartbeats do not wait behind thousands of answers.
const AT_ONCE: usize = 200;
/// Most nodes that are called for one look at the alerts.
const PER_ROUND: usize = 500;
/// Limits for the log collectors of one node, whose addresses are stored in alerts.
const MOST_COLLECTORS: usize = 10;
const LONGEST_ADDRESS: usize = 300;

/// Returns what the leader knows without calling a node or reading a certificate.
pub(crate) fn known(shared: &Shared, view: &View) -> Measured {
    let members = shared.raft.status().members;
    let problems = view.nodes().map(|node| (node.id, shared.network_problems.of(&node.id, view)));
    Measured {
        network_problems: problems.filter(|(_, problems)| !problems.is_empty()).collect(),
        managers: members.iter().map(|member| (member.member.node_id, member.reachable)).collect(),
        log_syncs: crate::monitoring::metrics::log_syncs(shared),
        starting: shared.passing.starting(),
        backup_error: shared.backup_trouble.text(),
        failed_loops: shared.leader.failed_loops().map(|loops| (shared.node, loops)),
        overload: shared.leader.overload(),
        copies: shared.sessions.duplicates().copies(shared.now()),
        ..Measured::default()
    }
}

/// The last answer of each node that is ready. A large cluster takes several rounds to renew all of them.
#[derive(Default)]
pub(super) struct Machines {
    answers: BTreeMap<NodeId, Answer>,
    /// Last node of the previous round.
    last: NodeId,
}

impl Machines {
    /// Returns the nodes to call now, in turn, and forgets their answers and those of nodes that are not among the `ready` ones.
    fn next_round(&mut self, ready: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let later = ready.range((Bound::Excluded(self.last), Bound::Unbounded));
        let round: Vec<NodeId> = later.chain(ready.range(..=self.last)).take(PER_ROUND).copied().collect();
        self.last = round.last().copied().unwrap_or_default();
        let round = BTreeSet::from_iter(round);
        self.answers.retain(|node, _| ready.contains(node) && !round.contains(node));
        round
    }
}

pub(super) async fn measure(shared: &Arc<Shared>, machines: &mut Machines) -> Measured {
    let view = shared.state.view();
    let mut measured =
        Measured { own_certificates: own_certificates(&view, shared.now()), ..known(shared, &view) };
    let round = machines.next_round(&ready(&view));
    machines.answers.extend(call(shared, round).await);
    for (&node, (answer, machine)) in &machines.answers {
        measured.machines.insert(node, *machine);
        measured.requests.insert(node, requests(answer));
        measured.served.insert(node, certificates(answer));
        let failing = answer.log_collectors.iter().filter(|one| !one.error.is_empty());
        for collector in failing.filter(|one| one.address.len() <= LONGEST_ADDRESS).take(MOST_COLLECTORS) {
            let errors = measured.log_errors.entry(collector.address.clone()).or_default();
            errors.insert(node, collector.error.clone());
        }
        if let Some(v1::PoolState { used_bytes, free_bytes, error }) = answer.pool.clone() {
            measured.pools.insert(node, Pool { used_bytes, free_bytes, error });
        }
    }
    measured
}

/// Returns the certificates with which nodes serve domains now, by the name of the domain.
pub(crate) async fn served(shared: &Arc<Shared>) -> BTreeMap<NodeId, BTreeMap<String, Served>> {
    let answers = call(shared, ready(&shared.state.view())).await.into_iter();
    answers.map(|(node, (answer, _))| (node, certificates(&answer))).collect()
}

type Answer = (v1::GetMachineStateResponse, Machine);

fn ready(view: &View) -> BTreeSet<NodeId> {
    view.nodes().filter(|node| node.status.state == NodeState::Ready).map(|node| node.id).collect()
}

/// Returns the answers of those of the nodes that answer.
async fn call(shared: &Arc<Shared>, nodes: BTreeSet<NodeId>) -> BTreeMap<NodeId, Answer> {
    let calls = stream::iter(nodes).map(|node| async move { Some((node, machine(shared, node).await?)) });
    let answers: Vec<_> = calls.buffer_unordered(AT_ONCE).collect().await;
    answers.into_iter().flatten().collect()
}

/// Returns the state of a node's machine; `None` if it does not answer.
async fn machine(shared: &Arc<Shared>, node: NodeId) -> Option<Answer> {
    let request = async {
        let mut client = shared.node_api(node).await.ok()?;
        let sent = shared.clock.wall();
        let answer = client.get_machine_state(v1::GetMachineStateRequest {}).await.ok()?.into_inner();
        let machine = read(&answer, sent, shared.clock.wall());
        Some((answer, machine))
    };
    timeout(NODE_LIMIT, request).await.ok()?
}

/// Reads an answer. The clock of the node was read at any time between request and answer: only what is beyond that
/// counts as a difference.
fn read(answer: &v1::GetMachineStateResponse, sent: Timestamp, received: Timestamp) -> Machine {
    let clock = Timestamp(answer.clock_ms);
    Machine {
        disk_bytes: answer.disk_bytes,
        free_disk_bytes: answer.free_disk_bytes,
        files: answer.files,
        free_files: answer.free_files,
        memory_bytes: answer.memory_bytes,
        free_memory_bytes: answer.free_memory_bytes,
        clock_off: sent.since(clock).max(clock.since(received)),
        cert_ends: Timestamp(answer.cert_expires_at_ms),
        cert_life: Duration::from_millis(answer.cert_life_ms),
    }
}

/// Returns the requests to domains, by the name of the service.
fn requests(answer: &v1::GetMachineStateResponse) -> BTreeMap<String, Answers> {
    let of_service =
        |one: &v1::ServiceRequests| (one.service.clone(), Answers { all: one.answered, errors: one.errors });
    answer.requests.iter().map(of_service).collect()
}

fn certificates(answer: &v1::GetMachineStateResponse) -> BTreeMap<String, Served> {
    let served = |one: &v1::ServedCertificate| {
        (one.name.clone(), Served { expires: Timestamp(one.expires_at_ms), id: one.id.clone() })
    };
    answer.certificates.iter().map(served).collect()
}

/// Reads the certificates that users provide for domains.
fn own_certificates(view: &View, now: Timestamp) -> BTreeMap<String, OwnCertificate> {
    let own = view.services().flat_map(|service| &service.spec.certificates);
    let read = |(name, secret): (&String, &String)| {
        let data = view.data_by_name(DataKind::Secret, secret)?;
        let mut own = OwnCertificate { secret: secret.clone(), ..OwnCertificate::default() };
        match ServerCertificate::from_pem(&data.spec.content.0) {
            Ok(read) => {
                own.expires = read.expires;
                own.problem = read.check(name, now).err().map(|e| e.to_string()).unwrap_or_default();
            }
            Err(e) => own.problem = swarm_sys::error::chain(&e),
        }
        Some((name.clone(), own))
    };
    own.filter_map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nodes_of_a_large_cluster_are_called_in_turn() {
        let all: BTreeSet<NodeId> = (0..PER_ROUND * 2 + 1).map(|n| NodeId::new(format!("n{n}"))).collect();
        let mut machines = Machines::default();
        for _ in 0..3 {
            let round = machines.next_round(&all);
            assert_eq!(round.len(), PER_ROUND);
            machines.answers.extend(round.into_iter().map(|node| (node, Answer::default())));
        }
        assert!(machines.answers.keys().eq(&all));
        let few: BTreeSet<NodeId> = all.iter().take(3).copied().collect();
        assert_eq!(machines.next_round(&few), few);
        assert!(machines.answers.is_empty(), "a node that does not answer now has no measurement");
    }

    #[test]
    fn the_time_of_an_answer_is_no_difference_of_clocks() {
        let off = |clock_ms| {
            let answer = v1::GetMachineStateResponse { clock_ms, ..Default::default() };
            read(&answer, Timestamp(1000), Timestamp(1200)).clock_off.as_millis()
        };
        assert_eq!([900, 1000, 1100, 1200, 1270].map(off), [100, 0, 0, 0, 70]);
    }
}
