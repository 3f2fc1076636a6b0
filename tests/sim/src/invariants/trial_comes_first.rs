//! Until a task of a new image has lasted for the monitoring period with a confirmed health, its update replaces one batch at
//! most, and with `start-first` stops no task. It judges by the stored tasks, because managers cannot know more.
//!
//! Intended exceptions:
//! - The parallelism 0, the failure action `continue` and a failure ratio allow more.
//! - A return to an earlier spec has no trial.
//! - An old task stops if it has a mount, must leave its node, or is lost.
//! - A plan cannot know the changes after the version that it was made from.
//! - The same plan has changed the node of a task, or has scaled a task of the batch away.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarm_manager_core::node::absence::is_away;
use swarm_manager_core::store::{Event, Object, SlotKey, View};
use swarm_manager_core::task::rules::unfit;
use swarm_types::id::ServiceId;
use swarm_types::service::phase::Proof;
use swarm_types::service::{Service, UpdateState};
use swarm_types::task::Task;
use swarm_types::task::origin::Cause;
use swarm_types::task::policy::{FailureAction, UpdateOrder};
use swarm_types::task::state::TaskState;

use crate::reach;

/// The invariant, with the images that have lasted.
#[derive(Debug, Default)]
pub struct TrialComesFirst {
    lasted: BTreeSet<(ServiceId, String)>,
    /// Number of tasks that ran, and failed during a trial.
    pub failures: u64,
}

impl TrialComesFirst {
    /// Checks an event. `before` and `view` are the store around its transaction, `base` the version of the store that the plan
    /// was made from.
    ///
    /// # Errors
    /// Fails if an update goes beyond its trial.
    pub fn check(
        &mut self,
        before: &View,
        view: &View,
        event: &Event,
        base: Option<u64>,
    ) -> Result<(), String> {
        let Object::Task(task) = event.latest() else { return Ok(()) };
        let Some(service) = view.service(&task.service) else { return Ok(()) };
        self.note_lasting(before, view, service);
        self.note_failure(before, task);
        let is_known = |version: u64| base.is_some_and(|base| version <= base);
        let is_current = before.service(&service.id).is_some_and(|old| is_known(old.meta.version));
        if !is_current || !self.is_on_trial(service) {
            return Ok(());
        }
        let is_new = |task: &Task| task.spec_version == service.spec_version;
        let is_placed = |task: &&Arc<Task>| {
            let node = view.node(&task.node);
            is_new(task)
                && view.task(&task.id).is_some_and(|now| now.is_wanted())
                && node.is_some_and(|node| node.takes_tasks() && is_known(node.meta.version))
        };
        let batch = || {
            before.tasks_of_service(&service.id).filter(is_placed).filter(|task| is_known(task.meta.version))
        };
        let serves = |old: &Task| {
            let node = view.node(&old.node).filter(|node| is_known(node.meta.version));
            old.status.state == TaskState::Running
                && old.is_wanted()
                && old.spec.container.image != service.spec.task.container.image
                && node.is_some_and(|node| unfit(old, Some(node)).is_none())
                && !is_away(before, old)
        };
        match event.before() {
            None if task.origin.cause == Cause::SpecChanged
                && before.task(&task.relieves).is_some_and(|old| serves(old)) =>
            {
                let others = batch().filter(|other| other.status.state == TaskState::Running);
                let slots: BTreeSet<SlotKey> = others.map(|other| SlotKey::of(other)).collect();
                reach::met();
                if slots.len() as u64 >= service.spec.update.parallelism {
                    return Err(format!(
                        "{} is updated while {} slots are on trial",
                        task.name(),
                        slots.len()
                    ));
                }
            }
            Some(Object::Task(old)) if serves(old) && task.desired_state == TaskState::Shutdown => {
                let runs_beside =
                    |new: &Arc<Task>| new.relieves == old.id && new.status.state == TaskState::Running;
                let is_kept = service.spec.update.order == UpdateOrder::StartFirst
                    && old.spec.container.mounts.is_empty()
                    && task.status.err == old.status.err;
                reach::met_if(is_kept);
                if is_kept && task.is_live() && batch().any(runs_beside) {
                    return Err(format!("{} is stopped while its successor is on trial", task.name()));
                }
            }
            None | Some(_) => {}
        }
        Ok(())
    }

    /// Reads the service from `before`, because the plan that stores a failure also ends the trial.
    fn note_failure(&mut self, before: &View, task: &Task) {
        let Some(service) = before.service(&task.service) else { return };
        let has_run = before.task(&task.id).is_some_and(|old| old.status.state == TaskState::Running);
        let has_failed = has_run && task.status.state == TaskState::Failed;
        let is_new = task.spec_version == service.spec_version;
        self.failures += u64::from(has_failed && is_new && self.is_on_trial(service));
    }

    fn note_lasting(&mut self, before: &View, view: &View, service: &Service) {
        let has_lasted = |task: &&Arc<Task>| {
            let status = &task.status;
            let until = if task.is_live() { view.newest_time() } else { status.applied_at };
            let since = status.running_since.max(status.confirmed_at);
            let has_run = !since.is_zero()
                && !status.is_provisional()
                && until.since(since) >= service.spec.update.watch();
            has_run || status.state == TaskState::Complete
        };
        let tasks = before.tasks_of_service(&service.id).chain(view.tasks_of_service(&service.id));
        for task in tasks.filter(has_lasted) {
            self.lasted.insert((service.id, task.spec.container.image.clone()));
        }
    }

    fn is_on_trial(&self, service: &Service) -> bool {
        let policy = &service.spec.update;
        service.is_unproven()
            && service.update_state() == Some(UpdateState::Updating)
            && service.releases.current.proof != Proof::Waived
            && policy.parallelism > 0
            && policy.failure_action != FailureAction::Continue
            && policy.max_failure_permille == 0
            && !self.lasted.contains(&(service.id, service.spec.task.container.image.clone()))
    }
}
