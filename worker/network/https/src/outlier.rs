//! Connects to the first of several tasks that accepts, and remembers those that do not.
//!
//! A task that cannot be reached is ejected: it is tried last until a connection in the background succeeds. Only connections
//! compete with each other. No request is sent before one of them has won.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use swarm_sys::lock;
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::TaskTracker;
use tracing::debug;

use crate::route::{self, Target};

/// Most tasks that are tried for one request.
const TRIES: usize = 4;
/// Time limit for connecting to a task. Its node may have just lost its power.
const PATIENCE: Duration = Duration::from_secs(2);
/// Time beyond the usual one after which another task is tried too, as for addresses in RFC 8305.
const HEAD_START: Duration = Duration::from_millis(250);
/// Time after which the kernel repeats a SYN. One lost packet must not move a sticky client to another task.
const RETRANSMISSION: Duration = Duration::from_secs(1);
/// Pause between two checks of an ejected task.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Checks after which requests try the task again. The address of an external login service may be obsolete by then.
const MOST_CHECKS: usize = 300;

/// The tasks that are left to try for a request, in order.
#[derive(Debug)]
pub(crate) struct Candidates {
    pub(crate) left: VecDeque<SocketAddr>,
    is_sticky: bool,
}

/// Results of earlier connections, for all routes.
#[derive(Debug, Default)]
pub(crate) struct Outliers {
    state: Mutex<State>,
    /// Tasks on nodes that the daemon has found unreachable.
    avoided: watch::Sender<BTreeSet<IpAddr>>,
    attempts: TaskTracker,
}

#[derive(Debug, Default)]
struct State {
    /// Usual time of a connection to each task.
    latencies: BTreeMap<SocketAddr, Duration>,
    ejected: BTreeSet<SocketAddr>,
    /// Number of requests whose first choice was ejected.
    diverted: u64,
}

impl Outliers {
    /// Forgets all but these tasks, and replaces the avoided ones.
    pub(crate) fn update(&self, tasks: &BTreeSet<SocketAddr>, avoided: BTreeSet<IpAddr>) {
        let mut state = lock(&self.state);
        state.latencies.retain(|task, _| tasks.contains(task));
        state.ejected.retain(|task| tasks.contains(task));
        self.avoided.send_replace(avoided);
    }

    /// Returns the tasks to try: in this order, but ejected ones last.
    pub(crate) fn candidates(&self, tasks: impl Iterator<Item = Target>, is_sticky: bool) -> Candidates {
        let mut state = lock(&self.state);
        if state.ejected.is_empty() {
            return Candidates { left: tasks.take(TRIES).map(|task| task.addr).collect(), is_sticky };
        }
        let mut tasks = tasks.peekable();
        let mut draw = 0;
        // All other tasks take over its share, not only the next one.
        if !is_sticky && tasks.peek().is_some_and(|first| state.ejected.contains(&first.addr)) {
            state.diverted += 1;
            draw = state.diverted;
        }
        let (ejected, others): (Vec<_>, Vec<_>) = tasks.partition(|task| state.ejected.contains(&task.addr));
        let left = route::order(&others, draw).chain(ejected).take(TRIES).map(|task| task.addr).collect();
        Candidates { left, is_sticky }
    }

    /// Connects to the first candidate, and to the next one too if that fails or takes unusually long. Removes the winner and
    /// those that failed. None if all have failed.
    pub(crate) async fn connect(self: &Arc<Self>, tasks: &mut Candidates) -> Option<(SocketAddr, TcpStream)> {
        let (results, mut finished) = mpsc::unbounded_channel();
        let mut begun = 0;
        while !tasks.left.is_empty() {
            let mut head_start = PATIENCE;
            if let Some(task) = tasks.left.get(begun) {
                begun += 1;
                let latency = lock(&self.state).latencies.get(task).copied().unwrap_or_default();
                head_start =
                    HEAD_START + latency + if tasks.is_sticky { RETRANSMISSION } else { Duration::ZERO };
                self.attempts.spawn(Arc::clone(self).attempt(*task, results.clone()));
            }
            let Ok(Some((task, stream))) = timeout(head_start, finished.recv()).await else { continue };
            let at = tasks.left.iter().position(|one| *one == task)?;
            tasks.left.remove(at);
            begun -= 1;
            if let Some(stream) = stream {
                return Some((task, stream));
            }
        }
        None
    }

    /// Connects to a task and records the result, also if another one has won meanwhile.
    async fn attempt(
        self: Arc<Self>,
        task: SocketAddr,
        results: mpsc::UnboundedSender<(SocketAddr, Option<TcpStream>)>,
    ) {
        let stream = self.open(task).await;
        let is_ejected = stream.as_ref().is_err_and(|error| {
            debug!(task.addr = %task, %error, "task does not accept connections");
            is_of_task(error) && lock(&self.state).ejected.insert(task)
        });
        // A connection that has lost is closed.
        drop(results.send((task, stream.ok())));
        if !is_ejected {
            return;
        }
        for _ in 0..MOST_CHECKS {
            sleep(CHECK_EVERY).await;
            if !self.is_ejected(task) || self.open(task).await.is_ok() {
                return;
            }
        }
        lock(&self.state).ejected.remove(&task);
    }

    async fn open(&self, task: SocketAddr) -> io::Result<TcpStream> {
        let began = Instant::now();
        let stream = timeout(PATIENCE, TcpStream::connect(task)).await??;
        crate::socket::configure(&stream)?;
        let mut state = lock(&self.state);
        // It rises in steps, because one retransmission does not make a task distant.
        let latency = state.latencies.entry(task).or_default();
        *latency = began.elapsed().min(*latency + HEAD_START);
        state.ejected.remove(&task);
        Ok(stream)
    }

    pub(crate) fn is_ejected(&self, task: SocketAddr) -> bool {
        lock(&self.state).ejected.contains(&task)
    }

    /// Waits until the node of a task is unreachable while that of a candidate is not, and removes the unreachable candidates.
    pub(crate) async fn until_avoided(&self, task: SocketAddr, others: &mut Candidates) {
        let is_lost = |avoided: &BTreeSet<IpAddr>| {
            avoided.contains(&task.ip()) && others.left.iter().any(|other| !avoided.contains(&other.ip()))
        };
        // Fails only without a sender, which exists as long as this.
        if let Ok(avoided) = self.avoided.subscribe().wait_for(is_lost).await {
            others.left.retain(|other| !avoided.contains(&other.ip()));
        }
    }
}

/// False for an error of this host, such as a lack of ports or descriptors.
fn is_of_task(error: &io::Error) -> bool {
    use ErrorKind::{ConnectionRefused, HostUnreachable, NetworkUnreachable, TimedOut};
    matches!(error.kind(), TimedOut | ConnectionRefused | HostUnreachable | NetworkUnreachable)
}
