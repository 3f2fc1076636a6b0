//! Draft: a view that includes its own changes before they are committed, and becomes a transaction.
//!
//! Reads:   the view that it was created from.
//! Writes:  nothing that others see, until its transaction is applied.
//! Never:   validates its changes: the caller does, and [`Store`](super::Store).
//! Start:   [`Draft::new`].

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;

use swarm_types::cluster::Cluster;
use swarm_types::data::DataObject;
use swarm_types::id::{DataId, NetworkId, NodeId, ServiceId, StackId, TaskId, VolumeId};
use swarm_types::meta::Meta;
use swarm_types::network::Network;
use swarm_types::node::Node;
use swarm_types::service::Service;
use swarm_types::stack::Stack;
use swarm_types::task::Task;
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;

use super::event::Object;
use super::handover;
use super::transaction::{Change, KeptVersions, Key, SpecSource, Transaction};
use super::view::View;

/// A view with changes that are not in the log yet. Dereferences to the view *with* them.
///
/// Objects written by a draft get the next version after that of the base; applying the transaction sets the final
/// version.
#[derive(Debug, Clone)]
pub struct Draft {
    base: View,
    view: View,
    now: Timestamp,
    changes: Vec<Change>,
    /// Object before each change.
    before: Vec<Option<Object>>,
    requires: BTreeSet<Key>,
    is_by_stack_user: bool,
    /// True inside [`crate::service::consequence::with_consequences`].
    pub(crate) defers_consequences: bool,
}

/// Position in a draft to which [`Draft::rollback`] returns.
#[derive(Debug, Clone)]
pub struct Checkpoint {
    /// The view without its tasks. Those are restored one by one: a checkpoint that shared them would force every later
    /// write to copy.
    rest: View,
    changes: usize,
    requires: BTreeSet<Key>,
}

impl Deref for Draft {
    type Target = View;
    fn deref(&self) -> &View {
        &self.view
    }
}

impl Draft {
    /// Creates an empty draft on `base`. Time never runs backwards: an older `now` becomes the newest time of the
    /// store.
    pub fn new(base: View, now: Timestamp) -> Draft {
        let now = now.max(base.newest_time());
        Draft {
            view: base.clone(),
            base,
            now,
            changes: Vec::new(),
            before: Vec::new(),
            requires: BTreeSet::new(),
            is_by_stack_user: false,
            defers_consequences: false,
        }
    }
    /// Marks the draft as that of a user who is limited to stacks: see [`crate::control::stack_limit`].
    pub fn set_by_stack_user(&mut self) {
        self.is_by_stack_user = true;
    }
    /// True after [`Draft::set_by_stack_user`].
    pub fn is_by_stack_user(&self) -> bool {
        self.is_by_stack_user
    }
    /// Returns the timestamp of the draft's changes.
    pub fn now(&self) -> Timestamp {
        self.now
    }
    /// Returns the view that the draft was created from.
    pub fn base(&self) -> &View {
        &self.base
    }
    /// Creates or updates the cluster. As all `put` functions do, returns false if the stored object is already equal.
    pub fn put_cluster(&mut self, cluster: Cluster) -> bool {
        self.put(Object::Cluster(Arc::new(cluster)))
    }
    /// Creates or updates a node; see [`Draft::put_cluster`].
    pub fn put_node(&mut self, node: Node) -> bool {
        self.put(Object::Node(Arc::new(node)))
    }
    /// Creates or updates a network; see [`Draft::put_cluster`].
    pub fn put_network(&mut self, network: Network) -> bool {
        self.put(Object::Network(Arc::new(network)))
    }
    /// Creates or updates a service; see [`Draft::put_cluster`].
    pub fn put_service(&mut self, service: Service) -> bool {
        self.put(Object::Service(Arc::new(service)))
    }
    /// Creates or updates a task; see [`Draft::put_cluster`].
    pub fn put_task(&mut self, task: Task) -> bool {
        self.put(Object::Task(Arc::new(task)))
    }
    /// Creates or updates a secret or config; see [`Draft::put_cluster`].
    pub fn put_data(&mut self, data: DataObject) -> bool {
        self.put(Object::Data(Arc::new(data)))
    }
    /// Creates or updates a volume; see [`Draft::put_cluster`].
    pub fn put_volume(&mut self, volume: Volume) -> bool {
        self.put(Object::Volume(Arc::new(volume)))
    }
    /// Creates or updates the record of a stack; see [`Draft::put_cluster`].
    pub fn put_stack(&mut self, stack: Stack) -> bool {
        self.put(Object::Stack(Arc::new(stack)))
    }
    /// Deletes the record of a stack. Returns false if it does not exist.
    pub fn delete_stack(&mut self, id: &StackId) -> bool {
        self.delete(Key::Stack(*id), Change::DeleteStack(*id))
    }
    /// Deletes a secret or config. Returns false if it does not exist.
    pub fn delete_data(&mut self, id: &DataId) -> bool {
        self.delete(Key::Data(*id), Change::DeleteData(*id))
    }
    /// Deletes a volume. Returns false if it does not exist.
    pub fn delete_volume(&mut self, id: &VolumeId) -> bool {
        self.delete(Key::Volume(*id), Change::DeleteVolume(*id))
    }
    /// Deletes a node. Returns false if it does not exist.
    pub fn delete_node(&mut self, id: &NodeId) -> bool {
        self.delete(Key::Node(*id), Change::DeleteNode(*id))
    }
    /// Deletes a network. Returns false if it does not exist.
    pub fn delete_network(&mut self, id: &NetworkId) -> bool {
        self.delete(Key::Network(*id), Change::DeleteNetwork(*id))
    }
    /// Deletes a service. Returns false if it does not exist.
    pub fn delete_service(&mut self, id: &ServiceId) -> bool {
        self.delete(Key::Service(*id), Change::DeleteService(*id))
    }
    /// Deletes a task. Returns false if it does not exist.
    pub fn delete_task(&mut self, id: &TaskId) -> bool {
        self.delete(Key::Task(*id), Change::DeleteTask(*id))
    }
    /// Makes the transaction depend on an object that was only read: it is refused if that object has changed in the
    /// meantime. Written objects are always checked.
    pub fn require_unchanged(&mut self, key: Key) {
        self.requires.insert(key);
    }

