//! Calculates the progress of a service's change from the managers' messages. No I/O, which is in
//! [`follow`](crate::progress::follow()).
//!
//! The managers determine the result ([`rollout`]). It is derived from the tasks ([`obstacle`]) only if they are older, or
//! if the command leaves the service as it is.

mod board;
mod follow;
mod follow_all;
mod obstacle;
mod pre_deploy;
mod rollout;
mod schedule;
mod screen;
mod seen;
mod settled;
mod start_order;
#[cfg(test)]
mod tests;
mod trouble;
mod wait;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_proto::convert::Malformed;
use swarm_proto::v1;
use swarm_types::defaults;
use swarm_types::node::Node;
use swarm_types::service::release::Template;
use swarm_types::service::release::TrialPhase;
use swarm_types::service::rollout::Rollout;
use swarm_types::service::{Mode, Service, UpdateState};
use swarm_types::task::policy::RestartCondition;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use v1::object::Object;
use v1::watch_message::Message;

pub use follow::{WaitFlags, follow};
pub use follow_all::{Followed, follow_all};
use seen::Seen;
pub(crate) use settled::settled;
use trouble::{Trouble, What};
pub use wait::Wait;

/// Number of failures in a slot after which the command stops waiting. The cluster continues to replace the task.
const PATIENCE_FAILURES: usize = 3;

/// Time within which the managers create the tasks of a global service if a node is suitable.
const TASKS_MADE: Duration = Duration::from_secs(1);

/// State of the change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Verdict {
    Waiting,
    /// All tasks run, or a job has ended successfully.
    Converged,
    /// No task can start, with the reason.
    Stuck(String),
    /// The change has failed.
    Failed(Box<Trouble>),
}

/// Number of the slot, or the id of the node in a global service.
type SlotKey = (u64, String);

/// The objects reported so far.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    wait: Wait,
    service: Option<Service>,
    tasks: BTreeMap<String, Seen>,
    /// Tasks that had ended before the watch began.
    old: BTreeSet<String>,
    synced: bool,
    synced_once: bool,
    removed: bool,
    /// Latest time in the managers' messages, approximately the current time of the leader's clock. For a service that the
    /// command does not change, there may be no recent message: it begins with [`Wait::unchanged_at`].
    latest: Timestamp,
    /// Reason for which the managers started a rollback.
    rollback_reason: String,
    /// Result that the managers sent last.
    rollout: Option<Rollout>,
    /// Phase of the first batch's trial that they sent with it.
    trial: Option<TrialPhase>,
    /// State of the nodes when the watch began.
    nodes: BTreeMap<String, Node>,
}

/// The line of one slot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Line {
    label: String,
    state: TaskState,
    err: String,
    /// Error of the previous task, until this one runs.
    before: String,
}

impl Progress {
    pub(crate) fn new(wait: Wait, nodes: Vec<Node>) -> Self {
        let nodes = nodes.into_iter().map(|node| (node.id.to_string(), node)).collect();
        let latest = wait.unchanged_at.unwrap_or_default();
        Progress { wait, nodes, latest, ..Progress::default() }
    }

    /// Prepares for a new stream, because the reported tasks may be outdated.
    pub(crate) fn restart(&mut self) {
        self.tasks.clear();
        (self.synced, self.rollout, self.trial) = (false, None, None);
    }

    /// Processes a message of the watch stream.
    pub(crate) fn take(&mut self, message: v1::WatchMessage) -> Result<(), Malformed> {
        match message.message {
            None => {}
            Some(Message::Synced(_)) => {
                self.synced = true;
                if !std::mem::replace(&mut self.synced_once, true) {
                    let ended = self.tasks.iter().filter(|(_, t)| t.state.is_terminal());
                    self.old = ended.map(|(id, _)| id.clone()).collect();
                }
            }
            Some(Message::Rollout(rollout)) => {
                self.trial = rollout.trial();
                // A result that cannot be read comes from a newer version.
                self.take_rollout(rollout.try_into().ok());
            }
            Some(Message::Current(object)) => self.put(object.object, false)?,
            Some(Message::Event(event)) => {
                let kind = event.kind();
                let object = event.object.and_then(|o| o.object);
                match kind {
                    v1::watch_event::Kind::Deleted => self.delete(object),
                    v1::watch_event::Kind::Passing => self.put(object, true)?,
                    v1::watch_event::Kind::Created | v1::watch_event::Kind::Updated => {
                        self.put(object, false)?
                    }
                }
            }
        }
        Ok(())
    }

