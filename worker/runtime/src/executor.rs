//! [`RuntimeExecutor`]: runs the agent's tasks with the images and containers of this machine.
//!
//! Each step of a container's life has a file, with the name that it has in [`Executor`]:
//!
//! ```text
//! prepare ──▶ start ──▶ wait ──▶ remove      recover: containers of an earlier daemon
//!     └─────────┴─▶ shutdown ──────┘
//! ```
//!
//! The steps use the nouns. Each of these has a file, or a file with a folder, and does not depend on the steps:
//!
//! | File | Noun |
//! |---|---|
//! | `containers.rs` | containers of tasks and of `docker run`; `access.rs`: files, ports and processes in them |
//! | `images.rs` | images: fetched, built, removed when unused |
//! | `volumes.rs` | volumes, the containers that use them, and copies to other nodes |
//! | `lease.rs` | leases of containers whose volumes have standby copies |
//! | `networks.rs` | connections of containers to networks |
//! | `user_namespace.rs` | user namespaces of containers |
//! | `health.rs`, `listening.rs` | health checks; open ports, which count as healthy without a check |
//! | `data.rs`, `etc_files.rs`, `sockets.rs` | files from the node: secrets, `/etc/hosts`, the daemon's sockets |
//! | `exec.rs`, `attach.rs` | programs of users in a container; clients of its main program |
//! | `logs.rs`, `log_target.rs` | output of a container, and the settings of its log driver |
//! | `named_resource.rs` | devices of a task's GPUs |
//! | `config.rs` | plan, image and links as the configuration for `swarmd-shim` |
//! | `describe.rs`, `inspect.rs`, `exit.rs` | the machine; states and results of containers |
//! | `disk_check.rs`, `disk_pressure.rs` | a disk that fails; one that is full |
//! | `security_label.rs` | AppArmor profile and SELinux labels |
//! | `work.rs` | number and duration of operations, for metrics |
//!
//! `open.rs` has the settings and creates all of them. The daemon may end at any moment: what it must find again is in
//! the files of the containers, and the fields here are only for this run.

mod access;
mod attach;
mod clients;
mod config;
mod containers;
mod data;
mod describe;
mod directory;
mod disk_check;
mod disk_pressure;
mod etc_files;
mod exec;
mod exit;
mod health;
mod image_volume;
mod images;
mod inspect;
mod isolation;
mod lease;
mod listening;
mod log_target;
mod logs;
mod make_files;
mod named_resource;
mod networks;
mod open;
mod prepare;
mod recover;
mod remove;
mod security_label;
mod shutdown;
mod socket_table;
mod sockets;
mod start;
mod user_namespace;
mod volumes;
mod wait;
mod web;
mod work;

use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use futures::future::{BoxFuture, TryFutureExt};
use futures::stream::BoxStream;
use swarm_sys::error::chain;
use swarm_types::container::HostName;
use swarm_types::container::health::HealthStatus;
use swarm_types::data::DataObject;
use swarm_types::id::{DataId, NodeId, TaskId};
use swarm_types::node::NodeDescription;
use swarm_types::standalone::kernel_limits::KernelLimits;
use swarm_types::standalone::settings::StandaloneSettings;
use swarm_types::task::listening::Listening;
use swarm_types::task::resources::{Limits, unenforced};
use swarm_types::task::{ContainerStatus, Task};
use swarm_types::volume::directory::PathReport;
use swarm_worker_core::container::{ContainerPlan, plan};
use swarm_worker_core::template::NodeFacts;
use swarm_worker_executor::{
    CollectorState, ExecError, ExecSession, ExecStart, Executor, Exit, Found, ImageService, Inspected,
    LeaseService, LogLine, LogOptions, MachineState, NetworkService, OtherNodes, TaskAccess, VolumeService,
};
use tokio::sync::{broadcast, watch};

use attach::Starts;
use containers::NodeContainers;
use data::DataFiles;
pub use describe::machine_resources;
use disk_check::DiskCheck;
use disk_pressure::DiskPressure;
use etc_files::EtcFiles;
use health::HealthChecks;
use images::NodeImages;
use lease::NodeLeases;
use listening::ClosedPorts;
use networks::NodeNetworks;
pub use open::{ExecutorError, Settings};
pub use sockets::viewer_socket;
pub use swarm_worker_core::image_collection::Rules;
use volumes::NodeVolumes;
pub use web::web_sockets;

use swarm_worker_shim::config::container_limits;
use swarm_worker_volume::path_check::PathChecks;

use crate::build_steps::BuildSteps;
use crate::log_driver::LogForwarder;
use crate::user_namespace::{LayerOwners, Ranges};

