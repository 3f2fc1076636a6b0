//! Withdrawal: a task that receives connections is removed from the rules of all nodes before its own node is requested
//! to stop it. The node of an unhealthy task waits for the same message.
//!
//! Reads:   acknowledgements of nodes.
//! Writes:  nothing in the store.
//! Never:   waits longer than [`defaults::WITHDRAW_TIMEOUT`] for a node, nor for one that is Down.
//! Start:   [`Withdrawals::hold`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarm_types::defaults;
use swarm_types::id::{NetworkId, NodeId, TaskId};
use swarm_types::network::endpoint::EndpointMode;
use swarm_types::node::NodeState;
use swarm_types::task::Task;
use swarm_types::time::Timestamp;

use super::Networks;
use super::topology::TopologyChange;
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
    /// Returns the time of the next step: the release, or else the end of the wait for confirmations. A node with a session is
    /// probably only busy, and will confirm.
    fn due(&self) -> Timestamp {
        match self.settled {
            _ if self.ended => Timestamp::ZERO,
            Some(at) => at,
            None if self.waiting.is_empty() => Timestamp::ZERO,
            None if self.waiting.values().all(|version| *version == u64::MAX) => {
                self.since.plus(defaults::WITHDRAW_PATIENCE)
            }
            None => self.since.plus(defaults::WITHDRAW_TIMEOUT),
        }
    }
}

/// Tasks that are being withdrawn.
#[derive(Debug, Clone, Default)]
pub(super) struct Withdrawals {
    held: BTreeMap<TaskId, Held>,
    /// Tasks that wait for each node.
    by_node: BTreeMap<NodeId, BTreeSet<TaskId>>,
    /// All tasks by [`Held::due`].
    queue: BTreeSet<(Timestamp, TaskId)>,
}

/// True if the node is in state Ready.
fn is_ready(view: &View, node: &NodeId) -> bool {
    view.node(node).is_some_and(|node| node.status.state == NodeState::Ready)
}

impl Withdrawals {
    pub(super) fn hold(
        &mut self,
        task: TaskId,
        waiting: BTreeMap<NodeId, u64>,
        settle: Duration,
        now: Timestamp,
    ) {
        if self.is_held(&task) {
            return;
        }
        for node in waiting.keys() {
            self.by_node.entry(*node).or_default().insert(task);
        }
        let held = Held { task: None, waiting, since: now, ended: false, settle, settled: None };
        self.queue.insert((held.due(), task));
        self.held.insert(task, held);
    }

    pub(super) fn is_held(&self, task: &TaskId) -> bool {
        self.held.contains_key(task)
    }

    pub(super) fn keep_back(&mut self, task: &Arc<Task>) -> bool {
        self.held.get_mut(&task.id).map(|held| held.task = Some(task.clone())).is_some()
    }

    /// Stops waiting for those of the changed `tasks` that have ended by themselves, and for `nodes` that are not Ready.
    pub(super) fn settle(&mut self, view: &View, tasks: &BTreeSet<TaskId>, nodes: &BTreeSet<NodeId>) {
        for id in tasks {
            match view.task(id) {
                None => drop(self.remove(id)),
                Some(task) => self.change(*id, |held| held.ended |= !task.is_stopping()),
            }
        }
        for node in nodes.iter().filter(|node| !is_ready(view, node)) {
            self.applied(node, u64::MAX);
        }
    }

    /// Sets the number of the set with which the node confirms all removals, after its session began or ended.
    pub(super) fn registered(&mut self, node: &NodeId, version: u64) {
        for task in self.by_node.get(node).cloned().unwrap_or_default() {
            self.change(task, |held| held.waiting.insert(*node, version));
        }
    }

    pub(super) fn applied(&mut self, node: &NodeId, version: u64) {
        let Some(mut tasks) = self.by_node.remove(node) else { return };
        tasks.retain(|task| {
            let is_awaited = self.held.get(task).and_then(|held| held.waiting.get(node)) > Some(&version);
            if !is_awaited {
                self.change(*task, |held| held.waiting.remove(node));
            }
            is_awaited
        });
        self.by_node.extend((!tasks.is_empty()).then_some((*node, tasks)));
    }

    /// Handles the end of a session: the node keeps its rules, and gets the changes when it returns.
    pub(super) fn gone(&mut self, node: &NodeId) {
        self.registered(node, u64::MAX);
    }

