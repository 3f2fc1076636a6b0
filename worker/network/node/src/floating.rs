//! Keeps the floating addresses of this node. [`swarm_worker_core::floating`] makes the decisions.
//!
//! It has a thread of its own, so that a long pass of the engine delays neither a takeover nor a repair. When the daemon
//! stops, the addresses stay until their lifetime ends.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use swarm_sys::essential;
use swarm_types::network::floating::{FloatingPart, FloatingStatus};
use swarm_types::network::set::{NetworkProblem, NetworkSet};
use swarm_worker_core::floating::obstacle::{self, Link, NO_INTERFACE, Obstacles};
use swarm_worker_core::floating::{Claim, IDLE_STEP, Observation, STEP, Tenure};
use swarm_worker_network_kernel::floating::{Address, Host, Interface, LOOPBACK, Neighbors};
use tokio::sync::watch;
use tracing::{info, warn};

/// Number of probes for a new address.
const PROBES: u32 = 4;

type Statuses = BTreeMap<IpAddr, FloatingStatus>;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Order {
    parts: BTreeMap<IpAddr, FloatingPart>,
    is_confirmed: bool,
    obstacle: Option<String>,
}

/// Handle of the thread, which ends when this is dropped.
pub(crate) struct FloatingAddresses {
    order: Order,
    orders: mpsc::Sender<Order>,
    pub(crate) statuses: watch::Receiver<Statuses>,
}

impl FloatingAddresses {
    pub(crate) fn start() -> io::Result<Self> {
        let ((orders, received), (report, statuses)) = (mpsc::channel(), watch::channel(Statuses::new()));
        let host = Host::open()?;
        std::thread::Builder::new()
            .name("sw-floating".into())
            .spawn(move || essential::run("the floating addresses", || run(host, &received, &report)))?;
        Ok(Self { order: Order::default(), orders, statuses })
    }

    /// Follows a set as the managers sent it. One from the disk has the number 0.
    pub(crate) fn set_roles(&mut self, set: &NetworkSet) {
        let parts = set.own.as_ref().map(|own| own.floating.clone()).unwrap_or_default();
        self.send(Order { parts, is_confirmed: set.version != 0 || set.own.is_none(), ..self.order.clone() });
    }

    pub(crate) fn set_problems(&mut self, problems: &[NetworkProblem]) {
        self.send(Order { obstacle: obstacle::of_node(problems), ..self.order.clone() });
    }

    fn send(&mut self, order: Order) {
        if order != self.order {
            self.order = order.clone();
            // The thread ends only after this handle.
            drop(self.orders.send(order));
        }
    }
}

