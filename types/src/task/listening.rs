//! The ports on which a task has listened, and those on which its successor must listen.

use std::collections::BTreeSet;
use std::fmt;

use crate::network::endpoint::Protocol;

/// Most published ports, most domains and most exposed ports that are stored for a task.
pub const MOST_KEPT: usize = 16;

/// A way in which clients reach a service. It stays the same when a release changes its target port.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Route {
    /// A published port.
    Port {
        /// Transport.
        protocol: Protocol,
        /// Port on the nodes; 0: each node chooses one.
        published: u16,
    },
    /// A domain with its path, such as `example.com/api`.
    Domain(String),
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Route::Port { published: 0, .. } => write!(f, "a published port"),
            Route::Port { protocol, published } => write!(f, "port {published}/{}", protocol.as_str()),
            Route::Domain(domain) => write!(f, "domain {domain}"),
        }
    }
}

/// Ports of a task that its service or its image declares.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DeclaredPorts {
    /// Routes, each for its target.
    pub routes: BTreeSet<Route>,
    /// TCP ports that the image exposes, and to which no route leads.
    pub exposed: BTreeSet<u16>,
}

impl DeclaredPorts {
    /// True if there is no port.
    pub fn is_empty(&self) -> bool {
        self.routes.is_empty() && self.exposed.is_empty()
    }

    /// Adds ports until there are [`MOST_KEPT`] of their kind.
    pub fn extend(
        &mut self,
        routes: impl IntoIterator<Item = Route>,
        exposed: impl IntoIterator<Item = u16>,
    ) {
        let is_domain = |route: &Route| matches!(route, Route::Domain(_));
        for route in routes {
            if self.routes.iter().filter(|kept| is_domain(kept) == is_domain(&route)).count() < MOST_KEPT {
                self.routes.insert(route);
            }
        }
        for port in exposed {
            if self.exposed.len() < MOST_KEPT {
                self.exposed.insert(port);
            }
        }
    }
}

/// What a node has seen of a task's sockets. It only grows, so that a program cannot fill the managers' log.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Listening {
    /// True once the task has listened on the target of a route, or on any port if its service has no route.
    pub is_open: bool,
    /// The declared ports on which it has listened.
    pub ports: DeclaredPorts,
}

impl Listening {
    /// Adds a later observation.
    pub fn merge(&mut self, later: Listening) {
        self.is_open |= later.is_open;
        self.ports.extend(later.ports.routes, later.ports.exposed);
    }
}

/// Ports on which the predecessor of a task has listened. Without a health check, the task runs when it listens on them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AwaitedPorts {
    /// The ports; none if the predecessor was healthy without them.
    pub ports: DeclaredPorts,
    /// True if the task fails when a route stays closed. One that only moves to another node runs after the wait.
    pub is_required: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_of_ports_leaves_room_for_domains() {
        let mut ports = DeclaredPorts::default();
        let range = (1..1000).map(|published| Route::Port { protocol: Protocol::Udp, published });
        ports.extend(range.chain([Route::Domain("a.example".into())]), 1..1000);
        assert_eq!((ports.routes.len(), ports.exposed.len()), (MOST_KEPT + 1, MOST_KEPT));
    }
}
