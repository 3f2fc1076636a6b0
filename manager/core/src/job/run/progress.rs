//! Progress: the tasks of open runs, and the results that follow from them.
//!
//! Reads:   a service, its runs and tasks, nodes.
//! Writes:  the given runs; new tasks; desired SHUTDOWN of the tasks of a run that is stopped or lost.
//! Never:   begins a run.
//! Start:   [`create_tasks`], [`stop_runs`], [`stop_lost`], [`stop_outdated`], [`end_runs`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarm_types::job::run::{Run, RunResult, Runs};
use swarm_types::job::schedule::Overlap;
use swarm_types::node::NodeState;
use swarm_types::service::{Mode, Service};
use swarm_types::task::Task;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use swarm_types::text::duration;
use swarm_types::time::Timestamp;

use crate::context::Context;
use crate::node::absence::is_away;
use crate::orchestrator::mode::belongs_on;
use crate::orchestrator::new_task::{create_in_run, set_desired};
use crate::orchestrator::slot::{key_of, numbered, on_node};
use crate::plan::Plan;
use crate::reason::Reason;
use crate::store::{SlotKey, View};

/// Most characters of a task's error that a run keeps.
const MOST_MESSAGE: usize = 300;
/// Time for which a run waits for a node that is down: it may only be disconnected, and finish the task.
const LOST_AFTER: Duration = Duration::from_secs(300);

/// True if the task is to run, or is to stop on a node that can still report its end.
pub(super) fn may_run(view: &View, task: &Task) -> bool {
    let is_reachable = || view.node(&task.node).is_some_and(|node| node.status.state != NodeState::Down);
    task.is_wanted() || (task.is_live() && task.status.state >= TaskState::Assigned && is_reachable())
}

fn overlap(service: &Service) -> Overlap {
    service.spec.schedule.as_ref().map(|schedule| schedule.overlap).unwrap_or_default()
}

fn tasks_of(view: &View, service: &Service, due: Timestamp) -> Vec<Arc<Task>> {
    view.tasks_of_service(&service.id).filter(|task| task.run == due).cloned().collect()
}

/// True if the run has slots that are still to get their first task.
fn lacks_tasks(service: &Service, run: &Run) -> bool {
    let lacks = if service.spec.mode.is_per_node() { run.begun == 0 } else { run.begun < run.tasks };
    lacks && run.result == RunResult::Running
}

/// Gives up the tasks on nodes that are down, and their replacements that found no node: after [`LOST_AFTER`], or immediately if
/// they would make a run skip (`is_due`). Returns the time at which the next one is given up.
pub(super) fn stop_lost(
    plan: &mut Plan,
    service: &Service,
    is_due: bool,
    now: Timestamp,
) -> Option<Timestamp> {
    let is_in_the_way = is_due && overlap(service) == Overlap::Skip;
    let (mut lost, mut next) = (BTreeSet::new(), Vec::new());
    for task in plan.tasks_of_service(&service.id).filter(|task| is_away(plan, task)) {
        match plan.node(&task.node).map(|node| node.status.since.plus(LOST_AFTER)) {
            Some(at) if at > now && !is_in_the_way => next.push(at),
            Some(_) | None => lost.extend([task.id]),
        }
    }
    let ends = |task: &&Arc<Task>| {
        lost.contains(&task.id) || (task.is_wanted() && task.node.is_empty() && lost.contains(&task.relieves))
    };
    let mut tasks: Vec<Arc<Task>> = plan.tasks_of_service(&service.id).filter(ends).cloned().collect();
    // If the plan has no room for all, the lost tasks lead to their replacements again.
    tasks.sort_by_key(|task| lost.contains(&task.id));
    tasks.truncate(plan.room());
    for task in tasks {
        set_desired(plan, &task, TaskState::Shutdown, Reason::RunStopped);
    }
    next.into_iter().min()
}

