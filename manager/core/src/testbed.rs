//! Testbed: a store, the control loops, and agents that carry out their assignments, for tests.
//!
//! Reads:   everything.
//! Writes:  everything, through transactions.
//! Never:   is part of a build.
//! Start:   [`Testbed`].

use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use swarm_types::id::{IdSource, NodeId, Seed, ServiceId};
use swarm_types::network::endpoint::Port;
use swarm_types::node::{Node, NodeState};
use swarm_types::service::{Service, ServiceSpec};
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::testing;
use swarm_types::time::Timestamp;

use crate::allocator::Allocator;
use crate::context::Context;
use crate::control;
use crate::control_loop::{ControlLoop, Wake};
use crate::domain::exposure::Exposure;
use crate::job::run::JobRuns;
use crate::plan::Plan;
use crate::scheduler::Scheduler;
use crate::service::pre_deploy::Steps;
use crate::service::{change, release};
use crate::slot::Slots;
use crate::stack::finish::Deploys;
use crate::store::{Draft, Event, Refused, Store, Transaction, View};
use crate::task::reaper::Reaper;
use crate::volume::copies::Copies;
use crate::volume::directory::homes::Homes;
use crate::volume::standby::control_loop::Standbys;
use crate::web::login::EndedLogins;

/// The control loops, in the order of a pass.
#[derive(Debug, Clone)]
pub(crate) struct Loops {
    pub(crate) copies: Copies,
    pub(crate) homes: Homes,
    pub(crate) standbys: Standbys,
    pub(crate) exposure: Exposure,
    pub(crate) logins: EndedLogins,
    pub(crate) deploys: Deploys,
    pub(crate) steps: Steps,
    pub(crate) slots: Slots,
    pub(crate) job_runs: JobRuns,
    pub(crate) allocator: Allocator,
    pub(crate) scheduler: Scheduler,
    pub(crate) reaper: Reaper,
}

impl Loops {
    pub(crate) fn restore(view: &View) -> Loops {
        Loops {
            copies: Copies::restore(view),
            homes: Homes::restore(view),
            standbys: Standbys::restore(view),
            exposure: Exposure::restore(view),
            logins: EndedLogins::restore(view),
            deploys: Deploys::restore(view),
            steps: Steps::restore(view),
            slots: Slots::restore(view),
            job_runs: JobRuns::restore(view),
            allocator: Allocator::restore(view),
            scheduler: Scheduler::restore(view),
            reaper: Reaper::restore(view),
        }
    }

    pub(crate) fn observe(&mut self, event: &Event) {
        self.each(|l| l.observe(event));
    }

    fn each(&mut self, mut f: impl FnMut(&mut dyn Loop)) {
        f(&mut self.copies);
        f(&mut self.homes);
        f(&mut self.standbys);
        f(&mut self.exposure);
        f(&mut self.logins);
        f(&mut self.deploys);
        f(&mut self.steps);
        f(&mut self.slots);
        f(&mut self.job_runs);
        f(&mut self.allocator);
        f(&mut self.scheduler);
        f(&mut self.reaper);
    }
}

/// [`ControlLoop`] without `restore`, so that it can be a trait object.
trait Loop {
    fn observe(&mut self, event: &Event);
    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake;
}

impl<L: ControlLoop> Loop for L {
    fn observe(&mut self, event: &Event) {
        ControlLoop::observe(self, event);
    }
    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        ControlLoop::plan(self, plan, ctx)
    }
}

/// A cluster for tests, without a log and network.
#[derive(Clone)]
pub(crate) struct Testbed {
    pub(crate) store: Store,
    pub(crate) now: Timestamp,
    pub(crate) ids: IdSource,
    pub(crate) loops: Loops,
    pub(crate) wake: Wake,
    pub(crate) room: usize,
    /// Images that cannot be started.
    pub(crate) broken: Vec<String>,
    /// Images whose tasks are prepared, and fail when they start.
    pub(crate) crashing: Vec<String>,
    /// Text of the last plan.
    pub(crate) last_plan: String,
    pub(crate) last_events: Vec<Event>,
    /// If set, collects the events of all commits.
    pub(crate) events: Option<Vec<Event>>,
}

