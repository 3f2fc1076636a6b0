//! [`Sets`]: the network set that managers have sent, the one that the kernel has, and the wait of a task for the latter.

use std::sync::Arc;
use std::time::Duration;

use swarm_types::id::{NetworkId, TaskId};
use swarm_types::network::set::NetworkSet;
use swarm_types::task::Task;
use swarm_worker_executor::ExecError;
use tokio::sync::watch;

/// Time limit for a task's networks to arrive from managers.
const SET_PATIENCE: Duration = Duration::from_secs(30);

/// The network sets of a node.
pub(crate) struct Sets {
    received: watch::Sender<Arc<NetworkSet>>,
    applied: watch::Receiver<Arc<NetworkSet>>,
}

impl Sets {
    pub(crate) fn new(applied: watch::Receiver<Arc<NetworkSet>>) -> Self {
        Self { received: watch::Sender::default(), applied }
    }

    pub(crate) fn receive(&self, set: Arc<NetworkSet>) {
        self.received.send_replace(set);
    }

    /// Returns the newest set of the managers. It has the routes to every task that they have sent.
    pub(crate) fn received(&self) -> Arc<NetworkSet> {
        Arc::clone(&self.received.borrow())
    }

    /// Returns the set that the kernel has.
    pub(crate) fn applied(&self) -> Arc<NetworkSet> {
        Arc::clone(&self.applied.borrow())
    }

    /// Waits until the applied set contains the task on all its networks.
    pub(crate) async fn wait_for_networks(&self, task: &Task) -> Result<(), ExecError> {
        let mut applied = self.applied.clone();
        // The networks alone are not sufficient: they may be left from a previous task, and about to go.
        let knows =
            |set: &Arc<NetworkSet>| task.attachments.iter().all(|a| self.has(set, a.network, task.id));
        match tokio::time::timeout(SET_PATIENCE, applied.wait_for(knows)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(ExecError::Temporary("the data plane has stopped".into())),
            Err(_) => {
                let missing = task.attachments.iter().map(|a| a.network);
                let set = self.applied();
                let missing: Vec<_> = missing.filter(|n| !self.has(&set, *n, task.id)).collect();
                let missing = missing.iter().map(|n| n.short()).collect::<Vec<_>>().join(", ");
                Err(ExecError::Temporary(format!(
                    "this node has not received the task on network {missing} from a manager yet"
                )))
            }
        }
    }

    /// True if the applied set contains the task on this network. The ingress network lists only tasks with published ports
    /// or domains, so its presence is sufficient for those that the received set does not list.
    fn has(&self, applied: &NetworkSet, network: NetworkId, task: TaskId) -> bool {
        let lists = |set: &NetworkSet| {
            set.networks.get(&network).is_some_and(|entry| entry.endpoints.contains_key(&task))
        };
        let is_ingress = applied.networks.get(&network).is_some_and(|entry| entry.network.ingress);
        lists(applied) || is_ingress && !lists(&self.received())
    }
}