/// Runs the containers of tasks on this machine.
pub struct RuntimeExecutor {
    settings: Settings,
    description: NodeDescription,
    /// ID of the node for templates and labels, set by the daemon as soon as it exists.
    node: Arc<RwLock<NodeId>>,
    containers: NodeContainers,
    images: NodeImages,
    build_steps: Arc<BuildSteps>,
    networks: NodeNetworks,
    volumes: NodeVolumes,
    health: HealthChecks,
    closed_ports: ClosedPorts,
    leases: NodeLeases,
    forwarder: LogForwarder,
    /// `None` if containers get no SELinux labels.
    selinux: Option<security_label::Selinux>,
    /// Secrets and configs.
    data: DataFiles,
    etc_files: EtcFiles,
    paths: PathChecks,
    disk: DiskCheck,
    pressure: DiskPressure,
    /// Ids of the containers' user namespaces.
    ranges: Ranges,
    layer_owners: LayerOwners,
    /// Clients that attach to a container before it is started.
    starts: Starts,
}

impl RuntimeExecutor {
    fn facts(&self) -> NodeFacts {
        NodeFacts {
            id: *self.node.read().unwrap_or_else(PoisonError::into_inner),
            hostname: self.settings.hostname.clone(),
            platform: self.description.platform.clone(),
        }
    }
}

