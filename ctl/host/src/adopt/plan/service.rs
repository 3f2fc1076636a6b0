//! Converts the spec of a service, with the same code as the Docker API.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use swarm_gateway_model::request::service;
use swarm_types::cluster::adoption::replace_socket;
use swarm_types::container::{Mount, MountKind};
use swarm_types::defaults::SOCKET;
use swarm_types::network::Network;
use swarm_types::service::{Mode, ServiceSpec};
use swarm_types::task::policy::RestartCondition;
use swarm_types::valid;

use super::super::old::{OldService, Swarm, text};
use super::{Plan, PlannedService, World};

/// Paths that every host has, and whose content is not the data of a service.
const SYSTEM_PATHS: [&str; 8] = [
    "/proc",
    "/sys",
    "/dev",
    "/etc/localtime",
    "/etc/timezone",
    "/etc/ssl/certs",
    "/usr/share/zoneinfo",
    SOCKET,
];

pub(super) fn add<'a>(world: World<'a, '_>, old: &'a OldService, plan: &mut Plan<'a>) {
    let name = &old.name;
    let (mut spec, networks) = match convert(world.swarm, old) {
        Ok(converted) => converted,
        Err(why) => {
            return plan.problems.push(format!("service {name}: {why}. Change the service in Docker first"));
        }
    };
    plan.notes
        .extend(service::warnings(&old.spec).iter().map(|warning| format!("service {name}: {warning}")));
    if replace_socket(&mut spec) {
        plan.notes.push(format!("service {name} gets {SOCKET} in place of Docker's socket"));
    }
    let has_bind_data = spec.task.container.mounts.iter().any(is_data);
    match spec.mode {
        Mode::Replicated { replicas: 1.. }
            if old.running.is_empty() && spec.task.restart.condition != RestartCondition::Any =>
        {
            plan.notes
                .push(format!("service {name} has ended, and runs again after the move, and after --back"));
        }
        Mode::Replicated { replicas } if (old.running.len() as u64) < replicas => plan.notes.push(format!(
            "service {name} runs only {} of {replicas} tasks in Docker, so the move does not wait for it",
            old.running.len()
        )),
        Mode::Replicated { .. } | Mode::Global => {}
        _ if has_active_task(world, old) => {
            plan.problems.push(format!("job {name} is running: wait until it has ended"))
        }
        _ => plan.notes.push(format!("job {name} runs again after the move, and after --back")),
    }
    let data_hosts = if has_bind_data { last_hosts(world, old) } else { BTreeSet::new() };
    if has_bind_data && data_hosts.is_empty() {
        plan.notes.push(format!(
            "service {name} has bind mounts and has not run recently: its tasks may start on any node"
        ));
    }
    plan.services.push(PlannedService {
        old,
        spec,
        networks,
        data_hosts,
        needs_constraint: has_bind_data,
        pins: Vec::new(),
    });
}

/// True for a bind mount with files of the service.
pub(super) fn is_data(mount: &Mount) -> bool {
    let is_system = SYSTEM_PATHS.iter().any(|path| Path::new(&mount.source).starts_with(path));
    matches!(mount.kind, MountKind::Bind { .. }) && !is_system
}

/// Returns the spec, and the names of its networks.
pub(super) fn convert(swarm: &Swarm, old: &OldService) -> Result<(ServiceSpec, Vec<String>), String> {
    let (mut json, mut networks) = (old.spec.clone(), Vec::new());
    for list in ["/TaskTemplate/Networks", "/Networks"] {
        for attachment in json.pointer_mut(list).and_then(|list| list.as_array_mut()).into_iter().flatten() {
            let Some(found) = swarm.network(text(attachment, "/Target")) else { continue };
            let mut network =
                Network { id: networks.len().to_string().as_str().into(), ..Network::default() };
            network.spec.annotations.name = found.name.clone();
            attachment["Target"] = found.name.as_str().into();
            networks.push(network);
        }
    }
    let mut spec = service::read(json, &networks).map_err(|e| e.to_string())?;
    // It refers to objects by Docker's IDs.
    spec.sent.clear();
    let task = Arc::make_mut(&mut spec.task);
    // It means the same for a job, and stack files have only this form.
    if spec.mode.is_job() && task.restart.condition == RestartCondition::Any {
        task.restart.condition = RestartCondition::OnFailure;
    }
    task.container.data.iter_mut().for_each(|reference| reference.id = Default::default());
    let attached =
        task.networks.iter().filter_map(|one| networks.iter().find(|network| network.id == one.network));
    let names = attached.map(|network| network.spec.annotations.name.clone()).collect();
    valid::service(&spec).map_err(|e| e.to_string())?;
    Ok((spec, names))
}

fn has_active_task(world: World<'_, '_>, old: &OldService) -> bool {
    let mut tasks = world.swarm.answers.tasks.iter();
    tasks.any(|task| task.service == old.id && task.is_running())
}

/// Returns the nodes on which a service runs, or else the one on which it ran last.
pub(super) fn last_hosts(world: World<'_, '_>, old: &OldService) -> BTreeSet<String> {
    if !old.running.is_empty() {
        return old.hosts();
    }
    let tasks = world.swarm.answers.tasks.iter().filter(|task| task.service == old.id);
    let last = tasks.filter(|task| task.container().is_some()).max_by_key(|task| &task.created_at);
    last.map(|task| task.node.clone()).into_iter().collect()
}
