//! Node info: totals of the tasks on each node, updated task by task.
//!
//! Reads:   nodes and tasks, as they change.
//! Writes:  its own totals.
//! Never:   counts a task twice, whatever the order and number of events.
//! Start:   [`NodeTable`].

mod leaving;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarm_types::defaults;
use swarm_types::id::{NodeId, ServiceId, TaskId};
use swarm_types::network::endpoint::Port;
use swarm_types::node::Node;
use swarm_types::task::resources::Resources;
use swarm_types::task::state::TaskState;
use swarm_types::task::{Task, TaskSpec};
use swarm_types::time::Timestamp;

use super::GroupKey;
use leaving::Leaving;

/// A node and the totals of its tasks.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct NodeInfo {
    id: NodeId,
    /// None if tasks refer to the node, but it does not exist (any more).
    node: Option<Arc<Node>>,
    reserved: Resources,
    /// Number of tasks that hold resources of the node, whatever their desired state.
    holding: u32,
    /// Number of tasks that are meant to run there.
    tasks: u32,
    by_service: BTreeMap<ServiceId, u32>,
    /// Time and weight of each recorded failure, by template and task.
    failures: BTreeMap<GroupKey, BTreeMap<TaskId, (Timestamp, u32)>>,
    /// Host ports in use, and the number of tasks that use each.
    ports: BTreeMap<Port, u32>,
    /// Generic resources in use, by kind.
    generic: BTreeMap<String, u64>,
    /// Number of tasks that are being replaced, of the service that is being placed; otherwise 0.
    departing: u32,
}

impl NodeInfo {
    /// Creates the entry of a node without tasks.
    pub fn new(node: Arc<Node>) -> NodeInfo {
        NodeInfo { id: node.id, node: Some(node), ..NodeInfo::default() }
    }
    /// Id of the node.
    pub fn id(&self) -> NodeId {
        self.id
    }
    /// The node; none if it does not exist.
    pub fn node(&self) -> Option<&Arc<Node>> {
        self.node.as_ref()
    }
    /// Resources that are not reserved.
    pub fn free(&self) -> Resources {
        self.node.as_ref().map_or(Resources::default(), |n| n.description.resources.minus(self.reserved))
    }
    /// Number of generic resources of a kind that no task uses.
    pub fn free_generic(&self, kind: &str) -> u64 {
        let all = self.node.as_ref().and_then(|node| node.description.generic.get(kind)).copied();
        all.unwrap_or(0).saturating_sub(self.generic.get(kind).copied().unwrap_or(0))
    }
    /// Number of tasks that are meant to run on the node.
    pub fn tasks(&self) -> u32 {
        self.tasks
    }
    /// Number of a service's tasks that are meant to run on the node.
    pub fn tasks_of(&self, service: &ServiceId) -> u32 {
        if self.by_service.is_empty() { 0 } else { self.by_service.get(service).copied().unwrap_or(0) }
    }
    /// Returns the services with tasks that are meant to run on the node, each with their number.
    pub(crate) fn services(&self) -> impl Iterator<Item = (&ServiceId, &u32)> {
        self.by_service.iter()
    }
    /// Returns the numbers of the service's tasks and of all tasks that remain once those that are being replaced have stopped.
    pub fn remaining(&self, service: &ServiceId) -> (u32, u32) {
        (self.tasks_of(service).saturating_sub(self.departing), self.tasks.saturating_sub(self.departing))
    }
    /// True if a task that has not ended uses this port, or is about to. A port chosen by the node never conflicts.
    pub fn has_open(&self, port: &Port) -> bool {
        !self.ports.is_empty() && self.ports.keys().any(|open| open.collides_with(port))
    }
    /// Returns the number of recorded failures of a template on the node after `since`. A failure for a missing folder
    /// counts as often as it takes to avoid the node.
    pub fn failures_since(&self, group: &GroupKey, since: Timestamp) -> u32 {
        if self.failures.is_empty() {
            return 0;
        }
        // Failures are counted for the template, whichever task waits.
        let template = GroupKey { predecessor: TaskId::default(), home_slot: 0, ..*group };
        let Some(failures) = self.failures.get(&template) else { return 0 };
        failures
            .values()
            .filter(|(at, _)| *at > since)
            .fold(0, |sum, (_, weight)| sum.saturating_add(*weight))
    }

