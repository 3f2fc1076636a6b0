//! [`DiskPressure`]: watches the disk with the node's state, frees space, and reports when that is not enough.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use swarm_sys::file;
use swarm_sys::walk::usage;
use swarm_types::time::Clock;
use swarm_worker_core::disk_pressure::{Consumer, Pressure, Shortage, describe};
use swarm_worker_core::image_collection::Disk;
use swarm_worker_executor::ExecError;
use swarm_worker_volume::{POOL_IMAGE, Volumes};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::containers::NodeContainers;
use super::images::Collector;
use super::{blocking, temporary};

/// Interval of the measurements, and the shortest time between two.
const PERIOD: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(500);
/// Interval of collections, unless the disk has just passed its limit or is under pressure.
const COLLECTION_PERIOD: Duration = Duration::from_secs(60);
/// Interval at which the consumers are measured again, which reads all their directories.
const REPORT_PERIOD: Duration = Duration::from_secs(600);
/// Space for containers on a full disk: the task that has filled it stops only when its successor is prepared.
const RESERVE: &str = ".disk-reserve";
const RESERVE_BYTES: usize = 1 << 20;

pub(super) struct DiskPressure {
    collector: Arc<Collector>,
    contents: Contents,
    clock: Arc<dyn Clock>,
    report: watch::Sender<String>,
    has_pull_failed: AtomicBool,
    failed: Notify,
}

impl DiskPressure {
    pub(super) fn new(collector: Arc<Collector>, contents: Contents, clock: Arc<dyn Clock>) -> Self {
        let (report, has_pull_failed) = (watch::Sender::default(), AtomicBool::new(false));
        DiskPressure { collector, contents, clock, report, has_pull_failed, failed: Notify::new() }
    }

    /// Returns the description of the shortage, which is empty while the disk has room.
    pub(super) fn report(&self) -> watch::Receiver<String> {
        self.report.subscribe()
    }

    /// Requests a measurement now, because a task could not be prepared.
    pub(super) fn note_failure(&self, error: &ExecError) {
        self.has_pull_failed.fetch_or(error.is_disk_full(), Ordering::Relaxed);
        self.failed.notify_one();
    }

    /// Frees space for a task that is about to start: its predecessor may have filled the disk, and has just ended.
    pub(super) async fn make_room(&self) {
        if !self.report.borrow().is_empty() {
            self.collector.collect(self.collector.rules).await;
        }
    }

    /// Watches the disk. Never returns.
    pub(super) async fn run(&self) {
        let (mut pressure, mut has_failed, mut was_over) = (Pressure::default(), false, false);
        let (mut collected_at, mut reported) = (Instant::now(), (None, Instant::now()));
        loop {
            let (rules, mut disk) = (self.collector.rules, self.collector.disk().await);
            let is_over =
                |disk: &Result<Disk, _>| disk.as_ref().is_ok_and(|disk| disk.excess(rules).is_some());
            let is_short = disk
                .as_ref()
                .is_ok_and(|disk| pressure.clone().update(*disk, false, self.clock.now()).is_some());
            if collected_at.elapsed() > COLLECTION_PERIOD || is_over(&disk) && (!was_over || is_short) {
                self.collector.collect(rules).await;
                (collected_at, disk) = (Instant::now(), self.collector.disk().await);
            }
            was_over = is_over(&disk);
            // `DiskCheck` reports a disk that fails.
            if let Ok(disk) = disk {
                let has_pull_failed = self.has_pull_failed.swap(false, Ordering::Relaxed);
                let shortage = pressure.update(disk, has_pull_failed, self.clock.now());
                self.adjust_reserve(shortage, has_failed).await;
                if shortage != reported.0 || shortage.is_some() && reported.1.elapsed() > REPORT_PERIOD {
                    self.publish(shortage, disk).await;
                    reported = (shortage, Instant::now());
                }
            }
            tokio::time::sleep(PAUSE).await;
            has_failed = tokio::time::timeout(PERIOD - PAUSE, self.failed.notified()).await.is_ok();
        }
    }

    async fn adjust_reserve(&self, shortage: Option<Shortage>, has_failed: bool) {
        let path = self.contents.dir.join(RESERVE);
        let adjusted = blocking(move || match shortage {
            None if !path.exists() => file::reserve(&path, RESERVE_BYTES).map_err(temporary),
            Some(Shortage::Space) if has_failed => file::remove_if_exists(&path).map_err(temporary),
            None | Some(_) => Ok(()),
        });
        if let Err(error) = adjusted.await {
            tracing::debug!(%error, "reserved disk space cannot be changed");
        }
    }

    async fn publish(&self, shortage: Option<Shortage>, disk: Disk) {
        let Some(shortage) = shortage else {
            tracing::info!("disk has room again");
            return drop(self.report.send_replace(String::new()));
        };
        // The scheduler must not wait for the measurement.
        if self.report.borrow().is_empty() {
            self.report.send_replace(describe(shortage, disk, &[]));
        }
        let contents = self.contents.clone();
        let consumers = blocking(move || Ok(contents.measure())).await.unwrap_or_default();
        let usage = describe(shortage, disk, &consumers);
        tracing::warn!(usage, "disk is full: new tasks go to other nodes if they can");
        self.report.send_replace(usage);
    }
}

/// What the node stores in its state directory.
#[derive(Clone)]
pub(super) struct Contents {
    pub(super) dir: PathBuf,
    pub(super) containers: NodeContainers,
    pub(super) volumes: Volumes,
}

impl Contents {
    /// Returns the usage of all that is on the disk with the images. Blocks.
    fn measure(&self) -> Vec<Consumer> {
        let own = [
            ("images", "images"),
            ("the build cache", "build"),
            ("staged backups", "volume-backups"),
            ("the volume pool", POOL_IMAGE),
        ];
        let mut paths = Vec::from(own.map(|(name, path)| (name.to_owned(), self.dir.join(path))));
        // The others are on a file server, which may not respond.
        let local = self
            .volumes
            .list_reachable()
            .into_iter()
            .flatten()
            .filter(|(_, record)| record.options.is_empty());
        paths.extend(local.map(|(name, _)| (format!("volume {name}"), self.volumes.data(&name))));
        for containers in self.containers.all() {
            for id in containers.ids().unwrap_or_default() {
                let Some(config) = containers.config(&id) else { continue };
                let owner = match config.labels.get("com.docker.swarm.service.name") {
                    Some(service) => format!("service {service}"),
                    None => format!("container {}", config.hostname),
                };
                paths.push((format!("files of {owner}"), containers.changes_dir(&id)));
                paths.push((format!("logs of {owner}"), containers.bundle(&id).log()));
            }
        }
        let device = |path: &Path| path.metadata().ok().map(|about| about.dev());
        let (disk, mut sums) = (device(&paths[0].1), BTreeMap::<String, (u64, u64)>::new());
        for (name, path) in paths {
            let Some(about) = path.metadata().ok().filter(|about| Some(about.dev()) == disk) else {
                continue;
            };
            let ((bytes, files), sum) = (usage(&path), sums.entry(name).or_default());
            *sum = (sum.0 + bytes + about.blocks() * 512, sum.1 + files + 1);
        }
        sums.into_iter().map(|(name, (bytes, files))| Consumer { name, bytes, files }).collect()
    }
}
