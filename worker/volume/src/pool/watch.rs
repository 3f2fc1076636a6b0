//! [`Watch`]: a thread that lets the pool grow, and deletes snapshots and replaced data when their retention ends.

use std::io;
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use swarm_sys::error::chain;
use swarm_sys::essential;
use swarm_worker_core::pool::to_remove;
use swarm_worker_executor::volume::PoolState;

use super::{RETRY, SNAPSHOTS, space};
use crate::{Reason, Volumes};

/// Time between two measurements of a mounted pool. Programs cannot fill its free GiB within it.
const MEASURE_EVERY: Duration = Duration::from_millis(250);
/// Time between two searches for expired snapshots, and for which a pool stays that is empty.
const CLEAN_EVERY: Duration = Duration::from_secs(60);
/// Time between two removals while space is short. XFS frees blocks in the background.
const EVICT_EVERY: Duration = Duration::from_secs(1);

/// The thread runs until the last clone of this is dropped.
#[derive(Clone)]
pub struct Watch {
    _alive: Arc<()>,
}

impl Volumes {
    /// Starts the thread. It must not depend on the managers, nor wait behind other work: the pool would fill up.
    pub fn watch(&self) -> io::Result<Watch> {
        let alive = Arc::new(());
        let (volumes, weak) = (self.clone(), Arc::downgrade(&alive));
        let handle = thread::Builder::new()
            .name("pool".to_owned())
            .spawn(move || essential::run("the watch of the volume pool", || volumes.run_watch(&weak)))?;
        self.pool.watcher.get_or_init(|| handle.thread().clone());
        Ok(Watch { _alive: alive })
    }

    /// Returns the state of the pool; none if there is none.
    pub fn pool_state(&self) -> Option<PoolState> {
        self.pool.report()
    }

    fn run_watch(&self, alive: &Weak<()>) {
        let (mut cleaned_at, mut logged) = (Instant::now(), String::new());
        let mut cleaner: Option<JoinHandle<()>> = None;
        while alive.strong_count() > 0 {
            let measured = self.measure();
            let error = measured.as_ref().err().map(ToString::to_string).unwrap_or_default();
            if !error.is_empty() && error != logged {
                tracing::error!(error, "the pool cannot be used");
            }
            logged = error;
            let is_short = matches!(measured, Ok(Some(true)));
            let is_due = cleaned_at.elapsed() >= if is_short { EVICT_EVERY } else { CLEAN_EVERY };
            if is_due && cleaner.as_ref().is_none_or(JoinHandle::is_finished) {
                (cleaned_at, cleaner) = (Instant::now(), self.start_cleaner(is_short));
            }
            thread::park_timeout(match (self.pool.exists(), measured) {
                (true, Ok(_)) => MEASURE_EVERY,
                (true, Err(_)) | (false, Ok(Some(_))) => EVICT_EVERY,
                (false, _) => RETRY,
            });
        }
    }

    /// Lets the pool grow. Returns true if snapshots must make room; none if there is no place with snapshots.
    pub(super) fn measure(&self) -> io::Result<Option<bool>> {
        if self.pool.mounted()?.is_some() {
            return Ok(Some(self.pool.grow_or_measure()?.is_short()));
        }
        if !self.dir.join(SNAPSHOTS).exists() {
            return Ok(None);
        }
        Ok(Some(space(&self.dir)?.is_short()))
    }

    /// Cleans in a thread of its own: the removal of many files must not delay the growth.
    fn start_cleaner(&self, is_short: bool) -> Option<JoinHandle<()>> {
        let volumes = self.clone();
        let clean = move || {
            volumes.delete_expired();
            if !volumes.pool.exists() && !volumes.dir.join(SNAPSHOTS).exists() {
                return;
            }
            let cleaned = volumes.clean(is_short).and_then(|()| volumes.pool.remove_if_empty(CLEAN_EVERY));
            if let Err(error) = cleaned {
                tracing::warn!(%error, "old snapshots or an empty pool cannot be removed yet");
            }
        };
        let started = thread::Builder::new().name("pool-cleaner".to_owned()).spawn(clean);
        started.inspect_err(|error| tracing::warn!(%error, "old snapshots cannot be removed yet")).ok()
    }

    /// Removes unfinished snapshots and those whose time is over; if none is over and space is short, the spare trees of standby
    /// copies, or else one other snapshot.
    pub(super) fn clean(&self, is_short: bool) -> io::Result<()> {
        let swept = self.remove_unfinished_snapshots();
        let is_short = is_short && !self.remove_spares()?;
        let all = self.unpinned_snapshots()?;
        for snapshot in to_remove(&all, self.clock.wall(), is_short) {
            let (name, id) = (snapshot.volume.as_str(), snapshot.id.as_str());
            match self.delete_snapshot(name, &snapshot.id, Reason::Expired) {
                Ok(()) => tracing::info!(volume.name = name, snapshot.id = id, is_short, "snapshot removed"),
                Err(e) => {
                    tracing::warn!(
                        volume.name = name,
                        snapshot.id = id,
                        error = chain(&e),
                        "snapshot cannot be removed"
                    );
                }
            }
        }
        swept
    }
}
