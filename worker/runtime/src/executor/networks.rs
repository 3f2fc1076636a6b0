//! [`NodeNetworks`]: the networks of this node, for its containers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex};

use swarm_sys::lock;
use swarm_types::container::ContainerNetwork;
use swarm_types::id::TaskId;
use swarm_types::network::Attachment;
use swarm_types::network::endpoint::Port;
use swarm_types::network::node_network::is_of_node;
use swarm_types::task::Task;
use swarm_worker_core::container::ContainerPlan;
use swarm_worker_executor::{Connect, ExecError, TaskLinks, TaskNetworks};
use swarm_worker_shim::config::Network;

use super::containers::NodeContainers;
use super::etc_files::Resolvers;
use super::temporary;
use crate::container::State;

/// Networks of this node, with the connections of its containers.
pub(super) struct NodeNetworks {
    pub(super) service: Arc<dyn TaskNetworks>,
    /// Network attachments of standalone containers that are about to start.
    joined: Mutex<BTreeMap<TaskId, Vec<Attachment>>>,
}

impl NodeNetworks {
    pub(super) fn new(service: Arc<dyn TaskNetworks>) -> Self {
        NodeNetworks { service, joined: Mutex::default() }
    }

    /// Returns the address at which a container reaches this machine (`host-gateway`).
    pub(super) fn host_gateway(&self, links: &TaskLinks) -> IpAddr {
        let status = self.service.status();
        let network = &status.borrow().description;
        let addr = links.gateway.or(network.data_addr).or_else(|| network.host_addrs.first().copied());
        addr.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST))
    }

    /// Connects a container to its networks before it is created, and adds its addresses to the plan. `shared`: result
    /// of [`share`].
    pub(super) async fn attach(
        &self,
        task: &Task,
        plan: &mut ContainerPlan,
        shared: Option<TaskLinks>,
    ) -> Result<(TaskLinks, Resolvers), ExecError> {
        let links = match (shared, task.spec.container.network) {
            (Some(links), _) => links,
            (None, ContainerNetwork::Host) => TaskLinks::default(),
            (None, _) => self.service.attach(task).await?,
        };
        plan.addrs.extend(links.given.iter().flat_map(|given| &given.addrs));
        let (resolvers, joined) = self.join(task, &links).await?;
        if plan.addrs.is_empty() {
            plan.addrs.extend(joined.iter().flat_map(|place| &place.addrs));
        }
        if !joined.is_empty() {
            lock(&self.joined).insert(task.id, joined);
        }
        Ok((links, resolvers))
    }

    /// Connects a standalone container to the cluster's networks. Returns DNS servers and addresses.
    async fn join(&self, task: &Task, links: &TaskLinks) -> Result<(Resolvers, Vec<Attachment>), ExecError> {
        if !task.is_standalone() {
            return Ok((Resolvers::Node, Vec::new()));
        }
        let mut resolvers = if links.has_names { Resolvers::Node } else { Resolvers::Host };
        let mut given = Vec::new();
        let Some(namespace) = &links.namespace else { return Ok((resolvers, given)) };
        // The container is on the node's own networks by now.
        for attachment in task.spec.networks.iter().filter(|place| !is_of_node(place.network)) {
            let request = Connect::of(task, attachment, namespace.clone());
            // Removes a connection that an earlier run has left; usually there is none.
            let _gone = self.service.disconnect(request.network.clone(), request.name.clone()).await;
            let connected = match self.service.connect(request).await {
                Ok(connected) => connected,
                Err(e) => {
                    // The container holds its ports and addresses only while it runs.
                    self.release(task.id).await;
                    return Err(e);
                }
            };
            let (network, aliases) = (attachment.network, attachment.aliases.clone());
            given.push(Attachment { network, addrs: connected.addrs, aliases });
            if resolvers == Resolvers::Host {
                resolvers = Resolvers::These(connected.resolvers);
            }
        }
        Ok((resolvers, given))
    }

    /// Returns the ports and attachments of a container that has started.
    pub(super) fn started(&self, task: TaskId) -> (Vec<Port>, Vec<Attachment>) {
        let links = self.service.links(task);
        let joined = lock(&self.joined).remove(&task).into_iter().flatten();
        (links.ports, links.given.into_iter().chain(joined).collect())
    }

    pub(super) fn links(&self, task: TaskId) -> TaskLinks {
        self.service.links(task)
    }

    /// Removes the connections of a container. Succeeds if there are none.
    pub(super) async fn detach(&self, task: TaskId) -> Result<(), ExecError> {
        lock(&self.joined).remove(&task);
        self.service.create_namespace_with(task, None);
        self.service.detach(task).await
    }

    /// Same as [`NodeNetworks::detach`] for an ended container, whose later removal repeats what fails here.
    pub(super) async fn release(&self, task: TaskId) {
        if let Err(e) = self.detach(task).await {
            tracing::warn!(task.id = %task, error = %e, "network links of a stopped task cannot be removed yet");
        }
    }

    /// Removes the connections of all other tasks.
    pub(super) async fn keep_only(&self, tasks: &BTreeSet<TaskId>) -> Result<(), ExecError> {
        self.service.keep_only(tasks).await
    }
}

/// Returns the network namespace of the container whose network this one uses (none in it: the host's), and copies its
/// hostname to the plan. `None`: the container has a network of its own.
pub(super) fn share(
    containers: &NodeContainers,
    plan: &mut ContainerPlan,
) -> Result<Option<TaskLinks>, ExecError> {
    let ContainerNetwork::Container(other) = plan.spec.container.network else { return Ok(None) };
    let id = other.to_string();
    let containers = containers.with(&id);
    let (Some(State::Running(started)), Some(config)) =
        (containers.state(&id).map_err(temporary)?, containers.config(&id))
    else {
        return Err(ExecError::Fatal(format!("cannot join network of a non running container: {other}")));
    };
    plan.hostname = config.hostname;
    let namespace = match config.network {
        Network::Host => None,
        Network::Namespace(path) => Some(path),
        Network::None => Some(format!("/proc/{}/ns/net", started.init.pid).into()),
    };
    Ok(Some(TaskLinks { namespace, ..TaskLinks::default() }))
}
