//! Simulated manager: the shipped consensus core, store and leader, driven like in `manager/server`.

mod consensus;
mod leading;
mod sessions;
mod standby;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use swarm_manager_core::cluster_clock::ClusterClock;
use swarm_manager_core::leader::{Input, Leader};
use swarm_manager_core::store::Store;
use swarm_manager_core::volume::standby::lease::Leases;
use swarm_manager_raft::Core;
use swarm_manager_raft::core::{CoreSettings, Ready, Restored};
use swarm_types::id::{NodeId, Seed, SessionId};
use swarm_types::node::NodeDescription;
use swarm_types::time::Timestamp;

use super::Sim;
use super::command::{Answer, Command};
use super::disk::{Disk, Snapshot, Torn, Write};
use super::event::{Body, What};
use super::net::Host;

/// Period of the logical clock in milliseconds, as shipped.
pub const TICK_MS: u64 = 100;
/// Entries kept in the log behind a snapshot.
const KEEP: u64 = 10;
/// Offset that separates the read numbers of sessions from those of a new leader.
const SESSION: u64 = 1 << 63;
/// Number of attempts to decide a write.
const ATTEMPTS: u32 = 50;

/// Caller that waits for an entry.
#[derive(Debug, Clone)]
pub enum Waiter {
    /// The leader of this election; the value is the version of the store that its plan was made from.
    Own(u64),
    /// A command with its sender, its number, and the number of decisions so far.
    Write { from: Option<(Host, u64)>, command: Box<Command>, attempts: u32 },
    /// A driver that decides again at its next tick.
    Driver,
}

/// Agent that requests a session.
#[derive(Debug, Clone)]
pub struct Asking {
    from: Host,
    conn: u64,
    description: Box<NodeDescription>,
}

/// Input that waits for the Raft thread.
#[derive(Debug)]
pub enum RaftIn {
    Message(Bytes),
    Snapshot(Bytes, Box<Snapshot>, Host),
    SnapshotSent { to: u64, arrived: bool },
    Unreachable(u64),
    Tick,
}

/// State of a manager that leads.
pub struct Leading {
    /// The shipped leader.
    pub core: Leader,
    term: u64,
    inputs: VecDeque<Input>,
    wake: Option<Timestamp>,
    /// Session of each node: its id, its connection and its host.
    pub sessions: BTreeMap<NodeId, (SessionId, u64, Host)>,
    role_step: bool,
    pub duplicates: swarm_manager_core::node::dispatcher::duplicate::Duplicates,
    leases: Leases,
    /// Requests for leases, by the read that confirms the leader.
    renewals: BTreeMap<u64, standby::Renewal>,
}

/// Running process of a manager.
pub struct Running {
    /// The shipped consensus core.
    pub core: Core,
    /// Store with all applied entries.
    pub store: Store,
    inbox: VecDeque<RaftIn>,
    /// Set while the Raft thread installs the snapshot of this [`Ready`].
    pending: Option<Ready>,
    incoming: Option<Snapshot>,
    /// Writes passed to the thread that writes the log: it writes the first `syncing` of them together.
    writes: VecDeque<Write>,
    syncing: usize,
    batch: Vec<(Bytes, Waiter)>,
    waiting: BTreeMap<u64, (u64, Waiter)>,
    /// Set after an election until all entries of earlier terms are applied: term, number of the read, its
    /// index.
    barrier: Option<(u64, u64, Option<u64>)>,
    read_asked: bool,
    /// Agents that request a session, by the read that confirms the leader.
    asking: BTreeMap<u64, Asking>,
    /// Agents that get a session once all entries up to this index are applied.
    granted: Vec<(u64, Asking)>,
    ticks: u64,
    pace: ClusterClock,
    snapshot: Option<Snapshot>,
    /// Set while the manager leads.
    pub leading: Option<Leading>,
}

/// Manager of a host: its disk, and its process if that runs.
pub struct Manager {
    /// Number in the group.
    pub raft_id: u64,
    pub disk: Disk,
    pub running: Option<Running>,
    /// The manager is no longer a member.
    pub removed: bool,
}

impl Manager {
    /// Creates a manager with this data on its disk; it does not run yet.
    pub fn new(raft_id: u64, restored: Restored, snapshot: Snapshot) -> Manager {
        Manager { raft_id, disk: Disk::new(restored, snapshot), running: None, removed: false }
    }
    /// Returns the state of the leader if this manager leads.
    pub fn leading(&self) -> Option<&Leading> {
        self.running.as_ref()?.leading.as_ref()
    }
}

impl Sim {
    pub(in crate::sim) fn running(&mut self, host: Host) -> Option<&mut Running> {
        self.hosts[host].manager.as_mut()?.running.as_mut()
    }

