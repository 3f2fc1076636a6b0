//! The question which published ports a host's firewall treats differently in this cluster than in Docker, and its answer.

use ipnet::IpNet;

use crate::network::endpoint::Port;

/// Ports to compare on one host.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FirewallCheck {
    /// The ports.
    pub ports: Vec<CheckedPort>,
    /// Subnets of the ingress network, to which this cluster forwards them.
    pub ingress: Vec<IpNet>,
}

/// A published port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CheckedPort {
    /// The port.
    pub port: Port,
    /// Bridge to which Docker forwards it. None: it is not adopted, and the question is whether `DOCKER-USER` closes it.
    pub docker_bridge: Option<String>,
}

/// A rule that makes a port open or close for some clients.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct FirewallChange {
    /// Position of the port in the check.
    pub port: usize,
    /// True if the rule no longer closes the port; false if it closes it now.
    pub opens: bool,
    /// True for clients that use IPv6.
    pub is_ipv6: bool,
    /// Place of the rule, such as `rule 2 of chain DOCKER-USER of table ip filter`.
    pub rule: String,
}
