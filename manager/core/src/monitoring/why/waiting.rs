//! Waiting: why tasks have no node, with the obstacles of each node.
//!
//! Reads:   tasks, nodes, the services that a service depends on.
//! Writes:  nothing.
//! Never:   words the summary itself: that is the error which the scheduler or the allocator has stored.
//! Start:   [`groups`], [`finding`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::id::{NodeId, TaskId};
use swarm_types::meta::STACK_LABEL;
use swarm_types::node::Node;
use swarm_types::service::{Mode, Service};
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use swarm_types::task::{Task, TaskSpec};

use super::trial::{Demand, Trial};
use super::{Action, Finding, MOST_SHOWN, Remedy, Topic, listed, remedy, task_name};
use crate::node::absence::is_lost;
use crate::scheduler::GroupKey;
use crate::scheduler::advice::minute;
use crate::scheduler::feasibility::info;
use crate::scheduler::filter::{FilterReason, bytes, cpus};
use crate::scheduler::needs::Needs;
use crate::scheduler::node_info::NodeInfo;
use crate::slot::condition::runs;
use crate::store::View;

/// Tasks that wait for the same reason, by slot; never empty.
pub(super) type Group<'a> = Vec<&'a Arc<Task>>;

/// True if the task should run, and no node has it yet.
pub(super) fn waits(task: &Task) -> bool {
    task.is_wanted() && task.status.state < TaskState::Assigned
}

/// Returns the waiting tasks of a service.
pub(super) fn groups<'a>(view: &'a View, service: &Service) -> Vec<Group<'a>> {
    let mut groups: BTreeMap<(GroupKey, NodeId, TaskState), Group<'a>> = BTreeMap::new();
    for task in view.tasks_of_service(&service.id).filter(|task| waits(task)) {
        let key = GroupKey::waiting(task);
        let has_place = view.task(&key.predecessor).is_some_and(|old| old.is_wanted() && old.is_live());
        let home_slot = if task.status.reason == TaskReason::WaitsForData { key.home_slot } else { 0 };
        let key = if has_place { key } else { GroupKey { home_slot, ..GroupKey::of(task) } };
        groups.entry((key, task.node, task.status.state)).or_default().push(task);
    }
    groups.into_values().collect()
}

/// Returns why a group waits. `only`: the one node to look at.
pub(super) fn finding(view: &View, service: &Service, group: &[&Arc<Task>], only: Option<NodeId>) -> Finding {
    let first = group[0];
    let names: Vec<String> = group.iter().map(|task| task_name(view, task)).collect();
    let reason = if first.status.wait().is_none() { "not scheduled yet" } else { first.status.err.as_str() };
    let text = format!("pending since {}: {reason}", minute(first.meta.created_at));
    let mut finding = Finding::new(Topic::Waits, &listed(&names), text);
    if first.status.reason == TaskReason::WaitsForService {
        finding.remedies = of_dependencies(view, service);
        return finding;
    }
    if first.status.wait().is_none() {
        return finding;
    }
    let tasks = group.len() as u64;
    if first.status.state == TaskState::Pending {
        let only = only.or((!first.node.is_empty()).then_some(first.node));
        let trial = trial(view, service, group, only);
        finding.details = obstacles(&trial);
        finding.remedies = remedy::for_waiting(&trial, tasks);
        finding.remedies.extend(remedy::join(&trial, tasks).filter(|_| only.is_none()));
    }
    finding.remedies.extend(scale(view, service, tasks).filter(|_| only.is_none()));
    finding
}

fn trial<'a>(view: &'a View, service: &'a Service, group: &[&Arc<Task>], only: Option<NodeId>) -> Trial<'a> {
    let first = group[0];
    // A successor may take the place of its predecessor, and a lost task stays if its node returns.
    let gives_way = |task: &&&Arc<Task>| {
        !GroupKey::waiting(task).predecessor.is_empty()
            || view.task(&task.relieves).is_some_and(|old| is_lost(old))
    };
    let replaced: BTreeSet<TaskId> = group.iter().filter(gives_way).map(|task| task.relieves).collect();
    // Tasks that are stopping release their resources soon.
    let counts = |task: &Task| task.is_wanted() && !replaced.contains(&task.id);
    let nodes = view.nodes().filter(|node| only.is_none_or(|only| only == node.id));
    Trial {
        view,
        service,
        demand: Demand { spec: TaskSpec::clone(&first.spec), needs: Needs::of(view, first) },
        nodes: nodes.map(|node| with_globals(view, service, info(view, node, counts))).collect(),
        is_current: first.spec_version == service.spec_version,
    }
}

