//! Agent: a worker as one value. Passes inputs to the tasks and returns the effects to perform.
//!
//! Reads:   assignments, the network set, outcomes of operations, containers found on the node.
//! Writes:  the table of this node's tasks; `Task.status` from ACCEPTED.
//! Never:   restarts a task; stops one because managers are unreachable.
//! Start:   [`Agent::handle`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_types::container::health::HealthStatus;
use swarm_types::data::DataObject;
use swarm_types::id::{DataId, Seed, SessionId, TaskId};
use swarm_types::network::set::{NetworkReport, NetworkSet, NetworksMessage};
use swarm_types::task::assignment::AssignmentsMessage;
use swarm_types::task::listening::Listening;
use swarm_types::task::state::TaskState;
use swarm_types::task::{Task, TaskStatus};
use swarm_types::time::Timestamp;

use crate::assignments::{Chain, Verdict, changes};
use crate::backoff::{Backoff, CALM, PATIENT_FOR};
use crate::entry::Entry;
use crate::networks::{Gap, NetworkStatus, Networks};
use crate::observed::Found;
use crate::pace::Pace;
use crate::reporter::Reporter;
use crate::step::{Next, Op, Outcome};
use crate::writer;

/// Input to a worker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input {
    /// The daemon has started. This is the first input, and comes once.
    Restored {
        /// Tasks of the journal, each with this node's own status.
        tasks: Vec<Arc<Task>>,
        /// Containers on the node.
        found: BTreeMap<TaskId, Found>,
    },
    /// Network set stored by an earlier daemon. Comes after `Restored`, before any session.
    NetworksRestored(Arc<NetworkSet>),
    /// A dispatcher has registered this node; the number is its term as leader.
    Connected(SessionId, u64),
    /// The session has ended, or there is none because dialling or registering failed.
    Lost(LostReason),
    /// The time over which the nodes of a large cluster spread their reconnects; zero in any other cluster.
    Spread(Duration),
    /// Message of this session's assignment stream.
    Assigned(SessionId, AssignmentsMessage),
    /// Message of this session's network stream.
    Networks(SessionId, NetworksMessage),
    /// The kernel has applied the set of this turn, as far as it can, and with it all earlier ones.
    NetworksApplied(u64),
    /// The problems of the data plane or the description of the node's networks have changed.
    NetworkStatus(NetworkStatus),
    /// The dispatcher has confirmed the last `Effect::ReportNetworks`.
    NetworksReported,
    /// An operation has ended. Comes exactly once for each `Effect::Run`, unless the daemon dies.
    OpFinished(TaskId, Op, Outcome),
    /// A task that is being started does not count as running yet, for this reason. It has this container if its program runs.
    Waits(TaskId, String, Option<Box<swarm_types::task::ContainerStatus>>),
    /// A task's health check has this result.
    Checked(TaskId, HealthStatus),
    /// A running task listens on these ports.
    Listens(TaskId, Listening),
    /// A running task has written through the bind mounts with these targets.
    Wrote(TaskId, Vec<String>),
    /// The dispatcher has confirmed these states.
    Reported(Vec<(TaskId, TaskState)>),
    /// This node leaves the cluster: stop and remove everything. [`Agent::is_idle`] is true when that is done.
    Leave,
    /// The time of the last `Effect::WakeAt` has come.
    Tick,
}

/// Reason for a missing session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LostReason {
    /// The manager is not the leader and named the leader: dial that one without delay.
    Redirected,
    /// The leader ended the session and named its successor, as it does for all nodes at once.
    HandedOver,
    /// The manager did not answer a call in time.
    TimedOut,
    /// Another machine with this node's identity is connected: this one is a copy of it.
    Duplicate,
    /// Any other reason.
    Broken,
}

