//! Findings about a service: its tasks, its update, and the nodes without a task of a global service.
//!
//! Reads:   a service, its tasks, nodes.
//! Writes:  nothing.
//! Never:   explains more than a few tasks, however many there are.
//! Start:   [`findings`].

use std::cmp::Reverse;
use std::sync::Arc;

use swarm_types::node::Node;
use swarm_types::service::pre_deploy::RunState;
use swarm_types::service::rollout::{Cause, Rollout};
use swarm_types::service::{Service, UpdateState};
use swarm_types::task::Task;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;

use super::waiting::{self, waits};
use super::{Finding, MOST_SHOWN, Query, Topic, counted, log_collector, remedy, task};
use crate::monitoring::verdict::Verdict;
use crate::scheduler::feasibility::no_room_for;
use crate::service::rebalance;
use crate::service::rollout::{self, Since};
use crate::slot::condition::runs;
use crate::slot::state::{Slot, key_of, on_node};
use crate::store::View;
use crate::task::rules::belongs_on;

pub(super) fn findings(query: &Query<'_>, service: &Service, verdict: &Verdict) -> Vec<Finding> {
    let view = query.view;
    let tasks = || view.tasks_of_service(&service.id);
    let Verdict { health, running, wanted, problem } = verdict;
    let text = format!("{running} of {} running ({})", counted(*wanted, "task"), health.as_str());
    let mut state = Finding::new(Topic::State, &service.spec.annotations.name, text);
    let groups = waiting::groups(view, service);
    let mut current: Vec<&Arc<Task>> = tasks().filter(|task| is_current(view, task)).collect();
    // Those that failed come first, then those that start or wait; those that have done their work come last.
    current.sort_by_key(|task| {
        let is_done = task.status.state == TaskState::Complete;
        (is_done, task.is_wanted(), runs(task), Reverse(task.attempt.count), waits(task), task.slot)
    });
    if groups.len() > MOST_SHOWN || current.len() > MOST_SHOWN {
        state.details.push("not all tasks are explained: see `swarmctl why TASK`".to_owned());
    }
    let mut found = vec![state];
    found.extend(release(view, service));
    found.extend(update(query, service));
    let failure = rebalance::control::failure(view, &service.id, query.now);
    let paused = failure.map(|failure| format!("rebalancing has stopped: {}", failure.text));
    found.extend(paused.map(|text| Finding::new(Topic::State, &service.spec.annotations.name, text)));
    found.extend(closed_ports(query, service));
    found.extend(log_collector::findings(view, &service.spec.annotations.name, tasks().map(AsRef::as_ref)));
    found.extend(groups.iter().take(MOST_SHOWN).map(|group| waiting::finding(view, service, group, None)));
    found.extend(nodes_without_task(view, service));
    found.extend(current.iter().take(MOST_SHOWN).flat_map(|task| task::of_slot(query, service, task)));
    match problem {
        Some(problem) if !found.iter().any(Finding::is_problem) => {
            found.insert(
                1,
                Finding::new(Topic::Failed, &service.spec.annotations.name, problem.cause.clone()),
            );
        }
        Some(_) => {}
        None => {
            for finding in found.iter_mut().filter(|finding| finding.topic == Topic::Failed) {
                finding.is_history = true;
            }
        }
    }
    found
}

/// True if the task should run, or is the last one of a slot that gets no other.
fn is_current(view: &View, task: &Task) -> bool {
    let is_last =
        || Slot::read(view, &task.service, key_of(task)).spent().is_some_and(|last| last.id == task.id);
    task.is_wanted() || (task.desired_state == TaskState::Shutdown && is_last())
}

/// Returns the state of a release that has not taken effect, and that of the task of its step.
fn release(view: &View, service: &Service) -> Vec<Finding> {
    let Some(run) = service.pending().map(|pending| &pending.run) else { return Vec::new() };
    let topic = if run.state == RunState::Failed { Topic::Failed } else { Topic::State };
    let finding = Finding::new(topic, &service.spec.annotations.name, run.message.clone());
    let step = view.task(&run.task).filter(|_| run.state == RunState::Running);
    [finding].into_iter().chain(step.map(|step| task::of_step(step))).collect()
}

