//! Rules of the choice of sources, and clusters that fetch an image over simulated links.

use swarm_types::id::{IdSource, Seed};

use super::*;

const DIGEST: &str = "sha256:aa";

fn key() -> ImageKey {
    ImageKey { image: format!("web:1@{DIGEST}"), platform: "linux/amd64".into() }
}

fn report(node: &str, state: State) -> Report {
    Report {
        node: node.into(),
        digest: DIGEST.into(),
        state,
        received_bytes: 0,
        size_bytes: 0,
        may_pull: true,
    }
}

/// Reports at this second, to the leader `m1`.
fn send(transfers: &mut Transfers, second: u64, report: &Report) -> Option<Assignment> {
    let now = Timestamp(second * 1000);
    transfers.expire(now);
    transfers.report(&key(), report, "m1".into(), now)
}

fn offer(node: &str) -> Option<Assignment> {
    Some(Assignment::Offer(node.into()))
}

#[test]
fn nodes_form_a_chain_and_the_leader_moves_to_its_end() {
    let t = &mut Transfers::default();
    assert_eq!(send(t, 100, &report("w1", State::Searching)), Some(Assignment::Registry));
    assert_eq!(send(t, 100, &report("m1", State::Searching)), offer("w1"));
    assert_eq!(send(t, 100, &report("w2", State::Searching)), offer("w1"));
    assert_eq!(send(t, 101, &report("m1", State::Fetching("w1".into()))), offer("w2"));
    let second = report("w2", State::Fetching("w1".into()));
    assert_eq!(send(t, 101, &second), Some(Assignment::Unchanged("w1".into())));
    assert_eq!(send(t, 102, &report("w1", State::Complete)), None);
    let mut renewals = Vec::new();
    for at in 102..165 {
        let unpacking = Report { received_bytes: 9, size_bytes: 9, ..second.clone() };
        if send(t, at, &unpacking) == offer("w1") {
            renewals.push(at);
        }
    }
    assert_eq!(renewals, [130, 160]);
}

#[test]
fn the_leader_sends_only_what_no_other_node_has() {
    let t = &mut Transfers::default();
    t.add_holder(&key(), "m1".into(), DIGEST, Timestamp(100_000));
    assert_eq!(send(t, 100, &report("w1", State::Searching)), offer("m1"));
    assert_eq!(send(t, 100, &report("w2", State::Searching)), offer("w1"));
    t.add_holder(&key(), "w9".into(), DIGEST, Timestamp(100_000));
    assert_eq!(send(t, 101, &report("w1", State::Fetching("m1".into()))), offer("w9"));
}

#[test]
fn a_node_gets_no_source_behind_itself_or_with_another_digest() {
    let t = &mut Transfers::default();
    t.add_holder(&key(), "w9".into(), "sha256:bb", Timestamp(100_000));
    assert_eq!(send(t, 100, &report("w1", State::Searching)), Some(Assignment::Registry));
    assert_eq!(send(t, 100, &report("w2", State::Searching)), offer("w1"));
    assert_eq!(send(t, 101, &Report { may_pull: false, ..report("w1", State::Searching) }), None);
}

#[test]
fn an_unreachable_node_is_no_source_for_an_hour() {
    let t = &mut Transfers::default();
    let source_at = |t: &mut Transfers, second: u64| {
        t.expire(Timestamp(second * 1000));
        t.add_holder(&key(), "w1".into(), DIGEST, Timestamp(second * 1000));
        send(t, second, &report("w2", State::Searching))
    };
    assert_eq!(source_at(t, 100), offer("w1"));
    assert_eq!(send(t, 102, &report("w2", State::Unreachable("w1".into()))), Some(Assignment::Registry));
    assert_eq!(source_at(t, 3600), Some(Assignment::Registry));
    assert_eq!(source_at(t, 3702), offer("w1"));
}

#[test]
fn a_node_sends_to_three_at_most() {
    let t = &mut Transfers::default();
    t.add_holder(&key(), "m1".into(), DIGEST, Timestamp(100_000));
    let workers = ["w1", "w2", "w3", "w4"];
    t.unreachable.extend(workers.map(|node| (NodeId::from(node), Timestamp(100_000))));
    let sources = workers.map(|node| send(t, 100, &report(node, State::Searching)));
    assert_eq!(sources, [offer("m1"), offer("m1"), offer("m1"), Some(Assignment::Registry)]);
}

