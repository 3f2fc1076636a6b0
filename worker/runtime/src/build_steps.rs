//! [`BuildSteps`]: the containers of the `RUN` steps of builds.
//!
//! ```text
//! build/containers/  steps that run                      }  removed when the daemon starts
//! build/id-ranges/   ids of the builds' user namespaces  }
//! ```
//!
//! All steps of a build have the same range of ids, as they share a network namespace.

mod network;

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use futures::StreamExt;
use futures::future::{BoxFuture, ready};
use futures::stream::BoxStream;
use swarm_sys::error::chain;
use swarm_types::id::NetworkId;
use swarm_types::time::Clock;
use swarm_worker_build::{Ended, Runtime, StepId, StepNetwork};
use swarm_worker_executor::{LogLine, TaskNetworks};
use swarm_worker_process::job::Cgroups;
use swarm_worker_shim::config::{ContainerConfig, Network, UserNamespace};

use crate::cgroup::JobCgroups;
use crate::container::{Containers, LogOptions, OpenError, Settings, StartError};
use crate::hosts_file::own_hosts;
use crate::user_namespace::{Groups, OF_BUILDS, Ranges};

/// The containers of builds.
pub struct BuildSteps {
    containers: Containers,
    /// Control groups of the builds' processes. Their parent is also that of the containers.
    cgroups: JobCgroups,
    /// Networks for the steps; none: they have that of the node.
    networks: OnceLock<Arc<dyn TaskNetworks>>,
    /// Ids of the builds' user namespaces.
    ranges: Ranges,
}

impl BuildSteps {
    /// Opens the containers in the builder's directory `dir`. `place` has the settings of the node's other containers.
    ///
    /// # Errors
    /// If the directories or control groups cannot be created.
    pub fn open(dir: &Path, place: Settings, clock: Arc<dyn Clock>) -> Result<Self, OpenError> {
        let parent = format!("{}/build", place.cgroup_parent.trim_end_matches('/'));
        let place = Settings { root: dir.join("containers"), cgroup_parent: parent.clone(), ..place };
        let containers = Containers::open(place, clock)?;
        let cgroups = JobCgroups { controllers: containers.controllers().clone(), parent };
        let ranges = Ranges::open(dir.join("id-ranges"), OF_BUILDS);
        Ok(BuildSteps { containers, cgroups, networks: OnceLock::new(), ranges })
    }

    /// Returns the control groups of jobs. [`Runtime::recover`] removes those whose names begin with `b`.
    pub(crate) fn job_cgroups(&self) -> JobCgroups {
        self.cgroups.clone()
    }

    /// Puts a step into the user namespace of its build, unless it uses the host's network.
    fn in_user_namespace(&self, build: &str, config: ContainerConfig) -> ContainerConfig {
        let range = self.ranges.get(build).filter(|_| config.network != Network::Host);
        let user_namespace = range.map_or(UserNamespace::Host, UserNamespace::Range);
        // Ids from 2^31 - 1 on are not mapped.
        ContainerConfig { user_namespace, has_unknown_ids: true, ..config }
    }
}

/// Returns the ID of a step's container.
fn container_id(StepId { build, number }: StepId<'_>) -> String {
    format!("{build}-{number}")
}

impl Runtime for BuildSteps {
    fn recover(&self) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            for found in self.containers.recover().await? {
                self.containers.remove(&found.id).await.map_err(io::Error::other)?;
            }
            self.ranges.keep_only(&BTreeSet::new())?;
            // A job ends with its daemon, so these groups are empty.
            let JobCgroups { controllers, parent } = &self.cgroups;
            for id in controllers.ids(parent) {
                if id.starts_with('b') {
                    controllers.remove(parent, &id);
                }
            }
            Ok(())
        })
    }

    fn cgroups(&self) -> &dyn Cgroups {
        &self.cgroups
    }

    fn hosts_file(&self, hostname: &str) -> String {
        own_hosts(hostname)
    }

    fn use_user_namespace(&self, build: &str) -> Result<(), String> {
        let range = self.ranges.take(build, &Groups::default()).map_err(|error| error.to_string())?;
        range.map(drop).ok_or_else(|| "all ID ranges are in use".to_owned())
    }

    fn connect<'a>(
        &'a self,
        build: &'a str,
        network: Option<NetworkId>,
    ) -> BoxFuture<'a, Result<StepNetwork, String>> {
        Box::pin(self.network(build, network))
    }

    fn start<'a>(
        &'a self,
        step: StepId<'a>,
        mut config: ContainerConfig,
        has_default_profile: bool,
    ) -> BoxFuture<'a, Result<BoxStream<'static, LogLine>, String>> {
        Box::pin(async move {
            let id = container_id(step);
            config.security.apparmor_profile = crate::apparmor::of_step(has_default_profile).await?;
            let config = self.in_user_namespace(step.build, config);
            self.containers.create(&id, config).await.map_err(|e| chain(&e))?;
            match self.containers.start(&id).await {
                Ok(_) => {}
                Err(StartError::Failed { message, .. }) => return Err(message),
                Err(e) => return Err(chain(&e)),
            }
            let options = LogOptions { follow: true, ..LogOptions::default() };
            let lines = self.containers.logs(&id, options).await.map_err(|e| chain(&e))?;
            Ok(lines.filter_map(|line| ready(line.ok().map(LogLine::from))).boxed())
        })
    }

    fn wait<'a>(&'a self, step: StepId<'a>) -> BoxFuture<'a, Result<Ended, String>> {
        Box::pin(async move {
            let id = container_id(step);
            let exit = self.containers.wait(&id).await.map_err(|e| chain(&e))?;
            let changes = self.containers.changes_dir(&id);
            exit.error.map_or(Ok(Ended { code: exit.code, oom_killed: exit.oom_killed, changes }), Err)
        })
    }

    fn remove<'a>(&'a self, step: StepId<'a>) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move { self.containers.remove(&container_id(step)).await.map_err(|e| chain(&e)) })
    }

    fn clean<'a>(&'a self, build: &'a str) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let of_build = format!("{build}-");
            let left = self.containers.list().unwrap_or_default().into_iter().map(|(container, _)| container);
            for container in left.filter(|container| container.starts_with(&of_build)) {
                if let Err(error) = self.containers.remove(&container).await {
                    tracing::warn!(container, %error, "a build container is left behind until the daemon restarts");
                }
            }
            self.remove_network(build).await;
            if let Err(error) = self.ranges.release(build) {
                tracing::warn!(build, %error, "a build's ID range stays reserved until the daemon restarts");
            }
        })
    }
}
