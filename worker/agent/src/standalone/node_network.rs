//! Networks that this node has alone, and the connections of its containers to them.

use std::sync::Arc;

use swarm_types::container::ContainerNetwork;
use swarm_types::id::NetworkId;
use swarm_types::network::node_network::{NodeNetworks, bridge, has_names, is_of_node};
use swarm_types::network::{AttachmentSpec, NetworkSpec};
use swarm_types::task::{Task, TaskSpec};
use swarm_worker_executor::TaskLinks;

use super::network::pid;
use super::{Refusal, StandaloneContainers};

impl StandaloneContainers {
    /// Returns the networks that this node has alone, with its default bridge.
    pub fn networks(&self) -> Arc<NodeNetworks> {
        self.shared.executor.networks().of_node()
    }

    /// Creates a network that this node has alone. Returns its id.
    ///
    /// # Errors
    /// Its name or subnet is in use, a setting is invalid, or the record cannot be written.
    pub async fn create_network(&self, spec: NetworkSpec) -> Result<NetworkId, Refusal> {
        let id = self.shared.executor.networks().create(spec, self.shared.clock.now()).await?;
        if let Some(network) = self.networks().get(&id) {
            self.shared.send_of_network("create", Arc::clone(network), "");
        }
        Ok(id)
    }

    /// Removes a network that this node has alone.
    ///
    /// # Errors
    /// It does not exist, or running containers are on it.
    pub async fn remove_network(&self, network: NetworkId) -> Result<(), Refusal> {
        let known = self.networks().get(&network).cloned();
        self.shared.executor.networks().remove(network).await?;
        if let Some(network) = known {
            self.shared.send_of_network("destroy", network, "");
        }
        Ok(())
    }

    /// Returns the name of a network for messages; its id if it does not exist.
    fn network_name(&self, network: NetworkId) -> String {
        let known = self.networks().get(&network).map(|network| network.spec.annotations.name.clone());
        known.unwrap_or_else(|| network.to_string())
    }

    /// Connects a container to a network of this node: immediately if it runs, and at each start.
    pub(super) async fn join_own(
        &self,
        container_id: &str,
        task: &Task,
        place: AttachmentSpec,
    ) -> Result<(), Refusal> {
        let (name, network) = (&task.service_annotations.name, place.network);
        if !self.networks().contains_key(&network) {
            return Err(Refusal::Missing(format!("network {network} not found")));
        }
        let is_running = pid(task).is_some();
        if is_on(&task.spec, network) {
            // As in Docker, a container that does not run may be connected twice.
            let text =
                format!("endpoint with name {name} already exists in network {}", self.network_name(network));
            return if is_running { Err(Refusal::Forbidden(text)) } else { Ok(()) };
        }
        let mut links = None;
        if is_running {
            links = Some(self.shared.executor.networks().join(task, place.clone()).await?);
            if has_names(network) {
                self.shared.executor.use_node_names(task, true)?;
            }
        }
        self.shared.change(container_id, |entry| {
            let task = &mut entry.container.task;
            let spec = Arc::make_mut(&mut task.spec);
            if is_on(spec, bridge()) && !names(spec, bridge()) {
                // From now on the container names its networks, so it has to name this one too.
                spec.networks.push(AttachmentSpec { network: bridge(), ..AttachmentSpec::default() });
            }
            spec.networks.push(place);
            links.into_iter().for_each(|links| take(task, links));
        })
    }

    /// Disconnects a container from a network of this node.
    pub(super) async fn leave_own(
        &self,
        container_id: &str,
        task: &Task,
        network: NetworkId,
    ) -> Result<(), Refusal> {
        if !is_on(&task.spec, network) {
            let (name, network) = (&task.service_annotations.name, self.network_name(network));
            return Err(Refusal::Failed(format!("container {name} is not connected to network {network}")));
        }
        let mut links = None;
        if pid(task).is_some() {
            match self.shared.executor.networks().leave(task.id, network).await {
                Ok(left) => {
                    self.shared.executor.use_node_names(task, left.has_names)?;
                    links = Some(left);
                }
                // It has ended meanwhile, and is disconnected by this.
                Err(e) => {
                    tracing::info!(container.id = container_id, error = %e, "container was already disconnected")
                }
            }
        }
        let networks = self.networks();
        self.shared.change(container_id, |entry| {
            let task = &mut entry.container.task;
            let spec = Arc::make_mut(&mut task.spec);
            let was_implied = !names(spec, network);
            spec.networks.retain(|known| known.network != network);
            let is_open =
                |place: &AttachmentSpec| networks.get(&place.network).is_some_and(|n| !n.spec.internal);
            let is_of_cluster = |place: &AttachmentSpec| !is_of_node(place.network);
            // Without this, the next start would connect it to the default bridge, which only containers on networks of the
            // cluster need as a way out.
            if was_implied || !spec.networks.iter().any(|place| is_open(place) || is_of_cluster(place)) {
                spec.container.network = ContainerNetwork::Loopback;
            }
            links.into_iter().for_each(|links| take(task, links));
        })
    }

