//! Finds the data of volumes. In Docker, a volume of one name may have different data on each host.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_gateway_model::summary::{ContainerSummary, MountPoint, VolumeSummary};
use swarm_types::container::{Follow, MountKind, VolumeMount};
use swarm_types::meta::Annotations;
use swarm_types::service::Mode;
use swarm_types::valid;
use swarm_types::volume::VolumeSpec;

use super::service::last_hosts;
use super::{Plan, PlannedService, PlannedVolume, Source, World};

/// The mounts of one volume.
#[derive(Default)]
struct Usage {
    mount: VolumeMount,
    /// Positions of the service in the plan, and of the mount in the service.
    mounts: BTreeSet<(usize, usize)>,
    /// Docker's nodes with a running task.
    hosts: BTreeSet<String>,
    is_per_node: bool,
}

pub(super) fn add(world: World<'_, '_>, plan: &mut Plan<'_>) {
    let mut all = BTreeMap::new();
    for (at, service) in plan.services.iter().enumerate() {
        if let Err(why) = collect(world, at, service, &mut all) {
            plan.problems.push(format!("service {}: {why}", service.old.name));
        }
    }
    for (name, usage) in &all {
        match volume(world, name, usage, &mut plan.notes) {
            Ok(volume) => {
                tie(world, usage, &volume, plan);
                plan.problems
                    .extend(other_user(world, &volume, plan).map(|why| format!("volume {name}: {why}")));
                plan.volumes.push(volume);
            }
            Err(why) => plan.problems.push(format!("volume {name}: {why}")),
        }
    }
    if !world.choices.discards_anonymous {
        check_anonymous(world, &all, plan);
    }
}

/// Returns the name of a volume with the placeholders that differ between tasks; none if it does not outlive its task.
pub(super) fn template(source: &str, service: &str) -> Option<String> {
    let template = source.replace(' ', "").replace("{{.Service.Name}}", service);
    let is_temporary =
        template.is_empty() || template.contains(".Task.ID") || template.contains(".Task.Name");
    (!is_temporary).then_some(template)
}

pub(super) fn name_of_task(template: &str, slot: u64, hostname: &str) -> String {
    template.replace("{{.Task.Slot}}", &slot.to_string()).replace("{{.Node.Hostname}}", hostname)
}

/// Adds the volumes of each task of a service, and of each missing one.
fn collect(
    world: World<'_, '_>,
    at: usize,
    service: &PlannedService<'_>,
    all: &mut BTreeMap<String, Usage>,
) -> Result<(), String> {
    let slots = match service.spec.mode {
        Mode::Replicated { replicas } => replicas.max(1),
        Mode::ReplicatedJob { completions, .. } => completions,
        Mode::Global | Mode::GlobalJob => 0,
    };
    for (position, mount) in service.spec.task.container.mounts.iter().enumerate() {
        let MountKind::Volume(settings) = &mount.kind else { continue };
        let Some(template) = template(&mount.source, &service.old.name) else { continue };
        if template.contains(".Task.Slot") && service.old.running.iter().any(|task| task.slot > slots) {
            return Err(format!(
                "its slots are not numbered 1 to {slots}, so its tasks would get other volumes of {}",
                mount.source
            ));
        }
        let by_host = template.contains(".Node.Hostname");
        let running = service.old.running.iter().map(|task| (task.slot, task.node.as_str(), true));
        let hosts = world.swarm.nodes.keys().take(if by_host { usize::MAX } else { 1 });
        let possible =
            hosts.flat_map(|host| (slots.min(1)..=slots).map(move |slot| (slot, host.as_str(), false)));
        for (slot, host, is_running) in running.chain(possible) {
            let name = name_of_task(&template, slot, world.swarm.hostname(host));
            if name.contains("{{") {
                return Err(format!(
                    "the name of volume {} would differ in this cluster: copy its data yourself",
                    mount.source
                ));
            }
            let usage =
                all.entry(name).or_insert_with(|| Usage { mount: settings.clone(), ..Usage::default() });
            usage.mounts.insert((at, position));
            usage.hosts.extend(is_running.then(|| host.to_owned()));
            usage.is_per_node |= by_host || service.spec.mode.is_per_node();
        }
    }
    Ok(())
}

