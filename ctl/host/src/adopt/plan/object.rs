//! Selects the networks, secrets and configs that move.

use std::collections::BTreeSet;

use swarm_ctl_admin::dockerd::answer::{Data, Network, Verbatim};
use swarm_gateway_model::request::{data, network};
use swarm_stack::NAMESPACE_LABEL;
use swarm_types::data::DataKind;
use swarm_types::network::NetworkSpec;
use swarm_types::valid;

use super::super::old::items;
use super::{Plan, PlannedData, World};

/// Option in which Docker reports the VXLAN IDs that it has allocated.
const VXLAN_IDS: &str = "com.docker.network.driver.overlay.vxlanid_list";

pub(super) fn add(world: World<'_, '_>, moving: &[String], plan: &mut Plan<'_>) {
    let names: BTreeSet<String> = plan.services.iter().flat_map(|service| service.networks.clone()).collect();
    for old in names.iter().filter_map(|name| world.swarm.network(name)) {
        let name = old.name.as_str();
        if world
            .facts
            .is_some_and(|facts| facts.cluster.networks.iter().any(|one| one.spec.annotations.name == name))
        {
            continue;
        }
        match network(old) {
            Ok(spec) => add_network(world, spec, plan),
            Err(why) => plan
                .problems
                .push(format!("network {name}: {why}. Create it with `swarmctl network create` first")),
        }
    }
    note_containers(world, &names, plan);
    let answers = &world.swarm.answers;
    for (kind, all) in [(DataKind::Secret, &answers.secrets), (DataKind::Config, &answers.configs)] {
        let mut all = Vec::from_iter(all);
        all.sort_by_key(|old| old.spec.name.as_str());
        all.into_iter().for_each(|old| add_data(world, kind, old, moving, plan));
    }
}

fn network(old: &Verbatim<Network>) -> Result<NetworkSpec, String> {
    if old.has_config_on_hosts() {
        return Err("its settings are stored on each host".into());
    }
    let mut spec = network::read(old.json.clone()).map_err(|e| e.to_string())?.spec;
    spec.options.remove(VXLAN_IDS);
    valid::network(&spec).map_err(|e| e.to_string())?;
    Ok(spec)
}

/// Keeps the subnets if they are free, because settings such as trusted proxies contain them.
fn add_network(world: World<'_, '_>, mut spec: NetworkSpec, plan: &mut Plan<'_>) {
    let mut taken =
        world.facts.iter().flat_map(|facts| &facts.cluster.networks).flat_map(|network| &network.subnets);
    let overlaps = |other: &ipnet::IpNet| {
        spec.subnets.iter().any(|own| own.subnet.contains(other) || other.contains(&own.subnet))
    };
    if let Some(other) = taken.find(|other| overlaps(&other.net)) {
        let name = &spec.annotations.name;
        plan.notes.push(format!("network {name} gets another subnet, because {} is in use", other.net));
        spec.subnets.clear();
    }
    plan.networks.push(spec);
}

fn note_containers(world: World<'_, '_>, networks: &BTreeSet<String>, plan: &mut Plan<'_>) {
    for host in world.facts.iter().flat_map(|facts| facts.hosts.values()) {
        for container in host.docker.containers.iter().filter(|one| one.service().is_none()) {
            let is_attached = |name: &&String| container.network_settings.networks.contains_key(*name);
            plan.notes.extend(networks.iter().find(is_attached).map(|network| {
                format!(
                    "container {} on {} stays in Docker, and no longer reaches the services on network {network}",
                    container.name(),
                    host.node.description.hostname
                )
            }));
        }
    }
}

/// Secrets and configs that belong to no stack and no service move with the first stack, so that none is lost with the swarm.
fn add_data(world: World<'_, '_>, kind: DataKind, old: &Data, moving: &[String], plan: &mut Plan<'_>) {
    let (id, name) = (old.id.as_str(), old.spec.name.as_str());
    let (list, key) = match kind {
        DataKind::Secret => ("/TaskTemplate/ContainerSpec/Secrets", "SecretID"),
        DataKind::Config => ("/TaskTemplate/ContainerSpec/Configs", "ConfigID"),
    };
    let services = || world.swarm.services.iter();
    let users = services().filter(|service| items(&service.spec, list).iter().any(|one| one[key] == id));
    let users: Vec<&String> = users.map(|service| &service.unit).collect();
    let owner = services()
        .map(|service| &service.unit)
        .find(|unit| old.spec.labels.get(NAMESPACE_LABEL) == Some(*unit));
    let is_used = users.iter().any(|unit| moving.contains(unit));
    let exists = world.facts.is_some_and(|facts| {
        facts.cluster.data.iter().any(|one| one.kind == kind && one.spec.annotations.name == name)
    });
    let is_spare = !exists && owner.map_or(users.is_empty(), |unit| moving.contains(unit));
    if !is_used && !is_spare {
        return;
    }
    let converted =
        data::read(old.spec.json.clone()).map_err(|e| e.to_string()).and_then(|spec| match kind {
            DataKind::Secret if spec.is_template => {
                Err("Docker does not reveal the template of a secret".into())
            }
            _ => Ok(spec),
        });
    let kind_name = kind.as_str();
    match converted {
        Ok(spec) => plan.data.push(PlannedData { kind, docker_id: id.to_owned(), spec }),
        Err(_) if exists => {}
        Err(why) if is_used => {
            plan.problems.push(format!(
                "{kind_name} {name}: {why}. Create it with `swarmctl {kind_name} create` first"
            ));
        }
        Err(why) => plan.notes.push(format!("unused {kind_name} {name} is not copied: {why}")),
    }
}
