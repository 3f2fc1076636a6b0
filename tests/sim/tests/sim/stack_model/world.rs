//! The cluster of the model: a store, the leader's control loops, and three nodes whose agents report without delay.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use swarm_manager_core::allocator::subnet;
use swarm_manager_core::context::Context;
use swarm_manager_core::control::{Denied, history};
use swarm_manager_core::control_loop::{ControlLoop, Wake};
use swarm_manager_core::node::absence::is_lost;
use swarm_manager_core::node::dispatcher::{Networks, with_times};
use swarm_manager_core::pass::LOOPS;
use swarm_manager_core::plan::Plan;
use swarm_manager_core::store::{Draft, Event, Store, Transaction, View};
use swarm_manager_core::volume::directory::survey::Survey;
use swarm_tests_sim::program::{Program, Report};
use swarm_tests_sim::reach;
use swarm_types::cluster::Cluster;
use swarm_types::id::{IdSource, NodeId, Seed, SessionId, TaskId};
use swarm_types::network::set::NetworkSet;
use swarm_types::node::{Node, NodeState};
use swarm_types::service::Service;
use swarm_types::service::pre_deploy::Step;
use swarm_types::service::version::Author;
use swarm_types::task::reason::TaskReason;
use swarm_types::task::state::TaskState;
use swarm_types::task::{ContainerStatus, Task, TaskStatus};
use swarm_types::testing;
use swarm_types::time::Timestamp;
use swarm_types::volume::directory::is_watched;

use super::disks::Disks;
use super::file::{BRIEF, STACK, Variant, is_good};

pub(super) const NODES: [&str; 3] = ["n1", "n2", "n3"];
/// Duration of a migration and of the job.
const WORK: Duration = Duration::from_secs(2);

pub(super) struct World {
    pub(super) now: Timestamp,
    /// Node on which no task can start.
    pub(super) faulty: Option<NodeId>,
    pub(super) disks: Disks,
    /// Times of all snapshots, and whether the nodes still have them.
    pub(super) snapshots: BTreeMap<Timestamp, bool>,
    store: Store,
    ids: IdSource,
    loops: Vec<Box<dyn ControlLoop + Send>>,
    networks: Networks,
    variant: Variant,
    containers: BTreeMap<TaskId, Container>,
}

/// A server that an agent has started.
struct Container {
    started_at: Timestamp,
    /// Reports that are still to come.
    reports: VecDeque<Report>,
    program: Program,
    /// Time at which its agent has seen the request to stop.
    signalled_at: Option<Timestamp>,
}

/// The next report of a task.
struct Due {
    at: Timestamp,
    state: TaskState,
    /// True if it is the first of [`Container::reports`].
    is_of_program: bool,
}

/// Returns the image of a task, or that of the migration for a pre-deploy step.
pub(super) fn program(task: &Task) -> &str {
    let container = &task.spec.container;
    if Step::of(&task.service).is_some() { &container.args[0] } else { &container.image }
}

pub(super) fn runs_once(task: &Task) -> bool {
    task.spec.job || program(task).contains("migrate")
}

pub(super) fn has_room(node: &Node) -> bool {
    node.takes_tasks() && node.description.disk_pressure.is_empty()
}

impl World {
    pub(super) fn new(variant: Variant) -> World {
        let mut world = World {
            now: Timestamp(1_000_000),
            faulty: None,
            disks: Disks::default(),
            snapshots: BTreeMap::new(),
            store: Store::default(),
            ids: IdSource::new(Seed(1)),
            loops: Vec::new(),
            networks: Networks::default(),
            variant,
            containers: BTreeMap::new(),
        };
        world.change(|draft| {
            draft.put_cluster(Cluster::default());
            draft.put_network(subnet::ingress(draft, "cluster".into()).unwrap());
            for name in NODES {
                draft.put_node(testing::manager(name));
            }
        });
        world.elect();
        world
    }

    pub(super) fn view(&self) -> View {
        self.store.view()
    }

    pub(super) fn service(&self, name: &str) -> Option<Arc<Service>> {
        self.view().service_by_name(&format!("{STACK}_{name}")).cloned()
    }

    pub(super) fn tasks(&self, name: &str) -> Vec<Arc<Task>> {
        let view = self.view();
        self.service(name).iter().flat_map(|service| view.tasks_of_service(&service.id)).cloned().collect()
    }

    pub(super) fn running(&self, name: &str) -> Vec<Arc<Task>> {
        let mut tasks = self.tasks(name);
        tasks.retain(|task| task.is_wanted() && task.status.state == TaskState::Running && !is_lost(task));
        tasks
    }

