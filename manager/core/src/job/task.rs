//! Task: creates and stops the tasks of jobs. A job has runs: each update of its template begins the next one, or its schedule.
//!
//! Reads:   the job, its runs and tasks, nodes.
//! Writes:  new tasks in slots that a run has not begun, or that their node interrupted; the desired state of the tasks of
//!          runs that are replaced, stopped or lost; the results of such runs.
//! Never:   handles the end of a task: the restart policy decides whether a failed one is tried again.
//! Start:   [`replicate`] and [`fill_node`] without a schedule, [`create_tasks`] with one.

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
use crate::plan::Plan;
use crate::reason::Reason;
use crate::service::template::{Purpose, held_run};
use crate::slot::action::{Start, new_task, set_desired};
use crate::slot::scaling::lowest_free;
use crate::slot::state::{key_of, numbered, on_node};
use crate::store::{SlotKey, View};
use crate::task::rules::{Decision, belongs_on, decide, fits_forever};

/// Time for which a run waits for a node that is down: it may only be disconnected, and finish the task.
const LOST_AFTER: Duration = Duration::from_secs(300);

/// The run for which tasks are created: that of the current template, or the one before while that is held.
#[derive(Clone, Copy)]
struct Current {
    version: u64,
    purpose: Purpose<'static>,
}

impl Current {
    /// Returns the run for the part of a job that has these tasks, in which `slots` must be begun.
    fn of(view: &View, service: &Service, tasks: &[Arc<Task>], slots: u64) -> Current {
        let current = Current { version: service.spec_version, purpose: Purpose::Fill };
        let earlier = held_run(view, service).map(|version| Current { version, purpose: Purpose::Finish });
        let is_unfinished = |run: &Current| {
            let own = || tasks.iter().filter(|task| run.has(task));
            let begun = BTreeSet::from_iter(own().map(|task| task.slot));
            own().any(|task| task.is_wanted()) || (begun.len() as u64) < slots
        };
        earlier
            .filter(|run| is_unfinished(run) && !tasks.iter().any(|task| current.has(task)))
            .unwrap_or(current)
    }

    fn has(self, task: &Task) -> bool {
        task.spec_version == self.version && task.desired_state < TaskState::Remove
    }
}

/// Starts up to `concurrent` slots at a time, until `completions` slots have been started. Returns false if the plan
/// was full before that.
pub(crate) fn replicate(
    plan: &mut Plan,
    ctx: &mut Context<'_>,
    service: &Arc<Service>,
    completions: u64,
    concurrent: u64,
) -> bool {
    let tasks: Vec<Arc<Task>> = plan.tasks_of_service(&service.id).cloned().collect();
    let before = match service.proven_spec().map(|spec| spec.mode) {
        Some(Mode::ReplicatedJob { completions, concurrent }) => (completions, concurrent),
        Some(_) | None => (completions, concurrent),
    };
    let run = Current::of(plan, service, &tasks, before.0);
    let (completions, concurrent) =
        if run.version == service.spec_version { (completions, concurrent) } else { before };
    let (mut begun, mut open, mut stopping) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for task in &tasks {
        if plan.is_full() {
            return false;
        }
        let is_ours = run.has(task);
        if task.slot > completions || (!is_ours && task.is_wanted()) {
            let gone = if task.slot > completions { TaskState::Remove } else { TaskState::Shutdown };
            set_desired(plan, task, gone, Reason::SpecChanged);
        }
        if is_ours && task.slot <= completions {
            begun.insert(task.slot);
            // A failed task occupies its slot until the restart policy gives up.
            if task.is_wanted() {
                open.insert(task.slot);
            }
        } else if task.is_live() {
            stopping.insert(task.slot);
        }
    }
    let in_progress = u64::try_from(open.len()).expect("a count fits 64 bits");
    let missing = completions.saturating_sub(u64::try_from(begun.len()).expect("a count fits 64 bits"));
    let wanted = usize::try_from(missing.min(concurrent.saturating_sub(in_progress))).unwrap_or(usize::MAX);
    let free: Vec<u64> = lowest_free(&begun).take(wanted.min(plan.room())).collect();
    for &number in &free {
        let start = if stopping.contains(&number) { Start::After(ctx.now) } else { Start::Now };
        let task = new_task(plan, service, numbered(number), run.purpose, start, Reason::ScaledUp, ctx);
        plan.put_task(task, Reason::ScaledUp);
    }
    free.len() == wanted
}