/// Adds the tasks of other global services that a node gets first, once it takes tasks again.
fn with_globals(view: &View, own: &Service, mut info: NodeInfo) -> NodeInfo {
    let Some(node) = info.node().filter(|node| !node.takes_tasks()).cloned() else { return info };
    for other in remedy::globals(view, &node).filter(|other| other.id != own.id) {
        if info.tasks_of(&other.id) == 0 {
            info.hold(&other.spec.task, &other.id);
        }
    }
    info
}

/// Returns a trial of the service's template on these nodes, as if none of its tasks were there.
pub(super) fn trial_of_template<'a>(view: &'a View, service: &'a Service, nodes: &[&Arc<Node>]) -> Trial<'a> {
    let counts = |task: &Task| task.is_wanted() && task.service != service.id;
    Trial {
        view,
        service,
        demand: Demand { spec: TaskSpec::clone(&service.spec.task), needs: Needs::of_service(view, service) },
        nodes: nodes.iter().map(|node| info(view, node, counts)).collect(),
        is_current: true,
    }
}

/// Returns a line for each set of nodes with the same obstacles.
pub(super) fn obstacles(trial: &Trial<'_>) -> Vec<String> {
    let mut nodes: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for info in &trial.nodes {
        let all: Vec<String> =
            trial.obstacles(info).iter().map(|reason| describe(reason, &trial.demand.spec, info)).collect();
        let text =
            if all.is_empty() { "fits once the stopping tasks have exited".into() } else { all.join("; ") };
        nodes.entry(text).or_default().push(trial.view.node_name(&info.id()));
    }
    let line = |(text, mut names): (String, Vec<String>)| {
        names.sort();
        format!("{}: {text}", listed(&names))
    };
    let mut lines: Vec<String> = nodes.into_iter().map(line).collect();
    lines.sort();
    if lines.len() > MOST_SHOWN {
        lines.truncate(MOST_SHOWN);
        lines.push("other nodes: see `swarmctl why NODE`".to_owned());
    }
    lines
}

/// Adds the figures that the reason of a filter lacks.
fn describe(reason: &FilterReason, spec: &TaskSpec, info: &NodeInfo) -> String {
    if let FilterReason::Generic(kind) = reason {
        let needs = spec.generic.get(kind).copied().unwrap_or(0);
        return format!("{reason}: needs {needs}, {} free", info.free_generic(kind));
    }
    if let (FilterReason::Constraint(broken), Some(node)) = (reason, info.node())
        && broken.subject.is_label()
    {
        return match broken.subject.label_of(node) {
            Some(value) => format!("{reason} (the label is {value})"),
            None => format!("{reason} (no such label)"),
        };
    }
    let reserve = info.node().map(|node| node.description.host_reserve).unwrap_or_default();
    if matches!(reason, FilterReason::Cpu { .. }) && reserve.nano_cpus > 0 {
        return format!("{reason} ({} kept for the host)", cpus(reserve.nano_cpus));
    }
    if matches!(reason, FilterReason::Memory { .. }) && reserve.memory_bytes > 0 {
        return format!("{reason} ({} kept for the host)", bytes(reserve.memory_bytes));
    }
    reason.to_string()
}

/// Returns the scaling that ends the wait, if all other tasks run.
fn scale(view: &View, service: &Service, waiting: u64) -> Option<Remedy> {
    let Mode::Replicated { replicas } = service.spec.mode else { return None };
    let running = view.tasks_of_service(&service.id).filter(|task| runs(task)).count() as u64;
    let step =
        Action::command(&["service", "scale", &format!("{}={running}", service.spec.annotations.name)]);
    (running > 0 && running + waiting == replicas).then(|| Remedy::new(step, "only the running tasks stay"))
}

/// Returns the remedies of the first dependency in the same stack that has no running task, because its tasks get no node.
fn of_dependencies(view: &View, service: &Service) -> Vec<Remedy> {
    let stack = |service: &Service| service.spec.annotations.labels.get(STACK_LABEL).cloned();
    let others = service.spec.depends_on.iter().filter_map(|one| view.service_by_name(&one.service));
    for other in others.filter(|other| stack(other) == stack(service)) {
        let is_running = view.tasks_of_service(&other.id).any(|task| runs(task));
        let groups = groups(view, other);
        // One step only, because dependencies may form a circle.
        let group = groups.iter().find(|group| group[0].status.reason != TaskReason::WaitsForService);
        if let Some(group) = group.filter(|_| !is_running) {
            let name = &other.spec.annotations.name;
            let of_other = |remedy: Remedy| Remedy { effect: format!("{name}: {}", remedy.effect), ..remedy };
            return finding(view, other, group, None).remedies.into_iter().map(of_other).collect();
        }
    }
    Vec::new()
}
