//! Driver: performs the effects of `swarm_worker_core::agent::Agent` in a single loop. Its `JoinSet` owns all
//! async tasks that it starts.

mod networks;
mod status_log;

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use swarm_types::id::{Seed, TaskId};
use swarm_types::network::set::NetworkSet;
use swarm_types::task::{Task, TaskStatus};
use swarm_types::time::Timestamp;
use swarm_worker_core::agent::{Agent as Core, Effect, Input, LostReason};
use swarm_worker_core::observed::{Found, FoundState};
use swarm_worker_core::step::{Op, Outcome};
use swarm_worker_executor::NetworkStatus;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, debug, error, info, info_span, warn};

use self::networks::Networks;
use crate::agent::{Agent, HostShutdown, NETWORKS};
use crate::dial::Dialer;
use crate::journal::{Journal, JournalError};
use crate::managers::Managers;
use crate::operation;
use crate::other_nodes::{ClusterImages, Link};
use crate::session::{Event, Order, Session, SessionError};
use crate::task_states::TaskStates;

/// Capacity of the queue for events of sessions.
const EVENTS: usize = 64;
/// Longest sleep before the next timer. The clock is read at least this often, so that a clock set forward is
/// noticed.
const LONGEST_SLEEP: Duration = Duration::from_secs(30);
/// Interval of attempts while no manager is known.
const NO_MANAGER_RETRY: Duration = Duration::from_secs(1);
/// Time that a leaving node waits for a manager to confirm its goodbye.
const GOODBYE_PATIENCE: Duration = Duration::from_secs(2);

/// Result of an async task of the driver.
enum Done {
    Op(TaskId, Op, Box<Outcome>),
    /// Number of the session, and the reason for its end.
    Session(u64, SessionError),
    /// Turn and set, and false if applying it panicked.
    NetworksApplied(u64, Arc<NetworkSet>, bool),
    NetworksKept,
}

/// State of the driver loop.
pub(crate) struct Driver {
    core: Core,
    journal: Journal,
    managers: Managers,
    states: Arc<TaskStates>,
    agent: Agent,
    other_nodes: Arc<ClusterImages>,
    networks: Networks,
    network_status: watch::Receiver<NetworkStatus>,
    running: JoinSet<Done>,
    ops: BTreeMap<TaskId, CancellationToken>,
    /// Queue of the current session. `session_number` distinguishes that session from ended ones.
    orders: Option<mpsc::Sender<Order>>,
    session_number: u64,
    instance: u64,
    /// True once a leader has refused this machine as a copy of the node.
    is_copy: bool,
    patient_until: watch::Sender<Instant>,
    events_in: mpsc::Sender<Event>,
    events: mpsc::Receiver<Event>,
    waits_in: operation::Waits,
    waits: mpsc::UnboundedReceiver<Input>,
    wake_at: Option<Timestamp>,
    leaving: bool,
    is_shutting_down: bool,
    /// Value of `is_shutting_down` with which the current session registers.
    registers_shutdown: bool,
    goodbye_by: Option<Instant>,
    is_large: bool,
}

impl Driver {
    pub(crate) fn new(agent: Agent, journal: Journal, managers: Managers, seed: Seed) -> Self {
        let (events_in, events) = mpsc::channel(EVENTS);
        let (waits_in, waits) = mpsc::unbounded_channel();
        let networks = Networks::new(agent.settings.state_dir.join(NETWORKS));
        let mut network_status = agent.executor.networks().status();
        network_status.mark_changed();
        let other_nodes = Arc::new(ClusterImages::new(Arc::clone(&agent.dialer)));
        agent.executor.set_other_nodes(other_nodes.clone());
        // Published before the first session, because the node may first need a new certificate from a manager.
        agent.status.send_modify(|status| status.managers = managers.all());
        Self {
            other_nodes,
            core: Core::new(seed),
            journal,
            managers,
            states: Arc::default(),
            agent,
            networks,
            network_status,
            running: JoinSet::new(),
            ops: BTreeMap::new(),
            orders: None,
            session_number: 0,
            instance: seed.0,
            is_copy: false,
            patient_until: watch::Sender::new(Instant::now()),
            events_in,
            events,
            waits_in,
            waits,
            wake_at: None,
            leaving: false,
            is_shutting_down: false,
            registers_shutdown: false,
            goodbye_by: None,
            is_large: false,
        }
    }

