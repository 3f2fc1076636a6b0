//! Step `make_files`: creates a container with its files and volumes, but without a program, for `docker cp` before its
//! first start. `prepare` adds the rest.

use swarm_types::task::Task;
use swarm_worker_core::container::plan;
use swarm_worker_executor::ExecError;
use swarm_worker_shim::capability::Set;
use swarm_worker_shim::config::container_limits;
use swarm_worker_shim::config::{ContainerConfig, Isolation, Limits, Mount};
use swarm_worker_shim::seccomp;

use super::config::image_config;
use super::{RuntimeExecutor, fatal, temporary};
use crate::container::CreateError;

impl RuntimeExecutor {
    pub(super) async fn make_files(&self, task: &Task) -> Result<(), ExecError> {
        let (id, containers) = (task.id.to_string(), &self.containers.standalone);
        if containers.state(&id).map_err(temporary)?.is_some() {
            return Ok(());
        }
        let limits = container_limits(task.spec.resources.limits, &task.spec.standalone);
        containers.check_limits(&limits).map_err(ExecError::Fatal)?;
        containers.kernel_limits(&task.spec.standalone.kernel_limits).map_err(ExecError::Fatal)?;
        check_profile(&task.spec.standalone.isolation.seccomp_profile)?;
        let image = self.images.get(&task.spec.container.image, task.spec.container.no_pull).await?;
        let mut plan = plan(task, &self.facts()).map_err(fatal)?;
        self.find_docker_socket(&mut plan);
        self.check_sources(&plan).await?;
        let volumes = self.volumes.prepare_for_user(&id, &plan, &image_config(&image).volumes).await?;
        // Keeps the image until `remove` releases it.
        let image = self.images.store.lease(&id, &image.id.to_string()).map_err(temporary)?;
        let config = ContainerConfig {
            layers: image.layers.iter().rev().cloned().collect(),
            mounts: plan.mounts.iter().filter_map(Mount::of).chain(volumes.into_values()).collect(),
            hostname: plan.hostname.clone(),
            console: true,
            // The quota is set when the directories are made, and `docker cp -a` needs the user.
            limits: Limits { disk_bytes: limits.disk_bytes, ..Limits::default() },
            user: match task.spec.container.user.as_str() {
                "" => image.config.user.clone(),
                user => user.to_owned(),
            },
            ..ContainerConfig::default()
        };
        match containers.create(&id, config).await {
            // Started meanwhile.
            Ok(_) | Err(CreateError::Exists(_)) => Ok(()),
            Err(e) => Err(temporary(e)),
        }
    }
}

/// Checks the user's system call filter, so that a malformed one is reported when the container is created.
fn check_profile(profile: &str) -> Result<(), ExecError> {
    if profile.is_empty() {
        return Ok(());
    }
    let isolation = Isolation { seccomp_profile: profile.to_owned(), ..Isolation::default() };
    let config = ContainerConfig { isolation, ..ContainerConfig::default() };
    seccomp::of(&config, Set::default()).map(drop).map_err(ExecError::Fatal)
}
