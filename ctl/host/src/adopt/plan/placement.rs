//! Keeps tasks on the hosts with their data, in both clusters, and checks that the nodes can run them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::node::{Availability, Node, NodeState};
use swarm_types::task::TaskSpec;
use swarm_types::task::placement::{Constraint, Subject};

use super::super::site::Facts;
use super::{Plan, PlannedService, World};

/// Beginning of the node label that keeps a service on several hosts, because constraints cannot list alternatives.
const HOSTS_LABEL: &str = "swarmd.hosts.";

pub(super) fn add(world: World<'_, '_>, plan: &mut Plan<'_>) {
    copy_labels(world, plan);
    let mut services = std::mem::take(&mut plan.services);
    for service in &mut services {
        let is_free = is_free(world, service);
        if is_free {
            service.pins = pins(world, service);
        }
        replace_node_ids(world, service);
        if is_free && service.needs_constraint {
            constrain(world, service, plan);
        }
    }
    if let Some(facts) = world.facts {
        check_hosts(world, facts, &services, plan);
        let nodes = with_labels(facts, plan);
        plan.problems.extend(services.iter().filter_map(|service| check_nodes(facts, &nodes, service)));
    }
    plan.services = services;
}

fn copy_labels(world: World<'_, '_>, plan: &mut Plan<'_>) {
    for (id, old) in &world.swarm.nodes {
        let mut labels = old.spec.annotations.labels.clone();
        if let Some(facts) = world.facts {
            let Some(host) = facts.hosts.get(id) else { continue };
            let (name, own) = (&old.description.hostname, &host.node.spec);
            for (key, value) in &own.annotations.labels {
                if labels.remove(key).is_some_and(|old| old != *value) {
                    plan.notes
                        .push(format!("node {name} keeps its label {key}={value}, which differs in Docker"));
                }
            }
            if old.spec.availability != Availability::Active && own.availability == Availability::Active {
                plan.notes
                    .push(format!("node {name} gets no new tasks in Docker, but is active in this cluster"));
            }
        }
        if !labels.is_empty() {
            plan.node_labels.insert(id.clone(), labels);
        }
    }
}

/// Returns the nodes that a service's constraints allow, and that do not have its data.
fn other_nodes<'a>(world: World<'a, '_>, service: &PlannedService<'_>) -> Vec<&'a String> {
    let placement = &service.spec.task.placement;
    let nodes = world.swarm.nodes.iter().filter(|(id, _)| !service.data_hosts.contains(*id));
    nodes.filter(|(_, node)| placement.allows(node, 1)).map(|(id, _)| id).collect()
}

/// True if a service has data on some hosts, and its constraints do not keep it there.
fn is_free(world: World<'_, '_>, service: &PlannedService<'_>) -> bool {
    let is_unconstrained = service.spec.task.placement.constraints.is_empty();
    !service.data_hosts.is_empty()
        && !service.spec.mode.is_per_node()
        && (is_unconstrained || !other_nodes(world, service).is_empty())
}

/// Returns the constraints that return a service to its data in Docker.
fn pins(world: World<'_, '_>, service: &PlannedService<'_>) -> Vec<String> {
    let others = other_nodes(world, service);
    match Vec::from_iter(&service.data_hosts).as_slice() {
        [only] if !others.is_empty() => vec![format!("node.id=={only}")],
        _ => others.iter().map(|id| format!("node.id!={id}")).collect(),
    }
}

/// Returns the name that a host of the swarm has in this cluster.
fn hostname<'a>(world: World<'a, 'a>, id: &'a str) -> &'a str {
    let host = world.facts.and_then(|facts| facts.hosts.get(id));
    host.map_or_else(|| world.swarm.hostname(id), |host| &host.node.description.hostname)
}

fn replace_node_ids(world: World<'_, '_>, service: &mut PlannedService<'_>) {
    let constraints = &mut Arc::make_mut(&mut service.spec.task).placement.constraints;
    for constraint in constraints.iter_mut().filter(|one| one.subject == Subject::NodeId) {
        constraint.value = hostname(world, &constraint.value).to_owned();
        constraint.subject = Subject::Hostname;
    }
}

