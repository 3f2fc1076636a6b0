//! Allocator: assigns network resources, such as addresses and ports, to nodes, services and tasks.
//!
//! Reads:   the cluster, networks, nodes, services, tasks.
//! Writes:  Node.index, Node.entry, Node.standalone; Service.endpoint; Task.attachments with Task.status NEW ->
//!          PENDING, or the reason why it waits; Task.desired_state of a task that has the address which its successor
//!          needs; Network.released, Network.released_by, Network.last_given; Cluster.key_epoch; the ingress network of
//!          a cluster that is older than networks.
//! Never:   decides where a task may run; releases a virtual address while its network is wanted.
//! Start:   [`Allocator::plan`](crate::control_loop::ControlLoop::plan).
//!
//! Services without networks and ports, and their tasks, cause no work here. The cost of assigning an address does not
//! depend on how many are in use.

pub mod address;
pub mod demand;
pub(crate) mod endpoint;
mod node;
pub mod port;
mod range;
mod standalone;
pub mod subnet;
mod task;
mod waiting;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use swarm_types::cluster::Cluster;
use swarm_types::id::{NetworkId, NodeId, ServiceId, TaskId};
use swarm_types::network::{Network, NetworkDriver};
use swarm_types::service::Service;
use swarm_types::task::Task;
use swarm_types::task::state::TaskState;

use crate::context::Context;
use crate::control_loop::{ControlLoop, Wake};
use crate::plan::Plan;
use crate::reason::Reason;
use crate::store::{Event, Object, View};
use address::{Addresses, Owner, Releases, free_again};
use node::Indexes;
use port::Ports;
use waiting::{Blocker, Waiting};

/// The control loop. Its records follow from the networks, nodes, services and tasks; besides them it keeps the objects
/// to check next, and what tasks wait for.
#[derive(Debug, Clone, Default)]
pub struct Allocator {
    addresses: Addresses,
    ports: Ports,
    indexes: Indexes,
    dirty: Dirty,
    /// Services that cannot get everything they want, with the reason.
    blocked: BTreeMap<ServiceId, String>,
    waiting: Waiting,
    /// Services with a virtual address on a network that only older tasks are on.
    outgoing: BTreeSet<ServiceId>,
    /// Networks on which this pass has assigned addresses.
    given: BTreeSet<NetworkId>,
    /// Nodes without an address on the ingress network, which had none left.
    without_entry: BTreeSet<NodeId>,
}

/// Objects to check.
#[derive(Debug, Clone, Default)]
struct Dirty {
    /// True if the ingress network changed: all nodes must be checked.
    ingress: bool,
    /// True if a macvlan network, or the address of a host, changed: all nodes must be checked.
    wires: bool,
    /// True if ports were released.
    ports: bool,
    networks: BTreeSet<NetworkId>,
    nodes: BTreeSet<NodeId>,
    services: BTreeSet<ServiceId>,
    tasks: BTreeSet<TaskId>,
}

/// Error: the plan has no room for more changes.
struct Full;

fn is_new(task: &Task) -> bool {
    task.status.state == TaskState::New && task.is_wanted()
}

impl ControlLoop for Allocator {
    fn restore(view: &View) -> Allocator {
        let mut this = Allocator::default();
        (this.dirty.ingress, this.dirty.wires) = (true, true);
        view.networks().for_each(|n| this.put_network(n.id, Some(n)));
        for node in view.nodes() {
            this.indexes.put(node.id, node.index);
            this.addresses.put(Owner::Standalone(node.id), standalone::held(node));
            this.dirty.nodes.insert(node.id);
        }
        view.services().for_each(|s| this.put_service(s));
        view.tasks().for_each(|t| this.put_task(t));
        this
    }

