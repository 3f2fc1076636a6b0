//! [`Agent`]: starts the agent of a node; a [`Handle`] gives the daemon access to it while it runs.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use swarm_types::id::{IdSource, NodeId, Seed, TaskId};
use swarm_types::task::Task;
use swarm_types::time::Clock;
use swarm_worker_core::observed::Found;
use swarm_worker_executor::Executor;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, info, info_span, warn};

use crate::dial::Dialer;
use crate::driver::Driver;
use crate::event_log::EventLog;
use crate::journal::Journal;
use crate::layer_api::LayerApi;
use crate::managers::Managers;
use crate::network_file;
use crate::own_tasks::OwnTasks;
use crate::session::Extension;
use crate::status::Status;
use crate::task_containers::TaskContainers;

/// File name of the stored network set, in the agent's directory.
pub(crate) const NETWORKS: &str = "networks";
const RECOVER_RETRY: Duration = Duration::from_secs(1);
const JOURNAL_RETRY: Duration = Duration::from_secs(5);
const LEAVE_PATIENCE: Duration = Duration::from_secs(10);

/// Settings of an agent.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Id of this node.
    pub node: NodeId,
    /// Directory for the agent's own files; must exist.
    pub state_dir: PathBuf,
    /// Addresses of managers, `host:port`. Those learned from the cluster are stored in `state_dir` and tried first.
    pub managers: Vec<String>,
}

/// Agent of a node, ready to [run](Agent::run).
pub struct Agent {
    pub(crate) settings: Settings,
    pub(crate) dialer: Arc<dyn Dialer>,
    pub(crate) executor: Arc<dyn Executor>,
    pub(crate) clock: Arc<dyn Clock>,
    seed: Seed,
    pub(crate) status: watch::Sender<Status>,
    pub(crate) tasks: OwnTasks,
    pub(crate) containers: Arc<TaskContainers>,
    pub(crate) leave: CancellationToken,
    pub(crate) host_shutdown: watch::Sender<HostShutdown>,
    pub(crate) named_leader: NamedLeader,
    pub(crate) elected: Elected,
    pub(crate) extension: watch::Sender<Extension>,
    pub(crate) layers: LayerApi,
}

/// Address of a leader that the daemon has learned from elsewhere, until the agent dials it.
pub(crate) type NamedLeader = Arc<Mutex<Option<String>>>;

/// Term and address of the newest leader that the manager of this node knows.
pub(crate) type Elected = watch::Sender<(u64, String)>;

/// State of the announcement that this node shuts down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HostShutdown {
    None,
    Announced,
    Cancelled,
}

/// Access to a running agent.
#[derive(Debug, Clone)]
pub struct Handle {
    status: watch::Receiver<Status>,
    tasks: OwnTasks,
    leave: CancellationToken,
    host_shutdown: watch::Sender<HostShutdown>,
    named_leader: NamedLeader,
    elected: Elected,
    extension: watch::Sender<Extension>,
    layers: LayerApi,
}

impl Handle {
    /// Returns the service for other nodes, which the daemon serves on its port for them.
    pub fn layers(&self) -> &LayerApi {
        &self.layers
    }

    /// Returns the agent's current status and its changes.
    pub fn status(&self) -> watch::Receiver<Status> {
        self.status.clone()
    }

    /// Returns the tasks of this node, each as last written to the journal.
    pub fn tasks(&self) -> Vec<Arc<Task>> {
        self.tasks.all()
    }

    /// Makes the agent dial this manager next, `host:port`, if it has no session.
    pub fn name_leader(&self, addr: String) {
        *self.named_leader.lock().unwrap_or_else(PoisonError::into_inner) = Some(addr);
    }

    /// Makes the agent leave the session with an earlier leader for this one, without waiting for a timeout.
    pub fn follow_election(&self, term: u64, addr: String) {
        if self.elected.borrow().0 < term {
            self.elected.send_replace((term, addr));
        }
    }

    /// Requests longer leases for the tasks of this node, because the daemon is about to stop while its containers go on.
    /// Returns when a manager has answered; the caller sets the timeout.
    pub async fn extend_leases(&self) {
        self.until_answered(Extension::Requested).await;
    }

    /// Waits until the volumes of this node, which is shutting down, have reached their standby nodes, as far as that is
    /// possible. The caller sets the timeout.
    pub async fn until_switched_over(&self) {
        self.until_answered(Extension::AwaitsSwitchover).await;
    }

    async fn until_answered(&self, request: Extension) {
        let mut state = self.extension.subscribe();
        self.extension.send_replace(request);
        // The channel cannot close: this handle has a sender.
        drop(state.wait_for(|state| *state == Extension::Answered).await);
    }

