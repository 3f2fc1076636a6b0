//! Progress: the tasks of open runs, and the results that follow from them.
//!
//! Reads:   a service, its runs and tasks, nodes.
//! Writes:  the results of the given runs.
//! Never:   begins a run; creates or stops a task.
//! Start:   [`end_runs`].

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::job::run::{Run, RunResult, Runs};
use swarm_types::node::NodeState;
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use crate::slot::state::key_of;
use crate::store::{SlotKey, View};

/// Most characters of a task's error that a run keeps.
const MOST_MESSAGE: usize = 300;
/// True if the task is to run, or is to stop on a node that can still report its end.
pub(in crate::job) fn may_run(view: &View, task: &Task) -> bool {
    let is_reachable = || view.node(&task.node).is_some_and(|node| node.status.state != NodeState::Down);
    task.is_wanted() || (task.is_live() && task.status.state >= TaskState::Assigned && is_reachable())
}

pub(in crate::job) fn tasks_of(view: &View, service: &Service, due: Timestamp) -> Vec<Arc<Task>> {
    view.tasks_of_service(&service.id).filter(|task| task.run == due).cloned().collect()
}

/// True if the run has slots that are still to get their first task.
pub(in crate::job) fn lacks_tasks(service: &Service, run: &Run) -> bool {
    let lacks = if service.spec.mode.is_per_node() { run.begun == 0 } else { run.begun < run.tasks };
    lacks && run.result == RunResult::Running
}

/// Ends the runs whose tasks have all ended.
pub(super) fn end_runs(view: &View, service: &Service, runs: &mut Runs, now: Timestamp) {
    for run in runs.all.iter_mut().filter(|run| run.is_open() && !lacks_tasks(service, run)) {
        let tasks = tasks_of(view, service, run.due);
        if tasks.iter().any(|task| may_run(view, task)) {
            continue;
        }
        run.ended_at = now;
        if run.result == RunResult::Running {
            judge(view, run, &tasks);
        }
    }
}

/// Sets the result of a run that has ended by itself.
fn judge(view: &View, run: &mut Run, tasks: &[Arc<Task>]) {
    let complete = tasks.iter().filter(|task| task.status.state == TaskState::Complete);
    let done: BTreeSet<SlotKey> = complete.map(|task| key_of(task)).collect();
    if done.len() as u64 >= run.tasks {
        run.result = RunResult::Succeeded;
        return;
    }
    let others = tasks.iter().filter(|task| !done.contains(&key_of(task)));
    let is_lost = |task: &&Arc<Task>| task.is_live() && task.status.reason == TaskReason::NodeDown;
    if let Some(lost) = others.clone().find(is_lost) {
        run.result = RunResult::Failed;
        run.message = format!("lost with node {}, which is down", view.node_name(&lost.node));
        return;
    }
    let status = others.max_by_key(|task| (task.status.applied_at, task.id)).map(|task| &task.status);
    let err = status.map(|status| status.err.as_str()).filter(|err| !err.is_empty());
    run.result = RunResult::Failed;
    run.message = err.unwrap_or("a task was stopped before it finished").chars().take(MOST_MESSAGE).collect();
    run.exit_code = status.and_then(|status| status.container.as_ref()).map_or(0, |one| one.exit_code);
}
