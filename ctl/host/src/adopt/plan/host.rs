//! Checks the disks of the hosts, and what depends on their Docker daemons after the move.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use swarm_ctl_base::output::human;
use swarm_types::container::{Mount, MountKind};

use super::super::site::{Facts, Host};
use super::service::is_data;
use super::{Plan, PlannedService, World};

/// Space that must stay free, for the writes during the copy.
const RESERVE: u64 = 256 << 20;
/// Directories of Docker and its runtime, besides its data directory.
const DOCKER_PATHS: [&str; 5] =
    ["/run/docker", "/var/run/docker", "/run/containerd", "/var/run/containerd", "/var/lib/containerd"];
/// Directories that services mount for Docker's socket in them.
const SOCKET_DIRECTORIES: [&str; 2] = ["/run", "/var/run"];

pub(super) fn check(world: World<'_, '_>, plan: &mut Plan<'_>) {
    let Some(facts) = world.facts else { return };
    let (mut notes, mut problems) = (BTreeSet::new(), BTreeSet::new());
    let images = images(facts, plan);
    for (id, host) in &facts.hosts {
        let hostname = world.swarm.hostname(id);
        problems.extend(lack_of_space(id, host, &images, plan).map(|why| format!("{hostname} {why}")));
        notes.extend(readers(id, host, plan).map(|what| format!("on {hostname}, {what}")));
        let is_here = |service: &&PlannedService<'_>| {
            service.old.hosts().contains(id) || service.data_hosts.contains(id)
        };
        for service in plan.services.iter().filter(is_here) {
            let (name, mounts) = (&service.old.name, &service.spec.task.container.mounts);
            notes.extend(mounts.iter().filter_map(|mount| docker_path(mount, host)).map(|path| {
                format!(
                    "service {name} continues to use {path}, where Docker keeps its own files: it does not find the containers, logs or \
                     volumes of this cluster there, and the files are removed with Docker"
                )
            }));
            if let Some(mount) =
                mounts.iter().find(|mount| is_written(mount) && host.docker.info.remaps_users())
            {
                problems.insert(format!(
                    "service {name} writes to {} on {hostname}, where Docker remaps user IDs, so its files would have the wrong \
                     owners: change them, and deploy it by hand",
                    mount.source
                ));
            }
            let driver = host.docker.info.logging_driver.as_str();
            let has_driver =
                !service.spec.task.container.log.name.is_empty() || facts.settings.log_driver.is_some();
            if !has_driver && !["", "json-file", "local", "none"].contains(&driver) {
                notes.insert(format!(
                    "Docker on {hostname} sends logs with {driver} by default, and here they would stay on the node: run `swarmctl update \
                     --log-driver {driver}` with the `log-opts` of its daemon.json as --log-opt"
                ));
            }
            if host.docker.info.default_runtime == "nvidia" && service.spec.task.generic.is_empty() {
                notes.insert(format!(
                    "Docker on {hostname} gives GPUs to containers by its default runtime: here a service must reserve them"
                ));
            }
        }
    }
    plan.notes.extend(notes);
    plan.problems.extend(problems);
}

/// Returns the sizes of the images that the services run, by ID. Every node gets them.
fn images<'a>(facts: &'a Facts, plan: &Plan<'_>) -> BTreeMap<&'a String, u64> {
    let mut all = BTreeMap::new();
    for docker in facts.hosts.values().map(|host| &host.docker) {
        for container in docker.containers.iter().filter(|container| plan.service_of(container).is_some()) {
            let image = docker.images.iter().find(|image| image.id == container.image_id);
            all.extend(image.map(|image| (&image.id, image.size)));
        }
    }
    all
}

fn lack_of_space(id: &str, host: &Host, images: &BTreeMap<&String, u64>, plan: &Plan<'_>) -> Option<String> {
    let sources = plan.volumes.iter().flat_map(|volume| &volume.sources).filter(|source| source.host == id);
    let of_volumes: u64 = sources.filter_map(|source| source.bytes).sum();
    let of_images: u64 =
        images.iter().filter(|(id, _)| !host.images.contains(**id)).map(|(_, bytes)| bytes).sum();
    let reserve = if of_volumes > 0 { of_volumes / 10 + RESERVE } else { 0 };
    let needed = of_volumes + of_images + reserve;
    (1..needed).contains(&host.free_bytes).then(|| {
        format!(
            "has {} of free disk space, and the volumes and images need {}: free up space, because Docker's data stays",
            human::size(host.free_bytes),
            human::size(needed)
        )
    })
}

/// Returns the containers that stay in Docker and read a volume that is copied, such as that of a backup.
fn readers(id: &str, host: &Host, plan: &Plan<'_>) -> impl Iterator<Item = String> {
    let mut found = Vec::new();
    let root = Path::new(&host.docker.info.docker_root_dir);
    for container in host.docker.containers.iter().filter(|container| plan.service_of(container).is_none()) {
        for volume in &plan.volumes {
            let Some(source) = volume.sources.iter().find(|source| source.host == id) else { continue };
            let directory = Path::new(&source.directory);
            let mut paths = container.mounts.iter().map(|mount| Path::new(&mount.source));
            if paths.any(|path| {
                path.starts_with(root) && (path.starts_with(directory) || directory.starts_with(path))
            }) {
                found.push(format!(
                    "container {} continues to read Docker's copy of volume {}, which no longer changes",
                    container.name(),
                    volume.spec.annotations.name
                ));
            }
        }
    }
    found.into_iter()
}

/// Returns the path of the host that a mount uses, if it belongs to Docker.
fn docker_path<'a>(mount: &'a Mount, host: &Host) -> Option<&'a String> {
    let source = match &mount.kind {
        MountKind::Bind { .. } => &mount.source,
        MountKind::Volume(volume) => volume.options.get("device")?,
        _ => return None,
    };
    let path = Path::new(source);
    let mut own = DOCKER_PATHS.into_iter().chain([host.docker.info.docker_root_dir.as_str()]);
    let is_dockers =
        own.any(|own| path.starts_with(own)) || SOCKET_DIRECTORIES.iter().any(|own| path == Path::new(own));
    is_dockers.then_some(source)
}

/// True if a service writes to files that stay where they are.
fn is_written(mount: &Mount) -> bool {
    let is_mounted = matches!(&mount.kind, MountKind::Volume(volume) if volume.options.get("type").is_some_and(|kind| kind != "tmpfs"));
    !mount.read_only && (is_data(mount) || is_mounted)
}
