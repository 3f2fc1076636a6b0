//! Networks of a stack.

use std::net::IpAddr;

use swarm_types::container::ContainerNetwork;
use swarm_types::network::endpoint::EndpointMode;
use swarm_types::network::{NetworkDriver, NetworkSpec, SubnetSpec};
use swarm_types::service::{Mode, ServiceSpec};
use swarm_types::valid;

use super::{External, Scope, StackSpec};
use crate::message::Position;
use crate::model::{Ipam, IpamConfig, Network};
use crate::node::quoted;
use crate::value::Context;

/// Name of the network for services that do not specify any.
pub(crate) const DEFAULT: &str = "default";
pub(crate) const MTU: &str = "com.docker.network.driver.mtu";
/// Addresses for services and tasks in a /24, which a network without a subnet gets by default.
const USUAL_ADDRESSES: u64 = 253;

/// Returns the network mode for an external network that every node has by default: `host`, `bridge` or `none`.
pub(super) fn of_node(name: &str, network: &Network) -> Option<ContainerNetwork> {
    ContainerNetwork::predefined(network.external.then(|| network.name.as_deref().unwrap_or(name))?)
}

impl Scope<'_> {
    /// Adds the networks that services use.
    pub(super) fn networks(&self, stack: &mut StackSpec, context: &mut Context<'_>) {
        let all = self.project.services.values();
        let needs_default = all.clone().any(|service| {
            let mode = service.network_mode.as_deref().unwrap_or(DEFAULT);
            service.networks.contains_key(DEFAULT) || service.networks.is_empty() && mode == DEFAULT
        });
        let fresh = Network::default();
        let default = (needs_default && !self.project.networks.contains_key(DEFAULT))
            .then(|| (DEFAULT.to_owned(), &fresh));
        let declared = self.project.networks.iter().map(|(name, network)| (name.clone(), network));
        for (name, network) in declared.chain(default) {
            let is_used = name == DEFAULT && needs_default
                || all.clone().any(|service| service.networks.contains_key(&name));
            context.below("networks", |context| {
                context.below(&name, |context| match (is_used, network.external) {
                    (false, is_external) => {
                        if is_external {
                            stack
                                .unused_networks
                                .insert(network.name.clone().unwrap_or_else(|| name.clone()));
                        }
                        context.minor_warning(network.at, "no service uses it, so it is not created")
                    }
                    (true, true) if of_node(&name, network).is_some() => {}
                    (true, true) => {
                        let external = network.name.clone().unwrap_or_else(|| name.clone());
                        stack.external.insert(External::Network(external));
                    }
                    (true, false) => stack.networks.extend(self.network(&name, network, context)),
                });
            });
        }
    }

    fn network(&self, name: &str, network: &Network, context: &mut Context<'_>) -> Option<NetworkSpec> {
        let at = network.at;
        let driver = driver(network, context)?;
        let mut spec = NetworkSpec {
            annotations: self.annotations(self.scoped(name, network.name.as_ref()), &network.labels),
            driver,
            ipv6: network.enable_ipv6.is_some_and(|flag| flag.0),
            internal: network.internal,
            attachable: network.attachable,
            encrypted: driver == NetworkDriver::Overlay,
            subnets: network.ipam.as_ref().map(|ipam| subnets(ipam, context)).unwrap_or_default(),
            ..NetworkSpec::default()
        };
        if network.enable_ipv4.is_some_and(|flag| !flag.0) {
            context.warning(at, "`enable_ipv4: false` has no effect: every network has IPv4 addresses");
        }
        options(network, &mut spec, context);
        if let Err(error) = valid::network(&spec) {
            context.error(at, error.to_string());
            return None;
        }
        Some(spec)
    }
}

/// Warns of networks without a subnet whose services need more addresses than such a network usually has.
pub(super) fn warn_of_small(stack: &StackSpec, context: &mut Context<'_>) {
    for network in stack.networks.iter().filter(|network| network.subnets.is_empty()) {
        let name = &network.annotations.name;
        let on_it = stack.services.iter().filter(|service| service.networks.contains(name));
        let needed = on_it.map(|service| addresses(&service.spec)).fold(0, u64::saturating_add);
        if needed > USUAL_ADDRESSES {
            let text = format!(
                "network {name} needs {needed} addresses for its services and their tasks, and by default has \
                 {USUAL_ADDRESSES}: give it `ipam: {{config: [{{subnet: 10.128.0.0/16}}]}}` before it is created"
            );
            context.warning(Position::default(), text);
        }
    }
}

