//! The Docker swarm as a plan sees it, and the changes of a service's spec that stop and restore it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use swarm_ctl_admin::dockerd::SwarmAnswers;
use swarm_ctl_admin::dockerd::answer::{self, Network, Task, TaskState, Verbatim};
use swarm_ctl_base::error::{Failure, Outcome};
use swarm_gateway_model::request::service;
use swarm_stack::NAMESPACE_LABEL;
use swarm_types::network::endpoint::{Port, Protocol, PublishMode};
use swarm_types::node::{Availability, Node, NodeState, Role};

use super::secrets::HELPER;

/// Label of a stopped service, with its [`Record`]. It is written in the same update that stops the service.
const LABEL: &str = "swarmd.adopted";
/// Stops a service in any mode, also one that another program scales up, such as swarm-cronjob.
const NOWHERE: &str = "node.id==adopted-by-swarmd";
const CONSTRAINTS: &str = "/TaskTemplate/Placement/Constraints";

/// Returns the text at a JSON pointer in a spec; empty if there is none. Specs stay JSON, because they return to Docker unchanged.
pub(super) fn text<'a>(spec: &'a Value, pointer: &str) -> &'a str {
    spec.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// Returns the list at a JSON pointer in a spec, which omits empty ones.
pub(super) fn items<'a>(spec: &'a Value, pointer: &str) -> &'a [Value] {
    spec.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// What stopping a service changes or loses.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Record {
    /// True once all services of the move have run in this cluster.
    is_complete: bool,
    /// True once the service was created in this cluster. Some stored moves lack it.
    #[serde(default)]
    is_deployed: bool,
    mode: Value,
    ports: Vec<Value>,
    constraints: Vec<Value>,
    tasks: Vec<Place>,
    /// Constraints that return its tasks to their data. Docker would start them anywhere, with empty volumes.
    pub(super) pins: Vec<String>,
}

/// Progress of the move of a service that is stopped in Docker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Stopped,
    /// From here on, this cluster may have the newer data.
    Deployed,
    Complete,
}

impl Record {
    pub(super) fn stage(&self) -> Stage {
        match (self.is_complete, self.is_deployed) {
            (true, _) => Stage::Complete,
            (false, true) => Stage::Deployed,
            (false, false) => Stage::Stopped,
        }
    }
}

/// Slot and node of a running task.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Place {
    pub(super) slot: u64,
    pub(super) node: String,
}

/// A service as it runs in Docker, or as it ran before it was stopped.
#[derive(Debug, Clone)]
pub(super) struct OldService {
    pub(super) id: String,
    pub(super) name: String,
    /// Name under which it is adopted: that of its stack, or its own.
    pub(super) unit: String,
    /// Includes the published ports that Docker has chosen.
    pub(super) spec: Value,
    pub(super) running: Vec<Place>,
    /// Present while it is stopped.
    pub(super) record: Option<Record>,
}

impl OldService {
    pub(super) fn new(service: &answer::Service, tasks: &[Task]) -> OldService {
        let (id, name, mut spec) = (service.id.clone(), service.spec.name.clone(), service.spec.json.clone());
        let unit = service.spec.labels.get(NAMESPACE_LABEL).unwrap_or(&name).clone();
        let record =
            service.spec.labels.get(LABEL).and_then(|text| serde_json::from_str::<Record>(text).ok());
        let mut running = running(&id, tasks);
        match &record {
            Some(record) => {
                running.clone_from(&record.tasks);
                undo_stop(&mut spec, record);
            }
            None => keep_assigned_ports(&mut spec, &service.endpoint.ports),
        }
        OldService { id, name, unit, spec, running, record }
    }

    /// Returns none while it runs in Docker.
    pub(super) fn stage(&self) -> Option<Stage> {
        self.record.as_ref().map(Record::stage)
    }

    pub(super) fn image(&self) -> &str {
        text(&self.spec, "/TaskTemplate/ContainerSpec/Image")
    }

    pub(super) fn ports(&self) -> Vec<Port> {
        let number =
            |value: &Value| value.as_u64().and_then(|number| u16::try_from(number).ok()).unwrap_or(0);
        let port = |json: &Value| Port {
            protocol: swarm_types::text::port::protocol(text(json, "/Protocol")).unwrap_or(Protocol::Tcp),
            target: number(&json["TargetPort"]),
            published: number(&json["PublishedPort"]),
            mode: if json["PublishMode"] == "host" { PublishMode::Host } else { PublishMode::Ingress },
            ..Port::default()
        };
        items(&self.spec, "/EndpointSpec/Ports").iter().map(port).collect()
    }

