//! Leader: state of the elected manager; feeds the control loops and returns their decisions as effects.
//!
//! Reads:   the same as its control loops.
//! Writes:  the changes of all control loops, in one plan at a time.
//! Never:   decides anything but the order of the loops.
//! Start:   [`Leader::handle`].

mod message;

pub use message::{Effect, Input, Proposal, SessionInput};

use std::any::Any;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use swarm_types::id::{IdSource, NodeId, Seed, ServiceId, SessionId, TaskId};
use swarm_types::network::set::NetworkReport;
use swarm_types::node::NodeState;
use swarm_types::task::TaskStatus;
use swarm_types::time::Timestamp;

use crate::address;
use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake};
use crate::node::dispatcher::{
    Assignments, Close, Delivery, Networks, NetworksDelivery, Overload, Registration, Sessions, Statuses,
    Verdict,
};
use crate::pass::{LOOPS, Restore};
use crate::plan::{MAX_CHANGES, Plan};
use crate::store::{Event, View};

/// Pause before the next pass if a loop has more to do but proposed nothing.
const MIN_PASS_INTERVAL: Duration = Duration::from_millis(10);
/// Number of refused plans in a row after which the next one waits for [`PAUSE`], because something is wrong.
const REFUSALS: u32 = 3;
/// Pause after repeated refusals or a lost proposal.
const PAUSE: Duration = Duration::from_millis(200);
/// Time after which loops and services with a fault are tried again: a user may have removed the cause.
const RETRY_PARKED: Duration = Duration::from_secs(60);

struct RunningLoop {
    name: &'static str,
    state: Box<dyn ControlLoop + Send>,
}

/// State of the elected manager.
pub struct Leader {
    sessions: Sessions,
    statuses: Statuses,
    assignments: Assignments,
    networks: Networks,
    running: Vec<RunningLoop>,
    /// All loops of a pass, including the disabled ones.
    loops: Vec<(&'static str, Restore)>,
    /// Panic messages of the loops that panicked. They are disabled until `retry_at`.
    parked: BTreeMap<&'static str, String>,
    /// Services for which a loop has panicked or broken an invariant, with that fault. They are skipped until `retry_at`.
    skipped: BTreeMap<ServiceId, String>,
    retry_at: Option<Timestamp>,
    ids: IdSource,
    now: Timestamp,
    in_flight: bool,
    /// Number of changes of the plan in flight, or of the last one.
    planned: usize,
    /// Largest number of changes of the next plan; lower after a plan that was too large in bytes.
    most: usize,
    /// True if something happened since the last pass.
    due: bool,
    refusals: u32,
    /// Earliest time of the next plan.
    pause_until: Timestamp,
    wake: Wake,
    timer_at: Option<Timestamp>,
    passes: u64,
}

impl Leader {
    /// Creates a leader from the store's state at `now`; its ids and random choices follow from `seed`. The first input
    /// must be an [`Input::Tick`], at once.
    pub fn new(view: &View, now: Timestamp, seed: Seed) -> Leader {
        Leader::with_loops(view, now, seed, LOOPS)
    }

