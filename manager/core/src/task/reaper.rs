//! Reaper: deletes old tasks, and older versions of secrets and configs.
//!
//! Reads:   tasks, nodes, the cluster's history limit.
//! Writes:  deletions of tasks, and of older versions of secrets and configs that are unused; Network.released of the
//!          addresses that the tasks had.
//! Never:   deletes a task whose processes may still run.
//! Start:   [`Reaper::plan`], [`forgettable`].
//!
//! The tasks of a slot that is removed have the desired state REMOVE, and are deleted once they have stopped. Those that
//! have failed stay in the history of their service, with their logs.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_types::defaults;
use swarm_types::id::{DataId, NodeId, ServiceId};
use swarm_types::task::state::TaskState;
use swarm_types::task::{Task, TaskSpec};
use swarm_types::time::Timestamp;

use crate::allocator::address::Releases;
use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake};
use crate::plan::Plan;
use crate::reason::Reason;
use crate::slot::state::{Slot, key_of};
use crate::store::{Event, Object};
use crate::store::{SlotKey, View};

/// The control loop. Keeps the slots to check, and the times at which recent failures no longer count.
#[derive(Debug, Clone, Default)]
pub struct Reaper {
    dirty: BTreeSet<(ServiceId, SlotKey)>,
    timers: BTreeSet<(Timestamp, ServiceId, SlotKey)>,
    /// Removed nodes: no task of theirs can still run.
    gone: BTreeSet<NodeId>,
    /// Services that were removed or have lost their runs: some of their tasks are no longer kept.
    removed: BTreeSet<ServiceId>,
    /// True if all slots must be checked, because the history limit changed.
    everything: bool,
    /// Older versions of secrets and configs; `let_go` is true if one of them may have become unused.
    superseded: BTreeSet<DataId>,
    let_go: bool,
}

impl ControlLoop for Reaper {
    fn restore(view: &View) -> Self {
        let mut this = Self::default();
        view.tasks().for_each(|t| this.notice(t));
        this.superseded.extend(view.data().filter(|data| data.is_superseded).map(|data| data.id));
        this.let_go = true;
        this
    }

    fn observe(&mut self, event: &Event) {
        if !self.superseded.is_empty() {
            // A service may have a new spec, a stack another record of removals, or a task was deleted.
            self.let_go |= matches!(event.latest(), Object::Service(_) | Object::Data(_) | Object::Stack(_))
                || matches!(event, Event::Deleted(Object::Task(_)));
        }
        match event {
            // A task created beside another, or for another run of a job, also lengthens the history of the slot.
            Event::Created(Object::Task(task)) if !task.relieves.is_empty() || task.spec.job => {
                self.dirty.insert((task.service, key_of(task)));
            }
            Event::Created(Object::Task(task)) | Event::Updated { new: Object::Task(task), .. } => {
                self.notice(task);
            }
            Event::Updated { old: Object::Cluster(old), new: Object::Cluster(new) } => {
                self.everything |= old.spec.task_history_limit != new.spec.task_history_limit;
            }
            Event::Deleted(Object::Node(node)) => {
                self.gone.insert(node.id);
            }
            Event::Deleted(Object::Service(service)) => {
                self.removed.insert(service.id);
            }
            // The history of its runs no longer keeps its tasks.
            Event::Updated { old: Object::Service(old), new: Object::Service(new) }
                if old.runs.is_some() && new.runs.is_none() =>
            {
                self.removed.insert(new.id);
            }
            Event::Created(Object::Data(data)) | Event::Updated { new: Object::Data(data), .. }
                if data.is_superseded =>
            {
                self.superseded.insert(data.id);
                self.let_go = true;
            }
            Event::Deleted(Object::Data(data)) => {
                self.superseded.remove(&data.id);
            }
            _ => {}
        }
    }

    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        if std::mem::take(&mut self.everything) {
            let all: Vec<Arc<Task>> = plan.tasks().cloned().collect();
            all.iter().for_each(|t| self.notice(t));
        }
        for node in std::mem::take(&mut self.gone) {
            let left: Vec<Arc<Task>> = plan.tasks_on_node(&node).cloned().collect();
            left.iter().for_each(|t| self.notice(t));
        }
        for service in std::mem::take(&mut self.removed) {
            plan.tasks_of_service(&service).for_each(|task| self.notice(task));
        }
        while let Some((at, service, key)) = self.timers.first().copied().filter(|(at, ..)| *at <= ctx.now) {
            self.timers.remove(&(at, service, key));
            self.dirty.insert((service, key));
        }
        let limit = plan.cluster().map_or(defaults::TASK_HISTORY_LIMIT, |c| c.spec.task_history_limit);
        // Each network is written once, in the same transaction as the tasks: otherwise a new leader in between would
        // reassign their addresses at once.
        let mut releases = Releases::default();
        let mut full = false;
        while let Some((service, key)) = self.dirty.pop_first() {
            if plan.is_full() {
                self.dirty.insert((service, key));
                full = true;
                break;
            }
            let slot = Slot::read(plan, &service, key);
            let verdict = forgettable(plan, &slot, limit, ctx.now);
            for task in verdict.now {
                if plan.delete_task(&task.id, Reason::HistoryFull) {
                    releases.add_task(&task, ctx.now);
                    self.let_go = true;
                }
            }
            self.timers.extend(verdict.later.map(|at| (at, service, key)));
        }
        for network in releases.networks(plan, ctx.now) {
            plan.put_network(network, Reason::AddressesReleased);
        }
        full |= !self.forget_data(plan);
        if full {
            return Wake::Now;
        }
        self.timers.first().map_or(Wake::Never, |(at, ..)| Wake::At(*at))
    }
}

