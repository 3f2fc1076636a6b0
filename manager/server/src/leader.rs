//! Runs `core::Leader` as long as this manager leads: passes inputs to it and performs the effects that it returns.
//! Each term starts with a new value made from the store.

pub(crate) mod line;
mod network_encoder;
pub(crate) mod supervision;

use line::LeaderLine;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use swarm_manager_core::leader::{Effect, Input, Leader, Proposal};
use swarm_manager_core::node::dispatcher::{CloseReason, HostAddrs, ManySilent, Overload, size};
use swarm_manager_core::reason::Reason;
use swarm_manager_core::store::{Event, Key, Object, Transaction};
use swarm_manager_raft::node::ProposeError;
use swarm_proto::v1::session_message::Message;
use swarm_types::id::NodeId;
use swarm_types::network::published_ports::{ClosedPorts, OPEN_PORTS};
use swarm_types::network::set::NetworkProblem;
use swarm_types::time::Timestamp;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

use crate::alarm::Alarm;
use crate::node::network_problems::is_one;
use crate::node::{self, host_probe};
use crate::raft::state::{Applied, Rejected, Verdict};
use crate::shared::Shared;
use crate::{codec, volume};
use network_encoder::NetworkEncoder;
use supervision::Supervised;

/// Most inputs that are handled in one go, so that the next event or proposal does not wait for long.
const BATCH: usize = 256;
/// Pause before a manager that lost track of its last proposal leads again.
const AGAIN: Duration = Duration::from_millis(500);
/// Time for the alert and the handover after the driver has panicked. A manager that still leads then starts it again.
const AFTER_PANIC: Duration = Duration::from_secs(5);

/// Runs the leader's control loops whenever this manager is elected, until `stop`.
pub(crate) async fn run(shared: Arc<Shared>, stop: CancellationToken) {
    let mut status = shared.raft.watch();
    let mut last = None;
    loop {
        let elected = tokio::select! {
            () = stop.cancelled() => return,
            elected = status.wait_for(|s| s.is_leader() || s.stopped) => match elected {
                Ok(status) if !status.stopped => status.term,
                Ok(_) | Err(_) => return,
            },
        };
        let span = tracing::info_span!("leader", term = elected);
        let again = last == Some(elected);
        let leads = async {
            if again {
                tokio::time::sleep(AGAIN).await;
            }
            if !supervision::survives(&shared.leader, "dispatcher", Box::pin(lead(&shared, elected, again)))
                .await
            {
                let handover = status.wait_for(|s| !s.is_leader());
                let _has_ended = tokio::time::timeout(AFTER_PANIC, handover).await.is_ok();
            }
        };
        tokio::select! {
            () = stop.cancelled() => {}
            () = leads.instrument(span) => {}
        }
        last = Some(elected);
        shared.leader.close();
        shared.state.detach_leader();
        shared.sessions.close_all("this manager is no longer the leader");
        shared.commands.clear();
        shared.node_calls.clear();
        shared.passing.clear();
        shared.network_problems.clear();
    }
}

/// Leads for one term. `again`: this manager led in this term before, and the outcome of its last proposal is unknown.
async fn lead(shared: &Arc<Shared>, term: u64, again: bool) {
    let mut status = shared.raft.watch();
    let over = |s: &swarm_manager_raft::node::Status| !s.is_leader() || s.term != term || s.stopped;
    if again {
        // The last proposal may still be waiting to be written. An empty one behind it shows when it is decided.
        let nothing = codec::encode(&Transaction { at: shared.now(), ..Transaction::default() });
        tokio::select! {
            _ = status.wait_for(over) => return,
            written = shared.raft.propose(nothing) => if let Err(e) = written {
                return leads_later(&e, e.is_change_of_leader() || shared.raft.is_stopping());
            },
        }
    }
    // The view must first contain everything that earlier terms have committed.
    tokio::select! {
        _ = status.wait_for(over) => return,
        barrier = shared.raft.read_barrier() => if let Err(e) = barrier {
            return leads_later(&e, shared.raft.is_stopping());
        },
    }
    tracing::info!("this manager is now the leader");
    shared.begin_time();
    tokio::select! {
        _ = status.wait_for(over) => return,
        migrated = crate::migration::run(shared) => if let Err(e) = migrated {
            return leads_later(&e, true);
        },
    }
    let (view, events) = shared.state.attach_leader();
    crate::volume::standby::lease::begin(shared, term, &view);
    let inputs = shared.leader.open(term);
    let core = Leader::new(&view, shared.now(), shared.new_seed()).after(former(shared));
    let spread = size::spread(&view);
    drop(view);
    let _loops = start_loops(shared);
    let driver = Driver {
        shared: shared.clone(),
        core,
        encoder: NetworkEncoder::default(),
        spread,
        proposals: JoinSet::new(),
        steps: Supervised::new(shared),
        probes: Supervised::new(shared),
        roles_due: true,
        removals: Supervised::new(shared),
        removals_due: true,
        alarm: Alarm::default(),
        seen: 0,
        own: None,
        parked: BTreeSet::new(),
    };
    let mut ending = shared.raft.watch();
    tokio::select! {
        _ = ending.wait_for(over) => tracing::info!("this manager is no longer the leader"),
        () = driver.run(inputs, events) => {}
    }
}

