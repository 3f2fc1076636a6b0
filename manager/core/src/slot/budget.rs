//! Budget: how many replicas of a service may be down because an old task has stopped before the new one runs.
//!
//! Reads:   a service, its slots.
//! Writes:  nothing.
//! Never:   delays a task that does not serve; counts a replica for which no node has room: waiting would not bring it back.
//! Start:   [`Budget::take`].
//!
//! Each claim has its own limit, but all of them count the same replicas. So however many act at once, no more replicas are
//! down than the largest limit allows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_types::id::{NodeId, ServiceId};
use swarm_types::task::Task;
use swarm_types::task::origin::Cause;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use super::Pause;
use super::state::{Handover, Slot, Stage, State, of_service};
use crate::plan::Plan;
use crate::store::View;
use crate::task::rules::{policy, waits_for_period};

/// Longest time for which a task on a drained node waits for other replicas.
const DRAIN_PATIENCE: Duration = Duration::from_secs(300);

/// Who wants to stop a serving task before its successor runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Claim {
    Update,
    Drain,
    /// A drain whose successor finds no node: the replica stays down.
    DrainWithoutPlace,
    Move,
}

/// Numbers of the slots of a service.
#[derive(Debug, Clone, Copy, Default)]
struct Replicas {
    /// Those with a task that gets connections.
    serving: u64,
    /// Those that are up, and have a successor on its way.
    changing: u64,
    /// Those that are down for an update, a drain, a move or a lost node, with the next task on its way.
    replaced: u64,
    /// Those that are down for another reason, such as a crash, with the next task on its way.
    restarting: u64,
    /// True if tasks that do not listen get no connections.
    has_accepting: bool,
}

impl Replicas {
    fn read(view: &View, service: &ServiceId) -> Replicas {
        let has_accepting = view.tasks_of_service(service).any(|task| task.accepts_connections());
        let mut replicas = Replicas { has_accepting, ..Replicas::default() };
        of_service(view, service).for_each(|slot| replicas.add(&slot));
        replicas
    }

    fn add(&mut self, slot: &Slot) {
        let (next, stage) = match slot.state() {
            State::Starting(task) | State::Serving(task) | State::Ended(task) => (task, None),
            State::Handover(Handover { new, stage, .. }) => (new, Some(stage)),
            State::Empty | State::Finished(_) => return,
        };
        let is_restart =
            next.relieves.is_empty() && matches!(next.origin.cause, Cause::EmptySlot | Cause::TaskEnded);
        if slot.wanted().any(|task| task.is_up()) {
            self.serving += u64::from(slot.wanted().any(|task| self.serves(task)));
            self.changing += u64::from(matches!(stage, Some(Stage::Comes | Stage::Prepared)));
        } else if next.status.wait().is_none() && !waits_for_period(next) {
            let is_replaced = !is_restart && next.status.state < TaskState::Running;
            self.replaced += u64::from(is_replaced);
            self.restarting += u64::from(!is_replaced);
        }
    }

    fn serves(&self, task: &Task) -> bool {
        task.is_up() && !(self.has_accepting && task.is_closed())
    }

    /// True if one more replica may go down.
    fn allow(&self, claim: Claim, parallelism: u64) -> bool {
        let down = self.replaced + self.restarting;
        match claim {
            // An update may be what ends the crashes, so it does not wait for them.
            Claim::Update => self.replaced < parallelism,
            Claim::Drain => down < parallelism.max((self.serving + down) / 2),
            Claim::DrainWithoutPlace => down == 0 && self.changing == 0,
            Claim::Move => down == 0,
        }
    }

    /// Returns the numbers after a serving task has stopped for this claim.
    fn after(self, claim: Claim) -> Replicas {
        let moved = u64::from(claim != Claim::DrainWithoutPlace);
        Replicas {
            serving: self.serving - 1,
            changing: self.changing - moved,
            replaced: self.replaced + moved,
            ..self
        }
    }
}

/// The counts of one plan. Hundreds of tasks of a service may stop or wait, and each count reads all of them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Budget {
    counted: BTreeMap<ServiceId, Replicas>,
    /// Size of the plan for which the counts hold.
    changes: usize,
    pub(crate) turns: Turns,
}

impl Budget {
    /// Begins a plan.
    pub(crate) fn begin(&mut self) {
        self.counted.clear();
        self.turns.begin();
    }