impl Reaper {
    /// Marks the slot of an unwanted task: only such tasks can be deleted, and only they lengthen its history.
    fn notice(&mut self, task: &Task) {
        if !task.is_wanted() {
            self.dirty.insert((task.service, key_of(task)));
        }
    }
}

impl Reaper {
    /// Deletes older versions of secrets and configs that are unused: no service has them in its current or previous
    /// spec or in a version, no rollback of a stack restores one that has, and no task may still need them. Returns false if the plan was full before the last.
    fn forget_data(&mut self, plan: &mut Plan) -> bool {
        if !std::mem::take(&mut self.let_go) || self.superseded.is_empty() {
            return true;
        }
        let mut used = BTreeSet::new();
        let ids = |spec: &TaskSpec| spec.container.data.iter().map(|data| data.id).collect::<Vec<_>>();
        for service in plan.services() {
            used.extend(ids(&service.spec.task));
            used.extend(service.previous_spec().into_iter().flat_map(|spec| ids(&spec.task)));
            used.extend(service.versions.iter().flat_map(|version| ids(&version.spec.task)));
        }
        used.extend(
            plan.stacks().flat_map(|stack| stack.removed_services()).flat_map(|one| ids(&one.spec.task)),
        );
        used.extend(
            plan.tasks().filter(|task| task.is_wanted() || task.is_live()).flat_map(|task| ids(&task.spec)),
        );
        for id in self.superseded.clone() {
            if plan.is_full() {
                self.let_go = true;
                return false;
            }
            if !used.contains(&id) {
                self.superseded.remove(&id);
                plan.delete_data(&id, Reason::HistoryFull);
            }
        }
        true
    }
}

/// Tasks of a slot that may be deleted.
#[derive(Debug, Default)]
pub struct Verdict {
    /// Tasks to delete now.
    pub now: Vec<Arc<Task>>,
    /// Time at which more tasks may be deleted.
    pub later: Option<Timestamp>,
}

/// Returns the tasks of a slot that may be deleted. `limit` is the number of tasks to keep; a negative one keeps all.
pub fn forgettable(view: &View, slot: &Slot, limit: i64, now: Timestamp) -> Verdict {
    let mut verdict = Verdict::default();
    // Youngest first: the first `keep` stay.
    for (age, task) in slot.tasks.iter().rev().enumerate() {
        if task.is_wanted() || may_still_run(view, task) {
            continue;
        }
        let is_removed = task.desired_state == TaskState::Remove && !shows_failure(view, task);
        if is_removed || task.status.state < TaskState::Assigned {
            verdict.now.push(task.clone());
            continue;
        }
        let Ok(limit) = usize::try_from(limit) else { continue };
        // The first task of a later slot with this number pushes no failure out.
        let is_refilled =
            task.desired_state == TaskState::Remove && slot.tasks.last().is_some_and(|last| last.is_wanted());
        let age = age - usize::from(is_refilled);
        // The last task marks the slot as filled, also if a removed one is younger.
        let is_last = slot.spent().is_some_and(|last| last.id == task.id);
        if age < keep(task, limit) || is_last || crate::job::run::is_in_history(view, slot, task) {
            continue;
        }
        match remembered_until(task, age).filter(|at| *at > now) {
            Some(at) => verdict.later = Some(verdict.later.map_or(at, |l: Timestamp| l.min(at))),
            None => verdict.now.push(task.clone()),
        }
    }
    verdict
}

