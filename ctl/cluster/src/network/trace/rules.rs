//! The nftables chains of a path, for inspection on a node. No I/O.

use std::net::IpAddr;

use serde_json::{Value, json};
use swarm_types::network::Network;
use swarm_types::network::endpoint::{EndpointMode, Port};
use swarm_types::network::rule_name::{HOST_TABLE, NETWORK_TABLE, service_chain};
use swarm_types::network::set::NetworkPart;
use swarm_types::service::Service;
use swarm_worker_network_plan::address::Version;
use swarm_worker_network_plan::port::PortKey;

/// A chain of nftables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Chain {
    /// Name and id of the network whose namespace contains the chain. `None` for the host's namespace.
    network: Option<(String, String)>,
    family: &'static str,
    table: &'static str,
    name: String,
}

impl Chain {
    /// Returns the command that prints the chain on a node. Assumes the daemon's default run directory, `/run/swarmd`.
    fn command(&self) -> String {
        let list = format!("nft list chain {} {} {}", self.family, self.table, self.name);
        match &self.network {
            None => list,
            Some((_, id)) => format!("nsenter --net=/run/swarmd/netns/n-{id} {list}"),
        }
    }

    /// Describes the nodes that have the chain.
    fn place(&self) -> String {
        match &self.network {
            None => "each node that has the port".into(),
            Some((name, _)) => format!("nodes with tasks on {name}"),
        }
    }

    pub(super) fn json(&self) -> Value {
        let network = self.network.as_ref().map(|(name, _)| name);
        json!({
            "Network": network, "Family": self.family, "Table": self.table, "Chain": self.name,
            "Command": self.command(),
        })
    }
}

/// Returns the nftables families of the IP versions among the addresses.
fn families(addrs: &[IpAddr]) -> impl Iterator<Item = &'static str> {
    let versions = Version::BOTH.into_iter().filter(|version| version.first(addrs).is_some());
    versions.map(|version| version.family().word())
}

/// Returns the chains that select a task for a published port. In host mode, they exist only on nodes whose tasks
/// publish the port.
pub(super) fn of_port(port: &Port, networks: &[Network]) -> Vec<Chain> {
    let ingress = networks.iter().find(|network| network.spec.ingress).map(NetworkPart::of);
    let (Some(key), Some(ingress)) = (PortKey::of(port), ingress) else { return Vec::new() };
    let led = Version::BOTH.into_iter().filter(|version| key.is_led(*version, &ingress.subnets));
    let chain = |version: Version| Chain {
        network: None,
        family: version.family().word(),
        table: HOST_TABLE,
        name: key.chain(),
    };
    led.map(chain).collect()
}

/// Returns the chains that select a task for a service's virtual addresses.
pub(super) fn by_name(service: &Service, networks: &[Network]) -> Vec<Chain> {
    let vips = service.endpoint.vips.iter().filter(|_| service.spec.endpoint.mode == EndpointMode::Vip);
    let chains = vips.flat_map(|(id, addrs)| {
        let known = networks.iter().find(|network| network.id == *id);
        let name = known.map_or_else(|| id.to_string(), |network| network.spec.annotations.name.clone());
        families(addrs).map(move |family| Chain {
            network: Some((name.clone(), id.to_string())),
            family,
            table: NETWORK_TABLE,
            name: service_chain(service.id),
        })
    });
    chains.collect()
}

pub(super) fn text(chains: &[Chain]) -> String {
    let part = |same: &[Chain]| {
        let lines = same.iter().map(|chain| format!("  {}\n", chain.command()));
        format!("Rules, on {}:\n{}", same[0].place(), lines.collect::<String>())
    };
    chains.chunk_by(|a, b| a.network == b.network).map(part).collect()
}

#[cfg(test)]
mod tests {
    use swarm_types::network::Subnet;

    use super::*;

    #[test]
    fn a_port_has_a_chain_for_each_version_that_it_is_led_for() {
        let mut ingress = Network::default();
        ingress.spec.ingress = true;
        let subnet = |net: &str| {
            let net: ipnet::IpNet = net.parse().unwrap();
            Subnet { net, gateway: net.addr(), range: net, reserved: Vec::new() }
        };
        ingress.subnets = vec![subnet("10.255.0.0/16"), subnet("fd53:255::/64")];
        let commands = |host_ip: Option<&str>| {
            let mut port = swarm_ctl_flags::publish::parse("80:80").unwrap().0[0];
            port.host_ip = host_ip.map(|addr| addr.parse().unwrap());
            let chains = of_port(&port, std::slice::from_ref(&ingress));
            chains.iter().map(Chain::command).collect::<Vec<_>>()
        };
        let both = ["nft list chain ip sw_host p_tcp_80", "nft list chain ip6 sw_host p_tcp_80"];
        assert_eq!(commands(None), both);
        assert_eq!(commands(Some("0.0.0.0")), both[..1]);
        // The chain of IPv4 serves the relay.
        assert_eq!(commands(Some("::")), both.map(|command| format!("{command}_88201fb960ff6465")));
        // A socket on the node forwards these connections to a loopback address of the port, which has a chain of its
        // own.
        assert_eq!(commands(Some("::1")), ["nft list chain ip sw_host p_tcp_80_7f060001"]);
    }
}
