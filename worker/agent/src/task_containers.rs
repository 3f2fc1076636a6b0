//! [`TaskContainers`]: the containers of this node's tasks, as Docker's API shows them, and their events.
//!
//! A task's status is what managers need: it runs once it is healthy. The state here is that of its process, read from the
//! executor whenever that may have changed. Events are the differences between two readings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use swarm_sys::lock;
use swarm_types::container::api_scope;
use swarm_types::container::health::HealthState;
use swarm_types::id::{NetworkId, TaskId};
use swarm_types::network::Network;
use swarm_types::network::set::{NetworkPart, NetworkSet};
use swarm_types::task::state::TaskState;
use swarm_types::task::{ContainerStatus, Task, TaskStatus};
use swarm_types::time::Timestamp;
use swarm_worker_core::step::is_oom_kill;
use swarm_worker_executor::{Executor, FoundState, Inspected, Refusal};
use tokio::sync::watch;

use crate::event_log::{EventLog, Subject, health_event};
use crate::standalone::Container;

/// Longest wait for an agent that is loading its containers.
const LOAD_LIMIT: Duration = Duration::from_secs(5);

/// The containers of this node's tasks.
pub struct TaskContainers {
    executor: Arc<dyn Executor>,
    events: Arc<EventLog>,
    /// Each container as its task, with expanded templates and the status of its process.
    known: Mutex<BTreeMap<TaskId, Task>>,
    networks: Mutex<BTreeMap<NetworkId, Arc<NetworkPart>>>,
    /// True from the creation of an agent until it has found the containers of the last daemon.
    is_loading: watch::Sender<bool>,
}

impl TaskContainers {
    /// Returns an empty set, which an agent fills.
    pub fn new(executor: Arc<dyn Executor>, events: Arc<EventLog>) -> Arc<Self> {
        let (known, networks, is_loading) = Default::default();
        Arc::new(TaskContainers { executor, events, known, networks, is_loading })
    }

    /// Returns the containers of these tasks, or all if there is none.
    pub async fn list(&self, tasks: &BTreeSet<TaskId>) -> Vec<Task> {
        self.until_loaded().await;
        let is_selected = |task: &&Task| tasks.is_empty() || tasks.contains(&task.id);
        let mut all: Vec<Task> = lock(&self.known).values().filter(is_selected).cloned().collect();
        all.retain_mut(|task| {
            // The executor removes the files of ended containers on its own, and reports no single health check.
            if task.status.state.is_terminal() {
                return self.executor.has_files(task.id) || self.refresh(task.id).is_some();
            }
            if let Some((container, health)) =
                task.status.container.as_mut().zip(self.executor.health(task.id))
            {
                container.health = Some(health);
            }
            true
        });
        all
    }

    /// Returns the cluster's networks that this node is on.
    pub fn networks(&self) -> Vec<Network> {
        lock(&self.networks).values().map(|part| part.to_network()).collect()
    }

    /// Returns the tasks whose containers get only this node's containers from Docker's API.
    pub async fn with_node_scope(&self) -> Vec<TaskId> {
        self.until_loaded().await;
        let is_scoped = |task: &&Task| api_scope::is(&task.spec.container.labels, api_scope::NODE);
        lock(&self.known).values().filter(is_scoped).map(|task| task.id).collect()
    }

    /// Sends a signal to the program of a container.
    ///
    /// # Errors
    /// The container does not exist or does not run.
    pub fn signal(&self, id: TaskId, signal: i32) -> Result<(), Refusal> {
        let task = self.refresh(id).ok_or_else(|| missing(id))?;
        if task.status.state != TaskState::Running {
            return Err(Refusal::Conflict(format!("container {id} is not running")));
        }
        // Before the signal, after which the container may end at any time.
        self.events.send("kill", Subject::Signal(subject(&task), signal));
        Ok(self.executor.signal(id, signal)?)
    }

    /// Removes the files of a container that has ended.
    ///
    /// # Errors
    /// The container does not exist or has not ended, or its files cannot be removed.
    pub async fn remove(&self, id: TaskId) -> Result<(), Refusal> {
        if !self.refresh(id).ok_or_else(|| missing(id))?.status.state.is_terminal() {
            return Err(Refusal::Conflict(format!("cannot remove container {id}: it has not exited")));
        }
        self.executor.remove_files(id).await?;
        self.refresh(id);
        Ok(())
    }

    async fn until_loaded(&self) {
        let mut is_loading = self.is_loading.subscribe();
        let _late = tokio::time::timeout(LOAD_LIMIT, is_loading.wait_for(|is_loading| !is_loading)).await;
    }

    pub(crate) fn begin_loading(&self) {
        self.is_loading.send_replace(true);
    }

    /// Reads the containers of an earlier daemon, without events.
    pub(crate) fn load(&self, tasks: &[Arc<Task>]) {
        let read = |task: &Arc<Task>| Some((task.id, self.read(&self.expanded(task))?));
        *lock(&self.known) = tasks.iter().filter_map(read).collect();
        self.is_loading.send_replace(false);
    }

    pub(crate) fn set_networks(&self, set: &NetworkSet) {
        *lock(&self.networks) = set.networks.iter().map(|(id, entry)| (*id, entry.network.clone())).collect();
    }

