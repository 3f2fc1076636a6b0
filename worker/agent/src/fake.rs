//! [`FakeExecutor`]: an executor for tests that simulates containers. Scripts define the behaviour of tasks
//! by image, and tests can inspect and change all containers at any time.
//!
//! It outlives the agent that uses it, as real containers do: passing it to another agent simulates a restart
//! of the daemon.

mod executor;
mod images;
mod layers;
mod leases;
mod networks;
mod task_access;
mod volumes;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use swarm_types::container::health::{HealthState, HealthStatus};
use swarm_types::id::TaskId;
use swarm_types::node::NodeDescription;
use swarm_types::task::placement::Platform;
use swarm_types::task::resources::{NANO_CPU, Resources};
use swarm_types::task::{ContainerStatus, Task};
use tokio::sync::watch;

use swarm_worker_executor::{ExecError, Exit, FoundState, ImageInfo, LogLine, LogStream, OtherNodes};

pub use leases::FakeLeases;
pub use networks::FakeNetworks;

/// Behaviour of the tasks of an image. By default, everything succeeds immediately and runs until it is stopped.
#[derive(Debug, Clone, Default)]
pub struct Script {
    /// Error of the creation of a standalone container's files; `None`: it succeeds.
    pub files_error: Option<ExecError>,
    /// Duration of a preparation.
    pub prepare_takes: Duration,
    /// Error of preparations; `None`: they succeed.
    pub prepare_error: Option<ExecError>,
    /// Duration of a start.
    pub start_takes: Duration,
    /// Error of starts; `None`: they succeed.
    pub start_error: Option<ExecError>,
    /// Run time and exit code; `None`: the container does not end by itself.
    pub exits: Option<(Duration, i32)>,
    /// Time between the stop signal and the end; the grace period limits it.
    pub stop_takes: Duration,
    /// Lines written to standard output when the container starts.
    pub says: Vec<String>,
}

/// Simulated container.
#[derive(Debug, Clone)]
pub struct FakeContainer {
    /// Current state.
    pub state: FoundState,
    /// Number of starts.
    pub starts: u32,
    /// Lines written so far.
    pub log: Vec<LogLine>,
    /// Result of the health checks.
    pub health: Option<HealthStatus>,
    /// True if its processes are paused.
    pub is_paused: bool,
    task: Arc<Task>,
}

/// Simulated node.
pub struct FakeExecutor {
    inner: Arc<Mutex<Inner>>,
    changes: watch::Sender<u64>,
    networks: FakeNetworks,
    leases: FakeLeases,
}

struct Inner {
    description: NodeDescription,
    scripts: BTreeMap<String, Script>,
    containers: BTreeMap<TaskId, FakeContainer>,
    images: BTreeMap<String, ImageInfo>,
    other_nodes: Option<Arc<dyn OtherNodes>>,
    frozen: bool,
    next_pid: u32,
    ticks: u64,
}

impl FakeExecutor {
    /// Creates a node with this host name, 4 CPUs and 8 GiB.
    pub fn new(hostname: &str) -> Arc<Self> {
        let description = NodeDescription {
            version: swarm_types::cluster::version::Version::CURRENT,
            hostname: hostname.into(),
            platform: Platform { os: "linux".into(), architecture: "x86_64".into() },
            resources: Resources { nano_cpus: 4 * NANO_CPU, memory_bytes: 8 << 30 },
            engine_version: env!("CARGO_PKG_VERSION").into(),
            ..NodeDescription::default()
        };
        let inner = Inner {
            description,
            scripts: BTreeMap::new(),
            containers: BTreeMap::new(),
            images: BTreeMap::new(),
            other_nodes: None,
            frozen: false,
            next_pid: 1000,
            ticks: 0,
        };
        Arc::new(Self {
            inner: Arc::new(Mutex::new(inner)),
            changes: watch::Sender::new(0),
            networks: FakeNetworks::default(),
            leases: FakeLeases::default(),
        })
    }

    /// Sets the release that the node reports from its next session on.
    pub fn set_version(&self, version: swarm_types::cluster::version::Version) {
        let description = &mut swarm_sys::lock(&self.inner).description;
        (description.version, description.engine_version) = (version, version.to_string());
    }

    /// Returns the leases of this node.
    pub fn fake_leases(&self) -> &FakeLeases {
        &self.leases
    }

    /// Sets the result of a container's health checks.
    pub fn set_health(&self, task: TaskId, state: HealthState) {
        self.change(|inner| {
            if let Some(container) = inner.containers.get_mut(&task) {
                container.health = Some(HealthStatus { state, ..HealthStatus::default() });
            }
        });
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        lock(&self.inner)
    }

    /// Changes the state and wakes all tasks that wait for a change.
    fn change<T>(&self, change: impl FnOnce(&mut Inner) -> T) -> T {
        let result = change(&mut self.lock());
        self.changes.send_modify(|n| *n += 1);
        result
    }

