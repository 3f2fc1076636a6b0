//! Decides what moves, and finds all that prevents it. Does no I/O.
//!
//! `service` converts the specs, `volume` finds the data, `placement` keeps tasks with it, and `object` selects networks, secrets
//! and configs. `host` and `port` only check. `back` checks the way back.

pub(super) mod back;
mod host;
mod object;
mod placement;
mod port;
mod service;
mod volume;

use std::collections::{BTreeMap, BTreeSet};

use swarm_gateway_model::summary::ContainerSummary;
use swarm_stack::plan::is_of;
use swarm_types::container::MountKind;
use swarm_types::data::{DataKind, DataSpec};
use swarm_types::meta::{Annotations, Labels};
use swarm_types::network::NetworkSpec;
use swarm_types::service::ServiceSpec;
use swarm_types::volume::VolumeSpec;

use super::old::{OldService, Stage, Swarm};
use super::site::Facts;

/// What the user has decided.
#[derive(Debug, Clone, Default)]
pub(super) struct Choices {
    /// Host names by volume.
    pub(super) volume_from: BTreeMap<String, String>,
    pub(super) discards_anonymous: bool,
    pub(super) allows_open_ports: bool,
}

#[derive(Debug, Default)]
pub(super) struct Plan<'a> {
    /// Stacks, and services that are in no stack.
    pub(super) names: Vec<String>,
    /// Those of `names` that an earlier command has deployed. The other fields do not cover them.
    pub(super) deployed: Vec<String>,
    pub(super) services: Vec<PlannedService<'a>>,
    pub(super) networks: Vec<NetworkSpec>,
    pub(super) data: Vec<PlannedData>,
    pub(super) volumes: Vec<PlannedVolume>,
    /// Labels to add, by the ID of Docker's node.
    pub(super) node_labels: BTreeMap<String, Labels>,
    /// What will be different.
    pub(super) notes: Vec<String>,
    /// What prevents the move.
    pub(super) problems: Vec<String>,
}

#[derive(Debug)]
pub(super) struct PlannedService<'a> {
    pub(super) old: &'a OldService,
    pub(super) spec: ServiceSpec,
    /// Names of its networks, in the order of the spec.
    pub(super) networks: Vec<String>,
    /// Docker's nodes with data that it uses.
    pub(super) data_hosts: BTreeSet<String>,
    /// True if the scheduler would not keep its tasks with that data.
    needs_constraint: bool,
    /// See [`Record::pins`](super::old::Record::pins).
    pub(super) pins: Vec<String>,
}

/// A secret without its content, or a config.
#[derive(Debug)]
pub(super) struct PlannedData {
    pub(super) kind: DataKind,
    pub(super) docker_id: String,
    pub(super) spec: DataSpec,
}

#[derive(Debug)]
pub(super) struct PlannedVolume {
    pub(super) spec: VolumeSpec,
    pub(super) sources: Vec<Source>,
    /// True if each node keeps its own data, so that none has the current copy.
    pub(super) is_per_node: bool,
}

/// Data of a volume on one host.
#[derive(Debug)]
pub(super) struct Source {
    /// ID of Docker's node.
    pub(super) host: String,
    /// Empty without a cluster.
    pub(super) directory: String,
    /// Space that its copy needs.
    pub(super) bytes: Option<u64>,
}

impl PlannedService<'_> {
    pub(super) fn has_volumes(&self) -> bool {
        let mut mounts = self.spec.task.container.mounts.iter();
        mounts.any(|mount| matches!(mount.kind, MountKind::Volume(_)) && !mount.source.is_empty())
    }
}

impl<'a> Plan<'a> {
    /// Returns the service of a container in Docker, if that moves.
    fn service_of(&self, container: &ContainerSummary) -> Option<&PlannedService<'a>> {
        self.services.iter().find(|service| container.service() == Some(&service.old.id))
    }

    /// True if the services write to volumes that Docker does not see, so that a return to it would lose those writes.
    pub(super) fn has_own_data(&self) -> bool {
        self.volumes.iter().any(|volume| volume.spec.options.is_empty())
    }

    pub(super) fn has_service(&self, name: &str) -> bool {
        self.services.iter().any(|service| service.old.name == name)
    }
}

/// True if a service of this cluster belongs to the stack `name`, or is in no stack and has that name.
pub(super) fn belongs_to(service: &Annotations, name: &str) -> bool {
    is_of(&service.labels, name)
        || (service.name == name && !service.labels.contains_key(swarm_stack::NAMESPACE_LABEL))
}

pub(super) fn in_both(name: &str) -> String {
    format!("{name} exists in both clusters: remove it from the one that does not have the current data")
}

/// The inputs of a plan.
#[derive(Clone, Copy)]
struct World<'a, 'f> {
    swarm: &'a Swarm,
    /// None: there is no cluster yet.
    facts: Option<&'f Facts>,
    choices: &'f Choices,
}

impl World<'_, '_> {
    fn is_deployed(&self, name: &str) -> bool {
        let mut services = self.facts.iter().flat_map(|facts| &facts.cluster.services);
        services.any(|service| belongs_to(&service.spec.annotations, name))
    }
}

pub(super) fn plan<'a>(
    swarm: &'a Swarm,
    facts: Option<&Facts>,
    names: &[String],
    choices: &Choices,
) -> Plan<'a> {
    let world = World { swarm, facts, choices };
    let names = Vec::from_iter(BTreeSet::from_iter(names.iter().cloned()));
    let mut plan = Plan { names: names.clone(), ..Plan::default() };
    let moving: Vec<String> = names.into_iter().filter(|name| is_moving(world, name, &mut plan)).collect();
    if moving.is_empty() {
        return plan;
    }
    plan.problems.extend(swarm.separation(&moving, |name| !world.is_deployed(name)));
    for old in swarm.services_of(&moving) {
        service::add(world, old, &mut plan);
    }
    object::add(world, &moving, &mut plan);
    volume::add(world, &mut plan);
    placement::add(world, &mut plan);
    host::check(world, &mut plan);
    port::check(world, &mut plan);
    plan
}

/// True if a stack has yet to be deployed. Never true while this cluster may have newer data than Docker.
fn is_moving(world: World<'_, '_>, name: &str, plan: &mut Plan<'_>) -> bool {
    let services = world.swarm.services_of(&[name.to_owned()]);
    let is_stopped = services.iter().all(|service| service.record.is_some());
    let has_run = services.iter().any(|service| service.stage() >= Some(Stage::Deployed));
    let is_deployed = world.is_deployed(name) || (has_run && world.facts.is_none());
    match (is_deployed, is_stopped, has_run) {
        (false, _, false) => return true,
        (true, true, _) => plan.deployed.push(name.to_owned()),
        (true, false, _) => plan.problems.push(in_both(name)),
        (false, _, true) => plan.problems.push(format!(
            "{name} was adopted and then removed from this cluster, whose volumes have the newer data: deploy its stack file, or \
             run `swarmctl adopt --back {name}` to continue with Docker's data"
        )),
    }
    false
}
