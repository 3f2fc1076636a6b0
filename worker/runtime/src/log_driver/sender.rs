//! [`Sender`]: sends the lines of one container, batch by batch, and repeats a batch until it is accepted.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use swarm_sys::lock;
use swarm_types::container::LogDriver;
use swarm_types::container::log::Collector;
use swarm_worker_core::log_delivery::{AFTER_REMOVAL, Attempt, Delivery, STALLED};
use swarm_worker_shim::config::Forwarding;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::address::Addresses;
use super::connection::Connection;
use super::format::{self, Batch, Format};
use super::queue::Queue;
use crate::container::DirectoryWatch;

/// Interval at which the log is read without an event. The end of a container causes none.
const POLL: Duration = Duration::from_secs(1);

/// The container of a sender, and the receiver of its reports.
pub(super) trait Source {
    /// Returns the number of the container's last start, if it writes no more.
    fn ended_run(&self) -> Option<u32>;
    /// Reports that the sender ends after this run, or in any case. False if the container was started again.
    fn finish(&self, run: Option<u32>) -> bool;
    /// Adds to the numbers of lines.
    fn count(&self, sent: u64, dropped: u64);
    /// Sets the reason why nothing can be sent; empty: it can.
    fn set_error(&self, error: String);
}

pub(super) struct Sender<S> {
    source: S,
    driver: LogDriver,
    collector: Collector,
    addresses: Addresses,
    queue: Arc<Mutex<Queue>>,
    format: Box<dyn Format>,
    /// Lines that were read and are not sent yet.
    batch: Batch,
    connection: Option<Connection>,
    delivery: Delivery,
}

impl<S: Source> Sender<S> {
    pub(super) fn new(settings: &Forwarding, queue: Arc<Mutex<Queue>>, source: S) -> io::Result<Sender<S>> {
        let driver = super::driver(settings);
        let collector = driver.collector().map_err(io::Error::other)?;
        let collector = collector.ok_or_else(|| io::Error::other("the log driver has no collector"))?;
        let format = format::new(settings, collector.transport, format::host_zone);
        let (addresses, batch) = Default::default();
        Ok(Sender {
            source,
            driver,
            collector,
            addresses,
            queue,
            format,
            batch,
            connection: None,
            delivery: Delivery::default(),
        })
    }

    pub(super) fn address(&self) -> String {
        self.collector.to_string()
    }

    /// Returns when the container has ended and all lines are sent, or some time after it is `removed`.
    pub(super) async fn run(mut self, removed: CancellationToken) {
        let expired = async {
            removed.cancelled().await;
            sleep(AFTER_REMOVAL).await;
        };
        tokio::select! {
            () = self.send_all() => {}
            () = expired => self.drop_rest(),
        }
    }

    async fn send_all(&mut self) {
        // The kernel limits the watches of each user: without one, the log is read at intervals.
        let mut changes = DirectoryWatch::new(lock(&self.queue).dir()).ok();
        loop {
            match self.step(&mut changes).await {
                Ok(Some(run)) => {
                    if let Some(connection) = self.connection.take() {
                        connection.close().await;
                    }
                    lock(&self.queue).commit(Some(run));
                    if self.source.finish(Some(run)) {
                        return;
                    }
                }
                Ok(None) => {}
                Err(error) => {
                    self.connection = None;
                    self.source.set_error(error.to_string());
                    sleep(self.delivery.pause_after(Attempt::Failed)).await;
                }
            }
        }
    }

    /// Sends one batch, or waits for lines. Returns the container's run when all its lines are sent.
    async fn step(&mut self, changes: &mut Option<DirectoryWatch>) -> io::Result<Option<u32>> {
        if self.batch.lines == 0 {
            self.fill()?;
        }
        // A container may write its last lines between the first read and its end.
        if let Some(run) = (self.batch.lines == 0).then(|| self.source.ended_run()).flatten() {
            self.fill()?;
            if self.batch.lines == 0 {
                return Ok(Some(run));
            }
        }
        // Connected even without lines, so that a wrong address is reported at once.
        let usable = self.connection.take().and_then(Connection::if_usable);
        let connection = self.connection.insert(match usable {
            Some(connection) => connection,
            None => Connection::open(&self.collector, &self.driver, &mut self.addresses).await?,
        });
        if self.batch.lines == 0 {
            self.source.set_error(String::new());
            match changes {
                Some(changes) => drop(timeout(POLL, changes.changed()).await),
                None => sleep(POLL).await,
            }
            return Ok(None);
        }
        let attempt = if self.batch.is_full() { Attempt::SentFull } else { Attempt::SentAll };
        {
            // The connection is kept, because a new one would repeat the batch.
            let mut sending = std::pin::pin!(connection.send(&mut self.batch));
            match timeout(STALLED, &mut sending).await {
                Ok(result) => result?,
                Err(_) => {
                    self.source.set_error("the collector does not accept data".into());
                    sending.await?;
                }
            }
        }
        let Batch { lines, skipped, refused, .. } = std::mem::take(&mut self.batch);
        lock(&self.queue).commit(None);
        self.source.count(lines.saturating_sub(skipped + refused), refused);
        self.source.set_error(String::new());
        match self.delivery.pause_after(attempt) {
            Duration::ZERO => tokio::task::yield_now().await,
            pause => sleep(pause).await,
        }
        Ok(None)
    }

    fn fill(&mut self) -> io::Result<()> {
        let (read, missed) = {
            let mut queue = lock(&self.queue);
            let read = queue.read(|line| {
                self.batch.lines += 1;
                self.format.add(line, &mut self.batch);
                !self.batch.is_full()
            });
            (read, queue.take_missed())
        };
        if missed > 0 {
            self.source.count(0, missed);
        }
        read.map_err(|e| io::Error::other(format!("read the log: {e}")))
    }

    fn drop_rest(&mut self) {
        let mut lines = self.batch.lines;
        let mut queue = lock(&self.queue);
        let _counted_so_far = queue.read(|_| {
            lines += 1;
            true
        });
        lines += queue.take_missed();
        drop(queue);
        self.source.count(0, lines);
        self.source.finish(None);
    }
}