    /// Adds a task on this node to the totals.
    pub fn add(&mut self, task: &Task) {
        self.add_as(task, task.is_wanted());
    }

    /// Adds a task to the totals; `stays`: it counts as one that is meant to run here.
    fn add_as(&mut self, task: &Task, stays: bool) {
        if task.status.state.consumes_resources() && stays {
            self.hold(&task.spec, &task.service);
        } else if task.status.state.consumes_resources() {
            self.holding += 1;
            self.reserved = self.reserved.plus(task.spec.resources.reservations);
            self.open(&task.spec);
        } else if has_failed(task) {
            let failures = self.failures.entry(GroupKey::of(task)).or_default();
            let weight = if task.lacks_folder() { defaults::MAX_FAILURES } else { 1 };
            failures.insert(task.id, (task.status.applied_at, weight));
        }
    }

    /// Replaces the node, and keeps the totals.
    pub(crate) fn set_node(&mut self, node: Arc<Node>) {
        self.node = Some(node);
    }

    /// Adds a task of this template that is meant to run here.
    pub(crate) fn hold(&mut self, spec: &TaskSpec, service: &ServiceId) {
        self.holding += 1;
        self.reserved = self.reserved.plus(spec.resources.reservations);
        self.tasks += 1;
        *self.by_service.entry(*service).or_default() += 1;
        self.open(spec);
    }

    fn open(&mut self, spec: &TaskSpec) {
        for port in spec.host_ports.iter().filter(|p| p.published != 0) {
            *self.ports.entry(*port).or_default() += 1;
        }
        for (kind, number) in &spec.generic {
            *self.generic.entry(kind.clone()).or_default() += number;
        }
    }

    fn close(&mut self, spec: &TaskSpec) {
        for port in spec.host_ports.iter().filter(|p| p.published != 0) {
            take_one(&mut self.ports, port);
        }
        for (kind, number) in &spec.generic {
            let Some(taken) = self.generic.get_mut(kind) else { continue };
            *taken = taken.saturating_sub(*number);
            if *taken == 0 {
                self.generic.remove(kind);
            }
        }
    }

    fn remove(&mut self, id: &TaskId, counted: &Counted) {
        if counted.state.consumes_resources() {
            self.holding -= 1;
            self.reserved = self.reserved.minus(counted.reserved);
            if counted.is_wanted() {
                self.tasks -= 1;
                take_one(&mut self.by_service, &counted.group.service);
            }
        } else if let Some(failures) = self.failures.get_mut(&counted.group) {
            failures.remove(id);
            if failures.is_empty() {
                self.failures.remove(&counted.group);
            }
        }
    }

    fn is_empty(&self) -> bool {
        self.node.is_none() && self.holding == 0 && self.failures.is_empty()
    }
}

fn take_one<K: Ord>(counts: &mut BTreeMap<K, u32>, key: &K) {
    if let Some(n) = counts.get_mut(key) {
        *n -= 1;
        if *n == 0 {
            counts.remove(key);
        }
    }
}

fn has_failed(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
}

fn counts(task: &Task) -> bool {
    !task.node.is_empty() && (task.status.state.consumes_resources() || has_failed(task))
}

/// Counted values of a task, to be subtracted when it changes.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Counted {
    node: NodeId,
    group: GroupKey,
    reserved: Resources,
    state: TaskState,
    desired: TaskState,
    /// True if the task runs only until its successor is prepared.
    is_leaving: bool,
    applied_at: Timestamp,
}

