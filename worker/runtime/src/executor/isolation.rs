//! Isolation of a standalone container: looks up the containers whose namespaces it joins, and sets its devices and
//! system paths.

use swarm_types::id::TaskId;
use swarm_types::standalone::isolation::{Ipc, Isolation};
use swarm_worker_executor::ExecError;
use swarm_worker_shim::config;
use swarm_worker_shim::record::Process;

use super::config::shared_memory;
use super::containers::NodeContainers;
use super::{blocking, temporary};
use crate::cdi;
use crate::container::{ContainerConfig, State};

/// Applies the settings to the configuration of a container that is about to start.
pub(super) fn apply(
    containers: &NodeContainers,
    isolation: &Isolation,
    config: &mut ContainerConfig,
) -> Result<(), ExecError> {
    config.isolation = config::Isolation {
        host_uts: isolation.host_uts,
        host_cgroups: isolation.host_cgroups,
        device_rules: isolation.device_rules.clone(),
        seccomp_profile: isolation.seccomp_profile.clone(),
        cgroup_parent: isolation.cgroup_parent.clone(),
        ..config::Isolation::default()
    };
    if let Some(other) = isolation.pid_of {
        let (first, other) = running(containers, other, "PID")?;
        config.host_pid |= other.host_pid;
        config.isolation.pid_of = (!other.host_pid).then_some(first);
    }
    match isolation.ipc {
        Ipc::Private => {}
        Ipc::Shareable => config.isolation.shareable_ipc = true,
        Ipc::None => config.isolation.no_shared_memory = true,
        Ipc::Container(other) => join_ipc(containers, other, config)?,
    }
    if !config.privileged {
        if let Some(paths) = &isolation.masked_paths {
            config.masked_paths.clone_from(paths);
        }
        if let Some(paths) = &isolation.read_only_paths {
            config.read_only_paths.clone_from(paths);
        }
    }
    Ok(())
}

/// Adds the devices that the node describes in its CDI specifications.
pub(super) async fn add_devices(
    isolation: &Isolation,
    mut config: ContainerConfig,
) -> Result<ContainerConfig, ExecError> {
    if isolation.cdi_devices.is_empty() {
        return Ok(config);
    }
    let names = isolation.cdi_devices.clone();
    let adding = move || cdi::add_devices(&cdi::FOLDERS, &names, &mut config).map(|()| config);
    blocking(move || adding().map_err(ExecError::Fatal)).await
}

fn join_ipc(
    containers: &NodeContainers,
    other: TaskId,
    config: &mut ContainerConfig,
) -> Result<(), ExecError> {
    let (first, joined) = running(containers, other, "IPC")?;
    if joined.host_ipc {
        config.host_ipc = true;
        config.mounts.push(shared_memory());
        return Ok(());
    }
    if !joined.isolation.shareable_ipc {
        return Err(ExecError::Fatal(format!(
            "container {other}: non-shareable IPC: create it with --ipc shareable"
        )));
    }
    (config.isolation.ipc_of, config.isolation.shareable_ipc) = (Some(first), true);
    Ok(())
}

/// Returns the first process and the configuration of a running container.
fn running(
    containers: &NodeContainers,
    other: TaskId,
    namespace: &str,
) -> Result<(Process, ContainerConfig), ExecError> {
    let id = other.to_string();
    let containers = containers.with(&id);
    match (containers.state(&id).map_err(temporary)?, containers.config(&id)) {
        (Some(State::Running(started)), Some(config)) => Ok((started.init, config)),
        _ => Err(ExecError::Fatal(format!(
            "cannot join the {namespace} namespace of a non running container: {other}"
        ))),
    }
}