    pub(super) fn networks<'a>(&self, swarm: &'a Swarm) -> Vec<&'a Verbatim<Network>> {
        service::networks(&self.spec).iter().filter_map(|id| swarm.network(id)).collect()
    }

    pub(super) fn hosts(&self) -> BTreeSet<String> {
        self.running.iter().map(|place| place.node.clone()).collect()
    }

    /// Returns the spec without tasks and published ports. A service without replicas would keep its ports.
    pub(super) fn stopped(&self, pins: &[String], stage: Stage) -> Value {
        let mut spec = self.spec.clone();
        let (mode, ports) = (spec["Mode"].clone(), items(&spec, "/EndpointSpec/Ports").to_vec());
        if !ports.is_empty() {
            spec["EndpointSpec"]["Ports"] = json!([]);
        }
        let constraints = items(&spec, CONSTRAINTS).to_vec();
        let record = Record {
            is_complete: stage == Stage::Complete,
            is_deployed: stage >= Stage::Deployed,
            mode,
            ports,
            constraints,
            tasks: self.running.clone(),
            pins: pins.to_vec(),
        };
        spec["Labels"][LABEL] = json!(record).to_string().into();
        if let Some(replicas) = spec.pointer_mut("/Mode/Replicated/Replicas") {
            *replicas = 0.into();
        }
        add_constraints(&mut spec, &[NOWHERE.to_owned()]);
        spec
    }

    /// True if each slot has its own volume, and they are on several hosts.
    pub(super) fn has_slot_data(&self) -> bool {
        let mut mounts = items(&self.spec, "/TaskTemplate/ContainerSpec/Mounts").iter();
        mounts.any(|mount| text(mount, "/Source").contains(".Task.Slot"))
            && self.hosts().len() > 1
            && self.spec["Mode"]["Replicated"].is_object()
    }

    /// Returns the spec with which the first tasks of a stopped service run again, on their former hosts. Docker cannot place a
    /// slot, but puts a new one on the allowed node with the fewest tasks, and keeps tasks that still meet the constraints.
    pub(super) fn partly_restored(&self, slots: usize, swarm: &Swarm) -> Value {
        let record = self.record.clone().unwrap_or_default();
        let mut spec = self.stopped(&record.pins, record.stage());
        spec["Mode"]["Replicated"]["Replicas"] = slots.into();
        spec["TaskTemplate"]["Placement"]["Constraints"] = json!(record.constraints);
        let others =
            swarm.nodes.keys().filter(|id| !self.running.iter().take(slots).any(|task| task.node == **id));
        add_constraints(&mut spec, &Vec::from_iter(others.map(|id| format!("node.id!={id}"))));
        // Other ports would replace the tasks.
        spec["EndpointSpec"] = self.spec["EndpointSpec"].clone();
        spec
    }

    /// Returns the spec with which a stopped service runs again.
    pub(super) fn restored(&self) -> Value {
        let mut spec = self.spec.clone();
        self.record.iter().for_each(|record| add_constraints(&mut spec, &record.pins));
        spec
    }

    /// Returns the networks and named volumes, which tie it to other services.
    fn shared<'a>(&'a self, swarm: &'a Swarm) -> impl Iterator<Item = String> + 'a {
        let networks = self.networks(swarm).into_iter().filter(|network| network.is_overlay());
        let mounts = items(&self.spec, "/TaskTemplate/ContainerSpec/Mounts").iter();
        let volumes = mounts.filter(|mount| mount["Type"] == "volume").map(|mount| text(mount, "/Source"));
        let volumes = volumes.filter(|name| !name.is_empty() && !name.contains(".Service."));
        let networks = networks.map(|network| format!("network {}", network.name));
        networks.chain(volumes.map(|name| format!("volume {name}")))
    }
}

pub(super) fn running(service: &str, tasks: &[Task]) -> Vec<Place> {
    let runs = |task: &&Task| {
        task.service == service && task.desired_state == TaskState::Running && task.is_running()
    };
    let place = |task: &Task| Place { slot: task.slot, node: task.node.clone() };
    let mut running: Vec<Place> = tasks.iter().filter(runs).map(place).collect();
    running.sort();
    running
}

fn add_constraints(spec: &mut Value, more: &[String]) {
    if !more.is_empty() {
        let all = items(spec, CONSTRAINTS).iter().cloned().chain(more.iter().map(|one| json!(one)));
        spec["TaskTemplate"]["Placement"]["Constraints"] = all.collect();
    }
}

fn undo_stop(spec: &mut Value, record: &Record) {
    spec["Labels"].as_object_mut().and_then(|labels| labels.remove(LABEL));
    spec["Mode"] = record.mode.clone();
    if !record.ports.is_empty() {
        spec["EndpointSpec"]["Ports"] = json!(record.ports);
    }
    if let Some(Value::Array(constraints)) = spec.pointer_mut(CONSTRAINTS) {
        constraints.clone_from(&record.constraints);
    }
}

/// Clients know the ports that Docker has chosen, so those stay the same.
fn keep_assigned_ports(spec: &mut Value, assigned: &[Value]) {
    let Some(Value::Array(ports)) = spec.pointer_mut("/EndpointSpec/Ports") else { return };
    let mut unused = assigned.to_vec();
    unused.retain(|one| one["PublishedPort"].is_u64() && !ports.contains(one));
    for port in ports.iter_mut().filter(|port| port["PublishedPort"].as_u64().unwrap_or(0) == 0) {
        let is_same =
            |one: &Value| ["Protocol", "TargetPort", "PublishMode"].iter().all(|key| one[key] == port[key]);
        if let Some(at) = unused.iter().position(is_same) {
            port["PublishedPort"] = unused.remove(at)["PublishedPort"].take();
        }
    }
}

