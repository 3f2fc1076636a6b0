//! Filters of networks.

use swarm_proto::convert::Malformed;
use swarm_proto::v1;
use swarm_types::container::ContainerNetwork;
use swarm_types::id::NetworkId;
use swarm_types::meta::Labels;
use swarm_types::network::Network;
use swarm_types::network::node_network::bridge;
use swarm_types::node::Node;

use super::Filters;
use super::prune::PruneFilter;
use crate::network::local_driver;
use crate::node_network::shown_id;
use crate::request::Refused;

/// Filters of lists.
pub const LIST: &[&str] = &["dangling", "driver", "id", "label", "name", "scope", "type"];

static NO_LABELS: Labels = Labels::new();

/// A network as a list shows it.
#[derive(Debug, Clone, Copy)]
pub struct Listed<'a> {
    id: NetworkId,
    name: &'a str,
    driver: &'a str,
    scope: &'a str,
    labels: &'a Labels,
    is_predefined: bool,
    /// True if a service or container uses the network, `None` if this is not known yet: see [`is_used`].
    pub is_used: Option<bool>,
}

impl<'a> Listed<'a> {
    /// Returns a network of the cluster. `scope`: the scope in the list.
    pub fn new(network: &'a Network, scope: &'a str) -> Listed<'a> {
        Listed {
            id: network.id,
            name: &network.spec.annotations.name,
            driver: network.spec.driver.as_str(),
            scope,
            labels: &network.spec.annotations.labels,
            is_predefined: false,
            is_used: None,
        }
    }

    /// Returns a network that the called node has alone. Its default bridge always counts as used.
    pub fn of_node(network: &'a Network) -> Listed<'a> {
        let is_predefined = network.id == bridge();
        let is_used = is_predefined.then_some(true);
        Listed { is_predefined, is_used, ..Listed::new(network, "local") }
    }

    /// Returns a predefined network, whose name is also its id. It always counts as used.
    pub fn predefined(name: &'a str) -> Listed<'a> {
        Listed {
            id: NetworkId::new(name),
            name,
            driver: ContainerNetwork::predefined(name).map_or("", local_driver),
            scope: "local",
            labels: &NO_LABELS,
            is_predefined: true,
            is_used: Some(true),
        }
    }
}

/// Selects networks of a list.
#[derive(Debug, Default)]
pub struct NetworkFilter {
    filters: Filters,
    dangling: Option<bool>,
}

impl NetworkFilter {
    /// Checks the values of the filters.
    ///
    /// # Errors
    /// A value can never match.
    pub fn new(filters: Filters) -> Result<NetworkFilter, Refused> {
        filters.one_of("scope", &["global", "local", "swarm"])?;
        filters.one_of("type", &["builtin", "custom"])?;
        Ok(NetworkFilter { dangling: filters.flag("dangling")?, filters })
    }

    /// True if the result depends on whether a network is in use.
    pub fn needs_use(&self) -> bool {
        self.dangling.is_some()
    }

    /// True if the network matches all filters. Ignores `dangling` while the use of the network is not known.
    pub fn fits(&self, network: &Listed<'_>) -> bool {
        let filters = &self.filters;
        filters.begins("id", &shown_id(network.id))
            && filters.finds("name", network.name)
            && filters.word("driver", network.driver)
            && filters.word("scope", network.scope)
            && filters.word("type", if network.is_predefined { "builtin" } else { "custom" })
            && filters.labels(network.labels)
            && self.dangling.zip(network.is_used).is_none_or(|(wanted, is_used)| is_used != wanted)
    }
}

/// True if a service, task or standalone container uses the network, running or not. The ingress network is always in
/// use, because published ports need it. `on`: the manager's answer about the network.
///
/// # Errors
/// The answer is malformed.
pub fn is_used(network: &Network, on: v1::GetNetworkResponse) -> Result<bool, Malformed> {
    let nodes = on.nodes.into_iter().map(Node::try_from).collect::<Result<Vec<_>, _>>()?;
    let mut places = nodes.iter().flat_map(|node| node.standalone.values());
    let has_container = places.any(|place| place.network == network.id && place.refused.is_empty());
    Ok(network.spec.ingress || has_container || !on.services.is_empty() || !on.tasks.is_empty())
}

/// True if a prune with these filters may remove the network, provided that it is not in use. Never true for the
/// ingress network.
pub fn may_prune(filter: &PruneFilter, network: &Network) -> bool {
    !network.spec.ingress && filter.fits(&network.meta, &network.spec.annotations.labels)
}