/// Effect for the caller to perform, in the order returned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Dial a manager after this delay; answer with `Connected` or `Lost`.
    Connect {
        /// Delay before dialling.
        after: Duration,
    },
    /// Begin an operation; answer with `OpFinished`.
    Run(Arc<Task>, Op),
    /// Cancel the running operation of this task; answer with `OpFinished(.., Cancelled)`, or with its
    /// outcome if it has just ended.
    Cancel(TaskId),
    /// Store this task, with this status, in the journal.
    Persist(Arc<Task>),
    /// Remove this task from the journal.
    Forget(TaskId),
    /// Keep these secrets and configs in memory, for the tasks in the effects that follow.
    PutData(Vec<Arc<DataObject>>),
    /// Drop these secrets and configs from memory.
    DropData(Vec<DataId>),
    /// Report these statuses to the dispatcher; answer with `Reported`, or with `Lost` if that fails.
    Report(Vec<(TaskId, TaskStatus)>),
    /// Apply this set to the kernel and keep it applied, and store it for the next daemon; answer with
    /// `NetworksApplied` of this turn or of a later one.
    ApplyNetworks(u64, Arc<NetworkSet>),
    /// Send this report to the dispatcher; answer with `NetworksReported`, or with `Lost` if that fails.
    ReportNetworks(Box<NetworkReport>),
    /// Open the session again: a message of a stream is missing.
    Resync,
    /// End the session, because the leader's term is outdated; answer with `Lost`.
    HangUp,
    /// Multiply the time limits of this session's calls by [`PATIENCE`](crate::backoff::PATIENCE), for this long.
    BePatient(Duration),
    /// Send `Tick` at this time; replaces the time of the previous `WakeAt`.
    WakeAt(Timestamp),
}

/// State of a worker.
#[derive(Debug, Clone)]
pub struct Agent {
    tasks: BTreeMap<TaskId, Entry>,
    /// Containers whose tasks are not in the journal, until a manager's complete set keeps or removes them.
    strays: BTreeMap<TaskId, Found>,
    session: Option<SessionId>,
    session_since: Timestamp,
    /// Newest term of a leader that this node had a session with.
    term: u64,
    /// True if the last session ended with a timeout.
    has_timed_out: bool,
    chain: Chain,
    reporter: Reporter,
    networks: Networks,
    backoff: Backoff,
    pace: Pace,
    wakes: BTreeMap<TaskId, Timestamp>,
    wake_at: Option<Timestamp>,
    /// Tasks that wait until an earlier one has ceased to write to their volume.
    held: BTreeSet<TaskId>,
    leaving: bool,
}

impl Agent {
    /// Creates a worker without tasks. `seed` is for the jitter of reconnects.
    pub fn new(seed: Seed) -> Self {
        Self {
            tasks: BTreeMap::new(),
            strays: BTreeMap::new(),
            session: None,
            session_since: Timestamp::ZERO,
            term: 0,
            has_timed_out: false,
            chain: Chain::default(),
            reporter: Reporter::default(),
            networks: Networks::default(),
            backoff: Backoff::new(seed),
            pace: Pace::new(Seed(!seed.0)),
            wakes: BTreeMap::new(),
            wake_at: None,
            held: BTreeSet::new(),
            leaving: false,
        }
    }

    /// Processes an input and returns the effects to perform.
    pub fn handle(&mut self, input: Input, now: Timestamp) -> Vec<Effect> {
        let mut out = Vec::new();
        let touched = match input {
            Input::Restored { tasks, found } => self.restored(tasks, found, now, &mut out),
            Input::Connected(session, term) => self.connected(session, term, now, &mut out),
            Input::Lost(reason) => self.lost(reason, now, &mut out),
            Input::Assigned(session, message) => self.assigned(session, &message, now, &mut out),
            Input::OpFinished(task, op, outcome) => self.finished(task, op, outcome, now, &mut out),
            Input::Waits(task, why, container) => {
                if self
                    .tasks
                    .get_mut(&task)
                    .is_some_and(|entry| entry.waits(why, container.map(|container| *container)))
                {
                    self.changed(task, &mut out);
                }
                BTreeSet::new()
            }
            Input::Checked(task, health) => self.observed(task, |entry| entry.checked(health), &mut out),
            Input::Listens(task, seen) => self.observed(task, |entry| entry.listens(seen), &mut out),
            Input::Wrote(task, targets) => self.observed(task, |entry| entry.has_written(targets), &mut out),
            Input::Reported(states) => {
                self.reporter.taken(&states);
                BTreeSet::new()
            }
            Input::NetworksRestored(set) => {
                let (turn, set) = self.networks.restored(&set);
                out.push(Effect::ApplyNetworks(turn, set));
                BTreeSet::new()
            }
            Input::Networks(session, message) => self.receive_networks(session, &message, &mut out),
            Input::NetworksApplied(turn) => {
                self.networks.applied(turn);
                BTreeSet::new()
            }
            Input::NetworkStatus(status) => {
                self.networks.status(status);
                BTreeSet::new()
            }
            Input::NetworksReported => {
                self.networks.taken();
                BTreeSet::new()
            }
            Input::Spread(spread) => {
                self.pace.spread = spread;
                BTreeSet::new()
            }
            Input::Leave => self.leave(now, &mut out),
            Input::Tick => self.due(now),
        };
        if !touched.is_empty() {
            // Those that wait for another task come last, when the others have changed.
            let held = std::mem::take(&mut self.held);
            for id in touched.iter().chain(held.difference(&touched)) {
                self.advance(*id, now, &mut out);
            }
        }
        if self.leaving && self.has_ended() {
            // Stopping tasks may still use their networks, so these are removed after the last task.
            out.extend(self.networks.clear().map(|(turn, set)| Effect::ApplyNetworks(turn, set)));
        }
        self.report(now, &mut out);
        self.plan_wake(now, &mut out);
        out
    }

