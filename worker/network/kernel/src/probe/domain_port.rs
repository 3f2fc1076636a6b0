//! Finds firewalls of the host that close the ports of domains. These are sockets of the host, so a default of deny closes
//! them in every mode.

use std::net::IpAddr;
use std::slice;

use swarm_types::domain::{HTTP, HTTPS};
use swarm_types::network::set::NetworkProblem;

use super::closed::{Connection, closed};
use super::default_policy::allow_command;
use super::input_rule::{InputChain, input_chains};
use super::packet::TCP;
use super::port_table::Host;
use super::problem;
use crate::nft::LowTables;
use crate::nft::number::{NFPROTO_IPV4, NFPROTO_IPV6};

/// Returns a problem for each chain whose default closes a port of domains for all clients.
pub(super) fn problems(rules: &LowTables, host: &Host) -> Vec<NetworkProblem> {
    let mut all = Vec::new();
    for family in [NFPROTO_IPV4, NFPROTO_IPV6].into_iter().filter(|_| host.serves_domains) {
        let is_of_family = |address: &IpAddr| address.is_ipv4() == (family == NFPROTO_IPV4);
        let addresses: Vec<IpAddr> = host.addresses.iter().copied().filter(is_of_family).collect();
        for input in input_chains(rules, family, TCP) {
            let is_closed = |port: &u16| is_closed_by_default(&input, *port, &addresses, host);
            let ports: Vec<String> =
                [HTTP, HTTPS].into_iter().filter(is_closed).map(|p| p.to_string()).collect();
            if !ports.is_empty() {
                all.push(problem(format!(
                    "chain {} of table {} closes {}/tcp, so clients do not reach domains on this node; open the \
                     ports ({}), or deny them explicitly if this node is not to serve domains",
                    input.name,
                    input.table,
                    ports.join(","),
                    allow_command(&input, family, "tcp", &ports)
                )));
            }
        }
    }
    // A table of the family `inet` is found for both versions of IP.
    all.sort();
    all.dedup();
    all
}

/// True if no client reaches the port on any device. An administrator who denies the port itself, or admits some
/// clients only, has decided about it.
fn is_closed_by_default(input: &InputChain, port: u16, addresses: &[IpAddr], host: &Host) -> bool {
    let is_closed = |connection| {
        let [with_defaults, explicitly] =
            [true, false].map(|with| closed(slice::from_ref(input), connection, with));
        with_defaults.sources.is_all() && with_defaults.unknown.is_empty() && !explicitly.sources.is_all()
    };
    let by = |device| {
        addresses.iter().map(move |to| Connection {
            port,
            device: Some(device),
            address: Some(*to),
            output: None,
        })
    };
    !addresses.is_empty() && host.devices.iter().flat_map(by).all(is_closed)
}
