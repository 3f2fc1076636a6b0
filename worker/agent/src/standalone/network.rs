//! Connects standalone containers to networks of the cluster, and of this node (`node_network.rs`).

use std::path::PathBuf;
use std::sync::Arc;

use swarm_types::container::ContainerNetwork;
use swarm_types::id::NetworkId;
use swarm_types::network::node_network::is_of_node;
use swarm_types::network::{Attachment, AttachmentSpec};
use swarm_types::task::Task;
use swarm_worker_executor::Connect;

use super::{Refusal, StandaloneContainers};

impl StandaloneContainers {
    /// Returns a warning for each port of a new container that the host's firewall closes, with the rule to add.
    pub async fn closed_ports(&self, container: &super::Container) -> Vec<String> {
        let ports = container.task.spec.host_ports.clone();
        if ports.is_empty() {
            return Vec::new();
        }
        // Only advice: `swarmctl check` reports rules that cannot be read.
        let closed = self.shared.executor.networks().closed_ports(ports).await.unwrap_or_default();
        closed.iter().map(|problem| format!("{}: {}", problem.subject, problem.text)).collect()
    }

    /// Connects a container to a network: immediately if it runs, and at each start.
    ///
    /// # Errors
    /// The container does not exist, runs and is connected already, or shares the network of the host or of another
    /// container; or a manager refuses.
    pub async fn join(&self, container_id: &str, place: AttachmentSpec) -> Result<(), Refusal> {
        self.ready().await;
        let task = self.shared.look(container_id, |entry| entry.container.task.clone())?;
        let (name, network) = (&task.service_annotations.name, place.network);
        let shared = match task.spec.container.network {
            ContainerNetwork::Host => "the host's",
            ContainerNetwork::Container(_) => "another container's",
            ContainerNetwork::Loopback | ContainerNetwork::Bridge => "",
        };
        if !shared.is_empty() {
            return Err(Refusal::Conflict(format!(
                "container {name} has {shared} network: container sharing network namespace with another container or \
                 host cannot be connected to any other network"
            )));
        }
        if is_of_node(network) {
            return self.join_own(container_id, &task, place).await;
        }
        if pid(&task).is_some() && task.spec.networks.iter().any(|known| known.network == network) {
            return Err(Refusal::Conflict(format!(
                "container {name} is already attached to network {network}"
            )));
        }
        let mut given = None;
        if let Some(pid) = pid(&task) {
            let namespace = PathBuf::from(format!("/proc/{pid}/ns/net"));
            let request = Connect::of(&task, &place, namespace);
            let connected = self.shared.executor.networks().connect(request).await?;
            if cluster_networks(&task).next().is_none() {
                self.shared.executor.use_resolvers(&task, &connected.resolvers)?;
            }
            self.shared.change(container_id, |entry| entry.resolvers.insert(network, connected.resolvers))?;
            given = Some(Attachment { network, addrs: connected.addrs, aliases: place.aliases.clone() });
        }
        self.shared.change(container_id, |entry| {
            let task = &mut entry.container.task;
            let networks = &mut Arc::make_mut(&mut task.spec).networks;
            // As in Docker, connecting a stopped container again replaces its settings.
            match networks.iter_mut().find(|known| known.network == network) {
                Some(known) => *known = place,
                None => networks.push(place),
            }
            if let Some(status) = &mut task.status.container {
                status.attachments.extend(given);
            }
        })
    }

    /// Gives a container that was on internal networks only a connection to the outside through the node,
    /// from its next start on.
    ///
    /// # Errors
    /// The container does not exist.
    pub async fn give_way_out(&self, container_id: &str) -> Result<(), Refusal> {
        self.ready().await;
        self.shared.change(container_id, |entry| {
            let container = &mut Arc::make_mut(&mut entry.container.task.spec).container;
            if container.network == ContainerNetwork::Loopback {
                container.network = ContainerNetwork::Bridge;
            }
        })
    }

    /// Disconnects a container from a network.
    ///
    /// # Errors
    /// The container does not exist or is not connected to the network.
    pub async fn leave(&self, container_id: &str, network: NetworkId) -> Result<(), Refusal> {
        self.ready().await;
        let task = self.shared.look(container_id, |entry| entry.container.task.clone())?;
        if is_of_node(network) {
            return self.leave_own(container_id, &task, network).await;
        }
        if !task.spec.networks.iter().any(|known| known.network == network) {
            let name = &task.service_annotations.name;
            return Err(Refusal::Conflict(format!("container {name} is not connected to network {network}")));
        }
        if let Some(pid) = pid(&task) {
            let networks = self.shared.executor.networks();
            // Fails if the container has ended meanwhile; it is then disconnected anyway.
            if let Err(e) = networks.disconnect(network.to_string(), pid.to_string()).await {
                tracing::info!(container.id = container_id, error = %e, "container was already disconnected");
            }
            let next = cluster_networks(&task).find(|other| *other != network);
            let known = |entry: &super::Entry| {
                next.map_or(Some(Vec::new()), |next| entry.resolvers.get(&next).cloned())
            };
            if let Some(servers) = self.shared.look(container_id, known)? {
                self.shared.executor.use_resolvers(&task, &servers)?;
            }
        }
        self.shared.change(container_id, |entry| {
            let task = &mut entry.container.task;
            Arc::make_mut(&mut task.spec).networks.retain(|known| known.network != network);
            if let Some(status) = &mut task.status.container {
                status.attachments.retain(|known| known.network != network);
            }
        })
    }
}

/// Returns the container's networks of the cluster. It looks up names on the first one.
fn cluster_networks(task: &Task) -> impl Iterator<Item = NetworkId> {
    task.spec.networks.iter().map(|place| place.network).filter(|id| !is_of_node(*id))
}

/// Returns the process id of the container's program, if it runs.
pub(super) fn pid(task: &Task) -> Option<u32> {
    task.status.container.as_ref().map(|container| container.pid).filter(|pid| *pid > 0)
}
