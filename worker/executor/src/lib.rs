//! [`Executor`]: interface between the agent and a container runtime, with a file for each noun. Both depend on
//! this crate, and neither on the other.
//!
//! The agent's core decides the next step of each task (`swarm_worker_core::step`), and the executor performs it:
//!
//! ```text
//! prepare ──▶ start ──▶ wait ──▶ remove      recover: containers of an earlier daemon
//!     └─────────┴─▶ shutdown ──────┘
//! ```
//!
//! | File | Interface | Returned by |
//! |---|---|---|
//! | `image.rs`, `build.rs` | [`ImageService`] | [`Executor::images`] |
//! | `layer.rs` | [`LayerStore`](layer::LayerStore) | [`ImageService::layers`] |
//! | `network.rs` | [`NetworkService`], and [`TaskNetworks`] for the runtime itself | [`Executor::networks`] |
//! | `volume.rs` | [`VolumeService`] | [`Executor::volumes`] |
//! | `saved_volume.rs` | [`SavedVolumes`](saved_volume::SavedVolumes) | [`VolumeService::saved`] |
//! | `snapshot.rs` | [`SnapshotService`](snapshot::SnapshotService) | [`VolumeService::snapshots`] |
//! | `task_access.rs` | [`TaskAccess`]: files, ports and processes of running containers | [`Executor::tasks`] |
//! | `usage.rs` | [`UsageHistory`](usage::UsageHistory) | [`TaskAccess::history`] |
//! | `exec.rs` | programs that users start in a container | [`Executor::exec`] |
//! | `log.rs` | output of a container | [`Executor::logs`] |
//! | `lease.rs` | [`LeaseService`] | [`Executor::leases`] |
//! | `other_nodes.rs` | [`OtherNodes`], which the agent implements | |
//! | `user_namespaces.rs` | a setting that the agent stores and the runtime reads | |
//!
//! All steps are idempotent: after a restart of the daemon, the agent repeats the one that was in progress. Each may
//! be dropped before it is complete, because the task has to stop; `remove` later cleans up whatever a dropped step
//! leaves. Steps of one task never overlap; those of different tasks run concurrently.

pub mod build;
pub mod image;
pub mod layer;
pub mod saved_volume;
pub mod snapshot;
pub mod task_access;
pub mod usage;
pub mod user_namespaces;
pub mod volume;

mod error;
mod exec;
mod lease;
mod log;
mod network;
mod other_nodes;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use swarm_types::container::HostName;
use swarm_types::container::health::HealthStatus;
use swarm_types::data::DataObject;
use swarm_types::id::{DataId, NodeId, TaskId};
use swarm_types::node::NodeDescription;
use swarm_types::standalone::kernel_limits::KernelLimits;
use swarm_types::standalone::settings::StandaloneSettings;
use swarm_types::task::listening::Listening;
use swarm_types::task::resources::Limits;
use swarm_types::task::{ContainerStatus, Task};
use swarm_types::time::Timestamp;
use swarm_types::volume::directory::PathReport;
use swarm_worker_core::container::ContainerPlan;
use tokio::sync::{broadcast, watch};

pub use error::{ExecError, Missing, Refusal};
pub use exec::{ExecInput, ExecOutput, ExecSession, ExecStart};
pub use image::{ArchiveStream, ImageInfo, ImageService, Known};
pub use lease::LeaseService;
pub use log::{LogLine, LogOptions, LogStream};
pub use network::{
    Answered, CertificateState, Connect, Connected, DomainCertificate, NetworkService, NetworkStatus,
    NewNamespace, NoNetworks, TaskLinks, TaskNetworks,
};
pub use other_nodes::{OtherNodes, RegistryAuth};
pub use swarm_worker_core::observed::{Exit, Found, FoundState};
pub use task_access::TaskAccess;
pub use volume::{RemoveVolume, VolumeInfo, VolumeService, VolumeUse};