    /// Iterates over the tasks of this node.
    pub fn tasks(&self) -> impl Iterator<Item = (&TaskId, &Entry)> {
        self.tasks.iter()
    }

    /// Returns one task of this node.
    pub fn task(&self, id: TaskId) -> Option<&Entry> {
        self.tasks.get(&id)
    }

    /// Returns the id of the session with a dispatcher, if there is one.
    pub fn session(&self) -> Option<SessionId> {
        self.session
    }

    /// True if the session belongs to a leader before that of `term`. One that has lost power cannot end it.
    pub fn is_superseded(&self, term: u64) -> bool {
        self.session.is_some() && self.term < term
    }

    /// Number of statuses that the dispatcher has not confirmed.
    pub fn owed(&self) -> usize {
        self.reporter.len()
    }

    /// Number of tasks on this node, including ended ones whose containers are kept.
    pub fn len(&self) -> usize {
        self.tasks.len()
    }

    /// True if this node has no task.
    pub fn is_empty(&self) -> bool {
        self.tasks.is_empty()
    }

    /// True if no task and no container is left, except those that [cannot be removed](Entry::is_stuck), and
    /// the kernel has applied the newest network set.
    pub fn is_idle(&self) -> bool {
        self.has_ended() && self.networks.is_settled()
    }

    fn has_ended(&self) -> bool {
        self.tasks.values().all(Entry::is_stuck) && self.strays.is_empty()
    }

    /// Returns the network set for the kernel to apply.
    pub fn network_set(&self) -> &Arc<NetworkSet> {
        self.networks.set()
    }

    fn restored(
        &mut self,
        tasks: Vec<Arc<Task>>,
        mut found: BTreeMap<TaskId, Found>,
        now: Timestamp,
        out: &mut Vec<Effect>,
    ) -> BTreeSet<TaskId> {
        for task in tasks {
            let id = task.id;
            let mut entry = Entry::restored(task, now);
            if let Some(found) = found.remove(&id)
                && entry.find(&found, now)
            {
                out.push(Effect::Persist(Arc::clone(&entry.task)));
            }
            // The journal does not record which statuses the managers have, so all are reported once.
            self.reporter.owe(id, &entry.task.status);
            self.tasks.insert(id, entry);
        }
        self.strays = found;
        out.push(Effect::Connect { after: Duration::ZERO });
        self.tasks.keys().copied().collect()
    }

    /// Accepts a session unless its leader has an older term than an earlier one: such a leader was
    /// suspended, and its assignments are outdated.
    fn connected(
        &mut self,
        session: SessionId,
        term: u64,
        now: Timestamp,
        out: &mut Vec<Effect>,
    ) -> BTreeSet<TaskId> {
        if term < self.term {
            out.push(Effect::HangUp);
            return BTreeSet::new();
        }
        // The leader was only busy, and each new session adds to its load.
        if self.has_timed_out && term == self.term {
            out.push(Effect::BePatient(PATIENT_FOR));
        }
        self.term = term;
        self.session = Some(session);
        self.session_since = now;
        self.chain.reset();
        self.reporter.interrupted();
        self.networks.connected(now);
        BTreeSet::new()
    }

    fn lost(&mut self, reason: LostReason, now: Timestamp, out: &mut Vec<Effect>) -> BTreeSet<TaskId> {
        if self.session.take().is_some() {
            self.has_timed_out = reason == LostReason::TimedOut;
            if now.since(self.session_since) >= CALM {
                self.backoff.worked();
            }
        }
        self.chain.reset();
        self.reporter.interrupted();
        self.networks.interrupted();
        if reason == LostReason::Duplicate {
            // With the same keys and addresses, its tunnel would take the original's traffic.
            out.extend(self.networks.clear().map(|(turn, set)| Effect::ApplyNetworks(turn, set)));
        }
        let after = match reason {
            LostReason::Redirected => self.backoff.redirected(),
            LostReason::TimedOut | LostReason::Duplicate | LostReason::Broken => {
                self.backoff.failed() + self.pace.reconnect_delay()
            }
            LostReason::HandedOver => self.backoff.redirected() + self.pace.reconnect_delay(),
        };
        out.push(Effect::Connect { after });
        BTreeSet::new()
    }