/// Returns Docker's description of a volume on each host that has it.
fn copies<'f>(world: World<'_, 'f>, name: &str) -> BTreeMap<&'f String, &'f VolumeSummary> {
    let hosts = world.facts.into_iter().flat_map(|facts| &facts.hosts);
    hosts.filter_map(|(id, host)| Some((id, host.docker.volume(name)?))).collect()
}

fn volume(
    world: World<'_, '_>,
    name: &str,
    usage: &Usage,
    notes: &mut Vec<String>,
) -> Result<PlannedVolume, String> {
    let copies = copies(world, name);
    // Docker ignores the settings of a mount if the volume exists.
    let existing = usage.hosts.iter().find_map(|host| copies.get(host)).or(copies.values().next());
    let (driver, options, labels) = match existing {
        Some(old) => (
            old.driver.clone(),
            old.options.clone().unwrap_or_default(),
            old.labels.clone().unwrap_or_default(),
        ),
        None => (usage.mount.driver.clone(), usage.mount.options.clone(), usage.mount.labels.clone()),
    };
    let annotations = Annotations { name: name.to_owned(), labels };
    let spec = VolumeSpec { annotations, driver, options, ..VolumeSpec::default() };
    valid::volume(&spec).map_err(|e| e.to_string())?;
    let mut volume = PlannedVolume { spec, sources: Vec::new(), is_per_node: usage.is_per_node };
    if !volume.spec.options.is_empty() {
        return Ok(volume);
    }
    let with_data = copies.iter().filter(|(_, old)| old.size() != Some(0));
    let with_data: BTreeSet<String> = with_data.map(|(host, _)| String::clone(host)).collect();
    let hosts = choose(world, name, usage, &with_data)?;
    if !with_data.is_subset(&hosts) {
        let others = world.swarm.hostnames(with_data.difference(&hosts));
        notes.push(format!("volume {name} also has data on {others}, which is not copied"));
    }
    volume.is_per_node |= hosts.len() > 1;
    for host in hosts {
        let old = copies.get(&host);
        let directory = old.map(|old| old.mountpoint.clone()).unwrap_or_default();
        let allocated =
            world.facts.and_then(|facts| facts.hosts.get(&host)?.allocated.get(&directory).copied());
        volume.sources.push(Source { host, directory, bytes: allocated.or_else(|| old?.size()) });
    }
    let own = world
        .facts
        .and_then(|facts| facts.cluster.volumes.iter().find(|one| one.spec.annotations.name == name));
    if own.is_some_and(|own| !own.copies.is_empty() || !own.nodes.is_empty()) && !volume.sources.is_empty() {
        notes.push(format!(
            "volume {name} already has data in this cluster, which is replaced and kept for 7 days"
        ));
    }
    Ok(volume)
}

/// Returns the hosts whose data is copied.
fn choose(
    world: World<'_, '_>,
    name: &str,
    usage: &Usage,
    with_data: &BTreeSet<String>,
) -> Result<BTreeSet<String>, String> {
    let swarm = world.swarm;
    if let Some(wanted) = world.choices.volume_from.get(name) {
        let hosts = swarm.nodes.keys().filter(|id| *id == wanted || swarm.hostname(id) == wanted.as_str());
        let hosts: BTreeSet<String> =
            hosts.filter(|id| world.facts.is_none() || with_data.contains(*id)).cloned().collect();
        return match (hosts.len(), usage.hosts.is_subset(&hosts)) {
            (1, true) => Ok(hosts),
            (1, false) => {
                Err(format!("a task uses its data on {}: omit --volume-from", swarm.hostnames(&usage.hosts)))
            }
            _ => Err(format!("{wanted} in --volume-from is not a node with data of it")),
        };
    }
    if usage.is_per_node {
        return Ok(with_data | &usage.hosts);
    }
    let Some(facts) = world.facts.filter(|_| usage.hosts.is_empty()) else { return Ok(usage.hosts.clone()) };
    let unseen: Vec<&String> = swarm.nodes.keys().filter(|id| !facts.hosts.contains_key(*id)).collect();
    let remedy = format!("choose the current data with --volume-from {name}=NODE");
    match (with_data.len(), unseen.is_empty()) {
        (2.., _) => {
            Err(format!("no task uses it, and it has data on {}: {remedy}", swarm.hostnames(with_data)))
        }
        (_, true) => Ok(with_data.clone()),
        (_, false) => Err(format!(
            "no task uses it, and its data may be on {}: join that host, remove it with `docker node rm`, or {remedy}",
            swarm.hostnames(unseen)
        )),
    }
}

