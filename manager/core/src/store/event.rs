//! Event: the effect of an applied transaction on one object.
//!
//! Reads:   nothing.
//! Writes:  nothing: defines plain values.
//! Never:   contains the reason of a change.
//! Start:   [`Event`].

use std::sync::Arc;

use swarm_types::cluster::Cluster;
use swarm_types::data::DataObject;
use swarm_types::meta::Meta;
use swarm_types::network::Network;
use swarm_types::node::Node;
use swarm_types::service::Service;
use swarm_types::stack::Stack;
use swarm_types::task::Task;
use swarm_types::volume::Volume;

use super::transaction::Key;

/// Any stored object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Object {
    Cluster(Arc<Cluster>),
    Node(Arc<Node>),
    Network(Arc<Network>),
    Service(Arc<Service>),
    Task(Arc<Task>),
    Data(Arc<DataObject>),
    Volume(Arc<Volume>),
    Stack(Arc<Stack>),
}

impl Object {
    /// Returns the key of the object in the store.
    pub fn key(&self) -> Key {
        match self {
            Object::Cluster(_) => Key::Cluster,
            Object::Node(node) => Key::Node(node.id),
            Object::Network(network) => Key::Network(network.id),
            Object::Service(service) => Key::Service(service.id),
            Object::Task(task) => Key::Task(task.id),
            Object::Data(data) => Key::Data(data.id),
            Object::Volume(volume) => Key::Volume(volume.id),
            Object::Stack(stack) => Key::Stack(stack.id),
        }
    }
    /// Returns the version and the timestamps.
    pub fn meta(&self) -> Meta {
        match self {
            Object::Cluster(cluster) => cluster.meta,
            Object::Node(node) => node.meta,
            Object::Network(network) => network.meta,
            Object::Service(service) => service.meta,
            Object::Task(task) => task.meta,
            Object::Data(data) => data.meta,
            Object::Volume(volume) => volume.meta,
            Object::Stack(stack) => stack.meta,
        }
    }
    /// Replaces the [`Meta`]. Copies the object only if it is shared.
    pub(super) fn set_meta(&mut self, meta: Meta) {
        match self {
            Object::Cluster(cluster) => Arc::make_mut(cluster).meta = meta,
            Object::Node(node) => Arc::make_mut(node).meta = meta,
            Object::Network(network) => Arc::make_mut(network).meta = meta,
            Object::Service(service) => Arc::make_mut(service).meta = meta,
            Object::Task(task) => Arc::make_mut(task).meta = meta,
            Object::Data(data) => Arc::make_mut(data).meta = meta,
            Object::Volume(volume) => Arc::make_mut(volume).meta = meta,
            Object::Stack(stack) => Arc::make_mut(stack).meta = meta,
        }
    }

    /// Sets the version in which the spec last changed: that of `old` if the spec is equal, otherwise the current one.
    pub(super) fn date_spec(&mut self, old: Option<&Object>) {
        match (self, old) {
            (Object::Node(new), Some(Object::Node(old))) if new.spec == old.spec => {
                Arc::make_mut(new).spec_at = old.spec_at;
            }
            (Object::Service(new), Some(Object::Service(old))) if new.spec == old.spec => {
                Arc::make_mut(new).spec_at = old.spec_at;
            }
            (Object::Node(new), _) => Arc::make_mut(new).spec_at = new.meta.version,
            (Object::Service(new), _) => Arc::make_mut(new).spec_at = new.meta.version,
            (
                Object::Cluster(_)
                | Object::Network(_)
                | Object::Task(_)
                | Object::Data(_)
                | Object::Volume(_)
                | Object::Stack(_),
                _,
            ) => {}
        }
    }
}

/// Change of one object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The object was created.
    Created(Object),
    /// The object was updated.
    Updated {
        /// The object before the change.
        old: Object,
        /// The object after the change; same kind and id.
        new: Object,
    },
    /// The object was deleted; this is its last state.
    Deleted(Object),
}

impl Event {
    /// Returns the key of the changed object.
    pub fn key(&self) -> Key {
        self.latest().key()
    }
    /// Returns the current object, or the last state of a deleted one.
    pub fn latest(&self) -> &Object {
        match self {
            Event::Created(object) | Event::Updated { new: object, .. } | Event::Deleted(object) => object,
        }
    }
    /// Returns the current object; none if it was deleted.
    pub fn now(&self) -> Option<&Object> {
        match self {
            Event::Created(object) | Event::Updated { new: object, .. } => Some(object),
            Event::Deleted(_) => None,
        }
    }
    /// Returns the object before the change; none if it was created.
    pub fn before(&self) -> Option<&Object> {
        match self {
            Event::Created(_) => None,
            Event::Updated { old: object, .. } | Event::Deleted(object) => Some(object),
        }
    }
}
