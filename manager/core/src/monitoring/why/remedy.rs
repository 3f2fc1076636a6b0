//! Remedy: the changes that let waiting tasks start or clients reach them, as commands.
//!
//! Reads:   a trial and its solutions.
//! Writes:  nothing.
//! Never:   executes a command.
//! Start:   [`for_waiting`].

use std::sync::Arc;

use swarm_types::domain::Domain;
use swarm_types::domain::rule::Rules;
use swarm_types::id::NodeId;
use swarm_types::meta::STACK_LABEL;
use swarm_types::network::endpoint::{Port, PublishMode};
use swarm_types::network::set::NetworkProblem;
use swarm_types::node::Node;
use swarm_types::service::{Mode, Service, UpdateState};
use swarm_types::task::TaskSpec;
use swarm_types::task::resources::{NANO_CPU, Resources};
use swarm_types::time::Timestamp;

use super::trial::{Side, Solution, Step, Trial};
use super::{Action, Remedy, counted};
use crate::control::resolve;
use crate::scheduler::filter::{FilterReason, cpus};
use crate::scheduler::node_info::NodeInfo;
use crate::service::versions;
use crate::shell::quoted;
use crate::store::{Draft, View};
use crate::task::rules::fits_forever;
use crate::volume::moving;

/// Returns the changes of nodes and those of the service with which `tasks` waiting tasks find a node.
pub(super) fn for_waiting(trial: &Trial<'_>, tasks: u64) -> Vec<Remedy> {
    let solutions = [Side::Nodes, Side::Service].into_iter().filter_map(|side| trial.solve(tasks, side));
    let mut remedies: Vec<Remedy> = solutions.map(|solution| of_solution(trial, &solution, tasks)).collect();
    remedies.dedup();
    remedies
}

/// Returns the moves with which a paused update continues, whose constraints exclude the node of its volumes.
pub(super) fn follow_constraints(trial: &Trial<'_>) -> Option<Remedy> {
    let view = trial.view;
    let moves = |info: &NodeInfo| {
        let step = |reason| {
            let FilterReason::Volume(name) = reason else { return None };
            let volume = view.volume_by_name(&name)?;
            let from = view.node(&volume.newest()?.0)?;
            let mut draft = Draft::new(view.clone(), Timestamp::ZERO);
            let helps = !fits_forever(&trial.demand.spec, from)
                && moving::begin(&mut draft, &volume.id, info.id()).is_ok();
            helps.then(|| command(view, &info.id(), &Step::Move(name)))
        };
        trial.obstacles(info).into_iter().map(step).collect::<Option<Vec<Action>>>()
    };
    let steps = trial.nodes.iter().filter_map(moves).find(|steps| !steps.is_empty())?;
    Some(Remedy { steps, effect: "the data moves, and the update continues".to_owned() })
}

fn of_solution(trial: &Trial<'_>, solution: &Solution, waiting: u64) -> Remedy {
    let text = |(node, step): &(NodeId, Step)| command(trial.view, node, step);
    let is_move = |(_, step): &&(NodeId, Step)| matches!(step, Step::Move(_));
    let mut steps: Vec<Action> = solution.steps.iter().filter(|step| !is_move(step)).map(text).collect();
    let flags = flags(&trial.demand.spec, &solution.spec);
    if !flags.is_empty() {
        steps.push(update(trial.service, flags));
    }
    // Last, because a move is refused while the constraints exclude the node.
    steps.extend(solution.steps.iter().filter(is_move).map(text));
    let mut effect = starting(solution.tasks, waiting);
    if solution.spec.host_ports != trial.demand.spec.host_ports {
        effect += ", on a port that each node chooses";
    }
    Remedy { steps, effect }
}

fn starting(tasks: u64, waiting: u64) -> String {
    match waiting {
        1 => "the task starts".to_owned(),
        _ if tasks >= waiting => format!("all {waiting} tasks start"),
        _ => format!("at least {tasks} of the {waiting} tasks start"),
    }
}

