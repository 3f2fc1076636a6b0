//! [`StandaloneContainers`]: containers that users start on this node (`docker run`), outside of the
//! cluster's services.
//!
//! `swarm_worker_core::standalone` decides whether a container is restarted; this module does it, and keeps
//! records on disk. The containers run on without a daemon, and the next daemon finds them.

mod container;
mod event;
mod files;
mod limits;
mod link;
mod migration;
mod network;
mod node_network;
mod record;
mod remove;
mod run;
mod volume;
mod wait;

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use swarm_sys::lock;
use swarm_types::id::{IdSource, Seed, TaskId};
use swarm_types::task::STANDALONE;
use swarm_types::time::{Clock, Timestamp};
use swarm_worker_core::standalone::Restart;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub use container::{Container, State, restart_in, restart_out};
pub use link::Link;
pub use wait::Until;

use swarm_worker_executor::{Executor, Refusal};

use crate::event_log::EventLog;
use record::Records;

/// Number of removed containers whose exit codes are kept, for clients that still wait for them.
const REMEMBERED: usize = 1024;
/// Longest wait until the end of a stopped container is recorded.
const SETTLES: Duration = Duration::from_secs(10);

/// Result of a container that ended.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ended {
    /// Exit code of its program.
    pub exit_code: i32,
    /// Error of a container that never ran; empty if it ran.
    pub error: String,
}

/// Standalone containers of this node. Cheap to clone.
#[derive(Clone)]
pub struct StandaloneContainers {
    shared: Arc<Shared>,
}

struct Shared {
    executor: Arc<dyn Executor>,
    clock: Arc<dyn Clock>,
    records: Records,
    ids: Mutex<IdSource>,
    all: Mutex<All>,
    /// Notifies of every change of a container.
    changes: watch::Sender<()>,
    /// Sends the same changes as events with their kind.
    events: Arc<EventLog>,
    /// True once the containers of an earlier daemon are loaded.
    is_ready: watch::Sender<bool>,
    runs: Mutex<JoinSet<()>>,
}

#[derive(Default)]
struct All {
    by_id: BTreeMap<TaskId, Entry>,
    /// Results of removed containers, oldest first.
    gone: VecDeque<(TaskId, Ended)>,
}

struct Entry {
    container: Container,
    /// Number of times that the container has ended.
    ends: u64,
    /// True while a start is in progress.
    starts: bool,
    /// DNS servers of the cluster's networks to which it was connected while it ran.
    resolvers: BTreeMap<swarm_types::id::NetworkId, Vec<std::net::IpAddr>>,
}

impl StandaloneContainers {
    /// Opens the records in the folder `dir`, which is created if necessary. Call
    /// [`StandaloneContainers::restore`] next.
    ///
    /// # Errors
    /// The folder cannot be created.
    pub fn open(
        dir: PathBuf,
        executor: Arc<dyn Executor>,
        clock: Arc<dyn Clock>,
        seed: Seed,
    ) -> std::io::Result<Self> {
        let records = Records::open(dir)?;
        let shared = Shared {
            executor,
            events: EventLog::new(Arc::clone(&clock)),
            clock,
            records,
            ids: Mutex::new(IdSource::new(seed)),
            all: Mutex::default(),
            changes: watch::Sender::new(()),
            is_ready: watch::Sender::new(false),
            runs: Mutex::default(),
        };
        Ok(Self { shared: Arc::new(shared) })
    }

    /// Loads the containers of an earlier daemon and starts those that should run. All other calls wait for this.
    pub async fn restore(&self) {
        self.shared.send_of_images();
        self.shared.restore().await;
        self.shared.is_ready.send_replace(true);
    }

    async fn ready(&self) {
        let mut is_ready = self.shared.is_ready.subscribe();
        // Fails only when the daemon ends.
        let _ended = is_ready.wait_for(|is_ready| *is_ready).await;
    }

    /// Returns all containers, the newest first.
    pub async fn list(&self) -> Vec<Container> {
        self.ready().await;
        let all = lock(&self.shared.all);
        let shown = |entry: &Entry| {
            let mut container = entry.container.clone();
            let is_alive = matches!(container.state, State::Running | State::Paused);
            let health = is_alive.then(|| self.shared.executor.health(container.task.id)).flatten();
            if let (Some(status), Some(_)) = (&mut container.task.status.container, &health) {
                status.health = health;
            }
            container
        };
        let mut all: Vec<Container> = all.by_id.values().map(shown).collect();
        all.sort_by_key(|container| std::cmp::Reverse(container.task.meta.created_at));
        all
    }

