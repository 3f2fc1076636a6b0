//! Networks in requests of `docker run` and `docker network connect`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::Deserialize;
use serde_json::{Map, Value};
use swarm_types::container::ContainerNetwork;
use swarm_types::network::AttachmentSpec;
use swarm_types::network::node_network::{BRIDGE, PRIORITY};
use swarm_types::standalone::{link_local, mac_address};

use crate::node_network::is_derived;
use crate::request::create::{Endpoint, Networking};
use crate::request::{Refused, invalid, read};

/// Beginning of the names of options that have an effect in Docker, such as `com.docker.network.endpoint.sysctls`.
const DOCKERS_OPTIONS: &str = "com.docker.network.";
/// Option with the name of the container's device.
pub const DEVICE: &str = "com.docker.network.endpoint.ifname";
/// Longest name of a device in Linux.
const DEVICE_BYTES: usize = 15;

/// Gives networks without settings (`null`) empty ones: `null` otherwise stands for a missing field.
pub(super) fn fill(body: &mut Value) {
    let endpoints = body.pointer_mut("/NetworkingConfig/EndpointsConfig").and_then(Value::as_object_mut);
    for endpoint in endpoints.into_iter().flat_map(|all| all.values_mut()).filter(|one| one.is_null()) {
        *endpoint = Value::Object(Map::new());
    }
}

/// A link to another container, which is reachable under `alias`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    /// Name or id of the other container.
    pub container: String,
    /// Host name under which the container is reachable.
    pub alias: String,
}

/// The container's own network namespace, or the container whose namespace it shares.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Own {
    Network(ContainerNetwork),
    Of(String),
}

/// Networks by name or id, with the container's settings and links on each.
pub(super) type Places = BTreeMap<String, (AttachmentSpec, Vec<Link>)>;

impl Link {
    /// Parses `CONTAINER[:ALIAS]` or the format of `inspect`, `/CONTAINER:/NAME/ALIAS`.
    fn read(text: &str) -> Self {
        let (container, alias) = text.split_once(':').unwrap_or((text, text));
        let alias = alias.rsplit('/').next().unwrap_or_default();
        Self { container: container.to_owned(), alias: alias.to_owned() }
    }
}

impl Endpoint {
    /// Returns the settings without the id of the network, and the links.
    fn read(self) -> Result<(AttachmentSpec, Vec<Link>), Refused> {
        self.check()?;
        let links = self.links.iter().map(|link| Link::read(link)).collect();
        let addr = |text: &String| match text.parse::<IpAddr>() {
            Ok(addr) => Ok(addr),
            Err(_) => invalid(format!("invalid IP address: {text}")),
        };
        let given = [&self.ipam.v4, &self.ipam.v6].into_iter().filter(|text| !text.is_empty());
        let addrs = given.map(addr).collect::<Result<_, _>>()?;
        let mut options = self.driver_opts;
        options.extend(mac_option(&self.mac_address)?);
        options.extend(link_local_option(&self.ipam.link_local)?);
        if self.gw_priority != 0 {
            options.insert(PRIORITY.to_owned(), self.gw_priority.to_string());
        }
        Ok((AttachmentSpec { aliases: self.aliases, addrs, options, ..AttachmentSpec::default() }, links))
    }
}

impl Endpoint {
    /// Refuses settings that are not supported. Docker's drivers ignore unknown options.
    fn check(&self) -> Result<(), Refused> {
        let is_known = |option: &String| [DEVICE, mac_address::OPTION].contains(&option.as_str());
        let mut options = self.driver_opts.keys().filter(|option| !is_known(option));
        let has_options = options.any(|option| option.starts_with(DOCKERS_OPTIONS));
        if let Some(mac) = self.driver_opts.get(mac_address::OPTION) {
            mac_option(mac)?;
        }
        if let Some(name) = self.driver_opts.get(DEVICE).filter(|name| !is_device(name)) {
            return invalid(format!("{DEVICE}: invalid interface name `{name}`"));
        }
        match has_options {
            false => Ok(()),
            true => invalid("DriverOpts (--network driver-opt) is not supported: omit it"),
        }
    }

    /// Refuses settings that are not supported on predefined networks.
    fn check_own(&self) -> Result<(), Refused> {
        self.check()?;
        if self.gw_priority != 0 {
            return invalid("GwPriority (--network gw-priority) is supported on user defined networks only");
        }
        match self.ipam.v4.is_empty() && self.ipam.v6.is_empty() {
            true => Ok(()),
            false => invalid("user specified IP address is supported on user defined networks only"),
        }
    }
}

fn is_device(name: &str) -> bool {
    let is_part = |c: char| c.is_ascii_graphic() && !"/:%".contains(c);
    !["", ".", "..", "lo"].contains(&name) && name.len() <= DEVICE_BYTES && name.chars().all(is_part)
}

