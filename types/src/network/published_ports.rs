//! The cluster's setting for the effect of a host's firewall on the ports that are published there.

use std::str::FromStr;

/// Subject of the problems that name ports which [`PublishedPorts::Firewall`] would close.
pub const OPEN_PORTS: &str = "open ports";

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

impl PublishedPorts {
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