/// Returns the least number of addresses that a service takes on each of its networks.
fn addresses(spec: &ServiceSpec) -> u64 {
    let tasks = match spec.mode {
        Mode::Replicated { replicas } => replicas,
        Mode::ReplicatedJob { concurrent, .. } => concurrent,
        Mode::Global | Mode::GlobalJob => 1,
    };
    tasks.saturating_add(u64::from(spec.endpoint.mode == EndpointMode::Vip))
}

fn driver(network: &Network, context: &mut Context<'_>) -> Option<NetworkDriver> {
    match network.driver.as_deref().unwrap_or("overlay") {
        "overlay" | "default" => Some(NetworkDriver::Overlay),
        "macvlan" => Some(NetworkDriver::Macvlan),
        "bridge" => {
            context.minor_warning(
                network.at,
                "`driver: bridge` would only connect tasks on the same node, so an overlay network is \
                 created instead: remove `driver`",
            );
            Some(NetworkDriver::Overlay)
        }
        other => {
            let text = format!("unsupported network driver {}: use overlay or macvlan", quoted(other));
            context.error(network.at, text);
            None
        }
    }
}

fn options(network: &Network, spec: &mut NetworkSpec, context: &mut Context<'_>) {
    let boolean = |text: &str| !matches!(text, "false" | "0");
    for (key, value) in &network.driver_opts {
        match (key.as_str(), spec.driver) {
            ("encrypted", NetworkDriver::Overlay) => spec.encrypted = boolean(value),
            ("overlap", _) => spec.overlap = boolean(value),
            (MTU, _) => match value.parse() {
                Ok(mtu) => spec.mtu = mtu,
                Err(_) => context
                    .error(network.at, format!("driver_opts: {MTU}: {} is not a number", quoted(value))),
            },
            (_, NetworkDriver::Macvlan) => drop(spec.options.insert(key.clone(), value.clone())),
            (_, _) => {
                let text = format!(
                    "driver_opts: `{key}` has no effect: the supported options are encrypted, overlap and {MTU}"
                );
                context.warning(network.at, text);
            }
        }
    }
}

fn subnets(ipam: &Ipam, context: &mut Context<'_>) -> Vec<SubnetSpec> {
    if let Some(driver) = ipam.driver.as_deref().filter(|driver| *driver != "default") {
        let text = format!("ipam.driver: {} has no effect: managers allocate addresses", quoted(driver));
        context.warning(ipam.at, text);
    }
    if !ipam.options.is_empty() {
        context.warning(ipam.at, "ipam.options has no effect: managers allocate addresses");
    }
    ipam.config.iter().filter_map(|config| subnet(config, context)).collect()
}

fn subnet(config: &IpamConfig, context: &mut Context<'_>) -> Option<SubnetSpec> {
    let at = config.at;
    let Some(subnet) = &config.subnet else {
        context.error(at, "ipam.config: `subnet` is missing, such as 10.1.0.0/24");
        return None;
    };
    let subnet = network_of("subnet", subnet, at, context)?;
    let range = config.ip_range.as_ref().map(|range| network_of("ip_range", range, at, context));
    let gateway = config.gateway.as_ref().map(|gateway| address("gateway", gateway, at, context));
    let reserved = config.aux_addresses.iter().filter_map(|(name, text)| {
        address("aux_addresses", text, at, context).map(|address| (name.clone(), address))
    });
    let reserved = reserved.collect();
    Some(SubnetSpec { subnet, gateway: gateway.flatten(), range: range.flatten(), reserved })
}

fn network_of<T: std::str::FromStr>(
    key: &str,
    text: &str,
    at: Position,
    context: &mut Context<'_>,
) -> Option<T> {
    let parsed = text.parse().ok();
    if parsed.is_none() {
        context.error(
            at,
            format!(
                "ipam.config.{key}: invalid subnet {}: expected a value such as 10.1.0.0/24",
                quoted(text)
            ),
        );
    }
    parsed
}

fn address(key: &str, text: &str, at: Position, context: &mut Context<'_>) -> Option<IpAddr> {
    let parsed = text.parse().ok();
    if parsed.is_none() {
        context.error(at, format!("ipam.config.{key}: {} is not a valid IP address", quoted(text)));
    }
    parsed
}
