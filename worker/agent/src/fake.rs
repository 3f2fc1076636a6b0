//! [`FakeExecutor`]: an executor for tests that simulates containers. Scripts define the behaviour of tasks
//! by image, and tests can inspect and change all containers at any time.
//!
//! It outlives the agent that uses it, as real containers do: passing it to another agent simulates a restart
//! of the daemon.

mod images;
mod layers;
mod leases;
mod networks;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use swarm_types::container;
use swarm_types::container::health::{HealthState, HealthStatus};
use swarm_types::id::{NodeId, TaskId};
use swarm_types::node::NodeDescription;
use swarm_types::task::placement::Platform;
use swarm_types::task::resources::{NANO_CPU, Resources};
use swarm_types::task::{ContainerStatus, Task};
use tokio::sync::watch;

use crate::executor::{
    ExecError, Executor, Exit, Found, FoundState, ImageInfo, ImageService, LeaseService, LogLine, LogOptions,
    LogStream, NetworkService, OtherNodes,
};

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
            container_level: swarm_types::container::CONTAINER_LEVEL,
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

impl Executor for FakeExecutor {
    fn set_node(&self, _: NodeId) {}
    fn describe(&self) -> BoxFuture<'_, NodeDescription> {
        async {
            let network = self.networks.status().borrow().description.clone();
            NodeDescription { network, ..self.lock().description.clone() }
        }
        .boxed()
    }

    fn set_other_nodes(&self, others: Arc<dyn OtherNodes>) {
        self.change(|inner| inner.other_nodes = Some(others));
    }

    fn recover(&self) -> BoxFuture<'_, Result<Vec<(TaskId, Found)>, ExecError>> {
        let found = |(id, c): (&TaskId, &FakeContainer)| {
            let container = ContainerStatus { container_id: id.to_string(), ..ContainerStatus::default() };
            (*id, Found { container, state: c.state.clone() })
        };
        let of_cluster = |(_, c): &(&TaskId, &FakeContainer)| !c.task.is_standalone();
        async move { Ok(self.lock().containers.iter().filter(of_cluster).map(found).collect()) }.boxed()
    }

    fn inspect(&self, task: TaskId) -> Result<Option<crate::executor::Inspected>, ExecError> {
        let Some(FakeContainer { state, starts, health, .. }) = self.lock().containers.get(&task).cloned()
        else {
            return Ok(None);
        };
        let container =
            ContainerStatus { container_id: task.to_string(), health, ..ContainerStatus::default() };
        let started = swarm_types::time::Timestamp(starts.into());
        Ok(Some(crate::executor::Inspected { found: Found { container, state }, started, stop_signal: 15 }))
    }
    fn recover_standalone(&self) -> BoxFuture<'_, Result<Vec<(TaskId, Found)>, ExecError>> {
        let found = |(id, c): (&TaskId, &FakeContainer)| {
            (*id, Found { container: ContainerStatus::default(), state: c.state.clone() })
        };
        let of_users = |(_, c): &(&TaskId, &FakeContainer)| c.task.is_standalone();
        async move { Ok(self.lock().containers.iter().filter(of_users).map(found).collect()) }.boxed()
    }

    fn make_files<'a>(&'a self, task: &'a Task) -> BoxFuture<'a, Result<(), ExecError>> {
        async move { self.script_of(task).files_error.map_or(Ok(()), Err) }.boxed()
    }

    fn health(&self, task: TaskId) -> Option<HealthStatus> {
        self.lock().containers.get(&task)?.health.clone()
    }

    fn health_changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    fn prepare<'a>(&'a self, task: &'a Task) -> BoxFuture<'a, Result<(), ExecError>> {
        async move {
            let script = self.script_of(task);
            self.pause(script.prepare_takes).await;
            if let Some(e) = script.prepare_error {
                return Err(e);
            }
            let new = FakeContainer {
                state: FoundState::Created,
                starts: 0,
                is_paused: false,
                log: vec![],
                health: None,
                task: Arc::new(task.clone()),
            };
            self.change(|inner| {
                inner.containers.entry(task.id).or_insert(new);
            });
            Ok(())
        }
        .boxed()
    }

    fn start<'a>(&'a self, task: &'a Task) -> BoxFuture<'a, Result<ContainerStatus, ExecError>> {
        async move {
            let script = self.script_of(task);
            self.pause(script.start_takes).await;
            if let Some(e) = script.start_error {
                return Err(e);
            }
            self.change(|inner| inner.start(task, &script))
        }
        .boxed()
    }

    fn wait(&self, task: TaskId) -> BoxFuture<'_, Result<Exit, ExecError>> {
        async move {
            let known = self.lock().containers.get(&task).map(|c| Arc::clone(&c.task));
            let exits = known.and_then(|task| self.script_of(&task).exits);
            let by_itself = async {
                match exits {
                    Some((after, code)) => {
                        tokio::time::sleep(after).await;
                        self.exit(task, code);
                    }
                    None => std::future::pending().await,
                }
            };
            let ended = self.until(|inner| match inner.containers.get(&task) {
                None => Some(Err(ExecError::Fatal("container is gone".into()))),
                Some(FakeContainer { state: FoundState::Exited(exit), .. }) => Some(Ok(exit.clone())),
                Some(_) => None,
            });
            tokio::pin!(ended);
            tokio::select! {
                exit = &mut ended => exit,
                () = by_itself => ended.await,
            }
        }
        .boxed()
    }

    fn shutdown(&self, task: TaskId) -> BoxFuture<'_, Result<Exit, ExecError>> {
        async move {
            let known = self.lock().containers.get(&task).map(|c| Arc::clone(&c.task));
            let Some(known) = known else { return Ok(Exit::default()) };
            let spec = &known.spec.container;
            let grace = spec.stop_grace_period.unwrap_or(swarm_types::defaults::STOP_GRACE_PERIOD);
            let takes = self.script_of(&known).stop_takes;
            self.pause(takes.min(grace)).await;
            let asked = container::signal::number(&spec.stop_signal).unwrap_or(15);
            let code = 128 + if takes > grace { 9 } else { asked };
            self.exit(task, code);
            Ok(match self.lock().containers.get(&task).map(|c| c.state.clone()) {
                Some(FoundState::Exited(exit)) => exit,
                _ => Exit::default(),
            })
        }
        .boxed()
    }

    fn pause(&self, task: TaskId, paused: bool) -> Result<(), ExecError> {
        self.lock().containers.entry(task).and_modify(|container| container.is_paused = paused);
        Ok(())
    }

    fn remove(&self, task: TaskId) -> BoxFuture<'_, Result<(), ExecError>> {
        async move {
            self.pause(Duration::ZERO).await;
            self.vanish(task);
            Ok(())
        }
        .boxed()
    }

    fn logs(&self, task: TaskId, options: LogOptions) -> BoxStream<'static, Result<LogLine, ExecError>> {
        let LogOptions { since, stdout, stderr, .. } = options;
        let wanted = move |line: &LogLine| {
            line.at_ns / 1_000_000 >= since.0
                && match line.stream {
                    LogStream::Stdout => stdout,
                    LogStream::Stderr => stderr,
                }
        };
        let inner = Arc::clone(&self.inner);
        let mut changes = self.changes.subscribe();
        async_stream::stream! {
            let (lines, mut more) = lock(&inner).lines(task, 0);
            let mut seen = lines.len();
            let lines: Vec<LogLine> = lines.into_iter().filter(&wanted).collect();
            let tail = options.tail.and_then(|tail| usize::try_from(tail).ok()).unwrap_or(usize::MAX);
            for line in lines.iter().skip(lines.len().saturating_sub(tail)) {
                yield Ok(line.clone());
            }
            while options.follow && more {
                if changes.changed().await.is_err() {
                    break;
                }
                let (lines, still) = lock(&inner).lines(task, seen);
                seen += lines.len();
                more = still;
                for line in lines.into_iter().filter(&wanted) {
                    yield Ok(line);
                }
            }
        }
        .boxed()
    }

    fn leases(&self) -> Option<&dyn LeaseService> {
        Some(&self.leases)
    }
    fn images(&self) -> &dyn ImageService {
        self
    }
    fn networks(&self) -> &dyn NetworkService {
        &self.networks
    }
}