/// Starts the leader's loops outside the core. They run until the result is dropped.
fn start_loops(shared: &Arc<Shared>) -> Supervised {
    let (mut loops, elected_at) = (Supervised::new(shared), shared.now());
    // A second attempt would also take the rollbacks that calls of this term are performing.
    loops.spawn_once("stack rollbacks", crate::volume::stack_data::resume(shared.clone()));
    loops.spawn_loop("volume moves", move |shared| volume::moving::resume(shared, elected_at));
    loops.spawn_loop("standby copies", crate::volume::standby::copy::run);
    loops.spawn_loop("failover", crate::volume::standby::failover::run);
    loops.spawn_loop("volume survey", crate::volume::survey::run);
    loops.spawn_loop("directory survey", crate::volume::directory::run);
    loops.spawn_loop("volume backups", |shared| async move { crate::volume::backup::run(&shared).await });
    loops.spawn_loop("certificates", |shared| async move { crate::domain::certificate::run(&shared).await });
    loops.spawn_loop("address hooks", crate::address::run_hooks);
    loops.spawn_loop("outdated images", crate::image::outdated::remove);
    loops.spawn_loop("manager address", record_own_address);
    loops
}

/// Updates the leader's address in the Raft group if its host has got another one. Followers do that with `JoinGroup`.
async fn record_own_address(shared: Arc<Shared>) {
    let stored = || shared.raft.status().me().map(|me| me.address.clone());
    while let Some(address) = stored().filter(|address| *address != shared.addr) {
        if !crate::node::own_address::is_reverted(&address, &shared.addr)
            && let Err(e) = shared.add_member(shared.node, shared.addr.clone(), 0).await
        {
            tracing::info!(error = e.message(), "new address of this manager is not stored yet, will retry");
        }
        tokio::time::sleep(AGAIN).await;
    }
}

/// Logs why an elected leader does not lead yet. `expected`: nothing is wrong, because it stops or another one leads.
fn leads_later(error: &dyn std::error::Error, expected: bool) {
    if expected {
        tracing::info!(error = %error, "elected leader lost leadership");
    } else {
        tracing::warn!(error = %error, "elected leader cannot confirm its log yet, will retry");
    }
}

/// Returns the previous leader, and the time of its last message.
fn former(shared: &Shared) -> Option<(NodeId, Timestamp)> {
    let status = shared.raft.status();
    let former = status.members.iter().find(|m| Some(m.member.raft_id) == status.followed)?;
    Some((former.member.node_id, shared.now().minus(former.last_contact?.elapsed())))
}

type Outcome = (u64, Result<Verdict, ProposeError>);

struct Driver {
    shared: Arc<Shared>,
    core: Leader,
    encoder: NetworkEncoder,
    /// Timing for the size of the cluster, as the nodes know it.
    spread: Duration,
    /// Proposals of core: at most one at a time.
    proposals: JoinSet<Outcome>,
    /// Changes of a node's role or membership: at most one at a time.
    steps: Supervised,
    /// Probes of hosts whose nodes are silent.
    probes: Supervised,
    /// True if a node or the Raft group has changed since the last check of the roles.
    roles_due: bool,
    /// Requests to nodes to delete data of removed volumes: at most one round at a time.
    removals: Supervised,
    /// True if a node has changed since the last check for data of removed volumes.
    removals_due: bool,
    alarm: Alarm,
    /// Newest log index whose events were passed to core.
    seen: u64,
    /// Log index of core's proposal, until its events arrive.
    own: Option<u64>,
    parked: BTreeSet<String>,
}