/// Handles one node of a job that runs once on every node.
pub(crate) fn fill_node(plan: &mut Plan, ctx: &mut Context<'_>, service: &Service, key: SlotKey) {
    let tasks: Vec<Arc<Task>> = plan.tasks_of_slot(&service.id, key).cloned().collect();
    let node = plan.node(&key.node).cloned();
    // A node that only the new template allows waits for it.
    let fitted =
        node.as_ref().zip(service.proven_spec()).is_some_and(|(node, spec)| fits_forever(&spec.task, node));
    let run = Current::of(plan, service, &tasks, fitted.into());
    for task in tasks.iter().filter(|task| !run.has(task) && task.is_wanted()) {
        set_desired(plan, task, TaskState::Shutdown, Reason::SpecChanged);
    }
    let Some(node) = node else {
        tasks.iter().for_each(|task| set_desired(plan, task, TaskState::Remove, Reason::NodeGone));
        return;
    };
    let of_this_run: Vec<&Task> = tasks.iter().map(Arc::as_ref).filter(|task| run.has(task)).collect();
    // A task that a drain or a shutdown has stopped has no other node, so it is repeated when its own takes tasks again.
    let is_due = of_this_run
        .iter()
        .all(|task| !task.is_wanted() && !task.is_live() && decide(task) != Decision::Never);
    if is_due && belongs_on(service, &node) {
        let start = if tasks.iter().any(|task| task.is_live()) { Start::After(ctx.now) } else { Start::Now };
        plan.put_task(
            new_task(plan, service, key, run.purpose, start, Reason::NodeFits, ctx),
            Reason::NodeFits,
        );
    }
}

fn overlap(service: &Service) -> Overlap {
    service.spec.schedule.as_ref().map(|schedule| schedule.overlap).unwrap_or_default()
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
            let purpose = first.as_deref().map_or(Purpose::Fill, Purpose::Join);
            let mut task = new_task(plan, service, *key, purpose, Start::Now, Reason::RunBegun, ctx);
            super::run::assign(&mut task, run.due);
            plan.put_task(task, Reason::RunBegun);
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

/// Removes the runs that have left the history, with their tasks. Tasks from before the schedule go when it is full.
pub(super) fn forget(plan: &mut Plan, service: &Service, runs: &mut Runs) {
    let Some(schedule) = &service.spec.schedule else { return };
    let history = usize::try_from(schedule.history).unwrap_or(usize::MAX);
    let mut ended: Vec<(Timestamp, Timestamp)> =
        runs.all.iter().filter(|run| !run.is_open()).map(|run| (run.ended_at, run.due)).collect();
    ended.sort_unstable();
    let surplus = &ended[..ended.len().saturating_sub(history)];
    runs.all.retain(|run| !surplus.contains(&(run.ended_at, run.due)));
    let is_old = |task: &&Arc<Task>| {
        let is_forgotten = runs.get(task.run).is_none() && (!task.run.is_zero() || ended.len() >= history);
        is_forgotten && task.desired_state == TaskState::Shutdown
    };
    let old: Vec<Arc<Task>> =
        plan.tasks_of_service(&service.id).filter(is_old).take(plan.room()).cloned().collect();
    for task in old {
        set_desired(plan, &task, TaskState::Remove, Reason::HistoryFull);
    }
}

/// Most characters of a task's error that a run keeps.
const MOST_MESSAGE: usize = 300;
/// True if the task is to run, or is to stop on a node that can still report its end.
pub(super) fn may_run(view: &View, task: &Task) -> bool {
    let is_reachable = || view.node(&task.node).is_some_and(|node| node.status.state != NodeState::Down);
    task.is_wanted() || (task.is_live() && task.status.state >= TaskState::Assigned && is_reachable())
}

pub(super) fn tasks_of(view: &View, service: &Service, due: Timestamp) -> Vec<Arc<Task>> {
    view.tasks_of_service(&service.id).filter(|task| task.run == due).cloned().collect()
}

/// True if the run has slots that are still to get their first task.
pub(super) fn lacks_tasks(service: &Service, run: &Run) -> bool {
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

#[cfg(test)]
mod tests;