    /// Reads the container of a task after an operation, which may have created it.
    pub(crate) fn observe(&self, task: &Task) {
        if self.refresh(task.id).is_none()
            && !task.service.as_str().is_empty()
            && let Some(now) = self.read(&self.expanded(task))
        {
            let mut known = lock(&self.known);
            self.events.send("create", Subject::Container(subject(&now)));
            self.send_changes(&TaskStatus::default(), &now);
            known.insert(task.id, now);
        }
    }

    /// Reads a known container again, and sends the events of its changes. Returns it if it still exists.
    pub(crate) fn refresh(&self, id: TaskId) -> Option<Task> {
        // Locked meanwhile, so that two readings cannot overtake each other.
        let mut known = lock(&self.known);
        let before = known.remove(&id)?;
        let Some(now) = self.read(&before) else {
            self.events.send("destroy", Subject::Container(subject(&before)));
            return None;
        };
        self.send_changes(&before.status, &now);
        known.insert(id, now.clone());
        Some(now)
    }

    pub(crate) fn refresh_all(&self) {
        let ids: Vec<TaskId> = lock(&self.known).keys().copied().collect();
        ids.into_iter().for_each(|id| drop(self.refresh(id)));
    }

    /// Sends the event of the stop signal. Returns false if the container does not run.
    pub(crate) fn send_kill(&self, id: TaskId) -> bool {
        let running = self.refresh(id).filter(|task| task.status.state == TaskState::Running);
        let Some((task, inspected)) = running.zip(self.executor.inspect(id).ok().flatten()) else {
            return false;
        };
        self.events.send("kill", Subject::Signal(subject(&task), inspected.stop_signal));
        true
    }

    pub(crate) fn send_stop(&self, id: TaskId) {
        if let Some(task) = lock(&self.known).get(&id).filter(|task| task.status.state.is_terminal()) {
            self.events.send("stop", Subject::Container(subject(task)));
        }
    }

    fn expanded(&self, task: &Task) -> Task {
        let container = ContainerStatus { container_id: task.id.to_string(), ..ContainerStatus::default() };
        let mut task = task.clone();
        task.status.container.get_or_insert(container);
        if let Some(plan) = self.executor.plan(&task) {
            let spec = &mut Arc::make_mut(&mut task.spec).container;
            (spec.hostname, spec.env, spec.mounts) = (plan.hostname, plan.env, plan.mounts);
            spec.log = plan.spec.container.log.clone();
        }
        task
    }

    /// Returns the task with the status of its container. After an error it keeps its last status.
    fn read(&self, task: &Task) -> Option<Task> {
        let status = match self.executor.inspect(task.id) {
            Ok(inspected) => status(inspected?),
            Err(error) => {
                tracing::debug!(task.id = %task.id, %error, "cannot read the state of a container");
                task.status.clone()
            }
        };
        Some(Task { status, ..task.clone() })
    }

    /// As in Docker, a container is connected to its networks before its start, and disconnected before the event of its end.
    fn send_changes(&self, before: &TaskStatus, task: &Task) {
        let now = &task.status;
        let send = |action| self.events.send(action, Subject::Container(subject(task)));
        if now.running_since.is_zero() {
            return;
        }
        if before.running_since.is_zero() {
            self.send_of_networks("connect", task);
            send("start");
        }
        let health = |status: &TaskStatus| {
            let health = status.container.as_ref().and_then(|container| container.health.as_ref());
            health.map_or(HealthState::Starting, |health| health.state)
        };
        if health(now) != health(before) && !before.state.is_terminal() {
            send(health_event(health(now)));
        }
        if now.state.is_terminal() && !before.state.is_terminal() {
            if now.container.as_ref().is_some_and(|container| container.oom_killed) {
                send("oom");
            }
            self.send_of_networks("disconnect", task);
            send("die");
        }
    }

    fn send_of_networks(&self, action: &'static str, task: &Task) {
        let (of_node, of_cluster) = (self.executor.networks().of_node(), lock(&self.networks));
        let bridge = task.spec.is_on_node_bridge().then(swarm_types::network::node_network::bridge);
        for id in task.attachments.iter().map(|place| place.network).chain(bridge) {
            let network = of_cluster.get(&id).map(|part| Arc::new(part.to_network()));
            if let Some(network) = network.or_else(|| of_node.get(&id).cloned()) {
                self.events.send(action, Subject::Network { network, container_id: task.id.to_string() });
            }
        }
    }
}

fn status(Inspected { found, started, .. }: Inspected) -> TaskStatus {
    let mut container = found.container;
    let (state, at) = match found.state {
        FoundState::Created => (TaskState::Ready, Timestamp::ZERO),
        FoundState::Running => (TaskState::Running, started),
        FoundState::Exited(exit) => {
            container = ContainerStatus { exit_code: exit.code, oom_killed: is_oom_kill(&exit), ..container };
            (TaskState::Complete, exit.at)
        }
    };
    TaskStatus { state, at, running_since: started, container: Some(container), ..TaskStatus::default() }
}

fn subject(task: &Task) -> Box<Container> {
    let (started, finished) = (task.status.running_since, task.status.at);
    Box::new(Container {
        container_id: task.id.to_string(),
        task: task.clone(),
        started,
        finished,
        ..Container::default()
    })
}

fn missing(id: TaskId) -> Refusal {
    Refusal::Missing(format!("No such container: {id}"))
}
