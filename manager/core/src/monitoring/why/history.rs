//! History: why a task has replaced another one, and why it has ended.
//!
//! Reads:   the tasks of one slot, their service.
//! Writes:  nothing.
//! Never:   shows values of a spec other than its image: the environment may contain passwords.
//! Start:   [`beginning`], [`end`].

use std::sync::Arc;

use swarm_types::service::Service;
use swarm_types::task::origin::Cause;
use swarm_types::task::policy::RestartCondition;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use swarm_types::task::{Task, TaskSpec};

use super::{Action, Finding, Query, Remedy, Topic, counted, remedy, span, task_name};
use crate::monitoring::verdict::slot::is_failing;
use crate::scheduler::advice::minute;
use crate::scheduler::filter::bytes;
use crate::slot::condition::has_failed;
use crate::slot::state::Slot;
use crate::store::View;

/// Returns why a task was created in the place of another one; none if it is the first of its slot.
pub(super) fn beginning(query: &Query<'_>, service: &Service, slot: &Slot, task: &Task) -> Option<Finding> {
    let old = predecessor(slot, task);
    let reason = cause(query.view, task, old)?;
    let text = format!("replaced {} at {}: {reason}", former(old), minute(task.meta.created_at));
    let mut finding = Finding::new(Topic::Replaced, &task_name(query.view, task), text);
    finding.details.extend(old.and_then(kill).map(|kill| format!("{} was {kill}", former(old))));
    if let Some(old) =
        old.filter(|old| task.is_wanted() && task.origin.cause != Cause::SpecChanged && has_ended(old))
    {
        finding.details.extend(restarts(task));
        finding.details.extend(memory_limit(old));
        if is_failing(slot, query.now) {
            finding.topic = Topic::Failed;
            finding.remedies.extend(against_repetition(query.view, service, old));
        }
    }
    Some(finding)
}

/// Returns why a task has ended or is to stop, and what followed; none while it should run.
pub(super) fn end(query: &Query<'_>, service: &Service, slot: &Slot, task: &Task) -> Option<Finding> {
    if task.is_wanted() && task.is_live() {
        return None;
    }
    let view = query.view;
    let next = slot.tasks.iter().rfind(|other| predecessor(slot, other).is_some_and(|old| old.id == task.id));
    let text = match next.and_then(|next| cause(view, next, Some(task))) {
        _ if has_ended(task) => outcome(view, task),
        Some(reason) => format!("stopped: {reason}"),
        None if !task.status.err.is_empty() && kill(task).is_none() => {
            format!("stopped: {}", task.status.err)
        }
        None if task.desired_state == TaskState::Remove => "stopped: its slot does not need it".to_owned(),
        None => "stopped on request".to_owned(),
    };
    let topic = if has_failed(task) { Topic::Failed } else { Topic::Replaced };
    let mut finding = Finding::new(topic, &task_name(view, task), text);
    finding.is_history = has_failed(task) && !is_failing(slot, query.now);
    finding.details.extend(memory_limit(task));
    finding.details.extend(kill(task).map(|kill| format!("it was {kill}")));
    finding.details.extend(next.map(|next| format!("replaced by task {}", next.id.short())));
    if slot.spent().is_some_and(|last| last.id == task.id) {
        finding.details.push(format!("not restarted: {}", policy(task)));
        if task.status.state != TaskState::Complete {
            let (verb, effect) = match service.is_scheduled() {
                true => ("run", "the job runs now"),
                false => ("restart", "the service's tasks are recreated"),
            };
            let again =
                || Remedy::new(Action::command(&["service", verb, &service.spec.annotations.name]), effect);
            finding.remedies.push(against_repetition(view, service, task).unwrap_or_else(again));
        }
    }
    Some(finding)
}

/// Returns the task whose place this one took; none if there was none, or the history does not reach back to it.
fn predecessor<'a>(slot: &'a Slot, task: &Task) -> Option<&'a Task> {
    let at = slot.tasks.iter().position(|other| other.id == task.id)?;
    // A restart of a reliever names the relieved task too, but follows the one that ended.
    let is_relief = !task.relieves.is_empty() && task.origin.cause != Cause::TaskEnded;
    let fits = |other: &&Arc<Task>| match task.origin.cause {
        _ if is_relief => other.id == task.relieves,
        Cause::EmptySlot => false,
        cause => cause != Cause::TaskEnded || !other.is_live(),
    };
    slot.tasks[..at].iter().rfind(fits).map(Arc::as_ref)
}

fn former(old: Option<&Task>) -> String {
    old.map_or_else(|| "an earlier task".to_owned(), |old| format!("task {}", old.id.short()))
}