#[test]
fn the_registry_replaces_a_slow_holder() {
    let t = &mut Transfers::default();
    t.add_holder(&key(), "w1".into(), DIGEST, Timestamp(100_000));
    assert_eq!(send(t, 100, &report("w2", State::Searching)), offer("w1"));
    let fetching = |received_bytes| Report { received_bytes, ..report("w2", State::Fetching("w1".into())) };
    assert_eq!(send(t, 109, &fetching(900_000)), Some(Assignment::Unchanged("w1".into())));
    assert_eq!(send(t, 110, &fetching(1_000_000)), Some(Assignment::Registry));
    assert_eq!(send(t, 111, &Report { may_pull: false, ..report("w2", State::Searching) }), offer("w1"));
}

#[test]
fn a_new_leader_keeps_the_chain() {
    let t = &mut Transfers::default();
    assert_eq!(send(t, 100, &report("w3", State::Fetching("w2".into()))), offer("w2"));
    assert_eq!(send(t, 100, &report("w2", State::Fetching("w1".into()))), offer("w1"));
    assert_eq!(send(t, 100, &report("w1", State::Pulling)), Some(Assignment::Registry));
    assert_eq!(send(t, 101, &report("w4", State::Searching)), offer("w3"));
}

#[test]
fn all_nodes_are_searched_only_without_a_holder_and_not_each_time() {
    let t = &mut Transfers::default();
    let due = [100_000, 105_000, 110_000].map(|ms| t.begin_search(&key(), Timestamp(ms)));
    assert_eq!(due, [true, false, true]);
    t.add_holder(&key(), "w1".into(), DIGEST, Timestamp(110_000));
    assert!(!t.begin_search(&key(), Timestamp(130_000)));
}

const NODES: usize = 50;
const IMAGE_BYTES: u64 = 50_000_000;
/// Each node passes on in one step what it had before it: about the time of a chunk on a link.
const STEP_MS: u64 = 50;
/// Bytes that a link of 2 MB/s carries in a step, in each direction.
const LINK: u64 = 2_000_000 * STEP_MS / 1000;
const ONE_NODE_MS: u64 = IMAGE_BYTES / LINK * STEP_MS;
/// Time after which a node gives up a silent source.
const TIMEOUT_MS: u64 = 5000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Sender {
    Node(usize),
    Registry,
}

/// A simulated node. The first one leads.
struct Host {
    id: NodeId,
    /// Bytes that it can receive in a step.
    link: u64,
    leaves_at_ms: Option<u64>,
    report_at_ms: u64,
    sender: Option<Sender>,
    silent_ms: u64,
    bytes: u64,
    sent_bytes: u64,
    done_at_ms: Option<u64>,
}

struct Cluster {
    hosts: Vec<Host>,
    transfers: Transfers,
    registry_bytes: u64,
    now_ms: u64,
}

impl Cluster {
    /// The tasks of all nodes start within a second, that of the leader after its head start for the others.
    fn new(random: &mut IdSource) -> Cluster {
        let mut host = |n: usize| Host {
            id: NodeId::new(random.next_id()),
            link: LINK,
            leaves_at_ms: None,
            report_at_ms: if n == 0 { 500 } else { random.below(1000) },
            sender: None,
            silent_ms: 0,
            bytes: 0,
            sent_bytes: 0,
            done_at_ms: None,
        };
        let hosts = (0..NODES).map(&mut host).collect();
        Cluster { hosts, transfers: Transfers::default(), registry_bytes: 0, now_ms: 0 }
    }

    fn is_gone(&self, n: usize) -> bool {
        self.hosts[n].leaves_at_ms.is_some_and(|at| at <= self.now_ms)
    }

    fn run(&mut self, limit_ms: u64) {
        while self.now_ms < limit_ms {
            for n in 0..NODES {
                if !self.is_gone(n) && self.hosts[n].done_at_ms.is_none() {
                    self.report(n);
                }
            }
            self.carry();
            self.now_ms += STEP_MS;
        }
    }

    fn report(&mut self, n: usize) {
        let is_silent = matches!(self.hosts[n].sender, Some(Sender::Node(sender)) if self.is_gone(sender));
        self.hosts[n].silent_ms = if is_silent { self.hosts[n].silent_ms + STEP_MS } else { 0 };
        let host = &self.hosts[n];
        let state = match host.sender {
            _ if host.bytes == IMAGE_BYTES => State::Complete,
            Some(Sender::Node(sender)) if host.silent_ms >= TIMEOUT_MS => {
                State::Broken(self.hosts[sender].id)
            }
            _ if self.now_ms < host.report_at_ms => return,
            Some(Sender::Node(sender)) => State::Fetching(self.hosts[sender].id),
            Some(Sender::Registry) => State::Pulling,
            None => State::Searching,
        };
        let report =
            Report { received_bytes: host.bytes, size_bytes: IMAGE_BYTES, ..report(host.id.as_str(), state) };
        let now = Timestamp(1_000_000 + self.now_ms);
        self.transfers.expire(now);
        let sender = match self.transfers.report(&key(), &report, self.hosts[0].id, now) {
            Some(Assignment::Offer(id) | Assignment::Unchanged(id)) => {
                self.hosts.iter().position(|host| host.id == id).map(Sender::Node)
            }
            Some(Assignment::Registry) => Some(Sender::Registry),
            None => None,
        };
        let host = &mut self.hosts[n];
        if host.sender != sender {
            (host.sender, host.silent_ms) = (sender, 0);
        }
        host.report_at_ms = self.now_ms + 1000;
        host.done_at_ms = (state == State::Complete).then_some(self.now_ms);
    }