    /// Replaces the leader with one that knows only the store.
    pub(super) fn elect(&mut self) {
        let view = self.view();
        self.loops = LOOPS.iter().map(|(_, restore)| restore(&view)).collect();
        self.networks = Networks::new(&view, self.now);
    }

    /// Ends all containers, also those that are still starting or stopping.
    pub(super) fn power_off(&mut self) {
        for task in self.view().tasks().filter(|task| task.status.state == TaskState::Running) {
            self.report(task, TaskState::Shutdown);
        }
        self.containers.clear();
    }

    /// Runs a user's command as a manager does.
    pub(super) fn command<T>(
        &mut self,
        run: impl FnOnce(&mut Draft, &mut Context<'_>) -> Result<T, Denied>,
    ) -> Result<(), String> {
        let mut draft = Draft::new(self.view(), self.now);
        run(&mut draft, &mut Context { now: self.now, ids: &mut self.ids }).map_err(|why| why.to_string())?;
        history::record(&mut draft, &Author::default(), |_| 0);
        self.commit(&draft.into_transaction());
        Ok(())
    }

    pub(super) fn change(&mut self, change: impl FnOnce(&mut Draft)) -> Vec<Event> {
        let mut draft = Draft::new(self.view(), self.now);
        change(&mut draft);
        self.commit(&draft.into_transaction())
    }

    pub(super) fn edit_node(&mut self, name: &str, edit: impl FnOnce(&mut Node)) {
        self.change(|draft| {
            let mut node = Node::clone(draft.node(&name.into()).unwrap());
            edit(&mut node);
            draft.put_node(node);
        });
    }

    pub(super) fn report(&mut self, task: &Task, state: TaskState) -> Vec<Event> {
        self.report_with(task, state, task.status.container.clone())
    }

    fn report_with(
        &mut self,
        task: &Task,
        state: TaskState,
        container: Option<ContainerStatus>,
    ) -> Vec<Event> {
        let watched = task.spec.container.mounts.iter().filter(|mount| is_watched(mount));
        let changed_mounts = watched.map(|mount| mount.target.clone()).collect();
        let container = container.map(|container| ContainerStatus { changed_mounts, ..container });
        let mut reported = TaskStatus { state, container, ..task.status.clone() };
        if state == TaskState::Rejected {
            reported.set_err(TaskReason::NoBindSource, "bind source path does not exist");
        }
        let has_started =
            matches!(state, TaskState::Running | TaskState::Complete) || reported.container.is_some();
        if has_started
            && task.status.state < TaskState::Running
            && let Err(found) = self.disks.start(task)
        {
            panic!("a task never starts on older or empty data: {found}\n{self}");
        }
        let task = Task { status: with_times(&task.status, reported, self.now), ..task.clone() };
        if state.is_terminal() {
            self.containers.remove(&task.id);
        }
        self.change(|draft| {
            draft.put_task(task);
        })
    }

    fn commit(&mut self, transaction: &Transaction) -> Vec<Event> {
        let events = self.store.apply(self.view().version() + 1, transaction).expect("nobody else writes");
        for event in &events {
            self.loops.iter_mut().for_each(|one| one.observe(event));
            self.networks.observe(event);
        }
        self.networks.flush(&self.store.view(), self.now);
        self.now = self.now.plus(Duration::from_millis(1));
        events
    }

    /// Commits a plan or a report, or moves the time to the next one. Returns none at `end`.
    pub(super) fn advance(&mut self, end: Timestamp) -> Option<Vec<Event>> {
        let view = self.view();
        let (mut plan, mut wake) = (Plan::new(view.clone(), self.now), Wake::Never);
        for (one, (name, _)) in self.loops.iter_mut().zip(LOOPS) {
            let before = plan.len();
            plan.fresh().iter().for_each(|event| one.observe(event));
            wake = wake.min(one.plan(&mut plan, &mut Context { now: self.now, ids: &mut self.ids }));
            if plan.len() > before {
                reach::planned(name);
            }
        }
        plan.reasons().iter().for_each(|(_, reason)| reach::planned(reason.as_str()));
        if !plan.is_empty() || wake == Wake::Now {
            return Some(self.commit(&plan.into_parts().0));
        }
        let survey = Survey::due(&view, self.now);
        if !survey.questions.is_empty() {
            let mut draft = Draft::new(view.clone(), self.now);
            survey.record(&mut draft, &self.disks.answer(&survey));
            if !draft.is_empty() {
                return Some(self.commit(&draft.into_transaction()));
            }
        }
        let reports = view.tasks().filter_map(|task| Some((self.next_report(&view, task)?, task)));
        let mut next = if let Wake::At(at) = wake { at.min(end) } else { end };
        match reports.min_by_key(|(due, _)| due.at) {
            Some((due, task)) if due.at <= self.now => return Some(self.send(task, &due)),
            _ if self.now >= end => return None,
            Some((due, _)) => next = next.min(due.at),
            None => {}
        }
        self.now = next.max(self.now);
        Some(Vec::new())
    }

    fn send(&mut self, task: &Task, due: &Due) -> Vec<Event> {
        let container = self.containers.get_mut(&task.id).filter(|_| due.is_of_program);
        match container.and_then(|container| container.reports.pop_front()) {
            Some(Report { state, health, listening, .. }) => {
                let container =
                    ContainerStatus { health, listening: listening.map(Box::new), ..Default::default() };
                self.report_with(task, state, Some(container))
            }
            None => self.report(task, due.state),
        }
    }

    fn next_report(&mut self, view: &View, task: &Task) -> Option<Due> {
        let (state, now) = (task.status.state, self.now);
        if !state.consumes_resources() || view.node(&task.node)?.status.state != NodeState::Ready {
            return None;
        }
        let due = |at, state| Some(Due { at, state, is_of_program: false });
        match task.desired_state {
            _ if task.is_wanted() && state == TaskState::Assigned && self.disks.lacks_source(task) => {
                due(now, TaskState::Rejected)
            }
            TaskState::Running if program(task) == BRIEF => due(now, TaskState::Complete),
            TaskState::Running if state == TaskState::Running && runs_once(task) => {
                let done_at = task.status.running_since.plus(WORK);
                match is_good(program(task)) {
                    true => due(done_at, TaskState::Complete),
                    false => due(done_at.plus(self.variant.fails_after), TaskState::Failed),
                }
            }
            TaskState::Running if state < TaskState::Running && self.faulty == Some(task.node) => {
                due(now, TaskState::Failed)
            }
            TaskState::Running if !runs_once(task) => {
                if !self.containers.contains_key(&task.id) {
                    let program = self.variant.program(program(task));
                    let reports = program.reports_of(task, &self.network_set()).into();
                    let container = Container { started_at: now, program, reports, signalled_at: None };
                    self.containers.insert(task.id, container);
                }
                let container = &self.containers[&task.id];
                let next = container.reports.front()?;
                Some(Due { at: container.started_at.plus(next.at), state: next.state, is_of_program: true })
            }
            desired if desired >= TaskState::Shutdown => {
                let ends_at =
                    |one: &mut Container| one.signalled_at.get_or_insert(now).plus(one.program.stops_after);
                due(self.containers.get_mut(&task.id).map_or(now, ends_at), TaskState::Shutdown)
            }
            desired => due(now, desired).filter(|_| desired > state),
        }
    }

    /// Returns what nodes know of the networks.
    pub(super) fn network_set(&self) -> NetworkSet {
        let mut set = NetworkSet::default();
        set.take(
            &self.networks.clone().register(&self.view(), NODES[0].into(), SessionId::default()).message,
        );
        set
    }

    /// True if the program of a task would answer a request now.
    pub(super) fn answers(&self, task: &TaskId) -> bool {
        self.containers.get(task).is_some_and(|Container { started_at, program, .. }| {
            !program.has_wrong_port && self.now.since(*started_at) >= program.listens_after
        })
    }

    /// Returns the domains for which a node has a running task.
    pub(super) fn served(&self) -> Vec<String> {
        let (view, set) = (self.view(), self.network_set());
        let Some(ingress) = set.networks.get(&view.ingress_network().unwrap().id) else { return Vec::new() };
        let serving =
            || ingress.endpoints.values().filter(|task| task.serving && task.targets.get(&80) != Some(&0));
        let services =
            ingress.services.values().filter(|one| serving().any(|task| task.service == one.service));
        services.flat_map(|service| &service.domains).map(|domain| domain.name.clone()).collect()
    }
}

impl fmt::Display for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let view = self.view();
        for service in view.services() {
            let status = service.shown_update_status().map(|status| status.message).unwrap_or_default();
            write!(f, "{} [{status}]", service.spec.task.container.image)?;
            for task in view.tasks_of_service(&service.id).filter(|task| task.is_wanted()) {
                let status = &task.status;
                write!(f, " {}@{} {} {} {};", task.slot, task.node, program(task), status.state, status.err)?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}
