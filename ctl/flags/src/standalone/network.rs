//! Networks, names and ports of a container of one node.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde_json::json;
use swarm_gateway_model::request::create::{Binding, Create, Endpoint};
use swarm_types::container::{DnsSettings, HOST_GATEWAY, HostName};
use swarm_types::network::endpoint::Port;
use swarm_types::text::port;

use crate::network::parse_with;
use crate::publish::Published;
use crate::{host, publish_source};

#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct NetworkFlags {
    /// Network by name or ID, or name=NET,alias=NAME,ip=IP,ip6=IP,mac-address=MAC; also host, none and container:NAME [default:
    /// bridge]
    #[arg(long, visible_alias = "net", value_name = "NETWORK", value_parser = place)]
    network: Vec<Place>,
    /// Additional name of the container on the first network
    #[arg(long, visible_alias = "net-alias", value_name = "NAME")]
    network_alias: Vec<String>,
    /// IPv4 address on the first network
    #[arg(long, value_name = "IP")]
    ip: Option<Ipv4Addr>,
    /// IPv6 address on the first network
    #[arg(long, value_name = "IP")]
    ip6: Option<Ipv6Addr>,
    /// Link-local address on the first network
    #[arg(long, value_name = "IP", hide_short_help = true)]
    link_local_ip: Vec<IpAddr>,
    /// MAC address on the first network
    #[arg(long, value_name = "MAC", default_value = "", hide_default_value = true)]
    mac_address: String,
    /// Add a link to another container: CONTAINER[:NAME]
    #[arg(long, value_name = "CONTAINER")]
    link: Vec<String>,
    /// Publish a port on the node: [IP:][published:]target[/tcp|udp|sctp], with ranges
    #[arg(short, long, value_name = "PORT", value_parser = publish_source::without_sources)]
    publish: Vec<Published>,
    /// Publish all ports exposed by the image or --expose on free ports of the node
    #[arg(short = 'P', long)]
    publish_all: bool,
    /// Port on which the program listens, for --publish-all
    #[arg(long, value_name = "PORT", value_parser = exposed)]
    expose: Vec<Exposed>,
    /// Line for /etc/hosts: NAME:IP; host-gateway stands for the node
    #[arg(long, value_name = "NAME:IP", value_parser = host::parse)]
    add_host: Vec<HostName>,
    /// DNS server for names outside the networks [default: the node's]
    #[arg(long, value_name = "IP")]
    dns: Vec<IpAddr>,
    /// Search domain for short names
    #[arg(long, value_name = "DOMAIN")]
    dns_search: Vec<String>,
    /// DNS option for resolv.conf, e.g. ndots:2
    #[arg(long, visible_alias = "dns-opt", value_name = "OPTION")]
    dns_option: Vec<String>,
}

/// A network, and the container's settings on it.
#[derive(Debug, Clone)]
struct Place {
    name: String,
    endpoint: Endpoint,
}

/// The ports of one `--expose` flag, as the API names them: `80/tcp`.
#[derive(Debug, Clone)]
struct Exposed(Vec<String>);

fn exposed(text: &str) -> Result<Exposed, String> {
    let (numbers, protocol) = port::exposed(text).map_err(|why| why.to_string())?;
    Ok(Exposed(numbers.map(|number| format!("{number}/{}", protocol.as_str())).collect()))
}

