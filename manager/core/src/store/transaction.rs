//! Transaction: changes that take effect together or not at all, and the object versions that they depend on.
//!
//! Reads:   nothing.
//! Writes:  nothing: defines plain values, which the log contains.
//! Never:   contains a reason; depends on the clock of the manager that applies it.
//! Start:   [`Transaction`].

use std::fmt;
use std::sync::Arc;

use swarm_types::cluster::Cluster;
use swarm_types::data::DataObject;
use swarm_types::id::{DataId, NetworkId, NodeId, ServiceId, StackId, TaskId, VolumeId};
use swarm_types::network::Network;
use swarm_types::node::Node;
use swarm_types::service::Service;
use swarm_types::stack::Stack;
use swarm_types::task::Task;
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;

use super::event::Object;

/// Key of a stored object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    Cluster,
    Node(NodeId),
    Network(NetworkId),
    Service(ServiceId),
    Task(TaskId),
    Data(DataId),
    Volume(VolumeId),
    Stack(StackId),
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Key::Cluster => f.write_str("cluster"),
            Key::Node(id) => write!(f, "node {id}"),
            Key::Network(id) => write!(f, "network {id}"),
            Key::Service(id) => write!(f, "service {id}"),
            Key::Task(id) => write!(f, "task {id}"),
            Key::Data(id) => write!(f, "secret or config {id}"),
            Key::Volume(id) => write!(f, "volume {id}"),
            Key::Stack(id) => write!(f, "stack {id}"),
        }
    }
}

/// Part of a task that the encoder omits, because [`Store::apply`](super::Store::apply) finds it in the store. After
/// decoding, `spec` and `service_annotations` of such a task are empty. After applying, they are shared with other
/// tasks, which is why a million tasks fit into memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum SpecSource {
    /// Nothing is omitted.
    #[default]
    Inline,
    /// Spec and annotations are the current ones of the service, which has the task's `spec_version`.
    OfService,
    /// Spec and annotations are those of the stored task.
    Unchanged,
}

/// Number of the newest versions of the stored service that stay. They come before those in the change, which lacks them:
/// with all versions of each service, the deploy of a large stack would not fit into an entry of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct KeptVersions(pub usize);

/// One object written or deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    PutCluster(Arc<Cluster>),
    PutNode(Arc<Node>),
    PutNetwork(Arc<Network>),
    PutService(Arc<Service>, KeptVersions),
    PutTask(Arc<Task>, SpecSource),
    PutData(Arc<DataObject>),
    PutVolume(Arc<Volume>),
    PutStack(Arc<Stack>),
    DeleteNode(NodeId),
    DeleteNetwork(NetworkId),
    DeleteService(ServiceId),
    DeleteTask(TaskId),
    DeleteData(DataId),
    DeleteVolume(VolumeId),
    DeleteStack(StackId),
}

impl Change {
    /// Returns the key of the changed object.
    pub fn key(&self) -> Key {
        match self {
            Change::PutCluster(_) => Key::Cluster,
            Change::PutNode(node) => Key::Node(node.id),
            Change::PutNetwork(network) => Key::Network(network.id),
            Change::PutService(service, _) => Key::Service(service.id),
            Change::PutTask(task, _) => Key::Task(task.id),
            Change::PutData(data) => Key::Data(data.id),
            Change::PutVolume(volume) => Key::Volume(volume.id),
            Change::PutStack(stack) => Key::Stack(stack.id),
            Change::DeleteNode(id) => Key::Node(*id),
            Change::DeleteNetwork(id) => Key::Network(*id),
            Change::DeleteService(id) => Key::Service(*id),
            Change::DeleteTask(id) => Key::Task(*id),
            Change::DeleteData(id) => Key::Data(*id),
            Change::DeleteVolume(id) => Key::Volume(*id),
            Change::DeleteStack(id) => Key::Stack(*id),
        }
    }
    /// True if the change deletes the object.
    pub fn is_delete(&self) -> bool {
        self.object().is_none()
    }
    /// Returns the object after the change; none if it is deleted.
    pub fn object(&self) -> Option<Object> {
        self.clone().into_object()
    }
    /// Converts the change into its object, without a second reference to it.
    pub fn into_object(self) -> Option<Object> {
        match self {
            Change::PutCluster(cluster) => Some(Object::Cluster(cluster)),
            Change::PutNode(node) => Some(Object::Node(node)),
            Change::PutNetwork(network) => Some(Object::Network(network)),
            Change::PutService(service, _) => Some(Object::Service(service)),
            Change::PutTask(task, _) => Some(Object::Task(task)),
            Change::PutData(data) => Some(Object::Data(data)),
            Change::PutVolume(volume) => Some(Object::Volume(volume)),
            Change::PutStack(stack) => Some(Object::Stack(stack)),
            Change::DeleteNode(_)
            | Change::DeleteNetwork(_)
            | Change::DeleteService(_)
            | Change::DeleteTask(_)
            | Change::DeleteData(_)
            | Change::DeleteVolume(_)
            | Change::DeleteStack(_) => None,
        }
    }
}

/// Changes that take effect together or not at all.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Transaction {
    /// Time of the decision, by the leader's clock: the timestamp of the changed objects.
    pub at: Timestamp,
    /// Versions that these objects must still have; 0 if the object must not exist.
    pub requires: Vec<(Key, u64)>,
    /// Changes in an order in which each can be applied: one for each object, and two for a service that hands over a port or domain.
    pub changes: Vec<Change>,
}
