//! Node names: the names of containers of `docker run` on the networks that their node has alone.
//!
//! Each container is described like a service whose virtual addresses are its own, so that the DNS server finds it by all
//! of its names, and names it as Docker does: `NAME.NETWORK`.
//!
//! Reads:   the attachments of the containers, the networks.
//! Writes:  nothing: returns entries for the DNS server.
//! Never:   names a container on the default bridge, as in Docker.
//! Start:   [`entries`].

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_types::id::{NetworkId, ServiceId, TaskId};
use swarm_types::network::endpoint::{Balance, EndpointMode};
use swarm_types::network::node_network::{NodeNetworks, has_names};
use swarm_types::network::set::{NetworkEntry, NetworkPart, ServiceEndpoint};
use swarm_types::network::{Attachment, Network, NetworkDriver};

use super::node_network::is_on;
use super::planner::LocalTask;

/// Returns an entry for each network of the containers that use the node as their resolver. That of the default bridge has no names: it lets
/// these containers look up names of the outside.
pub fn entries<'a>(
    tasks: impl Iterator<Item = &'a LocalTask>,
    networks: &NodeNetworks,
) -> BTreeMap<NetworkId, NetworkEntry> {
    let mut all = BTreeMap::new();
    for task in tasks.filter(|task| is_on(task) && task.uses_node_resolver()) {
        for place in &task.attachments {
            let Some(network) = networks.get(&place.network) else { continue };
            let entry = all.entry(network.id).or_insert_with(|| NetworkEntry {
                network: Arc::new(part(network)),
                endpoints: BTreeMap::new(),
                services: BTreeMap::new(),
            });
            if has_names(network.id) {
                entry.services.extend(named(task.id, place));
            }
        }
    }
    all
}

fn part(network: &Network) -> NetworkPart {
    let spec = &network.spec;
    NetworkPart {
        id: network.id,
        name: spec.annotations.name.clone(),
        driver: NetworkDriver::Bridge,
        vni: 0,
        subnets: network.subnets.iter().map(|subnet| (subnet.net, subnet.gateway)).collect(),
        internal: spec.internal,
        ingress: false,
        encrypted: false,
        mtu: spec.mtu,
        options: BTreeMap::new(),
        config_from: String::new(),
        details: Default::default(),
    }
}

fn named(task: TaskId, place: &Attachment) -> Option<(ServiceId, Arc<ServiceEndpoint>)> {
    let (name, aliases) = place.aliases.split_first()?;
    let service = ServiceId::new(task.as_str());
    let endpoint = ServiceEndpoint {
        service,
        name: name.clone(),
        stack: String::new(),
        aliases: aliases.to_vec(),
        mode: EndpointMode::Vip,
        balance: Balance::Random,
        vips: place.addrs.clone(),
        ports: Vec::new(),
        domains: Vec::new(),
        sources: Default::default(),
    };
    Some((service, Arc::new(endpoint)))
}

#[cfg(test)]
mod tests {
    use super::super::node_subnet::default_bridge;
    use super::*;

    #[test]
    fn containers_have_names_on_the_networks_of_users_only() {
        let mut web = default_bridge(None, &[], &[]);
        web.id = "aaaaaaaaaaaaaaaaaaaaaaaa".into();
        web.spec.annotations.name = "web".into();
        let networks: NodeNetworks = [default_bridge(None, &[], &[]), web.clone()]
            .map(|network| (network.id, Arc::new(network)))
            .into();
        let place = |network: NetworkId| Attachment {
            network,
            addrs: vec![[172, 17, 0, 2].into()],
            aliases: vec!["db".into(), "0123456789ab".into()],
        };
        let attachments = vec![place("bridge".into()), place(web.id)];
        let task = LocalTask { id: "c1".into(), attachments, ..LocalTask::default() };
        let entries = entries([&task].into_iter(), &networks);
        let [(id, entry), (_, other)] = entries.iter().collect::<Vec<_>>()[..] else { panic!("{entries:?}") };
        let service = &entry.services[&"c1".into()];
        assert_eq!((*id, entry.network.name.as_str(), service.name.as_str()), (web.id, "web", "db"));
        assert_eq!((service.aliases.len(), service.vips.len(), other.services.len()), (1, 1, 0));
    }
}
