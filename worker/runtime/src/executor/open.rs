//! Opens the runtime with the settings of the daemon.

use std::fs::Permissions;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, RwLock};

use swarm_types::container::volume::VOLUMES_DIR;
use swarm_types::id::NodeId;
use swarm_types::meta::Labels;
use swarm_types::task::generic::Declared;
use swarm_types::task::resources::Resources;
use swarm_types::time::Clock;
use swarm_worker_build::{Builder, ProcessSettings};
use swarm_worker_core::image_collection::Rules;
use swarm_worker_executor::{NoNetworks, TaskNetworks};
use swarm_worker_image::{
    ImageStore, OpenError as ImageOpenError, RegistrySettings, Settings as ImageSettings,
};
use swarm_worker_volume::Volumes;
use swarm_worker_volume::path_check::PathChecks;
use swarm_worker_volume::saved::{Saving, open_folder};

use super::RuntimeExecutor;
use super::attach::Starts;
use super::containers::{self, NodeContainers};
use super::data::DataFiles;
use super::describe;
use super::disk_pressure::{Contents, DiskPressure};
use super::etc_files::EtcFiles;
use super::health::HealthChecks;
use super::images::NodeImages;
use super::networks::NodeNetworks;
use super::volumes::NodeVolumes;
use crate::build_steps::BuildSteps;
use crate::container::OpenError;
use crate::user_namespace::{LayerOwners, OF_CONTAINERS, Ranges};

/// Settings of a node's runtime.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Directory for images, containers and their files.
    pub dir: PathBuf,
    /// Parent control group of the containers' groups.
    pub cgroup_parent: String,
    /// Path of the supervisor program, `swarmd-shim`.
    pub shim: PathBuf,
    /// Socket of the daemon, for `swarmctl` and clients of Docker's API.
    pub socket: PathBuf,
    /// Second path of that socket, if one is set.
    pub docker_socket: Option<PathBuf>,
    /// Hostname that other nodes see.
    pub hostname: String,
    /// Labels from the daemon's settings.
    pub engine_labels: Labels,
    /// Version of the daemon.
    pub version: String,
    /// Registries that are used without TLS.
    pub insecure_registries: Vec<String>,
    /// Registries that are tried first for Docker Hub's images.
    pub registry_mirrors: Vec<String>,
    /// True if tasks may use the host itself: devices, its processes, all capabilities.
    pub allow_host_access: bool,
    /// Generic resources of this machine.
    pub generic_resources: Declared,
    /// Rules for the removal of unused images.
    pub image_rules: Rules,
}