pub(super) struct Swarm {
    pub(super) answers: SwarmAnswers,
    pub(super) services: Vec<OldService>,
    /// By ID.
    pub(super) nodes: BTreeMap<String, Node>,
}

impl Swarm {
    pub(super) fn new(answers: SwarmAnswers) -> Swarm {
        let services = answers.services.iter().map(|service| OldService::new(service, &answers.tasks));
        let mut services: Vec<OldService> = services.filter(|service| service.name != HELPER).collect();
        services.sort_by(|a, b| a.name.cmp(&b.name));
        let nodes = answers.nodes.iter().map(|one| (one.id.clone(), node(one))).collect();
        Swarm { answers, services, nodes }
    }

    pub(super) fn network(&self, id: &str) -> Option<&Verbatim<Network>> {
        self.answers.networks.iter().find(|network| network.id == id || network.name == id)
    }

    pub(super) fn hostname<'a>(&'a self, node: &'a str) -> &'a str {
        self.nodes.get(node).map_or(node, |node| &node.description.hostname)
    }

    pub(super) fn hostnames<'a>(&self, nodes: impl IntoIterator<Item = &'a String>) -> String {
        let mut names: Vec<&str> = nodes.into_iter().map(|node| self.hostname(node)).collect();
        names.sort_unstable();
        names.join(", ")
    }

    pub(super) fn services_of<'a>(&'a self, names: &[String]) -> Vec<&'a OldService> {
        self.services.iter().filter(|service| names.contains(&service.unit)).collect()
    }

    pub(super) fn check_names(&self, names: &[String]) -> Outcome {
        let units: BTreeSet<&str> = self.services.iter().map(|service| service.unit.as_str()).collect();
        let Some(name) = names.iter().find(|name| !units.contains(name.as_str())) else { return Ok(()) };
        Err(Failure::Refused(match self.services.iter().find(|service| service.name == *name) {
            Some(service) => format!("service {name} is part of stack {0}: name {0} instead", service.unit),
            None => format!(
                "the Docker swarm has no stack or service {name}: `swarmctl adopt --dry-run` lists them"
            ),
        }))
    }

    /// Returns the networks and volumes that several stacks use, with those stacks.
    pub(super) fn shared(&self) -> BTreeMap<String, BTreeSet<String>> {
        let mut users: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for service in &self.services {
            for object in service.shared(self) {
                users.entry(object).or_default().insert(service.unit.clone());
            }
        }
        users.retain(|_, units| units.len() > 1);
        users
    }

    /// Returns all stacks, in the groups that must move together.
    pub(super) fn groups(&self) -> Vec<Vec<String>> {
        let alone = self.services.iter().map(|service| BTreeSet::from([service.unit.clone()]));
        let mut groups: Vec<BTreeSet<String>> = Vec::new();
        for mut joined in alone.chain(self.shared().into_values()) {
            let touching: Vec<_> = groups.extract_if(.., |group| !group.is_disjoint(&joined)).collect();
            joined.extend(touching.into_iter().flatten());
            groups.push(joined);
        }
        groups.sort();
        groups.into_iter().map(Vec::from_iter).collect()
    }

    /// Returns why `names` cannot move without other stacks. `stays`: true for a stack that is not on the other side yet.
    pub(super) fn separation(&self, names: &[String], stays: impl Fn(&str) -> bool) -> Option<String> {
        let is_left = |unit: &&String| !names.contains(unit) && stays(unit);
        let (object, units) = self.shared().into_iter().find(|(_, units)| {
            units.iter().any(|unit| names.contains(unit)) && units.iter().any(|unit| is_left(&unit))
        })?;
        let groups = self.groups().into_iter().filter(|group| group.iter().any(|unit| names.contains(unit)));
        let missing: Vec<String> = groups.flatten().filter(|unit| is_left(&unit)).collect();
        let units = Vec::from_iter(units).join(", ");
        Some(format!("{object} is shared by {units}, which must move together: add {}", missing.join(" ")))
    }
}

/// Returns the properties of a node that constraints can refer to.
fn node(old: &answer::Node) -> Node {
    let answer::Node { id, spec, description, status } = old.clone();
    let mut node = Node { id: id.as_str().into(), ..Node::default() };
    node.spec.annotations.labels = spec.labels;
    node.spec.role = if spec.role == "manager" { Role::Manager } else { Role::Worker };
    node.spec.availability =
        if spec.availability == "active" { Availability::Active } else { Availability::Drain };
    node.status.state = if status.state == "ready" { NodeState::Ready } else { NodeState::Down };
    node.status.addr = status.addr;
    node.description.hostname = description.hostname;
    node.description.engine_labels = description.engine.labels;
    node.description.platform.os = description.platform.os;
    node.description.platform.architecture = description.platform.architecture;
    node
}
