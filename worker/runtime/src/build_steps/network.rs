//! Network of the steps of a build: the node's default bridge, as for `docker run`, in one namespace for the whole build.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use swarm_sys::error::chain;
use swarm_types::container::ContainerNetwork;
use swarm_types::id::NetworkId;
use swarm_types::network::AttachmentSpec;
use swarm_types::task::{STANDALONE, Task, TaskSpec};
use swarm_worker_build::StepNetwork;
use swarm_worker_executor::TaskNetworks;
use swarm_worker_shim::user_namespace::create;

use super::BuildSteps;
use crate::resolv_conf::{resolv_conf_of_host, resolv_conf_of_node};
use crate::user_namespace::network_in;

/// Returns a standalone container that stands for all steps of a build.
fn container(build: &str, network: Option<NetworkId>) -> Result<Task, String> {
    let id = build.parse().map_err(|e| format!("connect the build {build} to the network: {e}"))?;
    let mut spec = TaskSpec::default();
    spec.container.network = ContainerNetwork::Bridge;
    spec.networks.extend(network.map(|network| AttachmentSpec { network, ..AttachmentSpec::default() }));
    Ok(Task { id, service: STANDALONE.into(), spec: Arc::new(spec), ..Task::default() })
}

impl BuildSteps {
    /// Sets the provider of networks. Without one, steps have the network of the node.
    pub(crate) fn set_networks(&self, networks: Arc<dyn TaskNetworks>) {
        drop(self.networks.set(networks)); // set once, after the start
    }

    /// Returns the network of a build's steps, which is created for the first of them.
    pub(super) async fn network(
        &self,
        build: &str,
        network: Option<NetworkId>,
    ) -> Result<StepNetwork, String> {
        let local = IpAddr::V4(Ipv4Addr::LOCALHOST);
        let Some(networks) = self.networks.get() else {
            return Ok(StepNetwork { namespace: None, node: local, resolv_conf: String::new() });
        };
        let container = container(build, network)?;
        let new = self.ranges.get(build).map(|range| network_in(move || create(&range.into())));
        networks.create_namespace_with(container.id, new);
        let links = networks.attach(&container).await.map_err(|e| {
            format!("connect the steps to the network: {}; --network host builds without it", chain(&e))
        })?;
        let status = networks.status();
        let about = &status.borrow().description;
        let addr = links.gateway.or(about.data_addr).or_else(|| about.host_addrs.first().copied());
        let node = addr.unwrap_or(local);
        let resolv_conf = if links.has_names { resolv_conf_of_node() } else { resolv_conf_of_host() };
        Ok(StepNetwork { namespace: links.namespace, node, resolv_conf })
    }

    /// Removes the network of a build, whose containers have been removed.
    pub(super) async fn remove_network(&self, build: &str) {
        let (Some(networks), Ok(container)) = (self.networks.get(), container(build, None)) else { return };
        networks.create_namespace_with(container.id, None);
        if let Err(error) = networks.detach(container.id).await {
            tracing::warn!(build, %error, "a build network is left behind until the daemon restarts");
        }
    }
}
