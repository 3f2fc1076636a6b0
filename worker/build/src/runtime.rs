//! [`Runtime`] and [`Container`]: what builds and commits need of the container runtime.

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use serde::{Deserialize, Serialize};
use swarm_types::id::NetworkId;
use swarm_worker_executor::LogLine;
use swarm_worker_process::job::Cgroups;
use swarm_worker_shim::config::ContainerConfig;

/// Runs the `RUN` steps of builds in containers. `build` is the ID of a build. Errors are texts for its user.
pub trait Runtime: Send + Sync {
    /// Removes the containers and control groups of an earlier daemon's builds.
    fn recover(&self) -> BoxFuture<'_, io::Result<()>>;

    /// Returns the source of control groups for the processes of builds.
    fn cgroups(&self) -> &dyn Cgroups;

    /// Returns the `/etc/hosts` of a container that knows only its own name.
    fn hosts_file(&self, hostname: &str) -> String;

    /// Puts the later steps of a build into one user namespace, if this node can.
    ///
    /// # Errors
    /// The reason why it cannot.
    fn use_user_namespace(&self, build: &str) -> Result<(), String>;

    /// Connects a build to a network of this node, or else to its default bridge.
    fn connect<'a>(
        &'a self,
        build: &'a str,
        network: Option<NetworkId>,
    ) -> BoxFuture<'a, Result<StepNetwork, String>>;

    /// Creates and starts the container of a step, and returns its output until it ends. `has_default_profile`: with the
    /// AppArmor profile of other containers.
    fn start<'a>(
        &'a self,
        step: StepId<'a>,
        config: ContainerConfig,
        has_default_profile: bool,
    ) -> BoxFuture<'a, Result<BoxStream<'static, LogLine>, String>>;

    /// Waits until the container of a step has ended.
    fn wait<'a>(&'a self, step: StepId<'a>) -> BoxFuture<'a, Result<Ended, String>>;

    /// Removes the container of a step with its files.
    fn remove<'a>(&'a self, step: StepId<'a>) -> BoxFuture<'a, Result<(), String>>;

    /// Removes all containers of a build that has ended, its network and its user namespace.
    fn clean<'a>(&'a self, build: &'a str) -> BoxFuture<'a, ()>;
}

/// A step of a build.
#[derive(Debug, Clone, Copy)]
pub struct StepId<'a> {
    /// ID of the build.
    pub build: &'a str,
    /// Number of the step.
    pub number: u32,
}

/// Network of the steps of a build.
#[derive(Debug, Serialize, Deserialize)]
pub struct StepNetwork {
    /// None on a node without networks: steps have that of the node.
    pub namespace: Option<PathBuf>,
    /// Address at which steps reach the node.
    pub node: IpAddr,
    /// Content of `/etc/resolv.conf` in that namespace.
    pub resolv_conf: String,
}

/// Exit of the container of a step.
#[derive(Debug, Serialize, Deserialize)]
pub struct Ended {
    /// Exit code of its program.
    pub code: i32,
    /// True if the OOM killer has killed one of its processes.
    pub oom_killed: bool,
    /// Directory with all files that the container has changed.
    pub changes: PathBuf,
}

/// A container of which a commit makes an image.
pub trait Container: Sync {
    /// Returns its settings; none if it does not exist.
    fn config(&self) -> Option<ContainerConfig>;

    /// Returns the directory with all files that it has changed.
    ///
    /// # Errors
    /// Its files were removed.
    fn changes(&self) -> Result<PathBuf, String>;

    /// Freezes it until the result is dropped. None if it does not run, is frozen already, or cannot be frozen.
    fn pause(&self) -> Option<Box<dyn Send + '_>>;
}