impl Driver {
    async fn run(
        mut self,
        mut inputs: mpsc::UnboundedReceiver<Input>,
        mut events: mpsc::UnboundedReceiver<Vec<Applied>>,
    ) {
        let mut members = self.shared.raft.watch();
        self.handle(Input::Tick);
        let mut batch = Vec::with_capacity(BATCH);
        loop {
            self.step_roles();
            self.remove_volumes();
            tokio::select! {
                biased;
                applied = events.recv() => match applied {
                    Some(applied) => self.applied(applied),
                    None => return,
                },
                Some(done) = self.proposals.join_next() => if !self.proposed(done) {
                    return;
                },
                n = inputs.recv_many(&mut batch, BATCH) => {
                    if n == 0 {
                        return;
                    }
                    for input in batch.drain(..) {
                        self.handle(input);
                    }
                }
                () = self.alarm.rings(|| self.shared.now()) => {
                    self.alarm.clear();
                    self.handle(Input::Tick);
                }
                Some(()) = self.steps.join_next() => self.roles_due = true,
                Some(()) = self.removals.join_next() => self.removals_due = true,
                changed = members.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    self.roles_due = true;
                    let shared = &self.shared;
                    shared.sessions.send_to_all(|node| Message::ClusterChanged(shared.cluster_changed(node)));
                }
            }
        }
    }

    fn handle(&mut self, input: Input) {
        let view = self.shared.state.view();
        // Heartbeats first: core must know everything that happened before `now`.
        let now = self.shared.now();
        self.core.record_heartbeats(self.shared.leader.take_heartbeats(), now);
        let (began, passes) = (Instant::now(), self.core.passes());
        for effect in self.core.handle(&view, input, now) {
            self.perform(effect);
        }
        if self.core.passes() > passes {
            self.shared.metrics.pass_duration.observe(began.elapsed().as_secs_f64());
        }
        self.report_parked();
        self.report_overload();
    }

    fn report_overload(&self) {
        let overload = self.core.overload();
        match (self.shared.leader.set_overload(overload), overload) {
            (None, Some(Overload { late_nodes, stalls })) => {
                tracing::info!(late_nodes, stalls, "heartbeats are late: silent nodes are given more time");
            }
            (Some(_), None) => tracing::info!("heartbeats are on time again"),
            (None, None) | (Some(_), Some(_)) => {}
        }
    }

    fn perform(&mut self, effect: Effect) {
        match effect {
            Effect::Propose(proposal) => self.propose(proposal),
            Effect::Send(node, session, message) => {
                self.shared.sessions.send(&node, &session, Message::Assignments((&message).into()));
            }
            Effect::SendNetworks(node, session, message) => {
                self.shared.sessions.send(&node, &session, Message::Networks(self.encoder.encode(&message)));
            }
            Effect::NetworkProblems(node, problems) => self.network_problems(node, problems),
            Effect::Close(node, session, reason) => {
                let why = close_words(reason);
                tracing::info!(node.id = %node, reason = why, "session closed");
                self.shared.sessions.close(&node, &session, why.to_owned());
            }
            Effect::ManySilent(ManySilent { silent, nodes }) => tracing::info!(
                silent,
                nodes,
                "many nodes are not responding: check this manager's network; their tasks are replaced \
                 slowly"
            ),
            Effect::ProbeHost(node, at) => self.probe_host(node, at),
            Effect::WakeAt(at) => self.alarm.set(at),
        }
    }

    fn probe_host(&mut self, node: NodeId, at: HostAddrs) {
        let shared = self.shared.clone();
        let sent_at = shared.now();
        self.probes.spawn_once("host probes", async move {
            if host_probe::answers(at).await {
                shared.leader.send(Input::HostAnswered(node, sent_at));
            }
        });
    }

    fn network_problems(&self, node: NodeId, problems: Vec<NetworkProblem>) {
        let view = self.shared.state.view();
        for problem in problems.iter().filter(|problem| is_one(problem, &view)) {
            let (subject, text) = (&problem.subject, &problem.text);
            match problem.target_task() {
                Some(task) => tracing::info!(
                    task.name = task,
                    subject,
                    problem = text,
                    "no task responds on a published port or domain"
                ),
                None if subject == OPEN_PORTS => {
                    tracing::info!(node.id = %node, problem = text, "host firewall rules do not apply to published ports");
                }
                None if ClosedPorts::of(problem).is_some() => {
                    tracing::info!(node.id = %node, subject, problem = text, "host firewall closes a published port");
                }
                None => {
                    tracing::warn!(node.id = %node, subject, problem = text, "node has a problem with its networks");
                }
            }
        }
        if problems.is_empty() {
            tracing::info!(node.id = %node, "network problems of a node are resolved");
        }
        self.shared.network_problems.note(node, problems);
    }

    fn propose(&mut self, proposal: Proposal) {
        diary(&proposal);
        let shared = self.shared.clone();
        let entry = codec::encode(&proposal.transaction);
        self.proposals.spawn(async move {
            match shared.raft.propose(entry).await {
                Ok(applied) => (applied.index, Ok(crate::shared::verdict(applied))),
                Err(e) => (0, Err(e)),
            }
        });
    }

    /// Reports the outcome of core's proposal to it. Returns false if the outcome is unknown: core must then start
    /// again, because it must not propose a second time what may still be applied.
    fn proposed(&mut self, done: Result<Outcome, tokio::task::JoinError>) -> bool {
        match done {
            Ok((index, Ok(Ok(())))) if index <= self.seen => {
                self.handle(Input::Committed { events: Vec::new(), own: true });
            }
            // The events of the proposal have not arrived yet.
            Ok((index, Ok(Ok(())))) => self.own = Some(index),
            Ok((_, Ok(Err(Rejected::Refused(why))))) => {
                tracing::debug!(reason = %why, "transaction rejected by the store: planning again");
                self.handle(Input::Refused);
            }
            Ok((_, Ok(Err(e @ Rejected::Unreadable(_))))) => {
                tracing::error!(error = %e, "own transaction cannot be decoded");
                self.handle(Input::Lost);
            }
            Ok((_, Err(e @ ProposeError::Unknown { .. }))) if self.shared.hands_over() => {
                tracing::info!(error = %e, "outcome of a write is unknown: the next leader finds it in the log");
                return false;
            }
            Ok((_, Err(e @ ProposeError::Unknown { .. }))) => {
                tracing::warn!(error = %e, "outcome of a write is unknown: restarting the control loops");
                return false;
            }
            Ok((_, Err(e @ ProposeError::TooLarge { .. }))) => {
                tracing::info!(error = %e, "transaction is too large: splitting it");
                self.handle(Input::TooLarge);
            }
            // The next leader plans the same.
            Ok((_, Err(e))) if e.is_change_of_leader() => {
                tracing::info!(error = %e, "transaction was not committed");
                // A former leader would rebuild its loops for nothing, and keep the nodes' sessions meanwhile.
                if self.shared.raft.status().is_leader() {
                    self.handle(Input::Lost);
                }
            }
            Ok((_, Err(e))) => {
                tracing::warn!(error = %e, "transaction was not committed, will retry");
                self.handle(Input::Lost);
            }
            // Cancelled only when the async runtime shuts down, which is no error.
            Err(e) if e.is_cancelled() => return false,
            // Counts as a panic of the driver.
            Err(e) => std::panic::resume_unwind(e.into_panic()),
        }
        true
    }

    fn applied(&mut self, applied: Vec<Applied>) {
        for Applied { index, events, .. } in applied {
            self.seen = index;
            let own = self.own == Some(index);
            if own {
                self.own = None;
            }
            self.shared.passing.settle(&events);
            self.shared.metrics.record_starts(&events);
            self.notify_nodes(&events);
            crate::address::log_moves(&events, || self.shared.state.view());
            let has_node = events.iter().any(|e| matches!(e.key(), Key::Node(_)));
            (self.roles_due, self.removals_due) = (self.roles_due || has_node, self.removals_due || has_node);
            self.handle(Input::Committed { events, own });
        }
        let shared = &self.shared;
        let spread = size::spread(&shared.state.view());
        if std::mem::replace(&mut self.spread, spread) != spread {
            shared.sessions.send_to_all(|node| Message::ClusterChanged(shared.cluster_changed(node)));
        }
    }

    /// Notifies nodes of changes that concern them.
    fn notify_nodes(&self, events: &[Event]) {
        for event in events {
            match event {
                Event::Updated { old: Object::Node(old), new: Object::Node(new) }
                    if old.role != new.role
                        || old.spec != new.spec
                        || old.description.is_shutting_down != new.description.is_shutting_down =>
                {
                    let changed = self.shared.cluster_changed(&new.id);
                    self.shared.sessions.send_to_node(&new.id, Message::ClusterChanged(changed));
                }
                Event::Updated { old: Object::Cluster(old), new: Object::Cluster(new) }
                    if old.spec != new.spec || old.trusted_roots() != new.trusted_roots() =>
                {
                    let shared = &self.shared;
                    shared.sessions.send_to_all(|node| Message::ClusterChanged(shared.cluster_changed(node)));
                }
                Event::Created(_) | Event::Updated { .. } | Event::Deleted(_) => {}
            }
        }
    }

    /// Adjusts roles and Raft membership to each other, one step at a time.
    fn step_roles(&mut self) {
        if !self.roles_due || !self.steps.is_empty() {
            return;
        }
        let view = self.shared.state.view();
        if node::promotion::next(&self.shared, &view, true).is_none() {
            self.roles_due = false;
            return;
        }
        let all_here = !self.core.misses_a_node(&view);
        // Some steps wait until all nodes have registered: check again after each event.
        self.roles_due = !all_here;
        if let Some(step) = node::promotion::next(&self.shared, &view, all_here) {
            let shared = self.shared.clone();
            self.steps.spawn_once("node roles", async move { node::promotion::perform(&shared, step).await });
        }
    }

    fn remove_volumes(&mut self) {
        if !self.removals_due || !self.removals.is_empty() {
            return;
        }
        self.removals_due = false;
        if volume::removed::is_any_due(&self.shared.state.view()) {
            let shared = self.shared.clone();
            self.removals
                .spawn_once("volume removal", async move { volume::removed::delete_on_all(&shared).await });
        }
    }

    fn report_parked(&mut self) {
        let loops = self.core.parked().iter().map(|(name, panic)| ((*name).to_owned(), panic));
        let services = self.core.skipped().iter().map(|(id, fault)| {
            let name =
                self.shared.state.view().service(id).map(|service| service.spec.annotations.name.clone());
            (format!("only for service {}", name.unwrap_or_else(|| id.to_string())), fault)
        });
        let parked = BTreeMap::from_iter(loops.chain(services));
        if parked.keys().eq(&self.parked) {
            return;
        }
        for (name, panic) in parked.iter().filter(|(name, _)| !self.parked.contains(*name)) {
            tracing::error!(control_loop.name = name, panic, "control loop failed");
        }
        self.parked = parked.into_keys().collect();
        self.shared.leader.set_failed_loops(self.parked.iter().cloned().collect());
    }
}