/// Returns the command or the instruction for a step on a node.
pub(super) fn command(view: &View, node: &NodeId, step: &Step) -> Action {
    let name = view.node_name(node);
    // Host names need not be unique.
    let is_unique = resolve::node(view, &name).is_ok_and(|found| found.id == *node);
    let node = if is_unique { name.as_str() } else { node.as_str() };
    let on_node = |what: &str| Action::Instruction(format!("on {}: {what}", quoted(node)));
    match step {
        Step::Activate => Action::command(&["node", "update", "--availability", "active", node]),
        Step::Label(key, value) => {
            Action::command(&["node", "update", "--label-add", &format!("{key}={value}"), node])
        }
        Step::Move(volume) => Action::command(&["volume", "move", "--to", node, volume]),
        Step::Start => on_node("start the machine and swarmd"),
        Step::AllowHostAccess => on_node("restart swarmd with --allow-host-access"),
        Step::NetworkConfig(config) => {
            on_node(&format!("swarmctl network create --config-only --subnet SUBNET {config}"))
        }
    }
}

/// A flag with its value.
type Flag = (&'static str, String);

/// Returns the command that updates a service with these flags.
pub(super) fn update(service: &Service, flags: impl IntoIterator<Item = Flag>) -> Action {
    let mut arguments = vec!["service".to_owned(), "update".to_owned()];
    arguments.extend(flags.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]));
    arguments.push(service.spec.annotations.name.clone());
    Action::Command(arguments)
}

/// Returns the flags of `service update` that turn a template into the one of a solution.
fn flags(old: &TaskSpec, new: &TaskSpec) -> Vec<Flag> {
    let (before, after) = (old.resources.reservations, new.resources.reservations);
    let mut flags = Vec::new();
    if before.nano_cpus != after.nano_cpus {
        flags.push(("--reserve-cpu", cpus(after.nano_cpus)));
    }
    if before.memory_bytes != after.memory_bytes {
        flags.push(("--reserve-memory", format!("{}m", after.memory_bytes >> 20)));
    }
    let removed = old.placement.constraints.iter().filter(|one| !new.placement.constraints.contains(one));
    flags.extend(removed.map(|one| ("--constraint-rm", one.to_string())));
    if old.placement.max_replicas_per_node != new.placement.max_replicas_per_node {
        flags.push(("--replicas-max-per-node", new.placement.max_replicas_per_node.to_string()));
    }
    for (kind, number) in &old.generic {
        match new.generic.get(kind) {
            None => flags.push(("--generic-resource-rm", kind.clone())),
            Some(left) if left != number => flags.push(("--generic-resource-add", format!("{kind}={left}"))),
            Some(_) => {}
        }
    }
    for (taken, free) in old.host_ports.iter().zip(&new.host_ports).filter(|(old, new)| old != new) {
        flags.extend([("--publish-rm", host_port(taken)), ("--publish-add", host_port(free))]);
    }
    flags
}

fn host_port(port: &Port) -> String {
    let published =
        if port.published == 0 { String::new() } else { format!("published={},", port.published) };
    let ip = port.host_ip.map(|ip| format!(",ip={ip}")).unwrap_or_default();
    format!("{published}target={},protocol={},mode=host{ip}", port.target, port.protocol.as_str())
}

/// Returns the global services that have a task on a node while it takes tasks.
pub(super) fn globals<'a>(view: &'a View, node: &'a Node) -> impl Iterator<Item = &'a Arc<Service>> {
    view.services()
        .filter(move |service| service.spec.mode == Mode::Global && fits_forever(&service.spec.task, node))
}

