//! DNS for tasks: one server for all networks, with sockets in each network sandbox, and in the tasks that no
//! sandbox serves.

mod kept;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::socket::{setsockopt, sockopt};
use swarm_types::id::{NetworkId, TaskId};
use swarm_types::network::NetworkDriver;
use swarm_types::network::set::{NetworkEntry, NetworkProblem, NetworkSet};
use swarm_worker_network_dns::{Attachments, Listener, OwnResolver, OwnResolvers, Server, Settings, Sockets};
use swarm_worker_network_kernel::Kernel;
use swarm_worker_network_plan::kernel::{Place, Plan};
use swarm_worker_network_plan::planner::LocalTask;
use swarm_worker_network_plan::task;

use kept::{Keeping, Seat};
use swarm_sys::error::chain;

const PORT: u16 = 53;
/// Size of the receive buffer in bytes, for queries that wait while the daemon is replaced.
const WAITING: usize = 4 << 20;
const TRIES: u32 = 20;
const PAUSE: Duration = Duration::from_millis(5);

/// The DNS server and its sockets.
pub(crate) struct Resolver {
    server: Server,
    open: BTreeMap<Listener, Seat>,
    kept: Keeping,
    attachments: Arc<Attachments>,
    resolvers: OwnResolvers,
    /// Tasks on networks of this node whose lookups it answers.
    local: BTreeSet<TaskId>,
    failed: BTreeMap<Listener, NetworkProblem>,
}

impl Resolver {
    /// `dir` and `shim`: folder and program of the process that holds copies of the sockets.
    pub(crate) fn new(settings: Settings, dir: PathBuf, shim: PathBuf) -> Self {
        Self {
            server: Server::new(settings),
            open: BTreeMap::new(),
            kept: Keeping::new(dir, shim),
            attachments: Arc::default(),
            resolvers: OwnResolvers::new(),
            local: BTreeSet::new(),
            failed: BTreeMap::new(),
        }
    }

    /// Makes the server answer from this set and these tasks. `also`: more networks of some tasks.
    pub(crate) fn update(
        &mut self,
        set: &Arc<NetworkSet>,
        tasks: &BTreeMap<TaskId, Arc<LocalTask>>,
        also: &BTreeMap<TaskId, Vec<NetworkId>>,
    ) {
        let networks = |task: &LocalTask| {
            let others = also.get(&task.id).into_iter().flatten().copied();
            task.attachments.iter().map(|a| a.network).chain(others).collect()
        };
        let attachments: Attachments = tasks.iter().map(|(id, task)| (*id, networks(task))).collect();
        if attachments != *self.attachments {
            self.attachments = Arc::new(attachments);
            self.server.set_attachments(Arc::clone(&self.attachments));
        }
        self.local = tasks.values().filter(|task| task.uses_node_resolver()).map(|task| task.id).collect();
        let has_own = |task: &LocalTask| {
            !(task.resolvers.is_empty() && task.domains.is_empty() && task.links.is_empty())
        };
        let own = tasks.iter().filter(|(_, task)| has_own(task));
        let resolver = |task: &LocalTask| OwnResolver {
            servers: task.resolvers.as_slice().into(),
            domains: task.domains.as_slice().into(),
            links: Arc::new(task.links.clone()),
        };
        let own: OwnResolvers = own.map(|(id, task)| (*id, resolver(task))).collect();
        if own != self.resolvers {
            self.resolvers.clone_from(&own);
            self.server.set_own_resolvers(own);
        }
        self.server.set(reached(set));
    }

    /// Closes the sockets in namespaces that are not in the plan.
    pub(crate) fn close_others(&mut self, set: &NetworkSet, plan: &Plan) {
        let wanted = self.wanted(set, plan);
        let gone: Vec<_> =
            self.open.keys().filter(|location| !wanted.contains_key(location)).copied().collect();
        gone.into_iter().for_each(|location| self.close(location));
        self.failed.retain(|location, _| wanted.contains_key(location));
    }

    fn close(&mut self, location: Listener) {
        self.server.close(location);
        if let Some(seat) = self.open.remove(&location) {
            self.kept.forget(location, &seat);
        }
    }

    /// Opens sockets in every namespace of the plan that needs some, and closes all others.
    pub(crate) async fn listen(&mut self, set: &NetworkSet, plan: &Plan, kernel: &Kernel) {
        self.close_others(set, plan);
        self.kept.find();
        let wanted = self.wanted(set, plan);
        let is_over = wanted.is_empty();
        self.kept.forget_others(wanted.keys());
        for (location, addrs) in wanted {
            let place = match location {
                Listener::Network(network) => Place::Sandbox(network),
                Listener::Task(task) => Place::Task(task),
            };
            let file = kernel.path(place).and_then(|path| std::fs::metadata(path).ok());
            let now = (file.map_or(0, |file| file.ino()), addrs);
            if self.open.get(&location) == Some(&now) {
                continue;
            }
            // The old sockets are closed first, because they may use the same addresses.
            self.close(location);
            match self.open_at(location, &now, place, kernel).await {
                Ok(()) => {
                    self.failed.remove(&location);
                    self.open.insert(location, now);
                }
                Err(e) => {
                    self.kept.forget(location, &now);
                    let subject = format!("names of {}", name(set, location));
                    let text = format!(
                        "cannot listen on {:?}: {e}: DNS queries to that address are not answered",
                        now.1
                    );
                    self.failed.insert(location, NetworkProblem { subject, text, target: None });
                }
            }
        }
        if is_over {
            self.kept.end();
        }
    }