    /// Returns the changes in order; an object may occur more than once.
    pub fn changes(&self) -> &[Change] {
        &self.changes
    }
    /// Returns the services that were created or updated after the first `start` changes.
    pub(crate) fn services_changed_since(&self, start: usize) -> BTreeSet<ServiceId> {
        let id = |change: &Change| {
            if let Change::PutService(service, _) = change { Some(service.id) } else { None }
        };
        self.changes[start..].iter().filter_map(id).collect()
    }
    /// Returns the number of changes.
    pub fn len(&self) -> usize {
        self.changes.len()
    }
    /// True if nothing was changed.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Returns the object before each change.
    pub(crate) fn before(&self) -> &[Option<Object>] {
        &self.before
    }

    /// Returns the objects of [`Draft::require_unchanged`].
    pub(crate) fn required(&self) -> &BTreeSet<Key> {
        &self.requires
    }
    /// Repeats a change of another draft.
    pub(crate) fn repeat(&mut self, change: &Change) -> bool {
        match change.object() {
            Some(object) => self.put(object),
            None => self.delete(change.key(), change.clone()),
        }
    }

    /// Returns a checkpoint for [`Draft::rollback`].
    pub fn checkpoint(&self) -> Checkpoint {
        let rest = self.view.without_tasks();
        Checkpoint { rest, changes: self.changes.len(), requires: self.requires.clone() }
    }
    /// Discards all changes since `to`.
    pub fn rollback(&mut self, to: Checkpoint) {
        let changes = self.changes.drain(to.changes..).map(|change| change.key());
        self.view.undo(to.rest, changes.zip(self.before.drain(to.changes..)));
        self.requires = to.requires;
    }

    fn put(&mut self, mut object: Object) -> bool {
        let key = object.key();
        let old = self.view.get(&key);
        if let Some(old) = &old {
            share_spec(old, &mut object);
            object.set_meta(old.meta());
            object.date_spec(Some(old));
            if object == *old {
                return false;
            }
        }
        // An object that is deleted and created again in one draft counts as updated when the transaction is applied.
        let created_at = match &old {
            Some(old) => old.meta().created_at,
            None => self.base.get(&key).map_or(self.now, |first| first.meta().created_at),
        };
        object.set_meta(Meta { version: self.base.version() + 1, created_at, updated_at: self.now });
        // The store does the same when it applies the transaction.
        object.date_spec(self.base.get(&key).as_ref());
        self.changes.push(match object.clone() {
            Object::Cluster(cluster) => Change::PutCluster(cluster),
            Object::Node(node) => Change::PutNode(node),
            Object::Network(network) => Change::PutNetwork(network),
            Object::Service(service) => Change::PutService(service, KeptVersions(0)),
            Object::Task(task) => Change::PutTask(task, SpecSource::Inline),
            Object::Data(data) => Change::PutData(data),
            Object::Volume(volume) => Change::PutVolume(volume),
            Object::Stack(stack) => Change::PutStack(stack),
        });
        self.before.push(old);
        self.view.put(object);
        true
    }

    fn delete(&mut self, key: Key, change: Change) -> bool {
        let Some(old) = self.view.get(&key) else { return false };
        self.view.delete(&key);
        self.changes.push(change);
        self.before.push(Some(old));
        true
    }

