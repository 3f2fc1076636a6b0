//! Determines why the change of a service does not progress.

use std::collections::BTreeMap;

use swarm_types::service::{Service, UpdateState, UpdateStatus};
use swarm_types::task::policy::FailureAction;
use swarm_types::task::state::TaskState;

use super::trouble::{FailedTask, Trouble, What};
use super::{PATIENCE_FAILURES, Progress, Seen, SlotKey, Verdict};

impl Progress {
    pub(super) fn update_failure(&self, service: &Service, status: &UpdateStatus) -> Option<Verdict> {
        let (what, reason) = match status.state {
            UpdateState::Paused => ("update", &status.message),
            UpdateState::RollbackPaused => ("rollback", &status.message),
            UpdateState::RollbackCompleted if !self.wait.rollback => ("", &self.rollback_reason),
            _ => return None,
        };
        let what = match what {
            "" => What::RolledBack { image: service.spec.task.container.image.clone() },
            word => What::Paused { word, message: status.message.clone() },
        };
        // The managers' message ends with the id of a failed task.
        let task = self.tasks.iter().find(|(id, _)| reason.split_whitespace().any(|word| word == *id));
        Some(self.failed(what, task))
    }

    pub(super) fn failed(&self, what: What, task: Option<(&String, &Seen)>) -> Verdict {
        let service = self.service_name().unwrap_or_default().to_owned();
        let task = task.map(|(id, seen)| FailedTask {
            id: id.clone(),
            name: if seen.slot.0 == 0 { service.clone() } else { format!("{service}.{}", seen.slot.0) },
            is_global: seen.slot.0 == 0,
            node: seen.node.clone(),
            image: seen.spec.as_ref().map(|spec| spec.container.image.clone()).unwrap_or_default(),
            state: seen.state,
            err: seen.err.clone(),
            exit: seen.exit,
        });
        let has_own_undo = !self.wait.is_undone_with_stack;
        let (is_new, is_job) = (has_own_undo && self.wait.is_new, self.is_job());
        let has_previous =
            has_own_undo && self.service.as_ref().is_some_and(|service| service.rollback_spec().is_some());
        Verdict::Failed(Box::new(Trouble { what, service, task, is_new, has_previous, is_job }))
    }

    /// Returns the tasks of each slot that have ended since the watch began.
    pub(super) fn failures(&self) -> BTreeMap<&SlotKey, Vec<(&String, &Seen)>> {
        let mut failures: BTreeMap<&SlotKey, Vec<(&String, &Seen)>> = BTreeMap::new();
        let ended = [TaskState::Complete, TaskState::Failed, TaskState::Rejected];
        for (id, task) in &self.tasks {
            if ended.contains(&task.state) && self.is_current(task) && !self.old.contains(id) {
                failures.entry(&task.slot).or_default().push((id, task));
            }
        }
        failures
    }

    /// Returns the reason why tasks are missing, or `Waiting` if they may still start.
    pub(super) fn obstacle(&self) -> Verdict {
        let slots = self.slots();
        let open: Vec<&Seen> = slots.values().copied().filter(|t| !self.is_done(t)).collect();
        if let Some(failure) = self.repeated_failure(&slots, &open).filter(|_| !self.is_decided_by_managers())
        {
            return failure;
        }
        if let Some(task) = open.first().filter(|_| open.iter().all(|t| self.is_passed_over(t))) {
            return Verdict::Stuck(format!(
                "{} keeps its old task: its node is paused",
                self.name(&task.slot)
            ));
        }
        // A task that waits for another service starts later without any action.
        let waits = |t: &Seen| t.state <= TaskState::Pending && !t.err.is_empty() && !t.waits_for_service;
        match open.iter().find(|t| waits(t)) {
            Some(task) if open.iter().all(|t| waits(t)) => {
                Verdict::Stuck(format!("{}: {}", self.name(&task.slot), task.err))
            }
            _ => Verdict::Waiting,
        }
    }

    /// Returns what the tasks of a service that is stuck wait for. They get their addresses and ports before a node.
    pub(super) fn awaited(&self) -> &'static str {
        let is_unallocated = |t: &Seen| t.wanted && t.state == TaskState::New && !t.err.is_empty();
        match self.tasks.values().any(is_unallocated) {
            true => {
                "free addresses or ports: remove other services from the network, or move this one to a larger network"
            }
            false => "a suitable node",
        }
    }

    /// Returns the failure of tasks that are tried again and again, or not any more.
    fn repeated_failure(&self, slots: &BTreeMap<&SlotKey, &Seen>, open: &[&Seen]) -> Option<Verdict> {
        let id = |task: &Seen| self.tasks.iter().find(|(_, seen)| std::ptr::eq(*seen, task));
        if let Some(task) = open.iter().find(|t| self.will_stay_ended(t)) {
            return Some(self.failed(What::GivenUp, id(task)));
        }
        if let Some(task) = open.iter().find(|t| t.failed_tries >= PATIENCE_FAILURES) {
            return Some(self.failed(What::NotPrepared { times: task.failed_tries }, id(task)));
        }
        let is_well = |slot: &SlotKey| slots.get(slot).is_some_and(|t| self.is_done(t));
        let failures = self.failures();
        let (_, failed) =
            failures.iter().find(|(slot, all)| all.len() >= PATIENCE_FAILURES && !is_well(slot))?;
        let (last, times) = (failed.iter().copied().max_by_key(|(_, t)| t.created), failed.len());
        let has_completed = last.is_some_and(|(_, task)| task.state == TaskState::Complete);
        let what = if has_completed { What::Completed { times } } else { What::Failed { times } };
        Some(self.failed(what, last))
    }

    /// True while an update or rollback is in progress that the managers pause or roll back after the first failure: their
    /// result counts.
    fn is_decided_by_managers(&self) -> bool {
        let Some(service) = &self.service else { return false };
        let status = service.update_status().filter(|s| Some(s) != self.wait.before.as_ref());
        let policy = match status.map(|status| status.state) {
            Some(UpdateState::Updating) => &service.spec.update,
            Some(UpdateState::RollbackStarted) => service.spec.rollback_policy(),
            _ => return false,
        };
        policy.failure_action != FailureAction::Continue && policy.max_failure_permille == 0
    }

    /// True for an old task of a global service that still runs although the update is over.
    fn is_passed_over(&self, task: &Seen) -> bool {
        let state = self.service.as_ref().and_then(|s| s.update_status()).map(|u| u.state);
        let over = !matches!(state, Some(UpdateState::Updating | UpdateState::RollbackStarted));
        over && task.slot.0 == 0 && task.wanted && task.state == TaskState::Running && !self.is_current(task)
    }
}
