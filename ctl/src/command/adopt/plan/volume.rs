//! Finds the data of volumes. In Docker, a volume of one name may have different data on each host.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value;
use swarm_types::container::{Follow, MountKind, VolumeMount};
use swarm_types::meta::Annotations;
use swarm_types::service::Mode;
use swarm_types::valid;
use swarm_types::volume::VolumeSpec;

use super::super::docker::{items, text};
use super::super::old::{container_name, labels, service_of};
use super::service::last_hosts;
use super::{Plan, PlannedService, PlannedVolume, Source, World};
use crate::output::human;

/// Space that must stay free, for the writes during the copy.
const RESERVE: u64 = 256 << 20;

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
    check_space(world, plan);
    if !world.choices.discards_anonymous {
        check_anonymous(world, &all, plan);
    }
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
        let template = mount.source.replace(' ', "").replace("{{.Service.Name}}", &service.old.name);
        if template.is_empty() || template.contains(".Task.ID") || template.contains(".Task.Name") {
            continue;
        }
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
            let name = template.replace("{{.Task.Slot}}", &slot.to_string());
            let name = name.replace("{{.Node.Hostname}}", world.swarm.hostname(host));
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
fn copies<'f>(world: World<'_, 'f>, name: &str) -> BTreeMap<&'f String, &'f Value> {
    let hosts = world.facts.into_iter().flat_map(|facts| &facts.hosts);
    hosts
        .filter_map(|(id, host)| Some((id, host.docker.volumes.iter().find(|one| one["Name"] == name)?)))
        .collect()
}

/// Returns none if Docker could not measure the volume.
fn size(volume: &Value) -> Option<u64> {
    volume["UsageData"]["Size"].as_u64()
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
        Some(json) => (text(json, "/Driver").to_owned(), labels(&json["Options"]), labels(&json["Labels"])),
        None => (usage.mount.driver.clone(), usage.mount.options.clone(), usage.mount.labels.clone()),
    };
    let annotations = Annotations { name: name.to_owned(), labels };
    let spec = VolumeSpec { annotations, driver, options, ..VolumeSpec::default() };
    valid::volume(&spec).map_err(|e| e.to_string())?;
    let mut volume = PlannedVolume { spec, sources: Vec::new(), is_per_node: usage.is_per_node };
    if !volume.spec.options.is_empty() {
        return Ok(volume);
    }
    let with_data = copies.iter().filter(|(_, json)| size(json) != Some(0));
    let with_data: BTreeSet<String> = with_data.map(|(host, _)| String::clone(host)).collect();
    let hosts = choose(world, name, usage, &with_data)?;
    if !with_data.is_subset(&hosts) {
        let others = world.swarm.hostnames(with_data.difference(&hosts));
        notes.push(format!("volume {name} also has data on {others}, which is not copied"));
    }
    volume.is_per_node |= hosts.len() > 1;
    for host in hosts {
        let json = copies.get(&host);
        let directory = json.map(|json| text(json, "/Mountpoint").to_owned()).unwrap_or_default();
        volume.sources.push(Source { host, directory, bytes: json.and_then(|json| size(json)) });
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
    let writes = |container: &&Value| {
        items(container, "/Mounts").iter().any(|mount| mount["Name"] == name && mount["RW"] == true)
            && !plan.services.iter().any(|service| service.old.id == service_of(container))
    };
    volume.sources.iter().find_map(|source| {
        let (host, hostname) = (facts.hosts.get(&source.host)?, world.swarm.hostname(&source.host));
        let is_shifted = |option: &Value| option == "name=userns" || option == "name=rootless";
        if let Some(own) = facts.cluster.services.iter().find(|own| own.spec.uses_volume(&own.id, name)) {
            Some(format!("service {} of this cluster uses a volume with that name: remove it first", own.spec.annotations.name))
        } else if let Some(container) = host.docker.containers.iter().find(writes) {
            Some(format!("container {} on {hostname} can write to it: stop that first", container_name(container)))
        } else if items(&host.docker.info, "/SecurityOptions").iter().any(is_shifted) {
            Some(format!("Docker on {hostname} remaps user IDs, so its files would have the wrong owners: import it yourself"))
        } else {
            source.directory.is_empty().then(|| format!("Docker on {hostname} does not list it: try again"))
        }
    })
}

fn check_space(world: World<'_, '_>, plan: &mut Plan<'_>) {
    for (id, host) in world.facts.iter().flat_map(|facts| &facts.hosts) {
        let sources =
            plan.volumes.iter().flat_map(|volume| &volume.sources).filter(|source| source.host == *id);
        let bytes: u64 = sources.filter_map(|source| source.bytes).sum();
        let needed = bytes + bytes / 10 + RESERVE;
        if bytes > 0 && (1..needed).contains(&host.free_bytes) {
            plan.problems.push(format!(
                "{} has {} of free disk space, and the volumes need {}: free up space, because Docker's data stays",
                world.swarm.hostname(id),
                human::size(host.free_bytes),
                human::size(needed)
            ));
        }
    }
}

fn check_anonymous(world: World<'_, '_>, named: &BTreeMap<String, Usage>, plan: &mut Plan<'_>) {
    let mut found = BTreeSet::new();
    for host in world.facts.iter().flat_map(|facts| facts.hosts.values()) {
        for container in &host.docker.containers {
            let Some(service) = plan.services.iter().find(|one| one.old.id == service_of(container)) else {
                continue;
            };
            let has_data = |mount: &&Value| {
                !named.contains_key(text(mount, "/Name"))
                    && host
                        .docker
                        .volumes
                        .iter()
                        .any(|one| one["Name"] == mount["Name"] && size(one) > Some(0))
            };
            let mounts = items(container, "/Mounts").iter().filter(has_data);
            found.extend(mounts.map(|mount| (&service.old.name, text(mount, "/Destination"))));
        }
    }
    plan.problems.extend(found.into_iter().map(|(service, path)| {
        format!(
            "service {service} has data in an anonymous volume at {path}, which Docker deletes with the task: back it up, and \
             add --discard-anonymous-volumes"
        )
    }));
}