/// Gives up the runs that only wait for a node with an earlier spec, when the next one is due. They may never find one, for
/// example after their node was lost, and the update that corrects this applies only to later runs.
pub(super) fn stop_outdated(plan: &mut Plan, service: &Service, runs: &mut Runs) {
    if overlap(service) == Overlap::Replace {
        return;
    }
    let is_stuck = |task: &Arc<Task>| {
        task.status.state < TaskState::Assigned && task.spec_version != service.spec_version
    };
    for run in runs.all.iter_mut().filter(|run| run.is_open() && run.result == RunResult::Running) {
        let mut tasks = tasks_of(plan, service, run.due);
        tasks.retain(|task| may_run(plan, task));
        if tasks.is_empty() || !tasks.iter().all(is_stuck) {
            continue;
        }
        (run.result, run.message) =
            (RunResult::Failed, "no suitable node before the job was updated".to_owned());
        // `stop_runs` stops the rest.
        tasks.truncate(plan.room());
        for task in tasks {
            set_desired(plan, &task, TaskState::Shutdown, Reason::RunStopped);
        }
    }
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

/// Stops the runs that are replaced or over their timeout, and returns the time of the next timeout.
pub(super) fn stop_runs(
    plan: &mut Plan,
    service: &Service,
    runs: &mut Runs,
    now: Timestamp,
) -> Option<Timestamp> {
    let timeout =
        service.spec.schedule.as_ref().map(|schedule| schedule.timeout).filter(|time| !time.is_zero());
    let newest = runs.all.last().filter(|run| run.is_open() && overlap(service) == Overlap::Replace);
    let newest = newest.map(|run| run.due);
    let mut stopped = BTreeSet::<Timestamp>::new();
    // Tasks from before the schedule are replaced too.
    stopped.extend(newest.map(|_| Timestamp::ZERO));
    let mut timeouts = Vec::new();
    for run in runs.all.iter_mut().filter(|run| run.is_open()) {
        match timeout {
            _ if run.result != RunResult::Running => {}
            _ if newest.is_some_and(|due| due != run.due) => run.result = RunResult::Replaced,
            Some(time) if run.started_at.plus(time) <= now => {
                run.result = RunResult::TimedOut;
                run.message = format!("it was stopped after {}", duration::format(time));
            }
            Some(time) => timeouts.push(run.started_at.plus(time)),
            None => {}
        }
        stopped.extend((run.result != RunResult::Running).then_some(run.due));
    }
    let tasks =
        plan.tasks_of_service(&service.id).filter(|task| task.is_wanted() && stopped.contains(&task.run));
    let tasks: Vec<Arc<Task>> = tasks.take(plan.room()).cloned().collect();
    for task in tasks {
        set_desired(plan, &task, TaskState::Shutdown, Reason::RunStopped);
    }
    timeouts.into_iter().min()
}

/// Creates the next tasks of each open run, once those of other runs that it may not overlap have stopped.
pub(super) fn create_tasks(plan: &mut Plan, ctx: &mut Context<'_>, service: &Service, runs: &mut Runs) {
    let may_overlap = overlap(service) == Overlap::Allow;
    for run in runs.all.iter_mut().filter(|run| run.is_open() && lacks_tasks(service, run)) {
        let slots = run.slot_offset + 1..=run.slot_offset + run.tasks;
        let is_in_the_way = |task: &Arc<Task>| {
            task.run != run.due && may_run(plan, task) && (!may_overlap || slots.contains(&task.slot))
        };
        if plan.tasks_of_service(&service.id).any(is_in_the_way) {
            continue;
        }
        let keys = next_slots(plan, service, run);
        // A run keeps the spec with which it began.
        let earlier = plan.tasks_of_service(&service.id).filter(|task| task.run == run.due);
        let first = earlier.min_by_key(|task| task.spec_version).cloned();
        for key in &keys {
            create_in_run(plan, ctx, service, *key, run.due, first.as_deref());
        }
        run.begun += keys.len() as u64;
        if service.spec.mode.is_per_node() {
            run.tasks = run.begun;
            if keys.is_empty() {
                (run.result, run.message) = (RunResult::Failed, "no suitable node".to_owned());
            }
        }
    }
}

/// Returns the slots that get their first task now. A global run is on the nodes that fit at this moment, so it is not split
/// over several plans.
fn next_slots(plan: &Plan, service: &Service, run: &Run) -> Vec<SlotKey> {
    let concurrent = match service.spec.mode {
        Mode::Global | Mode::GlobalJob => {
            return plan
                .nodes()
                .filter(|node| belongs_on(service, node))
                .map(|node| on_node(node.id))
                .collect();
        }
        Mode::ReplicatedJob { completions: _, concurrent } => concurrent.max(1),
        Mode::Replicated { .. } => run.tasks,
    };
    let wanted = plan.tasks_of_service(&service.id).filter(|task| task.run == run.due && task.is_wanted());
    let in_progress = wanted.map(|task| task.slot).collect::<BTreeSet<u64>>().len() as u64;
    let last = run.tasks.min(run.begun.saturating_add(concurrent.saturating_sub(in_progress)));
    (run.begun..last).take(plan.room().max(1)).map(|n| numbered(run.slot_offset + n + 1)).collect()
}