/// Refuses interfaces of the same name.
fn differ(networks: &Places) -> Result<(), Refused> {
    let mut names = BTreeSet::new();
    let mut chosen = networks.values().filter_map(|(place, _)| place.options.get(DEVICE));
    match chosen.find(|name| !names.insert(*name)) {
        None => Ok(()),
        Some(name) => invalid(format!("{DEVICE}: duplicate interface name `{name}`")),
    }
}

/// Returns the option of an attachment for a MAC address; none if that is empty, or derived from an IP address.
fn mac_option(text: &str) -> Result<BTreeMap<String, String>, Refused> {
    match (text, mac_address::parse(text)) {
        _ if text.is_empty() || is_derived(text) => Ok(BTreeMap::new()),
        (_, Some(mac)) => Ok([(mac_address::OPTION.to_owned(), mac_address::text(mac))].into()),
        (_, None) => invalid(format!("{text} is not a valid mac address (--mac-address)")),
    }
}

/// Returns the option of an attachment for link-local addresses, if there are any.
fn link_local_option(addrs: &[String]) -> Result<Option<(String, String)>, Refused> {
    let addrs: Vec<&String> = addrs.iter().filter(|addr| !addr.is_empty()).collect();
    if let Some(other) = addrs.iter().find(|addr| link_local::parse(addr).is_none()) {
        return invalid(format!(
            "invalid --link-local-ip {other}: use an address in 169.254.0.0/16, except 169.254.169.0/24, \
             which cloud providers use"
        ));
    }
    let addrs = addrs.into_iter().map(|addr| addr.trim().to_owned()).collect::<Vec<_>>().join(",");
    Ok((!addrs.is_empty()).then(|| (link_local::OPTION.to_owned(), addrs)))
}

impl Networking {
    /// Returns the network namespace and the container's networks. `links`: links without a network, which apply to the
    /// network in `mode`, as does the MAC address `mac`. The default bridge is only among the networks if there are others,
    /// or links or a MAC address on it.
    pub(super) fn read(self, mode: &str, links: &[String], mac: &str) -> Result<(Own, Places), Refused> {
        let is_own = |name: &str| {
            ContainerNetwork::predefined(name).is_some()
                || name == "default"
                || name.starts_with("container:")
        };
        let (mut networks, mut is_on_bridge) = (BTreeMap::new(), false);
        // Options for the predefined network.
        let mut options = mac_option(mac)?;
        for (name, endpoint) in self.endpoints_config {
            if is_own(&name) {
                endpoint.check_own()?;
                options.extend(mac_option(&endpoint.mac_address)?);
                options.extend(link_local_option(&endpoint.ipam.link_local)?);
                if ["", "default", &name].contains(&mode) {
                    options.extend(endpoint.driver_opts);
                }
                is_on_bridge |= name == BRIDGE || name == "default";
            } else {
                networks.insert(name, endpoint.read()?);
            }
        }
        if let Some(container) = mode.strip_prefix("container:") {
            return match (container, networks.is_empty()) {
                ("", _) => invalid("invalid container format container:<name|id>"),
                (_, true) => Ok((Own::Of(container.to_owned()), networks)),
                (_, false) => invalid(
                    "container cannot be both connected to networks and have another container's network",
                ),
            };
        }
        let own = match mode {
            "" | "default" => ContainerNetwork::Bridge,
            other => ContainerNetwork::predefined(other).unwrap_or_else(|| {
                let (_, own_links) = networks.entry(other.to_owned()).or_default();
                if own_links.is_empty() {
                    own_links.extend(links.iter().map(|link| Link::read(link)));
                }
                ContainerNetwork::Bridge
            }),
        };
        let has_links = networks.is_empty() && !links.is_empty();
        if has_links && own != ContainerNetwork::Bridge {
            return invalid(format!("conflicting options: {mode} type networking can't be used with links"));
        }
        if has_links || (is_on_bridge && !networks.is_empty()) {
            let links =
                if has_links { links.iter().map(|link| Link::read(link)).collect() } else { Vec::new() };
            networks.insert(BRIDGE.to_owned(), (AttachmentSpec::default(), links));
        }
        match (own, mode) {
            _ if options.is_empty() => {}
            (ContainerNetwork::Bridge, "" | "default") => {
                networks.entry(BRIDGE.to_owned()).or_default().0.options.extend(options);
            }
            (ContainerNetwork::Bridge, name) => {
                networks.entry(name.to_owned()).or_default().0.options.extend(options);
            }
            // The drivers of the other networks have no options.
            _ if options.contains_key(link_local::OPTION) => {
                return invalid("conflicting options: link-local-ip and the network mode");
            }
            _ if !options.contains_key(mac_address::OPTION) => {}
            _ => return invalid("conflicting options: mac-address and the network mode"),
        }
        differ(&networks)?;
        Ok((Own::Network(own), networks))
    }
}

/// Reads the body of `POST /networks/{id}/connect`. Returns the container and its settings and links on the network.
///
/// # Errors
/// The body is malformed, or has a setting that is not supported.
pub fn connect(body: Value) -> Result<(String, AttachmentSpec, Vec<Link>), Refused> {
    #[derive(Debug, Default, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct Connect {
        container: String,
        endpoint_config: Endpoint,
    }
    let asked: Connect = read(body)?;
    let (place, links) = asked.endpoint_config.read()?;
    Ok((asked.container, place, links))
}