    fn assigned(
        &mut self,
        session: SessionId,
        message: &AssignmentsMessage,
        now: Timestamp,
        out: &mut Vec<Effect>,
    ) -> BTreeSet<TaskId> {
        if self.session != Some(session) || self.leaving {
            return BTreeSet::new();
        }
        match self.chain.accept(message) {
            Verdict::Apply => {}
            Verdict::Ignore => return BTreeSet::new(),
            Verdict::Gap => {
                out.push(Effect::Resync);
                return BTreeSet::new();
            }
        }
        if !message.put_data.is_empty() {
            out.push(Effect::PutData(message.put_data.clone()));
        }
        if !message.remove_data.is_empty() {
            out.push(Effect::DropData(message.remove_data.clone()));
        }
        let known = self.tasks.keys().chain(self.strays.keys()).copied();
        let changes = changes(message, known);
        let mut touched = BTreeSet::new();
        for task in changes.update {
            touched.insert(task.id);
            self.update(&task, now, out);
        }
        for id in changes.remove {
            if self.remove(id, now, out) {
                touched.insert(id);
            }
        }
        touched
    }

    /// Applies a manager's version of a task.
    fn update(&mut self, theirs: &Arc<Task>, now: Timestamp, out: &mut Vec<Effect>) {
        let id = theirs.id;
        let mut worth = false;
        let entry = self.tasks.entry(id).or_insert_with(|| {
            worth = true;
            Entry::assigned(Arc::clone(theirs), now)
        });
        if !worth {
            worth = entry.learn(theirs, now);
        }
        if let Some(found) = self.strays.remove(&id) {
            entry.find(&found, now);
        }
        // The managers may lack a status, because their leader died with it: report it again.
        if entry.is_ahead_of(&theirs.status) {
            self.reporter.owe(id, &entry.task.status);
        }
        if worth {
            out.push(Effect::Persist(Arc::clone(&entry.task)));
        }
    }

    /// Marks a task as no longer assigned. False if this node does not have it.
    fn remove(&mut self, id: TaskId, now: Timestamp, out: &mut Vec<Effect>) -> bool {
        if let Some(found) = self.strays.remove(&id) {
            let mut entry = Entry::leftover(id, now);
            entry.find(&found, now);
            self.tasks.insert(id, entry);
            return true;
        }
        let Some(entry) = self.tasks.get_mut(&id) else { return false };
        self.reporter.forget(id);
        if entry.remove() {
            // After a crash, the next daemon continues the removal without waiting for a manager.
            out.push(Effect::Persist(Arc::clone(&entry.task)));
        }
        true
    }

    /// Applies a message of the network stream.
    fn receive_networks(
        &mut self,
        session: SessionId,
        message: &NetworksMessage,
        out: &mut Vec<Effect>,
    ) -> BTreeSet<TaskId> {
        if self.session == Some(session) && !self.leaving {
            match self.networks.receive(message) {
                Ok(Some((turn, set))) => out.push(Effect::ApplyNetworks(turn, set)),
                Ok(None) => {}
                Err(Gap) => out.push(Effect::Resync),
            }
        }
        BTreeSet::new()
    }

    fn leave(&mut self, now: Timestamp, out: &mut Vec<Effect>) -> BTreeSet<TaskId> {
        self.leaving = true;
        let all: BTreeSet<TaskId> = self.tasks.keys().chain(self.strays.keys()).copied().collect();
        for &id in &all {
            self.remove(id, now, out);
        }
        all
    }

    fn finished(
        &mut self,
        id: TaskId,
        op: Op,
        outcome: Outcome,
        now: Timestamp,
        out: &mut Vec<Effect>,
    ) -> BTreeSet<TaskId> {
        let Some(entry) = self.tasks.get_mut(&id).filter(|e| e.running() == Some(op)) else {
            return BTreeSet::new();
        };
        let gone = op == Op::Remove && outcome == Outcome::Done;
        if entry.finished(op, outcome, now) {
            self.changed(id, out);
        }
        if gone && self.tasks.get(&id).is_some_and(|e| e.facts.removing) {
            self.tasks.remove(&id);
            self.reporter.forget(id);
            self.wakes.remove(&id);
            out.push(Effect::Forget(id));
            return BTreeSet::new();
        }
        BTreeSet::from([id])
    }

