//! What a node reports about its networks.

use crate::domain::Domain;
use crate::id::NodeId;
use crate::node::NetworkDescription;
use crate::service::ServiceSpec;

/// A problem in the networks of a node, which it reports to the managers. Users see it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct NetworkProblem {
    /// Object with the problem: `port 8080/tcp`, `network web`, `firewall`, `conntrack`, `tunnel` …
    pub subject: String,
    /// Problem, reason and remedy.
    pub text: String,
    /// The task, if the problem is that it does not listen on a target port. The node itself works then.
    pub target: Option<ClosedTarget>,
}

/// A task that does not listen on the port to which a published port or a domain leads.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClosedTarget {
    /// Name of the task.
    pub task: String,
    /// Port on which it listens instead, if there is exactly one.
    pub open_port: Option<u16>,
}

impl NetworkProblem {
    const PEER: &str = "way to node ";
    const DOMAIN: &str = "domain ";

    /// Creates the problem of a published port (`8080/tcp`) that leads to a port of a task on which nothing listens.
    /// `why`: the program that listens elsewhere instead, and where.
    pub fn of_target(port: &str, target: u16, closed: ClosedTarget, why: &str) -> Self {
        let text = format!("leads to {target} of {}, {why}", closed.task);
        Self { subject: format!("port {port}"), text, target: Some(closed) }
    }

    /// Creates the same problem for a domain, and for the other domains of its service with that port.
    pub fn of_domain(domain: &Domain, target: u16, closed: ClosedTarget, why: &str) -> Self {
        Self { subject: format!("{}{domain}", Self::DOMAIN), ..Self::of_target("", target, closed, why) }
    }

    /// Returns the domain of such a problem, as users write it.
    pub fn domain(&self) -> Option<&str> {
        self.subject.strip_prefix(Self::DOMAIN)
    }

    /// True if requests to a domain of the service fail because of this problem.
    pub fn breaks(&self, service: &ServiceSpec, domain: &Domain) -> bool {
        let is_subject = |one: &Domain| one.port == domain.port && self.domain() == Some(&one.to_string());
        domain.rules.redirect.is_empty()
            && self.is_of_service(&service.annotations.name)
            && service.domains.iter().any(is_subject)
    }

    /// True if a task of the service with this name does not listen on a target port.
    pub fn is_of_service(&self, name: &str) -> bool {
        let slot = self.target_task().and_then(|task| task.strip_prefix(name)?.strip_prefix('.'));
        slot.is_some_and(|slot| !slot.contains('.'))
    }

    /// Returns the task of such a problem: its program listens elsewhere, and the node works.
    pub fn target_task(&self) -> Option<&str> {
        Some(&self.target.as_ref()?.task)
    }

    /// Returns the port on which that task listens instead, if there is exactly one.
    pub fn open_port(&self) -> Option<u16> {
        self.target.as_ref()?.open_port
    }

    /// Creates a problem of the connection to another node.
    pub fn of_way_to(node: NodeId, text: String) -> Self {
        Self { subject: format!("{}{node}", Self::PEER), text, target: None }
    }

    /// Returns the other node of such a problem. While that node is down, the problem can be ignored.
    pub fn way_to(&self) -> Option<NodeId> {
        self.subject.strip_prefix(Self::PEER)?.parse().ok()
    }
}

/// State of a node's networks, as the node reports it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NetworkReport {
    /// Number of the session's last message that is applied to the kernel; 0: none yet.
    pub applied: u64,
    /// Changes that could not be applied, and other problems.
    pub problems: Vec<NetworkProblem>,
    /// Network part of the node's description; none if the managers have it from the start of the session or from an
    /// earlier report.
    pub description: Option<NetworkDescription>,
}

/// A difference between the wanted and the actual state of a node's kernel (`swarmctl network check`).
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct NetworkDifference {
    /// Network namespace: `host`, or the name of a network.
    pub place: String,
    /// Object that differs, as `ip` or `nft` prints it.
    pub what: String,
    /// Kind of the difference: `missing`, `unexpected` or a description.
    pub how: String,
}
