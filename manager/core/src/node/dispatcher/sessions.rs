//! Sessions: tracks which nodes respond.
//!
//! Reads:   nodes, the cluster's heartbeat period.
//! Writes:  Node.description, Node.status.
//! Never:   stores a heartbeat; changes a task (see [`crate::slot`]).
//! Start:   [`Sessions::register`], [`Sessions::expire`].
//!
//! Sessions are kept in the leader's memory. A new leader has none: nodes that are Ready in the store keep that state
//! and get some time to return, so that a change of the leader alone writes nothing and moves no task.
//!
//! A node whose daemon is silent is Down if its host is silent too. While the host answers, the node is Unknown: it
//! gets no tasks and keeps its current ones, for as long as the cluster's settings allow.

mod awake;
mod close;
mod holder;
mod host;
mod overload;
mod record;
mod silence;
mod successor;
mod takeover;

pub use close::{Close, CloseReason};
pub use host::HostAddrs;
pub use overload::Overload;
pub use silence::ManySilent;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarm_types::cluster::version::Version;
use swarm_types::defaults;
use swarm_types::id::{NodeId, SessionId};
use swarm_types::node::{NetworkDescription, NodeDescription, NodeState};
use swarm_types::time::Timestamp;

use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake};
use crate::node::absence::{LEFT, SHUT_DOWN};
use crate::node::dispatcher::pace::Pace;
use crate::node::dispatcher::size;
use crate::plan::Plan;
use crate::reason::Reason;
use crate::store::{Event, Object, View};
use awake::Awake;
use overload::Signs;

/// Time for the first session of a node after it has joined the cluster.
const FIRST_SESSION: Duration = Duration::from_secs(60);

/// Data of an agent that registers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Registration {
    /// Id of the new session.
    pub session: SessionId,
    /// Description of its machine.
    pub description: NodeDescription,
    /// Source address of its connection, without a port.
    pub addr: String,
}

#[derive(Debug, Clone)]
struct Live {
    session: SessionId,
    seen: Timestamp,
    description: NodeDescription,
    addr: String,
}

/// Reason why a node must be Down.
#[derive(Debug, Clone, Copy)]
struct Gone {
    reason: Reason,
    message: &'static str,
}

/// Nodes and their sessions. The times are those of [`Awake`].
#[derive(Debug, Clone)]
pub struct Sessions {
    live: BTreeMap<NodeId, Live>,
    /// Nodes that have no session and are not Down in the store, and the end of their time to return.
    awaited: BTreeMap<NodeId, Timestamp>,
    /// Nodes whose daemon is silent while their host answers, and the start of that state.
    away: BTreeMap<NodeId, Timestamp>,
    /// Silent nodes whose host has answered, and the time of the answered probe.
    hosts: BTreeMap<NodeId, Timestamp>,
    /// Nodes without a session, and the start of their silence.
    silent_since: BTreeMap<NodeId, Timestamp>,
    /// Silent nodes whose host has joined as another node, and the time when this was detected: from then on only
    /// answers through their tunnel count.
    replaced: BTreeMap<NodeId, Timestamp>,
    /// Nodes that hold a floating address and are not Down.
    holders: BTreeMap<NodeId, holder::Watch>,
    /// True if hosts must be probed.
    probes_due: bool,
    /// Nodes that are Down here, but not yet in the store.
    gone: BTreeMap<NodeId, Gone>,
    /// Times at which nodes must be checked. Never later than a node's deadline, but usually earlier: a heartbeat does
    /// not change the queue.
    queue: BTreeSet<(Timestamp, NodeId)>,
    /// Nodes whose stored status may be outdated.
    dirty: BTreeSet<NodeId>,
    pace: Pace,
    closes: Vec<Close>,
    period: Duration,
    is_large: bool,
    node_down_grace: Duration,
    awake: Awake,
    /// Time of the last check.
    now: Timestamp,
    /// Latest time of the next check, which shows that this leader is awake.
    watch: Timestamp,
    /// End of the period after the election in which nodes return to this leader.
    greets_until: Timestamp,
    /// Earliest time to give up a node, because one has just returned and others may follow.
    greeted_until: Timestamp,
    /// Earliest time to give up a node, because many are silent at once, which may be this leader's fault.
    doubts_until: Timestamp,
    doubts: bool,
    doubt_to_log: Option<ManySilent>,
    signs: Signs,
}

