//! Resets connections to tasks that have ended, and moves those to unreachable nodes, so that clients do not hang.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use swarm_types::id::{NetworkId, TaskId};
use swarm_types::network::set::{NetworkSet, TaskEndpoint};
use swarm_worker_network_kernel::Kernel;
use swarm_worker_network_plan::kernel::Place;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::{debug, warn};

use super::Engine;
use swarm_sys::error::chain;
use swarm_sys::lock;

impl Engine {
    /// Collects the addresses that are missing in the new set because their tasks have ended. If this node has
    /// left the network itself, only clients from outside of the cluster, on the ingress network, can still
    /// have connections.
    pub(super) fn leave_behind(&mut self, new: &NetworkSet) {
        for (id, entry) in &self.set.networks {
            let none = BTreeMap::new();
            let now = match new.networks.get(id) {
                Some(now) => &now.endpoints,
                None if entry.network.ingress => &none,
                None => continue,
            };
            let gone = entry.endpoints.iter().filter(|(task, _)| !now.contains_key(task));
            let mut addrs: BTreeSet<&IpAddr> = gone.flat_map(|(_, task)| task.addrs.iter()).collect();
            // Another task may already have the address if this node has missed some sets. On another node,
            // that task has no connections by this node's rules yet, so existing ones belong to the previous
            // task.
            let own = self.set.own.as_ref().map(|own| own.node);
            let has_used =
                |id: &TaskId, task: &TaskEndpoint| entry.endpoints.contains_key(id) || Some(task.node) == own;
            for (id, task) in now {
                if task.addrs.iter().any(|addr| addrs.contains(addr)) && has_used(id, task) {
                    addrs.retain(|addr| !task.addrs.contains(addr));
                }
            }
            self.left.extend(addrs.into_iter().map(|addr| (*id, *addr)));
        }
    }

    /// Begins to reset the connections to ended tasks.
    pub(super) fn end_connections(&mut self) {
        let left = std::mem::take(&mut self.left);
        self.resets.add(self.tracked_at(left));
    }

    /// Moves the connections that were sent to unreachable nodes before their tasks were avoided. The kernel keeps its choice
    /// of a task for two minutes, also for a new connection from the same source port. The pass waits for this, because the
    /// clients are about to retransmit.
    pub(super) async fn move_connections(&mut self) {
        let networks = self.set.networks.iter();
        let tasks = networks.flat_map(|(id, entry)| entry.endpoints.values().map(move |task| (*id, task)));
        let tasks = tasks.filter(|(_, task)| task.avoided);
        let avoided =
            self.tracked_at(tasks.flat_map(|(id, task)| task.addrs.iter().map(move |addr| (id, *addr))));
        let places = by_place(&(&avoided - &self.moved));
        join_all(places.into_iter().map(|(place, addrs)| move_away(&self.kernel, place, addrs))).await;
        self.moved = avoided;
    }

    /// Returns each address with the namespaces that track connections to it.
    fn tracked_at(&self, addrs: impl IntoIterator<Item = (NetworkId, IpAddr)>) -> Ended {
        let ingress = self.set.ingress().map(|entry| entry.network.id);
        let places = |(network, addr): (NetworkId, IpAddr)| {
            let was_ingress = !self.set.networks.contains_key(&network);
            let host = (was_ingress || Some(network) == ingress).then_some(Place::Host);
            host.into_iter().chain([Place::Sandbox(network)]).map(move |place| (place, addr))
        };
        let all = addrs.into_iter().flat_map(places);
        all.filter(|(place, _)| self.plan.namespaces.contains_key(place)).collect()
    }

    /// Waits until the addresses of all tasks have lost the connections of their former tasks: a new task must not get
    /// them, nor lose its own.
    pub(super) async fn until_addresses_are_free(&self) {
        let tasks = self.set.networks.values().flat_map(|entry| entry.endpoints.values());
        self.resets.done_for(tasks.flat_map(|task| &task.addrs)).await;
    }
}

/// Pause after a reading. Each goes through the kernel's table of all namespaces, and a large deploy ends tasks all the time.
const PAUSE: Duration = Duration::from_millis(500);

type Ended = BTreeSet<(Place, IpAddr)>;
type Reset = dyn Fn(Place, BTreeSet<IpAddr>) -> BoxFuture<'static, ()> + Send + Sync;

/// Resets the connections to ended tasks at their next packet, beside the engine: the kernel reads the whole table of a
/// namespace for that, and new tasks must not wait. Each reading is for all addresses that were added since the last one.
pub(super) struct ConnectionResets {
    reset: Arc<Reset>,
    left: Arc<watch::Sender<Left>>,
    /// The task that resets them, if there is something to reset.
    runner: Mutex<JoinSet<()>>,
}

#[derive(Default)]
struct Left {
    /// Addresses whose connections are being reset.
    now: Ended,
    next: Ended,
    /// True as long as [`run`] does.
    is_running: bool,
    /// True if a caller waits for `next`, which ends the pause.
    is_urgent: bool,
}

impl Left {
    /// Begins the next reading. Returns false if there is nothing to reset.
    fn advance(&mut self) -> bool {
        self.now = std::mem::take(&mut self.next);
        (self.is_running, self.is_urgent) = (!self.now.is_empty(), false);
        self.is_running
    }
}

impl ConnectionResets {
    pub(super) fn new(kernel: Arc<Kernel>) -> Self {
        Self::by(Arc::new(move |place, addrs| Box::pin(reset(Arc::clone(&kernel), place, addrs))))
    }

    fn by(reset: Arc<Reset>) -> Self {
        Self { reset, left: Arc::new(watch::Sender::default()), runner: Mutex::default() }
    }