    fn observe(&mut self, event: &Event) {
        match (event.latest(), event.now().is_some()) {
            (Object::Cluster(_) | Object::Data(_) | Object::Volume(_) | Object::Stack(_), _) => {}
            (Object::Network(network), there) => {
                self.dirty.ingress |= network.spec.ingress
                    && !matches!(event, Event::Updated { old: Object::Network(old), .. } if old.subnets == network.subnets);
                self.dirty.wires |= network.spec.driver == NetworkDriver::Macvlan;
                self.put_network(network.id, there.then_some(network));
                self.dirty.services.extend(&self.outgoing);
            }
            (Object::Node(node), true) => {
                self.indexes.put(node.id, node.index);
                self.dirty.wires |= node::has_moved(event, node);
                self.addresses.put(Owner::Standalone(node.id), standalone::held(node));
                if node.index == 0 || node.entry.is_empty() || !standalone::is_settled(node) {
                    self.dirty.nodes.insert(node.id);
                }
            }
            (Object::Node(node), false) => {
                self.indexes.put(node.id, 0);
                self.addresses.put(Owner::Node(node.id), Vec::new());
                self.addresses.put(Owner::Standalone(node.id), Vec::new());
                self.addresses.put(Owner::Host(node.id), Vec::new());
                self.without_entry.remove(&node.id);
            }
            (Object::Service(service), true) => self.put_service(service),
            (Object::Service(service), false) => {
                self.dirty.ports |= self.ports.put(service.id, &[]);
                self.addresses.put(Owner::Service(service.id), Vec::new());
                self.blocked.remove(&service.id);
                self.outgoing.remove(&service.id);
                // Tasks do not need any more what the removed service did not get.
                self.waiting.open(Blocker::Service(service.id));
            }
            (Object::Task(task), true) => self.put_task(task),
            (Object::Task(task), false) => {
                self.dirty.services.extend(self.outgoing.get(&task.service));
                if !task.attachments.is_empty() {
                    self.addresses.put(Owner::Task(task.id), Vec::new());
                }
                self.waiting.forget(&task.id);
            }
        }
    }

    fn plan(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Wake {
        self.addresses.expire(ctx.now);
        let keys = self.look_at_cluster(plan, ctx);
        let looked = self.look_at_all(plan, ctx);
        self.write_last_given(plan);
        if looked.is_err() {
            return Wake::Now;
        }
        self.addresses.next_end().map_or(Wake::Never, Wake::At).min(keys)
    }
}

impl Allocator {
    fn put_network(&mut self, id: NetworkId, network: Option<&Arc<Network>>) {
        self.addresses.put_network(id, network);
        if network.is_some_and(|n| !n.released.is_empty()) {
            self.dirty.networks.insert(id);
        }
    }

    fn put_service(&mut self, service: &Service) {
        self.dirty.ports |= self.ports.put(service.id, &service.endpoint.ports);
        self.addresses.put(Owner::Service(service.id), endpoint::held(&service.endpoint));
        if endpoint::outgoing(service).next().is_some() {
            self.outgoing.insert(service.id);
        } else {
            self.outgoing.remove(&service.id);
        }
        if endpoint::concerns_us(service) {
            self.dirty.services.insert(service.id);
        } else {
            // The new spec wants nothing, so no task has to wait for it.
            self.blocked.remove(&service.id);
            self.waiting.open(Blocker::Service(service.id));
        }
    }

    fn put_task(&mut self, task: &Task) {
        self.dirty.services.extend(self.outgoing.get(&task.service).filter(|_| !task.is_wanted()));
        if !task.attachments.is_empty() {
            self.addresses.put_task(task);
        }
        if !task.is_live() && !self.waiting.is_empty() {
            // Other tasks of the service may have its addresses at once.
            for attachment in &task.attachments {
                self.waiting.open(Blocker::Address(attachment.network, task.service));
            }
        }
        if is_new(task) {
            self.dirty.tasks.insert(task.id);
        } else if !self.waiting.is_empty() {
            self.waiting.forget(&task.id);
        }
    }