    fn put(&mut self, object: Option<Object>, passing: bool) -> Result<(), Malformed> {
        match object {
            Some(Object::Service(service)) => {
                let service = Service::try_from(service)?;
                self.latest = self.latest.max(service.meta.updated_at);
                let status = service.update_status();
                if let Some(status) = status.filter(|s| s.state == UpdateState::RollbackStarted) {
                    self.rollback_reason.clone_from(&status.message);
                }
                self.service = Some(service);
            }
            Some(Object::Task(task)) => {
                let id = task.id.clone();
                let mut seen = Seen::from(task);
                self.latest = self.latest.max(seen.running_since);
                if let Some(before) = self.tasks.get(&id) {
                    // The state of a task never decreases, so a lower one belongs to an older report.
                    if before.state > seen.state {
                        let Seen { state, err, exit, waits_for_service, .. } = before.clone();
                        seen = Seen { state, err, exit, waits_for_service, ..seen };
                    }
                    let failed_again =
                        seen.state == TaskState::Preparing && !seen.err.is_empty() && seen.err != before.err;
                    seen.failed_tries = before.failed_tries + usize::from(failed_again);
                    if passing {
                        let Seen { state, err, exit, waits_for_service, failed_tries, .. } = seen;
                        seen = Seen { state, err, exit, waits_for_service, failed_tries, ..before.clone() };
                    }
                }
                self.tasks.insert(id, seen);
            }
            Some(
                Object::Cluster(_)
                | Object::Node(_)
                | Object::Network(_)
                | Object::Data(_)
                | Object::Volume(_)
                | Object::Stack(_),
            )
            | None => {}
        }
        Ok(())
    }

    fn delete(&mut self, object: Option<Object>) {
        match object {
            Some(Object::Service(_)) => self.removed = true,
            Some(Object::Task(task)) => {
                self.tasks.remove(&task.id);
            }
            Some(
                Object::Cluster(_)
                | Object::Node(_)
                | Object::Network(_)
                | Object::Data(_)
                | Object::Volume(_)
                | Object::Stack(_),
            )
            | None => {}
        }
    }

    /// Returns the most important task of each slot: preferably one that should run and is up to date, otherwise the
    /// newest.
    fn slots(&self) -> BTreeMap<&SlotKey, &Seen> {
        let mut slots: BTreeMap<&SlotKey, &Seen> = BTreeMap::new();
        let rank = |t: &Seen| (t.wanted && !t.state.is_terminal(), self.is_current(t), t.created);
        for task in self.tasks.values() {
            let best = slots.entry(&task.slot).or_insert(task);
            if rank(task) > rank(best) {
                *best = task;
            }
        }
        slots.retain(|_, t| t.wanted || self.will_stay_ended(t));
        slots
    }

    fn is_current(&self, task: &Seen) -> bool {
        self.service.as_ref().is_some_and(|s| {
            task.spec_version == s.spec_version
                || !s.spec.mode.is_job()
                    && task.spec.as_ref().is_some_and(|spec| {
                        let template = Template {
                            spec,
                            version: task.spec_version,
                            release_number: task.release_number,
                        };
                        template.matches(s.template()) || spec.runs_as(&s.spec.task) && self.may_stay(s, task)
                    })
        })
    }

    /// True if the node also satisfies the constraints that were added after the task was placed.
    fn may_stay(&self, service: &Service, task: &Seen) -> bool {
        let placement = &service.spec.task.placement;
        let beside = |other: &&Seen| other.node == task.node && other.wanted && !other.state.is_terminal();
        let count = match placement.max_replicas_per_node {
            0 => 0,
            _ => self.tasks.values().filter(beside).count(),
        };
        self.nodes.get(&task.node).is_some_and(|node| placement.allows(node, count))
    }

    /// True if the task has ended and the restart policy does not replace it.
    fn will_stay_ended(&self, task: &Seen) -> bool {
        let Some(service) = &self.service else { return false };
        let policy = &service.spec.task.restart;
        let spent = policy.max_attempts > 0 && task.restarts >= policy.max_attempts;
        let failed = matches!(task.state, TaskState::Failed | TaskState::Rejected);
        let by_itself = failed || task.state == TaskState::Complete;
        self.is_current(task)
            && by_itself
            && match policy.condition {
                _ if service.spec.mode.is_job() && !failed => true,
                RestartCondition::None => true,
                RestartCondition::OnFailure => !failed || spent,
                RestartCondition::Any => spent,
            }
    }

    fn is_done(&self, task: &Seen) -> bool {
        let finished = task.state == TaskState::Complete && self.will_stay_ended(task);
        let runs = task.wanted && task.state == TaskState::Running && !self.is_job();
        self.is_current(task) && (runs || finished)
    }

    fn is_global(&self) -> bool {
        self.service.as_ref().is_some_and(|service| service.spec.mode.is_per_node())
    }

    /// True if the service is a job, whose tasks are expected to end.
    pub(crate) fn is_job(&self) -> bool {
        self.service.as_ref().is_some_and(|service| service.spec.mode.is_job())
    }