/// Reads the body of `POST /networks/{id}/disconnect`. Returns the container, and true if it is to be disconnected from a
/// network that no longer exists.
///
/// # Errors
/// The body is malformed.
pub fn disconnect(body: Value) -> Result<(String, bool), Refused> {
    #[derive(Debug, Default, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct Disconnect {
        container: String,
        force: bool,
    }
    let asked: Disconnect = read(body)?;
    Ok((asked.container, asked.force))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::node_network::mac;

    /// Watchtower and Portainer send the networks of `inspect` for the next container.
    #[test]
    fn a_mac_address_of_inspect_is_accepted() {
        let read = |mac: &str, option: &str| {
            connect(
                json!({"Container": "c", "EndpointConfig": {"MacAddress": mac, "DriverOpts": {option: "on"}}}),
            )
        };
        let shown = mac("aaaabbbbccccddddeeeeffff".into(), &[[172, 18, 0, 2].into()]);
        assert_eq!(shown, "02:53:02:12:00:02");
        let (_, place, _) = read(&shown, "com.example.x").unwrap();
        // The next container gets the address that belongs to its own IP address.
        assert_eq!(place.options, [("com.example.x".to_owned(), "on".to_owned())].into());
        let (_, place, _) = read("02:42:ac:11:00:99", DEVICE).unwrap();
        let chosen = [(DEVICE, "on"), (mac_address::OPTION, "02:42:ac:11:00:99")];
        assert_eq!(place.options, chosen.map(|(option, value)| (option.to_owned(), value.to_owned())).into());
        let refused = |mac: &str, option: &str| read(mac, option).unwrap_err().to_string();
        assert!(refused("x", "y").contains("valid mac address"));
        assert!(refused("", "com.docker.network.endpoint.sysctls").contains("driver-opt"));
    }

    #[test]
    fn an_interface_has_a_name_of_its_own() {
        let places = |front: &str, back: &str| {
            let named = |name: &str| json!({"DriverOpts": {DEVICE: name}});
            let networking: Networking =
                read(json!({"EndpointsConfig": {"front": named(front), "back": named(back)}}))?;
            networking.read("front", &[], "").map(|(_, places)| places.len())
        };
        assert_eq!(places("wan0", "eth0"), Ok(2));
        assert!(places("wan0", "wan0").unwrap_err().to_string().contains("duplicate interface name"));
        for bad in ["", "lo", "a/b", "a b", "sixteen-letters0"] {
            assert!(places(bad, "eth0").unwrap_err().to_string().contains("invalid interface name"), "{bad}");
        }
    }

    /// Returns the networks with a MAC address.
    fn macs(mode: &str, mac: &str, endpoints: Value) -> Result<Vec<String>, Refused> {
        let networking: Networking = read(json!({"EndpointsConfig": endpoints}))?;
        let (_, places) = networking.read(mode, &[], mac)?;
        let mac = |place: &AttachmentSpec| place.options.get(mac_address::OPTION).cloned();
        Ok(places.iter().filter_map(|(name, (place, _))| Some(format!("{name} {}", mac(place)?))).collect())
    }

    #[test]
    fn a_link_local_address_is_an_option_of_its_network() {
        let read = |mode: &str, network: &str, addr: &str| {
            let endpoint = json!({"IPAMConfig": {"LinkLocalIPs": [addr]}});
            let networking: Networking = read(json!({"EndpointsConfig": {network: endpoint}}))?;
            let (_, places) = networking.read(mode, &[], "")?;
            Ok::<_, Refused>(places[network].0.options.get(link_local::OPTION).cloned())
        };
        let wanted = Ok(Some("169.254.8.8".to_owned()));
        assert_eq!(read("bridge", "bridge", "169.254.8.8"), wanted);
        assert_eq!(read("web", "web", "169.254.8.8"), wanted);
        assert!(read("host", "host", "169.254.8.8").is_err());
        assert!(read("web", "web", "169.254.169.254").unwrap_err().to_string().contains("cloud providers"));
    }

    #[test]
    fn a_mac_address_is_that_of_one_network() {
        let mac = "02:42:ac:11:00:99";
        assert_eq!(macs("default", mac, json!({})), Ok(vec![format!("bridge {mac}")]));
        assert_eq!(
            macs("bridge", "", json!({"bridge": {"MacAddress": mac}})),
            Ok(vec![format!("bridge {mac}")])
        );
        assert_eq!(macs("web", mac, json!({"back": {}, "web": {}})), Ok(vec![format!("web {mac}")]));
        assert_eq!(macs("web", "", json!({"web": {"MacAddress": mac}})), Ok(vec![format!("web {mac}")]));
        assert!(macs("host", mac, json!({})).unwrap_err().to_string().contains("network mode"));
        assert!(macs("web", "x", json!({})).unwrap_err().to_string().contains("valid mac address"));
    }
}