impl Sessions {
    /// Returns the time without a heartbeat after which a node is Down.
    pub fn grace(&self) -> Duration {
        self.period * defaults::HEARTBEAT_GRACE
    }
    /// Returns the current session of a node.
    pub fn current(&self, node: &NodeId) -> Option<SessionId> {
        self.live.get(node).map(|live| live.session)
    }
    /// True if the node has a session.
    pub fn has(&self, node: &NodeId) -> bool {
        self.live.contains_key(node)
    }
    /// Returns the nodes with a session.
    pub fn nodes(&self) -> impl Iterator<Item = (&NodeId, SessionId)> {
        self.live.iter().map(|(node, live)| (node, live.session))
    }

    /// Registers an agent. Returns false if its node does not belong to the cluster, or is too old for it. An earlier session
    /// of the node is closed: its agent is another process, or has lost its connection.
    pub fn register(&mut self, view: &View, node: NodeId, with: Registration, now: Timestamp) -> bool {
        let session = with.session;
        if view.node(&node).is_none() {
            self.closes.push(Close { node, session, reason: CloseReason::NodeRemoved });
            return false;
        }
        if with.description.version < crate::node::version::of(view) {
            self.closes.push(Close { node, session, reason: CloseReason::TooOld });
            return false;
        }
        let now = self.awake.counted(now);
        self.note_sign_of_life(node, now);
        let live = Live { session, seen: now, description: with.description, addr: with.addr };
        if let Some(old) = self.live.insert(node, live)
            && old.session != session
        {
            self.closes.push(Close { node, session: old.session, reason: CloseReason::Replaced });
        }
        if self.awaited.remove(&node).is_some() {
            self.greet(now);
        }
        self.gone.remove(&node);
        self.forget_silence(&node);
        self.queue.insert((now.plus(self.grace()), node));
        self.dirty.insert(node);
        true
    }

    /// Records a heartbeat that was received ahead of other messages: its session may be new, and not known here yet.
    /// Returns false if it is not the node's current session.
    pub fn record_heartbeat(&mut self, node: &NodeId, session: SessionId, at: Timestamp) -> bool {
        let at = self.awake.counted(at);
        if self.current(node) != Some(session) {
            return false;
        }
        self.note_sign_of_life(*node, at);
        self.live.get_mut(node).map(|live| live.seen = live.seen.max(at)).is_some()
    }

    /// Records a message on a session. If it is not the node's current session, closes it and returns false.
    pub fn seen(&mut self, node: NodeId, session: SessionId, now: Timestamp) -> bool {
        let is_current = self.record_heartbeat(&node, session, now);
        if !is_current {
            self.closes.push(Close { node, session, reason: CloseReason::UnknownSession });
        }
        is_current
    }

    /// Updates the network description of a node. Returns true if it must be written.
    pub fn describe_network(&mut self, node: &NodeId, network: NetworkDescription) -> bool {
        match self.live.get_mut(node) {
            Some(live) if live.description.network != network => {
                live.description.network = network;
                self.dirty.insert(*node)
            }
            _ => false,
        }
    }

    /// Updates the disk pressure of a node. Returns true if it must be written.
    pub fn set_disk_pressure(&mut self, node: &NodeId, session: SessionId, text: String) -> bool {
        let Some(live) = self.live.get_mut(node).filter(|live| live.session == session) else { return false };
        live.description.disk_pressure = text;
        self.dirty.insert(*node)
    }

    /// Ends a session. If the node leaves the cluster (`goodbye`) or shuts down, it is Down at once; otherwise it may
    /// return until the time at which it would have been Down anyway. Returns false if the session was not the current one.
    pub fn ended(&mut self, node: NodeId, session: SessionId, goodbye: bool) -> bool {
        if self.current(&node) != Some(session) {
            return false;
        }
        let Some(live) = self.live.remove(&node) else { return false };
        if goodbye {
            self.give_up(node, Reason::NodeLeft, LEFT);
        } else if live.description.is_shutting_down {
            self.give_up(node, Reason::NodeShutDown, SHUT_DOWN);
        } else {
            let until = live.seen.plus(self.grace());
            self.silent_since.insert(node, live.seen);
            self.awaited.insert(node, until);
            self.queue.insert((until, node));
        }
        true
    }

    /// Closes the sessions of nodes below a version. One can have begun while the rise was being committed.
    fn close_older(&mut self, version: Version) {
        let older = self.live.iter().filter(|(_, live)| live.description.version < version);
        for (node, session) in Vec::from_iter(older.map(|(node, live)| (*node, live.session))) {
            self.ended(node, session, false);
            self.closes.push(Close { node, session, reason: CloseReason::TooOld });
        }
    }

    fn forget_silence(&mut self, node: &NodeId) {
        self.away.remove(node);
        self.hosts.remove(node);
        self.silent_since.remove(node);
        self.replaced.remove(node);
    }