    /// Passes the state found at the start of the daemon to the core. Must be called first.
    pub(crate) fn restore(
        &mut self,
        tasks: Vec<Arc<Task>>,
        found: BTreeMap<TaskId, Found>,
        networks: Option<NetworkSet>,
    ) {
        for task in &tasks {
            self.states.set(task.id, task.status.state);
            self.agent.tasks.put(task);
        }
        let is_idle = found.values().all(|one| one.state != FoundState::Running);
        let (doubted, networks) = match networks {
            Some(set) if is_idle && networks::is_of_another_address(&set) => (Some(set), None),
            set => (None, set),
        };
        // This machine may be a copy, whose tunnel would take the original's traffic. The last leader decides that first.
        if let Some(leader) = self.managers.all().into_iter().next().filter(|_| doubted.is_some()) {
            self.managers.named_leader(leader);
        }
        self.networks.stored = doubted;
        self.handle(Input::Restored { tasks, found });
        if let Some(set) = networks {
            self.handle(Input::NetworksRestored(Arc::new(set)));
        }
    }

    /// Returns the dialer for a manager that may be a copy: its own advertised address then belongs to the original.
    fn dialer_for_copy(&self) -> Option<Arc<dyn Dialer>> {
        self.agent.dialer.without_detour().filter(|_| self.is_copy || self.networks.stored.is_some())
    }

    pub(crate) async fn run(&mut self, shutdown: CancellationToken) {
        self.serve(shutdown).await;
        // The executor outlives the agent, and would keep the connection open.
        self.other_nodes.set_session(None);
        self.flush_networks();
    }

    async fn serve(&mut self, shutdown: CancellationToken) {
        let (leave, mut host_shutdown) = (self.agent.leave.clone(), self.agent.host_shutdown.subscribe());
        host_shutdown.mark_changed();
        let mut elected = self.agent.elected.subscribe();
        let mut disk_error = self.agent.executor.disk_error();
        let mut containers = self.agent.executor.container_changes();
        loop {
            let done = self.core.is_idle() && !self.networks.is_keeping();
            if self.leaving && done && self.goodbye_by.is_none() {
                info!("node has left the cluster, its containers have stopped");
                return;
            }
            let sleep = self.sleep();
            let goodbye_by = self.goodbye_by;
            tokio::select! {
                // `biased`, so that the events of a session are handled before its end.
                biased;
                () = shutdown.cancelled() => return,
                () = leave.cancelled(), if !self.leaving => self.leave(),
                Ok(()) = host_shutdown.changed() => self.report_shutdown(),
                Some(event) = self.events.recv() => self.event(event),
                Some(done) = self.running.join_next(), if !self.running.is_empty() => {
                    self.joined(done);
                }
                Ok(()) = elected.changed(), if !self.leaving => self.follow_election(),
                Some(input) = self.waits.recv() => self.handle(input),
                changed = containers.recv(), if !containers.is_closed() => self.container_changed(changed.ok()),
                Ok(()) = self.network_status.changed() => {
                    let status = self.network_status.borrow_and_update().clone();
                    self.handle(Input::NetworkStatus(status));
                }
                // A session that is being opened may have the former description.
                Ok(()) = disk_error.changed(), if !self.leaving && self.core.session().is_some() => {
                    self.register_again();
                }
                () = tokio::time::sleep(sleep.unwrap_or_default()), if sleep.is_some() => self.tick(),
                () = until(goodbye_by) => self.goodbye_by = None,
            }
        }
    }

    fn sleep(&self) -> Option<Duration> {
        self.wake_at.map(|at| at.since(self.agent.clock.now()).min(LONGEST_SLEEP))
    }

    fn tick(&mut self) {
        if self.wake_at.is_some_and(|at| at <= self.agent.clock.now()) {
            self.wake_at = None;
            self.handle(Input::Tick);
        }
    }

    fn leave(&mut self) {
        info!("node is leaving the cluster");
        self.leaving = true;
        if let Some(orders) = &self.orders
            && self.core.session().is_some()
            && orders.try_send(Order::Goodbye).is_ok()
        {
            self.goodbye_by = Some(Instant::now() + GOODBYE_PATIENCE);
        }
        self.handle(Input::Leave);
    }