fn place(text: &str) -> Result<Place, String> {
    let mut endpoint = Endpoint::default();
    let network = parse_with(text, &mut |key, value| {
        match key {
            "ip" => endpoint.ipam.v4 = addr::<Ipv4Addr>(value)?,
            "ip6" => endpoint.ipam.v6 = addr::<Ipv6Addr>(value)?,
            "link-local-ip" => endpoint.ipam.link_local.push(addr::<IpAddr>(value)?),
            "mac-address" => value.clone_into(&mut endpoint.mac_address),
            "gw-priority" => {
                endpoint.gw_priority =
                    value.parse().map_err(|_| format!("gw-priority: `{value}` is not a number"))?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    })?;
    endpoint.aliases = network.aliases;
    endpoint.driver_opts.extend(network.options);
    Ok(Place { name: network.name, endpoint })
}

fn addr<A: std::str::FromStr + ToString>(text: &str) -> Result<String, String> {
    let addr: A =
        text.parse().map_err(|_| format!("`{text}` is not an IP address of the expected version"))?;
    Ok(addr.to_string())
}

impl NetworkFlags {
    pub(super) fn apply(&self, body: &mut Create) -> Result<(), String> {
        let mut places = self.network.clone();
        if places.is_empty() {
            places.push(Place { name: "default".into(), endpoint: Endpoint::default() });
        }
        self.of_first(&mut places[0].endpoint)?;
        body.networking_config.endpoints_config = endpoints(&places)?;
        body.mac_address.clone_from(&self.mac_address);
        let host = &mut body.host_config;
        host.network_mode.clone_from(&places[0].name);
        host.port_bindings = bindings(&self.publish);
        let ports = self.expose.iter().flat_map(|all| &all.0).chain(host.port_bindings.keys());
        body.exposed_ports = ports.map(|port| (port.clone(), json!({}))).collect();
        host.publish_all_ports = self.publish_all;
        host.links.clone_from(&self.link);
        let line = |host: &HostName| match host.ip {
            HOST_GATEWAY => format!("{}:host-gateway", host.name),
            ip => format!("{}:{ip}", host.name),
        };
        host.extra_hosts = self.add_host.iter().map(line).collect();
        host.settings.dns = DnsSettings {
            servers: self.dns.clone(),
            search: self.dns_search.clone(),
            options: self.dns_option.clone(),
        };
        Ok(())
    }

    /// Adds the flags that belong to the first network.
    fn of_first(&self, endpoint: &mut Endpoint) -> Result<(), String> {
        let twice = [
            ("network-alias", !self.network_alias.is_empty() && !endpoint.aliases.is_empty()),
            ("mac-address", !self.mac_address.is_empty() && !endpoint.mac_address.is_empty()),
            ("ip", self.ip.is_some() && !endpoint.ipam.v4.is_empty()),
            ("ip6", self.ip6.is_some() && !endpoint.ipam.v6.is_empty()),
        ];
        if let Some((flag, _)) = twice.iter().find(|(_, is_twice)| *is_twice) {
            return Err(format!("conflicting options: --{flag} is also in --network"));
        }
        endpoint.aliases.extend_from_slice(&self.network_alias);
        if let Some(ip) = self.ip {
            endpoint.ipam.v4 = ip.to_string();
        }
        if let Some(ip) = self.ip6 {
            endpoint.ipam.v6 = ip.to_string();
        }
        if !self.link_local_ip.is_empty() {
            endpoint.ipam.link_local = self.link_local_ip.iter().map(ToString::to_string).collect();
        }
        Ok(())
    }
}

/// Returns the settings by network. A mode such as `host` is no network, unless it has settings.
fn endpoints(places: &[Place]) -> Result<BTreeMap<String, Endpoint>, String> {
    let mut endpoints = BTreeMap::new();
    for Place { name, endpoint } in places {
        let has_none = name.starts_with("container:") || matches!(name.as_str(), "host" | "none");
        if has_none && places.len() > 1 {
            return Err(format!("conflicting options: network {name} cannot be combined with others"));
        }
        let is_mode = *endpoint == Endpoint::default() && (has_none || name == "default");
        if !is_mode && endpoints.insert(name.clone(), endpoint.clone()).is_some() {
            return Err(format!("network {name} is specified multiple times"));
        }
    }
    Ok(endpoints)
}

/// Returns the published ports by the port of the container.
pub fn bindings(published: &[Published]) -> BTreeMap<String, Vec<Binding>> {
    let mut all: BTreeMap<String, Vec<Binding>> = BTreeMap::new();
    for Published(ports, _) in published {
        let Some((first, last)) = ports.first().zip(ports.last()) else { continue };
        // With several ports of the node for one of the container, the daemon chooses a free one.
        let is_choice = ports.len() > 1 && first.target == last.target;
        let ports = if is_choice { &ports[..1] } else { &ports[..] };
        for port in ports {
            let number = match port.published {
                _ if is_choice => format!("{}-{}", first.published, last.published),
                0 => String::new(),
                number => number.to_string(),
            };
            let ip = port.host_ip.map(|ip| ip.to_string()).unwrap_or_default();
            all.entry(target(port)).or_default().push(Binding { host_ip: ip, host_port: number });
        }
    }
    all
}

fn target(port: &Port) -> String {
    format!("{}/{}", port.target, port.protocol.as_str())
}