impl Testbed {
    pub(crate) fn new(nodes: &[&str]) -> Testbed {
        let view = View::default();
        let mut world = Testbed {
            store: Store::default(),
            now: Timestamp(1_000_000),
            ids: IdSource::new(Seed(1)),
            loops: Loops::restore(&view),
            wake: Wake::Never,
            room: crate::plan::MAX_CHANGES,
            broken: Vec::new(),
            crashing: Vec::new(),
            last_plan: String::new(),
            last_events: Vec::new(),
            events: None,
        };
        nodes.iter().for_each(|n| world.node(testing::node(n)));
        world
    }

    pub(crate) fn view(&self) -> View {
        self.store.view()
    }

    pub(crate) fn change(&mut self, change: impl FnOnce(&mut Draft)) {
        let mut draft = Draft::new(self.view(), self.now);
        change(&mut draft);
        self.commit(&draft.into_transaction());
    }

    pub(crate) fn commit(&mut self, transaction: &Transaction) {
        self.try_commit(transaction).expect("a test's transaction applies");
    }

    pub(crate) fn try_commit(&mut self, transaction: &Transaction) -> Result<(), Refused> {
        if transaction.changes.is_empty() {
            return Ok(());
        }
        let version = self.view().version() + 1;
        let events = self.store.apply(version, transaction)?;
        events.iter().for_each(|e| self.loops.observe(e));
        self.events.iter_mut().for_each(|all| all.extend_from_slice(&events));
        self.last_events = events;
        Ok(())
    }

    pub(crate) fn node(&mut self, node: Node) {
        self.change(|d| {
            d.put_node(node);
        });
    }

    pub(crate) fn edit_node(&mut self, id: &str, edit: impl FnOnce(&mut Node)) {
        let Some(node) = self.view().node(&id.into()).cloned() else { return };
        let mut node = Arc::unwrap_or_clone(node);
        edit(&mut node);
        self.node(node);
    }

    pub(crate) fn set_state(&mut self, id: &str, state: NodeState) {
        let now = self.now;
        self.edit_node(id, |n| {
            n.status.state = state;
            n.status.since = now;
        });
    }

    /// Creates or updates a service as a user's command does, but without its denials. (Ports of other services are
    /// removed from the spec: the store would refuse them.)
    pub(crate) fn service(&mut self, mut spec: ServiceSpec) -> ServiceId {
        let view = self.view();
        let others = || view.services().filter(|other| other.spec.annotations.name != spec.annotations.name);
        let theirs =
            || others().flat_map(|other| other.spec.endpoint.ports.iter().chain(&other.endpoint.ports));
        let free = |port: &Port| !theirs().any(|taken| taken.excludes(port));
        let ports = spec.endpoint.ports.iter().copied().filter(free).collect();
        spec.endpoint.ports = ports;
        let mut draft = Draft::new(self.view(), self.now);
        let own = self.view().service_by_name(&spec.annotations.name).map(|s| s.id).unwrap_or_default();
        let _denied = control::admission::admit(&mut draft, &own, &mut spec);
        let name = spec.annotations.name.clone();
        let old = self.view().service_by_name(&name).cloned();
        let service = match old {
            None => {
                let mut new =
                    Service { id: self.ids.next_id().into(), spec, spec_version: 1, ..Service::default() };
                new.releases.current.id = swarm_types::service::releases::ReleaseId::NONE;
                release::begin_first(&draft, &mut new);
                new
            }
            Some(old) => {
                let mut new = Service::clone(&old);
                change::replace_spec(&draft, &mut new, spec, None);
                new.releases.current.set_status(None);
                new
            }
        };
        let id = service.id;
        self.change(|d| {
            d.put_service(service);
            release::number(d, &id);
            release::note_scale(d, &id);
        });
        id
    }

    /// Runs one pass of the leader: one plan, committed. Returns false if there was nothing to do.
    pub(crate) fn pass(&mut self) -> bool {
        let mut plan = Plan::new(self.view(), self.now).with_room_for(self.room);
        let mut ctx = Context { now: self.now, ids: &mut self.ids };
        let mut wake = Wake::Never;
        self.loops.each(|l| {
            let fresh = plan.fresh().to_vec();
            fresh.iter().for_each(|e| l.observe(e));
            wake = wake.min(l.plan(&mut plan, &mut ctx));
        });
        self.wake = wake;
        let worked = !plan.is_empty();
        self.last_plan = plan.to_string();
        self.commit(&plan.into_parts().0);
        worked || wake == Wake::Now
    }

    pub(crate) fn passes(&mut self) {
        for _ in 0..1000 {
            if !self.pass() {
                return;
            }
        }
        panic!("the loops do not come to rest:\n{}", self.last_plan);
    }