    /// Sets the heartbeat period. Deadlines begin anew, because the last heartbeats were sent at the old period.
    fn set_period(&mut self, period: Duration, now: Timestamp) {
        let now = self.look(now);
        if std::mem::replace(&mut self.period, period) == period {
            return;
        }
        let until = now.plus(self.grace());
        for (node, live) in &mut self.live {
            live.seen = live.seen.max(now);
            self.queue.insert((until, *node));
        }
    }

    /// Sets the time for which tasks stay on a node with a silent daemon, and checks such nodes again.
    fn set_node_down_grace(&mut self, grace: Duration) {
        if std::mem::replace(&mut self.node_down_grace, grace) != grace {
            self.queue.extend(self.away.keys().map(|node| (self.now, *node)));
        }
    }

    /// Returns the sessions to close since the last call.
    pub fn take_closes(&mut self) -> Vec<Close> {
        std::mem::take(&mut self.closes)
    }
    /// True if something must be written.
    pub fn is_dirty(&self) -> bool {
        !self.dirty.is_empty()
    }
    /// Compares all nodes with the store again, because the last plan may be lost.
    pub fn replan(&mut self) {
        self.dirty.extend(self.live.keys().chain(self.gone.keys()).chain(self.away.keys()));
    }
}

impl ControlLoop for Sessions {
    fn restore(view: &View) -> Sessions {
        Sessions {
            live: BTreeMap::new(),
            awaited: BTreeMap::new(),
            away: BTreeMap::new(),
            hosts: BTreeMap::new(),
            silent_since: BTreeMap::new(),
            replaced: BTreeMap::new(),
            holders: BTreeMap::new(),
            probes_due: false,
            gone: BTreeMap::new(),
            queue: BTreeSet::new(),
            dirty: BTreeSet::new(),
            pace: Pace::default(),
            closes: Vec::new(),
            period: size::heartbeat_period(view),
            is_large: size::is_large(view),
            node_down_grace: view.cluster().map_or(defaults::NODE_DOWN_GRACE, |c| c.spec.node_down_grace),
            awake: Awake::default(),
            now: Timestamp::ZERO,
            watch: Timestamp::ZERO,
            greets_until: Timestamp::ZERO,
            greeted_until: Timestamp::ZERO,
            doubts_until: Timestamp::ZERO,
            doubts: false,
            doubt_to_log: None,
            signs: Signs::default(),
        }
    }

    fn observe(&mut self, event: &Event) {
        match (event, event.latest()) {
            (Event::Created(_) | Event::Updated { .. }, Object::Cluster(cluster)) => {
                if !self.is_large {
                    self.set_period(cluster.spec.heartbeat_period, cluster.meta.updated_at);
                }
                self.set_node_down_grace(cluster.spec.node_down_grace);
                self.close_older(cluster.version);
            }
            (Event::Created(_), Object::Node(node)) => {
                let fresh = node.status.state != NodeState::Down && !self.live.contains_key(&node.id);
                if fresh && !self.awaited.contains_key(&node.id) {
                    let joined = self.awake.counted(node.meta.created_at);
                    let until = joined.plus(FIRST_SESSION);
                    self.silent_since.insert(node.id, joined);
                    self.awaited.insert(node.id, until);
                    self.queue.insert((until, node.id));
                }
            }
            (Event::Updated { old, .. }, Object::Node(node)) => {
                if node.status.state == NodeState::Down {
                    self.gone.remove(&node.id);
                }
                if let Object::Node(old) = old
                    && old.description.hostname != node.description.hostname
                {
                    self.release_name(&old.description.hostname);
                }
            }
            (Event::Deleted(_), Object::Node(node)) => {
                if let Some(live) = self.live.remove(&node.id) {
                    let (node, session) = (node.id, live.session);
                    self.closes.push(Close { node, session, reason: CloseReason::NodeRemoved });
                }
                self.awaited.remove(&node.id);
                self.gone.remove(&node.id);
                self.forget_silence(&node.id);
                self.pace.forget(&node.id);
                self.release_name(&node.description.hostname);
            }
            (Event::Deleted(_), Object::Cluster(_))
            | (
                _,
                Object::Network(_)
                | Object::Service(_)
                | Object::Task(_)
                | Object::Data(_)
                | Object::Volume(_)
                | Object::Stack(_),
            ) => {}
        }
    }

    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        let (mut wake, mut later) = (Wake::Never, BTreeSet::new());
        while let Some(id) = self.dirty.pop_first() {
            if plan.is_full() {
                later.insert(id);
                wake = Wake::Now;
                break;
            }
            if let Some(at) = self.write(plan, &id, ctx.now) {
                later.insert(id);
                wake = wake.min(Wake::At(at));
            }
        }
        self.dirty.append(&mut later);
        wake
    }
}

#[cfg(test)]
mod tests;