    /// Creates the record of a container and returns its new id. The id, state and times in `container` are ignored.
    ///
    /// # Errors
    /// Its image is missing on this node, its name is in use, or its record or files cannot be written.
    pub async fn create(&self, mut container: Container) -> Result<String, Refusal> {
        self.ready().await;
        let image = container.task.spec.container.image.clone();
        let known = self.shared.executor.images().details(image.clone()).await;
        known.map_err(|_| Refusal::NoSuchImage(image.to_string()))?;
        let (id, container_id) = {
            let mut ids = lock(&self.shared.ids);
            let digits = [(); 4].map(|()| format!("{:016x}", ids.next_u64()));
            (TaskId::new(ids.next_id()), digits.concat())
        };
        container.container_id.clone_from(&container_id);
        container.state = State::Created;
        (container.started, container.finished) = (Timestamp::ZERO, Timestamp::ZERO);
        let now = self.shared.clock.now();
        let task = &mut container.task;
        (task.id, task.service) = (id, STANDALONE.into());
        (task.meta.created_at, task.meta.updated_at) = (now, now);
        let spec = Arc::make_mut(&mut task.spec);
        if spec.container.hostname.is_empty() && !spec.standalone.isolation.host_uts {
            container_id[..12].clone_into(&mut spec.container.hostname);
        }
        {
            let mut all = lock(&self.shared.all);
            is_free(&all, &task.service_annotations.name)?;
            self.shared.keep(&container)?;
            self.shared.tell("create", &container);
            all.by_id.insert(id, Entry { container, ends: 0, starts: false, resolvers: BTreeMap::new() });
        }
        self.shared.changes.send_replace(());
        self.shared.make_files(id).await?;
        Ok(container_id)
    }

    /// Starts a container; returns false if it was running already.
    ///
    /// # Errors
    /// The container does not exist or is being removed, or its program cannot be run.
    pub async fn start(&self, container_id: &str) -> Result<bool, Refusal> {
        self.ready().await;
        let id = self.shared.change(container_id, |entry| {
            match entry.container.state {
                State::Running | State::Paused | State::Restarting => return Ok(None),
                _ if entry.starts => return Ok(None),
                State::Removing => return Err(being_removed(container_id)),
                State::Created | State::Exited => {}
            }
            entry.container.life.started();
            entry.starts = true;
            Ok(Some(entry.container.task.id))
        })??;
        let Some(id) = id else { return Ok(false) };
        // In a task of its own, so that the start completes even if the client disconnects.
        let (shared, (tell, told)) = (Arc::clone(&self.shared), tokio::sync::oneshot::channel());
        self.shared.spawn(async move {
            let begun = shared.begin(id).await;
            match begun {
                Ok(()) => {
                    let _gone = tell.send(Ok(()));
                    shared.watch(id).await;
                }
                Err(e) => {
                    let _gone = tell.send(Err(e.to_string()));
                    shared.never_ran(id).await;
                }
            }
        });
        match told.await {
            Ok(Ok(())) => Ok(true),
            Ok(Err(why)) => Err(Refusal::Failed(why)),
            Err(_) => Err(Refusal::Failed("the daemon is shutting down".into())),
        }
    }

    /// Stops a container; returns false if it was not running.
    ///
    /// # Errors
    /// The container does not exist, or does not end.
    pub async fn stop(
        &self,
        container_id: &str,
        signal: Option<i32>,
        grace: Option<Duration>,
    ) -> Result<bool, Refusal> {
        self.ready().await;
        let (id, was) = self.shared.change(container_id, |entry| {
            let was = entry.container.state;
            entry.container.life.is_wanted = false;
            if was == State::Restarting {
                entry.container.state = State::Exited;
            }
            (entry.container.task.id, was)
        })?;
        match was {
            State::Running => {}
            State::Paused => self.shared.executor.pause(id, false)?,
            State::Restarting => return Ok(true),
            State::Created | State::Exited | State::Removing => return Ok(false),
        }
        self.shared.tell_of(id, "kill");
        self.shared.executor.shutdown_with(id, signal, grace).await?;
        self.ended(id).await;
        self.shared.tell_of(id, "stop");
        Ok(true)
    }

