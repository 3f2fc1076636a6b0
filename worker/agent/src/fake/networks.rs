//! Networks of a [`super::FakeExecutor`]: accept every set, with a status that tests define. Networks that the node has
//! alone can be created, but running containers cannot join them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::{BoxFuture, FutureExt};
use swarm_types::id::NetworkId;
use swarm_types::network::node_network::NodeNetworks;
use swarm_types::network::set::{NetworkDifference, NetworkSet};
use swarm_types::network::{Network, NetworkSpec};
use swarm_types::time::Timestamp;
use tokio::sync::watch;

use swarm_worker_executor::Refusal;
use swarm_worker_executor::{ExecError, NetworkService, NetworkStatus};

/// Simulated networks.
#[derive(Debug, Default)]
pub struct FakeNetworks {
    received: watch::Sender<Arc<NetworkSet>>,
    set: watch::Sender<Arc<NetworkSet>>,
    status: watch::Sender<NetworkStatus>,
    stuck: watch::Sender<bool>,
    differences: watch::Sender<Vec<NetworkDifference>>,
    own: watch::Sender<Arc<NodeNetworks>>,
    discards_sets: AtomicBool,
}

impl FakeNetworks {
    /// Returns the last received set.
    pub fn received_set(&self) -> Arc<NetworkSet> {
        Arc::clone(&self.received.borrow())
    }

    /// Returns the last applied set and its changes.
    pub fn set(&self) -> watch::Receiver<Arc<NetworkSet>> {
        self.set.subscribe()
    }

    /// Changes the reported status.
    pub fn change_status(&self, change: impl FnOnce(&mut NetworkStatus)) {
        self.status.send_modify(change);
    }

    /// Blocks the application of new sets, or lets it continue.
    pub fn stick(&self, stuck: bool) {
        self.stuck.send_replace(stuck);
    }

    /// Makes the agent confirm sets without reading them.
    pub fn discard_sets(&self) {
        self.discards_sets.store(true, Ordering::Relaxed);
    }

    /// Sets the differences that a check returns.
    pub fn differ(&self, differences: Vec<NetworkDifference>) {
        self.differences.send_replace(differences);
    }
}

impl NetworkService for FakeNetworks {
    fn receive(&self, set: Arc<NetworkSet>) {
        self.received.send_replace(set);
    }
    fn apply(&self, set: Arc<NetworkSet>) -> BoxFuture<'_, ()> {
        async move {
            let mut stuck = self.stuck.subscribe();
            stuck.wait_for(|stuck| !stuck).await.expect("the sender is in self");
            self.set.send_replace(set);
        }
        .boxed()
    }
    fn discards_sets(&self) -> bool {
        self.discards_sets.load(Ordering::Relaxed)
    }
    fn check(&self, _network: Option<NetworkId>) -> BoxFuture<'_, Result<Vec<NetworkDifference>, ExecError>> {
        std::future::ready(Ok(self.differences.borrow().clone())).boxed()
    }
    fn status(&self) -> watch::Receiver<NetworkStatus> {
        self.status.subscribe()
    }
    fn of_node(&self) -> Arc<NodeNetworks> {
        Arc::clone(&self.own.borrow())
    }
    fn create(&self, spec: NetworkSpec, _now: Timestamp) -> BoxFuture<'_, Result<NetworkId, Refusal>> {
        let number = self.own.borrow().len();
        let id = NetworkId::new(format!("{number:024x}"));
        let network = Network { id, spec, ..Network::default() };
        self.own.send_modify(|own| drop(Arc::make_mut(own).insert(id, Arc::new(network))));
        std::future::ready(Ok(id)).boxed()
    }
}
