//! Step `prepare`: fetches the image, and creates the container with its volumes, files and networks.

use swarm_types::container::MountKind;
use swarm_types::task::Task;
use swarm_worker_core::container::{ContainerPlan, plan};
use swarm_worker_core::image_config::{Process, merge};
use swarm_worker_executor::{ExecError, Missing};
use swarm_worker_image::Image;
use swarm_worker_shim::config::{ContainerConfig, LogTarget};
use swarm_worker_volume::path_check::PathState;

use super::config::config;
use super::log_target::{self, Origin};
use super::work::Operation;
use super::{RuntimeExecutor, directory, fatal, image_volume, isolation, lease, networks, temporary};
use crate::container::{Cause, Containers, CreateError, State};
use crate::user_namespace::allow_tun;

impl RuntimeExecutor {
    pub(super) async fn prepare(&self, task: &Task) -> Result<(), ExecError> {
        let id = task.id.to_string();
        let containers =
            if task.is_standalone() { &self.containers.standalone } else { &self.containers.tasks };
        let is_again = match containers.state(&id).map_err(temporary)? {
            None => false,
            Some(State::Exited(_)) if task.is_standalone() => true,
            Some(State::Created) if containers.has_only_files(&id) => true,
            // Prepared by an earlier release, whose supervisor would have sent the lines.
            Some(State::Created) if !task.is_standalone() && has_former_log_target(containers, &id) => {
                containers.remove(&id).await.map(|()| false).map_err(temporary)?
            }
            Some(_) => return Ok(()),
        };
        // Before the image, whose registry would be called with each attempt of a task that waits.
        let devices = self.devices_of_resources(task).await?;
        let container = &task.spec.container;
        let (image, own_mounts) = match container.is_web_interface() && !task.is_standalone() {
            true => self.web_interface().await?,
            false => (self.images.get(&container.image, container.no_pull).await?, Vec::new()),
        };
        if !task.is_standalone() {
            self.images.repair_if_suspect(&image).await;
        }
        let mut plan = plan(task, &self.facts()).map_err(fatal)?;
        plan.mounts.extend(own_mounts);
        if !devices.is_empty() {
            std::sync::Arc::make_mut(&mut plan.spec).standalone.isolation.cdi_devices.extend(devices);
        }
        self.find_docker_socket(&mut plan);
        Box::pin(self.check_filled(task)).await?;
        self.check_sources(&plan).await?;
        let shared = networks::share(&self.containers, &mut plan)?;
        let (wanted, image_directories) = image_volume::split(task, &image, &plan.mounts);
        let process = merge(&plan, &wanted).map_err(fatal)?;
        let log_target = self.log_target(task, &plan, &process, &image).map_err(ExecError::Fatal)?;
        let data = self.data.make(task, &self.facts(), &process.env)?;
        let volumes = self.volumes.prepare(&id, &plan, &wanted.volumes).await?;
        let user_namespace = self.choose_user_namespace(task, &image, (&plan, &process), &volumes).await?;
        let attaching = self.networks.attach(task, &mut plan, shared);
        let (links, resolvers) = self.containers.work.time(Operation::Attach, attaching).await?;
        // Keeps the image until `remove` releases it.
        let image = self.images.store.lease(&id, &image.id.to_string()).map_err(temporary)?;
        let gateway = self.networks.host_gateway(&links);
        let mut files = self.etc_files.make(&id, &plan, gateway, resolvers).map_err(temporary)?;
        files.extend(data);
        let mut config = config(&plan, process, &image, files, volumes, links).map_err(ExecError::Fatal)?;
        user_namespace.apply(&mut config);
        (config.console, config.log_target) = (task.is_standalone(), log_target);
        if !task.is_standalone() {
            lease::apply(&plan.mounts, &mut config);
            (config.image_directories, config.watched_mounts) = (image_directories, directory::watched(task));
        }
        let kernel_limits = containers.kernel_limits(&task.spec.standalone.kernel_limits);
        config.limits.files = kernel_limits.map_err(ExecError::Fatal)?.0;
        isolation::apply(&self.containers, &task.spec.standalone.isolation, &mut config)?;
        Box::pin(self.confine(&id, &plan, &mut config)).await?;
        let mut config = isolation::add_devices(&plan.spec.standalone.isolation, config).await?;
        allow_tun(&mut config);
        self.create(containers, &id, config, is_again).await
    }

    /// Creates the container. `is_again`: it has files already.
    async fn create(
        &self,
        containers: &Containers,
        id: &str,
        config: ContainerConfig,
        is_again: bool,
    ) -> Result<(), ExecError> {
        let making = async {
            match is_again {
                true => containers.renew(id, config).await,
                false => containers.create(id, config).await,
            }
        };
        let made = self.containers.work.time(Operation::Create, making).await;
        for warning in made.map_err(not_created)? {
            tracing::warn!(task.id = id, warning, "a limit is not enforced on this machine");
        }
        Ok(())
    }

    fn log_target(
        &self,
        task: &Task,
        plan: &ContainerPlan,
        process: &Process,
        image: &Image,
    ) -> Result<LogTarget, String> {
        let id = task.id.as_str();
        let earlier_run = self.containers.with(id).config(id).and_then(|config| config.log_target.run());
        let shown = task.status.container.as_ref().filter(|_| task.is_standalone());
        log_target::target(&Origin {
            id: shown.map_or(id, |container| &container.container_id),
            created: task.meta.created_at,
            run: earlier_run.unwrap_or(0).saturating_add(1),
            image_id: &image.id.to_string(),
            host: &self.settings.hostname,
            plan,
            process,
        })
    }

    /// Creates missing bind sources if the mount allows it; otherwise fails early, with the message of Docker.
    pub(super) async fn check_sources(&self, plan: &ContainerPlan) -> Result<(), ExecError> {
        for mount in &plan.mounts {
            let MountKind::Bind { make_source, .. } = mount.kind else { continue };
            let source = &mount.source;
            match self.paths.state(source.as_ref()).await.map_err(temporary)? {
                PathState::Present => {}
                PathState::Missing if make_source => {
                    tokio::fs::create_dir_all(source).await.map_err(|e| {
                        ExecError::Fatal(format!("create the bind source path {source}: {e}"))
                    })?;
                }
                PathState::Missing => {
                    let why = format!(
                        "invalid mount config for type \"bind\": bind source path does not exist: {source}"
                    );
                    return Err(ExecError::Missing(Missing::BindSource, why));
                }
                PathState::Stale => {
                    let why =
                        format!("bind source path is on a stale mount: {source}: mount it again on the host");
                    return Err(ExecError::Missing(Missing::BindSource, why));
                }
                PathState::Hung => {
                    return Err(ExecError::Temporary(format!(
                        "bind source path is not responding: {source}"
                    )));
                }
            }
        }
        Ok(())
    }
}

fn has_former_log_target(containers: &Containers, id: &str) -> bool {
    containers
        .config(id)
        .is_some_and(|config| matches!(config.log_target, LogTarget::Journald {} | LogTarget::Syslog {}))
}

fn not_created(error: CreateError) -> ExecError {
    match error {
        CreateError::Device(failure) if failure.cause == Cause::NotFound => {
            ExecError::Missing(Missing::Device, failure.message)
        }
        other => temporary(other),
    }
}
