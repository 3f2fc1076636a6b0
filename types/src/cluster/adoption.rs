//! [`Adoption`]: what has moved here from Docker Swarm, and keeps a behaviour that it had there.
//!
//! The cluster stores this, not the services: the team's own files know nothing of it, and firewall rules name a port whichever
//! service publishes it.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use crate::container::{Mount, MountKind};
use crate::defaults::{DOCKER_SOCKETS, SOCKET};
use crate::meta::{Annotations, STACK_LABEL};
use crate::network::endpoint::{Port, Protocol};
use crate::service::ServiceSpec;
use crate::text;

/// Stacks and ports that were adopted from Docker Swarm.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Adoption {
    /// Names of stacks, and of services that are in no stack.
    pub stacks: BTreeSet<String>,
    /// Published ports to which the hosts' firewalls apply as they did in Docker.
    pub ports: BTreeSet<AdoptedPort>,
    /// Path of Docker's socket on the hosts.
    pub docker_socket: String,
}

/// Number and protocol of a published port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct AdoptedPort {
    /// Port on the nodes.
    pub number: u16,
    /// Transport protocol.
    pub protocol: Protocol,
}

impl Adoption {
    /// True if nothing was adopted.
    pub fn is_empty(&self) -> bool {
        self.stacks.is_empty() && self.ports.is_empty()
    }

    /// Gives a service of an adopted stack this daemon's socket in place of Docker's.
    pub fn apply(&self, spec: &mut ServiceSpec) {
        if self.stacks.contains(stack_of(&spec.annotations)) {
            replace_socket(spec);
        }
    }
}

/// Returns the name under which a service is adopted: that of its stack, or its own.
pub fn stack_of(service: &Annotations) -> &str {
    service.labels.get(STACK_LABEL).unwrap_or(&service.name)
}

/// Replaces mounts of Docker's socket, which leads to the stopped services as long as Docker is installed. True if there was one.
pub fn replace_socket(spec: &mut ServiceSpec) -> bool {
    let is_dockers = |mount: &Mount| {
        matches!(mount.kind, MountKind::Bind { .. }) && DOCKER_SOCKETS.contains(&mount.source.as_str())
    };
    if !spec.task.container.mounts.iter().any(is_dockers) {
        return false;
    }
    for mount in Arc::make_mut(&mut spec.task).container.mounts.iter_mut().filter(|mount| is_dockers(mount)) {
        mount.source = SOCKET.into();
    }
    true
}

impl AdoptedPort {
    /// Returns none if the port has no fixed number.
    pub fn of(port: &Port) -> Option<AdoptedPort> {
        (port.published != 0).then_some(AdoptedPort { number: port.published, protocol: port.protocol })
    }
}

impl fmt::Display for AdoptedPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.protocol.as_str())
    }
}

impl FromStr for AdoptedPort {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text::port::exposed(text.trim()) {
            Ok((range, protocol)) if range.start() == range.end() && *range.start() != 0 => {
                Ok(AdoptedPort { number: *range.start(), protocol })
            }
            Ok(_) | Err(_) => {
                Err(format!("invalid port `{text}`: expected a published port such as 8080 or 514/udp"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_read_as_it_is_printed() {
        for (text, printed) in [("8080", "8080/tcp"), (" 514/UDP ", "514/udp"), ("9/sctp", "9/sctp")] {
            assert_eq!(text.parse::<AdoptedPort>().unwrap().to_string(), printed);
        }
        for text in ["", "0", "80-81", "8080:80", "80/icmp", "65536"] {
            assert!(text.parse::<AdoptedPort>().is_err(), "{text}");
        }
    }
}