    /// Starts the manager of a host from its disk.
    pub fn start_manager(&mut self, host: Host) {
        let seed = Seed(self.dice.next_u64());
        let life = self.hosts[host].life;
        let Some(manager) = self.hosts[host].manager.as_mut().filter(|m| !m.removed) else { return };
        if manager.disk.restored().log_is_superseded() {
            manager.disk.reset_log();
        }
        let restored = manager.disk.restored();
        let store = manager.disk.snapshot.store();
        let core = match Core::new(CoreSettings::new(manager.raft_id, seed), restored) {
            Ok(core) => core,
            Err(e) => return self.broken("starts_from_its_disk", format!("host {host}: {e}")),
        };
        manager.running = Some(Running {
            core,
            store,
            inbox: VecDeque::new(),
            pending: None,
            incoming: None,
            writes: VecDeque::new(),
            syncing: 0,
            batch: Vec::new(),
            waiting: BTreeMap::new(),
            barrier: None,
            read_asked: false,
            asking: BTreeMap::new(),
            granted: Vec::new(),
            ticks: 0,
            pace: ClusterClock::default(),
            snapshot: None,
            leading: None,
        });
        let version = self.hosts[host].manager.as_ref().map_or(0, |m| m.disk.snapshot.meta.index);
        self.invariants.restarted(host, version);
        let first = self.dice.below(TICK_MS);
        self.after(first, What::Tick { host, life });
        self.pump(host);
    }

    /// Passes an input to the Raft thread. Returns false if there is none.
    pub fn raft_in(&mut self, host: Host, input: RaftIn) -> bool {
        let Some(running) = self.running(host) else { return false };
        // Ticks that were missed during a stall are dropped.
        let again = matches!(input, RaftIn::Tick) && running.inbox.iter().any(|i| matches!(i, RaftIn::Tick));
        if !again {
            running.inbox.push_back(input);
            self.pump(host);
        }
        true
    }

    /// Passes an input to the leader, if this manager leads.
    pub fn leader_in(&mut self, host: Host, input: Input) {
        if let Some(leading) = self.running(host).and_then(|r| r.leading.as_mut()) {
            leading.inputs.push_back(input);
        }
        self.pump(host);
    }

    /// Processes all inputs that are possible now.
    pub fn pump(&mut self, host: Host) {
        loop {
            self.raft_process(host);
            let Some(running) = self.running(host) else { return };
            let Some(input) = running.leading.as_mut().and_then(|l| l.inputs.pop_front()) else { break };
            self.leader_handle(host, input);
            if self.broken.is_some() {
                return;
            }
        }
        self.step_roles(host);
    }

    fn answer(&mut self, host: Host, from: Option<(Host, u64)>, answer: Answer) {
        match from {
            Some((to, ask)) => self.send(host, to, Body::Answer { ask, answer }),
            None => {
                if let Some(leading) = self.running(host).and_then(|r| r.leading.as_mut()) {
                    leading.role_step = false;
                }
            }
        }
    }

    /// Returns the time of this manager's process.
    pub fn manager_now(&mut self, host: Host) -> Timestamp {
        let clock = self.local_now(host);
        match self.running(host) {
            Some(running) => running.pace.read(clock, running.store.view().newest_time()),
            None => clock,
        }
    }

    /// Records the clock that another manager sent.
    pub fn hear_clock(&mut self, host: Host, from: Host, theirs: Timestamp) {
        let clock = self.local_now(host);
        if let Some(running) = self.running(host) {
            running.pace.observe(from as u64, theirs, clock);
        }
    }

    /// Returns the host that this manager considers the leader.
    pub fn leader_hint(&mut self, host: Host) -> Option<Host> {
        let leader = self.running(host)?.core.leader()?;
        self.host_of(leader)
    }

    /// Kills the manager's process, possibly during a write.
    pub fn tear_manager(&mut self, host: Host) {
        let torn = [Torn::Nothing, Torn::First, Torn::All][usize::try_from(self.dice.below(3)).unwrap_or(0)];
        if let Some(manager) = &mut self.hosts[host].manager {
            manager.disk.lose_unsynced();
            if let Some(running) = manager.running.as_mut().filter(|_| !manager.disk.full) {
                // A record of the log is completely on the disk or not at all: an incomplete one fails its
                // checksum and is dropped (`manager/raft/src/log/recover.rs`).
                for write in running.writes.drain(..).take(running.syncing).filter(|_| torn == Torn::All) {
                    manager.disk.write(&write);
                }
                if let Some(ready) = running.pending.take() {
                    manager.disk.tear(&ready, running.incoming.take(), torn);
                }
            }
        }
        self.kill_manager(host, false);
    }

    /// Ends the manager's process; for good with `removed`.
    pub fn kill_manager(&mut self, host: Host, removed: bool) {
        self.stop_leading(host);
        if let Some(manager) = &mut self.hosts[host].manager {
            manager.running = None;
            manager.removed |= removed;
        }
    }
}