fn run(mut host: Host, orders: &mpsc::Receiver<Order>, report: &watch::Sender<Statuses>) {
    let (started, mut order, mut entries) =
        (Instant::now(), Order::default(), BTreeMap::<IpAddr, Entry>::new());
    let mut has_failed = false;
    loop {
        let pause = match () {
            () if order.parts.is_empty() && !has_failed => Duration::MAX,
            () if entries.values().any(|entry| entry.tenure.is_active()) => STEP,
            () => IDLE_STEP,
        };
        match orders.recv_timeout(pause) {
            Ok(next) => order = orders.try_iter().last().unwrap_or(next),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        let result = step(&mut host, &order, &mut entries, started.elapsed());
        let had_failed = std::mem::replace(&mut has_failed, result.is_err());
        match result {
            Ok(statuses) if statuses != *report.borrow() => drop(report.send_replace(statuses)),
            Err(error) if !had_failed => warn!(%error, "cannot update floating addresses, will retry"),
            Ok(_) | Err(_) => {}
        }
    }
}

fn step(
    host: &mut Host,
    order: &Order,
    entries: &mut BTreeMap<IpAddr, Entry>,
    now: Duration,
) -> io::Result<Statuses> {
    let (all, mut statuses) = (host.addresses()?, Statuses::new());
    for gone in all
        .iter()
        .filter(|one| order.is_confirmed && one.is_floating && !order.parts.contains_key(&one.net.addr()))
    {
        release(host, gone)?;
    }
    entries.retain(|addr, _| order.parts.contains_key(addr));
    for (addr, part) in &order.parts {
        let entry = entries.entry(*addr).or_default();
        let is_configured = entry.step(host, &all, order, (*addr, *part), now)?;
        statuses.extend(entry.tenure.status(is_configured, now).map(|status| (*addr, status)));
    }
    Ok(statuses)
}

fn release(host: &mut Host, address: &Address) -> io::Result<()> {
    host.remove(address).inspect(|()| info!(addr = %address.net.addr(), "floating address released"))
}

/// State of one address.
#[derive(Default)]
struct Entry {
    tenure: Tenure,
    neighbors: Option<Neighbors>,
    obstacles: Obstacles,
}

impl Entry {
    /// Returns true if the kernel has the address afterwards.
    fn step(
        &mut self,
        host: &mut Host,
        all: &[Address],
        order: &Order,
        (addr, part): (IpAddr, FloatingPart),
        now: Duration,
    ) -> io::Result<bool> {
        let interface = if part.is_routed { None } else { host.interface_for(addr, all) };
        let index = if part.is_routed { Some(LOOPBACK) } else { interface.as_ref().map(|one| one.index) };
        let mut found = all.iter().find(|one| one.is_floating && one.net.addr() == addr);
        if let Some(misplaced) = found.take_if(|found| index.is_some_and(|index| index != found.index)) {
            host.remove(misplaced)?;
        }
        let is_foreign = all.iter().any(|one| !one.is_floating && one.net.addr() == addr);
        let link = match &interface {
            _ if is_foreign => Link::Foreign,
            Some(one) if !one.has_carrier => Link::NoCarrier(&one.name),
            None if !part.is_routed => Link::Missing,
            Some(_) | None => Link::Ready,
        };
        let obstacle = self.obstacles.find(part.role, link, order.obstacle.as_deref(), now);
        let claims = self.neighbors.as_ref().map_or(Ok(Vec::new()), |neighbors| claims(host, neighbors))?;
        let seen = Observation {
            is_confirmed: order.is_confirmed,
            is_configured: found.is_some(),
            claims,
            obstacle,
        };
        let actions = self.tenure.step(part, &seen, now);
        let mut is_configured = found.is_some() && !actions.remove;
        if let Some(index) = index.or(found.map(|one| one.index)).filter(|_| actions.add && !is_foreign) {
            match host.add(index, addr, part.lifetime) {
                Ok(()) => {
                    self.obstacles.added();
                    if !std::mem::replace(&mut is_configured, true) {
                        info!(%addr, "floating address taken");
                    }
                }
                Err(e) => self.obstacles.failed(format!("add the address: {e}"), now),
            }
        }
        found.filter(|_| actions.remove).map_or(Ok(()), |found| release(host, found))?;
        self.listen(interface.filter(|_| self.tenure.is_active() || actions.remove).as_ref(), addr, now);
        if let Some(neighbors) = &self.neighbors {
            actions
                .announce
                .filter(|_| is_configured)
                .into_iter()
                .for_each(|generation| neighbors.announce(generation));
            actions.probe.into_iter().for_each(|generation| neighbors.probe(generation));
        }
        Ok(is_configured)
    }

    /// Opens the packet socket on an interface, or closes it.
    fn listen(&mut self, interface: Option<&Interface>, addr: IpAddr, now: Duration) {
        if self.neighbors.as_ref().map(Neighbors::interface) != interface {
            self.neighbors =
                interface.map(|one| Neighbors::open(one, addr)).transpose().unwrap_or_else(|e| {
                    self.obstacles.failed(format!("announce the address: {e}"), now);
                    None
                });
        }
    }
}

fn claims(host: &mut Host, neighbors: &Neighbors) -> io::Result<Vec<Claim>> {
    let mut all = neighbors.claims();
    if !all.is_empty() {
        let own = host.macs()?;
        all.retain(|(mac, _)| !own.contains(mac));
    }
    Ok(all.into_iter().map(|(mac, generation)| Claim { mac: mac.to_string(), generation }).collect())
}

/// Returns the MAC address of another machine that has `addr`. Blocks for most of a second.
pub(crate) fn probe(addr: IpAddr) -> io::Result<Option<String>> {
    let mut host = Host::open()?;
    let all = host.addresses()?;
    let interface = host.interface_for(addr, &all).ok_or_else(|| io::Error::other(NO_INTERFACE))?;
    if !interface.has_carrier {
        return Err(io::Error::other(format!("interface {} has no carrier", interface.name)));
    }
    let neighbors = Neighbors::open(&interface, addr)?;
    for round in 0..PROBES {
        neighbors.probe(0);
        std::thread::sleep(STEP);
        // The first response may come from the holder of an address that has just been removed.
        if let Some(claim) = claims(&mut host, &neighbors)?.pop().filter(|_| round > 0) {
            return Ok(Some(claim.mac));
        }
    }
    Ok(None)
}