    /// Passes an observation of a running container to its entry, which returns true if the status changed.
    fn observed(
        &mut self,
        id: TaskId,
        store: impl FnOnce(&mut Entry) -> bool,
        out: &mut Vec<Effect>,
    ) -> BTreeSet<TaskId> {
        if !self.tasks.get_mut(&id).is_some_and(store) {
            return BTreeSet::new();
        }
        self.changed(id, out);
        BTreeSet::from([id])
    }

    fn due(&mut self, now: Timestamp) -> BTreeSet<TaskId> {
        self.wake_at = None;
        let due: BTreeSet<TaskId> =
            self.wakes.iter().filter(|(_, at)| **at <= now).map(|(id, _)| *id).collect();
        self.wakes.retain(|_, at| *at > now);
        due
    }

    /// Runs a task's next steps until an operation begins or there is nothing to do.
    fn advance(&mut self, id: TaskId, now: Timestamp, out: &mut Vec<Effect>) {
        self.wakes.remove(&id);
        loop {
            let Some(entry) = self.tasks.get_mut(&id) else { return };
            self.wakes.extend(entry.await_withdrawal(now).map(|limit| (id, limit)));
            if entry.cancel() {
                out.push(Effect::Cancel(id));
                return;
            }
            match entry.next(now) {
                Next::Rest if entry.is_prepared() => {
                    let why = writer::earlier(&self.tasks, id, Op::Start);
                    return self.hold(id, why, out);
                }
                Next::Rest => return,
                Next::Until(at) => {
                    self.wakes.entry(id).and_modify(|other| *other = at.min(*other)).or_insert(at);
                    return;
                }
                Next::Become(state) => {
                    if entry.become_state(state, now) {
                        self.changed(id, out);
                    }
                }
                Next::Do(op) => {
                    let why = writer::earlier(&self.tasks, id, op);
                    if why.is_some() {
                        return self.hold(id, why, out);
                    }
                    let Some(entry) = self.tasks.get_mut(&id) else { return };
                    let changed = entry.begin(op, now);
                    let task = Arc::clone(&entry.task);
                    if changed {
                        self.changed(id, out);
                    }
                    out.push(Effect::Run(task, op));
                    return;
                }
            }
        }
    }

    /// Shows why a task waits for the end of another one, which every later input may bring, or that it does not.
    fn hold(&mut self, id: TaskId, why: Option<String>, out: &mut Vec<Effect>) {
        if why.is_some() {
            self.held.insert(id);
        }
        if self.tasks.get_mut(&id).is_some_and(|entry| entry.waits_for_writer(why)) {
            self.changed(id, out);
        }
    }

    /// Queues the new status of a task for the dispatcher, and for the journal if a restart could not restore it.
    fn changed(&mut self, id: TaskId, out: &mut Vec<Effect>) {
        let Some(entry) = self.tasks.get(&id) else { return };
        let task = &entry.task;
        if !entry.facts.removing {
            self.reporter.owe(id, &task.status);
        }
        // PREPARING, READY and STARTING need not be written: after a restart they follow from the state of
        // the container.
        let state = task.status.state;
        let passing = state > TaskState::Accepted && state < TaskState::Running;
        if !passing && !entry.leftover {
            out.push(Effect::Persist(Arc::clone(task)));
        }
    }

    fn report(&mut self, now: Timestamp, out: &mut Vec<Effect>) {
        let has_any =
            || self.session.is_some() && (self.reporter.has_call() || self.networks.has_report(now));
        if self.pace.may_report(has_any, now) && self.session.is_some() {
            out.extend(self.reporter.next_call().map(Effect::Report));
            out.extend(self.networks.next_report(now).map(|report| Effect::ReportNetworks(Box::new(report))));
        }
    }

    fn plan_wake(&mut self, now: Timestamp, out: &mut Vec<Effect>) {
        let of_networks = self.session.and_then(|_| self.networks.wake_at(now));
        let next = self.wakes.values().copied().chain(of_networks).chain(self.pace.wake_at()).min();
        if let Some(at) = next
            && self.wake_at != Some(at)
        {
            out.push(Effect::WakeAt(at));
        }
        self.wake_at = next;
    }
}

#[cfg(test)]
mod tests;
