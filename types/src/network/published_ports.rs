//! The cluster's setting for the effect of a host's firewall on the ports that are published there.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use super::endpoint::Protocol;
use super::set::NetworkProblem;
use crate::text::port;

/// Subject of the problems that name ports which [`PublishedPorts::Firewall`] would close.
pub const OPEN_PORTS: &str = "open ports";
/// Subject of the problems that name ports which are open against a default-deny policy, in a mode that no user has set.
pub const EXPOSED_PORTS: &str = "exposed ports";
/// Beginning of the subject of [`ClosedPorts`].
const CLOSED_PORT: &str = "closed port ";

/// Rules of a host for incoming packets that hold for its published ports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum PublishedPorts {
    /// None, as in clusters that were created without this setting.
    #[default]
    Open,
    /// Those that name a port or a source.
    Firewall,
    /// All, also a default that drops.
    Strict,
}

/// Origin of a cluster's [`PublishedPorts`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ModeOrigin {
    /// A user has set the mode, and it applies to all ports.
    #[default]
    User,
    /// It is the default of the release that has created the cluster.
    Default,
}

/// Published ports that the default policy of a node closes for all clients. That may be intended, so it is no fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClosedPorts {
    /// Transport protocol.
    pub protocol: Protocol,
    /// Published numbers.
    pub numbers: RangeInclusive<u16>,
}

impl ClosedPorts {
    /// Returns the ports that a node's report is about, if it is of this kind.
    pub fn of(problem: &NetworkProblem) -> Option<Self> {
        let (numbers, protocol) = port::exposed(problem.subject.strip_prefix(CLOSED_PORT)?).ok()?;
        Some(Self { protocol, numbers })
    }

    /// Returns the report about these ports.
    pub fn report(&self, text: String) -> NetworkProblem {
        NetworkProblem { subject: format!("{CLOSED_PORT}{self}"), text, target: None }
    }
}

impl fmt::Display for ClosedPorts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (first, last, protocol) = (self.numbers.start(), self.numbers.end(), self.protocol.as_str());
        if first == last { write!(f, "{first}/{protocol}") } else { write!(f, "{first}-{last}/{protocol}") }
    }
}

impl PublishedPorts {
    /// Returns the mode for a port from Docker Swarm. No default policy has closed it there, so only a user's choice may.
    #[must_use]
    pub fn of_adopted(self, origin: ModeOrigin) -> Self {
        match (self, origin) {
            (Self::Strict, ModeOrigin::Default) => Self::Firewall,
            (Self::Strict, ModeOrigin::User) | (Self::Open | Self::Firewall, _) => self,
        }
    }

    /// Returns the value of `--published-ports`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Firewall => "firewall",
            Self::Strict => "strict",
        }
    }
}

impl FromStr for PublishedPorts {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = [Self::Open, Self::Firewall, Self::Strict].into_iter().find(|one| one.as_str() == text);
        found.ok_or("expected open, firewall or strict")
    }
}