/// Each method with a future calls the method of the same name in the file of its step.
impl Executor for RuntimeExecutor {
    fn recover(&self) -> BoxFuture<'_, Result<Vec<(TaskId, Found)>, ExecError>> {
        Box::pin(self.recover())
    }
    fn recover_standalone(&self) -> BoxFuture<'_, Result<Vec<(TaskId, Found)>, ExecError>> {
        Box::pin(self.recover_standalone())
    }
    fn make_files<'a>(&'a self, task: &'a Task) -> BoxFuture<'a, Result<(), ExecError>> {
        Box::pin(self.make_files(task))
    }
    fn prepare<'a>(&'a self, task: &'a Task) -> BoxFuture<'a, Result<(), ExecError>> {
        Box::pin(self.prepare(task).inspect_err(|error| {
            self.disk.request();
            self.pressure.note_failure(error);
        }))
    }
    fn start<'a>(&'a self, task: &'a Task) -> BoxFuture<'a, Result<ContainerStatus, ExecError>> {
        Box::pin(self.start(task))
    }
    fn obstacle(&self, task: TaskId) -> Option<String> {
        self.leases
            .obstacle(task)
            .or_else(|| self.health.obstacle(task))
            .or_else(|| self.closed_ports.obstacle(task))
    }
    fn listening(&self, task: &Task) -> Option<Listening> {
        self.listening(task)
    }
    fn inspect(&self, task: TaskId) -> Result<Option<Inspected>, ExecError> {
        self.inspect(task)
    }
    fn has_files(&self, task: TaskId) -> bool {
        self.containers.tasks.check_layer(task.as_str()).is_ok()
    }
    fn plan(&self, task: &Task) -> Option<ContainerPlan> {
        plan(task, &self.facts()).ok()
    }
    fn container_changes(&self) -> broadcast::Receiver<TaskId> {
        self.containers.changes.subscribe()
    }
    fn remove_files(&self, task: TaskId) -> BoxFuture<'_, Result<(), ExecError>> {
        Box::pin(async move {
            self.containers.tasks.remove_layer(task.as_str()).await.map_err(temporary)?;
            self.images.store.release(task.as_str()).map(drop).map_err(temporary)
        })
    }
    fn leases(&self) -> Option<&dyn LeaseService> {
        Some(&self.leases)
    }
    fn wait(&self, task: TaskId) -> BoxFuture<'_, Result<Exit, ExecError>> {
        Box::pin(self.wait(task))
    }
    fn shutdown(&self, task: TaskId) -> BoxFuture<'_, Result<Exit, ExecError>> {
        Box::pin(self.shutdown(task))
    }
    fn shutdown_with(
        &self,
        task: TaskId,
        signal: Option<i32>,
        grace: Option<Duration>,
    ) -> BoxFuture<'_, Result<Exit, ExecError>> {
        Box::pin(self.shutdown_with(task, signal, grace))
    }
    fn remove(&self, task: TaskId) -> BoxFuture<'_, Result<(), ExecError>> {
        Box::pin(self.remove(task))
    }
    fn signal(&self, task: TaskId, signal: i32) -> Result<(), ExecError> {
        self.containers.with(task.as_str()).signal(task.as_str(), signal).map_err(fatal)
    }
    fn pause(&self, task: TaskId, paused: bool) -> Result<(), ExecError> {
        self.containers.with(task.as_str()).freeze(task.as_str(), paused).map_err(fatal)
    }
    fn limit(&self, task: TaskId, limits: Limits, settings: &StandaloneSettings) -> Result<(), ExecError> {
        let (containers, mut limits) =
            (self.containers.with(task.as_str()), container_limits(limits, settings));
        limits.files = containers.kernel_limits(&settings.kernel_limits).map_err(ExecError::Fatal)?.0;
        containers.check_limits(&limits).map_err(ExecError::Fatal)?;
        containers.limit(task.as_str(), &limits).map_err(fatal)?;
        self.containers.usage.forget(task.as_str());
        Ok(())
    }
    fn unsupported(&self, limits: Limits, others: &KernelLimits) -> Vec<String> {
        let missing = self.description.missing_controllers.iter().filter(|name| limits.needs(name));
        // Errors are reported by `make_files`.
        let (_, others) = self.containers.standalone.kernel_limits(others).unwrap_or_default();
        missing.map(|name| unenforced(name, "this host")).chain(others).collect()
    }
    fn changed_mounts(&self, task: TaskId) -> Vec<String> {
        self.changed_mounts(task.as_str())
    }

    fn health(&self, task: TaskId) -> Option<HealthStatus> {
        self.health.last(task).0
    }
    fn health_changes(&self) -> watch::Receiver<u64> {
        self.health.changes()
    }
    fn exec(&self, task: TaskId, start: ExecStart) -> BoxFuture<'_, Result<ExecSession, ExecError>> {
        Box::pin(self.exec(task, start))
    }
    fn logs(&self, task: TaskId, options: LogOptions) -> BoxStream<'static, Result<LogLine, ExecError>> {
        logs::stream(self.containers.with(task.as_str()).clone(), task, options)
    }
    fn tasks(&self) -> &dyn TaskAccess {
        &self.containers
    }
    fn images(&self) -> &dyn ImageService {
        &self.images
    }
    fn networks(&self) -> &dyn NetworkService {
        self.networks.service.as_ref()
    }
    fn use_node_names(&self, task: &Task, has_names: bool) -> Result<(), ExecError> {
        self.etc_files
            .use_node_names(task.id.as_str(), &task.spec.container.dns, has_names)
            .map_err(temporary)
    }
    fn use_resolvers(&self, task: &Task, servers: &[std::net::IpAddr]) -> Result<(), ExecError> {
        self.etc_files.use_resolvers(task.id.as_str(), &task.spec.container.dns, servers).map_err(temporary)
    }
    fn put_hosts(&self, task: TaskId, hosts: &[HostName]) -> Result<(), ExecError> {
        self.etc_files.put_hosts(task.as_str(), hosts).map_err(temporary)
    }
    fn volumes(&self) -> &dyn VolumeService {
        &self.volumes
    }
    fn describe(&self) -> BoxFuture<'_, NodeDescription> {
        Box::pin(async {
            let network = self.networks.service.status().borrow().description.clone();
            let disk_error = self.disk.error().borrow().clone();
            let disk_pressure = self.pressure.report().borrow().clone();
            NodeDescription { network, disk_error, disk_pressure, ..self.description.clone() }
        })
    }
    fn disk_error(&self) -> watch::Receiver<String> {
        self.disk.error()
    }
    fn disk_pressure(&self) -> watch::Receiver<String> {
        self.pressure.report()
    }
    fn survey_path<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Option<PathReport>> {
        Box::pin(self.paths.survey(path.as_ref()))
    }
    fn machine_state(&self) -> Result<MachineState, ExecError> {
        self.images.machine_state()
    }
    fn security_modules(&self) -> Vec<String> {
        self.security_modules()
    }
    fn cdi_devices(&self) -> Vec<String> {
        crate::cdi::devices(&crate::cdi::FOLDERS)
    }
    fn log_collectors(&self) -> Vec<CollectorState> {
        self.forwarder.collectors()
    }
    fn set_node(&self, node: NodeId) {
        *self.node.write().unwrap_or_else(PoisonError::into_inner) = node;
    }
    fn set_other_nodes(&self, others: Arc<dyn OtherNodes>) {
        self.images.set_other_nodes(others);
    }
    fn put_data(&self, data: Vec<Arc<DataObject>>) {
        self.data.put(data);
    }
    fn drop_data(&self, ids: &[DataId]) {
        self.data.drop_data(ids);
    }
    fn keep_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.renew_sockets().await;
            tokio::join!(self.pressure.run(), self.disk.run());
        })
    }
}

/// Runs work that waits for a disk or the kernel outside of the async threads.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ExecError> + Send + 'static,
) -> Result<T, ExecError> {
    tokio::task::spawn_blocking(work).await.map_err(temporary)?
}

fn temporary(error: impl std::error::Error) -> ExecError {
    ExecError::Temporary(chain(&error))
}

fn fatal(error: impl std::error::Error) -> ExecError {
    ExecError::Fatal(chain(&error))
}