/// Records in the services where their data is.
fn tie(world: World<'_, '_>, usage: &Usage, volume: &PlannedVolume, plan: &mut Plan<'_>) {
    let options = &volume.spec.options;
    let is_host_path =
        options.get("device").is_some_and(|device| device.starts_with('/') && !device.starts_with("//"));
    for (at, position) in &usage.mounts {
        let service = &mut plan.services[*at];
        let is_spread = volume.is_per_node && !service.spec.mode.is_per_node() && !volume.sources.is_empty();
        if is_host_path || is_spread {
            service.needs_constraint = true;
            service.data_hosts.extend(last_hosts(world, service.old));
        } else {
            service.data_hosts.extend(volume.sources.iter().map(|source| source.host.clone()));
        }
        let mount = &mut Arc::make_mut(&mut service.spec.task).container.mounts[*position];
        if let MountKind::Volume(settings) = &mut mount.kind {
            settings.options.clone_from(options);
            // Tasks that share a volume would otherwise all run on one node.
            if is_spread && volume.sources.len() > 1 {
                settings.follow = Follow::Prefer;
            }
        }
    }
}

/// Returns why a volume cannot be copied or replaced.
fn other_user(world: World<'_, '_>, volume: &PlannedVolume, plan: &Plan<'_>) -> Option<String> {
    let (facts, name) = (world.facts?, volume.spec.annotations.name.as_str());
    let writes = |container: &&ContainerSummary| {
        container.mounts.iter().any(|mount| mount.name == name && mount.is_writable)
            && plan.service_of(container).is_none()
    };
    volume.sources.iter().find_map(|source| {
        let (host, hostname) = (facts.hosts.get(&source.host)?, world.swarm.hostname(&source.host));
        if let Some(own) = facts.cluster.services.iter().find(|own| own.spec.uses_volume(&own.id, name)) {
            Some(format!("service {} of this cluster uses a volume with that name: remove it first", own.spec.annotations.name))
        } else if let Some(container) = host.docker.containers.iter().find(writes) {
            Some(format!("container {} on {hostname} can write to it: stop that first", container.name()))
        } else if host.docker.info.remaps_users() {
            Some(format!("Docker on {hostname} remaps user IDs, so its files would have the wrong owners: import it yourself"))
        } else {
            source.directory.is_empty().then(|| format!("Docker on {hostname} does not list it: try again"))
        }
    })
}

fn check_anonymous(world: World<'_, '_>, named: &BTreeMap<String, Usage>, plan: &mut Plan<'_>) {
    let mut found = BTreeSet::new();
    for host in world.facts.iter().flat_map(|facts| facts.hosts.values()) {
        for container in &host.docker.containers {
            let Some(service) = plan.service_of(container) else { continue };
            // One that Docker could not measure may have data.
            let has_data = |mount: &&MountPoint| {
                let volume = host.docker.volume(&mount.name).filter(|_| !named.contains_key(&mount.name));
                volume.is_some_and(|volume| volume.size().map_or(volume.is_plain(), |size| size > 0))
            };
            let mounts = container.mounts.iter().filter(has_data);
            found.extend(mounts.map(|mount| (service.old.name.clone(), &mount.destination)));
        }
    }
    plan.problems.extend(found.into_iter().map(|(service, path)| {
        format!(
            "service {service} has data in an anonymous volume at {path}, which Docker deletes with the task: back it up, and \
             add --discard-anonymous-volumes"
        )
    }));
}
