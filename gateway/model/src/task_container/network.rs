//! The networks of a container in `docker ps`, `docker inspect` and `docker network inspect`.

use std::net::IpAddr;

use serde_json::{Map, Value, json};
use swarm_types::container::ContainerNetwork;
use swarm_types::id::NetworkId;
use swarm_types::network::node_network::{PRIORITY, has_names, is_of_node};
use swarm_types::network::{Attachment, AttachmentSpec, Network, NetworkDriver};
use swarm_types::standalone::{link_local, mac_address};

use super::TaskContainer;
use crate::inspect::labels;
use crate::network::with_length;
use crate::node_network::{mac, shown_id};

impl TaskContainer<'_> {
    /// True if the container is on the network with this name or id.
    pub fn is_on(&self, network: &str) -> bool {
        self.addresses(false).iter().any(|(name, place)| {
            name == network || place["NetworkID"].as_str().is_some_and(|id| id.starts_with(network))
        })
    }

    /// Returns the container's networks by name. Docker's lists leave out the `DNSNames`.
    pub(super) fn addresses(&self, with_names: bool) -> Map<String, Value> {
        let mut out = Map::new();
        let is_of_cluster = self.standalone.is_none() && !self.task.attachments.is_empty();
        let own = if is_of_cluster { Vec::new() } else { self.own_places() };
        // The addresses of an ended task may belong to another one by now.
        let has_ended = self.standalone.is_none() && self.state() == "exited";
        for attachment in self.task.attachments.iter().chain(&own) {
            let network = self.networks.iter().find(|network| network.id == attachment.network);
            let name = network.map_or(attachment.network.as_str(), |network| &network.spec.annotations.name);
            let addrs = if has_ended { &[] } else { self.task.addrs_on(attachment) };
            let addr = |v4: bool| addrs.iter().find(|addr| addr.is_ipv4() == v4).map(ToString::to_string);
            // Like Docker, returns no gateway while the container has no address.
            let subnet = |v4: bool| {
                let addr = addrs.iter().find(|addr| addr.is_ipv4() == v4)?;
                network?.subnets.iter().find(|subnet| subnet.net.contains(addr))
            };
            let length = |v4| subnet(v4).map_or(0, |subnet| subnet.net.prefix_len());
            let gateway = |v4| subnet(v4).map(|subnet| subnet.gateway.to_string()).unwrap_or_default();
            let is_overlay = network.is_some_and(|network| network.spec.driver == NetworkDriver::Overlay);
            let wanted = match addr(true).filter(|_| is_of_cluster && is_overlay) {
                Some(addr) => json!({"IPv4Address": addr}),
                None => self.wanted_addresses(attachment.network),
            };
            let entry = json!({
                "NetworkID": shown_id(attachment.network), "EndpointID": if has_ended { "" } else { self.task.id.as_str() },
                "MacAddress": self.mac(attachment.network, addrs),
                "Gateway": gateway(true), "IPv6Gateway": gateway(false),
                "IPAddress": addr(true).unwrap_or_default(), "IPPrefixLen": length(true),
                "GlobalIPv6Address": addr(false).unwrap_or_default(), "GlobalIPv6PrefixLen": length(false),
                "Aliases": (!attachment.aliases.is_empty()).then_some(&attachment.aliases), "IPAMConfig": wanted,
                "DNSNames": with_names.then(|| self.dns_names(attachment)),
                "DriverOpts": self.driver_options(attachment.network),
                "GwPriority": self.wanted_priority(attachment.network),
                "Links": self.links(attachment.network),
            });
            out.insert(name.to_owned(), entry);
        }
        out
    }

    /// Returns the names by which other containers find this one; null on a network without names.
    fn dns_names(&self, attachment: &Attachment) -> Value {
        let network = attachment.network;
        if ContainerNetwork::predefined(network.as_str()).is_some()
            || is_of_node(network) && !has_names(network)
        {
            return Value::Null;
        }
        let short_id = self.container.container_id.get(..12).unwrap_or_default();
        let mut names = vec![self.task.full_name()];
        let aliases = attachment.aliases.iter().map(String::as_str).filter(|_| self.standalone.is_some());
        for name in aliases.chain([short_id, &self.task.spec.container.hostname]) {
            if !name.is_empty() && !names.iter().any(|known| known == name) {
                names.push(name.to_owned());
            }
        }
        names.into()
    }

    /// Returns the container's entry in `docker network inspect`, or `None` if it has no address on the network. A
    /// container that only leaves the node by the default bridge is not shown there, as in `docker inspect`.
    pub fn endpoint(&self, network: &Network) -> Option<Value> {
        let mut all = self.container.attachments.iter().chain(&self.task.attachments);
        let given = all.find(|given| given.network == network.id)?;
        let is_shown = || self.own_places().iter().any(|place| place.network == network.id);
        if given.addrs.is_empty() || (self.standalone.is_some() && !is_shown()) {
            return None;
        }
        Some(json!({
            "Name": self.task.full_name(), "EndpointID": self.task.id.as_str(),
            "MacAddress": self.mac(network.id, &given.addrs),
            "IPv4Address": with_length(network, &given.addrs, true),
            "IPv6Address": with_length(network, &given.addrs, false),
        }))
    }

    /// Returns the MAC address on the network: the one that the user requested, else that of the node, which a container has
    /// only while it runs.
    fn mac(&self, network: NetworkId, addrs: &[IpAddr]) -> String {
        let place = self.task.spec.networks.iter().find(|place| place.network == network);
        let chosen = place.and_then(|place| mac_address::of(&place.options));
        chosen.map_or_else(|| mac(network, addrs), mac_address::text)
    }

    /// Returns the addresses that the user requested on the network (`--ip`, `--link-local-ip`).
    fn wanted_addresses(&self, network: NetworkId) -> Value {
        let place = self.task.spec.networks.iter().find(|place| place.network == network);
        let family = |addr: &IpAddr| if addr.is_ipv4() { "IPv4Address" } else { "IPv6Address" };
        let addrs = place.into_iter().flat_map(|place| &place.addrs);
        let mut addrs: Map<_, _> =
            addrs.map(|addr| (family(addr).to_owned(), json!(addr.to_string()))).collect();
        let link_local = place.map(|place| link_local::of(&place.options)).unwrap_or_default();
        if !link_local.is_empty() {
            addrs.insert("LinkLocalIPs".to_owned(), json!(link_local));
        }
        if addrs.is_empty() { Value::Null } else { addrs.into() }
    }

    /// Returns the links to other containers as `NAME:ALIAS`. Those of the default bridge are among the container's settings.
    fn links(&self, network: NetworkId) -> Value {
        let links = self.standalone.map(|own| own.links.as_slice()).unwrap_or_default();
        match links.is_empty() || !has_names(network) {
            true => Value::Null,
            false => links.iter().map(|link| format!("{}:{}", link.name, link.alias)).collect(),
        }
    }

    fn wanted_priority(&self, network: NetworkId) -> i64 {
        let place = self.task.spec.networks.iter().find(|place| place.network == network);
        place.and_then(|place| place.options.get(PRIORITY)?.parse().ok()).unwrap_or_default()
    }

    /// Returns the options that the user gave for the network.
    fn driver_options(&self, network: NetworkId) -> Value {
        let place = self.task.spec.networks.iter().find(|place| place.network == network);
        let mut options = place.map(|place| place.options.clone()).unwrap_or_default();
        options
            .retain(|name, _| ![PRIORITY, mac_address::OPTION, link_local::OPTION].contains(&name.as_str()));
        if options.is_empty() { Value::Null } else { labels(&options) }
    }

    /// Returns the networks requested by the user, whether the container runs or not, or else the predefined one.
    fn own_places(&self) -> Vec<Attachment> {
        let (given, wanted) = (&self.container.attachments, &self.task.spec.networks);
        if wanted.is_empty() {
            let own = match self.task.spec.container.network {
                _ if self.task.spec.is_on_node_bridge() => "bridge",
                ContainerNetwork::Bridge => "bridge",
                ContainerNetwork::Host => "host",
                ContainerNetwork::Loopback => "none",
                ContainerNetwork::Container(_) => return Vec::new(),
            };
            let place = Attachment { network: NetworkId::new(own), addrs: Vec::new(), aliases: Vec::new() };
            return if given.is_empty() { vec![place] } else { given.clone() };
        }
        let place = |wanted: &AttachmentSpec| {
            let given = given.iter().find(|given| given.network == wanted.network);
            let mut aliases = wanted.aliases.clone();
            let short_id = self.container.container_id.get(..12).unwrap_or_default();
            if !aliases.iter().any(|alias| alias == short_id) {
                aliases.push(short_id.to_owned());
            }
            let addrs = given.map(|given| given.addrs.clone()).unwrap_or_default();
            Attachment { network: wanted.network, addrs, aliases }
        };
        wanted.iter().map(place).collect()
    }

    /// Returns the name of the first network, in the format of Docker's `NetworkMode`.
    pub(crate) fn network_mode(&self) -> String {
        let spec = &self.task.spec;
        if let ContainerNetwork::Container(id) = spec.container.network {
            return format!("container:{id}");
        }
        let known = |id: NetworkId| self.networks.iter().find(|network| network.id == id);
        match (self.standalone, spec.networks.first()) {
            (Some(_), Some(first)) => {
                let known = known(first.network);
                known.map_or(first.network.as_str(), |network| &network.spec.annotations.name).to_owned()
            }
            (None, _) if spec.gateway || spec.is_on_node_bridge() || !spec.networks.is_empty() => {
                "bridge".into()
            }
            _ if spec.container.network == ContainerNetwork::Host => "host".into(),
            _ if spec.container.network == ContainerNetwork::Loopback => "none".into(),
            _ => "default".into(),
        }
    }
}
