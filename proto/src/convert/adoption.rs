//! What was adopted from Docker Swarm, and the check of a host's firewall before that.

use std::collections::BTreeSet;

use swarm_types::cluster::adoption::{AdoptedPort, Adoption};
use swarm_types::network::firewall_check::{CheckedPort, FirewallChange, FirewallCheck};

use super::network::{net, texts};
use super::{Malformed, required};
use crate::v1;

pub(super) fn write_ports(ports: &BTreeSet<AdoptedPort>) -> Vec<String> {
    ports.iter().map(ToString::to_string).collect()
}

pub(super) fn read_ports(texts: &[String], field: &'static str) -> Result<BTreeSet<AdoptedPort>, Malformed> {
    texts.iter().map(|text| text.parse().map_err(|why: String| Malformed::new(field, why))).collect()
}

impl From<&Adoption> for v1::Adoption {
    fn from(adoption: &Adoption) -> Self {
        v1::Adoption {
            stacks: adoption.stacks.iter().cloned().collect(),
            ports: write_ports(&adoption.ports),
            docker_socket: adoption.docker_socket.clone(),
        }
    }
}

impl TryFrom<v1::Adoption> for Adoption {
    type Error = Malformed;
    fn try_from(adoption: v1::Adoption) -> Result<Self, Malformed> {
        Ok(Adoption {
            stacks: adoption.stacks.into_iter().collect(),
            ports: read_ports(&adoption.ports, "adoption.ports")?,
            docker_socket: adoption.docker_socket,
        })
    }
}

impl From<&FirewallCheck> for v1::CheckFirewallRequest {
    fn from(check: &FirewallCheck) -> Self {
        let port = |one: &CheckedPort| v1::CheckedPort {
            port: Some((&one.port).into()),
            docker_bridge: one.docker_bridge.clone().unwrap_or_default(),
        };
        v1::CheckFirewallRequest {
            ports: check.ports.iter().map(port).collect(),
            ingress: texts(&check.ingress),
        }
    }
}

impl TryFrom<v1::CheckFirewallRequest> for FirewallCheck {
    type Error = Malformed;
    fn try_from(request: v1::CheckFirewallRequest) -> Result<Self, Malformed> {
        let port = |one: v1::CheckedPort| {
            let docker_bridge = Some(one.docker_bridge).filter(|name| !name.is_empty());
            Ok(CheckedPort { port: required(one.port, "port")?.try_into()?, docker_bridge })
        };
        Ok(FirewallCheck {
            ports: request.ports.into_iter().map(port).collect::<Result<_, Malformed>>()?,
            ingress: request.ingress.iter().map(|text| net(text, "ingress")).collect::<Result<_, _>>()?,
        })
    }
}

impl From<FirewallChange> for v1::FirewallChange {
    fn from(FirewallChange { port, opens, is_ipv6, rule }: FirewallChange) -> Self {
        v1::FirewallChange { port: port as u64, opens, is_ipv6, rule }
    }
}

impl From<v1::FirewallChange> for FirewallChange {
    fn from(v1::FirewallChange { port, opens, is_ipv6, rule }: v1::FirewallChange) -> Self {
        FirewallChange { port: usize::try_from(port).unwrap_or(usize::MAX), opens, is_ipv6, rule }
    }
}