fn close_words(reason: CloseReason) -> &'static str {
    match reason {
        CloseReason::Replaced => "the node has registered again",
        CloseReason::NodeRemoved => "the node was removed from the cluster",
        CloseReason::UnknownSession => "there is no such session: register again",
        CloseReason::TooOld => "the node is below the cluster version",
        CloseReason::Silent => "the node's heartbeat timed out: register again",
    }
}

/// Logs the changes that matter to an operator.
fn diary(proposal: &Proposal) {
    for (key, reason) in &proposal.reasons {
        match (key, reason) {
            (Key::Node(node), Reason::NodeSilent | Reason::NodeNotBack | Reason::NodeReplaced) => {
                tracing::warn!(node.id = %node, reason = %reason, "node is down");
            }
            (Key::Node(node), Reason::NodeAway) => {
                tracing::info!(node.id = %node, "node's daemon is not responding, but its host is: keeping its tasks");
            }
            (Key::Node(node), Reason::NodeLeft) => tracing::info!(node.id = %node, "node has left"),
            (Key::Node(node), Reason::NodeShutDown) => tracing::info!(node.id = %node, "node was shut down"),
            (Key::Cluster, Reason::NodesUpgraded) => {
                tracing::info!(reason = %reason, "cluster version raised")
            }
            (Key::Service(_), _) => tracing::info!(object = %key, reason = %reason, "service state changed"),
            _ => tracing::debug!(object = %key, reason = %reason, "decided"),
        }
    }
}