    /// Allows `old` to stop for `new`, with the next change of the plan.
    ///
    /// # Errors
    /// Returns what the slot has to wait for.
    pub(super) fn take(
        &mut self,
        plan: &Plan,
        claim: Claim,
        old: &Task,
        new: &Task,
        now: Timestamp,
    ) -> Result<(), Pause> {
        let is_drain = matches!(claim, Claim::Drain | Claim::DrainWithoutPlace);
        let limit = is_drain.then(|| new.status.applied_at.plus(DRAIN_PATIENCE));
        let parallelism = plan.service(&old.service).map_or(0, |service| policy(service).parallelism);
        let is_free = parallelism == 0 || old.spec.job || limit.is_some_and(|at| at <= now);
        let replicas =
            (!is_free).then(|| self.count(plan, old.service)).filter(|replicas| replicas.serves(old));
        if replicas.is_some_and(|replicas| !replicas.allow(claim, parallelism)) {
            return Err(Pause::Budget(limit));
        }
        if claim == Claim::Update {
            self.turns.take(plan, new, now).map_err(Pause::Until)?;
        }
        if let Some(replicas) = replicas {
            self.counted.insert(old.service, replicas.after(claim));
            self.changes += 1;
        }
        Ok(())
    }

    fn count(&mut self, plan: &Plan, service: ServiceId) -> Replicas {
        if std::mem::replace(&mut self.changes, plan.len()) != plan.len() {
            self.counted.clear();
        }
        *self.counted.entry(service).or_insert_with(|| Replicas::read(plan, &service))
    }
}

/// Number of services that may be between the stop of an old task and the start of its successor on one node.
const AT_ONCE: usize = 4;
/// Time after which a stop, a start or a preparation no longer counts: it then waits for the program or the registry, not
/// for the node.
const LONGEST: Duration = Duration::from_secs(1);
/// Longest time for which a prepared task waits for the preparation of others.
const YIELDS: Duration = Duration::from_secs(30);

/// Work of a node on updates.
#[derive(Debug, Clone, Default)]
struct Work {
    /// Services that have a turn, with its end.
    turns: BTreeMap<ServiceId, Timestamp>,
    /// Services with a new task that is being prepared.
    preparing: BTreeSet<ServiceId>,
    /// Time at which the last new task became ready.
    prepared_at: Timestamp,
}

/// The turns of the nodes: a node stops no more tasks for updates than it can replace right away.
///
/// Services update independently. Without a limit, a deploy of hundreds of them would stop all old tasks at once, and each
/// service would be down until the node had got to its new one. For the same reason a node that prepares many new tasks
/// does that first, while the old ones still serve.
#[derive(Debug, Clone, Default)]
pub(crate) struct Turns {
    /// Nodes that the present plan has read.
    current: BTreeMap<NodeId, Work>,
    waiting: BTreeMap<NodeId, BTreeSet<ServiceId>>,
}

impl Turns {
    /// Begins a plan.
    pub(super) fn begin(&mut self) {
        self.current.clear();
    }

    /// Returns the services that wait for a node on which a task has changed.
    pub(crate) fn woken(&mut self, node: &NodeId) -> BTreeSet<ServiceId> {
        self.waiting.remove(node).unwrap_or_default()
    }

    /// Takes a turn for `new`, which is prepared, so that its predecessor may stop.
    ///
    /// # Errors
    /// Returns the latest time for another attempt if the node has no turn left.
    pub(super) fn take(&mut self, view: &View, new: &Task, now: Timestamp) -> Result<(), Timestamp> {
        let work = self.current.entry(new.node).or_insert_with(|| Work::read(view, &new.node, now));
        if let Some(end) = work.busy_until(new).filter(|end| *end > now) {
            self.waiting.entry(new.node).or_default().insert(new.service);
            return Err(end);
        }
        work.turns.insert(new.service, now.plus(LONGEST));
        Ok(())
    }
}

impl Work {
    fn read(view: &View, node: &NodeId, now: Timestamp) -> Work {
        let mut work = Work::default();
        for new in view.tasks_on_node(node).filter(|task| task.is_wanted() && !task.relieves.is_empty()) {
            if new.status.state < TaskState::Ready {
                work.preparing.insert(new.service);
            }
            if new.status.state != TaskState::Ready {
                continue;
            }
            work.prepared_at = work.prepared_at.max(new.status.applied_at);
            let since = match view.task(&new.relieves) {
                Some(old) if old.is_wanted() => continue,
                Some(old) if old.is_live() => old.meta.updated_at,
                Some(_) | None => new.meta.updated_at,
            };
            if since.plus(LONGEST) > now {
                let end = work.turns.entry(new.service).or_default();
                *end = since.plus(LONGEST).max(*end);
            }
        }
        work
    }

    /// Returns the time until which the work for other services delays `new`, unless it ends earlier.
    fn busy_until(&self, new: &Task) -> Option<Timestamp> {
        if self.turns.contains_key(&new.service) {
            return None;
        }
        let switching = self.turns.values().min().copied().filter(|_| self.turns.len() >= AT_ONCE);
        let others = self.preparing.len() - usize::from(self.preparing.contains(&new.service));
        let preparing = self.prepared_at.plus(LONGEST).min(new.status.applied_at.plus(YIELDS));
        switching.max((others >= AT_ONCE).then_some(preparing))
    }
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod turn_tests;
