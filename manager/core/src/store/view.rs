//! View: all objects at one version; immutable, cheap to clone and to query.
//!
//! Reads:   all tables.
//! Writes:  nothing that others see: a change creates another view, which shares the unchanged parts.
//! Never:   iterates in an order that depends on anything but ids.
//! Start:   [`View`].

use std::sync::Arc;

use swarm_types::cluster::Cluster;
use swarm_types::data::{DataKind, DataObject};
use swarm_types::domain::Domain;
use swarm_types::id::{DataId, NetworkId, NodeId, ServiceId, StackId, TaskId, VolumeId};
use swarm_types::meta::Annotations;
use swarm_types::network::Network;
use swarm_types::node::Node;
use swarm_types::service::Service;
use swarm_types::stack::Stack;
use swarm_types::task::Task;
use swarm_types::time::Timestamp;
use swarm_types::volume::Volume;

use super::event::Object;
use super::index::{Index, SlotKey};
use super::table::Table;
use super::transaction::Key;

/// All objects at one version.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct View {
    pub(super) version: u64,
    pub(super) newest_time: Timestamp,
    cluster: Option<Arc<Cluster>>,
    nodes: Table<NodeId, Arc<Node>>,
    networks: Table<NetworkId, Arc<Network>>,
    network_names: Table<String, NetworkId>,
    ingress_networks: Table<NetworkId, ()>,
    services: Table<ServiceId, ServiceRow>,
    /// Services by name in lower case.
    names: Table<String, ServiceId>,
    tasks: Index,
    data: Table<DataId, Arc<DataObject>>,
    /// Newest version of each secret and config, by name in lower case.
    data_names: Table<(DataKind, String), DataId>,
    volumes: Table<VolumeId, Arc<Volume>>,
    volume_names: Table<String, VolumeId>,
    stacks: Table<StackId, Arc<Stack>>,
}

/// A service, and its annotations as shared by its tasks.
#[derive(Debug, Clone, PartialEq)]
struct ServiceRow {
    service: Arc<Service>,
    annotations: Arc<Annotations>,
}

