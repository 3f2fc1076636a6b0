//! Dry run: the control loops on a copy of the store, with agents that carry out every assignment.
//!
//! Reads:   the same as the control loops.
//! Writes:  only its copy of the store.
//! Never:   decides on a task itself; proposes a transaction.
//! Start:   [`DryRun::write`], [`DryRun::finish`].
//!
//! A round is one report of all agents and one pass of the loops, so all containers start and stop equally fast. Jobs end,
//! and data is copied, when nothing else is left to do. After that, time jumps to the next timer of a loop, as long as
//! an update, a deploy or a task waits for one.

mod agent;
pub mod loss;
mod outage;
mod step;
mod volume;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarm_types::id::{IdSource, NodeId, Seed, ServiceId, TaskId};
use swarm_types::node::Node;
use swarm_types::service::{Service, UpdateState};
use swarm_types::stack::Stack;
use swarm_types::task::state::TaskState;
use swarm_types::task::{Task, TaskStatus};
use swarm_types::time::Timestamp;

pub use outage::Outage;
use outage::Outages;
use step::Steps;
pub use step::{Action, Step};

use crate::address::holder::{self, Liveness};
use crate::context::Context;
use crate::control::Denied;
use crate::control_loop::{ControlLoop, Wake};
use crate::node::dispatcher::Statuses;
use crate::pass::LOOPS;
use crate::plan::Plan;
use crate::store::{Draft, Object, Refused, Store, Transaction, View};
use crate::task::rules::policy;
use crate::volume::directory::survey::{Survey, is_unplaced};

/// Most steps of a forecast.
const MOST_STEPS: usize = 10_000;
/// Most changes of the copy, which limits its memory.
const MOST_CHANGES: usize = 100_000;
/// Duration of a pass: the loops compare the times of changes.
const PASS: Duration = Duration::from_millis(1);
/// Shortest jump of the time, for a loop whose timer is due but that has nothing to do.
const SHORTEST_JUMP: Duration = Duration::from_millis(10);
/// Time for which timers are followed beyond the delays of a spec. Covers the waits for an old task and for an address.
const MARGIN: Duration = Duration::from_secs(120);

/// Result of a dry run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Forecast {
    /// The steps, in order.
    pub steps: Vec<Step>,
    /// The services that a drain would take down.
    pub outages: Vec<Outage>,
    /// False if the dry run has ended at a limit: further steps would follow.
    pub is_complete: bool,
}

/// A copy of the store, with control loops of its own.
pub struct DryRun {
    store: Store,
    statuses: Statuses,
    loops: Vec<Box<dyn ControlLoop + Send>>,
    ids: IdSource,
    now: Timestamp,
    wake: Wake,
    /// Tasks that have changed since their agents' last report.
    unreported: BTreeSet<TaskId>,
    /// Services that have changed, or whose tasks have.
    services: BTreeSet<ServiceId>,
    steps: Steps,
    outages: Outages,
    changes: usize,
    /// True if the store has refused a plan: the loops are ahead of it then.
    has_failed: bool,
}

impl DryRun {
    /// Creates the loops as a new leader does, which reads all objects.
    pub fn new(view: View, now: Timestamp, seed: Seed) -> DryRun {
        let is_open = |task: &&Arc<Task>| agent::next_state(&view, task).is_some();
        let unreported = view.tasks().filter(is_open).map(|task| task.id).collect();
        DryRun {
            statuses: Statuses::restore(&view),
            loops: LOOPS.iter().map(|(_, restore)| restore(&view)).collect(),
            ids: IdSource::new(seed),
            now: now.max(view.newest_time()),
            wake: Wake::Never,
            unreported,
            services: BTreeSet::new(),
            steps: Steps::new(view.clone()),
            outages: Outages::default(),
            changes: 0,
            has_failed: false,
            store: Store::from(view),
        }
    }

