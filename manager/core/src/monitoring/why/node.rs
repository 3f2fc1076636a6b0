//! Findings about a node: why it takes no tasks, what is reserved on it, and which tasks cannot come or have left.
//!
//! Reads:   a node, its tasks, the waiting tasks of all services.
//! Writes:  nothing.
//! Never:   proposes changes of other nodes.
//! Start:   [`findings`].

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_types::node::{Availability, Node, NodeState};
use swarm_types::task::Task;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::resources::Resources;
use swarm_types::task::state::TaskState;

use super::trial::Step;
use super::{
    Action, Finding, MOST_SHOWN, Query, Remedy, Topic, counted, history, log_collector, remedy, waiting,
};
use crate::node::absence::has_left;
use crate::scheduler::advice::minute;
use crate::scheduler::filter::{bytes, cpus};
use crate::slot::state::{Slot, key_of};
use crate::store::View;
use crate::volume::standby::switchover;

pub(super) fn findings(query: &Query<'_>, node: &Node) -> Vec<Finding> {
    let view = query.view;
    let mut found = vec![state(view, node), load(view, node)];
    let tasks = view.tasks_on_node(&node.id).map(AsRef::as_ref);
    found.extend(log_collector::findings(view, &view.node_name(&node.id), tasks));
    let may_come = |task: &Task| {
        task.status.state == TaskState::Pending
            && task.status.reason != TaskReason::WaitsForService
            && (task.node.is_empty() || task.node == node.id)
    };
    let waiting = view.services().filter_map(|service| {
        let group = waiting::groups(view, service).into_iter().find(|group| may_come(group[0]))?;
        Some(waiting::finding(view, service, &group, Some(node.id)))
    });
    found.extend(waiting.take(MOST_SHOWN));
    let mut ended: Vec<&Arc<Task>> = view.tasks_on_node(&node.id).filter(|task| !task.is_wanted()).collect();
    ended.sort_by_key(|task| (Reverse(task.status.applied_at), task.id));
    found.extend(ended.iter().take(MOST_SHOWN).filter_map(|task| {
        let slot = Slot::read(view, &task.service, key_of(task));
        history::end(query, view.service(&task.service)?, &slot, task)
    }));
    found
}

/// Returns whether the node takes tasks, and what makes it take them.
fn state(view: &View, node: &Node) -> Finding {
    let (name, status) = (view.node_name(&node.id), &node.status);
    let (mut reasons, mut steps) = (Vec::new(), Vec::new());
    if node.description.is_shutting_down {
        reasons.push("it is shutting down".to_owned());
        steps.push(remedy::command(view, &node.id, &Step::Start));
    } else if has_left(node) {
        reasons.push(format!("it left the cluster at {}", minute(status.since)));
    } else if status.state != NodeState::Ready {
        let message =
            if status.message.is_empty() { String::new() } else { format!(" ({})", status.message) };
        reasons.push(format!("it is {} since {}{message}", status.state.as_str(), minute(status.since)));
        steps.push(remedy::command(view, &node.id, &Step::Start));
    }
    if !node.description.disk_error.is_empty() {
        reasons.push(format!("its disk is failing ({})", node.description.disk_error));
        steps.push(Action::Instruction(format!(
            "on {name}: repair or replace the disk; dmesg shows its errors"
        )));
    }
    if node.spec.availability != Availability::Active {
        reasons.push(format!("its availability is {}", node.spec.availability.as_str()));
        steps.push(remedy::command(view, &node.id, &Step::Activate));
    }
    let pressure = &node.description.disk_pressure;
    if reasons.is_empty() && !pressure.is_empty() {
        let text = format!("accepts only tasks that fit nowhere else, because its disk is full: {pressure}");
        let mut finding = Finding::new(Topic::Waits, &name, text);
        let steps = vec![Action::Instruction(format!("on {name}: remove or move data, or enlarge the disk"))];
        finding.remedies.push(Remedy { steps, effect: "it accepts all new tasks".to_owned() });
        return finding;
    }
    if reasons.is_empty() {
        let text = match view.cluster().is_some_and(|cluster| cluster.spec.auto_rebalance) {
            true => {
                "accepts new tasks; running tasks are rebalanced to it once it has been ready for five minutes"
            }
            false => "accepts new tasks; running tasks move here only after `swarmctl service rebalance`",
        };
        return Finding::new(Topic::State, &name, text.to_owned());
    }
    let mut finding = Finding::new(Topic::Waits, &name, format!("accepts no tasks: {}", reasons.join("; ")));
    if has_left(node) {
        steps = vec![Action::Instruction(format!(
            "on {name}: join the cluster again: swarmctl join-token worker"
        ))];
    }
    finding.details.extend(switchover::holds(view, &node.id));
    finding.remedies.push(Remedy { steps, effect: "it accepts new tasks".to_owned() });
    finding
}

/// Returns the reservations on the node, with the services that reserve most.
fn load(view: &View, node: &Node) -> Finding {
    let mut services: BTreeMap<&str, (u64, Resources)> = BTreeMap::new();
    let (mut tasks, mut all) = (0_u64, Resources::default());
    for task in view.tasks_on_node(&node.id).filter(|task| task.status.state.consumes_resources()) {
        let reserved = task.spec.resources.reservations;
        let own = services.entry(task.service_annotations.name.as_str()).or_default();
        *own = (own.0 + 1, own.1.plus(reserved));
        (tasks, all) = (tasks + 1, all.plus(reserved));
    }
    let size = node.description.resources;
    let text = format!(
        "{}; reserved: {} of {} CPUs, {} of {}",
        counted(tasks, "task"),
        cpus(all.nano_cpus),
        cpus(size.nano_cpus),
        bytes(all.memory_bytes),
        bytes(size.memory_bytes)
    );
    let mut finding = Finding::new(Topic::State, &view.node_name(&node.id), text);
    let reserve = node.description.host_reserve;
    if reserve != Resources::default() {
        let (cpu, memory) = (cpus(reserve.nano_cpus), bytes(reserve.memory_bytes));
        finding.details.push(format!("kept for the host, in addition: {cpu} CPUs, {memory}"));
    }
    let mut services: Vec<(&str, (u64, Resources))> = services.into_iter().collect();
    services.sort_by_key(|(_, (tasks, own))| Reverse((own.memory_bytes, own.nano_cpus, *tasks)));
    for (name, (tasks, own)) in services.into_iter().take(MOST_SHOWN) {
        let (tasks, cpu, memory) = (counted(tasks, "task"), cpus(own.nano_cpus), bytes(own.memory_bytes));
        finding.details.push(format!("{name}: {tasks}, {cpu} CPUs, {memory}"));
    }
    finding
}