    /// Waits until the end of a container is recorded, so that the next call can start it again.
    async fn ended(&self, id: TaskId) {
        let has_ended = |all: &All| {
            let state = all.by_id.get(&id).map(|entry| entry.container.state);
            (!matches!(state, Some(State::Running | State::Paused))).then_some(())
        };
        let _late = tokio::time::timeout(SETTLES, self.shared.until(has_ended)).await;
    }

    /// Sends a signal to the program of a running container. SIGKILL also prevents a restart.
    ///
    /// # Errors
    /// The container does not exist or does not run.
    pub async fn signal(&self, container_id: &str, signal: i32) -> Result<(), Refusal> {
        self.ready().await;
        let id = self.running(container_id, |entry| {
            if signal == 9 {
                entry.container.life.is_wanted = false;
            }
        })?;
        // Before the signal, after which the end of the container may be recorded at any time.
        self.shared.send_kill(id, signal);
        self.shared.executor.signal(id, signal)?;
        if signal == 9 {
            self.ended(id).await;
        }
        Ok(())
    }

    /// Pauses a container's processes, or resumes them.
    ///
    /// # Errors
    /// The container does not exist or does not run, or the node cannot pause it.
    pub async fn pause(&self, container_id: &str, paused: bool) -> Result<(), Refusal> {
        self.ready().await;
        let id = self.running(container_id, |_| {})?;
        let is_paused = self.shared.look(container_id, |entry| entry.container.state == State::Paused)?;
        match (is_paused, paused) {
            (true, true) => {
                return Err(Refusal::Conflict(format!("Container {container_id} is already paused")));
            }
            (false, false) => return Err(Refusal::Failed(format!("Container {container_id} is not paused"))),
            _ => {}
        }
        self.shared.executor.pause(id, paused)?;
        let state = if paused { State::Paused } else { State::Running };
        self.shared.change(container_id, |entry| entry.container.state = state)
    }

    fn running(&self, container_id: &str, change: impl FnOnce(&mut Entry)) -> Result<TaskId, Refusal> {
        self.shared.change(container_id, |entry| match entry.container.state {
            State::Running | State::Paused => {
                change(entry);
                Ok(entry.container.task.id)
            }
            _ => Err(Refusal::Conflict(format!("container {container_id} is not running"))),
        })?
    }

    /// Changes the name or the restart policy of a container.
    ///
    /// # Errors
    /// The container does not exist, or the name is in use.
    pub async fn change(
        &self,
        container_id: &str,
        name: Option<String>,
        restart: Option<Restart>,
    ) -> Result<(), Refusal> {
        self.ready().await;
        let is_renamed = name.is_some();
        if let Some(name) = &name {
            is_free(&lock(&self.shared.all), name)?;
        }
        self.shared.change(container_id, |entry| {
            if let Some(name) = name {
                Arc::make_mut(&mut entry.container.task.service_annotations).name = name;
            }
            entry.container.life.restart = restart.unwrap_or(entry.container.life.restart);
        })?;
        if is_renamed { self.rename_on_networks(container_id).await } else { Ok(()) }
    }
}

fn is_free(all: &All, name: &str) -> Result<(), Refusal> {
    let is_name = name.len() > 1
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"_.-".contains(&b));
    if !is_name {
        return Err(Refusal::Invalid(format!(
            "Invalid container name ({name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed"
        )));
    }
    let mut all = all.by_id.values();
    match all.find(|entry| entry.container.task.service_annotations.name == name) {
        None => Ok(()),
        Some(other) => Err(Refusal::Conflict(format!(
            "Conflict. The container name \"/{name}\" is already in use by container \"{}\". You have to remove (or \
             rename) that container to be able to reuse that name.",
            other.container.container_id
        ))),
    }
}

fn being_removed(container_id: &str) -> Refusal {
    Refusal::Conflict(format!("removal of container {container_id} is already in progress"))
}

#[cfg(test)]
mod tests;
