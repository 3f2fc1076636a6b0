//! Withdrawal: a task that receives connections is removed from the rules of all nodes before its own node is requested
//! to stop it.
//!
//! Reads:   acknowledgements of nodes.
//! Writes:  nothing in the store.
//! Never:   waits longer than [`defaults::WITHDRAW_TIMEOUT`] for a node, nor for one that is Down.
//! Start:   [`Withdrawals::hold`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarm_types::defaults;
use swarm_types::id::{NodeId, TaskId};
use swarm_types::node::NodeState;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;
use swarm_types::time::Timestamp;

use crate::store::View;

#[derive(Debug, Clone)]
struct Held {
    /// Version of the task to send to its node, once it is decided.
    task: Option<Arc<Task>>,
    /// Nodes that have not confirmed the removal yet, and the number of the set that contains it.
    waiting: BTreeMap<NodeId, u64>,
    since: Timestamp,
    /// True if the task has ended by itself, and gets no more connections.
    ended: bool,
    /// Time for which the task continues after all nodes have removed it, for clients that found it before.
    settle: Duration,
    /// End of that time.
    settled: Option<Timestamp>,
}

impl Held {
    /// Returns the end of the wait for confirmations. A node with a session is probably only busy, and will confirm.
    fn deadline(&self) -> Timestamp {
        let has_session = self.waiting.values().any(|version| *version != u64::MAX);
        self.since.plus(if has_session { defaults::WITHDRAW_TIMEOUT } else { defaults::WITHDRAW_PATIENCE })
    }
}

/// Tasks that are being withdrawn.
#[derive(Debug, Clone, Default)]
pub(super) struct Withdrawals(BTreeMap<TaskId, Held>);

/// True if the task runs and is requested to stop.
pub(super) fn is_stopping(task: &Task) -> bool {
    !task.is_wanted() && task.status.state == TaskState::Running
}

/// True if the node is in state Ready.
pub(super) fn is_ready(view: &View, node: &NodeId) -> bool {
    view.node(node).is_some_and(|node| node.status.state == NodeState::Ready)
}

pub(super) fn ready_nodes(view: &View) -> impl Iterator<Item = NodeId> + '_ {
    view.nodes().filter(|node| node.status.state == NodeState::Ready).map(|node| node.id)
}

impl Withdrawals {
    pub(super) fn hold(
        &mut self,
        task: TaskId,
        waiting: BTreeMap<NodeId, u64>,
        settle: Duration,
        now: Timestamp,
    ) {
        let held = Held { task: None, waiting, since: now, ended: false, settle, settled: None };
        self.0.entry(task).or_insert(held);
    }

    pub(super) fn is_held(&self, task: &TaskId) -> bool {
        self.0.contains_key(task)
    }

    pub(super) fn keep_back(&mut self, task: &Arc<Task>) -> bool {
        match self.0.get_mut(&task.id) {
            Some(held) => {
                held.task = Some(task.clone());
                true
            }
            None => false,
        }
    }

    /// Stops waiting for tasks that have ended by themselves, and for nodes that are not Ready.
    pub(super) fn settle(&mut self, view: &View) {
        self.0.retain(|id, _| view.task(id).is_some());
        for (id, held) in &mut self.0 {
            if !view.task(id).is_some_and(|task| is_stopping(task)) {
                held.ended = true;
            }
            held.waiting.retain(|node, _| is_ready(view, node));
        }
    }

    /// Sets the number of the set with which the node confirms all removals, after its session began or ended.
    pub(super) fn registered(&mut self, node: &NodeId, version: u64) {
        for held in self.0.values_mut() {
            if let Some(waited) = held.waiting.get_mut(node) {
                *waited = version;
            }
        }
    }

    pub(super) fn applied(&mut self, node: &NodeId, version: u64) {
        for held in self.0.values_mut() {
            held.waiting.retain(|waited, wanted| waited != node || *wanted > version);
        }
    }

    /// Handles the end of a session: the node keeps its rules, and gets the changes when it returns.
    pub(super) fn gone(&mut self, node: &NodeId) {
        self.registered(node, u64::MAX);
    }

    pub(super) fn take_released(&mut self, now: Timestamp) -> Vec<Arc<Task>> {
        for held in self.0.values_mut() {
            if held.settled.is_none() && (held.waiting.is_empty() || held.deadline() <= now) {
                held.settled = Some(now.plus(held.settle));
            }
        }
        let done = |held: &Held| held.ended || held.settled.is_some_and(|at| at <= now);
        let ids: Vec<TaskId> = self.0.iter().filter(|(_, held)| done(held)).map(|(id, _)| *id).collect();
        ids.iter().filter_map(|id| self.0.remove(id)?.task).collect()
    }

    pub(super) fn next_deadline(&self) -> Option<Timestamp> {
        self.0.values().map(|held| held.settled.unwrap_or_else(|| held.deadline())).min()
    }
}