    /// Returns the next state that the agent of a task would report.
    fn report(&self, task: &Task, view: &View) -> Option<TaskState> {
        let node = view.node(&task.node)?;
        let state = task.status.state;
        if node.status.state == NodeState::Down || state < TaskState::Assigned || state.is_terminal() {
            return None;
        }
        if task.desired_state > TaskState::Running {
            return Some(TaskState::Shutdown);
        }
        if self.broken.contains(&task.spec.container.image) {
            return Some(TaskState::Rejected);
        }
        if task.desired_state == TaskState::Running && self.crashing.contains(&task.spec.container.image) {
            return Some(TaskState::Failed);
        }
        Some(task.desired_state).filter(|desired| *desired > state)
    }

    /// Lets all agents take a step; returns false if none had one to take.
    pub(crate) fn agents(&mut self) -> bool {
        let view = self.view();
        let steps: Vec<_> =
            view.tasks().filter_map(|t| self.report(t, &view).map(|state| (t.clone(), state))).collect();
        steps.iter().for_each(|(task, state)| self.set_task(task, *state));
        !steps.is_empty()
    }

    pub(crate) fn set_task(&mut self, task: &Arc<Task>, state: TaskState) {
        let now = self.now;
        let mut task = Task::clone(task);
        task.status.state = state;
        task.status.applied_at = now;
        if state == TaskState::Running {
            task.status.running_since = now;
        }
        self.change(|d| {
            d.put_task(task);
        });
    }

    /// Runs passes and agents in turn until nothing happens without time.
    pub(crate) fn settle_now(&mut self) {
        for _ in 0..1000 {
            self.passes();
            if !self.agents() {
                return;
            }
        }
        panic!(
            "does not settle:\n{}\n{}",
            self.last_plan,
            self.view().services().map(|s| self.tasks(&s.id)).collect::<String>()
        );
    }

    /// Does the same as [`Testbed::settle_now`], and lets time pass when a loop waits for it, for at most `d`.
    pub(crate) fn settle(&mut self, d: Duration) {
        let end = self.now.plus(d);
        self.settle_now();
        for _ in 0..10_000 {
            match self.wake {
                Wake::At(at) if at <= end => self.now = at.max(self.now),
                _ => {
                    self.now = end;
                    return self.settle_now();
                }
            }
            self.settle_now();
        }
        panic!("a loop wakes without end");
    }

    /// Returns the wanted and the live tasks of a service, one line each.
    pub(crate) fn tasks(&self, service: &ServiceId) -> String {
        let view = self.view();
        let mut out = String::new();
        for task in view.tasks_of_service(service) {
            if task.is_wanted() || task.is_live() {
                let node = if task.node.is_empty() { "-" } else { task.node.as_str() };
                let place = if task.slot == 0 { "*".to_owned() } else { task.slot.to_string() };
                let (image, desired) = (&task.spec.container.image, task.desired_state);
                write!(out, "{place} {node} {image} {desired}/{}", task.status.state).unwrap();
                if !task.status.err.is_empty() {
                    write!(out, " ({})", task.status.err).unwrap();
                }
                out.push('\n');
            }
        }
        out
    }

    /// Returns the number of running wanted tasks of a service on each node: `w1:2 w2:1`.
    pub(crate) fn spread(&self, service: &ServiceId) -> String {
        let view = self.view();
        let on =
            |node: &NodeId| view.tasks_on_node(node).filter(|t| t.service == *service && runs(t)).count();
        let parts: Vec<_> = view.nodes().map(|n| format!("{}:{}", n.id, on(&n.id))).collect();
        parts.join(" ")
    }

    /// Returns the number of running wanted tasks with this image.
    pub(crate) fn running(&self, service: &ServiceId, image: &str) -> usize {
        let ours = |t: &&Arc<Task>| runs(t) && t.spec.container.image == image;
        self.view().tasks_of_service(service).filter(ours).count()
    }

    /// Returns the state and the message of the service's update.
    pub(crate) fn update_of(&self, service: &ServiceId) -> String {
        let view = self.view();
        let status = view.service(service).and_then(|s| s.update_status());
        status.map_or("none".into(), |s| format!("{}: {}", s.state.as_str(), s.message))
    }
}

pub(crate) fn runs(task: &Task) -> bool {
    task.desired_state == TaskState::Running && task.status.state == TaskState::Running
}