/// Returns the published ports and domains that lead to a port on which a task does not listen.
fn closed_ports(query: &Query<'_>, service: &Service) -> Option<Finding> {
    let name = &service.spec.annotations.name;
    let own = query.problems.iter().filter(|problem| problem.is_of_service(name)).take(MOST_SHOWN);
    let mut finding = Finding::new(Topic::Failed, name, "clients cannot reach its tasks".to_owned());
    for problem in own {
        finding.details.push(format!("{} {}", problem.subject, problem.text));
        let remedy = remedy::for_closed_port(service, problem).filter(|one| !finding.remedies.contains(one));
        finding.remedies.extend(remedy);
    }
    (!finding.details.is_empty()).then_some(finding)
}

/// Returns the state of an update that has not completed.
fn update(query: &Query<'_>, service: &Service) -> Option<Finding> {
    let (view, status) = (query.view, service.update_status()?);
    if service.is_held()
        && let Rollout::Failed(failure) = rollout::read(view, service, Since::change_of(service), query.now).0
        && failure.cause == Cause::Dependency
    {
        let name = &service.spec.annotations.name;
        let finding = Finding::new(Topic::Failed, name, failure.message.replacen(name, "its release", 1));
        return Some(Finding { remedies: Vec::from_iter(remedy::rollback(view, service)), ..finding });
    }
    let topic = match status.state {
        UpdateState::Completed => return None,
        UpdateState::Paused | UpdateState::RollbackPaused => Topic::Failed,
        UpdateState::Updating | UpdateState::RollbackStarted | UpdateState::RollbackCompleted => Topic::State,
    };
    let mut finding = Finding::new(topic, &service.spec.annotations.name, status.message.clone());
    if topic == Topic::Failed && no_room_for(view, service).is_some() {
        let nodes: Vec<&Arc<Node>> = view.nodes().collect();
        let trial = waiting::trial_of_template(view, service, &nodes);
        finding.details = waiting::obstacles(&trial);
        finding.remedies.extend(remedy::follow_constraints(&trial));
    } else if topic == Topic::Failed {
        let has_failed = |task: &&Arc<Task>| {
            task.spec_version == service.spec_version
                && task.status.state.is_terminal()
                && !task.status.err.is_empty()
                && task.status.reason != TaskReason::Killed
        };
        let last =
            view.tasks_of_service(&service.id).filter(has_failed).max_by_key(|task| task.status.applied_at);
        finding
            .details
            .extend(last.map(|task| format!("{}: {}", super::task_name(view, task), task.status.err)));
    }
    finding.remedies.extend(remedy::rollback(view, service).filter(|_| topic == Topic::Failed));
    Some(finding)
}

/// Returns why nodes get no task of a global service. That is a problem only if none has one.
fn nodes_without_task(view: &View, service: &Service) -> Option<Finding> {
    if !service.spec.mode.is_per_node() {
        return None;
    }
    let is_left_out = |node: &&Arc<Node>| {
        !belongs_on(service, node) && !Slot::read(view, &service.id, on_node(node.id)).is_active()
    };
    let nodes: Vec<&Arc<Node>> = view.nodes().filter(is_left_out).collect();
    if nodes.is_empty() {
        return None;
    }
    let topic = if nodes.len() == view.nodes().count() { Topic::Waits } else { Topic::State };
    let text = format!("no task on {}", counted(nodes.len(), "node"));
    let mut finding = Finding::new(topic, &service.spec.annotations.name, text);
    let trial = waiting::trial_of_template(view, service, &nodes);
    finding.details = waiting::obstacles(&trial);
    if topic == Topic::Waits {
        finding.remedies = remedy::for_waiting(&trial, 1);
    }
    Some(finding)
}
