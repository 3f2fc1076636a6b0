//! Watches the traffic of each overlay network for nodes that do not answer.
//!
//! Each network has a task of its own, so that a long pass of the engine does not delay its probes. The task sleeps while the
//! network is idle. [`swarm_worker_network_plan::reachability`] makes the decisions.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use swarm_sys::error::chain;
use swarm_types::id::{NetworkId, NodeId};
use swarm_types::network::set::{NetworkEntry, NetworkProblem, NetworkSet, Peer};
use swarm_worker_network_kernel::{Kernel, Tap};
use swarm_worker_network_plan::address::VXLAN;
use swarm_worker_network_plan::kernel::{LinkKind, Place, Plan};
use swarm_worker_network_plan::reachability::{Reachability, STEP, Targets};
use tokio::sync::{broadcast, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::{info, warn};

/// Time after which an unreachable node is reported to the managers. By then they know whether it is Down.
const REPORT_AFTER: Duration = Duration::from_secs(15);
/// Pause before a socket is opened again.
const REOPEN_AFTER: Duration = Duration::from_secs(1);
/// Failures in a row after which a warning is logged. A device is missing for a moment while it is repaired.
const WARN_AFTER: u64 = 30;

/// Unreachable nodes of each network.
type Unreachable = BTreeSet<(NetworkId, NodeId)>;

/// The tasks of all networks, and their results.
pub(crate) struct Monitor {
    shared: Arc<Shared>,
    /// Dropping an entry ends its task.
    watchers: BTreeMap<NetworkId, (Device, JoinSet<()>)>,
    results: watch::Receiver<Unreachable>,
    /// Results that the engine has taken, each with the time at which it did.
    unreachable: BTreeMap<(NetworkId, NodeId), Instant>,
}

struct Shared {
    kernel: Arc<Kernel>,
    set: watch::Sender<Arc<NetworkSet>>,
    unreachable: watch::Sender<Unreachable>,
    /// Indexes of nodes that have missed a probe, each with the network on which it did.
    suspects: broadcast::Sender<(NetworkId, u16)>,
}

/// The VXLAN device of a network.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Device {
    /// Inode of the sandbox. A socket would keep a replaced one alive, whose device blocks the VNI.
    namespace: u64,
    vni: u32,
    port: u16,
    /// Index of this node.
    own: u16,
}

impl Monitor {
    pub(crate) fn new(kernel: Arc<Kernel>) -> Self {
        let (unreachable, results) = watch::channel(Unreachable::new());
        let (set, suspects) = (watch::Sender::default(), broadcast::Sender::new(256));
        let shared = Arc::new(Shared { kernel, set, unreachable, suspects });
        Self { shared, watchers: BTreeMap::new(), results, unreachable: BTreeMap::new() }
    }

    /// Watches the networks of an applied plan that have serving tasks on other nodes. `set`: as the managers sent it.
    pub(crate) fn update(&mut self, set: &Arc<NetworkSet>, plan: &Plan) {
        self.shared.set.send_replace(Arc::clone(set));
        let device = |(id, entry): (&NetworkId, &NetworkEntry)| {
            let own = set.own.as_ref()?;
            let link = plan.namespaces.get(&Place::Sandbox(*id))?.links.get(VXLAN)?;
            let LinkKind::Vxlan { vni, port, .. } = link.kind else { return None };
            entry.endpoints.values().find(|task| task.serving && task.node != own.node)?;
            let namespace = self.shared.kernel.path(Place::Sandbox(*id))?.metadata().ok()?.ino();
            Some((*id, Device { namespace, vni, port, own: own.index }))
        };
        let wanted: BTreeMap<_, _> = set.networks.iter().filter_map(device).collect();
        self.watchers.retain(|id, (device, _)| wanted.get(id) == Some(device));
        for (network, device) in wanted {
            self.watchers.entry(network).or_insert_with(|| {
                let mut task = JoinSet::new();
                let watcher =
                    Watcher { shared: Arc::clone(&self.shared), network, reported: BTreeSet::new() };
                task.spawn(watcher.run(device));
                (device, task)
            });
        }
    }

    /// Waits until a node has become unreachable or reachable, and takes the new results. Cancel-safe.
    pub(crate) async fn changed(&mut self) {
        // Fails only without a sender, which exists as long as this.
        let _changed = self.results.changed().await;
        let (before, now) = (self.nodes(), Instant::now());
        let since = |key: &(NetworkId, NodeId)| (*key, self.unreachable.get(key).copied().unwrap_or(now));
        self.unreachable = self.results.borrow_and_update().iter().map(since).collect();
        let after = self.nodes();
        for node in after.difference(&before) {
            info!(node.id = %node, "node is unreachable, new connections avoid its tasks");
        }
        for node in before.difference(&after) {
            info!(node.id = %node, "node is no longer avoided");
        }
    }

