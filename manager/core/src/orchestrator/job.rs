//! Job: creates the tasks of a job. A job has runs: each update of its template begins the next one.
//!
//! Reads:   the job, its tasks, nodes.
//! Writes:  new tasks in slots that this run has not begun, or that their node interrupted; desired SHUTDOWN of tasks of older runs.
//! Never:   handles the end of a task: the restart policy decides whether a failed one is tried again.
//! Start:   [`replicate`], [`fill_node`].

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::service::{Mode, Service};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

use super::mode::{belongs_on, lowest_free};
use super::new_task::{Start, create, set_desired};
use super::slot::numbered;
use crate::context::Context;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::scheduler::filter::fits_forever;
use crate::service::release::{Purpose, held_run};
use crate::store::{SlotKey, View};
use crate::task::rules::{Decision, decide};

/// The run for which tasks are created: that of the current template, or the one before while that is held.
#[derive(Clone, Copy)]
struct Run {
    version: u64,
    purpose: Purpose<'static>,
}

impl Run {
    /// Returns the run for the part of a job that has these tasks, in which `slots` must be begun.
    fn of(view: &View, service: &Service, tasks: &[Arc<Task>], slots: u64) -> Run {
        let current = Run { version: service.spec_version, purpose: Purpose::Fill };
        let earlier = held_run(view, service).map(|version| Run { version, purpose: Purpose::Finish });
        let is_unfinished = |run: &Run| {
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
pub(super) fn replicate(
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
    let run = Run::of(plan, service, &tasks, before.0);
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
        create(plan, ctx, service, numbered(number), run.purpose, start, Reason::ScaledUp);
    }
    free.len() == wanted
}

/// Handles one node of a job that runs once on every node.
pub(super) fn fill_node(plan: &mut Plan, ctx: &mut Context<'_>, service: &Service, key: SlotKey) {
    let tasks: Vec<Arc<Task>> = plan.tasks_of_slot(&service.id, key).cloned().collect();
    let node = plan.node(&key.node).cloned();
    // A node that only the new template allows waits for it.
    let fitted =
        node.as_ref().zip(service.proven_spec()).is_some_and(|(node, spec)| fits_forever(&spec.task, node));
    let run = Run::of(plan, service, &tasks, fitted.into());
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
        create(plan, ctx, service, key, run.purpose, start, Reason::NodeFits);
    }
}

#[cfg(test)]
mod tests;
