//! The networks that this node has alone, and their records.

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use ipnet::IpNet;
use swarm_types::id::NetworkId;
use swarm_types::network::Network;
use swarm_types::network::node_network::{NodeNetworks, bridge};
use swarm_types::network::site::SitePrefix;
use swarm_worker_network_plan::node_subnet;
use tokio::sync::watch;

use crate::network_records::NetworkRecords;

/// All these networks. The default bridge has no record: it gets a subnet when containers need it.
pub(crate) struct OwnNetworks {
    records: NetworkRecords,
    all: watch::Sender<Arc<NodeNetworks>>,
}

impl OwnNetworks {
    pub(crate) fn open(dir: PathBuf) -> io::Result<Self> {
        let (records, found) = NetworkRecords::open(dir)?;
        let all: NodeNetworks = found.into_iter().map(|network| (network.id, Arc::new(network))).collect();
        Ok(Self { records, all: watch::Sender::new(Arc::new(all)) })
    }

    pub(crate) fn all(&self) -> Arc<NodeNetworks> {
        Arc::clone(&self.all.borrow())
    }
    pub(crate) fn watch(&self) -> watch::Receiver<Arc<NodeNetworks>> {
        self.all.subscribe()
    }

    /// Returns the subnets of all networks but one.
    pub(crate) fn subnets_but(&self, network: NetworkId) -> Vec<IpNet> {
        let all = self.all();
        let others = all.values().filter(|other| other.id != network);
        others.flat_map(|other| other.subnets.iter().map(|subnet| subnet.net)).collect()
    }

    /// Chooses the subnet of the default bridge anew. `current`: the address of a container on it.
    pub(crate) fn place_bridge(&self, current: Option<IpAddr>, others: &[IpNet], site: &[SitePrefix]) {
        let others = [others, &self.subnets_but(bridge())].concat();
        let network = node_subnet::default_bridge(current, &others, site);
        if self.all.borrow().get(&network.id).is_none_or(|known| **known != network) {
            self.all.send_modify(|all| drop(Arc::make_mut(all).insert(network.id, Arc::new(network))));
        }
    }

    pub(crate) fn add(&self, network: Network) -> io::Result<()> {
        self.records.keep(&network)?;
        self.all.send_modify(|all| drop(Arc::make_mut(all).insert(network.id, Arc::new(network))));
        Ok(())
    }

    pub(crate) fn remove(&self, id: NetworkId) -> io::Result<()> {
        self.records.forget(id)?;
        self.all.send_modify(|all| drop(Arc::make_mut(all).remove(&id)));
        Ok(())
    }
}