    /// Returns the nodes that are unreachable on any network.
    pub(crate) fn nodes(&self) -> BTreeSet<NodeId> {
        self.unreachable.keys().map(|(_, node)| *node).collect()
    }

    pub(crate) fn is_unreachable(&self, network: NetworkId, node: NodeId) -> bool {
        self.unreachable.contains_key(&(network, node))
    }

    /// Returns a problem for each lasting break.
    pub(crate) fn problems(&self, set: &NetworkSet) -> impl Iterator<Item = NetworkProblem> {
        let lasting = self.unreachable.iter().filter(|(_, since)| since.elapsed() >= REPORT_AFTER);
        lasting.filter_map(|((network, node), _)| {
            let (peer, (device, _)) = (set.peers.get(node)?, self.watchers.get(network)?);
            Some(match set.networks.get(network)?.network.encrypted {
                true => problem(peer, "encrypted", peer.tunnel_port),
                false => problem(peer, "unencrypted", device.port),
            })
        })
    }
}

/// Returns the problem of a peer that does not answer on the UDP port of this kind of network.
pub(crate) fn problem(peer: &Peer, kind: &str, port: u16) -> NetworkProblem {
    let text = format!(
        "{}/udp is not responding: {kind} networks cannot reach that node from this one; \
         allow UDP port {port} in both directions in the firewalls of both nodes",
        SocketAddr::new(peer.addr, port)
    );
    NetworkProblem::of_way_to(peer.node, text)
}

/// The task of one network.
struct Watcher {
    shared: Arc<Shared>,
    network: NetworkId,
    reported: Unreachable,
}

impl Watcher {
    async fn run(mut self, Device { vni, own, .. }: Device) {
        let mut failures = 0;
        loop {
            let opened =
                self.shared.kernel.enter(Place::Sandbox(self.network), move || Tap::open(vni, own)).await;
            let Err(error) = match opened.map_err(io::Error::other).flatten() {
                Ok(tap) => {
                    failures = 0;
                    self.watch(tap).await
                }
                Err(error) => Err(error),
            };
            self.report(Unreachable::new());
            failures += 1;
            if failures == WARN_AFTER {
                let error = chain(&error);
                warn!(network.id = %self.network, error, "cannot probe other nodes, failed ones are avoided late");
            }
            sleep(REOPEN_AFTER).await;
        }
    }

    /// Takes steps until the socket fails.
    async fn watch(&mut self, mut tap: Tap) -> io::Result<Infallible> {
        let (mut sets, mut suspects) = (self.shared.set.subscribe(), self.shared.suspects.subscribe());
        let (mut state, mut targets, no_nodes) = (Reachability::default(), None, BTreeMap::new());
        sets.mark_changed();
        loop {
            let mut first = None;
            if state.is_idle() {
                tokio::select! {
                    readable = tap.readable() => readable?,
                    suspect = suspects.recv() => first = suspect.ok(),
                }
            }
            let all = first.into_iter().chain(std::iter::from_fn(|| suspects.try_recv().ok()));
            all.filter(|(network, _)| *network != self.network).for_each(|(_, node)| state.suspect(node));
            if sets.has_changed().unwrap_or_default() {
                targets = Targets::of(&sets.borrow_and_update(), self.network);
            }
            let nodes = targets.as_ref().map_or(&no_nodes, |targets| &targets.nodes);
            let (packets, is_complete) = tap.read()?;
            let actions = state.step(nodes, &packets, is_complete);
            tap.ignore(state.busy())?;
            if let Some(Targets { sources, destination, .. }) = &targets {
                let source = sources[usize::from(actions.number) % sources.len()];
                actions.probes.iter().for_each(|node| tap.probe(*node, source, *destination, actions.number));
            }
            for node in actions.suspects {
                // Fails only without a receiver, and this task has one.
                let _sent = self.shared.suspects.send((self.network, node));
            }
            self.report(
                state.unreachable().filter_map(|node| Some((self.network, *nodes.get(&node)?))).collect(),
            );
            sleep(STEP).await;
        }
    }

    fn report(&mut self, now: Unreachable) {
        if now != self.reported {
            self.shared.unreachable.send_modify(|all| *all = &(&*all - &self.reported) | &now);
            self.reported = now;
        }
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.report(Unreachable::new());
    }
}