/// True if the task has failed, and its service and its node still exist. Scheduled runs have their own history.
fn shows_failure(view: &View, task: &Task) -> bool {
    matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
        && view.service(&task.service).is_some()
        && task.run.is_zero()
        && view.node(&task.node).is_some()
}

/// Returns how many of a slot's youngest tasks stay: at least one, because the last task of a slot that is not
/// restarted marks it as filled. With a limit on restarts, all attempts stay visible.
fn keep(task: &Task, limit: usize) -> usize {
    let attempts = usize::try_from(task.spec.restart.max_attempts).unwrap_or(usize::MAX);
    let attempts = if attempts == 0 { 0 } else { attempts.saturating_add(1) };
    limit.max(attempts).max(1)
}

/// Returns the time until which a failed task stays: the scheduler counts recent failures from the stored tasks.
fn remembered_until(task: &Task, age: usize) -> Option<Timestamp> {
    let failed = matches!(task.status.state, TaskState::Failed | TaskState::Rejected);
    let few = age <= usize::try_from(defaults::MAX_FAILURES).unwrap_or(usize::MAX);
    (failed && few).then(|| task.status.applied_at.plus(defaults::FAILURE_WINDOW))
}

/// True if a process of the task may exist: its node is still a member, and the task has not ended.
fn may_still_run(view: &View, task: &Task) -> bool {
    let assigned = task.status.state >= TaskState::Assigned && !task.node.is_empty();
    assigned && task.is_live() && view.node(&task.node).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(id: &str, age: u64, desired: TaskState, state: TaskState) -> Arc<Task> {
        let mut task =
            Task { id: id.into(), slot: 1, node: "n".into(), desired_state: desired, ..Task::default() };
        task.meta.created_at = Timestamp(1000 - age);
        task.status.state = state;
        task.status.applied_at = Timestamp(1000);
        Arc::new(task)
    }

    fn forgotten(tasks: Vec<Arc<Task>>, limit: i64, now: u64) -> (Vec<String>, Option<Timestamp>) {
        let verdict = forgettable(&View::default(), &Slot::of(tasks), limit, Timestamp(now));
        (verdict.now.iter().map(|t| t.id.to_string()).collect(), verdict.later)
    }

    fn history() -> Vec<Arc<Task>> {
        let end = |id: &str, age| task(id, age, TaskState::Shutdown, TaskState::Shutdown);
        vec![task("a", 0, TaskState::Running, TaskState::Running), end("b", 1), end("c", 2), end("d", 3)]
    }

    #[test]
    fn failed_tasks_outlive_their_slot_but_not_their_service() {
        let mut world = crate::testbed::Testbed::new(&["n"]);
        let spec = |replicas| swarm_types::testing::service("web").image("bad").replicas(replicas).build();
        world.crashing.push("bad".into());
        let web = world.service(spec(1));
        world.settle(std::time::Duration::from_secs(6));
        world.service(spec(0));
        world.settle(2 * defaults::FAILURE_WINDOW);
        let states: Vec<_> = world.view().tasks().map(|task| task.status.state).collect();
        assert_eq!(states, [TaskState::Failed; 2]);
        world.change(|draft| crate::control::service::remove(draft, &web).unwrap());
        world.settle_now();
        assert_eq!(world.view().tasks().count(), 0);
    }

    #[test]
    fn the_limit_counts_the_current_task() {
        assert_eq!(forgotten(history(), 5, 2000).0, Vec::<String>::new());
        assert_eq!(forgotten(history(), 2, 2000).0, ["c", "d"]);
        assert_eq!(forgotten(history(), 0, 2000).0, ["b", "c", "d"]);
        assert_eq!(forgotten(history(), -1, 2000).0, Vec::<String>::new());
    }

    #[test]
    fn removed_and_never_assigned_tasks_go_at_once() {
        let gone = task("a", 0, TaskState::Remove, TaskState::Shutdown);
        let unplaced = task("b", 1, TaskState::Shutdown, TaskState::Pending);
        assert_eq!(forgotten(vec![gone, unplaced], -1, 2000).0, ["a", "b"]);
    }

    #[test]
    fn recent_failures_stay_until_they_do_not_count() {
        let failed = |id: &str, age| task(id, age, TaskState::Shutdown, TaskState::Failed);
        let tasks = || vec![task("a", 0, TaskState::Running, TaskState::Running), failed("b", 1)];
        let until = Timestamp(1000).plus(defaults::FAILURE_WINDOW);
        assert_eq!(forgotten(tasks(), 0, 2000), (vec![], Some(until)));
        assert_eq!(forgotten(tasks(), 0, until.0).0, ["b"]);
    }
}