    fn report_shutdown(&mut self) {
        let is_announced = *self.agent.host_shutdown.borrow() == HostShutdown::Announced;
        if std::mem::replace(&mut self.is_shutting_down, is_announced) != is_announced {
            self.register_again();
        }
    }

    /// Sends a changed description. A node sends it when it registers, so each new leader gets it too.
    fn register_again(&mut self) {
        let manager = self.agent.status.borrow().manager.clone();
        if let Some(manager) = manager {
            self.managers.named_leader(manager);
            self.session_number += 1;
            self.lost(LostReason::Redirected);
        }
    }

    /// The pings of a connection cannot be changed, so a node that finds its cluster to be large opens another one.
    fn follow_size(&mut self, spread: Duration) {
        self.handle(Input::Spread(spread));
        let was_large = std::mem::replace(&mut self.is_large, !spread.is_zero());
        if self.is_large && !was_large && !self.leaving {
            self.register_again();
        }
    }

    fn follow_election(&mut self) {
        let (term, leader) = self.agent.elected.borrow().clone();
        if self.core.is_superseded(term) {
            info!(manager.addr = leader, "another leader was elected, connecting to it");
            self.managers.named_leader(leader);
            self.session_number += 1;
            self.lost(LostReason::Redirected);
        }
    }

    fn event(&mut self, event: Event) {
        match event {
            Event::Connected { session, term, addr, client } => {
                self.other_nodes.set_session(Some(Link { session, addr: addr.clone(), client: *client }));
                self.agent.status.send_modify(|status| {
                    status.session = Some(session);
                    status.manager = Some(addr);
                    status.error = None;
                });
                // Without the detour, a manager behind NAT has registered with the address of its router.
                let lacks_detour = self.dialer_for_copy().is_some();
                self.restore_networks();
                self.handle(Input::Connected(session, term));
                // The shutdown began or was cancelled while this session was being opened.
                if self.is_shutting_down != self.registers_shutdown || lacks_detour {
                    self.register_again();
                }
            }
            Event::Cluster(view) => {
                let spread = view.spread;
                if let Err(e) = swarm_worker_executor::user_namespaces::store(
                    &self.agent.settings.state_dir,
                    view.user_namespaces,
                ) {
                    tracing::warn!(error = %e, "cannot store the user namespace setting");
                }
                self.managers.learn(&view.managers);
                let managers = self.managers.all();
                self.agent.status.send_modify(|status| {
                    status.managers = managers;
                    if view.node.is_some() {
                        status.node = view.node;
                    }
                    if !view.root_cert_pem.is_empty() {
                        status.root_cert_pem = view.root_cert_pem;
                    }
                });
                self.follow_size(spread);
            }
            Event::Assigned(session, message) => self.handle(Input::Assigned(session, message)),
            Event::Networks(session, message) => self.handle(Input::Networks(session, message)),
            Event::NetworksReported => self.handle(Input::NetworksReported),
            Event::Reported(states) => self.handle(Input::Reported(states)),
            Event::SaidGoodbye => self.goodbye_by = None,
        }
    }

    fn joined(&mut self, done: Result<Done, JoinError>) {
        match done {
            Ok(done) => self.done(done),
            // Operations catch their panics, and no task in the set is aborted, so this was a session.
            Err(e) => {
                // Cancelled only when the async runtime shuts down, which is no error.
                if !e.is_cancelled() {
                    error!(error = %e, "session panicked, connecting again");
                }
                self.lost(LostReason::Broken);
            }
        }
    }

    fn done(&mut self, done: Done) {
        match done {
            Done::Op(task, op, outcome) => {
                self.ops.remove(&task);
                self.handle(Input::OpFinished(task, op, *outcome));
            }
            Done::Session(number, _) if number != self.session_number => {}
            Done::Session(_, error) => self.session_ended(&error),
            Done::NetworksApplied(turn, set, good) => self.networks_applied(turn, set, good),
            Done::NetworksKept => self.networks_kept(),
        }
    }

