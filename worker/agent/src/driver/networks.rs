//! Applies the network set and writes it to disk. Only one of each runs at a time, always with the newest set.

use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use swarm_types::network::set::{NetworkReport, NetworkSet};
use tracing::{Instrument, debug, error, warn};

use super::{Done, Driver};
use crate::network_file;
use crate::session::Order;

/// Pause between two writes of the file, so that many small changes need only one write. Each write is of the whole set, so
/// the pause is [`PAUSE_PER_TASK`] for each task in it, within these limits.
const KEEP_PAUSE: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(1)];
const PAUSE_PER_TASK: Duration = Duration::from_millis(4);
/// Delay before a set is applied again after a panic.
const PANIC_PAUSE: Duration = Duration::from_secs(1);

/// Work on the network set: `wanted` and `unkept` are pending, `applying` and `keeping` are in progress.
pub(super) struct Networks {
    file: PathBuf,
    /// Set of the last daemon, until it is passed to the core.
    pub(super) stored: Option<NetworkSet>,
    wanted: Option<(u64, Arc<NetworkSet>)>,
    applying: bool,
    unkept: Option<Arc<NetworkSet>>,
    keeping: bool,
}

impl Networks {
    pub(super) fn new(file: PathBuf) -> Self {
        Self { file, stored: None, wanted: None, applying: false, unkept: None, keeping: false }
    }

    /// True if the file is being written or has to be written: its folder cannot be removed yet.
    pub(super) fn is_keeping(&self) -> bool {
        self.keeping || self.unkept.is_some()
    }
}

/// True if this host does not have the address that the node had in the set.
pub(super) fn is_of_another_address(set: &NetworkSet) -> bool {
    set.own
        .as_ref()
        .and_then(|own| own.addr)
        .is_some_and(|addr| std::net::UdpSocket::bind((addr, 0)).is_err())
}

impl Driver {
    pub(super) fn restore_networks(&mut self) {
        if let Some(set) = self.networks.stored.take().filter(|_| !self.leaving) {
            self.handle(swarm_worker_core::agent::Input::NetworksRestored(Arc::new(set)));
        }
    }

    pub(super) fn want_networks(&mut self, turn: u64, set: Arc<NetworkSet>) {
        self.agent.containers.set_networks(&set);
        self.agent.executor.networks().receive(Arc::clone(&set));
        self.networks.wanted = Some((turn, Arc::clone(&set)));
        self.networks.unkept = (!self.agent.executor.networks().discards_sets()).then_some(set);
        self.apply_networks();
        self.keep_networks();
    }

    /// Handles the end of an attempt to apply the set of this turn. `good`: false if it panicked.
    pub(super) fn networks_applied(&mut self, turn: u64, set: Arc<NetworkSet>, good: bool) {
        self.networks.applying = false;
        if good {
            self.handle(swarm_worker_core::agent::Input::NetworksApplied(turn));
        } else {
            self.networks.wanted.get_or_insert((turn, set));
        }
        self.apply_networks();
    }

    pub(super) fn networks_kept(&mut self) {
        self.networks.keeping = false;
        self.keep_networks();
    }

    fn apply_networks(&mut self) {
        if self.networks.applying {
            return;
        }
        let Some((turn, set)) = self.networks.wanted.take() else { return };
        self.networks.applying = true;
        let executor = Arc::clone(&self.agent.executor);
        let work = async move {
            let work = AssertUnwindSafe(executor.networks().apply(Arc::clone(&set))).catch_unwind();
            let good = work.await.is_ok();
            if !good {
                error!("applying the networks panicked, trying again");
                tokio::time::sleep(PANIC_PAUSE).await;
            }
            Done::NetworksApplied(turn, set, good)
        };
        self.running.spawn(work.in_current_span());
    }

    fn keep_networks(&mut self) {
        if self.networks.keeping {
            return;
        }
        let Some(set) = self.networks.unkept.take() else { return };
        self.networks.keeping = true;
        let file = self.networks.file.clone();
        let tasks: usize = set.networks.values().map(|entry| entry.endpoints.len()).sum();
        let [shortest, longest] = KEEP_PAUSE;
        let pause = (PAUSE_PER_TASK * u32::try_from(tasks).unwrap_or(u32::MAX)).clamp(shortest, longest);
        let work = async move {
            let written = tokio::task::spawn_blocking(move || keep(&file, &set)).await;
            // A write is cancelled only before it begins, when the daemon ends. The managers send the set to
            // the next daemon.
            if let Err(e) = written
                && e.is_panic()
            {
                error!(error = %e, "writing the networks panicked");
            }
            tokio::time::sleep(pause).await;
            Done::NetworksKept
        };
        self.running.spawn(work.in_current_span());
    }

    /// Writes a pending set to disk when the driver ends.
    pub(super) fn flush_networks(&mut self) {
        if let Some(set) = self.networks.unkept.take() {
            keep(&self.networks.file, &set);
        }
    }

    pub(super) fn report_networks(&mut self, report: Box<NetworkReport>) {
        for problem in &report.problems {
            debug!(subject = problem.subject, problem = problem.text, "network problem");
        }
        // If the queue does not accept the report, the session is ending, and the next one sends a complete report.
        if let Some(orders) = &self.orders
            && orders.try_send(Order::ReportNetworks(report)).is_err()
        {
            debug!("session is ending, the network report is sent in the next one");
        }
    }
}

fn keep(file: &std::path::Path, set: &NetworkSet) {
    if let Err(e) = network_file::write(file, set) {
        warn!(file = %file.display(), error = %e, "cannot store the networks for a restart of the daemon");
    }
}
