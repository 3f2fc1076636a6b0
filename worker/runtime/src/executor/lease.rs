//! [`NodeLeases`]: the leases of containers whose volumes have standby copies. Their supervisors enforce them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::future::BoxFuture;
use swarm_types::container::{Mount, MountKind};
use swarm_types::id::TaskId;
use swarm_types::volume::standby;
use swarm_worker_executor::{ExecError, LeaseService};
use swarm_worker_shim::clock::since_boot;
use swarm_worker_shim::lease::Lease;
use tokio::sync::watch;

use super::temporary;
use crate::container::{ContainerConfig, Containers, Found, State};

/// Least rest of a lease with which a container is started.
const START_MARGIN: Duration = Duration::from_secs(1);

/// Leases of the containers of tasks. Cheap to clone.
#[derive(Clone)]
pub(super) struct NodeLeases {
    containers: Containers,
    /// Tasks whose leases the agent renews.
    tasks: watch::Sender<BTreeSet<TaskId>>,
    /// Tasks whose last lease could not be stored, with the error. Marked as changed after each answer.
    errors: watch::Sender<BTreeMap<TaskId, String>>,
    /// Tasks that wait for their first lease, with the volume that needs it.
    waiting: Arc<Mutex<BTreeMap<TaskId, String>>>,
    /// Locked while leases are written: a write of a session that has ended may still be under way.
    writing: Arc<Mutex<()>>,
}

/// Makes a container run only with a lease if one of these mounts needs it.
pub(super) fn apply(mounts: &[Mount], config: &mut ContainerConfig) {
    let needs_lease = |mount: &&Mount| matches!(&mount.kind, MountKind::Volume(volume) if volume.needs_lease);
    if let Some(mount) = mounts.iter().find(needs_lease) {
        config.has_lease = true;
        config.lease_volume.clone_from(&mount.source);
    }
}

impl NodeLeases {
    pub(super) fn new(containers: Containers) -> Self {
        Self {
            containers,
            tasks: watch::Sender::default(),
            errors: watch::Sender::default(),
            waiting: Arc::default(),
            writing: Arc::default(),
        }
    }

    /// Resumes the renewals for the containers of an earlier daemon, whatever the mounts of their tasks are now.
    pub(super) fn recover(&self, found: &[Found]) {
        for container in found.iter().filter(|f| matches!(f.state, State::Running(_) | State::Starting)) {
            if matches!(Lease::read(&self.containers.bundle(&container.id)), Some(Lease::Limited { .. })) {
                self.tasks.send_if_modified(|tasks| tasks.insert(TaskId::new(&container.id)));
            }
        }
    }

    /// Waits until a container has the lease that it needs for its start, if any.
    pub(super) async fn until_granted(&self, task: TaskId) -> Result<(), ExecError> {
        let Some(volume) = self.volume(task) else { return Ok(()) };
        if self.containers.state(task.as_str()).map_err(temporary)? != Some(State::Created) {
            return Ok(());
        }
        let mut answers = self.errors.subscribe();
        self.waiting().insert(task, volume.clone());
        self.tasks.send_if_modified(|tasks| tasks.insert(task));
        let granted = loop {
            match Lease::read(&self.containers.bundle(task.as_str())) {
                Some(Lease::Refused) => break Err(ExecError::Fatal(Lease::Refused.error(&volume))),
                Some(lease) if lease.is_valid_at(since_boot() + START_MARGIN) => break Ok(()),
                Some(_) | None => {}
            }
            answers.changed().await.map_err(temporary)?;
        };
        self.waiting().remove(&task);
        granted
    }

    /// Returns the text for a task that waits for its lease.
    pub(super) fn obstacle(&self, task: TaskId) -> Option<String> {
        let volume = self.waiting().get(&task)?.clone();
        let error = self.errors.borrow().get(&task).cloned();
        Some(match error {
            Some(error) => format!("store the lease for volume {volume}: {error}"),
            None => {
                format!("waiting for a lease from the managers, because volume {volume} has a standby copy")
            }
        })
    }

    /// Ends the renewals for a task.
    pub(super) fn forget(&self, task: TaskId) {
        self.tasks.send_if_modified(|tasks| tasks.remove(&task));
        self.errors.send_if_modified(|errors| errors.remove(&task).is_some());
        self.waiting().remove(&task);
    }

    /// Returns the volume for which a container needs a lease.
    fn volume(&self, task: TaskId) -> Option<String> {
        let config = self.containers.config(task.as_str())?;
        config.has_lease.then_some(config.lease_volume)
    }

    fn waiting(&self) -> MutexGuard<'_, BTreeMap<TaskId, String>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes a lease into the bundle. Blocks.
    fn write(&self, task: TaskId, lease: Lease) {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        if !self.tasks.borrow().contains(&task) {
            return;
        }
        match lease.store(&self.containers.bundle(task.as_str())) {
            Ok(()) => {
                if !matches!(lease, Lease::Limited { .. }) {
                    self.tasks.send_if_modified(|tasks| tasks.remove(&task));
                }
                self.errors.send_modify(|errors| {
                    errors.remove(&task);
                });
            }
            Err(error) => {
                if self.errors.send_if_modified(|errors| errors.insert(task, error.to_string()).is_none()) {
                    tracing::error!(task.id = %task, %error, "lease cannot be stored: the task will not run without it");
                }
            }
        }
    }
}

impl LeaseService for NodeLeases {
    fn tasks(&self) -> watch::Receiver<BTreeSet<TaskId>> {
        self.tasks.subscribe()
    }

    fn now(&self) -> Duration {
        since_boot()
    }

    fn store(&self, requested_at: Duration, leases: Vec<(TaskId, standby::Lease)>) -> BoxFuture<'_, ()> {
        let this = self.clone();
        let write = move || {
            for (task, lease) in leases {
                let lease = match lease {
                    standby::Lease::For(length) => {
                        let length = length.min(standby::FAILOVER_MAX);
                        Lease::Limited { until: requested_at + length, length }
                    }
                    standby::Lease::Unlimited => Lease::Unlimited,
                    standby::Lease::Refused => Lease::Refused,
                };
                this.write(task, lease);
            }
        };
        Box::pin(async move {
            if let Err(error) = tokio::task::spawn_blocking(write).await {
                tracing::warn!(%error, "leases were not stored");
            }
        })
    }
}
