//! Converts the networks and ports of a service.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde_json::json;
use swarm_gateway_model::request::create::{Binding, Create, Endpoint, Ipam};
use swarm_gateway_model::request::standalone::DEVICE;
use swarm_stack::model::{Port, Service, ServiceNetwork};
use swarm_types::container::DnsSettings;

use super::project::Project;

/// Ports of a container such as `80/tcp`, in the order of the file.
#[derive(Debug, Default)]
pub(crate) struct Ports {
    pub(crate) exposed: Vec<String>,
    pub(crate) published: Vec<(String, Binding)>,
}

impl Ports {
    pub(crate) fn apply(&self, create: &mut Create) {
        create.exposed_ports = self.exposed.iter().map(|port| (port.clone(), json!({}))).collect();
        for (target, binding) in &self.published {
            create.host_config.port_bindings.entry(target.clone()).or_default().push(binding.clone());
        }
    }
}

/// Converts the ports. `"8080-8082:80"` stands for one of the ports 8080 to 8082.
pub(crate) fn ports(service: &Service) -> Result<Ports, String> {
    if service.ports.iter().any(Port::has_sources) {
        return Err(
            "ports: `x-from` only applies to cluster services: use `stack deploy`, or `host_ip` instead"
                .into(),
        );
    }
    let mut ports = Ports::default();
    for text in &service.expose {
        let (range, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let number =
            |text: &str| text.trim().parse::<u16>().map_err(|_| format!("expose: invalid port \"{text}\""));
        for port in number(first)?..=number(last)? {
            ports.exposed.push(format!("{port}/{protocol}"));
        }
    }
    for port in &service.ports {
        let published = port.published.filter(|numbers| numbers.first > 0);
        let published = published.map(|numbers| numbers.to_string()).unwrap_or_default();
        let target = format!("{}/{}", port.target, port.protocol.unwrap_or_default().as_str());
        let ip = port.address().map(|ip| ip.to_string()).unwrap_or_default();
        ports.exposed.push(target.clone());
        ports.published.push((target, Binding { host_ip: ip, host_port: published }));
    }
    Ok(ports)
}

/// Returns the keys of a service's networks, the first one to connect first.
pub(crate) fn keys(service: &Service) -> Vec<&str> {
    if service.networks.is_empty() {
        return vec!["default"];
    }
    let mut keys: Vec<(&String, &ServiceNetwork)> = service.networks.iter().collect();
    keys.sort_by_key(|(name, network)| (std::cmp::Reverse(network.priority.unwrap_or_default()), *name));
    keys.into_iter().map(|(name, _)| name.as_str()).collect()
}

/// Adds the networks with the names that the container has there.
pub(crate) fn apply(
    project: &Project,
    name: &str,
    service: &Service,
    number: u64,
    create: &mut Create,
) -> Result<(), String> {
    let host = &mut create.host_config;
    let hosts = service.extra_hosts.0.iter();
    let hosts = hosts.flat_map(|(name, all)| all.iter().map(move |address| format!("{name}:{address}")));
    host.extra_hosts = hosts.collect();
    host.settings.dns = dns(service)?;
    host.links = links(project, service);
    if let Some(mode) = service.network_mode.as_deref().filter(|mode| !mode.is_empty()) {
        host.network_mode = mode.into();
        return Ok(());
    }
    let keys = keys(service);
    host.network_mode = project.network_name(keys[0]);
    for key in keys {
        let mut endpoint = service.networks.get(key).map(settings).unwrap_or_default();
        let names = [project.container_name(name, service, number), name.to_owned()];
        endpoint.aliases = names.into_iter().chain(endpoint.aliases).collect();
        endpoint.links.clone_from(&host.links);
        create.networking_config.endpoints_config.insert(project.network_name(key), endpoint);
    }
    Ok(())
}

fn dns(service: &Service) -> Result<DnsSettings, String> {
    let server =
        |text: &String| text.parse::<IpAddr>().map_err(|_| format!("dns: {text} is not an ip address"));
    Ok(DnsSettings {
        servers: service.dns.0.iter().map(server).collect::<Result<_, _>>()?,
        search: service.dns_search.0.clone(),
        options: service.dns_opt.clone(),
    })
}

fn settings(own: &ServiceNetwork) -> Endpoint {
    let options = own.driver_opts.iter().map(|(key, value)| (key.clone(), value.as_str().into()));
    let mut driver_opts: BTreeMap<String, String> = options.collect();
    if let Some(name) = &own.interface_name {
        driver_opts.entry(DEVICE.to_owned()).or_insert_with(|| name.clone());
    }
    Endpoint {
        aliases: own.aliases.clone(),
        links: Vec::new(),
        ipam: Ipam {
            v4: own.ipv4_address.clone().unwrap_or_default(),
            v6: own.ipv6_address.clone().unwrap_or_default(),
            link_local: own.link_local_ips.clone(),
        },
        mac_address: own.mac_address.clone().unwrap_or_default(),
        gw_priority: own.gw_priority.unwrap_or_default(),
        driver_opts,
    }
}

/// Returns the links to containers with other names than those of their services.
fn links(project: &Project, service: &Service) -> Vec<String> {
    let own = service.links.iter().filter_map(|link| {
        // The default bridge resolves no names of services.
        let is_on_bridge = service.network_mode.as_deref() == Some("bridge");
        let (other, alias) =
            link.split_once(':').or(is_on_bridge.then_some((link.as_str(), link.as_str())))?;
        let name = project.container_name(other, project.model.services.get(other)?, 1);
        Some(format!("{name}:{alias}"))
    });
    own.chain(service.external_links.iter().cloned()).collect()
}
