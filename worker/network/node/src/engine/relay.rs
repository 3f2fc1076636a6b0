//! Sockets that relay IPv6 clients to tasks whose programs listen on IPv4 only.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};

use swarm_sys::error::chain;
use swarm_types::id::TaskId;
use swarm_types::network::endpoint::{Listener, Protocol};
use swarm_worker_network_plan::kernel::Place;
use swarm_worker_network_plan::relay::{self, Target};
use tokio::task::JoinSet;
use tracing::debug;

use super::Engine;
use crate::proxy;

/// Most relayed ports of one task. Each takes a file descriptor of the daemon.
const MOST: usize = 128;
/// First of the preferred ports of relays, above those that the kernel assigns.
const FIRST_PORT: u16 = 61_100;
/// Number of these ports.
const PORTS: u16 = 4000;

/// Relays of one task.
pub(super) type Relays = BTreeMap<Target, Relay>;

/// A relay; dropping it closes its socket and its connections.
pub(super) struct Relay {
    port: u16,
    _running: JoinSet<()>,
}

enum Socket {
    Tcp(TcpListener),
    Udp(UdpSocket),
}

impl Engine {
    /// Starts the relays that a task needs, and ends those whose program now listens on IPv6. Others stay until the task has
    /// ended, so that it can complete its requests. Returns true after a change.
    pub(super) async fn update_relays(
        &mut self,
        task: TaskId,
        targets: BTreeSet<Target>,
        listeners: &BTreeSet<Listener>,
    ) -> bool {
        let subnets = self.set.ingress().into_iter().flat_map(|entry| &entry.network.subnets);
        let ingress = subnets.map(|(net, _)| *net).find(|net| net.addr().is_ipv6());
        let relays = self.relays.entry(task).or_default();
        let before: Vec<Target> = relays.keys().copied().collect();
        relays.retain(|target, _| !target.is_native(listeners));
        for target in targets.into_iter().filter(|target| target.needs_relay(listeners)) {
            if relays.contains_key(&target) || relays.len() >= MOST {
                continue;
            }
            let inward =
                proxy::Inward { addr: target.v4, insiders: ingress.unwrap_or(target.v6.ip().into()) };
            let bound = self.kernel.enter(Place::Task(task), move || bind(target)).await;
            match bound.map_err(io::Error::other).and_then(|bound| bound) {
                Ok((socket, port)) => drop(relays.insert(target, Relay::start(socket, port, inward))),
                // The task may be about to end. Otherwise its next check tries again.
                Err(e) => debug!(task.id = %task, error = chain(&e), "cannot start the IPv6 relay"),
            }
        }
        !relays.keys().eq(&before)
    }

    /// Ends the relays of tasks that are gone, and adds the rules of the others to the plan.
    pub(super) fn plan_relays(&mut self) {
        self.relays.retain(|task, _| self.tasks.contains_key(task));
        for (task, relays) in &self.relays {
            relay::extend(&mut self.plan, *task, relays.iter().map(|(target, relay)| (*target, relay.port)));
        }
    }
}

impl Relay {
    fn start(socket: Socket, port: u16, inward: proxy::Inward) -> Self {
        let mut running = JoinSet::new();
        match socket {
            Socket::Tcp(listener) => running.spawn(proxy::tcp(listener, inward)),
            Socket::Udp(socket) => running.spawn(proxy::udp(socket, inward)),
        };
        Self { port, _running: running }
    }
}

/// Opens the socket of a relay in the calling thread's namespace. The next daemon prefers the same port, to which the kernel
/// keeps sending the UDP flows that it tracks.
fn bind(target: Target) -> io::Result<(Socket, u16)> {
    let at = |port| SocketAddr::new(target.v6.ip(), port);
    let addrs = [at(FIRST_PORT + target.v6.port() % PORTS), at(0)];
    match target.protocol {
        Protocol::Tcp => {
            let listener = TcpListener::bind(addrs.as_slice())?;
            listener.set_nonblocking(true)?;
            let port = listener.local_addr()?.port();
            Ok((Socket::Tcp(listener), port))
        }
        Protocol::Udp => {
            let socket = UdpSocket::bind(addrs.as_slice())?;
            socket.set_nonblocking(true)?;
            let port = socket.local_addr()?.port();
            Ok((Socket::Udp(socket), port))
        }
        Protocol::Sctp => Err(io::ErrorKind::Unsupported.into()),
    }
}