    /// Moves the bytes of one step. The receivers of a sender share its link; the registry has such a link too.
    fn carry(&mut self) {
        let before: Vec<u64> = self.hosts.iter().map(|host| host.bytes).collect();
        let mut demands = Vec::new();
        for (n, host) in self.hosts.iter().enumerate().filter(|(n, _)| !self.is_gone(*n)) {
            let (sender, available) = match host.sender {
                Some(Sender::Node(sender)) if !self.is_gone(sender) => (sender, before[sender]),
                Some(Sender::Registry) => (NODES, IMAGE_BYTES),
                Some(Sender::Node(_)) | None => continue,
            };
            demands.push((sender, available.saturating_sub(host.bytes).min(host.link), n));
        }
        demands.sort_unstable();
        for of_sender in demands.chunk_by(|one, other| one.0 == other.0) {
            let mut left = LINK;
            for (served, &(sender, demand, n)) in of_sender.iter().enumerate() {
                let bytes = demand.min(left / (of_sender.len() - served) as u64);
                left -= bytes;
                self.hosts[n].bytes += bytes;
                match self.hosts.get_mut(sender) {
                    Some(sender) => sender.sent_bytes += bytes,
                    None => self.registry_bytes += bytes,
                }
            }
        }
    }

    /// Returns the nodes other than `but` that lack the image, with their bytes.
    fn unfinished(&self, but: usize) -> Vec<(usize, u64)> {
        let others = self.hosts.iter().enumerate().filter(|(n, _)| *n != but);
        others.filter(|(_, host)| host.done_at_ms.is_none()).map(|(n, host)| (n, host.bytes)).collect()
    }

    /// Returns a worker: for every fourth seed the one that starts first, and therefore pulls.
    fn worker(&self, seed: u64, random: &mut IdSource) -> usize {
        let first = (1..NODES).min_by_key(|n| self.hosts[*n].report_at_ms.div_ceil(STEP_MS)).unwrap();
        let any = 1 + usize::try_from(random.below(NODES as u64 - 1)).unwrap();
        if seed.is_multiple_of(4) { first } else { any }
    }
}

#[test]
fn fifty_nodes_need_one_and_a_half_times_as_long_as_one_while_one_leaves() {
    for seed in 0..40 {
        let mut random = IdSource::new(Seed(seed));
        let mut cluster = Cluster::new(&mut random);
        let leaving = cluster.worker(seed, &mut random);
        cluster.hosts[leaving].leaves_at_ms = Some(5000 + random.below(15_000));
        cluster.run(ONE_NODE_MS * 3 / 2);
        assert_eq!(cluster.unfinished(leaving), [], "seed {seed}");
        // Bytes that the first node had not passed on when it left are pulled again.
        assert!(cluster.registry_bytes <= IMAGE_BYTES * 21 / 20, "seed {seed}: {}", cluster.registry_bytes);
        assert_eq!(cluster.hosts[0].sent_bytes, 0, "seed {seed}: sent by the leader");
        let most = cluster.hosts.iter().map(|host| host.sent_bytes).max().unwrap();
        assert!(most <= 3 * IMAGE_BYTES, "seed {seed}: a node has sent {most} bytes");
    }
}

#[test]
fn a_node_on_a_slow_link_does_not_hold_up_the_others() {
    for seed in 0..40 {
        let mut random = IdSource::new(Seed(seed));
        let mut cluster = Cluster::new(&mut random);
        let slow = cluster.worker(seed, &mut random);
        cluster.hosts[slow].link = LINK / 20;
        cluster.run(ONE_NODE_MS * 5 / 2);
        assert_eq!(cluster.unfinished(slow), [], "seed {seed}");
        assert!(cluster.hosts[slow].bytes > 2_000_000, "seed {seed}: the slow node is served too");
        assert!(cluster.registry_bytes <= 2 * IMAGE_BYTES, "seed {seed}: {}", cluster.registry_bytes);
    }
}