    /// Creates a leader with other control loops; see [`Leader::new`].
    pub fn with_loops(view: &View, now: Timestamp, seed: Seed, loops: &[(&'static str, Restore)]) -> Leader {
        let now = now.max(view.newest_time());
        let mut leader = Leader {
            sessions: Sessions::new(view, now),
            statuses: Statuses::restore(view),
            assignments: Assignments::default(),
            networks: Networks::new(view, now),
            running: Vec::new(),
            loops: loops.to_vec(),
            parked: BTreeMap::new(),
            skipped: BTreeMap::new(),
            retry_at: None,
            ids: IdSource::new(seed),
            now,
            in_flight: false,
            planned: 0,
            most: MAX_CHANGES,
            due: true,
            refusals: 0,
            pause_until: Timestamp::ZERO,
            wake: Wake::Never,
            timer_at: None,
            passes: 0,
        };
        leader.restore_loops(view);
        leader
    }

    /// Builds the loops that are not disabled from the store.
    fn restore_loops(&mut self, view: &View) {
        self.running.clear();
        for &(name, restore) in &self.loops {
            if let Some(state) = guard(&mut self.parked, name, || restore(view)) {
                self.running.push(RunningLoop { name, state });
            }
        }
    }

    /// Enables the loops and services with a fault, once their pause is over. Sessions and statuses cannot be rebuilt from the store,
    /// so they stay disabled.
    fn retry_parked(&mut self, view: &View) {
        if !self.in_flight && self.retry_at.take_if(|at| *at <= self.now).is_some() {
            self.parked.retain(|name, _| self.loops.iter().all(|(other, _)| other != name));
            self.skipped.clear();
            self.restore_loops(view);
            self.due = true;
        }
    }

    /// Sets the previous leader, and the time of its last message to the managers ([`Sessions::succeed`]).
    #[must_use]
    pub fn after(mut self, former: Option<(NodeId, Timestamp)>) -> Leader {
        if let Some((node, last_contact)) = former {
            self.sessions.succeed(node, last_contact, self.now);
        }
        self
    }

    /// Processes an input, and returns the effects to carry out.
    pub fn handle(&mut self, view: &View, input: Input, now: Timestamp) -> Vec<Effect> {
        self.now = self.now.max(now).max(view.newest_time());
        let mut effects = Vec::new();
        self.sessions.look(self.now);
        self.take(view, input, &mut effects);
        self.due |= self.sessions.expire(self.now) || self.woken();
        let silent = self.sessions.hosts_to_probe(view);
        let (holders, has_lost_holder) = self.sessions.watch_holders(view);
        self.due |= has_lost_holder;
        effects.extend(silent.into_iter().chain(holders).map(|(node, at)| Effect::ProbeHost(node, at)));
        effects.extend(self.sessions.take_doubt().map(Effect::ManySilent));
        self.retry_parked(view);
        // Only a pass that has found another faulty service leaves one due.
        while self.due && !self.in_flight && self.now >= self.pause_until {
            self.pass(view, &mut effects);
        }
        if self.running.len() < self.loops.len() || !self.skipped.is_empty() {
            self.retry_at.get_or_insert(self.now.plus(RETRY_PARKED));
        }
        self.release(view, &mut effects);
        self.close_sessions(&mut effects);
        self.set_timer(&mut effects);
        effects
    }

    /// Records the heartbeats received since the last input, with their times. Call this before the next input: a node
    /// that sent one was not silent, however long this leader was busy with the last input.
    pub fn record_heartbeats(
        &mut self,
        heartbeats: impl IntoIterator<Item = (NodeId, SessionId, Timestamp)>,
        now: Timestamp,
    ) {
        self.sessions.look(now);
        for (node, session, at) in heartbeats {
            self.sessions.record_heartbeat(&node, session, at);
        }
    }

    fn take(&mut self, view: &View, input: Input, effects: &mut Vec<Effect>) {
        match input {
            Input::Committed { events, own } => self.committed(view, &events, own, effects),
            Input::Refused => {
                self.refusals += 1;
                if self.refusals >= REFUSALS {
                    self.pause_until = self.now.plus(PAUSE);
                }
                self.look_again(view);
            }
            Input::Lost => {
                self.pause_until = self.now.plus(PAUSE);
                self.look_again(view);
            }
            Input::TooLarge => {
                let less = (self.planned / 2).max(1);
                // Some steps cannot be split, so a lower limit may not help.
                if less >= self.most {
                    self.pause_until = self.now.plus(PAUSE);
                }
                self.most = less.min(self.most);
                self.look_again(view);
            }
            Input::Tick => {
                self.timer_at = None;
                self.due = true;
            }
            Input::HostAnswered(node, sent_at) => self.sessions.host_answered(node, sent_at),
            Input::Session(node, input) => self.session(view, node, input, effects),
            Input::NetworkStatus(node, session, report) => {
                self.network_status(view, node, session, *report, effects);
            }
            Input::Statuses(node, session, statuses) => {
                self.take_statuses(view, node, session, statuses, effects);
            }
        }
    }

    fn committed(&mut self, view: &View, events: &[Event], own: bool, effects: &mut Vec<Effect>) {
        if own {
            self.in_flight = false;
            self.refusals = 0;
            self.most = self.most.saturating_mul(2).min(MAX_CHANGES);
        }
        for event in events {
            self.sessions.observe(event);
            self.statuses.observe(event);
            self.networks.observe(event);
        }
        self.sessions.follow_size(view, self.now);
        // A node gets the network configuration of a task before the task itself, and the other nodes stop using a task
        // before it is stopped.
        effects.extend(self.networks.flush(view, self.now).into_iter().map(send_networks));
        for event in events {
            self.assignments.observe(event, |task| self.networks.keep_back(task));
        }
        observe_all(&mut self.running, &mut self.parked, events);
        effects.extend(self.assignments.flush(view).into_iter().map(send));
        self.due = true;
    }

    /// Rebuilds the loops after a plan that was not applied: everything decided on its base is decided again.
    fn look_again(&mut self, view: &View) {
        self.in_flight = false;
        self.due = true;
        self.sessions.replan();
        self.statuses.replan();
        self.restore_loops(view);
    }

    fn session(&mut self, view: &View, node: NodeId, input: SessionInput, effects: &mut Vec<Effect>) {
        match input {
            SessionInput::Registered { session, description, addr } => {
                let with = Registration { session, description: *description, addr };
                if self.sessions.register(view, node, with, self.now) {
                    effects.push(send_networks(self.networks.register(view, node, session)));
                    let kept_back = |task: &TaskId| self.networks.is_kept_back(task);
                    let (delivery, kept) = self.assignments.register(view, node, session, kept_back);
                    for task in &kept {
                        self.networks.keep_back(task);
                    }
                    effects.push(send(delivery));
                }
                self.due = true;
            }
            SessionInput::Heartbeat { session } => {
                self.sessions.seen(node, session, self.now);
            }
            SessionInput::DiskPressure { session, text } => {
                self.due |= self.sessions.set_disk_pressure(&node, session, text);
            }
            SessionInput::Ended { session, goodbye } => {
                if self.sessions.ended(node, session, goodbye) {
                    self.assignments.ended(&node, session);
                    self.networks.ended(&node, session);
                    self.due |= self.sessions.is_dirty();
                }
            }
        }
    }

    fn take_statuses(
        &mut self,
        view: &View,
        node: NodeId,
        session: SessionId,
        statuses: Vec<(TaskId, TaskStatus)>,
        effects: &mut Vec<Effect>,
    ) {
        if !self.sessions.seen(node, session, self.now) {
            return;
        }
        for (task, status) in statuses {
            match self.statuses.take(view, &node, task, status, self.now) {
                Verdict::Commit => self.due = true,
                Verdict::NoSuchTask => self.assignments.forget(&node, task),
                Verdict::Passing | Verdict::Ignored => {}
            }
        }
        effects.extend(self.assignments.flush(view).into_iter().map(send));
    }

    fn network_status(
        &mut self,
        view: &View,
        node: NodeId,
        session: SessionId,
        report: NetworkReport,
        effects: &mut Vec<Effect>,
    ) {
        if !self.sessions.seen(node, session, self.now) {
            return;
        }
        if let Some(description) = report.description {
            self.due |= self.sessions.describe_network(&node, description);
        }
        if self.networks.applied(&node, session, report.applied, report.problems.clone(), self.now) {
            effects.push(Effect::NetworkProblems(node, report.problems));
        }
        effects.extend(self.networks.confirm_keys(view, self.now).into_iter().map(send_networks));
    }

    /// Sends tasks and network changes that were held back and no longer need to be.
    fn release(&mut self, view: &View, effects: &mut Vec<Effect>) {
        effects.extend(self.networks.take_due(self.now).into_iter().map(send_networks));
        for task in self.networks.take_released(self.now) {
            self.assignments.update(task);
        }
        effects.extend(self.assignments.flush(view).into_iter().map(send));
    }

    fn woken(&self) -> bool {
        match self.wake {
            Wake::At(at) => at <= self.now,
            Wake::Now | Wake::Never => false,
        }
    }

    /// Runs one pass: each loop plans on top of the loops before it, and all changes are proposed together.
    fn pass(&mut self, view: &View, effects: &mut Vec<Effect>) {
        self.due = false;
        self.passes += 1;
        let skipped = self.skipped.keys().copied().collect();
        let mut plan = Plan::new(view.clone(), self.now).with_room_for(self.most).skipping(skipped);
        let (parked, ids, now) = (&mut self.parked, &mut self.ids, self.now);
        let (mut loops, mut planned) = (Vec::new(), 0);
        let mut note = |name, plan: &Plan| {
            loops.extend((plan.len() > planned).then_some(name));
            planned = plan.len();
        };
        let mut wake = run(parked, "sessions", &mut self.sessions, &mut plan, ids, now);
        note("sessions", &plan);
        // After the sessions, so that it sees the nodes which have just returned.
        guard(parked, "version", || crate::node::version::plan(&mut plan));
        note("version", &plan);
        // Needs no timer of its own: the sessions cause a pass in each heartbeat period.
        guard(parked, "addresses", || address::holder::plan(&mut plan, &|id| self.sessions.liveness(id)));
        note("addresses", &plan);
        wake = wake.min(run(parked, "statuses", &mut self.statuses, &mut plan, ids, now));
        note("statuses", &plan);
        for one in &mut self.running {
            wake = wake.min(run(parked, one.name, one.state.as_mut(), &mut plan, ids, now));
            note(one.name, &plan);
        }
        self.running.retain(|one| !parked.contains_key(one.name));
        let faults = plan.take_faults();
        if !faults.is_empty() {
            self.skipped.extend(faults);
            return self.look_again(view);
        }
        self.wake = match wake {
            // The commit of the proposal triggers the next pass.
            Wake::Now if !plan.is_empty() => Wake::Never,
            Wake::Now => Wake::At(self.now.plus(MIN_PASS_INTERVAL)),
            Wake::At(at) if at <= self.now => Wake::At(self.now.plus(MIN_PASS_INTERVAL)),
            wake => wake,
        };
        if !plan.is_empty() {
            self.planned = plan.len();
            let (transaction, reasons) = plan.into_parts();
            self.in_flight = true;
            effects.push(Effect::Propose(Proposal { transaction, reasons, loops }));
        }
    }

    fn close_sessions(&mut self, effects: &mut Vec<Effect>) {
        for Close { node, session, reason } in self.sessions.take_closes() {
            self.assignments.ended(&node, session);
            self.networks.ended(&node, session);
            effects.push(Effect::Close(node, session, reason));
        }
    }

    fn set_timer(&mut self, effects: &mut Vec<Effect>) {
        let paused = self.due && !self.in_flight;
        let at = match self.wake {
            // Nothing can be planned while a plan is in flight.
            Wake::At(at) if !self.in_flight => Some(at.max(self.pause_until)),
            Wake::At(_) | Wake::Now | Wake::Never => None,
        };
        let sessions = self.sessions.next_deadline();
        let retry = self.retry_at.filter(|_| !self.in_flight);
        let all = [at, paused.then_some(self.pause_until), sessions, self.networks.next_deadline(), retry];
        let next = all.into_iter().flatten().chain(self.sessions.next_holder_check()).min();
        if next != self.timer_at {
            self.timer_at = next;
            effects.extend(next.map(Effect::WakeAt));
        }
    }

    /// Returns the panic messages of the loops that are disabled.
    pub fn parked(&self) -> &BTreeMap<&'static str, String> {
        &self.parked
    }
    /// Returns the services whose slots are left as they are, each with its fault.
    pub fn skipped(&self) -> &BTreeMap<ServiceId, String> {
        &self.skipped
    }
    /// Returns the number of passes so far.
    pub fn passes(&self) -> u64 {
        self.passes
    }
    /// Returns the signs of an overload; see [`Sessions::overload`].
    pub fn overload(&self) -> Option<Overload> {
        self.sessions.overload()
    }
    /// True if a node in state Ready has no session with this leader (yet): it may still be searching for the leader.
    pub fn misses_a_node(&self, view: &View) -> bool {
        view.nodes().any(|n| n.status.state == NodeState::Ready && !self.sessions.has(&n.id))
    }
}

fn send_networks(delivery: NetworksDelivery) -> Effect {
    Effect::SendNetworks(delivery.node, delivery.session, delivery.message)
}

fn send(delivery: Delivery) -> Effect {
    Effect::Send(delivery.node, delivery.session, delivery.message)
}

/// Passes the new events to a loop and lets it plan. If it panics, its changes are dropped, and the
/// service for which it was deciding is skipped. Without such a service, the loop is disabled.
fn run(
    parked: &mut BTreeMap<&'static str, String>,
    name: &'static str,
    one: &mut dyn ControlLoop,
    plan: &mut Plan,
    ids: &mut IdSource,
    now: Timestamp,
) -> Wake {
    let before = plan.checkpoint();
    let wake = guard(parked, name, || {
        for event in plan.fresh() {
            one.observe(event);
        }
        one.plan(plan, &mut Context { now, ids })
    });
    wake.unwrap_or_else(|| {
        plan.rollback(before);
        if parked.get(name).is_some_and(|panic| plan.attribute(&format!("{name}: {panic}"))) {
            parked.remove(name);
        }
        Wake::Never
    })
}

fn observe_all(
    running: &mut Vec<RunningLoop>,
    parked: &mut BTreeMap<&'static str, String>,
    events: &[Event],
) {
    running.retain_mut(|one| {
        let seen = guard(parked, one.name, || events.iter().for_each(|event| one.state.observe(event)));
        seen.is_some()
    });
}

/// Runs the code of a loop unless it is disabled; disables it if it panics.
fn guard<T>(
    parked: &mut BTreeMap<&'static str, String>,
    name: &'static str,
    code: impl FnOnce() -> T,
) -> Option<T> {
    if parked.contains_key(name) {
        return None;
    }
    match catch_unwind(AssertUnwindSafe(code)) {
        Ok(value) => Some(value),
        Err(panic) => {
            parked.insert(name, words(panic.as_ref()));
            None
        }
    }
}

fn words(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_else(|| "panic".into())
}

#[cfg(test)]
mod chaos;
#[cfg(test)]
mod forecasts;
#[cfg(test)]
mod networks;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod upgrade_tests;