    /// Applies a user's command to the copy. One pass follows, as on the leader before the next command arrives.
    ///
    /// # Errors
    /// Fails if the command is denied, or the store refuses its changes.
    pub fn write<T>(
        &mut self,
        command: impl FnOnce(&mut Draft, &mut Context<'_>) -> Result<T, Denied>,
    ) -> Result<T, Denied> {
        let mut draft = Draft::new(self.store.view(), self.now);
        let answer = command(&mut draft, &mut Context { now: self.now, ids: &mut self.ids })?;
        self.commit(draft.into_transaction()).map_err(|refused| Denied::Precondition(refused.to_string()))?;
        self.pass();
        Ok(answer)
    }

    /// Runs until nothing is left to do, a limit is reached, or `may_continue` returns false before a round. True in the first case.
    pub fn settle(&mut self, may_continue: &dyn Fn() -> bool) -> bool {
        let mut is_at_rest = false;
        while !is_at_rest && self.is_within_limits() && may_continue() {
            self.report();
            is_at_rest =
                !(self.pass() || self.end_survey() || self.end_jobs() || self.move_volumes() || self.jump());
        }
        is_at_rest
    }

    /// Does the same as [`DryRun::settle`], and returns all steps.
    pub fn finish(mut self, may_continue: &dyn Fn() -> bool) -> Forecast {
        let is_at_rest = self.settle(may_continue);
        if is_at_rest {
            self.steps.add_waiting(&self.store.view(), &self.services);
        }
        let mut steps = self.steps.into_list();
        let is_complete = is_at_rest && !self.has_failed && steps.len() <= MOST_STEPS;
        steps.truncate(MOST_STEPS);
        let outages = if is_at_rest { self.outages.into_list(&self.store.view()) } else { Vec::new() };
        Forecast { steps, outages, is_complete }
    }

    /// True while the copy may be changed further.
    pub fn is_within_limits(&self) -> bool {
        !self.has_failed && self.changes <= MOST_CHANGES && self.steps.count() <= MOST_STEPS
    }

    fn commit(&mut self, transaction: Transaction) -> Result<(), Refused> {
        let version = self.store.view().version() + 1;
        let events = self.store.apply_owned(version, transaction)?;
        self.changes += events.len();
        let view = self.store.view();
        for event in &events {
            self.outages.observe(&view, event);
            self.statuses.observe(event);
            self.loops.iter_mut().for_each(|control_loop| control_loop.observe(event));
            match event.latest() {
                Object::Task(task) => {
                    self.unreported.insert(task.id);
                    self.services.insert(task.service);
                }
                Object::Service(service) => {
                    self.services.insert(service.id);
                }
                Object::Cluster(_)
                | Object::Node(_)
                | Object::Network(_)
                | Object::Data(_)
                | Object::Volume(_)
                | Object::Stack(_) => {}
            }
        }
        Ok(())
    }

    /// Runs and commits one pass of the loops. True if they had something to do.
    fn pass(&mut self) -> bool {
        self.now = self.now.plus(PASS);
        // Also a pass without changes counts, so that every dry run ends.
        self.changes += 1;
        // The leader reports a service with a fault. It must not prevent the dry runs of others.
        let mut plan = Plan::new(self.store.view(), self.now).skipping(BTreeSet::new());
        let mut ctx = Context { now: self.now, ids: &mut self.ids };
        holder::plan(&mut plan, &|_| Liveness::Responsive);
        self.wake = self.statuses.plan(&mut plan, &mut ctx);
        for control_loop in &mut self.loops {
            plan.fresh().iter().for_each(|event| control_loop.observe(event));
            self.wake = self.wake.min(control_loop.plan(&mut plan, &mut ctx));
        }
        if plan.is_empty() {
            return self.wake == Wake::Now;
        }
        self.steps.add_plan(&plan);
        let is_refused = self.commit(plan.into_parts().0).is_err();
        self.has_failed |= is_refused;
        true
    }

    /// Lets the agents report on the tasks that have changed.
    fn report(&mut self) {
        let view = self.store.view();
        for id in std::mem::take(&mut self.unreported) {
            let Some(task) = view.task(&id) else { continue };
            if let Some(state) = agent::next_state(&view, task) {
                self.set_state(&view, task, state);
            }
        }
    }

    fn set_state(&mut self, view: &View, task: &Task, state: TaskState) {
        let status = TaskStatus { state, at: self.now, ..TaskStatus::default() };
        self.statuses.take(view, &task.node, task.id, status, self.now);
    }

    /// Lets tasks continue with the last reports on their directories. True if any has waited.
    fn end_survey(&mut self) -> bool {
        let mut draft = Draft::new(self.store.view(), self.now);
        if !self.services.iter().flat_map(|id| draft.tasks_of_service(id)).any(|task| is_unplaced(task)) {
            return false;
        }
        Survey::due(&draft, self.now).record(&mut draft, &Default::default());
        !draft.is_empty() && self.commit(draft.into_transaction()).is_ok()
    }

    /// Lets the running tasks of changed jobs succeed. True if there were any.
    fn end_jobs(&mut self) -> bool {
        let view = self.store.view();
        let ending = agent::ending(&view, &self.services);
        for task in &ending {
            self.set_state(&view, task, TaskState::Complete);
        }
        !ending.is_empty()
    }

    /// Takes the next step of each move, backup and restore of a volume. True if there was one.
    fn move_volumes(&mut self) -> bool {
        let mut draft = Draft::new(self.store.view(), self.now);
        let steps = volume::advance(&mut draft);
        if draft.is_empty() {
            return false;
        }
        self.steps.add(steps);
        let is_refused = self.commit(draft.into_transaction()).is_err();
        self.has_failed |= is_refused;
        true
    }

    /// Sets the time to that of the next timer. False if nothing waits for one: some timers, as that of the tunnel's
    /// keys, never end.
    fn jump(&mut self) -> bool {
        let view = self.store.view();
        let of_volumes = volume::next_deadline(&view, self.now);
        let Wake::At(at) = self.wake.min(of_volumes.map_or(Wake::Never, Wake::At)) else { return false };
        let tasks = self.services.iter().flat_map(|id| view.tasks_of_service(id));
        let of_tasks = tasks.filter_map(|task| task_waits_until(task));
        let of_updates = view.services().filter_map(|service| update_waits_until(&view, service));
        let of_deploys = view.stacks().filter_map(|stack| removals_wait_until(&view, stack));
        let until = of_tasks.chain(of_updates).chain(of_deploys).chain(of_volumes).max();
        if until.is_none_or(|until| at.max(self.now) > until) {
            return false;
        }
        self.now = at.max(self.now.plus(SHORTEST_JUMP));
        true
    }
}

/// Returns the latest time at which a timer may let a task go on; none if it waits for no timer.
fn task_waits_until(task: &Task) -> Option<Timestamp> {
    let waits = task.desired_state == TaskState::Ready || task.status.state == TaskState::New;
    (waits && task.is_wanted()).then(|| task.start_after.max(task.meta.created_at).plus(MARGIN))
}

/// Returns the latest time at which a timer may let the update or the rebalancing of a service go on; none without either.
fn update_waits_until(view: &View, service: &Service) -> Option<Timestamp> {
    if !is_updating(service) && !view.cluster().is_some_and(|cluster| cluster.rebalancing.is_requested) {
        return None;
    }
    Some(settles_at(view, service))
}

/// Does the same for the removals that follow a deploy.
fn removals_wait_until(view: &View, stack: &Stack) -> Option<Timestamp> {
    let deploy = stack.open_deploy().filter(|_| stack.waiting_removals().next().is_some())?;
    let services = deploy.services.iter().filter_map(|member| view.service(&member.id));
    services.map(|service| settles_at(view, service)).max()
}

fn settles_at(view: &View, service: &Service) -> Timestamp {
    let changes = view.tasks_of_service(&service.id).map(|task| task.meta.updated_at);
    let last = changes.fold(service.meta.updated_at, Timestamp::max);
    last.plus(policy(service).delay).plus(policy(service).watch()).plus(MARGIN)
}

fn is_updating(service: &Service) -> bool {
    let state = service.update_state();
    matches!(state, Some(UpdateState::Updating | UpdateState::RollbackStarted))
}

/// Gives a node the version of this release, as its daemon reports them after an upgrade. Its containers keep running.
///
/// # Errors
/// Fails if there is no such node.
pub fn upgrade_node(draft: &mut Draft, id: &NodeId) -> Result<(), Denied> {
    let missing = || Denied::NotFound { kind: "node", name: id.to_string() };
    let mut node = Node::clone(draft.node(id).ok_or_else(missing)?);
    node.description.version = node.description.version.max(swarm_types::cluster::version::Version::CURRENT);
    draft.put_node(node);
    Ok(())
}

#[cfg(test)]
mod tests;
