//! Start: whether the tasks of a volume run with its moved data, or must return.
//!
//! Reads:   the tasks that use the volume, their other volumes, the new node.
//! Writes:  nothing.
//! Never:   sends the tasks back after a writer has run.
//! Start:   [`started`].

use std::sync::Arc;
use std::time::Duration;

use swarm_types::id::NodeId;
use swarm_types::node::NodeState;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::task::volume::{Owner, volumes, writes};
use swarm_types::time::Timestamp;
use swarm_types::volume::VolumeMove;

use super::{Action, STARTS_WITHIN};
use crate::store::View;
use crate::task::rules::waits_for_period;

/// Time for a task to get a node.
pub(super) const PLACED_WITHIN: Duration = Duration::from_secs(10);

/// Decides whether the tasks have started with the moved data.
pub(super) fn started(view: &View, name: &str, moving: &VolumeMove, now: Timestamp) -> Action {
    let has_it = |task: &&Arc<Task>| {
        task.slot != 0 && volumes(&task.spec, Owner::of(task)).any(|volume| volume.name == name)
    };
    let services = view.services().filter(|service| service.spec.uses_volume(&service.id, name));
    let tasks = services.flat_map(|service| view.tasks_of_service(&service.id)).filter(has_it);
    // Before this step, no task used the volume on the node.
    let is_new = |task: &Task| task.node == moving.to && task.status.applied_at >= moving.step_at;
    let mut tasks: Vec<_> = tasks.filter(|task| is_new(task) || task.is_wanted() && task.is_live()).collect();
    // A reader that runs does not show that the database beside it can start.
    let is_due_writer = |task: &&Arc<Task>| writes(task, name) && !waits_for_period(task);
    if tasks.iter().any(is_due_writer) {
        tasks.retain(is_due_writer);
    }
    let (new, others): (Vec<_>, Vec<_>) = tasks.into_iter().partition(|task| is_new(task));
    let has_run =
        |task: &Task| !task.status.running_since.is_zero() || task.status.state == TaskState::Complete;
    if new.iter().any(|task| has_run(task)) {
        return Action::End;
    }
    let has_failed =
        |task: &&&Arc<Task>| matches!(task.status.state, TaskState::Failed | TaskState::Rejected);
    if let Some(task) = new.iter().find(has_failed) {
        return Action::GoBack(format!("task {} did not start there: {}", task.name(), task.status.err));
    }
    let mut wanted = new.iter().chain(&others).filter(|task| task.is_wanted() && task.is_live());
    let Some(task) = wanted.next() else { return Action::End };
    if view.node(&moving.to).is_none_or(|node| node.status.state == NodeState::Down) {
        return Action::GoBack("the node went down before a task ran there".into());
    }
    if task.node.is_empty() && waits_for_another(view, task, name, &moving.to) {
        return Action::End;
    }
    let (placed_until, until) = (moving.step_at.plus(PLACED_WITHIN), moving.step_at.plus(STARTS_WITHIN));
    match task.node.is_empty() {
        true if now >= placed_until => {
            Action::GoBack(format!("task {} cannot run there: {}", task.name(), task.status.err))
        }
        true => Action::Wait(Some(placed_until)),
        false if now >= until => Action::GoBack(format!(
            "task {} was not running and healthy within {} s",
            task.name(),
            STARTS_WITHIN.as_secs()
        )),
        false => Action::Wait(Some(until)),
    }
}

/// True if a task has another volume whose data is not on the node: its volumes are moved one after the other.
fn waits_for_another(view: &View, task: &Task, name: &str, node: &NodeId) -> bool {
    let is_elsewhere = |name: &str| {
        let volume = view.volume_by_name(name).filter(|volume| !volume.spec.is_shared());
        volume.and_then(|volume| volume.newest()).is_some_and(|(newest, _)| newest != *node)
    };
    let mut others = volumes(&task.spec, Owner::of(task)).filter(|volume| volume.name != name);
    others.any(|volume| is_elsewhere(&volume.name))
}
