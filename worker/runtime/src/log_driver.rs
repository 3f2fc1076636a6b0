//! Log drivers: [`LogForwarder`] sends the lines of containers to the journal, syslog, GELF and Fluentd.
//!
//! A supervisor only writes the container's log. That log is the queue of all drivers, so a collector that is slow or down
//! neither blocks a container nor uses memory, and the next daemon continues where this one has stopped.
//!
//! ```text
//! queue.rs ──lines──▶ format.rs ──batch──▶ connection.rs ──▶ collector        sender.rs: the loop of one container
//! ```

mod address;
mod connection;
mod format;
mod queue;
mod sender;
#[cfg(test)]
mod tests;
mod tls;

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use swarm_sys::lock;
use swarm_types::container::LogDriver;
use swarm_types::time::Clock;
use swarm_worker_executor::CollectorState;
use swarm_worker_shim::config::{Forwarding, LogTarget};
use tokio::runtime::Runtime;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::container::{Containers, State};
use queue::Queue;
use sender::{Sender, Source};

/// Time for which a container that has ended, and lines that were dropped, count as a current problem.
const RECENT: Duration = Duration::from_secs(10 * 60);

/// Sends the lines of this node's containers. It has a thread of its own, so that it uses at most one CPU.
pub(crate) struct LogForwarder {
    /// Started for the first container that has a collector.
    runtime: Mutex<Option<Runtime>>,
    registry: Arc<Mutex<Registry>>,
    clock: Arc<dyn Clock>,
}

/// Name of a driver, and the address of its collector.
type Key = (String, String);

#[derive(Default)]
struct Registry {
    /// Containers that may have lines to send, by ID.
    active: BTreeMap<String, Active>,
    totals: BTreeMap<Key, Totals>,
}

struct Active {
    key: Key,
    containers: Containers,
    queue: Arc<Mutex<Queue>>,
    /// Reason why nothing can be sent; empty: it can.
    error: String,
    /// Number of the container's latest start.
    run: u32,
    removed: CancellationToken,
}

#[derive(Default)]
struct Totals {
    sent: u64,
    dropped: u64,
    dropped_at: Option<Instant>,
}

impl LogForwarder {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> LogForwarder {
        LogForwarder { runtime: Mutex::default(), registry: Arc::default(), clock }
    }

    /// Begins to send the lines of a container that were not sent yet, if it has a collector.
    pub(crate) fn start(&self, containers: &Containers, id: &str) -> io::Result<()> {
        let Some(LogTarget::Forward(settings)) = containers.config(id).map(|config| config.log_target) else {
            return Ok(());
        };
        let mut registry = lock(&self.registry);
        if let Some(active) = registry.active.get_mut(id) {
            active.run = settings.run;
            return Ok(());
        }
        let queue = Queue::open(&containers.bundle(id).log())?;
        if queue.is_finished(settings.run) {
            return Ok(());
        }
        let queue = Arc::new(Mutex::new(queue));
        let entry =
            Entry { registry: Arc::clone(&self.registry), containers: containers.clone(), id: id.to_owned() };
        let sender = Sender::new(&settings, Arc::clone(&queue), entry)?;
        let (key, removed) = ((settings.driver.clone(), sender.address()), CancellationToken::new());
        let mut runtime = lock(&self.runtime);
        let runtime = match &mut *runtime {
            Some(runtime) => runtime,
            none => {
                let mut builder = tokio::runtime::Builder::new_multi_thread();
                none.insert(builder.worker_threads(1).thread_name("swarmd-logs").enable_all().build()?)
            }
        };
        runtime.spawn(sender.run(removed.clone()));
        registry.totals.entry(key.clone()).or_default();
        let (containers, run) = (containers.clone(), settings.run);
        registry
            .active
            .insert(id.to_owned(), Active { key, containers, queue, error: String::new(), run, removed });
        Ok(())
    }

    /// True if a container may have lines to send.
    pub(crate) fn is_active(&self, id: &str) -> bool {
        lock(&self.registry).active.contains_key(id)
    }