/// Container runtime of a node.
pub trait Executor: Send + Sync + 'static {
    /// Lists the containers of tasks on this node, running or not. Called once, before any other step, when the
    /// daemon starts.
    fn recover(&self) -> BoxFuture<'_, Result<Vec<(TaskId, Found)>, ExecError>>;

    /// Same as [`Executor::recover`], for the containers that users started on this node. Their tasks are
    /// [standalone](Task::is_standalone); a container that has ended can be started again.
    fn recover_standalone(&self) -> BoxFuture<'_, Result<Vec<(TaskId, Found)>, ExecError>>;

    /// Creates the files of a container that a user may start later, so that they can be read and changed before.
    fn make_files<'a>(&'a self, task: &'a Task) -> BoxFuture<'a, Result<(), ExecError>>;

    /// Pulls the image if necessary and creates the container, so that `start` is quick and unlikely to fail.
    /// The settings for `shutdown` (signal, grace period) are stored with the container.
    fn prepare<'a>(&'a self, task: &'a Task) -> BoxFuture<'a, Result<(), ExecError>>;

    /// Starts the prepared container. If it runs or has ended already, returns the same as after a start
    /// (`pid` 0 if it has ended; [`Executor::wait`] then returns the exit code).
    fn start<'a>(&'a self, task: &'a Task) -> BoxFuture<'a, Result<ContainerStatus, ExecError>>;

    /// Returns why a starting container does not count as running yet: it has no lease, or its program is not ready.
    fn obstacle(&self, task: TaskId) -> Option<String>;

    /// Returns the ports on which a task listens now; `None` if it does not run, or has no network.
    fn listening(&self, task: &Task) -> Option<Listening>;

    /// Returns the targets of the bind mounts through which a task has written, also after its end.
    fn changed_mounts(&self, task: TaskId) -> Vec<String>;

    /// Returns the current state of a task's container; `None` if it does not exist, or its files were removed.
    fn inspect(&self, task: TaskId) -> Result<Option<Inspected>, ExecError>;

    /// False if the files of an ended container were removed. Costs less than [`Executor::inspect`].
    fn has_files(&self, task: TaskId) -> bool;

    /// Returns the settings of a task's container on this node; `None` if its templates cannot be expanded.
    fn plan(&self, task: &Task) -> Option<ContainerPlan>;

    /// Returns a receiver of the tasks whose program has started, or whose health has changed or was confirmed, from now on.
    fn container_changes(&self) -> broadcast::Receiver<TaskId>;

    /// Removes the writable layer of a container that has ended. Its log and volumes stay until [`Executor::remove`].
    fn remove_files(&self, task: TaskId) -> BoxFuture<'_, Result<(), ExecError>>;

    /// Waits until a started container has ended; returns immediately if it has. `Fatal` if the container no
    /// longer exists because another program removed it.
    fn wait(&self, task: TaskId) -> BoxFuture<'_, Result<Exit, ExecError>>;

    /// Waits briefly for open connections, then sends the stop signal, and SIGKILL after the grace period. Returns when the
    /// container has ended, and its clients have their data or the grace period is over.
    /// Succeeds with a default [`Exit`] if the container was never started or does not exist.
    fn shutdown(&self, task: TaskId) -> BoxFuture<'_, Result<Exit, ExecError>>;

    /// Same as [`Executor::shutdown`], with another signal or grace period and without regard to clients. [`Executor::wait`]
    /// removes the container's network interfaces.
    fn shutdown_with(
        &self,
        task: TaskId,
        signal: Option<i32>,
        grace: Option<Duration>,
    ) -> BoxFuture<'_, Result<Exit, ExecError>>;

    /// Removes the container, its root file system and its logs; kills it first if it still runs. Succeeds if
    /// it does not exist.
    fn remove(&self, task: TaskId) -> BoxFuture<'_, Result<(), ExecError>>;

    /// Sends a signal to a container's program.
    fn signal(&self, task: TaskId, signal: i32) -> Result<(), ExecError>;

    /// Pauses a container's processes, or resumes them.
    fn pause(&self, task: TaskId, paused: bool) -> Result<(), ExecError>;

    /// Changes the limits of a running container.
    fn limit(&self, task: TaskId, limits: Limits, settings: &StandaloneSettings) -> Result<(), ExecError>;

    /// Returns a warning for each of these limits that this node cannot enforce.
    fn unsupported(&self, limits: Limits, others: &KernelLimits) -> Vec<String>;

    /// Returns the result of a container's health checks; `None` if it has none or was not checked yet.
    fn health(&self, task: TaskId) -> Option<HealthStatus>;

    /// Returns a receiver that is notified when the result of [`Executor::health`] may have changed.
    fn health_changes(&self) -> watch::Receiver<u64>;

    /// Starts another program in a task's container.
    fn exec(&self, task: TaskId, start: ExecStart) -> BoxFuture<'_, Result<ExecSession, ExecError>>;

    /// Returns the output of the container, oldest line first. The stream ends after the last stored line,
    /// or, with `follow`, when the container has ended or is removed.
    fn logs(&self, task: TaskId, options: LogOptions) -> BoxStream<'static, Result<LogLine, ExecError>>;

    /// Returns the access to the containers of running tasks: files, ports, processes.
    fn tasks(&self) -> &dyn TaskAccess;

    /// Returns the access to the images of this node.
    fn images(&self) -> &dyn ImageService;

    /// Returns the access to the networks of this node. `prepare` creates a task's own network interfaces,
    /// and `remove` removes them.
    fn networks(&self) -> &dyn NetworkService;

    /// Makes a running container of `docker run` look up names at 127.0.0.11 if it is on a network with names, else at the
    /// host's servers.
    fn use_node_names(&self, task: &Task, has_names: bool) -> Result<(), ExecError>;

    /// Makes a running container of `docker run` look up names at these servers, or at the host's if there is none. No effect on
    /// one that uses 127.0.0.11.
    fn use_resolvers(&self, task: &Task, servers: &[std::net::IpAddr]) -> Result<(), ExecError>;

    /// Changes the addresses of these names in `/etc/hosts` of a running container of `docker run`.
    fn put_hosts(&self, task: TaskId, hosts: &[HostName]) -> Result<(), ExecError>;

    /// Returns the access to the volumes of this node.
    fn volumes(&self) -> &dyn VolumeService;

    /// Returns the leases of this node's containers; `None` if this runtime has none.
    fn leases(&self) -> Option<&dyn LeaseService>;

    /// Returns the properties of the machine: host name, platform, resources, limits that it cannot enforce.
    fn describe(&self) -> BoxFuture<'_, NodeDescription>;

    /// Returns the time and the disk usage of the machine.
    fn machine_state(&self) -> Result<MachineState, ExecError>;

    /// Returns the security modules that containers get: `apparmor`, `selinux`.
    fn security_modules(&self) -> Vec<String>;

    /// Returns the names of the devices that the machine describes for the Container Device Interface.
    fn cdi_devices(&self) -> Vec<String>;

    /// Returns the collectors of the log drivers that containers have used since the daemon started.
    fn log_collectors(&self) -> Vec<CollectorState>;

    /// Sets the id of this node in the cluster, for placeholders and labels.
    fn set_node(&self, node: NodeId);

    /// Sets the source of images that no registry has.
    fn set_other_nodes(&self, others: Arc<dyn OtherNodes>);

    /// Stores secrets and configs for tasks that are prepared later. They are kept in memory only.
    fn put_data(&self, data: Vec<Arc<DataObject>>);

    /// Drops secrets and configs that no task needs any more.
    fn drop_data(&self, ids: &[DataId]);

    /// Returns the error of the disk as in [`describe`](Self::describe), and its changes.
    fn disk_error(&self) -> watch::Receiver<String>;

    /// Returns the disk pressure as in [`describe`](Self::describe), and its changes.
    fn disk_pressure(&self) -> watch::Receiver<String>;

    /// Returns what the machine has at the source of a bind mount; none if that is unknown. May wait for a file server.
    fn survey_path<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Option<PathReport>>;

    /// Maintains the machine for as long as the daemon runs. Never returns.
    fn keep_up(&self) -> BoxFuture<'_, ()>;
}