impl Counted {
    fn of(task: &Task, is_leaving: bool) -> Counted {
        Counted {
            node: task.node,
            group: GroupKey::of(task),
            reserved: task.spec.resources.reservations,
            state: task.status.state,
            desired: task.desired_state,
            is_leaving,
            applied_at: task.status.applied_at,
        }
    }
    fn is_wanted(&self) -> bool {
        self.desired <= TaskState::Running && !self.is_leaving
    }
    fn has_failed(&self) -> bool {
        matches!(self.state, TaskState::Failed | TaskState::Rejected)
    }
}

/// All nodes, by id, and the tasks counted on them.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct NodeTable {
    infos: Vec<NodeInfo>,
    /// Counted values of each task: a repeated or late event changes nothing.
    counted: BTreeMap<TaskId, Counted>,
    /// Templates of the counted tasks that use host ports or generic resources.
    with_ports: BTreeMap<TaskId, Arc<TaskSpec>>,
    /// Tasks that run only until their successor is prepared.
    leaving: Leaving,
    touched: BTreeSet<NodeId>,
}

impl NodeTable {
    /// All nodes, by id.
    pub fn infos(&self) -> &[NodeInfo] {
        &self.infos
    }
    /// Index of a node in [`NodeTable::infos`].
    pub fn index(&self, node: &NodeId) -> Option<usize> {
        self.infos.binary_search_by(|info| info.id.cmp(node)).ok()
    }
    /// Returns the nodes that have changed, or whose tasks have, since the last call.
    pub fn take_touched(&mut self) -> BTreeSet<NodeId> {
        std::mem::take(&mut self.touched)
    }

    /// Adds or updates a node.
    pub fn put_node(&mut self, node: &Arc<Node>) {
        let index = self.enter(node.id);
        let info = &mut self.infos[index];
        if info.node.as_ref().is_some_and(|old| same_for_us(old, node)) {
            return;
        }
        info.node = Some(node.clone());
        self.touched.insert(node.id);
    }

    /// Removes a node; the resources of its tasks stay counted until those are deleted.
    pub fn delete_node(&mut self, id: &NodeId) {
        if let Some(index) = self.index(id) {
            self.infos[index].node = None;
            self.touched.insert(*id);
            self.leave(index);
        }
    }

    /// Adds or updates a task.
    pub fn put_task(&mut self, task: &Arc<Task>) {
        match self.counted.get_mut(&task.id) {
            // An older state that arrives late.
            Some(old) if old.state > task.status.state || old.desired > task.desired_state => {
                return;
            }
            Some(old) if same_count(old, task) => {
                (old.state, old.desired) = (task.status.state, task.desired_state);
                return self.note_successor(task);
            }
            Some(_) => self.delete_task(&task.id),
            None => {}
        }
        if counts(task) {
            self.count(task);
            self.touched.insert(task.node);
        }
        self.note_successor(task);
    }

    fn count(&mut self, task: &Task) {
        let index = self.enter(task.node);
        let counted = Counted::of(task, self.leaving.contains(&task.id));
        self.infos[index].add_as(task, counted.is_wanted());
        self.note_ports(task);
        self.counted.insert(task.id, counted);
    }

    /// Returns the node on which a task is counted.
    pub fn node_of(&self, id: &TaskId) -> Option<NodeId> {
        if id.is_empty() { None } else { self.counted.get(id).map(|counted| counted.node) }
    }

    /// Counts a task of this template on the node at `index`, before the task itself is known.
    pub fn reserve(&mut self, index: usize, spec: &TaskSpec, service: &ServiceId) {
        let info = &mut self.infos[index];
        info.hold(spec, service);
        self.touched.insert(info.id);
    }

    /// Records the task that [`NodeTable::reserve`] has counted.
    pub fn record(&mut self, task: &Task) {
        self.note_ports(task);
        self.counted.insert(task.id, Counted::of(task, false));
        self.note_successor(task);
    }