/// Failure to open the runtime.
#[derive(Debug, thiserror::Error)]
pub enum ExecutorError {
    /// The containers cannot be opened.
    #[error("open the containers")]
    Containers(#[from] OpenError),
    /// The images cannot be opened.
    #[error("open the images")]
    Images(#[from] ImageOpenError),
    /// A directory cannot be created.
    #[error("create the directory {0}")]
    Folder(PathBuf, #[source] std::io::Error),
    /// The permissions of a private directory cannot be set.
    #[error("restrict access to the directory {0}")]
    Close(PathBuf, #[source] std::io::Error),
    /// The thread that watches the pool cannot be started.
    #[error("start the volume pool thread")]
    Watch(#[source] std::io::Error),
}

/// Denies other users of this machine access to images and containers, which have set-user-ID programs and logs, even
/// if the directories existed with other permissions.
fn close_folders(dir: &Path) -> Result<(), ExecutorError> {
    ["build", "containers", "images", "standalone"].into_iter().try_for_each(|name| {
        let folder = dir.join(name);
        let closed = std::fs::set_permissions(&folder, Permissions::from_mode(0o700));
        closed.map_err(|e| ExecutorError::Close(folder, e))
    })
}

impl RuntimeExecutor {
    /// Opens the images and containers of this machine. Blocks while it reads the disk.
    ///
    /// # Errors
    /// If the directories or control groups cannot be used.
    pub fn open(settings: Settings, clock: Arc<dyn Clock>) -> Result<Self, ExecutorError> {
        let images = settings.dir.join("images");
        let registry = RegistrySettings {
            insecure_registries: settings.insecure_registries.clone(),
            mirrors: settings.registry_mirrors.clone(),
            ..Default::default()
        };
        let images = ImageStore::open_with(images, ImageSettings { registry, ..Default::default() })?;
        let (dir, place) = (settings.dir.join("build"), containers::place(&settings));
        let build_steps = Arc::new(BuildSteps::open(&dir, place, clock.clone())?);
        let builder =
            Builder::new(images.clone(), dir, build_steps.clone(), ProcessSettings::default(), clock.clone());
        let containers = NodeContainers::open(&settings, &clock)?;
        let dir = settings.dir.join(VOLUMES_DIR);
        let volumes = Volumes::open(dir.clone(), settings.shim.clone(), clock.clone());
        let volumes = volumes.map_err(|e| ExecutorError::Folder(dir, e))?;
        let watch = volumes.watch().map_err(ExecutorError::Watch)?;
        let dir = settings.dir.join("volume-backups");
        open_folder(&dir).map_err(|e| ExecutorError::Folder(dir.clone(), e))?;
        let node = Arc::new(RwLock::new(NodeId::default()));
        let saving = Saving {
            node: Arc::clone(&node),
            program: ProcessSettings::default().program,
            hostname: settings.hostname.clone(),
            dir,
            cgroups: Arc::new(build_steps.job_cgroups()),
            next: Arc::default(),
        };
        let contents =
            Contents { dir: settings.dir.clone(), containers: containers.clone(), volumes: volumes.clone() };
        let volumes = NodeVolumes::new(volumes, containers.clone(), saving, watch);
        let images =
            NodeImages::new(images, builder, containers.clone(), settings.image_rules, clock.clone());
        close_folders(&settings.dir)?;
        let data = DataFiles::new(settings.dir.join("secrets"));
        let dir = settings.dir.join("files");
        let etc_files = EtcFiles::open(dir.clone()).map_err(|e| ExecutorError::Folder(dir, e))?;
        let description = describe::describe(&settings, containers.tasks.controllers());
        let paths = PathChecks::new(settings.shim.clone());
        let ranges = Ranges::open(settings.dir.join("id-ranges"), OF_CONTAINERS);
        let layer_owners = LayerOwners::open(settings.dir.join("layer-owners"));
        Ok(RuntimeExecutor {
            forwarder: crate::log_driver::LogForwarder::new(clock.clone()),
            pressure: DiskPressure::new(Arc::clone(&images.collector), contents, clock),
            disk: super::DiskCheck::new(&settings.dir),
            settings,
            description,
            selinux: None,
            node,
            health: HealthChecks::new(containers.clone()),
            closed_ports: super::ClosedPorts::default(),
            leases: super::NodeLeases::new(containers.tasks.clone()),
            containers,
            images,
            build_steps,
            networks: NodeNetworks::new(Arc::new(NoNetworks::default())),
            volumes,
            data,
            etc_files,
            paths,
            ranges,
            layer_owners,
            starts: Starts::default(),
        })
    }

    /// Sets the provider of the containers' networks. Must be called first.
    #[must_use]
    pub fn with_networks(self, networks: Arc<dyn TaskNetworks>) -> Self {
        self.build_steps.set_networks(Arc::clone(&networks));
        Self { networks: NodeNetworks::new(networks), ..self }
    }

    /// Sets the address of this node's metrics, which managers list.
    #[must_use]
    pub fn with_metrics_addr(mut self, addr: Option<SocketAddr>) -> Self {
        self.description.metrics_addr = addr;
        self
    }

    /// Keeps resources for the host. They are subtracted here, so that managers of every release respect them.
    #[must_use]
    pub fn with_host_reserve(mut self, reserve: Resources) -> Self {
        self.description.resources = self.description.capacity().minus(reserve);
        self.description.host_reserve = reserve;
        self
    }
}