fn constrain(world: World<'_, '_>, service: &mut PlannedService<'_>, plan: &mut Plan<'_>) {
    let name = &service.old.name;
    let text = match Vec::from_iter(&service.data_hosts).as_slice() {
        [only] => format!("node.hostname=={}", hostname(world, only)),
        several => {
            let label = format!("{HOSTS_LABEL}{name}");
            for host in several {
                plan.node_labels.entry(String::clone(host)).or_default().insert(label.clone(), "true".into());
            }
            format!("node.labels.{label}==true")
        }
    };
    let hosts = world.swarm.hostnames(&service.data_hosts);
    match Constraint::parse(&text) {
        Ok(constraint) => {
            plan.notes.push(format!(
                "service {name} stays with its data on {hosts}: it gets the constraint {text}"
            ));
            Arc::make_mut(&mut service.spec.task).placement.constraints.push(constraint);
        }
        Err(e) => plan.problems.push(format!("service {name} cannot be kept on {hosts}: {e}")),
    }
}

/// Checks that every host on which the services run or have data can be reached.
fn check_hosts(world: World<'_, '_>, facts: &Facts, services: &[PlannedService<'_>], plan: &mut Plan<'_>) {
    let swarm = world.swarm;
    let docker_port = Some(swarm.answers.swarm.data_path_port).filter(|port| *port > 0).unwrap_or(4789);
    let own_port = facts.settings.data_path_port;
    if (own_port..=own_port + 1).contains(&docker_port) {
        plan.problems.push(format!(
            "both clusters use UDP port {docker_port} for their networks: create this one again with another --data-path-port"
        ));
    }
    let mut needed = BTreeSet::new();
    for service in services {
        needed.extend(service.old.hosts().into_iter().chain(service.data_hosts.iter().cloned()));
        // A node that is down may still run the task that Docker has replaced.
        let tasks = swarm.answers.tasks.iter().filter(|task| task.service == service.old.id);
        let writers = tasks.filter(|task| !service.data_hosts.is_empty() && task.is_running());
        needed.extend(writers.map(|task| task.node.clone()));
    }
    for (id, node) in swarm.nodes.iter().filter(|(id, _)| needed.contains(*id)) {
        let name = &node.description.hostname;
        let why = match facts.failures.get(name) {
            _ if node.status.state != NodeState::Ready => {
                "Docker reports it as down: start it, or run `docker node rm`"
            }
            _ if facts.hosts.contains_key(id) => continue,
            Some(why) => why,
            None => "it is not a node of this cluster: install swarmd there, and run `swarmctl join`",
        };
        plan.problems.push(format!("host {name} has tasks or data of these services, but {why}"));
    }
}

/// Returns the nodes of this cluster as they will be, by ID.
fn with_labels(facts: &Facts, plan: &Plan<'_>) -> BTreeMap<String, Node> {
    let mut nodes: BTreeMap<_, _> =
        facts.nodes.iter().map(|node| (node.id.to_string(), node.clone())).collect();
    for (id, labels) in &plan.node_labels {
        if let Some(node) = facts.hosts.get(id).and_then(|host| nodes.get_mut(host.node.id.as_str())) {
            node.spec.annotations.labels.extend(labels.clone());
        }
    }
    nodes
}

/// Returns a kind of generic resource, such as a GPU, of which a task needs more than a node has.
fn lacking<'a>(task: &'a TaskSpec, node: &Node) -> Option<&'a String> {
    let is_short =
        |(kind, count): &(&String, &u64)| node.description.generic.get(*kind).unwrap_or(&0) < count;
    task.generic.iter().find(is_short).map(|(kind, _)| kind)
}

/// Returns why a service that runs in Docker would not start.
fn check_nodes(
    facts: &Facts,
    nodes: &BTreeMap<String, Node>,
    service: &PlannedService<'_>,
) -> Option<String> {
    let task = &service.spec.task;
    let objection = |node: &Node| {
        if let Some(constraint) = task.placement.constraints.iter().find(|one| !one.matches(node)) {
            Some(format!("does not meet the constraint {constraint}"))
        } else if node.spec.availability != Availability::Active {
            Some("is not active".to_owned())
        } else if let Some(kind) = lacking(task, node) {
            Some(format!(
                "has too few resources of the kind {kind}: declare them with `swarmd --generic-resource`"
            ))
        } else {
            let is_denied = task.container.needs_privileges() && !node.description.allows_host_access;
            is_denied.then(|| "needs `swarmd --allow-host-access`".to_owned())
        }
    };
    let is_bound = !service.data_hosts.is_empty() || service.spec.mode.is_per_node();
    if !is_bound && nodes.values().any(|node| objection(node).is_none()) {
        return None;
    }
    let hosts = service.old.hosts();
    let mut own = hosts.iter().filter_map(|id| nodes.get(facts.hosts.get(id)?.node.id.as_str()));
    own.find_map(|node| {
        let (name, host) = (&service.old.name, &node.description.hostname);
        Some(format!("service {name} runs on {host}, whose node in this cluster {}", objection(node)?))
    })
}
