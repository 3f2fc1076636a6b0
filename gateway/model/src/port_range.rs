//! Port filters: `80`, `80/udp` or `8000-8010/tcp`.

use swarm_types::network::endpoint::Protocol;
use swarm_types::text::port;

/// A range of ports, both ends included.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortRange {
    first: u16,
    last: u16,
    protocol: Protocol,
}

impl PortRange {
    /// Parses a port or range. Returns `None` for any other text.
    pub fn parse(text: &str) -> Option<PortRange> {
        let (ports, protocol) = port::exposed(text).ok()?;
        Some(PortRange { first: *ports.start(), last: *ports.end(), protocol })
    }

    /// True if the port is in the range.
    pub fn has(&self, port: u16, protocol: &str) -> bool {
        (self.first..=self.last).contains(&port) && self.protocol.as_str() == protocol
    }

    /// True if the range contains all ports of `other`.
    pub fn covers(&self, other: &PortRange) -> bool {
        self.has(other.first, other.protocol.as_str()) && self.has(other.last, other.protocol.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_numbers_and_ranges() {
        let parse = |text: &str| PortRange::parse(text).unwrap();
        let range = parse("8000-8010/udp");
        assert!(range.has(8010, "udp") && !range.has(8011, "udp") && !range.has(8010, "tcp"));
        assert!(
            parse("80").has(80, "tcp") && range.covers(&parse("8001/udp")) && !range.covers(&parse("8001"))
        );
        for wrong in ["", "x", "80:80", "80-", "70000"] {
            assert_eq!(PortRange::parse(wrong), None, "{wrong}");
        }
    }
}
