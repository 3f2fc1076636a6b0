//! Plan: a draft with a reason for each change, bounded in size.
//!
//! Reads:   the view that it is based on.
//! Writes:  the decisions of the control loops, as one transaction.
//! Never:   accepts a change without a reason, or one that breaks an [`invariant`].
//! Start:   [`Plan::new`].

mod invariant;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Deref;

use swarm_types::cluster::Cluster;
use swarm_types::id::{DataId, NodeId, ServiceId, TaskId};
use swarm_types::network::Network;
use swarm_types::node::Node;
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;

use crate::reason::Reason;
use crate::store::{Change, Checkpoint, Draft, Event, Key, Transaction, View};

/// Default limit on the changes of one plan; further changes wait for the next pass. Every manager applies a plan in one step on
/// the thread that also answers heartbeats, so it must not take as long as an election.
pub const MAX_CHANGES: usize = 5_000;

/// Changes that one pass of the leader's control loops proposes. Dereferences to the view with these changes.
///
/// `Display` prints one line for each change, for logs and dry runs.
#[derive(Debug, Clone)]
pub struct Plan {
    draft: Draft,
    reasons: Vec<(Key, Reason)>,
    fresh: Vec<Event>,
    max_changes: usize,
    on_fault: OnFault,
    /// The service for which a loop is deciding.
    subject: Option<ServiceId>,
}

/// What happens when a write would break an invariant.
#[derive(Debug, Clone)]
enum OnFault {
    /// In tests.
    Panic,
    /// The write is dropped. `skipped`: services with an earlier fault. `found`: the first fault of each other one.
    Record { skipped: BTreeSet<ServiceId>, found: BTreeMap<ServiceId, String> },
}

/// Position in a plan to which [`Plan::rollback`] returns.
#[derive(Debug, Clone)]
pub struct PlanCheckpoint {
    draft: Checkpoint,
    changes: usize,
}

impl Deref for Plan {
    type Target = View;
    fn deref(&self) -> &View {
        &self.draft
    }
}

impl Plan {
    /// Creates an empty plan on `view` for up to [`MAX_CHANGES`] changes.
    pub fn new(view: View, now: Timestamp) -> Plan {
        Plan {
            draft: Draft::new(view, now),
            reasons: Vec::new(),
            fresh: Vec::new(),
            max_changes: MAX_CHANGES,
            on_fault: OnFault::Panic,
            subject: None,
        }
    }
    /// Sets the largest number of changes.
    #[must_use]
    pub fn with_room_for(mut self, changes: usize) -> Plan {
        self.max_changes = changes;
        self
    }
    /// Makes the plan record faults instead of panicking, and leave the slots of these services as they are.
    #[must_use]
    pub fn skipping(mut self, skipped: BTreeSet<ServiceId>) -> Plan {
        self.on_fault = OnFault::Record { skipped, found: BTreeMap::new() };
        self
    }
    /// Runs a decision for one service, to which a panic is then attributed. Returns none if the service is skipped.
    pub(crate) fn for_service<T>(&mut self, id: ServiceId, decide: impl FnOnce(&mut Plan) -> T) -> Option<T> {
        if matches!(&self.on_fault, OnFault::Record { skipped, .. } if skipped.contains(&id)) {
            return None;
        }
        let outer = self.subject.replace(id);
        let result = decide(self);
        self.subject = outer;
        Some(result)
    }
    /// Records a panic as a fault of the service for which a loop was deciding. Returns false if there was none.
    pub(crate) fn attribute(&mut self, panic: &str) -> bool {
        let Some(service) = self.subject.take() else { return false };
        self.fault(service, panic.to_owned());
        true
    }
    /// Returns the services with a new fault, each with its description. A plan that has one may be half done.
    pub(crate) fn take_faults(&mut self) -> BTreeMap<ServiceId, String> {
        match &mut self.on_fault {
            OnFault::Panic => BTreeMap::new(),
            OnFault::Record { found, .. } => std::mem::take(found),
        }
    }
    fn fault(&mut self, service: ServiceId, text: String) {
        match &mut self.on_fault {
            OnFault::Panic => panic!("{text}"),
            OnFault::Record { skipped, .. } if skipped.contains(&service) => {}
            OnFault::Record { found, .. } => {
                found.entry(service).or_insert(text);
            }
        }
    }
    /// Returns the timestamp of the plan's changes.
    pub fn now(&self) -> Timestamp {
        self.draft.now()
    }
    /// Returns the view without the plan's changes.
    pub fn base(&self) -> &View {
        self.draft.base()
    }
    /// Creates or updates the cluster. Returns false if the stored object is already equal.
    pub fn put_cluster(&mut self, cluster: Cluster, reason: Reason) -> bool {
        self.write(Key::Cluster, reason, |draft| draft.put_cluster(cluster))
    }
    /// Creates or updates a node; see [`Plan::put_cluster`].
    pub fn put_node(&mut self, node: Node, reason: Reason) -> bool {
        self.write(Key::Node(node.id), reason, |draft| draft.put_node(node))
    }
    /// Creates or updates a network; see [`Plan::put_cluster`].
    pub fn put_network(&mut self, network: Network, reason: Reason) -> bool {
        self.write(Key::Network(network.id), reason, |draft| draft.put_network(network))
    }
    /// Creates or updates a service; see [`Plan::put_cluster`].
    pub fn put_service(&mut self, service: Service, reason: Reason) -> bool {
        self.write(Key::Service(service.id), reason, |draft| draft.put_service(service))
    }
    /// Creates or updates a task; see [`Plan::put_cluster`].
    pub fn put_task(&mut self, task: Task, reason: Reason) -> bool {
        if let Err(broken) = invariant::check_put(self, &task) {
            self.fault(
                task.service,
                format!("writing task {} ({reason}) breaks an invariant: {broken}", task.id),
            );
            return false;
        }
        self.write(Key::Task(task.id), reason, |draft| draft.put_task(task))
    }
    /// Deletes a task. Returns false if it does not exist.
    pub fn delete_task(&mut self, id: &TaskId, reason: Reason) -> bool {
        let Some(task) = self.task(id) else { return false };
        if let Err(broken) = invariant::check_delete(task) {
            self.fault(task.service, format!("deleting task {id} ({reason}) breaks an invariant: {broken}"));
            return false;
        }
        self.write(Key::Task(*id), reason, |draft| draft.delete_task(id))
    }
    /// Deletes a secret or config. Returns false if it does not exist.
    pub fn delete_data(&mut self, id: &DataId, reason: Reason) -> bool {
        self.write(Key::Data(*id), reason, |draft| draft.delete_data(id))
    }
    /// Creates or updates a volume; see [`Plan::put_cluster`].
    pub fn put_volume(&mut self, volume: Volume, reason: Reason) -> bool {
        self.write(Key::Volume(volume.id), reason, |draft| draft.put_volume(volume))
    }
    /// Deletes a node. Returns false if it does not exist.
    pub fn delete_node(&mut self, id: &NodeId, reason: Reason) -> bool {
        self.write(Key::Node(*id), reason, |draft| draft.delete_node(id))
    }
    /// Makes the plan depend on an object that was only read; see [`Draft::require_unchanged`].
    pub fn require_unchanged(&mut self, key: Key) {
        self.draft.require_unchanged(key);
    }