/// Returns why `task` was created; none if it has filled an empty slot.
fn cause(view: &View, task: &Task, old: Option<&Task>) -> Option<String> {
    let node =
        old.filter(|old| !old.node.is_empty()).map(|old| format!("node {}", view.node_name(&old.node)));
    let node = node.unwrap_or_else(|| "its node".to_owned());
    let error =
        old.filter(|old| kill(old).is_none()).map(|old| old.status.err.clone()).filter(|err| !err.is_empty());
    Some(match (task.origin.cause, old) {
        (Cause::EmptySlot, _) | (Cause::Unknown, None) => return None,
        (Cause::TaskEnded, Some(old)) => outcome(view, old),
        (Cause::TaskEnded, None) => "it ended".to_owned(),
        (Cause::SpecChanged, Some(old)) => {
            format!("the service changed: {}", difference(&old.spec, &task.spec))
        }
        (Cause::SpecChanged, None) => "the service changed".to_owned(),
        (Cause::NodeDown, _) => format!("{node} went down"),
        (Cause::NodeDrained, _) => format!("{node} was drained"),
        (Cause::NodeShutDown, _) => format!("{node} was shut down"),
        (Cause::NodeRemoved, _) => format!("{node} was removed from the cluster"),
        (Cause::NodeUnfit, _) => format!("{node} was no longer suitable{}", suffix(error)),
        (Cause::Rebalanced, _) => format!("rebalancing moved it away from {node}"),
        (Cause::VolumeMoved, _) => "its volume was moved, saved or restored".to_owned(),
        (Cause::Unknown, Some(old)) if has_ended(old) => outcome(view, old),
        (Cause::Unknown, Some(_)) => error.unwrap_or_else(|| "the reason was not recorded".to_owned()),
    })
}

fn suffix(error: Option<String>) -> String {
    error.map(|error| format!(": {error}")).unwrap_or_default()
}

/// True if the task ended by itself.
fn has_ended(task: &Task) -> bool {
    has_failed(task) || task.status.state == TaskState::Complete
}

/// Describes the end of a task, such as `failed on w1 after 12s: task: non-zero exit (1)`.
fn outcome(view: &View, task: &Task) -> String {
    let status = &task.status;
    let ran = match status.running_since.is_zero() {
        true => String::new(),
        false => format!(" after {}", span(status.applied_at.since(status.running_since))),
    };
    let state = if status.state == TaskState::Complete { "exited with 0" } else { status.state.as_str() };
    let error = (!status.err.is_empty()).then(|| status.err.clone());
    format!("{state} on {}{ran}{}", view.node_name(&task.node), suffix(error))
}

fn restarts(task: &Task) -> Option<String> {
    let most = match task.spec.restart.max_attempts {
        0 => String::new(),
        most => format!(" of at most {most}"),
    };
    (task.attempt.count > 0).then(|| format!("restart {}{most}", task.attempt.count))
}

/// Returns why the restart policy gives a slot no further task.
fn policy(task: &Task) -> String {
    let restart = &task.spec.restart;
    let is_used_up = match restart.condition {
        RestartCondition::None => false,
        RestartCondition::OnFailure => has_failed(task),
        RestartCondition::Any => true,
    };
    if task.spec.job && task.status.state == TaskState::Complete {
        "the task of a job runs once".to_owned()
    } else if is_used_up {
        format!("the limit of {} was reached", counted(restart.max_attempts, "restart"))
    } else {
        format!("the restart condition is {}", restart.condition.as_str())
    }
}

/// Returns the node's text about a task that did not exit within its grace period.
fn kill(task: &Task) -> Option<&str> {
    (task.status.reason == TaskReason::Killed).then_some(&task.status.err)
}

fn is_out_of_memory(task: &Task) -> bool {
    task.status.container.as_ref().is_some_and(|container| container.oom_killed)
}

fn memory_limit(task: &Task) -> Option<String> {
    is_out_of_memory(task).then(|| match task.spec.resources.limits.memory_bytes {
        0 => "it had no memory limit: its node ran out of memory".to_owned(),
        limit => format!("it was killed at its memory limit of {}", bytes(limit)),
    })
}

/// Returns the change that keeps the next task from ending as `old` did; none if the cause is in the program, or the service
/// has changed since.
fn against_repetition(view: &View, service: &Service, old: &Task) -> Option<Remedy> {
    let limit = old.spec.resources.limits.memory_bytes;
    if old.spec_version != service.spec_version {
        None
    } else if is_out_of_memory(old) && limit > 0 {
        let step = remedy::update(service, [("--limit-memory", format!("{}m", limit.div_ceil(1 << 19)))]);
        Some(Remedy::new(step, "twice the limit; the program may need more"))
    } else if old.status.state == TaskState::Complete && !old.spec.job {
        let step = remedy::update(service, [("--restart-condition", "on-failure".to_owned())]);
        Some(Remedy::new(step, "it runs once more, and is not restarted after exit code 0"))
    } else {
        remedy::rollback(view, service).filter(|_| service.is_paused())
    }
}

/// Names the parts in which two templates differ.
fn difference(old: &TaskSpec, new: &TaskSpec) -> String {
    let (before, after) = (&old.container, &new.container);
    let image = format!("image {} to {}", before.image, after.image);
    let parts = [
        (image.as_str(), before.image != after.image),
        ("environment", before.env != after.env),
        ("mounts", before.mounts != after.mounts),
        ("secrets or configs", before.data != after.data),
        ("resources", old.resources != new.resources || old.generic != new.generic),
        ("restart policy", old.restart != new.restart),
        ("placement", old.placement != new.placement),
        ("networks", old.networks != new.networks),
        ("ports", old.host_ports != new.host_ports || old.gateway != new.gateway),
        ("--force", old.force_update != new.force_update),
    ];
    let changed: Vec<&str> =
        parts.into_iter().filter(|(_, differs)| *differs).map(|(part, _)| part).collect();
    if changed.is_empty() { "settings of the container".to_owned() } else { changed.join(", ") }
}