    /// Tells the managers that the host shuts down, so that they move its tasks away. They confirm it in the description
    /// of [`Status::node`].
    pub fn announce_shutdown(&self) {
        self.host_shutdown.send_replace(HostShutdown::Announced);
    }

    /// Withdraws the announcement of a shutdown, so that this node gets tasks again.
    pub fn cancel_shutdown(&self) {
        self.host_shutdown.send_replace(HostShutdown::Cancelled);
    }

    /// True if this agent has announced a shutdown, even one that was cancelled.
    pub fn has_announced_shutdown(&self) -> bool {
        *self.host_shutdown.borrow() != HostShutdown::None
    }

    /// Makes this node leave the cluster: informs a manager, stops and removes every container.
    /// [`Agent::run`] returns when that is done.
    pub fn leave(&self) {
        self.leave.cancel();
    }
}

impl Agent {
    /// Creates an agent for this node, and the handle for it. `seed` is for ids and jitter.
    pub fn new(
        settings: Settings,
        dialer: Arc<dyn Dialer>,
        executor: Arc<dyn Executor>,
        clock: Arc<dyn Clock>,
        seed: Seed,
    ) -> (Self, Handle) {
        let (status, watcher) = watch::channel(Status::default());
        let leave = CancellationToken::new();
        let host_shutdown = watch::Sender::new(HostShutdown::None);
        let tasks = OwnTasks::default();
        let (named_leader, elected) = (NamedLeader::default(), Elected::default());
        let extension = watch::Sender::new(Extension::None);
        let layers = LayerApi::new(Arc::clone(&executor), Arc::clone(&clock));
        let containers = TaskContainers::new(Arc::clone(&executor), EventLog::new(Arc::clone(&clock)));
        let handle = Handle {
            status: watcher,
            tasks: tasks.clone(),
            leave: leave.clone(),
            host_shutdown: host_shutdown.clone(),
            named_leader: named_leader.clone(),
            elected: elected.clone(),
            extension: extension.clone(),
            layers: layers.clone(),
        };
        (
            Self {
                settings,
                dialer,
                executor,
                clock,
                seed,
                status,
                tasks,
                containers,
                leave,
                host_shutdown,
                named_leader,
                elected,
                extension,
                layers,
            },
            handle,
        )
    }

    /// Makes the agent describe its containers in this set, which the daemon serves to its clients.
    #[must_use]
    pub fn with_containers(self, containers: Arc<TaskContainers>) -> Self {
        containers.begin_loading();
        Self { containers, ..self }
    }

    /// Runs until the node has left the cluster, or until `shutdown`: then containers continue to run and
    /// managers are not informed, because the daemon is expected to start again.
    pub async fn run(self, shutdown: CancellationToken) {
        let span = info_span!("agent", node.id = %self.settings.node);
        async move {
            let leave = self.leave.clone();
            let begun = tokio::select! {
                begun = begin(&self) => Some(begun),
                () = shutdown.cancelled() => None,
                // A node must be able to leave the cluster even if its disk is broken.
                () = async { leave.cancelled().await; tokio::time::sleep(LEAVE_PATIENCE).await } => None,
            };
            self.containers.load(begun.as_ref().map_or(&[], |(_, tasks, _)| tasks));
            let Some((journal, tasks, found)) = begun else { return };
            info!(tasks = tasks.len(), containers = found.len(), "agent started");
            let networks = network_file::read(&self.settings.state_dir.join(NETWORKS));
            let mut dice = IdSource::new(self.seed);
            let file = self.settings.state_dir.join("managers");
            let managers = Managers::load(file, self.settings.managers.clone(), &mut dice);
            let mut driver = Driver::new(self, journal, managers, Seed(dice.next_u64()));
            driver.restore(tasks, found, networks);
            driver.run(shutdown).await;
        }
        .instrument(span)
        .await
    }
}

/// Loads the tasks from the journal and lists the existing containers. Retries until both succeed.
async fn begin(agent: &Agent) -> (Journal, Vec<Arc<Task>>, BTreeMap<TaskId, Found>) {
    let file = agent.settings.state_dir.join("tasks");
    let (journal, tasks) = loop {
        match Journal::open(&file) {
            Ok(opened) => break opened,
            Err(e) => {
                let source = std::error::Error::source(&e).map(ToString::to_string).unwrap_or_default();
                warn!(error = %e, source, "cannot open the journal of tasks, trying again");
            }
        }
        tokio::time::sleep(JOURNAL_RETRY).await;
    };
    loop {
        match agent.executor.recover().await {
            Ok(found) => return (journal, tasks, found.into_iter().collect()),
            // Do not continue without the list: a container could be started twice.
            Err(e) => warn!(error = %e, "cannot list the containers of this node, trying again"),
        }
        tokio::time::sleep(RECOVER_RETRY).await;
    }
}