    fn look_at_all(&mut self, plan: &mut Plan, ctx: &mut Context<'_>) -> Result<(), Full> {
        self.open();
        while let Some(id) = self.dirty.networks.first().copied() {
            self.prune(plan, ctx, &id)?;
            self.dirty.networks.remove(&id);
        }
        self.look_at_nodes(plan, ctx)?;
        self.open();
        while let Some(id) = self.dirty.services.first().copied() {
            self.look_at_service(plan, ctx, id)?;
            self.dirty.services.remove(&id);
            // Another service may have the released ports and addresses at once.
            self.open();
        }
        self.look_at_tasks(plan, ctx)
    }

    /// Marks the services, nodes and tasks that wait for what has become free.
    fn open(&mut self) {
        let freed = self.addresses.take_freed();
        if !freed.is_empty() || std::mem::take(&mut self.dirty.ports) {
            self.dirty.services.extend(self.blocked.keys());
            self.dirty.nodes.append(&mut self.without_entry);
        }
        for network in freed {
            self.waiting.open_network(&network);
            self.dirty.networks.insert(network);
        }
    }

    /// Clears the released addresses of a network when all of them are free again.
    fn prune(&mut self, plan: &mut Plan, ctx: &Context<'_>, id: &NetworkId) -> Result<(), Full> {
        let Some(network) = plan.network(id) else { return Ok(()) };
        let over = network.released.values().all(|at| free_again(*at) <= ctx.now);
        if network.released.is_empty() || !over {
            return Ok(());
        }
        if plan.is_full() {
            return Err(Full);
        }
        let mut network = Network::clone(network);
        network.released.clear();
        network.released_by.clear();
        self.write_network(plan, network, Reason::AddressesFree);
        Ok(())
    }

    /// Records that addresses of a network were assigned.
    fn give(&mut self, network: NetworkId, addrs: &[IpAddr]) {
        if !addrs.is_empty() {
            self.addresses.go_on_after(network, addrs);
            self.given.insert(network);
        }
    }

    /// Writes the last assigned addresses, once a pass instead of for each address: the next leader continues from
    /// there.
    fn write_last_given(&mut self, plan: &mut Plan) {
        for id in self.given.clone() {
            if let Some(network) = plan.network(&id).cloned() {
                self.write_network(plan, Network::clone(&network), Reason::AddressesGiven);
            }
        }
        self.given.clear();
    }

    fn write_network(&mut self, plan: &mut Plan, mut network: Network, why: Reason) {
        let id = network.id;
        if self.given.remove(&id) {
            network.last_given = self.addresses.last_given(&id).to_vec();
        }
        plan.put_network(network, why);
        let network = plan.network(&id).cloned();
        self.put_network(id, network.as_ref());
    }

    /// Stores released addresses in their networks.
    fn release(&mut self, plan: &mut Plan, ctx: &Context<'_>, releases: Releases) {
        for network in releases.networks(plan, ctx.now) {
            self.write_network(plan, network, Reason::AddressesReleased);
        }
    }

    /// Advances the epoch of the tunnel keys when it is due, and returns the next due time. In a cluster that is older
    /// than networks, whose epoch is still 0, it also creates the missing ingress network.
    fn look_at_cluster(&mut self, plan: &mut Plan, ctx: &Context<'_>) -> Wake {
        let Some(cluster) = plan.cluster().cloned() else { return Wake::Never };
        let due = cluster.key_epoch_at.plus(cluster.spec.key_rotation);
        if cluster.key_epoch > 0 && due > ctx.now {
            return Wake::At(due);
        }
        if cluster.key_epoch == 0 && plan.ingress_network().is_none() {
            // If the pools have no room for it, a user must create it with a subnet.
            if let Ok(ingress) = subnet::ingress(plan, cluster.id) {
                self.write_network(plan, ingress, Reason::IngressMade);
                self.dirty.ingress = true;
                self.waiting.open(Blocker::Ingress);
            }
        }
        let (epoch, at) = (cluster.key_epoch + 1, ctx.now);
        let due = at.plus(cluster.spec.key_rotation);
        let cluster = Cluster { key_epoch: epoch, key_epoch_at: at, ..Cluster::clone(&cluster) };
        plan.put_cluster(cluster, Reason::KeysDue);
        Wake::At(due)
    }
}

#[cfg(test)]
pub(crate) mod tests;