    /// Serves the sockets that the previous daemon had there, or new ones.
    async fn open_at(
        &mut self,
        location: Listener,
        seat: &Seat,
        place: Place,
        kernel: &Kernel,
    ) -> io::Result<()> {
        let sockets = match self.kept.take(location, seat) {
            Some(sockets) => sockets,
            None => {
                let addrs = seat.1.clone();
                let bound = kernel.enter(place, move || bind(&addrs)).await;
                bound.map_err(|e| io::Error::other(chain(&e)))??
            }
        };
        let others = copies(&sockets)?;
        self.server.listen(location, sockets)?;
        self.kept.keep(location, seat, others);
        Ok(())
    }

    /// True if sockets are missing: they could not be opened, or another program closed them.
    pub(crate) fn has_failed(&mut self) -> bool {
        let closed = self.server.take_closed();
        closed.iter().for_each(|location| self.close(*location));
        self.kept.tend();
        !closed.is_empty() || !self.failed.is_empty()
    }

    pub(crate) fn problems(&self) -> impl Iterator<Item = NetworkProblem> {
        self.failed.values().cloned().chain(self.server.problems())
    }

    /// Returns the addresses to listen on: in each sandbox the gateways that it has, and one inside of each
    /// task that no sandbox serves.
    fn wanted(&self, set: &NetworkSet, plan: &Plan) -> BTreeMap<Listener, Vec<SocketAddr>> {
        let sandbox = |(id, entry): (&NetworkId, &NetworkEntry)| {
            let namespace = plan.namespaces.get(&Place::Sandbox(*id))?;
            let has = |addr: &IpAddr| namespace.addrs.iter().any(|(_, net)| net.addr() == *addr);
            let gateways = entry.network.subnets.iter().map(|(_, gateway)| *gateway).filter(has);
            Some((
                Listener::Network(*id),
                gateways.map(|addr| SocketAddr::new(addr, PORT)).collect::<Vec<_>>(),
            ))
        };
        let within = |(id, networks): (&TaskId, &Vec<NetworkId>)| {
            let parts = networks.iter().filter_map(|id| set.networks.get(id)).map(|entry| &*entry.network);
            let is_within = self.local.contains(id) || task::resolves_within(parts);
            let wants = plan.namespaces.contains_key(&Place::Task(*id)) && is_within;
            wants.then(|| (Listener::Task(*id), vec![SocketAddr::V4(task::WITHIN)]))
        };
        let sandboxes = set.networks.iter().filter_map(sandbox).filter(|(_, addrs)| !addrs.is_empty());
        sandboxes.chain(self.attachments.iter().filter_map(within)).collect()
    }
}

/// Returns the set from which names are resolved on this node. A bridge network has only the tasks of this node.
fn reached(set: &Arc<NetworkSet>) -> Arc<NetworkSet> {
    let is_bridge = |entry: &NetworkEntry| entry.network.driver == NetworkDriver::Bridge;
    let Some(own) = set.own.as_ref().filter(|_| set.networks.values().any(is_bridge)) else {
        return Arc::clone(set);
    };
    let mut seen = NetworkSet::clone(set);
    for entry in seen.networks.values_mut().filter(|entry| is_bridge(entry)) {
        entry.endpoints.retain(|_, task| task.node == own.node);
    }
    Arc::new(seen)
}

fn name(set: &NetworkSet, location: Listener) -> String {
    match location {
        Listener::Network(id) => {
            set.networks.get(&id).map_or(id.to_string(), |entry| entry.network.name.clone())
        }
        Listener::Task(id) => format!("task {}", id.short()),
    }
}

/// Binds the sockets, with some retries: closing the previous ones may take a moment.
fn bind(addrs: &[SocketAddr]) -> io::Result<Sockets> {
    for _ in 0..TRIES {
        match try_bind(addrs) {
            Err(e) if e.kind() == io::ErrorKind::AddrInUse => std::thread::sleep(PAUSE),
            other => return other,
        }
    }
    try_bind(addrs)
}

/// Duplicates the sockets, with UDP and TCP alternating.
fn copies(sockets: &Sockets) -> io::Result<Vec<OwnedFd>> {
    let pairs = sockets.udp.iter().zip(&sockets.tcp);
    pairs
        .flat_map(|(udp, tcp)| [udp.as_fd(), tcp.as_fd()])
        .map(|socket| socket.try_clone_to_owned())
        .collect()
}

fn try_bind(addrs: &[SocketAddr]) -> io::Result<Sockets> {
    let mut sockets = Sockets::default();
    for addr in addrs {
        let udp = UdpSocket::bind(addr)?;
        // Queries wait in this buffer while the daemon is replaced.
        let _more = setsockopt(&udp, sockopt::RcvBufForce, &WAITING);
        sockets.udp.push(udp);
        sockets.tcp.push(TcpListener::bind(addr)?);
    }
    Ok(sockets)
}