    fn add(&self, ended: Ended) {
        let mut is_first = false;
        self.left.send_modify(|left| {
            left.next.extend(ended);
            is_first = !left.is_running && left.advance();
        });
        if is_first {
            let mut runner = lock(&self.runner);
            // The one before has ended, or is about to.
            while runner.try_join_next().is_some() {}
            runner.spawn(run(Arc::clone(&self.reset), Arc::clone(&self.left)));
        }
    }

    /// Waits until none of these addresses is about to lose its connections.
    async fn done_for<'a>(&self, addrs: impl Iterator<Item = &'a IpAddr> + Clone) {
        let is_free = |left: &Left| {
            let ended: BTreeSet<&IpAddr> = left.now.iter().chain(&left.next).map(|(_, addr)| addr).collect();
            ended.is_empty() || !addrs.clone().any(|addr| ended.contains(addr))
        };
        self.until(is_free).await;
    }

    pub(super) async fn all_done(&self) {
        self.until(|left| left.now.is_empty() && left.next.is_empty()).await;
    }

    async fn until(&self, is_reached: impl Fn(&Left) -> bool) {
        self.left.send_modify(|left| left.is_urgent |= !is_reached(left));
        let mut left = self.left.subscribe();
        // Fails only without a sender, which exists as long as this.
        let _reached = left.wait_for(is_reached).await;
    }
}

fn by_place(addrs: &Ended) -> BTreeMap<Place, BTreeSet<IpAddr>> {
    let mut places = BTreeMap::<Place, BTreeSet<IpAddr>>::new();
    for (place, addr) in addrs {
        places.entry(*place).or_default().insert(*addr);
    }
    places
}

async fn run(reset: Arc<Reset>, left: Arc<watch::Sender<Left>>) {
    let mut has_more = true;
    while has_more {
        let places = by_place(&left.borrow().now);
        // The host first: its address is the one that clients called. They limit how often they answer a packet that fits
        // no connection, and the reset needs that answer. On the other path, the task may still exist and accept it.
        for (place, addrs) in places {
            reset(place, addrs).await;
        }
        left.send_modify(|left| left.now.clear());
        let mut changes = left.subscribe();
        drop(tokio::time::timeout(PAUSE, changes.wait_for(|left| left.is_urgent)).await);
        left.send_modify(|left| has_more = left.advance());
    }
}

async fn reset(kernel: Arc<Kernel>, place: Place, addrs: BTreeSet<IpAddr>) {
    match kernel.reset_connections(place, addrs).await {
        Ok(0) => {}
        Ok(count) => debug!(network.place = %place, count, "reset connections to stopped tasks"),
        Err(e) => warn!(error = chain(&e), "connections to stopped tasks cannot be reset and may hang"),
    }
}

async fn move_away(kernel: &Kernel, place: Place, addrs: BTreeSet<IpAddr>) {
    match kernel.move_connections(place, addrs).await {
        Ok(count) => debug!(network.place = %place, count, "moved connections away from unreachable nodes"),
        Err(e) => warn!(error = chain(&e), "connections to unreachable nodes cannot be moved and may hang"),
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;
    use tokio::time::{Instant, timeout};

    use super::*;

    fn ended(numbers: std::ops::Range<u8>) -> Ended {
        numbers.map(|n| (Place::Host, IpAddr::from([10, 0, 0, n]))).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn readings_pause_unless_a_task_waits_for_an_address() {
        let (readings, mut read) = mpsc::unbounded_channel();
        let began = Instant::now();
        let resets = ConnectionResets::by(Arc::new(move |_, addrs| {
            readings.send((addrs.len(), began.elapsed())).unwrap();
            Box::pin(async {})
        }));
        resets.add(ended(1..2));
        assert_eq!(read.recv().await, Some((1, Duration::ZERO)));
        for n in 2..5 {
            resets.add(ended(n..n + 1));
            resets.done_for([IpAddr::from([10, 0, 0, 200])].iter()).await;
            tokio::time::sleep(PAUSE / 5).await;
        }
        assert_eq!(read.recv().await, Some((3, PAUSE)));
        resets.add(ended(5..6));
        resets.done_for([IpAddr::from([10, 0, 0, 5])].iter()).await;
        assert_eq!(read.try_recv(), Ok((1, PAUSE)));
    }

    #[tokio::test(start_paused = true)]
    async fn one_reading_is_for_all_tasks_that_ended_since_the_last_one() {
        let (readings, mut read) = mpsc::unbounded_channel();
        let turn = Arc::new(tokio::sync::Semaphore::new(0));
        let turns = Arc::clone(&turn);
        let resets = ConnectionResets::by(Arc::new(move |_, addrs| {
            let (readings, turns) = (readings.clone(), Arc::clone(&turns));
            Box::pin(async move {
                readings.send(addrs.len()).unwrap();
                turns.acquire().await.unwrap().forget();
            })
        }));
        resets.add(Ended::new());
        resets.add(ended(1..2));
        assert_eq!(read.recv().await, Some(1));
        (2..100).for_each(|n| resets.add(ended(n..n + 1)));
        // Other tasks do not wait; one with an address that still has connections does.
        let [first, other, free] = [1, 50, 200].map(|n| IpAddr::from([10, 0, 0, n]));
        resets.done_for([free].iter()).await;
        for again in [first, other] {
            assert!(timeout(Duration::from_millis(20), resets.done_for([free, again].iter())).await.is_err());
        }
        turn.add_permits(1);
        assert_eq!(read.recv().await, Some(98));
        resets.done_for([first].iter()).await;
        turn.add_permits(1);
        resets.all_done().await;
        resets.add(ended(1..3));
        assert_eq!(read.recv().await, Some(2));
        assert!(read.try_recv().is_err());
    }
}