    /// Returns the number of slots whose task runs or is complete, and the total number of slots.
    fn counts(&self) -> (u64, u64) {
        let slots = self.slots();
        let done = slots.values().filter(|t| self.is_done(t)).count() as u64;
        let total = match self.service.as_ref().map(|s| s.spec.mode) {
            Some(Mode::Replicated { replicas }) => replicas,
            Some(Mode::ReplicatedJob { completions, .. }) => completions,
            Some(Mode::Global | Mode::GlobalJob) | None => slots.len() as u64,
        };
        (done, total)
    }

    /// Returns the monitor period of the update.
    pub(crate) fn monitor(&self) -> Duration {
        self.service.as_ref().map(|service| service.spec.update.watch()).unwrap_or_default()
    }

    /// Returns for how long all tasks must continue to run to count as successful. Like Docker, requires the update's
    /// monitor period, but subtracts the time for which they have run already.
    pub(crate) fn stable_after(&self) -> Duration {
        let monitor = match self.wait.unchanged_at {
            // Only shows whether the tasks end again and again: there is no update to monitor.
            Some(_) => self.monitor().min(defaults::UPDATE_MONITOR),
            None => self.monitor(),
        };
        let slots = self.slots();
        if slots.is_empty() && self.is_global() {
            return monitor.min(TASKS_MADE);
        }
        let running = slots.values().filter(|t| t.state == TaskState::Running);
        let left = running.map(|t| match t.running_since.is_zero() {
            true => monitor,
            false => monitor.saturating_sub(self.latest.since(t.running_since)),
        });
        left.max().unwrap_or_default()
    }

    pub(crate) fn verdict(&self) -> Verdict {
        if self.removed {
            return self.failed(What::Removed, None);
        }
        let Some(service) = self.service.as_ref().filter(|_| self.synced) else { return Verdict::Waiting };
        let of_service = || Some(self.of_managers(service, self.rollout.as_ref()?));
        if let Some(verdict) = self.of_release(service).or_else(of_service) {
            return verdict;
        }
        let status = service.update_status().filter(|s| Some(s) != self.wait.before.as_ref());
        let failure = status.as_ref().and_then(|s| self.update_failure(service, s));
        let (done, total) = self.counts();
        let live = |t: &&Seen| t.wanted && !t.state.is_terminal();
        let extra = self.tasks.values().filter(live).any(|t| !self.is_done(t));
        // During a rollback, all tasks may already run with the previous spec. The change has failed nevertheless,
        // which is reported when the managers have completed the rollback.
        let turning = status.is_some_and(|s| s.state == UpdateState::RollbackStarted) && !self.wait.rollback;
        let is_done = done == total && !extra;
        match failure.filter(|_| !is_done || self.wait.unchanged_at.is_none()) {
            Some(failure) => failure,
            None if !is_done => self.obstacle(),
            None if turning => Verdict::Waiting,
            None => Verdict::Converged,
        }
    }

    /// Returns the host name of a node.
    pub(crate) fn node_name(&self, id: &str) -> Option<String> {
        self.nodes.get(id).map(|node| node.description.hostname.clone())
    }

    /// Returns the name of the service, if it is known.
    pub(crate) fn service_name(&self) -> Option<&str> {
        self.service.as_ref().map(|s| s.spec.annotations.name.as_str())
    }

    fn name(&self, slot: &SlotKey) -> String {
        let service = self.service_name().unwrap_or_default();
        match slot {
            (0, node) => format!("{service}.{node}"),
            (number, _) => format!("{service}.{number}"),
        }
    }

    /// Returns the overall progress and a line for each slot.
    pub(crate) fn lines(&self) -> (String, Vec<Line>) {
        if let Some(message) = self.step_message() {
            return (message.to_owned(), Vec::new());
        }
        let (done, total) = self.counts();
        let failed = self.failures();
        let line = |(slot, task): (&&SlotKey, &&Seen)| Line {
            label: match slot {
                (0, node) => node.chars().take(12).collect(),
                // The task of a slot that will be removed.
                (number, _) if *number > total => number.to_string(),
                (number, _) => format!("{number}/{total}"),
            },
            state: if task.wanted && !self.is_current(task) { TaskState::New } else { task.state },
            err: task.err.clone(),
            before: match failed.get(*slot).and_then(|all| all.iter().max_by_key(|(_, t)| t.created)) {
                Some((_, last)) if task.state < TaskState::Running => why(last).to_owned(),
                _ => String::new(),
            },
        };
        let slots = self.slots();
        let overall = match self.is_job() {
            // Same text as in Docker.
            true => format!("job progress: {done} out of {total} complete"),
            false => format!("overall progress: {done} out of {total} tasks"),
        };
        (overall, slots.iter().map(line).collect())
    }
}

fn why(task: &Seen) -> &str {
    if task.err.is_empty() { task.state.as_str() } else { &task.err }
}