    /// Opens the remaining files of a container that has ended and is about to be removed. Its lines are then sent for a
    /// limited time.
    pub(crate) fn release(&self, id: &str) {
        let found =
            lock(&self.registry).active.get(id).map(|one| (Arc::clone(&one.queue), one.removed.clone()));
        let Some((queue, removed)) = found else { return };
        if let Err(error) = lock(&queue).open_all() {
            tracing::warn!(task.id = id, %error, "cannot open the log: its last lines are not sent");
        }
        removed.cancel();
    }

    /// Waits until all collectors that respond have the lines of containers that have ended, but no longer than `limit`.
    pub(crate) async fn flush(&self, limit: Duration) {
        let end = Instant::now() + limit;
        while Instant::now() < end && lock(&self.registry).active.values().any(|one| one.error.is_empty()) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Returns the state of each collector that was used since the daemon started.
    pub(crate) fn collectors(&self) -> Vec<CollectorState> {
        let (registry, now) = (lock(&self.registry), self.clock.wall());
        // Ended tasks stay in the history, also after the address of their service was corrected.
        let is_current = |id: &str, active: &Active| {
            active.error.is_empty()
                || match active.containers.state(id) {
                    Ok(Some(State::Exited(exit))) => {
                        Duration::from_millis(now.as_millis().saturating_sub(exit.finished_at_ms)) < RECENT
                    }
                    Ok(None | Some(State::Created)) => false,
                    Ok(Some(_)) | Err(_) => true,
                }
        };
        let state = |(key, totals): (&Key, &Totals)| {
            let users = registry.active.iter().filter(|(id, one)| one.key == *key && is_current(id, one));
            let errors = Vec::from_iter(users.map(|(_, one)| one.error.as_str()));
            CollectorState {
                driver: key.0.clone(),
                address: key.1.clone(),
                containers: u32::try_from(errors.len()).unwrap_or(u32::MAX),
                error: errors.into_iter().max().unwrap_or_default().to_owned(),
                sent_lines: totals.sent,
                dropped_lines: totals.dropped,
                has_dropped_recently: totals.dropped_at.is_some_and(|at| at.elapsed() < RECENT),
            }
        };
        registry.totals.iter().map(state).collect()
    }
}

impl Drop for LogForwarder {
    fn drop(&mut self) {
        if let Some(runtime) = lock(&self.runtime).take() {
            runtime.shutdown_background();
        }
    }
}

fn driver(settings: &Forwarding) -> LogDriver {
    LogDriver { name: settings.driver.clone(), options: settings.options.clone() }
}

/// A container with its entry in the registry.
struct Entry {
    registry: Arc<Mutex<Registry>>,
    containers: Containers,
    id: String,
}

impl Source for Entry {
    fn ended_run(&self) -> Option<u32> {
        // Read first: a start sets it after the state has ceased to be `Exited`.
        let run = lock(&self.registry).active.get(&self.id).map_or(0, |active| active.run);
        matches!(self.containers.state(&self.id), Ok(None | Some(State::Exited(_)))).then_some(run)
    }

    fn finish(&self, run: Option<u32>) -> bool {
        let mut registry = lock(&self.registry);
        let is_latest =
            registry.active.get(&self.id).is_none_or(|active| run.is_none_or(|run| run == active.run));
        if is_latest {
            registry.active.remove(&self.id);
        }
        is_latest
    }

    fn count(&self, sent: u64, dropped: u64) {
        let Registry { active, totals } = &mut *lock(&self.registry);
        let Some(key) = active.get(&self.id).map(|active| &active.key) else { return };
        let Some(totals) = totals.get_mut(key) else { return };
        (totals.sent, totals.dropped) = (totals.sent + sent, totals.dropped + dropped);
        if dropped > 0 && totals.dropped_at.replace(Instant::now()).is_none_or(|at| at.elapsed() >= RECENT) {
            tracing::warn!(task.id = self.id, collector = key.1, lines = dropped, "log lines were dropped");
        }
    }

    fn set_error(&self, error: String) {
        let mut registry = lock(&self.registry);
        let Some(active) = registry.active.get_mut(&self.id) else { return };
        let (id, collector) = (&self.id, &active.key.1);
        match (active.error.is_empty(), error.is_empty()) {
            (true, false) => tracing::warn!(task.id = id, collector, error, "cannot send logs: retrying"),
            (false, true) => tracing::info!(task.id = id, collector, "sending logs again"),
            _ => {}
        }
        active.error = error;
    }
}
