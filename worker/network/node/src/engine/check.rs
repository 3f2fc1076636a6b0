//! Comparison of the wanted networks with those in the kernel, reported with the names that users know.

use swarm_sys::error::chain;
use swarm_types::id::{NetworkId, TaskId};
use swarm_types::network::set::NetworkDifference;
use swarm_worker_executor::ExecError;
use swarm_worker_network_kernel::Difference;
use swarm_worker_network_plan::kernel::Place;

use super::Engine;

impl Engine {
    pub(super) async fn check(
        &self,
        network: Option<NetworkId>,
    ) -> Result<Vec<NetworkDifference>, ExecError> {
        let temporary = |e: swarm_worker_network_kernel::KernelError| ExecError::Temporary(chain(&e));
        let all = self.kernel.check(None).await.map_err(temporary)?;
        let ingress = self.set.ingress().map(|entry| entry.network.id);
        let meant = |difference: &Difference| match (network, difference.place) {
            (None, _) => true,
            (Some(network), Place::Sandbox(id)) => id == network,
            (Some(network), Place::Host) => Some(network) == ingress,
            (Some(network), Place::Task(id) | Place::Standalone(id)) => {
                self.tasks.get(&id).is_some_and(|t| t.attachments.iter().any(|a| a.network == network))
            }
        };
        let named = |difference: Difference| {
            let place = match difference.place {
                Place::Host => "host".to_owned(),
                Place::Sandbox(id) => self.name(id),
                Place::Task(id) => format!("task {}", self.task_name(id)),
                Place::Standalone(id) => format!("container {}", self.task_name(id)),
            };
            difference.named(place)
        };
        let mut found: Vec<_> = all.into_iter().filter(meant).map(named).collect();
        found.extend(self.tunnel.differences());
        found.sort();
        Ok(found)
    }

    pub(super) fn name(&self, network: NetworkId) -> String {
        let known = self.set.networks.get(&network).map(|entry| entry.network.name.clone());
        known.unwrap_or_else(|| network.to_string())
    }

    pub(super) fn task_name(&self, task: TaskId) -> String {
        let mut entries = self.set.networks.values();
        let known = entries.find_map(|entry| entry.endpoints.get(&task)).map(|e| e.name.clone());
        known.unwrap_or_else(|| task.to_string())
    }
}
