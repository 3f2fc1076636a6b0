//! Condition: what the state of a slot means for users: the basis of the verdict, the alerts and the result of a rollout.
//!
//! Reads:   the tasks of a slot, their nodes and volumes.
//! Writes:  nothing.
//! Never:   reads the time, or says whether a state is a problem.
//! Start:   [`classify`].

use std::sync::Arc;

use swarm_types::node::NodeState;
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::task::policy::RestartCondition;
use swarm_types::task::reason::{TaskReason, Wait};
use swarm_types::task::state::TaskState;

use crate::node::absence::is_lost;
use crate::slot::state::{self, Handover, Slot, Stage, ended_by_itself};
use crate::store::View;
use crate::task::rules::{Decision, decide, has_succeeded, waits_for_period};
use crate::volume::awaited;

/// State of the task that speaks for a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State<'a> {
    /// It runs, and is not unhealthy.
    Runs,
    /// It is on its way, or is about to be replaced.
    Starts,
    /// It has no node.
    Waits(Obstacle),
    /// It ran when its node went down.
    Lost,
    /// It has done its work, or waits for its next period after a success.
    Done,
    /// It waits for its next period after the failure of this task.
    Delayed(&'a Task),
    /// It has failed, and is not restarted.
    Failed,
    /// It was stopped, and its restart policy forbids a second start.
    Stopped,
    /// It was stopped, and the slot gets another one if it is still needed.
    Vacant,
}

/// What a task without a node waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Obstacle {
    Service,
    /// A volume or directory, whose node is out of service or whose data is being moved.
    Data,
    Node,
}

/// Result of [`classify`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Standing<'a> {
    /// The youngest task that is wanted and has not ended, or else the last one.
    pub(crate) task: &'a Arc<Task>,
    pub(crate) state: State<'a>,
    /// True if this or another task of the slot [`State::Runs`], as the old one does during a `start-first` update.
    pub(crate) is_served: bool,
}

/// Returns the state of a slot; none if it has no task.
pub(crate) fn classify<'a>(view: &View, slot: &'a Slot) -> Option<Standing<'a>> {
    let task = match slot.state() {
        state::State::Starting(task) | state::State::Serving(task) | state::State::Finished(task) => task,
        state::State::Handover(Handover { old, stage: Stage::NewEnded, .. }) => old,
        state::State::Handover(Handover { new, .. }) => new,
        state::State::Empty | state::State::Ended(_) => slot.newest()?,
    };
    Some(Standing { task, state: state(view, slot, task), is_served: slot.wanted().any(|task| serves(task)) })
}

fn state<'a>(view: &View, slot: &'a Slot, task: &Task) -> State<'a> {
    match () {
        () if has_succeeded(task) => State::Done,
        () if ended_by_itself(task) && decide(task) == Decision::Never => State::Failed,
        () if !task.is_wanted() => of_stopped(task),
        () if is_lost(task) => State::Lost,
        () if serves(task) => State::Runs,
        () if waits_for_period(task) => {
            let last = slot.tasks.iter().rfind(|old| ended_by_itself(old) && !old.is_only_history());
            last.filter(|last| has_failed(last)).map_or(State::Done, |last| State::Delayed(last))
        }
        () => match task.status.wait() {
            None => State::Starts,
            Some(Wait::Service) => State::Waits(Obstacle::Service),
            Some(_) if awaited::waits(view, task) => State::Waits(Obstacle::Data),
            Some(_) => State::Waits(Obstacle::Node),
        },
    }
}

fn of_stopped(task: &Task) -> State<'static> {
    // A node that returns to a global service gets a task whatever the policy.
    let starts_once =
        task.spec.restart.condition == RestartCondition::None && (task.slot != 0 || task.spec.job);
    let is_unreported = task.status.state == TaskState::Orphaned
        || task.is_live() && task.status.reason == TaskReason::NodeDown;
    match (starts_once, is_unreported) {
        (false, _) => State::Vacant,
        (true, true) => State::Lost,
        (true, false) => State::Stopped,
    }
}

/// True if the task runs, as far as the managers can know.
pub(crate) fn runs(task: &Task) -> bool {
    task.is_wanted() && task.status.state == TaskState::Running && !is_lost(task)
}

/// True if the task [`runs`], and its node is not stopping it for its health.
pub(crate) fn serves(task: &Task) -> bool {
    runs(task) && task.status.unhealthy_since.is_zero()
}

/// True if the task failed or could not start.
pub(crate) fn has_failed(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
}

/// True if a task of the service is stopping, which frees its ports and its reservation.
pub(crate) fn is_any_stopping(view: &View, service: &Service) -> bool {
    view.tasks_of_service(&service.id).any(|task| {
        let is_reported = view.node(&task.node).is_some_and(|node| node.status.state == NodeState::Ready);
        !task.is_wanted() && task.status.state == TaskState::Running && is_reported
    })
}
