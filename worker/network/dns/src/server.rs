//! The DNS server of a node: its sockets, and the networks that it answers from.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::{IpAddr, TcpListener, UdpSocket};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use swarm_sys::essential;
use swarm_sys::lock;
use swarm_types::network::set::{NetworkProblem, NetworkSet};
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use crate::forward::Forwarder;
use crate::handler::{Handler, Tally};
use crate::listener::{Listener, Settings};
use crate::views::{Attachments, OwnResolvers, Views};
use crate::{tcp, udp};

/// Time for which a source that exceeded its query rate is listed as a problem.
const KEEP_FLOOD: Duration = Duration::from_secs(60);

/// Sockets of one listener. Those of a network are bound, in its sandbox, to port 53 of the gateway's addresses,
/// so that responses come from the address that was queried.
#[derive(Debug, Default)]
pub struct Sockets {
    /// One socket for each address family.
    pub udp: Vec<UdpSocket>,
    /// One socket for each address family.
    pub tcp: Vec<TcpListener>,
}

/// Counts of events since the server was created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counters {
    /// Queries answered from the node's networks.
    pub answered: u64,
    /// Queries forwarded to the host's resolvers, or answered from their cached answers.
    pub forwarded: u64,
    /// Queries that were not forwarded because too many were pending.
    pub refused: u64,
    /// Messages dropped (UDP) or delayed (TCP) because their source exceeded its query rate.
    pub flooded: u64,
    /// Messages that were not valid DNS queries.
    pub malformed: u64,
    /// UDP responses that the kernel refused to send.
    pub unsent: u64,
    /// TCP connections refused because of a limit.
    pub connections_refused: u64,
}

/// The DNS server of all networks of a node. Stops when it is dropped.
pub struct Server {
    handler: Arc<Handler>,
    runtime: Handle,
    told: Mutex<Told>,
    listening: Mutex<BTreeMap<Listener, JoinSet<()>>>,
}

#[derive(Default)]
struct Told {
    set: Arc<NetworkSet>,
    attachments: Arc<Attachments>,
}

impl Server {
    /// Creates a server without names and listeners. It runs on the current runtime, whose threads have to be in
    /// the network namespace from which the host's resolvers are reached.
    ///
    /// # Panics
    ///
    /// If called outside of a runtime.
    pub fn new(settings: Settings) -> Self {
        let world = Arc::new(ArcSwap::from_pointee(Views::default()));
        let handler = Arc::new(Handler {
            forwarder: Arc::new(Forwarder::new(&settings, world.clone())),
            settings,
            tally: Tally::default(),
            world,
            resolvers: ArcSwap::default(),
            floods: Mutex::default(),
        });
        let runtime = Handle::current();
        Self { handler, runtime, told: Mutex::default(), listening: Mutex::default() }
    }

    /// Replaces the networks: once this returns, every query is answered from `set`. Takes about 1 ms for 10 000
    /// tasks of a network that changed.
    pub fn set(&self, set: Arc<NetworkSet>) {
        let mut told = lock(&self.told);
        let world = Views::new(&set, told.attachments.clone(), &self.handler.world.load(), &told.set);
        self.handler.world.store(Arc::new(world));
        told.set = set;
    }

    /// Sets the resolvers and search domains that tasks use instead of the host's.
    pub fn set_own_resolvers(&self, resolvers: OwnResolvers) {
        self.handler.resolvers.store(Arc::new(resolvers));
    }

    /// Sets the networks of this node's tasks, in the order of their attachments, which is the order in which
    /// their names are tried. For a task that is missing here, the network that received the query comes first,
    /// then its others.
    pub fn set_attachments(&self, attachments: Arc<Attachments>) {
        let mut told = lock(&self.told);
        let before = self.handler.world.load();
        let world = Views::new(&told.set, attachments.clone(), &before, &told.set);
        self.handler.world.store(Arc::new(world));
        told.attachments = attachments;
    }