    /// Returns the transaction: one change for each object, in an order in which each can be applied. The exception is a
    /// [`handover`].
    pub fn into_transaction(self) -> Transaction {
        let Draft { view, now, changes, before, mut requires, base, .. } = self;
        // By object, then in order: the first change has the original object, the last one the final one.
        let mut order: Vec<(Key, usize)> = changes.iter().map(Change::key).zip(0..).collect();
        order.sort_unstable();
        let mut changes: Vec<Option<Change>> = changes.into_iter().map(Some).collect();
        let (mut changed, mut versions) = (Vec::new(), Vec::new());
        for of_one in order.chunk_by(|a, b| a.0 == b.0) {
            let (Some((key, first)), Some((_, last))) = (of_one.first(), of_one.last()) else { continue };
            let was = before[*first].as_ref();
            match changes[*last].take() {
                // Created and deleted within this draft: nothing to apply.
                Some(change) if change.is_delete() && was.is_none() => continue,
                Some(Change::PutService(service, _)) => changed.push(without_kept(was, service)),
                Some(change) => changed.push(with_source(was, &view, change)),
                None => continue,
            }
            requires.remove(key);
            versions.push((*key, was.map_or(0, |was| was.meta().version)));
        }
        changed.sort_by_key(turn);
        changed.splice(..0, handovers(&base, &changed));
        versions.extend(requires.into_iter().map(|key| (key, base.version_of(&key))));
        versions.sort_unstable();
        Transaction { at: now, requires: versions, changes: changed }
    }
}

/// Returns the rank of a change in the transaction: names are released before other objects take them, and objects that
/// services use are deleted after the services have released them.
fn turn(change: &Change) -> u8 {
    match change {
        Change::DeleteNode(_) | Change::DeleteService(_) | Change::DeleteTask(_) | Change::DeleteStack(_) => {
            0
        }
        Change::PutService(..) => 1,
        Change::DeleteNetwork(_) | Change::DeleteData(_) | Change::DeleteVolume(_) => 2,
        Change::PutData(data) if data.is_superseded => 2,
        Change::PutCluster(_)
        | Change::PutNode(_)
        | Change::PutNetwork(_)
        | Change::PutTask(..)
        | Change::PutData(_)
        | Change::PutVolume(_)
        | Change::PutStack(_) => 3,
    }
}

/// Returns the changes by which services release the ports and domains that others take in these changes.
fn handovers(base: &View, changes: &[Change]) -> Vec<Change> {
    let written = changes.iter().filter_map(|change| match change {
        Change::PutService(service, _) => Some(service),
        _ => None,
    });
    let release = |next: &Arc<Service>| {
        let holder = base.service(&next.id)?;
        let others = written.clone().filter(|other| other.id != next.id).map(|other| &other.spec);
        let released = handover::released(holder, Some(&next.spec), others)?;
        Some(without_kept(Some(&Object::Service(holder.clone())), Arc::new(released)))
    };
    written.clone().filter_map(release).collect()
}

/// Makes equal specs share one `Arc`, so that copies do not pile up.
fn share_spec(old: &Object, new: &mut Object) {
    let (Object::Task(old), Object::Task(task)) = (old, new) else { return };
    if !Arc::ptr_eq(&task.spec, &old.spec) && task.spec == old.spec {
        Arc::make_mut(task).spec = old.spec.clone();
    }
}

/// Returns the change of a service without the versions that the store has already.
fn without_kept(was: Option<&Object>, mut service: Arc<Service>) -> Change {
    let Some(Object::Service(old)) = was else { return Change::PutService(service, KeptVersions(0)) };
    let is_kept = |count: &usize| service.versions.starts_with(&old.versions[old.versions.len() - *count..]);
    let kept = (1..=old.versions.len()).rev().find(is_kept).unwrap_or(0);
    if kept > 0 {
        Arc::make_mut(&mut service).versions.drain(..kept);
    }
    Change::PutService(service, KeptVersions(kept))
}

/// Sets which part of a task the encoder may omit.
fn with_source(was: Option<&Object>, view: &View, change: Change) -> Change {
    let Change::PutTask(task, _) = change else { return change };
    let unchanged = match was {
        Some(Object::Task(old)) => {
            old.spec == task.spec && old.service_annotations == task.service_annotations
        }
        _ => false,
    };
    let of_service = |service: &Arc<Service>| {
        service.spec_version == task.spec_version
            && service.spec.task == task.spec
            && service.spec.annotations == *task.service_annotations
    };
    let source = if unchanged {
        SpecSource::Unchanged
    } else if view.service(&task.service).is_some_and(of_service) {
        SpecSource::OfService
    } else {
        SpecSource::Inline
    };
    Change::PutTask(task, source)
}