    fn session_ended(&mut self, error: &SessionError) {
        let was_connected = self.core.session().is_some();
        let text = error.to_string();
        if error.is_duplicate() {
            if !std::mem::replace(&mut self.is_copy, true) {
                error!(reason = text, "manager refused this machine");
                self.agent.status.send_modify(|status| status.is_copy = true);
            }
        } else if error.is_refusal() {
            if self.agent.status.borrow().error.as_ref() != Some(&text) {
                warn!(reason = text, "manager rejected a message of this node, trying again");
            }
        } else if was_connected {
            info!(reason = %error, "session with the manager ended");
        } else {
            debug!(reason = %error, "no session");
        }
        let reason = match error.leader() {
            Some(leader) => {
                self.managers.named_leader(leader.to_owned());
                self.agent.status.send_modify(|status| {
                    if !status.managers.iter().any(|known| known == leader) {
                        status.managers.insert(0, leader.to_owned());
                    }
                });
                if was_connected { LostReason::HandedOver } else { LostReason::Redirected }
            }
            None if self.is_copy => LostReason::Duplicate,
            None if matches!(error, SessionError::CallTimeout { .. }) => LostReason::TimedOut,
            None => LostReason::Broken,
        };
        if matches!(reason, LostReason::TimedOut | LostReason::Broken) {
            self.restore_networks();
        }
        if !self.is_copy || error.is_duplicate() {
            self.agent.status.send_modify(|status| status.error = Some(text));
        }
        if error.is_removal() && !self.leaving {
            warn!("this node was removed from the cluster, stopping its containers");
            self.agent.status.send_modify(|status| status.removed = true);
            self.leaving = true;
            self.lost(reason);
            return self.handle(Input::Leave);
        }
        self.lost(reason);
    }

    fn lost(&mut self, reason: LostReason) {
        self.other_nodes.set_session(None);
        self.orders = None;
        self.goodbye_by = None;
        self.agent.status.send_modify(|status| {
            status.session = None;
            status.manager = None;
        });
        self.handle(Input::Lost(reason));
    }

    fn handle(&mut self, input: Input) {
        let effects = self.core.handle(input, self.agent.clock.now());
        // Write only the last version of each task.
        let written = |(at, effect): (usize, &Effect)| match effect {
            Effect::Persist(task) => Some((task.id, at)),
            _ => None,
        };
        let last: BTreeMap<TaskId, usize> = effects.iter().enumerate().filter_map(written).collect();
        let (mut resync, mut hang_up) = (false, false);
        for (at, effect) in effects.into_iter().enumerate() {
            match effect {
                Effect::Persist(task) if last.get(&task.id) != Some(&at) => {}
                Effect::Resync => resync = true,
                Effect::HangUp => hang_up = true,
                effect => self.perform(effect),
            }
        }
        self.publish();
        if resync {
            // A new session begins with a complete set.
            warn!("missed a session message, opening a new session");
            self.session_number += 1;
            self.lost(LostReason::Redirected);
        }
        if hang_up {
            info!("manager with an outdated term accepted the session, connecting to another");
            self.session_number += 1;
            self.lost(LostReason::Broken);
        }
    }

    fn perform(&mut self, effect: Effect) {
        match effect {
            Effect::Connect { after } => self.connect(after),
            Effect::Run(task, op) => self.operate(task, op),
            Effect::Cancel(task) => {
                if let Some(cancel) = self.ops.get(&task) {
                    cancel.cancel();
                }
            }
            Effect::Persist(task) => {
                self.states.set(task.id, task.status.state);
                self.agent.tasks.put(&task);
                debug!(task.id = %task.id, state = %task.status.state, desired = %task.desired_state, "task changed");
                self.wrote(task.id, |journal| journal.keep(&task));
            }
            Effect::Forget(task) => {
                self.states.remove(task);
                self.agent.tasks.remove(task);
                self.wrote(task, |journal| journal.forget(task));
            }
            Effect::PutData(data) => self.agent.executor.put_data(data),
            Effect::DropData(data) => self.agent.executor.drop_data(&data),
            Effect::Report(statuses) => self.report(statuses),
            Effect::ApplyNetworks(turn, set) => self.want_networks(turn, set),
            Effect::ReportNetworks(report) => self.report_networks(report),
            Effect::BePatient(time) => drop(self.patient_until.send_replace(Instant::now() + time)),
            Effect::Resync | Effect::HangUp => {}
            Effect::WakeAt(at) => self.wake_at = Some(at),
        }
    }