impl View {
    /// Version of the last applied transaction.
    pub fn version(&self) -> u64 {
        self.version
    }
    /// The newest time of any applied transaction: no leader's clock may start before it.
    pub fn newest_time(&self) -> Timestamp {
        self.newest_time
    }
    /// The cluster; none before it is created.
    pub fn cluster(&self) -> Option<&Arc<Cluster>> {
        self.cluster.as_ref()
    }
    /// The node with this id.
    pub fn node(&self, id: &NodeId) -> Option<&Arc<Node>> {
        self.nodes.get(id)
    }
    /// All nodes, by id.
    pub fn nodes(&self) -> impl Iterator<Item = &Arc<Node>> + use<'_> {
        self.nodes.values()
    }
    /// Number of nodes.
    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }
    /// The network with this id.
    pub fn network(&self, id: &NetworkId) -> Option<&Arc<Network>> {
        self.networks.get(id)
    }
    /// All networks, by id.
    pub fn networks(&self) -> impl Iterator<Item = &Arc<Network>> + use<'_> {
        self.networks.values()
    }
    /// The network of this name.
    pub fn network_by_name(&self, name: &str) -> Option<&Arc<Network>> {
        self.network(self.network_names.get(&name.to_owned())?)
    }
    /// Networks whose id starts with `prefix`, by id.
    pub fn networks_by_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<Network>> {
        let from = self.networks.range_from(&NetworkId::new(prefix));
        from.take_while(move |(id, _)| id.as_str().starts_with(prefix)).map(|(_, network)| network)
    }
    /// The ingress network, if there is one.
    pub fn ingress_network(&self) -> Option<&Arc<Network>> {
        self.network(self.ingress_networks.keys().next()?)
    }
    /// The service with this id.
    pub fn service(&self, id: &ServiceId) -> Option<&Arc<Service>> {
        self.services.get(id).map(|row| &row.service)
    }
    /// The secret or config with this id.
    pub fn data_object(&self, id: &DataId) -> Option<&Arc<DataObject>> {
        self.data.get(id)
    }
    /// All secrets and configs, by id, older versions included.
    pub fn data(&self) -> impl Iterator<Item = &Arc<DataObject>> + use<'_> {
        self.data.values()
    }
    /// The newest version of the secret or config of this name, ignoring case.
    pub fn data_by_name(&self, kind: DataKind, name: &str) -> Option<&Arc<DataObject>> {
        self.data_object(self.data_names.get(&(kind, name.to_lowercase()))?)
    }
    /// Secrets or configs whose id starts with `prefix`, by id.
    pub fn data_by_prefix<'a>(
        &'a self,
        kind: DataKind,
        prefix: &'a str,
    ) -> impl Iterator<Item = &'a Arc<DataObject>> {
        let from = self.data.range_from(&DataId::new(prefix));
        let found = from.take_while(move |(id, _)| id.as_str().starts_with(prefix)).map(|(_, data)| data);
        found.filter(move |data| data.kind == kind)
    }
    /// Name of a node for display; its id if the node was removed.
    pub fn node_name(&self, id: &NodeId) -> String {
        // A node that joins has no name until its daemon has connected.
        let name = self.node(id).map(|node| node.display_name()).filter(|name| !name.is_empty());
        name.map_or_else(|| id.to_string(), str::to_owned)
    }
    /// The volume with this id.
    pub fn volume(&self, id: &VolumeId) -> Option<&Arc<Volume>> {
        self.volumes.get(id)
    }
    /// All volumes, by id.
    pub fn volumes(&self) -> impl Iterator<Item = &Arc<Volume>> + use<'_> {
        self.volumes.values()
    }
    /// The volume of this name.
    pub fn volume_by_name(&self, name: &str) -> Option<&Arc<Volume>> {
        self.volume(self.volume_names.get(&name.to_owned())?)
    }
    /// The record of the stack with this id.
    pub fn stack(&self, id: &StackId) -> Option<&Arc<Stack>> {
        self.stacks.get(id)
    }
    /// The record of the stack of this name.
    pub fn stack_by_name(&self, name: &str) -> Option<&Arc<Stack>> {
        self.stack(&Stack::id_of(name)).filter(|stack| stack.name == name)
    }
    /// The records of all stacks, by id.
    pub fn stacks(&self) -> impl Iterator<Item = &Arc<Stack>> + use<'_> {
        self.stacks.values()
    }
    /// All services, by id.
    pub fn services(&self) -> impl Iterator<Item = &Arc<Service>> + use<'_> {
        self.services.values().map(|row| &row.service)
    }
    /// The service of this name, ignoring case.
    pub fn service_by_name(&self, name: &str) -> Option<&Arc<Service>> {
        self.service(self.names.get(&name.to_lowercase())?)
    }
    /// Another service than this one that has the domain. The web interface has all paths of its name.
    pub fn other_with_domain(&self, id: &ServiceId, domain: &Domain) -> Option<&Arc<Service>> {
        let has = |other: &&Arc<Service>| {
            let mut of_name = other.spec.domains.iter().filter(|theirs| theirs.name == domain.name);
            of_name.any(|theirs| theirs.clashes(domain) || other.spec.task.container.is_web_interface())
        };
        self.services().filter(|other| other.id != *id).find(has)
    }
    /// Annotations of a service as shared by all its tasks: use this `Arc` for new tasks.
    pub fn service_annotations(&self, id: &ServiceId) -> Option<&Arc<Annotations>> {
        self.services.get(id).map(|row| &row.annotations)
    }
    /// The task with this id.
    pub fn task(&self, id: &TaskId) -> Option<&Arc<Task>> {
        self.tasks.get(id)
    }
    /// All tasks, by id.
    pub fn tasks(&self) -> impl Iterator<Item = &Arc<Task>> + use<'_> {
        self.tasks.all()
    }
    /// Number of tasks.
    pub fn task_count(&self) -> usize {
        self.tasks.len()
    }
    /// A service's tasks, by slot, then id (a global service's: by node, then id).
    pub fn tasks_of_service(&self, id: &ServiceId) -> impl Iterator<Item = &Arc<Task>> + use<'_> {
        self.tasks.of_service(id)
    }
    /// Number of tasks of a service, ended ones included.
    pub fn task_count_of_service(&self, id: &ServiceId) -> usize {
        self.tasks.count_of_service(id)
    }
    /// The tasks of one slot, by id.
    pub fn tasks_of_slot(&self, id: &ServiceId, slot: SlotKey) -> impl Iterator<Item = &Arc<Task>> + use<'_> {
        self.tasks.of_slot(id, slot)
    }
    /// A node's tasks, by id.
    pub fn tasks_on_node(&self, id: &NodeId) -> impl Iterator<Item = &Arc<Task>> + use<'_> {
        self.tasks.on_node(id)
    }
    /// Services that have tasks, by id; includes removed services.
    pub fn services_with_tasks(&self) -> impl Iterator<Item = &ServiceId> + use<'_> {
        self.tasks.services_with_tasks()
    }
    /// Services whose id starts with `prefix`, by id.
    pub fn services_by_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<Service>> {
        let from = self.services.range_from(&ServiceId::new(prefix));
        from.take_while(move |(id, _)| id.as_str().starts_with(prefix)).map(|(_, row)| &row.service)
    }
    /// Nodes whose id starts with `prefix`, by id.
    pub fn nodes_by_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<Node>> {
        let from = self.nodes.range_from(&NodeId::new(prefix));
        from.take_while(move |(id, _)| id.as_str().starts_with(prefix)).map(|(_, node)| node)
    }
    /// Tasks whose id starts with `prefix`, by id.
    pub fn tasks_by_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<Task>> {
        let from = self.tasks.from(&TaskId::new(prefix));
        from.take_while(move |(id, _)| id.as_str().starts_with(prefix)).map(|(_, task)| task)
    }
    /// Returns the object with this key.
    pub fn get(&self, key: &Key) -> Option<Object> {
        match key {
            Key::Cluster => self.cluster.clone().map(Object::Cluster),
            Key::Node(id) => self.node(id).cloned().map(Object::Node),
            Key::Network(id) => self.network(id).cloned().map(Object::Network),
            Key::Service(id) => self.service(id).cloned().map(Object::Service),
            Key::Task(id) => self.task(id).cloned().map(Object::Task),
            Key::Data(id) => self.data_object(id).cloned().map(Object::Data),
            Key::Volume(id) => self.volume(id).cloned().map(Object::Volume),
            Key::Stack(id) => self.stack(id).cloned().map(Object::Stack),
        }
    }
    /// Version of an object; 0 if it does not exist.
    pub fn version_of(&self, key: &Key) -> u64 {
        let meta = match key {
            Key::Cluster => self.cluster.as_ref().map(|cluster| cluster.meta),
            Key::Node(id) => self.node(id).map(|node| node.meta),
            Key::Network(id) => self.network(id).map(|network| network.meta),
            Key::Service(id) => self.service(id).map(|service| service.meta),
            Key::Task(id) => self.task(id).map(|task| task.meta),
            Key::Data(id) => self.data_object(id).map(|data| data.meta),
            Key::Volume(id) => self.volume(id).map(|volume| volume.meta),
            Key::Stack(id) => self.stack(id).map(|stack| stack.meta),
        };
        meta.map_or(0, |meta| meta.version)
    }

    /// Returns the view without its tasks: small, so that this copy may be kept while the original is changed.
    pub(super) fn without_tasks(&self) -> View {
        View {
            version: self.version,
            newest_time: self.newest_time,
            cluster: self.cluster.clone(),
            nodes: self.nodes.clone(),
            networks: self.networks.clone(),
            network_names: self.network_names.clone(),
            ingress_networks: self.ingress_networks.clone(),
            services: self.services.clone(),
            names: self.names.clone(),
            tasks: Index::default(),
            data: self.data.clone(),
            data_names: self.data_names.clone(),
            volumes: self.volumes.clone(),
            volume_names: self.volume_names.clone(),
            stacks: self.stacks.clone(),
        }
    }

    /// Restores the state in which `rest` was taken by [`View::without_tasks`]. `writes` are the objects before each
    /// write since then, in order.
    pub(super) fn undo(
        &mut self,
        rest: View,
        writes: impl DoubleEndedIterator<Item = (Key, Option<Object>)>,
    ) {
        for (key, before) in writes.rev() {
            match (key, before) {
                (_, Some(Object::Task(task))) => drop(self.tasks.put(task)),
                (Key::Task(id), None) => drop(self.tasks.delete(&id)),
                _ => {}
            }
        }
        let tasks = std::mem::take(&mut self.tasks);
        *self = View { tasks, ..rest };
    }

    /// Inserts an object unchanged.
    pub(super) fn put(&mut self, object: Object) {
        match object {
            Object::Cluster(cluster) => self.cluster = Some(cluster),
            Object::Node(node) => drop(self.nodes.insert(node.id, node)),
            Object::Network(network) => self.put_network(network),
            Object::Service(service) => self.put_service(service),
            Object::Task(task) => drop(self.tasks.put(task)),
            Object::Data(data) => self.put_data(data),
            Object::Stack(stack) => drop(self.stacks.insert(stack.id, stack)),
            Object::Volume(volume) => {
                // Volumes cannot be renamed.
                self.volume_names.insert(volume.spec.annotations.name.clone(), volume.id);
                self.volumes.insert(volume.id, volume);
            }
        }
    }

    fn put_data(&mut self, data: Arc<DataObject>) {
        let name = (data.kind, data.spec.annotations.name.to_lowercase());
        if !data.is_superseded {
            self.data_names.insert(name, data.id);
        } else if self.data_names.get(&name) == Some(&data.id) {
            self.data_names.remove(&name);
        }
        self.data.insert(data.id, data);
    }

    fn put_network(&mut self, network: Arc<Network>) {
        self.network_names.insert(network.spec.annotations.name.clone(), network.id);
        match network.spec.ingress {
            true => self.ingress_networks.insert(network.id, ()),
            false => self.ingress_networks.remove(&network.id),
        };
        self.networks.insert(network.id, network);
    }

    fn put_service(&mut self, service: Arc<Service>) {
        let old = self.services.get(&service.id).cloned();
        if let Some(old) = &old {
            self.delete_name(&old.service);
        }
        let annotations = match old {
            Some(old) if *old.annotations == service.spec.annotations => old.annotations,
            _ => Arc::new(service.spec.annotations.clone()),
        };
        self.names.insert(service.spec.annotations.name.to_lowercase(), service.id);
        self.services.insert(service.id, ServiceRow { service, annotations });
    }

    fn delete_name(&mut self, service: &Service) {
        let name = service.spec.annotations.name.to_lowercase();
        if self.names.get(&name) == Some(&service.id) {
            self.names.remove(&name);
        }
    }

    /// Deletes an object. The cluster cannot be deleted.
    pub(super) fn delete(&mut self, key: &Key) {
        match key {
            Key::Cluster => {}
            Key::Node(id) => drop(self.nodes.remove(id)),
            Key::Stack(id) => drop(self.stacks.remove(id)),
            Key::Network(id) => {
                // Networks cannot be renamed: the name is still that of the insertion.
                if let Some(network) = self.networks.remove(id) {
                    self.network_names.remove(&network.spec.annotations.name);
                    self.ingress_networks.remove(id);
                }
            }
            Key::Service(id) => {
                if let Some(row) = self.services.remove(id) {
                    self.delete_name(&row.service);
                }
            }
            Key::Task(id) => drop(self.tasks.delete(id)),
            Key::Data(id) => {
                let Some(data) = self.data.remove(id) else { return };
                let name = (data.kind, data.spec.annotations.name.to_lowercase());
                if self.data_names.get(&name) == Some(id) {
                    self.data_names.remove(&name);
                }
            }
            Key::Volume(id) => {
                if let Some(volume) = self.volumes.remove(id) {
                    self.volume_names.remove(&volume.spec.annotations.name);
                }
            }
        }
    }
}