    pub(super) fn take_released(&mut self, now: Timestamp) -> Vec<Arc<Task>> {
        let mut released = Vec::new();
        while let Some(&(_, id)) = self.queue.first().filter(|(at, _)| *at <= now) {
            match self.held.get(&id).is_some_and(|held| held.ended || held.settled.is_some()) {
                true => released.extend(self.remove(&id)),
                false => self.change(id, |held| held.settled = Some(now.plus(held.settle))),
            }
        }
        released
    }

    pub(super) fn next_deadline(&self) -> Option<Timestamp> {
        self.queue.first().map(|(at, _)| *at)
    }

    /// Changes a task, if it is held, and moves it in the queue.
    fn change<T>(&mut self, id: TaskId, change: impl FnOnce(&mut Held) -> T) {
        let Some(held) = self.held.get_mut(&id) else { return };
        let before = held.due();
        change(held);
        if held.due() != before {
            self.queue.remove(&(before, id));
            self.queue.insert((held.due(), id));
        }
    }

    /// Forgets a task, and returns the version that was kept back.
    fn remove(&mut self, id: &TaskId) -> Option<Arc<Task>> {
        let held = self.held.remove(id)?;
        self.queue.remove(&(held.due(), *id));
        for node in held.waiting.keys() {
            if self.by_node.get_mut(node).is_some_and(|tasks| tasks.remove(id) && tasks.is_empty()) {
                self.by_node.remove(node);
            }
        }
        held.task
    }
}

/// Tasks that all nodes must remove from their rules before they are stopped.
impl Networks {
    /// Keeps a task back from its node while others still send it connections, and returns true if so.
    /// [`Networks::take_released`] returns the task later.
    pub fn keep_back(&mut self, task: &Arc<Task>) -> bool {
        self.withdrawals.keep_back(task)
    }

    /// True if the task is kept back now: its node may not know yet that it must stop.
    pub fn is_kept_back(&self, task: &TaskId) -> bool {
        self.withdrawals.is_held(task)
    }

    /// Returns the tasks that may now be sent to their nodes.
    pub fn take_released(&mut self, now: Timestamp) -> Vec<Arc<Task>> {
        self.withdrawals.take_released(now)
    }

    /// Returns the latest time for the next call of [`Networks::take_released`] and [`Networks::take_due`].
    pub fn next_deadline(&self) -> Option<Timestamp> {
        self.withdrawals.next_deadline().into_iter().chain(self.batches.first().map(|(at, _)| at)).min()
    }

    /// Returns the time for which a task continues after all nodes have removed it. If clients find it by DNS, they may
    /// use an earlier answer until its TTL is over.
    pub(super) fn settle_of(&self, task: &TaskId) -> Duration {
        let by_name = |id: &NetworkId| {
            let net = self.topology.networks.get(id).filter(|net| !net.part.ingress);
            let service = net.and_then(|net| net.services.get(&net.endpoints.get(task)?.service));
            service.is_some_and(|service| service.mode == EndpointMode::Dnsrr)
        };
        let is_by_name = self.topology.networks_of_task(task).iter().any(by_name);
        let kept = if is_by_name { u64::from(defaults::NAME_TTL) } else { 0 };
        defaults::WITHDRAW_SETTLE + Duration::from_secs(kept)
    }

    pub(super) fn is_exposed(&self, task: &Task) -> bool {
        let on = |id: &NetworkId| {
            self.topology.networks.get(id).is_some_and(|n| n.endpoints.contains_key(&task.id))
        };
        self.topology.networks_of_task(&task.id).iter().any(on)
    }

    /// Returns the nodes that may send connections to the task, each with the number of the set that ends this. A Ready
    /// node without a session gets the change when it registers. One that has confirmed all its sets did not get a new one,
    /// and would never confirm again.
    pub(super) fn waiting_for(
        &self,
        view: &View,
        task: &TaskId,
        delta: &TopologyChange,
    ) -> BTreeMap<NodeId, u64> {
        // Most tasks are on the ingress network only for outbound access, and so are most nodes.
        let is_known_on = |id: &&NetworkId| {
            let has_task =
                self.topology.networks.get(*id).is_some_and(|net| net.endpoints.contains_key(task));
            has_task || delta.removed.contains(&(**id, *task))
        };
        let networks = self.topology.networks_of_task(task).iter().filter(is_known_on);
        let here = networks.flat_map(|network| self.topology.participants(network));
        let answers: BTreeSet<NodeId> = here.filter(|node| is_ready(view, node)).collect();
        let version = |node: &NodeId| match self.streams.get(node) {
            Some(stream) => (stream.applied < stream.sent).then_some(stream.sent),
            None => Some(u64::MAX),
        };
        answers.into_iter().filter_map(|node| Some((node, version(&node)?))).collect()
    }
}