    fn wrote(&mut self, task: TaskId, write: impl FnOnce(&mut Journal) -> Result<(), JournalError>) {
        if let Err(e) = write(&mut self.journal) {
            // After a restart, the managers send again whatever is missing in the journal.
            let source = std::error::Error::source(&e).map(ToString::to_string).unwrap_or_default();
            warn!(task.id = %task, error = %e, source, "cannot write the task journal, retrying at the next change");
        }
    }

    fn connect(&mut self, after: Duration) {
        self.session_number += 1;
        self.orders = None;
        self.registers_shutdown = self.is_shutting_down;
        self.patient_until.send_replace(Instant::now());
        if self.leaving {
            return;
        }
        let number = self.session_number;
        let (orders_in, orders) = mpsc::channel(4);
        self.orders = Some(orders_in);
        let named = self.agent.named_leader.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(leader) = named {
            self.managers.named_leader(leader);
        }
        let Some(addr) = self.managers.pick() else {
            self.running.spawn(async move {
                tokio::time::sleep(after.max(NO_MANAGER_RETRY)).await;
                Done::Session(number, SessionError::DialTimeout("(none known)".into()))
            });
            return;
        };
        let session = Session {
            instance: (self.instance, self.is_copy),
            dialer: self.dialer_for_copy().unwrap_or_else(|| Arc::clone(&self.agent.dialer)),
            executor: Arc::clone(&self.agent.executor),
            states: Arc::clone(&self.states),
            patient_until: self.patient_until.subscribe(),
            extension: self.agent.extension.clone(),
            is_shutting_down: self.is_shutting_down,
            is_large: self.is_large,
            layers: Some(self.agent.layers.clone()),
            containers: Some(Arc::clone(&self.agent.containers)),
            others: self.managers.others(&addr),
            addr,
            events: self.events_in.clone(),
            orders,
        };
        let work = async move {
            tokio::time::sleep(after).await;
            Done::Session(number, session.run().await)
        };
        self.running.spawn(work.in_current_span());
    }

    /// Handles a change of a task's container; with `None`, changes of any of them were missed.
    fn container_changed(&mut self, task: Option<TaskId>) {
        let tasks = if let Some(task) = task {
            self.agent.containers.refresh(task);
            vec![task]
        } else {
            self.agent.containers.refresh_all();
            self.core.tasks().map(|(id, _)| *id).collect()
        };
        for task in tasks {
            if let Some(health) = self.agent.executor.health(task) {
                self.handle(Input::Checked(task, health));
            }
        }
    }

    fn operate(&mut self, task: Arc<Task>, op: Op) {
        let cancel = CancellationToken::new();
        self.ops.insert(task.id, cancel.clone());
        let (waits, span) = (self.waits_in.clone(), info_span!("task", id = %task.id, op = op.as_str()));
        let (executor, containers) = (Arc::clone(&self.agent.executor), Arc::clone(&self.agent.containers));
        let work = operation::perform(executor, containers, task, op, cancel, waits);
        self.running.spawn(
            async move {
                let (task, op, outcome) = work.await;
                Done::Op(task, op, Box::new(outcome))
            }
            .instrument(span),
        );
    }

    fn report(&mut self, statuses: Vec<(TaskId, TaskStatus)>) {
        for (task, status) in &statuses {
            status_log::write(task, status);
        }
        // If the queue does not accept the report, the session is ending, and the next one reports all
        // statuses again.
        if let Some(orders) = &self.orders
            && orders.try_send(Order::Report(statuses)).is_err()
        {
            debug!("session is ending, statuses are sent in the next one");
        }
    }

    fn publish(&self) {
        let (tasks, owed) = (self.core.len(), self.core.owed());
        self.agent.status.send_if_modified(|status| {
            let changed = (status.tasks, status.owed) != (tasks, owed);
            (status.tasks, status.owed) = (tasks, owed);
            changed
        });
    }
}

async fn until(at: Option<Instant>) {
    match at {
        Some(at) => tokio::time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}