/// Returns the new nodes that take `tasks` tasks; none if a node needs more than its size to suit them.
pub(super) fn join(trial: &Trial<'_>, tasks: u64) -> Option<Remedy> {
    let (spec, needs) = (&trial.demand.spec, &trial.demand.needs);
    let mut node = Node::default();
    node.description.network.encryption = "kernel".into();
    let others: Vec<&TaskSpec> = globals(trial.view, &node).map(|other| &*other.spec.task).collect();
    let mut their_ports = others.iter().flat_map(|other| &other.host_ports);
    let is_plain = spec.placement.constraints.is_empty()
        && !their_ports.any(|taken| spec.host_ports.iter().any(|port| port.collides_with(taken)))
        && spec.generic.is_empty()
        && spec.host_ports.iter().all(|port| port.host_ip.is_none())
        && needs.missing(&node).is_none();
    let each = match spec.placement.max_replicas_per_node {
        _ if spec.host_ports.iter().any(|port| port.published != 0) => 1,
        0 => tasks,
        limit => limit.min(tasks),
    };
    let nodes = tasks.div_ceil(each);
    if !is_plain || (nodes > 1 && needs.decides_for_others()) {
        return None;
    }
    let reserved = spec.resources.reservations;
    let (nano_cpus, memory_bytes) =
        (reserved.nano_cpus.saturating_mul(each), reserved.memory_bytes.saturating_mul(each));
    let all = others
        .iter()
        .fold(Resources { nano_cpus, memory_bytes }, |sum, other| sum.plus(other.resources.reservations));
    let (thousandths, mib) = (all.nano_cpus.div_ceil(NANO_CPU / 1000), all.memory_bytes.div_ceil(1 << 20));
    let cpu =
        (thousandths > 0).then(|| format!("{} CPUs", cpus(thousandths.saturating_mul(NANO_CPU / 1000))));
    let sizes: Vec<String> = cpu.into_iter().chain((mib > 0).then(|| format!("{mib} MiB"))).collect();
    let size =
        if sizes.is_empty() { String::new() } else { format!(" with at least {}", sizes.join(" and ")) };
    let platform = spec.placement.platforms.first();
    let platform = platform.map(|one| format!(" for {}/{}", one.os, one.architecture)).unwrap_or_default();
    let step = format!("join {}{platform}{size}: swarmctl join-token worker", counted(nodes, "new node"));
    Some(Remedy::new(Action::Instruction(step), &starting(tasks, tasks)))
}

/// Returns the rollback of an update that has paused or waits in vain. That of a single service would leave the other
/// services of a deploy ahead of it.
pub(super) fn rollback(view: &View, service: &Service) -> Option<Remedy> {
    // It would cancel a later release, which may be the fix.
    let state = service.update_status().filter(|_| !service.has_open_release())?.state;
    let previous =
        service.rollback_spec().filter(|_| matches!(state, UpdateState::Paused | UpdateState::Updating))?;
    let (labels, revision) = (&service.spec.annotations.labels, versions::requested(service).revision());
    let is_last_deploy = |stack: &&String| {
        let mut own =
            view.services().filter(|one| one.spec.annotations.labels.get(STACK_LABEL) == Some(stack));
        revision > previous.revision().max(1)
            && own.all(|one| versions::requested(one).revision() <= revision)
    };
    Some(match labels.get(STACK_LABEL).filter(is_last_deploy) {
        Some(stack) => Remedy::new(
            Action::command(&["stack", "rollback", stack]),
            "all services get their specs from before the deploy",
        ),
        None => Remedy::new(
            Action::command(&["service", "rollback", &service.spec.annotations.name]),
            "all tasks get the spec from before the update",
        ),
    })
}

/// Returns the update that leads a domain or a published port to the only port on which a task listens. There is none if the
/// flags would also drop rules, such as a login or the permitted clients.
pub(super) fn for_closed_port(service: &Service, problem: &NetworkProblem) -> Option<Remedy> {
    let (spec, open) = (&service.spec, problem.open_port()?);
    let flags = if problem.domain().is_some() {
        let flag = |domain: &Domain| {
            let is_plain = domain.rules == Rules::default() && !domain.is_from_label;
            let moved = Domain { port: open, ..domain.clone() };
            is_plain.then(|| ("--domain-add", moved.to_string()))
        };
        let broken = spec.domains.iter().filter(|domain| problem.breaks(spec, domain));
        broken.map(flag).collect::<Option<Vec<_>>>()?
    } else {
        let name = |port: &Port| format!("port {}/{}", port.published, port.protocol.as_str());
        let is_plain =
            |port: &&Port| port.mode == PublishMode::Ingress && port.host_ip.is_none() && !port.is_restricted;
        let port = spec.endpoint.ports.iter().filter(is_plain).find(|port| name(port) == problem.subject)?;
        let (published, protocol) = (port.published, port.protocol.as_str());
        let long = |target| format!("published={published},target={target},protocol={protocol}");
        vec![("--publish-rm", long(port.target)), ("--publish-add", long(open))]
    };
    (!flags.is_empty())
        .then(|| Remedy::new(update(service, flags), &format!("clients reach port {open} of its tasks")))
}