/// Current state of a task's container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inspected {
    /// State of its program, regardless of its health.
    pub found: Found,
    /// Start of its program; zero: it has not started.
    pub started: Timestamp,
    /// Number of the signal that stops it.
    pub stop_signal: i32,
}

/// Delivery of a node's log lines to one collector.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CollectorState {
    /// Name of the log driver.
    pub driver: String,
    /// Address of the collector.
    pub address: String,
    /// Number of containers that run, or have ended recently and still have lines to send.
    pub containers: u32,
    /// Reason why lines of these containers cannot be sent; empty: they can.
    pub error: String,
    /// Number of lines that were sent.
    pub sent_lines: u64,
    /// Number of lines that were removed from the node before they could be sent.
    pub dropped_lines: u64,
    /// True if lines were dropped in the last ten minutes.
    pub has_dropped_recently: bool,
}

/// Time and disk usage of a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MachineState {
    /// Time of the machine's clock, with all its steps.
    pub clock: Timestamp,
    /// Size of the disk with the node's state, without what is reserved for root.
    pub disk_bytes: u64,
    /// Unused part of `disk_bytes`.
    pub free_disk_bytes: u64,
    /// Most files that the disk can hold; 0: not known.
    pub files: u64,
    /// Files that it can still hold.
    pub free_files: u64,
    /// Size of the memory.
    pub memory_bytes: u64,
    /// Memory that programs can get.
    pub free_memory_bytes: u64,
}