    /// Gives a running container its new name on the networks of this node.
    pub(super) async fn rename_on_networks(&self, container_id: &str) -> Result<(), Refusal> {
        let task = self.shared.look(container_id, |entry| entry.container.task.clone())?;
        if pid(&task).is_some() {
            for place in task.spec.networks.iter().filter(|place| has_names(place.network)) {
                self.shared.executor.networks().join(&task, place.clone()).await?;
            }
        }
        Ok(())
    }
}

/// True if the container names this network.
fn names(spec: &TaskSpec, network: NetworkId) -> bool {
    spec.networks.iter().any(|known| known.network == network)
}

/// True if the container is on a network. On the default bridge are also those that name no network of the node.
pub(super) fn is_on(spec: &TaskSpec, network: NetworkId) -> bool {
    let names_none = !spec.networks.iter().any(|known| is_of_node(known.network));
    let is_implied = names_none && spec.container.network == ContainerNetwork::Bridge;
    names(spec, network) || (network == bridge() && is_implied)
}

/// Records the ports and addresses that a running container has now.
fn take(task: &mut Task, links: TaskLinks) {
    let Some(status) = &mut task.status.container else { return };
    let others = status.attachments.drain(..).filter(|known| !is_of_node(known.network));
    status.attachments = links.given.into_iter().chain(others).collect();
    status.ports = links.ports;
}

#[cfg(test)]
mod tests {
    use swarm_types::id::Seed;
    use swarm_types::time::{Clock, Timestamp};

    use super::super::Container;
    use super::*;
    use crate::event_log::Subject;
    use crate::fake::FakeExecutor;

    struct Still;
    impl Clock for Still {
        fn now(&self) -> Timestamp {
            Timestamp(1_000)
        }
    }

    #[tokio::test]
    async fn a_container_that_does_not_run_has_other_networks_at_its_next_start() {
        let dir = tempfile::tempdir().unwrap();
        let executor = FakeExecutor::new("n");
        let daemon =
            StandaloneContainers::open(dir.path().join("records"), executor, Arc::new(Still), Seed(7))
                .unwrap();
        daemon.restore().await;
        let mut events = daemon.events().subscribe();
        let first = daemon.create_network(NetworkSpec::default()).await.unwrap();
        let event = events.recv().await.unwrap();
        assert!(
            event.action == "create"
                && matches!(&event.subject, Subject::Network { network, .. } if network.id == first)
        );
        let second = daemon.create_network(NetworkSpec::default()).await.unwrap();
        let mut wanted = Container::default();
        Arc::make_mut(&mut wanted.task.service_annotations).name = "tool".into();
        let spec = Arc::make_mut(&mut wanted.task.spec);
        (spec.container.image, spec.container.network) = ("app".into(), ContainerNetwork::Bridge);
        let id = daemon.create(wanted).await.unwrap();

        let place = |network| AttachmentSpec { network, ..AttachmentSpec::default() };
        let now = async || {
            let spec = daemon.list().await[0].task.spec.clone();
            let networks: Vec<NetworkId> = spec.networks.iter().map(|place| place.network).collect();
            (networks, spec.container.network)
        };
        for _ in 0..2 {
            daemon.join(&id, place(first)).await.unwrap();
            assert_eq!(now().await, (vec![bridge(), first], ContainerNetwork::Bridge));
        }
        daemon.leave(&id, bridge()).await.unwrap();
        assert_eq!(now().await, (vec![first], ContainerNetwork::Bridge));
        daemon.leave(&id, first).await.unwrap();
        assert_eq!(now().await, (vec![], ContainerNetwork::Loopback), "not on the default bridge again");
        let gone = daemon.leave(&id, first).await.unwrap_err();
        assert!(gone.to_string().contains("is not connected to network"), "{gone}");
        daemon.join(&id, place(second)).await.unwrap();
        assert_eq!(now().await.0, [second]);
        let missing = daemon.join(&id, place("cccccccccccccccccccccccc".into())).await;
        assert!(matches!(missing, Err(Refusal::Missing(_))));
    }
}
