//! [`Frozen`]: containers that stand still while the last changes of their volumes are saved. Others start with these volumes
//! afterwards ([`Still`]).
//!
//! If the daemon is killed, another process thaws them: the one that saves the volumes, or `swarmd-shim --thaw`. Their IDs are in a
//! file too, for the next daemon, in case both are killed.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use swarm_worker_executor::ExecError;
use swarm_worker_shim::config::Mount;
use swarm_worker_volume::Turn;
use swarm_worker_volume::saved::Process;
use tokio::process::Child;
use tokio::sync::{OwnedMutexGuard, watch};
use tokio::time::{Instant, sleep, timeout_at};

use super::super::containers::NodeContainers;
use super::super::temporary;
use super::NodeVolumes;
use crate::container::State;

/// Start of the names of files with IDs.
const RECORD: &str = "frozen-";
/// Time for all threads of a container to stop. One that waits for a slow disk takes longest.
const PATIENCE: Duration = Duration::from_secs(5);
/// Longest time for which containers are frozen.
pub(super) const FROZEN_MAX: Duration = Duration::from_secs(30);
/// Part of a limit that is left for the thaw.
pub(super) const THAW: Duration = Duration::from_millis(100);
/// Longest time for which a container waits to start: others are not frozen for so long.
const START_MAX: Duration = Duration::from_secs(60);

/// Volumes with which no container starts until this is dropped.
pub(super) struct Still {
    names: watch::Sender<BTreeSet<String>>,
    /// Two backups of one container would let it continue too early.
    _only: OwnedMutexGuard<()>,
}

impl Drop for Still {
    fn drop(&mut self) {
        self.names.send_replace(BTreeSet::new());
    }
}

/// Containers that are frozen until this is dropped.
pub(super) struct Frozen {
    containers: NodeContainers,
    ids: BTreeSet<String>,
    /// Writers that were frozen already, and stay so.
    paused: BTreeSet<String>,
    record: PathBuf,
    /// Killed after the thaw, and before the next freeze can begin.
    watchdog: Option<Child>,
    still: Still,
    /// Time shortly before the first one was frozen.
    pub(super) since: Instant,
}

/// State of the containers that can write to volumes.
pub(super) enum Writers {
    /// None runs, and none starts until this is dropped.
    Stopped(Still),
    Frozen(Box<Frozen>),
    /// They cannot be frozen on this machine.
    Running,
}

impl Frozen {
    /// True if a container is neither frozen nor has ended.
    fn runs(&self, id: &str) -> bool {
        let containers = self.containers.with(id);
        !containers.is_frozen(id) && !containers.processes(id).is_empty()
    }
}

impl Writers {
    /// Fails if a container has started meanwhile, as it had waited for too long, or if one was unpaused.
    pub(super) fn check(&self) -> Result<(), ExecError> {
        if let Writers::Frozen(frozen) = self
            && let Some(id) = frozen.ids.union(&frozen.paused).find(|id| frozen.runs(id))
        {
            return Err(ExecError::Temporary(format!(
                "read volumes: container {id} was unpaused in the meantime: try again"
            )));
        }
        let still = match self {
            Writers::Stopped(still) => still,
            Writers::Frozen(frozen) => &frozen.still,
            Writers::Running => return Ok(()),
        };
        if !still.names.borrow().is_empty() {
            return Ok(());
        }
        Err(ExecError::Temporary(format!(
            "read volumes: a container that uses them started after waiting for {} s: try again",
            START_MAX.as_secs()
        )))
    }
}

impl NodeVolumes {
    /// Returns the running containers that can write to one of these volumes.
    pub(super) fn writers(&self, names: &[String]) -> Result<BTreeSet<String>, ExecError> {
        let data: Vec<PathBuf> = names.iter().map(|name| self.store.data(name)).collect();
        let mut ids = BTreeSet::new();
        for containers in self.containers.all() {
            for (id, state) in containers.list().map_err(temporary)? {
                let writes = |mount: &Mount| matches!(mount, Mount::Bind { source, read_only: false, .. } if data.contains(source));
                let runs = !matches!(state, State::Created | State::Exited(_));
                if runs && containers.config(&id).is_some_and(|config| config.mounts.iter().any(writes)) {
                    ids.insert(id);
                }
            }
        }
        Ok(ids)
    }

    /// Keeps containers from starting with these volumes, and waits for those that are being started.
    async fn hold_still(&self, names: &[String]) -> Result<Still, ExecError> {
        let only = self.freezing.clone().lock_owned().await;
        self.still.send_replace(names.iter().cloned().collect());
        let still = Still { names: self.still.clone(), _only: only };
        let until = Instant::now() + PATIENCE;
        while self.store.has_starts(names) {
            if Instant::now() > until {
                let names = names.join(", ");
                return Err(ExecError::Temporary(format!(
                    "freeze containers: one has been starting with {names} for {} s: try again later",
                    PATIENCE.as_secs()
                )));
            }
            sleep(Duration::from_millis(5)).await;
        }
        Ok(still)
    }