    /// Runs a function that user commands also call on a draft of its own, and adds its changes to the plan.
    ///
    /// # Errors
    /// Returns the error of `command`, and leaves the plan as it is.
    pub(crate) fn command<E>(
        &mut self,
        reason: Reason,
        command: impl FnOnce(&mut Draft) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut own = Draft::new(View::clone(self), self.now());
        command(&mut own)?;
        for change in own.changes() {
            self.write(change.key(), reason, |draft| draft.repeat(change));
        }
        own.required().iter().for_each(|key| self.require_unchanged(*key));
        Ok(())
    }

    fn write(&mut self, key: Key, reason: Reason, write: impl FnOnce(&mut Draft) -> bool) -> bool {
        if !write(&mut self.draft) {
            return false;
        }
        self.reasons.push((key, reason));
        let old = self.draft.before().last().cloned().flatten();
        let new = self.draft.changes().last().and_then(Change::object);
        self.fresh.push(match (old, new) {
            (Some(old), Some(new)) => Event::Updated { old, new },
            (None, Some(new)) => Event::Created(new),
            (Some(old), None) => Event::Deleted(old),
            (None, None) => unreachable!("a draft said that it changed what is not there"),
        });
        true
    }

    /// True if this pass should plan no more changes.
    pub fn is_full(&self) -> bool {
        self.room() == 0
    }
    /// Returns how many more changes fit into the plan.
    pub fn room(&self) -> usize {
        self.max_changes.saturating_sub(self.draft.len())
    }
    /// Returns the number of planned changes.
    pub fn len(&self) -> usize {
        self.draft.len()
    }
    /// True if nothing was planned.
    pub fn is_empty(&self) -> bool {
        self.draft.is_empty()
    }
    /// Returns the planned changes in order, as the events that they will cause.
    pub fn fresh(&self) -> &[Event] {
        &self.fresh
    }
    /// Returns the object and the reason of each change, in order.
    pub fn reasons(&self) -> &[(Key, Reason)] {
        &self.reasons
    }

    /// Returns a checkpoint for [`Plan::rollback`].
    pub fn checkpoint(&self) -> PlanCheckpoint {
        PlanCheckpoint { draft: self.draft.checkpoint(), changes: self.reasons.len() }
    }
    /// Discards all changes since `to`.
    pub fn rollback(&mut self, to: PlanCheckpoint) {
        self.draft.rollback(to.draft);
        self.reasons.truncate(to.changes);
        self.fresh.truncate(to.changes);
    }
    /// Returns the transaction to propose, and the reason of each change.
    pub fn into_parts(self) -> (Transaction, Vec<(Key, Reason)>) {
        (self.draft.into_transaction(), self.reasons)
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (event, (key, reason)) in self.fresh.iter().zip(&self.reasons) {
            let verb = match event {
                Event::Created(_) => "create",
                Event::Updated { .. } => "update",
                Event::Deleted(_) => "delete",
            };
            writeln!(f, "{verb} {key}: {reason}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_types::testing;

    #[test]
    fn shows_what_and_why_and_forgets_what_is_rolled_back() {
        let mut plan = Plan::new(View::default(), Timestamp(1)).with_room_for(2);
        assert!(plan.put_node(testing::node("n1"), Reason::NodeRegistered));
        assert!(!plan.put_node(testing::node("n1"), Reason::NodeRegistered));
        let here = plan.checkpoint();
        assert!(plan.put_task(Task { id: "t1".into(), ..Task::default() }, Reason::ScaledUp));
        assert!(plan.is_full());
        assert_eq!(plan.to_string(), "create node n1: node registered\ncreate task t1: scaled up\n");
        plan.rollback(here);
        assert_eq!(plan.task_count(), 0);
        assert_eq!(plan.fresh().len(), 1);
        assert_eq!(plan.into_parts().0.changes.len(), 1);
    }
}