    /// Waits until `find` returns a value.
    async fn until<T>(&self, mut find: impl FnMut(&mut Inner) -> Option<T>) -> T {
        let mut changes = self.changes.subscribe();
        loop {
            changes.borrow_and_update();
            if let Some(found) = find(&mut self.lock()) {
                return found;
            }
            changes.changed().await.expect("the sender is in self");
        }
    }

    /// Sets the behaviour of tasks of this image.
    pub fn script(&self, image: &str, script: Script) {
        self.change(|inner| inner.scripts.insert(image.into(), script));
    }

    /// Blocks all operations, or lets them continue.
    pub fn freeze(&self, frozen: bool) {
        self.change(|inner| inner.frozen = frozen);
    }

    /// Returns the simulated networks.
    pub fn fake_networks(&self) -> &FakeNetworks {
        &self.networks
    }

    /// Returns the source of images on other nodes; `None` before an agent runs.
    pub fn other_nodes(&self) -> Option<Arc<dyn OtherNodes>> {
        self.lock().other_nodes.clone()
    }

    /// Returns all existing containers.
    pub fn containers(&self) -> BTreeMap<TaskId, FakeContainer> {
        self.lock().containers.clone()
    }

    /// Returns the tasks whose containers run.
    pub fn running(&self) -> Vec<TaskId> {
        let running = |(id, c): (&TaskId, &FakeContainer)| (c.state == FoundState::Running).then_some(*id);
        self.lock().containers.iter().filter_map(running).collect()
    }

    /// Ends a running container with this code. False if it does not run.
    pub fn exit(&self, task: TaskId, code: i32) -> bool {
        self.end(task, &Exit { code, ..Exit::default() })
    }

    /// Same as [`FakeExecutor::exit`], as if killed for exceeding its memory limit.
    pub fn oom(&self, task: TaskId) -> bool {
        self.end(task, &Exit { code: 137, oom_killed: true, ..Exit::default() })
    }

    fn end(&self, task: TaskId, exit: &Exit) -> bool {
        self.change(|inner| match inner.containers.get_mut(&task) {
            Some(c) if c.state == FoundState::Running => {
                c.state = FoundState::Exited(exit.clone());
                true
            }
            _ => false,
        })
    }

    /// Removes a container without the agent's knowledge.
    pub fn vanish(&self, task: TaskId) -> bool {
        self.change(|inner| inner.containers.remove(&task).is_some())
    }

    /// Simulates a power loss: ends all running containers.
    pub fn power_loss(&self) {
        self.change(|inner| {
            for c in inner.containers.values_mut().filter(|c| c.state == FoundState::Running) {
                c.state = FoundState::Exited(Exit { code: 255, ..Exit::default() });
            }
        });
    }

    /// Adds a line to a container's log.
    pub fn say(&self, task: TaskId, stream: LogStream, text: &str) {
        self.change(|inner| inner.say(task, stream, text));
    }

    async fn pause(&self, wait: Duration) {
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        self.until(|inner| (!inner.frozen).then_some(())).await;
    }

    fn script_of(&self, task: &Task) -> Script {
        self.lock().scripts.get(&task.spec.container.image).cloned().unwrap_or_default()
    }
}

fn lock(inner: &Mutex<Inner>) -> MutexGuard<'_, Inner> {
    inner.lock().expect("no test panics while it holds the lock")
}

impl Inner {
    /// Returns the lines of a task from index `from` on, and true if more may follow.
    fn lines(&self, task: TaskId, from: usize) -> (Vec<LogLine>, bool) {
        match self.containers.get(&task) {
            Some(c) => {
                let ended = matches!(c.state, FoundState::Exited(_));
                (c.log.get(from..).unwrap_or_default().to_vec(), !ended)
            }
            None => (Vec::new(), false),
        }
    }

    fn say(&mut self, task: TaskId, stream: LogStream, text: &str) {
        self.ticks += 1;
        let at_ns = self.ticks * 1_000_000;
        if let Some(c) = self.containers.get_mut(&task) {
            c.log.push(LogLine { at_ns, stream, data: Bytes::from(text.to_owned()), partial: false });
        }
    }

    fn start(&mut self, task: &Task, script: &Script) -> Result<ContainerStatus, ExecError> {
        self.next_pid += 1;
        let pid = self.next_pid;
        let c = self.containers.get_mut(&task.id);
        let c = c.ok_or_else(|| ExecError::Fatal(format!("no container of task {}", task.id)))?;
        if c.state == FoundState::Created {
            c.state = FoundState::Running;
            c.starts += 1;
            for line in &script.says {
                self.say(task.id, LogStream::Stdout, line);
            }
        }
        let pid = if self.containers[&task.id].state == FoundState::Running { pid } else { 0 };
        Ok(ContainerStatus { container_id: task.id.to_string(), pid, ..ContainerStatus::default() })
    }
}
