//! [`NodeContainers`]: the containers of this node.

use std::sync::Arc;
use std::time::Duration;

use swarm_types::id::TaskId;
use swarm_types::time::Clock;
use swarm_worker_executor::ExecError;
use tokio::sync::broadcast;

use super::access::UsageMeter;
use super::work::WorkCounter;
use super::{Settings, temporary};
use crate::container::{self, Containers, Exit, OpenError, SignalError, State, WaitError};
use crate::usage_history::HistoryFiles;

/// Number of changes that wait for the agent. If there are more, it reads all containers again.
const CHANGES: usize = 256;

/// Both kinds of containers, with folders and control groups of their own. Cheap to clone.
#[derive(Clone)]
pub(super) struct NodeContainers {
    /// Containers of the cluster's tasks.
    pub(super) tasks: Containers,
    /// Containers that users have started on this node (`docker run`).
    pub(super) standalone: Containers,
    /// Resource usage of the running containers.
    pub(super) usage: Arc<UsageMeter>,
    /// Usage of the last day; `None` if its folder cannot be used.
    pub(super) history: Option<Arc<HistoryFiles>>,
    /// Number of operations on containers.
    pub(super) work: Arc<WorkCounter>,
    /// Sends the tasks whose program has started, or whose health state has changed.
    pub(super) changes: broadcast::Sender<TaskId>,
}

impl NodeContainers {
    pub(super) fn open(settings: &Settings, clock: &Arc<dyn Clock>) -> Result<Self, OpenError> {
        let standalone = container::Settings {
            root: settings.dir.join("standalone").join("containers"),
            cgroup_parent: format!("{}/standalone", settings.cgroup_parent.trim_end_matches('/')),
            shim: settings.shim.clone(),
        };
        let standalone = Containers::open(standalone, clock.clone())?;
        let tasks = Containers::open(place(settings), clock.clone())?;
        let history = HistoryFiles::open(settings.dir.join("usage"));
        // Containers do not depend on it.
        let history =
            history.inspect_err(|e| tracing::warn!(error = %e, "usage history is not recorded on this node"));
        let history = history.ok().map(Arc::new);
        Ok(Self {
            tasks,
            standalone,
            usage: Arc::default(),
            history,
            work: Arc::default(),
            changes: broadcast::Sender::new(CHANGES),
        })
    }

    /// Returns the set to which the container `id` belongs, or will belong.
    pub(super) fn with(&self, id: &str) -> &Containers {
        if self.standalone.has(id) { &self.standalone } else { &self.tasks }
    }

    /// Returns both sets.
    pub(super) fn all(&self) -> [&Containers; 2] {
        [&self.tasks, &self.standalone]
    }

    /// Stops a container with its own stop signal and grace period, unless others are given. `None`: it was never
    /// started, or does not exist.
    pub(super) async fn stop(
        &self,
        id: &str,
        signal: Option<i32>,
        grace: Option<Duration>,
    ) -> Result<Option<Exit>, ExecError> {
        let containers = self.with(id);
        if containers.state(id).map_err(temporary)?.is_none() {
            return Ok(None);
        }
        // A container must end even if this version cannot read its configuration, as after a downgrade.
        let config = containers.config(id).unwrap_or_default();
        let signal = signal.unwrap_or(config.stop_signal);
        let grace = grace.unwrap_or(Duration::from_millis(config.stop_grace_ms));
        match containers.stop(id, signal, grace).await {
            Ok(exit) => Ok(Some(exit)),
            Err(SignalError::NotRunning(_)) => match containers.state(id).map_err(temporary)? {
                Some(State::Exited(exit)) => Ok(Some(exit)),
                Some(_) | None => Ok(None),
            },
            Err(
                SignalError::NotFound(_)
                | SignalError::Wait(WaitError::NotFound(_) | WaitError::NotStarted(_)),
            ) => Ok(None),
            Err(e) => Err(temporary(e)),
        }
    }
}

/// Returns the place of the containers of tasks.
pub(super) fn place(settings: &Settings) -> container::Settings {
    container::Settings {
        root: settings.dir.join("containers"),
        cgroup_parent: settings.cgroup_parent.clone(),
        shim: settings.shim.clone(),
    }
}
