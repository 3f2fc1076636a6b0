//! Findings about one task: why it does not run yet, and why it is on its node.
//!
//! Reads:   a task, its slot, its node; its origin.
//! Writes:  nothing.
//! Never:   derives a placement from the present state: the nodes have changed since.
//! Start:   [`findings`], [`of_slot`].

use std::time::Duration;

use swarm_types::defaults::RESTART_DELAY;
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::task::origin::{Choice, Criterion};
use swarm_types::task::state::TaskState;

use super::trial::Step;
use super::{
    Action, Finding, Query, Remedy, Topic, counted, history, log_collector, remedy, span, task_name, waiting,
};
use crate::node::absence::is_away;
use crate::scheduler::advice::minute;
use crate::slot::state::{Slot, key_of};
use crate::store::View;

/// Remaining restart delay from which a shorter one is proposed.
const LONG_DELAY: Duration = Duration::from_secs(60);

pub(super) fn findings(query: &Query<'_>, task: &Task) -> Vec<Finding> {
    let view = query.view;
    if swarm_types::service::pre_deploy::Step::of(&task.service).is_some() {
        return [of_step(task)].into_iter().chain(placement(view, task)).collect();
    }
    let Some(service) = view.service(&task.service) else {
        let text = format!("{}: its service was removed", task.status.state);
        return vec![Finding::new(Topic::Replaced, &task_name(view, task), text)];
    };
    let groups = waiting::groups(view, service);
    let own = groups.iter().find(|group| group.iter().any(|other| other.id == task.id));
    let wait = own.map(|group| waiting::finding(view, service, group, None));
    let logs = log_collector::findings(view, &task_name(view, task), [task].into_iter());
    wait.into_iter().chain(of_slot(query, service, task)).chain(logs).collect()
}

/// Returns the state of the task of a pre-deploy step. It has no slot, and is never replaced.
pub(super) fn of_step(task: &Task) -> Finding {
    let (state, err) = (task.status.state, &task.status.err);
    if err.is_empty() {
        return Finding::new(Topic::State, &task.name(), state.to_string());
    }
    let topic = if task.is_live() { Topic::Waits } else { Topic::Failed };
    Finding::new(topic, &task.name(), format!("{state}: {err}"))
}

/// Returns the findings about a task, except why it has no node: that concerns its whole group.
pub(super) fn of_slot(query: &Query<'_>, service: &Service, task: &Task) -> Vec<Finding> {
    let slot = Slot::read(query.view, &task.service, key_of(task));
    let all = [
        delay(query, service, &slot, task),
        withheld(query.view, task),
        history::end(query, service, &slot, task),
        history::beginning(query, service, &slot, task),
        placement(query.view, task),
    ];
    all.into_iter().flatten().collect()
}

/// Returns why a task that has a node does not run.
fn delay(query: &Query<'_>, service: &Service, slot: &Slot, task: &Task) -> Option<Finding> {
    let view = query.view;
    let (name, node) = (task_name(view, task), view.node_name(&task.node));
    if is_away(view, task) {
        let text = format!("its node {node} is down, and it is not known whether the task still runs there");
        let mut finding = Finding::new(Topic::Waits, &name, text);
        let step = remedy::command(view, &task.node, &Step::Start);
        finding.remedies.push(Remedy::new(step, "the task continues, or is replaced"));
        return Some(finding);
    }
    if !task.is_wanted() || !(TaskState::Assigned..TaskState::Running).contains(&task.status.state) {
        return None;
    }
    if task.start_after > query.now {
        let (left, delay) = (task.start_after.since(query.now), task.spec.restart.delay);
        let failures = task.attempt.failures;
        let reason = match failures {
            0 | 1 => format!("the restart delay of {}", span(delay)),
            _ => format!("a restart delay that has grown with {failures} failures in a row"),
        };
        let mut finding =
            Finding::new(Topic::Waits, &name, format!("starts in {}, after {reason}", span(left)));
        if left > LONG_DELAY && !task.spec.job && failures > 1 {
            let step = Action::command(&["service", "restart", &service.spec.annotations.name]);
            finding.remedies.push(Remedy::new(step, "a task starts now"));
        } else if left > LONG_DELAY && !task.spec.job {
            let step = remedy::update(service, [("--restart-delay", span(RESTART_DELAY))]);
            finding.remedies.push(Remedy::new(step, "a task starts now"));
        }
        return Some(finding);
    }
    let status = (query.reported)(task).map_or_else(|| task.status.clone(), |newer| newer.status);
    let before =
        slot.tasks.iter().find(|other| other.id != task.id && other.status.state.consumes_resources());
    let (topic, reason) = match before {
        _ if !status.err.is_empty() => (Topic::Waits, status.err),
        Some(old) if task.desired_state == TaskState::Ready && status.state == TaskState::Ready => {
            let place = view.node_name(&old.node);
            (Topic::Waits, format!("starts when task {} on {place} has stopped", old.id.short()))
        }
        Some(_) | None => (Topic::State, status.message),
    };
    let text = format!("{} on {node} since {}: {reason}", status.state, minute(status.at));
    Some(Finding::new(topic, &name, text))
}

/// Returns why a running task gets no connections.
fn withheld(view: &View, task: &Task) -> Option<Finding> {
    let others_accept = || view.tasks_of_service(&task.service).any(|other| other.accepts_connections());
    let text = "gets no connections: it does not listen yet, and other tasks do";
    (task.is_up() && task.is_closed() && others_accept())
        .then(|| Finding::new(Topic::State, &task_name(view, task), text.to_owned()))
}

/// Returns why the scheduler chose the node of a task.
fn placement(view: &View, task: &Task) -> Option<Finding> {
    if task.node.is_empty() || task.status.state < TaskState::Assigned {
        return None;
    }
    let Choice { criterion, fitting, chosen, second } = task.origin.choice;
    let best = |why: String| format!("of {} that qualified, {why}", counted(fitting, "node"));
    let fewest = |what: &str| best(format!("it had the fewest {what} ({chosen}; the next had {second})"));
    let reason = match criterion {
        _ if task.slot == 0 => "a global service has a task on each eligible node".to_owned(),
        Criterion::Unknown => {
            "the reason was not recorded, because a manager ran an older version".to_owned()
        }
        Criterion::OnlyNode => "no other node qualified".to_owned(),
        Criterion::Failures => best(format!("the next had {second} recent failures of this service")),
        Criterion::Preference => fewest("tasks of the service under its label of the placement preference"),
        Criterion::Disk => best("the disk of the next was full".to_owned()),
        Criterion::Data => best("it had the data of the task".to_owned()),
        Criterion::TasksOfService => fewest("tasks of the service"),
        Criterion::Tasks => fewest("tasks"),
        Criterion::NodeId => {
            best(format!("it had the lowest ID among the best nodes, with {} each", counted(chosen, "task")))
        }
    };
    let text = format!("placed on {}: {reason}", view.node_name(&task.node));
    let mut finding = Finding::new(Topic::Placed, &task_name(view, task), text);
    let constraints = task.spec.placement.constraints.iter();
    finding.details.extend(constraints.map(|constraint| format!("constraint: {constraint}")));
    finding.details.extend((!task.notice.is_empty()).then(|| task.notice.clone()));
    Some(finding)
}