    /// Locks the volumes of a container against copies while it starts. Waits until they are not frozen.
    pub(in crate::executor) async fn hold_for_start(&self, id: &str) -> Result<Turn, ExecError> {
        let names: Vec<String> = self.of_container(id).into_iter().map(|(name, _)| name).collect();
        let mut still = self.still.subscribe();
        let is_free = |still: &BTreeSet<String>| names.iter().all(|name| !still.contains(name));
        let until = Instant::now() + START_MAX;
        loop {
            // Afterwards, as `hold_still` looks at these locks after it has set the names.
            let turn = self.store.hold_for_start(names.clone()).map_err(temporary)?;
            if is_free(&still.borrow()) {
                return Ok(turn);
            }
            drop(turn);
            if timeout_at(until, still.wait_for(is_free)).await.is_err() {
                // The container goes first, and the backup fails: see `Writers::check`.
                self.still.send_replace(BTreeSet::new());
            }
        }
    }

    /// Freezes all containers that can write to these volumes, but for those that a user has paused. `process` thaws them if
    /// this daemon ends; without one, a process is started for that.
    pub(super) async fn freeze(
        &self,
        names: &[String],
        process: Option<&mut Process>,
    ) -> Result<Writers, ExecError> {
        let still = self.hold_still(names).await?;
        let running = self.writers(names)?;
        if running.is_empty() {
            return Ok(Writers::Stopped(still));
        }
        let (paused, ids): (BTreeSet<String>, BTreeSet<String>) =
            running.into_iter().partition(|id| self.containers.with(id).is_frozen(id));
        let record = self.saving.dir.join(format!("{RECORD}{}", self.saving.number()));
        // Not synced: no container is frozen after a power loss.
        fs::write(&record, ids.iter().map(|id| format!("{id}\n")).collect::<String>()).map_err(|e| {
            ExecError::Temporary(format!("freeze containers: write {}: {e}", record.display()))
        })?;
        // From here on, dropping this thaws them.
        let containers = self.containers.clone();
        let mut frozen =
            Frozen { containers, ids, paused, record, watchdog: None, still, since: Instant::now() };
        let freezers: Vec<PathBuf> =
            frozen.ids.iter().filter_map(|id| self.containers.with(id).freezer(id)).collect();
        match process {
            Some(process) => process.set_freezers(&freezers).await,
            None if freezers.is_empty() => {}
            None => {
                let started = self.containers.tasks.start_watchdog(&freezers);
                frozen.watchdog = started
                    .inspect_err(|error| tracing::warn!(%error, "containers are frozen without a watchdog"))
                    .ok();
            }
        }
        for id in &frozen.ids {
            if let Err(error) = self.containers.with(id).freeze(id, true) {
                if self.containers.with(id).processes(id).is_empty() {
                    continue; // it has ended meanwhile
                }
                tracing::warn!(task.id = id, %error, "a container cannot be frozen for a backup or snapshot");
                return Ok(Writers::Running);
            }
        }
        let until = Instant::now() + PATIENCE;
        while !frozen.ids.iter().all(|id| self.containers.with(id).stands_still(id)) {
            if Instant::now() > until {
                tracing::warn!("containers did not freeze in time for a backup or snapshot");
                return Ok(Writers::Running);
            }
            sleep(Duration::from_millis(1)).await;
        }
        Ok(Writers::Frozen(Box::new(frozen)))
    }

    /// Lets the containers continue that an earlier daemon has frozen.
    pub(in crate::executor) fn thaw_left_over(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.saving.dir)?.flatten() {
            if entry.file_name().to_string_lossy().starts_with(RECORD) {
                let ids = fs::read_to_string(entry.path())?;
                thaw(&self.containers, ids.lines(), &entry.path());
            }
        }
        Ok(())
    }
}

/// Lets containers continue. If one of them cannot, the record stays for the next daemon.
fn thaw<'a>(containers: &NodeContainers, ids: impl Iterator<Item = &'a str>, record: &Path) {
    let mut all_continue = true;
    for id in ids {
        match containers.with(id).freeze(id, false) {
            // It has ended meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                tracing::error!(task.id = id, %error, "a container stays frozen after a backup or snapshot: unpause it");
                all_continue = false;
            }
            Ok(()) => {}
        }
    }
    if all_continue && let Err(error) = fs::remove_file(record) {
        tracing::warn!(path = %record.display(), %error, "the record of frozen containers cannot be removed");
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        thaw(&self.containers, self.ids.iter().map(String::as_str), &self.record);
        drop(self.watchdog.take());
    }
}