    fn note_ports(&mut self, task: &Task) {
        let has_any = !task.spec.host_ports.is_empty() || !task.spec.generic.is_empty();
        if has_any && task.status.state.consumes_resources() {
            self.with_ports.insert(task.id, task.spec.clone());
        }
    }

    /// Removes a task.
    pub fn delete_task(&mut self, id: &TaskId) {
        self.forget_successor(id);
        let Some(node) = self.uncount(id) else { return };
        if let Some(index) = self.index(&node) {
            self.touched.insert(node);
            self.leave(index);
        }
    }

    /// Subtracts a task from the totals of its node, which is returned.
    fn uncount(&mut self, id: &TaskId) -> Option<NodeId> {
        let old = self.counted.remove(id)?;
        let spec = if self.with_ports.is_empty() { None } else { self.with_ports.remove(id) };
        if let Some(index) = self.index(&old.node) {
            if let Some(spec) = spec {
                self.infos[index].close(&spec);
            }
            self.infos[index].remove(id, &old);
        }
        Some(old.node)
    }

    fn enter(&mut self, id: NodeId) -> usize {
        match self.infos.binary_search_by(|info| info.id.cmp(&id)) {
            Ok(index) => index,
            Err(index) => {
                self.infos.insert(index, NodeInfo { id, ..NodeInfo::default() });
                index
            }
        }
    }

    fn leave(&mut self, index: usize) {
        if self.infos[index].is_empty() {
            self.infos.remove(index);
        }
    }
}

fn same_for_us(old: &Node, new: &Node) -> bool {
    old.status.state == new.status.state
        && old.status.addr == new.status.addr
        && old.spec == new.spec
        && old.description == new.description
        && old.outdated_tags == new.outdated_tags
}

fn same_count(old: &Counted, new: &Task) -> bool {
    old.state.consumes_resources() == new.status.state.consumes_resources()
        && old.is_wanted() == new.is_wanted()
        && old.has_failed() == has_failed(new)
        && old.node == new.node
        && (!has_failed(new) || old.applied_at == new.status.applied_at)
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_types::testing::node;

    fn task(id: &str, state: TaskState, desired: TaskState) -> Arc<Task> {
        let mut task = Task { id: id.into(), service: "s".into(), node: "n".into(), ..Task::default() };
        task.status.state = state;
        task.desired_state = desired;
        Arc::new(task)
    }

    #[test]
    fn events_may_repeat_and_come_in_any_order() {
        use TaskState::{Assigned, Failed, Running, Shutdown};
        let events = [
            task("a", Assigned, Running),
            task("a", Running, Running),
            task("a", Running, Shutdown),
            task("b", Assigned, Running),
            task("b", Failed, Running),
        ];
        let mut table = NodeTable::default();
        for event in events.iter().chain(&events) {
            table.put_task(event);
        }
        table.put_node(&Arc::new(node("n")));
        let mut other = NodeTable::default();
        other.put_node(&Arc::new(node("n")));
        for event in events.iter().rev() {
            other.put_task(event);
        }
        for table in [&table, &other] {
            let info = &table.infos()[0];
            assert_eq!((info.tasks(), info.holding), (0, 1));
            assert_eq!(
                info.failures_since(&GroupKey::of(&events[0]), Timestamp::ZERO),
                0,
                "not after the epoch"
            );
            assert_eq!(info.failures.len(), 1);
        }
    }

    #[test]
    fn what_is_gone_is_not_counted() {
        let mut table = NodeTable::default();
        table.put_node(&Arc::new(node("n")));
        table.put_task(&task("a", TaskState::Running, TaskState::Running));
        table.delete_task(&"a".into());
        assert_eq!(table.infos()[0].tasks(), 0);
        table.delete_node(&"n".into());
        assert!(table.infos().is_empty());
    }
}