    /// Serves the sockets of a listener from now on, in place of those it had. Queries on a network that is in no
    /// set, and those from the namespace of a task that is missing in [`Server::set_attachments`], find no names
    /// and are not forwarded.
    ///
    /// # Errors
    ///
    /// If a socket cannot be registered with the runtime.
    pub fn listen(&self, location: Listener, sockets: Sockets) -> io::Result<()> {
        let _entered = self.runtime.enter();
        let mut loops = JoinSet::new();
        for socket in sockets.udp {
            socket.set_nonblocking(true)?;
            let socket = tokio::net::UdpSocket::from_std(socket)?;
            loops.spawn_on(
                essential::task("the DNS server", udp::serve(self.handler.clone(), location, socket)),
                &self.runtime,
            );
        }
        for listener in sockets.tcp {
            listener.set_nonblocking(true)?;
            let listener = tokio::net::TcpListener::from_std(listener)?;
            loops.spawn_on(
                essential::task("the DNS server", tcp::serve(self.handler.clone(), location, listener)),
                &self.runtime,
            );
        }
        lock(&self.listening).insert(location, loops);
        Ok(())
    }

    /// Closes the sockets and connections of a listener.
    pub fn close(&self, location: Listener) {
        lock(&self.listening).remove(&location);
    }

    /// Returns the listeners one of whose sockets was closed by another process. Their other sockets are closed
    /// too, so the caller has to open all of them again.
    pub fn take_closed(&self) -> Vec<Listener> {
        let mut listening = lock(&self.listening);
        let closed = listening.iter_mut().filter_map(|(id, loops)| loops.try_join_next().map(|_| *id));
        let closed: Vec<_> = closed.collect();
        closed.iter().for_each(|id| drop(listening.remove(id)));
        closed
    }

    /// Returns the listeners that are open.
    pub fn listening(&self) -> Vec<Listener> {
        lock(&self.listening).keys().copied().collect()
    }

    /// Returns the current problems: resolvers of the host that do not answer, sources that exceed their query
    /// rate. Reads memory only, so it can be called every few seconds.
    pub fn problems(&self) -> Vec<NetworkProblem> {
        let now = Instant::now();
        let mut problems: Vec<_> = self.handler.forwarder.problem(now).into_iter().collect();
        let mut floods = lock(&self.handler.floods);
        floods.retain(|_, at| now.duration_since(*at) < KEEP_FLOOD);
        let set = lock(&self.told).set.clone();
        for (location, source) in floods.keys() {
            let (who, place) = who_asks(&set, location, source);
            problems.push(NetworkProblem {
                subject: format!("names of {place}"),
                text: format!(
                    "{who} sends more than {} DNS queries per second: excess queries are dropped; find out \
                     why it sends so many",
                    self.handler.settings.questions_per_second
                ),
                target: None,
            });
        }
        problems.sort();
        problems
    }

    /// Returns the current counts.
    pub fn counters(&self) -> Counters {
        let tally = &self.handler.tally;
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Counters {
            answered: read(&tally.answered),
            forwarded: read(&tally.forwarded),
            refused: read(&tally.refused),
            flooded: read(&tally.flooded),
            malformed: read(&tally.malformed),
            unsent: read(&tally.unsent),
            connections_refused: read(&tally.connections_refused),
        }
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("listening", &self.listening()).finish_non_exhaustive()
    }
}

/// Returns the names of a querying task and of its network, for a message to users.
fn who_asks(set: &NetworkSet, location: &Listener, source: &IpAddr) -> (String, String) {
    match location {
        Listener::Network(network) => {
            let entry = set.networks.get(network);
            let task = entry.and_then(|e| e.endpoints.values().find(|t| t.addrs.contains(source)));
            let who = task.map_or_else(|| source.to_string(), |task| format!("{} ({source})", task.name));
            (who, entry.map_or_else(|| network.to_string(), |entry| entry.network.name.clone()))
        }
        Listener::Task(task) => {
            let mut tasks = set.networks.values().filter_map(|entry| entry.endpoints.get(task));
            let name = tasks.next().map_or_else(|| task.to_string(), |task| task.name.clone());
            (name.clone(), name)
        }
    }
}
